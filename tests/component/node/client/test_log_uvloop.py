"""Under uvloop, the library closes each of its descriptors once."""

import asyncio
import os

import pytest

import votesync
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
