"""The links behave like a plain network, and report what their faults did."""

import asyncio
import contextlib
import json
import socket
import sys
import threading
import zlib

import pytest

from node_runtime.protocol.config import Address
from node_runtime.relay import sockets
from node_runtime.relay.proxy import Relay
from node_runtime.relay.traffic import TrafficLog
from tests.support import network_checks
from tests.support.peers import free_addresses
from tests.support.relay_link import Link
from tests.support.waiting import eventually

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs socket options of Linux")


@contextlib.contextmanager
def small_server(address):
    listener, udp = network_checks.listen(address.host, address.port)
    threading.Thread(target=network_checks.serve, args=(listener, udp), daemon=True).start()
    with listener, udp:
        yield
        for sock in (listener, udp):
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)


@pytest.mark.parametrize("has_links", [True, False])
@pytest.mark.parametrize("check", network_checks.EXPECTED)
async def test_a_program_gives_the_same_result_with_and_without_the_links(check, has_links):
    async with Link() as link:
        with small_server(link.peers[1]):
            await link.relay.wait_for_open_links()
            address = link.begin if has_links else link.peers[1]
            result = await asyncio.to_thread(getattr(network_checks, check), (address.host, address.port))
    assert result == network_checks.EXPECTED[check]


@on_linux
@pytest.mark.parametrize("cut", [(0, 1), (1, 0)])
async def test_a_connection_across_a_cut_gets_no_answer_until_it_is_healed(cut):
    async with Link() as link, link.node():
        await link.relay.wait_for_open_links()
        link.fault("cut", *cut)
        attempt = asyncio.create_task(link.call())
        await eventually(lambda: link.relay.traffic[0, 1].blocked)
        assert not attempt.done()
        assert link.relay.traffic[0, 1].connections == 0
        link.heal()
        (await attempt)[1].close()


@on_linux
async def test_a_probe_finds_a_listener_that_never_sees_it():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        assert await sockets.probe_port(*address) is True
        assert address[1] in sockets.list_listening_ports()
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
    assert await sockets.probe_port(*address) is False


@on_linux
async def test_links_that_share_an_address_are_told_apart_by_their_senders():
    first, second, third, shared = free_addresses(4).values()
    peers = {0: first, 1: Address("127.0.0.2", second.port), 2: Address("127.0.0.3", third.port)}
    link = Link()
    link.peers = peers
    link.relay = Relay(peers, {(1, 0): shared, (2, 0): shared})

    async def call(source):
        _, writer = await asyncio.open_connection(shared.host, shared.port, local_addr=(peers[source].host, 0))
        writer.close()

    async with link:
        with socket.create_server((first.host, first.port)):
            await link.relay.wait_for_open_links()
            link.fault("cut", 1, 0)
            blocked = asyncio.create_task(call(1))
            await call(2)
            await eventually(lambda: link.relay.traffic[1, 0].blocked and link.relay.traffic[2, 0].connections)
            assert not blocked.done()
            link.heal()
            await blocked
            await eventually(lambda: link.relay.traffic[1, 0].connections)


async def test_a_datagram_arrives_from_the_address_in_peers_unless_a_cut_drops_it():
    first, second, forth, back = ((address.host, address.port) for address in free_addresses(4).values())
    link = Link()
    link.peers = {0: Address(*first), 1: Address(*second)}
    link.relay = Relay(link.peers, {(0, 1): Address(*forth), (1, 0): Address(*back)})
    async with link:
        with socket.socket(type=socket.SOCK_DGRAM) as sender, socket.socket(type=socket.SOCK_DGRAM) as receiver:
            sender.bind(first)
            receiver.bind(second)
            receiver.setblocking(False)
            link.fault("cut", 0, 1)
            sender.sendto(b"lost", forth)
            await eventually(lambda: link.relay.traffic[0, 1].dropped == 1)
            link.heal()
            sender.sendto(b"heard", forth)
            assert await asyncio.get_running_loop().sock_recvfrom(receiver, 99) == (b"heard", back)
    assert link.relay.traffic[0, 1].datagrams == 2


@pytest.mark.parametrize(
    ("fault", "data", "counter", "fate", "copies"),
    [
        (("drop", 100), b"a line\n", "dropped", "dropped", 0),
        (("drop", 100), b"no line", "dropped", "dropped", 0),
        (("dup", 100), b"no line", "spared", None, 1),
        (("dup", 100), b"a line\n", "spared", None, 1),  # it may be a request or a greeting
        (("delay", 5), b"no line", "delayed", "delayed", 1),
        (("cut", None), b"a line\n", "held", "held", 0),
    ],
)
async def test_what_a_fault_does_to_a_message_is_counted_and_recorded(fault, data, counter, fate, copies):
    written = []
    kind, amount = fault
    async with Link(TrafficLog(written.append)) as link, link.node():
        _, writer = await link.call()
        await eventually(lambda: link.relay.streams)
        link.fault(kind, 0, 1, **({} if amount is None else {"amount": amount}))
        writer.write(data)
        await eventually(lambda: written)
        traffic = link.relay.traffic[0, 1]
        writer.close()
    assert [name for name in ("dropped", "spared", "duplicated", "delayed", "held") if getattr(traffic, name)] == [counter]
    record = json.loads(written[0].splitlines()[0])
    assert (record["from"], record["to"], record["text"]) == (0, 1, data.decode())
    assert (record.get("fate"), len(record["arrives"])) == (fate, copies)


async def test_a_repeated_message_is_recorded_with_both_copies():
    written = []
    async with Link(TrafficLog(written.append)) as link, link.node():
        _, writer = await link.call()
        link.fault("dup", 0, 1, amount=100)
        writer.write(b"message 1\nmessage 2\n")
        await eventually(lambda: written)
        writer.close()
    record = json.loads(written[0].splitlines()[1])
    assert (record["text"], record["fate"], len(record["arrives"])) == ("message 2\n", "duplicated", 2)


@pytest.mark.parametrize("pack", [bytes, lambda data: b"\x20\0\0\0" + zlib.compress(data)])
async def test_a_node_that_introduces_itself_by_its_address_is_noticed(pack):
    async with Link() as link, link.node():
        reader, writer = await link.call()
        writer.write(b"hello\n")
        await reader.readline()
        assert not link.relay.traffic[0, 1].names_own_address
        writer.write(pack(f"I am {link.peers[0]}".encode()))
        await eventually(lambda: link.relay.traffic[0, 1].names_own_address)
        writer.close()


async def test_messages_past_the_limit_are_counted_instead_of_recorded():
    written = []
    log = TrafficLog(written.append, burst_bytes=1000)
    for _ in range(500):
        log.add(lambda: {"text": "x" * 100})
    log.flush()
    *kept, last = map(json.loads, b"".join(written).splitlines())
    assert 0 < len(kept) < 100
    assert last["unrecorded"] == 500 - len(kept)
