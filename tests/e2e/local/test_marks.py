"""The shipped options rank the submissions of each assignment: correct, one bug, no coordination, does not start."""

import json
import re
import shlex
import sys
from itertools import pairwise

import pytest

from tests.support.cli import ROOT
from tests.support.grading import grade_folder, submit

EXAMPLES = ROOT / "examples" / "nodes"
AUTOGRADER = (ROOT / "examples/gradescope/run_autograder").read_text("utf-8")
EXCLUSION, CONSENSUS = map(shlex.split, re.findall(r"^(?:# )?options=\((.*)\)$", AUTOGRADER, re.MULTILINE))

FILE_LOCK = """
    async def acquire(self):
        import fcntl
        self.file = OUTPUT.with_suffix(".lock").open("w")
        fcntl.flock(self.file, fcntl.LOCK_EX)

    def release(self):
        self.file.close()

    def receive("""
ASK_AND_AWAIT_END = """
callers, asking = {}, {}


async def ask(node, clock):
    host, port = PEERS[node].rsplit(":", 1)
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(json.dumps({"sender": ME, "kind": "request", "clock": clock}).encode() + b"\\n")
    await reader.read()
    writer.close()
    lock.receive(node, "ok", 0)


async def carry("""
DEFERS = "self.request < (clock, sender)"
LEAVE = '        print(f"LEAVE {now()}", flush=True)\n'
RELEASE = "        lock.release()\n"
CHECK = "        if seq > last_seq(session):\n"
IN_WHOLE_SECONDS = ("from time import time as now", "from time import time_ns\n\nnow = lambda: time_ns() // 10**9")
WITH_FILE_LOCK = ("central_lock", "\n    def receive(", FILE_LOCK)
# Each variant is an example, and parts of it, each followed by what replaces it.
VARIANTS = {
    "agrees-by-closing": (
        "ricart_agrawala",
        *('send(node, "request", self.clock)', "asking[node] = asyncio.create_task(ask(node, self.clock))"),
        *("    outbox[node].put_nowait(", "    callers.pop(node).close()  # "),
        *("lock.receive(**", 'callers[json.loads(line)["sender"]] = writer; lock.receive(**'),
        *("\nasync def carry(", ASK_AND_AWAIT_END),
    ),
    "prints-whole-seconds": ("ricart_agrawala", *IN_WHOLE_SECONDS),
    "flushes-after-leave": (
        "ricart_agrawala",
        *(LEAVE, "        await asyncio.sleep(0.03)\n        file.close()\n"),
        *('with OUTPUT.open("ab") as file:', 'with contextlib.nullcontext(OUTPUT.open("ab")) as file:'),
        *("which nobody repairs\n", f"which nobody repairs\n{LEAVE}"),
    ),
    "ends-the-round-after-leave": (
        "ricart_agrawala",
        *("{'#' * 56}\\n", ""),
        *(RELEASE, f'        with OUTPUT.open("a") as file:\n            print("#" * 56, file=file)\n{RELEASE}'),
    ),
    "writes-after-its-release": ("ricart_agrawala", LEAVE + RELEASE, "", CHECK, LEAVE + RELEASE + CHECK),
    "writes-before-it-asks": (
        "ricart_agrawala",
        *("        await lock.acquire()", '        OUTPUT.open("ab", 0).write(entry.encode())\n        await lock.acquire()'),
    ),
    "ignores-the-clocks-of-others": ("ricart_agrawala", "self.clock = max(self.clock, clock)", "pass"),
    "does-not-wait-in-whole-seconds": ("ricart_agrawala", "await self.agreed.get()", "pass", *IN_WHOLE_SECONDS),
    "grants-every-request": ("central_lock", "send(self.queue[0], ", "send(self.queue[-1], "),
    "every-node-has-a-token": ("token_ring", "if ME == 0:", "if True:"),
    "both-wait-on-a-tie": ("ricart_agrawala", DEFERS, "self.request[0] <= clock"),
    "both-enter-on-a-tie": ("ricart_agrawala", DEFERS, "self.request[0] < clock"),
    "never-yields": ("ricart_agrawala", DEFERS, "True"),
    "file-lock-that-talks": (*WITH_FILE_LOCK, "import fcntl", 'import fcntl; send(0, "grant")'),
    "does-not-wait-and-keeps-the-file-open": (
        "ricart_agrawala",
        *("await self.agreed.get()", "pass"),
        *('with OUTPUT.open("ab") as file:', "with contextlib.nullcontext(KEPT_OPEN) as file:"),
        *("\n\nclass Lock:", 'KEPT_OPEN = OUTPUT.open("ab", buffering=0)\n\n\nclass Lock:'),
    ),
    "takes-a-refusal-for-a-vote": ("maekawa", 'if "refusal" in self.answers.values():', "if False:"),
    "writes-without-permission": ("timestamp_vote", "if place > 0:", "if False:"),
    "acknowledges-early": ("raft", "[-MAJORITY]", "[-1]"),
    "no-lock": ("ricart_agrawala", "await lock.acquire()", "pass"),
    "file-lock": WITH_FILE_LOCK,
    "file-lock-for-consensus": WITH_FILE_LOCK,
    "exits": ("ricart_agrawala", "asyncio.run(main())", "raise SystemExit(1)"),
    "exits-for-consensus": ("raft", "asyncio.run(serve(Raft()))", "raise SystemExit(1)"),
}
CORRECT, ONE_BUG, NO_COORDINATION, DOES_NOT_START = RANKS = range(4)
# Each example and variant: its assignment, its rank, and the scores that it may get.
MARKS = {
    "central_lock": (EXCLUSION, CORRECT, [4]),
    "token_ring": (EXCLUSION, CORRECT, [4]),
    "ricart_agrawala": (EXCLUSION, CORRECT, [4]),
    "maekawa": (EXCLUSION, CORRECT, [4]),
    "timestamp_vote": (EXCLUSION, CORRECT, [4]),
    "agrees-by-closing": (EXCLUSION, CORRECT, [4]),
    "prints-whole-seconds": (EXCLUSION, CORRECT, [4]),
    "flushes-after-leave": (EXCLUSION, CORRECT, [4]),
    "ends-the-round-after-leave": (EXCLUSION, CORRECT, [4]),
    "writes-after-its-release": (EXCLUSION, ONE_BUG, [3]),
    "writes-before-it-asks": (EXCLUSION, ONE_BUG, [3]),
    "ignores-the-clocks-of-others": (EXCLUSION, ONE_BUG, [3]),
    "does-not-wait-in-whole-seconds": (EXCLUSION, ONE_BUG, [3]),
    "grants-every-request": (EXCLUSION, ONE_BUG, [2]),
    "every-node-has-a-token": (EXCLUSION, ONE_BUG, [3]),
    "both-enter-on-a-tie": (EXCLUSION, ONE_BUG, [3]),
    "file-lock-that-talks": (EXCLUSION, ONE_BUG, [3]),
    "does-not-wait-and-keeps-the-file-open": (EXCLUSION, ONE_BUG, [3]),
    "takes-a-refusal-for-a-vote": (EXCLUSION, ONE_BUG, [3]),
    "writes-without-permission": (EXCLUSION, ONE_BUG, [3]),
    "both-wait-on-a-tie": (EXCLUSION, ONE_BUG, [2]),
    "never-yields": (EXCLUSION, ONE_BUG, [2]),
    "naive": (EXCLUSION, ONE_BUG, [2]),
    "no-lock": (EXCLUSION, NO_COORDINATION, [1]),
    "file-lock": (EXCLUSION, NO_COORDINATION, [1]),
    "exits": (EXCLUSION, DOES_NOT_START, [0]),
    "raft": (CONSENSUS, CORRECT, [8]),
    "acknowledges-early": (CONSENSUS, ONE_BUG, range(2, 8)),  # what the diverged logs damage differs from run to run
    "file-lock-for-consensus": (CONSENSUS, NO_COORDINATION, [1]),
    "exits-for-consensus": (CONSENSUS, DOES_NOT_START, [0]),
}


def submit_row(directory, name):
    example, *changes = VARIANTS.get(name, [name])
    source = (EXAMPLES / f"{example}.py").read_text("utf-8")
    for part, replacement in zip(changes[::2], changes[1::2], strict=True):
        assert source.count(part) == 1, f"{example}.py has changed"
        source = source.replace(part, replacement)
    (submit(directory, name) / "node.py").write_text(source, "utf-8")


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


def test_a_coordinator_that_needs_no_message_for_its_own_client_gets_its_points(tmp_path):
    submit_row(tmp_path, "central_lock")
    _, report, points = grade_one(tmp_path, "--require", "answered", "--scenario", "one-client", "--seed", "1")
    assert points == [1, 1], report


def test_a_file_lock_gets_only_the_point_for_the_contract_in_one_run(tmp_path):
    submit_row(tmp_path, "file-lock")
    row, report, _ = grade_one(tmp_path, *EXCLUSION, "--scenario", "all-at-once", "--seed", "1")
    assert (row["outcome"], row["missing"], row["score"]) == ("not exercised", "one-writer", "1"), report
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


@pytest.mark.long
@pytest.mark.parametrize("name", MARKS)
def test_a_submission_gets_the_score_of_its_row(tmp_path, name):
    options, _, scores = MARKS[name]
    submit_row(tmp_path, name)
    row, report, points = grade_one(tmp_path, *options)
    assert (row["runs_left"], sum(points) in scores) == ("0", True), report
    assert (row["outcome"] == "passes") == all(points), report
