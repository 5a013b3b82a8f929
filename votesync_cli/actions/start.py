"""Creates a cluster, or brings a running one up to date, and rolls back if that fails."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from votesync_cli.actions.draft import draft_compose_file, save_draft
from votesync_cli.deploy.membership import change_members
from votesync_cli.deploy.plan import Operation, effective_operations, plan
from votesync_cli.deploy.rolling_update import disruptive_steps, roll_update
from votesync_cli.deploy.rollout import Rollout
from votesync_cli.engines import selection
from votesync_cli.engines.base import Engine, NodeStatus, ServiceState
from votesync_cli.engines.cluster_id import record_cluster_id
from votesync_cli.engines.context import open_engine, read_project
from votesync_cli.errors import CommandFailed, Interrupted, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.progress import print_progress
from votesync_cli.project import journals
from votesync_cli.project.project_files import relative_to_cwd
from votesync_cli.project.recovery import check_recovery
from votesync_cli.project.services import ComposeProject
from votesync_cli.project.spec import node_service_name, parse_node_service_name
from votesync_cli.runs import recorder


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
    timeout: float = 60.0,
    wait: bool = True,
    rollback: bool = True,
    fresh: bool = False,
) -> StartResult:
    """Write the compose file for these settings of `ClusterSpec`, and run it.

    Raises: VotesyncError.
    """
    draft = draft_compose_file(global_options, options, force=force, fresh=fresh)
    project = draft.project
    with open_engine(global_options, project) as engine:
        refuse_second_engine(project, engine)
        with selection.project_lock(project):
            rollout = Rollout(engine, project, time.monotonic() + timeout)
            before = engine.observe(project)
            steps = plan(project, before)
            if wait and rollback and not fresh:
                refuse_outage(steps, before)
            _prepare_data(engine, project, before, fresh=fresh, wait=wait)
            previous = previous_project(global_options, project)
            rollout.is_upgrade = previous.image != project.image and previous.is_secured == project.is_secured
            save_draft(draft)
            begun = recorder.prepare_run_start(engine, previous, steps, is_new_cluster=not before)
            rollout.before_removal = partial(recorder.save_final_log, engine, previous, begun)
            recorded_options = {**options, "fresh": True} if fresh else options
            with recorder.open_run_afterwards(engine, project, recorded_options, begun):
                nodes = execute_plan(rollout, steps, before, wait=wait, rollback=rollback)
            _warn_of_frozen_outputs(project)
            if warning := journals.kept_files_warning(project):
                print_progress(warning)
            return StartResult(project, engine.name, effective_operations(steps), nodes, is_new=not before)


def _warn_of_frozen_outputs(project: ComposeProject) -> None:
    """Warn of files that no node writes any more, because their readers would wait forever for new messages."""
    frozen = [str(relative_to_cwd(path)) for path in journals.stale_outputs(project)]
    if not frozen:
        return
    current = relative_to_cwd(project.outputs[project.nodes[0].id])
    reason = "each node has its own copy" if project.has_copies else "the nodes share one file"
    print_progress(
        f"warning: No node writes {', '.join(frozen)} any more, because {reason}. Read {current} or `votesync file` instead."
    )


def previous_project(global_options: GlobalOptions, project: ComposeProject) -> ComposeProject:
    """Return the project of the old compose file, which says where its evidence is. Without an old file, return `project`."""
    try:
        return read_project(global_options)
    except VotesyncError:
        return project


def refuse_outage(steps: Sequence[Operation], before: Sequence[ServiceState]) -> None:
    """Refuse to replace nodes while another one cannot answer: the cluster could lose its majority.

    Raises: CommandFailed.
    """
    unreachable = {service.service: service.problem for service in before if service.role == "node" and service.problem}
    recreated = [step.service for step in steps if step.kind == "recreate" and step.role == "node"]
    if unreachable and any(service not in unreachable for service in recreated):
        name, problem = next(iter(unreachable.items()))
        raise CommandFailed(
            f"The nodes have to be recreated, but {name} would not come back: {problem}",
            "Wait until it can, or continue without it: `votesync up --no-wait`.",
        )


def refuse_second_engine(project: ComposeProject, engine: Engine) -> None:
    """Refuse to run the same nodes on a second engine, where they would use the same journals."""
    noted = selection.recorded_engine(project)
    # If the other engine does not answer, probably nothing runs, and the journals are locked anyway.
    if noted is not None and noted != engine.name and selection.exists_on_engine(noted, project):
        hint = f"Omit --engine, or run `votesync down --engine {noted}` first."
        raise CommandFailed(f"Project {project.name} already exists on the {noted} engine.", hint)


def _prepare_data(engine: Engine, project: ComposeProject, before: Sequence[ServiceState], *, fresh: bool, wait: bool) -> None:
    """Make sure that the shared file and the journals belong to this cluster, or move them out of the way."""
    active = {service.service for service in before if service.state in {"running", "restarting", "paused"}}
    journals.check_journals_unlocked(project, active)
    if not fresh:
        check_recovery(project)
        journals.check_journals(project, is_running=bool(before), wait=wait or engine.name in selection.REMOTE_ENGINES)
        running_nodes = {service.service for service in before if service.role == "node" and service.state == "running"}
        journals.check_majority(project, running_nodes)
        return
    if before:
        raise CommandFailed(
            f"--fresh requires that the cluster is removed, but {project.name} still exists.", "Run `votesync down` first."
        )
    for line in (*journals.move_aside(project, journals.timestamp()), *engine.discard_remote_data(project)):
        print_progress(line)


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
        _prepare_engine(rollout)
        phases = _split_into_phases(rollout, steps)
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
        raise
    except KeyboardInterrupt:
        outcome = "what was already started keeps running"
        if can_roll_back:
            _roll_back(rollout, is_new_project=not before)
            outcome = "the changes were rolled back"
        raise Interrupted(f"Interrupted: {outcome}.", "Run `votesync up` to try again.") from None


class _Phases(NamedTuple):
    """The steps of a plan, grouped by when they run."""

    immediate: list[Operation]  # everything that is in none of the later groups
    rolling: list[Operation]  # healthy nodes, which are recreated one at a time
    leaving: list[Operation]  # nodes that are removed once they are no longer members
    clients: list[Operation]  # clients, which start when the cluster is ready


def _prepare_engine(rollout: Rollout) -> None:
    """Record the engine, the cluster's identity and the number of members, and create what the services need."""
    selection.record_engine(rollout.project, rollout.engine.name)
    record_cluster_id(rollout.project)
    started = time.monotonic()
    rollout.engine.prepare(rollout.project)
    rollout.deadline += time.monotonic() - started  # the time to build an image does not count toward --timeout
    if not journals.has_lost_member_count(rollout.project):  # otherwise the nodes have to accept the number first
        journals.record_member_count(rollout.project)


def _split_into_phases(rollout: Rollout, steps: Sequence[Operation]) -> _Phases:
    """Group the steps of a plan by when they run."""
    leaving = []
    if rollout.project.members_changed:
        leaving = [step for step in steps if step.role == "node" and step.kind == "remove"]
    rolling = disruptive_steps(rollout, steps)
    clients = [step for step in steps if step.role == "client" and step.kind != "remove"]
    immediate = [step for step in steps if step not in (*leaving, *rolling, *clients)]
    return _Phases(immediate, rolling, leaving, clients)


def _change_members(rollout: Rollout, leaving: Sequence[Operation], *, wait: bool) -> None:
    """Add and remove members until the cluster has the nodes of the compose file."""

    def check_nodes() -> None:
        if wait:
            rollout.check_alive("node")

    leaving_ids = [node for step in leaving if (node := parse_node_service_name(step.service)) is not None]
    change_members(
        rollout.engine,
        rollout.project,
        rollout.deadline,
        partial(_retire_node, rollout, leaving),
        leaving=leaving_ids,
        check=check_nodes,
    )


def _start_clients(rollout: Rollout, steps: Sequence[Operation], *, wait: bool) -> Sequence[NodeStatus] | None:
    """Start the clients. With `wait`, first wait until the cluster is ready, and return the status of its nodes."""
    if not wait:
        rollout.execute(steps)
        return None
    nodes = rollout.wait_until_ready()
    rollout.execute(steps)
    rollout.check_alive("client")
    return nodes


def _retire_node(rollout: Rollout, leaving: Sequence[Operation], node: int) -> None:
    """Remove a node that is no longer a member, and move its journal aside so that no node starts with it again."""
    service = node_service_name(node)
    for line in rollout.engine.discard_remote_data(rollout.project, [service]):
        print_progress(line)
    rollout.execute([step for step in leaving if step.service == service])
    journals.retire_journal(rollout.project, service, node)


def _roll_back(rollout: Rollout, *, is_new_project: bool) -> None:
    """Undo the rollout's changes. Raises: Interrupted after a second Ctrl-C."""
    try:
        rollout.roll_back(is_new_project=is_new_project)
        if is_new_project:
            selection.record_engine(rollout.project, None)
            if rollout.engine.name not in selection.REMOTE_ENGINES:
                journals.clear_member_count(rollout.project)
    except KeyboardInterrupt:
        raise Interrupted("Interrupted again: some services are left.", "Run `votesync down` to remove them.") from None
