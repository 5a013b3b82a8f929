"""A copy of a local project whose original was moved afterwards, so that no path tells that it is a copy."""

import shutil
import sys
from contextlib import closing
from dataclasses import replace

import pytest

from node_runtime.client import places
from node_runtime.net.peers.local_addresses import LocalAddresses
from tests.support.local_projects import WAITER, file_of, log_of, node, project, remove_all, seen, service, start_all
from tests.support.ports import RESERVED
from tests.support.waiting import until
from votesync_cli.cluster.engines.local.state import load_state
from votesync_cli.cluster.project.services import Port
from votesync_cli.errors import EnvironmentFault
from votesync_cli.operations.client_access import list_access_addresses


def project_in(directory, cluster="toy", ports=()):
    nodes = node(directory, 0, CLUSTER=cluster, ports=ports), node(directory, 1, CLUSTER=cluster)
    return project(directory, *nodes, service("client_1", WAITER, directory))


def list_ports(made):
    return {port for ports in load_state(file_of(made).parent).ports.values() for port in ports.values()}


def stop_all(engine, made):
    for each in made.services:
        engine.kill(made, each.name)


def recreate(engine, made, services):
    engine.prepare(made)
    for each in services:
        engine.remove(made, each.name)
        engine.create(made, each)
    engine.close()


@pytest.fixture
def original(local, tmp_path):
    """A project that was stopped in `lab`, copied to `copy`, and then moved and started."""
    first, moved = project_in(tmp_path / "lab"), project_in(tmp_path / "moved")
    start_all(local, first)
    stop_all(local, first)
    shutil.copytree(first.directory, tmp_path / "copy")
    first.directory.rename(moved.directory)
    recreate(local, moved, moved.services)
    yield moved
    remove_all(local, moved)


def test_invariant_123_the_moved_project_keeps_its_ports_and_the_copy_gets_others(local, original, tmp_path):
    copy = project_in(tmp_path / "copy")
    assert list_ports(copy) == list_ports(original)
    recreate(local, copy, copy.nodes[:1])
    assert len(list_ports(copy) - list_ports(original)) == 4
    with closing(LocalAddresses(str(file_of(copy).parent))) as addresses:
        assert addresses.find_address(0).port in list_ports(copy)
        assert addresses.find_address(1) is None, "its record still has the original's port"
    remove_all(local, copy)


def test_invariant_123_a_copy_in_the_old_place_starts_no_service_with_the_ports_of_the_original(local, original, tmp_path):
    copy = project_in((tmp_path / "copy").rename(tmp_path / "lab"))
    with pytest.raises(EnvironmentFault, match="now in use by another program"):
        local.start(copy, "cluster_sync_1")
    with pytest.raises(EnvironmentFault, match=f"a node in {original.directory}"):
        local.start(copy, "client_1")


@pytest.mark.parametrize("place", ["copy", "lab"])
def test_invariant_123_a_program_in_the_copy_gets_no_address_of_the_original(local, original, tmp_path, place):
    copy = project_in((tmp_path / "copy").rename(tmp_path / place), ports=(Port(RESERVED[0], RESERVED[0]),))
    assert list(list_access_addresses(copy, local.observe(copy), None, is_open=False)) == []
    with pytest.raises(places.NoClusterError):
        places.locate(copy.directory)
    assert len(places.locate(original.directory).access.nodes) == 2


def test_the_commands_of_a_copy_leave_an_original_alone_that_was_moved_while_it_ran(local, tmp_path):
    first, moved, copy = [project_in(tmp_path / name) for name in ("lab", "moved", "copy")]
    start_all(local, first)
    until(lambda: log_of(first, "cluster_sync_1"), "the node runs")
    shutil.copytree(first.directory, copy.directory)
    first.directory.rename(moved.directory)
    assert local.observe(copy) == []
    remove_all(local, copy)
    assert [each.state for each in local.observe(moved)] == ["running"] * 3
    remove_all(local, moved)


def test_a_node_starts_although_a_cluster_of_another_name_has_taken_the_port_of_its_peer(local, tmp_path):
    published = (Port(RESERVED[0], RESERVED[0]),)
    one, other = [project_in(tmp_path / name, name, published) for name in ("one", "other")]
    start_all(local, one)
    stop_all(local, one)
    start_all(local, other)
    local.start(one, "cluster_sync_2")
    assert seen(local, one, "cluster_sync_2").state == "running"
    for made in one, other:
        remove_all(local, made)


def test_a_node_that_leaves_can_be_found_until_it_is_removed(local, original):
    smaller = replace(original, services=original.nodes[:1])
    local.prepare(smaller)
    with closing(LocalAddresses(str(file_of(smaller).parent))) as addresses:
        port = addresses.find_address(1).port
        local.remove(smaller, "cluster_sync_2")
        assert addresses.find_address(1) is None
    assert port not in list_ports(smaller)


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_running_services_are_misplaced_for_a_copy_that_has_taken_the_path_of_their_project(local, tmp_path):
    made = project_in(tmp_path / "lab")
    start_all(local, made)
    until(lambda: all(each.pid for each in local.observe(made)), "all services run")
    assert [each.is_misplaced for each in local.observe(made)] == [False] * 3
    shutil.copytree(made.directory.rename(tmp_path / "moved"), made.directory)
    assert [each.may_use_other_files for each in local.observe(made)] == [True] * 3
    remove_all(local, made)
