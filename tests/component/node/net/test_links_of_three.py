"""Directed graphs of links between three real nodes (invariant 32), one cluster for all of them, links cut by its admin.

With a connected majority (some node exchanges messages both ways with another) clients that reach it are served; without
one, every node says so and nothing is decided. After healing all agree.
"""

import asyncio
import json
from itertools import permutations
from typing import Any

import pytest

from node_runtime.net.admin_client import send_request
from node_runtime.protocol.blocks import SEPARATOR
from tests.simulation.shapes import Link, connected_majority, directed_graphs
from tests.support.nodes import Nodes

NODES = 3
BOUND_S = 120.0  # seconds for each condition; generous, since the machine may be busy
SETTINGS = {
    "FAULTS": "1",
    "ROUND_WINDOW_MS": "0",
    "ELECTION_MIN_MS": "120",
    "ELECTION_MAX_MS": "240",
    "HEARTBEAT_MS": "25",
    "TURN_TIMEOUT_MS": "60",
    "ACK_TIMEOUT_MS": "400",
}


class Trio:
    """A client's connection to each of three running nodes, and the faults of their links."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._lines: dict[int, tuple[asyncio.StreamReader, asyncio.StreamWriter]] = {}

    async def __aenter__(self) -> Trio:
        for node in range(NODES):
            self._lines[node] = await self._nodes.connect(node)
        return self

    async def __aexit__(self, *error: object) -> None:
        for _, writer in self._lines.values():
            writer.close()

    def admin(self, node: int, request: dict[str, object]) -> dict[str, Any]:
        """One request to a node's admin socket, which must be granted."""
        reply = send_request(str(self._nodes.data(node)), request, BOUND_S)
        assert reply["ok"], reply
        return reply

    def cut_all_but(self, links: frozenset[Link]) -> None:
        """Cut what is not in the graph, at both ends: what is under way is not heard either."""
        for source, target in permutations(range(NODES), 2):
            if (source, target) not in links:
                for end in (source, target):
                    self.admin(end, {"op": "fault", "kind": "cut", "from": [source], "to": [target]})

    def heal(self) -> None:
        """Restore all links."""
        for node in range(NODES):
            self.admin(node, {"op": "heal"})

    async def say(self, node: int, session: str) -> dict[str, Any]:
        """Send the first message of a new session to a node; its answer."""
        reader, writer = self._lines[node]
        writer.write(json.dumps({"op": "append", "session": session, "seq": 1, "time": 1, "message": session}).encode() + b"\n")
        reply: dict[str, Any] = json.loads(await asyncio.wait_for(reader.readline(), BOUND_S))
        assert reply["session"] == session, reply
        return reply

    async def say_until_taken(self, node: int, session: str) -> None:
        """Send it again and again until it is acknowledged."""
        while not (reply := await self.say(node, session))["ok"]:
            assert reply["code"] == "no_quorum", reply

    async def said_everywhere(self, name: str) -> None:
        """A message through each node is acknowledged."""
        everyone = (self.say_until_taken(node, f"{name}n{node}") for node in range(NODES))
        await asyncio.wait_for(asyncio.gather(*everyone), BOUND_S)

    async def said_somewhere(self, name: str) -> None:
        """A message through one of the nodes is acknowledged; the other nodes are left in peace when it is."""
        tries = [asyncio.create_task(self.say(node, f"{name}n{node}")) for node in range(NODES)]
        deadline = asyncio.get_running_loop().time() + BOUND_S
        while True:
            replies = await asyncio.gather(*tries)
            if any(reply["ok"] for reply in replies):
                return
            assert asyncio.get_running_loop().time() < deadline, replies
            tries = [asyncio.create_task(self.say(node, f"{name}n{node}")) for node in range(NODES)]


async def try_graphs(trio: Trio, step: int) -> tuple[int, int]:
    """Go through every `step`th graph; how many were served, and how many refused."""
    served = refused = 0
    await trio.said_everywhere("start")
    for number, links in list(enumerate(directed_graphs(NODES)))[::step]:
        trio.cut_all_but(links)
        if connected_majority(NODES, links) is None:
            replies = await asyncio.gather(*(trio.say(node, f"g{number}n{node}") for node in range(NODES)))
            assert [reply.get("code") for reply in replies] == ["no_quorum"] * NODES, (sorted(links), replies)
            assert all(reply["retry"] for reply in replies)
            refused += 1
        else:
            await trio.said_somewhere(f"g{number}")
            served += 1
        trio.heal()
        await trio.said_everywhere(f"h{number}")
    return served, refused


async def agree(trio: Trio) -> None:
    """All nodes come to hold the same decided and written rounds."""
    while True:
        states = [trio.admin(node, {"op": "status"}) for node in range(NODES)]
        if len({(state["decided"], state["last"], state["written_round"]) for state in states}) == 1:
            return
        await asyncio.sleep(0.02)


@pytest.mark.parametrize(("step", "expected"), [(9, (5, 3)), pytest.param(1, (37, 27), marks=pytest.mark.long)])
def test_invariant_32_directed_graphs_of_three_real_nodes(tmp_path, step, expected):
    async def work(nodes):
        async with Trio(nodes) as trio:
            counts = await try_graphs(trio, step)
            await asyncio.wait_for(agree(trio), BOUND_S)
            return counts

    with Nodes(tmp_path, NODES, SETTINGS) as nodes:
        nodes.start_all()
        assert asyncio.run(work(nodes)) == expected
        for node in range(NODES):
            assert nodes.end(node) == 0, nodes.errors(node).read_text()
    data = (tmp_path / "shared" / "output.txt").read_bytes()
    assert data.endswith(SEPARATOR)
    bodies = [line.rpartition(b" ")[2].decode() for line in data.splitlines() if line.startswith(b"Mensagem: ")]
    assert len(bodies) == len(set(bodies)), "each message is there once"
    wanted = {f"h{number}n{node}" for number in range(0, 64, step) for node in range(NODES)}
    assert wanted <= set(bodies), "acknowledged messages are there"
