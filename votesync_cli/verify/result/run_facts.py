"""All that one check knows of a run: its stored facts and its present state."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.finding import Finding, Question
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.result.stored_facts import ChaosFacts, FileState, TurnCount
from votesync_cli.verify.verdict import CheckedFile, Status
from votesync_cli.verify.wording import NEEDS_ON_BLOCKS

# The values of `CheckedFile.malformed` that no format explains, each as a broken rule.
_DAMAGE = {
    "mixed": {"one-writer": "the lines of two messages are mixed in the file"},
    "broken": {"framing": "a message in the file is broken, or missing from its place"},
}


class FileFacts(NamedTuple):
    """What the check of the file has found. Texts are clauses."""

    size: int
    messages: int
    rounds: int
    senders: int
    by_client: Mapping[str, int]  # empty for a large file, and unless each message names its client
    broken_rules: Mapping[str, str]  # by rule, without differences in the format and without an open round
    has_open_round: bool  # any run leaves one if it stops within a round
    is_partly_checked: bool  # the nodes went on writing
    signs: Sequence[Finding]  # of mistakes that no rule can prove
    untested_order: str  # why the file does not show that the nodes sort a round
    is_lossless: bool  # histories prove it
    has_uneven_numbers: bool
    may_share_names: bool = False  # the numbers of a name are uneven, or there is one name whose messages have no numbers

    format_differences: Sequence[str] = ()
    has_damaged_lines: bool = False  # they break `framing`, but not because the format is another
    unread_lines: int = 0  # all lines of the file, if some messages are in another format and could not be counted
    has_own_format: bool = False  # the user has declared the file, and all its lines are `unread_lines`
    is_numbered: bool = False  # each client has several messages, with consecutive numbers
    first_number: int = 0  # the highest one with which a client begins
    has_extra_text: bool = False  # between the messages, which may be a part of the format or of an overwritten message
    has_checked_writers: bool = False  # by the votes or the critical sections that the nodes have printed
    passed_rules: Sequence[str] = ()
    failed_rules: Sequence[str] = ()
    partly_checked_rules: Mapping[str, str] = {}  # what each of them covers, such as "20 of 30 messages"
    unchecked_rules: Sequence[str] = ()  # including those that are partly checked
    is_binary: bool = False  # it `has_own_format`, and a number of lines would mean nothing to the user
    is_gone: bool = False  # the run lacks its file, although the nodes may have written one

    @property
    def may_have_gaps(self) -> bool:
        """Whether there is a sign that messages are missing or repeated."""
        return any(sign.question is Question.MESSAGES for sign in self.signs)

    @property
    def content(self) -> str:
        """How much the file has, in words."""
        if self.is_binary:
            return f"{plural(self.size, 'byte')} of binary data"
        return plural(self.unread_lines, "line") if self.unread_lines else plural(self.messages, "message")

    @property
    def most_messages(self) -> int:
        """How many messages there are at most."""
        return self.unread_lines or self.messages


class IdleNode(NamedTuple):
    """A node that still runs, although the file has stopped growing."""

    name: str
    last_line: str = ""
    error_lines: Sequence[str] = ()  # a traceback that looks like the end of its main thread
    error_at: float = 0.0  # the Unix time at which it printed that; 0 if that is not known


class RunState(NamedTuple):
    """How the services stand now. They are given by name."""

    finished_clients: Sequence[str] = ()
    running_clients: Sequence[str] = ()
    stopped_clients: Sequence[str] = ()  # ended by a signal
    has_crash: bool = False
    unanswered: int = 0  # messages of this run
    stalled_seconds: float = 0.0  # for how long the file has not grown, if that is a long time
    is_past: bool = False  # this is the state in which the run was recorded
    needs_no_clients: bool = False  # the file is declared, and the project has no clients
    lacks_clients: bool = False  # the user's nodes need clients, and the run has none that votesync knows
    has_running_nodes: bool = False
    have_nodes_finished: bool = False  # the file is declared, and all nodes have exited with 0
    idle_nodes: Sequence[IdleNode] = ()
    may_write: bool = False  # the user's nodes run, and the file has changed in the last seconds
    written_at: float = 0.0  # the Unix time of the last write by anybody, if there are `idle_nodes`
    write_obstacle: str = ""  # a clause, if votesync's own nodes exist and cannot write now


class RunFacts(NamedTuple):
    """The `file` and the `state` as they are now, what the run has stored, and what the user asks."""

    file: FileFacts
    state: RunState
    service_findings: Sequence[tuple[Finding, ChaosFacts | None]] = ()  # on their lives, each with the test during those
    file_states: Sequence[FileState] = ()  # with the present one
    tests: Sequence[ChaosFacts] = ()
    last_test: ChaosFacts | None = None  # unless services were started since
    chaos: ChaosFacts | None = None  # the same, if it has ended the run, so that only it knows how the run stood
    is_test: bool = False  # this check is the end of that test
    turns: TurnCount = TurnCount()
    earlier_count: int = 0  # the messages or lines that the file had when the run began
    is_appended: bool = False  # see `FileState`
    expected_messages: int = 0  # see `message_count`
    down_nodes: str = ""  # a clause on the nodes that were ended, paused or removed, so that no hang is proven
    crash_remedy: str = ""  # how to put the old file back, if the nodes have started with one that --fresh has emptied
    untested_code: str = ""  # a sentence, if the current code of the user's nodes has written none of the file
    has_failed_start: bool = False  # that is why the code is untested
    start_error: tuple[tuple[str, str], ...] = ()  # the lines that show it
    may_be_custom: bool = True
    is_only_text: bool = False  # the file belongs to no project and no run
    is_strict: bool = False
    may_be_stale: bool = False  # the file is a copy that could not be brought up to date
    is_repaired: bool = False  # the file was changed in this run, and the nodes have repaired it

    def name_limit(self) -> str:
        """Return the end of a sentence on how little a check of a file outside a project has covered."""
        if self.is_strict or not self.is_only_text:
            return ""
        has_evidence = any(RULES[rule].needs for rule in (*self.file.passed_rules, *self.file.partly_checked_rules))
        return f", but only {'the text and the named evidence were' if has_evidence else 'the text was'} checked"


def summarize_file(report: CheckedFile) -> FileFacts:
    """Return what a report says about the file."""
    unchecked = {verdict.rule: verdict for verdict in report.unchecked}
    passed = {verdict.rule for verdict in report.verdicts if verdict.status is Status.PASS}
    has_uneven_numbers = "session-order" in unchecked and bool(unchecked["session-order"].remark)
    # A first round has one message of each client. A file with more, and without a separator, has no rounds at all.
    lacks_separators = not report.rounds and report.blocks > report.sessions
    is_unread = report.malformed in ("unread", "own")
    do_separators_end_rounds = not (lacks_separators or is_unread or report.has_leading_separator)
    return FileFacts(
        size=report.size,
        messages=report.blocks,
        rounds=report.rounds,
        senders=report.sessions,
        by_client=report.messages_by_client,
        broken_rules=_list_broken_rules(report),
        has_open_round=any(each.is_open_round for each in report.failed) and do_separators_end_rounds,
        is_partly_checked=bool(report.unchecked_bytes or ("complete" in unchecked and report.blocks)),
        signs=report.findings,
        untested_order=_explain_untested_order(report),
        is_lossless="no-loss" in passed,
        has_uneven_numbers=has_uneven_numbers,
        may_share_names=has_uneven_numbers or (report.sessions == 1 and "session-order" not in passed),
        format_differences=list(_list_format_differences(report, lacks_separators=lacks_separators)),
        has_damaged_lines=report.malformed in _DAMAGE,
        unread_lines=max(1, report.whole_lines) if is_unread else 0,
        has_own_format=report.malformed == "own",
        is_numbered="session-order" in passed and report.blocks > report.sessions,
        first_number=report.first_number,
        has_extra_text=report.malformed == "extra",
        has_checked_writers="one-writer" in passed,
        passed_rules=sorted(passed),
        failed_rules=[verdict.rule for verdict in report.failed],
        partly_checked_rules={rule: str(verdict.coverage) for rule, verdict in unchecked.items() if verdict.is_partly_checked},
        unchecked_rules=list(unchecked),
    )


def _list_broken_rules(report: CheckedFile) -> dict[str, str]:
    """Return a clause for each rule that the nodes have broken, whatever their format is."""
    failed = [each for each in report.failed if each.rule != "framing" and not each.is_open_round]
    clauses = {each.rule: RULES[each.rule].failure if each.rule in RULES else each.detail for each in failed}
    return clauses | _DAMAGE.get(report.malformed, {})


def _list_format_differences(report: CheckedFile, *, lacks_separators: bool) -> Iterator[str]:
    for verdict in report.failed:
        if verdict.rule == "framing" and verdict.counterexample and report.malformed not in _DAMAGE:
            yield verdict.counterexample.what
    if lacks_separators and any(each.is_open_round for each in report.failed):
        yield "no line of 56 # ends a round"


def _explain_untested_order(report: CheckedFile) -> str:
    """Return why the file does not show that the nodes sort a round; "" if it does."""
    order = next((verdict for verdict in report.verdicts if verdict.rule == "order"), None)
    if report.malformed in ("unread", "own"):
        return "times and rounds can be read only in the assignment's format"
    if order is None or not report.blocks:
        return ""
    if not report.rounds:
        return "the file has no rounds, so there is nothing to sort"
    if order.status is Status.NOT_CHECKED and order.needs not in NEEDS_ON_BLOCKS and order.detail:
        return order.detail
    if order.status is Status.NOT_CHECKED:
        subject = "not every message" if order.is_partly_checked else "no message"
        return f"{subject} has the form `client <name> time: <number> - message: <text>`"
    if not order.has_compared_nothing:
        return ""
    if report.blocks > report.rounds + bool(any(verdict.rule == "complete" for verdict in (*report.unchecked, *report.failed))):
        return "the messages of each round have the same time, so no times were compared. Check how the clients take the time"
    return "each round has only one message, so nothing was compared. That is normal for a lock"
