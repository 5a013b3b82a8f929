"""The recorded answers of docker compose are what the real one says, and it reads generated files as votesync does."""

import json
import subprocess

import pytest

from tests.compose.cases import CASES
from tests.compose.real import ANSWERS, ask_compose, require_compose
from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.declared_file import read_declared_file
from votesync_cli.cluster.project.file_advice import advise_on_declaring
from votesync_cli.cluster.project.spec import ClusterSpec


@pytest.fixture(scope="module")
def compose():
    return require_compose()


@pytest.mark.parametrize("name", CASES)
def test_the_recorded_answer_is_that_of_the_real_compose(compose, tmp_path, name):
    recorded = json.loads(ANSWERS.read_text("utf-8"))[name]
    assert ask_compose(compose, CASES[name], tmp_path) == recorded, "to record them again: python -m tests.compose.real"


@pytest.mark.parametrize(
    "settings", [{}, {"listen": "0.0.0.0", "copies": True}, {"publish": 7000}, {"node": "python my.py '😀 $x é'"}], ids=str
)
def test_a_generated_file_means_the_same_after_compose_has_rewritten_it(compose, tmp_path, settings):
    (tmp_path / "compose.yml").write_text(render(ClusterSpec(cluster="demo", nodes=3, **settings)), "utf-8")
    done = subprocess.run([*compose, "-p", "demo", "config"], cwd=tmp_path, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b"")
    (tmp_path / "all.yml").write_bytes(done.stdout)
    generated = load(find_sources(tmp_path / "compose.yml", {}), "demo")
    rewritten = load(find_sources(tmp_path / "all.yml", {}), "demo")
    assert rewritten.services == generated.services
    assert rewritten.notes == ()


@pytest.mark.parametrize("name", ["d/saída.txt", "ana's.txt", "a #b", '"a"', "$HOME ${A}$$", "a\\'\\", "a\\n\\$b", "a\n\tb "])
def test_compose_and_votesync_read_the_printed_line_for_the_env_file_as_the_files_name(compose, tmp_path, name):
    _, line = advise_on_declaring([tmp_path / name], tmp_path).splitlines()
    (tmp_path / ".env").write_text(f"{line}\n", "utf-8")
    (tmp_path / "compose.yml").write_text("services: {a: {image: x, environment: [VOTESYNC_OUTPUT]}}\n", "utf-8")
    done = subprocess.run([*compose, "-p", "demo", "config", "--format", "json"], cwd=tmp_path, capture_output=True, check=True)
    assert json.loads(done.stdout.replace(b"$$", b"$"))["services"]["a"]["environment"] == {"VOTESYNC_OUTPUT": name}
    assert read_declared_file(find_sources(tmp_path / "compose.yml", {})) == tmp_path / name
