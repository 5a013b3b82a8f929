"""What the rules say about a file of a few messages with a whole history, and with a part of one.

`written` lists the rounds of a file: `a1 b2` is message 1 of client a, and then message 2 of client b. Each takes three lines.
`sent` is the history of client a: message `1` was acknowledged, `2?` got no answer, and `3!` was rejected.
"""

import pytest

from tests.support.short_files import CUSTOM, FREE_FORM, ROUND, describe, describe_rule, record_attempts, write_messages
from tests.support.verify_builders import (
    closed_round,
    history_lines,
    report,
    verdicts,
    write_history,
    write_output,
    write_short_history,
)
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.verify.readers.history import MessageContent, read_histories
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.rules.matching import SessionMatcher

SHARED_NAME = {"exclusive": False}  # other clients may write under the same name
UNNUMBERED = {"line": 0}  # the history has no line numbers, so it may lack lines


@pytest.mark.parametrize(
    ("sent", "options", "numbers", "kinds"),
    [
        pytest.param("1 2", {}, [1, 2, 2, 9], "RECORDED RECORDED REPEATED UNKNOWN", id="a duplicate and an invention"),
        pytest.param("1 2", {}, [2, 1], "RECORDED SWAPPED", id="two messages are swapped"),
        pytest.param("1? 2? 3", {}, [2, 3], "RECORDED RECORDED", id="an unanswered message is never written"),
        pytest.param("1? 2", SHARED_NAME, [9, 2, 9], "UNCOVERED RECORDED UNCOVERED", id="another client uses the name"),
        pytest.param("2", {}, [9, 2], "UNCOVERED RECORDED", id="the history lacks its beginning"),
        pytest.param("1 3", {}, [1, 9, 3], "RECORDED UNCOVERED RECORDED", id="the history lacks a message"),
        pytest.param("1 2", {"done": False}, [1, 2, 9], "RECORDED RECORDED UNCOVERED", id="the history lacks its end"),
        pytest.param(
            "1 2", {"done": False}, [1, 1, 2], "RECORDED REPEATED RECORDED", id="a duplicate before the lost end of a history"
        ),
        pytest.param("1", SHARED_NAME, [1, 1], "RECORDED UNCOVERED", id="another client may send the same time and text"),
        pytest.param(
            "1",
            SHARED_NAME | {"base": 2 * 10**15},
            [1, 1],
            "RECORDED REPEATED",
            id="no other client reads the same microsecond",
        ),
    ],
)
def test_a_block_is_wrong_only_if_the_history_covers_its_place(tmp_path, sent, options, numbers, kinds):
    """`numbers` are the messages in the file. An UNCOVERED one may have been sent without a record."""
    matcher = SessionMatcher(read_histories([write_short_history(tmp_path, sent, **options)]).sessions[b"a"])
    contents = [MessageContent(options.get("base", 0) + number, b"%d" % number) for number in numbers]
    assert [matcher.match(content).kind.name for content in contents] == kinds.split()


def check_history(directory, sent, written, **options):
    return report(directory, write_messages(written), [write_short_history(directory, sent, **options)])


@pytest.mark.parametrize(
    ("sent", "written", "result"),
    [
        pytest.param("1 2 3?", "a1 a2", "PASS: 2 acknowledged messages from 1 session", id="an unanswered message is missing"),
        pytest.param("1 2 3", "a1", "FAIL: 2 violations; 3 acknowledged messages", id="the last two messages are missing"),
        pytest.param("1? 2", "", "was acknowledged but is not in the file", id="the file was emptied"),
        pytest.param("1 2", "a1 a8 a9", 'line 4 of the file has "8" in its place', id="a message was overwritten"),
        pytest.param(
            "2", "a2", "has it as number 1: an earlier message is missing", id="number 2 proves that there was a number 1"
        ),
    ],
)
def test_every_acknowledged_message_has_to_be_in_the_file(tmp_path, sent, written, result):
    assert result in describe_rule(check_history(tmp_path, sent, written), "no-loss")


@pytest.mark.parametrize(
    ("sent", "written", "result"),
    [
        pytest.param("1 2", "a1 a9", "the next message of session a is number 2", id="an invention in the place of a message"),
        pytest.param("1", "a1 a9", "no client sent the message in line 4", id="an invention after the last message"),
        pytest.param("1!", "a1", "permanently rejected", id="a rejected message is written"),
        pytest.param("1", "a1 b1", "needs the complete history of session b", id="another client keeps no history"),
    ],
)
def test_every_message_in_the_file_has_to_be_one_that_was_sent(tmp_path, sent, written, result):
    """Only the complete history of a client proves that it has not sent a message."""
    assert result in describe_rule(check_history(tmp_path, sent, written), "no-invention")


@pytest.mark.parametrize(
    ("sent", "written", "result"),
    [
        pytest.param("1 2 3", "a1 a3 a2", "session a: line 7 has message 2 after message 3", id="two messages are swapped"),
        pytest.param(
            "1 2? 3", "a1 a3", "PASS: 1 session in the same order as in the histories", id="the client gave one message up"
        ),
    ],
)
def test_the_messages_of_a_client_have_to_be_in_the_order_of_its_history(tmp_path, sent, written, result):
    assert result in describe_rule(check_history(tmp_path, sent, written), "session-order")


def test_only_60_characters_of_a_lost_message_are_quoted(tmp_path):
    assert f'"{"x" * 60}…", was' in describe_rule(check_history(tmp_path, "1", "", text="x" * 61), "no-loss")


@pytest.mark.parametrize(
    ("clock_of_b", "status"),
    [
        pytest.param({"shift": 4}, "FAIL", id="b1 was answered at 19"),
        pytest.param({"shift": 5}, "PASS", id="b1 was answered at 20"),
        pytest.param({"boot": "other"}, "NOT CHECKED", id="b runs on another machine"),
    ],
)
def test_a_message_may_not_follow_one_that_was_sent_after_its_answer(tmp_path, clock_of_b, status):
    """The file has a2 before b1, which is wrong only if one clock shows that b1 was answered before a2 was sent.

    a2 was sent at 20.
    """
    histories = [write_short_history(tmp_path, "1 2"), write_short_history(tmp_path, "1", "b", **clock_of_b)]
    assert verdicts(tmp_path, write_messages("a1 a2 b1"), histories)["real-time"].status == status


@pytest.mark.parametrize(
    ("written", "places"),
    [
        pytest.param("a1 b1 a2 a1 a1", [("", 1), ("", 10)], id="a duplicate and its original"),
        pytest.param("a1 a9", [("", 4), ("a.jsonl", 4)], id="an invention and the message that was due"),
        pytest.param("a1 a2 a9", [("", 7)], id="an invention when no message was due"),
    ],
)
def test_a_duplicate_and_an_invention_are_shown_with_what_was_expected(tmp_path, written, places):
    """A place is a line of the history `a.jsonl`, or else of the file."""
    rules = verdicts(tmp_path, write_messages(written), [write_short_history(tmp_path, "1 2")])
    example = rules["no-duplicate"].counterexample or rules["no-invention"].counterexample
    assert [(place.source[-7:], place.line) for place in example.places] == places


@pytest.mark.parametrize(
    ("time", "found"),
    [
        pytest.param(b"10", '"1" with time 10', id="a node writes its own time"),
        pytest.param(b"01", '"1" with a time in another form', id="a node adds a leading zero"),
        pytest.param(b"1.0", '"1" with a time in another form', id="a node writes the time as a float"),
    ],
)
def test_a_message_with_another_time_is_another_message(tmp_path, time, found):
    """Rounds are sorted by the client's time, so a node has to write it exactly as it was sent.

    `01` and `1.0` are no times that a client of the JSON protocol can send.
    """
    verdict = verdicts(tmp_path, ROUND.replace(b"time: 1", b"time: " + time), [write_short_history(tmp_path, "1")])["no-loss"]
    assert f'"1" with time 1, was acknowledged, but line 1 of the file has {found} in its place' in describe(verdict)


@pytest.mark.parametrize(
    ("texts", "result"),
    [
        pytest.param(["2 2", "3 3"], "NOT CHECKED: checked for only 1 of 3", id="both in order"),
        pytest.param(["3 3", "2 2"], "FAIL: 1 violation", id="swapped"),
    ],
)
def test_messages_in_other_words_are_not_lost_if_they_are_in_order(tmp_path, texts, result):
    """A line with the time and the text of a message may be that message, so it proves neither a loss nor a pass.

    A node has written messages 2 and 3 as their bare time and text.
    """
    data = b"".join(FREE_FORM.replace(b"hello", text.encode()) for text in texts) + ROUND
    rules = verdicts(tmp_path, data, [write_short_history(tmp_path, "1 2 3")])
    assert describe(rules["no-loss"]).startswith(result)


@pytest.mark.parametrize(
    ("first", "second", "failed"),
    [
        pytest.param([], [], [], id="neither was answered"),
        pytest.param([], ["ok"], ["no-loss"], id="the second was acknowledged"),
        pytest.param(["ok"], ["fail"], [], id="the second was rejected"),
        pytest.param(["fail"], [], ["no-invention"], id="the first was rejected"),
    ],
)
def test_of_two_messages_with_one_number_the_answers_decide_whether_the_first_may_be_written(tmp_path, first, second, failed):
    """An acknowledged message has to be in the file, a rejected one must not be, and an unanswered one may be.

    `first` and `second` are the answers that each has got. The file has only the first message.
    """
    checked = report(tmp_path, ROUND, record_attempts(tmp_path, (1, 1, *first), (1, 2, *second)))
    assert [each.rule for each in checked.failed] == failed


def test_a_message_that_was_refused_and_later_acknowledged_may_be_written(tmp_path):
    assert not report(tmp_path, ROUND, record_attempts(tmp_path, (1, 2), (1, 1, "fail", "ok"))).failed


def test_a_message_that_was_acknowledged_after_the_file_was_measured_is_not_lost(tmp_path):
    history = write_short_history(tmp_path, "1 2 3")
    checked = check(write_output(tmp_path, ROUND), Evidence(read_histories([history], {history: 0})))
    assert "PASS: 1 acknowledged message from 1 session" in map(describe, checked.verdicts)


def test_an_answer_without_its_request_still_proves_a_loss(tmp_path):
    history = write_short_history(tmp_path, "1 2")
    lines = history.read_text().splitlines(True)
    history.write_text("".join(lines[:3] + lines[4:]))
    assert "but the file has only 1 message" in describe(verdicts(tmp_path, ROUND, [history])["no-loss"])


@pytest.mark.parametrize(
    ("words", "end", "sent", "notes"),
    [
        pytest.param("b5 b1 a1 a3 a2", b"", "", ["Session a goes from 1 to 3"], id="nothing explains the gap"),
        pytest.param("a1 a3", b"", "1 2? 3", [], id="the client gave message 2 up"),
        pytest.param("a1 a3", b"x Mensagem\n", "", [], id="a broken line may be message 2"),
    ],
)
def test_a_gap_in_the_numbers_suggests_a_loss_unless_a_history_or_a_broken_line_explains_it(tmp_path, words, end, sent, notes):
    checked = report(tmp_path, write_messages(words) + end, [write_short_history(tmp_path, sent)] if sent else None, **CUSTOM)
    assert [note.partition(" at line")[0] for note in checked.notes] == notes


def test_a_message_in_a_malformed_line_is_not_lost(tmp_path):
    checked = report(tmp_path, ROUND + b"at 2: 2\n", [write_short_history(tmp_path, "1 2")])
    assert [each.rule for each in checked.failed] == ["framing"]
    assert checked.last_round == 0


@pytest.mark.parametrize(
    ("kind", "options", "result"),
    [
        pytest.param(EDITED, {}, "PASS", id="the user's nodes"),
        pytest.param(BUILT_IN, {}, "FAIL", id="built-in nodes"),
        pytest.param(
            BUILT_IN,
            UNNUMBERED,
            "NOT CHECKED: checked for only 1 of 2",
            id="an attempt at node 1 may be missing from the history",
        ),
    ],
)
def test_only_a_node_of_the_user_s_may_write_a_message_under_its_own_id(tmp_path, kind, options, result):
    """Nodes of the user's may pass a message on, whereas a built-in node always names the node that got it from the client.

    The client sent both messages to node 0, but the block of the second names node 1.
    """
    rules = verdicts(
        tmp_path, ROUND + closed_round((1, "a", 2, "2")), [write_short_history(tmp_path, "1 2", **options)], node_kind=kind
    )
    assert describe(rules["no-invention"]).startswith(result)


def test_a_duplicate_is_shown_with_its_original_after_a_malformed_line(tmp_path):
    example = verdicts(tmp_path, b"junk\n" + ROUND * 3, [write_short_history(tmp_path, "1")])["no-duplicate"].counterexample
    assert [place.line for place in example.places] == [2, 5]


def test_a_client_that_has_sent_nothing_needs_no_common_clock(tmp_path):
    idle = write_history(tmp_path / "b.jsonl", history_lines([], "b"))
    assert verdicts(tmp_path, ROUND, [write_short_history(tmp_path, "1"), idle])["real-time"].status == "PASS"


def test_a_message_in_other_words_hides_no_loss_in_another_session(tmp_path):
    histories = [write_short_history(tmp_path, "1 2"), write_short_history(tmp_path, "1 2", "b")]
    lines = histories[1].read_text().splitlines(True)
    histories[1].write_text("".join(lines[:3] + lines[4:]))
    verdict = verdicts(tmp_path, write_messages("a1 b1") + b"at 2: 2\n", histories)["no-loss"]
    assert "message 2 of session b was acknowledged, but the file has only 1" in describe(verdict)


def test_a_missing_space_does_not_pass_for_a_message(tmp_path):
    history = write_short_history(tmp_path, "1", text="")
    rules = verdicts(tmp_path, closed_round((1, "b", 5, "5")).replace(b"1 \n", b"1\n"), [history], node_kind=HAND_WRITTEN)
    assert rules["framing"].status == "PASS"
    assert rules["no-loss"].status == "FAIL"
