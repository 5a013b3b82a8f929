"""The shipped options rank the submissions of each assignment: correct, one bug, no coordination, does not start."""

import json
import shlex
import sys
import threading
from itertools import pairwise

import pytest

from tests.support.cli import ROOT
from tests.support.grading import grade_folder, submit
from tests.support.marks import (
    CONSENSUS,
    EXAMPLES,
    EXCLUSION,
    MARKS,
    NO_COORDINATION,
    ONE_BUG,
    RANKS,
    VARIANTS,
    build_close_calls,
    build_source,
)
from votesync_cli.grading.grade.absent_nodes import do_nodes_write, find_lone_writer
from votesync_cli.grading.grade.setup import GradeSetup


def submit_row(directory, name):
    (submit(directory, name) / "node.py").write_text(build_source(name), "utf-8")


def grade_one(directory, *options):
    """Return the row of the only student, the report, and the points that Gradescope would give, each 0 or 1."""
    done, rows = grade_folder(directory, "--minutes", "60", *options)
    ((student, row),) = rows.items()
    assert done.returncode == 0, row
    points = [test["score"] for test in json.loads((directory / "results" / student / "results.json").read_bytes())["tests"]]
    report = (directory / "results" / student / "report.txt").read_text("utf-8")
    assert list(row.items())[-1] == ("score", str(sum(points)))
    assert f"Score: {sum(points)} of {len(points)}." in report
    return row, report, points


def test_the_guide_offers_the_options_of_the_autograder():
    guide = (ROOT / "docs/guides/teaching.md").read_text("utf-8")
    for options in EXCLUSION, [*CONSENSUS, "--minutes", "60"]:  # the autograder has a variable for its limit
        points = 1 + len(options[options.index("--require") + 1].split(","))
        assert f"| `{shlex.join(options[2:])}` | {points} |" in guide


def test_the_table_has_every_example_and_a_bug_in_each(tmp_path):
    examples = {path.stem for path in EXAMPLES.glob("*.py")}
    assert set(MARKS) == {*examples, *VARIANTS}
    assert {VARIANTS.get(name, [name])[0] for name, (_, rank, _) in MARKS.items() if rank == ONE_BUG} == examples
    for name in MARKS:
        submit_row(tmp_path, name)


@pytest.mark.parametrize("assignment", [EXCLUSION, CONSENSUS], ids=["exclusion", "consensus"])
def test_each_rank_of_the_table_scores_more_than_the_next(assignment):
    scores_by_rank = {rank: [] for rank in RANKS}
    for options, rank, scores in MARKS.values():
        if options is assignment:
            scores_by_rank[rank] += scores
    for better, worse in pairwise(scores_by_rank.values()):
        assert min(better) > max(worse)


def test_a_lock_by_messages_gets_all_points_in_one_run(tmp_path):
    submit(tmp_path, "al", "ricart_agrawala.py")
    _, report, points = grade_one(tmp_path, *EXCLUSION, "--scenario", "all-at-once", "--seed", "1")
    assert points == [1, 1, 1, 1], report


def test_a_lock_that_agrees_by_closing_a_connection_gets_all_points_on_slow_links(tmp_path):
    submit_row(tmp_path, "agrees-by-closing")
    _, report, points = grade_one(tmp_path, *EXCLUSION, "--scenario", "equal-times", "--seed", "1")
    assert points == [1, 1, 1, 1], report


@pytest.mark.parametrize("name", ["has-no-mutex-for-its-clients", "serves-one-connection-at-a-time"])
def test_two_clients_of_a_node_cost_points_only_if_they_break_its_lock(tmp_path, name):
    submit_row(tmp_path, name)
    _, report, points = grade_one(tmp_path, *EXCLUSION, "--scenario", "two-per-node", "--seed", "1", "--timeout", "4")
    assert sum(points) in MARKS[name][2], report


def test_a_coordinator_that_needs_no_message_for_its_own_client_gets_its_points(tmp_path):
    submit_row(tmp_path, "central_lock")
    _, report, points = grade_one(tmp_path, "--require", "answered", "--scenario", "one-client", "--seed", "1")
    assert points == [1, 1], report


def test_a_file_lock_gets_only_the_point_for_the_contract_in_one_run(tmp_path):
    submit_row(tmp_path, "file-lock")
    row, report, _ = grade_one(tmp_path, *EXCLUSION, "--scenario", "all-at-once", "--seed", "1")
    assert (row["outcome"], row["missing"], row["score"]) == ("INCONCLUSIVE", "one-writer", "1"), report
    assert "not by a file lock" in report
    assert "No promise earns a point, because the nodes never exchanged a message" in report


def test_the_report_shows_a_deadlock(tmp_path):
    submit_row(tmp_path, "never-yields")
    row, report, _ = grade_one(tmp_path, *EXCLUSION, "--scenario", "equal-times", "--seed", "1", "--timeout", "4")
    assert (row["answered"], "Possible deadlock" in row["notes"]) == ("broken", True), report
    for part in "an unanswered client", "the nodes sent each other nothing for", '"kind": "request"', "looks like a deadlock":
        assert part in report
    assert "stopped making progress when all of them wanted to write" in report
    assert "needs ENTER" not in report


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can delay a node that opens the file")
@pytest.mark.parametrize(
    ("name", "parts"),
    [
        ("writes-after-its-release", ["was written while no node was in the critical section", "| Mensagem: client c"]),
        ("ignores-the-clocks-of-others", ["entered the critical section while", '"kind": "request", "clock":']),
    ],
)
def test_the_report_shows_how_a_lock_has_failed_on_slow_links(tmp_path, name, parts):
    submit_row(tmp_path, name)
    _, report, points = grade_one(tmp_path, *EXCLUSION, "--scenario", "equal-times")
    assert points == [1, 1, 1, 0], report
    for part in parts:
        assert part in report


def test_nodes_that_write_only_when_each_has_a_message_get_through_an_uneven_load(tmp_path):
    source = (EXAMPLES / "timestamp_vote.py").read_text("utf-8")
    assert source.count("WINDOW = 0.2") == 1
    (submit(tmp_path, "al") / "node.py").write_text(source.replace("WINDOW = 0.2", "WINDOW = None"), "utf-8")
    _, report, points = grade_one(tmp_path, *EXCLUSION, "--scenario", "equal-times", "--seed", "1")
    assert points == [1, 1, 1, 1], report


def test_the_absent_node_of_a_deciding_run_does_not_run(tmp_path, monkeypatch):
    ran = tmp_path / "ran"
    ran.mkdir()
    folder = submit(tmp_path, "al")
    source = f"open({str(ran)!r} + '/' + __import__('os').environ['ID'], 'w').close()\n{build_source('does-not-count-itself')}"
    (folder / "node.py").write_text(source, "utf-8")
    monkeypatch.chdir(folder)
    assert do_nodes_write(GradeSetup("python node.py", "local", nodes=5, timeout=60), [0], threading.Event(), [])
    assert {path.name for path in ran.iterdir()} == set("1234")


def try_each_node_alone(directory, monkeypatch, source, timeout=10):
    (directory / "node.py").write_text(source, "utf-8")
    monkeypatch.chdir(directory)
    notes = []
    return find_lone_writer(GradeSetup("python node.py", "local", nodes=5, timeout=timeout), notes), notes


def test_a_lone_node_counts_only_if_it_writes_and_acknowledges(tmp_path, monkeypatch):
    assert try_each_node_alone(tmp_path, monkeypatch, build_close_calls(), timeout=5) == (4, [])


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "writer"),
    [
        ("raft", None),
        ("acknowledges-early", None),
        ("file-lock-that-waits-for-its-peers", None),  # so the partition of `majority-cut` has to catch it
        ("primary-and-backup-with-flock", 0),
        ("election-without-a-quorum", 1),
        ("chain-that-skips-dead-nodes", 0),
    ],
)
def test_a_node_writes_alone_only_if_it_needs_no_majority(tmp_path, monkeypatch, name, writer):
    assert try_each_node_alone(tmp_path, monkeypatch, build_source(name)) == (writer, [])


@pytest.mark.long
@pytest.mark.parametrize("name", MARKS)
def test_a_submission_gets_the_score_of_its_row(tmp_path, name):
    options, rank, scores = MARKS[name]
    submit_row(tmp_path, name)
    row, report, points = grade_one(tmp_path, *options)
    assert (row["runs_left"], sum(points) in scores) == ("0", True), report
    assert (row["outcome"] == "PASS") == all(points), report
    assert ("No promise earns a point" in report) == (rank == NO_COORDINATION), report
