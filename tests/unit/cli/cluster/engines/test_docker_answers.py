"""What votesync reads from the answers of Docker 20.10, Docker 28.5 and Podman 5.8. The texts were recorded from them."""

import pytest

from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.container_facts import read_container_facts
from votesync_cli.cluster.engines.docker.images.build_output import explain_failed_build, explain_tool_failure, find_last_step
from votesync_cli.cluster.engines.docker.images.pull import PullProgress, RegistryUnreachable
from votesync_cli.cluster.engines.docker.sdk_errors import error_from_text, known_error
from votesync_cli.cluster.engines.docker.tool_output import ToolOutput
from votesync_cli.cluster.project.services import Build

# --- pulls ---


def describe_pull(*events):
    """Return the text after each event, which is a status and a layer, and perhaps the bytes so far and in all."""
    progress = PullProgress()
    texts = []
    for status, layer, *counts in events:
        progress.add({"status": status, "id": layer, "progressDetail": dict(zip(("current", "total"), counts, strict=False))})
        texts.append(progress.describe())
    return texts


def test_a_pull_adds_up_its_layers_and_has_a_total_once_every_size_is_known():
    assert describe_pull(
        ("Pulling from library/python", "3.15-slim"),
        ("Already exists", "a"),
        ("Pulling fs layer", "b"),
        ("Waiting", "c"),
        ("Downloading", "b", 1_000_000, 30_000_000),
        ("Downloading", "c", 500_000, 12_000_000),
        ("Download complete", "c"),
        ("Extracting", "c", 1000, 12_000_000),
        ("Download complete", "b"),
    ) == ["", "", "", "", "1.0 MB", "1.5 MB of 42.0 MB", "13.0 MB of 42.0 MB", "13.0 MB of 42.0 MB", "unpacking 42.0 MB"]


def test_a_layer_without_a_size_shows_its_bytes():
    # containers/podman 5.8, pkg/api/handlers/utils/images.go, CompatPull: the total is the size of the blob, or -1.
    assert describe_pull(("Downloading", "a", 2000, -1), ("Download complete", "a")) == ["2.0 kB", "unpacking 2.0 kB"]


# --- builds ---

DOCKER_OUTPUT = (
    "Step 1/4 : FROM base\n ---> 00000000000a\nStep 2/4 : USER root\n ---> Using cache\n ---> 00000000000b\n"
    "Step 3/4 : RUN make\n ---> Running in 0000000000c1\n ---> 00000000000c\nStep 4/4 : COPY a b\n"
)
PODMAN_OUTPUT = (
    f"STEP 1/4: FROM base\nSTEP 2/4: USER root\n--> Using cache {'b' * 64}\n--> 00000000000b\n"
    "STEP 3/4: RUN make\n--> 00000000000c\n[2/2] STEP 4/4: COPY a b\n"
)


@pytest.mark.parametrize("output", [DOCKER_OUTPUT, PODMAN_OUTPUT], ids=["docker", "podman"])
def test_the_last_step_of_a_build_is_found(output):
    assert find_last_step(output).instruction == "COPY a b"


def not_copied(path):
    return (
        f"COPY failed: file not found in build context or excluded by .dockerignore: stat {path}: file does not exist",
        f'building at STEP "COPY {path} .": checking on sources under "/var/tmp/b": copier: stat: "/{path}": '
        "no such file or directory\n",
    )


def ended(command, code):
    return (
        f"The command '/bin/sh -c {command}' returned a non-zero code: {code}",
        f'building at STEP "RUN {command}": while running runtime: exit status {code}\n',
    )


NO_USER = (
    "unable to find user {0}: no matching entries in passwd file",
    'building at STEP "RUN true": determining run uid: user: unknown user error looking up user "{0}"\n',
)
MISLEADING = 'echo "port is already allocated": no space left on device'
NO_PYTHON = "echo has no Python; exit 78"


@pytest.mark.parametrize("engine", [0, 1], ids=["docker", "podman"])
@pytest.mark.parametrize(
    ("instruction", "errors", "message", "hint"),
    [
        ("COPY notes.txt .", not_copied("notes.txt"), "`COPY notes.txt .`: .dockerignore excludes notes.txt.", "`!notes.txt`"),
        ("COPY gone.txt .", not_copied("gone.txt"), "there is no gone.txt in ", "Create it"),
        ("COPY --from=a notes.txt .", not_copied("notes.txt"), "notes.txt", "Dockerfile, and `build`"),
        ("RUN make", ended("make", 2), "`RUN make`: its command ended with exit code 2.", "See the output"),
        (f"RUN {MISLEADING}", ended(MISLEADING, 1), "exit code 1.", "See the output"),
        ("RUN exit 78", ended("exit 78", 78), "exit code 78.", "See the output"),
        (f"RUN {NO_PYTHON}", ended(NO_PYTHON, 78), "The image base has no Python 3.15 or newer.", "--base-image"),
        ("RUN true", [text.format("root") for text in NO_USER], "The image base has no shell", "--base-image"),
        ("RUN true", [text.format("ada") for text in NO_USER], "ada", "Dockerfile, and `build`"),
        ("COPY a b", ["write /a: no space left on device"] * 2, "The Docker Engine's disk is full.", "docker system df"),
    ],
)
def test_a_failed_build_names_its_own_cause(tmp_path, engine, instruction, errors, message, hint):
    for name in (".dockerignore", "notes.txt"):
        (tmp_path / name).touch()
    (tmp_path / "Dockerfile").write_text("ARG BASE_IMAGE\nFROM $BASE_IMAGE\n", "utf-8")
    step = find_last_step(f"Step 2/2 : {instruction}\n")
    error = explain_failed_build(errors[engine], step, Build(tmp_path, {"BASE_IMAGE": "base"}))
    assert message in error.message
    assert hint in error.hint


@pytest.mark.parametrize(
    ("text", "output", "hint"),
    [
        ("dockerfile parse error on line 2: unknown instruction: FOO", "", "Fix "),
        ("the Dockerfile (Dockerfile) cannot be empty", "", "and `build` in the compose file"),
        ('target stage "nope" could not be found', "", "and `build` in the compose file"),
        ("network nope not found", "Step 2/2 : RUN true\n", "and `build` in the compose file"),
        ("forbidden path outside the build context: ../a", "Step 2/2 : COPY ../a /a\n", "only files that are inside"),
    ],
)
def test_an_unknown_error_of_a_build_points_to_the_users_files(tmp_path, text, output, hint):
    (tmp_path / "Dockerfile").touch()
    error = explain_failed_build(text, find_last_step(output), Build(tmp_path))
    assert text in error.message
    assert hint in error.hint


NO_ANSWER = 'Head "https://hub/v2/x/manifests/1": dial tcp: lookup hub on 10.0.0.1:53: no such host'


@pytest.mark.parametrize(
    ("output", "is_offline"),
    [
        pytest.param(f"failed to solve: x:1: failed to do request: {NO_ANSWER}", True, id="BuildKit"),
        pytest.param('Step 1/2 : FROM x\nGet "https://hub/v2/": context deadline exceeded', True, id="the classic builder"),
        pytest.param('STEP 1/2: FROM x\npinging container registry hub: Get "https://hub/v2/": EOF', True, id="Podman"),
        pytest.param("failed to solve: x:1: docker.io/library/x:1: not found", False, id="a mistyped base"),
        pytest.param('Step 1/2 : FROM x\nHead "https://hub/v2/x/manifests/1": unauthorized', False, id="no login"),
        pytest.param(f"Step 2/2 : ADD https://hub/new.zip /\n{NO_ANSWER}", False, id="a step that needs the network"),
    ],
)
def test_a_build_is_offline_only_if_the_registry_of_its_base_does_not_answer(tmp_path, output, is_offline):
    error = explain_tool_failure(ToolOutput(output, has_failed=True), Build(tmp_path))
    assert isinstance(error, RegistryUnreachable) is is_offline


# --- ports ---


@pytest.mark.parametrize("address", ["127.0.0.1", "[::1]"])
def test_a_current_docker_names_the_port_that_is_taken(address):
    text = f"failed to bind host port for {address}:10001:172.18.0.3:5000/tcp: address already in use"
    assert error_from_text(text, "start a node").message == "Port 10001 is already in use."


# --- containers ---


@pytest.mark.parametrize(
    ("creator", "mode", "networks", "expected"),
    [
        ("compose", "bridge", {"lab_default": {"NetworkID": "n1"}}, "connected"),
        ("compose", "bridge", {"lab_default": {"NetworkID": "lab_default"}}, "connected"),
        ("compose", "bridge", None, "disconnected"),
        ("compose", "bridge", {"bridge": {"NetworkID": "bridge"}}, "disconnected"),
        ("compose", "bridge", {"lab_mine": {"NetworkID": "n2"}}, "unknown"),
        ("compose", "bridge", {"bridge": {"NetworkID": "n0", "IPAddress": "172.17.0.2"}}, "unknown"),
        ("compose", "lab_mine", {}, "unknown"),
        ("votesync", "bridge", {"other": {"NetworkID": "n2"}}, "disconnected"),
    ],
)
def test_a_disconnected_container_is_recognized_on_podman(creator, mode, networks, expected):
    # containers/podman 5.8: NetworkMode in libpod/container.go, and getContainerNetworkInfo in libpod/networking_common.go,
    # where 4.3 has the name of a network as its ID.
    inspected = {
        "HostConfig": {"NetworkMode": mode},
        "NetworkSettings": {"Networks": networks},
        "Config": {"Labels": {labels.HASH: "1"} if creator == "votesync" else {}},
    }
    facts = read_container_facts(inspected, replicas=1, network="lab_default", network_ids=["n1"], mounts=[])
    assert facts.connection == expected


@pytest.mark.parametrize(
    ("name", "remedy"),
    [
        pytest.param("lab-node-1", "give the project another name (-p NAME)", id="a name that Compose has made"),
        pytest.param("lab-peer-1", "change or delete that `container_name` in the compose file", id="the user's own name"),
    ],
)
def test_another_project_name_is_advised_only_if_it_changes_the_taken_name(name, remedy):
    text = f'Conflict. The container name "/{name}" is already in use by container "0123456789abcdef".'
    assert known_error(text, "start node", ["lab-peer-1"]).hint == f"Remove it (docker rm -f 0123456789ab), or {remedy}."
