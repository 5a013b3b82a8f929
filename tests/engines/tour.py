"""What an ordinary user does with votesync, on a machine of machine.sh. `python -m tests.engines` runs it on every engine."""

import json
import os
import re
import stat
import subprocess

import pytest

from tests.e2e.docker.docker_cluster import LABEL, Cluster, containers, docker, networks, wipe
from tests.engines.registry import serve_image
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.docker.connection import open_api
from votesync_cli.cluster.engines.docker.images.pull import pull_image
from votesync_cli.output.progress import redirect_steps

ENGINE = os.environ["MACHINE_ENGINE"]
CONTAINERD_ENGINES = {"docker", "rootless"}
UP = "up", "--engine", "docker", "--timeout", "180"
SAME_BUILDS = {"BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}  # with this, a build by hand gives the same image as `up`
NODES = {"cluster_sync_1", "cluster_sync_2", "cluster_sync_3"}


def mark_long_unless(*engines):
    """Return a decorator that leaves a test to `make long` on the other engines, where it takes the same path as on these."""
    return (lambda test: test) if ENGINE in engines else pytest.mark.long


class Project(Cluster):
    """A project that both votesync and the current Compose work on."""

    def compose(self, *words):
        options = {"cwd": self.directory, "env": self.environment, "timeout": 2 * LIMIT}
        done = subprocess.run(["docker", "compose", *words], capture_output=True, text=True, check=False, **options)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def list_nodes(self):
        """Return the ID of each node's container, by service."""
        columns = '{{.Label "com.docker.compose.service"}} {{.ID}}'
        rows = docker("ps", "--all", "--filter", f"label={LABEL}={self.name}", "--format", columns).splitlines()
        return {service: container for service, container in map(str.split, rows) if service in NODES}

    def find_recreated(self, run, *words):
        """Run `self.cli` or `self.compose`, and return the nodes that have another container afterwards."""
        before = self.list_nodes()
        run(*words)
        after = self.list_nodes()
        assert set(after) == NODES
        return {service for service in NODES if before.get(service) != after[service]}

    def edit(self, name, old, new):
        text = (self.directory / name).read_text("utf-8")
        assert old in text
        (self.directory / name).write_text(text.replace(old, new, 1), "utf-8")

    def print_at_start(self, text):
        with (self.directory / "node_runtime/daemon.py").open("a") as file:
            file.write(f"print({text!r})\n")

    def assert_nodes_print(self, text):
        for container in self.list_nodes().values():
            until(lambda container=container: text in docker("logs", container), f"a node prints {text}")

    def assert_files_are_the_users(self):
        others = {path: path.lstat().st_uid for path in self.directory.rglob("*") if path.lstat().st_uid != os.getuid()}
        assert others == {}

    def assert_nobody_else_can_write(self):
        assert [path for path in self.directory.rglob("*") if path.stat().st_mode & stat.S_IWOTH] == []


@pytest.fixture
def project(base_image, tmp_path):
    project = Project(tmp_path / "lab", "lab", base_image)
    yield project
    wipe(project.name)


def test_the_engine_is_current_and_of_the_promised_kind():
    info = json.loads(docker("info", "--format", "{{json .}}"))
    options = " ".join(info["SecurityOptions"])
    assert os.getuid() != 0
    assert int(info["ServerVersion"].partition(".")[0]) >= (5 if ENGINE == "podman" else 28)
    assert ("io.containerd.snapshotter" in str(info["DriverStatus"])) is (ENGINE in CONTAINERD_ENGINES)
    assert ("name=rootless" in options) is (ENGINE in {"rootless", "podman"})
    assert ("name=userns" in options) is (ENGINE == "userns")


def test_a_pull_shows_bytes_before_its_only_layer_is_complete():
    api, info = open_api(LIMIT)
    registry = os.environ["MACHINE_REGISTRY"]
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}.get(info["Architecture"], info["Architecture"])
    with api, serve_image(registry, architecture) as release:

        def show(step):
            received, _, total = step.detail.partition(" of ")
            if total == "8.0 MB" != received:
                release.set()

        with redirect_steps(show):
            pull_image(api, f"{registry}/large:1", "")
        assert release.is_set()


@mark_long_unless("docker", "podman")  # one for each builder
@pytest.mark.parametrize(
    ("instruction", "cause"),
    [
        ("COPY notes.txt .", ".dockerignore excludes notes.txt"),
        ("COPY missing.txt .", "there is no missing.txt"),
        ("RUN echo it is not running; exit 3", "exit code 3"),
        ("CPOY a b", "unknown instruction"),
    ],
)
def test_a_failed_build_names_its_own_cause(project, instruction, cause):
    project.cli("generate", "--standalone", "--nodes", "1", "--clients", "0")
    (project.directory / "notes.txt").touch()
    with (project.directory / ".dockerignore").open("a") as file:
        file.write("notes.txt\n")
    project.edit("Dockerfile", "USER root\n", f"{instruction}\n")
    *_, message, hint = project.cli(*UP, code=4).stderr.splitlines()
    assert cause in message.lower()
    assert "engine" not in hint


ODD_BASE = """ENV PATH=/mine:/usr/local/bin:/usr/bin:/bin PYTHONPATH=/more OTHER="a b"
LABEL org.example.owner=ada
EXPOSE 99
WORKDIR /work
USER 1234
ENTRYPOINT ["false"]
"""
LIST_FILES = "find", "/", "-xdev", "-type", "f,l", "-printf", r"%p %m %u %l\n"
LIST_UNCOMPILED = """
import importlib, os, pkgutil, sys, node_runtime
for module in pkgutil.walk_packages(node_runtime.__path__, "node_runtime."):
    importlib.import_module(module.name)
paths = {name: getattr(module.__spec__, "cached", None) for name, module in [*sys.modules.items()] if name != "__main__"}
print(*sorted(name for name, path in paths.items() if path and not os.path.exists(path)))
"""


def describe_image(image):
    settings = json.loads(docker("image", "inspect", "--format", "{{json .Config}}", image))
    described = {
        key: settings.get(key) or None for key in ("User", "WorkingDir", "Entrypoint", "Cmd", "ExposedPorts", "OpenStdin")
    }
    described["variables"] = set(settings["Env"]) - {"container=podman"}  # Podman gives that to every container
    described["labels"] = settings["Labels"].keys() - {"io.votesync.base"}
    described["files"] = set(docker("run", "--rm", "--network", "none", "--user", "0", image, *LIST_FILES).splitlines())
    return described


@mark_long_unless("docker", "userns", "podman")
def test_votesync_builds_the_same_image_as_its_dockerfile(project, base_image, tmp_path):
    (tmp_path / "base").mkdir()
    (tmp_path / "base" / "Dockerfile").write_text(f"FROM {base_image}\n{ODD_BASE}", "utf-8")
    docker("build", "--quiet", "--tag", "odd", str(tmp_path / "base"))
    project.cli(*UP, "--nodes", "1", "--clients", "0", "--base-image", "odd")
    context = str(project.directory / ".votesync" / "image")
    docker("build", "--quiet", "--network", "none", "--tag", "by-hand", "--build-arg", "BASE_IMAGE=odd", context)
    ours = describe_image(project.project.image)
    assert ours == describe_image("by-hand")
    assert "PYTHONPATH=/opt/votesync:/more" in ours["variables"]
    uncompiled = docker("run", "--rm", "--network", "none", project.project.image, "python", "-c", LIST_UNCOMPILED)
    assert uncompiled.split() == ["pkgutil"]  # which only this test imports


def test_a_cluster_survives_a_kill_and_a_disconnected_node(project):
    project.variables["BUILDX_BUILDER"] = "elsewhere"  # the engine itself builds votesync's image
    project.cli(*UP, "--nodes", "3", "--clients", "1", "--messages", "3")
    project.cli("wait", "--timeout", "180")
    project.cli("send", "before the kill", "--timeout", "180")
    until(lambda: "before the kill" in project.cli("tail", "--no-follow").stdout, "tail shows the message")

    project.cli("kill", "2")
    project.cli("send", "after the kill", "--timeout", "180")
    assert project.find_recreated(project.cli, *UP) == set()

    # Podman states `bridge` as the NetworkMode of every such container: libpod/container.go, NetworkMode.
    docker("network", "disconnect", "lab_default", project.list_nodes()["cluster_sync_2"])
    assert project.find_recreated(project.cli, *UP) == {"cluster_sync_2"}
    project.cli("send", "after the repair", "--timeout", "180")

    assert project.output.read_text("utf-8").count("after the") == 2
    project.cli("verify", "--strict")
    project.cli("down")
    assert containers("lab") == networks("lab") == []
    assert re.findall(r"[0-9a-f]{12}-lab", docker("images", "--format", "{{.Tag}}")) == []
    project.assert_files_are_the_users()


def test_compose_and_votesync_take_turns_on_a_standalone_project(project):
    project.variables |= SAME_BUILDS
    project.cli("generate", "--standalone", "--nodes", "3", "--clients", "0")
    if ENGINE == "userns":
        project.compose("up", "--build", "--detach")
        until(lambda: project.compose("logs").count("userns_mode: host") == 3, "each node names the setting")
        project.compose("down")
        project.assert_nobody_else_can_write()
        project.edit("compose.yml", "x-service: &service\n", "x-service: &service\n  userns_mode: host\n")

    project.compose("up", "--build", "--detach")
    until(lambda: (project.directory / ".votesync").stat().st_mode & 0o777 == 0o700, "a node makes .votesync private")
    if ENGINE != "podman":  # there `up` builds with `docker build`, whose image lacks the labels of Compose
        assert project.find_recreated(project.cli, *UP) == set()
    project.cli("send", "from the first image", "--timeout", "180")

    project.print_at_start("built by votesync")
    assert project.find_recreated(project.cli, *UP) == NODES
    project.assert_nodes_print("built by votesync")
    assert project.find_recreated(project.compose, "up", "--detach") == set()

    project.print_at_start("built by Compose")
    project.compose("build")
    assert project.find_recreated(project.cli, *UP) == NODES
    project.assert_nodes_print("built by Compose")
    assert project.find_recreated(project.compose, "up", "--detach") == set()

    project.cli("send", "from the last image", "--timeout", "180")
    project.cli("verify", "--strict")
    project.cli("down")
    assert containers("lab") == networks("lab") == []
    project.assert_files_are_the_users()
    project.assert_nobody_else_can_write()


@mark_long_unless("docker", "userns", "podman")  # one for each image store
def test_each_edit_arrives_through_the_cache_and_the_clusters_data_changes_no_image(project):
    project.cli("generate", "--standalone", "--nodes", "1", "--clients", "0")
    project.edit("Dockerfile", "COPY Dockerfile .\n", "RUN date +%s%N > /built\nCOPY . /project\n")
    (project.directory / ".dockerignore").unlink()  # so the context has the cluster's data

    def run_up():
        project.cli(*UP)
        node = project.inspect("cluster_sync_1")
        return node["Image"], docker("exec", node["Id"], "cat", "/built")

    builds = [run_up()]
    for text in "one", "two":
        project.print_at_start(text)
        builds.append(run_up())
    images, times = zip(*builds, strict=True)
    assert (len(set(images)), len(set(times))) == (3, 1)
    project.cli("send", "this changes the shared file", "--timeout", "180")
    assert "Everything is up to date" in project.cli(*UP).stdout


@pytest.mark.skipif(ENGINE != "docker", reason="only there do the user's IDs mean the same in every container")
def test_a_node_with_another_group_than_the_others_answers(project):
    """The user can reach the other nodes through /proc, but this one only with `docker exec`."""
    project.cli("generate", "--nodes", "3", "--clients", "0")
    (project.directory / "compose.override.yml").write_text(f"services: {{cluster_sync_2: {{user: '{os.getuid()}:4321'}}}}")
    project.cli(*UP)
    assert [node["reachable"] for node in project.rows("status")] == [True] * 3
