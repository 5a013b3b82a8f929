"""A failure gets one diagnosis for each cause: the change that was really made, on one screen."""

import contextlib
import json
import re
from dataclasses import replace

import pytest

from tests.support.journal_builders import chain, write
from tests.support.verify_builders import add_result, blocks, file_of, good_rounds, write_histories, write_output
from tests.support.vote_builders import NODES, load_logs, logs_of
from votesync_cli.verify.diagnosis.causes import diagnose
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.rules.self_test import DAMAGES, _choose_pair, _shift_grant
from votesync_cli.views.page import render_page_text

ROUNDS = good_rounds(10, sessions=NODES)  # each has 11 lines
GOOD = file_of(ROUNDS)
LINES = GOOD.splitlines(keepends=True)
FIRST, SECOND, THIRD = (blocks(row) for row in ROUNDS[1][:3])  # lines 12 to 17


def write_journals(directory, rounds=ROUNDS, nodes=NODES, *, is_synced=True):
    made = chain(rounds)
    return [write(directory, node, made, len(made), len(made) * is_synced, nodes=nodes) for node in range(nodes)]


@pytest.fixture(scope="module")
def evidence(tmp_path_factory):
    directory = tmp_path_factory.mktemp("evidence")
    histories = read_histories(write_histories(directory, ROUNDS))
    return Evidence(histories, load_logs(logs_of(ROUNDS)), write_journals(directory), is_original=True)


def diagnosed(directory, data, evidence):
    path = write_output(directory, data)
    with contextlib.chdir(directory):
        return add_result(diagnose(replace(check(path, evidence), file="output.txt"), path, evidence, can_restore=True))


def sentences(report):
    return [diagnosis.what for diagnosis in report.causes]


EDITS = {
    "line 13 was changed after it was written": GOOD.replace(FIRST, FIRST.replace(b"message: 2", b"message: 7")),
    "2 lines were deleted before line 12": GOOD.replace(FIRST, b""),
    "1 line was deleted before line 13": GOOD.replace(FIRST, b"Container 0 \n"),
    "lines 14 and 15 were added: the nodes never decided them there": GOOD.replace(FIRST, FIRST + blocks((0, "0", 1002, "hi"))),
    "lines 14 and 15 were added as a repetition of lines 12 and 13": GOOD.replace(FIRST, FIRST * 2),
    "lines 12 and 13 were added as a repetition of lines 16 and 17": GOOD.replace(FIRST, SECOND + FIRST),
    "the messages in lines 13 and 15 were swapped": GOOD.replace(FIRST + SECOND, SECOND + FIRST),
    "lines 12 to 17 are all there, but not in the order that was decided": GOOD.replace(
        FIRST + SECOND + THIRD, SECOND + THIRD + FIRST
    ),
    "the file was cut: 98 lines are missing, from line 13 on": GOOD[: GOOD.index(FIRST) + 30],
    "the file was cut: 11 lines are missing, from line 100 on": file_of(ROUNDS[:-1]),
    "nothing is left in the file: 110 lines are missing": b"",
    "line 111 was added: the nodes never decided it there": GOOD + b"hello\n",
    "the whitespace at the end of 50 lines was changed, first in line 1. Editors may do that": GOOD.replace(b" \n", b"\n"),
    "110 lines end with CRLF instead of LF, first line 1": GOOD.replace(b"\n", b"\r\n"),
    "the lines end with CR instead of LF": GOOD.replace(b"\n", b"\r"),
    "the file was saved with UTF-16, but the nodes write plain UTF-8": GOOD.decode().encode("utf-16"),
    "the newline at the end of the last line, 110, is missing": GOOD[:-1],
    "lines 1 to 110 are all there, but not in the order that was decided": b"".join(sorted(LINES)),
    "from line 1 on, the file is not what was decided: every message is there; 60 other lines are missing": b"".join(
        line for line in LINES if line.startswith(b"Mensagem")
    ),
    "line 100, with 342 zero bytes, is in the place of 11 decided lines: 5 messages are missing or changed": file_of(
        ROUNDS[:-1]
    ).ljust(len(GOOD), b"\0"),
}


@pytest.mark.parametrize("sentence", EDITS)
def test_an_edit_gets_one_diagnosis_on_one_screen(tmp_path, evidence, sentence):
    report = diagnosed(tmp_path, EDITS[sentence], evidence)
    assert sentences(report) == [sentence]
    text = render_page_text(report.page, 80)
    assert len(text.splitlines()) <= 22
    assert "votesync up" in text
    assert "{" not in text
    assert not re.search("histor|logs", json.dumps([verdict.needs for verdict in report.verdicts]))


def test_a_changed_line_is_shown_as_it_is_and_as_it_was_decided(tmp_path, evidence):
    report = diagnosed(tmp_path, EDITS["line 13 was changed after it was written"], evidence)
    assert render_page_text(report.page, 80).endswith("""
Line 13 was changed after it was written.
  line 13 | Mensagem: client 0 time: 1001 - message: 7
  decided | Mensagem: client 0 time: 1001 - message: 2

FAIL: an acknowledged message is not in the file; the file has a message that no
client sent; the file and what the nodes have stored differ.
To get back what was decided, move the file away. The nodes write it again:
  mv output.txt damaged-1.txt
  votesync up
""")
    rows = list(report.to_json())
    assert [(cause["cause"], cause["line"]) for cause in rows[-1]["causes"]] == [("changed", 13)]
    assert all(row["counterexample"]["votes"] for row in rows if row.get("status") == "FAIL"), "the raw evidence stays"


SELF_TEST_CAUSES = {
    "a message is removed": "deleted",
    "a message is duplicated": "repeated",
    "two messages of a round are swapped": "swapped",
    "two messages of a session are swapped": "swapped",
    "a round is moved to the end": "moved",
    "a time is altered": "changed",
    "a text is altered": "changed",
    "a node id is altered": "changed",
    "a message is invented": "added",
    "the file ends in the middle of a line": "too-short",
    "the last separator is missing": "too-short",
    "a message is truncated": "changed",
    "a separator is duplicated": "added",
    "a separator lacks one #": "changed",
    "a round is split in two": "added",
    "a line ends in CR LF": "whitespace",
    "binary garbage is inserted": "added",
}


@pytest.mark.parametrize("damage", DAMAGES, ids=lambda damage: damage.name)
def test_each_damage_of_the_self_test_is_named_with_its_line(tmp_path, evidence, damage):
    damaged = damage.make(GOOD, _choose_pair(GOOD))
    (diagnosis,) = diagnosed(tmp_path, damaged, evidence).causes
    lines = zip([*damaged.split(b"\n"), None], [*GOOD.split(b"\n"), None], strict=False)
    first_different = next(number for number, (left, right) in enumerate(lines, 1) if left != right)
    assert diagnosis.cause == SELF_TEST_CAUSES[damage.name]
    assert diagnosis.line in (first_different, first_different - 1), "a block begins with the line before its message"


def test_several_changes_get_a_diagnosis_each(tmp_path, evidence):
    data = GOOD.replace(FIRST + SECOND, SECOND + FIRST).replace(blocks(ROUNDS[5][0]), b"").replace(b"1049 -", b"1050 -")
    causes = diagnosed(tmp_path, data, evidence).causes
    assert [(diagnosis.cause, diagnosis.line) for diagnosis in causes] == [("swapped", 12), ("deleted", 56), ("changed", 107)]


def test_a_deletion_next_to_a_change_is_named_as_well(tmp_path, evidence):
    report = diagnosed(tmp_path, GOOD.replace(FIRST + SECOND, FIRST[:-1] + b"!\n"), evidence)
    assert sentences(report) == ["line 13 was changed after it was written", "2 lines were deleted before line 14"]
    assert report.causes[1].quote == (("decided", "Mensagem: client 1 time: 1011 - message: 2"),)


def test_a_loss_comes_first_if_not_all_changes_are_shown(tmp_path, evidence):
    data = GOOD.replace(blocks(ROUNDS[-1][0]), b"").replace(b"Container 3", b"Container 9", 5)
    report = diagnosed(tmp_path, data, evidence)
    assert [diagnosis.cause for diagnosis in report.causes] == ["deleted", *["changed"] * 5]
    text = render_page_text(report.page)
    assert (text.count("were deleted"), text.count("was changed after")) == (1, 2)
    assert "Not shown: 3 more causes" in text


def test_too_many_changes_are_counted_instead_of_listed(tmp_path, evidence):
    data = GOOD.replace(FIRST, b"").replace(b"client 3", b"client 9").replace(b"Container 1", b"Container 8")
    assert sentences(diagnosed(tmp_path, data, evidence)) == [
        "from line 3 on, the file is not what was decided: 11 of 50 messages are missing or changed;"
        " 10 messages are in no journal"
    ]


def test_what_the_nodes_wrote_after_the_check_is_not_called_missing(tmp_path, evidence):
    path = write_output(tmp_path, GOOD.replace(b"1001 -", b"1002 -"))
    report = check(path, evidence, len(file_of(ROUNDS[:5])))
    assert sentences(diagnose(report, path, evidence)) == ["line 13 was changed after it was written"]


def test_a_command_is_not_wrapped(tmp_path, evidence):
    report = diagnosed(tmp_path, GOOD.replace(FIRST, b""), evidence)
    assert "\n  mv output.txt damaged-1.txt\n" in render_page_text(report.page, 25)


def test_a_violation_that_the_change_does_not_explain_is_a_cause_of_its_own(tmp_path, evidence):
    report = diagnosed(tmp_path, GOOD.replace(FIRST, b""), replace(evidence, votes=_shift_grant(evidence.votes, None)))
    assert [diagnosis.cause for diagnosis in report.causes] == ["deleted", "one-writer"]


def test_a_file_that_is_only_behind_is_not_blamed_for_another_violation(tmp_path, evidence):
    other = Evidence(votes=_shift_grant(evidence.votes, None), journals=write_journals(tmp_path, is_synced=False))
    report = diagnosed(tmp_path, file_of(ROUNDS[:-1]), other)
    assert ([diagnosis.cause for diagnosis in report.causes], report.advice) == (["one-writer"], "")


def test_without_proof_that_a_line_was_written_nobody_is_said_to_have_changed_it(tmp_path):
    evidence = Evidence(journals=write_journals(tmp_path, is_synced=False))
    assert sentences(diagnosed(tmp_path, GOOD.replace(b"1001 -", b"1002 -"), evidence)) == ["line 13 is not what was decided"]
    assert sentences(diagnosed(tmp_path, GOOD[:-9], evidence)) == [
        "the file ends too early: 1 line that was decided is missing, from line 110 on"
    ]


def test_rounds_after_the_journals_may_be_real_messages(tmp_path, evidence):
    journals = write_journals(tmp_path, ROUNDS[:-1])
    report = diagnosed(tmp_path, GOOD, Evidence(journals=journals))
    assert sentences(report) == [
        "lines 100 to 110 are in no journal: either they were added, or the journals are an older copy"
    ]
    assert "votesync recover" in report.advice
    report = diagnosed(tmp_path, GOOD, Evidence(evidence.histories, journals=journals))
    assert report.advice.endswith("Keep the file, and continue it:\n  votesync recover"), "they were acknowledged"
    report = diagnosed(tmp_path, GOOD.replace(FIRST, b""), Evidence(journals=journals[:3]))
    assert sentences(report) == ["2 lines were deleted before line 12"], "the other journals may have the last round"


def test_a_file_is_not_blamed_if_the_clients_confirm_it_against_the_journals(tmp_path, evidence):
    other_rounds = [*ROUNDS[:-1], [(0, "0", 5000, "sent after a backup was restored")]]
    report = diagnosed(tmp_path, GOOD, Evidence(evidence.histories, journals=write_journals(tmp_path, other_rounds)))
    assert ([diagnosis.cause for diagnosis in report.causes], report.advice) == (["agreement"], "")


def test_the_verdict_stands_if_the_file_cannot_be_read_again(tmp_path, evidence):
    report = add_result(diagnose(check(write_output(tmp_path, GOOD[:-9]), evidence), tmp_path, evidence))
    assert (report.exit_code, report.diagnoses) == (1, ())
    assert report.notes[-1].startswith("The file could not be compared with the journals")


def test_a_change_in_another_copy_is_named_with_its_file(tmp_path, evidence):
    copies = {node: tmp_path / f"copy {node}.txt" for node in range(NODES)}
    for node, path in copies.items():
        path.write_bytes(GOOD.replace(FIRST, b"") if node == 2 else GOOD)
    report = diagnosed(tmp_path, GOOD, replace(evidence, copies=copies, is_original=False))
    text = render_page_text(report.page)
    assert re.search(r"\nIn \S*copy 2.txt, 2 lines were deleted before line 12\.", text)
    assert re.search(r"mv '\S*copy 2.txt' damaged-1.txt\n  votesync up", text)


def test_changes_in_a_long_file_are_found_whatever_their_size(tmp_path):
    rounds = [[(0, "a", number, "x")] for number in range(4000)]
    evidence = Evidence(journals=write_journals(tmp_path, rounds, nodes=1))
    edited = file_of(rounds[:5] + rounds[6:]).replace(b"time: 3000 ", b"time: 3OOO ")
    assert sentences(diagnosed(tmp_path, edited, evidence)) == [
        "3 lines were deleted before line 16",
        "line 8999 was changed after it was written",
    ]
    report = diagnosed(tmp_path, file_of(rounds[:5] + rounds[2000:]), evidence)
    assert sentences(report) == ["5,985 lines were deleted before line 16"]
    report = diagnosed(tmp_path, file_of([rounds[number ^ 1] for number in range(4000)]), evidence)
    assert sentences(report) == ["all 12,000 lines are there, but from line 2 on in another order than was decided"]


def test_of_a_long_line_the_changed_part_is_shown_and_control_characters_are_escaped(tmp_path):
    rounds = [[(0, "a", 1, "é" * 500 + " old " + "é" * 500)]]
    data = file_of(rounds).replace(b"old", b"\x1b[2J")
    (diagnosis,) = diagnosed(tmp_path, data, Evidence(journals=write_journals(tmp_path, rounds, nodes=1))).causes
    now, decided = (text for _, text in diagnosis.quote)
    assert re.fullmatch(r"…é{10,40} \\x1b\[2J é{10,40}…", now)
    assert re.fullmatch(r"…é{10,40} old é{10,40}…", decided)


def test_without_journals_violations_in_the_same_line_are_one_cause(tmp_path, evidence):
    report = diagnosed(tmp_path, EDITS["line 13 was changed after it was written"], replace(evidence, journals=()))
    assert [verdict.rule for verdict in report.failed] == ["no-loss", "no-invention"]
    assert sentences(report) == ['message 2 of session 0, "2", was acknowledged, but line 12 of the file has "7" in its place']
    assert "{" not in render_page_text(report.page)
    assert not any("histor" in verdict.needs for verdict in report.verdicts)
    report = diagnosed(tmp_path, GOOD.replace(FIRST, FIRST + b"hello\n"), replace(evidence, journals=()))
    assert [verdict.rule for verdict in report.failed] == ["framing", "majority"]
    assert sentences(report) == ["line 14: not a message and not a separator"]
