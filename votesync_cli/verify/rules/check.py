"""Runs all rules in one pass over the file and builds the report. A counterexample may need a short second pass."""

import os
import tempfile
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, BinaryIO

from votesync_cli.cluster.project.same_entry import is_same_entry
from votesync_cli.cluster.project.services import BUILT_IN, NodeKind
from votesync_cli.output.advice import format_command
from votesync_cli.result import PagePart
from votesync_cli.sections.reader import PrintedSections
from votesync_cli.verify.finding import Finding
from votesync_cli.verify.promises import JOURNALS, RULES
from votesync_cli.verify.readers.client_starts import ClientStarts
from votesync_cli.verify.readers.history import Histories
from votesync_cli.verify.readers.normalize import BYTE_ORDER_MARK, find_saved_form
from votesync_cli.verify.readers.quoting import count_lines, locate_block, locate_offset, printable_text
from votesync_cli.verify.readers.reader import NO_TRAILING_SPACE, BlockBatch, FileEnd, Malformed, read_blocks
from votesync_cli.verify.readers.vote_evidence import VoteIndex
from votesync_cli.verify.rules.copies import check_copies
from votesync_cli.verify.rules.file import (
    RESTART_HINT,
    STOP_HINT,
    Author,
    FramingChecker,
    RoundOrderChecker,
    SessionOrderChecker,
)
from votesync_cli.verify.rules.history import HistoryChecker
from votesync_cli.verify.rules.journal import JournalChecker, KnownFile
from votesync_cli.verify.rules.mistakes import MAX_BLOCKS, ClientTally, SentMessages, find_mixed_blocks, suspect_loss
from votesync_cli.verify.rules.rule_result import EarlierBlockQuery, RuleResult, Violations
from votesync_cli.verify.rules.sections import (
    check_sections,
    choose_result,
    describe_extra_sections,
    doubt_unchecked_sections,
    withdraw_overlaps,
)
from votesync_cli.verify.rules.votes import VotesChecker
from votesync_cli.verify.verdict import MAX_SHOWN, CheckedFile, Counterexample, FileRepair, Place, Status, Verdict

_BLOCK_LINES = 2
_PLAIN_TEXT_HINT = "It has to be plain UTF-8, without a byte order mark, and with LF at the end of each line."

# It waits for the journals if another process compares them with the file, and otherwise returns none.


@dataclass(frozen=True, slots=True)
class Evidence:
    """Everything that the file is checked against."""

    histories: Histories | None = None
    votes: VoteIndex | None = None
    journals: Sequence[Path] = ()  # the nodes' data directories
    notes: tuple[str, ...] = ()  # for the report, about missing evidence
    copies: Mapping[int, Path] = field(default_factory=dict)  # by node, if each has its own copy of the file
    copy_sizes: Mapping[int, int] = field(default_factory=dict)  # by node, if only the first bytes of its file are the copy
    recorded_size: int | None = None  # the size of the file when the run was recorded
    is_running: bool = False  # the nodes may have been writing while the evidence was collected
    is_original: bool = False  # all nodes write this very file, so it must have everything that they logged as written
    is_project: bool = False  # the file and the journals are those of the project that suggested commands act on
    # Two things differ for a user's nodes. They do not repair a damaged file. And a `Container` line may name the node that
    # wrote the message, whereas with built-in nodes it names the node to which the client sent the message.
    node_kind: NodeKind = BUILT_IN
    sections: PrintedSections | None = None  # what custom nodes have printed about their critical sections
    unfinished_hint: str = ""  # why they would have left the last round unfinished, if that is known
    is_bare: bool = False  # no project, run, vote log or journal says whose nodes have written the file
    allows_own_format: bool = False  # the user has declared the file, so one without any block breaks no rule
    has_assumed_kind: bool = False  # a vote log or a directory is given, but nothing in it shows the built-in node
    session_noun: str = "session"  # the user's word for it
    client_starts: ClientStarts = field(default_factory=ClientStarts)
    nodes_started_at: float = 0.0  # Unix time of their last start, if that is known
    is_disk_full: bool = False  # so votesync's own nodes cannot finish a round

    @property
    def may_be_custom(self) -> bool:
        """Whether a program of the user's may have written the file, so that nothing can be promised about it."""
        return self.is_bare or not self.node_kind.is_built_in

    @property
    def author(self) -> Author:
        """Whose nodes have written the file."""
        if not self.node_kind.is_built_in:
            return "user"
        return "unknown" if self.is_bare or self.has_assumed_kind else "built-in"

    @property
    def allows_any_node(self) -> bool:
        """Whether a message may name another node than its client sent it to. A node of the user's may pass it on."""
        return not self.node_kind.is_built_in


def check(
    path: Path,
    evidence: Evidence,
    size: int | None = None,
    progress: Callable[[int], None] | None = None,
    observers: Sequence[Callable[[BlockBatch], None]] = (),
) -> CheckedFile:
    """Check one file, or its first `size` bytes. `observers` get its blocks in the same pass.

    Raises: OSError if the file cannot be read.
    """
    with path.open("rb", buffering=0) as file:
        return _Checker(path, file, evidence).run(size, progress, observers)


def check_missing(path: Path, evidence: Evidence) -> CheckedFile:
    """Check a file that does not exist, as if it were empty."""
    evidence = replace(evidence, notes=(*evidence.notes, f"{path} does not exist."))
    with tempfile.TemporaryFile(buffering=0) as file:
        return _Checker(path, file, evidence).run(0, None, ())


class _Checker:
    """One check of an open file."""

    def __init__(self, path: Path, file: BinaryIO, evidence: Evidence) -> None:
        self._path = path
        self._file = file
        self._evidence = evidence
        self._framing = FramingChecker()
        self._order = RoundOrderChecker(evidence.author)
        self._sessions = SessionOrderChecker(evidence.session_noun, evidence.client_starts)
        self._histories = None
        if evidence.histories:
            self._histories = HistoryChecker(
                evidence.histories,
                allows_any_node=evidence.allows_any_node,
                noun=evidence.session_noun,
            )
        self._votes = VotesChecker(evidence.votes) if evidence.votes else None
        self._remarks: list[PagePart] = list(evidence.notes)
        self._findings: list[Finding] = []
        self._allows_no_space = evidence.node_kind.is_hand_written or (evidence.is_bare and not evidence.histories)
        self._tally = ClientTally()
        self._has_mixed_blocks = False
        self._has_own_format = False
        self._saved_form = ""  # as `find_saved_form` names it

    def run(
        self, size: int | None, progress: Callable[[int], None] | None, observers: Sequence[Callable[[BlockBatch], None]]
    ) -> CheckedFile:
        """Read the file and return the report."""
        started = time.monotonic()
        end = self._read_file(size, progress, observers)
        self._has_own_format = self._evidence.allows_own_format and end.size > 0 and not self._framing.blocks
        if self._has_own_format:
            self._framing = FramingChecker()
            self._histories = None
            end = FileEnd(end.size, 0, torn_line=count_lines(self._file, end.size) + 1)
        extra_bytes = max(0, os.fstat(self._file.fileno()).st_size - end.size)
        unchecked_bytes = 0
        if extra_bytes and self._evidence.recorded_size is not None:
            unchecked_bytes = extra_bytes
            if not self._has_own_format:
                self._check_framing_after(end)
        self._explain_framing()
        self._explain_saved_form()
        verdicts = self._make_verdicts(self._finish_rules(end, is_growing=extra_bytes > 0 or self._evidence.is_disk_full))
        if self._framing.has_zeros and self._evidence.journals and self._evidence.is_project:
            remedy = f"{format_command('up')} restores it from the journals"
            self._remarks.append(f"The file contains zero bytes. If a power cut caused this, {remedy}.")
        return CheckedFile(
            file=str(self._path),
            size=end.size,
            blocks=self._framing.blocks,
            rounds=self._framing.rounds,
            sessions=self._sessions.session_count,
            seconds=time.monotonic() - started,
            verdicts=verdicts,
            findings=tuple(self._findings),
            remarks=(*self._remarks, *self._tally.describe_constant_times()),
            unchecked_bytes=unchecked_bytes,
            last_round=self._votes.last_round if self._votes else 0,
            repairs=self._list_repairs(end.size),
            whole_lines=end.torn_line - 1,
            message_counts=tuple(self._tally.messages.values()),
            client_names=tuple(map(printable_text, self._tally.messages)),
            first_number=self._sessions.first_number,
            malformed="own" if self._has_own_format else self._classify_malformed_lines(),
            has_leading_separator=end.has_leading_separator,
        )

    def _classify_malformed_lines(self) -> str:
        """Return `CheckedFile.malformed`. The format of a file is the one that most of its messages have."""
        framing = self._framing
        if self._has_mixed_blocks:
            return "mixed"
        if not framing.findings.count:
            return ""
        is_only_first_block = framing.findings.count <= _BLOCK_LINES
        if self._saved_form and (self._saved_form != BYTE_ORDER_MARK or is_only_first_block):
            return "unread"
        if framing.has_zeros or (framing.blocks and framing.lone_headers):
            return "broken"
        if framing.unread_messages >= max(1, framing.blocks):
            return "unread"
        if framing.unread_messages > framing.crlf_messages:
            return "broken"
        if framing.blocks:
            return "extra" if framing.has_unknown_words else ""
        return "unread" if framing.has_unknown_words else "broken"

    def _list_repairs(self, size: int) -> tuple[FileRepair, ...]:
        """Return the logged repairs. Those that are shown get their lines, if they are in the first `size` bytes."""
        repairs = self._evidence.votes.list_file_repairs() if self._evidence.votes else ()
        return (*repairs[:-MAX_SHOWN], *(self._locate_repair(repair, size) for repair in repairs[-MAX_SHOWN:]))

    def _locate_repair(self, repair: FileRepair, size: int) -> FileRepair:
        if not (self._file.seekable() and repair.start < repair.end <= size):
            return repair
        return replace(repair, lines=(locate_offset(self._file, repair.start).line, count_lines(self._file, repair.end)))

    def _read_file(
        self, size: int | None, progress: Callable[[int], None] | None, observers: Sequence[Callable[[BlockBatch], None]]
    ) -> FileEnd:
        """Feed each batch of blocks to the rules and the observers. Return how the file ends."""
        checkers = (self._framing, self._order, self._sessions, self._histories, self._votes)
        consumers: list[Callable[[BlockBatch], None]] = [checker.feed for checker in checkers if checker is not None]
        consumers.extend(observers)
        if self._evidence.may_be_custom:
            consumers.append(self._tally.feed)
        for item in read_blocks(self._file, size, progress):
            if isinstance(item, BlockBatch):
                for consume in consumers:
                    consume(item)
            elif isinstance(item, Malformed):
                if self._add_malformed(item) and self._histories:
                    self._histories.add_unreadable(item.all_lines or item.text)
            else:
                end = item
        return end

    def _add_malformed(self, malformed: Malformed) -> bool:
        """Return whether a line is a violation. The space after `Container 1` cannot be seen in the assignment."""
        if malformed.reason == NO_TRAILING_SPACE and self._allows_no_space:
            return False
        self._framing.add_malformed(malformed)
        return True

    def _explain_framing(self) -> None:
        """Say whether lines are malformed because nodes wrote at the same time."""
        if not self._evidence.may_be_custom or not self._file.seekable():
            return
        if mixed := find_mixed_blocks(self._file, self._framing.lone_headers):
            self._has_mixed_blocks = True
            violations = self._framing.findings
            if violations.first.places[0].line == mixed.places[0].line:
                violations.first = mixed
            else:
                self._remarks += [f"{mixed.what}. {mixed.hint}", mixed.quote]

    def _explain_saved_form(self) -> None:
        """Say so if lines are malformed because of how the file was saved. Its messages may then all be there."""
        violations = self._framing.findings
        self._saved_form = find_saved_form(self._file) if violations.count else ""
        if not self._saved_form:
            return
        what = f"line 1 cannot be read, because the file was saved with {self._saved_form}"
        violations.first = replace(violations.first, what=what, hint=_PLAIN_TEXT_HINT)
        if self._saved_form != BYTE_ORDER_MARK:
            self._framing.has_zeros = False  # they belong to the encoding
            if self._histories:
                self._histories.is_file_readable = False

    def _check_framing_after(self, end: FileEnd) -> None:
        """Look for malformed lines in the part of a recorded file that is newer than the evidence."""
        if end.torn is not None or end.open_round_line:
            # The checked part ends inside a round, so the rest can only be parsed from the start of the file.
            self._file.seek(0)
            skipped_lines = 0
        else:
            self._file.seek(end.size)
            skipped_lines = end.torn_line - 1
        start = self._file.tell()
        for item in read_blocks(self._file):
            if isinstance(item, Malformed) and item.line + skipped_lines >= end.torn_line:
                self._add_malformed(replace(item, line=item.line + skipped_lines, offset=item.offset + start))

    def _finish_rules(self, end: FileEnd, *, is_growing: bool) -> list[RuleResult]:
        """Return the results of all rules for which there is evidence."""
        evidence = self._evidence
        results = [self._framing.finish(), self._order.finish(self._framing, self._remarks)]
        recorded_size = evidence.recorded_size or 0
        hint = (evidence.unfinished_hint or STOP_HINT) if evidence.may_be_custom else RESTART_HINT
        if evidence.may_be_custom and end.has_leading_separator:
            hint = "The file begins with a separator. Write each one after its round, and not before it."
        results.append(self._framing.check_end(end, is_growing=is_growing, recorded_size=recorded_size, hint=hint))
        if histories := self._histories:
            results += histories.finish()
            if histories.reworded:
                self._framing.reject_free_form()
        results.append(self._finish_session_order(end.size))
        results += self._finish_rules_of_nodes()
        is_none_lost = any(each.rule == "no-loss" and each.coverage.is_complete and not each.findings.count for each in results)
        # The user's format has no messages to count. If the file grows, the logs were read after `end.size`.
        is_count_known = not (self._has_own_format or is_growing)
        if evidence.sections is not None and is_count_known and not is_none_lost:
            self._note_possible_loss(describe_extra_sections(evidence.sections, self._framing))
        synced_sizes = {}
        if evidence.journals:
            journals = self._read_journals(end.size)
            results.append(journals.check())
            synced_sizes = journals.synced_sizes
        if evidence.copies:
            hint = f"{format_command('up')} restores it from the other nodes." if evidence.is_project else ""
            is_final = not evidence.is_running
            results.append(check_copies(evidence.copies, evidence.copy_sizes, synced_sizes, is_final=is_final, hint=hint))
        return results

    def _finish_session_order(self, size: int) -> RuleResult:
        """Return the result of `session-order`. For nodes of the user's, findings take the place of its remark."""
        recorded: Collection[bytes] = ()
        if histories := self._histories:
            recorded = histories.recorded_sessions()
            result = self._sessions.finish(histories.swaps, recorded, histories.disputed_sessions())
        else:
            result = self._sessions.finish(Violations(), recorded)
        result = result._replace(has_compared_nothing=self._framing.blocks <= self._sessions.session_count)
        if new_counts := self._sessions.describe_new_counts(recorded):
            self._remarks.append(new_counts)
        if self._evidence.may_be_custom:
            self._note_numbers(recorded, size)
        return result._replace(remark="") if self._findings else result

    def _note_numbers(self, recorded: Collection[bytes], size: int) -> None:
        """Add doubts on the repeated and the missing messages of the sessions that are not `recorded` in a history."""
        sessions = self._sessions
        missing = []
        names = sessions.unnumbered.union(sessions.new_counts).difference(recorded, [b""])
        if names and self._framing.blocks <= MAX_BLOCKS and self._file.seekable():
            messages = SentMessages(self._file, size, names, sessions.skipping, self._evidence.client_starts)
            self._findings += messages.find_repetitions()
            missing = messages.describe_missing()
            if messages.shares_counter and not missing:
                return
        if self._framing.unread_messages:
            return
        if missing:
            self._findings += map(suspect_loss, missing)
        elif skip := sessions.describe_skip(recorded):
            self._note_possible_loss(skip)
        elif not self._evidence.is_bare:  # that may be an excerpt, such as the one in the assignment
            self._note_possible_loss(sessions.describe_high_start(recorded, self._framing.blocks))

    def _note_possible_loss(self, detail: str) -> None:
        if detail:
            self._findings.append(suspect_loss(detail))

    def _finish_rules_of_nodes(self) -> list[RuleResult]:
        """Return the results of `majority` and `one-writer`, as far as the nodes have logged votes or printed sections."""
        results = {result.rule: result for result in self._votes.finish()} if self._votes else {}
        if (printed := self._evidence.sections) is not None:
            since = round(self._evidence.nodes_started_at * 1e6) if self._has_own_format else None
            by_sections, remark = check_sections(
                printed, self._framing, self._evidence.histories, is_mixed=self._has_mixed_blocks, since=since
            )
            if by_sections.findings.count and self._evidence.node_kind.has_assumed_roles:
                by_sections, doubt = withdraw_overlaps(by_sections)
                self._findings.append(doubt)
            elif not (by_sections.findings.count or self._votes):
                self._findings += doubt_unchecked_sections(printed, self._framing)
            if remark and (printed.sections or self._votes is None):  # nodes that log their votes need not print any
                self._remarks.insert(0, remark)
            results["one-writer"] = choose_result(results.get("one-writer"), by_sections)
        return list(results.values())

    def _read_journals(self, checked_size: int) -> JournalChecker:
        """Return the checker of the rule `agreement` for the first `checked_size` bytes of the file."""
        evidence = self._evidence
        owners = [node for node, copy in evidence.copies.items() if is_same_entry(copy, self._path)]
        written = 0
        if evidence.votes and evidence.is_original:
            written = evidence.votes.written_size
        facts = KnownFile(
            checked_size, owners, is_final=not evidence.is_running, written=written, is_project=evidence.is_project
        )
        return JournalChecker(self._file, evidence.journals, facts)

    def _make_verdicts(self, results: Sequence[RuleResult]) -> tuple[Verdict, ...]:
        """Return the verdicts in the order of `RULES`. A rule without a result is NOT CHECKED."""
        verdicts = {}
        for name, rule in RULES.items():
            custom_needs = "" if self._evidence.node_kind.is_built_in else rule.needs_of_custom_nodes
            if self._evidence.is_bare and rule.needs == JOURNALS:
                custom_needs = f"{rule.needs_of_custom_nodes} (--journals DIR)"
            if rule.is_always_listed or any(result.rule == name for result in results):
                verdicts[name] = Verdict(name, Status.NOT_CHECKED, "", custom_needs or rule.needs)
        for result in results:
            verdicts[result.rule] = self._make_verdict(result)
        return tuple(verdicts.values())

    def _make_verdict(self, result: RuleResult) -> Verdict:
        """Return FAIL for a proven violation, PASS if the evidence covers everything, and otherwise NOT CHECKED."""
        findings = result.findings
        if findings.count:
            return Verdict(
                result.rule,
                Status.FAIL,
                result.detail,
                violations=findings.count,
                counterexample=self._make_counterexample(findings),
                damaged=result.damaged,
            )
        if result.coverage.is_complete:
            verdict = Verdict(result.rule, Status.PASS, result.detail, coverage=result.coverage)
            return replace(verdict, has_compared_nothing=result.has_compared_nothing)
        return Verdict(
            result.rule, Status.NOT_CHECKED, result.detail, result.needs, coverage=result.coverage, remark=result.remark
        )

    def _make_counterexample(self, findings: Violations) -> Counterexample:
        """Return the first violation, with its lines of the file and the vote log's events about them."""
        places = findings.first.places
        if findings.earlier is not None:
            earlier_place = _find_earlier_block(self._file, findings.earlier)
            if earlier_place is not None:
                places = (earlier_place, *places)
        votes: list[Mapping[str, Any]] = []
        for place in places:
            if self._votes and not place.source:
                votes += [vote for vote in self._votes.votes_for(place.line) if vote not in votes]
        return replace(findings.first, places=places, votes=tuple(votes))


def _find_earlier_block(file: BinaryIO, query: EarlierBlockQuery) -> Place | None:
    """Read the file again, and return the last block before `query.line` that matches the query."""
    last_match = None
    file.seek(0)
    for batch in read_blocks(file):
        if not isinstance(batch, BlockBatch):
            continue
        if len(batch) and batch.line_of(0) >= query.line:
            break
        for index, session in enumerate(batch.sessions):
            is_candidate = session == query.session and batch.line_of(index) < query.line
            if is_candidate and query.matches(batch.times[index], batch.texts[index]):
                last_match = batch, index
    if last_match is None:
        return None
    return locate_block(*last_match)
