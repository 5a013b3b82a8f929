"""What the rules say about files of a few messages: without a history, with a whole one, and with a part of one."""

import os
import time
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
CUSTOM = {"node_kind": EDITED}


def write_messages(words):
    """Return a round for each word, such as `a1`: message 1 of session a, whose time is 1 too."""
    return b"".join(closed_round((0, word[0], int(word[1:]), word[1:])) for word in words.split())


def describe(verdict):
    example = verdict.counterexample
    return f"{verdict.status}: {verdict.summary}" + (f" | {example.what} | {example.hint}" if example else "")


@pytest.mark.parametrize(
    ("words", "evidence", "remark", "note"),
    [
        ("a1 a2 a2", {}, "session a repeats the number 2 at line 7", ""),
        ("a1 a1", {}, "session a repeats the number 1 at line 4", ""),
        (
            "a1 a2 a1",
            {},
            "session a goes from 2 to 1 at line 7. The client may have been started again there, as in a second run",
            "",
        ),
        ("a1 a3", {}, "session a goes from 1 to 3 at line 4", ""),
        ("a1 a3", CUSTOM, "", "lacks 1 message"),
        ("a5 a6 a9", CUSTOM, "", "lacks 2 messages"),
        ("a2 a9", CUSTOM, "session a goes from 2 to 9 at line 4", ""),
        ("a5 a6 a2", CUSTOM, "session a goes from 6 to 2 at line 7", ""),
        ("a1 a2 a2 a3", CUSTOM, "", "line"),
        ("a1 b2 a3 b4 a5 b6", CUSTOM, "session a goes from 1 to 3 at line 7", ""),
        ("a1 b2", CUSTOM, "", "The only message of session b has the number 2."),
        ("a1 b2", {"is_bare": True}, "", ""),
        ("a1 a2 b2", CUSTOM, "", ""),
        ("a1 a2 a1", {"client_starts": ClientStarts([ClientStart(7)])}, "", "begins at line 7"),
        ("a1 a2 a5", {"client_starts": ClientStarts([ClientStart(7)])}, "session a goes from 2 to 5 at line 7", ""),
        ("a1 a2 a5", {"client_starts": ClientStarts([ClientStart(4, True)])}, "session a goes from 2 to 5 at line 7", ""),
        (
            "a1 b1 a5 b1 a5",
            {"client_starts": ClientStarts([ClientStart(7, True), ClientStart(10), ClientStart(13)])},
            "",
            "begins at line 13",
        ),
        ("a1 b2 a3 b4 a6 b7", CUSTOM, "", "lacks 1 message of client a or b (5)"),
    ],
)
def test_numbers_that_are_not_consecutive_are_pointed_out_but_fail_no_rule(tmp_path, words, evidence, remark, note):
    checked = report(tmp_path, write_messages(words), **evidence)
    assert (checked.failed, "".join(each.remark for each in checked.verdicts)) == ((), remark)
    assert [note in sentence for sentence in checked.notes] == [True] * bool(note), checked.notes


@pytest.mark.parametrize(
    ("data", "size", "evidence", "rule", "result"),
    [
        (ROUND, None, {"recorded_size": len(ROUND)}, "complete", "PASS: the last round is complete"),
        (ROUND, None, {"recorded_size": len(ROUND) + 1}, "complete", "FAIL: 1 violation | the file has"),
        (b"", None, {}, "complete", "NOT CHECKED: needs at least one block"),
        (ROUND + BLOCK, None, {}, "complete", "may complete the file | the last round starts at line 4"),
        (BLOCK, None, CUSTOM, "complete", "FAIL: 1 violation | the file has 1 message, but no separator"),
        (BLOCK, None, CUSTOM, "complete", "| Either the nodes were stopped"),
        (BLOCK, None, {"is_bare": True, "unfinished_hint": "Ended."}, "complete", "| Ended."),
        (BLOCK[:-1] + SEPARATOR, None, CUSTOM, "complete", "need a line of their own"),
        (BLOCK[:-1] + SEPARATOR, None, {}, "complete", "starting them completes"),
        (ROUND + BLOCK + b"#", len(ROUND + BLOCK), {}, "complete", "NOT CHECKED: checked for only 1 of 2 rounds"),
        (ROUND + BLOCK, len(ROUND) + 1, {}, "complete", "NOT CHECKED: checked for only 1 of 2 rounds"),
        (ROUND + b"junk\n", len(ROUND), {}, "framing", "PASS"),
        (ROUND + b"junk\n", len(ROUND), {"recorded_size": 0}, "framing", "1 violation; 1 block, 1 separator | line 4:"),
        (b"junk\n" + ROUND + ROUND, len(ROUND) + 7, {"recorded_size": 0}, "framing", "FAIL: 1 violation;"),
        (ROUND + BLOCK + SEPARATOR + b"junk\n", len(ROUND + BLOCK), {"recorded_size": 0}, "framing", "| line 7:"),
        (FREE_FORM + ROUND, None, {}, "framing", "PASS: 2 blocks, 1 separator; 1 free-form message"),
        (
            FREE_FORM + ROUND,
            None,
            {},
            "order",
            "2 blocks; 1 block sorted by time and node id within their rounds; 1 block without a valid time; needs a time",
        ),
        (BLOCK + FREE_FORM + ROUND, None, {}, "order", "FAIL: 1 violation; 2 blocks checked"),
        (BLOCK + SEPARATOR + FREE_FORM + ROUND, None, {}, "order", "NOT CHECKED"),
        (BLOCK + b"junk\n" + ROUND, None, {}, "order", "line 4 comes after line 1 in the same round, but has a smaller time"),
        (BLOCK + SEPARATOR + b"junk\n" + ROUND, None, {}, "order", "PASS"),
        (BLOCK + FREE_FORM + SEPARATOR + b"junk\n" + ROUND, None, {}, "order", "NOT CHECKED"),
        (blocks((0, "a", 3, "3")) + BLOCK + ROUND, None, {}, "order", "2 violations"),
        (FREE_FORM + ROUND, None, {}, "session-order", "1 of 2 sessions; 1 session with consecutively numbered messages;"),
        (closed_round((0, "a", 1, "")), None, {}, "session-order", "NOT CHECKED"),
        (ROUND, None, {"is_bare": True}, "agreement", "needs votesync's own nodes (--journals DIR)"),
        (ROUND, None, {}, "agreement", "needs the nodes' journals"),
        (ROUND + BLOCK, len(ROUND), {}, "complete", "PASS"),
        (b"junk\n" + ROUND + b"junk\n", 5 + len(ROUND), {"recorded_size": 0}, "framing", "FAIL: 2 violations"),
        (ROUND + ROUND, 3, {"recorded_size": 0}, "framing", "NOT CHECKED"),
        (ROUND, None, CUSTOM, "agreement", "NOT CHECKED: needs votesync's own nodes"),
        (ROUND, None, {}, "majority", "NOT CHECKED: needs the nodes' vote logs"),
        (ROUND + b"ju", None, {"recorded_size": 0}, "framing", "FAIL: 1 violation;"),
    ],
    ids=lambda value: "" if isinstance(value, bytes) else None,
)
def test_the_rules_that_need_only_the_file(tmp_path, data, size, evidence, rule, result):
    started = time.monotonic()
    checked = check(write_output(tmp_path, data), Evidence(**evidence), size)
    assert result in describe(next(each for each in checked.verdicts if each.rule == rule))
    assert checked.unchecked_bytes == (len(data) - size if size and evidence else 0)
    assert sum("(--journals DIR)" in each.needs for each in checked.verdicts) <= 1
    assert (checked.last_round, 0 <= checked.seconds <= time.monotonic() - started) == (0, True)


def test_a_missing_file_fails_only_if_it_had_content(tmp_path):
    assert [check_missing(tmp_path / "file", Evidence(recorded_size=size)).exit_code for size in (0, 1)] == [3, 1]


@pytest.mark.parametrize(
    ("evidence", "has_history", "passes"),
    [
        (CUSTOM, False, False),
        ({"node_kind": HAND_WRITTEN}, True, True),
        ({"is_bare": True}, False, True),
        ({"is_bare": True}, True, False),
    ],
)
def test_who_may_leave_out_the_space_after_the_node(tmp_path, evidence, has_history, passes):
    checked = report(tmp_path, ROUND.replace(b"0 \n", b"0\n"), [write_short_history(tmp_path, "1")] * has_history, **evidence)
    assert (not checked.failed, "missing in 1 `Container` line." in "".join(checked.notes)) == (passes, passes)


@pytest.mark.parametrize(
    ("before", "evidence", "place"), [(b"", CUSTOM, "violation"), (b"junk\n", CUSTOM, "note"), (b"", {}, "")]
)
def test_mixed_lines_of_the_user_s_nodes_are_explained(tmp_path, before, evidence, place):
    first, second = BLOCK.splitlines(True), blocks((1, "b", 3, "1")).splitlines(True)
    sections = PrintedSections([CriticalSection(1, 2, 0)])
    checked = report(
        tmp_path, before + ROUND + first[0] + second[0] + first[1] + second[1] + SEPARATOR, sections=sections, **evidence
    )
    example = checked.failed[0].counterexample
    is_plain = (
        example.what.startswith(f"line {example.places[0].line}: "),
        example.hint.startswith("Each message"),
        example.on_terminal.startswith("line "),
        len(example.quote.lines) == 1,
    )
    assert is_plain == (place != "violation",) * 4
    assert (checked.notes[0].startswith("The writes overlapped"), len(checked.notes)) == (bool(place), 1 + (place == "note"))


@pytest.mark.parametrize(
    ("end", "is_project", "has_journal", "is_said"),
    [
        (b"\0", True, True, True),
        (b"\0\n", True, True, True),
        (b"x\nx", True, True, False),
        (b"\0", False, True, False),
        (b"\0", True, False, False),
        (BLOCK[:-1] + b"\0", True, True, True),
        (BLOCK[:-1], True, True, False),
    ],
)
def test_zero_bytes_get_a_remedy_if_the_project_has_journals(tmp_path, end, is_project, has_journal, is_said):
    assert bool(report(tmp_path, ROUND + end, journals=[tmp_path] * has_journal, is_project=is_project).notes) is is_said


@pytest.mark.parametrize(
    ("times", "kind", "exemption", "result", "notes"),
    [
        ([(1, 2), (3, 4)], EDITED, "", "PASS: 2 critical sections", ["No two nodes"]),
        ([(1, 2), (3, 4), (5, 6)], WITHOUT_PEERS, "", "PASS", ["No two nodes", "The nodes printed 3"]),
        ([(1, 2)], EDITED, "", "NOT CHECKED: checked for only 1 of 2", ["No two nodes"]),
        ([(1, 3), (2, 4)], EDITED, "", "FAIL", []),
        ([(1, 3), (2, 4)], EDITED, "Exempt.", "NOT CHECKED: 2 critical sections", ["Exempt."]),
        ([(1, 3), (2, 4)], WITHOUT_PEERS, "", "NOT CHECKED: 2 critical sections", ["ID and PEERS"]),
        ([(1, 3), (2, 4), (5, 6)], EDITED, "", "FAIL", ["The nodes printed 3"]),
        ([(1, 3), (2, 4), (5, 6), (7, 8)], EDITED, "", "NOT CHECKED: 4 critical sections", ["neither a client's", "printed 4"]),
    ],
)
def test_the_critical_sections_of_two_messages(tmp_path, times, kind, exemption, result, notes):
    sections = PrintedSections([CriticalSection(*pair, node) for node, pair in enumerate(times)], exemption=exemption)
    checked = report(tmp_path, write_messages("a1 a2"), node_kind=kind, sections=sections)
    assert describe(next(each for each in checked.verdicts if each.rule == "one-writer")).startswith(result)
    assert all(part in note for part, note in zip(notes, checked.notes, strict=True))
    assert len(checked.repeated_notes) == result.startswith("PASS")


SHARED = {"exclusive": False}


@pytest.mark.parametrize(
    ("sent", "options", "written", "kinds", "required"),
    [
        ("1 2", {}, "1 2 2 9", "RECORDED:0 RECORDED:1 REPEATED:1 UNKNOWN", 2),
        ("1 2", {}, "9 2 1", "UNKNOWN:0 RECORDED:1 SWAPPED:0", 2),
        ("1? 2? 3", {}, "2 3", "RECORDED:1 RECORDED:2", 2),
        ("1? 2", SHARED, "2 2", "TOO_EARLY:1 RECORDED:1", 2),
        ("1? 2", SHARED, "1 2", "RECORDED:0 RECORDED:1", 2),
        ("1? 2", SHARED, "9 2 9", "UNCOVERED RECORDED:1 UNCOVERED", 2),
        ("2", {}, "9 2 9", "UNCOVERED RECORDED:0 UNCOVERED", 2),
        ("1 3", {}, "1 9 3", "RECORDED:0 UNCOVERED RECORDED:2", 3),
        ("1 2", {"done": False}, "1 2 2 9", "RECORDED:0 RECORDED:1 UNCOVERED UNCOVERED", 2),
        ("1? 2", {"done": False}, "2 2 1", "RECORDED:1 UNCOVERED SWAPPED:0", 2),
        ("1 2", {"done": False}, "1 1 2 2", "RECORDED:0 REPEATED:0 RECORDED:1 REPEATED:1", 2),
        ("1 2", SHARED, "1 1 2 2", "RECORDED:0 REPEATED:0 RECORDED:1 REPEATED:1", 2),
        ("2 3", SHARED, "9 2 2", "UNCOVERED RECORDED:0 UNCOVERED", 3),
        ("1 2", SHARED | {"done": False}, "1 1", "RECORDED:0 REPEATED:0", 2),
        # Two clients may choose the same time, but do not read the same microsecond from their clocks.
        ("1", SHARED, "1 1", "RECORDED:0 UNCOVERED", 1),
        ("1", SHARED | {"base": 2 * 10**15}, "1 1", "RECORDED:0 REPEATED:0", 1),
        ("1", SHARED | {"base": 2 * 10**15 - 1}, "1 1", "RECORDED:0 UNCOVERED", 1),
        ("1? 2", SHARED | {"base": 2 * 10**15, "done": False}, "9 2 1", "UNCOVERED RECORDED:1 UNCOVERED", 2),
        # Without line numbers, an attempt with another time (') may be missing from the history.
        ("1 2", SHARED | {"line": 0}, "9 1' 2 1", "UNKNOWN:0 UNCOVERED RECORDED:1 RECORDED:0", 2),
        ("1 2", SHARED | {"line": 0}, "1' 1 1", "UNCOVERED RECORDED:0 REPEATED:0", 2),
        ("1", SHARED, "1'", "UNKNOWN:0", 1),
        ("1 2", SHARED | {"line": 0}, "1' 9 2", "UNCOVERED UNKNOWN:1 RECORDED:1", 2),
    ],
)
def test_which_message_a_block_is(tmp_path, sent, options, written, kinds, required):
    matcher = SessionMatcher(read_histories([write_short_history(tmp_path, sent, **options)]).sessions[b"a"])
    contents = [
        MessageContent(0 if word[1:] else options.get("base", 0) + int(word), word[0].encode()) for word in written.split()
    ]
    assert [f"{kind.name}:{index}".removesuffix(":-1") for kind, index in map(matcher.match, contents)] == kinds.split()
    assert matcher.count_required_blocks() == required


@pytest.mark.parametrize(
    ("sent", "options", "written", "rule", "result"),
    [
        ("1 2 3?", {}, "a1 a2", "no-loss", "PASS: 2 acknowledged messages from 1 session"),
        (
            "1 2 3",
            {},
            "a1",
            "no-loss",
            'FAIL: 2 violations; 3 acknowledged messages from 1 session | message 2 of session a, "2", was',
        ),
        ("1? 2", {}, "", "no-loss", "was acknowledged but is not in the file"),
        ("1 2", {}, "a1 a8 a9", "no-loss", 'line 4 of the file has "8" in its place'),
        ("2", {}, "a2", "no-loss", "line 1 has it as number 1: an earlier message is missing"),
        ("2", {}, "a2", "no-invention", "NOT CHECKED"),
        (
            "1 2",
            {},
            "a1 a9",
            "no-invention",
            "no client sent the message in line 4; the next message of session a is number 2",
        ),
        ("1", SHARED, "a9", "no-invention", "the next message of session a is number 1"),
        ("1", SHARED, "a9", "no-duplicate", "needs an undamaged file"),
        ("1", SHARED, "a9 a8", "no-duplicate", "needs the complete history of session a"),
        ("1", {}, "a1 a9", "no-invention", "in line 4 |"),
        (
            "1",
            {},
            "a1 b1",
            "no-invention",
            "1 of 2 messages; 1 block found in the histories of 1 session; needs the complete history of session b",
        ),
        ("1?", {}, "", "real-time", "needs at least one block"),
        ("1!", {}, "a1", "no-invention", "permanently rejected"),
        ("1", {"node": 1}, "a1", "no-invention", "names node 0, but its client sent the message only to node 1"),
        (
            "1 2",
            {"node": 1, "line": 0},
            "a1 a2",
            "no-invention",
            "NOT CHECKED: 2 blocks found in the histories of 1 session; needs histories without missing lines",
        ),
        ("1 2", {}, "a1 a2 a2", "no-duplicate", "message 2 of session a in line 7 is a duplicate"),
        ("1 3", {}, "a1 a3", "no-loss", "FAIL: 1 violation;"),
        (
            "1 2 3",
            {},
            "a1 a3 a2",
            "session-order",
            "1 session checked against the histories | session a: line 7 has message 2 after message 3",
        ),
        ("1 2? 3", {}, "a1 a3", "session-order", "PASS: 1 session in the same order as in the histories"),
        ("1", {"text": "x" * 60}, "", "no-loss", f'"{"x" * 60}", was'),
        ("1", {"text": "x" * 61}, "", "no-loss", f'"{"x" * 60}…", was'),
    ],
)
def test_the_rules_that_need_a_history(tmp_path, sent, options, written, rule, result):
    assert result in describe(
        verdicts(tmp_path, write_messages(written), [write_short_history(tmp_path, sent, **options)])[rule]
    )


@pytest.mark.parametrize("between", [b"", b"junk\n", FREE_FORM], ids=["at once", "after junk", "after a free form"])
@pytest.mark.parametrize(
    ("options", "result"),
    [
        ({"shift": 4}, "acknowledged 1 µs before line 4 was sent"),
        ({"shift": 5}, "compared with"),
        ({"boot": "other"}, "NOT CHECKED: each client has its own clock"),
    ],
)
def test_real_time_fails_only_if_an_answer_came_before_an_earlier_block_was_sent(tmp_path, between, options, result):
    histories = [write_short_history(tmp_path, "1 2"), write_short_history(tmp_path, "1", "b", **options)]
    verdict = verdicts(tmp_path, write_messages("a1 a2") + between + write_messages("b1"), histories)["real-time"]
    assert (result in describe(verdict), verdict.violations) == (True, options == {"shift": 4})


@pytest.mark.parametrize(
    ("written", "places"),
    [
        ("a1 b1 a2 a1 a1", [("", 1), ("", 10)]),
        ("a1 a9", [("", 4), ("a.jsonl", 4)]),
        ("a9", [("", 1), ("a.jsonl", 2)]),
        ("a1 a2 a9", [("", 7)]),
    ],
)
def test_a_duplicate_and_an_invention_are_shown_with_what_was_expected(tmp_path, written, places):
    rules = verdicts(tmp_path, write_messages(written), [write_short_history(tmp_path, "1 2")])
    example = rules["no-duplicate"].counterexample or rules["no-invention"].counterexample
    assert [(place.source[-7:], place.line) for place in example.places] == places


@pytest.mark.parametrize(
    ("time", "found"), [(b"0", '"1" with time 0'), (b"10", '"1" with time 10'), (b"01", '"1"'), (b"1.0", '"1"')]
)
def test_a_message_with_another_time_is_another_message(tmp_path, time, found):
    verdict = verdicts(tmp_path, ROUND.replace(b"time: 1", b"time: " + time), [write_short_history(tmp_path, "1")])["no-loss"]
    assert f'"1" with time 1, was acknowledged, but line 1 of the file has {found} in its place' in describe(verdict)


@pytest.mark.parametrize(
    ("texts", "result"),
    [
        (["2 2", "3 3"], "NOT CHECKED: checked for only 1 of 3"),
        (["3 3", "2 2"], "FAIL: 1 violation"),
        (["9 9", "3 3"], "FAIL: 2 violations"),
    ],
)
def test_messages_in_other_words_are_not_lost_if_they_are_in_order(tmp_path, texts, result):
    data = b"".join(FREE_FORM.replace(b"hello", text.encode()) for text in texts) + ROUND
    rules = verdicts(tmp_path, data, [write_short_history(tmp_path, "1 2 3")])
    assert describe(rules["no-loss"]).startswith(result)
    assert ("line 2 lacks" in describe(rules["framing"])) == ("2 2" in texts)


@pytest.mark.parametrize(
    ("contents", "checked", "count", "what"),
    [
        (["ab", "a", "", None], 3, 0, ""),
        (["ab", "ax", "ab", "a"], 4, 1, "the copy of node 1 differs from the others at byte 1"),
        (["ab", "ax", "ab", "ax"], 4, 4, "the copies of node 0, node 1, node 2, node 3 differ at byte 1"),
        (["ab", "ax", "ab", "xb"], 4, 2, "the copy of node 3 differs from the others at byte 0"),
        (["ab", "ax", "ab", "ay"], 4, 2, "the copies of node 1, node 3 differ from the others at byte 1"),
        ([None, "ab", "ab", "ab"], 3, 0, ""),
    ],
)
def test_which_of_four_copies_are_wrong(tmp_path, contents, checked, count, what):
    copies = {node: tmp_path / str(node) for node in range(4)}
    for node, content in enumerate(contents):
        if content is not None:
            copies[node].write_text(content)
    result = check_copies(copies, {}, {3: 1}, is_final=True, hint="")
    assert (result.coverage.checked, result.findings.count, result.findings.description) == (checked, count, what)


def record_attempts(directory, *attempts, ts=1.0):
    """Write a history of session a. An attempt is a number, its text (which is its time too), and the answers to it."""
    lines = [{"event": "begin", "from": 1, "boot": "b", "mono": 0, "ts": ts, "exclusive": True}]
    for moment, (seq, text, *answers) in enumerate(attempts, 1):
        lines.append({"event": "invoke", "seq": seq, "time": text, "text": str(text), "node": 0, "mono": 10 * moment})
        lines += [{"event": answer, "seq": seq, "mono": 10 * moment + 5} for answer in answers]
    return [write_history(directory / "a.jsonl", [line | {"session": "a"} for line in lines])]


@pytest.mark.parametrize(
    ("first", "second", "failed"),
    [([], [], []), ([], ["ok"], ["no-loss"]), (["ok"], ["fail"], []), ([], ["fail"], []), (["fail"], [], ["no-invention"])],
)
def test_the_first_of_two_messages_with_one_number_is_written(tmp_path, first, second, failed):
    checked = report(tmp_path, ROUND, record_attempts(tmp_path, (1, 1, *first), (1, 2, *second)))
    assert [each.rule for each in checked.failed] == failed


def test_a_message_that_was_refused_and_later_acknowledged_may_be_written(tmp_path):
    assert not report(tmp_path, ROUND, record_attempts(tmp_path, (1, 2), (1, 1, "fail", "ok"))).failed


@pytest.mark.parametrize(
    ("attempts", "trivial"),
    [([(1, 1)], {"no-loss", "real-time"}), ([(1, 1, "ok")], {"real-time"}), ([(1, 1, "ok"), (2, 2)], set())],
)
def test_a_rule_compares_nothing_without_an_answer_or_a_later_message(tmp_path, attempts, trivial):
    checked = report(
        tmp_path, ROUND, [*record_attempts(tmp_path, *attempts), write_short_history(tmp_path, "1?", "b", shift=5)]
    )
    assert {each.rule for each in checked.verdicts if each.has_compared_nothing} == {"order", "session-order", *trivial}


def test_a_message_that_was_acknowledged_after_the_file_was_measured_is_not_lost(tmp_path):
    history = write_short_history(tmp_path, "1 2 3")
    checked = check(write_output(tmp_path, ROUND), Evidence(read_histories([history], {history: 0})))
    assert "PASS: 1 acknowledged message from 1 session" in map(describe, checked.verdicts)


@pytest.mark.parametrize(
    ("written", "rule", "result"),
    [("a1 a2 a3", "real-time", "NOT CHECKED: checked for only 1 of 3"), ("a1", "no-loss", "FAIL")],
)
def test_a_history_with_a_lost_line_has_no_clock_after_it(tmp_path, written, rule, result):
    history = write_short_history(tmp_path, "1 2 3")
    history.write_text(
        history.read_text().replace('"line":5', '"line":6').replace('"line":8', '"line":9').replace('"line":7', '"line":8')
    )
    assert describe(verdicts(tmp_path, write_messages(written), [history])[rule]).startswith(result)


def test_an_answer_without_its_request_still_proves_a_loss(tmp_path):
    history = write_short_history(tmp_path, "1 2")
    lines = history.read_text().splitlines(True)
    history.write_text("".join(lines[:3] + lines[4:]))
    assert "but the file has only 1 message" in describe(verdicts(tmp_path, ROUND, [history])["no-loss"])


@pytest.mark.parametrize(
    ("attempts", "overlap", "status"),
    [
        ([(1, 1)], 10, "FAIL"),
        ([(1, 1)], 9, "NOT CHECKED"),
        ([(1, 1), (2, 1)], 15, "NOT CHECKED"),
        ([(1, 1), (2, 2), (2, 2)], 50, "FAIL"),
        ([(1, 1), (1, 1)], 50, "NOT CHECKED"),
        ([(1, 1), (2, 1), (2, 1)], 50, "NOT CHECKED"),
    ],
)
def test_an_overlap_counts_if_it_surely_follows_the_first_message(tmp_path, attempts, overlap, status):
    moment = 2 * 10**15 + overlap
    sections = PrintedSections(
        [CriticalSection(moment + shift, moment + shift + 2, node) for node, shift in enumerate([-1, 0, 9])]
    )
    rules = verdicts(tmp_path, ROUND, record_attempts(tmp_path, *attempts, ts=2e9), sections=sections, **CUSTOM)
    assert rules["one-writer"].status == status


@pytest.mark.parametrize(
    ("data", "sent", "size"), [(ROUND, "1", None), (ROUND + BLOCK, "", len(ROUND)), (ROUND + b"junk\n", "", None)]
)
def test_further_sections_suggest_no_loss_if_something_else_explains_them(tmp_path, data, sent, size):
    sections = PrintedSections([CriticalSection(1, 2, 0), CriticalSection(3, 4, 1)])
    histories = read_histories([write_short_history(tmp_path, sent)]) if sent else None
    assert check(write_output(tmp_path, data), Evidence(histories, sections=sections, **CUSTOM), size).problems == ()


@pytest.mark.parametrize(
    ("words", "end", "sent", "notes"),
    [
        ("b5 b1 a1 a3 a2", b"", "", ["Session a goes from 1 to 3"]),
        ("a1 a3", b"", "1 2? 3", []),
        ("a2", b"", "1? 2", []),
        ("a1 a3", b"x Mensagem\n", "", []),
    ],
)
def test_a_gap_in_the_numbers_suggests_a_loss_unless_a_history_or_a_broken_line_explains_it(tmp_path, words, end, sent, notes):
    checked = report(tmp_path, write_messages(words) + end, [write_short_history(tmp_path, sent)] if sent else None, **CUSTOM)
    assert [note.partition(" at line")[0] for note in checked.notes] == notes


@pytest.mark.parametrize(
    ("words", "status"), [("a5 a6 a7", "PASS"), ("a5 a6 a5", "PASS"), ("a5 a6 a8", "NOT CHECKED"), ("a5 a9 a10", "NOT CHECKED")]
)
def test_the_numbers_are_followed_from_one_batch_to_the_next(tmp_path, words, status):
    data = b"junk\njunk\n".join(map(write_messages, words.split()))
    assert verdicts(tmp_path, data, client_starts=ClientStarts([ClientStart(10)]))["session-order"].status == status


def test_a_message_in_a_malformed_line_is_not_lost(tmp_path):
    checked = report(tmp_path, ROUND + b"at 2: 2\n", [write_short_history(tmp_path, "1 2")])
    assert ([each.rule for each in checked.failed], checked.last_round) == (["framing"], 0)


def test_only_the_recorded_part_of_a_long_copy_is_compared(tmp_path):
    sizes = {0: 2**20 + 9, 1: 2**20 + 1, 2: 5, 3: 2**20}
    copies = {node: tmp_path / str(node) for node in sizes}
    for node, size in sizes.items():
        copies[node].write_bytes(bytes(size) + b"later")
    result = check_copies(copies, sizes, {}, is_final=True, hint="")
    assert (result.findings.count, result.detail) == (0, "4 copies, behind: node 1, node 2, node 3")


@pytest.mark.parametrize(
    ("kind", "options", "result"),
    [(EDITED, {}, "PASS"), (BUILT_IN, {}, "FAIL"), (BUILT_IN, {"line": 0}, "NOT CHECKED: checked for only 1 of 2")],
)
def test_only_a_node_of_the_user_s_may_write_a_message_under_its_own_id(tmp_path, kind, options, result):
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


MIXED = b"Container 0 \nContainer 1 \nMensagem: a\nMensagem: b\n" + SEPARATOR


@pytest.mark.parametrize(
    ("before", "size"),
    [(ROUND, len(ROUND)), (b"junk\n" * 30 + ROUND, None)],
    ids=["after the recorded part", "after much junk"],
)
def test_mixed_lines_are_found_late_in_the_file(tmp_path, before, size):
    checked = check(write_output(tmp_path, before + MIXED), Evidence(recorded_size=size, **CUSTOM), size)
    assert "Containers 0 and 1 wrote at the same time" in "".join([checked.causes[0].what, *checked.notes])


@pytest.mark.skipif(not os.path.isdir("/dev/fd"), reason="a pipe needs a name")
def test_a_pipe_is_checked_without_the_explanations_that_read_the_file_again():
    reading, writing = os.pipe()
    with open(reading, "rb"):
        with open(writing, "wb") as pipe:
            pipe.write(write_messages("a1 a3") + MIXED)
        checked = check(Path(f"/dev/fd/{reading}"), Evidence(**CUSTOM))
    assert ([each.rule for each in checked.failed], checked.notes) == (["framing"], ())


SECTION = CriticalSection(1, 2, 0)
AMBIGUOUS = [Marker(3, "ENTER", 1, 1, "RE", "REENTER 3")]
NOTHING_PRINTED = PrintedSections(obstacle=explain_unusable_sections((), lines=()))


@pytest.mark.parametrize(
    ("data", "printed", "has_votes", "note"),
    [
        (ROUND, PrintedSections([SECTION], ignored=AMBIGUOUS), False, "No two nodes"),
        (ROUND + BLOCK, PrintedSections([SECTION], ignored=AMBIGUOUS), False, "REENTER"),
        (ROUND, PrintedSections(ignored=AMBIGUOUS, obstacle="it is garbled"), False, "not checked: it is garbled."),
        (MIXED, PrintedSections(obstacle="it is garbled"), False, "checks only what is printed: it is garbled."),
        (ROUND, NOTHING_PRINTED, False, "Mutual exclusion was not checked"),
        (ROUND, NOTHING_PRINTED, True, ""),
        (ROUND, PrintedSections([SECTION]), True, "No two nodes"),
    ],
    ids=lambda value: "" if isinstance(value, bytes) else None,
)
def test_the_note_on_mutual_exclusion(tmp_path, data, printed, has_votes, note):
    checked = report(tmp_path, data, sections=printed, votes=load_logs(logs_of([])) if has_votes else None, **CUSTOM)
    assert [(note in each.sentence, each.is_in_outcome) for each in checked.findings] == [
        (True, printed is NOTHING_PRINTED)
    ] * bool(note)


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


@pytest.mark.parametrize(("sent", "session"), [("1 2", "a"), ("1?", "b")])
def test_further_sections_suggest_a_loss_if_the_histories_do_not_rule_it_out(tmp_path, sent, session):
    sections = PrintedSections([SECTION, CriticalSection(3, 4, 1)])
    assert report(tmp_path, ROUND, [write_short_history(tmp_path, sent, session)], sections=sections, **CUSTOM).problems == (
        "messages may be missing",
    )


def test_a_missing_space_does_not_pass_for_a_message(tmp_path):
    history = write_short_history(tmp_path, "1", text="")
    rules = verdicts(tmp_path, closed_round((1, "b", 5, "5")).replace(b"1 \n", b"1\n"), [history], node_kind=HAND_WRITTEN)
    assert (rules["framing"].status, rules["no-loss"].status) == ("PASS", "FAIL")


def test_an_observer_gets_each_block(tmp_path):
    batches = []
    check(write_output(tmp_path, ROUND + BLOCK), Evidence(), observers=[batches.append])
    assert [text for batch in batches for text in batch.texts] == [b"1", b"2"]
