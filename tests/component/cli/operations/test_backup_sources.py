"""A backup of four nodes is read from at least three of the journals that the nodes really use."""

import pytest

from tests.support.backups import read_saved_file
from tests.support.four_nodes import delete_journals, keep_only_copies, make_four_nodes
from tests.support.memory_engine import MemoryEngine, MemorySwarm
from tests.support.sketches import (
    client_state,
    list_files,
    make_files,
    node_state,
)
from tests.support.stopped_cluster import OUTPUT, file_with
from votesync_cli.cluster.engines import selection
from votesync_cli.errors import CheckFailed, EnvironmentFault, UsageError
from votesync_cli.operations.backup.creation import create_backup

pytestmark = pytest.mark.smoke


@pytest.fixture
def lab(tmp_path):
    make_files(tmp_path / "lab", "compose.yml=services: {}", ".votesync/last-engine-lab=local")
    return make_four_nodes(tmp_path / "lab")


class Hosts(MemorySwarm):
    """A swarm whose volumes have the journals in `data`. The hosts of the services in `off` do not answer."""

    def __init__(self, data, off):
        super().__init__(has_journals=True, services=map(node_state, range(4)))
        self.data = data
        self.off = off

    def list_remote_files(self, project, name):
        if name in self.off:
            raise EnvironmentFault("Its host is off.", "")
        return {f"data/{file}": (self.data / name / file).stat().st_size for file in list_files(self.data / name)}

    def read_remote_file(self, project, name, path, offset, minimum):
        return (self.data / name / path.removeprefix("data/")).read_bytes()[offset:]


def move_to_volumes(project):
    """Move the journals out of the project, as a start on a swarm does, and return their new directory."""
    selection.record_engine(project, "swarm")
    return project.paths.data.rename(project.directory.with_name("volumes"))


def back_up(engine, project):
    return create_backup(engine, project, {}, project.directory.with_name("saved"))


def test_three_journals_are_enough(lab):
    delete_journals(lab, 0)
    assert back_up(MemoryEngine(), lab).messages == 3


@pytest.mark.parametrize(
    ("lost", "reason"),
    [
        pytest.param([0, 1], "no majority", id="two journals are lost"),
        pytest.param([0, 1, 2, 3], "has no journals", id="after down -v"),
    ],
)
def test_fewer_journals_give_no_archive(lab, tmp_path, lost, reason):
    """Only a majority of the four journals is sure to have every acknowledged message."""
    delete_journals(lab, *lost)
    with pytest.raises(CheckFailed, match=reason):
        back_up(MemoryEngine(), lab)
    assert not (tmp_path / "saved").exists()


def test_nodes_that_run_on_another_directory_may_have_later_messages(lab):
    engine = MemoryEngine()
    engine.services["cluster_sync_1"] = node_state(0, is_misplaced=True)
    with pytest.raises(CheckFailed, match="other files"):
        back_up(engine, lab)


@pytest.mark.parametrize(
    "service",
    [
        pytest.param(node_state(0, "exited", is_misplaced=True), id="a node that has stopped"),
        pytest.param(client_state(0, is_misplaced=True), id="a running client"),
    ],
)
def test_a_service_on_another_directory_is_no_obstacle_if_it_writes_no_journal(lab, service):
    engine = MemoryEngine()
    engine.services[service.service] = service
    assert back_up(engine, lab).messages == 3


def test_three_hosts_of_a_swarm_are_enough(lab):
    assert back_up(Hosts(move_to_volumes(lab), off=["cluster_sync_4"]), lab).messages == 3


def test_a_longer_file_on_this_machine_does_not_count_for_a_swarm(lab):
    lab.output.write_bytes(file_with(4))
    assert back_up(Hosts(move_to_volumes(lab), off=[]), lab).messages == 3


def test_two_hosts_are_too_few_and_the_error_says_why_the_others_are_missing(lab):
    with pytest.raises(CheckFailed, match="Its host is off"):
        back_up(Hosts(move_to_volumes(lab), off=["cluster_sync_3", "cluster_sync_4"]), lab)


class BusyHosts(Hosts):
    """Hosts on which a file of each journal is gone when it is read, the first `failures` times, as during a compaction."""

    def __init__(self, data, failures):
        super().__init__(data, off=[])
        self.failures_left = dict.fromkeys(self.services, failures)

    def read_remote_file(self, project, name, path, offset, minimum):
        if path.startswith("data/journal/") and self.failures_left[name]:
            self.failures_left[name] -= 1
            raise EnvironmentFault("The node has just deleted the file.", "")
        return super().read_remote_file(project, name, path, offset, minimum)


def test_journals_that_change_during_two_attempts_are_saved_by_the_third(lab, tmp_path):
    back_up(BusyHosts(move_to_volumes(lab), failures=2), lab)
    assert read_saved_file(tmp_path / "saved") == OUTPUT


def test_journals_that_change_during_three_attempts_give_no_archive(lab, tmp_path):
    with pytest.raises(CheckFailed, match="no majority"):
        back_up(BusyHosts(move_to_volumes(lab), failures=3), lab)
    assert not (tmp_path / "saved").exists()


@pytest.mark.parametrize(
    ("engine", "reason"),
    [
        pytest.param(MemorySwarm(has_journals=True), "only be read through their services", id="backup after down"),
        pytest.param(MemoryEngine(), "journals on this machine may lack messages", id="backup --engine local"),
    ],
)
def test_the_copies_of_a_swarms_journals_are_never_saved(lab, engine, reason):
    keep_only_copies(lab)
    with pytest.raises(CheckFailed, match=reason):
        back_up(engine, lab)


def test_an_existing_archive_is_not_overwritten(lab, tmp_path):
    (tmp_path / "saved").write_text("yesterday")
    with pytest.raises(UsageError, match="already exists"):
        back_up(MemoryEngine(), lab)
