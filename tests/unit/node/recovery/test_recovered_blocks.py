"""Blocks that only the file has become messages again."""

import pytest

from node_runtime.core.log import ORIGIN
from node_runtime.core.rounds import build_round, is_sorted
from node_runtime.protocol.blocks import native_block, render_block
from node_runtime.protocol.messages import Policy
from node_runtime.recovery.old_file import TEXT_SESSION, parse_messages

FIRST = native_block(1, "a", 5, "é #1")
LAST_SEQ = {"a": 7, "b": 0, TEXT_SESSION: 0}.__getitem__


def test_each_block_gets_the_next_number_of_its_session():
    blocks = [FIRST, native_block(0, "b", 6, ""), native_block(2, "a", 7, "client b time: 1 - message: x")]
    messages = parse_messages(b"".join(blocks), LAST_SEQ)
    assert [message[:4] for message in messages] == [(5, 1, "a", 8), (6, 0, "b", 1), (7, 2, "a", 9)]
    assert [message.block for message in messages] == blocks


def test_lines_of_the_text_protocol_keep_their_bytes_in_a_round_that_followers_accept():
    data = FIRST + render_block(0, "client[3] - 307326 - M[0]") + render_block(0, "client a time: 12.5 - message: x")
    messages = parse_messages(data, LAST_SEQ)
    assert [(message.session, message.seq) for message in messages] == [("a", 8), (TEXT_SESSION, 1), (TEXT_SESSION, 2)]
    round_ = build_round(ORIGIN, 1, Policy.TURNS, messages)
    assert round_.blocks == data
    assert is_sorted(round_)


@pytest.mark.parametrize(
    "broken",
    [
        FIRST[:-1] + b"\0",
        FIRST.replace(b"#", b"\0"),
        FIRST.replace(b"#", b"\xff"),
        native_block(64, "a", 6, "x"),
        b"my diary\n",
    ],
)
def test_reading_ends_at_the_first_block_that_no_node_could_have_written(broken):
    assert [message.block for message in parse_messages(FIRST + broken + FIRST, LAST_SEQ)] == [FIRST]
