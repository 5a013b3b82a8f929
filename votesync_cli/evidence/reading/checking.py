"""Reads the evidence of a run in the form that the checker needs, and checks the run's file against it."""

import os
import shutil
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from votesync_cli.cluster.deploy.failures import has_ended, has_finished
from votesync_cli.cluster.engines.polling import POLL_INTERVAL
from votesync_cli.cluster.project.recovery import recovery_notes
from votesync_cli.cluster.project.services import JOURNAL_DIR, NodeKind
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.earlier_runs import read_vote_logs
from votesync_cli.evidence.reading.earlier_starts import find_last_start
from votesync_cli.evidence.reading.evidence import ROUND_END_WAIT_SECONDS, RunEvidence
from votesync_cli.evidence.reading.sections import read_printed_sections
from votesync_cli.evidence.reading.stall import had_waited_long, is_running_client
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.runs.logs import ClusterLogs
from votesync_cli.result import plural
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.unanswered_message import UnansweredMessage
from votesync_cli.verify.promises import RULES, VOTES
from votesync_cli.verify.readers.client_starts import ClientStart, ClientStarts
from votesync_cli.verify.readers.history import Histories, read_histories
from votesync_cli.verify.readers.own_votes import select_own_votes
from votesync_cli.verify.readers.reader import BlockBatch
from votesync_cli.verify.readers.unanswered import drop_written, find_unanswered
from votesync_cli.verify.readers.vote_evidence import VoteIndex, load_votes
from votesync_cli.verify.result.stored_facts import BrokenRule
from votesync_cli.verify.rules.check import Evidence, check, check_missing
from votesync_cli.verify.rules.journal import JournalChecker, KnownFile, find_journal_dirs
from votesync_cli.verify.verdict import CheckedFile, Status, Verdict, diagnose_violations

_RULES_OF_THE_MOMENT = ("framing", "complete")  # a file may break them while it is written, or until it is declared
_MIN_FREE_BYTES = 4096


class CheckedRun(NamedTuple):
    """What the rules have found in the file, what that rests on, and the messages of this run that still need an answer."""

    report: CheckedFile
    run_evidence: RunEvidence
    evidence: Evidence
    unanswered: Sequence[UnansweredMessage] = ()


def check_with_own_votes(run_evidence: RunEvidence, evidence: Evidence, progress: Callable[[int], None] | None) -> CheckedRun:
    """Check the file. Raises: OSError.

    A file that is missing fails if the evidence proves that it had content.
    If the vote logs show a violation, they are read again, to check the file without the lines of another history.
    """
    project = run_evidence.project
    unanswered = find_unanswered_of_run(run_evidence, evidence)
    absent = {message.block for message in unanswered}
    # A stop may free a lock, so that the other nodes still write what had hung until then.
    stalled = {message.block for message in unanswered if had_waited_long(message, run_evidence.stopped_at)}
    report = _check_once(run_evidence, evidence, progress, [partial(drop_written, absent)])
    if own_evidence := _drop_other_histories(run_evidence, evidence, report):
        own_report = _check_once(run_evidence, own_evidence, None, ())
        if _count_vote_violations(own_report) != _count_vote_violations(report):
            report = own_report
            evidence = own_evidence
    # A message in the file needs no answer, unless a client of the user's code may still wait for one.
    has_edited_node = project is not None and project.source_dir is not None
    may_hang = evidence.may_be_custom or (has_edited_node and any(map(is_running_client, run_evidence.services)))
    waiting = absent | stalled if may_hang else absent
    unanswered = [message for message in unanswered if message.block in waiting or (may_hang and not message.is_given_up)]
    return CheckedRun(replace(report, unanswered=len(unanswered)), run_evidence, evidence, unanswered)


def find_unanswered_of_run(run_evidence: RunEvidence, evidence: Evidence) -> list[UnansweredMessage]:
    """Return the messages without an answer, except for those that were sent before this run began.

    If Compose has started the services, their run is opened only later, at the latest by `down`. It began with them.
    """
    opened_at = run_evidence.began_at
    first_start = min((each.started_at for each in run_evidence.services if each.started_at), default=opened_at)
    ends = [run.ended.timestamp() for run in run_evidence.earlier_runs if run.ended and run.started.timestamp() < opened_at]
    began_at = min(opened_at, max([first_start, *ends]))
    unanswered = find_unanswered(evidence.histories, run_evidence.observed_at)
    return [message for message in unanswered if not 0 < message.sent_at < began_at]


def _check_once(
    run_evidence: RunEvidence,
    evidence: Evidence,
    progress: Callable[[int], None] | None,
    observers: Sequence[Callable[[BlockBatch], None]],
) -> CheckedFile:
    file = run_evidence.file
    is_expected = run_evidence.is_live or evidence.recorded_size is not None  # a run may have been recorded without its file
    if is_expected and not file.exists():
        report = check_missing(file, evidence)
        if report.failed:
            return report
    if (run_evidence.project or run_evidence.directory) and not file.exists():  # the services may still give a result
        sentence = f"There is no {file} yet." if run_evidence.project else f"Run {run_evidence.title} has no {file.name}."
        return CheckedFile(str(file), size=0, blocks=0, rounds=0, sessions=0, seconds=0.0, verdicts=(), remarks=(sentence,))
    report = check(file, evidence, run_evidence.size if file.is_file() else None, progress, observers)
    if not evidence.node_kind.is_built_in and not evidence.votes:
        return report
    if any(verdict.rule == "majority" for verdict in report.unchecked) and not (report.failed and evidence.votes):
        return report.add_remarks(*run_evidence.lost_vote_notes)
    return report  # the logs cover the file, or its damage may be the reason why they do not


def recall_broken_rules(
    report: CheckedFile, run_evidence: RunEvidence, stored: Sequence[BrokenRule], sha256: str
) -> CheckedFile:
    """Return the report with the rules that the run has broken earlier, although this check does not show it.

    votesync's own nodes repair their file, so there, a later check that passes a rule counts, and so do other bytes.
    """
    statuses = {verdict.rule: verdict.status for verdict in report.verdicts}
    earlier = {}
    for fact in stored:
        verdict = _parse_failure(fact.row)
        status = statuses.get(verdict.rule)
        is_lasting = _is_lasting(verdict.rule, run_evidence.node_kind)
        may_apply = fact.sha256 in ("", sha256) or verdict.rule == "one-writer" or not report.verdicts
        if status is not Status.FAIL and (
            verdict.found_by == "grade" or is_lasting or (may_apply and status is not Status.PASS)
        ):
            earlier[verdict.rule] = replace(verdict, found_by=verdict.found_by or "verify")
    verdicts = {verdict.rule: verdict for verdict in report.verdicts} | earlier
    diagnoses = (*report.diagnoses, *diagnose_violations(earlier.values())) if report.diagnoses else ()
    return replace(report, verdicts=tuple(verdicts.values()), diagnoses=diagnoses)


def list_new_broken_rules(
    failed: Sequence[Verdict], stored: Sequence[BrokenRule], sha256: str, kind: NodeKind
) -> tuple[BrokenRule, ...]:
    """Return the facts for these failures, unless the run knows already that the rule is broken for good, or by these bytes."""
    known = [fact.row.get("rule") for fact in stored if fact.sha256 == sha256 or _is_lasting(fact.row.get("rule"), kind)]
    return tuple(BrokenRule(each.to_json(), sha256) for each in failed if each.rule not in known and not each.is_open_round)


def _is_lasting(rule: object, kind: NodeKind) -> bool:
    return not kind.is_built_in and rule not in _RULES_OF_THE_MOMENT


def _parse_failure(row: Mapping[str, Any]) -> Verdict:
    with suppress_and_log(msgspec.ValidationError):
        return msgspec.convert(row, Verdict)
    return Verdict(str(row.get("rule")), Status.FAIL, f"its details in {store.VERDICT} are damaged", found_by="verify")


def _count_vote_violations(report: CheckedFile) -> int:
    return sum(verdict.violations for verdict in report.verdicts if RULES[verdict.rule].needs == VOTES)


def _drop_other_histories(run_evidence: RunEvidence, evidence: Evidence, report: CheckedFile) -> Evidence | None:
    """Return the evidence with only the project's own votes; None if there is no reason for that, or no way to tell them."""
    if not _count_vote_violations(report) or not evidence.journals:
        return None
    with tempfile.TemporaryFile() as empty:
        checker = JournalChecker(empty, evidence.journals, KnownFile(0))
    if checker.log_end < report.size and not any(verdict.rule == "agreement" for verdict in report.failed):
        return None  # the logs may be the only evidence against the end of the file
    lines = chain(read_vote_logs(run_evidence.earlier_runs), run_evidence.logs.lines_by_node())
    own = select_own_votes(lines, checker.journals)
    if not own.other_rounds:
        return None
    votes = load_votes(own.lines)
    note = f"Left out: {plural(own.other_rounds, 'round')} in the vote logs that no journal has, as after a restore."
    return replace(evidence, votes=votes if votes.event_count else None, notes=(*evidence.notes, note))


def read_for_checker(run_evidence: RunEvidence, *, keep_logs: bool = False) -> Evidence:
    """Read what the file is checked against.

    With `keep_logs`, the logs of a cluster are kept in memory, so that a later reader gets the same lines.
    """
    notes = [*run_evidence.problems, *recovery_notes(run_evidence.history)]
    try:
        votes = _read_votes(run_evidence, keep_logs)
    except VotesyncError as error:
        if run_evidence.directory is not None:
            raise
        votes = VoteIndex()
        notes.append(f"No vote logs: {error.message}")
        log_suppressed_error()
    if not run_evidence.is_live or run_evidence.node_kind.is_built_in or votes.event_count:
        notes += run_evidence.notes  # those of a project are about vote logs
    if votes.unusable:
        count = plural(votes.unusable.total(), "event")
        notes.append(f"Left out: {count} of the vote logs with a missing or invalid field: {', '.join(votes.unusable)}.")
    recorded = run_evidence.run if run_evidence.directory is not None else None
    journals = _find_journals(run_evidence)
    has_known_nodes = run_evidence.project.nodes if run_evidence.project else run_evidence.run
    is_disk_full = _is_disk_full(run_evidence)
    return Evidence(
        read_run_histories(run_evidence),
        votes if votes.event_count else None,
        journals,
        tuple(notes),
        run_evidence.copies,
        run_evidence.copy_sizes,
        recorded_size=recorded.size if recorded and recorded.messages is not None else None,
        is_running=recorded is not None or run_evidence.is_growing or is_disk_full,
        is_disk_full=is_disk_full,
        unfinished_hint=_explain_unfinished_round(run_evidence),
        is_bare=run_evidence.is_bare,
        allows_own_format=run_evidence.has_declared_file,
        has_assumed_kind=not (has_known_nodes or journals or votes.has_built_in_node),
        session_noun=run_evidence.node_names.session_noun,
        client_starts=_find_client_starts(run_evidence),
        nodes_started_at=find_last_start(run_evidence),
        is_original=run_evidence.is_original,
        is_project=run_evidence.is_live and not run_evidence.overrides.journals,
        node_kind=run_evidence.node_kind,
        sections=None if run_evidence.node_kind.is_built_in else read_printed_sections(run_evidence),
    )


def _is_disk_full(run_evidence: RunEvidence) -> bool:
    """Return whether votesync's own nodes have no room for the rest of their file."""
    if run_evidence.is_live and run_evidence.node_kind.is_built_in and not run_evidence.is_remote:
        with suppress_and_log(OSError):
            disk = shutil.disk_usage(run_evidence.file.parent)
            return disk.free < _MIN_FREE_BYTES <= disk.total  # a FUSE file system that does not know its size reports 0
    return False


def read_run_histories(run_evidence: RunEvidence) -> Histories | None:
    """Read the clients' histories; None if there are none."""
    paths = files_in(run_evidence.history, "*.jsonl")
    return read_histories(paths, run_evidence.history_sizes) if paths else None


def _find_client_starts(run_evidence: RunEvidence) -> ClientStarts:
    starts = run_evidence.file_history.locate_starts()
    return ClientStarts(ClientStart(line, is_of_all=not start.keeps_clients) for line, start in starts if start.starts_clients)


def _explain_unfinished_round(run_evidence: RunEvidence) -> str:
    """Return why the user's nodes would leave the last round unfinished, if their states show that."""
    nodes = [each for each in run_evidence.services if each.role == "node"]
    clients = [each for each in run_evidence.services if each.role == "client"]
    if clients and all(map(has_finished, clients)) and not any(node.exit_code for node in nodes):
        return "The clients have finished, so your program never ends that round with 56 # and a newline, or is stuck before."
    if any(map(has_ended, nodes)):
        return "A node has ended, perhaps within that round."
    if run_evidence.is_growing:
        return "The nodes are still running, and have not finished that round."
    return ""


def _read_votes(run_evidence: RunEvidence, keep_logs: bool) -> VoteIndex:
    """Read the vote logs. A leader logs a round after it is written, so wait briefly for a running cluster."""
    cluster = run_evidence.logs if isinstance(run_evidence.logs, ClusterLogs) else None
    deadline = time.monotonic() + ROUND_END_WAIT_SECONDS
    while True:
        lines = cluster.take_snapshot() if cluster and keep_logs else run_evidence.logs.lines_by_node()
        votes = load_votes(chain(read_vote_logs(run_evidence.earlier_runs), lines))
        if cluster and not run_evidence.node_kind.is_built_in and not votes.event_count:
            return votes
        if not run_evidence.is_growing or votes.written_size >= run_evidence.size or time.monotonic() > deadline:
            return votes
        time.sleep(POLL_INTERVAL)


def _find_journals(run_evidence: RunEvidence) -> Sequence[Path]:
    """Return the nodes' data directories: those named on the command line, those of a recorded run, or the project's."""
    if run_evidence.overrides.journals:
        return find_journal_dirs(run_evidence.overrides.journals)
    if run_evidence.directory and (recorded := run_evidence.directory / store.JOURNALS).is_dir():
        return find_journal_dirs(recorded)
    nodes = run_evidence.project.nodes if run_evidence.project else ()
    data_dirs = [node.data_dir for node in nodes if node.data_dir is not None]
    return data_dirs if any(os.path.exists(path / JOURNAL_DIR) for path in data_dirs) else ()
