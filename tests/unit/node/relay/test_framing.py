"""The messages in a stream between two nodes, found without knowing their protocol."""

from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.codec import encode_frame
from node_runtime.protocol.messages import ReadRequest
from node_runtime.relay.framing import MessageSplitter

FRAMES = [encode_frame(b"12345678", 1, ReadRequest(7, number)) for number in range(3)]


@given(st.lists(st.binary()), st.booleans())
def test_no_byte_is_lost_or_moved(chunks, wait):
    pieces = MessageSplitter()
    passed = [piece for chunk in chunks for piece, _ in pieces.split(chunk, wait=wait)]
    assert b"".join(passed) + pieces._rest == b"".join(chunks)


def test_lines_are_messages_wherever_the_stream_is_cut():
    pieces = MessageSplitter()
    assert pieces.split(b'{"a":1}\n{"b"', wait=True) == [(b'{"a":1}\n', True)]
    assert pieces.split(b':2}\n{"c":3}\n', wait=True) == [(b'{"b":2}\n', True), (b'{"c":3}\n', True)]
    assert pieces.count == 3


def test_a_line_that_nothing_disturbs_goes_on_as_it_comes():
    pieces = MessageSplitter()
    assert pieces.split(b"one\ntw", wait=False) == [(b"one\n", True), (b"tw", False)]
    assert pieces.split(b"o\nthree\n", wait=True) == [(b"o\n", False), (b"three\n", True)]
    assert pieces.count == 3


def test_text_without_lines_is_never_kept():
    pieces = MessageSplitter()
    assert pieces.split(b"REQUEST 1", wait=True) == [(b"REQUEST 1", False)]
    assert pieces.split(b"RELEASE 1", wait=True) == [(b"RELEASE 1", False)]
    assert pieces.count == 2


def test_other_bytes_are_never_taken_apart():
    pieces = MessageSplitter()
    assert pieces.split(b"\x00\x00\x00\x05a\nb\nc", wait=True) == [(b"\x00\x00\x00\x05a\nb\nc", False)]
    assert pieces.split(b"a\nb\n", wait=True) == [(b"a\nb\n", False)]
    assert pieces.count == 2


def test_frames_of_votesync_are_messages():
    pieces, stream = MessageSplitter(), b"".join(FRAMES)
    chunks = [stream[:2], *(stream[at : at + 1] for at in range(2, len(stream)))]
    passed = [piece for chunk in chunks for piece in pieces.split(chunk, wait=False)]
    assert passed == [(frame, True) for frame in FRAMES]
    assert pieces.split(stream, wait=False) == [(frame, True) for frame in FRAMES]
    assert pieces.count == 6
