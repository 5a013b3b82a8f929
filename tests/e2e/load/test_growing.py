"""Real processes: members come and go while clients write, leaders die in the middle of it, and a lost disk is replaced."""

import shutil
import signal
from collections.abc import Callable
from typing import Any

import pytest

from node_runtime.disk.shared_file import REPLACED_MARKER
from node_runtime.net import admin_client
from node_runtime.protocol.config import Address
from node_runtime.protocol.layout import MARKER_DIR
from tests.support.nodes import Nodes
from tests.support.waiting import LIMIT, until


class Growing(Nodes):
    """A cluster whose first members are the nodes before `first`."""

    first = 3

    def peers_of(self, node: int) -> dict[int, Address]:
        return {peer: address for peer, address in super().peers_of(node).items() if peer < self.first}

    def ask_leader(self, request: dict[str, Any], done: Callable[[dict[str, Any]], bool], what: str) -> None:
        """Ask whoever leads, again and again, until the members are as they should be."""

        def is_done() -> bool:
            for node in list(self.running):
                if self.status(node).get("role") == "leader":
                    path = str(self.directory / f"data{node}")
                    members = admin_client.send_request(path, {"op": "members"}, LIMIT)
                    if members["decided"] and done(members):
                        return True
                    admin_client.send_request(path, request, LIMIT)
            return False

        until(is_done, what)

    def add(self, node: int) -> None:
        """Start a new node, if it does not run yet, and wait until it votes."""
        if node not in self.running:
            self.start(node)
        address = f"127.0.0.1:{self.peer_ports[node]}"
        self.ask_leader(
            {"op": "members", "add": {"node": node, "address": address}}, lambda now: node in voters(now), "it votes"
        )

    def remove(self, node: int) -> None:
        """Wait until the node is no member any more; another one leads first if need be."""
        other = next(each for each in self.running if each != node)

        def is_out(now: dict[str, Any]) -> bool:
            if now["leader"] == node:
                admin_client.send_request(str(self.directory / f"data{node}"), {"op": "lead", "node": other}, LIMIT)
            return node not in [member["node"] for member in now["members"]]

        self.ask_leader({"op": "members", "remove": node}, is_out, f"node {node} is out")


def voters(members: dict[str, Any]) -> list[int]:
    """The nodes that vote."""
    return [member["node"] for member in members["members"] if member["voter"]]


@pytest.fixture
def nodes(tmp_path):
    """Three members and room for two more."""
    cluster = Growing(tmp_path, 5)
    with cluster:
        for node in range(3):
            cluster.start(node)
        cluster.leader()
        yield cluster


def test_a_cluster_grows_and_shrinks_while_clients_write(nodes):
    assert nodes.append(0, "a", 5)[-1]["ok"]
    nodes.add(3)
    assert nodes.append(3, "b", 5)[-1]["ok"], "a new member serves clients"
    nodes.add(4)
    nodes.leader()
    for node in (0, 1):
        nodes.remove(node)
        nodes.end(node)
    nodes.leader()
    assert nodes.append(4, "a", 5, first=6)[-1]["ok"]
    nodes.end(2, signal.SIGKILL)
    assert nodes.append(4, "a", 5, first=11)[-1]["ok"], "two of three are a majority"
    text = (nodes.directory / "shared" / "output.txt").read_text()
    assert text.count("Mensagem") == 20


def test_invariant_76_a_lost_journal_is_replaced_and_never_taken_for_the_old_voter(nodes):
    assert nodes.append(0, "a", 5)[-1]["ok"]
    lost = next(node for node in range(3) if nodes.status(node)["role"] != "leader")
    nodes.end(lost, signal.SIGKILL)
    shutil.rmtree(nodes.directory / f"data{lost}")
    assert nodes.start(lost).wait(60) != 0, "an empty journal is not the same voter"
    (nodes.directory / "shared" / MARKER_DIR / "load" / f"node_{lost}").write_bytes(REPLACED_MARKER)
    nodes.start(lost)
    until(lambda: "waiting to be added" in nodes.status(lost).get("why", ""), "it waits")
    nodes.remove(lost)
    nodes.add(lost)
    nodes.leader()
    assert nodes.append(lost, "a", 5, first=6)[-1]["ok"]


def test_leadership_is_handed_over(nodes):
    for _ in range(3):
        leader = nodes.leader()
        term = nodes.status(leader)["term"]
        heir = (leader + 1) % 3
        assert admin_client.send_request(str(nodes.directory / f"data{leader}"), {"op": "lead", "node": heir}, LIMIT)["ok"]
        until(lambda heir=heir: nodes.status(heir).get("role") == "leader", f"node {heir} leads")
        assert nodes.status(heir)["term"] == term + 1, "nobody else had to stand"
        assert nodes.append(leader, f"s{term}", 2)[-1]["ok"]
