"""One run of `up`: it writes the project's files, has a back end change the services, and undoes both after a failure."""

import contextlib
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from itertools import chain

from node_runtime.file_system import file_size
from votesync_cli.cluster.deploy.compose_choice import choose_compose
from votesync_cli.cluster.deploy.exits import format_failure, save_output
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation, effective_operations, group_operations, plan_rollback
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import Engine, NodeStatus, ServiceState
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, Interrupted, TimedOut, VotesyncError
from votesync_cli.evidence.runs.lives import record_change, record_ending
from votesync_cli.operations.draft import ComposeDraft
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.saving import save_draft
from votesync_cli.operations.up.backend import Backend, UpOptions, record_failed_update
from votesync_cli.operations.up.compose_backend import ComposeBackend
from votesync_cli.operations.up.file_rollback import prepare_file_rollback
from votesync_cli.operations.up.old_cluster import OldCluster
from votesync_cli.operations.up.planned_backend import PlannedBackend
from votesync_cli.output.advice import format_command, get_project_flags
from votesync_cli.output.progress import print_progress
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log

PATIENCE_SECONDS = 60.0
_FIRST_MESSAGE_SECONDS = 15.0  # an edited node may be ready, and yet write nothing


def create_monitor(engine: Engine, project: ComposeProject, options: UpOptions) -> StartMonitor:
    """Return what watches a start with these options. The timeout begins now."""
    deadline = time.monotonic() + (PATIENCE_SECONDS if options.timeout is None else options.timeout)
    patience = PATIENCE_SECONDS if options.timeout is None else None
    return StartMonitor(engine, project, deadline, patience, wait=options.wait)


def choose_backend(monitor: StartMonitor, before: Sequence[ServiceState], previous: ComposeProject) -> Backend:
    """Return what creates the services of the monitor's project: Compose, or the engine by votesync's own plan."""
    compose = choose_compose(monitor.engine, monitor.project, before)
    return PlannedBackend(monitor, before, previous) if compose is None else ComposeBackend(monitor, before, previous, compose)


class UpRun:
    """One run of `up`, whose methods are called in their order here. They raise VotesyncError."""

    def __init__(self, backend: Backend, options: UpOptions, old: OldCluster) -> None:
        self.backend = backend
        self._old = old
        self._options = options
        self._engine = backend.engine
        self._project = backend.project
        self.file_watch = FileWatch(backend.project, backend.before)
        self._restore_compose_files: Callable[..., None] | None = None  # once they are being written
        self._has_failed_to_undo = False

    def write_files(self, draft: ComposeDraft) -> None:
        """Write the files that the services need."""
        self._restore_compose_files = prepare_file_rollback(draft, self.backend.previous)
        save_draft(draft)

    def plan_steps(self) -> None:
        """Find out what has to happen to each service."""
        with self.undo_on_failure():
            if self.backend.plans_on_prepared_engine:
                self.backend.prepare_engine()
            with record_failed_update(self._project):
                self.backend.plan_steps()

    def start_services(self, old_compose: str | None) -> Sequence[NodeStatus] | None:
        """Start the nodes, and the clients once those are ready. Return the status of the nodes, if they were waited for."""
        backend = self.backend
        watching = contextlib.ExitStack()
        ending = [step.service for step in backend.steps if step.kind in ("recreate", "remove")]
        starts = bool(effective_operations(backend.steps))
        with (
            record_change(self._engine, self._project, backend.before, ending, starts=starts),
            self.file_watch.record_starts(self._old.old_file if self._project.declared_file else None),
            backend.change_services(self._options, old_compose, self._undo_after(watching)),
        ):
            backend.prepare_engine()
            client_steps = backend.list_client_steps()
            self._watch_file([step for step in backend.steps if step not in client_steps])
            with backend.monitor.pause_deadline():
                watching.enter_context(self._options.watcher(self._project))
            backend.start_nodes()
            nodes = backend.monitor.wait_until_ready(without=self._project.checkers) if self._options.wait else None
            self._watch_file(client_steps)
            backend.start_clients()
            if self._options.wait and self._project.checkers:  # they start with the clients
                nodes = backend.monitor.wait_until_ready()
        if self._options.wait and client_steps:
            self._await_first_message()
        return nodes

    def _await_first_message(self) -> None:
        """Wait until a demo client has written, so that a `verify` right after `up` has something to check."""
        project = self._project
        senders = {client.name for client in project.clients if client.runs_votesync}
        if not (senders and project.node_kind.is_built_in) or self._engine.hosts:
            return
        for _ in poll_for(_FIRST_MESSAGE_SECONDS, 0.1):
            if file_size(project.output):
                return
            if not any(each.service in senders and each.state == "running" for each in self._engine.observe(project)):
                return

    def _watch_file(self, steps: Sequence[Operation]) -> None:
        """Keep the file, and note where it ends, before these steps start anything."""
        created = [step.service for step in steps if step.kind == "create"]
        replaced = [step.service for step in steps if step.kind == "recreate"]
        started = [step.service for step in steps if step.kind == "start"]
        with self.backend.monitor.pause_deadline():
            self.file_watch.prepare_start([*created, *replaced, *started], created=created, replaced=replaced)

    # --- after a failure ---

    @contextlib.contextmanager
    def undo_on_failure(self) -> Iterator[None]:
        """Return a context that rolls back after an error or Ctrl-C, if that is wanted and still possible."""
        try:
            yield
        except VotesyncError as error:
            if self._options.rollback and not self.backend.can_roll_back:
                print_progress(
                    f"Nothing is rolled back: the cluster has begun to change. To continue, run {format_command('up')}."
                )
            self._undo(error)
            raise
        except KeyboardInterrupt:
            if not self.backend.has_claimed_engine:  # there is nothing to say about the services
                self._undo()
                raise
            raise self._handle_interruption() from None

    @contextlib.contextmanager
    def _undo_after(self, watching: contextlib.ExitStack) -> Iterator[None]:
        """Like `undo_on_failure`, but the watcher ends first, since it may have paused a node."""
        with self.undo_on_failure(), watching:
            yield

    def _handle_interruption(self) -> Interrupted:
        """Roll back after Ctrl-C, and return an error that says what runs now."""
        outcome = "what was already started keeps running"
        if self._options.rollback and self.backend.can_roll_back:
            has_replaced = _has_replaced(self.backend.list_done())
            self._undo()
            outcome = "the services that were replaced cannot be brought back" if has_replaced else self._describe_rollback()
        running = {each.service for each in self._engine.observe(self._project) if each.state == "running"}
        stopped = [service.name for service in self._project.services if service.name not in running]
        state = f"All services are running except {', '.join(stopped)}." if stopped else "All services are running."
        return Interrupted(
            f"Interrupted: {outcome}. {state if running else 'No service is running.'}", "Run the command again."
        )

    def _describe_rollback(self) -> str:
        if self._has_failed_to_undo:
            return "a part of the rollback has failed"
        if self._old.has_data_aside:
            return "the old data stays aside"
        return "the old data is in its place" if self._old.is_removed else "the changes were rolled back"

    def _undo(self, error: VotesyncError | None = None) -> None:
        """Undo this run, if that is wanted and still possible. Raises: Interrupted after a second Ctrl-C."""
        if not (self._options.rollback and self.backend.can_roll_back):
            return
        try:
            self._roll_back(error)
            if not self.backend.before:
                selection.undo_engine_record(self._project)
                if not self._engine.hosts:
                    removal.clear_member_count(self._project)
        except KeyboardInterrupt:
            raise Interrupted(
                "Interrupted again: some services are left.", f"Run {format_command('down')} to remove them."
            ) from None

    def _roll_back(self, error: VotesyncError | None) -> None:
        """Undo the steps in reverse order, and then the files, if the services are as before. A new network is removed too."""
        backend = self.backend
        done: list[Operation] = []
        self._try_undo(lambda: done.extend(backend.list_done()))
        steps = plan_rollback(done, keeps_recreated=self._project.node_kind.is_hand_written)
        log = None
        if steps:
            removed = [step.service for step in steps if step.kind == "remove"]
            # The log is the only record of this start, so it also has to exist if a service has failed without a word.
            cause = [format_failure(error)] if isinstance(error, CommandFailed | TimedOut) else []
            log = save_output(self._engine, self._project, removed, chain(cause, backend.read_job_output()))
            option = " (--no-rollback keeps them)" if get_project_flags().is_up else ""
            print_progress(f"Rolling back {plural(len(steps), 'service')}{option}")
            self._try_undo(partial(self._record_stops, {step.service for step in steps if step.kind == "stop"}))
        for group in group_operations(steps):
            actions = [partial(backend.execute_step, step) for step in group]
            change_in_parallel(actions, self._try_undo, self._engine.parallel_limit)
        if not _has_replaced(done):
            self._try_undo(self._old.move_data_back)
            self._try_undo(self._restore_files)
        backend.finish_rollback()  # stops the jobs, so that they can be removed
        if log is not None:
            with suppress_and_log(OSError):
                log.touch()  # a file that is newer than the log was written by a later start
        if not backend.before:
            self._try_undo(partial(self._engine.teardown, self._project))

    def _record_stops(self, names: Collection[str]) -> None:
        record_ending(self._project, [each for each in self._engine.observe(self._project) if each.service in names], names)

    def _restore_files(self) -> None:
        """Undo `write_files`."""
        if self._restore_compose_files is not None:
            self._restore_compose_files(is_fresh_start=self._old.has_data_aside)

    def _try_undo(self, action: Callable[[], object]) -> None:
        """Run one action of a rollback. A failure is only printed, so that the remaining actions still run."""
        try:
            action()
        except VotesyncError as error:
            self._has_failed_to_undo = True
            print_progress(f"Rollback: {error.message} {error.hint}")


def _has_replaced(done: Sequence[Operation]) -> bool:
    return any(step.kind in {"recreate", "remove"} for step in done)
