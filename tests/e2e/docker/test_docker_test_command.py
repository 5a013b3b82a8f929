"""`votesync test` gives a solution its result, and leaves the user's project and the engine as they were."""

import json
import os
import signal
import subprocess
import sys

import pytest

from tests.compose.real import require_compose
from tests.e2e.docker.docker_cluster import docker
from tests.support.cli import votesync
from tests.support.files import give_to
from tests.support.waiting import until

# Two nodes pass a token, and stay up. Each turn appends two lines.
NODE = """
import socket, sys, time
me, other = sys.argv[1:]
server = socket.create_server(("", 5000))
def pass_token():
    while True:
        try:
            return socket.create_connection((other, 5000)).close()
        except OSError:
            time.sleep(0.1)
if me == "a":
    pass_token()
for turn in range(4):
    waiting_for_the_token = server.accept()
    with open("/data/log.txt", "a") as file:
        file.write(f"{me} begins {turn}\\n{me} ends {turn}\\n")
    pass_token()
time.sleep(999)
"""
COMPOSE = """
services:
  a: {{image: "{image}", command: python3 /node.py a b, volumes: ["./data:/data", "./node.py:/node.py:ro"]}}
  b: {{image: "{image}", command: python3 /node.py b a, volumes: ["./data:/data", "./node.py:/node.py:ro"]}}
"""
LAST_STEP = "    pass_token()\ntime"


@pytest.fixture
def project(tmp_path, base_image, current_compose):
    directory = tmp_path / f"vst{os.getpid()}-solution"
    (directory / "data").mkdir(parents=True)
    files = {"compose.yml": COMPOSE.format(image=base_image), "node.py": NODE, ".env": "VOTESYNC_OUTPUT=data/log.txt\n"}
    for name, text in (files | {"data/log.txt": "a header\n"}).items():
        (directory / name).write_text(text, "utf-8")
    yield directory
    assert (directory / "data/log.txt").read_text("utf-8") == "a header\n"
    assert {path.name for path in directory.iterdir()} <= {*files, "data", ".votesync"}
    assert not list(directory.glob(".votesync/*-test-*/"))
    assert directory.name not in docker("ps", "--all") + docker("network", "ls") + docker("volume", "ls")


def edit(file, old, new):
    text = file.read_text("utf-8")
    assert old in text
    file.write_text(text.replace(old, new), "utf-8")


def test_a_correct_project_passes_in_a_few_lines(project):
    lines = votesync(project, "test", "--messages", "16", "--for", "8s").stdout.splitlines()
    assert [line[:14].strip() for line in lines[:4]] == ["✓ build", "✓ calm run", "✓ slow run 1", "✓ slow run 2"]
    assert lines[-2].startswith("PASS: 16 new lines, ")
    assert len(lines) <= 12


def test_a_token_that_leaves_before_the_write_fails_and_the_other_commands_show_that_run(project):
    edit(project / "node.py", "accept()\n", "accept()\n    pass_token()\n    time.sleep(0.3 * (me == 'a'))\n")
    edit(project / "node.py", LAST_STEP, "    time.sleep(0.6)\ntime")
    *_, run, result = map(json.loads, votesync(project, "test", "--messages", "16", "--json", code=1).stdout.splitlines())
    assert (run["result"], result["reason"]) == ("FAIL", "two-writers")
    assert result["next_step"].endswith(f"votesync test --messages 16 --seed {run['seed']}")
    reported = " ".join(votesync(project, "report").stdout.split())
    assert "came to write too" in reported
    assert reported.endswith(f"votesync test --messages 16 --seed {run['seed']}")
    assert "of the last `votesync test`" in votesync(project, "tail", "--no-follow", code=None).stderr


def test_a_file_past_a_limit_is_refused_without_asking_compose(project):
    edit(project / "compose.yml", "services:", f'x-deep: "{"${A:-" * 60}{"}" * 60}"\nunknown_to_compose: 1\nservices:')
    assert "nested more than 50 levels" in votesync(project, "up", "--dry-run", code=2).stderr


def test_a_hang_shows_the_line_at_which_the_nodes_wait(project):
    edit(project / "node.py", LAST_STEP, "    turn == 1 or pass_token()\ntime")
    said = votesync(project, "test", "--messages", "16", code=1).stdout
    assert "a, b wait at line 14 of /node.py:\n  14 | waiting_for_the_token = server.accept()\n" in said
    assert "\nFAIL: the run hangs: the nodes wrote 6 new lines, and 16 were expected." in said
    (stored,) = (project / ".votesync/runs").glob("2*/verdict.json")
    before = stored.read_bytes()
    assert "waiting_for_the_token = server.accept()" in votesync(project, "report").stdout
    assert stored.read_bytes() == before


@pytest.mark.long  # the file has to rest for 15 seconds
@pytest.mark.parametrize("options", [(), ("--messages", "8")])
def test_the_next_step_has_the_number_that_was_seen(project, options):
    said = votesync(project, "test", *options, code=3).stdout
    assert said.endswith("  votesync test --messages 16\n")
    assert "slow run" not in said
    assert "in 8 turns" in said


def test_a_crash_at_the_start_fails_with_its_traceback(project):
    edit(project / "node.py", "me, other =", "typo; me, other =")
    said = votesync(project, "test", code=1, quotes_errors=True).stdout
    assert "NameError: name 'typo'" in said
    reason = said.partition("\nFAIL: ")[2].splitlines()[0]  # the crash is seen during the start, or just after it
    assert "NameError: name 'typo'" in votesync(project, "report", "--html", "../report.html").stdout
    votesync(project, "timeline", "--html", "../timeline.html")
    for name in "report.html", "timeline.html":
        assert reason in (project.parent / name).read_text("utf-8")


@pytest.mark.parametrize("mount", ["../outside:/data", "../outside:/more:ro", "{parent}:/more"])
def test_a_mount_that_the_copy_lacks_is_refused(project, mount):
    (project.parent / "outside").mkdir()
    edit(
        project / "compose.yml", 'node.py:ro"]', f'node.py:ro", "{mount.format(parent=project.parent).replace("/data", "/x")}"]'
    )
    assert "which a copy of the project does not contain" in " ".join(votesync(project, "test", code=2).stderr.split())


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_nothing_is_left_after_ctrl_c_or_after_the_test_that_follows_a_kill(project, number):
    with subprocess.Popen([sys.executable, "-m", "votesync_cli", "test"], cwd=project) as process:
        until(lambda: any(len(path.read_bytes()) > 20 for path in project.glob(".votesync/*/data/log.txt")), "the first write")
        process.send_signal(number)
    if number == signal.SIGKILL:
        edit(project / "node.py", "me, other =", "typo; me, other =")
        votesync(project, "test", code=1, quotes_errors=True)
    else:
        assert process.returncode in (130, -signal.SIGINT)


def test_a_name_that_the_users_own_container_has_is_refused_with_down(project):
    edit(project / "compose.yml", "a: {", f"a: {{container_name: {project.name}-a, ")
    subprocess.run([*require_compose(), "create"], cwd=project, check=True, capture_output=True)
    try:
        assert "that the copy needs, run `votesync down`" in " ".join(votesync(project, "test", code=4).stderr.split())
    finally:
        subprocess.run([*require_compose(), "down"], cwd=project, check=True, capture_output=True)


def test_the_copy_keeps_the_owner_of_the_files(project):
    owner = give_to(project, 1501)
    edit(project / "node.py", "me, other =", 'exit(f\'owner {__import__("os").stat("/data/log.txt").st_uid}\'); me, other =')
    assert f"owner {owner}" in votesync(project, "test", code=1).stdout
