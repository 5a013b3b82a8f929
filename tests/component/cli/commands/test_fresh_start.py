"""`up --fresh` beside nodes of the user's, and the commands that advise it."""

import json
import time
from dataclasses import replace

import pytest

from tests.support.cli import votesync
from tests.support.memory_engine import MemoryContainers, MemorySwarm
from tests.support.other_disk import mount_again
from tests.support.printing_nodes import NODE, ROUNDS, start_project
from tests.support.verify_builders import file_of
from votesync_cli.output.advice import advise_fresh_start
from votesync_cli.output.progress import redirect_steps

COMPOSE = "services:\n" + NODE.format(0) + NODE.format(1) + "  client0: {image: a, x-votesync: {role: client}}\n"
ADVICE = "To test the current code, run `votesync up --fresh`."


@pytest.fixture
def lab(tmp_path, monkeypatch):
    engine = start_project(tmp_path, monkeypatch, COMPOSE)
    engine.project.output.write_bytes(file_of(ROUNDS))
    return engine


def test_a_dry_run_lists_what_would_be_removed_and_moved(lab, tmp_path):
    done = votesync(tmp_path, "up", "--fresh", "--dry-run", "--json")
    assert [json.loads(line)["kind"] for line in done.stdout.splitlines()] == ["remove"] * 3 + ["create"] * 3
    assert "Would move shared_data/output.txt to shared_data/output-" in done.stderr
    assert lab.calls == []
    assert lab.project.output.read_bytes() == file_of(ROUNDS)


def test_nothing_stops_if_the_file_cannot_be_moved(lab):
    with mount_again(lab.project.shared_dir, "ro"):
        assert "would refuse. Cannot move shared_data/output.txt" in lab.run("up", "--fresh", "--dry-run")
        assert "Cannot move shared_data/output.txt" in lab.run("up", "--fresh", code=4)
    assert lab.calls == []


@pytest.mark.parametrize(
    ("keys", "call"),
    [
        pytest.param("", "kill client0", id="the service has no settings for its stop"),
        pytest.param("stop_grace_period: 10s,", "stop client0", id="a grace period as long as the default"),
        pytest.param("pre_stop: [{command: sync}],", "stop client0", id="a hook that runs before the stop"),
    ],
)
def test_a_program_that_ignores_sigterm_is_killed_unless_the_compose_file_gives_it_time(lab, keys, call):
    """Waiting for such a program only delays the start, unless the user has asked for the time or for a hook."""
    lab.project.file.write_text(COMPOSE.replace("x-votesync", f"{keys} x-votesync"), "utf-8")
    lab.containers = MemoryContainers(lab, ignoring_sigterm={"client0"})
    lab.run("up", "--fresh", "--no-wait")
    assert lab.calls[0] == call


def test_a_file_that_the_nodes_create_while_they_stop_is_moved_too(lab):
    lab.project.output.unlink()
    lab.stop = lambda *_: lab.project.output.write_bytes(b"late\n")
    assert "The run was recorded" in lab.run("up", "--fresh", "--no-wait")
    assert [path.read_bytes() for path in lab.project.shared_dir.glob("output-*")] == [b"late\n"]


def test_an_empty_file_stays_for_nodes_that_need_it(lab):
    lab.project.output.write_bytes(b"")
    assert "Not moved" not in lab.run("up", "--fresh", "--no-wait")
    assert list(lab.project.shared_dir.glob("output*")) == [lab.project.output]


@pytest.mark.parametrize(
    ("keys", "mount", "is_named"),
    [
        pytest.param("", ".", False, id="the whole project is mounted"),
        pytest.param("build: src,", "./src", False, id="the context of the build is mounted"),
        pytest.param("command: python /app/n.py,", "./src", False, id="the mount has the script of the command"),
        pytest.param("", "./src", True, id="nothing says what the mount holds"),
    ],
)
def test_a_mount_is_named_unless_it_is_known_to_be_source_code(lab, tmp_path, keys, mount, is_named):
    """The nodes may find old state in a mount that a fresh start does not move, so the user is told of it."""
    (tmp_path / "src").mkdir()
    (tmp_path / "src/Dockerfile").write_text("FROM a\n", "utf-8")
    (tmp_path / "compose.yml").write_text(COMPOSE.replace("volumes: [", f"{keys} volumes: ['{mount}:/app', "), "utf-8")
    said = lab.run("up", "--fresh", "--no-wait")
    assert ("Not moved" in said) == is_named
    assert "remove that" not in said


def test_a_terminal_names_assumed_roles_again_only_if_they_have_changed(lab, tmp_path):
    def names_roles(nodes):
        services = {name: {"image": "a", "volumes": ["./shared_data:/data"]} for name in nodes}
        services["client"] = {"image": "b", "x-votesync": {"role": "client"}}
        (tmp_path / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
        with redirect_steps(lambda _: None):
            return "Taken as the nodes" in lab.run("up", "--fresh", "--no-wait")

    lab.services.clear()
    assert names_roles(["a", "b"]), "the first start"
    assert not names_roles(["a", "b"]), "the same nodes again"
    assert names_roles(["a", "c"]), "a node was renamed"
    assert "Taken as the nodes" in lab.run("up", "--fresh", "--no-wait"), "a pipe always has the note"


def test_the_menu_does_not_offer_to_explain_the_votes_of_nodes_that_log_none(lab):
    lab.services.clear()
    assert "explain" not in lab.run("up", "--no-wait")


def test_only_the_first_start_has_the_menu(lab):
    lab.services.clear()
    assert "Next:" in lab.run("up", "--no-wait")
    assert "Next:" not in lab.run("up", "--fresh", "--no-wait")
    lab.run("down")
    assert "Next:" not in lab.run("up", "--no-wait")


@pytest.mark.parametrize(
    ("target", "count"),
    [
        pytest.param("all", 1, id="all nodes restart"),
        pytest.param("1", 0, id="one node restarts"),
        pytest.param("clients", 0, id="the clients restart"),
    ],
)
def test_only_a_restart_of_all_nodes_advises_a_fresh_start(lab, target, count):
    """A restart of all nodes may follow an edit, and the file then mixes the lines of two versions of the code."""
    assert lab.run("restart", target).count(ADVICE) == count


@pytest.mark.parametrize("command", ["wait", "tail --no-follow"])
@pytest.mark.parametrize(
    ("age_of_nodes", "count"),
    [
        pytest.param(10, 1, id="the nodes were restarted after the client had ended"),
        pytest.param(30, 0, id="the client ended while these nodes ran"),
    ],
)
def test_a_fresh_start_is_advised_if_the_clients_ended_before_the_nodes_started(lab, command, age_of_nodes, count):
    """Such nodes have got no message, so the file says nothing about their code."""
    now = time.time()
    lab.services = {name: replace(each, started_at=now - age_of_nodes) for name, each in lab.services.items()}
    lab.services["client0"] = replace(lab.services["client0"], state="exited", exit_code=0, ended_at=now - 20)
    assert lab.run(*command.split()).count(ADVICE) == count


def test_below_the_project_the_advice_names_its_directory(lab, tmp_path, monkeypatch):
    monkeypatch.chdir(lab.project.shared_dir)
    assert advise_fresh_start(tmp_path).endswith(f"`votesync up --fresh` in {tmp_path}.")


def write_round(lab, *blocks):
    """Write a file of one round. Each block is a node and a timestamp."""
    lines = (f"Container {node} \nMensagem: client {node} time: {when} - message: 1\n" for node, when in blocks)
    lab.project.output.write_text("".join(lines) + "#" * 56 + "\n", "utf-8")


@pytest.mark.parametrize(
    ("first", "second", "verify_code", "marks"),
    [
        pytest.param((1, 99), (0, 100), 0, 0, id="timestamps rise as numbers"),
        pytest.param((0, 100), (1, 99), 1, 1, id="timestamps were sorted as text"),
        pytest.param((1, 5), (0, 5), 0, 0, id="the higher node has won a tie"),
        pytest.param((0, 5.7), (1, 5.2), 1, 1, id="the nodes ignore decimals and the lower node wins the tie"),
    ],
)
def test_tail_marks_the_rounds_that_verify_calls_unsorted(lab, first, second, verify_code, marks):
    write_round(lab, first, second)
    lab.run("verify", "--messages", "2", code=verify_code)
    assert lab.run("tail", "--no-follow", "--event", "round").count("not sorted") == marks
    assert lab.run("tail", "--no-follow", "--event", "round", "--plain").count("not sorted") == marks


def test_down_takes_the_engine_s_records_over_before_it_stops_anything(lab):
    lab.hosts = MemorySwarm()
    lab.hosts.restore_records = lambda _, takes_over=False: lab.calls.append(f"restore the records, {takes_over=}")
    lab.run("down")
    assert lab.calls[:2] == ["restore the records, takes_over=True", "stop client0"]


def test_down_holds_the_project_s_lock_while_it_stops_a_service(lab):
    lab.project.state_dir.mkdir(exist_ok=True)
    lock = lab.project.paths.locate_lock(lab.project.name)
    lab.stop = lambda _project, name, _timeout: lab.calls.append(f"stop {name}, locked={lock.exists()}")
    lab.run("down")
    assert lab.calls[0] == "stop client0, locked=True"
