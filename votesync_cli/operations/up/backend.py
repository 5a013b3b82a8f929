"""The steps of `up` that depend on who creates the services, and the rollback after any of them has failed.

`planned_start` implements them with votesync's own plan, and `composed_start` with Compose.
"""

from __future__ import annotations

import contextlib
from abc import abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from votesync_cli.advice import format_command
from votesync_cli.cluster.deploy.client_groups import announce_client_group
from votesync_cli.cluster.deploy.monitor import Startup
from votesync_cli.cluster.deploy.plan import Operation, map_dependencies
from votesync_cli.cluster.deploy.stopping import stop_all
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import ACTIVE_STATES, NodeStatus, ServiceState
from votesync_cli.cluster.engines.cluster_id import record_cluster_id
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.compose.assumed_roles import list_dependencies
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import Interrupted, VotesyncError
from votesync_cli.progress import print_progress


@dataclass(kw_only=True)
class Starter(Startup):
    """One run of `up`, whose methods `start_cluster` calls in their order here. They raise VotesyncError.

    `before` has the services that existed at the beginning, and `previous` is the project as it was then. `steps` is the plan.
    `rollback` is the option of `up`.
    """

    before: Sequence[ServiceState]
    previous: ComposeProject
    rollback: bool = True
    steps: Sequence[Operation] = ()
    _has_prepared_engine: bool = field(default=False, init=False)
    _can_roll_back: bool = field(default=True, init=False)

    def check_update(self) -> None:
        """Refuse to update the existing services, if that is known to do harm. Nothing has been changed yet."""

    @abstractmethod
    def prepare_images(self) -> None:
        """Build or pull the images that the plan needs."""

    @abstractmethod
    def plan_steps(self) -> None:
        """Set `steps` to what has to happen to each service."""

    @abstractmethod
    def change_services(self, options: Mapping[str, Any], old_compose: str | None) -> contextlib.AbstractContextManager[None]:
        """Return a context for the next three steps. It rolls back after a failure, and opens a run with these `options`.

        The run of nodes that are replaced is recorded first. `old_compose` is the text of the file that they were started with.
        """

    @abstractmethod
    def start_nodes(self) -> None:
        """Remove the services that the project no longer has, and start or update the nodes and what they depend on."""

    def wait_for_nodes(self) -> Sequence[NodeStatus] | None:
        """Wait until the nodes are ready for the clients, and return their status. Without `wait`, return None at once."""
        return self.wait_until_ready() if self.wait else None

    def start_clients(self) -> None:
        """Start the clients. With `wait`, make sure that none has failed."""
        steps = self.list_client_steps()
        starting = [step.service for step in steps if step.kind in {"create", "recreate", "start"}]
        announce_client_group(self.engine, self.project, starting)
        self.run_clients(steps)

    @abstractmethod
    def run_clients(self, steps: Sequence[Operation]) -> None:
        """Execute the steps of `start_clients`."""

    @abstractmethod
    def report_changes(self) -> Sequence[Operation]:
        """Print what the user has to know after a start that has succeeded, and return what it has changed."""

    # --- for other commands ---

    @abstractmethod
    def predict_steps(self) -> Sequence[Operation]:
        """Return the plan for `up --dry-run`, without building or changing anything."""

    @abstractmethod
    def recreate_services(self, steps: Sequence[Operation]) -> None:
        """Execute these steps for `start` and `restart`, without waiting and without a rollback."""

    def list_dependencies(self) -> Sequence[str]:
        """Return the other services that are started and stopped with the cluster."""
        return ()

    def stop_services(self) -> None:
        """Stop all services for `down`."""
        stop_all(self.engine, self.project, self.before)

    # --- shared by the steps ---

    def list_client_steps(self) -> list[Operation]:
        """Return the steps that follow once the nodes are ready: those of the clients that no node depends on."""
        needed = list_dependencies([node.name for node in self.project.nodes], self.read_depends_on())
        return [step for step in self.steps if step.role == "client" and step.kind != "remove" and step.service not in needed]

    def read_depends_on(self) -> Mapping[str, Iterable[str]]:
        """Return what each service that may be started depends on."""
        return map_dependencies(self.project)

    def prepare_engine(self) -> None:
        """Record the engine and the cluster's identity, create what the services need, and stop misplaced nodes."""
        self._has_prepared_engine = True
        selection.record_engine(self.project, self.engine.name)
        record_cluster_id(self.project, self.before)
        self.prepare()
        stop_all(self.engine, self.project, find_misplaced_nodes(self.before))

    @contextlib.contextmanager
    def undo_on_failure(self) -> Iterator[None]:
        """Return a context that rolls back after an error or Ctrl-C, if that is wanted and still possible."""
        try:
            yield
        except VotesyncError:
            if self.rollback and not self._can_roll_back:
                print_progress(
                    f"Nothing is rolled back: the cluster has begun to change. To continue, run {format_command('up')}."
                )
            self._undo()
            raise
        except KeyboardInterrupt:
            if not self._has_prepared_engine:  # no service has been touched, so there is nothing to say about them
                self._undo()
                raise
            raise self._handle_interruption() from None

    def _handle_interruption(self) -> Interrupted:
        """Roll back after Ctrl-C, and return an error that says what runs now."""
        outcome = "what was already started keeps running"
        if self.rollback and self._can_roll_back:
            outcome = "the changes were rolled back"
            if any(step.kind in {"recreate", "remove"} for step in self.list_done()):
                outcome = "the services that were replaced cannot be brought back"
        self._undo()
        running = {each.service for each in self.engine.observe(self.project) if each.state == "running"}
        stopped = [service.name for service in self.project.services if service.name not in running]
        state = f"All services are running except {', '.join(stopped)}." if stopped else "All services are running."
        return Interrupted(
            f"Interrupted: {outcome}. {state if running else 'No service is running.'}", "Run the command again."
        )

    def _undo(self) -> None:
        """Undo this run, if that is wanted and still possible. Raises: Interrupted after a second Ctrl-C."""
        if not (self.rollback and self._can_roll_back):
            return
        try:
            self.roll_back(is_new_project=not self.before)
            if not self.before:
                selection.record_engine(self.project, None)
                if not self.engine.capabilities.has_remote_files:
                    removal.clear_member_count(self.project)
        except KeyboardInterrupt:
            raise Interrupted(
                "Interrupted again: some services are left.", f"Run {format_command('down')} to remove them."
            ) from None


def find_misplaced_nodes(observed: Sequence[ServiceState]) -> list[ServiceState]:
    """Return the nodes that run on other files than the project's. They must not form a cluster with those that use these."""
    return [each for each in observed if each.role == "node" and each.may_use_other_files and each.state in ACTIVE_STATES]
