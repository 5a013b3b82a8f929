"""The messages in a stream between two nodes, found without knowing their protocol."""

import json
import pickle

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.codec import encode_frame
from node_runtime.protocol.messages import ReadRequest
from node_runtime.relay.framing import Chunk, MessageSplitter

FRAMES = [encode_frame(b"12345678", 1, ReadRequest(7, number)) for number in range(3)]


HTTP = [
    b"POST /vote HTTP/1.1\r\nHost: a\r\ncontent-length: 12\r\n\r\n<a>\n\r\n\r\n</a>",
    b"GET /?term=1 HTTP/1.0\r\n\r\n",
    b"HTTP/1.1 100 Continue\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n\x00\n\n\r\nA;x\r\n0123456789\r\n0\r\nA: b\r\n\r\n",
    b"HTTP/1.1 204 No Content\r\n\r\n",
]


def whole(data):
    return Chunk(data, is_whole=True)


@given(st.lists(st.binary() | st.sampled_from([*HTTP, b"a b\n", b"{}\n"])), st.booleans())
def test_no_byte_is_lost_or_moved(reads, wait):
    splitter = MessageSplitter()
    passed = [chunk.data for read in reads for chunk in splitter.split(read, wait=wait)]
    assert b"".join(passed) + splitter._rest == b"".join(reads)


def test_lines_are_messages_wherever_the_stream_is_cut():
    splitter = MessageSplitter()
    assert splitter.split(b'{"a":1}\n{"b"', wait=True) == [whole(b'{"a":1}\n')]
    assert splitter.split(b':2}\n{"c":3}\n', wait=True) == [whole(b'{"b":2}\n'), whole(b'{"c":3}\n')]


@pytest.mark.parametrize("line", [b"go\n", b"REQUEST 3 17\r\n", b"VOTE:1:2\n", b"3,17,ok\n", b"{'a': 1}\n", b'[1, "{"]\n'])
def test_a_line_that_stands_for_itself_is_a_message(line):
    splitter = MessageSplitter()
    assert splitter.split(line, wait=True) + splitter.split(line * 2, wait=True) == [whole(line)] * 3


@pytest.mark.parametrize(
    "sends",
    [
        [json.dumps({"a": [1]}, indent=2).encode() + b"\n"],
        [b"{\n", b'"a": 1\n', b"}\n"],
        [b"8\n", b'{"a": 1}\n'],
        [b"Content-Length: 8\r\n", b"\r\n", b'{"a": 1}\n'],
        [b"REQUEST\nnode one\n"],
        [b'append 1\n{"a": 1}\n'],
        [b"request one\nclock five\n\n"],
        [b"<call>\n", b"vote\n", b"</call>\n"],
        [pickle.dumps({"a": 1}, protocol=0)],
        [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"],
        [b"\x00\x00\x00\x05a\nb\nc", b"a b\n"],
    ],
)
def test_a_message_of_several_lines_is_never_taken_apart(sends):
    splitter = MessageSplitter()
    assert [splitter.split(send, wait=True) for send in sends] == [[Chunk(send)] for send in sends]


def test_a_line_that_nothing_disturbs_goes_on_as_it_comes():
    splitter = MessageSplitter()
    assert splitter.split(b"one\ntw", wait=False) == [whole(b"one\n"), Chunk(b"tw")]
    assert splitter.split(b"o\nthree\n", wait=True) == [Chunk(b"o\n", is_first=False), whole(b"three\n")]


def test_text_without_lines_is_never_kept():
    splitter = MessageSplitter()
    assert splitter.split(b"REQUEST 1", wait=True) == [Chunk(b"REQUEST 1")]
    assert splitter.split(b"RELEASE 1", wait=True) == [Chunk(b"RELEASE 1")]


@given(st.lists(st.sampled_from(HTTP), min_size=1), st.integers(1, 200))
def test_http_messages_are_found_wherever_the_stream_is_cut(messages, size):
    splitter, stream = MessageSplitter(), b"".join(messages)
    first_line = stream.index(b"\n") + 1
    reads = [stream[:first_line], *(stream[at : at + size] for at in range(first_line, len(stream), size))]
    chunks = [chunk for read in reads for chunk in splitter.split(read, wait=True)]
    found = []
    for chunk in chunks:
        found.append(chunk.data if chunk.is_first else found.pop() + chunk.data)
    assert found == messages
    assert sum(not chunk.is_unfinished for chunk in chunks) == len(messages)
    assert not any(chunk.is_whole for chunk in chunks)


def test_a_connection_may_stop_being_http():
    splitter = MessageSplitter()
    splitter.split(b"HTTP/1.1 101 Switching Protocols\r\n\r\n", wait=True)
    assert splitter.split(b"\x81\x02{}", wait=True) == [Chunk(b"\x81\x02{}")]
    assert not splitter.is_http


def test_frames_of_votesync_are_messages():
    splitter, stream = MessageSplitter(), b"".join(FRAMES)
    reads = [stream[:2], *(stream[at : at + 1] for at in range(2, len(stream)))]
    passed = [chunk for read in reads for chunk in splitter.split(read, wait=False)]
    assert passed == splitter.split(stream, wait=False) == list(map(whole, FRAMES))
