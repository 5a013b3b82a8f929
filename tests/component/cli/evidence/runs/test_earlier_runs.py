"""`verify` uses the vote logs of every recorded run that wrote a part of the file, and of no other run."""

import shutil
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import product

import pytest

from node_runtime.protocol.votelog import encode
from tests.support.cli import votesync
from tests.support.local_projects import node, project
from tests.support.memory_engine import MemoryEngine
from tests.support.verify_builders import file_of, good_rounds
from tests.support.vote_builders import NODES, number_lines
from tests.unit.cli.verify.test_own_votes import make_logs
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.checking import check_file, read_for_checker
from votesync_cli.evidence.runs.evidence import RunEvidence

NOON = datetime(2026, 11, 24, 12, tzinfo=UTC)
ROUNDS = good_rounds(6, sessions=NODES)


class Lab:
    """A project in which each run writes one round. The clock is set back before each."""

    def __init__(self, directory, *, has_text_logs=False):
        self.project = project(directory, *(node(directory, number) for number in range(NODES)), name="lab")
        self.project.shared_dir.mkdir(exist_ok=True)
        self.rounds = []
        self.logs = dict.fromkeys(range(NODES), b"")
        self.has_text_logs = has_text_logs
        self.term = 0

    def run(self, start="up", stop="down", rows=None):
        """Start with `up` or with `compose`, write a round, and stop with `down`, `no-keep` or `compose`."""
        self.term += 1
        size = len(file_of(self.rounds)) if start == "up" else None
        self.rounds.append(rows or ROUNDS[len(self.rounds)])
        self.project.output.write_bytes(file_of(self.rounds))
        for number, log in number_lines(make_logs(self.rounds, len(self.rounds), term=self.term)).items():
            self.logs[number] = (self.logs[number] if self.has_text_logs else b"") + encode(*log)
        if start == "compose" and stop != "down":
            return None
        begun = recorder.RunStart(NOON - timedelta(hours=self.term), size)
        run = recorder.open_run(self.project, "docker", {}, begun)
        if stop == "no-keep":
            recorder.drop_run(self.project, "docker")
        if stop != "down":
            return run
        (run.path / store.VOTES).mkdir()
        for number, log in self.logs.items():
            (run.path / store.VOTES / f"cluster_sync_{number + 1}.log").write_bytes(log)
        shutil.copy(self.project.output, run.path)
        return store.write_run(replace(run, kept=NOON, ended=NOON, final=True, size=len(file_of(self.rounds))))

    def find_evidence(self):
        return RunEvidence.from_project(self.project, MemoryEngine())


def verify(evidence):
    """Return the number of rounds whose votes were checked, and the notes."""
    report = check_file(evidence, read_for_checker(evidence))
    assert not report.failed
    coverage = next(verdict.coverage for verdict in report.verdicts if verdict.rule == "majority")
    return coverage.checked if coverage else 0, " ".join(report.notes)


def test_the_votes_of_each_recorded_run_are_checked_whoever_started_and_stopped_the_others(tmp_path):
    ways = [("up", "down"), ("compose", "down"), ("compose", "compose"), ("up", "compose")]
    for number, steps in enumerate(product(ways[:2], ways, ways)):
        (tmp_path / str(number)).mkdir()
        lab = Lab(tmp_path / str(number))
        runs = [lab.run(*step) for step in steps]
        recorded = [run for run in runs if run and run.kept]
        assert verify(lab.find_evidence())[0] == len(recorded), steps
        for count, run in enumerate(recorded, 1):
            assert verify(RunEvidence.from_recorded_run(run.path))[0] == count, steps


@pytest.mark.parametrize("start", ["up", "compose"])
def test_a_run_that_a_restore_gave_up_is_left_out(tmp_path, start):
    lab = Lab(tmp_path)
    in_backup = lab.run()
    lab.run(rows=[(0, "0", 5000, "given up")])
    lab.rounds.pop()
    after_restore = lab.run(start)
    assert lab.find_evidence().earlier_runs == [in_backup, after_restore]


def test_a_run_before_a_fresh_start_is_left_out_although_it_wrote_the_same_bytes(tmp_path):
    lab = Lab(tmp_path)
    lab.run()
    lab.rounds.clear()
    runs = [lab.run(), lab.run("compose")]
    assert lab.find_evidence().earlier_runs == runs


def test_a_log_that_every_run_has_recorded_from_its_start_is_read_once(tmp_path):
    lab = Lab(tmp_path, has_text_logs=True)
    for _ in ROUNDS:
        lab.run()
    lines = [line.rstrip() for line in lab.find_evidence().earlier_lines()]
    assert sorted(lines) == sorted(b"".join(lab.logs.values()).splitlines())


@pytest.mark.parametrize(
    ("start", "stop", "cause"),
    [
        ("up", "compose", "Docker or Compose has removed the containers"),
        ("up", "no-keep", "were not recorded when its cluster was removed"),
        ("up", "down", "which has been removed"),
        ("compose", "compose", "are in no recorded run"),
    ],
)
def test_the_cause_of_missing_votes_is_named_only_if_it_was_recorded(tmp_path, start, stop, cause):
    lab = Lab(tmp_path)
    first = lab.run(start, stop)
    lab.run()
    if stop == "down":
        shutil.rmtree(first.path)
    _, notes = verify(lab.find_evidence())
    assert cause in notes
    assert ("compose" in notes.lower()) == ("Compose" in cause)


@pytest.mark.parametrize("word", ["output.txt", "shared_data/ouput.txt", "shared_data", "latest", ".votesync/runs/latest"])
def test_verify_suggests_a_working_command_if_its_argument_is_no_file(tmp_path, word):
    Lab(tmp_path).run()
    said = votesync(tmp_path, "verify", word, code=4).stderr
    assert "5 blocks in 1 round" in votesync(tmp_path, *said.rpartition(": votesync ")[2].split()).stdout
