"""What votesync asks of an engine under the setups that people have: credential helpers, log drivers, userns-remap, Windows."""

import base64
import contextlib
import hashlib
import json
import os
from dataclasses import replace
from pathlib import PureWindowsPath

import pytest

from tests.support.docker_api import FakeDocker
from tests.support.projects import generated, parse
from votesync_cli.engines.docker.build_context import write_context
from votesync_cli.engines.docker.connection import open_api
from votesync_cli.engines.docker.create import Isolation, create_request
from votesync_cli.engines.docker.engine import DockerEngine
from votesync_cli.engines.docker.image import ensure_images
from votesync_cli.engines.docker.preflight import check_mounts
from votesync_cli.engines.docker.sdk_errors import error_from_text, translate_sdk_errors
from votesync_cli.engines.swarm.manager import SwarmManager
from votesync_cli.errors import EnvironmentFault
from votesync_cli.project.services import Mount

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
    with FakeDocker() as engine:
        engine.sent = {}

        def make_image(exchange):
            path, _, query = exchange.path.partition("?")
            engine.sent[path] = {"query": query, **exchange.headers}
            engine.on("GET", "/images/.*/json", {"Id": "sha256:1", "Config": {}})
            exchange.stream([b'{"status": "done"}\r\n'])

        engine.on("POST", "/(build|images/create)", make_image)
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


# --- credential helpers ---


@pytest.mark.parametrize("config", [{"credsStore": "missing"}, {"credHelpers": {"gcr.io": "expired"}}], ids=str)
def test_the_node_image_is_built_without_asking_a_credential_helper(fake, tmp_path, config, progress):
    project = generated(tmp_path)
    write_context(project.build.context)
    fake.on("GET", "/images/python:3.12-slim/json", {"Id": "sha256:0"})
    with connected(tmp_path, config) as api:
        ensure_images(api, project)
    assert "networkmode=none" in fake.sent["/build"]["query"]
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


def test_the_dockerfile_of_a_user_is_built_as_the_file_says_and_with_the_logins_that_work(fake, tmp_path):
    (tmp_path / "x").mkdir()
    (tmp_path / "x" / "my.Dockerfile").write_text("FROM mine.invalid/base AS small\n", "utf-8")
    with connected(tmp_path, {"credHelpers": {"gcr.io": "expired", "mine.invalid": "working"}}) as api:
        ensure_images(api, project_with(tmp_path, "build: {context: x, dockerfile: my.Dockerfile, target: small}"))
    query = fake.sent["/build"]["query"].split("&")
    assert {"dockerfile=my.Dockerfile", "target=small"} <= set(query)
    assert "networkmode=none" not in query, "its RUN steps may install packages"
    assert list(json.loads(base64.urlsafe_b64decode(fake.sent["/build"]["X-Registry-Config"]))) == ["mine.invalid"]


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
    with pytest.raises(EnvironmentFault, match="could not read its context"), connected(tmp_path, {"currentContext": "lab"}):
        pass


@pytest.mark.parametrize("path", ["/build", "/images/create"])
def test_a_stream_that_is_cut_within_an_event_is_no_internal_error(fake, tmp_path, path):
    (tmp_path / "Dockerfile").write_text("FROM base\n", "utf-8")
    fake.on("POST", path, lambda exchange: exchange.stream([b'{"stream": "Ste']))
    with pytest.raises(EnvironmentFault, match="Unterminated string"), connected(tmp_path, {}) as api:
        ensure_images(api, project_with(tmp_path, "build: ." if path == "/build" else ""))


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


@pytest.mark.parametrize(("options", "mode"), [(["name=seccomp,profile=default"], ""), (["name=userns"], "host")])
def test_services_opt_out_of_userns_remap_and_the_user_is_told(fake, tmp_path, options, mode, progress, monkeypatch):
    requests = []

    def create(exchange):
        requests.append(json.loads(exchange.body))
        exchange.say({"Id": "c1"})

    monkeypatch.setattr("votesync_cli.engines.docker.config_hash.COMPOSE_COMMANDS", ())
    fake.on("GET", "/info", {"SecurityOptions": options})
    fake.on("POST", "/containers/create", create)
    fake.on("POST", "/(networks/create|containers/c1/start)", {})
    project = project_with(tmp_path)
    with contextlib.closing(DockerEngine.connect()) as engine:
        engine.prepare(project)
        engine.create(project, project.nodes[0])
    assert requests[-1]["HostConfig"]["UsernsMode"] == mode
    assert any("userns_mode: host" in line for line in progress) is bool(mode)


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
