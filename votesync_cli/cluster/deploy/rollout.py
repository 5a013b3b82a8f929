"""Executes the steps of a plan on an engine."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from votesync_cli.cluster.deploy.membership import transfer_leadership
from votesync_cli.cluster.deploy.monitor import Startup
from votesync_cli.cluster.deploy.plan import Operation, group_operations, split_into_waves
from votesync_cli.cluster.engines.parallel import change_in_parallel


@dataclass(slots=True)
class Rollout(Startup):
    """One run of `up` in which the engine executes votesync's plan. `done` lists the steps executed so far.

    `before_removal` is called with the name of each node that is about to be removed. `is_upgrade` is True if the nodes get
    another version, but no setting that would keep new nodes from talking to old ones. `after_step` is called with each step
    that has been executed, including those of a rollback.
    """

    done: list[Operation] = field(default_factory=list)
    before_removal: Callable[[str], None] = lambda _: None
    after_step: Callable[[Operation], None] = lambda _: None
    is_upgrade: bool = False

    def execute(self, steps: Sequence[Operation]) -> None:
        """Execute these steps in the order of `depends_on`. Consecutive ones of a role run in parallel, if the engine can.

        Raises: VotesyncError.
        """
        limit = self.engine.parallel_limit
        for group in (each for wave in split_into_waves(self.project, steps) for each in group_operations(wave)):
            self.wait_for_dependencies(group)
            if limit == 1:
                change_in_parallel(group, self.execute_step, limit, before=self._begin_step, after=self.report_end)
            else:  # All are created before the first one starts, so that no node runs long without its peers.
                change_in_parallel(group, self._prepare_step, limit, before=self._begin_step, after=self._note_progress)
                change_in_parallel(group, self._complete_step, limit, before=self.check_deadline, after=self.report_end)

    def _begin_step(self, step: Operation) -> None:
        self.check_deadline(step)
        self.report(step, step.activity, "busy", step.progress_line)
        if step.role == "node" and step.kind in {"remove", "recreate"}:
            transfer_leadership(self.engine, self.project, step.service)
            self.before_removal(step.service)

    def _note_progress(self, _: Operation) -> None:
        self._extend_deadline()

    def execute_step(self, step: Operation) -> None:
        self._prepare_step(step)
        self._complete_step(step)

    def _prepare_step(self, step: Operation) -> None:
        """Do the part of a step that starts nothing: remove the old service and, if the engine can, create the new one."""
        if step.kind == "remove":
            self.engine.remove(self.project, step.service)
        elif step.kind == "recreate":
            self.engine.remove_for_recreation(self.project, step.service)
        if step.kind in {"remove", "recreate", "create"}:
            self.done.append(step)  # recorded first, because a failed create can leave something to remove
        if step.kind in {"recreate", "create"} and self.engine.parallel_limit > 1:
            self.engine.create_stopped(self.project, self.project.service(step.service))

    def _complete_step(self, step: Operation) -> None:
        """Do what `_prepare_step` has left of a step."""
        engine = self.engine
        project = self.project
        name = step.service
        if step.kind not in {"create", "recreate"}:
            self.change_state(step)
        elif engine.parallel_limit == 1:
            engine.create(project, project.service(name))
        else:
            engine.start(project, name)
        if step not in self.done:
            self.done.append(step)
        self.after_step(step)

    def list_done(self) -> Sequence[Operation]:
        return self.done
