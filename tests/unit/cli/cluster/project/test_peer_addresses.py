"""What the engines tell a node about the addresses of its peers."""

from dataclasses import replace
from pathlib import Path

import pytest

from votesync_cli.cluster.engines.docker.create import Isolation, create_request
from votesync_cli.cluster.engines.local.services import local_environment
from votesync_cli.cluster.engines.swarm.create import Placement, service_request
from votesync_cli.cluster.project.peer_addresses import has_direct_peers, make_address_variables
from votesync_cli.cluster.project.services import ComposeProject, Service


def make_project(peers, directory=Path("lab")):
    nodes = [
        Service(name=name, role="node", id=number, image="none", command=(), environment={"PEERS": peers})
        for number, name in enumerate("ab")
    ]
    return ComposeProject("lab", directory, directory / "compose.yml", tuple(nodes))


def test_every_engine_names_the_nodes_that_were_added(tmp_path):
    project = replace(make_project("0=a:6000", tmp_path), settings={"first": 1})
    node = project.nodes[0]
    container = create_request(project, node, Isolation(), image_id="", compose_hash="")
    service = service_request(project, node, Placement("0123", 9002, "net"), [], image="none", run="ab")
    assert "ADDRESSES=0=a:6000,1=b:6001" in container["Env"]
    assert "ADDRESSES=0=a:6000,1=b:6001" in service["task_template"]["ContainerSpec"]["Env"]
    ports = {"a": {5000: 5002, 6000: 6002}, "b": {5001: 5003, 6001: 6003}}
    assert local_environment(project, node, ports)["ADDRESSES"] == "0=127.0.0.1:6002,1=127.0.0.1:6003"


def test_a_cluster_with_its_first_members_needs_no_further_addresses():
    project = make_project("0=a:6000,1=b:6001")
    assert make_address_variables(project, project.nodes[0]) == {}


@pytest.mark.parametrize(
    ("peers", "is_direct"),
    [
        pytest.param("0=a:6000,1=b:6001", True, id="as generated"),
        pytest.param("0=a:6000", True, id="node b was added later"),
        pytest.param("0=a:6000,1=b:6001,2=cluster_sync_3:6002", True, id="a third node has left"),
        pytest.param("0=0.0.0.0:6000,1=b:6001", True, id="the node's own address is a wildcard"),
        pytest.param("0=a:6000,1=127.0.0.1:7001", False, id="a proxy on this machine"),
        pytest.param("0=a:6000,1=b:7001", False, id="another port of node b"),
        pytest.param("0=a:6000,1=b:6001,2=vm2:6002", False, id="a node on another machine"),
        pytest.param("", False, id="the command sets PEERS"),
    ],
)
def test_peers_are_direct_unless_the_user_has_chosen_other_addresses_than_those_of_the_nodes(peers, is_direct):
    """The local engine supplies the addresses of direct peers itself, which must not bypass a proxy or another machine."""
    project = make_project(peers)
    assert has_direct_peers(project, project.nodes[0]) == is_direct
