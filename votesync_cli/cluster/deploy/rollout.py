"""Executes the steps of a plan on an engine."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from votesync_cli.cluster.deploy.membership import transfer_leadership
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation, effective_operations, group_operations
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed
from votesync_cli.support.debug_log import log_suppressed_error


@dataclass(slots=True)
class Rollout:
    """Has the engine of a `monitor` execute steps of votesync's plan. `done` lists the steps executed so far.

    `before_removal` is called with the name of each node that is about to be removed. `after_step` is called with each step
    that has been executed, including those of a rollback.
    """

    monitor: StartMonitor
    done: list[Operation] = field(default_factory=list)
    before_removal: Callable[[str], None] = lambda _: None
    after_step: Callable[[Operation], None] = lambda _: None

    def execute(self, steps: Sequence[Operation]) -> None:
        """Execute these steps in the order of `depends_on`. Consecutive ones of a role run in parallel, if the engine can.

        Raises: VotesyncError.
        """
        monitor = self.monitor
        limit = monitor.engine.parallel_limit
        by_name = {step.service: step for step in effective_operations(steps)}
        waves = ([by_name[name] for name in names] for names in monitor.schedule(list(by_name)))
        for group in (each for wave in waves for each in group_operations(wave)):
            if limit == 1:
                change_in_parallel(group, self.execute_step, limit, before=self._begin_step, after=monitor.report_end)
            else:  # All are created before the first one starts, so that no node runs long without its peers.
                change_in_parallel(group, self._prepare_step, limit, before=self._begin_step, after=self._note_progress)
                change_in_parallel(group, self._complete_step, limit, before=monitor.check_deadline, after=monitor.report_end)

    def _begin_step(self, step: Operation) -> None:
        self.monitor.check_deadline(step)
        self.monitor.report(step, step.activity, "busy", step.progress_line)
        if step.role == "node" and step.kind in {"remove", "recreate"}:
            transfer_leadership(self.monitor.engine, self.monitor.project, step.service)
            self.before_removal(step.service)

    def _note_progress(self, _: Operation) -> None:
        self.monitor.extend_deadline()

    def execute_step(self, step: Operation) -> None:
        """Execute one step without reporting it. Raises: VotesyncError."""
        self._prepare_step(step)
        self._complete_step(step)

    def _prepare_step(self, step: Operation) -> None:
        """Do the part of a step that starts nothing: remove the old service and, if the engine can, create the new one."""
        engine = self.monitor.engine
        project = self.monitor.project
        if step.kind == "recreate" and engine.containers:
            engine.containers.remove_for_recreation(project, step.service)
        elif step.kind in {"remove", "recreate"}:
            engine.remove(project, step.service)
        if step.kind in {"remove", "recreate", "create"}:
            self.done.append(step)  # recorded first, because a failed create can leave something to remove
        if step.kind in {"recreate", "create"} and engine.containers:
            engine.containers.create_stopped(project, project.service(step.service))

    def _complete_step(self, step: Operation) -> None:
        """Do what `_prepare_step` has left of a step."""
        engine = self.monitor.engine
        project = self.monitor.project
        name = step.service
        if step.kind not in {"create", "recreate"}:
            change_state(engine, project, step)
        elif engine.containers:
            engine.start(project, name)
        else:
            engine.create(project, project.service(name))
        if step not in self.done:
            self.done.append(step)
        self.after_step(step)


def change_state(engine: Engine, project: ComposeProject, step: Operation) -> None:
    """Start, stop, pause or resume an existing service, if that is what a step does. Raises: VotesyncError."""
    match step.kind:
        case "start":
            engine.start(project, step.service)
        case "unpause":
            _unpause(engine, project, step.service)
        case "stop":
            engine.stop(project, step.service, 2.0)
        case "pause":
            engine.pause(project, step.service)


def _unpause(engine: Engine, project: ComposeProject, name: str) -> None:
    """Resume a service, unless another process has done so since the plan was made."""
    try:
        engine.unpause(project, name)
    except CommandFailed:
        if not any((service.service, service.state) == (name, "running") for service in engine.observe(project)):
            raise
        log_suppressed_error()
