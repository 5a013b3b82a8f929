"""The command line on the real Python for Windows, which Wine runs on Linux, with a Docker Engine."""

import atexit
import json
import os
import re
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path

import pytest

from tests.e2e.docker.docker_cluster import wipe
from tests.support.rules import PASSES_ALL
from tests.windows.desktop import ENGINE, desktop

ROOT = Path(__file__).resolve().parents[2]
HOME = Path(os.environ.get("VOTESYNC_WINDOWS") or ROOT / ".windows")
TEXT = "café 😀"
SESSION: list[tuple[list[str], str]] = [
    (["up", "--nodes", "3", "--clients", "1", "--messages", "5", "--rate", "0", "--timeout", "200"], ""),
    (["wait"], ""),
    (["ps"], ""),
    (["status"], ""),
    (["send", TEXT], ""),
    (["send"], "from a pipe\n"),
    (["kill", "2"], ""),
    (["start", "2"], ""),
    (["fault", "delay", "0->1", "5ms"], ""),
    (["fault", "heal"], ""),
    (["tail", "--no-follow", "-n", "1"], ""),
    (["who"], ""),
    (["explain", "1"], ""),
    (["file", "--json"], ""),
    (["verify"], ""),
    (["report"], ""),
    (["up", "--dry-run"], ""),
    (["doctor"], ""),
    (["up", "--engine", "local"], ""),
    (["down"], ""),
    (["runs"], ""),
]
SHORT = [
    (["up", "--nodes", "1", "--clients", "1", "--messages", "5", "--timeout", "200"], ""),
    *(step for step in SESSION[1:] if step[0][0] in {"wait", "send", "tail", "file", "verify", "up", "down", "runs"}),
]


def require_windows():
    if not (HOME / "ready").exists() or shutil.which("wine") is None:
        pytest.skip(f"there is no Python for Windows in {HOME}: bash tests/windows/make.sh says what it needs")


@cache
def prepare_source():
    """Return the checkout. Until conda-forge has Python 3.15 for Windows, return a copy without the keyword `lazy`."""
    if not (HOME / "python" / "python314.dll").exists():
        return ROOT
    copy = Path(tempfile.mkdtemp(prefix="votesync-windows-"))
    atexit.register(shutil.rmtree, copy)
    for name in "node_runtime", "votesync", "votesync_cli", "templates", "tests/windows":
        shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("__pycache__"))
    for path in copy.rglob("*.py"):
        path.write_bytes(re.sub(rb"(?m)^lazy |^ +sys\.set_lazy_imports.*\n", b"", path.read_bytes()))
    return copy


def run_module(directory, *words, **variables):
    """Run a module of this checkout in the Python for Windows."""
    here = {"WINEPREFIX": str(HOME / "wine"), "WINEDEBUG": "-all", "PYTHONPATH": f"Z:{prepare_source()}".replace("/", "\\")}
    return subprocess.run(
        ["wine", str(HOME / "python" / "python.exe"), "-m", *words],
        cwd=directory,
        env=os.environ | here | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=600,
        check=False,
    )


def on_windows(session, base_image, directory, *, has_drives=True):
    """What each of these commands answers, all run in one process."""
    require_windows()
    if not Path(ENGINE).exists():
        pytest.skip(f"the Docker Engine is not at {ENGINE}")
    name = f"vst{os.getpid()}-windows"
    todo = directory / "todo.json"
    todo.write_text(json.dumps(session), encoding="utf-8")
    with desktop(has_drives=has_drives) as engine:
        project = {"DOCKER_HOST": engine, "COMPOSE_PROJECT_NAME": name, "VOTESYNC_BASE_IMAGE": base_image}
        try:
            done = run_module(directory, "tests.windows.session", "todo.json", **project)
        finally:
            wipe(name)
    answers = [json.loads(line) for line in done.stdout.splitlines() if line.startswith(b"{")]
    assert len(answers) == len(session), (done.stdout[-2000:], done.stderr[-2000:])
    return answers


@pytest.fixture(
    scope="module", params=[pytest.param(SHORT, id="short"), pytest.param(SESSION, id="all", marks=pytest.mark.long)]
)
def answers(request, base_image, tmp_path_factory):
    """The answers of a session, by their first two words."""
    directory = tmp_path_factory.mktemp("windows")
    answers = on_windows(request.param, base_image, directory)
    return {" ".join(answer["words"][:2]): answer for answer in reversed(answers)} | {"directory": {"path": directory}}


def test_every_command_works_except_for_the_local_engine(answers):
    refused = [["up", "--engine", "local"]]
    if re.findall(r"(?m)^(\w+) +MISSING +3\.14\.", answers.get("doctor", {}).get("out", "")) == ["python"]:
        refused.append(["doctor"])  # rightly, as long as make.sh gets no newer Python for Windows
        assert answers["doctor"]["out"].count("MISSING") == 1
    failed = [answer for answer in answers.values() if answer.get("code") and answer["words"] not in refused]
    assert not failed, failed
    assert "The local engine needs Linux, macOS or WSL." in answers["up --engine"]["err"]
    assert PASSES_ALL in answers["verify"]["out"]


def test_texts_and_files_are_those_of_any_other_system(answers):
    texts = [json.loads(line)["text"] for line in answers["file --json"]["out"].splitlines()]
    assert any(text.endswith(f"message: {TEXT}") for text in texts), texts
    assert any(text.endswith("message: from a pipe") for text in texts), texts
    directory = answers["directory"]["path"]
    assert b"\r" not in (directory / "compose.yml").read_bytes()
    assert re.search(r"[13] +docker +kept", answers["runs"]["out"]), answers["runs"]
    assert not (directory / "shared_data" / "output.txt").read_bytes().count(b"\r")


def test_a_command_behind_a_named_pipe_answers_or_times_out(tmp_path):
    require_windows()
    done = run_module(tmp_path, "tests.windows.named_pipe")
    assert done.stdout.decode().splitlines() == ["3 HELLO warning", *["TimedOut"] * 3], done.stderr[-2000:]
    assert done.returncode == 0


@pytest.mark.long
def test_an_engine_without_drive_letters_gets_converted_paths(base_image, tmp_path, monkeypatch):
    (refused,) = on_windows(SHORT[:1], base_image, tmp_path, has_drives=False)
    assert refused["code"] == 4
    assert "COMPOSE_CONVERT_WINDOWS_PATHS=1" in refused["err"]
    monkeypatch.setenv("COMPOSE_CONVERT_WINDOWS_PATHS", "1")
    session = [*SHORT[:2], (["verify"], ""), (["down"], "")]
    answers = on_windows(session, base_image, tmp_path, has_drives=False)
    assert [answer["code"] for answer in answers] == [0, 0, 0, 0], answers


@pytest.mark.long
@pytest.mark.parametrize(
    ("command", "result"),
    [
        ("demo vote", PASSES_ALL),
        ("grade --scenario dead-node --seed 1", "A minority of the nodes may fail kept in 1 scenario"),
        (r"compare .\central_lock.py --nodes 3 --messages 5 --scenario one-client", "survives survives"),
    ],
)
def test_demo_grade_and_compare_run_in_containers(command, result, base_image, tmp_path):
    shutil.copy(ROOT / "examples" / "nodes" / "central_lock.py", tmp_path)
    (answer,) = on_windows([(command.split(), "")], base_image, tmp_path)
    assert answer["code"] == 0, answer["out"] + answer["err"]
    assert result in " ".join(answer["out"].split()), answer["out"] + answer["err"]
