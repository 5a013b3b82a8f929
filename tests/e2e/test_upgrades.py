"""`votesync up` upgrades a cluster that the last release has started, while its clients write (docs/guides/operating.md)."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.e2e.docker.docker_cluster import format_compose_up
from tests.e2e.workspace import Workspace
from tests.released.versions import COMMITS, LAST_RELEASE, PRODUCT, ROOT, code_of
from tests.support.files import find_files
from tests.support.waiting import LIMIT, until
from votesync_cli.output.progress import redirect_progress

long = pytest.mark.long
pytestmark = pytest.mark.parametrize("project", ["local", pytest.param("docker", marks=long)], indirect=True)


class Project(Workspace):
    """Three nodes and clients that keep sending, in a directory where several versions of votesync are used."""

    engine = None

    def up_with(self, source, *words, code=0):
        """`votesync up` of the version in the directory `source`; returns its stderr."""
        command = self.command("up", "--engine", self.engine, "--timeout", str(LIMIT), *words)
        environment = self.environment | {"PYTHONPATH": str(source)}
        done = subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stderr
        return done.stderr

    def start_with(self, source, *words):
        self.up_with(source, "--nodes", "3", "--messages", "1000000", "--rate", "10", *words)
        self.await_writes()

    def pids(self):
        return {row["service"]: row["pid"] for row in self.rows("ps") if row["role"] == "node"}

    def await_writes(self):
        """Wait until each client has had several more messages acknowledged."""

        def acknowledged():
            histories = sorted(self.directory.glob("*/history/*.jsonl"))
            return [len(re.findall(rb'"event": ?"ok"', path.read_bytes())) for path in histories]

        until(lambda: len(acknowledged()) == 3, "the clients start")
        before = acknowledged()
        until(lambda: all(now > old + 2 for old, now in zip(before, acknowledged(), strict=True)), "the clients are served")

    def upgrade(self, *options):
        """Today's `up`. Whenever it is about to recreate a node, clients have to be served."""
        before, recreated = self.pids(), []

        def watch(line):
            assert "at once" not in line
            if match := re.match(r"Recreating (cluster_sync_\d)", line):
                recreated.append(match[1])
                self.await_writes()

        with redirect_progress(watch):
            self.cli("up", "--timeout", str(LIMIT), *options)
        assert sorted(recreated) == sorted(before)
        assert not set(before.values()) & set(self.pids().values())
        self.await_writes()
        return recreated

    def checkpoint_often(self):
        nodes = {f"cluster_sync_{node}": {"environment": {"CHECKPOINT_BYTES": "2048"}} for node in (1, 2, 3)}
        (self.directory / "compose.override.yml").write_text(json.dumps({"services": nodes}))

    def await_files(self, pattern):
        nodes = list(self.directory.glob(".votesync/data/cluster_sync_*"))
        until(lambda: nodes and all(any(node.rglob(pattern)) for node in nodes), f"each node has {pattern}")

    def verify(self):
        self.cli("stop", "clients")
        report = self.cli("verify").stdout
        for rule in "no-loss", "no-duplicate", "agreement":
            assert re.search(rf"{rule} +PASS", report), report


@pytest.fixture
def project(request, tmp_path):
    environment = {"COMPOSE_PROJECT_NAME": f"vst{os.getpid()}-upgrade"}
    if request.param == "docker":
        environment["VOTESYNC_BASE_IMAGE"] = request.getfixturevalue("base_image")
    project = Project(tmp_path / "lab", **environment)
    project.engine = request.param
    yield project
    project.cli("down", "--no-keep")


@pytest.mark.parametrize("options", ["", pytest.param("--copies --tls", marks=long)])
def test_invariant_89_the_last_release_is_upgraded_and_can_take_over_again(project, options):
    previous = code_of(COMMITS[LAST_RELEASE])
    project.start_with(previous, *options.split())
    if not options:
        project.cli("fault", "delay", "0:1", "1ms")
        assert "Active fault: delay 1 ms on 0 -> 1." in project.cli("status").stdout
        project.cli("fault", "heal")
    project.checkpoint_often()
    project.upgrade()
    project.await_files("*.checkpoint")
    assert "Everything is up to date" in project.cli("up", "--engine", project.engine).stdout
    assert project.up_with(previous).count("Recreating cluster_sync") == 3
    project.await_writes()
    project.verify()


@long
def test_the_leader_is_upgraded_last(project):
    steady = "--election-min", "4000", "--election-max", "6000"  # so that a busy machine causes no election
    project.start_with(code_of(COMMITS[LAST_RELEASE]), *steady)
    (leader,) = [row["service"] for row in project.rows("status") if row["role"] == "leader"]
    assert project.upgrade()[-1] == leader
    project.verify()


@long
def test_a_cluster_that_compose_has_started_is_upgraded_one_node_at_a_time(project):
    if project.engine != "docker":
        pytest.skip("Compose starts containers")
    environment = project.environment | {"PYTHONPATH": str(code_of(COMMITS[LAST_RELEASE]))}
    generate = project.command("generate", "--nodes", "3", "--messages", "1000000", "--rate", "10")
    for command in generate, format_compose_up():
        subprocess.run(command, cwd=project.directory, env=environment, check=True)
    project.await_writes()
    project.upgrade()
    project.verify()


@long
def test_a_version_that_cannot_talk_to_the_others_says_so_and_costs_one_node(project, tmp_path):
    future = tmp_path / "future"
    for pattern in PRODUCT:
        for folder in filter(Path.is_dir, ROOT.glob(pattern)):
            shutil.copytree(folder, future / folder.name)
    for path in find_files(future, "node_runtime/protocol/*.py"):
        path.write_text(re.sub(r"(?m)^(PROTOCOL|OLDEST)_VERSION = \d+", r"\1_VERSION = 99", path.read_text()))
    project.start_with(ROOT)
    before = project.pids()
    error = project.up_with(future, "--timeout", "30", code=124)
    assert re.search(r"has not rejoined the cluster: .* of the peer protocol, but this node version 99", error)
    project.await_writes()
    project.cli("up", "--engine", project.engine)
    assert len(before.items() & project.pids().items()) == 2
    project.verify()
