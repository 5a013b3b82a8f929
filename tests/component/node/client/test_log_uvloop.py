"""Under uvloop, the library closes each of its descriptors once."""

import asyncio
import os
import socket
import ssl
from types import SimpleNamespace

import pytest

import votesync
from node_runtime.client.async_driver import _Connection
from node_runtime.protocol.config import Address
from tests.support.gateway_node import FakeNode, texts
from tests.support.waiting import LIMIT

uvloop = pytest.importorskip("uvloop")


def test_a_cancelled_connect_leaves_no_socket_with_a_closed_descriptor():
    sockets = []

    class OldLoop(uvloop.Loop):
        """Cancels the first connect as uvloop 0.22.1 does in `create_connection` of loop.pyx: the socket is not detached."""

        async def create_connection(self, factory, *, sock, **options):
            sockets.append(sock)
            if len(sockets) == 1:
                os.close(sock.fileno())
                raise asyncio.CancelledError
            return await super().create_connection(factory, sock=sock, **options)

    async def append():
        async with FakeNode() as node, votesync.open_async(str(node.address), timeout=LIMIT) as log:
            await log.append("text")
            assert texts(node) == ["text"]

    with asyncio.Runner(loop_factory=OldLoop) as runner:
        runner.run(append())
    assert {sock.detach() for sock in sockets} == {-1}


def test_a_socket_that_uvloop_has_not_taken_keeps_its_descriptor():
    async def connect(link, connection):
        with socket.socket() as sock:
            with pytest.raises(ValueError, match="hostname"):
                await connection.open_transport(sock, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
            assert sock.fileno() != -1

    async def run():
        await _Connection(SimpleNamespace(_connect=connect), SimpleNamespace(address=Address(None, 1))).opening

    uvloop.run(run())
