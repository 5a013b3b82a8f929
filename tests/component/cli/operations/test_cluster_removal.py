"""The steps with which `down` and `up --fresh` stop, record and remove a cluster."""

import os
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.memory_engine import MemoryContainers, MemoryEngine, MemorySwarm
from tests.support.sketches import (
    DATA,
    FILE,
    client_state,
    list_files,
    make_files,
    node_state,
    sketch_project,
)
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.project.dependencies import STARTED, DependencyGraph
from votesync_cli.cluster.project.node_kinds import EDITED, WITHOUT_PEERS
from votesync_cli.errors import CheckFailed, CommandFailed
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.remove import remove_cluster, remove_project
from votesync_cli.output.progress import redirect_steps

pytestmark = pytest.mark.smoke

FIRST = f"{DATA}/cluster_sync_1"


@pytest.fixture
def project(tmp_path):
    """A custom node and its client, with data and an open run."""
    project = sketch_project(tmp_path, 1, EDITED, clients=1)
    make_files(tmp_path, FILE, f"{FIRST}/term")
    recorder.ensure_open_run(project, "memory")
    return project


@pytest.fixture
def engine(project):
    return MemoryEngine(project, project.services)


def list_signals(engine):
    return [call for call in engine.calls if call.startswith(("stop", "kill"))]


@pytest.mark.parametrize(
    ("ignoring", "calls"),
    [
        pytest.param(set(), ["stop client_1", "stop cluster_sync_1"], id="both programs handle SIGTERM"),
        pytest.param({"cluster_sync_1"}, ["stop client_1", "kill cluster_sync_1"], id="the node ignores SIGTERM"),
        pytest.param({"client_1"}, ["kill client_1", "stop cluster_sync_1"], id="the client ignores SIGTERM"),
    ],
)
def test_clients_end_before_nodes_and_only_a_program_that_ignores_sigterm_is_killed(engine, project, ignoring, calls):
    """A client may need its node while it stops, and waiting for a program that ignores the signal gains nothing."""
    engine.containers = MemoryContainers(engine, ignoring_sigterm=ignoring)
    remove_cluster(engine, project)
    assert list_signals(engine) == calls


def test_a_service_that_cannot_be_killed_is_stopped(engine, project):
    engine.containers = MemoryContainers(engine, ignoring_sigterm={"client_1"})
    engine.faults["kill client_1"] = CommandFailed("client_1 is restarting.", "Try again.")
    remove_cluster(engine, project)
    assert list_signals(engine) == ["kill client_1", "stop client_1", "stop cluster_sync_1"]


def test_a_client_that_has_exited_is_removed_without_a_signal(engine, project):
    engine.services["client_1"] = client_state(0, "exited")
    assert remove_cluster(engine, project).services == ["client_1", "cluster_sync_1"]
    assert list_signals(engine) == ["stop cluster_sync_1"]
    assert engine.services == {}


@pytest.mark.parametrize(
    ("record", "state"),
    [
        pytest.param(True, "kept", id="the user wants the run"),
        pytest.param(False, "dropped", id="the user has turned recording off"),
    ],
)
def test_down_closes_the_open_run(engine, project, record, state):
    remove_cluster(engine, project, record=record)
    assert [run.state for run in store.project_runs(project)] == [state]


def test_down_without_nodes_records_no_run(project):
    assert remove_cluster(MemoryEngine(project, project.clients), project).run is None


def test_down_keeps_the_data_of_the_nodes(engine, project, tmp_path):
    engine.hosts = MemorySwarm()
    remove_cluster(engine, project)
    assert (tmp_path / FIRST / "term").exists()
    assert "discard lab" not in engine.hosts.calls


def test_down_with_volumes_deletes_the_data_here_and_on_other_hosts(engine, project, tmp_path):
    engine.hosts = MemorySwarm()
    remove_cluster(engine, project, volumes=True)
    assert not (tmp_path / FIRST).exists()
    assert "discard lab" in engine.hosts.calls


def test_down_with_volumes_deletes_nothing_without_a_compose_file(tmp_path):
    make_files(tmp_path, f"{FIRST}/term")
    remove_cluster(MemoryEngine(), sketch_project(tmp_path, 0), volumes=True)
    assert (tmp_path / FIRST / "term").exists()


def test_down_forgets_the_engine_and_the_spare_copy_of_the_file(engine, project, tmp_path):
    make_files(tmp_path, ".votesync/kept/spare-lab.txt", ".votesync/engine-lab=local")
    remove_cluster(engine, project)
    assert selection.recorded_engine(project) is None
    assert list_files(project.paths.kept) == set()


def test_down_records_the_run_after_the_nodes_have_stopped_and_before_they_are_removed(project):
    steps = []
    with redirect_steps(steps.append):
        remove_cluster(MemoryEngine(project, project.nodes), project)
    assert [step.state for step in steps] == ["waiting", "stopping", "stopped", "Recording the run", "", "removing", "removed"]


def test_down_separates_the_run_from_a_backup_that_was_made_with_hard_links(engine, project, tmp_path):
    for name in "run.json", "settings.json":
        os.link(store.current_run(project).path / name, tmp_path / name)
    remove_cluster(engine, project)
    assert (tmp_path / "settings.json").stat().st_nlink == 1


class ComposedContainers(MemoryContainers):
    def choose_compose(self, project, *, has_composed):
        return SimpleNamespace(stop=lambda names: self.engine.calls.append(f"stop {' '.join(names)} through Compose"))


@pytest.mark.parametrize(
    ("existing", "calls"),
    [
        pytest.param(
            {"cluster_sync_1": node_state(0, "exited")},
            ["stop db through Compose"],
            id="the node has crashed and its database still runs",
        ),
        pytest.param({}, [], id="the user has started only the database"),
    ],
)
def test_down_stops_a_dependency_only_together_with_a_cluster(tmp_path, existing, calls):
    graph = DependencyGraph({"cluster_sync_1": {"db": STARTED}})
    project = sketch_project(tmp_path, 1, WITHOUT_PEERS, dependencies=graph, other_services=("db",))
    engine = MemoryEngine()
    engine.containers = ComposedContainers(engine)
    engine.services.update(existing)
    remove_cluster(engine, project, record=False)
    assert list_signals(engine) == calls


def test_down_leaves_the_cluster_of_another_compose_file(tmp_path):
    project = replace(sketch_project(tmp_path), other_cluster_file=tmp_path / "other.yml")
    with pytest.raises(CheckFailed, match=r"The cluster of other\.yml exists"):
        remove_project(GlobalOptions(engine="local"), project, record=False)


def test_down_with_volumes_stops_nothing_if_the_data_is_another_project_s(tmp_path):
    make_files(tmp_path, "lab/compose.yml=[", f"lab/{FILE}", "copy/shared_data>lab/shared_data")
    project = sketch_project(tmp_path / "copy")
    engine = MemoryEngine(project, project.nodes)
    with pytest.raises(CheckFailed, match="belongs to the project"):
        remove_cluster(engine, project, volumes=True)
    assert engine.calls == []
