"""`up` on an engine that changes several services at a time, and its deadline."""

import os
import signal
import threading

import pytest

from node_runtime.load.common_start import take_group_size
from node_runtime.protocol.config import LoadConfig
from tests.support.memory_engine import MemoryContainers, MemoryEngine
from tests.support.projects import generated
from tests.support.rollouts import make_rollout, up
from tests.support.waiting import LIMIT
from votesync_cli.cluster.deploy.plan import plan
from votesync_cli.cluster.engines.docker.preflight import describe_arp_shortage
from votesync_cli.errors import EnvironmentFault, Interrupted
from votesync_cli.operations.restart import prepare_start


class ParallelEngine(MemoryEngine):
    parallel_limit = 3

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.containers = MemoryContainers(self)

    def before_create(self, service):
        """Tests replace this."""

    def create(self, project, service):
        self.before_create(service)
        super().create(project, service)


@pytest.fixture
def project(tmp_path):
    return generated(tmp_path, nodes=6)


def test_nodes_are_created_at_the_same_time_and_all_before_the_first_starts(project):
    engine = ParallelEngine()
    together = threading.Barrier(3, timeout=LIMIT)
    engine.before_create = lambda _: together.wait()
    up(engine, project)
    phases = ("create cluster_sync", "start cluster_sync", "create client", "start client")
    assert [call.rpartition("_")[0] for call in engine.calls[1:]] == [phase for phase in phases for _ in range(6)]


@pytest.mark.parametrize("action", ["create", "start"])
@pytest.mark.parametrize("name", ["cluster_sync_1", "cluster_sync_6", "client_1", "client_4"])
def test_a_failure_at_any_step_leaves_nothing(project, action, name):
    engine = ParallelEngine()
    engine.faults[f"{action} {name}"] = EnvironmentFault("The disk is full.", "Make room.")
    with pytest.raises(EnvironmentFault, match="disk is full"):
        up(engine, project)
    assert engine.services == {}


def test_services_that_are_being_created_at_ctrl_c_are_rolled_back_and_no_others_are_created(project):
    engine = ParallelEngine()
    interrupted = threading.Event()
    together = threading.Barrier(3, lambda: os.kill(os.getpid(), signal.SIGINT), LIMIT)
    engine.before_create = lambda _: (together.wait(), interrupted.wait(LIMIT))

    def interrupt(*_):
        interrupted.set()
        raise KeyboardInterrupt

    previous = signal.signal(signal.SIGINT, interrupt)
    try:
        with pytest.raises(Interrupted, match="rolled back"):
            up(engine, project)
    finally:
        signal.signal(signal.SIGINT, previous)
    assert [call.split()[0] for call in engine.calls] == ["prepare", *["create"] * 3, *["remove"] * 3, "teardown"]
    assert engine.services == {}


@pytest.mark.parametrize("patience", [None, 10 * LIMIT])
def test_only_progress_moves_the_deadline_and_never_an_explicit_one(project, patience):
    rollout = make_rollout(ParallelEngine(), project, patience=patience)
    monitor = rollout.monitor
    first_deadline = monitor.deadline
    for make_progress in (lambda: rollout.execute(plan(project, ())), monitor.query_nodes):
        make_progress()
        assert (monitor.deadline > first_deadline) == (patience is not None)
        monitor.deadline = first_deadline
    monitor.query_nodes()
    assert monitor.deadline == first_deadline


@pytest.mark.parametrize("names", [["client_1"], ["client_1", "client_3"]])
def test_a_client_expects_only_those_that_are_started_with_it(project, names):
    engine = MemoryEngine(project, project.services)
    config = LoadConfig.from_env({**project.clients[0].environment, "SHARED_DIR": str(project.shared_dir)})
    config.history.parent.mkdir(parents=True, exist_ok=True)
    prepare_start(engine, project, names, engine.observe(project))
    assert take_group_size(config) == len(names)
    assert take_group_size(config) == 6, "Compose may start it the next time"


@pytest.mark.parametrize(("nodes", "warns"), [(31, False), (32, True)])
def test_a_cluster_that_exceeds_the_default_arp_table_gets_a_warning(tmp_path, nodes, warns):
    (tmp_path / "limit").write_text("1024\n")
    assert ("gc_thresh3" in describe_arp_shortage(generated(tmp_path, nodes=nodes), tmp_path / "limit")) == warns
