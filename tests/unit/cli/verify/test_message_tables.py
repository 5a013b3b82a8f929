"""What the rules say about files of a few messages: without a history, with a whole one, and with a part of one.

`written` lists the rounds of a file: `a1 b2` is message 1 of client a, and then message 2 of client b. Each takes three lines.
`sent` is the history of client a: message `1` was acknowledged, `2?` got no answer, and `3!` was rejected.
"""

import os
from pathlib import Path

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.verify_builders import (
    blocks,
    closed_round,
    history_lines,
    report,
    verdicts,
    write_history,
    write_output,
    write_short_history,
)
from tests.support.vote_builders import load_logs, logs_of
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN, WITHOUT_PEERS
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.sections.reader import CriticalSection, Marker, PrintedSections, explain_unusable_sections
from votesync_cli.verify.check import Evidence, check, check_missing
from votesync_cli.verify.client_starts import ClientStart, ClientStarts
from votesync_cli.verify.history import MessageContent, read_histories
from votesync_cli.verify.matching import SessionMatcher
from votesync_cli.verify.rules_copies import check_copies

ROUND = closed_round((0, "a", 1, "1"))
BLOCK = blocks((0, "a", 2, "2"))
FREE_FORM = b"Container 0 \nMensagem: hello\n"
MIXED_LINES = b"Container 0 \nContainer 1 \nMensagem: a\nMensagem: b\n" + SEPARATOR
CUSTOM = {"node_kind": EDITED}  # the nodes are the user's
SHARED_NAME = {"exclusive": False}  # other clients may write under the same name
UNNUMBERED = {"line": 0}  # the history has no line numbers, so it may lack lines


def write_messages(words):
    """Return a round for each word, such as `a1`: message 1 of session a, whose time is 1 too."""
    return b"".join(closed_round((0, word[0], int(word[1:]), word[1:])) for word in words.split())


def describe(verdict):
    example = verdict.counterexample
    return f"{verdict.status}: {verdict.summary}" + (f" | {example.what} | {example.hint}" if example else "")


@pytest.mark.parametrize(
    ("written", "evidence", "remark"),
    [
        pytest.param("a1 a2 a2", {}, "session a repeats the number 2 at line 7", id="a client sends a number twice"),
        pytest.param("a1 a3", {}, "session a goes from 1 to 3 at line 4", id="a client skips a number"),
        pytest.param("a1 a2 a1", {}, "The client may have been started again there", id="a client begins again"),
        pytest.param("a5 a6 a2", CUSTOM, "session a goes from 6 to 2 at line 7", id="a client sends random numbers"),
        pytest.param("a1 b2 a3 b4 a5 b6", CUSTOM, "session a goes from 1 to 3 at line 7", id="two clients share a counter"),
        pytest.param(
            "a1 a2 a5",
            {"client_starts": ClientStarts([ClientStart(line=7)])},
            "session a goes from 2 to 5 at line 7",
            id="a restarted client does not go back to its first number",
        ),
    ],
)
def test_without_a_history_a_jump_in_the_numbers_gets_only_a_remark(tmp_path, written, evidence, remark):
    checked = report(tmp_path, write_messages(written), **evidence)
    assert checked.failed == ()
    assert checked.notes == ()
    assert remark in "".join(verdict.remark for verdict in checked.verdicts)


@pytest.mark.parametrize(
    ("written", "text"),
    [
        pytest.param("a1 a3", "lacks 1 message", id="one message is missing"),
        pytest.param("a5 a6 a9", "lacks 2 messages", id="two messages are missing"),
        pytest.param("a1 b2", "The only message of session b has the number 2.", id="the first message of a client is missing"),
        pytest.param("a1 b2 a3 b4 a6 b7", "lacks 1 message of client a or b (5)", id="a number of a shared counter is missing"),
    ],
)
def test_a_gap_in_what_the_user_s_nodes_wrote_gets_a_note_but_fails_no_rule(tmp_path, written, text):
    checked = report(tmp_path, write_messages(written), **CUSTOM)
    (note,) = checked.notes
    assert text in note
    assert checked.failed == ()


def test_a_client_may_count_from_its_first_number_again_after_a_recorded_restart(tmp_path):
    checked = report(tmp_path, write_messages("a1 a2 a1"), client_starts=ClientStarts([ClientStart(line=7)]))
    assert not any(verdict.remark for verdict in checked.verdicts)
    assert "begins at line 7" in checked.notes[0]


def describe_rule(checked, rule):
    return describe(next(verdict for verdict in checked.verdicts if verdict.rule == rule))


@pytest.mark.parametrize(
    ("data", "evidence", "result"),
    [
        pytest.param(ROUND, {"recorded_size": len(ROUND)}, "PASS: the last round is complete", id="as recorded"),
        pytest.param(ROUND, {"recorded_size": len(ROUND) + 1}, "FAIL: 1 violation | the file has", id="shorter than recorded"),
        pytest.param(b"", {}, "NOT CHECKED: needs at least one block", id="an empty file"),
        pytest.param(
            ROUND + BLOCK, {}, "may complete the file | the last round starts at line 4", id="nodes stopped within a round"
        ),
        pytest.param(
            BLOCK,
            CUSTOM,
            "FAIL: 1 violation | the file has 1 message, but no separator",
            id="the user's node writes no separator",
        ),
        pytest.param(BLOCK[:-1] + SEPARATOR, CUSTOM, "need a line of their own", id="the user's node forgets a newline"),
    ],
)
def test_a_file_is_complete_if_it_ends_with_a_separator_and_has_its_recorded_size(tmp_path, data, evidence, result):
    assert result in describe_rule(report(tmp_path, data, **evidence), "complete")


@pytest.mark.parametrize(
    ("size", "result"),
    [
        pytest.param(len(ROUND), "PASS", id="measured between two rounds"),
        pytest.param(len(ROUND) + 1, "NOT CHECKED: checked for only 1 of 2 rounds", id="measured within a round"),
    ],
)
def test_a_round_that_is_still_being_written_is_no_violation(tmp_path, size, result):
    checked = check(write_output(tmp_path, ROUND + BLOCK), Evidence(), size)
    assert describe_rule(checked, "complete").startswith(result)


def test_junk_that_was_appended_after_a_run_was_recorded_fails_the_framing(tmp_path):
    checked = check(write_output(tmp_path, ROUND + b"junk\n"), Evidence(recorded_size=len(ROUND)), len(ROUND))
    assert describe_rule(checked, "framing").startswith("FAIL: 1 violation; 1 block, 1 separator | line 4:")
    assert checked.unchecked_bytes == 5


@pytest.mark.parametrize(
    ("rule", "result"),
    [
        pytest.param("framing", "PASS: 2 blocks, 1 separator; 1 free-form message", id="its framing is right"),
        pytest.param("order", "1 block without a valid time; needs a time", id="it has no time to sort by"),
        pytest.param("session-order", "checked for only 1 of 2 sessions", id="it has no number to follow"),
    ],
)
def test_a_message_in_the_user_s_own_words_is_checked_as_far_as_possible(tmp_path, rule, result):
    assert result in describe_rule(report(tmp_path, FREE_FORM + ROUND), rule)


@pytest.mark.parametrize(
    ("between", "result"),
    [
        pytest.param(
            b"junk\n", "line 4 comes after line 1 in the same round, but has a smaller time", id="junk within the round"
        ),
        pytest.param(FREE_FORM, "FAIL: 1 violation; 2 blocks checked", id="a message without a time within the round"),
        pytest.param(SEPARATOR + b"junk\n", "PASS", id="a separator, and junk after it"),
    ],
)
def test_only_a_separator_lets_time_1_follow_time_2(tmp_path, between, result):
    data = blocks((0, "a", 2, "2")) + between + closed_round((0, "a", 1, "1"))
    assert result in describe_rule(report(tmp_path, data), "order")


@pytest.mark.parametrize(
    ("evidence", "rule", "result"),
    [
        pytest.param(
            {"is_bare": True}, "agreement", "needs votesync's own nodes (--journals DIR)", id="a file without a project"
        ),
        pytest.param({}, "agreement", "NOT CHECKED: needs the nodes' journals", id="the journals are gone"),
        pytest.param(CUSTOM, "agreement", "NOT CHECKED: needs votesync's own nodes", id="the nodes are the user's"),
        pytest.param({}, "majority", "NOT CHECKED: needs the nodes' vote logs", id="the vote logs are gone"),
    ],
)
def test_a_rule_names_the_evidence_that_it_lacks(tmp_path, evidence, rule, result):
    assert result in describe_rule(report(tmp_path, ROUND, **evidence), rule)


def test_a_missing_file_fails_only_if_it_had_content(tmp_path):
    assert check_missing(tmp_path / "file", Evidence(recorded_size=1)).exit_code == 1
    assert check_missing(tmp_path / "file", Evidence(recorded_size=0)).exit_code == 3


WITHOUT_SPACE = ROUND.replace(b"Container 0 \n", b"Container 0\n")


@pytest.mark.parametrize(
    "evidence",
    [
        pytest.param({"node_kind": HAND_WRITTEN}, id="a hand-written project"),
        pytest.param({"is_bare": True}, id="a file without a project"),
    ],
)
def test_a_missing_space_after_the_node_gets_only_a_note_outside_of_generated_projects(tmp_path, evidence):
    checked = report(tmp_path, WITHOUT_SPACE, **evidence)
    assert checked.failed == ()
    assert "missing in 1 `Container` line." in checked.notes[0]


def test_a_missing_space_after_the_node_fails_in_a_generated_project(tmp_path):
    assert verdicts(tmp_path, WITHOUT_SPACE, node_kind=EDITED)["framing"].status == "FAIL"


def test_mixed_lines_show_an_overlap_that_the_printed_sections_do_not(tmp_path):
    checked = report(tmp_path, ROUND + MIXED_LINES, sections=PrintedSections([CriticalSection(1, 2, 0)]), **CUSTOM)
    assert "Containers 0 and 1 wrote at the same time" in checked.failed[0].counterexample.what
    assert checked.notes[0].startswith("The writes overlapped")


@pytest.mark.parametrize(
    ("end", "journals", "has_remedy"),
    [
        pytest.param(b"\0", ["data"], True, id="zeros after a round"),
        pytest.param(BLOCK[:-1] + b"\0", ["data"], True, id="zeros within a message"),
        pytest.param(b"x\nx", ["data"], False, id="other junk"),
        pytest.param(b"\0", [], False, id="zeros, but the journals are gone"),
    ],
)
def test_the_zeros_of_a_power_cut_get_a_remedy_if_the_project_has_journals(tmp_path, end, journals, has_remedy):
    checked = report(tmp_path, ROUND + end, journals=[tmp_path / name for name in journals], is_project=True)
    assert bool(checked.notes) is has_remedy


@pytest.mark.parametrize(
    ("times", "kind", "result"),
    [
        pytest.param([(1, 2), (3, 4)], EDITED, "PASS: 2 critical sections", id="one node after the other"),
        pytest.param([(1, 2)], EDITED, "NOT CHECKED: checked for only 1 of 2", id="a node prints no section"),
        pytest.param([(1, 3), (2, 4)], EDITED, "FAIL", id="two nodes at once"),
        pytest.param([(1, 3), (2, 4)], WITHOUT_PEERS, "NOT CHECKED", id="two services at once that may not be nodes"),
        pytest.param([(1, 3), (2, 4), (5, 6), (7, 8)], EDITED, "NOT CHECKED", id="the overlap may precede both messages"),
        pytest.param([(1, 3), (2, 4), (5, 6)], EDITED, "FAIL", id="too few later sections for both messages"),
    ],
)
def test_one_writer_fails_if_the_nodes_sections_for_two_messages_overlap(tmp_path, times, kind, result):
    sections = PrintedSections([CriticalSection(enter, leave, node) for node, (enter, leave) in enumerate(times)])
    checked = report(tmp_path, write_messages("a1 a2"), node_kind=kind, sections=sections)
    assert describe_rule(checked, "one-writer").startswith(result)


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
    """a2 was sent at 20."""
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
        pytest.param(b"01", '"1"', id="a node adds a leading zero"),
        pytest.param(b"1.0", '"1"', id="a node writes the time as a float"),
    ],
)
def test_a_message_with_another_time_is_another_message(tmp_path, time, found):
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
    """A node has written messages 2 and 3 as their bare time and text."""
    data = b"".join(FREE_FORM.replace(b"hello", text.encode()) for text in texts) + ROUND
    rules = verdicts(tmp_path, data, [write_short_history(tmp_path, "1 2 3")])
    assert describe(rules["no-loss"]).startswith(result)


@pytest.mark.parametrize(
    ("contents", "violation"),
    [
        pytest.param(["ab", "a", "", "ab"], "", id="some nodes are behind"),
        pytest.param(["ab", "ax", "ab", "a"], "the copy of node 1 differs from the others at byte 1", id="one copy was edited"),
        pytest.param(
            ["ab", "ax", "ab", "ax"], "the copies of node 0, node 1, node 2, node 3 differ at byte 1", id="two against two"
        ),
        pytest.param(
            ["ab", "ax", "ab", "ay"], "the copies of node 1, node 3 differ from the others at byte 1", id="two different edits"
        ),
    ],
)
def test_the_copies_that_differ_from_the_most_common_content_are_wrong(tmp_path, contents, violation):
    copies = {node: tmp_path / str(node) for node in range(4)}
    for node, content in enumerate(contents):
        copies[node].write_text(content)
    assert check_copies(copies, {}, {}, is_final=True, hint="").findings.description == violation


def record_attempts(directory, *attempts, ts=1.0):
    """Write a history of session a. An attempt is a number, its text (which is its time too), and the answers to it."""
    lines = [{"event": "begin", "from": 1, "boot": "b", "mono": 0, "ts": ts, "exclusive": True}]
    for moment, (seq, text, *answers) in enumerate(attempts, 1):
        lines.append({"event": "invoke", "seq": seq, "time": text, "text": str(text), "node": 0, "mono": 10 * moment})
        lines += [{"event": answer, "seq": seq, "mono": 10 * moment + 5} for answer in answers]
    return [write_history(directory / "a.jsonl", [line | {"session": "a"} for line in lines])]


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
    """`first` and `second` are the answers that each has got. The file has only the first message."""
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
    ("attempts", "overlap", "status"),
    [
        pytest.param([(1, 1)], 10, "FAIL", id="an overlap as the message is sent"),
        pytest.param([(1, 1)], 9, "NOT CHECKED", id="an overlap before the message is sent"),
        pytest.param([(1, 1), (2, 1)], 15, "NOT CHECKED", id="the same text is sent again after the overlap"),
    ],
)
def test_an_overlap_counts_if_it_surely_follows_the_first_message(tmp_path, attempts, overlap, status):
    """The client sends at 10, 20 and so on, and the file has the message with the text 1. `overlap` is on the same clock."""
    moment = 2 * 10**15 + overlap
    sections = PrintedSections(
        [CriticalSection(moment + shift, moment + shift + 2, node) for node, shift in enumerate([-1, 0, 9])]
    )
    rules = verdicts(tmp_path, ROUND, record_attempts(tmp_path, *attempts, ts=2e9), sections=sections, **CUSTOM)
    assert rules["one-writer"].status == status


@pytest.mark.parametrize(
    ("data", "sent", "size"),
    [
        pytest.param(ROUND, "1", None, id="the client sent only one message"),
        pytest.param(ROUND + BLOCK, "", len(ROUND), id="the file has grown meanwhile"),
        pytest.param(ROUND + b"junk\n", "", None, id="a malformed line may be the message"),
    ],
)
def test_further_sections_suggest_no_loss_if_something_else_explains_them(tmp_path, data, sent, size):
    """The nodes have printed two sections, and the checked part of the file has one message."""
    sections = PrintedSections([CriticalSection(1, 2, 0), CriticalSection(3, 4, 1)])
    histories = read_histories([write_short_history(tmp_path, sent)]) if sent else None
    assert check(write_output(tmp_path, data), Evidence(histories, sections=sections, **CUSTOM), size).problems == ()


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


def test_only_the_recorded_part_of_a_long_copy_is_compared(tmp_path):
    sizes = {0: 2**20 + 9, 1: 2**20 + 1, 2: 5, 3: 2**20}
    copies = {node: tmp_path / str(node) for node in sizes}
    for node, size in sizes.items():
        copies[node].write_bytes(bytes(size) + b"later")
    result = check_copies(copies, sizes, {}, is_final=True, hint="")
    assert result.findings.count == 0
    assert result.detail == "4 copies, behind: node 1, node 2, node 3"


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
    """The client sent both messages to node 0, but the block of the second names node 1."""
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


@pytest.mark.parametrize(
    ("before", "size"),
    [(ROUND, len(ROUND)), (b"junk\n" * 30 + ROUND, None)],
    ids=["after the recorded part", "after much junk"],
)
def test_mixed_lines_are_found_late_in_the_file(tmp_path, before, size):
    checked = check(write_output(tmp_path, before + MIXED_LINES), Evidence(recorded_size=size, **CUSTOM), size)
    assert "Containers 0 and 1 wrote at the same time" in "".join([checked.causes[0].what, *checked.notes])


@pytest.mark.skipif(not os.path.isdir("/dev/fd"), reason="a pipe needs a name")
def test_a_pipe_is_checked_without_the_explanations_that_read_the_file_again():
    reading, writing = os.pipe()
    with open(reading, "rb"):
        with open(writing, "wb") as pipe:
            pipe.write(write_messages("a1 a3") + MIXED_LINES)
        checked = check(Path(f"/dev/fd/{reading}"), Evidence(**CUSTOM))
    assert [each.rule for each in checked.failed] == ["framing"]
    assert checked.notes == ()


SECTION = CriticalSection(1, 2, 0)
AMBIGUOUS = [Marker(3, "ENTER", 1, 1, "RE", "REENTER 3")]
NOTHING_PRINTED = PrintedSections(obstacle=explain_unusable_sections((), lines=()))


@pytest.mark.parametrize(
    ("data", "printed", "text"),
    [
        pytest.param(ROUND, PrintedSections([SECTION], ignored=AMBIGUOUS), "No two nodes", id="a section for each message"),
        pytest.param(
            ROUND + BLOCK,
            PrintedSections([SECTION], ignored=AMBIGUOUS),
            "REENTER",
            id="an ignored line may be the missing section",
        ),
        pytest.param(ROUND, PrintedSections(obstacle="it is garbled"), "not checked: it is garbled.", id="unusable output"),
        pytest.param(ROUND, NOTHING_PRINTED, "Mutual exclusion was not checked", id="the nodes print nothing"),
    ],
)
def test_a_note_says_how_far_mutual_exclusion_was_checked(tmp_path, data, printed, text):
    (finding,) = report(tmp_path, data, sections=printed, **CUSTOM).findings
    assert text in finding.sentence


def test_nodes_that_log_votes_are_not_asked_to_print_sections(tmp_path):
    assert not report(tmp_path, ROUND, sections=NOTHING_PRINTED, votes=load_logs(logs_of([])), **CUSTOM).findings


@pytest.mark.parametrize("data", [FREE_FORM + SEPARATOR, ROUND.replace(b"time: 1", b"time: 1.5")], ids=["no time", "decimals"])
def test_an_overlap_in_the_last_round_is_quoted_as_it_was_printed(tmp_path, data):
    markers = [
        Marker(moment, word, node, 1, "", f"{word} {moment}")
        for moment, word, node in [(1, "ENTER", 0), (2, "ENTER", 1), (3, "LEAVE", 0)]
    ]
    sections = PrintedSections([CriticalSection(1, 3, 0), CriticalSection(2, 2, 1, has_left=False)], markers)
    example = verdicts(tmp_path, data, [write_short_history(tmp_path, "1?")], sections=sections, **CUSTOM)[
        "one-writer"
    ].counterexample
    assert example.quote.lines == (("node 0", "ENTER 1"), ("node 1", "ENTER 2"), ("node 0", "LEAVE 3"))


@pytest.mark.parametrize(
    ("sent", "session"),
    [
        pytest.param("1 2", "a", id="the client sent a second message"),
        pytest.param("1?", "b", id="another client got no answer"),
    ],
)
def test_further_sections_suggest_a_loss_if_the_histories_do_not_rule_it_out(tmp_path, sent, session):
    """The nodes have printed two sections, and the file has only message 1 of client a."""
    sections = PrintedSections([SECTION, CriticalSection(3, 4, 1)])
    assert report(tmp_path, ROUND, [write_short_history(tmp_path, sent, session)], sections=sections, **CUSTOM).problems == (
        "messages may be missing",
    )


def test_a_missing_space_does_not_pass_for_a_message(tmp_path):
    history = write_short_history(tmp_path, "1", text="")
    rules = verdicts(tmp_path, closed_round((1, "b", 5, "5")).replace(b"1 \n", b"1\n"), [history], node_kind=HAND_WRITTEN)
    assert rules["framing"].status == "PASS"
    assert rules["no-loss"].status == "FAIL"


def test_an_observer_gets_each_block(tmp_path):
    batches = []
    check(write_output(tmp_path, ROUND + BLOCK), Evidence(), observers=[batches.append])
    assert [text for batch in batches for text in batch.texts] == [b"1", b"2"]
