"""`framing`, `order`, `session-order` and `complete`: valid files, and each damage that violates them."""

import pytest

from node_runtime.protocol.blocks import SEPARATOR, render_block
from tests.support.rules import list_failed_rules
from tests.support.verify_builders import blocks, closed_round, failed_rules, file_of, good_rounds, report, verdicts
from votesync_cli.verify.verdict import Status
from votesync_cli.views.page import render_page_text as text_of

SEED = b"""Container 2 
Mensagem: client 2 time: 368186 - message: 3
Container 4 
Mensagem: client 4 time: 526895 - message: 3
Container 1 
Mensagem: client 1 time: 638613 - message: 3
########################################################
"""  # noqa: W291  # the blank at the end belongs to the format


def test_the_sample_of_the_readme_passes(tmp_path):
    rules = verdicts(tmp_path, SEED)
    assert [rules[rule].status for rule in ("framing", "order", "session-order", "complete")] == [Status.PASS] * 4


@pytest.mark.parametrize(
    ("rows", "part"),
    [
        ([(0, "a", 9, "1"), (1, "b", 5, "1")], "time"),
        ([(0, "a", 10, "1"), (1, "b", 9, "1")], "time"),
        ([(1, "a", 5, "1"), (0, "b", 5, "1")], "node id"),
        ([(10, "a", 5, "1"), (9, "b", 5, "1")], "node id"),
    ],
)
def test_a_violation_of_order_has_both_blocks(tmp_path, rows, part):
    verdict = verdicts(tmp_path, closed_round((0, "z", 1, "1")) + closed_round(*rows))["order"]
    assert verdict.status is Status.FAIL
    assert f"has a smaller {part}" in verdict.counterexample.what
    assert [place.line for place in verdict.counterexample.places] == [4, 6]
    assert [place.text.encode() + b"\n" for place in verdict.counterexample.places] == [blocks(row) for row in rows]


OLDER = {3: "client[3] - 307326 - M[0]", 1: "client[1] - 307326.25 - M[0]", 2: "client[2] - 307326.5 - M[0]"}
VALID = {
    "older bodies, decimal times": b"".join(render_block(node, body) for node, body in OLDER.items()) + SEPARATOR,
    "times decrease between rounds": closed_round((0, "a", 9, "1")) + closed_round((0, "a", 5, "2")),
    "equal times of one session": closed_round((0, "a", 5, "1"), (0, "a", 5, "2")),
    "any names of the text protocol": closed_round((1, "b", 5, "1"), (1, "a", 5, "1")),
    "equal times of two nodes": closed_round((0, "b", 5, "1"), (1, "a", 5, "1")),
}


@pytest.mark.parametrize("name", VALID)
def test_order_accepts(tmp_path, name):
    assert not failed_rules(verdicts(tmp_path, VALID[name]))


def test_the_detail_of_a_violated_rule_does_not_claim_that_it_holds(tmp_path):
    rules = verdicts(tmp_path, closed_round((2, "a", 1, "1"), (1, "b", 1, "1"), (3, "a", 1, "3")))
    assert rules["order"].detail == "3 messages checked"
    nothing = verdicts(tmp_path, b"nonsense\n")
    assert [nothing[rule].detail for rule in ("order", "session-order", "complete")] == ["", "", ""]


def test_order_is_checked_across_chunk_boundaries(tmp_path):
    rows = [(0, "a", 100_000 + n, str(n)) for n in range(1, 5000)]
    assert not failed_rules(verdicts(tmp_path, closed_round(*rows)))
    rows[2500:] = [(0, "a", 5, str(n)) for n in range(2501, 5000)]
    verdict = verdicts(tmp_path, closed_round(*rows))["order"]
    assert verdict.violations == 1
    assert [place.line for place in verdict.counterexample.places] == [4999, 5001]


@pytest.mark.parametrize(
    ("texts", "where"),
    [
        (["1", "2", "4"], "session a goes from 2 to 4 at line 11"),
        (["1", "2", "2"], "session a repeats the number 2 at line 11"),
        (["21", "23", "22"], "session a goes from 21 to 23 at line 6"),
        (["1", "hello", "2"], ""),
    ],
)
def test_texts_without_a_history_need_not_count(tmp_path, texts, where):
    data = b"".join(closed_round((0, "a", 5, text), (1, "b", 6, "5" if n else "4")) for n, text in enumerate(texts[:2]))
    verdict = verdicts(tmp_path, data + closed_round((0, "a", 7, texts[2])))["session-order"]
    assert (verdict.status, str(verdict.coverage)) == (Status.NOT_CHECKED, "1 of 2 sessions")
    assert verdict.detail == f"1 session with consecutively numbered messages; {where}".removesuffix("; ")
    assert "history of session a" in verdict.needs


def test_a_file_in_another_format_is_shown_the_expected_form(tmp_path):
    text = text_of(report(tmp_path, b"node 1: hello\nnode 2: world\n").page)
    assert "  Mensagem: client <name> time: <microseconds> - message: <text>\n  " + "#" * 56 in text


def test_session_order_treats_a_long_number_as_text(tmp_path):
    rules = verdicts(tmp_path, closed_round((0, "a", 5, "1"), (0, "a", 6, "2" * 6000)))
    assert rules["session-order"].status is Status.NOT_CHECKED


@pytest.mark.parametrize("cut", [1, 20, 57, 58, 60, 90, 120])
def test_complete_fails_for_a_truncated_file(tmp_path, cut):
    rules = verdicts(tmp_path, file_of(good_rounds(3))[:-cut])
    assert failed_rules(rules) == {"complete"}


def test_garbage_fails_framing_and_leaves_the_other_rules_unchecked(tmp_path):
    result = report(tmp_path, bytes(range(256)) * 1000)
    assert result.exit_code == 1
    assert {v.rule for v in result.verdicts if v.status is Status.PASS} == set()
    assert result.verdicts[0].status is Status.FAIL


def test_the_text_shows_line_numbers_and_blocks(tmp_path):
    text = text_of(report(tmp_path, closed_round((0, "a", 9, "1"), (1, "b", 5, "1"))).page)
    assert "  1 | Container 0 \n" in text
    assert "  4 | Mensagem: client b time: 5 - message: 1" in text
    assert "order" in list_failed_rules(text)


def test_json_has_one_line_per_rule_and_a_summary(tmp_path):
    lines = list(report(tmp_path, closed_round((0, "a", 9, "1"), (1, "b", 5, "1"))).to_json())
    assert [line.get("rule") for line in lines][:4] == ["framing", "order", "session-order", "complete"]
    assert lines[-1]["verdict"] == "FAIL"
    assert lines[-1]["failed"] == ["order"]
