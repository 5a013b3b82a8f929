"""`votesync demo` and `make demo`, as a teacher and a new user run them, on the local engine."""

import os
import pty
import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.e2e.local.cluster import Cluster, processes_of
from tests.support.cli import ROOT, python
from tests.support.waiting import LIMIT, until
from votesync_cli.demo.process import RunningCommand
from votesync_cli.demo.scenarios import SCENARIOS

COMMAND = [sys.executable, "-m", "votesync_cli", "demo"]
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(ROOT)}


def demo(*words, code=0):
    """Run it to its end; what it says."""
    done = python(*COMMAND[1:], *words, code=code, timeout=300)
    assert "Traceback" not in done.stdout
    return done.stdout + done.stderr


def place_of(transcript):
    """The directory that a demo had for itself."""
    match = re.search(r"(demo-\w+): 5 nodes", transcript)
    assert match is not None, transcript
    return Path(tempfile.gettempdir()) / match[1]


@pytest.mark.parametrize(
    "name", [name if name == "retry" else pytest.param(name, marks=pytest.mark.long) for name in SCENARIOS]
)
def test_a_scenario_ends_with_the_proof_and_leaves_nothing(name):
    transcript = demo(name)
    assert re.search(r"PASS: [\d,]+ messages?; \d+ rules hold", transcript)
    assert "FAIL" not in transcript.replace("would be a FAIL", "")
    place = place_of(transcript)
    assert not place.exists()
    assert processes_of(place) == []


def test_commands_do_not_import_modules_of_the_directory(tmp_path):
    (tmp_path / "random.py").write_text("raise SystemExit('this is not the standard library')")
    command = RunningCommand("votesync generate --engine local", tmp_path).finish()
    assert command.exit_code == 0, command.output


def on_terminal(words):
    """Start it on a terminal of its own; its pid and our end of the terminal."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execve(sys.executable, [*COMMAND, *words], ENVIRONMENT | {"TERM": "xterm"})
    return pid, terminal


def read_until(terminal, text):
    """Read what stands on the terminal until it has this text."""
    seen = ""
    while text not in seen:
        seen += os.read(terminal, 4096).decode(errors="replace")
    return seen


def test_on_a_terminal_nothing_begins_before_enter_is_pressed():
    pid, terminal = on_terminal(["vote"])
    read_until(terminal, "--election-max 2500")
    os.write(terminal, b"\x03")
    assert "Creating" not in read_until(terminal, "The demo was ended")
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 130
    os.close(terminal)


def test_a_terminal_that_is_closed_takes_the_cluster_with_it():
    pid, terminal = on_terminal(["vote"])
    read_until(terminal, "--election-max 2500")
    os.write(terminal, b"\n")
    place = place_of(read_until(terminal, ": 5 nodes and 5 clients"))
    assert processes_of(place)
    os.close(terminal)
    os.waitpid(pid, 0)
    assert processes_of(place) == []
    assert not place.exists()


@pytest.mark.parametrize("moment", ["Creating cluster_sync_3", "Killed node"])
def test_ctrl_c_takes_the_cluster_with_it(tmp_path, moment):
    cluster = Cluster(tmp_path / "interrupted", 5)
    command = [*COMMAND, "dead-leader", "--directory", str(cluster.directory)]
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        while moment not in process.stdout.readline():
            assert process.poll() is None
        process.send_signal(signal.SIGINT)
        process.send_signal(signal.SIGINT)
        assert "Traceback" not in process.stdout.read()
        assert process.wait(LIMIT) == 130
    assert cluster.processes() == []


@pytest.mark.long
def test_a_step_that_fails_says_so_and_takes_the_cluster_with_it(tmp_path):
    cluster = Cluster(tmp_path / "broken", 5)
    with cluster.begin("demo", "vote", "--directory", ".") as process:
        until(lambda: b"Hello, class" in cluster.data(), "messages are written")
        with cluster.output.open("r+b") as file:
            file.write(b"somebody else was here")
        stderr = process.stderr.read()
        assert process.wait(LIMIT) == 1
    assert "The demo cannot continue: `votesync verify` ended with exit code 1." in stderr
    assert cluster.processes() == []


def test_the_demo_gets_the_base_image_from_the_env_file_where_it_is_started(tmp_path, engine):
    (tmp_path / ".env").write_text("VOTESYNC_BASE_IMAGE=localhost:1/none:1\n", "utf-8")
    environment = {name: value for name, value in ENVIRONMENT.items() if name != "VOTESYNC_BASE_IMAGE"}
    command = [*COMMAND, "vote", "--engine", engine.name, "--directory", f"vst{os.getpid()}-demo"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=LIMIT, check=False)
    assert "The image localhost:1/none:1 is not on this machine" in done.stdout


@pytest.mark.long
def test_make_demo_keeps_its_result_and_what_was_there(tmp_path):
    directory = tmp_path / "a demo"
    directory.mkdir()
    (directory / "letter.txt").write_text("keep me", "utf-8")
    for before in (False, True):
        transcript = demo("vote", "dead-leader", "--auto", "--engine", "local", "--directory", str(directory))
        assert ("Moved shared_data/output.txt to shared_data/output-" in transcript) is before
        assert re.search(r"(?s)of 5: majority.*Killed node.*leads term.*passes \d+ rules", transcript), (
            "vote, election, verdict"
        )
        lines = transcript[transcript.index("── vote") :].splitlines()
        fixed_lines = [line for line in lines if not re.match(r"── \d", line)]  # an election may take several attempts
        assert len(fixed_lines) <= 64, "about two screens"
        expectations = re.findall("Expect: .*", transcript)
        assert len(expectations) == len(set(expectations))
        assert "removed 10 services" in transcript
        assert f"The result is {directory}/shared_data/output.txt" in transcript
        assert Cluster(directory, 5).processes() == []
    outputs = list((directory / "shared_data").glob("output*.txt"))
    assert len(outputs) == 2
    assert all("message: Hello, class" in output.read_text("utf-8") for output in outputs)
    assert (directory / "letter.txt").read_text("utf-8") == "keep me"


@pytest.mark.long
def test_what_the_demo_says_to_try_next_works_as_it_is(tmp_path):
    """Pasted into a shell, in a directory with a space."""
    directory = tmp_path / "a demo"
    transcript = demo("retry", "--directory", str(directory))
    lines = [line for line in transcript[transcript.index("Try next:") :].splitlines() if line.startswith("  ")]
    script = "\n".join(line for line in lines if "votesync top" not in line)
    try:
        done = subprocess.run(
            ["bash", "-e"], input=script, env=ENVIRONMENT, capture_output=True, text=True, timeout=300, check=False
        )
    finally:
        Cluster(directory, 5).cli("down")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "nodes and 5 clients on the local engine" in done.stdout


@pytest.mark.long
def test_the_demo_leaves_nothing_running_when_its_reader_goes_away(tmp_path):
    cluster = Cluster(tmp_path / "cut", 5)
    command = [*COMMAND, "vote", "--directory", str(cluster.directory)]
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        while "$ votesync send" not in process.stdout.readline():
            pass
        process.stdout.close()
        assert "Traceback" not in process.stderr.read()
        assert process.wait(60) == 0
    assert cluster.processes() == []


def test_the_demo_leaves_a_cluster_alone_that_is_running_already(tmp_path):
    cluster = Cluster(tmp_path / "mine", 1)
    cluster.up("--messages", "0")
    cluster.cli("wait")
    before = cluster.processes()
    transcript = demo("vote", "--directory", str(cluster.directory), code=1)
    assert "Run `votesync down --engine local` first." in transcript
    assert f"To act on the demo's project, first run: cd {cluster.directory}" in transcript
    left = set(cluster.processes())
    assert left, "the node runs on"
    assert left <= set(before), "and nothing was started"
    cluster.cli("down")
