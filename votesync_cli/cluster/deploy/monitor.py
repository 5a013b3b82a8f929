"""Watches a start, whoever creates the services: keeps its deadline, reports its steps, and waits for the cluster."""

import contextlib
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field

from votesync_cli.cluster.deploy.exits import check_services, explain_timeout
from votesync_cli.cluster.deploy.fault_hints import prepend_fault_hint
from votesync_cli.cluster.deploy.plan import Operation, order_start
from votesync_cli.cluster.deploy.readiness import ClusterProgress, UnmetCondition, unmet_conditions, unrepairable_nodes
from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, NodeStatus
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.engines.open_ports import PortPatience, describe_hidden_nodes, may_finish
from votesync_cli.cluster.engines.polling import poll_until
from votesync_cli.cluster.project.compose.assumed_roles import WRITING_CLIENT_HINT
from votesync_cli.cluster.project.dependencies import COMPLETED, HEALTHY
from votesync_cli.cluster.project.node_kinds import names_runtime
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.errors import CheckFailed, TimedOut
from votesync_cli.output.advice import format_command, format_retry, format_up_option
from votesync_cli.output.progress import Phase, ProgressStep, print_note, print_warning, report_activity, report_step

_SHORTEST_PAUSE = 0.1  # seconds between two polls
_LONGEST_PAUSE = 1.0


@dataclass(slots=True)
class StartMonitor:
    """Watches the services of a project while they are started, and changes none. `deadline` is on the monotonic clock.

    With `patience`, any progress moves the deadline to that many seconds later. `wait` is the option of `up`.
    """

    engine: Engine
    project: ComposeProject
    deadline: float
    patience: float | None = None
    wait: bool = True
    _progress: ClusterProgress = field(default_factory=ClusterProgress)
    _are_nodes_ready: bool = False
    _port_patience: PortPatience = field(default_factory=PortPatience)

    @contextlib.contextmanager
    def pause_deadline(self) -> Iterator[None]:
        """Return a context whose time does not count toward --timeout."""
        started = time.monotonic()
        try:
            yield
        finally:
            self.deadline += time.monotonic() - started

    def poll(self) -> Iterator[None]:
        """Return an iterator for a polling loop. It pauses between the iterations, and ends at the deadline."""
        return poll_until(lambda: self.deadline, _SHORTEST_PAUSE, _LONGEST_PAUSE)

    def query_nodes(self) -> Sequence[NodeStatus]:
        """Return the status of every node, and move the deadline if they have made progress."""
        nodes = query_node_statuses(self.engine, self.project, 5.0, are_starting=True)
        if self._progress.update(nodes):
            self.extend_deadline()
        return nodes

    def extend_deadline(self) -> None:
        """Note that the start has made progress."""
        if self.patience is not None:
            self.deadline = time.monotonic() + self.patience

    def announce(self, steps: Sequence[Operation]) -> None:
        """Report all services of a plan, so that a display has its rows from the start."""
        for step in steps:
            if step.kind == "nothing":
                self.report(step, step.state, "done")
            else:
                self.report(step, "waiting", "pending")

    def report(self, step: Operation, state: str, phase: Phase, line: str = "") -> None:
        """Report the state of the service of a step. Without a display, only `line` is printed."""
        ids = {service.name: service.id for service in self.project.services}
        service_id = ids.get(step.service, parse_node_service_name(step.service))
        report_step(ProgressStep(step.role, step.service, state, phase, id=service_id), line)

    def report_end(self, step: Operation) -> None:
        """Report that a step has been executed, which is progress."""
        self.extend_deadline()
        if step.kind == "remove":
            self.report(step, "removed", "done")
        else:  # a node is done only when it is ready
            self.report(step, "started", "busy" if step.role == "node" else "done")

    def check_deadline(self, step: Operation) -> None:
        """Raise TimedOut if it is too late to begin a step."""
        if time.monotonic() > self.deadline:
            raise TimedOut(f"Timed out before {step.activity} {step.service}.", _advise_more_time())

    def wait_until_ready(self, without: Collection[str] = ()) -> Sequence[NodeStatus]:
        """Wait until the cluster is ready `without` some nodes, and return the last status of the others.

        Raises: CommandFailed if a node exited, CheckFailed if a majority lost part of their journals, TimedOut.
        """
        is_built_in = self.project.node_kind.is_built_in
        progress = ""
        began = time.monotonic()
        for _ in self.poll():
            nodes = [node for node in self.query_nodes() if node.service not in without]
            finished = self._list_finished(nodes)
            unmet = unmet_conditions([node for node in nodes if node not in finished])
            # The sockets of a node show that it is alive. One that was waited for or asked may have ended meanwhile.
            are_seen_alive = all(node.ports and node.ports.sockets for node in nodes)
            if not (is_built_in or are_seen_alive) or any(node.state in EXITED_STATES for node in nodes):
                self.check_alive("node", without)
            _report_readiness(nodes, unmet)
            if not unmet or self._give_up_on_undeclared_ports(unmet, began):
                report_activity("")
                if finished:
                    print_note(f"{', '.join(node.service for node in finished)} finished with exit code 0.")
                self._warn_of_loopback(nodes)
                self._are_nodes_ready = True
                return nodes
            if is_built_in and (damaged := unrepairable_nodes(nodes)):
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
        self._warn_of_loopback(nodes)
        reason = unmet[0].reason_suffix if unmet[0].condition == "answer" else ""
        hint = prepend_fault_hint(self._advise_on_timeout(nodes, unmet[0]), nodes)
        error = TimedOut(f"The cluster is not ready: timed out waiting for {progress}{reason}.", hint)
        raise explain_timeout(self.engine, self.project, error)

    def _give_up_on_undeclared_ports(self, unmet: Sequence[UnmetCondition], began: float) -> bool:
        """Return whether only nodes without PORT are left, and have had their time. They need not listen for clients at all."""
        waits = {node.service: node.port_wait for condition in unmet for node in condition.nodes}
        now = time.monotonic()
        if not self._port_patience.update(waits, now):
            return False
        starts = [each.started_at for each in self.engine.observe(self.project) if each.service in waits and each.started_at]
        waited = now - began
        age = max(waited, time.time() - max(starts, default=time.time()))
        if self._port_patience.is_worth_waiting(waits, now, age) and time.monotonic() + _LONGEST_PAUSE < self.deadline:
            return False
        if expected := [name for name, wait in waits.items() if wait == "expected"]:
            hint = advise_on_missing_ports(self.project, expected)
            print_note(f"Nothing listens for clients in {', '.join(expected)}. {hint}")
        self.deadline += waited
        return True

    def _warn_of_loopback(self, nodes: Sequence[NodeStatus]) -> None:
        """Name the nodes of the user's that listen where other containers cannot reach them."""
        processes = self.engine.processes
        if self.project.node_kind.is_built_in or processes is None:
            return
        ports = {}
        for node in (each for each in nodes if each.state == "running"):
            ports[node.service] = node.ports or processes.read_open_ports(self.project, self.project.service(node.service))
        if warning := describe_hidden_nodes(ports):
            print_warning(warning)

    def schedule(
        self, names: Sequence[str], find_other_jobs: Callable[[set[str]], set[str]] | None = None
    ) -> Iterator[list[str]]:
        """Yield these services in groups, each as soon as its own dependencies allow. The caller starts each group.

        If that is left to Compose, `find_other_jobs` returns which of some jobs outside of the cluster still run. Compose keeps
        the order within a group, but waits for no service outside of it.

        Raises: CommandFailed if a service has failed, TimedOut.
        """
        order = order_start(self.project)
        pending = list(names)
        while pending:
            for _ in self.poll():
                jobs = order.find_awaited(pending, COMPLETED).difference(pending)
                running, unhealthy = self._find_unmet(jobs, order.find_awaited(pending, HEALTHY).difference(pending))
                if find_other_jobs is not None:
                    running |= find_other_jobs(jobs.intersection(self.project.other_services))
                if ready := order.list_startable(pending, running, unhealthy, keeps_order=find_other_jobs is not None):
                    break
                if running:  # a job may take any time, unless --timeout is given
                    self.extend_deadline()
                report_activity(f"Waiting for {', '.join(sorted(running or unhealthy))}, as `depends_on` says")
            else:
                raise _explain_unmet(sorted(running), sorted(unhealthy))
            yield ready
            pending = [name for name in pending if name not in ready]

    def _find_unmet(self, jobs: set[str], checked: set[str]) -> tuple[set[str], set[str]]:
        """Return which of the cluster's `jobs` still run, and which of its `checked` services are not healthy yet.

        Without `wait`, only clients that have to complete are waited for.
        """
        nodes = {node.name for node in self.project.nodes}
        if not self.wait:
            jobs = jobs - nodes
            checked = set()
        if not jobs and not checked:
            return set(), set()
        watched = jobs | checked | (nodes - self.project.checkers if self._are_nodes_ready else set())
        observed = [each for each in self.engine.observe(self.project) if each.service in watched]
        ended = [each for each in observed if each.exit_code or each.service in checked]
        check_services(self.engine, self.project, with_clients=False, observed=ended)
        check_services(self.engine, self.project, with_clients=True, observed=ended)
        running = {each.service for each in observed if each.state in {"running", "restarting"}}
        return jobs & running, checked & {each.service for each in observed if each.health not in {"", "healthy"}}

    def _advise_on_timeout(self, nodes: Sequence[NodeStatus], unmet: UnmetCondition) -> str:
        retry = format_retry("up --no-wait", has_started=True)
        hint = f"Allow more time with {format_up_option('--timeout')}, or run {retry} and see {format_command('status')}."
        if not self.project.node_kind.is_built_in:
            return f"{hint} {format_command('tail --no-follow')} then shows what the nodes print."
        silent = self.project.service(unmet.nodes[0].service)
        if unmet.condition == "answer" and silent.command and not names_runtime(silent.command):
            return (
                f"The other nodes or the journals here are votesync's, but {silent.name} has a `command` of your own."
                f" If that is a node of your own, start it with --node in another directory (docs/guides/your-node.md). {hint}"
            )
        if unmet.condition == "health":
            hint += f" If a directory was deleted or replaced under running nodes, run {format_command('restart all')}."
        return hint

    def _list_finished(self, nodes: Sequence[NodeStatus]) -> list[NodeStatus]:
        """Return the nodes that may have done their work, also if `restart: always` is about to start them again."""
        observed = self.engine.observe(self.project) if any(node.state == "restarting" for node in nodes) else ()
        repeating = {each.service for each in observed if each.state == "restarting" and each.exit_code == 0}
        ended = [node for node in nodes if node.state in EXITED_STATES or node.service in repeating]
        return [node for node in ended if may_finish(self.project, node.service)]

    def check_alive(self, role: str, without: Collection[str] = ()) -> None:
        """For the role "client", check that no client has failed. For "node", check that no other service has exited.

        Raises: CommandFailed, EnvironmentFault.
        """
        observed = [each for each in self.engine.observe(self.project) if each.service not in without]
        check_services(self.engine, self.project, with_clients=role == "client", observed=observed)


def _advise_more_time() -> str:
    return f"Allow more time with {format_up_option('--timeout')}."


def _explain_unmet(running: Sequence[str], unhealthy: Sequence[str]) -> TimedOut:
    if running:
        return TimedOut(f"Timed out waiting for {', '.join(running)} to finish.", _advise_more_time())
    return TimedOut(
        f"A service depends on {', '.join(unhealthy)}, whose health check has not passed.",
        f"Correct the `healthcheck`, or allow more time with {format_up_option('--timeout')}.",
    )


def _report_readiness(nodes: Sequence[NodeStatus], unmet: Sequence[UnmetCondition]) -> None:
    unready = {node.service for condition in unmet for node in condition.nodes}
    for node in nodes:
        role = node.report.role_name or ""
        if node.service in unready:
            report_step(ProgressStep("node", node.service, "started", "busy", role, node.node))
        else:
            report_step(ProgressStep("node", node.service, "ready", "done", role, node.node))


def advise_on_missing_ports(project: ComposeProject, names: Sequence[str]) -> str:
    """Return what to check if these nodes do not listen for clients."""
    if not project.has_assumed_roles:
        return "If a node has a port for them, set its PORT."
    if project.clients and len(names) == len(project.nodes):
        return "If the clients connect to them, check that the nodes get as far as opening that port."
    return WRITING_CLIENT_HINT
