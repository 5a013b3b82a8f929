"""The order of `up` on generated graphs of dependencies, with both back ends.

The oracle is Compose's rule, read from the file itself: a service starts once its conditions are met, and no later. The one
exception is that the rest may wait until the nodes have started. A job ends, or a health check passes, only while `up` waits.
"""

import json
import math
import random
from dataclasses import replace

import pytest

from tests.support.memory_engine import MemoryEngine
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation, plan
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.errors import CommandFailed
from votesync_cli.operations.up.compose_backend import ComposeBackend
from votesync_cli.operations.up.planned_backend import PlannedBackend

STARTED, HEALTHY, COMPLETED = "service_started", "service_healthy", "service_completed_successfully"
WRITER = {"image": "app", "volumes": ["./shared_data:/shared"]}
CLIENT = {"image": "app", "x-votesync": {"role": "client"}}


def generate_services(chance, *, with_others):
    """Return jobs, three nodes, senders and checkers. Each may depend on those before it."""
    others = [{"image": "tool"}, {"build": "."}] if with_others else []
    services = {}

    def add(name, kinds, required=(), **conditions):
        earlier = [other for other in services if other[:-1] in conditions and (chance.random() < 0.5 or other in required)]
        depends_on = {other: {"condition": chance.choice(conditions[other[:-1]])} for other in earlier}
        services[name] = {**chance.choice(kinds), "depends_on": depends_on}

    for number in range(chance.randint(0, 2)):
        add(f"init{number}", [WRITER, CLIENT, *others], init=[COMPLETED])
    jobs = list(services)
    for number in range(3):
        add(f"node{number}", [WRITER], jobs, init=[COMPLETED], node=[STARTED])
    for number in range(chance.randint(1, 3)):
        add(f"send{number}", [CLIENT, *others], ["node0"], init=[COMPLETED], node=[STARTED, HEALTHY], send=[STARTED, COMPLETED])
    add("check0", [WRITER, CLIENT], chance.choice([["send0"], []]), send=[COMPLETED])
    if not services["check0"]["depends_on"] or chance.random() < 0.5:
        services["check0"]["depends_on"] |= {f"node{number}": {"condition": COMPLETED} for number in range(3)}
    return services


class World(MemoryEngine):
    """An engine that checks the rule at each start and at each wait."""

    def __init__(self, project, file, chance):
        super().__init__()
        self.chance = chance
        self.needs = {name: {(other, how["condition"]) for other, how in file[name]["depends_on"].items()} for name in file}
        self.expected = {service.name for service in project.services}
        for name in reversed(file):
            if name in self.expected:
                self.expected.update(file[name]["depends_on"])
        self.met = set()

    def create(self, project, service):
        self.run(service.name)

    def run(self, name):
        assert self.needs[name] <= self.met, f"{name} starts too early"
        assert (name, STARTED) not in self.met, f"{name} starts twice"
        self.met.add((name, STARTED))

    def list_unstarted(self):
        return [name for name in self.expected if (name, STARTED) not in self.met]

    def let_time_pass(self):
        due = [name for name in self.list_unstarted() if name.startswith(("init", "node"))] or self.list_unstarted()
        assert not [name for name in due if self.needs[name] <= self.met], "these wait for the dependencies of others"
        events = sorted({need for name in due for need in self.needs[name] if (need[0], STARTED) in self.met} - self.met)
        # The nodes end after the senders have started.
        has_senders = any(name.startswith("send") for name in due)
        self.met.add(
            self.chance.choice([each for each in events if not has_senders or each[1] == HEALTHY or "node" not in each[0]])
        )

    def observe(self, project):
        states = []
        for service in project.services:
            health = "healthy" if (service.name, HEALTHY) in self.met else "starting"
            state = ServiceState(service.name, service.role, service.id, "running", health=health)
            if (service.name, STARTED) in self.met:
                states.append(replace(state, state="exited", exit_code=0) if (service.name, COMPLETED) in self.met else state)
        return states


class Compose:
    """`compose up --no-deps`, which follows only the dependencies between the services that are named."""

    def __init__(self, world):
        self.world = world

    def up(self, names, *_):
        world = self.world
        while waiting := [name for name in names if (name, STARTED) not in world.met]:
            free = [name for name in waiting if all(other not in names for other, _ in world.needs[name] - world.met)]
            for name in free:
                world.run(name)
            if not free:
                world.let_time_pass()

    def list_running_services(self):
        return [name for name, _ in self.world.met if (name, COMPLETED) not in self.world.met]

    def create(self, names):
        pass

    def map_exits(self, names):
        return dict.fromkeys(names, (0, ""))

    def find_finished_jobs(self, nodes):
        return set()

    def is_required(self, name):
        return True


class Monitor(StartMonitor):
    def poll(self):
        while True:
            yield
            self.engine.let_time_pass()


@pytest.mark.parametrize("is_composed", [False, True], ids=["own plan", "Compose"])
def test_each_service_waits_for_its_own_dependencies_and_for_no_others(tmp_path, is_composed):
    for seed in range(150):
        chance = random.Random(seed)
        file = generate_services(chance, with_others=is_composed)
        sources = replace(find_sources(tmp_path / "compose.yml", {}), is_composed=is_composed)
        project = load(sources, text=json.dumps({"services": file}))
        world = World(project, file, chance)
        monitor = Monitor(world, project, math.inf)
        backend = ComposeBackend(monitor, [], project, Compose(world)) if is_composed else PlannedBackend(monitor, [], project)
        backend.steps = plan(project, [])
        backend.start_nodes()
        backend.start_clients()
        assert not world.list_unstarted(), seed
        group = {client.name for client in project.repeatable_clients}
        assert group == {client.name for client in project.clients if not client.name.startswith("init")}, seed


def create_backend(directory, services, tool=Compose):
    file = {name: {"depends_on": {}} | service for name, service in services.items()}
    sources = replace(find_sources(directory / "compose.yml", {}), is_composed=True)
    project = load(sources, text=json.dumps({"services": file}))
    world = World(project, file, random.Random(0))
    backend = ComposeBackend(Monitor(world, project, math.inf), [], project, tool(world))
    backend.steps = plan(project, [])
    return backend


def await_all(*names):
    return WRITER | {"depends_on": {name: {"condition": COMPLETED} for name in names}}


def test_a_finished_client_is_named_before_up_waits_for_the_end_of_the_nodes(tmp_path, capsys):
    backend = create_backend(tmp_path, {"node0": WRITER, "node1": WRITER, "send": CLIENT, "check": await_all("node0", "node1")})
    backend.steps = [*backend.steps[:3], Operation("nothing", "send", "client", state="finished")]
    backend.engine.run("send")
    backend.start_nodes()
    backend.start_clients()
    assert "`votesync start send`" in capsys.readouterr().err


def test_an_optional_job_is_not_blamed_for_a_failed_start(tmp_path):
    class FailingCompose(Compose):
        code = 0

        def up(self, *_):
            self.code = 1
            raise CommandFailed("A dependency has failed.", "")

        def map_exits(self, names):
            return dict.fromkeys(sorted(names), (self.code, ""))

        def is_required(self, name):
            return name == "init"

        def read_lines(self, *_):
            return []

    node = await_all("extra", "init")
    backend = create_backend(tmp_path, {"extra": WRITER, "init": WRITER, "node0": node, "node1": node}, FailingCompose)
    with pytest.raises(CommandFailed, match="init exited"):
        backend.start_nodes()


def test_a_client_that_a_node_only_links_to_starts_after_the_nodes(tmp_path):
    backend = create_backend(tmp_path, {"send": CLIENT, "node0": WRITER | {"links": ["send"]}, "node1": WRITER})
    assert [step.service for step in backend.list_client_steps()] == ["send"]
