"""Encoding survives a round trip, and every frame has exactly one interpretation (invariant 51)."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.errors import PeerProtocolError
from node_runtime.protocol import codec, round_codec
from node_runtime.protocol.blocks import DemoBlock, native_body, render_block
from node_runtime.protocol.messages import (
    ANY_JOURNAL,
    DIGEST_SIZE,
    GENESIS,
    MAX_NODES,
    MAX_SEQ,
    MAX_TIME,
    Ballot,
    Compacted,
    Fetch,
    FetchReply,
    Forward,
    Grant,
    Invite,
    JoinRequest,
    Member,
    PeerMessage,
    Policy,
    ReadReply,
    ReadRequest,
    Round,
    RoundMessage,
    TimeoutNow,
    TurnRefused,
    Vote,
    VoteReply,
    VoteRequest,
    VoteResult,
    Written,
)
from tests.support.formats import Frame, decode_frame, messages_of, render_round

TAG = b"cluster0"
U64 = st.integers(0, 2**64 - 1)
U32 = st.integers(0, 2**32 - 1)
NODES = st.integers(0, MAX_NODES - 1)
DIGESTS = st.binary(min_size=DIGEST_SIZE, max_size=DIGEST_SIZE)
SESSIONS = st.text("abcXYZ019_.:-", min_size=1, max_size=8)
TEXTS = st.text(st.characters(exclude_categories=["Cc", "Cs", "Zl", "Zp"]), max_size=20)
# the first bytes of the digest of one frame of each kind
FIXED = {
    VoteRequest: "b633f296",
    VoteReply: "0fbab883",
    Ballot: "7a0611be",
    Vote: "f891a666",
    Forward: "02c81ce5",
    Grant: "8ce61e12",
    Written: "b29833bb",
    TurnRefused: "7efa0b83",
    ReadRequest: "f434a393",
    ReadReply: "5dfdf872",
    Invite: "fb75b704",
    JoinRequest: "71559038",
    TimeoutNow: "2a3f0cc3",
    Compacted: "dcc66a46",
    Fetch: "40402405",
    FetchReply: "d984b79e",
}


OPENINGS = [
    "56530000636c75737465723003000200000015c667d00405",
    "56530002636c757374657230030002000000b95d2e366e6f",
    "56530001",
]


@st.composite
def messages_in_order(draw: st.DrawFn, most: int = 12) -> list[RoundMessage]:
    """Messages sorted for a round; each session's numbers have no gaps and ascend with the order."""
    rows = draw(st.lists(st.tuples(st.integers(0, MAX_TIME), NODES, SESSIONS, TEXTS), max_size=most))
    first = draw(st.integers(1, MAX_SEQ - most))
    given_out: dict[str, int] = {}
    messages = []
    for time, node, session, text in sorted(rows):
        seq = given_out[session] = given_out.get(session, first - 1) + 1
        messages.append(RoundMessage(time, node, session, seq, render_block(node, native_body(session, time, text))))
    return messages


@st.composite
def rounds(draw: st.DrawFn) -> Round:
    messages = draw(messages_in_order())
    policy = draw(st.sampled_from(Policy))
    return round_codec.encode_round(draw(U64), draw(U64), draw(DIGESTS), policy, draw(U64), messages)


PEER_MESSAGES: st.SearchStrategy[PeerMessage] = st.one_of(
    st.builds(VoteRequest, U64, U64, U64, st.booleans()),
    st.builds(VoteReply, U64, U64, st.booleans(), st.booleans()),
    st.builds(Ballot, U64, U64, U64, U64, DIGESTS, U64, U64, U64, st.lists(rounds(), max_size=3).map(tuple)),
    st.builds(Vote, U64, U64, U64, st.sampled_from(VoteResult)),
    st.builds(Forward, U64, messages_in_order().map(tuple)),
    st.builds(Grant, U64, U64, DIGESTS, U32, U32, st.frozensets(NODES)),
    st.builds(Written, U64, U64, DIGESTS, U32, U32, st.booleans()),
    st.builds(TurnRefused, U64, U64, U32, U32, st.booleans()),
    st.builds(ReadRequest, U64, U64),
    st.builds(ReadReply, U64, U64, U64, DIGESTS),
)


@given(NODES, PEER_MESSAGES)
def test_every_message_survives_a_round_trip(sender, message):
    frame = codec.encode_frame(TAG, sender, message)
    assert decode_frame(frame, TAG) == Frame(sender, message)


@given(messages_in_order())
def test_a_round_contains_its_messages_and_renders_them(messages):
    encoded = round_codec.encode_round(7, 3, GENESIS, Policy.TURNS, 100, messages)
    decoded = round_codec.decode_round(encoded.encoded)
    assert decoded == encoded
    assert list(messages_of(decoded)) == messages
    assert round_codec.file_bytes_of(decoded) == render_round(message.block for message in messages)
    assert decoded.end == 100 + len(round_codec.file_bytes_of(decoded))


@given(st.lists(rounds(), max_size=4))
def test_packed_rounds_survive_a_round_trip_and_their_count_is_checked(several):
    packed = b"".join(round_codec.pack_rounds(several))
    assert round_codec.unpack_rounds(packed, len(several)) == tuple(several)
    with pytest.raises(PeerProtocolError):
        round_codec.unpack_rounds(packed, len(several) + 1)
    if several:
        with pytest.raises(PeerProtocolError):
            round_codec.unpack_rounds(packed, len(several) - 1)


@given(DIGESTS, DIGESTS)
def test_invariant_16_the_digest_of_a_round_covers_its_parent(one, other):
    first = round_codec.encode_round(2, 1, one, Policy.TURNS, 0, [])
    second = round_codec.encode_round(2, 1, other, Policy.TURNS, 0, [])
    assert (first.digest == second.digest) == (one == other)


def test_a_hello_says_who_speaks_and_which_versions():
    hello = codec.encode_hello(TAG, 3)
    assert codec.read_header(hello, 0, TAG) == (codec.HELLO, 3, 2)
    assert codec.read_message(hello, 0, len(hello)) is None
    assert codec.is_hello(hello, 0)
    assert not codec.is_hello(codec.encode_frame(TAG, 3, Vote(1, 2, 3, VoteResult.YES)), 0)


def test_nodes_with_a_version_in_common_understand_each_other_and_others_are_told_why_not():
    own = codec.PROTOCOL_VERSION
    for oldest, newest in ((own, own), (1, own), (own, own + 7), (1, 99)):
        hello = codec.encode_hello(TAG, 3, oldest, newest)
        assert codec.read_message(hello, 0, len(hello)) is None
    for oldest, newest, said in ((1, own - 1, f"versions 1 to {own - 1}"), (own + 1, own + 1, f"version {own + 1}")):
        hello = codec.encode_hello(TAG, 3, oldest, newest)
        with pytest.raises(PeerProtocolError, match=f"speaks {said} of the peer protocol, but this node version {own}"):
            codec.read_message(hello, 0, len(hello))


def test_a_later_version_may_add_to_a_hello():
    hello = codec._frame(TAG, 3, codec.HELLO, bytes((1, 99)) + b"and more", 0)
    assert codec.read_message(hello, 0, len(hello)) is None


def test_the_form_of_what_opens_a_connection_never_changes():
    """All versions have to understand it."""
    said = codec.encode_hello(TAG, 3, 4, 5), codec.encode_hello_answer(TAG, 3, "no"), codec.encode_hello_answer(TAG, 3)[:4]
    assert [frame.hex() for frame in said] == OPENINGS


@pytest.mark.parametrize("problem", ["", "another cluster", "ä" * 1000])
def test_an_answer_is_read_once_it_is_complete(problem):
    answer = codec.encode_hello_answer(TAG, 3, problem)
    assert all(codec.read_hello_answer(answer[:length], TAG) is None for length in range(len(answer)))
    assert codec.read_hello_answer(answer, TAG) == (
        3,
        ANY_JOURNAL,
        problem.encode()[: codec.MAX_REASON].decode(),
        0 if problem else 1,
    )


def test_a_welcome_says_whose_journal_answers():
    welcome = codec.encode_hello_answer(TAG, 3, journal=b"j" * 16)
    assert codec.read_hello_answer(welcome, TAG) == (3, b"j" * 16, "", 1)
    with pytest.raises(PeerProtocolError, match="another cluster"):
        codec.read_hello_answer(welcome, b"somebody")


def test_another_version_may_add_to_a_welcome():
    welcome = codec._frame(TAG, 3, codec.WELCOME, b"\x04" + b"j" * 16 + b"\x01" + b"addition", 0)
    assert codec.read_hello_answer(welcome, TAG) == (3, b"j" * 16, "", 1)


def test_a_welcome_without_a_level_is_refused():
    with pytest.raises(PeerProtocolError, match="an incomplete welcome"):
        codec.read_hello_answer(codec._frame(TAG, 3, codec.WELCOME, b"\x04" + b"j" * 16, 0), TAG)


def test_invariant_89_a_frame_of_a_version_that_is_too_old_says_which_node_to_update():
    with pytest.raises(PeerProtocolError, match="too old for this node: update the other one"):
        codec.read_header(codec._frame(TAG, 3, codec.HELLO, b"", 2), 0, TAG)


def test_what_is_no_answer_to_a_hello_is_refused_at_once():
    good = codec.encode_hello_answer(TAG, 3, "no")
    endless = codec.FRAME.pack(b"VS", 0, codec.REFUSAL, TAG, 3, 9999, 0)
    for data in (b"HTTP/1.1 400", codec.encode_hello(TAG, 3), good[:-1] + b"x", good + b"x", endless):
        with pytest.raises(PeerProtocolError):
            codec.read_hello_answer(data, TAG)


def test_frames_are_decoded_at_any_position_in_a_buffer():
    frame = codec.encode_frame(TAG, 1, Vote(1, 2, 3, VoteResult.YES))
    data = b"before" + frame + b"after"
    assert codec.read_header(data, 6, TAG) == (4, 1, len(frame) - codec.FRAME.size)
    assert codec.read_message(data, 6, 6 + len(frame)) == Vote(1, 2, 3, VoteResult.YES)


def test_a_forward_tells_the_leader_the_demo_clients():
    blocks = {"0": DemoBlock(b"a"), "7": b"b", "1": DemoBlock(b"c")}
    forward = Forward(1, tuple(RoundMessage(5, 1, name, seq, block) for seq in (1, 2) for name, block in blocks.items()))
    decoded = decode_frame(codec.encode_frame(TAG, 1, forward), TAG).message
    assert decoded == forward
    assert [type(message.block) for message in decoded.messages] == [DemoBlock, bytes, DemoBlock] * 2


def test_the_encoding_of_each_kind_is_fixed():
    """The wire format is a promise between versions: a change here asks for a new PROTOCOL_VERSION."""
    block = render_block(1, native_body("c1", 5, "x"))
    round_ = round_codec.encode_round(2, 1, GENESIS, Policy.TURNS, 0, [RoundMessage(5, 1, "c1", 1, block)])
    frames = {
        type(message): codec.encode_frame(TAG, 1, message)
        for message in (
            VoteRequest(1, 2, 3, True),
            VoteReply(1, 2, False, True),
            Ballot(1, 2, 3, 4, GENESIS, 5, 6, 7, (round_,)),
            Vote(1, 2, 3, VoteResult.GAP),
            Forward(1, (RoundMessage(5, 1, "c1", 1, block),)),
            Grant(1, 2, GENESIS, 3, 4, frozenset({0, 63})),
            Written(1, 2, GENESIS, 3, 4, True),
            TurnRefused(1, 2, 3, 4, True),
            ReadRequest(1, 2),
            ReadReply(1, 2, 3, GENESIS),
            Invite(1, (Member(0, GENESIS, True, "a:1"), Member(3, GENESIS, False))),
            JoinRequest(1, GENESIS),
            TimeoutNow(1),
            Compacted(1, 2, b"d" * 16),
            Fetch(1, 2, 3, 4),
            FetchReply(1, 2, 3, 4, b"data"),
        )
    }
    assert {name: round_codec.digest_of(frame).hex()[:8] for name, frame in frames.items()} == FIXED
