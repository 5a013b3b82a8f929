"""Executes the steps of a plan, waits until the cluster is ready, and rolls back after a failure."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial

from node_runtime.errors import RECOVER_HINT
from votesync_cli.advice import add_project_flags, format_command
from votesync_cli.cluster.deploy.exits import check_services, explain_timeout, save_output
from votesync_cli.cluster.deploy.fault_hints import prepend_fault_hint
from votesync_cli.cluster.deploy.membership import transfer_leadership
from votesync_cli.cluster.deploy.plan import Operation, group_operations, plan_rollback
from votesync_cli.cluster.deploy.readiness import ClusterProgress, UnmetCondition, unmet_conditions, unrepairable_nodes
from votesync_cli.cluster.engines.base import EXITED_STATES, Delegate, Engine, NodeStatus
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.engines.polling import poll_until
from votesync_cli.cluster.project.node_kinds import names_runtime
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.errors import CheckFailed, CommandFailed, TimedOut, VotesyncError
from votesync_cli.progress import Phase, Step, print_progress, report_activity, report_step
from votesync_cli.result import plural

_SHORTEST_PAUSE = 0.1  # seconds between two polls
_LONGEST_PAUSE = 1.0


@dataclass(slots=True)
class Rollout:
    """One run of `up` on an engine. `done` lists the steps executed so far; `deadline` is on the monotonic clock.

    `before_removal` is called with the name of each node that is about to be removed. `is_upgrade` is True if the nodes get
    another version, but no setting that would keep new nodes from talking to old ones. `after_undo` is called if a rollback
    leaves the services as they were before. With `patience`, any progress moves the deadline to that many seconds later.
    `after_step` is called with each step that has been executed, including those of a rollback.
    """

    engine: Engine
    project: ComposeProject
    deadline: float
    done: list[Operation] = field(default_factory=list)
    before_removal: Callable[[str], None] = lambda _: None
    after_step: Callable[[Operation], None] = lambda _: None
    after_undo: Callable[[], None] = lambda: None
    is_upgrade: bool = False
    patience: float | None = None
    _progress: ClusterProgress = field(default_factory=ClusterProgress)
    _is_prepared: bool = False

    def prepare(self) -> None:
        """Let the engine create what all services need, unless it has done so for this run. Raises: VotesyncError."""
        if not self._is_prepared:
            self.engine.prepare(self.project)
            self._is_prepared = True

    def poll(self) -> Iterator[None]:
        """Return an iterator for a polling loop. It pauses between the iterations, and ends at the deadline."""
        return poll_until(lambda: self.deadline, _SHORTEST_PAUSE, _LONGEST_PAUSE)

    def query_nodes(self) -> Sequence[NodeStatus]:
        """Return the status of every node, and move the deadline if they have made progress."""
        nodes = query_node_statuses(self.engine, self.project, 5.0, are_starting=True)
        if self._progress.update(nodes):
            self._extend_deadline()
        return nodes

    def _extend_deadline(self) -> None:
        if self.patience is not None:
            self.deadline = time.monotonic() + self.patience

    def announce(self, steps: Sequence[Operation]) -> None:
        """Report all services of a plan, so that a display has its rows from the start."""
        for step in steps:
            if step.kind == "nothing":
                self._report(step, step.reason.removeprefix("already "), "done")
            else:
                self._report(step, "waiting", "pending")

    def _report(self, step: Operation, state: str, phase: Phase, line: str = "") -> None:
        ids = {service.name: service.id for service in self.project.services}
        service_id = ids.get(step.service, parse_node_service_name(step.service))
        report_step(Step(step.role, step.service, state, phase, id=service_id), line)

    def execute(self, steps: Sequence[Operation]) -> None:
        """Execute these steps. Consecutive steps for services of one role run in parallel, if the engine allows that.

        Raises: VotesyncError.
        """
        limit = self.engine.parallel_limit
        delegate = self.engine.find_delegate(self.project)
        for group in group_operations(steps):
            own = [step for step in group if delegate is None or step.kind not in {"create", "recreate"}]
            if limit == 1:
                change_in_parallel(own, self._execute_step, limit, before=self._begin_step, after=self._end_step)
            else:  # All are created before the first one starts, so that no node runs long without its peers.
                change_in_parallel(own, self._prepare_step, limit, before=self._begin_step, after=self._note_progress)
                change_in_parallel(own, self._complete_step, limit, before=self._check_deadline, after=self._end_step)
            if delegate is not None and own != group:
                self._delegate_steps(delegate, [step for step in group if step not in own])

    def _delegate_steps(self, delegate: Delegate, steps: Sequence[Operation]) -> None:
        for step in steps:
            self._begin_step(step)
        self.done += steps  # recorded first, because a failure can leave something to undo
        delegate.create([step.service for step in steps])
        for step in steps:
            self._end_step(step)

    def _check_deadline(self, step: Operation) -> None:
        if time.monotonic() > self.deadline:
            raise TimedOut(f"Timed out before {step.activity} {step.service}.", "Allow more time with --timeout.")

    def _begin_step(self, step: Operation) -> None:
        self._check_deadline(step)
        self._report(step, step.activity, "busy", step.progress_line)
        if step.role == "node" and step.kind in {"remove", "recreate"}:
            transfer_leadership(self.engine, self.project, step.service)
            self.before_removal(step.service)

    def _note_progress(self, _: Operation) -> None:
        self._extend_deadline()

    def _end_step(self, step: Operation) -> None:
        self._extend_deadline()
        if step.kind == "remove":
            self._report(step, "removed", "done")
        else:  # a node is done only when it is ready
            self._report(step, "started", "busy" if step.role == "node" else "done")

    def _execute_step(self, step: Operation) -> None:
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
        match step.kind:
            case "create" | "recreate" if engine.parallel_limit == 1:
                engine.create(project, project.service(name))
            case "create" | "recreate" | "start":
                engine.start(project, name)
            case "unpause":
                self._unpause(name)
            case "stop":
                engine.stop(project, name, 2.0)
            case "pause":
                engine.pause(project, name)
        if step not in self.done:
            self.done.append(step)
        self.after_step(step)

    def _unpause(self, name: str) -> None:
        """Resume a service, unless another process has done so since the plan was made.

        Raises: VotesyncError.
        """
        try:
            self.engine.unpause(self.project, name)
        except CommandFailed:
            if not any((service.service, service.state) == (name, "running") for service in self.engine.observe(self.project)):
                raise

    def wait_until_ready(self) -> Sequence[NodeStatus]:
        """Wait until the cluster is ready, and return the last status of its nodes.

        Raises: CommandFailed if a node exited, CheckFailed if a majority lost part of their journals, TimedOut.
        """
        keeps_journals = self.project.node_kind.keeps_journals
        progress = ""
        for _ in self.poll():
            nodes = self.query_nodes()
            unmet = unmet_conditions(nodes)
            if not keeps_journals or any(node.state in EXITED_STATES for node in nodes):
                self.check_alive("node")
            _report_readiness(nodes, unmet)
            if not unmet:
                report_activity("")
                return nodes
            if keeps_journals and (damaged := unrepairable_nodes(nodes)):
                raise CheckFailed(
                    f"The journals of {', '.join(damaged)} are incomplete, which takes a majority of others to repair."
                    " Perhaps they were copied while the nodes were writing (a backup, `git stash`).",
                    "Restore a copy that was made while all nodes were paused or stopped (docs/guides/backup.md), continue with"
                    f" what is left ({format_command('recover')}), or start over ({format_command('up --fresh')})."
                    " Neither deletes anything.",
                )
            if progress != str(unmet[0]):
                progress = str(unmet[0])
                report_activity(f"Waiting for {progress}", f"Waiting for {progress} …")
        reason = unmet[0].reason_suffix if unmet[0].condition == "answer" else ""
        hint = prepend_fault_hint(self._advise_on_timeout(nodes, unmet[0]), nodes)
        error = TimedOut(f"The cluster is not ready: timed out waiting for {progress}{reason}.", hint)
        raise explain_timeout(self.engine, self.project, error)

    def wait_for_dependencies(self, clients: Sequence[str]) -> None:
        """Wait for the health checks that the user's own clients among these name in `depends_on`.

        Raises: CommandFailed if a node exited, TimedOut.
        """
        conditions = [each.depends_on for each in map(self.project.service, clients) if not each.runs_votesync]
        awaited = {name for each in conditions for name, condition in each.items() if condition == "service_healthy"}
        if not awaited:
            return
        pending = sorted(awaited)
        for _ in self.poll():
            observed = self.engine.observe(self.project)
            check_services(self.engine, self.project, with_clients=False, observed=observed)
            pending = [each.service for each in observed if each.service in awaited and each.health not in {"", "healthy"}]
            if not pending:
                return
            report_activity("Waiting for the health checks of the nodes")
        raise TimedOut(
            f"A client depends on {', '.join(pending)}, whose health check has not passed.",
            "Correct the `healthcheck`, or allow more time with --timeout.",
        )

    def _advise_on_timeout(self, nodes: Sequence[NodeStatus], unmet: UnmetCondition) -> str:
        hint = f"Allow more time with --timeout, or run {format_command('up --no-wait')} and see {format_command('status')}."
        if not self.project.node_kind.keeps_journals:
            return f"{hint} {format_command('tail --no-follow')} then shows what the nodes print."
        silent = self.project.service(unmet.nodes[0].service)
        if unmet.condition == "answer" and silent.command and not names_runtime(silent.command):
            return (
                f"The other nodes or the journals here are votesync's, but {silent.name} has a `command` of your own."
                f" If that is a node of your own, start it with --node in another directory (docs/guides/your-node.md). {hint}"
            )
        if unmet.condition == "health":
            hint += f" If a directory was deleted or replaced under running nodes, run {format_command('restart all')}."
        if all(node.get("leader") is None for node in nodes):
            hint += f" {add_project_flags(RECOVER_HINT)}"
        return hint

    def check_alive(self, role: str) -> None:
        """For the role "client", check that no client has failed. For "node", check that no other service has exited.

        Raises: CommandFailed, EnvironmentFault.
        """
        check_services(self.engine, self.project, with_clients=role == "client")

    def roll_back(self, *, is_new_project: bool) -> None:
        """Undo this run in reverse order. With `is_new_project`, nothing existed before, so the network is removed too."""
        steps = plan_rollback(self.done, keeps_recreated=self.project.node_kind.is_hand_written)
        restores_services = all(step.kind not in {"recreate", "remove"} for step in self.done)
        if steps:
            save_output(self.engine, self.project, [step.service for step in steps if step.kind == "remove"])
            print_progress(f"Rolling back {plural(len(steps), 'service')} (--no-rollback keeps them)")
        for group in group_operations(steps):
            change_in_parallel([partial(self._execute_step, step) for step in group], _try_undo, self.engine.parallel_limit)
        if restores_services:
            _try_undo(self.after_undo)
        if is_new_project:
            _try_undo(partial(self.engine.teardown, self.project))
        self.done = []


def _try_undo(action: Callable[[], object]) -> None:
    """Run one action of a rollback. A failure is only printed, so that the remaining actions still run."""
    try:
        action()
    except VotesyncError as error:
        print_progress(f"Rollback: {error.message} {error.hint}")


def _report_readiness(nodes: Sequence[NodeStatus], unmet: Sequence[UnmetCondition]) -> None:
    unready = {node.service for condition in unmet for node in condition.nodes}
    for node in nodes:
        role = str(node.get("role", ""))
        if node.service in unready:
            report_step(Step("node", node.service, "started", "busy", role, node.node))
        else:
            report_step(Step("node", node.service, "ready", "done", role, node.node))
