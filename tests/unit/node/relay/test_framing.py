"""The messages in a stream between two nodes, found without knowing their protocol."""

from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.codec import encode_frame
from node_runtime.protocol.messages import ReadRequest
from node_runtime.relay.framing import MessageSplitter

FRAMES = [encode_frame(b"12345678", 1, ReadRequest(7, number)) for number in range(3)]


@given(st.lists(st.binary()), st.booleans())
def test_no_byte_is_lost_or_moved(chunks, wait):
    splitter = MessageSplitter()
    passed = [part for chunk in chunks for part, _ in splitter.split(chunk, wait=wait)]
    assert b"".join(passed) + splitter._rest == b"".join(chunks)


def test_lines_are_messages_wherever_the_stream_is_cut():
    splitter = MessageSplitter()
    assert splitter.split(b'{"a":1}\n{"b"', wait=True) == [(b'{"a":1}\n', True)]
    assert splitter.split(b':2}\n{"c":3}\n', wait=True) == [(b'{"b":2}\n', True), (b'{"c":3}\n', True)]
    assert splitter.count == 3


def test_a_line_that_nothing_disturbs_goes_on_as_it_comes():
    splitter = MessageSplitter()
    assert splitter.split(b"one\ntw", wait=False) == [(b"one\n", True), (b"tw", False)]
    assert splitter.split(b"o\nthree\n", wait=True) == [(b"o\n", False), (b"three\n", True)]
    assert splitter.count == 3


def test_text_without_lines_is_never_kept():
    splitter = MessageSplitter()
    assert splitter.split(b"REQUEST 1", wait=True) == [(b"REQUEST 1", False)]
    assert splitter.split(b"RELEASE 1", wait=True) == [(b"RELEASE 1", False)]
    assert splitter.count == 2


def test_other_bytes_are_never_taken_apart():
    splitter = MessageSplitter()
    assert splitter.split(b"\x00\x00\x00\x05a\nb\nc", wait=True) == [(b"\x00\x00\x00\x05a\nb\nc", False)]
    assert splitter.split(b"a\nb\n", wait=True) == [(b"a\nb\n", False)]
    assert splitter.count == 2


def test_frames_of_votesync_are_messages():
    splitter, stream = MessageSplitter(), b"".join(FRAMES)
    chunks = [stream[:2], *(stream[at : at + 1] for at in range(2, len(stream)))]
    passed = [part for chunk in chunks for part in splitter.split(chunk, wait=False)]
    assert passed == [(frame, True) for frame in FRAMES]
    assert splitter.split(stream, wait=False) == [(frame, True) for frame in FRAMES]
    assert splitter.count == 6
