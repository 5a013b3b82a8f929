"""Errors between votesync and a Docker Engine, over a real socket: each gives one sentence and one hint, never a traceback."""

import contextlib
import os
import re
import socket
import threading
from fnmatch import fnmatchcase
from unittest import mock

import pytest

from tests.e2e.workspace import Workspace
from tests.support.cli import python, votesync
from tests.support.docker_api import FakeDocker
from tests.support.stopped_cluster import has_run
from votesync_cli.cluster.engines.docker.connection import remote_engine_address
from votesync_cli.cluster.engines.docker.create import Isolation, create_request
from votesync_cli.cluster.engines.docker.engine import DockerEngine
from votesync_cli.cluster.engines.docker.labels import PROJECT, SERVICE, WORKING_DIR
from votesync_cli.cluster.engines.docker.podman import advise_on_podman
from votesync_cli.cluster.engines.docker.preflight import plain_compose_warnings, read_image_user
from votesync_cli.cluster.engines.docker.sdk_errors import error_from_text
from votesync_cli.cluster.project.services import ComposeProject, Mount, Port, Service
from votesync_cli.errors import CommandFailed, EnvironmentFault

NOWHERE = "unix:///nowhere/docker.sock"
INVALID = "4 DOCKER_HOST is not the address of a Docker Engine. | Set it to something like unix:///var/run/docker.sock*"


def service(name="cluster_sync_1", **fields):
    values = {"role": "node", "id": 0, "image": "img:1", "command": ("python",), "environment": {"ID": "0"}}
    return Service(name=name, **{**values, **fields})


def project(directory, *services):
    return ComposeProject("toy", directory, directory / "compose.yml", services or (service(),))


@pytest.fixture
def fake():
    with FakeDocker() as made:
        made.on("GET", "/images/img:1/json", {"Id": "sha256:1", "Config": {}})
        yield made


def connect(host, **more):
    """Connect where DOCKER_HOST is `host`; returns exit code, message and hint."""
    try:
        with mock.patch.dict(os.environ, DOCKER_HOST=host, **more):
            DockerEngine.connect(1).close()
    except EnvironmentFault as error:
        return f"{error.exit_code} {error.message} | {error.hint}"
    return "connected"


def test_an_engine_that_takes_its_time_to_describe_itself_is_used(fake):
    def answer(exchange):
        threading.Event().wait(1.2)  # longer than it may take to say that it is there
        exchange.say({"ServerVersion": "4.3.1"})

    fake.on("GET", "/info", answer)
    assert connect(fake.host) == "connected"


@pytest.mark.parametrize(
    ("host", "pattern"),
    [
        (NOWHERE, f"4 Cannot connect to the Docker Engine at {NOWHERE}: the socket does not exist. |*"),
        (NOWHERE, "*systemctl start docker*--engine local*"),
        ("carrier-pigeon://roof", INVALID),
        ("garbage", INVALID),
        ("tcp://127.0.0.1:1", "*--engine local. DOCKER_HOST points there."),
    ],
)
def test_a_wrong_address_is_reported_with_its_source_and_solutions(host, pattern):
    assert fnmatchcase(connect(host), pattern)


def test_a_dead_socket_means_that_the_daemon_is_down(fake):
    path = fake.directory / "dead.sock"
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(path))
    listener.close()
    assert connect(f"unix://{path}").startswith(
        f"4 Cannot connect to the Docker Engine at unix://{path}: the connection failed. |"
    )


def test_a_hanging_engine_times_out(fake):
    path = fake.directory / "mute.sock"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        error = connect(f"unix://{path}")
    assert error.startswith(f"4 The Docker Engine at unix://{path} did not respond in time. |")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become somebody else, who may not use the socket")
def test_permission_denied_names_the_group(fake):
    os.chmod(fake.directory, 0o755)
    os.chmod(fake.directory / "docker.sock", 0o600)
    code = (
        "import os, docker, docker.errors\n"
        "from votesync_cli.cluster.engines.docker.sdk_errors import error_from_exception as fault\n"
        "os.setgid(65534); os.setuid(65534)\n"
        "try: docker.from_env(timeout=1)\n"
        "except docker.errors.DockerException as error: print(fault(error, 'answer', 'X').message, fault(error, 'a').hint)\n"
    )
    done = python("-c", code, env={"DOCKER_HOST": fake.host})
    assert done.stdout.startswith(
        "Cannot connect to the Docker Engine at X: permission denied. Join its group (sudo usermod -aG"
    )


def test_an_exhausted_address_pool_is_reported(fake, tmp_path):
    text = "could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network"
    fake.on("POST", "/networks/create", lambda exchange: exchange.fail(404, text))
    with pytest.raises(EnvironmentFault, match="no address range left") as caught:
        fake.engine().prepare(project(tmp_path))
    assert "docker network prune" in caught.value.hint


@pytest.mark.parametrize(("scope", "advice"), [("local", "Remove it (docker network rm"), ("swarm", "If that is this cluster")])
def test_only_a_local_network_of_the_same_name_is_advised_to_be_removed(fake, tmp_path, scope, advice):
    fake.on("POST", "/networks/create", lambda exchange: exchange.fail(409, "network with name toy_default already exists"))
    fake.on("GET", "/networks/toy_default", {"Scope": scope})
    with pytest.raises(EnvironmentFault, match="toy_default") as caught:
        fake.engine().prepare(project(tmp_path))
    assert caught.value.hint.startswith(advice)


def test_a_port_in_use_is_reported_and_the_container_removed(fake, tmp_path):
    text = "driver failed programming external connectivity on endpoint toy-x (00ff): "
    text += "Bind for 127.0.0.1:5000 failed: port is already allocated"
    fake.on("POST", "/containers/create", {"Id": "c1", "Warnings": []})
    fake.on("POST", "/containers/c1/start", lambda exchange: exchange.fail(500, text))
    fake.on("DELETE", "/containers/c1", lambda exchange: exchange.say(None, 204))
    wanted = project(tmp_path, service(ports=(Port(5000, 5000, "127.0.0.1"),)))
    with pytest.raises(EnvironmentFault, match=r"^Port 5000 is already in use\.$"):
        fake.engine().create(wanted, wanted.services[0])
    assert any(line.startswith("DELETE /containers/c1") for line in fake.asked)


def test_a_name_conflict_is_reported_with_the_other_container(fake, tmp_path):
    text = 'Conflict. The container name "/toy-cluster_sync_1-1" is already in use by container "0123456789abcdef". You have'
    fake.on("POST", "/containers/create", lambda exchange: exchange.fail(409, text))
    with pytest.raises(EnvironmentFault, match="toy-cluster_sync_1-1 is taken by container 0123456789ab,"):
        fake.engine().create(project(tmp_path), service())


@pytest.mark.parametrize(
    ("explanation", "message"),
    [
        ("write /var/lib/docker/x: no space left on device", "The Docker Engine's disk is full."),
        ("listen tcp4 0.0.0.0:8080: bind: address already in use", "Port 8080 is already in use."),
        ("all predefined address pools have been fully subnetted", "Docker has no address range left for another network."),
        (
            'invalid mount config for type "bind": bind source path does not exist: /x/y',
            "The Docker Engine cannot find the directory /x/y.",
        ),
        (
            "Minimum memory limit allowed is 6MB",
            "The compose file gives a service less memory than the minimum of 6MB.",
        ),
        (
            'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm',
            "This Docker Engine manages a swarm, but creates no network for it, as happens after `--force-new-cluster`.",
        ),
        ("something  nobody\nhas seen.", "Docker could not dance: something nobody has seen."),
    ],
)
def test_engine_errors_are_translated(explanation, message):
    made = error_from_text(explanation, "dance")
    assert (made.message, made.exit_code) == (message, 4)
    assert made.hint


@pytest.mark.parametrize("state", ["paused, unpause the container before exec", "already paused", "not paused", "not running"])
def test_a_wrong_state_is_a_command_failure_not_an_environment_fault(state):
    error = error_from_text(f"Container abc is {state}", "run")
    assert isinstance(error, CommandFailed)
    assert error.message == f"Docker could not run: it is {state.partition(',')[0]}."


def test_a_broken_connection_causes_no_traceback(fake, tmp_path):
    fake.on("GET", "/containers/json", lambda exchange: exchange.hang_up())
    with pytest.raises(EnvironmentFault, match="Cannot connect to the Docker Engine: the connection failed"):
        fake.engine().observe(project(tmp_path))


@pytest.mark.parametrize(("failures", "works"), [(0, True), (3, True), (1000, False)])
def test_pause_is_retried_if_the_kernel_fails_to_freeze(fake, tmp_path, failures, works):
    labels = {"com.docker.compose.container-number": "1", PROJECT: "toy", SERVICE: "cluster_sync_1", WORKING_DIR: str(tmp_path)}
    fake.on("GET", "/containers/json", [{"Id": "c1", "State": "running", "Labels": labels}])
    answers = iter(range(failures))

    def pause(exchange):
        if next(answers, None) is None:
            exchange.say(None, 204)
        else:
            exchange.fail(500, "Cannot pause container c1: OCI runtime pause failed: unable to freeze: unknown")

    fake.on("POST", "/containers/c1/pause", pause)
    with contextlib.nullcontext() if works else pytest.raises(EnvironmentFault, match="unable to freeze"):
        fake.engine().pause(project(tmp_path), "cluster_sync_1")
    tries = sum(line.startswith("POST /containers/c1/pause") for line in fake.asked)
    assert tries == failures + 1 if works else 1 < tries < 100


def test_a_failed_pull_is_reported_with_a_reason_and_a_solution(fake, tmp_path):
    fake.on("GET", "/images/img:1/json", lambda exchange: exchange.fail(404, "No such image: img:1"))
    text = 'Get "https://registry.invalid/v2/": dial tcp: lookup registry.invalid: no such host'
    fake.on("POST", "/images/create", lambda exchange: exchange.fail(500, text))
    with pytest.raises(EnvironmentFault, match="The image img:1 is not on this machine and cannot be pulled: dial tcp: lookup"):
        fake.engine().prepare(project(tmp_path))


def test_a_container_killed_by_the_oom_killer_is_recognized(fake, tmp_path):
    labels = {"com.docker.compose.container-number": "1", PROJECT: "toy", SERVICE: "cluster_sync_1", WORKING_DIR: str(tmp_path)}
    state = {"Status": "exited", "ExitCode": 137, "OOMKilled": True}
    config = {"Labels": labels, "Env": ["ID=0"], "Cmd": ["python", "-m", "node_runtime", "node"]}
    fake.on("GET", "/containers/json", [{"Id": "c1", "State": "exited", "Labels": labels}])
    fake.on("GET", "/containers/c1/json", {"Id": "c1", "Config": config, "State": state, "NetworkSettings": {}})
    [container] = fake.engine().observe(project(tmp_path))
    assert (container.state, container.exit_code, container.oom_killed) == ("exited", 137, True)


@pytest.mark.parametrize("code", [0, 1])
def test_a_node_that_is_about_to_be_restarted_has_the_code_of_its_last_exit(fake, tmp_path, code):
    labels = {"com.docker.compose.container-number": "1", PROJECT: "toy", SERVICE: "cluster_sync_1", WORKING_DIR: str(tmp_path)}
    state = {"Status": "restarting", "ExitCode": code}
    config = {"Labels": labels, "Env": ["ID=0"], "Cmd": ["python", "-m", "node_runtime", "node"]}
    fake.on("GET", "/containers/json", [{"Id": "c1", "State": "restarting", "Labels": labels}])
    fake.on("GET", "/containers/c1/json", {"Id": "c1", "Config": config, "State": state, "NetworkSettings": {}})
    [container] = fake.engine().observe(project(tmp_path))
    assert container.exit_code == code


def test_an_unknown_context_is_rejected_instead_of_using_the_default(tmp_path):
    error = connect("", DOCKER_CONTEXT="nosuch")
    assert error.startswith("4 The Docker context nosuch does not exist. | Set DOCKER_CONTEXT to one of `docker context ls`")
    (tmp_path / "config.json").write_text('{"currentContext": "gone"}')
    error = connect("", DOCKER_CONTEXT="", DOCKER_CONFIG=str(tmp_path))
    assert error.startswith("4 The Docker context gone does not exist. | Run `docker context use default`")


def mounting(directory, **more):
    """A project whose one node has a volume."""
    return project(directory, service(volumes=(Mount(directory / "d", "/data"),), **more))


@pytest.mark.parametrize(
    ("answer", "says"),
    [
        ('invalid mount config for type "bind": bind source path does not exist: /x/d', "cannot find the directory /x/d"),
        ("Mounts denied: The path /x/d is not shared from the host", "Docker Desktop has no access to this directory."),
    ],
)
def test_directories_that_the_engine_does_not_see_are_named_before_anything_is_built(fake, tmp_path, answer, says):
    fake.on("POST", "/containers/create", lambda exchange: exchange.fail(400, answer))
    with pytest.raises(EnvironmentFault, match=re.escape(says)):
        fake.engine().prepare(mounting(tmp_path))
    assert fake.asked[-1] == "POST /containers/create"


@pytest.mark.parametrize(
    ("host", "is_other"),
    [("ssh://me@vm1", True), ("tcp://10.0.0.1:2375", True), ("tcp://localhost:2375", False), ("unix:///x", False)],
)
def test_an_engine_on_another_machine_is_recognized(monkeypatch, host, is_other):
    monkeypatch.setenv("DOCKER_HOST", host)
    assert remote_engine_address() == (host if is_other else "")


def test_a_file_that_does_not_fit_the_engine_is_explained(tmp_path):
    old, new = mounting(tmp_path, user="1000:1000"), mounting(tmp_path, user="0:0", security_opt=("label=disable",))
    strict = Isolation(rootless=True, selinux=True)
    user, label = plain_compose_warnings(old, strict)
    assert "`user` from 1000:1000" in user
    assert "label=disable" in label
    assert list(plain_compose_warnings(new, strict)) == list(plain_compose_warnings(old, Isolation())) == []
    request = create_request(old, old.nodes[0], strict, image_id="", compose_hash="")
    assert (request["User"], request["HostConfig"]["SecurityOpt"]) == ("0:0", ["label=disable"])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be somebody who used sudo")
@pytest.mark.parametrize(
    ("engine", "user"),
    [({"SecurityOptions": ["name=rootless"]}, "0:0"), ({"Rootless": True}, "0:0"), ({"Rootless": False}, "1234:1234")],
)
def test_a_new_file_has_the_user_that_can_write_on_this_engine(fake, tmp_path, engine, user):
    fake.on("GET", "/info", {"ServerVersion": "4.3.1", **engine})
    votesync(tmp_path, "generate", "--nodes", "1", DOCKER_HOST=fake.host, SUDO_UID="1234", SUDO_GID="1234")
    assert f'user: "{user}"' in (tmp_path / "compose.yml").read_text("utf-8")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be somebody who used sudo")
def test_the_nodes_of_root_s_backup_run_as_the_user_who_restores_it(fake, tmp_path):
    fake.on("GET", "/info", {"ServerVersion": "28.0.0"})
    lab = Workspace(tmp_path / "lab", SUDO_UID="0", SUDO_GID="0")
    lab.cli("generate", "--nodes", "1")
    has_run(lab.project)
    lab.cli("backup", "--engine", "local", "../saved")
    new = Workspace(tmp_path / "new", DOCKER_HOST=fake.host, SUDO_UID="1234", SUDO_GID="1234")
    new.cli("restore", "../saved", "--engine", "docker")
    assert new.project.nodes[0].user == "1234:1234"


@pytest.mark.parametrize(
    ("user", "image_user", "mode", "expected"),
    [("", "app", 0o755, "app"), ("", "app", 0o777, ""), ("0:0", "app", 0o755, ""), ("", "root", 0o755, "")],
)
def test_the_user_of_an_image_is_named_if_it_cannot_write_on_a_rootless_engine(
    fake, tmp_path, user, image_user, mode, expected
):
    fake.on("GET", "/images/img:1/json", {"Id": "sha256:1", "Config": {"User": image_user}})
    tmp_path.chmod(mode)
    toy = project(tmp_path, service(user=user, volumes=(Mount(tmp_path, "/shared"),)))
    found = read_image_user(fake.engine()._api, toy)
    assert found == expected
    warnings = plain_compose_warnings(toy, Isolation(rootless=True), is_adapted=False, image_user=found)
    assert ['add `user: "0:0"`' in line and "`USER app`" in line for line in warnings] == [True] * bool(expected)


def test_the_network_of_podman_compose_is_used_and_removed(fake, tmp_path):
    """It has only the project's label: `assert_cnt_nets` in podman_compose.py."""
    fake.on("GET", "/networks", [{"Id": "n1", "Name": "toy_default", "Labels": {PROJECT: "toy"}}])
    fake.on("DELETE", "/networks/n1", {})
    fake.on("GET", "/images/json", [])
    engine = fake.engine()
    engine.prepare(project(tmp_path))
    assert "POST /networks/create" not in fake.asked
    assert engine.teardown(project(tmp_path)) == ["toy_default"]


@pytest.mark.parametrize("dependent", ["client_1", "monitor"])
def test_a_container_that_podman_ties_to_another_one_is_removed_after_it_if_that_is_ours(fake, tmp_path, dependent):
    """podman-compose passes `depends_on` as `--requires`, and then `removeContainer` in libpod/runtime_ctr.go refuses."""
    ids = {"cluster_sync_1": "a" * 64, dependent: "b" * 64}
    existing = {
        container: {"Id": container, "Labels": {PROJECT: "toy", SERVICE: name, "com.docker.compose.container-number": "1"}}
        for name, container in ids.items()
    }

    def remove(exchange):
        container = exchange.path.rpartition("/")[2].partition("?")[0]
        if container == ids["cluster_sync_1"] and ids[dependent] in existing:
            exchange.fail(500, f"container a has dependent containers which must be removed before it: {ids[dependent]}")
        else:
            exchange.say(existing.pop(container), 204)

    fake.on("GET", "/containers/json", lambda exchange: exchange.say(list(existing.values())))
    fake.on("GET", "/containers/b+/json", lambda exchange: exchange.fail(500, "no such container"))
    fake.on("DELETE", "/containers/[ab]+", remove)
    toy = project(tmp_path, service(), service("client_1", role="client"))
    if dependent == "monitor":
        with pytest.raises(EnvironmentFault, match="container bbbbbbbbbbbb depends on it"):
            fake.engine().remove(toy, "cluster_sync_1")
    else:
        fake.engine().remove(toy, "cluster_sync_1")
    assert len(existing) == (2 if dependent == "monitor" else 0)


def test_podman_is_named_if_no_engine_answers(tmp_path):
    (tmp_path / "podman").mkdir()
    (tmp_path / "podman/podman.sock").touch()
    variables = {"DOCKER_HOST": NOWHERE, "XDG_RUNTIME_DIR": str(tmp_path)}
    export = f"`export DOCKER_HOST=unix://{tmp_path}/podman/podman.sock`"
    assert export in votesync(tmp_path, "up", "--dry-run", "--engine", "docker", code=4, **variables).stderr
    assert export in votesync(tmp_path, "doctor", "--json", **variables).stdout
    automatic = votesync(tmp_path, "up", "--dry-run", **variables)
    assert export in automatic.stderr
    assert "on the local engine" in automatic.stdout
    assert "Podman" not in connect("tcp://127.0.0.1:1", XDG_RUNTIME_DIR=str(tmp_path))


def test_the_socket_of_an_installed_podman_has_to_be_started_first(tmp_path, monkeypatch):
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    root_socket = f"{tmp_path}/root.sock"
    assert advise_on_podman(root_socket) == ""
    for program in ("podman", "systemctl"):
        (tmp_path / program).touch(0o755)
    start, export = re.findall("`(.*?)`", advise_on_podman(root_socket))
    assert start == ("systemctl start podman.socket" if os.geteuid() == 0 else "systemctl --user start podman.socket")
    monkeypatch.setenv("DOCKER_HOST", export.removeprefix("export DOCKER_HOST="))
    assert advise_on_podman(root_socket) == f"To use Podman, run `{start}`."
