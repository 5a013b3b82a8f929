"""Tests a cluster with faults: injects them, waits for the nodes, checks the file, and judges and records the run."""

import contextlib
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from votesync_cli.chaos import evaluation
from votesync_cli.chaos.explanation import list_test_steps, show_violation
from votesync_cli.chaos.results import ChaosResult, Counts, find_inconclusive_reasons, timeline_table
from votesync_cli.chaos.run import ChaosRun, write_json_lines
from votesync_cli.chaos.shortage import MIN_MESSAGES
from votesync_cli.cluster.engines import context
from votesync_cli.cluster.engines.base import EXITED_STATES, NodeStatus
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.reading.checking import CheckedRun
from votesync_cli.evidence.reading.evidence import ROUND_END_WAIT_SECONDS
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.service_findings import list_down
from votesync_cli.evidence.reading.voting import logs_votes
from votesync_cli.evidence.runs.file_copies import delay_writers
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.evidence.runs.verdicts import shorten_paths, update_verdict
from votesync_cli.evidence.votelog.events import Event
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.chaos_setup import ChaosSettings, prepare_run
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import conclude_run, list_private_directories
from votesync_cli.operations.verification import CheckOptions, check_run
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress, show_status_line
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.verify.decision import Result
from votesync_cli.verify.finding import Code, Reply, Step, on_run
from votesync_cli.verify.result.run_facts import summarize_file
from votesync_cli.verify.result.stored_facts import STILL_WRITING, ChaosFacts, Ending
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
            found = find_project_evidence(run.project, run.engine, wait_seconds=ROUND_END_WAIT_SECONDS)
            checked = check_run(found, CheckOptions(keeps_logs=True))
            logs = evaluation.vote_events(_read_log_lines(checked), run.started_at, run.clock_zero)
            counts = evaluation.count_activity(traffic, run.outcomes, [event for event, _ in logs])
            seen = _gather_facts(run, checked, counts, ending, failures, obstacle)
            seen = replace(seen, stops_run=is_stopped_next or (bool(run.project.clients) and run.stops_clients(ending)))
            steps = _list_steps(run, seen, settings, is_down=is_stopped_next)
            steps[Step.REPAIR] = checked.report.advice or steps[Step.REPAIR]
            report = conclude_run(checked, Request(settings.messages), test=seen, test_steps=steps)
        result = _describe_run(run, checked, report, seen, counts, logs, settings)
        _save_result(run, checked, result, settings)
        if not is_stopped_next:
            _stop_clients(run, ending)  # after the check, since a correct node need not survive the end of its client
    return result


def _list_steps(run: ChaosRun, seen: ChaosFacts, settings: ChaosSettings, *, is_down: bool) -> dict[Step, str]:
    """Return the next steps. A test that has run out of time is repeated with twice as much."""
    list_steps = partial(list_test_steps, run, seen, is_fresh=settings.fresh, is_down=is_down)
    steps = list_steps(settings.format_options())
    lacks_load = any(finding.answer is Reply.NOT_TESTED for finding in seen.findings)
    if lacks_load and (seen.ending in STILL_WRITING or (seen.delays_writes and not seen.writes_by_node)):
        longer = list_steps(settings._replace(seconds=2 * settings.seconds).format_options())
        steps |= {step: longer[step] for step in (Step.TEST, Step.SLOW_TEST) if step in longer}
    return steps


def _read_log_lines(checked: CheckedRun) -> Iterator[bytes]:
    """Yield what the nodes have logged. The check has already said so if a log cannot be read."""
    with suppress_and_log(EnvironmentFault):
        yield from checked.run_evidence.logs.lines_by_node()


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
    if run.expected:
        run.wait_for_rest()
    ending: Ending = "writing" if evaluation.has_histories(run.project) else run.wait_for_round(limit)
    undrained = []
    if run.controls_clients:
        # Nodes with a protocol of their own never say that they are healthy.
        only_listen = not (run.project.node_kind.has_admin_socket or any(node.is_healthy for node in before))
        undrained = evaluation.wait_for_recovery(
            run.engine, run.project, traffic, limit, run.print_news, only_listen=only_listen
        )
        if run.project.node_kind.is_built_in:  # a node of the user's may exit once its client is stopped
            run.check_services(restarts_clients=False)
        run.print_news(is_last=True)
        if keeps_nodes:
            run.print_step(f"The clients are stopped, the nodes keep running. {format_command('up')} restarts the clients.")
    show_status_line("")
    if ending == "crashed" or (undrained and (run.start_errors or run.lost_nodes)):  # then the cluster cannot drain
        return "crashed", []
    return "stalled" if undrained else ending, undrained


def _gather_facts(
    run: ChaosRun, checked: CheckedRun, counts: Counts, ending: Ending, failures: Sequence[str], obstacle: str
) -> ChaosFacts:
    """Return what the test has seen. If the clients keep histories, those show whether it had enough load."""
    report, run_evidence, evidence, _ = checked
    project = run.project
    file = summarize_file(report)
    seen = run.gather_facts(ending, counts.under_load)
    doubts = [f"{name} could not be restarted: {reason}" for name, reason in run.start_errors.items()]
    if evaluation.has_histories(project):
        unchecked = evaluation.rules_without_evidence(report) if project.node_kind.is_built_in else []
        minimum = 1 if seen.delays_writes else MIN_MESSAGES
        doubts += find_inconclusive_reasons(run.outcomes, counts, len(project.repeatable_clients), unchecked, obstacle, minimum)
    if ending == "stalled" and list_down(run_evidence.read_lives(), project.node_kind):
        seen, failures = replace(seen, ending="crashed"), ()
    findings = (
        *(on_run(Code.HANG, failure) for failure in failures),
        *(on_run(Code.TOO_LITTLE_LOAD, doubt) for doubt in doubts),
        *run.list_findings(seen, file, evidence),
    )
    return add_end_of_file(replace(seen, findings=findings), checked)


def add_end_of_file(seen: ChaosFacts, checked: CheckedRun) -> ChaosFacts:
    """Return the facts of a test with how the file has ended. Raises: OSError."""
    end = Start.at(checked.run_evidence.file, checked.run_evidence.size)
    is_open = checked.evidence.may_be_custom and summarize_file(checked.report).has_open_round
    return replace(seen, ends_within_round=is_open, ended_at=time.time(), size=end.size, digest=end.digest)


def _describe_run(
    run: ChaosRun,
    checked: CheckedRun,
    report: Report,
    seen: ChaosFacts,
    counts: Counts,
    logs: Sequence[tuple[Event, str]],
    settings: ChaosSettings,
) -> ChaosResult:
    """Return what `chaos` prints. After a failure, the vote logs of the test are kept with its record."""
    _, run_evidence, evidence, _ = checked
    file = summarize_file(report)
    has_histories = evaluation.has_histories(run.project)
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
        counts if has_histories else replace(counts, under_load=seen.tested),
        report.conclusion,
        details,
        timeline,
        run.record,
        logs_votes(run_evidence.node_kind, _read_log_lines(checked)),
        written=None if has_histories else run.count_written(file),
        own_lines=own_lines,
        fields=fields,
    )


def _save_result(run: ChaosRun, checked: CheckedRun, result: ChaosResult, settings: ChaosSettings) -> None:
    """Save the result as text and as JSON. Both are packed with the run, so they name no directory of this machine."""
    private = list_private_directories(checked.run_evidence)
    project_files.write_file(run.record / "verdict.txt", remove_directories(settings.render_text(result.page), private))
    write_json_lines(run.record / "verdict.jsonl", remove_directories(list(result.to_json()), private))
    if directory := checked.run_evidence.record_directory:
        update_verdict(directory, partial(replace, chaos=shorten_paths(result.to_json())), private)


def _stop_clients(run: ChaosRun, ending: Ending) -> None:
    """Stop the clients, unless they were stopped before the check, or are meant to go on."""
    if run.project.clients and run.stops_clients(ending) and not run.controls_clients:
        run.print_step("Stopping the clients. The nodes keep running.")
        problems = evaluation.stop_clients(run.engine, run.project, run.stop_grace)
        show_status_line("")
        for problem in problems:
            print_progress(problem)
