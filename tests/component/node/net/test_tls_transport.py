"""TLS carries any stream unchanged, wherever it is cut into writes and reads."""

import asyncio
import itertools
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node_runtime.net.tls_transport import BufferedTlsTransport, TlsTransport
from node_runtime.tls import client_context, server_context
from votesync_cli.cluster.project.certificates import open_authority

SIZES = st.lists(st.sampled_from([1, 16_383, 16_384, 16_385, 16_406]) | st.integers(1, 100_000), max_size=5)


class Wire(bytearray):
    write = bytearray.extend

    def close(self):
        pass


class Receiver(asyncio.BufferedProtocol):
    def __init__(self):
        self.buffer = memoryview(bytearray(40_000))
        self.received = b""

    def get_buffer(self, sizehint):
        return self.buffer

    def buffer_updated(self, nbytes):
        self.data_received(self.buffer[:nbytes])

    def data_received(self, data):
        self.received += data

    def eof_received(self):
        self.received += b"the end"


@pytest.fixture(scope="module")
def contexts(tmp_path_factory):
    files = open_authority(tmp_path_factory.mktemp("keys"), "test").node_certificate(0)
    return client_context(files.ca, files), server_context(files)


def carry(wire, target, sizes):
    while wire:
        data = bytes(wire[: next(sizes)])
        if isinstance(target, asyncio.BufferedProtocol):
            buffer = target.get_buffer(-1)
            data = data[: len(buffer)]
            buffer[: len(data)] = data
            target.buffer_updated(len(data))
        else:
            target.data_received(data)
        del wire[: len(data)]


@pytest.mark.parametrize("kind", [TlsTransport, BufferedTlsTransport])
@settings(max_examples=40)
@given(writes=SIZES, reads=SIZES)
def test_a_stream_arrives_unchanged_and_before_its_end(contexts, kind, writes, reads):
    receiver = Receiver()
    client = TlsTransport(Receiver(), contexts[0], pytest.fail, is_server=False)
    server = kind(receiver, contexts[1], pytest.fail, is_server=True)
    there, back = Wire(), Wire()
    client.connection_made(there)
    server.connection_made(back)
    sizes = itertools.cycle([*reads, 500])
    client.write(b"before the handshake")
    carry(there, server, sizes)
    carry(back, client, sizes)
    parts = [random.Random(size).randbytes(size) for size in writes]
    for part in parts:
        client.write(part)
    client.close()
    carry(there, server, sizes)
    assert receiver.received == b"".join([b"before the handshake", *parts, b"the end"])
