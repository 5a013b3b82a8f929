"""The request `hold`: whole connections and datagrams arrive after later ones, when they are released."""

import asyncio
import contextlib
import socket

import pytest

from node_runtime.protocol.config import LinksConfig
from node_runtime.relay.proxy import Relay
from node_runtime.relay.service import AdminHandler
from tests.support.peers import free_addresses
from tests.support.stream_server import serve_streams
from tests.support.waiting import eventually


@contextlib.asynccontextmanager
async def start_links(directory):
    """Yield the handler, the address at which node 0 reaches node 1, and a list of what node 1 has heard."""
    nodes = free_addresses(3)
    link = nodes.pop(2)
    heard = []

    async def hear(reader, writer):
        with contextlib.closing(writer):
            async for line in reader:
                heard.append(line)

    class Datagrams(asyncio.DatagramProtocol):
        def datagram_received(self, data, _):
            heard.append(data)

    address = nodes[1].host, nodes[1].port
    config = LinksConfig(nodes, nodes, {}, str(directory), faults_allowed=True)
    handler = AdminHandler(config, Relay(nodes, {(0, 1): link}), lambda _: None)
    receiver, _ = await asyncio.get_running_loop().create_datagram_endpoint(Datagrams, address)
    async with serve_streams(hear, *address):
        handler.start()
        try:
            await handler.answer({"op": "open"})
            yield handler, (link.host, link.port), heard
        finally:
            receiver.close()
            await handler.relay.close()


def send(kind, address, data):
    with socket.socket(type=kind) as sender:
        sender.connect(address)
        sender.send(data)


async def hold(handler, targets, release=0):
    return await handler.answer({"op": "hold", "node": 0, "to": targets, "release": release})


@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=["connections", "datagrams"])
async def test_held_messages_arrive_after_later_ones_and_the_oldest_first(tmp_path, kind):
    async with start_links(tmp_path) as (handler, link, heard):
        await hold(handler, [1])
        for data in b"1\n", b"2\n":
            send(kind, link, data)
        await eventually(lambda: len(handler.relay.late[0]) == 2)
        assert await hold(handler, []) == {"ok": True, "held": 2}
        send(kind, link, b"3\n")
        await eventually(lambda: heard)
        assert await hold(handler, [], release=1) == {"ok": True, "held": 1}
        await eventually(lambda: len(heard) == 2)
        assert heard == [b"3\n", b"1\n"]


async def test_an_open_connection_is_never_held(tmp_path):
    async with start_links(tmp_path) as (handler, link, heard):
        with socket.create_connection(link) as sender:
            sender.send(b"a\n")
            await eventually(lambda: heard)
            await hold(handler, [1])
            sender.send(b"b\n")
            await eventually(lambda: len(heard) == 2)
        assert await hold(handler, []) == {"ok": True, "held": 0}


@pytest.mark.parametrize(("targets", "release"), [(None, 0), ([7], 0), ([[1]], 0), ([1], -1), ([1], "all")])
async def test_a_malformed_request_is_refused(tmp_path, targets, release):
    async with start_links(tmp_path) as (handler, _, _):
        assert not (await hold(handler, targets, release))["ok"]
