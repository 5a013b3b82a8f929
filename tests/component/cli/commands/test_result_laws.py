"""The laws of the result, for any sequence of what nodes and their user can do in one run."""

import json
import os
import tempfile
import time
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.support.cli import votesync
from tests.support.printing_nodes import NODE, TRACEBACK, start_project
from tests.support.verify_builders import file_of, good_rounds
from votesync_cli.evidence.reading import networks
from votesync_cli.evidence.runs import recorder, store

CLIENT = "  client{0}: {{image: a, x-votesync: {{role: client}}}}\n"
COMPOSE = "services:\n" + "".join(line.format(number) for line in (NODE, CLIENT) for number in range(2))
STEPS = st.lists(st.sampled_from(["start", "write", "crash", "hang", "kill", "pause", "heal", "rest", "check"]), max_size=7)
ENDS = st.sampled_from([(), ("down",), ("down", "check"), ("down", "delete"), ("down", "check", "delete")])
OPTIONS = st.sampled_from([(), ("--strict",), ("--messages", "4"), ("--strict", "--messages", "4")])


class Lab:
    """Two nodes and two clients, with a clock of their own. `has_failed` says whether votesync could know of a failure."""

    def __init__(self, directory, monkeypatch):
        self.now = time.time() - 10_000
        monkeypatch.setattr(time, "time", lambda: self.now)
        monkeypatch.setattr(networks, "SAMPLE_SECONDS", 0)
        self.engine = start_project(directory, monkeypatch, COMPOSE)
        self.engine.change_all(started_at=self.now)
        self.engine.start = self._start_service
        self.project = self.engine.project
        recorder.open_run(self.project, self.engine.name, {}, recorder.RunStart(store.now(), 0))
        self.rounds = 0
        self.is_hung = False
        self.has_failed = False
        self.write()

    def _start_service(self, _project, name):
        self.engine.printed.pop(name, None)
        self.engine.change(name, state="running", exit_code=None, started_at=self.now)

    def _is_whole(self):
        return {service.state for service in self.engine.services.values()} == {"running"}

    def _save(self, content):
        self.project.output.write_bytes(content)
        os.utime(self.project.output, (self.now, self.now))

    def _run(self, *words):
        self.has_failed |= self.is_hung and self._is_whole()
        return votesync(self.project.directory, *words, code=None, quotes_errors=True)

    def play(self, steps):
        for step in steps:
            self.now += 1
            getattr(self, step)()

    def write(self):
        if self._is_whole() and not self.is_hung:
            self.rounds += 1
            self._save(file_of(good_rounds(self.rounds, sessions=2)))

    def hang(self):
        """Stop within a round, until the nodes are started again."""
        if self._is_whole() and not self.is_hung:
            self._save(file_of(good_rounds(self.rounds + 1, sessions=2)).removesuffix(b"#" * 56 + b"\n"))
            self.is_hung = True
            self.rest()

    def rest(self):
        self.now += 60

    def crash(self):
        if self.engine.services["node1"].state == "running":
            self.engine.printed["node1"] = TRACEBACK
            self.engine.end(1, 1)
            self.has_failed = True

    def start(self):
        self.heal()
        assert self._run("restart", "all").returncode == 0
        self.is_hung = False
        self.now += 1
        self.write()

    def kill(self):
        self._run("kill", "node0")

    def pause(self):
        self._run("pause", "node0")

    def heal(self):
        self._run("unpause", "node0")

    def down(self):
        assert self._run("down").returncode == 0

    def delete(self):
        self.project.output.unlink()

    def check(self, *options):
        done = self._run("verify", "--json", *options)
        result = json.loads(done.stdout.splitlines()[-1])
        assert done.returncode == {"PASS": 0, "FAIL": 1, "INCONCLUSIVE": 3}[result["verdict"]]
        assert (result["verdict"] == "FAIL") == self.has_failed or options, result["sentence"]
        return result

    def list_result(self):
        return json.loads(votesync(self.project.directory, "runs", "--json").stdout)["verdict"]


def play(steps, options):
    """Return what `runs` lists after these steps, and then the result of a check."""
    with tempfile.TemporaryDirectory(prefix="laws") as directory, pytest.MonkeyPatch.context() as monkeypatch:
        lab = Lab(Path(directory), monkeypatch)
        lab.play(steps)
        listed = lab.list_result()
        plain = lab.check()
        if plain["reason"] != "still-running" and "delete" not in steps:  # a check of another file is not the run's result
            assert lab.list_result() == plain["verdict"]
        return listed, plain, lab.check(*options)


@pytest.mark.parametrize(
    ("first", "second", "proofs"),
    [
        pytest.param("250", "250", ["only 2 of the 250 that were expected"], id="the same number"),
        pytest.param("250", "25", ["only 2 of the 25 that were expected"], id="a corrected number that is still higher"),
        pytest.param("250", "2", [], id="a corrected number that the file had"),
        pytest.param("2", "4", [], id="more are expected only after the next start"),
    ],
)
def test_the_count_of_a_file_that_had_stopped_is_compared_at_each_check(tmp_path, monkeypatch, first, second, proofs):
    lab = Lab(tmp_path, monkeypatch)
    lab.rest()
    lab.check("--messages", first)
    lab.play(["start"])
    findings = lab.check("--messages", second)["findings"]
    assert [each["text"].partition(" had written ")[2] for each in findings if each["code"] == "hang"] == proofs


@settings(max_examples=40, deadline=None)
@given(STEPS, ENDS, OPTIONS)
@example(["crash", "start"], (), ())
@example(["crash"], ("down", "delete"), ())
@example(["hang", "start"], ("down",), ())
@example(["hang", "kill"], (), ())
@example(["hang"], ("down", "delete"), ())
@example(["pause", "rest", "check", "heal", "write"], (), ("--strict", "--messages", "4"))
@example(["rest", "check", "write"], ("down",), ("--messages", "4"))
def test_a_proven_failure_stays_and_no_result_depends_on_an_earlier_one(steps, end, options):
    listed, plain, result = play([*steps, *end], options)
    _, without_checks, _ = play([step for step in (*steps, *end) if step != "check"], options)
    assert plain["verdict"] == without_checks["verdict"]
    assert listed in (None, plain["verdict"]) or "delete" in end
    if plain["verdict"] == "FAIL":
        assert result["verdict"] == "FAIL"
    if result["verdict"] == "INCONCLUSIVE":
        assert "votesync " in result["next_step"]
        assert [word for word in options if word.startswith("--") and word not in result["next_step"]] == []
