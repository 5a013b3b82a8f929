"""The shipped options give each correct example all points for its assignment, and each wrong submission fewer."""

import json
import re
import shlex

import pytest

from tests.e2e.local.test_grade_submissions import grade_folder, submit
from tests.support.cli import ROOT

EXAMPLES = ROOT / "examples" / "nodes"
AUTOGRADER = (ROOT / "examples/gradescope/run_autograder").read_text("utf-8")
EXCLUSION, CONSENSUS = map(shlex.split, re.findall(r"^(?:# )?options=\((.*)\)$", AUTOGRADER, re.MULTILINE))

CORRECT = {
    "central_lock": EXCLUSION,
    "token_ring": EXCLUSION,
    "ricart_agrawala": EXCLUSION,
    "maekawa": EXCLUSION,
    "timestamp_vote": EXCLUSION,
    "raft": CONSENSUS,
}
FILE_LOCK = """
    async def acquire(self):
        import fcntl
        self.file = OUTPUT.with_suffix(".lock").open("w")
        fcntl.flock(self.file, fcntl.LOCK_EX)

    def release(self):
        self.file.close()

    def receive("""
DEFERS = "self.request < (clock, sender)"
# Each bug is an example, and parts of it, each followed by what replaces it.
BUGS = {
    "file-lock": ("central_lock", "\n    def receive(", FILE_LOCK),
    "grants-every-request": ("central_lock", "send(self.queue[0], ", "send(self.queue[-1], "),
    "every-node-has-a-token": ("token_ring", "if ME == 0:", "if True:"),
    "both-wait-on-a-tie": ("ricart_agrawala", DEFERS, "self.request[0] <= clock"),
    "both-enter-on-a-tie": ("ricart_agrawala", DEFERS, "self.request[0] < clock"),
    "never-yields": ("ricart_agrawala", DEFERS, "True"),
    "file-lock-that-talks": ("central_lock", "\n    def receive(", FILE_LOCK, "import fcntl", 'import fcntl; send(0, "grant")'),
    "no-lock-and-an-open-file": (
        "ricart_agrawala",
        *("await self.agreed.get()", "pass"),
        *('with OUTPUT.open("ab") as file:', "with contextlib.nullcontext(KEPT_OPEN) as file:"),
        *("\n\nclass Lock:", 'KEPT_OPEN = OUTPUT.open("ab", buffering=0)\n\n\nclass Lock:'),
    ),
    "never-returns-a-vote": ("maekawa", 'if "refusal" in self.answers.values():', "if False:"),
    "writes-without-permission": ("timestamp_vote", "if place > 0:", "if False:"),
    "acknowledges-early": ("raft", "[-MAJORITY]", "[-1]"),
}


def submit_bug(directory, bug):
    example, *changes = BUGS[bug]
    source = (EXAMPLES / f"{example}.py").read_text("utf-8")
    for part, replacement in zip(changes[::2], changes[1::2], strict=True):
        assert source.count(part) == 1, f"{example}.py has changed"
        source = source.replace(part, replacement)
    (submit(directory, bug) / "node.py").write_text(source, "utf-8")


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
    for options in EXCLUSION, CONSENSUS:
        points = 1 + len(options[options.index("--require") + 1].split(","))
        assert f"| `{shlex.join(options[2:])}` | {points} |" in guide


def test_the_table_has_every_example_and_a_bug_in_each(tmp_path):
    assert {path.stem for path in EXAMPLES.glob("*.py")} == {*CORRECT, "naive"}
    assert {example for example, *_ in BUGS.values()} == set(CORRECT)
    for bug in BUGS:
        submit_bug(tmp_path, bug)


def test_a_lock_by_messages_gets_all_points_in_one_run(tmp_path):
    submit(tmp_path, "al", "ricart_agrawala.py")
    _, report, points = grade_one(tmp_path, *EXCLUSION, "--scenario", "all-at-once", "--seed", "1")
    assert points == [1, 1, 1, 1], report


def test_a_file_lock_loses_the_point_for_one_writer_in_one_run(tmp_path):
    submit_bug(tmp_path, "file-lock")
    row, report, _ = grade_one(tmp_path, *EXCLUSION, "--scenario", "all-at-once", "--seed", "1")
    assert (row["outcome"], row["missing"], row["score"]) == ("not exercised", "one-writer", "3"), report
    assert "not by a file lock" in report


def test_the_report_shows_a_deadlock(tmp_path):
    submit_bug(tmp_path, "never-yields")
    row, report, _ = grade_one(tmp_path, *EXCLUSION, "--scenario", "equal-times", "--seed", "1", "--timeout", "4")
    assert (row["answered"], "Possible deadlock" in row["notes"]) == ("broken", True), report
    for part in "an unanswered client", "the nodes sent each other nothing for", '"kind": "request"', "looks like a deadlock":
        assert part in report
    assert "needs ENTER" not in report


@pytest.mark.long
@pytest.mark.parametrize("example", CORRECT)
def test_a_correct_example_gets_all_points(tmp_path, example):
    submit(tmp_path, "al", f"{example}.py")
    row, report, points = grade_one(tmp_path, *CORRECT[example])
    assert (row["outcome"], all(points)) == ("passes", True), report


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_a_bug_costs_a_promise(tmp_path, bug):
    submit_bug(tmp_path, bug)
    row, report, (contract, *promises) = grade_one(tmp_path, *CORRECT[BUGS[bug][0]])
    assert (row["runs_left"], all(promises)) == ("0", False), report
    assert contract or BUGS[bug][0] == "raft", report  # nodes whose logs have diverged also answer a wrong last_seq


@pytest.mark.long
def test_the_naive_node_loses_a_point(tmp_path):
    submit(tmp_path, "al", "naive.py")
    row, report, _ = grade_one(tmp_path, *EXCLUSION)
    assert "no-loss" in row["missing"], report
