"""`one-writer` on generated outputs whose truth is known, in every form of ENTER and LEAVE that users have printed.

Each output is a recorded run, which today's checker and those of two releases judge as `verify` does.
"""

import json
import os
import random
import subprocess
import sys
from datetime import UTC, datetime
from itertools import product

import pytest

from tests.released.versions import ROOT, code_of
from tests.support.verify_builders import file_of, good_rounds, write_output
from votesync_cli.evidence.runs import store

NOW = 1_800_000_000 * 10**6
NODES = 3
ROUNDS = 4
SEEDS = range(int(os.environ.get("SECTION_SEEDS", "1")))
WORDS = {
    "plain": ("ENTER", "LEAVE"),
    "in a sentence": ("[node {letter}] I ENTER:", "[node {letter}] I LEAVE:"),
    "arrows": ("->ENTER", "<-LEAVE"),
    "one name": ("CS_ENTER", "CS_LEAVE"),
    "no separator": ("CSENTER", "CSLEAVE"),
    "a name for each node": ("{letter}-ENTER", "{letter}-LEAVE"),
    "a name for each thread": ("T{thread}_ENTER", "T{thread}_LEAVE"),
    "two names": ("GRANTED-ENTER", "RELEASE-LEAVE"),
    "a name for one word": ("CS_ENTER", "LEAVE"),
}
UNITS = {"s": lambda us: f"{us // 10**6}.{us % 10**6:06}", "ms": lambda us: us // 1000, "ns": lambda us: us * 1000}
TIMES = ("s", "s"), ("ms", "ms"), ("s", "ms"), ("ns", "s")
HABITS = "none", "two streams", "shared lines", "REQUEST_ENTER", "TRYENTER", "traced function", "crash", "only the request"
JUDGE = """
import json, pathlib, sys
if pathlib.Path("votesync_cli/evidence/reading/finders.py").exists():
    from votesync_cli.evidence.reading.finders import find_recorded_evidence as find
    from votesync_cli.operations.verification import check_run
    check = lambda run: check_run(run).report
else:
    if pathlib.Path("votesync_cli/evidence/reading").is_dir():  # 0.13.0
        from votesync_cli.evidence.reading import checking, evidence
    else:
        from votesync_cli.evidence.runs import checking, evidence
    find = evidence.RunEvidence.from_recorded_run
    check = lambda run: checking.check_file(run, checking.read_for_checker(run))
statuses = {}
for path in pathlib.Path(sys.argv[1]).iterdir():
    statuses[path.name] = next(each.status for each in check(find(path)).verdicts if each.rule == "one-writer")
print(json.dumps(statuses))
"""


def plan_sections(chance, is_broken):
    """Return the node, start and end of each section. Some are shorter than a millisecond. A broken lock has one overlap."""
    sections = []
    end = NOW + 10**6
    intruder = chance.randrange(1, NODES * ROUNDS) if is_broken else -1
    for index in range(NODES * ROUNDS):
        is_long = index < NODES or index in (intruder - 1, intruder) or chance.random() < 0.5
        start = end - 2500 if index == intruder else end + chance.randrange(600, 3000)
        end = start + (chance.randrange(5000, 9000) if is_long else chance.randrange(20, 300))
        sections.append((index % NODES, start, end))
    return sections


def print_output(chance, node, sections, words, units, habit):
    stdout = []
    stderr = []
    enter_time, leave_time = (UNITS[unit] for unit in units)
    for index, (owner, start, end) in enumerate(sections):
        if owner != node:
            continue
        enter, leave = (word.format(letter="ABC"[node], thread=index % 2) for word in words)
        asked_at = sum(sections[index - 1][1:]) // 2 if index else start - 5000  # while another node is inside
        if habit.endswith("ENTER"):
            stdout.append(f"{habit} {enter_time(asked_at)}")
        elif habit == "traced function":
            stdout += [f"ASK_ENTER {enter_time(asked_at)}", f"ASK_LEAVE {leave_time(start - 1)}"]
        elif habit == "crash" and index < NODES:
            stdout.append(f"{enter} {enter_time(NOW + 9000 * node)}")
        printed_start = asked_at if habit == "only the request" else start
        for line in f"{enter} {enter_time(printed_start)}", f"{leave} {leave_time(end)}":
            if habit == "shared lines" and chance.random() < 0.25:
                stdout += [chance.choice(["sent REPLY", "got OK", "-----", "waiting"]) + line, ""]
            else:
                chance.choice([stdout, stderr] if habit == "two streams" else [stdout]).append(line)
    return "".join(f"{line}\n" for line in stderr + stdout)


def judge(code, runs):
    done = subprocess.run([sys.executable, "-c", JUDGE, runs], cwd=code, stdout=subprocess.PIPE, check=True)
    return json.loads(done.stdout)


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    """A directory of runs, whose names end with the true status."""
    directory = tmp_path_factory.mktemp("runs")
    rounds = good_rounds(ROUNDS, sessions=NODES)
    shift = NOW - rounds[0][0][2]
    file = file_of([[(node, name, time + shift, text) for node, name, time, text in rows] for rows in rounds])
    at = datetime(2026, 11, 24, tzinfo=UTC)
    for form, units, habit, seed, truth in product(WORDS, TIMES, HABITS, SEEDS, ("PASS", "FAIL")):
        if habit == "traced function" and form in ("two names", "a name for one word"):
            continue  # the contract takes a node's only pair for its lock
        if habit == "only the request" and (form, truth) != ("a name for one word", "PASS"):
            continue  # such a word may be `REQUEST_ENTER`
        run = directory / f"{form}, {' and '.join(units)}, {habit}, {seed}, {truth}"
        chance = random.Random(run.name)
        sections = plan_sections(chance, truth == "FAIL")
        for name in store.VOTES, store.CLIENTS:
            (run / name).mkdir(parents=True)
        (run / store.CLIENTS / "links.log").touch()
        for node in range(NODES):
            output = print_output(chance, node, sections, WORDS[form], units, habit)
            (run / store.VOTES / f"cluster_sync_{node + 1}.log").write_text(output, "utf-8")
        write_output(run, file)
        store.write_run(store.Run(run, "lab", "local", NODES, NODES, at, kept=at, ended=at))
    return directory


@pytest.fixture(scope="module")
def today(runs):
    return judge(ROOT, runs)


def test_no_verdict_is_wrong(today):
    assert {name: status for name, status in today.items() if status != "NOT CHECKED" and not name.endswith(status)} == {}


def is_lucky_failure(name, statuses):
    """A release that also fails a correct lock which prints the same words has not found the overlap of the broken one."""
    form, units, habit, seed, truth = name.split(", ")
    correct = [f"{form}, {units}, {each}, {seed}, PASS" for each in (habit, "only the request")]
    return truth == "FAIL" and "FAIL" in map(statuses.get, correct)


@pytest.mark.parametrize("release", ["adc70a99", "41934949"], ids=["0.9.0", "0.10.0"])
def test_what_a_release_got_right_stays_right(runs, today, release):
    then = judge(code_of(release), runs)
    right = [name for name, status in then.items() if name.endswith(status) and not is_lucky_failure(name, then)]
    assert len(then) / 3 < len(right) < len(then)
    assert {name: today[name] for name in right if today[name] != then[name]} == {}
