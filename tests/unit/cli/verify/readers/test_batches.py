"""The rules check a whole batch of blocks at once if they can. Their results do not depend on where the file is cut.

In `words`, `a1` is message 1 of client a, whose time is 1 too. The other words are in SPECIAL_WORDS.
"""

import io

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.verify_builders import blocks, write_short_history
from votesync_cli.verify.readers.client_starts import ClientStart, ClientStarts
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.readers.reader import BlockBatch, read_blocks
from votesync_cli.verify.rules.file import FramingChecker, RoundOrderChecker, SessionOrderChecker
from votesync_cli.verify.rules.history import HistoryChecker
from votesync_cli.verify.rules.rule_result import Violations

SPECIAL_WORDS = {
    "#": SEPARATOR,
    "junk": b"junk\n",
    "free": b"Container 0 \nMensagem: 7\n",
    "a1@1": blocks((1, "a", 1, "1")),
    "a1=x": blocks((0, "a", 1, "x")),
    "a1.5": blocks((0, "a", 1, "1")).replace(b"time: 1", b"time: 1.5"),
}


class SlowFile(io.BytesIO):
    """A file that gives at most `step` bytes at a time."""

    def __init__(self, data, step):
        super().__init__(data)
        self.step = step

    def read(self, size):
        return super().read(min(size, self.step))


def feed_in_each_way(words, make_checker):
    """Yield checkers that got a file in batches of one, two and all blocks."""
    data = b"".join(SPECIAL_WORDS.get(word) or blocks((0, word[0], int(word[1:]), word[1:])) for word in words.split())
    for step in 50, 120, 1000:
        checker = make_checker()
        for item in read_blocks(SlowFile(data + b"Container ", step)):  # or else the last block is a batch of its own
            if isinstance(item, BlockBatch):
                checker.feed(item)
        yield checker


def test_the_first_message_and_the_first_block_without_one_are_remembered():
    for checker in feed_in_each_way("free a1 free b2 #", FramingChecker):
        assert checker.first_message == (b"a", b"1", b"1")
        assert checker.first_free_form.line == 1
        assert checker.finish().detail == "4 messages, 1 separator; 2 free-form messages"


@pytest.mark.parametrize(
    ("words", "violations"),
    [
        pytest.param("a1 b1 a2", 0, id="ascending times"),
        pytest.param("a1 a2 # a1 # a1", 0, id="an earlier time in the next round"),
        pytest.param("a3 a2 a1", 2, id="descending times"),
        pytest.param("a2 free a1", 1, id="an earlier time after a message without one"),
        pytest.param("a1@1 b1", 1, id="node 1 before node 0 at the same time"),
    ],
)
def test_a_round_has_to_be_sorted_by_time_and_then_by_node(words, violations):
    for checker in feed_in_each_way(words, lambda: RoundOrderChecker("built-in")):
        assert checker.findings.count == violations


@pytest.mark.parametrize(
    ("words", "starts", "coverage"),
    [
        pytest.param("a1 b1 a2 b2", [], "2 of 2 clients", id="two clients take turns"),
        pytest.param("a1 a3 a4 b1 b2", [], "1 of 2 clients", id="one client skips a number"),
        pytest.param("b1 a1 a1 a2", [ClientStart(line=5)], "2 of 2 clients", id="a client begins again after a restart"),
        pytest.param(
            "b1 a1 a5 a6", [ClientStart(line=3, is_of_all=True)], "1 of 2 clients", id="the restart was before the jump"
        ),
    ],
)
def test_without_a_history_only_consecutive_numbers_show_the_order_of_a_client(words, starts, coverage):
    for checker in feed_in_each_way(words, lambda: SessionOrderChecker("client", ClientStarts(starts))):
        assert str(checker.finish(Violations(), ()).coverage) == coverage


@pytest.mark.parametrize(
    ("words", "of_a", "of_b", "violations"),
    [
        pytest.param("a1 a2 b1", {}, {"shift": 4}, {"real-time": 1}, id="b1 was answered before a2 was sent"),
        pytest.param("a1 a2 b1", {}, {"shift": 5}, {}, id="b1 was answered as a2 was sent"),
        pytest.param("a1 b1 a2", {}, {"shift": 50, "boot": "other"}, {}, id="the clocks of two machines are not compared"),
        pytest.param("a1@1 b1 a2", {}, {}, {"no-invention": 1}, id="a block names another node"),
        pytest.param("a1=x b1 a2", {}, {}, {"no-loss": 1, "no-invention": 1}, id="a text was changed"),
        pytest.param("a1.5 b1 a2", {}, {}, {"no-loss": 1, "no-invention": 1}, id="a time was changed"),
        pytest.param("a1 b1 a1 a2", {"exclusive": False}, {}, {"no-duplicate": 1}, id="a1 is written twice"),
    ],
)
def test_each_block_has_to_match_the_history_of_its_client(tmp_path, words, of_a, of_b, violations):
    """Node 0 has acknowledged a1, a2 and b1. a2 was sent at 20, and b1 was answered at 15 plus its `shift`."""
    histories = read_histories([write_short_history(tmp_path, "1 2", **of_a), write_short_history(tmp_path, "1", "b", **of_b)])
    for checker in feed_in_each_way(words, lambda: HistoryChecker(histories)):
        assert {each.rule: each.findings.count for each in checker.finish() if each.findings.count} == violations
