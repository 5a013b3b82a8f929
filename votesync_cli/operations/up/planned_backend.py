"""Starts a project by votesync's own plan, which an engine executes: Docker's SDK, local processes or a swarm."""

import contextlib
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from votesync_cli.chaos.inject import heal_nodes
from votesync_cli.cluster.deploy.exits import ServiceExited
from votesync_cli.cluster.deploy.fault_hints import name_active_faults
from votesync_cli.cluster.deploy.membership import change_members
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation, effective_operations, plan
from votesync_cli.cluster.deploy.recreation import Cause
from votesync_cli.cluster.deploy.rolling_update import disruptive_steps, roll_update
from votesync_cli.cluster.deploy.rollout import Rollout
from votesync_cli.cluster.engines.any_engine import discard_remote_data
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.project import journals, removal
from votesync_cli.cluster.project.kept_files import describe_kept_files
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import node_service_name, parse_node_service_name
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.errors import CheckFailed, CommandFailed, EnvironmentFault, TimedOut, VotesyncError
from votesync_cli.evidence.runs import recorder
from votesync_cli.operations.draft import warn_of_other_version
from votesync_cli.operations.faults import record_fault
from votesync_cli.operations.saving import create_service_files
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.operations.up.backend import Backend, UpOptions
from votesync_cli.output.advice import (
    advise_for,
    format_command,
    format_compose_command,
    format_retry,
    get_project_flags,
    get_retry_flags,
)
from votesync_cli.output.progress import print_progress, print_warning
from votesync_cli.support.debug_log import suppress_and_log


class _Phases(NamedTuple):
    """The steps of a plan that come before those of the clients, grouped by when they run."""

    immediate: list[Operation]  # everything that is in none of the later groups
    rolling: list[Operation]  # healthy nodes, which are recreated one at a time
    leaving: list[Operation]  # nodes that are removed once they are no longer members


class PlannedBackend(Backend):
    """The steps of `up`, if votesync decides what to recreate. Working nodes are replaced one at a time."""

    def __init__(self, monitor: StartMonitor, before: Sequence[ServiceState], previous: ComposeProject) -> None:
        self._is_deleted = not monitor.engine.hosts and _is_cluster_deleted(previous, before)
        if self._is_deleted:  # its nodes still have their logs, and its finished clients would send nothing
            before = [replace(service, is_misplaced=True) for service in before]
        super().__init__(monitor, before, previous)
        self.is_upgrade = False  # as for `roll_update`
        self._run_start: recorder.RunStart | None = None
        self._saved_logs = set[str]()
        self._rollout = Rollout(
            monitor, before_removal=self._save_final_log, after_step=partial(recorder.record_step, previous)
        )

    def check_update(self, options: UpOptions) -> None:
        if options.wait and options.rollback:
            refuse_outage(plan(self.project, self.before), self.before)

    def plan_steps(self) -> None:
        warn_of_other_version(self.engine, self.project)
        with self.monitor.pause_deadline():  # the images of a new cluster wait until the display shows its services
            image_ids = self.find_image_ids(dry_run=False)
        self.steps = plan(self.project, self.before, image_ids=image_ids)
        refuse_takeover(self.project, self.steps, self.before)
        has_same_security = self.previous.is_secured == self.project.is_secured
        self.is_upgrade = has_same_security and _changes_version(self.previous, self.project, self.steps)

    @contextlib.contextmanager
    def change_services(
        self, options: UpOptions, old_compose: str | None, rollback: AbstractContextManager[None]
    ) -> Iterator[None]:
        heal_before_update(self.engine, self.previous, self.steps, self.before)
        recording = self._record_run(options, old_compose)
        # The rollback of a fresh start puts the old data back, which the nodes have never seen.
        sees_same_data = not (options.fresh and options.rollback)
        explanation = _explain_failure(self.engine, self.project) if sees_same_data else contextlib.nullcontext()
        with explanation, recording, rollback:  # the data and the run are looked at as the rollback has left them
            self.monitor.announce(self.steps)
            yield

    def _record_run(self, options: UpOptions, old_compose: str | None) -> AbstractContextManager[None]:
        """Return a context that keeps the logs of the nodes which are removed in it, and opens a run afterwards."""
        self._run_start = recorder.prepare_run_start(
            self.engine, self.previous, self.steps, is_new_cluster=not self.before, old_compose=old_compose
        )
        start = self._run_start._replace(ended_run=None) if self._is_deleted else self._run_start  # it continues no run
        return recorder.open_run_afterwards(self.engine, self.project, options.to_record(), start)

    def _save_final_log(self, name: str) -> None:
        if self._run_start is not None and name not in self._saved_logs:
            self._saved_logs.add(name)
            recorder.save_final_log(self.engine, self.previous, self._run_start, name)

    def start_nodes(self) -> None:
        if not journals.has_lost_member_count(self.project):  # otherwise the nodes have to accept the number first
            journals.record_member_count(self.project)
        phases = self._split_into_phases()
        self._rollout.execute(phases.immediate)
        if phases.rolling:
            self.can_roll_back = False  # a rollback would remove the updated nodes, and the majority with them
            roll_update(self._rollout, phases.rolling, is_upgrade=self.is_upgrade)
        if self.project.members_changed:
            self.can_roll_back = False  # the cluster decides who is a member, and a decision cannot be undone
            self._change_members(phases.leaving)

    def _split_into_phases(self) -> _Phases:
        leaving = []
        if self.project.members_changed:
            leaving = [step for step in self.steps if step.role == "node" and step.kind == "remove"]
        rolling = disruptive_steps(self.monitor, self.steps, self.before)
        later = *leaving, *rolling, *self.list_client_steps()
        return _Phases([step for step in self.steps if step not in later], rolling, leaving)

    def _change_members(self, leaving: Sequence[Operation]) -> None:
        """Add and remove members until the cluster has the nodes of the compose file."""

        def check_nodes() -> None:
            self.monitor.query_nodes()  # a new member, or one that catches up, moves the deadline
            if self.monitor.wait:
                self.monitor.check_alive("node")

        leaving_ids = [node for step in leaving if (node := parse_node_service_name(step.service)) is not None]
        retire = partial(self._retire_node, leaving)
        change_members(self.engine, self.project, self.monitor.poll(), retire, leaving=leaving_ids, check=check_nodes)

    def _retire_node(self, leaving: Sequence[Operation], node: int) -> None:
        """Remove a node that is no longer a member, and move its journal aside so that no node starts with it again."""
        service = node_service_name(node)
        steps = [step for step in leaving if step.service == service]
        if self.engine.hosts:
            if steps:
                self._save_final_log(service)  # afterwards, no label says which host has it
            for line in discard_remote_data(self.engine, self.project, [service]):
                print_progress(line)
        self._rollout.execute(steps)
        removal.retire_journal(self.project, service, node)

    def _run_clients(self, steps: Sequence[Operation]) -> None:
        self._rollout.execute(steps)
        if self.monitor.wait:
            self.monitor.check_alive("client")
        journals.record_member_count(self.project)

    def report_changes(self) -> Sequence[Operation]:
        _warn_of_frozen_outputs(self.project)
        if warning := describe_kept_files(self.project, is_brief=sys.stderr.isatty()):
            print_progress(warning)
        return effective_operations(self.steps)

    def list_done(self) -> Sequence[Operation]:
        return self._rollout.done

    def execute_step(self, step: Operation) -> None:
        self._rollout.execute_step(step)

    def predict_steps(self) -> Sequence[Operation]:
        warn_of_other_version(self.engine, self.project)
        image_ids = self.find_image_ids(dry_run=True)
        placement = self.engine.hosts.describe_placement(self.project) if self.engine.hosts else {}
        return plan(self.project, self.before, placement, image_ids)

    def recreate_services(self, steps: Sequence[Operation]) -> None:
        self.steps = steps
        refuse_takeover(self.project, steps, self.before)
        with self._record_run(UpOptions(), None):
            create_service_files(self.project)
            self.prepare_engine()
            self._rollout.execute(steps)


def _is_cluster_deleted(project: ComposeProject, before: Sequence[ServiceState]) -> bool:
    """Return whether the file and the nodes' directories are gone, which were there when the services ran."""
    if project.node_kind.is_hand_written or any(map(os.path.lexists, project.outputs.values())):
        return False
    if any(service.cluster_id for service in before) and not os.path.lexists(project.paths.cluster_id):
        return not project.paths.list_journal_owners()  # `generate` may have made the directories again
    has_run = any(service.started_at for service in before)
    return has_run and all(node.data_dir and not os.path.lexists(node.data_dir) for node in project.nodes)


def refuse_outage(steps: Sequence[Operation], before: Sequence[ServiceState]) -> None:
    """Refuse to replace nodes while another one cannot answer: the cluster could lose its majority.

    Raises: CommandFailed, EnvironmentFault.
    """
    for service in (each for each in before if each.state == "dead"):
        if service.remedy and any((step.kind, step.service) == ("recreate", service.service) for step in steps):
            raise EnvironmentFault(f"{service.service} cannot start: {service.problem}", service.remedy)
    unreachable = {service.service: service.problem for service in before if service.role == "node" and service.problem}
    recreated = [step.service for step in steps if step.kind == "recreate" and step.role == "node"]
    if unreachable and any(service not in unreachable for service in recreated):
        name, problem = next(iter(unreachable.items()))
        raise CommandFailed(
            f"The nodes have to be recreated, but {name} would not come back: {problem}",
            f"Wait until it can, or continue without it: {format_retry('up --no-wait')}.",
        )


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


def _changes_version(previous: ComposeProject, project: ComposeProject, steps: Sequence[Operation]) -> bool:
    """Return whether the nodes get another version of votesync.

    Usually the image's name changes. An edited compose file keeps the old name, and only the image behind it is new.
    """
    has_new_image = any(step.recreation is not None and step.recreation.cause is Cause.IMAGE for step in steps)
    return previous.image != project.image or (has_new_image and project.has_managed_context)


def heal_before_update(
    engine: Engine, project: ComposeProject, steps: Sequence[Operation], before: Sequence[ServiceState]
) -> None:
    """If the steps replace all existing nodes, which ends every injected fault, heal the faults now and name them.

    Otherwise, a node that is cut off could not rejoin before the last of the others is recreated, and the cluster would have
    to do without two nodes at a time. Raises: VotesyncError.
    """
    nodes = {each.service for each in before if each.role == "node"}
    replaced = {step.service for step in steps if step.kind in {"recreate", "remove"}}
    if not nodes or not nodes <= replaced or not project.node_kind.is_built_in:
        return
    if faults := name_active_faults(query_node_statuses(engine, project, 2.0)):
        print_progress(f"Healing {faults} first, because recreating the nodes ends all faults.")
        record_fault(project, heal_nodes(engine, project, ()))


@contextlib.contextmanager
def _explain_failure(engine: Engine, project: ComposeProject) -> Iterator[None]:
    """If the nodes do not start in the block, read their journals. Give the project's state as the hint if it is the cause."""
    try:
        yield
    except (CheckFailed, CommandFailed, TimedOut) as error:
        flags = get_project_flags()
        # Advice to run `up` again repeats the options of this `up`. After a failed check of the data, the advice is to repair
        # the data instead, so its commands need only the options that select the project.
        if not isinstance(error, CheckFailed):
            flags = get_retry_flags(has_started=isinstance(error, ServiceExited | TimedOut))
        with suppress_and_log(VotesyncError), advise_for(flags):  # the first error matters more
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
    print_warning(
        f"No node writes {', '.join(frozen)} any more, because {reason}. Read {current} or {format_command('file')} instead."
    )
