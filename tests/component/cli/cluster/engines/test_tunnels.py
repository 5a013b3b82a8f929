"""Connections that reach a node through another program: `docker exec`, or a supervisor."""

import contextlib
import os
import socket
import subprocess
import sys
import threading
from types import SimpleNamespace

import docker
import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.config import Address
from node_runtime.supervisor.port import MAX_CONNECTIONS, OperatorPort
from tests.support.ports import free_port
from tests.support.waiting import LIMIT
from votesync_cli.cluster.engines.docker.exec_stream import ExecFrames, adapt_pipe, start_exec
from votesync_cli.cluster.engines.docker.tunnel import PROGRAM
from votesync_cli.cluster.engines.swarm.connection import connect_supervisor
from votesync_cli.cluster.engines.tunnels import start_tunnel
from votesync_cli.errors import CommandFailed


@given(st.lists(st.tuples(st.sampled_from([1, 2]), st.binary(max_size=20))), st.integers(1, 30))
def test_the_output_of_docker_exec_is_the_same_wherever_the_reads_end(frames, size):
    data = b"".join(bytes([stream, 0, 0, 0]) + len(payload).to_bytes(4) + payload for stream, payload in frames)
    decoder = ExecFrames()
    output = b"".join(decoder.decode(data[start : start + size]) for start in range(0, len(data), size))
    assert output == b"".join(payload for stream, payload in frames if stream == 1)


def test_the_response_of_an_attached_stream_is_not_left_to_the_garbage_collector():
    def answer_and_hold(server):
        with server.accept()[0] as engine:
            engine.recv(65536)
            engine.sendall(b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
            while engine.recv(65536):
                pass

    responses = []
    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=answer_and_hold, args=[server], daemon=True).start()
        with docker.APIClient(f"tcp://127.0.0.1:{server.getsockname()[1]}", version="1.41") as api:
            api.trust_env = False
            api.hooks["response"].append(lambda response, **_: responses.append(response))
            with start_exec(api, "command") as sock:
                assert not responses[0].raw.closed
            assert responses[0].raw.closed
            assert sock.fileno() == -1


def open_tunnel(far):
    with contextlib.ExitStack() as cleanup:
        return start_tunnel(cleanup.enter_context(far), cleanup)


def open_pipe(far):
    """Adapt a pipe that has only those methods of the SDK's named pipe which use overlapped I/O."""
    return adapt_pipe(SimpleNamespace(recv_into=far.recv_into, sendall=far.sendall, settimeout=far.settimeout))


@pytest.mark.parametrize("wrap", [open_tunnel, open_pipe])
def test_megabytes_pass_in_both_directions_at_once_and_then_the_end(wrap):
    node, far = socket.socketpair()
    data = os.urandom(3_000_000)
    with far, wrap(far) as client, client.makefile("rb") as answers:
        client.settimeout(LIMIT)
        with node, node.makefile("rb") as requests:
            for sock in (client, node):
                threading.Thread(target=sock.sendall, args=[data], daemon=True).start()
            assert answers.read(len(data)) == data
            assert requests.read(len(data)) == data
        assert answers.read() == b""


@pytest.mark.parametrize("closing", ["node", "client"])
def test_the_program_beside_the_node_ends_with_either_side(closing):
    with socket.create_server(("127.0.0.1", 0)) as server:
        command = [sys.executable, "-I", "-S", "-c", PROGRAM, f"127.0.0.1:{server.getsockname()[1]}"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as program:
            program.stdin.write(b"\n?")
            with server.accept()[0] as node:
                assert node.recv(1) == b"?"
                node.sendall(b"!\n")
                assert [program.stdout.readline() for _ in range(2)] == [b"\n", b"!\n"]
                (node if closing == "node" else program.stdin).close()
                assert program.wait(LIMIT) == 0


def open_operator_port(connect):
    port = free_port()
    OperatorPort(Address("127.0.0.1", port), "lab", None, lambda *_: ({"ok": True}, b""), connect).open()
    return lambda: connect_supervisor("127.0.0.1", port, "node 0", None)


def test_connections_through_a_supervisor_leave_the_operator_its_slots():
    def connect():
        node, far = socket.socketpair()
        nodes.append(stack.enter_context(node))
        return far

    nodes = []
    supervisor = open_operator_port(connect)
    with contextlib.ExitStack() as stack:
        for _ in range(MAX_CONNECTIONS + 1):
            stack.enter_context(supervisor()).connect_to_node().sendall(b"?")
            assert nodes[-1].recv(1) == b"?"
        assert stack.enter_context(supervisor()).ask("look").header["ok"]


def test_a_node_that_does_not_listen_is_reported_as_starting_or_stopping():
    def refuse():
        raise ConnectionRefusedError

    with open_operator_port(refuse)() as link, pytest.raises(CommandFailed, match="starting or stopping"):
        link.connect_to_node()
