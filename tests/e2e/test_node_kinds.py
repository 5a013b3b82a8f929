"""The same tour with every kind of node. Each command gives a true answer, or says that these nodes do not tell it.

Two laws hold for all that the commands print to a user's nodes. No message speaks of a leader, a majority, journals or
`recover`, which these nodes do not have. And every suggested command keeps the user's node.
"""

import json
import os
import re
import shlex
import shutil
import subprocess

import pytest

from tests.e2e.docker.docker_cluster import Cluster, containers, docker, find_installed_compose, list_tags, remove_tags, wipe
from tests.support.cli import ROOT, votesync
from tests.support.waiting import LIMIT, until

PROGRAM = ROOT / "examples" / "nodes" / "ricart_agrawala.py"
SIZE = ("--nodes", "3", "--clients", "1", "--messages", "2")
DOCKER_KINDS = ("--node-image", "written by hand")
RAFT_WORDS = re.compile(r"leader|majority|journal|recover\b", re.IGNORECASE)
# A verdict lists each rule by its name, also those that cannot be checked.
RULE_NAME = re.compile(r"^majority  |majority(?=, agreement)", re.MULTILINE)
SUGGESTION = re.compile(r"`votesync ((?:up|generate)\b[^`]*)`|(?:^ +|: )votesync ((?:up|generate)\b.*?)(?:  |$)", re.MULTILINE)

# The interpreter has another name, so that the image has no Python as far as votesync can tell.
# The label gives each test an image of its own, which the end of another test cannot remove.
DOCKERFILE = """\
FROM {base}
RUN cd "$(dirname "$(command -v python3)")" && cp python3 interpreter && rm python*
COPY node.py /node.py
CMD ["interpreter", "/node.py"]
LABEL test={name}
"""
HAND_WRITTEN_NODE = """\
  node{id}:
    build: .
    init: true
    user: "{user}"
    volumes: [./shared_data:/shared]
    environment:
      ID: {id}
      BIND: 0.0.0.0
      PORT: 5000
      CLUSTER_PORT: 6000
      PEERS: 0=node0:6000,1=node1:6000,2=node2:6000
      SHARED_DIR: /shared
"""


class Tour(Cluster):
    """A project that remembers what its commands have printed."""

    def __init__(self, kind, *arguments):
        super().__init__(*arguments)
        self.kind = kind
        self.is_custom = kind != "built in"
        self.transcript = []

    def run(self, *words, code=0):
        done = self.cli(*words, code=code)
        self.transcript.append((" ".join(words), done.stdout + done.stderr))
        return self.transcript[-1][1]

    def states(self):
        return [row["state"] for row in self.rows("ps") if row["role"] == "node"]

    def messages(self):
        return re.findall(r"- message: (.*)", self.output.read_text("utf-8"))


@pytest.fixture(params=["built in", "--node", "standalone with --node", *DOCKER_KINDS])
def tour(request, tmp_path):
    """A project whose three nodes have written the messages 1 and 2."""
    kind = request.param
    is_on_docker = kind in DOCKER_KINDS
    base = request.getfixturevalue("base_image") if is_on_docker else "python:3.15-slim"
    name = f"vst{os.getpid()}-kind{request.param_index}"
    tour = Tour(kind, tmp_path / "tour", name, base)
    shutil.copy(PROGRAM, tour.directory / "node.py")
    if is_on_docker:
        (tour.directory / "Dockerfile").write_text(DOCKERFILE.format(base=base, name=name), "utf-8")
    try:
        start(tour)
        yield tour
    finally:
        tour.cli("down", "--no-keep", code=None)
        if is_on_docker:
            wipe(name)
            remove_tags(*list_tags(f"{name}*"))


def start(tour):
    node = ("--node", "python node.py")
    match tour.kind:
        case "built in":
            tour.run("up", "--engine", "local", *SIZE)
        case "--node":
            tour.run("up", "--engine", "local", *SIZE, *node)
        case "standalone with --node":
            tour.run("generate", "--standalone", *SIZE, *node)
            tour.run("up", "--engine", "local")
        case "--node-image":
            docker("build", "-q", "-t", f"{tour.name}:1", str(tour.directory))
            tour.run("up", "--engine", "docker", *SIZE, "--node-image", f"{tour.name}:1")
        case "written by hand":
            start_with_compose(tour)
            tour.run("send", "1", "2")
            return
    tour.run("wait")


def start_with_compose(tour):
    owner = tour.directory.stat()
    nodes = (HAND_WRITTEN_NODE.format(id=node, user=f"{owner.st_uid}:{owner.st_gid}") for node in range(3))
    other = "  idle: {build: ., init: true, command: sleep 600}\n"
    (tour.directory / "compose.yml").write_text("".join(("services:\n", *nodes, other)), "utf-8")
    tour.output.parent.mkdir()
    command = [*find_installed_compose(), "up", "--build", "-d"]
    subprocess.run(command, cwd=tour.directory, env=tour.environment, check=True, capture_output=True, timeout=LIMIT * 3)


def look_at_the_running_nodes(tour):
    until(lambda: tour.cli("status", code=None).returncode == 0, "the nodes are healthy")
    tour.run("status")
    tour.run("ps")
    assert tour.states() == ["running"] * 3
    tour.run("send", "--node", "1", "hello")
    assert tour.messages() == ["1", "2", "hello"]
    assert ("enter" if tour.is_custom else "round") in tour.run("tail", "--no-follow").lower()
    assert "3 of 3 nodes healthy" in tour.run("top", "--once")
    assert "No node may write:" not in tour.run("who") or not tour.is_custom
    assert "PASS: " in tour.run("verify")
    assert "node 1" in tour.run("timeline")
    assert "message: 1" in tour.run("explain", "1")
    assert "3 messages" in tour.run("report")
    tour.run("access")
    assert "compose file" in tour.run("doctor", code=None)


def reach_the_nodes_without_a_route(tour):
    """As with Docker Desktop, where this machine is not on the network of the containers."""
    before = containers(tour.name)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("votesync_cli.cluster.engines.docker.custom_nodes._is_own_address", lambda _: False)
        tour.run("send", "from afar")
        until(lambda: tour.cli("status", code=None).returncode == 0, "the nodes answer")
    assert tour.messages()[-1] == "from afar"
    until(lambda: containers(tour.name) == before, "no container is left over")


def break_the_nodes(tour):
    if tour.kind == "written by hand":
        assert "connect to each other directly" in tour.run("fault", "delay", "all", "1ms", code=1)
        assert "no clients" not in tour.run("wait", code=None)
    else:
        tour.run("fault", "delay", "all", "1ms")
        assert "delay" in tour.run("fault", "list")
    tour.run("fault", "heal")
    tour.run("kill", "1", "2")
    assert tour.states() == ["running", "exited", "exited"]
    assert "node 2: not running" in until(
        lambda: (done := tour.cli("status", code=None)).returncode and done.stdout, "it fails"
    )
    tour.run("status", code=1)
    tour.run("top", "--once", code=1)
    tour.run("who", code=None)
    tour.run("send", "--node", "2", "--no-failover", "lost", code=1)
    tour.run("restart", "all")
    until(lambda: tour.cli("status", code=None).returncode == 0, "the nodes are healthy again")
    if tour.is_custom:
        assert "restart 1" in tour.run("replace", "1", code=2)
        assert tour.result(code=3)["reason"] == "old-code", "a restart may have loaded other code"
    tour.run("send", "after the restart")


def stop_and_continue(tour):
    assert "The run was recorded" in tour.run("down")
    assert tour.states() == []
    assert "up" in tour.run("status", code=1)
    assert "PASS: " in tour.run("verify", "--run", "latest")
    assert ("█" in tour.run("timeline", "--run", "latest").split("\n", 3)[-1]) or not tour.is_custom
    tour.run("report", "--run", "latest")
    tour.run("runs", "show", "latest")
    tour.run("up")
    assert tour.states() == ["running"] * 3
    if tour.kind != "written by hand":
        tour.run("wait")
    tour.run("send", "again")
    assert tour.messages()[:3] == ["1", "2", "hello"]
    assert tour.messages()[-1] == "again"
    assert json.loads(tour.cli("bench", "--clients", "1", "--for", "0.5s", "--json").stdout)["acked"] > 0
    assert "PASS: " in tour.run("verify")
    tour.run("down", "--volumes")


def give_a_node_a_wrong_port(tour):
    file = tour.directory / "compose.yml"
    text, count = re.subn(r'(CLUSTER_PORT: "?)6000', r"\g<1>6999", file.read_text("utf-8"), count=1)
    assert count
    file.write_text(text, "utf-8")
    assert "6999" in tour.run("up", "--fresh", code=2)


def list_programs(project):
    return {node.command or node.image for node in project.nodes}


def check_suggestion(tour, line, programs, copy):
    """Paste a command into a copy of the project. `up` changes the nodes' program only with one of three options."""
    words = shlex.split(line)
    if words[0] == "up":
        assert {"--force", "--node", "--node-image"}.isdisjoint(words), line
        assert len(words) == 1 or words[1:] == ["--fresh"] or tour.kind != "written by hand", f"it refuses the option: {line}"
        return
    shutil.copytree(tour.directory, copy, ignore=shutil.ignore_patterns(".votesync", "shared_data"))
    votesync(copy, *words, **tour.variables)
    assert list_programs(Cluster(copy, tour.name, "").project) == programs, line


def test_every_command_is_true_about_every_kind_of_node(tour, tmp_path):
    programs = list_programs(tour.project)
    look_at_the_running_nodes(tour)
    if tour.kind in DOCKER_KINDS:
        reach_the_nodes_without_a_route(tour)
    break_the_nodes(tour)
    stop_and_continue(tour)
    assert list_programs(tour.project) == programs
    give_a_node_a_wrong_port(tour)

    if tour.is_custom:
        lines = [(command, line) for command, text in tour.transcript for line in RULE_NAME.sub("", text).splitlines()]
        assert [f"{command}: {line}" for command, line in lines if RAFT_WORDS.search(line)] == []
    suggestions = {"".join(match) for _, text in tour.transcript for match in SUGGESTION.findall(text)}
    assert "up" in suggestions
    for number, line in enumerate(sorted(suggestions)):
        check_suggestion(tour, line, programs, tmp_path / f"copy{number}")
