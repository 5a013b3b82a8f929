"""What votesync asks of an engine under the setups that people have: credential helpers, log drivers, userns-remap, Windows."""

import base64
import contextlib
import hashlib
import json
import os
import sys
from dataclasses import replace
from pathlib import PureWindowsPath

import pytest

from tests.support.docker_api import FakeDocker
from tests.support.projects import generated, parse
from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.connection import open_api
from votesync_cli.cluster.engines.docker.containers import ContainerFinder
from votesync_cli.cluster.engines.docker.contexts import find_endpoint
from votesync_cli.cluster.engines.docker.create import Isolation, create_request
from votesync_cli.cluster.engines.docker.engine import DockerEngine
from votesync_cli.cluster.engines.docker.images.build_context import image_name
from votesync_cli.cluster.engines.docker.images.lookup import find_images
from votesync_cli.cluster.engines.docker.images.provision import ensure_images
from votesync_cli.cluster.engines.docker.preflight import check_mounts
from votesync_cli.cluster.engines.docker.sdk_errors import error_from_text, translate_sdk_errors
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.project.services import Mount
from votesync_cli.errors import EnvironmentFault, UsageError

NODE = """
services:
  a:
    image: img
    environment: {ID: "0", PEERS: "0=a:6000"}
    volumes: ["./shared:/shared", "./data:/data"]
"""
HELPERS = {
    "expired": "echo 'ERROR: your login has expired'; exit 1",
    "confused": "echo 'Please log in first'",
    "working": """echo '{"Username": "me", "Secret": "open sesame"}'""",
}


def project_with(directory, lines=""):
    return parse(NODE + "".join(f"    {line}\n" for line in lines.splitlines()), directory / "compose.yml", "toy", {})


@pytest.fixture
def fake(tmp_path, monkeypatch):
    """An engine that pulls and builds any image. `sent` has the last request to each of these paths."""
    (tmp_path / "bin").mkdir()
    for name, script in HELPERS.items():
        helper = tmp_path / "bin" / f"docker-credential-{name}"
        helper.write_text(f'#!/bin/sh\necho "$1" >> "{tmp_path}/asked"\n{script}\n', "utf-8")
        helper.chmod(0o755)
    docker = tmp_path / "bin/docker"
    docker.write_text("#!/bin/sh\nexit 1\n", "utf-8")  # it has no buildx, whatever this machine has
    docker.chmod(0o755)
    with FakeDocker() as engine:
        engine.sent = {}

        def make_image(exchange):
            path, _, query = exchange.path.partition("?")
            engine.sent[path] = {"query": query, "body": exchange.body, **exchange.headers}
            engine.on("GET", "/images/.*/json", {"Id": "sha256:1", "Config": {}})
            exchange.stream([b'{"status": "done"}\r\n'])

        engine.on("POST", "/(build|images/create)", make_image)
        engine.on("POST", "/images/.*/tag", {})
        monkeypatch.setenv("DOCKER_HOST", engine.host)
        monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
        monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}{os.pathsep}{os.environ['PATH']}")
        yield engine


@contextlib.contextmanager
def connected(directory, config):
    (directory / "config.json").write_text(json.dumps(config), "utf-8")
    api, _ = open_api(5)
    with api:
        yield api


# --- building and inspecting images ---


def project_with_base(fake, directory):
    """Return a generated project, whose base image the engine has."""
    fake.on("GET", "/images/python:3.15-slim/json", {"Id": "sha256:0"})
    return generated(directory, image=image_name("python:3.15-slim"))


def install_docker(directory, build="", *, has_buildx=False):
    """Install a docker command whose build runs this script, and return the file in which it notes each build."""
    note = f'echo "$BUILDX_NO_DEFAULT_ATTESTATIONS/$DOCKER_BUILDKIT $*" >> "{directory}/builds"'
    script = f'#!/bin/sh\n[ "$1" = buildx ] && echo v0.30 && exit {int(not has_buildx)}\n{note}\n{build}\n'
    (directory / "bin/docker").write_text(script, "utf-8")
    return directory / "builds"


def test_a_users_dockerfile_needs_the_docker_command(fake, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", "")
    with connected(tmp_path, {}) as api, pytest.raises(EnvironmentFault, match="The docker command is needed"):
        ensure_images(api, project_with(tmp_path, "build: ."))


def request_own_build(fake, directory, config):
    """Return the request for the container that builds votesync's image, which the engine refuses."""
    bodies = []

    def refuse(exchange):
        bodies.append(json.loads(exchange.body))
        exchange.fail(500, "it broke")

    fake.on("POST", "/containers/create", refuse)
    with pytest.raises(EnvironmentFault, match="could not build the image: it broke"), connected(directory, config) as api:
        ensure_images(api, project_with_base(fake, directory))
    return bodies[0]


def test_votesyncs_own_image_needs_no_docker_command_and_no_network(fake, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", "")
    request = request_own_build(fake, tmp_path, {})
    assert (request["User"], request["HostConfig"]["NetworkMode"]) == ("0:0", "none")


def test_no_proxy_of_the_docker_configuration_gets_into_the_image(fake, tmp_path):
    request = request_own_build(fake, tmp_path, {"proxies": {"default": {"httpProxy": "http://ada:secret@proxy"}}})
    assert [variable for variable in request["Env"] if "secret" in variable] == []


@pytest.mark.parametrize(
    ("engine", "has_buildx", "beginning"),
    [
        pytest.param("Engine", True, "1/ build --load", id="buildx"),
        pytest.param("Engine", False, "1/ build --force-rm", id="the classic builder"),
        pytest.param("Podman Engine", True, "1/0 build --force-rm", id="Podman beside buildx"),
    ],
)
def test_without_compose_docker_builds_as_the_file_says(fake, tmp_path, monkeypatch, engine, has_buildx, beginning):
    monkeypatch.setenv("BUILDX_NO_DEFAULT_ATTESTATIONS", "0")
    monkeypatch.delenv("DOCKER_BUILDKIT", raising=False)
    fake.on("GET", "/version", {"ApiVersion": "1.41", "Components": [{"Name": engine}]})
    builds = install_docker(tmp_path, has_buildx=has_buildx)
    with connected(tmp_path, {}) as api:
        ensure_images(api, project_with(tmp_path, "build: {context: x, dockerfile: mine, target: small, args: {A: b}}"))
    options = f"--tag img --file {tmp_path}/x/mine --build-arg A=b --target small {tmp_path}/x"
    assert builds.read_text("utf-8") == f"{beginning} {options}\n"
    assert "/build" not in fake.sent


def test_without_a_network_only_an_image_that_exists_is_used(fake, tmp_path, progress):
    install_docker(tmp_path, "echo 'ERROR: failed to solve: base: failed to do request'; exit 1")
    with connected(tmp_path, {}) as api:
        with pytest.raises(EnvironmentFault, match="cannot reach a registry"):
            ensure_images(api, project_with(tmp_path, "build: ."))
        fake.on("GET", "/images/img/json", {"Id": "sha256:1"})
        ensure_images(api, project_with(tmp_path, "build: ."))
    assert progress[-1].endswith("So img will be used without any edit since the last build.")


def test_an_image_that_exists_does_not_hide_a_mistake_in_the_dockerfile(fake, tmp_path):
    install_docker(tmp_path, "echo 'dockerfile parse error on line 2'; exit 1")
    fake.on("GET", "/images/img/json", {"Id": "sha256:1"})
    with connected(tmp_path, {}) as api, pytest.raises(EnvironmentFault, match="parse error"):
        ensure_images(api, project_with(tmp_path, "build: ."))


def test_an_image_is_inspected_once_for_all_of_its_tags(fake, tmp_path):
    fake.on("GET", "/images/img:[ab]/json", {"Id": "sha256:1", "RepoTags": ["img:a", "img:b"]})
    fake.on("GET", "/images/img:c/json", {"Id": "sha256:2", "RepoTags": ["img:c"]})
    with connected(tmp_path, {}) as api:
        images = find_images(api, ["img:a", "img:missing", "img:c", "img:b"])
    assert {name: image["Id"] for name, image in images.items()} == {
        "img:a": "sha256:1",
        "img:b": "sha256:1",
        "img:c": "sha256:2",
    }
    assert "GET /images/img:b/json" not in fake.asked


def test_only_an_image_from_which_the_labels_may_be_inherited_is_inspected(fake, tmp_path):
    composed = {labels.SERVICE: "a", labels.NUMBER: "1", labels.IMAGE: "built"}
    summaries = [
        {"Id": "by-id", "ImageID": "built", "Labels": composed},
        {"Id": "by-manifest", "ImageID": "index", "ImageManifestDescriptor": {"digest": "built"}, "Labels": composed},
        {"Id": "by-hand", "ImageID": "committed", "Labels": composed},
    ]
    fake.on("GET", "/containers/json", summaries)
    fake.on("GET", "/images/committed/json", {"Config": {"Labels": composed}})
    with connected(tmp_path, {}) as api:
        found = ContainerFinder(api).list_ours(project_with(tmp_path))
    assert [summary["Id"] for summary in found] == ["by-id", "by-manifest"]
    assert [request for request in fake.asked if "/images/" in request] == ["GET /images/committed/json"]


# --- credential helpers ---


@pytest.mark.parametrize("config", [{"credsStore": "missing"}, {"credHelpers": {"gcr.io": "expired"}}], ids=str)
def test_the_node_image_is_built_without_asking_a_credential_helper(fake, tmp_path, config, progress):
    request_own_build(fake, tmp_path, config)
    assert not (tmp_path / "asked").exists()
    assert not [line for line in progress if "credential" in line]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("helper", ["missing", "expired", "confused"])
def test_an_image_is_pulled_without_a_login_if_the_helper_fails(fake, tmp_path, helper, progress):
    with connected(tmp_path, {"credsStore": helper}) as api:
        ensure_images(api, project_with(tmp_path))
    assert "X-Registry-Auth" not in fake.sent["/images/create"]
    (note,) = (line for line in progress if line.startswith("note:"))
    assert f"docker-credential-{helper}" in note


def test_a_working_helper_is_used_for_a_pull(fake, tmp_path):
    with connected(tmp_path, {"credsStore": "working"}) as api:
        ensure_images(api, project_with(tmp_path))
    assert json.loads(base64.urlsafe_b64decode(fake.sent["/images/create"]["X-Registry-Auth"]))["Password"] == "open sesame"


def test_a_service_of_a_swarm_is_created_although_the_helper_fails(fake, tmp_path):
    fake.on("POST", "/services/create", {"ID": "s1"})
    with connected(tmp_path, {"credsStore": "missing"}) as api:
        SwarmManager(api).create("a", {"task_template": {"ContainerSpec": {"Image": "img"}}})
    assert fake.asked[-1] == "POST /services/create"


# --- failures of the SDK ---


@pytest.mark.parametrize(
    "config", [{"auths": {"x": {"auth": "no base64"}}}, {"auths": {"x": "y"}}, {"auths": [1]}, [1]], ids=str
)
def test_an_invalid_configuration_of_docker_is_named(fake, tmp_path, config):
    with pytest.raises(EnvironmentFault, match=f"{tmp_path}/config.json is invalid"), connected(tmp_path, config):
        pass


def test_a_damaged_context_is_reported(fake, tmp_path, monkeypatch):
    meta = tmp_path / "contexts" / "meta" / hashlib.sha256(b"lab").hexdigest() / "meta.json"
    meta.parent.mkdir(parents=True)
    meta.write_text("{", "utf-8")
    monkeypatch.delenv("DOCKER_HOST")
    with (
        pytest.raises(EnvironmentFault, match=r"context lab in .* cannot be read"),
        connected(tmp_path, {"currentContext": "lab"}),
    ):
        pass


def add_context(directory, name, host):
    context_id = hashlib.sha256(name.encode()).hexdigest()
    meta = directory / "contexts" / "meta" / context_id / "meta.json"
    meta.parent.mkdir(parents=True)
    meta.write_text(json.dumps({"Name": name, "Endpoints": {"docker": {"Host": host, "SkipTLSVerify": False}}}), "utf-8")
    return directory / "contexts" / "tls" / context_id / "docker"


def test_a_context_is_found_without_a_config_file(fake, tmp_path, monkeypatch):
    add_context(tmp_path, "lab", fake.host)
    monkeypatch.delenv("DOCKER_HOST")
    monkeypatch.setenv("DOCKER_CONTEXT", "lab")
    DockerEngine.connect().close()
    assert "GET /info" in fake.asked


def test_the_certificates_of_a_context_are_used(fake, tmp_path, monkeypatch):
    tls_dir = add_context(tmp_path, "lab", "tcp://lab.invalid:2376")
    tls_dir.mkdir(parents=True)
    for name in ("ca.pem", "cert.pem", "key.pem"):
        (tls_dir / name).touch()
    monkeypatch.delenv("DOCKER_HOST")
    monkeypatch.setenv("DOCKER_CONTEXT", "lab")
    tls = find_endpoint().tls
    assert (tls.verify, tls.ca_cert) == (True, str(tls_dir / "ca.pem"))
    assert tls.cert == (str(tls_dir / "cert.pem"), str(tls_dir / "key.pem"))


def stream_events(*events):
    return lambda exchange: exchange.stream([json.dumps(event).encode() + b"\r\n" for event in events])


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        pytest.param(stream_events({"errorDetail": {"message": "it broke"}}), "it broke", id="without the deprecated field"),
        pytest.param(lambda exchange: exchange.stream([b'{"stream": "Ste']), "Unterminated string", id="cut within an event"),
    ],
)
def test_an_error_in_a_stream_is_reported(fake, tmp_path, answer, message):
    fake.on("POST", "/images/create", answer)
    with pytest.raises(EnvironmentFault, match=message), connected(tmp_path, {}) as api:
        ensure_images(api, project_with(tmp_path))


def test_a_failed_build_shows_the_output_of_its_last_step_as_text(fake, tmp_path, progress):
    install_docker(tmp_path, r"printf 'Step 1/2 : FROM base\nStep 2/2 : RUN make\n\033[91mno rule\007\ncode 2\n'; exit 1")
    with pytest.raises(EnvironmentFault, match="code 2"), connected(tmp_path, {}) as api:
        ensure_images(api, project_with(tmp_path, "build: ."))
    assert progress[-4:-1] == ["Step 2/2: RUN make", "  build | Step 2/2 : RUN make", "  build | no rule"]


@pytest.mark.parametrize("error", ["the --mount option requires BuildKit.", "parse error line 2: Unknown flag: link"])
def test_a_dockerfile_that_needs_buildkit_gets_a_hint(fake, tmp_path, error):
    install_docker(tmp_path, f"echo '{error}'; exit 1")
    with pytest.raises(EnvironmentFault, match="needs BuildKit") as raised, connected(tmp_path, {}) as api:
        ensure_images(api, project_with(tmp_path, "build: ."))
    assert "buildx" in raised.value.hint


def test_a_bug_of_votesync_is_not_blamed_on_docker():
    with pytest.raises(KeyError), translate_sdk_errors("dance"):
        {}["key"]


# --- what a container is created with ---


def host_config(project, isolation=None):
    return create_request(project, project.nodes[0], isolation or Isolation(), image_id="", compose_hash="")["HostConfig"]


BOUNDED = {"Type": "json-file", "Config": {"max-size": "100m", "max-file": "5"}}


@pytest.mark.parametrize(
    ("lines", "config"),
    [
        ("", BOUNDED),
        ("logging: {options: {max-size: 1g}}", {"Type": "json-file", "Config": {"max-size": "1g", "max-file": "5"}}),
        ("logging: {driver: journald, options: {tag: x}}", {"Type": "journald", "Config": {"tag": "x"}}),
    ],
)
def test_the_log_driver_is_never_left_to_the_engine(tmp_path, lines, config):
    assert host_config(project_with(tmp_path, lines))["LogConfig"] == config


@pytest.mark.parametrize("settings", [{}, {"node_image": "mine:1"}], ids=str)
def test_a_generated_file_bounds_the_log_of_every_service_for_docker_compose_too(tmp_path, settings):
    for service in generated(tmp_path, **settings).services:
        assert {"Type": service.logging.driver, "Config": service.logging.options} == BOUNDED


def test_keys_of_the_file_reach_the_engine(tmp_path):
    project = project_with(tmp_path, "ports: ['[::1]:7000-7009:5000']\npids_limit: -1\nhealthcheck: {disable: true}")
    request = create_request(project, project.nodes[0], Isolation(), image_id="", compose_hash="")
    assert request["HostConfig"]["PortBindings"] == {"5000/tcp": [{"HostIp": "::1", "HostPort": "7000-7009"}]}
    assert request["HostConfig"]["PidsLimit"] == -1
    assert request["Healthcheck"] == {"Test": ["NONE"]}


def test_security_options_are_translated_as_compose_does(tmp_path):
    (tmp_path / "profile.json").write_text('{\n  "defaultAction": "SCMP_ACT_LOG"\n}\n', "utf-8-sig")
    config = host_config(project_with(tmp_path, "security_opt: ['seccomp:./profile.json', systempaths=unconfined]"))
    assert config["SecurityOpt"] == ['seccomp={"defaultAction":"SCMP_ACT_LOG"}']
    assert config["MaskedPaths"] == config["ReadonlyPaths"] == []
    assert host_config(project_with(tmp_path, "security_opt: [seccomp=unconfined]"))["SecurityOpt"] == ["seccomp=unconfined"]
    with pytest.raises(UsageError, match=r"absent\.json cannot be read"):
        host_config(project_with(tmp_path, "security_opt: [seccomp=absent.json]"))
    (tmp_path / "large.json").write_bytes(bytes(3 << 20))
    with pytest.raises(UsageError, match=r"large\.json cannot be read: it is larger than 2 MiB"):
        host_config(project_with(tmp_path, "security_opt: [seccomp=large.json]"))


@pytest.fixture
def create_on(fake, tmp_path, monkeypatch):
    """Creates a node on an engine with this `docker info`, and returns its `HostConfig`."""
    requests = []

    def answer(exchange):
        requests.append(json.loads(exchange.body))
        exchange.say({"Id": "c1"})

    def create(info, lines=""):
        fake.on("GET", "/info", info)
        project = project_with(tmp_path, lines)
        with contextlib.closing(DockerEngine.connect()) as engine:
            engine.prepare(project)
            engine.create(project, project.nodes[0])
        return requests[-1]["HostConfig"]

    monkeypatch.setattr("votesync_cli.cluster.engines.docker.config_hash.COMPOSE_COMMANDS", ())
    fake.on("POST", "/containers/create", answer)
    fake.on("POST", "/(networks/create|containers/c1/start)", {})
    return create


@pytest.mark.parametrize(("options", "mode"), [(["name=seccomp,profile=default"], ""), (["name=userns"], "host")])
def test_services_opt_out_of_userns_remap_and_the_user_is_told(create_on, options, mode, progress):
    assert create_on({"SecurityOptions": options})["UsernsMode"] == mode
    assert any("userns_mode: host" in line for line in progress) is bool(mode)


@pytest.mark.parametrize("info", [{"OperatingSystem": "Docker Desktop"}, {"SecurityOptions": ["name=rootless"]}], ids=str)
def test_a_node_that_programs_could_not_reach_is_published_on_loopback(create_on, info):
    assert create_on(info)["PortBindings"] == {"5000/tcp": [{"HostIp": "127.0.0.1", "HostPort": ""}]}
    assert create_on(info, "ports: ['7000:5000']")["PortBindings"] == {"5000/tcp": [{"HostIp": "", "HostPort": "7000"}]}


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, containers run in a virtual machine")
def test_a_node_that_programs_can_reach_is_not_published(create_on):
    assert create_on({"OperatingSystem": "Debian"})["PortBindings"] == {}


SNAP = {"DockerRootDir": "/var/snap/docker/common/var-lib-docker"}


def test_a_snap_does_not_get_the_option_that_it_refuses_and_the_user_is_told(create_on, progress):
    lines = "security_opt: ['no-new-privileges:true', label=disable]"
    assert create_on({"DockerRootDir": "/var/lib/docker"}, lines)["SecurityOpt"] == ["no-new-privileges:true", "label=disable"]
    assert not any("snap" in line for line in progress)
    assert create_on(SNAP, lines)["SecurityOpt"] == ["label=disable"]
    assert any("snap" in line for line in progress)


def test_a_directory_that_a_snap_does_not_see_is_explained(create_on, fake):
    fake.on("POST", "/containers/create", lambda exchange: exchange.fail(400, "bind source path does not exist: /tmp/lab"))
    with pytest.raises(EnvironmentFault, match="is a snap, which does not see"):
        create_on(SNAP)


@pytest.mark.parametrize(("converts", "source"), [(True, "/c/My Lab/data"), (False, "C:\\My Lab\\data")])
def test_the_check_of_the_mounts_sends_the_paths_that_the_containers_get(fake, tmp_path, converts, source):
    checked = []

    def create(exchange):
        checked.extend(json.loads(exchange.body)["HostConfig"]["Mounts"])
        exchange.fail(404, "No such image")

    fake.on("POST", "/containers/create", create)
    project = project_with(tmp_path)
    node = replace(project.nodes[0], volumes=(Mount(PureWindowsPath("C:/My Lab/data"), "/data"),))
    project = replace(project, services=(node,), converts_windows_paths=converts)
    with connected(tmp_path, {}) as api:
        check_mounts(api, project)
    assert [mount["Source"] for mount in checked] == [source]


@pytest.mark.parametrize(
    ("explanation", "message"),
    [
        (
            "invalid mount config for type \"bind\": invalid mount path: 'C:\\lab' mount path must be absolute",
            "The Docker Engine does not support Windows paths such as C:\\lab.",
        ),
        (
            'invalid mount config for type "bind": bind source path does not exist: /c/My Lab',
            "The Docker Engine cannot find the directory /c/My Lab.",
        ),
        (
            "unknown log opt 'max-sise' for json-file log driver",
            "Docker cannot log as the compose file says: unknown log opt 'max-sise' for json-file log driver.",
        ),
    ],
)
def test_complaints_about_a_setup_are_translated(explanation, message):
    assert error_from_text(explanation, "create a").message == message
