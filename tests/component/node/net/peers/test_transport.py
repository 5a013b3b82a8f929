"""Nodes that communicate over real sockets: in order, in batches, across restarts of a peer, with bounded queues."""

import asyncio
import socket
from typing import Any

import pytest

from node_runtime.clock import steady_ticks
from node_runtime.net.peers import outbound
from node_runtime.net.peers.inbound import USER_TIMEOUT_MS, configure_socket
from node_runtime.net.peers.outbound import MAX_QUEUE, STALLED_SWEEPS
from node_runtime.net.peers.transport import Transport
from node_runtime.protocol.codec import (
    MAX_FRAME,
    encode_frame,
    encode_hello,
    encode_hello_answer,
)
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import Forward, PeerMessage, RoundMessage
from tests.support.peers import FaultyPeer, Peer, RawConnection, each_loop, free_addresses, peers_of, vote
from tests.support.stream_server import serve_streams
from tests.support.waiting import LIMIT, eventually


def big(size: int) -> Forward:
    return Forward(1, (RoundMessage(1, 0, "c", 1, b"x" * size),))


@each_loop
async def test_five_nodes_all_hear_each_other_in_order():
    peers = peers_of(5)
    for peer in peers:
        await peer.transport.start()
    await eventually(lambda: all(peer.linked() for peer in peers))
    for number in range(0, 2000, 10):
        for peer in peers:
            for one in range(number, number + 10):
                peer.transport.broadcast(peer.others, vote(one))
            peer.transport.flush()
        await asyncio.sleep(0)
    await eventually(lambda: all(len(peer.messages) == 8000 for peer in peers))
    for peer in peers:
        for other in peer.others:
            assert peer.heard(other) == [vote(number) for number in range(2000)]
        assert sorted(peer.links) == [(other, True) for other in peer.others]
        assert peer.refused == []
        state = peer.transport.links()[peer.others[0]]
        assert (state.sent, state.received, state.inbound, state.dropped, state.queued) == (2000, 2000, 2, 0, 0)
    for peer in peers:
        await peer.transport.close()


@each_loop
async def test_large_and_small_messages_keep_their_order():
    one, two = peers_of(2)
    async with one, two:
        await eventually(lambda: one.linked() and two.linked())
        messages: list[PeerMessage] = [vote(1), big(1_500_000), vote(2), big(1), big(2_000_000), vote(3)]
        one.say(1, *messages)
        await eventually(lambda: len(two.messages) == len(messages))
        assert two.heard(0) == messages


@each_loop
async def test_the_largest_frame_gets_through():
    one, two = peers_of(2)
    async with one, two:
        await eventually(lambda: one.linked())
        message = big(MAX_FRAME - 60)
        one.say(1, message)
        await eventually(lambda: two.messages)
        assert two.heard(0) == [message]


async def test_nothing_is_sent_before_flush():
    one, two = peers_of(2)
    async with one, two:
        await eventually(lambda: one.linked() and two.linked())
        one.transport.send(1, vote(1))
        two.say(0, vote(2))
        await eventually(lambda: one.messages)
        assert two.messages == []
        assert one.transport.links()[1].queued > 0
        one.transport.flush()
        await eventually(lambda: two.messages)


async def test_messages_to_a_dead_link_are_dropped_and_counted():
    one, _ = peers_of(2)
    async with one:
        one.say(1, vote(1), vote(2))
        one.transport.broadcast([1], vote(3))
        state = one.transport.links()[1]
        assert (state.connected, state.dropped, state.queued) == (False, 3, 0)


@each_loop
async def test_a_returning_peer_is_reconnected():
    one, two = peers_of(2)
    async with one:
        for run in range(3):
            async with Peer(1, dict(two.config.peers)) as two:
                await eventually(lambda: one.linked() and two.linked())
                one.say(1, vote(run))
                two.say(0, vote(run))
                await eventually(lambda: two.messages and len(one.messages) > run)  # noqa: B023 — awaited in its own turn
                assert two.heard(0) == [vote(run)]
            await eventually(lambda: not one.linked())
        assert one.links == [(1, True), (1, False)] * 3
        assert one.heard(1) == [vote(0), vote(1), vote(2)]
        assert one.refused == []


@each_loop
async def test_a_peers_own_connection_ends_the_backoff(monkeypatch):
    monkeypatch.setattr(outbound, "MIN_BACKOFF_SECONDS", 2 * LIMIT)
    monkeypatch.setattr(outbound, "MAX_BACKOFF_SECONDS", 2 * LIMIT)
    one, two = peers_of(2)
    async with one:
        await eventually(lambda: "Refused" in one.transport.links()[1].error)
        async with two:
            await eventually(one.linked)


@each_loop
async def test_a_peers_own_connection_ends_a_lookup_that_hangs(monkeypatch):
    lookups = []

    async def resolve(host, port):
        lookups.append(port)
        if len(lookups) == 3:  # after the check that the peer has a name, and the first dial
            await asyncio.Event().wait()
        return [host]

    monkeypatch.setattr(outbound, "resolve", resolve)
    one, two = peers_of(2)
    async with one:
        await eventually(lambda: len(lookups) == 3)
        async with two:
            await eventually(one.linked)


async def test_many_connections_of_a_peer_end_the_backoff_only_once(monkeypatch):
    monkeypatch.setattr(outbound, "MIN_BACKOFF_SECONDS", 2 * LIMIT)
    monkeypatch.setattr(outbound, "MAX_BACKOFF_SECONDS", 2 * LIMIT)
    monkeypatch.setattr(outbound, "HURRY_INTERVAL_TICKS", 2 * LIMIT * 1_000_000)
    one, _ = peers_of(2)
    async with one:
        await eventually(lambda: "Refused" in one.transport.links()[1].error)
        for _ in range(10):
            connection = await RawConnection.dial(one.address, encode_hello(one.config.cluster_tag, 1))
            await connection.reader.read(1)
            await eventually(lambda: one.transport.links()[1].dials > 1)
            connection.close()
        assert one.transport.links()[1].dials == 2


@pytest.mark.parametrize("host", ["127.0.0.1", "no..name"])
async def test_a_removed_node_is_dialed_only_when_there_is_a_message_for_it(monkeypatch, host):
    monkeypatch.setattr(outbound, "MAX_BACKOFF_SECONDS", 0.002)
    monkeypatch.setattr(outbound, "LOOKUP_PAUSE_SECONDS", 0)
    one = Peer(0, {node: Address(host, address.port) if node else address for node, address in free_addresses(3).items()})
    members = {1, 2}
    one.transport = Transport(one.config, one, is_member=members.__contains__)

    def count_dials(node):
        return one.transport.links()[node].dials

    async def await_dials_of_member():
        target = count_dials(1) + 20
        await eventually(lambda: count_dials(1) > target)

    async with one:
        await eventually(lambda: count_dials(2) > 2)
        members.remove(2)
        await await_dials_of_member()
        before = count_dials(2)
        await await_dials_of_member()
        assert count_dials(2) == before
        one.say(2, vote(1))
        await eventually(lambda: count_dials(2) > before)
        await await_dials_of_member()
        assert count_dials(2) == before + 1


async def test_a_node_that_took_over_a_node_id_is_found_at_its_own_address():
    one, two = peers_of(2)
    moved = free_addresses(1)[0]
    async with one, Peer(0, {0: two.address, 1: one.address}):  # somebody else has the port of the node before
        async with Peer(1, {0: one.address, 1: moved}):
            one.transport.connect({1: moved})
            await eventually(one.linked)
        await eventually(lambda: not one.linked())
    async with one, two:
        one.transport.connect({1: moved})
        await eventually(one.linked)


async def test_invariant_88_a_former_node_at_the_old_address_is_passed_over():
    """Node 1 was replaced, but its old process still runs where everybody looks first."""
    one, former = Peer(0, addresses := free_addresses(2)), Peer(1, addresses, journal=b"f" * 16)
    moved = free_addresses(1)[0]
    async with one, former:
        await eventually(one.linked)
        one.transport.connect({1: moved}, {1: b"s" * 16})
        refusal = f"node 1: the node at {addresses[1]} has another journal than the list of members names"
        await eventually(lambda: refusal in one.refused)
        async with Peer(1, {0: addresses[0], 1: moved}, journal=b"s" * 16) as successor:
            await eventually(one.linked)
            one.say(1, vote(1))
            await eventually(lambda: successor.messages)
        assert not former.messages
        await eventually(lambda: one.links.count((1, False)) == 2)
        assert one.closed == [1], "it has closed the link to the former node, and lost the successor"


@pytest.mark.parametrize("setting", ["addresses", "fresh_peers"])
async def test_a_node_that_was_added_on_another_engine_is_found_at_its_present_address(setting):
    present = free_addresses(3)
    stored = present.pop(2)
    async with Peer(1, present), Peer(0, {0: present[0]}, **{setting: present}) as one:
        one.transport.connect({1: stored})
        await eventually(lambda: one.transport.links()[1].dials > 2 or one.linked(1))
        assert one.linked(1)


async def test_a_port_in_use_raises_an_os_error():
    one, _ = peers_of(2)
    async with one:
        with pytest.raises(OSError, match="in use"):
            await Peer(0, dict(one.config.peers)).transport.start()


@each_loop
async def test_connections_send_small_frames_at_once_and_notice_a_peer_that_vanished():
    with socket.create_server(("127.0.0.1", 0)) as server:
        _, writer = await asyncio.open_connection(*server.getsockname())
        wire: Any = writer.transport
        configure_socket(wire, peer_count=4)
        sock = wire.get_extra_info("socket")
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        if hasattr(socket, "TCP_USER_TIMEOUT"):
            assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == USER_TIMEOUT_MS
        writer.close()


async def test_host_names_are_resolved_and_an_unknown_one_does_no_harm():
    addresses = free_addresses(3)
    addresses[1] = Address("localhost", addresses[1].port)
    addresses[2] = Address("no..name", addresses[2].port)
    one, two = Peer(0, addresses), Peer(1, addresses)
    async with one, two:
        await eventually(lambda: one.linked(1))
        await eventually(lambda: one.transport.links()[2].dials > 2)
        assert "label empty" in one.transport.links()[2].error


@each_loop
async def test_invariant_52_a_peer_that_does_not_read_is_disconnected_at_a_queue_limit():
    one, _ = peers_of(2, sweep_seconds=0.05)
    with socket.create_server(("127.0.0.1", one.config.peers[1].port)) as deaf:
        async with one:
            held: list[socket.socket] = []
            for _ in range(2):
                held += await dialled_by(one, deaf)
                dropped = one.transport.links()[1].dropped
                for _ in range(400):  # much more than the kernel and we together will hold
                    one.say(1, big(100_000))
                    assert one.transport.links()[1].queued <= MAX_QUEUE
                assert one.transport.links()[1].dropped > dropped + 100
                await eventually(lambda: not one.linked())
                assert one.transport.links()[1].queued == 0
            await eventually(lambda: len(one.links) >= 4)
            assert one.links[:4] == [(1, True), (1, False)] * 2
            assert one.errors == ["the peer does not read"] * 2
            for connection in held:
                connection.close()


@each_loop
async def test_a_slow_reader_is_not_disconnected():
    one, _ = peers_of(2, sweep_seconds=LIMIT)  # the test sweeps, however slow the machine is
    with socket.create_server(("127.0.0.1", one.config.peers[1].port)) as slow:
        async with one:
            events = asyncio.get_running_loop()
            connection, bulk = await dialled_by(one, slow)
            link = one.transport._links[1]
            link.connections[0]._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65_536)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
            one.say(1, *[big(1_000_000)] * 3)
            for _ in range(2 * STALLED_SWEEPS):
                before = link.queued_bytes()
                while link.queued_bytes() >= before:
                    await events.sock_recv(connection, 10_000)
                    await asyncio.sleep(0)
                link.sweep()
                assert link.queued_bytes() > 0
            assert one.links == [(1, True)]
            connection.close()
            bulk.close()


async def dialled_by(one: Peer, server: socket.socket) -> tuple[socket.socket, socket.socket]:
    """Both connections that a node dials to a peer which is only a socket: the one for urgent frames, the one for bulk data."""
    loop = asyncio.get_running_loop()
    server.setblocking(False)
    urgent, bulk = (await loop.sock_accept(server))[0], (await loop.sock_accept(server))[0]
    for connection in (urgent, bulk):
        connection.send(encode_hello_answer(one.config.cluster_tag, 1))
    await eventually(lambda: one.linked())
    return urgent, bulk


@each_loop
async def test_invariant_63_urgent_frames_overtake_unread_bulk_data():
    one, _ = peers_of(2)
    with socket.create_server(("127.0.0.1", one.config.peers[1].port)) as server:
        async with one:
            urgent, bulk = await dialled_by(one, server)
            for _ in range(70):
                one.transport.send(1, big(100_000), bulk=True)
            one.say(1, vote(7))
            tag, hello = one.config.cluster_tag, len(encode_hello(one.config.cluster_tag, 0))
            wanted = encode_frame(tag, 0, vote(7))
            got = b""
            while len(got) < hello + len(wanted):
                got += await asyncio.get_running_loop().sock_recv(urgent, 1000)
            assert got[hello:] == wanted
            assert one.transport.links()[1].queued > 0
            urgent.close()
            bulk.close()


@each_loop
async def test_invariant_62_the_driver_learns_when_a_link_is_busy_and_when_it_is_free_again():
    one, _ = peers_of(2)
    with socket.create_server(("127.0.0.1", one.config.peers[1].port)) as server:
        async with one:
            urgent, bulk = await dialled_by(one, server)
            while not one.busy:
                one.transport.send(1, big(100_000), bulk=True)
                one.transport.flush()
                await asyncio.sleep(0)
            assert one.busy == [(1, True)]
            assert one.transport.links()[1].dropped == 0
            while len(one.busy) < 2:
                await asyncio.get_running_loop().sock_recv(bulk, 1_000_000)
            assert one.busy == [(1, True), (1, False)]
            urgent.close()
            bulk.close()


async def test_a_delay_with_much_pending_data_counts_as_a_busy_link():
    one, two = peers_of(2, FaultyPeer)
    async with one, two:
        await eventually(lambda: one.linked())
        one.add_fault(steady_ticks(), kind="delay", amount=50)
        for _ in range(20):
            one.transport.send(1, big(100_000), bulk=True)
        one.transport.flush()
        await eventually(lambda: len(two.messages) == 20 and one.busy[-1:] == [(1, False)])
        assert one.busy[0] == (1, True)  # the kernel's buffers may fill up and make it busy once more


@each_loop
async def test_the_end_of_a_write_only_connection_is_noticed():
    one, _ = peers_of(2)
    with socket.create_server(("127.0.0.1", one.config.peers[1].port)) as server:
        async with one:
            connection, bulk = await dialled_by(one, server)
            connection.shutdown(socket.SHUT_WR)
            await eventually(lambda: (1, False) in one.links)
            connection.close()
            bulk.close()


async def test_a_peer_that_writes_to_our_connection_is_disconnected():
    one, _ = peers_of(2)
    with socket.create_server(("127.0.0.1", one.config.peers[1].port)) as server:
        async with one:
            connection, bulk = await dialled_by(one, server)
            connection.send(b"x")
            await eventually(lambda: one.refused)
            assert one.refused == ["node 1: wrote to a connection that it should only read"]
            connection.close()
            bulk.close()


async def test_invariant_85_a_link_is_not_up_before_the_other_side_has_said_welcome():
    one, _ = peers_of(2)
    answers = {
        b"HTTP/1.1 400 Bad Request\r\n\r\n": "no votesync node answers there (wrong magic number)",
        encode_hello_answer(one.config.cluster_tag, 1, "not today"): "refused this node: not today",
        encode_hello_answer(one.config.cluster_tag, 2): "is at another address: node 2 answers there",
    }
    with socket.create_server(("127.0.0.1", one.config.peers[1].port)) as server:
        server.setblocking(False)
        async with one:
            for answer, problem in answers.items():
                connection, _ = await asyncio.get_running_loop().sock_accept(server)
                connection.send(answer)
                await eventually(lambda problem=problem: f"node 1: {problem}" in one.refused)
                connection.close()
                (await asyncio.get_running_loop().sock_accept(server))[0].close()
            assert one.links == []


class Faulty(Peer):
    """A driver with a bug, or a broken disk."""

    def __init__(self, error: Exception, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.error = error

    def on_message(self, sender: int, message: PeerMessage) -> None:
        raise self.error


@each_loop
async def test_invariant_85_a_link_whose_second_connection_has_ended_is_not_up():
    addresses = free_addresses(2)
    one = Peer(0, addresses)
    welcome = encode_hello_answer(one.config.cluster_tag, 1)
    ended = asyncio.Event()
    wires: list[asyncio.StreamWriter] = []

    async def serve(reader, writer):
        wires.append(writer)
        if len(wires) == 2:
            writer.write(welcome)
            writer.write_eof()
            await reader.read()
            ended.set()
        elif len(wires) == 1:
            await ended.wait()
            writer.write(welcome)  # whoever dials again gets no answer

    async with serve_streams(serve, port=addresses[1].port), one:
        await eventually(lambda: one.links or one.transport.links()[1].dials > 1)
        assert one.links == []
    for writer in wires:
        writer.close()


@each_loop
@pytest.mark.parametrize("error", [ValueError("a bug"), OSError(28, "No space left on device")], ids=["bug", "disk"])
async def test_invariant_54_exceptions_of_a_callback_reach_the_loops_handler(error):
    """asyncio keeps an OSError that passes through a protocol to itself: it takes it for the socket's."""
    addresses = free_addresses(2)
    one, two = Peer(0, addresses), Faulty(error, 1, addresses)
    caught: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: caught.append(context.get("exception")))
    async with one, two:
        await eventually(lambda: one.linked())
        one.say(1, vote(1))
        await eventually(lambda: caught)
        assert caught[0] is error
