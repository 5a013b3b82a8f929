"""Gives a checked run its result: gathers the stored facts and the present state, has them judged, and stores what is new."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from math import inf
from pathlib import Path

from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.deploy.failures import has_crashed, has_ended, have_all_nodes_finished
from votesync_cli.cluster.deploy.fates import Fate, Life
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.idle_clients import advise_on_sending
from votesync_cli.cluster.project.file_set import has_same_content
from votesync_cli.cluster.project.services import OUTPUT_FILE
from votesync_cli.evidence.reading.checking import CheckedRun, list_new_broken_rules, recall_broken_rules
from votesync_cli.evidence.reading.earlier_starts import (
    advise_on_fresh_start,
    count_earlier_entries,
    describe_failed_start,
    describe_lost_beginning,
    describe_older_lines,
    describe_untested_code,
    quote_failed_start,
)
from votesync_cli.evidence.reading.evidence import NO_OVERRIDES, RunEvidence
from votesync_cli.evidence.reading.missing_file import describe_other_files
from votesync_cli.evidence.reading.observing import Observation, observe_run
from votesync_cli.evidence.reading.own_lines import is_binary_file
from votesync_cli.evidence.reading.service_findings import check_services, describe_lives, list_down
from votesync_cli.evidence.reading.stall import (
    STALL_SECONDS,
    Pause,
    describe_failures,
    describe_unanswered,
    explain_empty_file,
    explain_pause,
    is_running_client,
    list_stalled,
)
from votesync_cli.evidence.runs.lives import record_lives
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.evidence.runs.verdicts import OUTDATED, RunVerdict, hash_checked_bytes, stamp_run, update_verdict
from votesync_cli.operations.next_steps import Request, list_steps
from votesync_cli.operations.write_obstacle import find_write_obstacle
from votesync_cli.output.advice import format_command, get_project_flags
from votesync_cli.result import plural
from votesync_cli.verify.decision import Result
from votesync_cli.verify.finding import Code, Step
from votesync_cli.verify.result.judge import judge_run
from votesync_cli.verify.result.message_count import count_added
from votesync_cli.verify.result.run_facts import FileFacts, RunFacts, RunState, summarize_file
from votesync_cli.verify.result.stored_facts import STILL_WRITING, ChaosFacts, StoredFacts, TurnCount
from votesync_cli.verify.verdict import CheckedFile, Report, Status, Verdict

_MOMENTARY = (Code.CANNOT_WRITE, Code.STILL_RUNNING, Code.UNANSWERED, Code.STALE_COPY)  # they can end without a trace
# After any other reason, the hints on why nothing is written would be a false lead.
PAUSE_REASONS = (Code.HANG, Code.POSSIBLE_HANG, Code.DONE_OR_HANGS, Code.MISSING_MESSAGES, Code.STOPPED, Code.OLD_CODE)
_STOPPED = (Fate.PAUSED, Fate.ENDED_BY_US, Fate.ENDED_BY_OTHER)
_OPEN_ROUND = Verdict("complete", Status.NOT_CHECKED, "", "a run that has ended its last round")


def conclude_run(
    checked: CheckedRun,
    request: Request,
    *,
    may_be_stale: bool = False,
    test: ChaosFacts | None = None,
    test_steps: Mapping[Step, str] | None = None,
) -> Report:
    """Return the report with its result, and store the new facts and that result with the run. Raises: OSError.

    `test` is what `chaos` has seen, if this check is its end. Its steps take the place of those of `verify`.
    """
    file, run_evidence, evidence, unanswered = checked
    verdict = run_evidence.read_verdict()
    stored = verdict.read_facts()
    sha256 = hash_checked_bytes(run_evidence.file, run_evidence.size) if run_evidence.record_directory else ""
    seen = observe_run(run_evidence, unanswered, stored)
    whole = recall_broken_rules(file, run_evidence, stored.broken_rules, sha256)
    tests = (*stored.tests, *filter(None, [test]))
    facts = _gather_facts(checked._replace(report=whole), seen, tests, request, is_test=test is not None)
    facts = facts._replace(may_be_stale=may_be_stale)
    older_lines = (
        describe_older_lines(whole, run_evidence, evidence) if evidence.may_be_custom and not facts.untested_code else ""
    )
    cause = explain_empty_file(seen.pause)
    steps = list_steps(facts, run_evidence, request, repair=file.advice, cause=cause)
    report = Report.of(whole, judge_run(facts, steps | dict(test_steps or {})))
    report = replace(_add_remarks(report, checked, facts, seen.pause, request), older_lines=older_lines)
    count = count_added(facts)
    state = replace(seen.file_state, expected=facts.expected_messages, added=count.number if count.is_exact else None)
    if facts.chaos and facts.chaos.controls_clients:  # it has started them again, so the number says nothing about this file
        state = replace(state, expected=0)
    new = seen._replace(file_state=state).list_new_facts(stored)
    broken_rules = list_new_broken_rules(file.failed, stored.broken_rules, sha256, run_evidence.node_kind)
    new = replace(new, tests=tests[len(stored.tests) :], broken_rules=broken_rules)
    if not (request.is_read_only or (request.is_for_page and run_evidence.has_recorded_services)):  # nothing is new there
        _save_result(run_evidence, report, new, sha256, request)
    return _prefer_last_result(report, verdict, run_evidence) if request.is_for_page else report


def _prefer_last_result(report: Report, verdict: RunVerdict, run_evidence: RunEvidence) -> Report:
    """Return the report with the last check's result, which knew the user's options, unless that is outdated or better."""
    last = verdict.conclusion
    directory = run_evidence.record_directory
    if last is None or directory is None or last.result is Result.PASS or run_evidence.overrides != NO_OVERRIDES:
        return report
    is_worse_now = report.conclusion.result is Result.FAIL and last.result is not Result.FAIL
    is_current = verdict.is_current(directory, run_evidence.file, run_evidence.size, run_evidence.services)
    return replace(report, conclusion=last) if is_current and not is_worse_now else report


def _gather_facts(
    checked: CheckedRun, seen: Observation, tests: Sequence[ChaosFacts], request: Request, *, is_test: bool
) -> RunFacts:
    """Return all that the result depends on. Raises: OSError."""
    report, run_evidence, evidence, _ = checked
    last_test = tests[-1] if tests and (is_test or not _has_start_since(tests[-1], run_evidence.services)) else None
    is_as_tested = bool(tests) and (tests[-1].size, tests[-1].digest) == (seen.file_state.size, seen.file_state.digest)
    chaos = None
    has_ended_run = last_test and evidence.may_be_custom and _has_ended_run(last_test, is_as_tested=is_as_tested)
    if (is_test and not request.command) or has_ended_run:
        chaos = last_test
    turns = next((test.turns for test in reversed(tests) if test.turns.seen), TurnCount())
    file = _gather_file(checked, chaos)
    expected = request.expected_messages or seen.file_state.expected
    is_counted = expected or evidence.may_be_custom
    return RunFacts(
        file,
        # Once the clients were stopped, the state of the services shows nothing about the program.
        RunState() if chaos and chaos.controls_clients else _gather_state(checked, seen),
        list(check_services(seen.lives, seen.failures, run_evidence.node_kind, tests)),
        seen.file_states,
        tests,
        last_test,
        chaos,
        is_test,
        turns if is_as_tested else replace(turns, is_complete=False),
        count_earlier_entries(run_evidence, as_lines=bool(file.unread_lines)) if is_counted else 0,
        any(state.is_appended and Start(state.size, state.digest).is_in(run_evidence.file) for state in seen.file_states),
        expected,
        down_nodes=describe_lives(list_down(seen.lives, run_evidence.node_kind)),
        # A file in the assignment's format may well begin empty.
        crash_remedy="" if report.blocks else advise_on_fresh_start(run_evidence),
        untested_code=describe_untested_code(report, run_evidence) if evidence.may_be_custom else "",
        has_failed_start=bool(describe_failed_start(run_evidence)),
        start_error=quote_failed_start(run_evidence),
        may_be_custom=evidence.may_be_custom,
        is_only_text=not (run_evidence.project or run_evidence.record_directory),
        is_strict=request.is_strict,
        is_repaired=any(repair.ts >= run_evidence.began_at for repair in report.repairs),
    )


def _has_start_since(test: ChaosFacts, services: Iterable[ServiceState]) -> bool:
    return any(each.commanded_at > test.ended_at for each in services)


def _gather_file(checked: CheckedRun, chaos: ChaosFacts | None) -> FileFacts:
    """Return what the rules have found in the file. Raises: OSError."""
    file = summarize_file(checked.report)._replace(is_gone=checked.run_evidence.lacks_file)
    if file.has_own_format:
        file = file._replace(is_binary=is_binary_file(checked.run_evidence.file))
    if chaos and (chaos.ending == "writing" or chaos.has_repeated_clients) and file.rounds:
        return file._replace(has_open_round=False)  # the user's nodes need not end the round in which a test has ended
    return file


def _has_ended_run(test: ChaosFacts, *, is_as_tested: bool) -> bool:
    """Return whether a test has seen the end of the run: it has stopped one that was still written, or seen the file stop."""
    if test.controls_clients or test.ending == "stalled":
        return is_as_tested
    return test.stops_run and test.ending in STILL_WRITING


def _gather_state(checked: CheckedRun, seen: Observation) -> RunState:
    """Return how the services stand. Raises: OSError."""
    _, run_evidence, evidence, unanswered = checked
    services = sorted(run_evidence.services, key=lambda each: (each.role != "node", each.id, each.service))
    clients = [each for each in services if each.role == "client"]
    have_nodes_finished = have_all_nodes_finished(services)
    by_name = {life.service.service: life for life in seen.lives if life.is_last}
    last = [by_name[each.service] for each in services]
    return RunState(
        finished_clients=_list_finished_clients(last),
        running_clients=[each.service for each in clients if not (has_ended(each) or have_nodes_finished)],
        stopped_clients=[each.service for each in clients if by_name[each.service].fate in _STOPPED],
        has_crash=any(life.fate is Fate.CRASHED for life in last),
        stalled_seconds=seen.pause.seconds if seen.pause.is_stalled else 0.0,
        is_past=run_evidence.has_recorded_services,
        unanswered=len(unanswered),
        needs_no_clients=run_evidence.has_declared_file and not clients,
        lacks_clients=evidence.may_be_custom and bool(services) and not (run_evidence.has_declared_file or clients),
        has_running_nodes=any(each.role == "node" and not has_ended(each) for each in services),
        have_nodes_finished=have_nodes_finished,
        idle_nodes=seen.idle_nodes,
        may_write=evidence.may_be_custom and run_evidence.is_growing and not (seen.idle_nodes or have_nodes_finished),
        written_at=seen.file_state.written_at,
        write_obstacle="" if evidence.may_be_custom else _find_obstacle(checked),
    )


def _list_finished_clients(lives: Sequence[Life]) -> list[str]:
    """Leave out a job that has ended before any node began, such as one that prepares a file. It has sent nothing."""
    began_at = min((life.service.started_at or 0 for life in lives if life.service.role == "node"), default=0)
    finished = (life.service for life in lives if life.service.role == "client" and life.fate is Fate.FINISHED)
    return [each.service for each in finished if (each.ended_at or inf) > began_at]


def _find_obstacle(checked: CheckedRun) -> str:
    """Return a clause if votesync's own nodes cannot write now. An edited node may report health and still write nothing."""
    _, run_evidence, evidence, unanswered = checked
    if evidence.is_disk_full:
        return f"the cluster cannot write now: the disk that has {run_evidence.file} is full"
    if not (run_evidence.engine and run_evidence.project) or run_evidence.has_recorded_services:
        return ""
    obstacle = find_write_obstacle(run_evidence.engine, run_evidence.project, run_evidence.services)
    waiting = list_stalled(unanswered) if any(map(is_running_client, run_evidence.services)) else ()
    if waiting and not obstacle and run_evidence.read_quiet_seconds() >= STALL_SECONDS:
        return f"the cluster writes nothing now, although {plural(len(waiting), 'message')} wait"
    return obstacle


def _add_remarks(report: Report, checked: CheckedRun, facts: RunFacts, pause: Pause, request: Request) -> Report:
    """Return the report with all that is only displayed. Raises: OSError."""
    _, run_evidence, evidence, unanswered = checked
    names = run_evidence.node_names
    remarks = [*describe_unanswered(unanswered, names.session_noun), *describe_failures(pause.failures, names)]
    remarks += describe_lost_beginning(run_evidence)
    if run_evidence.project and report.is_empty and report.conclusion.reason is not Code.EMPTY_FILE:  # its step says this too
        remarks += filter(None, [describe_other_files(run_evidence.project)])
    if report.conclusion.reason in PAUSE_REASONS:
        remarks += explain_pause(pause)
    if evidence.may_be_custom and report.conclusion.result is not Result.FAIL:  # such nodes may leave a round open for now
        report = replace(report, verdicts=tuple(_OPEN_ROUND if each.is_open_round else each for each in report.verdicts))
    return replace(
        report,
        run_remarks=tuple(remarks),
        failed_clients=sum(each.role == "client" and has_crashed(each) for each in run_evidence.services),
        caveat=describe_caveat(report, run_evidence, can_advise=request.can_advise),
        may_be_stale=facts.may_be_stale,
        may_be_custom=facts.may_be_custom,
        is_only_text=facts.is_only_text,
    )


def describe_caveat(report: CheckedFile, run_evidence: RunEvidence, *, can_advise: bool) -> str:
    """Return `Report.caveat`: that the current code has written none of the file, and how to test it. Raises: OSError."""
    project = run_evidence.project
    fact = describe_untested_code(report, run_evidence) if run_evidence.node_kind.is_built_in else ""
    # An operator of the installed node has no code to test, and wants no test messages in a permanent log.
    if not (fact and project and can_advise and project.source_dir and run_evidence.is_growing):
        return fact
    if report.failed:  # new lines would not take the place of the wrong ones
        return f"{fact} To test the current code, run {format_command('down')} and {format_command('up --fresh')}."
    if any(map(is_running_client, run_evidence.services)):
        return f"{fact} Clients are still running; {format_command('wait')} waits for them."
    return f"{fact} To test the current code, {advise_on_sending(project)}."


def _save_result(run_evidence: RunEvidence, report: Report, new: StoredFacts, sha256: str, request: Request) -> None:
    """Store a check with its run, unless it rests on other evidence than the run's, or the run is an archive."""
    run = run_evidence.run or run_evidence.last_run
    reason = report.conclusion.reason
    if run is None or run_evidence.overrides != NO_OVERRIDES or not StatePaths.around_run(run.path):
        return
    copy = run.path / OUTPUT_FILE
    has_other_file = not run_evidence.run and copy.is_file() and not has_same_content(run_evidence.file, copy)
    if has_other_file or reason is Code.FAILED_START:  # a start that has failed is no part of the run
        return
    if run_evidence.project and run_evidence.services and not run_evidence.has_recorded_services:
        record_lives(run_evidence.project, run_evidence.services)
    stamp = stamp_run(run.path, run_evidence.file, run_evidence.size, run_evidence.services)
    if reason in _MOMENTARY and not run_evidence.has_recorded_services:
        stamp = OUTDATED

    def add_check(verdict: RunVerdict) -> RunVerdict:
        if request.is_for_page:
            return verdict.add_facts(new)
        command = "chaos" if new.tests else "verify"
        return replace(verdict.add_facts(new).with_result(report.conclusion, command, report.to_json(), stamp), sha256=sha256)

    update_verdict(run.path, add_check, list_private_directories(run_evidence))


def list_private_directories(run_evidence: RunEvidence) -> list[Path]:
    """Return the directories of this machine that a verdict may name: the project's, and those of mounts outside of it."""
    directories = []
    if project := run_evidence.project:
        directories += [project.directory, *(mount.source.parent for node in project.nodes for mount in node.volumes)]
    elif run_evidence.run and (paths := StatePaths.around_run(run_evidence.run.path)):
        directories.append(paths.project_directory)
    if typed_file := get_project_flags().file:  # suggested commands repeat it, perhaps with a symbolic link
        directories.insert(0, typed_file.parent)
    return directories
