"""`python -m node_runtime links`: the links between nodes that are not votesync's own, and the answers of their admin sockets.

Such a node has no admin socket. This process has one for all of them, where a request names its `node`: it disturbs the node's
links, and asks the node for its status as a client would. With PROBE=0 it sends nothing to the nodes' client ports: a node of
the text protocol would write the request into the file, and may accept only one connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
from asyncio import StreamReader, StreamReaderProtocol
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from node_runtime.bounded_log import bound_logs_in_background
from node_runtime.clock import Clock, steady_ticks
from node_runtime.ending import end_of_service
from node_runtime.errors import NodeError
from node_runtime.log_writer import LogWriter
from node_runtime.net.admin import MAX_LINE, bind_sockets, remove_socket
from node_runtime.net.faults import INNER_KINDS, FaultPanel
from node_runtime.net.kept_faults import FAULTS, keep, kept
from node_runtime.net.listener import Listener
from node_runtime.net.relay import Relay, is_in_socket_table, listens
from node_runtime.protocol.client_lines import hello_request
from node_runtime.protocol.config import Address, LinksConfig
from node_runtime.protocol.messages import NodeId
from node_runtime.protocol.text_lines import COMMITTED, SLEEP
from node_runtime.protocol.votelog import encode

ANSWER_S = 1.0  # for a node to answer
STDOUT = 1
TICK_S = 0.005  # between two looks whether a fault has ended
SPEAKS_TEXT = "it speaks the text protocol: start over with `votesync up --fresh --node-protocol text`"
NO_ACCESS = "votesync cannot disturb the clock, the disks or the clients of a node that is not its own."


def main(env: Mapping[str, str]) -> int:
    """Run the links until SIGTERM or SIGINT."""
    try:
        bound_logs_in_background(env)
        asyncio.run(_serve(LinksConfig.from_env(env), probes=env.get("PROBE") != "0"))
    except (NodeError, OSError) as error:
        sys.stderr.write(f"votesync links: {error}\n")
        return error.exit_code if isinstance(error, NodeError) else 4
    return 0


async def _serve(config: LinksConfig, *, probes: bool) -> None:
    ended = end_of_service()
    log = LogWriter(STDOUT)
    desk = Desk(config, Relay(config.peers, config.links), log.write, probes=probes)
    server = Listener(lambda: StreamReaderProtocol(StreamReader(MAX_LINE), desk.serve), bind_sockets(config.data_dir))
    desk.start()
    try:
        await ended
    finally:
        server.close()
        remove_socket(config.data_dir)
        await desk.relay.close()
        log.close()


class Desk:
    """Answers requests about the nodes, and logs their faults as votesync's own nodes do."""

    def __init__(self, config: LinksConfig, relay: Relay, log: Callable[[bytes], object], *, probes: bool = True) -> None:
        self._probes = probes
        self.relay = relay
        self._log = log
        self._clock = Clock()
        self._nodes = config.nodes
        self._panels = {
            node: FaultPanel(relay.faults[node], config.nodes, allowed=config.faults_allowed, disturb=lambda _: None)
            for node in config.nodes
        }
        self._kept = {node: f"{config.data_dir}/{FAULTS}_{node}" for node in config.nodes}
        for node, panel in self._panels.items():
            panel.restore(kept(self._kept[node], steady_ticks()), steady_ticks())
        self._ready = set[NodeId]()  # have answered a client
        self._silent = dict[NodeId, int]()  # node -> the start since which it is known not to answer `status`
        self._text_nodes = set[NodeId]()  # have answered a JSON request in the text protocol
        self._is_ticking = False

    def start(self) -> None:
        """Open the links."""
        self.relay.start()
        self._watch_time()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """One connection to the admin socket; it ends with the first line that is no request."""
        with contextlib.suppress(OSError, ValueError), contextlib.closing(writer):
            while line := await reader.readline():
                writer.write(json.dumps(await self.answer(json.loads(line))).encode() + b"\n")
                await writer.drain()

    async def answer(self, request: Any) -> dict[str, Any]:
        """The reply to one request."""
        if not isinstance(request, dict):
            return {"ok": False, "error": "not a JSON object"}
        op, node = request.get("op"), request.pop("node", None)
        if op == "health" and node is None:
            return await self._health()
        if op == "open":
            return {"ok": True, "nodes": await self.relay.open_nodes()}
        if op == "traffic":
            links = [{"from": a, "to": b, "messages": m, "bytes": n} for (a, b), (m, n) in sorted(self.relay.traffic.items())]
            return {"ok": True, "links": links}
        if node not in self._nodes:
            return {"ok": False, "error": f"node is {node!r}. It must be an id from 0 to {len(self._nodes) - 1}."}
        if op in ("fault", "faults", "heal"):
            return self._disturb(node, request)
        status = await self._status(node)
        faults = self._panels[node].handle({"op": "faults"}, steady_ticks())["faults"]
        return {"ok": status["healthy"] if op == "health" else True, **status, "faults": faults, "sent": self.relay.sent(node)}

    def _disturb(self, node: NodeId, request: dict[str, Any]) -> dict[str, Any]:
        if request.get("kind") in INNER_KINDS:
            return {"ok": False, "error": NO_ACCESS}
        reply = self._panels[node].handle(request, steady_ticks())
        if reply.get("applied"):
            self._tell(node, "fault", fault=reply["fault"]["kind"], detail=reply["fault"])
        self._tell_ended(node, reply.get("healed", ()))
        if reply.get("applied") or reply.get("healed"):
            keep(self._kept[node], self._panels[node].requests(steady_ticks()), steady_ticks())
        self.relay.disturb()
        self._watch_time()
        return reply

    def _watch_time(self) -> None:
        if not self._is_ticking:
            self._is_ticking = True
            self.relay.spawn(self._tick())

    async def _tick(self) -> None:
        """End the faults whose time is over."""
        while any(faults.active for faults in self.relay.faults.values()):
            await asyncio.sleep(TICK_S)
            ended = {node: panel.poll(steady_ticks()) for node, panel in self._panels.items()}
            if any(ended.values()):
                self.relay.disturb()
            for node, rules in ended.items():
                self._tell_ended(node, rules)
        self._is_ticking = False

    def _tell_ended(self, node: NodeId, rules: Iterable[Mapping[str, Any]]) -> None:
        for rule in rules:
            self._tell(node, "heal", fault=rule["kind"])

    def _tell(self, node: NodeId, event: str, **more: object) -> None:
        """Add an event of a node to the vote log (docs/VOTELOG.md). Its term is unknown."""
        self._log(encode({"ts": round(self._clock.wall(), 6), "mono": steady_ticks(), "node": node, "event": event, **more}))

    async def _health(self) -> dict[str, Any]:
        """Healthy once every node has answered a client: then the clients may start."""
        for node in self._nodes.keys() - self._ready:
            if (await self._status(node))["healthy"]:
                self._ready.add(node)
        late = sorted(self._nodes.keys() - self._ready)
        return {"ok": not late, "healthy": not late, "why": f"no answer from node {late[0]} yet" if late else ""}

    async def _status(self, node: NodeId) -> dict[str, Any]:
        """What a node says of itself, with `healthy` and `why`. Many nodes answer only `hello`, which says that they serve."""
        if not self._probes:
            return await self._passive_status(node)
        address, start, reported = self._nodes[node], self.relay.starts[node], dict[str, Any]()
        if self._silent.get(node) != start and node not in self._text_nodes:
            reply = await ask(address, b'{"op":"status"}\n')
            if reply.get("error") == SPEAKS_TEXT:
                self._text_nodes.add(node)
            reported = {name: value for name, value in reply.items() if name != "ok"} if reply.get("ok") is True else {}
            if not reported and start:
                self._silent[node] = start
        if node in self._text_nodes:
            return {"healthy": False, "why": SPEAKS_TEXT}
        if "healthy" in reported:
            return {"why": "", **reported}
        reply = await ask(address, hello_request("votesync"))
        healthy = isinstance(reply.get("last_seq"), int)
        why = "" if healthy else str(reply.get("error") or f"hello was answered with {json.dumps(reply)[:200]}")
        return {**reported, "healthy": healthy, "why": why}

    async def _passive_status(self, node: NodeId) -> dict[str, Any]:
        """Call a node healthy once it has listened for clients, or at once if only a connection could show that."""
        address = self._nodes[node]
        healthy = node in self._ready or not is_in_socket_table(address) or await listens(address)
        return {"healthy": healthy, "why": "" if healthy else f"it does not listen on PORT ({address.port}) yet"}


async def ask(address: Address, request: bytes) -> dict[str, Any]:
    """A node's answer to a client; an `error` if there is none."""
    try:
        async with asyncio.timeout(ANSWER_S):
            reader, writer = await asyncio.open_connection(address.host, address.port)
            with contextlib.closing(writer):
                writer.write(request)
                start = await reader.read(len(SLEEP))
                if start in (COMMITTED[: len(SLEEP)], SLEEP):
                    return {"error": SPEAKS_TEXT}
                line = start if start.endswith(b"\n") else start + await reader.readline()
                reply = json.loads(line or b"null")
    except (OSError, TimeoutError, ValueError) as error:
        return {"error": f"no answer to clients yet: {error or type(error).__name__}"}
    return reply if isinstance(reply, dict) else {"error": "clients were answered with something else than JSON objects"}
