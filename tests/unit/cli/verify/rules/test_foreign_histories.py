"""Histories that somebody else's client kept, in the format of docs/reference/file-formats.md: other spellings, names, files
and clocks.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.verify_builders import (
    Row,
    closed_round,
    failed_rules,
    file_of,
    history_rules_passed,
    number_history,
    verdicts,
    write_output,
)
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.verdict import Status

ROUNDS: list[list[Row]] = [[(0, "till:1", 50 + n, f"{n} €"), (1, "till:2", 60 + n, f"{n} €")] for n in range(1, 9)]


def sent(session: str, seq: int, text: str, node: int = 0, time: int = 0, **more: Any) -> dict[str, Any]:
    head = {"event": "invoke", "session": session, "seq": seq, "time": time or 50 + seq, "text": text, "node": node}
    return head | {"mono": 100 * seq} | more


def answer(session: str, seq: int, event: str = "ok", **more: Any) -> dict[str, Any]:
    return {"event": event, "session": session, "seq": seq, "mono": 100 * seq + 50} | more


def begins(session: str, first: int = 1, ts: float = 1.0, **more: Any) -> dict[str, Any]:
    return {"event": "begin", "session": session, "from": first, "to": None, "boot": "b", "mono": 0, "ts": ts} | more


def both(session: str, seqs: range, node: int = 0, time: int = 50) -> list[dict[str, Any]]:
    lines = [(sent(session, seq, f"{seq} €", node, time + seq), answer(session, seq)) for seq in seqs]
    return [line for pair in lines for line in pair]


def put(path: Path, *lines: dict[str, Any]) -> Path:
    """As another language spells JSON: with blanks, escapes and its own order of fields."""
    path.write_text("".join(json.dumps(dict(reversed(line.items()))) + "\n" for line in lines), "utf-8", newline="\n")
    return path


def test_several_sessions_in_a_file(tmp_path):
    lines = [*both("till:1", range(1, 9)), *both("till:2", range(1, 9), 1, 60)]
    path = put(tmp_path / "shop.jsonl", begins("till:1"), begins("till:2"), *lines)
    assert history_rules_passed(verdicts(tmp_path, file_of(ROUNDS), [path]))
    assert failed_rules(verdicts(tmp_path, file_of(ROUNDS[:-1]), [path])) == {"no-loss"}


@pytest.mark.parametrize("order", [1, -1])
def test_a_session_goes_on_in_a_second_file_whatever_its_name(tmp_path, order):
    names = ("a.jsonl", "b.jsonl")[::order]
    again = {"event": "resend", "session": "till:1", "from": 5, "to": 5, "node": 2, "mono": 520}
    lines = both("till:1", range(1, 9))
    first = put(tmp_path / names[0], begins("till:1"), *lines[:9])
    second = put(tmp_path / names[1], begins("till:1", 6, ts=2.0), again, *lines[9:])
    rounds = [[row for row in rows if row[1] == "till:1"] for rows in ROUNDS]
    rounds[4] = [(2, *rounds[4][0][1:])]  # through the node of the second try
    assert history_rules_passed(verdicts(tmp_path, file_of(rounds), [first, second]))
    rules = verdicts(tmp_path, file_of(rounds[:4] + rounds[5:]), [first, second])
    assert "line 13 has it as number 5: an earlier message is missing" in rules["no-loss"].counterexample.what


def test_the_last_line_needs_no_newline(tmp_path):
    path = put(tmp_path / "h.jsonl", begins("a"), sent("a", 1, "x"), answer("a", 1))
    path.write_text(path.read_text().removesuffix("\n"))
    assert history_rules_passed(verdicts(tmp_path, closed_round((0, "a", 51, "x")), [path]))
    assert failed_rules(verdicts(tmp_path, closed_round((0, "b", 51, "x")), [path])) == {"no-loss"}


def test_a_client_that_was_killed_within_a_line_and_goes_on_behind_it(tmp_path):
    path = put(tmp_path / "h.jsonl", begins("a"), sent("a", 1, "x"), answer("a", 1))
    half = json.dumps(sent("a", 2, "{"))[:-20]
    path.write_text(path.read_text() + half + json.dumps(begins("a", 2, ts=2.0)) + "\n" + json.dumps(sent("a", 2, "y")))
    data = closed_round((0, "a", 51, "x")) + closed_round((0, "a", 52, "y"))
    assert history_rules_passed(verdicts(tmp_path, data, [path]))


def test_without_done_what_was_sent_last_may_be_missing(tmp_path):
    path = put(tmp_path / "h.jsonl", begins("a"), sent("a", 1, "x"), answer("a", 1))
    rules = verdicts(tmp_path, closed_round((0, "a", 51, "x"), (0, "a", 52, "y")), [path])
    assert not failed_rules(rules)
    assert rules["no-invention"].status is Status.NOT_CHECKED


@pytest.mark.parametrize(("resumes_at", "status"), [(3, "NOT CHECKED"), (2, "FAIL")])
def test_a_client_resumes_behind_the_lost_end_of_its_history_and_sends_nothing(tmp_path, resumes_at, status):
    lines = [begins("a", exclusive=True), sent("a", 1, "x"), answer("a", 1), begins("a", resumes_at), answer("a", 3, "done")]
    path = put(tmp_path / "h.jsonl", *number_history(lines))
    assert verdicts(tmp_path, closed_round((0, "a", 51, "x"), (0, "a", 52, "y")), [path])["no-invention"].status == status


@pytest.mark.parametrize("exclusive", [False, True])
@pytest.mark.parametrize("missing", [1, 2, 3], ids=["the first invoke", "the first ok", "the last invoke"])
def test_an_acknowledgement_proves_a_loss_although_a_line_before_it_is_missing(tmp_path, exclusive, missing):
    lines = number_history([begins("a", exclusive=exclusive), *both("a", range(1, 3))])
    del lines[missing]
    path = put(tmp_path / "h.jsonl", *lines)
    first = closed_round((0, "a", 51, "1 €"))
    assert failed_rules(verdicts(tmp_path, first, [path])) == {"no-loss"}
    assert not failed_rules(verdicts(tmp_path, first + closed_round((0, "a", 52, "2 €")), [path]))


def test_a_message_that_an_exclusive_client_gave_up_is_not_lost(tmp_path):
    lines = [begins("a", exclusive=True), sent("a", 1, "x"), sent("a", 2, "y"), answer("a", 2)]
    path = put(tmp_path / "h.jsonl", *number_history(lines))
    assert not failed_rules(verdicts(tmp_path, closed_round((0, "a", 52, "y")), [path]))


@pytest.mark.parametrize(
    ("sent_at", "boots", "status"),
    [(160, "xx", "FAIL"), (140, "xx", "PASS"), (160, "xy", "NOT CHECKED"), (160, "", "NOT CHECKED")],
)
def test_promise_5_a_message_acknowledged_before_another_was_sent_comes_first(tmp_path, sent_at, boots, status):
    """`a` is acknowledged at 150, and stands behind `b`. Clocks of two boots, or without a name, are not compared."""
    heads = [begins(name, boot=boot) for name, boot in zip("ab", boots, strict=False)]
    a = put(tmp_path / "a.jsonl", *heads[:1], sent("a", 1, "x"), answer("a", 1))
    b = put(tmp_path / "b.jsonl", *heads[1:], sent("b", 1, "x", mono=sent_at), answer("b", 1, mono=300))
    assert (
        verdicts(tmp_path, closed_round((0, "b", 51, "x")) + closed_round((0, "a", 51, "x")), [a, b])["real-time"].status
        == status
    )


# --- the same number, another message ---


def taken_number(directory: Path, *, together: bool) -> list[Path]:
    """Two programs use one session, and both are told that their message 2 is in the file."""
    one = [begins("a"), sent("a", 1, "x"), answer("a", 1), sent("a", 2, "mine"), answer("a", 2, round=2, offset=99)]
    other = [begins("a", 2, ts=2.0), sent("a", 2, "yours"), answer("a", 2, round=None, offset=None)]
    if together:
        return [put(directory / "all.jsonl", *one, *other)]
    return [put(directory / "one.jsonl", *one), put(directory / "other.jsonl", *other)]


@pytest.mark.parametrize("together", [True, False])
@pytest.mark.parametrize(("held", "lost"), [("mine", "yours"), ("yours", "mine")])
def test_promise_1_another_message_stands_under_an_acknowledged_number(tmp_path, held, lost, together):
    data = closed_round((0, "a", 51, "x")) + closed_round((0, "a", 52, held))
    rules = verdicts(tmp_path, data, taken_number(tmp_path, together=together))
    assert failed_rules(rules) == {"no-loss"}
    what = f'message 2 of session a, "{lost}", was acknowledged, but line 4 of the file has "{held}" in its place'
    assert rules["no-loss"].counterexample.what == what
    shown = rules["no-loss"].counterexample
    invoke, ok, block = shown.places
    assert json.loads(invoke.text)["text"] == lost
    assert json.loads(ok.text)["event"] == "ok"
    assert (block.line, block.source) == (4, "")


def test_a_message_that_nobody_sent_under_an_acknowledged_number_is_shown(tmp_path):
    path = put(tmp_path / "h.jsonl", *number_history([begins("a"), sent("a", 1, "x"), answer("a", 1), answer("a", 1, "done")]))
    rules = verdicts(tmp_path, closed_round((0, "a", 53, "x")), [path])
    assert failed_rules(rules) == {"no-loss", "no-invention"}
    shown = '"x" with time 51, was acknowledged, but line 1 of the file has "x" with time 53 in its place'
    assert rules["no-loss"].counterexample.what == f"message 1 of session a, {shown}"


@pytest.mark.parametrize("refused", ["bad_text", "conflict"])
def test_a_number_whose_message_was_refused_is_free_for_another(tmp_path, refused):
    lines = [begins("a"), sent("a", 1, "x\ty"), answer("a", 1, "fail", code=refused), sent("a", 1, "x y"), answer("a", 1)]
    path = put(tmp_path / "h.jsonl", *lines)
    assert history_rules_passed(verdicts(tmp_path, closed_round((0, "a", 51, "x y")), [path]))
    rules = verdicts(tmp_path, closed_round((0, "a", 51, "x\ty")), [path])
    assert "no-loss" in failed_rules(rules)


def test_a_conflict_leaves_the_message_that_had_the_number(tmp_path):
    lines = [begins("a"), sent("a", 1, "x"), answer("a", 1), sent("a", 1, "y"), answer("a", 1, "fail", code="conflict")]
    path = put(tmp_path / "h.jsonl", *lines)
    assert history_rules_passed(verdicts(tmp_path, closed_round((0, "a", 51, "x")), [path]))
    assert failed_rules(verdicts(tmp_path, closed_round((0, "a", 51, "y")), [path])) == {"no-loss"}


def test_the_same_message_sent_again_through_another_node_is_one(tmp_path):
    path = put(tmp_path / "h.jsonl", begins("a"), sent("a", 1, "x"), sent("a", 1, "x", node=3), answer("a", 1))
    assert history_rules_passed(verdicts(tmp_path, closed_round((3, "a", 51, "x")), [path]))


def retried(directory):
    """No answer to the first try; the second has a new time, goes to node 3 and is acknowledged at 150."""
    lines = [begins("a"), sent("a", 1, "x"), sent("a", 1, "x", node=3, time=77), answer("a", 1)]
    return put(directory / "a.jsonl", *number_history(lines))


@pytest.mark.parametrize(("node", "time"), [(2, 51), (0, 60)])
def test_a_history_without_line_numbers_may_lack_a_try(tmp_path, node, time):
    """An import that is run again sends the same texts with new times, and the file has those of the first run."""
    path = put(tmp_path / "h.jsonl", begins("a"), sent("a", 1, "x"), answer("a", 1))
    rules = verdicts(tmp_path, closed_round((node, "a", time, "x")), [path])
    assert (failed_rules(rules), rules["no-invention"].status) == (set(), Status.NOT_CHECKED)


@pytest.mark.parametrize(
    ("node", "time", "broken"),
    [(0, 51, set()), (3, 77, set()), (2, 77, {"no-invention"}), (0, 60, {"no-loss", "no-invention"})],
)
def test_invariant_58_the_file_may_have_any_try_of_a_message(tmp_path, node, time, broken):
    assert failed_rules(verdicts(tmp_path, closed_round((node, "a", time, "x")), [retried(tmp_path)])) == broken


@pytest.mark.parametrize(
    "again",
    [
        pytest.param({"event": "resend", "session": "a", "from": 1, "to": 1, "node": 0, "mono": 9}, id="a resend"),
        pytest.param(sent("a", 1, "x", mono=9), id="another invoke"),
    ],
)
@pytest.mark.parametrize(
    ("boot", "status"),
    [pytest.param("next", Status.NOT_CHECKED, id="after a reboot"), pytest.param("b", Status.FAIL, id="after a kill")],
)
def test_only_a_reboot_can_have_erased_the_try_through_the_node_that_the_file_names(tmp_path, again, boot, status):
    lines = [begins("a"), sent("a", 1, "x"), begins("a", ts=2.0, boot=boot), again, answer("a", 1)]
    path = put(tmp_path / "h.jsonl", *number_history(lines))
    assert verdicts(tmp_path, closed_round((2, "a", 51, "x")), [path])["no-invention"].status is status


@pytest.mark.parametrize(("sent_at", "broken"), [(140, set()), (160, {"real-time"})])
def test_promise_5_holds_for_a_message_that_was_sent_again_with_a_new_time(tmp_path, sent_at, broken):
    other = put(tmp_path / "b.jsonl", begins("b"), sent("b", 1, "x", mono=sent_at), answer("b", 1, mono=300))
    data = closed_round((0, "b", 51, "x")) + closed_round((3, "a", 77, "x"))
    assert failed_rules(verdicts(tmp_path, data, [retried(tmp_path), other])) == broken


# --- while the cluster runs ---


def test_what_was_acknowledged_after_the_file_was_measured_need_not_stand_in_it(tmp_path):
    """By the place in the history, for its clock may be anybody's."""
    lines = [begins("a", boot="mine"), sent("a", 1, "x"), answer("a", 1), sent("a", 2, "y"), answer("a", 2)]
    path, output = put(tmp_path / "h.jsonl", *lines), write_output(tmp_path, closed_round((0, "a", 51, "x")))
    sizes = [0, *(len(json.dumps(line)) + 1 for line in lines)]
    reports = [check(output, Evidence(read_histories([path], {path: sum(sizes[:end])}))) for end in range(1, 7)]
    assert [bool(report.failed) for report in reports] == [False] * 5 + [True]
    details = [next(verdict.detail for verdict in report.verdicts if verdict.rule == "no-loss") for report in reports]
    assert details == ["1 acknowledged message from 1 session"] * 5 + ["2 acknowledged messages from 1 session"]
