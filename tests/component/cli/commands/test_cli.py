"""The command line from outside: exit codes, two sentences for an error, no traceback, output that can be piped."""

import os
from pathlib import Path

import pytest

from tests.support.cli import python, votesync
from tests.support.rules import passes_without
from votesync_cli.verify.promises import HISTORIES, JOURNALS, VOTES

MAIN = ("-m", "votesync_cli")


CTRL_C = "import signal; signal.raise_signal(signal.SIGINT)"
CTRL_C_IN_FINALIZER = f"class A:\n def __del__(_): {CTRL_C}\nA()\nimport os; os.read(os.pipe()[0], 1)"
SLOW_START_OF_TIMER = """\
import threading
def start_and_join_once(timer):
    del threading.Timer.start
    timer.start()
    timer.join()
threading.Timer.start = start_and_join_once
"""


@pytest.mark.parametrize(
    ("module", "program"),
    [
        ("typer", CTRL_C),
        ("typer", f"class A:\n def __set_name__(*_): {CTRL_C}\nclass B: a = A()"),
        ("yaml", CTRL_C_IN_FINALIZER),
        ("yaml", SLOW_START_OF_TIMER + CTRL_C_IN_FINALIZER),
    ],
    ids=["in an import", "turned into another error", "in a finalizer", "in a finalizer on a busy machine"],
)
def test_ctrl_c_during_startup_is_quiet(tmp_path, module, program):
    (tmp_path / f"{module}.py").write_text(program)
    (tmp_path / "compose.yml").write_text("services: {}")  # so that `ps` imports yaml
    assert python(*MAIN, "ps", code=130, cwd=tmp_path).stderr == ""


@pytest.mark.parametrize(
    "words",
    [
        ["no-such-verb"],
        ["up", "--no-such-option"],
        ["up", "--nodes", "many"],
        ["kill"],
        ["ps", "--engine", "podman"],
        ["--engine", "podman", "ps"],
        ["ps", "-p", "Not A Project"],
        ["generate", "--nodes", "0"],
        ["chaos", "--dry-run", "--nodes", "0"],
        ["generate", "--writer", "all"],
        ["status"],
        ["status", "--timeout", "nan"],
        ["send", "--timeout", "-1", "x"],
        ["wait", "--timeout", "-1"],
        ["wait", "-f", "nothing.yml"],
        ["send", "--session", "no good", "x"],
    ],
)
def test_usage_errors_exit_with_2_and_a_reason(tmp_path, words):
    done = votesync(tmp_path, *words, code=2)
    assert done.stdout == ""
    assert len(done.stderr.strip()) > 20
    assert list(tmp_path.iterdir()) == []


def test_bench_names_an_invalid_option_and_suggests_up_without_nodes(tmp_path):
    assert "--in-flight" in votesync(tmp_path, "bench", "--in-flight", "0", code=2).stderr
    votesync(tmp_path, "generate")
    assert "votesync up" in votesync(tmp_path, "bench", code=1).stderr


def test_an_error_has_a_problem_and_a_solution(tmp_path):
    lines = votesync(tmp_path, "status", code=2).stderr.splitlines()
    assert len(lines) == 2
    assert lines[0].startswith("votesync: There is no ")
    assert "votesync up" in lines[1]


def test_verify_reads_standard_input_too(tmp_path):
    text = "Container 2 \nMensagem: client 2 time: 368186 - message: 3\n" + "#" * 56 + "\n"
    assert passes_without(HISTORIES, VOTES, JOURNALS) in python(*MAIN, "verify", "-", cwd=tmp_path, input=text).stdout
    votesync(tmp_path, "verify", "-", code=3)
    assert "which a pipe does not allow" in python(*MAIN, "verify", "-", "--self-test", code=2, cwd=tmp_path, input=text).stderr
    assert (
        "nowhere does not exist" in python(*MAIN, "verify", "-", "--votes", "nowhere", code=4, cwd=tmp_path, input=text).stderr
    )


def test_a_closed_pipe_is_not_an_error(tmp_path):
    source, sink = os.pipe()
    os.close(source)
    with open(sink, "wb") as closed:
        assert python(*MAIN, "--engine", "local", "up", "--dry-run", cwd=tmp_path, stdout=closed).stderr == ""


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a disk that is always full")
@pytest.mark.parametrize("words", [["--engine", "local", "up", "--dry-run"], ["up", "--help"]])
def test_a_full_disk_behind_stdout_is_reported_in_a_sentence(tmp_path, words):
    with open("/dev/full", "wb") as full:
        assert python(*MAIN, *words, code=4, cwd=tmp_path, stdout=full).stderr.count("\n") == 2


def test_an_internal_error_saves_its_traceback_to_a_file(tmp_path):
    program = (
        "import sys; sys.argv[1:] = ['ps']; import votesync_cli.commands.ps as m;"
        "m.list_services = lambda common: 1 / 0;"
        "from votesync_cli.commands.app import main; main()"
    )
    done = python("-c", program, code=4, cwd=tmp_path, env={"TMPDIR": str(tmp_path)})
    assert "ZeroDivisionError" in done.stderr
    (kept,) = tmp_path.glob("votesync-crash-*.txt")
    assert "Traceback" in kept.read_text()
    assert kept.name in done.stderr
