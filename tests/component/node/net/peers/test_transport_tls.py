"""Peers that speak TLS: who gets in, who does not, and what the node says of it."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest

from node_runtime.net.peers.outbound import STALLED_SWEEPS, OutboundConnection
from node_runtime.protocol.codec import encode_frame, encode_hello
from node_runtime.protocol.config import Address, TlsFiles
from node_runtime.protocol.messages import Forward, PeerMessage, RoundMessage
from node_runtime.tls import client_context, peer_identity
from tests.support.peers import ANSWER, CLUSTER, Peer, each_loop, free_addresses, vote
from tests.support.stream_server import serve_streams
from tests.support.waiting import eventually
from votesync_cli.cluster.project.certificates import CertificateAuthority, open_authority


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return open_authority(tmp_path_factory.mktemp("bench"), CLUSTER)


@pytest.fixture(scope="module")
def another(tmp_path_factory):
    """The authority of another cluster that has the same name."""
    return open_authority(tmp_path_factory.mktemp("another"), CLUSTER)


def peers(authority: CertificateAuthority, count: int = 2) -> list[Peer]:
    addresses = free_addresses(count)
    return [Peer(node, addresses, tls=authority.node_certificate(node)) for node in addresses]


async def dial(address: Address, context: ssl.SSLContext, *frames: bytes) -> bytes:
    """All that a node says to somebody who sends these frames, until it hangs up."""
    try:
        reader, writer = await asyncio.open_connection(address.host, address.port, ssl=context)
        writer.write(b"".join(frames))
        answer = await reader.read()
        writer.close()
    except OSError:
        return b""
    return answer


@each_loop
async def test_peers_exchange_messages_of_every_size_over_tls(authority):
    one, two = peers(authority)
    async with one, two:
        await eventually(lambda: one.linked() and two.linked())
        messages: list[PeerMessage] = [
            vote(1),
            *(Forward(1, (RoundMessage(1, 0, "c", 1, b"x" * size),)) for size in (1, 16_384, 300_000, 3_000_000)),
            vote(2),
        ]
        one.say(1, *messages)
        two.say(0, vote(3))
        await eventually(lambda: len(two.messages) == len(messages) and one.messages)
        assert two.heard(0) == messages
        assert one.heard(1) == [vote(3)]
        assert one.refused == two.refused == []


@each_loop
async def test_invariant_86_whoever_is_no_member_is_refused_with_a_reason(authority, another, tmp_path):
    two = authority.node_certificate(2)
    operator, foreign_certificate = authority.operator_certificate(), another.node_certificate(1)
    cases: list[tuple[str, TlsFiles | None, str]] = [
        (str(authority.ca_file), None, "no certificate was shown"),
        (str(authority.ca_file), foreign_certificate, "the certificate is not of this cluster's authority"),
        (two.ca, two, "node 2 of cluster bench claims to be node 1"),
        (operator.ca, operator, "operator 0 of cluster bench claims to be node 1"),
    ]
    one, member = peers(authority)
    tag = one.config.cluster_tag
    async with one, member:
        await eventually(member.linked)
        for number, (ca, files, reason) in enumerate(cases):
            answer = await dial(one.address, client_context(ca, files), encode_hello(tag, 1), encode_frame(tag, 1, vote(66)))
            await eventually(lambda number=number: len(one.refused) > number)
            assert reason in one.refused[number]
            assert not answer or reason.encode() in answer
        member.say(0, vote(1))
        await eventually(lambda: one.messages)
        assert one.heard(1) == [vote(1)]
        assert member.links == [(0, True)]


@each_loop
async def test_a_plain_connection_to_a_tls_port_is_refused_with_a_reason(authority):
    one, two = peers(authority)
    plain = Peer(1, dict(two.config.peers))
    async with one, plain:
        await eventually(lambda: one.refused and plain.refused)
        assert set(one.refused) == {"does not speak TLS"}
        assert set(plain.refused) == {"speaks TLS, but this node does not"}
        assert one.links == plain.links == []
        assert one.messages == plain.messages == []


@asynccontextmanager
async def recorded(target: Address, recordings: list[bytearray]) -> AsyncIterator[Address]:
    """An address that leads to `target` and records what each connection says."""

    async def pass_on(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, record: bytearray | None) -> None:
        while data := await reader.read(65536):
            if record is not None:
                record += data
            writer.write(data)
        writer.close()

    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        recordings.append(bytearray())
        back, forth = await asyncio.open_connection(target.host, target.port)
        await asyncio.gather(pass_on(reader, forth, recordings[-1]), pass_on(back, writer, None), return_exceptions=True)

    async with serve_streams(carry) as address:
        yield address


async def test_what_a_peer_said_cannot_be_replayed(authority):
    one, two = peers(authority)
    recordings: list[bytearray] = []
    async with recorded(one.address, recordings) as detour, one:
        two = Peer(1, {0: detour, 1: two.address}, tls=authority.node_certificate(1))
        async with two:
            await eventually(two.linked)
            two.say(0, vote(1))
            await eventually(lambda: one.messages)
        heard, refused = len(one.messages), len(one.refused)
        for number, record in enumerate(recordings, refused + 1):
            _, writer = await asyncio.open_connection(one.address.host, one.address.port)
            writer.write(bytes(record))
            await eventually(lambda number=number: len(one.refused) >= number)
            # A current OpenSSL gives a record that it cannot decrypt the same error as plain text.
            assert one.refused[-1].startswith(("TLS failed", "does not speak TLS"))
            writer.close()
        assert len(recordings) >= 2
        assert len(one.messages) == heard


@each_loop
async def test_invariant_86_a_former_member_is_cut_off_and_its_key_opens_nothing_any_more(authority):
    one, two, three = peers(authority, 3)
    async with one, two, three:
        await eventually(lambda: one.linked() and two.linked() and three.linked())
        _, writer = await asyncio.open_connection(
            two.address.host, two.address.port, ssl=client_context(str(authority.ca_file), one.config.tls)
        )
        key = peer_identity(writer.get_extra_info("ssl_object")).key
        writer.close()
        one.transport.revoke_keys(frozenset({key}))
        await eventually(lambda: not one.linked(1) and not two.linked(0))
        await eventually(lambda: "refused this node: the certificate is that of a former node 1" in " ".join(two.refused))
        assert one.linked(2)
        two.say(0, vote(1))
        three.say(0, vote(3))
        await eventually(lambda: one.messages)
        assert one.messages == [(2, vote(3))]


@each_loop
async def test_invariant_52_half_open_handshakes_by_the_hundred_harm_nobody(authority):
    one, two = peers(authority)
    async with one:
        connections = [await asyncio.open_connection(one.address.host, one.address.port) for _ in range(150)]
        for _, writer in connections[::2]:
            writer.write(b"\x16\x03\x01\x02\x00")  # the beginning of a handshake
        async with two:
            await eventually(lambda: two.linked() and one.linked())
            connections += [await asyncio.open_connection(one.address.host, one.address.port) for _ in range(150)]
            two.say(0, vote(1))
            await eventually(lambda: one.messages)
            await eventually(lambda: sum(not reader.at_eof() and not reader.exception() for reader, _ in connections) <= 24)
            assert two.links == [(0, True)]
        for _, writer in connections:
            writer.close()


@each_loop
async def test_a_member_that_sends_garbage_is_hung_up_on(authority):
    one, two = peers(authority)
    tls = two.config.tls
    async with one:
        answer = await dial(
            one.address, client_context(str(authority.ca_file), tls), encode_hello(one.config.cluster_tag, 1), b"x" * 5000
        )
        assert answer.startswith(ANSWER)
        assert one.refused == ["not a votesync peer (wrong magic number)"]
        assert one.messages == []


class Clogged:
    """A transport to somebody who does not read; TLS makes 22 bytes more of each write."""

    def __init__(self) -> None:
        self.size = 0

    def write(self, data: bytes) -> None:
        self.size += len(data) + 22

    def get_write_buffer_size(self) -> int:
        return self.size


async def test_invariant_52_a_peer_that_does_not_read_is_noticed_through_tls_too():
    connection = OutboundConnection(cast(Any, SimpleNamespace(hello=b"x" * 30)), bulk=False)
    connection._transport = cast(Any, Clogged())
    assert [connection.is_stalled() for _ in range(STALLED_SWEEPS)] == [False] * (STALLED_SWEEPS - 1) + [True]
