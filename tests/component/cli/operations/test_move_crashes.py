"""A move to a swarm sets each journal aside. No kill and no power failure loses one, or leaves one that can vote twice."""

import shutil
from dataclasses import replace

import pytest

from tests.support.memory_engine import MemoryEngine, MemorySwarm
from tests.support.projects import generated
from tests.support.stopped_cluster import file_with, has_run
from tests.support.watched_disk import WatchedDisk, needs_proc, read_tree, replay_kills
from votesync_cli.operations.up.journal_move import move_journals

pytestmark = [pytest.mark.smoke, needs_proc]

LOG = file_with(3000)  # several segments
SETTINGS = {"cluster": "lab", "nodes": 2, "clients": 0, "copies": True}
NODES = "cluster_sync_1", "cluster_sync_2"
DATA = ".votesync/data"
UPLOADS = ".votesync/recovery/upload"


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    project = generated(tmp_path_factory.mktemp("original"), **SETTINGS)
    nodes = [replace(node, environment=node.environment | {"SEGMENT_BYTES": "65536"}) for node in project.nodes]
    has_run(replace(project, services=tuple(nodes)), LOG)
    return project.directory


@pytest.fixture
def lab(original, tmp_path):
    return generated(shutil.copytree(original, tmp_path / "lab"), **SETTINGS)


@pytest.fixture(scope="module")
def journals(original):
    """The files that the nodes need to vote, by a path such as `cluster_sync_1/state`."""
    return {name: data for name, data in read_tree(original / DATA).items() if not name.endswith(("/lock", "members"))}


def start_on_swarm(project):
    with move_journals(MemorySwarm(), project):
        pass


def start_here(project):
    with move_journals(MemoryEngine(), project):
        pass


def check_set_aside(project, journals):
    assert read_tree(project.directory / UPLOADS) == journals | {f"{node}/output.txt": LOG for node in NODES}
    assert list(project.directory.glob(f"{DATA}/*/state")) == []
    assert list(project.directory.rglob("*.new")) == []


def check_usable_here(project, journals):
    assert read_tree(project.directory / DATA).items() >= journals.items()
    assert not (project.directory / UPLOADS).exists()
    assert list(project.directory.rglob("*.new")) == []


def test_at_each_step_to_a_swarm_and_back_one_place_has_all_journals_synced(lab, journals):
    disk = WatchedDisk(lab.directory)

    def has_journals(place):
        files = {f"{place}/{name}": data for name, data in journals.items()}
        return all((lab.directory / path).exists() and disk.read_synced(path) == data for path, data in files.items())

    def check(call, path):
        assert has_journals(DATA) or has_journals(UPLOADS), f"before {call} {path}"

    with disk.watch(check):
        start_on_swarm(lab)
        check_set_aside(lab, journals)
        for node in NODES:
            assert disk.read_synced(f"{DATA}/{node}/state") is None, "a power failure would let the node vote here too"
        start_here(lab)
    check_usable_here(lab, journals)


def test_a_killed_move_is_finished_by_running_it_again(lab, journals):
    for _ in replay_kills(lab.directory, lambda: start_on_swarm(lab)):
        start_on_swarm(lab)
        check_set_aside(lab, journals)


def test_after_a_killed_move_the_cluster_can_stay_on_this_machine(lab, journals):
    for _ in replay_kills(lab.directory, lambda: start_on_swarm(lab)):
        start_here(lab)
        check_usable_here(lab, journals)


def test_a_killed_return_of_the_journals_is_finished_by_running_it_again(lab, journals):
    start_on_swarm(lab)
    for _ in replay_kills(lab.directory, lambda: start_here(lab)):
        start_here(lab)
        check_usable_here(lab, journals)
