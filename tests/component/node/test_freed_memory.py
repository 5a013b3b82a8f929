"""What has ended costs no memory, although the garbage collector is off: in a node, the relay and the supervisor."""

import asyncio
import contextlib
import itertools
import json
import os
import signal
import socket
import subprocess
import sys
import threading

import psutil
import pytest

from node_runtime.net import admin_client
from node_runtime.net.peers import outbound
from node_runtime.net.resolver import resolve
from node_runtime.protocol.config import TLS_VARIABLES, Address, format_links, format_peers
from node_runtime.relay.sockets import reset_connection
from node_runtime.tls import client_context
from tests.support.cycles import forbid_cycles
from tests.support.memory_probe import MemoryProbe
from tests.support.nodes import ROOT, Nodes
from tests.support.peers import Peer, each_loop, free_addresses
from tests.support.ports import free_ports
from tests.support.waiting import LIMIT, LOOPS, eventually, run, until
from votesync_cli.cluster.project.certificates import open_authority

TEXT = "x" * 16_000
HALF_LINE = b'{"op":"' + TEXT.encode()
ENDINGS = socket.socket.close, reset_connection
CLIENT_OBJECTS = "ClientConnection", "JsonHandler", "TextHandler", "HttpHandler", "ReadStream", "_AdminConnection"
SESSIONS = (f"s{number}" for number in itertools.count())


def encode(**request):
    return json.dumps(request).encode() + b"\n"


def dial(port, context=None):
    link = socket.create_connection(("127.0.0.1", port), LIMIT)
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return link if context is None else context.wrap_socket(link)


def exchange(link, request, expected=b""):
    """Send a request, and read until the expected part of its reply has come."""
    link.sendall(request)
    reply = b""
    while expected not in reply:
        data = link.recv(65536)
        assert data, reply
        reply += data


def end_in_each_way(connect, request, expected=b""):
    """Send a request on several connections, which are closed or reset, before or after the reply."""
    for end, awaited in itertools.product(ENDINGS, (b"", expected)):
        link = connect()
        exchange(link, request, awaited)
        end(link)


def wait_for_refusal(link, request):
    with link, contextlib.suppress(OSError):  # a reset or an alert of TLS is a refusal too
        link.sendall(request)
        while link.recv(65536):
            pass


def fail_handshakes(port, directory):
    end_in_each_way(lambda: dial(port), b"\x16\x03\x01\x20\x00" + bytes(4000))  # half a record of TLS
    wait_for_refusal(dial(port), b"neither TLS nor a request\n" * 100)
    stranger = open_authority(directory / "stranger", "load")
    link = client_context(str(stranger.ca_file)).wrap_socket(dial(port), do_handshake_on_connect=False)
    with link, pytest.raises(OSError, match=r"SSL|EOF|reset"):
        link.do_handshake()


class ProbedNodes(Nodes):
    """Three nodes that compact their journals. Node 0 requires tokens; the others serve the text protocol too."""

    def __init__(self, directory, loop, has_tls):
        settings = {"FILE": "copies", "KEEP": "recent", "CHECKPOINT_BYTES": "8192", "FAULTS": "1", "ACK_TIMEOUT_MS": "180000"}
        super().__init__(directory, 3, settings)
        self.authority = open_authority(directory, "load")
        self.context = client_context(str(self.authority.ca_file)) if has_tls else None
        self.probes = [MemoryProbe(loop) for _ in range(self.count)]

    def environment_of(self, node):
        files = self.authority.node_certificate(node)
        copy = self.directory / f"copy{node}"
        copy.mkdir(exist_ok=True)
        environment = super().environment_of(node) | {"SHARED_DIR": str(copy)}
        if self.context is not None:
            environment.update(zip(TLS_VARIABLES, files, strict=True))
        if node == 0:
            environment["CLIENT_TOKEN_FILE"] = os.path.join(os.path.dirname(files.key), "token")
        return environment

    def start(self, node):
        return super().start(node, wrapper=self.probes[node].wrapper)

    def dial(self, node):
        return dial(self.client_ports[node], self.context)

    def ask(self, node, **request):
        reply = admin_client.send_request(str(self.data(node)), request, LIMIT)
        assert reply["ok"], reply

    def disturb_links(self, target, kind, **amount):
        for source in {0, 1, 2} - {target}:
            self.ask(source, op="fault", kind=kind, to=[target], **{"from": [source]}, **amount)

    def write_text(self):
        with self.dial(1) as link:
            exchange(link, encode(op="append", session=next(SESSIONS), seq=1, time=1, message=TEXT), b'"round"')

    def wait_until_freed(self):
        """Wait until no node holds more than two connections in each direction for each running peer."""
        links = 2 * (len(self.running) - 1)
        for node in self.running:
            self.probes[node].wait_until_freed(*CLIENT_OBJECTS)
            self.probes[node].wait_until_freed("InboundConnection", "_FaultyOutbound", remaining=2 * links)
            self.probes[node].wait_until_freed("SSLObject", remaining=2 * links)


@pytest.fixture(scope="module", params=itertools.product(LOOPS, ["plain", "tls"]), ids="-".join)
def nodes(request, tmp_path_factory):
    loop, security = request.param
    with ProbedNodes(tmp_path_factory.mktemp("nodes"), loop, security == "tls") as cluster:
        cluster.start_all()
        cluster.leader()
        yield cluster


def serve_json_clients(nodes):
    session = next(SESSIONS)
    hello = encode(op="hello", session=session, writer="w")
    batch = encode(op="append", session=session, seq=1, messages=[[1, TEXT]] * 3)
    for request, expected in (
        (hello + batch, b'"round"'),
        (encode(op="append", session=session, seq=4, time=1, message=TEXT), b'"round"'),
        (encode(op="append", session=session, seq=1, time=1, message="another text"), b"conflict"),
        (encode(op="append", session=session, seq=9, time=1, message=TEXT), b"gap"),
        (encode(op="append", session=session, seq=5, time=-1, message=TEXT), b"bad_time"),
        (encode(op="status") + HALF_LINE, b"healthy"),
        (HALF_LINE + b"\n", b"garbage"),
    ):
        end_in_each_way(lambda: nodes.dial(1), request, expected)


def serve_text_clients(nodes):
    message = b"client/id{1}/timestamp{%b}/message{%b}"
    end_in_each_way(lambda: nodes.dial(1), message % (b"1", TEXT.encode()), b"e")  # `committed` or `sleep`
    end_in_each_way(lambda: nodes.dial(1), message % (b"never", TEXT.encode()), b"error")


def serve_http_clients(nodes):
    for path in b"/health", b"/metrics", b"/missing":
        end_in_each_way(lambda: nodes.dial(1), b"GET %b HTTP/1.1\r\n\r\n" % path, b"HTTP/1.1")


def serve_readers(nodes):
    nodes.write_text()
    end_in_each_way(lambda: nodes.dial(1), encode(op="read"), b'"end"')
    end_in_each_way(lambda: nodes.dial(1), encode(op="read", follow=True), b'"data"')
    end_in_each_way(lambda: nodes.dial(1), encode(op="read", offset=1), b"bad_offset")


def check_tokens(nodes):
    for request, expected in (
        (encode(op="status", token=nodes.authority.token_file.read_text("ascii").strip()), b"healthy"),
        (encode(op="status", token=TEXT), b"wrong_token"),
        (encode(op="status"), b"no_token"),
        (encode(op="read", read_token=TEXT), b"read_denied"),
        (b"GET /health HTTP/1.1\r\n\r\n", b"401"),
        (b"client/", b"requires a token"),
    ):
        end_in_each_way(lambda: nodes.dial(0), request, expected)


def serve_admins(nodes):
    for request in encode(op="status") + HALF_LINE, HALF_LINE + b"\n":
        end_in_each_way(lambda: admin_client.connect(str(nodes.data(0)), LIMIT), request, b'"ok"')


def refuse_handshakes(nodes):
    fail_handshakes(nodes.client_ports[0], nodes.directory)
    fail_handshakes(nodes.peer_ports[0], nodes.directory)
    wait_for_refusal(dial(nodes.peer_ports[0], nodes.context), HALF_LINE)  # without a certificate


def reconnect_peer_and_abort_its_transfer(nodes):
    nodes.end(2, signal.SIGKILL)
    with socket.create_server(("127.0.0.1", nodes.peer_ports[2])) as other_program:
        other_program.settimeout(LIMIT)
        for end in ENDINGS * 2:
            end(other_program.accept()[0])
    nodes.wait_until_freed()
    missed = max(nodes.status(node).get("decided", 0) for node in nodes.running) + 10

    def is_compacted():
        nodes.write_text()
        return all(nodes.status(node).get("compacted", 0) > missed for node in nodes.running)

    until(is_compacted, "the others have deleted the rounds that node 2 lacks")
    nodes.disturb_links(2, "delay", amount=200)
    nodes.start(2)
    until(lambda: nodes.status(2), "node 2 answers")
    until(lambda: nodes.probes[2].count_objects("Transfers.download"), "node 2 downloads a checkpoint")
    nodes.disturb_links(2, "cut")
    skews = itertools.count(5000, 5000)

    def has_given_up():
        nodes.ask(2, op="fault", kind="skew", amount=next(skews), **{"from": [2]})  # so that its timeouts pass sooner
        return not nodes.probes[2].count_objects("Transfers.download")

    until(has_given_up, "node 2 gives the download up")
    for node in 0, 1:
        nodes.ask(node, op="heal")
    until(lambda: nodes.status(2).get("decided", 0) > missed, "node 2 catches up")


@pytest.mark.parametrize(
    "work",
    [
        serve_json_clients,
        serve_text_clients,
        serve_http_clients,
        serve_readers,
        check_tokens,
        serve_admins,
        refuse_handshakes,
        reconnect_peer_and_abort_its_transfer,
    ],
)
def test_invariant_121_a_node_frees_what_has_ended(nodes, work):
    work(nodes)
    nodes.wait_until_freed()


def test_an_open_connection_with_tls_does_not_keep_the_size_of_its_largest_batch(tmp_path):
    count = 60
    batch = encode(op="status", padding=TEXT * 4) * 8 + encode(op="unknown")
    with ProbedNodes(tmp_path, "asyncio", has_tls=True) as cluster, contextlib.ExitStack() as links:
        process = psutil.Process(cluster.start(1).pid)
        exchange(links.enter_context(connect_when_open(lambda: cluster.dial(1))), batch, b"bad_request")
        before = process.memory_info().rss
        for _ in range(count):
            exchange(links.enter_context(cluster.dial(1)), batch, b"bad_request")
        assert (process.memory_info().rss - before) / count < 80 * 1024  # docs/reference/limits.md


@pytest.mark.parametrize("loop", LOOPS)
def test_a_failed_lookup_does_not_keep_what_its_caller_held(loop):
    async def look_up(buffer):
        with contextlib.suppress(UnicodeError):
            await resolve("malformed..name", 1)

    with forbid_cycles():
        run(look_up(bytes(10_000)), loop)
        until(lambda: all("malformed" not in thread.name for thread in threading.enumerate()), "the lookup has ended")


@each_loop
async def test_a_dial_that_times_out_is_freed(tmp_path, monkeypatch):
    monkeypatch.setattr(outbound, "DIAL_SECONDS", 0.02)
    addresses = free_addresses(2)
    peer = Peer(0, addresses, tls=open_authority(tmp_path, "bench").node_certificate(0))
    async with peer:
        with listen(addresses[1].port), forbid_cycles():
            await eventually(lambda: peer.transport.links()[1].dials > 2)
            assert "TimeoutError" in peer.transport.links()[1].error


@each_loop
@pytest.mark.parametrize("has_tls", [False, True])
@pytest.mark.parametrize("is_listening", [False, True])
async def test_a_dial_that_is_interrupted_at_any_moment_is_freed(tmp_path, has_tls, is_listening):
    addresses = free_addresses(2)
    peer = Peer(0, addresses, tls=open_authority(tmp_path, "bench").node_certificate(0) if has_tls else None)
    loop = asyncio.get_running_loop()

    async def dial_for(iterations):
        task = loop.create_task(peer.transport._links[1]._dial())
        for _ in range(iterations):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])

    with listen(addresses[1].port) if is_listening else contextlib.nullcontext(), forbid_cycles():
        for iterations in range(20):
            await dial_for(iterations)


@contextlib.contextmanager
def run_service(*command, **settings):
    probe = MemoryProbe()
    words = [*probe.wrapper, sys.executable, "-m", "node_runtime", *command]
    with subprocess.Popen(words, env=os.environ | settings, cwd=ROOT, stdout=subprocess.DEVNULL) as process:
        try:
            yield probe
        finally:
            process.terminate()


def connect_when_open(connect):
    def try_connect():
        with contextlib.suppress(ConnectionRefusedError, FileNotFoundError):
            return connect()

    return until(try_connect, "the service listens")


def listen(port):
    listener = socket.create_server(("127.0.0.1", port))
    listener.settimeout(LIMIT)
    return listener


def accept_request(listener):
    """Return the next connection that sends something. Outside Linux, the relay's probes arrive too."""
    while True:
        link, _ = listener.accept()
        link.settimeout(LIMIT)
        with contextlib.suppress(ConnectionResetError):
            if link.recv(65536):
                return link
        link.close()


def test_invariant_121_the_relay_frees_what_has_ended(tmp_path, capfd):
    """The relay has no TLS, and always runs the event loop of asyncio."""
    entrance, absent, peer, client = (Address("127.0.0.1", port) for port in free_ports(4))
    settings = {
        "NODES": format_peers({0: absent, 1: client}),
        "PEERS": format_peers({0: absent, 1: peer}),
        "LINKS": format_links({(0, 1): entrance}),
    }

    def connect_admin():
        return connect_when_open(lambda: admin_client.connect(str(tmp_path), LIMIT))

    with run_service("links", DATA_DIR=str(tmp_path), FAULTS="1", **settings) as probe, connect_admin() as admin:
        faults = {"cut": {}, "delay": {"amount": 5}, "rate": {"amount": 1}, "drop": {"amount": 100}, "reorder": {"amount": 100}}
        with listen(peer.port) as node:
            for kind, end_caller, end_callee in itertools.product(faults, ENDINGS, ENDINGS):
                caller = connect_when_open(lambda: dial(entrance.port))
                caller.sendall(b"ASK\n")
                callee = accept_request(node)
                exchange(admin, encode(op="fault", node=0, kind=kind, **faults[kind]), b'"ok": true')
                caller.sendall(HALF_LINE)
                end_caller(caller)
                end_callee(callee)
                exchange(admin, encode(op="heal", node=0), b'"ok": true')
            exchange(admin, encode(op="fault", node=0, kind="dup", amount=100), b'"ok": true')
            for end in ENDINGS:
                with dial(entrance.port) as caller:
                    caller.sendall(b"ASK\n")
                    accept_request(node).close()
                end(accept_request(node))  # the connection that repeats the line
            with socket.socket(type=socket.SOCK_DGRAM) as sender:
                sender.sendto(HALF_LINE[:4000], (entrance.host, entrance.port))
        with listen(client.port) as node:
            exchange(admin, encode(op="status", node=1), b"healthy")  # it gets no answer in time
        with listen(client.port) as node:
            admin.sendall(encode(op="status", node=1))
            reset_connection(accept_request(node))
        exchange(admin, b"", b"healthy")
        end_in_each_way(connect_admin, encode(op="status", node=0) + HALF_LINE, b"healthy")
        probe.wait_until_freed("Stream", "_Entrance")
        assert "AttributeError" not in capfd.readouterr().err, "nothing uses a stream after it is detached"
        probe.wait_until_freed("StreamReader", remaining=1)


@pytest.mark.parametrize("has_tls", [False, True])
def test_invariant_121_the_supervisor_frees_what_has_ended(tmp_path, has_tls):
    """The supervisor has threads instead of an event loop."""
    port, node_port = free_ports(2)
    settings = {"STATE_DIR": str(tmp_path), "DATA_DIR": str(tmp_path), "SUPERVISOR_PORT": str(port), "BIND": "127.0.0.1"}
    settings |= {"RUN": "a", "CLUSTER": "load", "ID": "0", "PORT": str(node_port), "PEERS": f"0=127.0.0.1:{node_port}"}
    context = None
    if has_tls:
        authority = open_authority(tmp_path, "load")
        settings.update(zip(TLS_VARIABLES, authority.node_certificate(0), strict=True))
        context = client_context(str(authority.ca_file), authority.operator_certificate())
    with run_service("supervise", "sleep", "1000", **settings) as probe:
        connect_when_open(lambda: dial(port)).close()
        fail_handshakes(port, tmp_path)
        for op in "look", "files", "read", "admin", "connect", "unknown":
            request = encode(op=op, request={"op": "status"}, body=len(TEXT)) + TEXT.encode()
            end_in_each_way(lambda: dial(port, context), request, b'"ok"')
        with listen(node_port) as node:
            for end in ENDINGS:
                link = dial(port, context)
                exchange(link, encode(op="connect"), b'"ok":true')
                link.sendall(HALF_LINE)
                end(accept_request(node))
                end(link)
        # Its port, the last connection that it has accepted, and the port and the connection of the probe.
        probe.wait_until_freed("socket", "SSLSocket", remaining=4)
