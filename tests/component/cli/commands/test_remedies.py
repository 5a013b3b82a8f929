"""What a user is told after Ctrl-C, after `down`, and on a machine that lacks an image."""

import json
import threading

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import COMPOSE, ROUNDS, start_project
from tests.support.waiting import LIMIT
from votesync_cli.cluster.engines import selection
from votesync_cli.commands import wait
from votesync_cli.operations import interruption


@pytest.fixture
def lab(tmp_path, monkeypatch):
    return start_project(tmp_path, monkeypatch, COMPOSE)


def interrupt_wait(lab, monkeypatch, answer_seconds, observe):
    def press_ctrl_c(*_):
        lab.observe = observe
        raise KeyboardInterrupt

    selection.record_engine(lab.project, "local")
    monkeypatch.setattr(wait, "await_clients", press_ctrl_c)
    monkeypatch.setattr(interruption, "_ANSWER_SECONDS", answer_seconds)
    return lab.run("wait", "--idle", "1", code=130)


def test_an_interrupted_command_counts_what_still_runs(lab, monkeypatch):
    lab.end(0, 137)
    assert interrupt_wait(lab, monkeypatch, LIMIT, lab.observe) == "Interrupted. Still running until `votesync down`: 1 node."


def test_ctrl_c_ends_a_command_although_the_engine_hangs(lab, monkeypatch):
    has_ended = threading.Event()
    said = interrupt_wait(lab, monkeypatch, 0, lambda _: has_ended.wait() and [])
    has_ended.set()
    assert said == "Interrupted. To see what is still running, run `votesync ps`."


@pytest.mark.parametrize("command", ["start", "restart", "kill"])
def test_a_removed_cluster_gets_one_error(lab, command):
    lab.services.clear()
    problem = f"Project {lab.project.name} has no services to {command}."
    assert lab.run(command, "all", code=1) == f"votesync: {problem} Start the cluster with `votesync up`."


@pytest.mark.parametrize(
    ("compose", "missing"),
    [
        pytest.param("", ["base"], id="no project"),
        pytest.param(COMPOSE, ["a"], id="an image that is only run"),
        pytest.param(COMPOSE.replace("image: a", "image: present"), [], id="nothing is missing"),
        pytest.param(COMPOSE.replace("image: a", "build: ."), ["golang"], id="a Dockerfile with stages"),
    ],
)
def test_doctor_names_the_images_that_would_have_to_be_pulled(lab, tmp_path_factory, monkeypatch, compose, missing):
    directory = tmp_path_factory.mktemp("project")
    if compose:
        (directory / "compose.yml").write_text(compose)
    (directory / "Dockerfile").write_text("FROM golang AS tools\nFROM tools\nFROM present\n")
    lab.has_image = lambda name: name == "present"
    monkeypatch.setattr(selection, "connect_engine", lambda _: lab)
    monkeypatch.setattr(selection, "connect_docker", lambda: lab)
    rows = map(json.loads, votesync(directory, "doctor", "--json", VOTESYNC_BASE_IMAGE="base").stdout.splitlines())
    assert [row["found"].split()[0] for row in rows if row["name"] == "image"] == missing


def test_a_note_calls_a_killed_node_by_one_name(lab):
    lab.write(ROUNDS)
    lab.end(1, 137)
    assert "Node 1 was killed, judging by exit code 137." in lab.run("verify", code=3)
