"""The peer protocol of the first release (1274c96), whose frames were recorded from its own code."""

import pytest

from node_runtime.protocol import codec, round_codec
from node_runtime.protocol.messages import (
    GENESIS,
    Ballot,
    Forward,
    Grant,
    PeerMessage,
    Policy,
    RoundMessage,
    TimeoutNow,
    TurnRefused,
    Vote,
    VoteReply,
    VoteRequest,
    VoteResult,
    Written,
)
from tests.support.formats import decode_frame

TAG = b"cluster0"
MESSAGE = RoundMessage(5, 3, "s", 1, b"Container 3 \nMensagem: x\n")
HELLO = "56530200636c75737465723003000000000087766cf5"
FRAMES: list[tuple[PeerMessage, str]] = [
    (
        VoteRequest(7, 6, 5, False),
        "56530201636c7573746572300300190000004a5dc5b207000000000000000600000000000000050000000000000000",
    ),
    (
        VoteReply(7, 7, True, True),
        "56530202636c757374657230030012000000ed224d89070000000000000007000000000000000101",
    ),
    (
        Vote(7, 8, 9, VoteResult.GAP),
        "56530204636c7573746572300300190000007ce61e8407000000000000000800000000000000090000000000000002",
    ),
    (
        Ballot(7, 1, 0, 0, GENESIS, 0, 0, 0, (round_codec.encode_round(1, 2, GENESIS, Policy.TURNS, 0, [MESSAGE]),)),
        "56530203636c7573746572300300c0000000f19ddb1b070000000000000001000000000000000000000000000000000000000000000000"
        "00000000000000000000000000000000000000000000000000000000000000000000000000000001000000700000000100000000000000"
        "02000000000000000000000000000000000000000000000000000000000000000052000000000000000100010000000173010000000000"
        "000001000000050000000000000003000000000019000000436f6e7461696e65722033200a4d656e736167656d3a20780a",
    ),
    (
        Forward(7, (MESSAGE,)),
        "56530205636c757374657230030043000000e06b90ba070000000000000001000100000001730500000000000000030000000000010000"
        "000000000019000000436f6e7461696e65722033200a4d656e736167656d3a20780a",
    ),
    (
        Grant(7, 1, GENESIS, 0, 0, frozenset({1})),
        "56530206636c75737465723003003000000036d9df8e070000000000000001000000000000000000000000000000000000000000000000"
        "000000000000000200000000000000",
    ),
    (
        Written(7, 1, GENESIS, 0, 0, True),
        "56530207636c7573746572300300290000002a0f006b070000000000000001000000000000000000000000000000000000000000000000"
        "0000000000000001",
    ),
    (
        TurnRefused(7, 1, 0, 0, True),
        "56530208636c7573746572300300190000006047f07a07000000000000000100000000000000000000000000000001",
    ),
]


@pytest.mark.parametrize(("message", "frame"), FRAMES, ids=lambda each: type(each).__name__)
def test_invariant_89_its_frames_are_read_and_written(message, frame):
    data = bytes.fromhex(frame)
    assert decode_frame(data, TAG) == (3, message)
    assert codec.to_legacy_frame(codec.encode_frame(TAG, 3, message)) == data


def test_its_hello_is_read_and_written():
    hello = codec.encode_legacy_hello(TAG, 3)
    assert hello.hex() == HELLO
    assert codec.read_message(hello, 0, len(hello)) is None
    assert codec.is_legacy_hello(hello, 0)


def test_it_has_no_word_for_what_is_newer():
    assert codec.to_legacy_frame(codec.encode_frame(TAG, 3, TimeoutNow(1))) == b""
