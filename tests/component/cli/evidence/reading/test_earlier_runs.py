"""`verify` uses the vote logs of every recorded run that wrote a part of the file, and of no other run.

The displays use those of the runs through which a node kept running.
"""

import json
import shutil
from dataclasses import replace
from datetime import UTC, datetime
from itertools import product

import pytest

from tests.support.cli import votesync
from tests.support.local_projects import node, project
from tests.support.run_builders import EPOCH, FakeCluster
from tests.support.successive_runs import ROUNDS, Lab
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.earlier_runs import read_vote_logs
from votesync_cli.evidence.reading.finders import find_recorded_evidence
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.operations.verification import check_run


def verify(evidence):
    """Return the number of rounds whose votes were checked, and the notes."""
    report = check_run(evidence).report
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
            assert verify(find_recorded_evidence(run.path))[0] == count, steps


@pytest.mark.parametrize("start", ["up", "compose"])
def test_a_run_that_a_restore_gave_up_is_left_out(tmp_path, start):
    lab = Lab(tmp_path)
    in_backup = lab.run()
    lab.run(rows=[(0, "0", 5000, "given up")])
    lab.rounds.pop()
    after_restore = lab.run(start)
    assert [run.name for run in lab.find_evidence().earlier_runs] == [in_backup.name, after_restore.name]


def test_a_run_before_a_fresh_start_is_left_out_although_it_wrote_the_same_bytes(tmp_path):
    lab = Lab(tmp_path)
    lab.run()
    lab.rounds.clear()
    runs = [lab.run(), lab.run("compose")]
    assert [run.name for run in lab.find_evidence().earlier_runs] == [run.name for run in runs]


def test_a_log_that_every_run_has_recorded_from_its_start_is_read_once(tmp_path):
    lab = Lab(tmp_path, has_text_logs=True)
    for _ in ROUNDS:
        lab.run()
    lines = [line.rstrip() for line in read_vote_logs(lab.find_evidence().earlier_runs)]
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
    assert "PASS: 5 messages;" in votesync(tmp_path, *said.rpartition(": votesync ")[2].split()).stdout


# --- for display ---


class Lecture:
    """A cluster of four nodes whose runs are recorded as `up` does when it removes a node."""

    def __init__(self, directory):
        self.project = project(directory, *(node(directory, number) for number in range(4)), name="lab")
        self.project.shared_dir.mkdir(exist_ok=True)
        self.maker = FakeCluster(4)
        self.actions = []
        self.size = 0

    def act(self, command, number):
        self.maker.now += 3_000_000
        self.actions.append(
            {"ts": self.maker.ts, "mono": self.maker.now, "verb": command, "what": f"cluster_sync_{number + 1}"}
        )

    def set_members(self, voters):
        self.maker.log_event(0, "members", after=3_000_000, round=self.maker.index, voters=voters, learners=[])

    def remove_last_node(self):
        self.set_members([0, 1, 2])
        self.maker.log_event(3, "stop", after=1000)
        self.maker.alive.discard(3)
        self.record()
        self.maker.logs[3].clear()

    def record(self):
        maker = self.maker
        started = datetime.fromtimestamp(maker.ts - 1 if self.size else EPOCH, UTC)
        run = recorder.open_run(self.project, "docker", {}, recorder.RunStart(started, self.size))
        maker.write_run(run.path)
        for log in (run.path / store.VOTES).iterdir():
            if not log.stat().st_size:
                log.unlink()
        (run.path / store.MANUAL_ACTIONS).write_text("".join(json.dumps(row) + "\n" for row in self.actions), "utf-8")
        self.actions.clear()
        self.size = len(maker.file)
        nodes = len(list((run.path / store.VOTES).iterdir()))
        return store.write_run(replace(run, kept=started, ended=started, final=True, size=self.size, nodes=nodes))


def give_lecture(directory):
    """Return the last run of a lecture in which node 3 is paused, removed, added, and removed again."""
    lecture = Lecture(directory)
    lecture.maker.round(3)
    lecture.act("pause", 3)
    lecture.act("unpause", 3)
    lecture.remove_last_node()
    lecture.maker.round(0)
    lecture.maker.log_event(3, "start", after=3_000_000, nodes=4, pid=2, last=0, joins=True)
    lecture.maker.alive.add(3)
    lecture.set_members([0, 1, 2, 3])
    lecture.maker.round(3)
    lecture.remove_last_node()
    lecture.maker.now += 3_000_000
    lecture.maker.round(0)
    return lecture.record()


def test_the_displays_keep_the_logs_of_removed_nodes_and_the_earlier_pauses(tmp_path):
    last = give_lecture(tmp_path)
    report = json.loads(votesync(tmp_path, "report", "--run", str(last.path), "--json").stdout)
    assert [span["title"] for span in report["stretches"]] == ["node 3 paused", "node 3 removed", "node 3 removed"]
    assert [row["starts"] for row in report["votes"]["nodes"]] == [1, 1, 1, 2]
    assert report["notes"] == []
    timeline = votesync(tmp_path, "--plain", "timeline", "--run", str(last.path)).stdout
    assert [timeline.count(text) for text in ("node 0 started", "node 3 was paused", "node 3 was removed")] == [1, 1, 2]
    assert "node 3 wrote turn 0" in votesync(tmp_path, "explain", "r2", "--run", str(last.path)).stdout


def test_the_report_says_that_the_logs_of_removed_nodes_are_missing(tmp_path):
    last = give_lecture(tmp_path)
    alone = shutil.copytree(last.path, tmp_path / "copy" / last.name)
    (note,) = json.loads(votesync(tmp_path, "report", "--run", str(alone), "--json").stdout)["notes"]
    assert note.startswith(f"The nodes began in run {last.continues}, whose evidence is not here.")


def test_the_displays_of_a_cluster_that_was_started_again_begin_with_that_start(tmp_path):
    lab = Lab(tmp_path)
    lab.run()
    evidence = find_recorded_evidence(lab.run().path)
    assert {event.term for event in RunReader(evidence).index_votes().read_outline().events} == {2}
    assert {event.term for event in RunReader(evidence).index_votes(with_earlier_runs=True).read_outline().events} == {1, 2}


def test_tail_has_the_events_of_removed_nodes_once(tmp_path):
    last = give_lecture(tmp_path)
    rows = list(map(json.loads, votesync(tmp_path, "tail", "--run", str(last.path), "--json").stdout.splitlines()))
    assert sorted(row["node"] for row in rows if row["event"] == "start") == [0, 1, 2, 3, 3]
    assert [row["node"] for row in rows if row["event"] == "stop"] == [3, 3]


def test_tail_can_select_a_removed_node(tmp_path):
    words = ("tail", "--run", str(give_lecture(tmp_path).path), "--json", "--event", "stop", "--node")
    assert [json.loads(line)["node"] for line in votesync(tmp_path, *words, "3").stdout.splitlines()] == [3, 3]
    assert "Its nodes are 0, 1, 2, 3." in votesync(tmp_path, *words, "4", code=2).stderr
