"""Projects that were written by hand, started once by Compose and once by `up`, on a machine of machine.sh.

Compose is the oracle: both have to give the same containers, and neither may change what the other has started.
"""

import json
import os
import shutil
import signal

import pytest

from tests.e2e.docker.docker_cluster import LABEL, containers, docker, networks, wipe
from tests.engines.tour import ENGINE, SAME_BUILDS, UP, Project, mark_long_unless
from tests.support.assignment import copy_quick_assignment
from tests.support.cli import ROOT
from tests.support.waiting import LIMIT, until
from votesync_cli.errors import EnvironmentFault, TimedOut

NODE = {
    "build": ".",
    "init": True,
    "command": "python3 /app/node.py",
    "volumes": ["./shared_data:/shared"],
    "userns_mode": "host",
}
VARIABLES = {"BIND": "0.0.0.0", "PORT": "5000", "CLUSTER_PORT": "6000", "SHARED_DIR": "/shared", "PEERS": "0=a:6000,1=b:6000"}
COPY_NODE = "COPY node.py /app/\n"
BUILDKIT_STEPS = """\
COPY --chmod=755 . /app/
RUN --mount=type=cache,target=/cache <<EOT
touch /app/from-here-document
EOT
"""
# For each project: the keys of a node, in which @ stands for its name, the other sections, and the Dockerfile after FROM.
PROJECTS = {
    "names and networks": (
        {"container_name": "node-@", "hostname": "host-@", "networks": ["ring"], "ports": ["127.0.0.1::6000/udp"]},
        {"networks": {"ring": {}}},
        COPY_NODE,
    ),
    "volumes and an entry point": (
        {"volumes": ["./shared_data:/shared", "state-@:/state"], "entrypoint": ["env", "GREETING=hi"], "env_file": "node.env"},
        {"volumes": {"state-a": {}, "state-b": {}}},
        f"{COPY_NODE}VOLUME /data\n",
    ),
    "BuildKit and the whole context": ({}, {}, BUILDKIT_STEPS),
    "nothing special": ({}, {}, COPY_NODE),
}
# The other engines differ only in who creates the containers, and in which builder they have.
# On Docker, Compose creates them for every project, so one with nothing special adds no case there.
if ENGINE == "docker":
    NAMES = [name for name in PROJECTS if name != "nothing special"]
else:
    NAMES = ["names and networks", "nothing special"]


@pytest.fixture
def project(base_image, tmp_path):
    project = Project(tmp_path / "lab", "lab", base_image)
    if ENGINE == "podman":
        project.environment["DOCKER_BUILDKIT"] = "0"
    yield project
    wipe(project.name)


def write_project(project, name):
    keys, sections, steps = PROJECTS[name]
    services = {}
    for number, service in enumerate("ab"):
        own_keys = json.loads(json.dumps(keys).replace("@", service))
        services[service] = {**NODE, **own_keys, "environment": {**VARIABLES, "ID": str(number)}}
    files = {
        "compose.yml": json.dumps({"services": services, **sections}),
        "Dockerfile": f"FROM {project.variables['VOTESYNC_BASE_IMAGE']}\n{steps}",
        "Dockerfile.dockerignore": "**/*.env\n",
        "node.env": "COURSE=ds\n",
    }
    for file, text in files.items():
        (project.directory / file).write_text(text, "utf-8")
    shutil.copy(ROOT / "examples/nodes/ricart_agrawala.py", project.directory / "node.py")
    project.output.parent.mkdir()


def list_container_ids(project):
    return sorted(docker("ps", "--all", "--quiet", "--filter", f"label={LABEL}={project.name}").split())


def describe_containers(project):
    """Return what a user can see of the containers, without what differs between any two starts."""
    described = []
    for service in "ab":
        container = project.inspect(service)
        config = container["Config"]
        mounts = {(each["Destination"], each["Type"], each["RW"]) for each in container["Mounts"]}
        sources = {each.get("Name") or each["Source"] for each in container["Mounts"] if each["Destination"] != "/data"}
        variables = sorted(each for each in config["Env"] if not each.startswith(("CLUSTER_ID=", "HOSTNAME=")))
        files = sorted(docker("exec", container["Id"], "find", "/app", "-type", "f", "-printf", "%p %m %U\n").splitlines())
        network_names = sorted(container["NetworkSettings"]["Networks"])
        described.append(
            (container["Name"], config["Entrypoint"], config["Cmd"], variables, mounts, sources, network_names, files)
        )
    return described


@pytest.mark.parametrize("name", NAMES)
def test_up_and_compose_start_the_same_containers_and_leave_those_of_the_other_alone(project, name):
    write_project(project, name)
    project.variables |= SAME_BUILDS
    for file in ".dockerignore", "Dockerfile.dockerignore":  # or else `up` adds this after Compose has built
        (project.directory / file).write_text("**/*.env\n.votesync\nshared_data\n", "utf-8")
    project.compose("up", "--build", "--detach")
    by_compose = describe_containers(project)
    started = list_container_ids(project)
    project.cli("send", "this changes the context", "--timeout", "180")
    if ENGINE != "podman":  # there `up` builds with `docker build`, whose image lacks the labels of Compose
        assert "Everything is up to date" in project.cli(*UP).stdout
        assert list_container_ids(project) == started
    project.compose("down", "--volumes", "--rmi", "local", "--timeout", "0")

    project.cli(*UP)
    assert describe_containers(project) == by_compose
    started = list_container_ids(project)
    project.cli("send", "so does this", "--timeout", "180")
    assert "Everything is up to date" in project.cli(*UP).stdout
    project.compose("up", "--detach")
    assert list_container_ids(project) == started
    assert "older settings" not in project.cli("status").stdout

    project.cli("verify")
    project.cli("down")
    assert containers("lab") == networks("lab") == []


def test_an_edit_always_arrives_and_without_one_nothing_is_recreated(project):
    write_listeners(project)
    project.edit("Dockerfile", COPY_NODE, "COPY . /app/\n")
    (project.directory / "notes.txt").touch()
    project.output.with_name("seed.txt").touch()
    project.compose("up", "--build", "--detach")
    (project.directory / "notes.txt").unlink()
    project.cli(*UP, "--fresh")
    project.output.write_text("the nodes write\n", "utf-8")
    started = list_container_ids(project)
    project.cli(*UP)
    assert list_container_ids(project) == started
    (project.directory / "added.txt").touch()
    project.cli(*UP)
    for service in "ab":
        files = docker("exec", project.inspect(service)["Id"], "find", "/app", "-name", "*.txt", "-o", "-name", ".votesync")
        assert sorted(files.split()) == ["/app/added.txt", "/app/shared_data/seed.txt"]


@mark_long_unless("docker", "podman")  # one for each builder
def test_an_unchanged_project_runs_without_the_registry_of_its_base(project):
    write_listeners(project)
    base = f"{os.environ['MACHINE_REGISTRY']}/base"
    docker("tag", project.variables["VOTESYNC_BASE_IMAGE"], base)
    project.edit("Dockerfile", project.variables["VOTESYNC_BASE_IMAGE"], base)
    project.cli(*UP)
    project.cli("down")
    docker("rmi", base)  # BuildKit keeps a base that it has pulled only in its cache
    assert "cannot reach a registry" in project.cli(*UP).stderr
    assert list_running(project) == ["lab-a-1", "lab-b-1"]


@mark_long_unless("docker", "podman")
def test_a_build_by_hand_gets_no_key_of_the_cluster(project):
    base = project.variables["VOTESYNC_BASE_IMAGE"]
    recipe = f"FROM {base}\nCOPY . /app"
    (project.directory / "app.Dockerfile").write_text(recipe, "utf-8")  # for Podman, whose builder needs a file
    build = {"dockerfile": "app.Dockerfile"} if ENGINE == "podman" else {"dockerfile_inline": recipe}
    write_override(project, {"app": {"image": "app", "build": build}})
    (project.directory / ".dockerignore").write_bytes(b"\xef\xbb\xbf.votesync/\r\n!**/*.pem")
    project.cli("generate", "--nodes", "1", "--clients", "0", "--tls")
    (project.directory / "mine.pem").touch()
    project.compose("build", "app")
    assert docker("run", "--rm", "--network", "none", "app", "find", "/app", "-name", "*.pem") == "/app/mine.pem\n"


@pytest.mark.skipif(ENGINE != "docker", reason="Compose reads the files in the same way on the others")
def test_another_service_without_its_env_file_and_an_old_record_of_images_recreate_nothing(project):
    write_project(project, "nothing special")
    project.cli(*UP)
    project.edit("compose.yml", '"a": {"build"', '"other": {"image": "none", "env_file": "missing.env"}, "a": {"build"')
    (project.directory / ".votesync/images.json").write_text("{", "utf-8")
    assert "Everything is up to date" in project.cli(*UP).stdout


@pytest.mark.skipif(ENGINE != "docker", reason="Compose builds in the same way on the others")
def test_a_build_that_only_compose_can_read_gets_none_of_the_clusters_data(project):
    write_project(project, "BuildKit and the whole context")
    (project.directory / "base.yml").write_text("services: {base: {build: .}}", "utf-8")
    project.edit("compose.yml", '"a": {"build": "."', '"a": {"extends": {"file": "base.yml", "service": "base"}')
    project.cli(*UP)
    project.cli("send", "this changes the context", "--timeout", "180")
    assert "Everything is up to date" in project.cli(*UP).stdout
    (project.directory / "notes.txt").touch()
    assert "Recreating a" in project.cli(*UP).stderr
    assert ".votesync" not in docker("exec", project.inspect("a")["Id"], "ls", "-A", "/app").split()


@pytest.mark.skipif(ENGINE != "docker", reason="the wait is the same on the others")
def test_a_client_starts_after_the_health_check_that_it_depends_on(project):
    write_project(project, "nothing special")
    check = {"test": "echo >> /shared/checks; test $$(wc -l < /shared/checks) -ge 8", "interval": "1s", "retries": 99}
    client = {**NODE, "x-votesync": {"role": "client"}, "command": "cp /shared/checks /shared/seen"}
    client["depends_on"] = {"a": {"condition": "service_healthy"}}
    override = {"services": {"a": {"healthcheck": check}, "client": client}}
    (project.directory / "compose.override.yml").write_text(json.dumps(override), "utf-8")
    project.cli(*UP)
    project.cli("wait")
    assert len((project.output.parent / "seen").read_bytes()) >= 8


@pytest.mark.skipif(ENGINE not in {"userns", "rootless"}, reason="these map the users of a container")
def test_the_example_of_the_assignment_runs_and_its_output_is_the_users(project):
    copy_quick_assignment(project.directory)
    project.compose("up", "--build", "--detach")
    project.cli("wait", "--timeout", "180")
    assert project.result()["blocks"] == 10
    project.assert_files_are_the_users()


@pytest.mark.skipif(ENGINE not in {"docker", "rootless"}, reason="Compose creates the containers of one, votesync of the other")
def test_a_volume_survives_an_edit_and_a_failed_start(project):
    write_project(project, "nothing special")
    project.edit("Dockerfile", COPY_NODE, f"{COPY_NODE}VOLUME /data\n")
    project.cli(*UP)
    first = project.inspect("a")["Id"]
    docker("exec", first, "touch", "/data/state")
    project.edit("node.py", "\nimport ", "\nraise SystemExit(3)\nimport ")
    assert "exit code 3" in project.cli(*UP, code=1).stderr
    project.edit("node.py", "raise SystemExit(3)", "")
    project.cli(*UP)
    assert project.inspect("a")["Id"] != first
    assert docker("exec", project.inspect("a")["Id"], "ls", "/data") == "state\n"

    (project.directory / "compose.yml").write_text("services: [", "utf-8")
    project.cli("down")
    assert containers("lab") == []


# The following nodes only listen, and end at once. What Compose does with them is the same on all engines.
on_docker = pytest.mark.skipif(ENGINE != "docker", reason="Compose does the same on the others")
LISTENER = """\
import signal, socket, sys
signal.signal(signal.SIGTERM, lambda *_: sys.exit("last words"))
server = socket.create_server(("", 5000))
signal.pause()
"""
NEVER_HEALTHY = {"test": "false", "interval": "1h"}


def write_listeners(project, **services):
    write_project(project, "nothing special")
    (project.directory / "node.py").write_text(LISTENER, "utf-8")
    write_override(project, services)


def write_override(project, services, **sections):
    (project.directory / "compose.override.yml").write_text(json.dumps({"services": services, **sections}), "utf-8")


def declare_service(project, command, **keys):
    return {"image": project.variables["VOTESYNC_BASE_IMAGE"], "command": command, "init": True, **keys}


def list_running(project):
    return sorted(docker("ps", "--filter", f"label={LABEL}={project.name}", "--format", "{{.Names}}").split())


def list_steps(rows):
    return [(row["kind"], row["service"], row["reason"]) for row in rows]


@on_docker
def test_as_released_the_steps_are_reported_and_recorded_and_other_services_are_left_alone(project):
    client = declare_service(project, "true", **{"x-votesync": {"role": "client"}})
    services = {"client": client, "store": declare_service(project, "sleep 600"), "a": {"depends_on": ["store"]}}
    write_listeners(project, **services)
    created = [("create", name, "not created yet") for name in ("a", "b", "client")]
    assert list_steps(project.rows(*UP, "--dry-run")) == created
    (started,) = project.rows(*UP)
    assert list_steps(started["operations"]) == created
    assert [started[key] for key in ("engine", "nodes", "clients", "formed", "leader")] == ["docker", 2, 1, True, None]
    assert "lab-store-1" not in containers("lab")

    project.compose("up", "--detach", "store")
    docker("wait", "lab-client-1")
    docker("kill", "lab-a-1")
    write_override(project, {**services, "b": {"environment": {"EDITED": "1"}}})
    changes = [("start", "a", "exited with code 137"), ("recreate", "b", "configuration changed")]
    assert list_steps(project.rows(*UP, "--dry-run")) == [*changes, ("nothing", "client", "finished")]
    finished = project.inspect("client")["State"]
    assert list_steps(project.rows(*UP)[0]["operations"]) == changes
    assert project.inspect("client")["State"] == finished
    logs = [path.read_text("utf-8") for path in project.directory.glob(".votesync/runs/*/votes/*.log")]
    assert any("last words" in log for log in logs)

    docker("pause", "lab-a-1")
    assert list_steps(project.rows(*UP)[0]["operations"]) == [("unpause", "a", "paused")]
    (removed,) = project.rows("down")
    assert removed["removed"] == ["client", "b", "a"]
    assert containers("lab") == list_running(project) == ["lab-store-1"]


@on_docker
def test_an_image_that_exists_needs_neither_its_registry_nor_the_build_of_another_service_and_hooks_run(project):
    loaded = "lab-loaded"
    pulled = "localhost:1/lab"
    for name in loaded, pulled:
        docker("tag", project.variables["VOTESYNC_BASE_IMAGE"], name)
    services = {"builder": {"image": loaded, "build": "./missing"}}
    for number, keys in enumerate([{"image": loaded}, {"image": pulled, "pull_policy": "always"}]):
        services["ab"[number]] = {
            **declare_service(project, "python3 -m http.server 5000", **keys),
            "environment": {"ID": str(number), "PORT": "5000", "PEERS": "a,b"},
            "volumes": ["./shared_data:/shared"],
            "pre_stop": [{"command": ["touch", f"/shared/hook-{number}"]}],
        }
    services["client"] = {"image": pulled, "command": "true", "x-votesync": {"role": "client"}}
    (project.directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
    printed = project.cli(*UP).stderr
    assert f"So {loaded} will be used without any edit since the last build." in printed
    assert "could not pull the images" in printed
    project.cli("wait")
    assert list_running(project) == ["lab-a-1", "lab-b-1"]
    write_override(project, {"a": {"pre_stop": [{"command": ["false"]}], "labels": {"edited": "1"}}})
    assert "Continuing without it." in project.cli(*UP).stderr
    (project.directory / "compose.override.yml").unlink()
    project.cli("down")
    assert sorted(path.name for path in project.output.parent.glob("hook-*")) == ["hook-0", "hook-1"]


def test_the_user_of_an_image_can_write_to_a_new_mount_and_nobody_else(project):
    steps = "RUN echo app:x:4321:4321::/:/bin/sh >> /etc/passwd\nUSER app\n"
    node = {"build": ".", "init": True, "command": "sh -c 'echo visit >> /data/log; sleep 600'", "volumes": ["./data:/data"]}
    files = {
        "compose.yml": json.dumps({"services": {"a": node, "b": node}}),
        "Dockerfile": f"FROM {project.variables['VOTESYNC_BASE_IMAGE']}\n{steps}",
        ".env": "VOTESYNC_OUTPUT=data/log\n",
    }
    for file, text in files.items():
        (project.directory / file).write_text(text, "utf-8")
    started = project.cli(*UP)
    if ENGINE in {"rootless", "podman"}:
        assert 'add `user: "0:0"`' in started.stderr
        (project.directory / "compose.override.yml").write_text("services: {a: {user: '0:0'}, b: {user: '0:0'}}", "utf-8")
        project.cli(*UP)
    log = project.directory / "data/log"
    until(lambda: log.exists() and log.read_text("utf-8") == "visit\n" * 2, "both nodes write")
    project.assert_nobody_else_can_write()
    project.cli(*UP, "--fresh")
    until(lambda: log.read_text("utf-8") == "visit\n" * 2, "both nodes write to the new file")
    project.assert_nobody_else_can_write()


@on_docker
def test_a_file_without_peers_starts_after_its_dependency_and_keeps_its_files(project):
    write_listeners(project)
    check = {"test": "test -e /tmp/checked || ! touch /tmp/checked", "interval": "1s", "retries": 99}
    node = {**NODE, "environment": {"PORT": "5000"}, "depends_on": {"store": {"condition": "service_healthy"}}}
    services = {"a": node, "b": node, "client": {"build": ".", "command": "true"}}
    services["store"] = declare_service(project, "sleep 600", healthcheck=check)
    services["side"] = declare_service(project, "sleep 600", network_mode="service:a")
    text = json.dumps({"services": services})
    file = project.directory / "compose.yml"
    file.write_text(text.replace("volumes", "volums"), "utf-8")
    assert "volums" in project.cli(*UP, code=2).stderr
    file.write_text(text, "utf-8")
    assert "Taken as the nodes: a, b. Taken as the clients: client." in project.cli(*UP).stderr
    assert project.inspect("store")["State"]["Health"]["Status"] == "healthy"

    project.compose("up", "--detach", "--no-deps", "side")
    docker("wait", "lab-client-1")
    docker("kill", "lab-a-1")
    again = project.cli(*UP)
    assert "up -d --no-deps --force-recreate side" in again.stderr
    assert "client has ended with exit code 0" in again.stdout
    assert "--force-recreate side" in project.cli("restart", "a").stderr
    for refused in "send hello", "up --nodes 3", "up --force", "generate":
        project.cli(*refused.split(), code=2)
    assert "Taken as the nodes: a, b." in project.cli("down", "--volumes").stderr
    assert (containers("lab"), list_running(project)) == (["lab-side-1", "lab-store-1"], ["lab-side-1"])
    assert file.read_text("utf-8") == text


@on_docker
@pytest.mark.parametrize("role", ["client", "other"])
def test_a_job_completes_before_the_nodes_start_and_does_not_run_again_beside_them(project, role):
    write_listeners(project)
    job = {**NODE, "command": "sh -c 'echo ran >> /shared/runs'", "x-votesync": {"role": role}}
    node = {**NODE, "environment": {"PORT": "5000"}, "command": "sh -c 'cat /shared/runs && exec python3 /app/node.py'"}
    node["depends_on"] = {"job": {"condition": "service_completed_successfully"}}
    for command, code in ("sh -c 'echo boom; exit 3'", 1), (job["command"], 0):
        services = {"a": node, "b": node, "job": job | {"command": command}}
        (project.directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
        assert ("job | boom" in project.cli(*UP, code=code).stderr) == bool(code)
    assert "has ended" not in project.cli(*UP).stdout
    if role == "other":
        project.compose("up", "--detach", "--no-deps", "--force-recreate", "b")  # its label no longer names the job
        docker("rm", "lab-job-1")
    docker("kill", "lab-a-1")
    project.cli(*UP)
    assert list_running(project) == ["lab-a-1", "lab-b-1"]
    assert (project.output.parent / "runs").read_text("utf-8") == "ran\n"


@on_docker
def test_a_job_is_built_like_a_node_named_after_an_edit_and_removed_by_down(project):
    write_listeners(project)
    project.edit("Dockerfile", COPY_NODE, "COPY . /app/\n")
    project.edit("Dockerfile.dockerignore", "**/*.env", "compose.yml")
    node = {**NODE, "depends_on": {"job": {"condition": "service_completed_successfully"}}}
    services = {"a": node, "b": node, "job": {**NODE, "command": "test ! -e /app/.votesync", "container_name": "once"}}
    (project.directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
    project.cli(*UP)
    assert "Everything is up to date" in project.cli(*UP).stdout
    project.edit("compose.yml", "test ! -e", "test -e")
    assert "The job job was edited" in project.cli(*UP).stdout
    assert "Left to Compose" not in project.cli("down").stderr
    assert containers("lab") == networks("lab") == []


@on_docker
def test_an_edited_database_is_named_until_the_advised_command_has_run(project):
    write_listeners(project)
    node = {**NODE, "depends_on": ["db"]}
    services = {"a": node, "b": node, "db": {"build": NODE["build"], "command": "sleep 600", "init": True}}
    (project.directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
    project.cli(*UP)
    project.edit("compose.yml", "sleep 600", "sleep 601")
    said = project.cli(*UP).stdout
    assert "Nothing was restarted.\nThe service db was edited" in said
    assert "up -d --no-deps db`" in said
    project.compose("up", "-d", "--no-deps", "db")
    assert "Everything is up to date" in project.cli(*UP).stdout


@on_docker
def test_a_job_is_built_after_the_image_of_the_node_or_the_job_from_which_it_starts(project):
    write_listeners(project)
    (project.directory / "Dockerfile.job").write_text("FROM lab-a\nCMD test -e /app/new\n", "utf-8")
    (project.directory / "Dockerfile.seed").write_text("FROM lab-job\n", "utf-8")
    completed = {"condition": "service_completed_successfully"}
    node = {**NODE, "depends_on": {"seed": completed}}
    services = {"a": node, "b": node, "job": {"build": {"context": ".", "dockerfile": "Dockerfile.job"}}}
    services["seed"] = {"build": {"context": ".", "dockerfile": "Dockerfile.seed"}, "depends_on": {"job": completed}}
    (project.directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
    project.compose("build", "a")
    project.edit("Dockerfile", COPY_NODE, f"{COPY_NODE}RUN touch /app/new\n")
    project.cli(*UP)


@on_docker
def test_only_commands_that_compare_settings_ask_compose(project, tmp_path, monkeypatch):
    write_project(project, "nothing special")
    project.cli(*UP)
    project.cli("send", "hello", "--timeout", "180")
    project.edit("compose.yml", '"ID": "1"', '"ID": "1", "EDITED": "1"')
    calls = tmp_path / "calls"
    calls.touch()
    for program in "docker", "docker-compose":
        (tmp_path / program).write_text(f'#!/bin/sh\necho "$*" >> {calls}\nexec {shutil.which(program)} "$@"\n', "utf-8")
        (tmp_path / program).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    for command in "ps", "tail --no-follow", "verify", "who", "report":
        project.cli(*command.split())
        assert calls.read_text("utf-8") == "", command
    assert "b runs with older settings" in project.cli("status").stdout
    assert "config --hash" in calls.read_text("utf-8")


@on_docker
def test_as_released_a_timeout_rolls_a_new_cluster_back(project):
    write_listeners(project, b={"command": "sleep 600"})
    assert "timed out" in project.cli("up", "--timeout", "2", code=TimedOut.exit_code).stderr.lower()
    assert containers("lab") == networks("lab") == []


@on_docker
def test_a_file_that_compose_refuses_is_not_started(project):
    write_listeners(project)
    write_override(project, {"a": {"restat": "always"}})
    assert "restat" in project.cli(*UP, code=2).stderr
    assert list_container_ids(project) == []


@on_docker
def test_what_compose_cannot_apply_leaves_the_nodes_running(project):
    store = {"store": declare_service(project, "sleep 600")}
    write_listeners(project, **store)
    project.compose("up", "--build", "--detach")
    project.cli(*UP)  # after a build by hand, this may recreate the nodes once
    started = [project.inspect(name)["State"] for name in "ab"]
    write_override(project, {**store, "a": {"restat": "always"}})
    assert "restat" in project.cli(*UP, code=2).stderr
    write_override(project, store, networks={"default": {"internal": True}})
    assert "also used by lab-store-1" in project.cli(*UP, code=1).stderr
    write_override(project, store, networks={"default": {"name": "nonesuch", "external": True}})
    assert "nonesuch declared as external" in project.cli(*UP, code=EnvironmentFault.exit_code).stderr
    base = f"{os.environ['MACHINE_REGISTRY']}/missing"  # a base is pulled first, so that later builds need no network
    write_override(project, {**store, "a": {"image": "lab-never-built", "build": {"args": {"BASE_IMAGE": base}}}})
    image = project.variables["VOTESYNC_BASE_IMAGE"]
    project.edit("Dockerfile", f"FROM {image}", f"ARG BASE_IMAGE={image}\nFROM $BASE_IMAGE")
    assert f"Pulling the image {base}" in project.cli(*UP, code=EnvironmentFault.exit_code).stderr
    write_override(project, store)
    project.edit("Dockerfile", COPY_NODE, f"{BUILDKIT_STEPS}RUNN true\n")
    assert "RUNN" in project.cli(*UP, code=EnvironmentFault.exit_code).stderr
    assert [project.inspect(name)["State"] for name in "ab"] == started


@on_docker
def test_a_rollback_starts_the_nodes_that_compose_could_not_replace(project):
    client = {"client": declare_service(project, "sleep 600", **{"x-votesync": {"role": "client"}})}
    write_listeners(project, **client)
    project.cli(*UP)
    write_override(project, {**client, "a": {"secrets": ["token"]}}, secrets={"token": {"file": "missing"}})
    printed = project.cli(*UP, code=EnvironmentFault.exit_code).stderr
    assert "Compose could not start a" in printed
    assert "stopped until the next `votesync" in printed
    assert list_running(project) == ["lab-a-1", "lab-b-1"]


@on_docker
def test_a_node_whose_inherited_env_file_is_missing_is_refused(project):
    write_project(project, "nothing special")
    (project.directory / "base.yml").write_text("services: {base: {env_file: missing.env}}", "utf-8")
    project.edit("compose.yml", '"a": {"build"', '"a": {"extends": {"file": "base.yml", "service": "base"}, "build"')
    assert "missing.env" in project.cli(*UP, code=2).stderr
    assert not list_running(project)


@on_docker
def test_compose_gets_the_users_env_file_and_a_removed_argument_leaves_the_history(project):
    keys = {"build": {"args": {"TOKEN": "${TOKEN}"}}, "environment": {"TEXT": "${TEXT}${NOT_SET}"}}
    write_listeners(project, a=keys, b={"depends_on": {"a": {"condition": "service_started", "restart": True}}})
    project.edit("Dockerfile", COPY_NODE, f"{COPY_NODE}ARG TOKEN\n")
    project.directory = project.directory.parent
    variables = "COMPOSE_FILE=lab/compose.yml:lab/compose.override.yml\nTEXT=hi\nTOKEN=password\n"
    (project.directory / ".env").write_text(variables, "utf-8")
    assert project.cli(*UP).stderr.count('"NOT_SET" variable is not set') == 1
    assert "TEXT=hi" in project.inspect("a")["Config"]["Env"]
    assert "password" in docker("history", "--no-trunc", "lab-a")
    project.edit(".env", "password", "")
    assert list_steps(project.rows(*UP)[0]["operations"]) == [
        ("recreate", "a", "its image has changed"),
        ("recreate", "b", "Compose would create it differently now"),
    ]
    assert "password" not in docker("history", "--no-trunc", "lab-a")


@on_docker
def test_ctrl_c_ends_compose_and_says_what_runs(project):
    write_listeners(project, a={"healthcheck": NEVER_HEALTHY}, b={"depends_on": {"a": {"condition": "service_healthy"}}})
    with project.begin(*UP, "--no-rollback") as process:
        until(lambda: list_running(project) == ["lab-a-1"], "Compose waits for the health check")
        process.send_signal(signal.SIGINT)
        assert "All services are running except b." in process.communicate(timeout=LIMIT)[1]


@on_docker
def test_ctrl_c_during_a_stop_leaves_the_node_running(project):
    write_listeners(project)
    project.edit("node.py", 'sys.exit("last words")', 'print("ignored", flush=True)')
    project.edit("node.py", "signal.pause()", "while True: signal.pause()")
    project.cli(*UP)
    first_start = project.inspect("a")["State"]["StartedAt"]
    write_override(project, {"a": {"healthcheck": NEVER_HEALTHY}})
    with project.begin(*UP) as process:
        until(lambda: "ignored" in docker("logs", "lab-a-1"), "Compose stops the node")
        process.send_signal(signal.SIGINT)
        assert "All services are running." in process.communicate(timeout=LIMIT)[1]
    assert project.inspect("a")["State"]["StartedAt"] != first_start


def test_an_ordinary_user_catches_two_writers_and_a_killed_test_leaves_no_container(project):
    write_project(project, "nothing special")
    shutil.copy(ROOT / "tests/support/lone_writer.py", project.directory / "node.py")
    project.cli(*UP)
    nodes = list_container_ids(project)
    done = project.cli("chaos", "--kinds", "slow", "--json", code=None)
    found = (done.returncode, json.loads(done.stdout.splitlines()[-1])["reason"])
    may_use_lease = ENGINE in {"rootless", "podman"}  # without systemd, their containers may have no control groups
    assert found == (1, "two-writers") or (may_use_lease and found == (3, "possible-two-writers")), done.stdout
    until(lambda: list_container_ids(project) == nodes, "the first helper is removed")
    with project.begin("chaos", "--kinds", "slow") as process:
        next(line for line in process.stderr if "hold a write" in line)
        process.kill()
    until(lambda: list_container_ids(project) == nodes, "the second helper is removed")
