"""Unknown, forged and broken peers at the peer port are rejected, limited, and do not harm others (invariants 51 to 53)."""

import asyncio
import resource
import socket
import time
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node_runtime.net.peers.inbound import (
    FIRST_FRAME_SWEEPS,
    MAX_CONNECTIONS_PER_PEER,
    MAX_UNIDENTIFIED,
    PARTIAL_FRAME_SWEEPS,
    EventReporter,
    InboundConnection,
    PeerServer,
)
from node_runtime.protocol import codec
from node_runtime.protocol.codec import read_hello_answer
from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import ANY_JOURNAL, Forward, RoundMessage
from tests.support.peers import CLUSTER, Peer, RawConnection, close_all, each_loop, free_addresses, peers_of, vote
from tests.support.waiting import eventually, run

TAG = Peer(0, {0: Address("127.0.0.1", 1)}).config.cluster_tag
OTHER_TAG = Peer(0, {0: Address("127.0.0.1", 1)}, cluster="another").config.cluster_tag


def frame(number: int, sender: int = 1, tag: bytes = TAG) -> bytes:
    return codec.encode_frame(tag, sender, vote(number))


def header(length: int, kind: int = 4) -> bytes:
    return codec.FRAME.pack(codec.MAGIC, codec.PROTOCOL_VERSION, kind, TAG, 1, length, 0)


REFUSED = {
    "garbage": (b"\xff" * 100, "wrong magic"),
    "a browser": (b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", "wrong magic"),
    "another cluster": (codec.encode_hello(OTHER_TAG, 1), "another cluster"),
    "a frame of another version": (b"VS\x09" + frame(1)[3:], "version 9 of the peer protocol, which is newer"),
    "other versions": (codec.encode_hello(TAG, 1, 1, 3), "speaks versions 1 to 3"),
    "an unknown type": (header(10, kind=77), "type 77"),
    "a GiB": (header(1 << 30), "over the limit"),
    "four GiB": (header(2**32 - 1), "over the limit"),
    "this node's own id": (codec.encode_hello(TAG, 0), "node 0 is not a peer"),
    "an id that does not exist": (codec.encode_hello(TAG, 99), "node 99 is not a peer"),
    "a changed id": (codec.encode_hello(TAG, 1) + codec.encode_hello(TAG, 2), "changed its name to 2"),
    "a wrong checksum": (frame(1)[:-1] + b"\x77", "checksum"),
    "a payload that is none": (codec._frame(TAG, 1, 4, b"short"), "invalid frame"),
}


@each_loop
async def test_invariant_51_an_invalid_peer_is_rejected_with_a_reason_and_harms_no_other():
    one, two, three = peers_of(3)
    async with one, two, three:
        await eventually(lambda: two.linked())
        for number, (data, reason) in enumerate(REFUSED.values()):
            connection = await RawConnection.dial(one.address, data)
            await connection.hung_up_on()
            connection.close()
            await eventually(lambda number=number: len(one.refused) > number)
            assert reason in one.refused[number]
            two.say(0, vote(number))
            await eventually(lambda number=number: len(one.messages) > number)
        assert one.heard(1) == [vote(number) for number in range(len(REFUSED))]
        assert len(one.refused) == len(REFUSED)
        assert two.links == [(0, True), (2, True)] or two.links == [(2, True), (0, True)]


async def test_invariant_51_frames_before_a_broken_one_are_delivered_and_later_ones_are_not():
    one, _ = peers_of(2)
    async with one:
        connection = await RawConnection.dial(one.address, frame(1) + frame(2) + frame(3)[:-1] + b"\x77" + frame(4))
        await connection.hung_up_on()
        assert one.heard(1) == [vote(1), vote(2)]
        connection.close()


async def test_invariant_51_an_announced_length_allocates_no_memory():
    one, _ = peers_of(2)
    async with one:
        before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        connections = [await RawConnection.dial(one.address, header(codec.MAX_FRAME)) for _ in range(MAX_CONNECTIONS_PER_PEER)]
        await eventually(lambda: one.transport.links()[1].inbound == MAX_CONNECTIONS_PER_PEER)
        assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 8 * 1024  # KiB; one such frame
        close_all(connections)


async def test_invariant_89_a_node_without_a_version_in_common_is_named_with_what_to_do():
    one, _ = peers_of(2)
    async with one:
        later = await RawConnection.dial(one.address, codec.encode_hello(TAG, 1, 9, 12))
        await later.hung_up_on()
        assert one.transport.incompatible_peers[1].endswith("but this node version 4: update this one")
        updated = await RawConnection.dial(one.address, codec.encode_hello(TAG, 1))
        await eventually(lambda: not one.transport.incompatible_peers)
        close_all([later, updated])


async def test_a_frame_may_arrive_byte_by_byte():
    one, _ = peers_of(2)
    async with one:
        data = frame(1) + frame(2)
        connection = await RawConnection.dial(one.address, *(data[place : place + 1] for place in range(len(data))))
        await eventually(lambda: len(one.messages) == 2)
        assert one.heard(1) == [vote(1), vote(2)]
        connection.close()


class Wire:
    """Replaces a connection so that a test can choose the segments itself."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.aborted = False

    def get_extra_info(self, name: str) -> socket.socket | None:
        return self.sock if name == "socket" else None

    def write(self, data: bytes) -> None:
        assert read_hello_answer(data, TAG)[:3] == (0, ANY_JOURNAL, "")

    def abort(self) -> None:
        self.aborted = True


@settings(max_examples=60, deadline=None)
@given(st.lists(st.integers(0, 3000), min_size=1, max_size=8), st.lists(st.integers(0, 10_000), max_size=12))
def test_segment_boundaries_do_not_matter(sizes, cuts):
    async def main():  # Hypothesis calls no coroutines
        peer = Peer(0, free_addresses(2))
        port = PeerServer(peer.config, peer, EventReporter(peer))
        messages = [Forward(number, (RoundMessage(1, 0, "c", 1, b"x" * (size + 1)),)) for number, size in enumerate(sizes)]
        data = codec.encode_hello(TAG, 1) + b"".join(codec.encode_frame(TAG, 1, message) for message in messages)
        inbound = InboundConnection(port)
        with socket.socket() as sock:
            wire: Any = Wire(sock)
            inbound.connection_made(wire)
            places = [0, *sorted(cut % len(data) for cut in cuts), len(data)]
            for start, end in pairwise(places):
                if end > start:
                    inbound.data_received(data[start:end])
        assert peer.heard(1) == messages
        assert not wire.aborted

    run(main())


@each_loop
async def test_invariant_52_an_incomplete_frame_times_out_but_an_idle_connection_does_not():
    one, two = peers_of(2, sweep_seconds=0.03)
    async with one, two:
        await eventually(lambda: two.linked())
        silent = await RawConnection.dial(one.address)
        half_header = await RawConnection.dial(one.address, frame(1)[:5])
        half_frame = await RawConnection.dial(one.address, frame(1) + frame(2)[:-1])
        idle = await RawConnection.dial(one.address, codec.encode_hello(TAG, 1))
        for connection in (silent, half_header, half_frame):
            await connection.hung_up_on()
        assert one.refused == ["no complete frame in time"] * 3
        assert idle.open
        assert two.links == [(0, True)]  # it has said hello and nothing else all the while
        await idle.say(frame(3))
        await eventually(lambda: vote(3) in one.heard(1))
        close_all([silent, half_header, half_frame, idle])


@each_loop
async def test_invariant_52_unidentified_connections_are_limited_and_never_block_a_peer():
    one, two = peers_of(2)
    async with one:
        connections = [await RawConnection.dial(one.address) for _ in range(150)]
        async with two:
            await eventually(lambda: two.linked() and one.linked())
            connections += [await RawConnection.dial(one.address) for _ in range(150)]
            two.say(0, vote(1))
            await eventually(lambda: one.messages)
            await eventually(
                lambda: sum(connection.open for connection in connections) <= MAX_CONNECTIONS_PER_PEER + MAX_UNIDENTIFIED
            )
            assert any(connection.open for connection in connections)
            assert two.links == [(0, True)]
        close_all(connections)


@each_loop
async def test_invariant_53_impostors_of_a_peer_are_limited_and_do_not_disconnect_it():
    """A node id is only a claim. An impostor may deliver, like an old connection of the peer, but the peer keeps working."""
    one, two = peers_of(2, sweep_seconds=0.03)
    async with one, two:
        await eventually(lambda: two.linked())
        impostors: list[RawConnection] = []
        for number in range(12):
            two.say(0, vote(number))  # the real one is never the most silent
            await eventually(lambda number=number: vote(number) in one.heard(1))
            impostors.append(await RawConnection.dial(one.address, frame(1000 + number)))
            await eventually(lambda number=number: vote(1000 + number) in one.heard(1))
            assert one.transport.links()[1].inbound <= MAX_CONNECTIONS_PER_PEER
            await asyncio.sleep(0.04)
        await eventually(lambda: sum(impostor.open for impostor in impostors) <= MAX_CONNECTIONS_PER_PEER - 1)
        assert two.links == [(0, True)]
        real = [vote(number) for number in range(12)]
        assert [message for message in one.heard(1) if message in real] == real
        close_all(impostors)


async def test_invariant_53_a_returning_peer_is_accepted_despite_its_dead_connections():
    one, _ = peers_of(2)
    async with one:
        dead = [await RawConnection.dial(one.address, frame(number)) for number in range(MAX_CONNECTIONS_PER_PEER)]
        await eventually(lambda: len(one.messages) == MAX_CONNECTIONS_PER_PEER)
        fresh = await RawConnection.dial(one.address, frame(100))
        await dead[0].hung_up_on()
        await fresh.say(frame(101))
        await eventually(lambda: vote(101) in one.heard(1))
        assert fresh.open
        assert one.refused == ["too many connections claim to be node 1"]
        close_all([*dead, fresh])


@each_loop
async def test_invariant_52_a_busy_peer_with_partial_frames_is_not_disconnected():
    one, _ = peers_of(2, sweep_seconds=0.02)
    async with one:
        connection = await RawConnection.dial(one.address, frame(0)[:20])
        number = 0
        began = time.monotonic()
        while time.monotonic() - began < 0.02 * (PARTIAL_FRAME_SWEEPS + FIRST_FRAME_SWEEPS) * 3:
            number += 1
            await connection.say(frame(number - 1)[20:] + frame(number)[:20])
            await eventually(lambda: len(one.messages) >= number)  # noqa: B023 — awaited in its own turn
        assert connection.open
        assert one.refused == []
        connection.close()


async def test_invariant_53_the_old_and_the_new_connection_of_a_peer_both_deliver():
    one, _ = peers_of(2)
    async with one:
        old = await RawConnection.dial(one.address, frame(1))
        new = await RawConnection.dial(one.address, frame(2))
        await eventually(lambda: len(one.messages) == 2)
        await old.say(frame(3))
        await new.say(frame(4))
        await eventually(lambda: len(one.messages) == 4)
        close_all([old, new])


@pytest.mark.parametrize("seconds", [0.03])
async def test_a_node_of_another_cluster_at_a_peers_address_is_never_mistaken_for_it(seconds):
    addresses = free_addresses(2)
    one, other = Peer(0, addresses, sweep_seconds=seconds), Peer(1, addresses, cluster="another", sweep_seconds=seconds)
    async with one, other:
        await eventually(lambda: len(one.refused) >= 2 and len(other.refused) >= 2)
        assert {reason.rpartition(": ")[2] for reason in (*one.refused, *other.refused)} == {"belongs to another cluster"}
        assert one.links == other.links == []
        assert one.messages == other.messages == []
        assert one.config.cluster == CLUSTER
