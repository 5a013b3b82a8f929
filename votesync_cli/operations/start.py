"""Creates a cluster, or brings a running one up to date, and rolls back if that fails."""

from __future__ import annotations

import contextlib
import math
import tempfile
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from votesync_cli.advice import format_command, format_compose_command
from votesync_cli.chaos.inject import heal_nodes
from votesync_cli.cluster.deploy.client_groups import announce_client_group
from votesync_cli.cluster.deploy.fault_hints import name_active_faults
from votesync_cli.cluster.deploy.membership import change_members
from votesync_cli.cluster.deploy.plan import Operation, effective_operations, plan, plan_recreation
from votesync_cli.cluster.deploy.recreation import Cause, Recreation, find_recreations
from votesync_cli.cluster.deploy.rolling_update import disruptive_steps, roll_update
from votesync_cli.cluster.deploy.rollout import Rollout
from votesync_cli.cluster.deploy.startup import Startup
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import ACTIVE_STATES, Engine, NodeStatus, ServiceState
from votesync_cli.cluster.engines.cluster_id import record_cluster_id
from votesync_cli.cluster.engines.context import open_engine, read_project
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.project import journals, removal
from votesync_cli.cluster.project.kept_files import describe_kept_files
from votesync_cli.cluster.project.needed_calls import require_needed_calls
from votesync_cli.cluster.project.ownership import require_own_data
from votesync_cli.cluster.project.project_files import relative_to_cwd, write_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import node_service_name, parse_node_service_name
from votesync_cli.cluster.project.state import Intent, ProjectState, describe_older_than_edit
from votesync_cli.errors import CheckFailed, CommandFailed, EnvironmentFault, Interrupted, TimedOut, VotesyncError
from votesync_cli.evidence.runs import recorder
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.composed_start import ComposedStart, find_compose
from votesync_cli.operations.draft import (
    ComposeDraft,
    create_mounted_directories,
    create_service_files,
    draft_compose_file,
    save_draft,
    warn_of_other_version,
)
from votesync_cli.operations.faults import record_fault
from votesync_cli.operations.file_rollback import prepare_file_rollback
from votesync_cli.operations.hard_links import separate_hard_links
from votesync_cli.operations.remove import stop_all
from votesync_cli.operations.standalone import require_source
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.progress import print_progress

PATIENCE_SECONDS = 60.0
_LOCK_WAIT = 10.0  # seconds that `start` waits for another command that changes the project


class StartResult(NamedTuple):
    """The result of `start_cluster`: the changes made, and the status of the nodes if they were waited for.

    `is_new` is True if none of the services existed before.
    """

    project: ComposeProject
    engine: str
    changes: Sequence[Operation]
    nodes: Sequence[NodeStatus] | None
    is_new: bool


def start_cluster(
    global_options: GlobalOptions,
    options: Mapping[str, Any],
    *,
    force: bool = False,
    timeout: float | None = None,
    wait: bool = True,
    rollback: bool = True,
    fresh: bool = False,
) -> StartResult:
    """Write the compose file for these settings of `ClusterSpec`, and run it.

    Without a `timeout` in seconds, it gives up only when nothing has made progress for `PATIENCE_SECONDS`.

    Raises: VotesyncError.
    """
    draft = draft_compose_file(global_options, options, force=force, fresh=fresh)
    project = draft.project
    with open_engine(global_options, project) as engine, selection.project_lock(project):
        engine.check_start(project)
        if not fresh and engine.restore_records(project):
            draft = draft_compose_file(global_options, options, force=force)
            project = draft.project
        patience = PATIENCE_SECONDS if timeout is None else None
        deadline = time.monotonic() + (PATIENCE_SECONDS if timeout is None else timeout)
        recorded_options = {**options, "fresh": True} if fresh else options
        if compose := find_compose(engine, project):
            before = engine.observe_with_hashes(project)
            start = ComposedStart(engine, project, deadline, patience, compose=compose, before=before)
            return _start_with_compose(start, draft, recorded_options, wait=wait, rollback=rollback, fresh=fresh)
        rollout = Rollout(engine, project, deadline, patience)
        previous = previous_project(global_options, project)
        before = observe_draft(engine, draft, previous)
        if wait and rollback and not fresh:
            refuse_outage(plan(project, before), before)
        _prepare_files(rollout, draft, previous, before, choose_intent(engine, fresh=fresh, wait=wait), rollback=rollback)
        warn_of_other_version(engine, project)
        image_ids = _prepare_images(rollout, rollback=rollback) if before else None
        steps = plan(project, before, image_ids=image_ids)
        refuse_takeover(project, steps, before)
        rollout.is_upgrade = _changes_version(previous, project, steps) and previous.is_secured == project.is_secured
        heal_before_update(engine, previous, steps, before)
        recording = _record_run(rollout, previous, steps, before, recorded_options, draft.old_text)
        with _explain_failure(engine, project), recording:
            nodes = execute_plan(rollout, steps, before, wait=wait, rollback=rollback)
        engine.remove_replaced_images(project)
        _warn_of_frozen_outputs(project)
        if warning := describe_kept_files(project):
            print_progress(warning)
        return StartResult(project, engine.name, effective_operations(steps), nodes, is_new=not before)


def _start_with_compose(
    start: ComposedStart, draft: ComposeDraft, options: Mapping[str, Any], *, wait: bool, rollback: bool, fresh: bool
) -> StartResult:
    """Do the rest of `start_cluster` for a hand-written project. `options` are recorded with the run."""
    engine = start.engine
    project = start.project
    is_new = not start.before
    _prepare_files(start, draft, project, start.before, choose_intent(engine, fresh=fresh, wait=wait), rollback=rollback)
    try:
        _prepare_engine(start, start.before)
        start.announce(start.ask_for_steps())
        journals.record_member_count(project)
        with start.record_run(options):
            nodes = start.start_services(wait=wait)
            changes = start.finish(wait=wait)
    except VotesyncError:
        if rollback:
            _roll_back(start, is_new_project=is_new)
        raise
    except KeyboardInterrupt:
        raise _handle_interruption(start, rollback=rollback, is_new_project=is_new) from None
    engine.remove_replaced_images(project)
    return StartResult(project, engine.name, changes, nodes, is_new)


def _prepare_files(
    start: Startup,
    draft: ComposeDraft,
    previous: ComposeProject,
    before: Sequence[ServiceState],
    intent: Intent,
    *,
    rollback: bool,
) -> None:
    """Check the project's data, write the files that the services need, and move the data aside if that is the intent."""
    engine = start.engine
    project = start.project
    moves = _check_data(engine, project, before, intent)
    restore_files = prepare_file_rollback(draft, previous)
    start.after_undo = restore_files
    save_draft(draft)
    if intent is Intent.DISCARD:
        _start_fresh(start, moves, rollback=rollback)
        start.after_undo = partial(_undo_fresh_start, start, moves, restore_files)
    else:
        removal.discard_recovery_plan(project)
        separate_hard_links(engine, project, before)


def plan_start(engine: Engine, global_options: GlobalOptions, draft: ComposeDraft) -> tuple[Operation, ...]:
    """Return the steps that `start_cluster` would execute for a draft, without changing anything.

    Raises: VotesyncError.
    """
    project = draft.project
    if compose := find_compose(engine, project):
        start = ComposedStart(engine, project, math.inf, compose=compose, before=engine.observe_with_hashes(project))
        return tuple(start.ask_for_steps(dry_run=True))
    observed = observe_draft(engine, draft, previous_project(global_options, project))
    warn_of_other_version(engine, project)
    image_ids = engine.prepare_images(project, dry_run=True) if observed else None
    return plan(project, observed, engine.describe_placement(project), image_ids)


def refuse_takeover(project: ComposeProject, steps: Sequence[Operation], before: Sequence[ServiceState]) -> None:
    """Refuse to replace a hand-written project's container from Compose by one that lacks some of its keys, such as secrets."""
    composed = {each.service for each in before if each.container_facts.is_from_compose}
    replaced = [step.service for step in steps if step.kind == "recreate" and step.service in composed]
    incomplete = [name for name in replaced if project.service(name).has_ignored_keys]
    if incomplete and project.node_kind.is_hand_written:
        raise EnvironmentFault(
            f"Compose has created {', '.join(incomplete)} with keys that votesync can follow only through Compose 2 or newer.",
            f"Run {format_compose_command('up --build -d')}. To do without those keys, run {format_command('down')} first.",
        )


def observe_draft(engine: Engine, draft: ComposeDraft, previous: ComposeProject) -> Sequence[ServiceState]:
    """Return the services of a project whose compose file has not been written yet. `previous` is from the file that exists.

    Compose can compare its containers only with a file on the disk. So these are observed with the `previous` project, and
    a container that matches the old file gets the hash of the old settings. If there is no old file that can be read, they are
    compared with a temporary copy of the draft.
    """
    if not draft.needs_write:
        return engine.observe_with_hashes(draft.project)
    observed = engine.observe(draft.project)
    if not any(each.container_facts.is_from_compose for each in observed):
        return observed
    compared = _observe_with_copy(engine, draft) if previous is draft.project else engine.observe_with_hashes(previous)
    hashes = {each.service: each.config_hash for each in compared}
    return [
        replace(each, config_hash=hashes.get(each.service, "")) if each.container_facts.is_from_compose else each
        for each in observed
    ]


def _observe_with_copy(engine: Engine, draft: ComposeDraft) -> Sequence[ServiceState]:
    with tempfile.TemporaryDirectory(prefix="votesync-") as directory:
        copy = Path(directory, draft.project.file.name)
        write_file(copy, draft.text)
        return engine.observe_with_hashes(replace(draft.project, file=copy))


def _changes_version(previous: ComposeProject, project: ComposeProject, steps: Sequence[Operation]) -> bool:
    """Return whether the nodes get another version of votesync.

    Usually the image's name changes. An edited compose file keeps the old name, and only the image behind it is new.
    """
    has_new_image = any(step.recreation is not None and step.recreation.cause is Cause.IMAGE for step in steps)
    return previous.image != project.image or (has_new_image and project.has_managed_context)


def _prepare_images(rollout: Rollout, *, rollback: bool) -> Mapping[str, str]:
    """Build the images, so that the plan can compare existing containers with them. Return their IDs by their names."""
    with _preparing(rollout, rollback=rollback, is_new_project=False):
        return rollout.engine.prepare_images(rollout.project)


@contextlib.contextmanager
def _preparing(start: Startup, *, rollback: bool, is_new_project: bool) -> Iterator[None]:
    """Return a context for work that comes before the first step. Its time does not count toward --timeout."""
    try:
        with start.pause_deadline():
            yield
    except (VotesyncError, KeyboardInterrupt):
        if rollback:
            _roll_back(start, is_new_project=is_new_project)
        raise


def choose_intent(engine: Engine, *, fresh: bool, wait: bool) -> Intent:
    """Return what `up` does with these options. Journals that are missing here cannot be replaced on other hosts."""
    if fresh:
        return Intent.DISCARD
    return Intent.WAIT if wait or engine.capabilities.has_remote_files else Intent.APPLY


def prepare_start(engine: Engine, project: ComposeProject, names: Collection[str], before: Sequence[ServiceState]) -> set[str]:
    """Do what `up` would do before it starts these existing services. Return those that were recreated, and so run already.

    While other nodes with older settings run, a service keeps its settings too: it may not be able to talk to them otherwise.

    Raises: VotesyncError.
    """
    require_own_data(project)
    leaves_misplaced_node = any(node.service not in names for node in _find_misplaced_nodes(before))
    if leaves_misplaced_node or any(node.name in names for node in project.nodes):
        diagnosis = diagnose_project(engine, project, observed=before)
        if leaves_misplaced_node or diagnosis.prevents(Intent.START):
            raise CheckFailed(diagnosis.explanation, diagnosis.next_step)
    if not any(service.service in names for service in before):
        return set()
    separate_hard_links(engine, project, before)
    recreations = _find_recreations(engine, project, names, before)
    steps = _plan_recreations(project, recreations, names, before)
    recreated = {step.service for step in steps}
    outdated = [name for name, found in recreations.items() if found.is_update and name not in recreated]
    if outdated and project.source_dir is not None:
        print_progress(f"note: {describe_older_than_edit(outdated)} To apply it everywhere, run {format_command('up')}.")
    announce_client_group(engine, project, names)
    if not recreated:
        create_mounted_directories(project)
        return recreated
    if compose := find_compose(engine, project):
        _recreate_with_compose(ComposedStart(engine, project, math.inf, compose=compose, before=before, steps=steps))
        return recreated
    refuse_takeover(project, steps, before)
    rollout = Rollout(engine, project, math.inf)
    with selection.project_lock(project, _LOCK_WAIT), _record_run(rollout, project, steps, before, {}):
        create_service_files(project)
        _prepare_engine(rollout, before)
        rollout.execute(steps)
        engine.remove_replaced_images(project)
    return recreated


def _recreate_with_compose(start: ComposedStart) -> None:
    with selection.project_lock(start.project, _LOCK_WAIT):
        start.engine.check_start(start.project)
        create_service_files(start.project)
        _prepare_engine(start, start.before)
        if forecast := start.compose.forecast():
            start.compose.check_networks(forecast, [step.service for step in start.steps])
        with start.record_run({}):
            start.start_services(wait=False)
        start.engine.remove_replaced_images(start.project)


def _find_recreations(
    engine: Engine, project: ComposeProject, names: Collection[str], observed: Sequence[ServiceState]
) -> dict[str, Recreation]:
    """Return why services have to be recreated, by name, when those with these `names` are about to be started."""
    # If Compose has created a container, only its image shows that a standalone project's source was edited since.
    has_composed = any(each.container_facts.is_from_compose for each in observed if each.service in names)
    image_ids = engine.prepare_images(project, dry_run=True) if project.source_dir and has_composed else {}
    return find_recreations(project, observed, image_ids)


def _plan_recreations(
    project: ComposeProject, recreations: Mapping[str, Recreation], names: Collection[str], observed: Sequence[ServiceState]
) -> list[Operation]:
    """Return the steps that these services need first. Updates are left to `up` while another outdated node runs."""
    running = {each.service for each in observed if each.role == "node" and each.state in ACTIVE_STATES}.difference(names)
    runs_outdated_node = any(found.is_update and name in running for name, found in recreations.items())
    steps = []
    for name, found in recreations.items():
        is_left_to_up = found.cause in {Cause.UNKNOWN, Cause.UNUSABLE} or (found.is_update and runs_outdated_node)
        if name in names and not is_left_to_up:
            steps.append(plan_recreation(project.service(name), found))
    return steps


def _find_misplaced_nodes(observed: Sequence[ServiceState]) -> list[ServiceState]:
    """Return the nodes that run on other files than the project's. They must not form a cluster with those that use these."""
    return [each for each in observed if each.role == "node" and each.may_use_other_files and each.state in ACTIVE_STATES]


def heal_before_update(
    engine: Engine, project: ComposeProject, steps: Sequence[Operation], before: Sequence[ServiceState]
) -> None:
    """If the steps replace all existing nodes, which ends every injected fault, heal the faults now and name them.

    Otherwise, a node that is cut off could not rejoin before the last of the others is recreated, and the cluster would have
    to do without two nodes at a time. Raises: VotesyncError.
    """
    nodes = {each.service for each in before if each.role == "node"}
    replaced = {step.service for step in steps if step.kind in {"recreate", "remove"}}
    if not nodes or not nodes <= replaced or not project.node_kind.answers_status:
        return
    if faults := name_active_faults(query_node_statuses(engine, project, 2.0)):
        print_progress(f"Healing {faults} first, because recreating the nodes ends all faults.")
        record_fault(project, heal_nodes(engine, project, ()))


def _record_run(
    rollout: Rollout,
    previous: ComposeProject,
    steps: Sequence[Operation],
    before: Sequence[ServiceState],
    options: Mapping[str, Any],
    old_compose: str | None = None,
) -> contextlib.AbstractContextManager[None]:
    """Return a context for a rollout, which keeps the logs of the nodes that it removes, and opens a run afterwards."""
    begun = recorder.prepare_run_start(rollout.engine, previous, steps, is_new_cluster=not before, old_compose=old_compose)
    rollout.before_removal = partial(recorder.save_final_log, rollout.engine, previous, begun)
    rollout.after_step = partial(recorder.record_step, previous)
    return recorder.open_run_afterwards(rollout.engine, rollout.project, options, begun)


@contextlib.contextmanager
def _explain_failure(engine: Engine, project: ComposeProject) -> Iterator[None]:
    """If the nodes do not start in the block, read their journals. Give the project's state as the hint if it is the cause."""
    try:
        yield
    except (CheckFailed, CommandFailed, TimedOut) as error:
        with contextlib.suppress(VotesyncError):  # the first error matters more
            diagnosis = diagnose_project(engine, project, thorough=True)
            if diagnosis.prevents(Intent.WAIT) or diagnosis.state is ProjectState.FAULTS_STORED:
                error.hint = str(diagnosis)
        raise


def _warn_of_frozen_outputs(project: ComposeProject) -> None:
    """Warn of files that no node writes any more, because their readers would wait forever for new messages."""
    frozen = [str(relative_to_cwd(path)) for path in journals.stale_outputs(project)]
    if not frozen:
        return
    current = relative_to_cwd(project.outputs[project.nodes[0].id])
    reason = "each node has its own copy" if project.has_copies else "the nodes share one file"
    print_progress(
        f"warning: No node writes {', '.join(frozen)} any more, because {reason}."
        f" Read {current} or {format_command('file')} instead."
    )


def previous_project(global_options: GlobalOptions, project: ComposeProject) -> ComposeProject:
    """Return the project of the old compose file, which says where its evidence is. Without an old file, return `project`."""
    try:
        return read_project(global_options)
    except VotesyncError:
        return project


def refuse_outage(steps: Sequence[Operation], before: Sequence[ServiceState]) -> None:
    """Refuse to replace nodes while another one cannot answer: the cluster could lose its majority.

    Raises: CommandFailed, EnvironmentFault.
    """
    for service in before:
        if service.remedy and any((step.kind, step.service) == ("recreate", service.service) for step in steps):
            raise EnvironmentFault(f"{service.service} cannot start: {service.problem}", service.remedy)
    unreachable = {service.service: service.problem for service in before if service.role == "node" and service.problem}
    recreated = [step.service for step in steps if step.kind == "recreate" and step.role == "node"]
    if unreachable and any(service not in unreachable for service in recreated):
        name, problem = next(iter(unreachable.items()))
        raise CommandFailed(
            f"The nodes have to be recreated, but {name} would not come back: {problem}",
            f"Wait until it can, or continue without it: {format_command('up --no-wait')}.",
        )


def _check_data(engine: Engine, project: ComposeProject, before: Sequence[ServiceState], intent: Intent) -> list[removal.Move]:
    """Make sure that the nodes can continue with the shared file and the journals, or return how these are moved aside."""
    diagnosis = diagnose_project(engine, project, observed=before)
    diagnosis.require(intent)
    if project.source_dir is not None:
        require_source(project.source_dir)
    if not before:
        require_needed_calls(project.state_dir)
    if intent is not Intent.DISCARD:
        leaving = {each.service for each in before if each.role == "node"} - {node.name for node in project.nodes}
        for name in sorted(leaving) if project.members_changed else ():
            removal.plan_retirement(project, name)
        if diagnosis.state is ProjectState.FAULTS_STORED:
            print_progress(f"note: {diagnosis}")
        return []
    if before:
        raise CommandFailed(
            f"--fresh requires that the cluster is removed, but {project.name} still exists.",
            f"Run {format_command('down')} first.",
        )
    return removal.plan_fresh_start(project)


def _start_fresh(start: Startup, moves: list[removal.Move], *, rollback: bool) -> None:
    """Move the data aside. The images and the ports come first, so that it stays where it is if they cannot be had."""
    project = start.project
    if not start.engine.capabilities.has_remote_files:  # other hosts are prepared for the data that they have
        with _preparing(start, rollback=rollback, is_new_project=True):
            start.prepare()
    removal.start_fresh(project, moves)
    for line in start.engine.discard_remote_data(project):
        print_progress(line)
    create_mounted_directories(project)


def _undo_fresh_start(start: Startup, moves: list[removal.Move], restore_files: Callable[..., None]) -> None:
    is_undone = not start.engine.capabilities.has_remote_files and removal.undo_fresh_start(start.project, moves)
    restore_files(is_fresh_start=not is_undone)


def execute_plan(
    rollout: Rollout, steps: tuple[Operation, ...], before: Sequence[ServiceState], *, wait: bool, rollback: bool
) -> Sequence[NodeStatus] | None:
    """Start or update the nodes, change the members, and start the clients.

    An error or Ctrl-C causes a rollback, unless a rolling update or a change of members has begun. Returns the status of the
    nodes, or None without `wait`.
    """
    can_roll_back = rollback
    try:
        rollout.announce(steps)
        _prepare_engine(rollout, before)
        if not journals.has_lost_member_count(rollout.project):  # otherwise the nodes have to accept the number first
            journals.record_member_count(rollout.project)
        phases = _split_into_phases(rollout, steps, before)
        rollout.execute(phases.immediate)
        if phases.rolling:
            can_roll_back = False  # a rollback would remove the updated nodes, and the majority with them
            roll_update(rollout, phases.rolling, wait=wait)
        if rollout.project.members_changed:
            can_roll_back = False  # the cluster decides who is a member, and a decision cannot be undone
            _change_members(rollout, phases.leaving, wait=wait)
        nodes = _start_clients(rollout, phases.clients, wait=wait)
        journals.record_member_count(rollout.project)
        return nodes
    except VotesyncError:
        if can_roll_back:
            _roll_back(rollout, is_new_project=not before)
        elif rollback:
            print_progress(f"Nothing is rolled back: the cluster has begun to change. To continue, run {format_command('up')}.")
        raise
    except KeyboardInterrupt:
        raise _handle_interruption(rollout, rollback=can_roll_back, is_new_project=not before) from None


def _handle_interruption(start: Startup, *, rollback: bool, is_new_project: bool) -> Interrupted:
    """Roll back after Ctrl-C, if that is wanted, and return an error that says what runs now."""
    outcome = "what was already started keeps running"
    if rollback:
        has_replaced = any(step.kind in {"recreate", "remove"} for step in start.list_done())
        _roll_back(start, is_new_project=is_new_project)
        outcome = "the services that were replaced cannot be brought back" if has_replaced else "the changes were rolled back"
    names = [service.name for service in start.project.services]
    running = {each.service for each in start.engine.observe(start.project) if each.state == "running"}
    stopped = [name for name in names if name not in running]
    state = f"All services are running except {', '.join(stopped)}." if stopped else "All services are running."
    return Interrupted(f"Interrupted: {outcome}. {state if running else 'No service is running.'}", "Run the command again.")


class _Phases(NamedTuple):
    """The steps of a plan, grouped by when they run."""

    immediate: list[Operation]  # everything that is in none of the later groups
    rolling: list[Operation]  # healthy nodes, which are recreated one at a time
    leaving: list[Operation]  # nodes that are removed once they are no longer members
    clients: list[Operation]  # clients, which start when the cluster is ready


def _prepare_engine(start: Startup, before: Sequence[ServiceState]) -> None:
    """Record the engine and the cluster's identity, create what the services need, and stop misplaced nodes."""
    selection.record_engine(start.project, start.engine.name)
    record_cluster_id(start.project, before)
    with _preparing(start, rollback=False, is_new_project=False):
        start.prepare()
    stop_all(start.engine, start.project, _find_misplaced_nodes(before))


def _split_into_phases(rollout: Rollout, steps: Sequence[Operation], before: Sequence[ServiceState]) -> _Phases:
    """Group the steps of a plan by when they run."""
    leaving = []
    if rollout.project.members_changed:
        leaving = [step for step in steps if step.role == "node" and step.kind == "remove"]
    rolling = disruptive_steps(rollout, steps, before)
    clients = [step for step in steps if step.role == "client" and step.kind != "remove"]
    immediate = [step for step in steps if step not in (*leaving, *rolling, *clients)]
    return _Phases(immediate, rolling, leaving, clients)


def _change_members(rollout: Rollout, leaving: Sequence[Operation], *, wait: bool) -> None:
    """Add and remove members until the cluster has the nodes of the compose file."""

    def check_nodes() -> None:
        rollout.query_nodes()  # a new member, or one that catches up, moves the deadline
        if wait:
            rollout.check_alive("node")

    leaving_ids = [node for step in leaving if (node := parse_node_service_name(step.service)) is not None]
    change_members(
        rollout.engine,
        rollout.project,
        rollout.poll(),
        partial(_retire_node, rollout, leaving),
        leaving=leaving_ids,
        check=check_nodes,
    )


def _start_clients(rollout: Rollout, steps: Sequence[Operation], *, wait: bool) -> Sequence[NodeStatus] | None:
    """Start the clients. With `wait`, first wait until the cluster is ready, and return the status of its nodes."""
    nodes = rollout.wait_until_ready() if wait else None
    starting = [step.service for step in steps if step.kind in {"create", "recreate", "start"}]
    if wait:
        rollout.wait_for_dependencies(starting)
    announce_client_group(rollout.engine, rollout.project, starting)
    rollout.execute(steps)
    if wait:
        rollout.check_alive("client")
    return nodes


def _retire_node(rollout: Rollout, leaving: Sequence[Operation], node: int) -> None:
    """Remove a node that is no longer a member, and move its journal aside so that no node starts with it again."""
    service = node_service_name(node)
    for line in rollout.engine.discard_remote_data(rollout.project, [service]):
        print_progress(line)
    rollout.execute([step for step in leaving if step.service == service])
    removal.retire_journal(rollout.project, service, node)


def _roll_back(start: Startup, *, is_new_project: bool) -> None:
    """Undo the start's changes. Raises: Interrupted after a second Ctrl-C."""
    try:
        start.roll_back(is_new_project=is_new_project)
        if is_new_project:
            selection.record_engine(start.project, None)
            if not start.engine.capabilities.has_remote_files:
                removal.clear_member_count(start.project)
    except KeyboardInterrupt:
        raise Interrupted(
            "Interrupted again: some services are left.", f"Run {format_command('down')} to remove them."
        ) from None
