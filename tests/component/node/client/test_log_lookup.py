"""The library looks for its cluster, and connects to it, whatever the program has done to its process."""

import asyncio
import socket
import ssl
import subprocess
import sys
from pathlib import Path

import pytest

import votesync
from node_runtime.client import places
from node_runtime.client.credentials import Access, Credentials
from node_runtime.client.places import ClusterLocation
from node_runtime.client.sockets import BlockingConnection
from node_runtime.protocol.config import Address
from node_runtime.tls import client_context
from tests.support.gateway_node import FakeNode
from tests.support.waiting import LIMIT
from votesync_cli.cluster.project.certificates import open_authority

PROGRAM = """
import os, signal, sys, votesync
statuses = []
if sys.argv[1] == "ignored":
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
else:
    import subprocess
    subprocess.Popen.wait = lambda process, timeout=None: statuses or statuses.append(os.waitpid(process.pid, 0)[1])
try:
    votesync.open()
except votesync.NoClusterError as error:
    print(statuses, error)
"""


@pytest.mark.parametrize(("children", "statuses"), [("ignored", "[]"), ("collected", "[0]")])
def test_the_output_of_the_lookup_tells_its_failure_and_its_exit_code_does_not(tmp_path, children, statuses):
    command = [sys.executable, "-c", PROGRAM, children]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=LIMIT, check=True)
    assert done.stdout.startswith(f"{statuses} ")
    assert "votesync up" in done.stdout


def test_a_command_line_that_cannot_be_imported_is_named(tmp_path, monkeypatch):
    (tmp_path / "typer.py").write_text("raise ModuleNotFoundError('typer is missing')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with pytest.raises(votesync.NoClusterError, match=r"^cannot look for the cluster: ModuleNotFoundError: typer is missing$"):
        votesync.open(tmp_path)


async def test_reading_needs_no_ssl_socket_which_gevent_breaks_if_it_patches_late(tmp_path, monkeypatch):
    authority = open_authority(tmp_path, "test")
    tokens = [path.read_text().strip() for path in (authority.token_file, authority.read_token_file)]
    files = authority.node_certificate(0)
    async with FakeNode(tls=files, token_file=str(Path(files.key).with_name(authority.token_file.name))) as node:
        access = Access("test", ((0, node.address),), Credentials(client_context(str(authority.ca_file)), *tokens))
        monkeypatch.setattr(places, "locate", lambda _: ClusterLocation(access))
        monkeypatch.setattr(ssl.SSLContext, "wrap_socket", None)
        texts = [str(number) * 1000 for number in range(100)]  # more than one `recv` returns
        node.write(*texts)
        assert await asyncio.to_thread(lambda: [entry.text for entry in votesync.open(timeout=LIMIT).read()]) == texts


@pytest.mark.parametrize("has_tls", [False, True])
def test_a_reader_gives_up_a_node_that_says_nothing(has_tls):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        credentials = Credentials(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if has_tls else None)
        if has_tls:
            credentials.tls.check_hostname = False
        connection = BlockingConnection(Address(*silent.getsockname()), credentials)
        with pytest.raises(TimeoutError):  # noqa: PT012 - with TLS, the first of the two waits
            connection.open(b"read\n", 0.05)
            connection.receive(1, 0.05)
        connection.close()
