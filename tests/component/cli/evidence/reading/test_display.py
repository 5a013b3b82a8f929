"""The displays of a file that several runs have written, or that was edited after its run."""

import json
import shutil
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from node_runtime.protocol.blocks import SEPARATOR, native_block
from tests.support.cli import votesync
from tests.support.run_builders import FakeCluster
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.global_options import GlobalOptions

ADDED = native_block(0, "9", 5, "added") + SEPARATOR
EDITS = {
    "longer": lambda data: data.replace(b"message: ", b"message: 100", 1),
    "shorter": lambda data: data.replace(b"message: ", b"message:", 1),
    "inserted": lambda data: data.replace(SEPARATOR, SEPARATOR + ADDED, 1),
    "appended": lambda data: data + ADDED,
}


class Course:
    """A project with three nodes, whose runs are recorded as `down` does it."""

    def __init__(self, directory):
        votesync(directory, "generate", "--nodes", "3", "--engine", "local")
        self.project = read_project(GlobalOptions(file=directory / "compose.yml"))
        self.project.shared_dir.mkdir(exist_ok=True)
        self.maker = FakeCluster(3)
        self.size = 0

    def ask(self, *words, code=0):
        done = votesync(self.project.directory, *words, "--engine", "local", code=code)
        return " ".join((done.stdout + done.stderr).split())

    def write_with_a_pause(self):
        """Write three rounds, the second of which waits for two paused nodes. Return the commands."""
        maker = self.maker
        maker.round(0)
        waiting = maker.send(0)
        actions = []
        for verb, duration in ("pause", 4_000_000), ("unpause", 1000):
            actions += [{"ts": maker.ts, "mono": maker.now, "verb": verb, "what": f"cluster_sync_{n}"} for n in (2, 3)]
            maker.now += duration
        maker.round(waiting)
        maker.round(1)
        return actions

    def record(self, actions=()):
        maker = self.maker
        now = datetime.fromtimestamp(maker.ts, UTC)
        run = recorder.open_run(self.project, "local", {}, recorder.RunStart(now, self.size))
        maker.write_run(run.path)
        (run.path / store.MANUAL_ACTIONS).write_text("".join(json.dumps(row) + "\n" for row in actions), "utf-8")
        shutil.copytree(run.path / "history", self.project.shared_dir / "history", dirs_exist_ok=True)
        self.size = self.project.output.write_bytes(maker.file)
        maker.logs = {node: [] for node in maker.logs}
        maker.now += 60_000_000
        return store.write_run(replace(run, kept=now, ended=now, final=True, size=self.size))

    def run_again(self):
        for node in range(3):
            self.maker.start(node)
        self.maker.elect(1)
        self.maker.round(0)
        return self.record()


@pytest.fixture
def course(tmp_path):
    return Course(tmp_path)


@pytest.mark.parametrize("edit", EDITS)
def test_an_edited_file_is_still_the_file_of_its_run(course, edit):
    course.record(course.write_with_a_pause())
    course.project.output.write_bytes(EDITS[edit](course.project.output.read_bytes()))
    report = course.ask("report", "--markdown", "report.md")
    assert "Nodes 1 and 2 were paused" in report
    assert ("violates" if edit in ("longer", "shorter") else "PASS: 4 messages;") in report
    assert ("Lines 10 to 12 of output.txt were added after this run." in report) == (edit == "appended")
    assert "Round 4 was proposed by node 0" in course.ask("explain", "11" if edit == "inserted" else "8")
    assert "node 1 was paused" in course.ask("timeline", "--plain")
    assert "node 0 leads" in course.ask("tail", "--no-follow")


def test_the_displays_of_a_second_run_name_the_lines_of_the_first(course):
    first = course.record(course.write_with_a_pause())
    course.run_again()
    sentence = f"Lines 1 to 9 of output.txt were written before this run, in run {first.name}."
    report = course.ask("report", "--markdown", "report.md")
    assert "no node was down" not in report
    assert "The logs of this run do not show whether" in report
    course.ask("timeline", "--html", "page.html")
    page = (course.project.directory / "page.html").read_text("utf-8")
    for display in report, page, course.ask("timeline", "--plain"), course.ask("tail", "--no-follow"):
        assert sentence in display
    assert f"It was written in run {first.name}." in course.ask("explain", "8")
    assert "written in run" not in course.ask("explain", "10")


@pytest.mark.parametrize("is_pruned", [False, True])
def test_a_leader_of_the_second_run_has_not_led_all_the_time(course, is_pruned):
    course.maker.round(0)
    first = course.record()
    assert "Node 0 led all the time." in course.ask("report", "--json")
    course.run_again()
    if is_pruned:
        shutil.rmtree(first.path)
    assert "Node 1 led from 60 s to the end of the vote logs." in course.ask("report", "--json")


@pytest.mark.parametrize("lost", ["*.log", "*_[23].log"])
def test_without_all_logs_the_report_does_not_deny_that_a_node_was_down(course, lost):
    course.write_with_a_pause()
    for log in (course.record().path / store.VOTES).glob(lost):
        log.unlink()
    report = course.ask("report", "--run", "latest", "--json")
    assert "No progress for 4 s" in report
    assert "no node was down" not in report


def test_the_sections_of_a_second_run_belong_to_its_own_rounds(course):
    for _ in range(2):
        course.maker.round(0)
        start = course.maker.ts
        run = store.write_run(replace(course.record(), node_kind="hand-written"))
        for node, log in enumerate(sorted((run.path / store.VOTES).iterdir())):
            log.write_text("ready\n" if node else f"ENTER {start - 0.001:.6f}\nLEAVE {start:.6f}\n", "utf-8")
    rows = votesync(course.project.directory, "timeline", "--run", "latest", "--json").stdout.splitlines()
    assert [row["round"] for row in map(json.loads, rows) if "holds" in row.values()] == [2]
    assert "entered the critical section" in course.ask("explain", "1", "--run", "latest")


def test_explain_finds_the_votes_although_a_later_run_has_recorded_the_edit(course):
    course.record(course.write_with_a_pause())
    course.maker.file = EDITS["longer"](course.maker.file)
    course.size = len(course.maker.file)
    for node in range(3):
        course.maker.start(node)
    course.record()
    said = course.ask("explain", "8")
    assert "Round 4 was proposed by node 0" in said
    assert "changed" not in said
    assert "Line 2 has been changed since." in course.ask("explain", "2")
