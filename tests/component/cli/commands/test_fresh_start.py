"""`up --fresh` beside nodes of the user's, and the commands that advise it."""

import json
import time
from dataclasses import replace

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import NODE, ROUNDS, open_nodes
from tests.support.verify_builders import file_of
from votesync_cli.advice import advise_fresh_start
from votesync_cli.cluster.project import journals, removal
from votesync_cli.progress import redirect_steps

COMPOSE = "services:\n" + NODE.format(0) + NODE.format(1) + "  client0: {image: a, x-votesync: {role: client}}\n"
ADVICE = "To test the current code, run `votesync up --fresh`."


@pytest.fixture
def lab(tmp_path, monkeypatch):
    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    (tmp_path / "shared_data").mkdir()
    engine = open_nodes(tmp_path, monkeypatch)
    engine.create(engine.project, engine.project.clients[0])
    engine.project.output.write_bytes(file_of(ROUNDS))
    engine.calls.clear()
    return engine


def test_a_dry_run_lists_what_would_be_removed_and_moved(lab, tmp_path):
    done = votesync(tmp_path, "up", "--fresh", "--dry-run", "--json")
    assert [json.loads(line)["kind"] for line in done.stdout.splitlines()] == ["remove"] * 3 + ["create"] * 3
    assert "Would move shared_data/output.txt to shared_data/output-" in done.stderr
    assert (lab.calls, lab.project.output.read_bytes()) == ([], file_of(ROUNDS))


def test_nothing_stops_if_the_file_cannot_be_moved(lab, monkeypatch):
    monkeypatch.setattr(removal, "can_move", lambda *_: False)
    assert "would refuse. Cannot move shared_data/output.txt" in lab.run("up", "--fresh", "--dry-run")
    assert "Cannot move shared_data/output.txt" in lab.run("up", "--fresh", code=4)
    assert lab.calls == []


def test_a_file_that_the_nodes_create_while_they_stop_is_moved_too(lab):
    lab.project.output.unlink()
    lab.stop = lambda *_: lab.project.output.write_bytes(b"late\n")
    assert "The run was recorded" in lab.run("up", "--fresh", "--no-wait")
    assert [path.read_bytes() for path in lab.project.shared_dir.glob("output-*")] == [b"late\n"]


def test_an_empty_file_stays_for_nodes_that_need_it(lab):
    lab.project.output.write_bytes(b"")
    assert "Not moved" not in lab.run("up", "--fresh", "--no-wait")
    assert list(lab.project.shared_dir.glob("output*")) == [lab.project.output]


def test_two_starts_within_a_second_keep_both_files(lab, monkeypatch):
    monkeypatch.setattr(journals, "timestamp", lambda seconds_later=0: f"20270101T{seconds_later:06}Z")
    for content in b"first", b"second":
        lab.project.output.write_bytes(content)
        lab.run("up", "--fresh", "--no-wait")
    assert [path.read_bytes() for path in sorted(lab.project.shared_dir.glob("output-*"))] == [b"first", b"second"]


@pytest.mark.parametrize(
    ("keys", "mount", "is_named"),
    [("", ".", False), ("build: src,", "./src", False), ("command: python /app/n.py,", "./src", False), ("", "./src", True)],
)
def test_a_mount_is_named_unless_it_is_known_to_be_source_code(lab, tmp_path, keys, mount, is_named):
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
    assert [names_roles(nodes) for nodes in ("ab", "ab", "ac")] == [True, False, True]
    assert "Taken as the nodes" in lab.run("up", "--fresh", "--no-wait"), "a pipe always has the note"


def test_only_the_first_start_has_the_menu(lab):
    lab.services.clear()
    assert "Next:" in lab.run("up", "--no-wait")
    assert "Next:" not in lab.run("up", "--fresh", "--no-wait")
    lab.run("down")
    assert "Next:" not in lab.run("up", "--no-wait")


@pytest.mark.parametrize(("target", "count"), [("all", 1), ("1", 0), ("clients", 0)])
def test_a_restart_of_all_nodes_advises_a_fresh_start(lab, target, count):
    assert lab.run("restart", target).count(ADVICE) == count


@pytest.mark.parametrize("command", ["wait", "tail --no-follow"])
@pytest.mark.parametrize(("age_of_nodes", "count"), [(10, 1), (30, 0)])
def test_clients_that_ended_before_the_nodes_started_are_no_test_of_them(lab, command, age_of_nodes, count):
    now = time.time()
    lab.services = {name: replace(each, started_at=now - age_of_nodes) for name, each in lab.services.items()}
    lab.services["client0"] = replace(lab.services["client0"], state="exited", exit_code=0, ended_at=now - 20)
    assert lab.run(*command.split()).count(ADVICE) == count


def test_below_the_project_the_advice_names_its_directory(lab, tmp_path, monkeypatch):
    monkeypatch.chdir(lab.project.shared_dir)
    assert advise_fresh_start(tmp_path).endswith(f"`votesync up --fresh` in {tmp_path}.")


@pytest.mark.parametrize(
    ("first", "second", "is_sorted"),
    [((1, 99), (0, 100), True), ((0, 100), (1, 99), False), ((1, 5), (0, 5), False), ((0, 5.7), (1, 5.2), True)],
)
def test_tail_marks_the_rounds_that_verify_calls_unsorted(lab, first, second, is_sorted):
    blocks = (f"Container {node} \nMensagem: client {node} time: {when} - message: 1\n" for node, when in (first, second))
    lab.project.output.write_text("".join(blocks) + "#" * 56 + "\n", "utf-8")
    lab.run("verify", code=0 if is_sorted else 1)
    for options in (), ("--plain",):
        assert ("not sorted" not in lab.run("tail", "--no-follow", "--event", "round", *options)) == is_sorted
