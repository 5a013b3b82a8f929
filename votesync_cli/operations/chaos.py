"""Tests a cluster with faults: injects them, waits for the nodes, checks the file, and judges and records the run."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import replace

from votesync_cli.advice import format_command, format_command_line
from votesync_cli.chaos import evaluation
from votesync_cli.chaos.explanation import advise_next_step, show_violation
from votesync_cli.chaos.results import MIN_MESSAGES, ChaosResult, find_inconclusive_reasons, timeline_table
from votesync_cli.chaos.run import ChaosRun, write_json_lines
from votesync_cli.cluster.engines import context
from votesync_cli.cluster.engines.base import EXITED_STATES, NodeStatus
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.evidence.reading.evidence import ROUND_END_WAIT_SECONDS, RunEvidence
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.voting import logs_votes
from votesync_cli.evidence.runs.file_copies import delay_writers
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.chaos_setup import ChaosSettings, prepare_run
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.run_outcome import apply_facts, gather_facts
from votesync_cli.operations.verification import CheckedRun, CheckOptions, check_run, list_private_directories, record_verdict
from votesync_cli.progress import (
    print_progress,
    show_status_line,
)
from votesync_cli.verify.conclusion import Outcome
from votesync_cli.verify.next_step import show_next_step
from votesync_cli.verify.run_facts import ChaosFacts, Ending, FileFacts, RunState, is_open_round
from votesync_cli.verify.verdict import Status, Verdict, show_conclusion


def run_chaos(global_options: GlobalOptions, settings: ChaosSettings) -> ChaosResult:
    """Inject the faults, wait until the healed cluster has written everything, and verify the result. Raises: VotesyncError."""
    if settings.nodes is not None or settings.fresh:
        global_options = context.in_current_directory(global_options)
    context.warn_of_project_above(global_options)
    with contextlib.ExitStack() as cleanup:
        run, settings, traffic, statuses, obstacle, is_stopped_next = prepare_run(global_options, settings, cleanup)
        with run.news.follower if run.news else contextlib.nullcontext():
            with run.record_schedule():
                if run.may_repeat_clients and not run.controls_clients:
                    _repeat_finished_clients(run)
                run.execute()
            ending, failures = _wait_for_nodes(run, traffic, settings.drain, statuses, keeps_nodes=not is_stopped_next)
        # Nodes that still run may be within a rewrite. Those that write rounds have to go on, since the check awaits one.
        may_rewrite = run.project.declared_file and not run.growth.messages
        with delay_writers(run.project.output) if may_rewrite else contextlib.nullcontext():
            checked = _check_file(run, ending, is_stopped_next=is_stopped_next)
        result = _judge_run(run, checked, traffic, settings, ending, failures, obstacle)
        _save_verdict(run, checked.run_evidence, result, settings)
        if not is_stopped_next:
            _stop_clients(run, ending)  # after the check, since a correct node need not survive the end of its client
    if run.news:
        result = replace(result, advice=f"To see what each fault did: {format_command_line('report')}")
    return replace(result, report=replace(checked.report, is_brief=True).page) if settings.is_terminal else result


def _repeat_finished_clients(run: ChaosRun) -> None:
    """Start the clients again if all have finished. The start is recorded, so that they may count from their first message."""
    observed = run.engine.observe(run.project)
    names = [client.name for client in run.project.repeatable_clients]
    if names and {each.service for each in observed if each.state in EXITED_STATES}.issuperset(names):
        watch = FileWatch(run.project, observed)
        with watch.record_starts():
            watch.prepare_start(names)
            run.repeat_clients(names)


def _wait_for_nodes(
    run: ChaosRun, traffic: evaluation.ClientTraffic, limit: float, before: Sequence[NodeStatus], *, keeps_nodes: bool
) -> tuple[Ending, list[str]]:
    """Wait for the nodes after the faults. Return how the run has ended, and a sentence for each failure of a node."""
    run.print_step(f"{'All' if run.is_healed else 'Not all'} faults are healed. Waiting for the nodes to write everything.")
    ending: Ending = "writing" if evaluation.has_histories(run.project) else run.wait_for_round(limit)
    undrained = []
    if run.controls_clients:
        # Nodes with a protocol of their own never say that they are healthy.
        only_listen = not (run.project.node_kind.has_admin_socket or any(node.is_healthy for node in before))
        undrained = evaluation.wait_for_recovery(
            run.engine, run.project, traffic, limit, run.print_news, only_listen=only_listen
        )
        run.print_news(is_last=True)
        if keeps_nodes:
            run.print_step(f"The clients are stopped, the nodes keep running. {format_command('up')} restarts the clients.")
    show_status_line("")
    failures = list(run.unexpected_exits.values())
    if not run.start_errors:  # a cluster with nodes missing cannot be expected to drain
        failures += undrained
    return "stalled" if undrained and ending != "crashed" else ending, failures


def _check_file(run: ChaosRun, ending: Ending, *, is_stopped_next: bool) -> CheckedRun:
    """Check the file as `verify` does. The user's nodes need not end a round in which the run has ended.

    If the project is stopped next, lost content is reported only then, because a node may be in the middle of a rewrite now.
    """
    found = find_project_evidence(run.project, run.engine, wait_seconds=ROUND_END_WAIT_SECONDS)
    checked = check_run(found, CheckOptions(keeps_logs=True, saves="never", names_old_file=not is_stopped_next))
    report = checked.report
    if (ending == "writing" or run.has_repeated_clients) and report.rounds and not run.project.node_kind.is_built_in:
        excused = Verdict("complete", Status.NOT_CHECKED, "", "a run that chaos has not ended within a round")
        verdicts = tuple(excused if is_open_round(verdict) else verdict for verdict in report.verdicts)
        checked = checked._replace(report=replace(report, verdicts=verdicts))
    record_verdict(checked.run_evidence, "verify", checked.report.to_json())
    return checked


def _judge_run(
    run: ChaosRun,
    checked: CheckedRun,
    traffic: evaluation.ClientTraffic,
    settings: ChaosSettings,
    ending: Ending,
    failures: Sequence[str],
    obstacle: str,
) -> ChaosResult:
    """Return the verdict. The histories decide whether votesync's own nodes were tested enough; otherwise the outcome does."""
    project = run.project
    report, run_evidence, evidence, _ = checked
    facts = gather_facts(report, run_evidence)
    proven_writers = run.prove_two_writers(facts.file, evidence)
    failures = [*failures, proven_writers] if proven_writers else failures
    logs = evaluation.vote_events(run_evidence.logs.lines_by_node(), run.started_at, run.clock_zero)
    violations = (*failures, report.sentence) if report.failed else tuple(failures)
    events = [event for event, _ in logs]
    outcomes = tuple(sorted(run.outcomes, key=lambda outcome: outcome.number))
    timeline = None
    if violations:
        votes = evaluation.counterexample_votes(report)
        vote_times = [float(vote["ts"]) for vote in votes if isinstance(vote.get("ts"), int | float)]
        timeline = timeline_table(list(evaluation.timeline_rows(outcomes, events, votes)), run.started_at, vote_times)
        project_files.write_file(run.record / "votes.jsonl", "".join(f"{line}\n" for _, line in logs))
    counts = evaluation.count_activity(traffic, outcomes, events)
    doubts = [f"{name} could not be restarted: {reason}" for name, reason in run.start_errors.items()]
    seen = run.gather_facts(facts.file, ending, counts.under_load)
    if seen.has_histories:
        unchecked = evaluation.rules_without_evidence(report) if project.node_kind.is_built_in else []
        doubts += find_inconclusive_reasons(
            outcomes, counts, len(project.repeatable_clients), unchecked, obstacle, seen.minimum or MIN_MESSAGES
        )
    else:
        counts = replace(counts, under_load=seen.tested)
    seen = seen._replace(failures=failures, doubts=doubts, proven_writers=proven_writers)
    # Once the clients were stopped, the state of the services shows nothing about the program.
    facts = facts._replace(chaos=seen, state=RunState() if run.controls_clients else facts.state)
    judged = apply_facts(report, facts)
    is_decided = judged.outcome in (Outcome.MISTAKE, Outcome.NO_MISTAKE)
    if not (is_decided or (project.node_kind.is_built_in and seen.has_histories)):
        doubts = [finding["text"] for finding in judged.outcome_fields["evidence"]]
    result = ChaosResult(
        settings.seed,
        run.seconds,
        outcomes,
        counts,
        violations,
        tuple(doubts),
        report.page,
        timeline,
        run.record,
        report.summary.text,
        logs_votes(run_evidence.node_kind, run_evidence.logs.lines_by_node()),
        written=None if seen.has_histories else seen.written,
        own_lines=facts.file.unread_lines if facts.file.has_own_format else 0,
    )
    if project.node_kind.is_built_in:
        return replace(result, advice=" ".join(seen.gaps))
    return _add_explanation(result, run, checked._replace(report=judged), facts.file, seen, settings)


def _add_explanation(
    result: ChaosResult, run: ChaosRun, checked: CheckedRun, file: FileFacts, seen: ChaosFacts, settings: ChaosSettings
) -> ChaosResult:
    report = checked.report
    violation = tuple(show_violation(run, report, checked.evidence, file, seen))
    advice = advise_next_step(run, seen, Outcome(report.outcome), settings.format_options(), is_fresh=settings.fresh)
    untested = () if seen.tested_writes or seen.two_writers else seen.gaps[:1]  # a pass would mislead without it
    details = (*untested, *violation, "") if untested or violation else ()
    explanation = (*details, *show_conclusion(report), *show_next_step(report.advice), *advice)
    outcomes = [finding["kind"] for finding in report.outcome_fields["evidence"]]
    fields = {
        "outcome": report.outcome,
        "outcome_sentence": report.outcome_sentence,
        "violation": settings.render_text(violation).splitlines(),
        "explanation": settings.render_text(explanation).splitlines(),
        "messages": result.own_lines or report.blocks,
        "stalled": seen.ending == "stalled" and Outcome.NOT_FINISHED in outcomes,
        "finished": seen.ending == "finished",
        "not_checked": [verdict.rule for verdict in report.unchecked],
        "tested_writes": seen.tested_writes,
        **report.outcome_fields,
    }
    return replace(result, explanation=explanation, outcome_fields=fields)


def _save_verdict(run: ChaosRun, run_evidence: RunEvidence, result: ChaosResult, settings: ChaosSettings) -> None:
    """Save the verdict as text and as JSON. Both are packed with the run, so they name no directory of this machine."""
    private = list_private_directories(run_evidence)
    project_files.write_file(run.record / "verdict.txt", remove_directories(settings.render_text(result.page), private))
    write_json_lines(run.record / "verdict.jsonl", remove_directories(list(result.to_json()), private))
    if run.has_saved_schedule:
        record_verdict(run_evidence, "chaos", result.to_json())


def _stop_clients(run: ChaosRun, ending: Ending) -> None:
    """Stop the clients, unless they were stopped before the check, or are meant to go on."""
    if run.project.clients and run.stops_clients(ending) and not run.controls_clients:
        run.print_step("Stopping the clients. The nodes keep running.")
        problems = evaluation.stop_clients(run.engine, run.project, run.stop_grace)
        show_status_line("")
        for problem in problems:
            print_progress(problem)
