"""Gathers the facts about a run, and adds to its report the result and the one thing to do next."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from math import inf
from typing import NamedTuple

from votesync_cli.advice import advise_fresh_start, format_command, format_command_line, format_fresh_chaos, quote_word
from votesync_cli.cluster.deploy.failures import (
    find_failures,
    group_failures,
    has_crashed,
    has_ended,
    has_finished,
    have_all_nodes_finished,
    name_services,
)
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.idle_clients import advise_on_sending
from votesync_cli.cluster.project.services import ComposeProject, NodeKind
from votesync_cli.errors import EnvironmentFault, Inconclusive
from votesync_cli.evidence.reading.checking import find_unanswered_of_run
from votesync_cli.evidence.reading.earlier_starts import describe_failed_start, describe_older_lines, describe_untested_code
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.idle_nodes import find_idle_nodes
from votesync_cli.evidence.reading.missing_file import advise_on_missing_output, has_no_messages
from votesync_cli.evidence.reading.own_lines import is_binary_file
from votesync_cli.evidence.reading.stall import STALL_SECONDS, describe_run, is_running_client, list_stalled
from votesync_cli.evidence.runs.verdicts import RunVerdict
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.notes import FILE_HAS_STOPPED, Note
from votesync_cli.result import plural
from votesync_cli.verify.answers import FAILURES, Code, Finding, Question, Reply
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.conclusion import Result
from votesync_cli.verify.findings import join_names
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.outcome import decide_outcome
from votesync_cli.verify.questions import count_written, has_all_messages, has_run_ended
from votesync_cli.verify.run_facts import RunFacts, RunState, is_open_round, summarize_file
from votesync_cli.verify.verdict import Report, Status, Verdict, add_notes


class Request(NamedTuple):
    """What the user has asked of a check."""

    expected_messages: int | None = None
    is_strict: bool = False
    is_about_run: bool = False  # and not about the file as it is now, so failures that earlier checks have found count too
    run: str = ""  # the value of --run, for a suggested command
    can_advise: bool = True  # commands that are suggested would work


class MissingFile(Inconclusive):
    """There is no file to check. The `report` says how the run stands; it has no verdicts."""

    report: Report


def explain_missing_file(error: Inconclusive, run_evidence: RunEvidence, evidence: Evidence, request: Request) -> MissingFile:
    """Return the error for a missing file with how the run stands, and without a hint that this state makes useless."""
    unanswered = find_unanswered_of_run(run_evidence, evidence)
    notes = list(describe_run(run_evidence, unanswered))
    project = run_evidence.project
    hint = "" if _is_explained(notes, run_evidence) and project and has_no_messages(project) else error.hint
    explained = MissingFile("\n".join((error.message, *map(str, notes))), hint)
    report = Report(str(run_evidence.file), size=0, blocks=0, rounds=0, sessions=0, seconds=0.0, verdicts=())
    report = replace(report, unanswered=len(unanswered), failed_start=describe_failed_start(run_evidence))
    report = add_notes(report, Note(error.message, is_about_run=True), *notes)
    judged = add_result(report, run_evidence, evidence, request, run_evidence.read_verdict_of_services())
    if project or judged.conclusion.reason is Code.CRASH:
        explained.report = add_next_step(judged, judged.conclusion.next_step or hint)
    else:  # a run may have been recorded without its file, although the nodes wrote one
        explained.report = replace(report, advice=hint)
    return explained


def _is_explained(notes: Iterable[Note], run_evidence: RunEvidence) -> bool:
    """Return whether the notes say why the nodes that exist now write nothing."""
    return any(note.problem or note.explains_pause for note in notes) and not run_evidence.has_recorded_services


def describe_caveat(report: Report, run_evidence: RunEvidence, *, can_advise: bool) -> str:
    """Return `Report.caveat`: that the current code has written none of the file, and how to test it. Raises: OSError."""
    fact = describe_untested_code(report, run_evidence)
    project = run_evidence.project
    if not (fact and project and can_advise):
        return fact
    if not project.node_kind.is_built_in:
        return f"{fact} {advise_fresh_start(project.directory)}"
    # An operator of the installed node has no code to test, and wants no test messages in a permanent log.
    if project.source_dir is None or not run_evidence.is_growing:
        return fact
    if report.failed:  # new lines would not take the place of the wrong ones
        return f"{fact} To test the current code, run {format_command('down')} and {format_command('up --fresh')}."
    if any(map(is_running_client, run_evidence.services)):
        return f"{fact} Clients are still running; {format_command('wait')} waits for them."
    return f"{fact} To test the current code, {advise_on_sending(project)}."


def add_result(report: Report, run_evidence: RunEvidence, evidence: Evidence, request: Request, verdict: RunVerdict) -> Report:
    """Return the report with its result, to which the stored `verdict` adds what only `chaos` could see. Raises: OSError."""
    facts = gather_facts(report, run_evidence, evidence)._replace(
        expected_messages=request.expected_messages or verdict.expected_messages,
        is_strict=request.is_strict,
        observations=_recall_observations(verdict, run_evidence, request),
        turns=verdict.turns,
    )
    report = apply_facts(report, facts)
    if evidence.may_be_custom and not facts.untested_code:
        report = replace(report, older_lines=describe_older_lines(report, run_evidence, evidence))
    step = _choose_next_step(report, facts, run_evidence, request.run) if request.can_advise else report.advice
    return add_next_step(report, step)


def apply_facts(report: Report, facts: RunFacts) -> Report:
    """Return the report with the result that follows from these facts."""
    conclusion = decide_outcome(facts)
    if conclusion.result is not Result.FAIL:
        report = excuse_open_round(report)
    if conclusion.result is Result.FAIL or conclusion.get_reply(Question.WRITERS) is not Reply.NOT_TESTED:
        report = replace(report, findings=tuple(note for note in report.findings if not note.lacks_exclusion_check))
    if conclusion.result is Result.PASS and has_all_messages(facts):  # so the file has stopped because it is whole
        notes = (note for note in report.findings if not (note.stalled_seconds or note.explains_pause))
        report = replace(report, findings=tuple(notes))
    return replace(report, decision=conclusion, may_be_custom=not facts.is_built_in, is_only_text=facts.is_only_text)


def excuse_open_round(report: Report) -> Report:
    """Return the report without the failure of an open last round, which the user's nodes may leave if their run goes on."""
    excused = Verdict("complete", Status.NOT_CHECKED, "", "a run that has ended its last round")
    return replace(report, verdicts=tuple(excused if is_open_round(verdict) else verdict for verdict in report.verdicts))


def add_next_step(report: Report, step: str) -> Report:
    """Return the report with this next step."""
    return replace(report, decision=report.conclusion._replace(next_step=step))


def _recall_observations(verdict: RunVerdict, run_evidence: RunEvidence, request: Request) -> list[Finding]:
    """Return what `chaos` has seen. Services that were started since may run other code, but the run keeps its failures."""
    started_at = max((each.started_at or 0 for each in run_evidence.services if not each.restarts), default=0)
    if started_at <= verdict.observed_at:
        # Compose removes a service without a record, so only the last check then knows of its crash.
        earlier = verdict.conclusion.findings if verdict.conclusion and not run_evidence.services else ()
        return [*verdict.observations, *(finding for finding in earlier if finding.code is Code.CRASH)]
    return [finding for finding in verdict.observations if request.is_about_run and finding.answer is Reply.NO]


def advise_on_count(facts: RunFacts, run: str = "") -> str:
    """Return the command that passes a run which has stopped, if all that it lacks is the number of messages; otherwise ""."""
    count = count_written(facts)
    state = facts.state
    if facts.chaos:
        goes_on = not has_run_ended(facts)
    else:
        goes_on = bool(state.running_clients) or (state.may_write and not state.finished_clients)
    has_stopped = state.idle_nodes or state.stalled_seconds or state.is_past or not goes_on
    if count <= (facts.expected_messages or 0) or not has_stopped:
        return ""
    if decide_outcome(facts._replace(expected_messages=count)).result is not Result.PASS:
        return ""
    option = f"--run {quote_word(run)} " if run else ""
    # A gap in the numbers may be a real loss, so the user has to know the count from elsewhere.
    condition = f"If your clients have sent exactly {count:,}" if facts.file.problems else "If that is all"
    if facts.expected_messages:
        condition = f"If {count:,} is the right number"
    return format_next_step(f"{condition}, run:", format_command_line(f"verify {option}--messages {count}"))


def _choose_next_step(report: Report, facts: RunFacts, run_evidence: RunEvidence, run: str) -> str:
    """Return the one step that would decide an inconclusive result, undo a failure, or test more than this check has."""
    conclusion = report.conclusion
    project = run_evidence.project
    if report.advice or facts.is_only_text:
        return report.advice
    if conclusion.result is Result.INCONCLUSIVE and (step := advise_on_count(facts, run)):
        return step
    if project is None:
        return ""
    if conclusion.reason is Code.STALE_COPY and facts.state.is_past:
        return format_next_step("To check the run as it was recorded, run:", format_command_line("verify --run latest"))
    if conclusion.reason in (Code.CANNOT_WRITE, Code.STALE_COPY):
        return format_next_step("To see why, run:", format_command_line("status"))
    if conclusion.reason is Code.STILL_RUNNING and facts.state.running_clients and not facts.state.is_past:
        return format_next_step(
            "Wait for the clients, and check again:", format_command_line("wait"), format_command_line("verify")
        )
    return "" if facts.is_built_in else _advise_on_users_nodes(report, facts, run_evidence, project)


def _advise_on_users_nodes(report: Report, facts: RunFacts, run_evidence: RunEvidence, project: ComposeProject) -> str:
    conclusion = report.conclusion
    has_findings = any(each.answer in FAILURES for each in conclusion.answers)
    if report.failed_start and project.declared_file:  # --fresh would empty a file that the nodes may need
        advice = format_next_step("Then start the project again:", format_command_line("up"))
    elif facts.untested_code or (report.older_lines and has_findings):
        advice = advise_fresh_start(project.directory)
    elif report.is_empty:
        advice = _advise_on_empty_file(report, run_evidence, project)
    elif has_findings or not _was_calm(run_evidence):
        return ""
    else:
        return _advise_on_slow_test(facts, project)
    return "" if not report.failed_start and any(note.advice == advice for note in report.findings) else advice


def _advise_on_slow_test(facts: RunFacts, project: ComposeProject) -> str:
    text = "The run was calm, so a wrong vote can pass by luck. Test with slow nodes"
    if facts.file.has_own_format:
        text = "Test whether one node writes at a time"
    if project.declared_file:  # --fresh would empty a file that the nodes may need
        return format_next_step(f"{text}:", format_command_line("down"), format_command_line("chaos --kinds slow"))
    count = f" --messages {facts.expected_messages}" if facts.expected_messages else ""
    return format_next_step(f"{text}:", format_fresh_chaos(f"--kinds slow{count}"))


def _was_calm(run_evidence: RunEvidence) -> bool:
    """Return whether no run that has written the file was tested by `chaos`."""
    return not any(part.run and part.run.chaos for part in run_evidence.file_history.parts)


def _advise_on_empty_file(report: Report, run_evidence: RunEvidence, project: ComposeProject) -> str:
    """Return what to do if the nodes have written nothing. Starting over would only give the same result."""
    if has_no_messages(project):
        if _is_explained(report.findings, run_evidence):
            return ""
        if run_evidence.is_growing and any(map(is_running_client, run_evidence.services)):
            return f"{format_command('wait')} waits for the clients, and shows where a run stops."
    return advise_on_missing_output(project, is_running=run_evidence.is_growing)


def _list_stopped(services: Iterable[ServiceState], role: str) -> list[str]:
    """Return the services of a role that a signal has ended or paused."""
    stopped = (each for each in services if each.state == "paused" or (each.exit_code and not has_crashed(each)))
    return [each.service for each in stopped if each.role == role]


def _describe_restart_errors(run_evidence: RunEvidence) -> Iterator[str]:
    """Yield a clause on the nodes that were started again. The engine no longer has their exit code then."""
    nodes = [each for each in run_evidence.services if each.role == "node" and each.restarts and not has_crashed(each)]
    failures = [each for each in find_failures(nodes, run_evidence.read_output) if each.error and each.error.may_be_fatal]
    for group in group_failures(failures):
        restart = f"{'were' if group[1:] else 'was'} started again by the `restart` policy"
        message = group[0].error.message if group[0].error else ""
        yield f"{name_services(group)} printed an error, and {restart} ({escape_for_terminal(message)})"
    silent = sorted({node.service for node in nodes} - {each.service.service for each in failures})
    if silent and not run_evidence.node_kind.is_built_in:  # a crash in C prints nothing
        yield f"{join_names(silent)} ended, and the `restart` policy has started {'them' if silent[1:] else 'it'} again"


def _describe_waiting_messages(report: Report, run_evidence: RunEvidence, evidence: Evidence) -> str:
    """Return a clause if votesync's own nodes leave messages unwritten, which an edited node may do and still report health."""
    if not run_evidence.is_live or run_evidence.has_recorded_services or evidence.may_be_custom:
        return ""
    waiting = list_stalled(find_unanswered_of_run(run_evidence, evidence)) if report.unanswered else ()
    if waiting and run_evidence.read_quiet_seconds() >= STALL_SECONDS and any(map(is_running_client, run_evidence.services)):
        return f"the cluster writes nothing now, although {plural(len(waiting), 'message')} wait"
    return ""


def _is_crash(service: ServiceState, node_kind: NodeKind) -> bool:
    """Return whether a service has failed by a fault of its program.

    votesync's own programs say by their exit code that they have ended on purpose (docs/reference/exit-codes.md#services): a
    node because its disk or its port has failed, and a demo client because its messages have timed out.
    """
    if node_kind.is_built_in and service.role == "node" and service.exit_code == EnvironmentFault.exit_code:
        return False
    if service.role == "client" and service.exit_code == 1 and not node_kind.is_hand_written:
        return False
    return has_crashed(service)


def _list_finished_clients(services: Sequence[ServiceState]) -> list[str]:
    """Return the clients that have finished, but no job that ended before any node began, such as one that prepares a file."""
    began_at = min((each.started_at or 0 for each in services if each.role == "node"), default=0)
    clients = (each for each in services if each.role == "client")
    return [each.service for each in clients if has_finished(each) and (each.ended_at or inf) > began_at]


def _gather_state(report: Report, run_evidence: RunEvidence, evidence: Evidence) -> RunState:
    """Return how the services stand. Raises: OSError."""
    services = sorted(run_evidence.services, key=lambda each: (each.role != "node", each.id, each.service))
    clients = [each for each in services if each.role == "client"]
    problems = dict.fromkeys(note.problem for note in report.findings if note.is_about_run)
    crashed = [each.service for each in services if _is_crash(each, run_evidence.node_kind)]
    if not crashed and any(map(has_crashed, services)):  # the notes call each exit with an error a problem
        problems.clear()
    have_nodes_finished = have_all_nodes_finished(services)
    idle_nodes, written_at = find_idle_nodes(run_evidence)
    return RunState(
        finished_clients=_list_finished_clients(services),
        running_clients=[each.service for each in clients if not (has_ended(each) or have_nodes_finished)],
        stopped_clients=_list_stopped(services, "client"),
        stopped_nodes=_list_stopped(services, "node"),
        crashed=crashed,
        stalled_seconds=max((note.stalled_seconds for note in report.findings), default=0.0),
        is_past=run_evidence.has_recorded_services,
        problems=[problem for problem in problems if problem not in ("", FILE_HAS_STOPPED)],
        unanswered=report.unanswered,
        needs_no_clients=run_evidence.has_declared_file and not clients,
        have_nodes_finished=have_nodes_finished,
        idle_nodes=idle_nodes,
        may_write=evidence.may_be_custom and run_evidence.is_growing and not (idle_nodes or have_nodes_finished),
        written_at=written_at,
        restart_errors=list(_describe_restart_errors(run_evidence)),
        write_obstacle=evidence.write_obstacle or _describe_waiting_messages(report, run_evidence, evidence),
    )


def gather_facts(report: Report, run_evidence: RunEvidence, evidence: Evidence) -> RunFacts:
    """Return what the file and the services show now. Raises: OSError."""
    state = _gather_state(report, run_evidence, evidence)
    file = summarize_file(report)
    if file.has_own_format:
        file = file._replace(is_binary=is_binary_file(run_evidence.file))
    return RunFacts(
        file,
        state,
        untested_code=describe_untested_code(report, run_evidence) if evidence.may_be_custom else "",
        has_failed_start=bool(report.failed_start),
        is_built_in=not evidence.may_be_custom,
        is_only_text=not (run_evidence.project or run_evidence.run or run_evidence.directory),
        may_be_stale=report.may_be_stale,
        is_restored=bool(evidence.restored_size),
        is_repaired=any(repair.ts >= run_evidence.began_at for repair in report.repairs),
    )
