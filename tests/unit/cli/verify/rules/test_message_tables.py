"""What the rules say about a file of a few messages, and about its copies, without any history.

`written` lists the rounds of a file: `a1 b2` is message 1 of client a, and then message 2 of client b. Each takes three lines.
"""

import os
from pathlib import Path

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.short_files import (
    BLOCK,
    CUSTOM,
    FREE_FORM,
    MIXED_LINES,
    ROUND,
    describe_rule,
    write_messages,
)
from tests.support.verify_builders import (
    blocks,
    closed_round,
    report,
    verdicts,
    write_output,
)
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN
from votesync_cli.verify.readers.client_starts import ClientStart, ClientStarts
from votesync_cli.verify.rules.check import Evidence, check, check_missing
from votesync_cli.verify.rules.copies import check_copies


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
    """A client may send any numbers in any order, so only its history could prove that the nodes are at fault."""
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
    """A gap in a client's count suggests a lost message, but without a history nothing proves that it was sent."""
    checked = report(tmp_path, write_messages(written), **CUSTOM)
    (note,) = checked.notes
    assert text in note
    assert checked.failed == ()


def test_a_client_may_count_from_its_first_number_again_after_a_recorded_restart(tmp_path):
    checked = report(tmp_path, write_messages("a1 a2 a1"), client_starts=ClientStarts([ClientStart(line=7)]))
    assert not any(verdict.remark for verdict in checked.verdicts)
    assert "begins at line 7" in checked.notes[0]


@pytest.mark.parametrize(
    ("data", "evidence", "result"),
    [
        pytest.param(ROUND, {"recorded_size": len(ROUND)}, "PASS: the last round is complete", id="as recorded"),
        pytest.param(
            ROUND, {"recorded_size": len(ROUND) + 1}, "FAIL: 1 violation | the file is shorter", id="shorter than recorded"
        ),
        pytest.param(b"", {}, "NOT CHECKED: needs at least one message", id="an empty file"),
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
    assert describe_rule(checked, "framing").startswith("FAIL: 1 violation; 1 message, 1 separator | line 4:")
    assert checked.unchecked_bytes == 5


@pytest.mark.parametrize(
    ("rule", "result"),
    [
        pytest.param("framing", "PASS: 2 messages, 1 separator; 1 free-form message", id="its framing is right"),
        pytest.param("order", "1 message without a valid time; needs a time", id="it has no time to sort by"),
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
        pytest.param(FREE_FORM, "FAIL: 1 violation; 2 messages checked", id="a message without a time within the round"),
        pytest.param(SEPARATOR + b"junk\n", "PASS", id="a separator, and junk after it"),
    ],
)
def test_only_a_separator_lets_time_1_follow_time_2(tmp_path, between, result):
    """Messages are sorted only within a round, and nothing but a separator ends a round."""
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
    assert check_missing(tmp_path / "file", Evidence(recorded_size=1)).failed
    assert check_missing(tmp_path / "file", Evidence(recorded_size=0)).is_empty


WITHOUT_SPACE = ROUND.replace(b"Container 0 \n", b"Container 0\n")


@pytest.mark.parametrize(
    "evidence",
    [
        pytest.param({"node_kind": HAND_WRITTEN}, id="a hand-written project"),
        pytest.param({"is_bare": True}, id="a file without a project"),
    ],
)
def test_a_missing_space_after_the_node_is_accepted_outside_of_generated_projects(tmp_path, evidence):
    checked = report(tmp_path, WITHOUT_SPACE, **evidence)
    assert checked.failed == ()
    assert checked.notes == ()


def test_a_missing_space_after_the_node_fails_in_a_generated_project(tmp_path):
    assert verdicts(tmp_path, WITHOUT_SPACE, node_kind=EDITED)["framing"].status == "FAIL"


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
    """A power cut can leave zeros in place of bytes that were not synced, and only the journals still have those bytes."""
    checked = report(tmp_path, ROUND + end, journals=[tmp_path / name for name in journals], is_project=True)
    assert bool(checked.notes) is has_remedy


@pytest.mark.parametrize(
    ("contents", "violation"),
    [
        pytest.param(["ab", "a", "", "ab"], "", id="some nodes are behind"),
        pytest.param(["ab", "ax", "ab", "a"], "the copy of node 1 differs from the others at line 1", id="one copy was edited"),
        pytest.param(
            ["ab", "ax", "ab", "ax"], "the copies of node 0, node 1, node 2, node 3 differ at line 1", id="two against two"
        ),
        pytest.param(
            ["ab", "ax", "ab", "ay"], "the copies of node 1, node 3 differ from the others at line 1", id="two different edits"
        ),
    ],
)
def test_the_copies_that_differ_from_the_most_common_content_are_wrong(tmp_path, contents, violation):
    """Each node writes its copy at its own pace, so a copy that is a prefix of the others is only behind.

    If two contents are equally common, it is unknown which is right, so all are named.
    """
    copies = {node: tmp_path / str(node) for node in range(4)}
    for node, content in enumerate(contents):
        copies[node].write_text(content)
    assert check_copies(copies, {}, {}, is_final=True, hint="").findings.first.what == violation


def test_only_the_recorded_part_of_a_long_copy_is_compared(tmp_path):
    sizes = {0: 2**20 + 9, 1: 2**20 + 1, 2: 5, 3: 2**20}
    copies = {node: tmp_path / str(node) for node in sizes}
    for node, size in sizes.items():
        copies[node].write_bytes(bytes(size) + b"later")
    result = check_copies(copies, sizes, {}, is_final=True, hint="")
    assert result.findings.count == 0
    assert result.detail == "4 copies, behind: node 1, node 2, node 3"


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


def test_an_observer_gets_each_block(tmp_path):
    batches = []
    check(write_output(tmp_path, ROUND + BLOCK), Evidence(), observers=[batches.append])
    assert [text for batch in batches for text in batch.texts] == [b"1", b"2"]
