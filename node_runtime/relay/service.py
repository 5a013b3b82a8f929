"""`python -m node_runtime links`: runs the relay between custom nodes, and answers admin requests on their behalf.

A custom node has no admin socket. This process has one for all of them, and each request names its `node`. The process applies
faults to that node's links, and asks the node for its status as a client would. With PROBE=0 it sends nothing to the nodes'
client ports, because a node that speaks the text protocol would write the request into the file, and may accept only one
connection.
"""

import asyncio
import contextlib
import json
import os
import socket
import stat
import sys
from asyncio import StreamReader
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from pathlib import Path
from typing import Any

from node_runtime.clock import Clock, steady_ticks
from node_runtime.errors import NodeError
from node_runtime.log_writer import LogWriter
from node_runtime.net.admin import MAX_LINE, bind_socket, remove_socket
from node_runtime.net.faults.rules import FaultController
from node_runtime.net.faults.store import FAULTS_FILE, load_faults, save_faults
from node_runtime.net.listener import Listener
from node_runtime.protocol.config import KEPT_LOG_FILE, Address, LinksConfig
from node_runtime.protocol.fault_kinds import LOCAL_KINDS
from node_runtime.protocol.layout import LINKS_HOST_FILE
from node_runtime.protocol.messages import NodeId
from node_runtime.protocol.status import StatusProbe
from node_runtime.protocol.text_lines import COMMITTED, SLEEP
from node_runtime.protocol.votelog import encode
from node_runtime.relay import printed
from node_runtime.relay.exchanges import ExchangeProtocol, open_exchange
from node_runtime.relay.presence import LOOPBACK
from node_runtime.relay.proxy import Relay
from node_runtime.relay.sockets import list_listening_ports
from node_runtime.relay.traffic import TrafficLog
from node_runtime.shutdown import watch_for_shutdown
from node_runtime.supervisor.bounded_log import bound_logs_in_background
from node_runtime.text_log import TextLog

ANSWER_S = 1.0  # how long a node may take to answer
LOOKUP_THREADS = 48
STDOUT = 1
TICK_S = 0.005  # between checks for expired faults
SPEAKS_TEXT = "it speaks the text protocol: start over with `votesync up --fresh --node-protocol text`"
NO_ACCESS = "votesync cannot disturb the clock, the disks or the clients of a node that is not its own."


def main(env: Mapping[str, str]) -> int:
    """Run the links until SIGTERM or SIGINT."""
    node_logs = [Path(env.get("LOG_DIR", ""), name) for name in env.get("NODE_LOGS", "").split(",") if name]  # local engine
    try:
        config = LinksConfig.from_env(env)
        bound_logs_in_background(env)
        if config.text_logs:
            bound_logs_in_background({**env, "LOG_DIR": config.data_dir, "LOG_PATTERN": KEPT_LOG_FILE})
        asyncio.run(_serve(config, node_logs, probes=env.get("PROBE") != "0"))
    except (NodeError, OSError) as error:
        sys.stderr.write(f"votesync links: {error}\n")
        return error.exit_code if isinstance(error, NodeError) else 4
    return 0


async def _serve(config: LinksConfig, node_logs: Sequence[Path], *, probes: bool) -> None:
    ended = watch_for_shutdown()
    is_first_start = _record_start(config.data_dir)
    output = LogWriter(STDOUT)
    text_log = _open_text_log(config, output, is_first_start=is_first_start) if config.text_logs else None
    write_records = output.write if text_log is None else text_log.write_silently
    traffic_log = TrafficLog(write_records)
    # Docker passes the name of a stopped container on to a name server that may never answer. Other lookups must not wait.
    os.environ.setdefault("RES_OPTIONS", "timeout:1 attempts:1")
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(LOOKUP_THREADS))
    handler = AdminHandler(config, Relay(config.peers, config.links, traffic_log), (text_log or output).write, probes=probes)
    server = Listener(lambda: ExchangeProtocol(StreamReader(MAX_LINE), handler.serve), [bind_socket(config.data_dir)])
    printed_log = TrafficLog(write_records, printed.BURST_BYTES)
    if node_logs:
        lines = printed.PrintedLines(node_logs, printed_log, from_start=is_first_start)
        handler.relay.meter.before_message = lines.record_new_lines
        handler.relay.spawn(lines.follow())
    handler.start()
    try:
        await ended
    finally:
        server.close()
        remove_socket(config.data_dir)
        await handler.relay.close()
        traffic_log.flush()
        printed_log.flush()
        if text_log is not None:
            text_log.close()
        output.close()


def _record_start(data_dir: str) -> bool:
    """Record that this service was started, and return whether it is new, and not one that was restarted.

    A new local process gets an empty file for its output. A new container gets a new host name.
    """
    path = Path(data_dir, LINKS_HOST_FILE)
    host = os.fsencode(socket.gethostname())
    is_same_host = False
    with contextlib.suppress(OSError):  # without the file, each start counts as the first
        is_same_host = path.exists() and path.read_bytes() == host
        path.write_bytes(host)
    output = os.fstat(STDOUT)
    return output.st_size == 0 if stat.S_ISREG(output.st_mode) else not is_same_host


def _open_text_log(config: LinksConfig, output: LogWriter, *, is_first_start: bool) -> TextLog:
    """Return the log in the data directory, and say what this service is for.

    Like the output of a service, the records outlast a restart. Those of a service that was removed are deleted: they would
    show messages and faults of nodes that no longer exist.

    Raises: VoteLogUnavailableError, OSError.
    """
    path = Path(config.data_dir, KEPT_LOG_FILE)
    if is_first_start:
        path.unlink(missing_ok=True)
    text_log = TextLog(str(path), output.write)
    output.write(b"The nodes reach each other through this service, which records their messages and can inject faults.\n")
    return text_log


class AdminHandler:
    """Answers admin requests about custom nodes, and logs their faults as votesync's own nodes do."""

    def __init__(self, config: LinksConfig, relay: Relay, log: Callable[[bytes], object], *, probes: bool = True) -> None:
        self._probes = probes
        self.relay = relay
        self._log = log
        self._clock = Clock()
        self._nodes = config.nodes
        self._are_faults_allowed = config.faults_allowed
        self._controllers = {
            node: FaultController(relay.faults[node], config.nodes, allowed=config.faults_allowed, on_change=lambda _: None)
            for node in config.nodes
        }
        self._fault_files = {node: f"{config.data_dir}/{FAULTS_FILE}_{node}" for node in config.nodes}
        for node, controller in self._controllers.items():
            controller.restore(load_faults(self._fault_files[node], steady_ticks()), steady_ticks())
        self._ready = set[NodeId]()  # nodes that have answered a client
        self._without_status = dict[NodeId, int]()  # node -> its count of starts when it failed to answer `status`
        self._text_nodes = set[NodeId]()  # nodes that have answered a JSON request in the text protocol
        self._is_ticking = False

    def start(self) -> None:
        """Open the links."""
        self.relay.start()
        self._start_ticking()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection to the admin socket, until it sends a line that is not valid JSON."""
        with contextlib.suppress(OSError, ValueError, RecursionError), contextlib.closing(writer):
            while line := await reader.readline():
                reply = await self.answer(json.loads(line))
                writer.write(json.dumps(reply).encode() + b"\n")
                await writer.drain()

    async def answer(self, request: Any) -> dict[str, Any]:
        """Return the reply to one request."""
        if not isinstance(request, dict):
            return {"ok": False, "error": "not a JSON object"}
        op = request.get("op")
        node = request.pop("node", None)
        if op == "health" and node is None:
            return await self._health()
        if op == "open":
            return {"ok": True, "nodes": await self.relay.wait_for_open_links()}
        if op == "traffic":
            links = [
                {"from": source, "to": target, **asdict(traffic)}
                for (source, target), traffic in sorted(self.relay.traffic.items())
            ]
            return {"ok": True, "links": links}
        if node not in self._nodes:
            return {"ok": False, "error": f"node is {node!r}. It must be an id from 0 to {len(self._nodes) - 1}."}
        if op in ("fault", "faults", "heal"):
            return self._handle_fault_request(node, request)
        if op == "hold":
            return self._handle_hold_request(node, request)
        status = await self._status(node)
        faults = self._controllers[node].handle({"op": "faults"}, steady_ticks())["faults"]
        is_ok = status["healthy"] if op == "health" else True
        return {"ok": is_ok, **status, "faults": faults, "sent": self.relay.messages_sent_by(node)}

    def _handle_fault_request(self, node: NodeId, request: dict[str, Any]) -> dict[str, Any]:
        if request.get("kind") in LOCAL_KINDS:
            return {"ok": False, "error": NO_ACCESS}
        reply = self._controllers[node].handle(request, steady_ticks())
        if reply.get("applied"):
            self._log_event(node, "fault", fault=reply["fault"]["kind"], detail=reply["fault"])
        self._log_healed(node, reply.get("healed", ()))
        if reply.get("applied") or reply.get("healed"):
            save_faults(self._fault_files[node], self._controllers[node].requests(steady_ticks()), steady_ticks())
        self.relay.resume_streams()
        self._start_ticking()
        return reply

    def _handle_hold_request(self, node: NodeId, request: dict[str, Any]) -> dict[str, Any]:
        targets = request.get("to")
        count = request.get("release", 0)
        are_nodes = isinstance(targets, list) and all(isinstance(target, int) and target in self._nodes for target in targets)
        if not (are_nodes and isinstance(count, int) and count >= 0):
            return {"ok": False, "error": "to must be a list of node ids, and release a number of messages."}
        if not self._are_faults_allowed:
            return {"ok": False, "error": "fault injection is off."}
        late = self.relay.late[node]
        late.set_targets(request["to"])
        late.release(count)
        return {"ok": True, "held": len(late)}

    def _start_ticking(self) -> None:
        if not self._is_ticking:
            self._is_ticking = True
            self.relay.spawn(self._tick())

    async def _tick(self) -> None:
        """Remove faults as they expire, until none is active."""
        while any(faults.active for faults in self.relay.faults.values()):
            await asyncio.sleep(TICK_S)
            ended = {node: controller.poll(steady_ticks()) for node, controller in self._controllers.items()}
            if any(ended.values()):
                self.relay.resume_streams()
            for node, rules in ended.items():
                self._log_healed(node, rules)
        self._is_ticking = False

    def _log_healed(self, node: NodeId, rules: Iterable[Mapping[str, Any]]) -> None:
        for rule in rules:
            self._log_event(node, "heal", fault=rule["kind"], detail=rule)

    def _log_event(self, node: NodeId, event: str, **fields: object) -> None:
        """Add an event of a node to the vote log (docs/reference/vote-log.md). Its term is unknown."""
        self._log(encode({"ts": round(self._clock.wall(), 6), "mono": steady_ticks(), "node": node, "event": event, **fields}))

    async def _health(self) -> dict[str, Any]:
        """Report healthy once every node has answered a client, which means that the clients may start."""
        for node in self._nodes.keys() - self._ready:
            if (await self._status(node))["healthy"]:
                self._ready.add(node)
        not_ready = sorted(self._nodes.keys() - self._ready)
        if not_ready:
            return {"ok": False, "healthy": False, "why": f"no answer from node {not_ready[0]} yet"}
        return {"ok": True, "healthy": True, "why": ""}

    async def _status(self, node: NodeId) -> dict[str, Any]:
        """Return a node's own status, with `healthy` and `why` added.

        A node that sends its clients on to another one counts as healthy, provided that one has been healthy.
        """
        if not self._probes:
            return self._passive_status(node)
        if node in self._text_nodes:
            return {"healthy": False, "why": SPEAKS_TEXT}
        starts = self.relay.starts[node]
        probe = StatusProbe(SPEAKS_TEXT, asks_status=self._without_status.get(node) != starts)
        while probe.request is not None:
            probe.take_reply(await query_node(self._nodes[node], probe.request))
            if probe.lacks_status and starts:
                self._without_status[node] = starts
        if probe.speaks_text:
            self._text_nodes.add(node)
        status = {name: value for name, value in probe.status.items() if name != "ok"}
        return status | {"healthy": True, "why": ""} if probe.redirects and self._ready else status

    def _passive_status(self, node: NodeId) -> dict[str, Any]:
        """Report a node healthy once it listens for clients, or immediately if that cannot be checked without connecting."""
        address = self._nodes[node]
        ports = list_listening_ports() if address.host == LOOPBACK else None
        if node in self._ready or ports is None or address.port in ports:
            return {"healthy": True, "why": ""}
        return {"healthy": False, "why": f"it does not listen on PORT ({address.port}) yet"}


async def query_node(address: Address, request: bytes) -> dict[str, Any] | None:
    """Send a request to a node's client port. Return its reply as `StatusProbe.take_reply` takes it."""
    try:
        async with asyncio.timeout(ANSWER_S), open_exchange(address.host, address.port) as (reader, transport):
            transport.write(request)
            start = await reader.read(len(SLEEP))
            if start in (COMMITTED[: len(SLEEP)], SLEEP):
                return None
            line = start if start.endswith(b"\n") else start + await reader.readline()
        reply = json.loads(line or b"null")
    except (OSError, TimeoutError, ValueError, RecursionError) as error:
        return {"error": f"no answer to clients yet: {str(error) or type(error).__name__}"}
    if not isinstance(reply, dict):
        return {"error": "its reply to a client is not a JSON object"}
    return reply
