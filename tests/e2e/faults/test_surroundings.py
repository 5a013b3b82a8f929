"""What happens around a node: other kernels, a full disk, no descriptors, a journal that somebody removes."""

import json
import os
import resource
import signal
import socket
import struct
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from node_runtime.net import admin_client
from node_runtime.net.admin_client import connect
from node_runtime.protocol.budget import pending_bytes_per_node
from node_runtime.protocol.codec import encode_hello
from node_runtime.protocol.config import NodeConfig
from tests.support.nodes import ROOT, Nodes
from tests.support.waiting import LIMIT, LOOPS, until

KERNELS = Path(__file__).with_name("kernels")
LONG = "x" * 12_000  # a few such messages fill a segment
SMALL = {"SEGMENT_BYTES": "65536", "ACK_TIMEOUT_MS": "500"}


def kernel(name: str, **told: object) -> dict[str, str]:
    """The environment in which the system answers a node as another one would (`kernels`)."""
    return {"PYTHONPATH": os.pathsep.join([str(KERNELS), str(ROOT)]), "KERNEL": name} | {n: str(v) for n, v in told.items()}


def say(link: socket.socket, request: bytes) -> dict[str, object]:
    """Send a JSON line; the reply."""
    link.sendall(request)
    return dict(json.loads(link.makefile("rb").readline()))


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux changes the limits of another process")
@pytest.mark.parametrize("loop", LOOPS)
def test_a_moment_without_descriptors_ends_no_port(loop, tmp_path):
    hello = encode_hello(NodeConfig.from_env({"ID": "0", "PEERS": "0=h:1", "CLUSTER": "load"}).cluster_tag, 1)
    with Nodes(tmp_path, 1, {} if loop == "uvloop" else kernel("plain")) as nodes, ExitStack() as links:
        process = nodes.start(0)
        nodes.leader()
        early = links.enter_context(nodes.dial(0))
        say(early, b'{"op":"status"}\n')
        usual = resource.prlimit(process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (len(os.listdir(f"/proc/{process.pid}/fd")), usual[1]))
        peer = links.enter_context(socket.create_connection(("127.0.0.1", nodes.peer_ports[0]), LIMIT))
        admin = links.enter_context(connect(str(tmp_path / "data0"), LIMIT))
        client = links.enter_context(nodes.dial(0))
        for _ in range(3):  # so often, it has looked at all its ports since
            assert say(early, b'{"op":"status"}\n')["ok"]
        resource.prlimit(process.pid, resource.RLIMIT_NOFILE, usual)
        peer.sendall(hello)
        assert peer.recv(2) == b"VS"
        assert say(admin, b'{"op":"health"}\n')["healthy"]
        assert say(client, b'{"op":"hello","session":"a"}\n')["last_seq"] == 0
        assert nodes.end(0) == 0


def append(link: socket.socket, seq: int) -> dict[str, object]:
    """Send a long message; the reply."""
    return say(link, json.dumps({"op": "append", "session": "a", "seq": seq, "time": seq, "message": LONG}).encode() + b"\n")


def hang_up(port: int) -> None:
    """Connect and reset the connection at once."""
    with socket.create_connection(("127.0.0.1", port), LIMIT) as link:
        link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


@pytest.mark.parametrize("name", ["macos", "virtiofs", "musl"])
def test_a_node_works_on_another_kernel(name, tmp_path):
    with Nodes(tmp_path, 1, kernel(name, MOUNT=tmp_path) | SMALL) as nodes:
        for run in range(2):
            process = nodes.start(0)
            nodes.leader()
            process.send_signal(signal.SIGSTOP)  # so that each connection is reset before the node accepts it
            for port in [nodes.client_ports[0], nodes.peer_ports[0]] * 10:
                hang_up(port)
            process.send_signal(signal.SIGCONT)
            with nodes.dial(0) as link:
                assert all(append(link, 10 * run + seq)["ok"] for seq in range(1, 11))
            assert nodes.end(0) == 0, nodes.errors(0).read_text()
    assert (tmp_path / "shared" / "output.txt").read_text().count(LONG) == 20
    assert len(list((tmp_path / "data0" / "journal").glob("*.log"))) > 2


def test_invariant_25_a_node_whose_disk_is_full_says_so_and_goes_on_when_there_is_room(tmp_path):
    full = tmp_path / "full"
    with Nodes(tmp_path, 3, kernel("full", FULL=full) | SMALL) as nodes:
        for node in range(3):
            nodes.start(node)
        node = nodes.leader()
        full.touch()
        with nodes.dial(node) as link:
            seq = 1
            while (answer := append(link, seq))["ok"]:
                seq += 1
            assert (answer["code"], answer["retry"]) == ("no_quorum", True)
            until(
                lambda: all("no room for the journal" in nodes.status(each).get("why", "") for each in range(3)), "all say so"
            )
            assert admin_client.send_request(str(tmp_path / f"data{node}"), {"op": "health"})["healthy"] is False
            assert "no room" in str(append(link, seq)["error"])
            for _ in range(
                pending_bytes_per_node(3) // 16_000 + 2
            ):  # what is turned away must not use up the room of the queue
                request = {"op": "append", "session": "impatient", "seq": 1, "time": 1, "message": "y" * 16_000}
                link.sendall(json.dumps(request).encode() + b"\n")
                assert b"no room" in link.recv(4096)
            full.unlink()
            until(lambda: append(link, seq)["ok"], "the same message is taken")
        nodes.leader()
        assert [nodes.end(each) for each in range(3)] == [0, 0, 0]
    assert (tmp_path / "shared" / "output.txt").read_text().count(LONG) == seq


@pytest.mark.parametrize("lost", ["data0", "data0/journal"])
def test_invariant_28_a_node_ends_when_its_journal_is_removed(lost, tmp_path):
    with Nodes(tmp_path, 1) as nodes:
        process = nodes.start(0)
        nodes.leader()
        (tmp_path / lost).rename(tmp_path / "elsewhere")
        assert process.wait(LIMIT) == 1
        said = nodes.errors(0).read_text().splitlines()[-1]
        assert "was removed or replaced while this node was running" in said
        assert "votesync up" in said
