"""`votesync chaos`: inject seeded random faults under load, heal them, wait for the cluster, and verify the file."""

from __future__ import annotations

import contextlib
import json
import secrets
import sys
from collections.abc import Sequence
from dataclasses import asdict, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import typer

from node_runtime.protocol.fault_kinds import FAULT_KINDS, LOCAL_KINDS
from node_runtime.protocol.messages import MAX_NODES
from votesync_cli.advice import format_command, format_command_line
from votesync_cli.chaos import evaluation
from votesync_cli.chaos.explanation import advise_next_step, show_violation
from votesync_cli.chaos.inject import RESPONSE_TIMEOUT_S, allows_faults
from votesync_cli.chaos.news import ChaosNews
from votesync_cli.chaos.plan import CHAOS_KINDS, DEFAULT_KINDS, draw_chaos_plan, schedule_table, without_roles
from votesync_cli.chaos.results import MIN_MESSAGES, ChaosResult, find_inconclusive_reasons, timeline_table
from votesync_cli.chaos.run import ChaosRun
from votesync_cli.chaos.slow_plan import SLOW_KIND, SlowPlan, draw_delays
from votesync_cli.chaos.slow_run import SlowRun
from votesync_cli.cluster.deploy.fault_hints import name_active_faults
from votesync_cli.cluster.deploy.readiness import agreed_leader
from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, NodeStatus, ServiceState
from votesync_cli.cluster.engines.context import (
    compose_file_path,
    in_current_directory,
    open_engine,
    open_project,
    read_project,
    warn_of_project_above,
)
from votesync_cli.cluster.engines.node_status import no_links_error, query_node_statuses, wait_for_client_ports
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.commands import completions
from votesync_cli.commands.options import ClusterOptions, parse_duration_option
from votesync_cli.errors import CommandFailed, UsageError
from votesync_cli.evidence.reading.evidence import ROUND_END_WAIT_SECONDS, RunEvidence
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.voting import logs_votes
from votesync_cli.evidence.runs import recorder
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import ReplacementRefused
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.run_outcome import apply_facts, gather_facts
from votesync_cli.operations.up.steps import start_cluster
from votesync_cli.operations.verification import CheckedRun, CheckOptions, check_run, list_private_directories, record_verdict
from votesync_cli.progress import is_progress_on_terminal, print_note, print_progress, show_status_line
from votesync_cli.result import CommandResult, PagePart, Table, plural
from votesync_cli.verify.outcome import Outcome, decide_outcome
from votesync_cli.verify.run_facts import ChaosFacts, Ending, RunState, is_open_round
from votesync_cli.verify.verdict import Report, Status, Verdict
from votesync_cli.views.cluster_advice import explain_missing_majority

_DEFAULT_SECONDS = 60.0

SeedOption = Annotated[int | None, typer.Option("--seed", metavar="N", help="Repeat the faults of an earlier run.")]
LengthOption = Annotated[
    float, typer.Option("--for", metavar="DURATION", parser=parse_duration_option, help="How long to inject faults.")
]
KindsOption = Annotated[
    str | None,
    typer.Option(
        "--kinds",
        metavar="A,B,…",
        help=f"Inject only these: {', '.join(CHAOS_KINDS)}; or {SLOW_KIND} alone.",
        autocompletion=completions.from_choices(*CHAOS_KINDS, SLOW_KIND),
    ),
]
NodesOption = Annotated[
    int | None,
    typer.Option("--nodes", "-N", metavar="N", min=1, max=MAX_NODES, help="Number of nodes, if a cluster has to be started."),
]
DrainOption = Annotated[
    float,
    typer.Option(
        "--drain", metavar="DURATION", parser=parse_duration_option, help="How long the cluster may take to recover afterwards."
    ),
]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Only print the schedule.")]


def chaos(
    global_options: GlobalOptions,
    seed: SeedOption = None,
    for_: LengthOption = _DEFAULT_SECONDS,
    kinds: KindsOption = None,
    nodes: NodesOption = None,
    drain: DrainOption = 60.0,
    dry_run: DryRunOption = False,
) -> ChaosResult | CommandResult:
    """Inject random faults into a cluster under load, heal them, then verify the file.

    Starts a generated cluster if none runs. The exit code is 0 for PASS, 1 for FAIL and 3 for INCONCLUSIVE.

    Examples:
      votesync chaos --for 30s --seed 7    the same faults every time
      votesync chaos --kinds slow          slow writes; right after `up --fresh`
    """
    fault_kinds = _parse_kinds(kinds)
    if seed is None:
        seed = secrets.randbelow(2**32)
    if dry_run:
        count = nodes or 5
        if not nodes and compose_file_path(global_options).exists():
            count = len(read_project(global_options).nodes)
        return _show_schedule(seed, for_, count, fault_kinds)
    if nodes is not None:
        global_options = in_current_directory(global_options)
    warn_of_project_above(global_options)
    project = _ensure_cluster(global_options, nodes)
    if not project.node_kind.has_admin_socket and not set(FAULT_KINDS).isdisjoint(fault_kinds):
        raise CommandFailed(
            no_links_error(project).message,
            f"Run {format_command('chaos --kinds slow')}. To test crashes too, use --kinds kill,pause,stop.",
        )
    if not allows_faults(project) and not set(FAULT_KINDS).isdisjoint(fault_kinds):
        raise CommandFailed(
            f"Fault injection is off in project {project.name}.",
            f"Start it with {format_command('up --faults')}, or use --kinds kill,pause,stop,client.",
        )
    with open_engine(global_options, project) as engine:
        if not project.node_kind.is_built_in:
            # These faults are injected inside a node, which is impossible with custom nodes.
            fault_kinds = tuple(kind for kind in fault_kinds if kind not in LOCAL_KINDS)
            if not fault_kinds:
                raise UsageError(f"--kinds {kinds} works only on votesync's own nodes.", "Choose others, or omit --kinds.")
        options = [f"--kinds {','.join(fault_kinds)}"] if kinds else []
        options += [f"--for {for_:g}s"] if for_ != _DEFAULT_SECONDS else []
        settings = _Settings(seed, for_, drain, " ".join([*options, f"--seed {seed}"]), fault_kinds)
        return _run_chaos(global_options, engine, project, settings)


def _show_schedule(seed: int, seconds: float, nodes: int, kinds: Sequence[str]) -> CommandResult:
    if SLOW_KIND in kinds:
        delays = draw_delays(seed, nodes)
        table = Table(("delay", "target", "for"), tuple((each.kind, each.target, f"{each.lasts:g} s") for each in delays))
        return CommandResult((f"Seed {seed}: between these, each write is delayed briefly.", table), list(map(asdict, delays)))
    steps = draw_chaos_plan(seed, seconds, nodes, nodes, kinds)
    return CommandResult((f"Seed {seed}: {plural(len(steps), 'fault')}.", schedule_table(steps)), list(map(asdict, steps)))


class _Settings(NamedTuple):
    seed: int
    seconds: float
    drain: float
    options: str  # those that give the same schedule again
    kinds: tuple[str, ...]


def _parse_kinds(text: str | None) -> tuple[str, ...]:
    if text is None:
        return DEFAULT_KINDS
    kinds = tuple(dict.fromkeys(part.strip() for part in text.split(",")))
    if kinds != (SLOW_KIND,) and not set(kinds) <= set(CHAOS_KINDS):
        raise UsageError(
            f"--kinds cannot be {text!r}.", f"It must be {SLOW_KIND} alone, or a list of {', '.join(CHAOS_KINDS)}."
        )
    return kinds


def _ensure_cluster(global_options: GlobalOptions, nodes: int | None) -> ComposeProject:
    """Return the running project, and start it first if necessary."""
    if compose_file_path(global_options).exists():
        with open_project(global_options) as (engine, project):
            services = engine.observe(project)
            if any(service.role == "node" for service in services):
                if nodes not in (None, len(project.nodes)):
                    raise UsageError(f"Project {project.name} has {len(project.nodes)} nodes, not {nodes}.", "Omit --nodes.")
                require_all_nodes_running(project, services)
                return project
    options = ClusterOptions(nodes=nodes, messages=1_000_000, rate=50.0, in_flight=4, faults=True)
    try:
        project = start_cluster(global_options, options).project
    except ReplacementRefused:  # it names these options, which the user has not typed
        project = read_project(global_options)
        start = format_command("up" if project.node_kind.is_built_in else "up --fresh")
        raise UsageError(f"Project {project.name} is not running.", f"Run {start}, and this command right after it.") from None
    print_progress(f"Started project {project.name} with {plural(len(project.nodes), 'node')}.")
    return project


def require_all_nodes_running(project: ComposeProject, services: Sequence[ServiceState]) -> None:
    """Refuse a cluster with nodes that are already down, since the verdict would be wrong.

    Raises: CommandFailed.
    """
    states = {service.service: service.state for service in services}
    down = []
    for node in project.nodes:
        state = states.get(node.name, "missing")
        if state != "running":
            down.append(f"{node.display_name} {state}")
    if down:
        hint = f"Run {format_command('up')} to start them."
        if project.node_kind.is_hand_written:
            hint = (
                f"Run this command right after {format_command('up --fresh')}. If the run ends too soon, let the clients sleep."
            )
        raise CommandFailed(f"Some nodes are not running: {', '.join(down)}.", hint)


def note_earlier_problems(nodes: Sequence[NodeStatus]) -> str:
    """Say what is wrong before the first fault of the run. If the cluster cannot write, return a clause for the verdict."""
    faults = name_active_faults(nodes)
    if faults:
        print_note(f"Already active: {faults}. This run heals all faults only at its end.")
    problem = explain_missing_majority(nodes)
    if not problem:
        return ""
    print_note(problem)
    obstacle = "no majority of the nodes was healthy when the run began"
    return f"{obstacle}, with {faults} already active" if faults else obstacle


def _run_chaos(
    global_options: GlobalOptions, engine: Engine, project: ComposeProject, settings: _Settings
) -> ChaosResult | CommandResult:
    """Inject the faults, wait until the healed cluster has written everything, and verify the result."""
    engine.fetch_files(project)
    statuses: Sequence[NodeStatus] = ()
    if project.node_protocol or evaluation.has_histories(project):  # other nodes might write a request into the file
        wait_for_client_ports(engine, project)
        statuses = query_node_statuses(engine, project, RESPONSE_TIMEOUT_S)
    obstacle = note_earlier_problems(statuses) if statuses else ""
    recorder.ensure_open_run(project, engine.name)
    record = project.paths.chaos / f"{datetime.now(UTC):%Y%m%dT%H%M%S}-{settings.seed}"
    is_terminal = sys.stdout.isatty() and not global_options.json
    run = _create_run(engine, project, settings, record / "deeds.jsonl")
    if all(node.report.role_name is None for node in statuses):
        run.plan = without_roles(run.plan)
    run.is_brief = is_terminal and not project.node_kind.is_built_in
    is_slow = isinstance(run, SlowRun)
    if run.is_brief or is_slow:
        print_progress(f"Testing the nodes with {run.noun}s for up to {settings.seconds:g} s (seed {settings.seed}).")
    else:
        print_progress(f"Seed {settings.seed}: {len(run.plan)} faults in {settings.seconds:g} s, recorded in {record}.")
        if is_terminal and is_progress_on_terminal():
            run.news = ChaosNews(global_options, engine, project, agreed_leader(statuses))
        else:
            print_progress(_render_text([schedule_table(run.plan)]).rstrip())
    traffic = evaluation.ClientTraffic.begin(project)
    # Nodes with a protocol of their own never say that they are healthy.
    only_listen = not (project.node_kind.has_admin_socket or any(node.is_healthy for node in statuses))
    with run.news.follower if run.news else contextlib.nullcontext():
        _inject_faults(run, record)
        if is_slow:  # it may end early
            settings = settings._replace(seconds=round(run.read_time() - run.started_at, 1))
        ending, failures = _wait_for_nodes(run, traffic, settings.drain, only_listen=only_listen)
    checked = _check_file(run, ending)
    if isinstance(run, SlowRun):
        failures += run.confirm_two_writers(checked.report, checked.evidence)
    result = _judge_run(run, checked, traffic, settings, ending, failures, obstacle)
    _save_verdict(checked.run_evidence, result)
    if run.plan or not is_slow:
        record_verdict(checked.run_evidence, "chaos", result.to_json())
    # This follows the check, since a correct node need not survive the end of its client.
    if run.stops_clients(ending) and not run.controls_clients:
        run.print_step("Stopping the clients. The nodes keep running.")
        problems = evaluation.stop_clients(engine, project, is_quick=is_slow)
        show_status_line("")
        for problem in problems:
            print_progress(problem)
    if run.is_brief:
        return CommandResult(result.explanation, (), result.exit_code)
    if run.news:
        result = replace(result, advice=f"To see what each fault did: {format_command_line('report')}")
    if result.explanation and not global_options.json:  # programs read stdout
        print_progress(_render_text(result.explanation).rstrip())
    return replace(result, report=replace(checked.report, is_brief=True).page) if is_terminal else result


def _create_run(engine: Engine, project: ComposeProject, settings: _Settings, log: Path) -> ChaosRun:
    def check_now() -> Report:
        return check_run(find_project_evidence(project, engine), CheckOptions(saves="never")).report

    nodes = len(project.nodes)
    if SLOW_KIND in settings.kinds:
        delays = SlowPlan(nodes, draw_delays(settings.seed, nodes))
        return SlowRun(engine, project, (), log, delays=delays, seconds=settings.seconds, check_run=check_now)
    steps = draw_chaos_plan(settings.seed, settings.seconds, nodes, len(project.repeatable_clients), settings.kinds)
    return ChaosRun(engine, project, steps, log)


def _inject_faults(run: ChaosRun, record: Path) -> None:
    """Inject the faults, and record their schedule. That of `slow` is known only afterwards, and may leave the run calm."""

    def save_schedule() -> None:
        _write_json_lines(record / "schedule.jsonl", list(map(asdict, run.plan)))
        recorder.record_chaos(run.project, record)

    if not isinstance(run, SlowRun):
        save_schedule()
        if not run.controls_clients:
            _repeat_finished_clients(run)
        run.execute()
        return
    project_files.make_directory(record)
    try:
        run.execute()
    finally:
        if run.plan:
            save_schedule()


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
    run: ChaosRun, traffic: evaluation.ClientTraffic, limit: float, *, only_listen: bool
) -> tuple[Ending, list[str]]:
    """Wait for the nodes after the faults. Return how the run has ended, and a sentence for each failure of a node."""
    run.print_step("All faults are healed. Waiting for the nodes to write everything.")
    ending: Ending = "writing" if evaluation.has_histories(run.project) else run.wait_for_round(limit)
    undrained = []
    if run.controls_clients:
        undrained = evaluation.wait_for_recovery(
            run.engine, run.project, traffic, limit, run.print_news, only_listen=only_listen
        )
        run.print_news(is_last=True)
        run.print_step(f"The clients are stopped, the nodes keep running. {format_command('up')} restarts the clients.")
    show_status_line("")
    failures = list(run.unexpected_exits.values())
    if not run.start_errors:  # a cluster with nodes missing cannot be expected to drain
        failures += undrained
    return "stalled" if undrained and ending != "crashed" else ending, failures


def _check_file(run: ChaosRun, ending: Ending) -> CheckedRun:
    """Check the file as `verify` does. The user's nodes need not end a round in which the run has ended."""
    found = find_project_evidence(run.project, run.engine, wait_seconds=ROUND_END_WAIT_SECONDS)
    checked = check_run(found, CheckOptions(keeps_logs=True, saves="never"))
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
    settings: _Settings,
    ending: Ending,
    failures: Sequence[str],
    obstacle: str,
) -> ChaosResult:
    project = run.project
    record = run.outcome_log.parent
    report, run_evidence, _, _ = checked
    logs = evaluation.vote_events(run_evidence.logs.lines_by_node(), run.started_at, run.clock_zero)
    violations = (*failures, report.sentence) if report.failed else tuple(failures)
    events = [event for event, _ in logs]
    outcomes = tuple(sorted(run.outcomes, key=lambda outcome: outcome.number))
    timeline = None
    if violations:
        votes = evaluation.counterexample_votes(report)
        vote_times = [float(vote["ts"]) for vote in votes if isinstance(vote.get("ts"), int | float)]
        timeline = timeline_table(list(evaluation.timeline_rows(outcomes, events, votes)), run.started_at, vote_times)
        project_files.write_file(record / "votes.jsonl", "".join(f"{line}\n" for _, line in logs))
    counts = evaluation.count_activity(traffic, outcomes, events)
    doubts = [f"{name} could not be restarted: {reason}" for name, reason in run.start_errors.items()]
    facts = gather_facts(report, run_evidence)
    seen = run.gather_facts(facts.file, ending)
    if seen.has_histories:
        unchecked = evaluation.rules_without_evidence(report) if project.node_kind.is_built_in else []
        doubts += find_inconclusive_reasons(
            outcomes, counts, len(project.repeatable_clients), unchecked, obstacle, seen.minimum or MIN_MESSAGES
        )
    else:
        counts = replace(counts, under_load=seen.tested)
    seen = seen._replace(tested=seen.tested if seen.required_delays else counts.under_load, failures=failures, doubts=doubts)
    # Once the clients were stopped, the state of the services shows nothing about the program.
    facts = facts._replace(chaos=seen, state=RunState() if run.controls_clients else facts.state)
    outcome, _, evidence = decide_outcome(facts)
    if not (project.node_kind.is_built_in and seen.has_histories) and outcome not in (Outcome.MISTAKE, Outcome.NO_MISTAKE):
        doubts = [finding.text for finding in evidence]
    result = ChaosResult(
        settings.seed,
        settings.seconds,
        outcomes,
        counts,
        violations,
        tuple(doubts),
        report.page,
        timeline,
        record,
        report.summary.text,
        logs_votes(run_evidence.node_kind, run_evidence.logs.lines_by_node()),
        written=None if seen.has_histories else seen.written,
    )
    if project.node_kind.is_built_in:
        return replace(result, advice=" ".join(seen.gaps))
    checked = checked._replace(report=apply_facts(report, facts))
    return _add_explanation(result, run, checked, seen, settings.options)


def _add_explanation(result: ChaosResult, run: ChaosRun, checked: CheckedRun, seen: ChaosFacts, options: str) -> ChaosResult:
    report = checked.report
    violation = tuple(show_violation(run, report, checked.evidence, seen))
    explanation = (*violation, report.outcome_sentence, *advise_next_step(run, seen, Outcome(report.outcome), options))
    outcomes = [finding["kind"] for finding in report.outcome_fields["evidence"]]
    fields = {
        "outcome": report.outcome,
        "outcome_sentence": report.outcome_sentence,
        "violation": _render_text(violation).splitlines(),
        "explanation": _render_text(explanation).splitlines(),
        "messages": report.blocks,
        "stalled": seen.ending == "stalled" and Outcome.NOT_FINISHED in outcomes,
        "finished": seen.ending == "finished",
        "not_checked": [verdict.rule for verdict in report.unchecked],
        "tested_writes": seen.tested_writes,
        **report.outcome_fields,
    }
    return replace(result, explanation=explanation, outcome_fields=fields)


def _save_verdict(run_evidence: RunEvidence, result: ChaosResult) -> None:
    """Save the verdict as text and as JSON. Both are packed with the run, so they name no directory of this machine."""
    private = list_private_directories(run_evidence)
    project_files.write_file(result.record / "verdict.txt", remove_directories(_render_text(result.page), private))
    _write_json_lines(result.record / "verdict.jsonl", remove_directories(list(result.to_json()), private))


def _render_text(page: Sequence[PagePart]) -> str:
    from votesync_cli.views.page import render_page_text  # rich would slow down `--help`

    return render_page_text(page)


def _write_json_lines(path: Path, rows: Sequence[dict[str, Any]]) -> None:
    project_files.write_file(path, "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows))
