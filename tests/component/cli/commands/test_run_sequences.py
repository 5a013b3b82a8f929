"""The laws of `tests/support/run_sequences.py`, for a project without our conventions whose services are in memory."""

import fcntl
import re
import shutil
import time
from dataclasses import replace

import pytest

from tests.support.long import mostly_long
from tests.support.memory_engine import MemoryEngine
from tests.support.printing_nodes import COMPOSE
from tests.support.run_sequences import PlainSequence, generate_steps
from tests.support.verify_builders import file_of, good_rounds
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.errors import CommandFailed


class PlainEngine(MemoryEngine):
    """Does at once what the programs of `PlainSequence` do."""

    name = "docker"

    def __init__(self):
        super().__init__()
        self.printed = {}
        self.clock = time.time_ns() // 1000

    def create(self, project, service):
        super().create(project, service)
        self.clock += 1
        self.services[service.name] = replace(self.services[service.name], container=str(self.clock))
        self.printed[service.name] = []
        self.start(project, service.name)

    def start(self, project, name):
        with project.output.open(project.service(name).environment.get("MODO", "a"), encoding="utf-8") as file:
            super().start(project, name)
            if name == "client0":
                for number in range(3):
                    self.clock += 1
                    text = f"client 0 time: {self.clock} - message: {number}"
                    file.write(f"Container 0 \nMensagem: {text}\n{'#' * 56}\n")
                    self.printed["node0"].append(LogLine("node0", f"wrote {text}", time.time()))
                self.stop(project, name)

    def logs(self, project, names, **_):
        return (line for name in names if name in self.services for line in self.printed[name])


class InMemory(PlainSequence):
    def up(self, *words):
        return super().up("--no-wait", *words)

    def settle(self, step):
        pass


@pytest.fixture
def engine(monkeypatch):
    engine = PlainEngine()
    monkeypatch.setattr(selection, "select", lambda *_: engine)
    return engine


@pytest.fixture
def sequence(tmp_path, engine):
    return InMemory(tmp_path, "docker")


@pytest.mark.parametrize("mode", ["a", "w"])
@pytest.mark.parametrize("seed", mostly_long(range(12), 1))
def test_every_display_agrees_with_who_wrote_what(sequence, seed, mode):
    sequence.mode = mode
    sequence.play(generate_steps(seed, 10))


@pytest.mark.parametrize("mode", ["a", "w"])
def test_so_it_does_after_each_kind_of_step(sequence, mode):
    sequence.mode = mode
    sequence.play("up edit send resize kill up resize send down edit-file up restart fresh")


def test_the_suggested_command_tests_the_new_code(sequence):
    sequence.play("up edit")
    command = sequence.cli("verify", code=3).partition("To test the current code, run `votesync ")[2].partition("`")[0]
    assert command == "up --fresh"
    sequence.cli(*command.split(), "--no-wait")
    said = sequence.cli("verify", "--messages", "3")
    assert "PASS: " in said
    assert "none of the file" not in said
    assert "up --fresh" not in said


def test_a_number_that_only_the_second_run_lacks_is_missing(sequence):
    sequence.play("up down up")
    lines = sequence.file.read_bytes().splitlines(keepends=True)
    sequence.file.write_bytes(b"".join(lines[:12] + lines[15:]))
    assert "The run that begins at line 10 lacks 1 message of client 0 (1)." in sequence.cli("verify", code=3)


def test_messages_that_a_second_run_writes_again_are_repetitions(sequence):
    sequence.play("up edit")
    sequence.file.write_bytes(2 * sequence.file.read_bytes())
    assert "is in the file twice, at lines 1 and 10" in sequence.cli("verify", code=3)


def test_an_up_that_fails_says_where_the_old_file_is(sequence, engine):
    sequence.mode = "w"
    sequence.play("up stop")
    old = sequence.file.read_bytes()
    engine.faults["start node0"] = CommandFailed("It has crashed.", "Fix it.")
    said = sequence.cli("up", code=None)
    assert "It has crashed." in said
    assert [content for path, content in sequence.read_copies().items() if path.name in said] == [old]


def test_a_file_that_is_emptied_after_up_has_ended_is_kept_too(sequence):
    sequence.play("up stop up")
    old = sequence.file.read_bytes()
    sequence.file.write_bytes(b"")
    for command in ("verify", "down"):
        path = sequence.cli(command, code=None).partition("The old file is in ")[2].split()[0].removesuffix(".")
        assert (sequence.directory / path).read_bytes() == old


def set_free_space(monkeypatch, free):
    disk = shutil.disk_usage(".")._replace(free=free)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: disk)


@pytest.mark.parametrize("words", [("restart", "node0"), ("start", "node0"), ("up",)], ids=lambda words: words[0])
def test_nothing_starts_without_room_for_a_copy_of_the_file(sequence, monkeypatch, words):
    sequence.mode = "w"
    sequence.play("up")
    if words[0] != "restart":
        sequence.cli("stop", "node0")
    old = sequence.file.read_bytes()
    set_free_space(monkeypatch, len(old) - 1)
    assert f"needs {len(old):,} free bytes" in sequence.cli(*words, code=4)
    assert sequence.file.read_bytes() == old


def test_down_keeps_services_whose_logs_do_not_fit_on_the_disk(sequence, monkeypatch):
    sequence.play("up")
    set_free_space(monkeypatch, 0)
    needed = re.search(r"recording them needs ([\d,]+) free bytes", sequence.cli("down", code=4))[1]
    assert "node0" in sequence.cli("ps")
    set_free_space(monkeypatch, int(needed.replace(",", "")))
    assert "Not recorded: the log" not in sequence.cli("down")


def test_the_copy_of_an_emptied_file_stays_on_a_disk_with_little_room(sequence, monkeypatch):
    sequence.mode = "w"
    sequence.play("up")
    old = sequence.file.read_bytes()
    set_free_space(monkeypatch, len(old))
    sequence.cli("restart", "node0")
    assert old in sequence.read_copies().values()


@pytest.mark.parametrize("mode", [0o600, 0o640])
def test_copies_have_the_permissions_of_the_file(sequence, mode):
    sequence.play("up")
    sequence.file.chmod(mode)
    sequence.cli("restart", "node0")
    (spare,) = sequence.directory.glob(".votesync/kept/spare-*")
    assert spare.stat().st_mode & 0o777 == mode
    sequence.cli("down")
    assert {path.stat().st_mode & 0o777 for path in sequence.directory.glob(".votesync/runs/*/output.txt")} == {mode}


@pytest.mark.parametrize("command", ["restart node0", "down"])
def test_an_unfinished_copy_is_removed_unless_it_is_still_being_written(sequence, command):
    sequence.play("up")
    kept = sequence.directory / ".votesync" / "kept"
    kept.mkdir(exist_ok=True)
    (kept / ".0a.new").write_bytes(b"Contai")
    with (kept / ".0b.new").open("wb") as draft:
        fcntl.flock(draft, fcntl.LOCK_EX)
        sequence.cli(*command.split())
    assert [path.name for path in kept.glob(".*")] == [".0b.new"]


def test_down_removes_a_copy_that_was_not_needed(sequence):
    sequence.play("up stop up send down")
    assert not list((sequence.directory / ".votesync" / "kept").iterdir())


@pytest.mark.parametrize("old_rounds", [pytest.param(3, id="a shorter file"), pytest.param(1, id="a longer file")])
def test_an_overlap_fails_also_in_a_run_that_began_the_file_again(sequence, engine, old_rounds):
    (sequence.directory / "compose.yml").write_text(COMPOSE.replace("ID:", "MODO: w, ID:"), "utf-8")
    for rounds in (old_rounds, 2):
        sequence.cli("up", "--no-wait")
        sequence.file.write_bytes(file_of(good_rounds(rounds, sessions=2)))
        now = time.time()
        for name in engine.printed:
            now += 0.01
            engine.printed[name] = [LogLine(name, f"ENTER {now:.6f}", now), LogLine(name, f"LEAVE {now + 1:.6f}", now + 1)]
        sequence.cli("down")
    assert "entered the critical section while" in sequence.cli("verify", code=1)


def test_verify_says_where_the_old_file_is_while_the_new_one_is_empty(sequence):
    sequence.mode = "w"
    sequence.play("up")
    old = sequence.file.read_bytes()
    sequence.cli("restart", "node0")
    path = sequence.cli("verify", code=3).partition("The old file is in ")[2].split()[0].removesuffix(".")
    assert (sequence.directory / path).read_bytes() == old
    sequence.cli("start", "clients")
    assert "old file" not in sequence.cli("verify", "--messages", "3")


def test_verify_names_no_run_of_which_nothing_is_left(sequence, engine):
    sequence.play("up edit")
    assert "Vote logs" not in sequence.cli("verify", code=3)
    event = '{"ts":1.0,"mono":1,"node":0,"term":1,"event":"leader"}'
    engine.printed["node0"].append(LogLine("node0", event, time.time()))
    assert "Logs of earlier rounds" in sequence.cli("verify", code=3)
    sequence.file.write_bytes(file_of(good_rounds(3, sessions=2)))
    assert "earlier rounds" not in sequence.cli("verify", code=3)
