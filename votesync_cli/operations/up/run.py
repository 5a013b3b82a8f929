"""One run of `up`: it writes the project's files, has a back end change the services, and undoes both after a failure."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from votesync_cli.advice import format_command
from votesync_cli.cluster.deploy.compose_choice import choose_compose
from votesync_cli.cluster.deploy.exits import save_output
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation, group_operations, plan_rollback
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import NodeStatus, ServiceState
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import Interrupted, VotesyncError
from votesync_cli.evidence.runs.file_copies import release_spare_copy
from votesync_cli.operations.draft import ComposeDraft
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.hard_links import separate_hard_links
from votesync_cli.operations.saving import create_mounted_directories, save_draft
from votesync_cli.operations.up.backend import Backend, UpOptions, record_failed_update
from votesync_cli.operations.up.compose_backend import ComposeBackend
from votesync_cli.operations.up.file_rollback import prepare_file_rollback
from votesync_cli.operations.up.planned_backend import PlannedBackend
from votesync_cli.progress import print_progress
from votesync_cli.result import plural


def choose_backend(monitor: StartMonitor, before: Sequence[ServiceState], previous: ComposeProject) -> Backend:
    """Return what creates the services of the monitor's project: Compose, or the engine by votesync's own plan."""
    compose = choose_compose(monitor.engine, monitor.project, before)
    return PlannedBackend(monitor, before, previous) if compose is None else ComposeBackend(monitor, before, previous, compose)


class UpRun:
    """One run of `up`, whose methods `start_cluster` calls in their order here. They raise VotesyncError."""

    def __init__(self, backend: Backend, options: UpOptions) -> None:
        self._backend = backend
        self._options = options
        self._engine = backend.engine
        self._project = backend.project
        self.file_watch = FileWatch(backend.project, backend.before)
        self._restore_compose_files: Callable[..., None] | None = None  # once they are being written
        self._moves: list[removal.Move] | None = None  # once `--fresh` has made them

    def write_files(self, draft: ComposeDraft, moves: list[removal.Move]) -> None:
        """Write the files that the services need, and make the `moves` of `check_data`."""
        self._restore_compose_files = prepare_file_rollback(draft, self._backend.previous)
        save_draft(draft)
        if self._options.fresh:
            self._start_fresh(moves)
        else:
            removal.discard_recovery_plan(self._project)
            separate_hard_links(self._engine, self._project, self._backend.before)

    def _start_fresh(self, moves: list[removal.Move]) -> None:
        """Move the data aside.

        The images are built and the ports are reserved first. So the data stays in place if a build fails or a port is taken.
        """
        if not self._engine.hosts:  # other hosts are prepared for the data that they have
            with self.undo_on_failure():
                self._backend.prepare_resources()
        release_spare_copy(self._project)
        removal.start_fresh(self._project, moves)
        self._moves = moves
        for line in self._engine.discard_remote_data(self._project):
            print_progress(line)
        create_mounted_directories(self._project, [source for source, target in moves if target.is_dir()])

    def plan_steps(self) -> None:
        """Find out what has to happen to each service."""
        with self.undo_on_failure():
            if self._backend.plans_on_prepared_engine:
                self._backend.prepare_engine()
            with record_failed_update(self._project):
                self._backend.plan_steps()

    def start_services(self, old_compose: str | None) -> Sequence[NodeStatus] | None:
        """Start the nodes, and the clients once those are ready. Return the status of the nodes, if they were waited for."""
        backend = self._backend
        watching = contextlib.ExitStack()
        with self.file_watch.record_starts(), backend.change_services(self._options, old_compose, self._undo_after(watching)):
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
        return nodes

    def _watch_file(self, steps: Sequence[Operation]) -> None:
        """Keep the file, and note where it ends, before these steps start anything."""
        created = [step.service for step in steps if step.kind == "create"]
        replaced = [step.service for step in steps if step.kind == "recreate"]
        started = [step.service for step in steps if step.kind == "start"]
        with self._backend.monitor.pause_deadline():
            self.file_watch.prepare_start([*created, *replaced, *started], created=created, replaced=replaced)

    # --- after a failure ---

    @contextlib.contextmanager
    def undo_on_failure(self) -> Iterator[None]:
        """Return a context that rolls back after an error or Ctrl-C, if that is wanted and still possible."""
        try:
            yield
        except VotesyncError:
            if self._options.rollback and not self._backend.can_roll_back:
                print_progress(
                    f"Nothing is rolled back: the cluster has begun to change. To continue, run {format_command('up')}."
                )
            self._undo()
            raise
        except KeyboardInterrupt:
            if not self._backend.has_claimed_engine:  # there is nothing to say about the services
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
        if self._options.rollback and self._backend.can_roll_back:
            outcome = "the changes were rolled back"
            if _has_replaced(self._backend.list_done()):
                outcome = "the services that were replaced cannot be brought back"
        self._undo()
        running = {each.service for each in self._engine.observe(self._project) if each.state == "running"}
        stopped = [service.name for service in self._project.services if service.name not in running]
        state = f"All services are running except {', '.join(stopped)}." if stopped else "All services are running."
        return Interrupted(
            f"Interrupted: {outcome}. {state if running else 'No service is running.'}", "Run the command again."
        )

    def _undo(self) -> None:
        """Undo this run, if that is wanted and still possible. Raises: Interrupted after a second Ctrl-C."""
        if not (self._options.rollback and self._backend.can_roll_back):
            return
        try:
            self._roll_back()
            if not self._backend.before:
                selection.undo_engine_record(self._project)
                if not self._engine.hosts:
                    removal.clear_member_count(self._project)
        except KeyboardInterrupt:
            raise Interrupted(
                "Interrupted again: some services are left.", f"Run {format_command('down')} to remove them."
            ) from None

    def _roll_back(self) -> None:
        """Undo the steps in reverse order, and then the files, if the services are as before. A new network is removed too."""
        backend = self._backend
        done: list[Operation] = []
        _try_undo(lambda: done.extend(backend.list_done()))
        steps = plan_rollback(done, keeps_recreated=self._project.node_kind.is_hand_written)
        log = None
        if steps:
            removed = [step.service for step in steps if step.kind == "remove"]
            log = save_output(self._engine, self._project, removed, backend.read_job_output())
            print_progress(f"Rolling back {plural(len(steps), 'service')} (--no-rollback keeps them)")
        for group in group_operations(steps):
            change_in_parallel([partial(backend.execute_step, step) for step in group], _try_undo, self._engine.parallel_limit)
        if not _has_replaced(done):
            _try_undo(self._restore_files)
        backend.finish_rollback()  # stops the jobs, so that they can be removed
        if log is not None:
            with suppress_and_log(OSError):
                log.touch()  # a file that is newer than the log was written by a later start
        if not backend.before:
            _try_undo(partial(self._engine.teardown, self._project))

    def _restore_files(self) -> None:
        """Undo `write_files`. The data that `--fresh` has moved stays aside if the nodes have written any, or are elsewhere."""
        is_fresh_start = self._moves is not None and (
            self._engine.hosts is not None or not removal.undo_fresh_start(self._project, self._moves)
        )
        if self._restore_compose_files is not None:
            self._restore_compose_files(is_fresh_start=is_fresh_start)


def _has_replaced(done: Sequence[Operation]) -> bool:
    return any(step.kind in {"recreate", "remove"} for step in done)


def _try_undo(action: Callable[[], object]) -> None:
    """Run one action of a rollback. A failure is only printed, so that the remaining actions still run."""
    try:
        action()
    except VotesyncError as error:
        print_progress(f"Rollback: {error.message} {error.hint}")
