"""The messages in a stream between two nodes, found without knowing their protocol."""

import json
import pickle

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.relay.framing import Chunk, MessageSplitter
from tests.support.byte_streams import HTTP, reads_of_any_stream


@given(reads_of_any_stream())
def test_each_read_is_passed_on_whole_and_at_once(reads):
    splitter = MessageSplitter()
    for read in reads:
        assert b"".join(chunk.data for chunk in splitter.split(read)) == read


@given(reads_of_any_stream())
def test_only_whole_lines_count_as_lines_and_doubt_lasts(reads):
    splitter = MessageSplitter()
    is_in_doubt = False
    for read in reads:
        chunks = splitter.split(read)
        is_in_doubt = is_in_doubt or not read.endswith(b"\n") or b"\0" in read
        if splitter.has_lines:
            assert not is_in_doubt
            assert all(chunk.data.index(b"\n") == len(chunk.data) - 1 for chunk in chunks)
        is_in_doubt = not splitter.has_lines


@pytest.mark.parametrize(
    "line", [b"go\n", b"REQUEST 3 17\r\n", b"VOTE:1:2\n", b"3,17,ok\n", b"VSR PREPARE\n", b"{'a': 1}\n", b'[1, "{"]\n']
)
def test_a_line_that_stands_for_itself_is_a_message(line):
    splitter = MessageSplitter()
    assert splitter.split(line) + splitter.split(line * 2) == [Chunk(line)] * 3
    assert splitter.has_lines


@pytest.mark.parametrize(
    "sends",
    [
        [json.dumps({"a": [1]}, indent=2).encode() + b"\n"],
        [b"{\n", b'"a": 1\n', b"}\n"],
        [b"8\n", b'{"a": 1}\n'],
        [b"Content-Length: 8\r\n\r\n", b'{"a": 1}\n'],
        [b'MSG 8\n{"a": 1}', b"MSG 0\n"],
        [b"REQUEST 1", b"RELEASE 1"],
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
    for send in sends:
        assert [chunk.data for chunk in splitter.split(send)] == [send]
        assert not splitter.has_lines


def test_a_line_that_comes_in_pieces_is_counted_once():
    splitter = MessageSplitter()
    chunks = [chunk for read in (b"one\n", b"t", b"w", b"o\n", b"three\n") for chunk in splitter.split(read)]
    assert [chunk.data for chunk in chunks if chunk.is_first] == [b"one\n", b"t", b"three\n"]
    assert not splitter.has_lines


@given(st.lists(st.sampled_from(HTTP), min_size=1), st.integers(1, 200))
def test_http_messages_are_found_wherever_the_stream_is_cut(messages, size):
    splitter, stream = MessageSplitter(), b"".join(messages)
    first_line = stream.index(b"\n") + 1
    reads = [stream[:first_line], *(stream[at : at + size] for at in range(first_line, len(stream), size))]
    chunks = [chunk for read in reads for chunk in splitter.split(read)]
    found = []
    for chunk in chunks:
        found.append(chunk.data if chunk.is_first else found.pop() + chunk.data)
    assert found == messages
    assert sum(not chunk.is_unfinished for chunk in chunks) == len(messages)
    assert not splitter.has_lines


def test_a_connection_may_stop_being_http():
    splitter = MessageSplitter()
    splitter.split(b"HTTP/1.1 101 Switching Protocols\r\n\r\n")
    assert splitter.split(b"\x81\x02{}") == [Chunk(b"\x81\x02{}")]
    assert splitter.split(b"Ping") == [Chunk(b"Ping")]
