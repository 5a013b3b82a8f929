"""Tests a cluster with faults: injects them, waits for the nodes, checks the file, and judges and records the run."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import replace

from votesync_cli.advice import format_command, format_command_line
from votesync_cli.chaos import evaluation
from votesync_cli.chaos.explanation import advise_next_step, show_violation
from votesync_cli.chaos.results import MIN_MESSAGES, ChaosResult, Counts, find_inconclusive_reasons, timeline_table
from votesync_cli.chaos.run import ChaosRun, write_json_lines
from votesync_cli.cluster.engines import context
from votesync_cli.cluster.engines.base import EXITED_STATES, NodeStatus
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.evidence.reading.evidence import ROUND_END_WAIT_SECONDS
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.voting import logs_votes
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.file_copies import delay_writers
from votesync_cli.evidence.votelog.events import Event
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.chaos_setup import ChaosSettings, prepare_run
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.run_outcome import add_next_step, advise_on_count, apply_facts, excuse_open_round, gather_facts
from votesync_cli.operations.verification import (
    CheckedRun,
    CheckOptions,
    check_run,
    list_private_directories,
    merge_rules,
    save_verdict,
)
from votesync_cli.progress import (
    print_progress,
    show_status_line,
)
from votesync_cli.verify.conclusion import Result
from votesync_cli.verify.outcome import select_observations
from votesync_cli.verify.run_facts import STILL_WRITING, ChaosFacts, Ending, FileFacts, RunFacts, RunState
from votesync_cli.verify.verdict import Report, show_answers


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
        logs = evaluation.vote_events(checked.run_evidence.logs.lines_by_node(), run.started_at, run.clock_zero)
        counts = evaluation.count_activity(traffic, run.outcomes, [event for event, _ in logs])
        if run.controls_clients:  # it has started them again, so their histories count the messages
            settings = settings._replace(messages=None)
        facts = gather_facts(*checked)._replace(expected_messages=settings.messages)
        seen = _gather_chaos_facts(run, checked, facts.file, counts, ending, obstacle)._replace(failures=failures)
        # Once the clients were stopped, the state of the services shows nothing about the program.
        state = RunState() if run.controls_clients else facts.state
        facts = facts._replace(chaos=seen, state=state, turns=seen.turns)
        checked = checked._replace(report=_judge_run(run, checked.report, facts, seen, settings))
        result = _describe_run(run, checked, facts.file, seen, counts, logs, settings)
        _save_verdict(run, checked, seen, result, settings)
        if not is_stopped_next:
            _stop_clients(run, ending)  # after the check, since a correct node need not survive the end of its client
    return result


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
    """Wait for the nodes after the faults. Return how the run has ended, and each way in which they have not recovered."""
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
    failures = [] if run.start_errors else undrained  # a cluster with nodes missing cannot be expected to drain
    return "stalled" if undrained and ending != "crashed" else ending, failures


def _check_file(run: ChaosRun, ending: Ending, *, is_stopped_next: bool) -> CheckedRun:
    """Check the file as `verify` does. The user's nodes need not end a round in which the run has ended.

    If the project is stopped next, lost content is reported only then, because a node may be in the middle of a rewrite now.
    """
    found = find_project_evidence(run.project, run.engine, wait_seconds=ROUND_END_WAIT_SECONDS)
    checked = check_run(found, CheckOptions(keeps_logs=True, saves="never", names_old_file=not is_stopped_next))
    report = checked.report
    if (ending == "writing" or run.has_repeated_clients) and report.rounds and not run.project.node_kind.is_built_in:
        return checked._replace(report=excuse_open_round(report))
    return checked


def _gather_chaos_facts(
    run: ChaosRun, checked: CheckedRun, file: FileFacts, counts: Counts, ending: Ending, obstacle: str
) -> ChaosFacts:
    """Return what the test has seen. If the clients keep histories, those show whether it had enough load."""
    project = run.project
    seen = run.gather_facts(file, ending, counts.under_load)
    doubts = [f"{name} could not be restarted: {reason}" for name, reason in run.start_errors.items()]
    if seen.has_histories:
        unchecked = evaluation.rules_without_evidence(checked.report) if project.node_kind.is_built_in else []
        clients = len(project.repeatable_clients)
        doubts += find_inconclusive_reasons(run.outcomes, counts, clients, unchecked, obstacle, seen.minimum or MIN_MESSAGES)
    proven_writers = run.prove_two_writers(file, checked.evidence)
    return seen._replace(crashes=list(run.unexpected_exits.values()), doubts=doubts, proven_writers=proven_writers)


def _judge_run(run: ChaosRun, report: Report, facts: RunFacts, seen: ChaosFacts, settings: ChaosSettings) -> Report:
    """Return the report with its result and the next step."""
    report = apply_facts(report, facts)
    conclusion = report.conclusion
    if facts.is_built_in:
        return add_next_step(report, report.advice or f"To see what each fault did: {format_command_line('report')}")
    step = report.advice or (advise_on_count(facts) if conclusion.result is Result.INCONCLUSIVE else "")
    return add_next_step(
        report, step or advise_next_step(run, seen, conclusion, settings.format_options(), is_fresh=settings.fresh)
    )


def _describe_run(
    run: ChaosRun,
    checked: CheckedRun,
    file: FileFacts,
    seen: ChaosFacts,
    counts: Counts,
    logs: Sequence[tuple[Event, str]],
    settings: ChaosSettings,
) -> ChaosResult:
    """Return what `chaos` prints. After a failure, the vote logs of the test are kept with its record."""
    report, run_evidence, evidence = checked
    outcomes = tuple(sorted(run.outcomes, key=lambda outcome: outcome.number))
    timeline = None
    if report.conclusion.result is Result.FAIL:
        votes = evaluation.counterexample_votes(report)
        vote_times = [float(vote["ts"]) for vote in votes if isinstance(vote.get("ts"), int | float)]
        rows = evaluation.timeline_rows(outcomes, [event for event, _ in logs], votes)
        timeline = timeline_table(list(rows), run.started_at, vote_times)
        project_files.write_file(run.record / "votes.jsonl", "".join(f"{line}\n" for _, line in logs))
    own_lines = file.unread_lines if file.has_own_format else 0
    details = report.details
    fields: dict[str, object] = {"not_checked": [verdict.rule for verdict in report.unchecked]}
    if report.may_be_custom:
        violation = tuple(show_violation(run, report, evidence, file, seen))
        details = (*violation, *([""] if violation else []), *show_answers(report))
        fields |= {"violation": settings.render_text(violation).splitlines(), "tested_writes": seen.tested_writes}
        fields |= {"messages": own_lines or report.blocks, "messages_by_client": file.by_client}
    return ChaosResult(
        settings.seed,
        run.seconds,
        outcomes,
        counts if seen.has_histories else replace(counts, under_load=seen.tested),
        report.conclusion,
        details,
        timeline,
        run.record,
        logs_votes(run_evidence.node_kind, run_evidence.logs.lines_by_node()),
        written=None if seen.has_histories else seen.written,
        own_lines=own_lines,
        fields=fields,
    )


def _save_verdict(run: ChaosRun, checked: CheckedRun, seen: ChaosFacts, result: ChaosResult, settings: ChaosSettings) -> None:
    """Save the result as text and as JSON. Both are packed with the run, so they name no directory of this machine."""
    report, run_evidence, _ = checked
    private = list_private_directories(run_evidence)
    project_files.write_file(run.record / "verdict.txt", remove_directories(settings.render_text(result.page), private))
    write_json_lines(run.record / "verdict.jsonl", remove_directories(list(result.to_json()), private))
    verdict = merge_rules(run_evidence, report)
    has_earlier_failure = verdict.result is Result.FAIL and verdict.has_failures
    if run.has_saved_schedule:
        observations = select_observations(result.conclusion, seen)
        verdict = verdict.with_chaos(result.to_json(), observations, seen.turns, store.now())
    if settings.messages and seen.ending not in STILL_WRITING:  # otherwise the test has ended before that number
        verdict = replace(verdict, expected_messages=settings.messages)
    if result.conclusion.result is Result.FAIL or not has_earlier_failure:
        verdict = verdict.with_conclusion(result.conclusion, "chaos", store.now())
    save_verdict(run_evidence, verdict)


def _stop_clients(run: ChaosRun, ending: Ending) -> None:
    """Stop the clients, unless they were stopped before the check, or are meant to go on."""
    if run.project.clients and run.stops_clients(ending) and not run.controls_clients:
        run.print_step("Stopping the clients. The nodes keep running.")
        problems = evaluation.stop_clients(run.engine, run.project, run.stop_grace)
        show_status_line("")
        for problem in problems:
            print_progress(problem)
