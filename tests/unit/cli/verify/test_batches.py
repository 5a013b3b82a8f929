"""The rules check a whole batch of blocks at once if they can. Their results do not depend on where the file is cut."""

import io

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.verify_builders import blocks, write_short_history
from votesync_cli.verify.client_starts import ClientStart, ClientStarts
from votesync_cli.verify.findings import Violations
from votesync_cli.verify.history import MessageContent, read_histories
from votesync_cli.verify.matching import SessionMatcher
from votesync_cli.verify.reader import BlockBatch, read_blocks
from votesync_cli.verify.rules_file import FramingChecker, RoundOrderChecker, SessionOrderChecker
from votesync_cli.verify.rules_history import HistoryChecker

SPECIAL_WORDS = {
    "#": SEPARATOR,
    "junk": b"junk\n",
    "free": b"Container 0 \nMensagem: 7\n",
    "a1@1": blocks((1, "a", 1, "1")),
    "a1=x": blocks((0, "a", 1, "x")),
    "a2=+2": blocks((0, "a", 2, "+2")),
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
    """Yield checkers that got a file in batches of one, two and all blocks. `a1` is message 1 of session a, with time 1."""
    data = b"".join(SPECIAL_WORDS.get(word) or blocks((0, word[0], int(word[1:]), word[1:])) for word in words.split())
    for step in 50, 120, 1000:
        checker = make_checker()
        for item in read_blocks(SlowFile(data + b"Container ", step)):  # or else the last block is a batch of its own
            if isinstance(item, BlockBatch):
                checker.feed(item)
        yield checker


def test_the_first_message_and_the_first_block_without_one_are_remembered():
    for checker in feed_in_each_way("free a1 free b2 #", FramingChecker):
        assert (checker.first_message, checker.first_free_form.line) == ((b"a", b"1", b"1"), 1)
        assert checker.finish().detail == "4 blocks, 1 separator; 2 free-form messages"


@pytest.mark.parametrize(
    ("words", "violations", "has_compared"),
    [
        ("a1 # a2 # a1", 0, False),
        ("a1 # a2 b2", 0, False),
        ("a1 b1 a2", 0, True),
        ("a1 a2 # a1 # a1", 0, True),
        ("a3 a2 a1", 2, True),
        ("a2 free a1", 1, True),
        ("a2 free # a1", 0, False),
        ("a1@1 b1", 1, False),
    ],
)
def test_the_order_within_rounds(words, violations, has_compared):
    for checker in feed_in_each_way(words, RoundOrderChecker):
        result = checker.finish()
        assert (result.findings.count, not result.has_compared_nothing) == (violations, has_compared)


@pytest.mark.parametrize(
    ("words", "start", "consecutive", "skipping"),
    [
        ("a1 b1 a2 b2", 0, 2, set()),
        ("a1 a3 a4 b1 b2", 0, 1, {b"a"}),
        ("a5 a6 a8 b5 b8", 0, 0, {b"a"}),
        ("a1 a2=+2 b1", 0, 1, set()),
        ("b1 a1 a1 a2", 5, 2, set()),
        ("b1 a1 a5 a6", 3, 1, {b"a"}),
    ],
)
def test_the_numbers_of_two_sessions(words, start, consecutive, skipping):
    for checker in feed_in_each_way(words, lambda: SessionOrderChecker("client", ClientStarts([ClientStart(start, True)]))):
        assert str(checker.finish(Violations(), ()).coverage) == f"{consecutive} of 2 clients"
        assert (checker.session_count, checker.skipping) == (2, skipping)
        assert checker.describe_new_counts(recorded=[b"a"]) == ""


@pytest.mark.parametrize(
    ("words", "of_a", "of_b", "violations"),
    [
        ("a1 a2 b1", {}, {"shift": 4}, {"real-time": 1}),
        ("a1 a2 b1", {}, {"shift": 5}, {}),
        ("a1 a2 b1 junk", {}, {"shift": 5}, {}),
        ("a1 b1 a2", {}, {"shift": 50, "boot": "other"}, {}),
        ("a1 b1 a2", {"shift": 50}, {"boot": "other"}, {}),
        ("a1@1 b1 a2", {}, {}, {"no-invention": 1}),
        ("a1=x b1 a2", {}, {}, {"no-loss": 1, "no-invention": 1}),
        ("a1.5 b1 a2", {}, {}, {"no-loss": 1, "no-invention": 1}),
        ("a1 b1 a1 a2", {"exclusive": False}, {}, {"no-duplicate": 1}),
    ],
)
def test_the_histories_of_two_sessions(tmp_path, words, of_a, of_b, violations):
    histories = read_histories([write_short_history(tmp_path, "1 2", **of_a), write_short_history(tmp_path, "1", "b", **of_b)])
    for checker in feed_in_each_way(words, lambda: HistoryChecker(histories)):
        assert {each.rule: each.findings.count for each in checker.finish() if each.findings.count} == violations


@pytest.mark.parametrize(
    ("sent", "written", "counts"),
    [("1 2 3", [], [1, 2, 3]), ("1 2 3", [1], [1, 2]), ("1 2? 3", [], [1]), ("2 3", [], []), ("1? 2 3", [2], [])],
)
def test_only_acknowledged_messages_after_enough_blocks_are_accepted_at_once(tmp_path, sent, written, counts):
    matcher = SessionMatcher(read_histories([write_short_history(tmp_path, sent)]).sessions[b"a"])
    for number in written:
        matcher.match(MessageContent(number, b"%d" % number))
    assert [count for count in range(1, 5) if matcher.can_accept_in_bulk(count)] == counts
