"""Adds to a report what the run of the user's nodes has shown, and the one thing to do next."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from math import inf

from votesync_cli.advice import advise_fresh_start, format_command, format_command_line, format_fresh_chaos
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
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.reading.earlier_starts import describe_failed_start, describe_older_lines, describe_untested_code
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.idle_nodes import find_idle_nodes
from votesync_cli.evidence.reading.missing_file import advise_on_missing_output, has_no_messages
from votesync_cli.evidence.reading.own_lines import is_binary_file
from votesync_cli.evidence.reading.stall import describe_run, is_running_client
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.notes import FILE_HAS_STOPPED, Note
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.conclusion import PASSES
from votesync_cli.verify.next_step import NextStep
from votesync_cli.verify.outcome import decide_outcome
from votesync_cli.verify.run_facts import RunFacts, RunState, summarize_file
from votesync_cli.verify.unanswered import find_unanswered
from votesync_cli.verify.verdict import Report, add_notes


class MissingFile(Inconclusive):
    """There is no file to check. The `report` says how the run stands; it has no verdicts."""

    report: Report


def explain_missing_file(error: Inconclusive, run_evidence: RunEvidence, evidence: Evidence) -> MissingFile:
    """Return the error for a missing file with how the run stands, and without a hint that this state makes useless."""
    unanswered = find_unanswered(evidence.histories, run_evidence.observed_at)
    notes = list(describe_run(run_evidence, unanswered))
    project = run_evidence.project
    hint = "" if _is_explained(notes, run_evidence) and project and has_no_messages(project) else error.hint
    explained = MissingFile("\n".join((error.message, *map(str, notes))), hint)
    report = Report(str(run_evidence.file), size=0, blocks=0, rounds=0, sessions=0, seconds=0.0, verdicts=())
    report = replace(report, unanswered=len(unanswered), failed_start=describe_failed_start(run_evidence))
    report = add_notes(report, Note(error.message, is_about_run=True), *notes)
    # A run may have been recorded without its file, although the nodes wrote one.
    explained.report = add_outcome(report, run_evidence, evidence) if project else report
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


def add_outcome(report: Report, run_evidence: RunEvidence, evidence: Evidence, *, can_advise: bool = True) -> Report:
    """Return the report with its outcome, unless votesync's own nodes have written the file. Raises: OSError."""
    if not evidence.may_be_custom:
        return report
    facts = _recall_chaos(gather_facts(report, run_evidence), run_evidence)
    report = apply_facts(report, facts)
    state = facts.state
    older_lines = "" if facts.untested_code else describe_older_lines(report, run_evidence, evidence)
    project = run_evidence.project if can_advise else None
    advice = ""
    if project and (facts.untested_code or older_lines):
        advice = advise_fresh_start(project.directory)
    elif (
        facts.chaos
        and facts.chaos.stops_clients
        and not state.needs_no_clients
        and (state.running_clients or not state.finished_clients)
    ):
        advice = "chaos has ended its test by stopping the clients. A crash that follows from that does not count."
    elif project and report.is_empty:
        advice = _advise_on_empty_file(report, run_evidence, project)
    elif project and report.outcome_so_far in PASSES and _was_calm(run_evidence):
        step = "If the clients are done, test" if state.stalled_seconds else "Test"
        text = f"The run was calm, so a wrong vote can pass by luck. {step} with slow nodes"
        advice = NextStep(f"{text}:", format_fresh_chaos("--kinds slow"))
        if project.declared_file:  # --fresh would empty a file that the nodes may need
            advice = NextStep(f"{text}. Run {format_command('down')}, and then:", format_command_line("chaos --kinds slow"))
    if not report.failed_start and any(note.advice == advice for note in report.findings):
        advice = ""
    return replace(report, older_lines=older_lines, next_step=advice)


def apply_facts(report: Report, facts: RunFacts) -> Report:
    """Return the report with the outcome that follows from these facts."""
    conclusion = decide_outcome(facts)
    so_far = decide_outcome(facts._replace(expected_messages=0))
    fields = conclusion.to_json() | {
        "signs": [str(note) for note in report.findings if note.problem and not note.stalled_seconds],
        "messages_by_client": facts.file.by_client,
        "facts": facts.to_json(),
    }
    report = replace(report, conclusion=conclusion, outcome_so_far=so_far.outcome.value, sentence_so_far=so_far.sentence)
    return replace(report, outcome=conclusion.outcome.value, outcome_sentence=conclusion.sentence, outcome_fields=fields)


def _recall_chaos(facts: RunFacts, run_evidence: RunEvidence) -> RunFacts:
    """Add what `chaos` saw, unless the run has gone on since.

    A run that has finished under random faults is judged by its file, even if those had too little load.
    """
    verdict = run_evidence.read_verdict_of_services()
    if not (verdict.chaos and facts.file.most_messages):
        return facts
    with suppress_and_log(KeyError, TypeError):  # another version has stored no facts, or other ones
        stored = verdict.chaos[-1]["facts"]
        file, state, chaos, _, expected, _ = RunFacts.from_json(
            stored | {"state": verdict.state_after_chaos or stored["state"]}
        )
        started_at = max((each.started_at or 0 for each in run_evidence.services if not each.restarts), default=0)
        if chaos and started_at <= chaos.ended_at and (chaos.stops_clients or file.size == facts.file.size):
            is_excused = chaos.has_repeated_clients and not facts.file.broken_rules
            minimum = chaos.minimum if chaos.delays_writes or chaos.stops_clients else 0
            chaos = chaos._replace(minimum=minimum, doubts=(), has_repeated_clients=is_excused, is_recalled=True)
            has_stopped_services = chaos.has_started_nodes or (chaos.stops_clients and not state.needs_no_clients)
            if run_evidence.services and not has_stopped_services:
                state = _update_state(state, facts.state, run_evidence.services)
            # A report on the whole run repeats the failures as a broken rule.
            rules = {rule: text for rule, text in facts.file.broken_rules.items() if rule != "chaos" or not chaos.failures}
            return facts._replace(
                file=facts.file._replace(broken_rules=rules), state=state, chaos=chaos, expected_messages=expected
            )
    return facts


def _update_state(earlier: RunState, current: RunState, services: Iterable[ServiceState]) -> RunState:
    """Return the state after a test, since a node may have crashed or begun to hang since the `earlier` check.

    Even a correct node may crash when the user stops another service. So if that may have happened, a new error is only a
    doubt. A node that has exited with 0 may have finished, or may have handled the signal.
    """
    ended = (each for each in services if has_ended(each) and not has_crashed(each))
    if not any(each.role == "node" or each.exit_code for each in ended):
        return current
    idle = current if current.idle_nodes else earlier
    late_problems = [problem for problem in current.problems if problem not in earlier.problems]
    return earlier._replace(idle_nodes=idle.idle_nodes, written_at=idle.written_at, late_problems=late_problems)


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
    """Return the services of a role that a signal has ended."""
    return [each.service for each in services if each.role == role and each.exit_code and not has_crashed(each)]


def _describe_restart_errors(run_evidence: RunEvidence) -> Iterator[str]:
    """Yield a clause for each error of nodes that were started again. The engine no longer has their exit code then."""
    nodes = [each for each in run_evidence.services if each.role == "node" and each.restarts and not has_crashed(each)]
    for group in group_failures(find_failures(nodes, run_evidence.read_output)):
        error = group[0].error
        if error and error.may_be_fatal:  # a node may print another one, and later exit with 0
            restart = f"{'were' if group[1:] else 'was'} started again by the `restart` policy"
            yield f"{name_services(group)} printed an error, and {restart} ({escape_for_terminal(error.message)})"


def gather_facts(report: Report, run_evidence: RunEvidence) -> RunFacts:
    """Return what the file and the services show now. Raises: OSError."""
    services = sorted(run_evidence.services, key=lambda each: (each.role != "node", each.id, each.service))
    clients = [each for each in services if each.role == "client"]
    # A client that ended before any node began has sent nothing. It may be a job that prepares the directory.
    began_at = min((each.started_at or 0 for each in services if each.role == "node"), default=0)
    problems = dict.fromkeys(note.problem for note in report.findings if note.is_about_run)
    have_nodes_finished = have_all_nodes_finished(services)
    idle_nodes, written_at = find_idle_nodes(run_evidence)
    state = RunState(
        finished_clients=[each.service for each in clients if has_finished(each) and (each.ended_at or inf) > began_at],
        running_clients=[each.service for each in clients if not (has_ended(each) or have_nodes_finished)],
        stopped_clients=_list_stopped(services, "client"),
        stopped_nodes=_list_stopped(services, "node"),
        crashed=[each.service for each in services if has_crashed(each)],
        stalled_seconds=max((note.stalled_seconds for note in report.findings), default=0.0),
        is_past=run_evidence.has_recorded_services,
        problems=[problem for problem in problems if problem not in ("", FILE_HAS_STOPPED)],
        unanswered=report.unanswered,
        needs_no_clients=run_evidence.has_declared_file and not clients,
        have_nodes_finished=have_nodes_finished,
        idle_nodes=idle_nodes,
        written_at=written_at,
        restart_errors=list(_describe_restart_errors(run_evidence)),
    )
    untested_code = describe_untested_code(report, run_evidence)
    file = summarize_file(report)
    if file.has_own_format:
        file = file._replace(is_binary=is_binary_file(run_evidence.file))
    return RunFacts(file, state, untested_code=untested_code, has_failed_start=bool(report.failed_start))
