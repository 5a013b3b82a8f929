"""Prepares a run of `chaos`: starts the project if necessary, creates the run, and stops what was started only for it."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

from node_runtime.file_system import file_size
from node_runtime.protocol.fault_kinds import FAULT_KINDS, LOCAL_KINDS
from votesync_cli.chaos import evaluation
from votesync_cli.chaos.inject import RESPONSE_TIMEOUT_S, allows_faults
from votesync_cli.chaos.news import ChaosNews
from votesync_cli.chaos.plan import draw_chaos_plan, without_roles
from votesync_cli.chaos.run import ChaosRun
from votesync_cli.chaos.slow.plan import SLOW_KIND
from votesync_cli.chaos.slow.run import SlowRun, list_signs
from votesync_cli.chaos.slow.stop import TurnHolder
from votesync_cli.cluster.deploy.fault_hints import name_active_faults
from votesync_cli.cluster.deploy.readiness import agreed_leader
from votesync_cli.cluster.engines import context
from votesync_cli.cluster.engines.any_engine import fetch_files
from votesync_cli.cluster.engines.base import ACTIVE_STATES, Engine, NodeStatus, ServiceState
from votesync_cli.cluster.engines.node_status import no_links_error, query_node_statuses, wait_for_client_ports
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import DEFAULT_BASE_IMAGE
from votesync_cli.errors import BuildFailed, CheckFailed, CommandFailed, Interrupted, UsageError
from votesync_cli.evidence.cluster_advice import explain_missing_majority
from votesync_cli.evidence.reading.earlier_starts import describe_failed_start
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.observing import record_facts
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.file_copies import has_all_of, keep_before_test, keep_during_test, report_old_file
from votesync_cli.evidence.runs.lives import record_lives
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import ReplacementRefused
from votesync_cli.operations.remove import remove_project
from votesync_cli.operations.up.backend import StartWatcher
from votesync_cli.operations.up.old_cluster import OldCluster
from votesync_cli.operations.up.steps import start_cluster
from votesync_cli.operations.verification import check_run
from votesync_cli.output.advice import advise_for, format_command, get_project_flags
from votesync_cli.output.progress import (
    is_progress_on_terminal,
    print_note,
    print_progress,
    redirect_progress,
)
from votesync_cli.result import PagePart, plural
from votesync_cli.support.system import treat_termination_as_interrupt
from votesync_cli.verify.result.stored_facts import ChaosFacts
from votesync_cli.verify.verdict import CheckedFile

DEFAULT_SECONDS = 60.0
_FRESH_HINT = "Add --fresh, which builds it and starts it over."


class StartFailed(CheckFailed):
    """The user's project could not be built or started for the test."""

    test: ChaosFacts | None = None  # if that may have ended a node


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
    messages: int | None = None

    def format_options(self) -> str:
        """Return the options that repeat the same faults."""
        options = [f"--kinds {','.join(self.kinds)}"] if self.has_named_kinds else []
        options += [f"--for {self.seconds:g}s"] if self.seconds != DEFAULT_SECONDS else []
        options += [f"--messages {self.messages}"] if self.messages else []
        return " ".join([*options, f"--seed {self.seed}"])


class PreparedRun(NamedTuple):
    """A run that can be executed, with the `statuses` of its nodes, and the `obstacle` to writing that they already have."""

    run: ChaosRun
    settings: ChaosSettings  # with only those kinds of faults that apply to the nodes
    traffic: evaluation.ClientTraffic
    statuses: Sequence[NodeStatus] = ()
    obstacle: str = ""
    is_stopped_next: bool = False  # the project was started only for this run


def prepare_run(options: GlobalOptions, settings: ChaosSettings, cleanup: contextlib.ExitStack) -> PreparedRun:
    """Start the project if necessary, and create the run. `cleanup` gets all that has to follow it. Raises: VotesyncError."""
    if SLOW_KIND in settings.kinds:
        _check_helper_image(options)
    if begun := _start_first(options, settings, cleanup):
        run, traffic = begun
        return PreparedRun(run, settings, traffic, is_stopped_next=not settings.fresh)
    project = _ensure_cluster(options, settings)
    settings = settings._replace(kinds=_choose_kinds(project, settings.kinds))
    engine = cleanup.enter_context(context.open_engine(options, project))
    fetch_files(engine, project)
    statuses: Sequence[NodeStatus] = ()
    if project.node_protocol or evaluation.has_histories(project):  # other nodes might write a request into the file
        wait_for_client_ports(engine, project)
        statuses = query_node_statuses(engine, project, RESPONSE_TIMEOUT_S)
    obstacle = note_earlier_problems(statuses) if statuses else ""
    if project.node_kind.is_hand_written:  # a fault may end a node within a rewrite, or make two nodes write at once
        cleanup.enter_context(keep_during_test(project))
    recorder.ensure_open_run(project, engine.name)
    services = engine.observe(project)
    record_lives(project, services)
    record_facts(engine, project, services)  # the test may start services again, and excuses later crashes
    run = _create_run(options, engine, project, settings, statuses)
    _print_plan(run, settings)
    return PreparedRun(run, settings, evaluation.ClientTraffic.begin(project), statuses, obstacle)


def _check_helper_image(options: GlobalOptions) -> None:
    """Refuse a chosen image in which the slow test cannot run, before anything stops. Raises: EnvironmentFault."""
    if context.find_base_image(options) != DEFAULT_BASE_IMAGE and context.compose_file_path(options).exists():
        project = context.read_project(options)
        with context.open_engine(options, project) as engine:
            if engine.containers:
                engine.containers.check_helper_image(project)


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
    begun: list[tuple[SlowRun, evaluation.ClientTraffic]] = []
    old = OldCluster()
    if not settings.fresh:
        cleanup.enter_context(treat_termination_as_interrupt())  # until the project is stopped again
        cleanup.enter_context(_keep_file_before_test(project))

    @contextlib.contextmanager
    def begin_run(project: ComposeProject) -> Iterator[None]:
        engine = cleanup.enter_context(context.open_engine(options, project))
        run = _create_slow_run(engine, project, settings, starts_nodes=True)
        begun.append((run, evaluation.ClientTraffic.begin(project)))
        run.is_emptied = settings.fresh and bool(project.declared_file) and project.output.exists()
        run.old_file = old.old_file
        _print_plan(run, settings)
        with contextlib.ExitStack() as on_failure:
            if not settings.fresh:
                on_failure.callback(_kill_between_turns, run)
            creates_file = settings.fresh and not project.declared_file  # its nodes may tell a missing file from an empty one
            with _excuse_failed_start(run), run.watch_start(creates_file=creates_file):
                cleanup.callback(run.cancel)
                yield
            if not settings.fresh:  # no rollback follows from here on
                stopping.enter_context(_remove_afterwards(options, project, run))
            on_failure.pop_all()

    stopping = cleanup.enter_context(contextlib.ExitStack())  # it ends after the test has let the nodes go
    command = f"chaos {settings.format_options()}{' --fresh' if settings.fresh else ''}"
    with treat_termination_as_interrupt(), advise_for(replace(get_project_flags(), in_place_of_up=command)):
        watcher: StartWatcher = begin_run if is_slow_test else contextlib.nullcontext
        try:
            start_cluster(options, {}, fresh=settings.fresh, watcher=watcher, old=old)
        except (BuildFailed, CommandFailed) as error:
            with context.open_engine(options, project) as engine:
                if not describe_failed_start(find_project_evidence(project, engine)):
                    raise
            raise StartFailed(error.message, error.hint) from error
    return begun[0] if begun else None


@contextlib.contextmanager
def _excuse_failed_start(run: SlowRun) -> Iterator[None]:
    """Raise another error for a crash that the test may have caused, so that `up` does not record it as the program's."""
    try:
        yield
    except CommandFailed as error:
        if not run.excuse_crashes():
            raise
        disturbed = StartFailed(error.message, "")
        disturbed.test = run.gather_facts("crashed", 0)
        raise disturbed from error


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
def _keep_file_before_test(project: ComposeProject) -> Iterator[None]:
    """Keep a copy of the file, and say where. However the block ends, say how to put it back if the file has lost any of it.

    The spare copy of a start is not enough, since a start goes on without one. Raises: EnvironmentFault.
    """
    name = project.output.name
    copy = keep_before_test(project)
    if copy:
        print_note(f"What {name} has now is also kept in {project_files.relative_to_cwd(copy)}.")
    try:
        yield
    finally:
        with store.warn_on_failure(f"it is unknown whether {name} still has its old content"):
            if copy and not has_all_of(project.output, copy):
                report_old_file(project, copy, "the test")


def _kill_between_turns(run: SlowRun) -> None:
    """End the nodes of a start that has failed, before its rollback removes them at any moment."""
    holder = TurnHolder(run.engine, run.project)
    with run.hold_next_turn(holder):
        holder.kill_nodes()


@contextlib.contextmanager
def _remove_afterwards(options: GlobalOptions, project: ComposeProject, run: SlowRun) -> Iterator[None]:
    """Do what `down` does, however the block ends, but between two turns of the nodes."""
    try:
        yield
    except Interrupted, KeyboardInterrupt:
        raise Interrupted(
            "Interrupted: the project is stopped again.", "The file has what the nodes wrote until then."
        ) from None
    finally:
        print_progress("Stopping the project, which the test has started.")
        remove_project(options, project, record=True, guard=lambda engine, _: run.hold_next_turn(TurnHolder(engine, project)))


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
    run = ChaosRun(
        engine, project, plan if has_roles else without_roles(plan), record, settings.seconds, is_brief, settings.messages or 0
    )
    if settings.is_terminal and not is_brief and is_progress_on_terminal():
        run.news = ChaosNews(options, engine, project, agreed_leader(statuses))
    return run


def _check_now(engine: Engine, project: ComposeProject) -> CheckedFile:
    return check_run(find_project_evidence(project, engine)).report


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
        expected=settings.messages or 0,
    )


def _choose_outputs(project: ComposeProject, settings: ChaosSettings) -> tuple[Path, bool]:
    """Return the directory for a run's record, and whether its progress is brief."""
    record = project.paths.chaos / f"{datetime.now(UTC):%Y%m%dT%H%M%S}-{settings.seed}"
    return record, settings.is_terminal and not project.node_kind.is_built_in
