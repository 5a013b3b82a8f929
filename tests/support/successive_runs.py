"""A project that records one run after another, without starting a node."""

import shutil
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from node_runtime.protocol.votelog import encode
from tests.support.journal_builders import make_logs
from tests.support.local_projects import node, project
from tests.support.memory_engine import MemoryEngine
from tests.support.verify_builders import file_of, good_rounds
from tests.support.vote_builders import NODES, number_lines
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.runs import recorder, store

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
        store.write_run(replace(run, kept=NOON, ended=NOON, final=True, size=len(file_of(self.rounds))))
        return store.read_run(run.path)

    def find_evidence(self):
        return find_project_evidence(self.project, MemoryEngine())
