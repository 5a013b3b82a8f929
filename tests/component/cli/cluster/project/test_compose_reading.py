"""Compose reads the hand-written files that votesync can read only in part, and is asked about no others."""

import json
import shlex

import pytest

from node_runtime.platform import IS_POSIX
from tests.compose.real import require_compose
from tests.support.cli import votesync
from votesync_cli.cluster.engines.docker.compose_tool import ComposeTool
from votesync_cli.cluster.project.compose.missing_nodes import NoNodeService
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.loading import load_project

pytestmark = pytest.mark.skipif(not IS_POSIX, reason="a shell script stands for the docker command")

BASE = {"image": "node", "volumes": ["./shared_data:/shared"]}
PEERS = "0=a:6000,1=b:6000"
VARIABLES = {name: {"environment": {"ID": str(node), "PEERS": PEERS}} for node, name in enumerate("ab")}
WHOLE = {name: {**BASE, **keys} for name, keys in VARIABLES.items()}
EXTENDING = {name: {"extends": {"file": "other.yml", "service": "base"}, **keys} for name, keys in VARIABLES.items()}


@pytest.fixture
def calls(tmp_path, monkeypatch):
    """Put the real Compose first on the PATH, and return the file that exists once it was called."""
    script = tmp_path / "bin" / "docker"
    script.parent.mkdir()
    script.write_text(
        f'#!/bin/sh\n: >"$0.called"; shift; PATH=${{PATH#*:}}; exec {shlex.join(require_compose())} "$@"\n', "utf-8"
    )
    script.chmod(0o755)
    monkeypatch.setenv("PATH", str(script.parent), prepend=":")
    return script.with_suffix(".called")


def write_files(directory, main, other):
    (directory / "compose.yml").write_text(json.dumps(main), "utf-8")
    (directory / "other.yml").write_text(json.dumps({"services": other}), "utf-8")
    return find_sources(directory / "compose.yml", {})


@pytest.mark.parametrize(
    ("main", "other", "is_asked"),
    [
        ({"services": WHOLE}, {}, False),
        ({"services": EXTENDING}, {"base": BASE}, True),
        ({"include": ["other.yml"]}, WHOLE, True),
        (
            {"services": {"a": WHOLE["a"], "b": {"extends": "a", "environment": {"ID": "1"}}, "tool": {"extends": "a"}}},
            {},
            True,
        ),
    ],
    ids=["one file", "extends", "include", "a node and a tool extend a node"],
)
def test_the_nodes_are_the_same_however_the_files_are_split(tmp_path, calls, main, other, is_asked):
    project = load_project(write_files(tmp_path, main, other), "lab")
    nodes = [(node.name, node.image, node.shared_dir) for node in project.nodes]
    assert nodes == [(name, "node", tmp_path / "shared_data") for name in "ab"]
    assert calls.exists() is is_asked
    assert (project.start_obstacle is not None and project.start_obstacle.is_left_to_compose) is is_asked


def test_a_client_inherits_its_role_and_a_tool_that_extends_a_node_stays_outside(tmp_path, calls):
    client = {"image": "client", "x-votesync": {"role": "client"}}
    services = {**WHOLE, "c0": client, "c1": {"extends": "c0"}, "shell": {"extends": "a"}, "c2": {**client, "profiles": ["x"]}}
    project = load_project(write_files(tmp_path, {"services": services}, {}), "lab")
    assert [service.name for service in project.services] == ["a", "b", "c0", "c1"]
    assert (project.other_services, project.inactive_services, project.start_obstacle) == (("shell",), ("c2",), None)
    calls.unlink()
    compose = ComposeTool(["docker", "compose"], project, None)
    assert (compose.refusal, compose.services["c1"]["image"]) == (None, "client")
    assert not calls.exists(), "Compose was asked twice"


def test_nodes_without_peers_may_inherit_their_mount_and_keep_their_positions(tmp_path, calls):
    extending = {"extends": {"file": "other.yml", "service": "base"}}
    project = load_project(write_files(tmp_path, {"services": {"z": extending, "a": extending}}, {"base": BASE}), "lab")
    assert [(node.name, node.id) for node in project.nodes] == [("z", 0), ("a", 1)]


def refuse_inherited_mounts(directory):
    extending = {"extends": {"file": "other.yml", "service": "base"}}
    base = {"image": "node", "volumes": ["./data:/data"]}
    sources = write_files(directory, {"services": {"a": extending, "b": extending}}, {"base": base})
    with pytest.raises(NoNodeService) as refusal:
        load_project(sources, "lab")
    return refusal.value.hint


def test_a_refusal_names_the_mounts_that_services_inherit(tmp_path, calls):
    hint = refuse_inherited_mounts(tmp_path)
    assert "  a, b: ./data\n" in hint
    assert "VOTESYNC_OUTPUT=data/" in hint
    assert "volumes:" not in hint, "the user is not told to add a mount"


def test_without_compose_a_refusal_says_that_the_inherited_mounts_were_not_read(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "  a, b: the mounts of `extends`, which votesync can read only with" in refuse_inherited_mounts(tmp_path)


def test_a_warning_about_what_compose_has_read_names_a_line_of_the_users_file(tmp_path, calls):
    sources = write_files(tmp_path, {"services": EXTENDING}, {"base": {"image": "node"}})
    assert load_project(sources, "lab").warnings[0].startswith("compose.yml:1: a: no directory")


def test_up_gives_the_reason_of_compose_for_a_file_that_both_refuse(tmp_path, calls):
    write_files(tmp_path, {"services": {"a": {"image": "node", "enviroment": VARIABLES["a"]["environment"]}}}, {})
    assert "enviroment" in votesync(tmp_path, "up", code=2).stderr
    write_files(tmp_path, {"services": {"a": WHOLE["a"], "b": WHOLE["a"]}}, {})
    assert "ID 0 is already used by a" in votesync(tmp_path, "up", code=2).stderr


def test_only_the_last_file_option_counts_and_a_note_names_the_variable_that_merges(tmp_path):
    write_files(tmp_path, {"services": {"web": BASE}}, WHOLE)
    for words in ("-f compose.yml -f other.yml ps", "-f compose.yml ps -f other.yml"):
        printed = votesync(tmp_path, *words.split(), "--engine", "local").stderr
        assert "votesync ignores compose.yml. To merge the files, set COMPOSE_FILE=compose.yml:other.yml instead." in printed
        assert "ID and PEERS" not in printed
    assert "COMPOSE_FILE" not in votesync(tmp_path, "-f", "other.yml", "ps", "-f", "other.yml", "--engine", "local").stderr


def test_without_compose_verify_checks_the_usual_file_and_says_what_it_does_not_know(tmp_path):
    write_files(tmp_path, {"services": EXTENDING}, {"base": BASE})
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data/output.txt").write_text(
        f"Container 1 \nMensagem: client 1 time: 1 - message: 1\n{'#' * 56}\n", "utf-8"
    )
    printed = " ".join(votesync(tmp_path, "verify", "--engine", "local", PATH=str(tmp_path)).stdout.split())
    assert "PASS: 1 message;" in printed
    assert "only Compose can read all of compose.yml" in printed
