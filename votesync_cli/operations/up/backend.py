"""The steps of `up` that depend on who creates the services. `planned_backend` and `compose_backend` implement them."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from typing import Any

from votesync_cli.cluster.deploy.client_groups import announce_client_group
from votesync_cli.cluster.deploy.exits import format_failure
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation, order_start
from votesync_cli.cluster.deploy.stopping import stop_all
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import ACTIVE_STATES, ServiceState
from votesync_cli.cluster.engines.cluster_id import record_cluster_id
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import BuildFailed, EnvironmentFault, VotesyncError
from votesync_cli.evidence.runs import store
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_note

# Returns a context in which a project's services start. It is entered once the images and the files are ready.
StartWatcher = Callable[[ComposeProject], AbstractContextManager[object]]


@dataclass(frozen=True, slots=True)
class UpOptions:
    """What `up` was asked for: the `settings` of `ClusterSpec`, and how to start. `timeout` is in seconds."""

    settings: Mapping[str, Any] = field(default_factory=dict)
    timeout: float | None = None
    wait: bool = True
    rollback: bool = True
    fresh: bool = False
    watcher: StartWatcher = nullcontext

    def to_record(self) -> Mapping[str, Any]:
        """Return what a run stores of them."""
        return {**self.settings, "fresh": True} if self.fresh else self.settings


@contextmanager
def record_failed_update(project: ComposeProject) -> Iterator[None]:
    """Record whether this block, which builds the user's code, fails. The file is then older than that code."""
    try:
        yield
    except VotesyncError as error:
        if isinstance(error, BuildFailed) or not isinstance(error, EnvironmentFault):  # a full disk says nothing about the code
            record_update(project, error)
        raise
    record_update(project, None)


def record_update(project: ComposeProject, error: VotesyncError | None) -> None:
    """Record whether a start of the user's nodes has failed before any new code ran: in the last run, if there is one."""
    if project.node_kind.is_built_in:
        return
    with store.warn_on_failure("the result of the build is not recorded"):
        runs = store.project_runs(project)
        if runs and runs[-1].has_failed_update != bool(error):
            store.write_run(replace(runs[-1], has_failed_update=bool(error)))
        elif not runs and isinstance(error, BuildFailed):
            write_file(project.paths.locate_rollback_log(project.name), format_failure(error))


class Backend(ABC):
    """Plans and changes the services of the project of a `monitor`. Methods raise VotesyncError.

    `before` has the services that existed at the beginning, and `previous` is the project as it was then. `steps` is the plan.
    """

    plans_on_prepared_engine = False  # whether `prepare_engine` has to come before `plan_steps`

    def __init__(self, monitor: StartMonitor, before: Sequence[ServiceState], previous: ComposeProject) -> None:
        self.monitor = monitor
        self.engine = monitor.engine
        self.project = monitor.project
        self.before = before
        self.previous = previous
        self.steps: Sequence[Operation] = ()
        self.outdated_jobs: Sequence[str] = ()  # outside of the cluster: edited or added, and not run
        self.outdated_services: Sequence[str] = ()  # the other dependencies that were edited, and not recreated
        self.can_roll_back = True
        self.has_claimed_engine = False  # until then, no service has been touched
        self._has_resources = False

    # --- the steps of `up` ---

    def check_update(self, options: UpOptions) -> None:  # noqa: B027 - a back end need not know of any harm
        """Refuse to update the existing services, if that is known to do harm. Nothing has been changed yet."""

    def prepare_resources(self) -> None:
        """Let the engine create what all services need, such as images and ports. Only the first call does anything."""
        if not self._has_resources:
            with self.monitor.pause_deadline(), record_failed_update(self.project):
                self.engine.prepare(self.project)
            self._has_resources = True

    def prepare_engine(self) -> None:
        """Record the engine and the cluster's identity, prepare the resources, and stop misplaced nodes, all only once."""
        if self.has_claimed_engine:
            return
        self.has_claimed_engine = True
        selection.record_engine(self.project, self.engine.name)
        record_cluster_id(self.project, self.before)
        self.prepare_resources()
        stop_all(self.engine, self.project, find_misplaced_nodes(self.before))

    def find_image_ids(self, *, dry_run: bool) -> Mapping[str, str]:
        """Return the images that existing containers are compared with. Except in a `dry_run`, they are built first."""
        containers = self.engine.containers
        return containers.prepare_images(self.project, dry_run=dry_run) if containers and self.before else {}

    @abstractmethod
    def plan_steps(self) -> None:
        """Set `steps` to what has to happen to each service, after building the images that it is compared with."""

    @abstractmethod
    def change_services(
        self, options: UpOptions, old_compose: str | None, rollback: AbstractContextManager[None]
    ) -> AbstractContextManager[None]:
        """Return a context in which to start the nodes and clients. `rollback` is entered around all that changes a service.

        It announces the steps, records the run of nodes that are replaced, and opens a new run at its end. `old_compose` is the
        text of the file that those nodes were started with.
        """

    @abstractmethod
    def start_nodes(self) -> None:
        """Remove the services that the project no longer has, and start or update the nodes and what they depend on."""

    def list_client_steps(self) -> list[Operation]:
        """Return the steps that follow once the nodes are ready: those of the checkers, and of clients that no node needs."""
        checkers = self.project.checkers
        if checkers and not self.monitor.wait:  # Compose lets them wait only for the nodes that it starts with them
            return []
        needed = order_start(self.project).list_needed({node.name for node in self.project.nodes} - checkers)
        later = checkers.union(client.name for client in self.project.clients).difference(needed)
        return [step for step in self.steps if step.service in later]

    def start_clients(self) -> None:
        """Start the other clients. If the monitor is to wait, make sure that none has failed."""
        steps = self.list_client_steps()
        starting = [step.service for step in steps if step.kind in {"create", "recreate", "start"}]
        announce_client_group(self.engine, self.project, starting)
        self._name_finished_senders(starting)
        self._run_clients(steps)

    def _name_finished_senders(self, starting: Sequence[str]) -> None:
        """Say why the nodes may never end, if one of the `starting` services waits for that."""
        awaited = self.project.dependencies.find_jobs(starting)
        senders = {client.name for client in self.project.repeatable_clients}
        finished = [step.service for step in self.steps if step.state == "finished" and step.service in senders]
        if finished and any(node.name in awaited for node in self.project.nodes):
            command = format_command(f"start {' '.join(finished)}")
            print_note(
                "A service waits for the nodes to end, but `up` does not repeat clients that have finished."
                f" If the nodes need their messages, run {command} in another terminal."
            )

    @abstractmethod
    def report_changes(self) -> Sequence[Operation]:
        """Print what the user has to know after a start that has succeeded, and return what it has changed."""

    def list_dependencies(self) -> Sequence[str]:
        """Return the other services that are started and stopped with the cluster."""
        return ()

    # --- for a rollback ---

    @abstractmethod
    def list_done(self) -> Sequence[Operation]:
        """Return what has been changed so far."""

    @abstractmethod
    def execute_step(self, step: Operation) -> None:
        """Execute one step that creates nothing."""

    def read_job_output(self) -> Iterable[str]:
        """Return what the jobs outside of the cluster have printed, as lines for `save_output`."""
        return ()

    def finish_rollback(self) -> None:  # noqa: B027 - a back end may have nothing left to do
        """Deal with the services that the steps of a rollback have left out."""

    # --- for other commands ---

    @abstractmethod
    def predict_steps(self) -> Sequence[Operation]:
        """Return the plan for `up --dry-run`, without building or changing anything."""

    @abstractmethod
    def recreate_services(self, steps: Sequence[Operation]) -> None:
        """Execute these steps for `start` and `restart`, without a rollback."""

    # --- for the implementations ---

    @abstractmethod
    def _run_clients(self, steps: Sequence[Operation]) -> None:
        """Execute the steps of `start_clients`."""


def find_misplaced_nodes(observed: Sequence[ServiceState]) -> list[ServiceState]:
    """Return the nodes that run on other files than the project's. They must not form a cluster with those that use these."""
    return [each for each in observed if each.role == "node" and each.may_use_other_files and each.state in ACTIVE_STATES]
