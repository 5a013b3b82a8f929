"""Tests a cluster with faults: injects them, waits for the nodes, checks the file, and judges and records the run."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

from node_runtime.file_system import file_size
from node_runtime.protocol.fault_kinds import FAULT_KINDS, LOCAL_KINDS
from votesync_cli.advice import advise_for, format_command, format_command_line, get_project_flags
from votesync_cli.chaos import evaluation
from votesync_cli.chaos.explanation import advise_next_step, show_violation
from votesync_cli.chaos.inject import RESPONSE_TIMEOUT_S, allows_faults
from votesync_cli.chaos.news import ChaosNews
from votesync_cli.chaos.plan import draw_chaos_plan, without_roles
from votesync_cli.chaos.results import MIN_MESSAGES, ChaosResult, find_inconclusive_reasons, timeline_table
from votesync_cli.chaos.run import ChaosRun, write_json_lines
from votesync_cli.chaos.slow_plan import SLOW_KIND
from votesync_cli.chaos.slow_run import SlowRun, list_signs
from votesync_cli.cluster.deploy.fault_hints import name_active_faults
from votesync_cli.cluster.deploy.readiness import agreed_leader
from votesync_cli.cluster.engines import context
from votesync_cli.cluster.engines.any_engine import fetch_files
from votesync_cli.cluster.engines.base import ACTIVE_STATES, EXITED_STATES, Engine, NodeStatus, ServiceState
from votesync_cli.cluster.engines.node_status import no_links_error, query_node_statuses, wait_for_client_ports
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, Interrupted, UsageError
from votesync_cli.evidence.cluster_advice import explain_missing_majority
from votesync_cli.evidence.reading.evidence import ROUND_END_WAIT_SECONDS, RunEvidence
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.voting import logs_votes
from votesync_cli.evidence.runs import recorder
from votesync_cli.evidence.runs.file_copies import release_spare_copy
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import ReplacementRefused
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.remove import remove_project
from votesync_cli.operations.run_outcome import apply_facts, gather_facts
from votesync_cli.operations.up.old_cluster import OldCluster
from votesync_cli.operations.up.steps import start_cluster
from votesync_cli.operations.verification import CheckedRun, CheckOptions, check_run, list_private_directories, record_verdict
from votesync_cli.progress import (
    is_progress_on_terminal,
    print_note,
    print_progress,
    print_warning,
    redirect_progress,
    show_status_line,
)
from votesync_cli.result import PagePart, plural
from votesync_cli.system import treat_termination_as_interrupt
from votesync_cli.verify.next_step import show_next_step
from votesync_cli.verify.outcome import Outcome
from votesync_cli.verify.run_facts import ChaosFacts, Ending, FileFacts, RunState, is_open_round
from votesync_cli.verify.verdict import Report, Status, Verdict, show_conclusion

DEFAULT_SECONDS = 60.0
_FRESH_HINT = "Add --fresh, which builds it and starts it over."


class ChaosSettings(NamedTuple):
    """The options of `chaos`, and how its output is shown."""

    seed: int
    seconds: float
    drain: float
    kinds: tuple[str, ...]
    has_named_kinds: bool  # otherwise they are the default ones
    nodes: int | None
    is_terminal: bool
    render_text: Callable[[Sequence[PagePart]], str]
    fresh: bool = False

    def format_options(self) -> str:
        """Return the options that repeat the same faults."""
        options = [f"--kinds {','.join(self.kinds)}"] if self.has_named_kinds else []
        options += [f"--for {self.seconds:g}s"] if self.seconds != DEFAULT_SECONDS else []
        return " ".join([*options, f"--seed {self.seed}"])


def run_chaos(global_options: GlobalOptions, settings: ChaosSettings) -> ChaosResult:
    """Inject the faults, wait until the healed cluster has written everything, and verify the result. Raises: VotesyncError."""
    if settings.nodes is not None or settings.fresh:
        global_options = context.in_current_directory(global_options)
    context.warn_of_project_above(global_options)
    with contextlib.ExitStack() as cleanup:
        statuses: Sequence[NodeStatus] = ()
        obstacle = ""
        if begun := _start_first(global_options, settings, cleanup):
            run, traffic = begun
        else:
            project = _ensure_cluster(global_options, settings)
            settings = settings._replace(kinds=_choose_kinds(project, settings.kinds))
            engine = cleanup.enter_context(context.open_engine(global_options, project))
            fetch_files(engine, project)
            if project.node_protocol or evaluation.has_histories(project):  # other nodes might write a request into the file
                wait_for_client_ports(engine, project)
                statuses = query_node_statuses(engine, project, RESPONSE_TIMEOUT_S)
            obstacle = note_earlier_problems(statuses) if statuses else ""
            recorder.ensure_open_run(project, engine.name)
            run = _create_run(global_options, engine, project, settings, statuses)
            _print_plan(run, settings)
            traffic = evaluation.ClientTraffic.begin(project)
        is_stopped_next = bool(begun) and not settings.fresh
        with run.news.follower if run.news else contextlib.nullcontext():
            with run.record_schedule():
                if run.may_repeat_clients and not run.controls_clients:
                    _repeat_finished_clients(run)
                run.execute()
            ending, failures = _wait_for_nodes(run, traffic, settings.drain, statuses, keeps_nodes=not is_stopped_next)
        if is_stopped_next:
            release_spare_copy(run.project)  # `down` would move it, and the verdict would then name a missing file
        checked = _check_file(run, ending)
        result = _judge_run(run, checked, traffic, settings, ending, failures, obstacle)
        _save_verdict(run, checked.run_evidence, result, settings)
        if not is_stopped_next:
            _stop_clients(run, ending)  # after the check, since a correct node need not survive the end of its client
    if run.news:
        result = replace(result, advice=f"To see what each fault did: {format_command_line('report')}")
    return replace(result, report=replace(checked.report, is_brief=True).page) if settings.is_terminal else result


def _print_plan(run: ChaosRun, settings: ChaosSettings) -> None:
    for part in run.describe_plan(settings.seed):
        print_progress(settings.render_text([part]).rstrip())


def _start_first(
    options: GlobalOptions, settings: ChaosSettings, cleanup: contextlib.ExitStack
) -> tuple[ChaosRun, evaluation.ClientTraffic] | None:
    """Do what `up --fresh` does, or `up` for the slow test of a project that is down.

    Return the run if it has begun meanwhile, as the slow test does.
    """
    if not context.compose_file_path(options).exists():
        return None
    project = context.read_project(options)
    is_slow_test = SLOW_KIND in settings.kinds and not project.node_kind.is_built_in  # those keep the file open
    if not (settings.fresh or (is_slow_test and project.node_kind.is_hand_written)):
        return None
    _check_node_count(project, settings.nodes)
    _choose_kinds(project, settings.kinds)  # a refusal must come before anything is moved
    if not (settings.fresh or _prepare_stopped_project(options, project, settings)):
        return None
    begun = []
    old = OldCluster()
    had_content = bool(file_size(project.output))

    @contextlib.contextmanager
    def begin_run(project: ComposeProject) -> Iterator[None]:
        engine = cleanup.enter_context(context.open_engine(options, project))
        run = _create_slow_run(engine, project, settings, starts_nodes=True)
        begun.append((run, evaluation.ClientTraffic.begin(project)))
        if old.old_file:
            cleanup.callback(_mention_old_content, run, old, settings)
        _print_plan(run, settings)
        with run.watch_start(creates_file=settings.fresh):
            cleanup.callback(run.cancel)
            yield

    stopping = cleanup.enter_context(contextlib.ExitStack())  # it ends after the test has let the nodes go
    command = f"chaos {settings.format_options()}{' --fresh' if settings.fresh else ''}"
    with treat_termination_as_interrupt(), advise_for(replace(get_project_flags(), in_place_of_up=command)):
        start_cluster(options, {}, fresh=settings.fresh, watcher=begin_run if is_slow_test else contextlib.nullcontext, old=old)
    if not settings.fresh:
        stopping.enter_context(_remove_afterwards(options, project, had_content=had_content))
    return begun[0] if begun else None


def _prepare_stopped_project(options: GlobalOptions, project: ComposeProject, settings: ChaosSettings) -> bool:
    """Return whether no service runs. Those that have finished are then removed, since `up` would not start them again.

    Raises: UsageError if the file already has a mistake, for which the test would blame today's code.
    """
    with redirect_progress(lambda _: None), context.open_engine(options, project) as engine:  # the next step says the same
        services = engine.observe(project)
        if any(service.live_state in ACTIVE_STATES for service in services):
            return False
        if file_size(project.output) and list_signs(_check_now(engine, project)):
            raise UsageError(
                f"{project.output.name} still has a mistake of an earlier run, so the test cannot continue that file.",
                f"To start over with an empty file, run {format_command(f'chaos {settings.format_options()} --fresh')}.",
            )
    if services:
        print_progress("Removing the project's stopped containers, as `down` does, so that every service starts again.")
        remove_project(options, project, record=True)
    return True


@contextlib.contextmanager
def _remove_afterwards(options: GlobalOptions, project: ComposeProject, *, had_content: bool) -> Iterator[None]:
    """Do what `down` does, however the block ends."""
    with treat_termination_as_interrupt():
        try:
            yield
        except (Interrupted, KeyboardInterrupt):
            hint = "The file has what the nodes wrote until then."
            raise Interrupted("Interrupted: the project is stopped again.", hint) from None
        finally:
            print_progress("Stopping the project, which the test has started.")
            remove_project(options, project, record=True)
            if had_content and not file_size(project.output):
                print_warning(
                    f"{project.output.name} is empty now. A node may have been stopped while it was rewriting the file."
                    f" Its content from before the test is in {project_files.relative_to_cwd(project.paths.kept)}."
                )


def _mention_old_content(run: SlowRun, old: OldCluster, settings: ChaosSettings) -> None:
    """If a node has read the file that `--fresh` had emptied, say how to test it with the content that it may need."""
    if not run.has_read_before_write:
        return
    start = f"A node read {project_files.relative_to_cwd(run.project.output)} while it was still empty."
    command = f"{format_command(f'chaos {settings.format_options()}')}, without --fresh"
    if copy := old.old_file:
        steps = f"run {format_command('down')}, copy it back, and run {command}"
        print_note(f"{start} Its old content is in {project_files.relative_to_cwd(copy)}. To test with that content, {steps}.")
    else:
        print_note(f"{start} Its old content is back in place. To test with that content, run {command}.")


def _check_node_count(project: ComposeProject, nodes: int | None) -> None:
    if nodes not in (None, len(project.nodes)):
        raise UsageError(f"Project {project.name} has {len(project.nodes)} nodes, not {nodes}.", "Omit --nodes.")


def _ensure_cluster(global_options: GlobalOptions, settings: ChaosSettings) -> ComposeProject:
    """Return the running project, and start it first if necessary."""
    nodes = settings.nodes
    if context.compose_file_path(global_options).exists():
        with context.open_project(global_options) as (engine, project):
            services = engine.observe(project)
            if any(service.role == "node" for service in services):
                _check_node_count(project, nodes)
                require_all_nodes_running(project, services, is_slow_test=SLOW_KIND in settings.kinds)
                return project
    options = ({"nodes": nodes} if nodes else {}) | {"messages": 1_000_000, "rate": 50.0, "in_flight": 4, "faults": True}
    try:
        project = start_cluster(global_options, options).project
    except ReplacementRefused:  # it names these options, which the user has not typed
        project = context.read_project(global_options)
        hint = f"Run {format_command('up')}, and this command right after it." if project.node_kind.is_built_in else _FRESH_HINT
        raise UsageError(f"Project {project.name} is not running.", hint) from None
    print_progress(f"Started project {project.name} with {plural(len(project.nodes), 'node')}.")
    return project


def require_all_nodes_running(project: ComposeProject, services: Sequence[ServiceState], *, is_slow_test: bool = False) -> None:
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
            hint = _FRESH_HINT
        if project.declared_file and is_slow_test:
            hint = f"Run {format_command('down')}. Then this command builds the project, and starts it with the file as it is."
        raise CommandFailed(f"Some nodes are not running: {', '.join(down)}.", hint)


def _choose_kinds(project: ComposeProject, kinds: Sequence[str]) -> tuple[str, ...]:
    """Return those of the kinds that apply to the project's nodes. Raises: CommandFailed, UsageError."""
    if not project.node_kind.has_admin_socket and not set(FAULT_KINDS).isdisjoint(kinds):
        raise CommandFailed(
            no_links_error(project).message,
            f"Run {format_command('chaos --kinds slow')}. To test crashes too, use --kinds kill,pause,stop.",
        )
    if not allows_faults(project) and not set(FAULT_KINDS).isdisjoint(kinds):
        raise CommandFailed(
            f"Fault injection is off in project {project.name}.",
            f"Start it with {format_command('up --faults')}, or use --kinds kill,pause,stop,client.",
        )
    # Local faults are injected inside a node, which is impossible with custom nodes.
    chosen = tuple(kind for kind in kinds if project.node_kind.is_built_in or kind not in LOCAL_KINDS)
    if not chosen:
        raise UsageError(f"--kinds {','.join(kinds)} works only on votesync's own nodes.", "Choose others, or omit --kinds.")
    return chosen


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


def _create_run(
    options: GlobalOptions, engine: Engine, project: ComposeProject, settings: ChaosSettings, statuses: Sequence[NodeStatus]
) -> ChaosRun:
    """Return the kind of run that the settings ask for. Nothing after this asks which kind it is."""
    if SLOW_KIND in settings.kinds:
        return _create_slow_run(engine, project, settings, starts_nodes=False)
    record, is_brief = _choose_outputs(project, settings)
    plan = draw_chaos_plan(settings.seed, settings.seconds, len(project.nodes), len(project.repeatable_clients), settings.kinds)
    has_roles = any(node.report.role_name is not None for node in statuses)
    run = ChaosRun(engine, project, plan if has_roles else without_roles(plan), record, settings.seconds, is_brief)
    if settings.is_terminal and not is_brief and is_progress_on_terminal():
        run.news = ChaosNews(options, engine, project, agreed_leader(statuses))
    return run


def _check_now(engine: Engine, project: ComposeProject) -> Report:
    return check_run(find_project_evidence(project, engine), CheckOptions(saves="never")).report


def _create_slow_run(engine: Engine, project: ComposeProject, settings: ChaosSettings, *, starts_nodes: bool) -> SlowRun:
    check_now = partial(_check_now, engine, project)
    record, is_brief = _choose_outputs(project, settings)
    return SlowRun(
        engine,
        project,
        (),
        record,
        settings.seconds,
        is_brief,
        seed=settings.seed,
        check_run=check_now,
        starts_nodes=starts_nodes,
    )


def _choose_outputs(project: ComposeProject, settings: ChaosSettings) -> tuple[Path, bool]:
    """Return the directory for a run's record, and whether its progress is brief."""
    record = project.paths.chaos / f"{datetime.now(UTC):%Y%m%dT%H%M%S}-{settings.seed}"
    return record, settings.is_terminal and not project.node_kind.is_built_in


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
