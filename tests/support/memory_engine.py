"""An engine that keeps its services in memory and fails on request."""

import contextlib
from dataclasses import replace

from node_runtime.net.faults.rules import FaultController, LinkFaults
from votesync_cli.cluster.engines.base import Containers, Engine, LogLine, Processes, RemoteHosts, ServiceState
from votesync_cli.cluster.project.journal_place import SwarmFacts
from votesync_cli.errors import CommandFailed


class MemoryEngine(Engine, Processes):
    """Starts with the services in `running`. Its nodes take faults with the code of real ones, and follow `leader`.

    `calls` lists what changed something; `faults` maps such a call (`create client_1`) to what is to be raised. `asked` has the
    requests about faults that reached a node, and `status` further fields of every node's status.
    """

    name = "memory"

    def __init__(self, project=None, running=(), leader=0, **status):
        self.services = {}
        self.faults = {}
        self.links = {}
        self.panels = {}
        self.calls = []
        self.asked = []
        self.leader = leader
        self.status = status
        self.prepared = False
        self.after_create = None
        self.lines = 20
        self.processes = self
        for service in running:
            self.create(project, service)
        self.calls.clear()

    def _call(self, action, name, state=None, exit_code=None):
        self.calls.append(call := f"{action} {name}")
        if call in self.faults:
            raise self.faults[call]
        if state is not None:
            self.services[name] = replace(self.services[name], state=state, exit_code=exit_code)

    def prepare(self, project):
        self._call("prepare", project.name)
        self.prepared = True

    def create(self, project, service):
        name = service.name
        nodes = range(len(project.nodes))
        observed = ServiceState(name, service.role, service.id, "running", config_hash=service.config_hash)
        self.services[name] = self.after_create(service) if self.after_create else observed
        if service.role == "node":
            self.links[name] = LinkFaults(service.id, nodes)
            self.panels[name] = FaultController(self.links[name], nodes, allowed=True, on_change=lambda _: None)
        self._call("create", name)

    def start(self, project, name):
        self._call("start", name, "running")

    def stop(self, project, name, timeout=10.0):
        self._call("stop", name, "exited", 0)

    def kill(self, project, name):
        self._call("kill", name, "exited", 137)

    def pause(self, project, name):
        self._call("pause", name, "paused")

    def unpause(self, project, name):
        self._call("unpause", name, "running")

    def remove(self, project, name):
        self._call("remove", name)
        self.services.pop(name, None)

    def teardown(self, project):
        self._call("teardown", project.name)
        self.prepared = False
        return []

    def observe(self, project):
        return list(self.services.values())

    def logs(self, project, names, *, follow, since, **_):
        return (LogLine(name, f"line {number} of {name}") for name in names for number in range(self.lines))

    def last_lines(self, project, name, count):
        return [line.line for line in self.logs(project, [name], follow=False, since=None)][-count:]

    def raw_log(self, project, name):
        return (line.line.encode() + b"\n" for line in self.logs(project, [name], follow=False, since=None))

    def run_command(self, project, name, command, timeout=10.0):
        raise CommandFailed(f"{name} runs nothing.", "It is in memory only.")

    def run_lease_holder(self, project, program):
        raise CommandFailed(f"The {self.name} engine cannot delay a write.", "")

    def admin_request(self, project, name, request, timeout=5.0):
        running = {node.service: node.id for node in self.observe(project) if (node.role, node.state) == ("node", "running")}
        if name not in running:
            raise CommandFailed(f"{name} is not running.", "Start it.")
        if request["op"] == "lead":
            self.leader = request["node"]
            self._call("lead", self.leader)
            return {"ok": True}
        if request["op"] != "status":
            self.asked.append((name, request))
            return self.panels[name].handle(request, 0)
        leader = self.leader if self.leader in {None, *running.values()} else min(running.values())
        return {
            "role": "leader" if running[name] == leader else "follower",
            "term": 1,
            "leader": leader,
            "healthy": leader is not None,
            "peers": {
                str(node.id): {"connected": node.name in running, "lag": 0} for node in project.nodes if node.name != name
            },
            **self.panels[name].handle({"op": "faults"}, 0),
            **self.status,
        }

    def reached(self, project, node):
        """Return the nodes that receive this node's messages."""
        sender = self.links[project.nodes[node].name]
        others = [(other.id, self.links[other.name]) for other in project.nodes if other.id != node]
        return {other for other, links in others if sender.plan_delays(other, 0) and not links.drops_from(node, 0)}


class MemoryContainers(Containers):
    """The `containers` of a MemoryEngine. They need no images, and the programs of those in `ignoring_sigterm` do so."""

    def __init__(self, engine, ignoring_sigterm=()):
        self.engine = engine
        self.ignoring_sigterm = ignoring_sigterm

    def prepare_images(self, project, *, dry_run=False):
        return {}

    def prepare_next_cluster(self, project, *, is_saved):
        return contextlib.nullcontext()

    def create_stopped(self, project, service):
        self.engine.create(project, service)
        self.engine.services[service.name] = replace(self.engine.services[service.name], state="created")

    def remove_for_recreation(self, project, name):
        self.engine.remove(project, name)

    def can_skip_grace_period(self, project, name):
        return name in self.ignoring_sigterm

    def list_other_containers(self, project):
        return ()

    def list_sidecars(self, project, service):
        return ()


class MemorySwarm(MemoryEngine, RemoteHosts):
    """A swarm with these `services`. Its hosts have journals if `has_journals`, from before a recovery if `is_older`."""

    name = "swarm"

    def __init__(self, *, has_journals=False, services=(), is_older=False):
        super().__init__()
        self.hosts = self
        self.processes = None
        self.services = {each.service: each for each in services}
        self.has_journals = has_journals
        self.is_older = is_older

    def has_remote_journals(self, project):
        return self.has_journals

    def describe_placement(self, project):
        return {}

    def discard_remote_data(self, project, names=None):
        self._call("discard", project.name)
        return ()

    def fetch_files(self, project):
        self._call("fetch", project.name)
        return ()

    def read_remote_output(self, project, offset, wait):
        return b""

    def inspect_hosts(self, project):
        return SwarmFacts(
            has_journals=self.has_remote_journals(project), has_services=bool(self.services), is_older=self.is_older
        )
