"""`one-writer`, from the ENTER and LEAVE lines in the recorded run of nodes of the user's."""

import json
from datetime import UTC, datetime

import pytest

from tests.support.cli import votesync
from tests.support.verify_builders import file_of, good_rounds, write_output
from votesync_cli.evidence.runs import store
from votesync_cli.verify.findings import RuleResult, Violations
from votesync_cli.verify.rules_sections import PrintedSections, check_sections, choose_result
from votesync_cli.verify.verdict import Counterexample, Coverage

NOW = 1_800_000_000
IN_TURN = [(0, 1), (4, 5)], [(2, 3), (6, 7)]


def print_sections(sections):
    return "".join(f"ENTER {NOW + start:.3f}\nI write.\nLEAVE {NOW + end:.3f}\n" for start, end in sections)


def verify(directory, outputs, engine="local", code=0, first_time=NOW * 10**6, history=()):
    """Check a run with four messages in which each node has printed this. Return the row of the rule, and the text."""
    run = directory / "run"
    for name in store.VOTES, store.CLIENTS:
        (run / name).mkdir(parents=True)
    (run / store.CLIENTS / "links.log").touch()
    for node, output in enumerate(outputs):
        (run / store.VOTES / f"cluster_sync_{node + 1}.log").write_text(output, "utf-8")
    rounds = good_rounds(2, sessions=2)
    shift = first_time - rounds[0][0][2]
    write_output(run, file_of([[(node, name, time + shift, text) for node, name, time, text in rows] for rows in rounds]))
    if history:
        (run / store.HISTORY).mkdir()
        (run / store.HISTORY / "client_0.jsonl").write_text("".join(json.dumps(event) + "\n" for event in history), "utf-8")
    at = datetime(2026, 11, 24, tzinfo=UTC)
    store.write_run(store.Run(run, "lab", engine, 2, 2, at, kept=at, ended=at))
    rows = map(json.loads, votesync(directory, "verify", "--run", "run", "--json", code=code).stdout.splitlines())
    text = " ".join(votesync(directory, "verify", "--run", "run", code=code).stdout.split())
    return next(row for row in rows if row.get("rule") == "one-writer"), text


def test_sections_that_follow_each_other_pass(tmp_path):
    row, text = verify(tmp_path, map(print_sections, IN_TURN))
    assert (row["status"], row["coverage"]) == ("PASS", {"checked": 4, "total": 4, "unit": "message"})
    assert "No two nodes were in the critical section at once (4 sections)." in text
    assert "journals" not in text


def test_overlapping_sections_fail_and_are_quoted(tmp_path):
    row, text = verify(tmp_path, map(print_sections, ([(0, 2), (4, 6)], [(1, 3), (5, 7)])), code=1)
    assert (row["status"], row["violations"]) == ("FAIL", 2)
    assert "node 1 entered the critical section while node 0 was in it (the first of 2)" in text
    quoted = [(place["source"], place["text"]) for place in row["counterexample"]["places"]]
    assert quoted == [
        ("node 0", "ENTER 1800000000.000000"),
        ("node 1", "ENTER 1800000001.000000"),
        ("node 0", "LEAVE 1800000002.000000"),
        ("node 1", "LEAVE 1800000003.000000"),
    ]


OVERLAPPING = [(0, 2), (4, 6)], [(1, 3), (5, 7)]


@pytest.mark.parametrize(
    ("first_time", "reason"), [((NOW + 8) * 10**6, "that was before its first message"), (368186, "neither a client's history")]
)
def test_overlaps_that_may_belong_to_a_deleted_file_do_not_fail(tmp_path, first_time, reason):
    row, text = verify(tmp_path, map(print_sections, OVERLAPPING), first_time=first_time)
    assert row["status"] == "NOT CHECKED"
    assert f"while node 0 was in it, but it cannot be told whether that concerns this file: {reason}" in text


@pytest.mark.parametrize("unit", [1, 10**3, 10**6])
def test_only_the_overlaps_since_the_first_message_count(tmp_path, unit):
    row, _ = verify(tmp_path, map(print_sections, OVERLAPPING), code=1, first_time=(NOW + 4) * unit)
    assert (row["status"], row["violations"]) == ("FAIL", 1)


@pytest.mark.parametrize("first_time", [368186, (NOW - 3600) * 10**6], ids=["random", "late clock"])
def test_a_history_says_when_the_first_message_was_sent(tmp_path, first_time):
    history = [
        {"event": "begin", "session": "0", "from": 1, "to": 2, "boot": "b", "mono": 10**6, "ts": NOW - 1.0},
        {"event": "invoke", "session": "0", "seq": 1, "time": first_time, "text": "1", "node": 0, "mono": 6 * 10**6},
    ]
    row, _ = verify(tmp_path, map(print_sections, OVERLAPPING), code=1, first_time=first_time, history=history)
    assert (row["status"], row["violations"]) == ("FAIL", 1)


def test_a_node_that_was_stopped_in_its_section_holds_nothing_afterwards(tmp_path):
    row, _ = verify(tmp_path, [f"ENTER {NOW - 1}.5\n" + print_sections([(4, 5), (6, 7)]), print_sections([(0, 1), (2, 3)])])
    assert row["status"] == "PASS"


def test_fewer_sections_than_messages_do_not_pass(tmp_path):
    row, text = verify(tmp_path, [print_sections(sections[1:]) for sections in IN_TURN])
    assert row["status"] == "NOT CHECKED"
    assert "one-writer checked for only 2 of 4 messages" in text


@pytest.mark.parametrize(
    ("outputs", "reason"),
    [
        (["hello\n", ""], "needs ENTER and LEAVE lines"),
        (["ENTER\nLEAVE\n"] * 2, "ENTER and LEAVE have no Unix time"),
        ([print_sections(IN_TURN[0] + IN_TURN[1]), ""], "only one node at all printed ENTER"),
        ([print_sections([(0, 0), (2, 2)]), print_sections([(1, 1), (3, 3)])], "ENTER and LEAVE have the same time"),
    ],
)
def test_sections_that_cannot_overlap_prove_nothing(tmp_path, outputs, reason):
    row, text = verify(tmp_path, outputs)
    assert (row["status"], row["coverage"]["checked"]) == ("NOT CHECKED", 0)
    assert f"Mutual exclusion was not checked: {reason}" in text


def test_the_clocks_of_several_machines_are_not_compared(tmp_path):
    row, text = verify(tmp_path, map(print_sections, ([(0, 2), (4, 6)], [(1, 3), (5, 7)])), engine="swarm")
    assert row["status"] == "NOT CHECKED"
    assert "several machines" in text


def test_a_violation_counts_whether_the_votes_or_the_sections_show_it():
    passed = RuleResult("one-writer", "", Violations(), Coverage(2, 2, "round"))
    failed = RuleResult("one-writer", "", Violations(), Coverage(1, 2, "round"))
    failed.findings.add("two nodes lead term 1")
    overlapping = check_sections(PrintedSections(4, 1, Counterexample("they met")), 4)
    assert choose_result(passed, overlapping) is overlapping
    assert choose_result(failed, check_sections(PrintedSections(4), 4)) is failed
    assert choose_result(passed, check_sections(PrintedSections(obstacle="none"), 4)) is passed
