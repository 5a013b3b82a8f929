"""The journals store the members of a cluster: addresses may change, members may not (invariant 64)."""

import tarfile
from pathlib import Path

import pytest

from node_runtime.core.consensus import Core
from node_runtime.disk.shared_file import REPLACED_MARKER
from node_runtime.disk.storage import OsStorage
from node_runtime.errors import JournalError
from node_runtime.protocol.config import Address, NodeConfig
from node_runtime.startup import open_node
from tests.support.nodes import Nodes
from tests.support.waiting import until

OLD = Path(__file__).parent / "fixtures" / "journals_without_members.tar.gz"  # of three nodes, before members were stored


def opened(directory: Path, members: int, port: int = 6000, node: int = 1) -> Core:
    """Start a node as far as its core, and end it again."""
    peers = {peer: Address("127.0.0.1", port + peer) for peer in range(members)}
    address = Address("127.0.0.1", 0)
    config = NodeConfig(node, "load", address, address, peers, str(directory / "shared"), str(directory / f"data{node}"))
    core, journal, file = open_node(config, OsStorage(), lambda: 0)
    journal.close()
    file.close()
    return core


def refused(directory: Path, members: int) -> None:
    """The node does not start with so many members, and says what to do."""
    with pytest.raises(JournalError, match=r"cluster of the nodes 0, 1, 2\..*list the same nodes in PEERS"):
        opened(directory, members)


@pytest.mark.parametrize("members", [2, 5])
def test_invariant_64_a_node_that_has_never_voted_remembers_its_members(tmp_path, members):
    assert opened(tmp_path, 3).state.term == 0
    refused(tmp_path, members)


def test_invariant_64_addresses_may_change(tmp_path):
    opened(tmp_path, 3)
    assert opened(tmp_path, 3, port=7000).state.voters == (0, 1, 2)


def test_invariant_64_a_journal_without_members_adopts_the_configured_ones(tmp_path):
    with tarfile.open(OLD) as archive:
        archive.extractall(tmp_path, filter="data")
    log = opened(tmp_path, 3).state.log
    assert (log.last.end, log.sessions.last_seq("old"), log.sessions.last_seq("older")) == (902, 5, 3)
    refused(tmp_path, 5)


def test_the_only_first_member_is_still_replaced_after_a_restart(tmp_path):
    """As a first member with an empty journal, it would elect itself, and answer clients without the others."""
    mark = tmp_path / "shared/.votesync/load/node_0"
    mark.parent.mkdir(parents=True)
    mark.write_bytes(REPLACED_MARKER)
    assert [opened(tmp_path, 1, node=0).state.identity.is_new for _ in range(2)] == [True, True]


def test_invariant_64_restarts_cannot_enlarge_a_cluster(tmp_path):
    """Node 2 and two new nodes would be a majority of five, while nodes 0 and 1 are one of three."""
    with Nodes(tmp_path, 5) as nodes:
        everybody = nodes.peer_ports
        nodes.peer_ports = everybody[:3]
        for node in range(3):
            nodes.start(node)
        nodes.leader()
        nodes.end(2)
        nodes.peer_ports = everybody
        assert nodes.start(2).wait(60) != 0
        del nodes.running[2]
        assert "Addresses may change, members may not" in nodes.errors(2).read_text()
        nodes.peer_ports = everybody[:3]
        nodes.start(2)
        nodes.leader()
        assert nodes.append(2, "a", 1)[0]["ok"]


def test_a_node_that_peers_does_not_list_says_so_at_once(tmp_path):
    with Nodes(tmp_path, 1, {"ID": "5"}) as nodes:
        nodes.start(0)
        until(lambda: "\n" in nodes.errors(0).read_text(), "the node prints its first line")
        assert "PEERS does not list node 5" in nodes.errors(0).read_text().splitlines()[0]
