"""votesync reads compose files as docker compose does: compared with its answers, which tests/compose has recorded."""

import contextlib
import json
from dataclasses import asdict
from pathlib import Path

import pytest

from tests.compose.cases import CASES, NODE, keys, over
from tests.compose.real import ANSWERS, project_directory
from tests.support.posix import needs_posix_paths, needs_symlinks
from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.services import DERIVED_FIELDS
from votesync_cli.errors import ComposeFileError, VotesyncError
from votesync_cli.support.durations import parse_duration

RECORDED = json.loads(ANSWERS.read_text("utf-8"))
POSIX_CASES = {"COMPOSE_FILE", "a volume in the home directory"}  # Windows has another separator, and ignores HOME


def read(directory, environment):
    with contextlib.chdir(directory):
        project = load(find_sources(None, environment))
    project.require_startable()  # the nodes of these files are the user's own, so some errors wait for `up`
    return project


def test_every_case_has_an_answer():
    assert list(RECORDED) == list(CASES), "to record them again: python -m tests.compose.real"


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=needs_posix_paths) if name in POSIX_CASES else name for name in CASES]
)
def test_a_file_means_what_compose_makes_of_it(tmp_path, name):
    case = CASES[name]
    answer = RECORDED[name]
    directory = project_directory(tmp_path)
    environment = case.write(directory)
    if case.is_tolerated:
        assert answer is None
        assert len(read(directory, environment).services) == 1
    elif answer is None or case.error:
        assert (answer is not None) == bool(case.error)
        with pytest.raises(ComposeFileError) as caught:
            read(directory, environment)
        assert case.error in caught.value.message
    else:
        project = read(directory, environment)
        (service,) = project.services
        fields = {name: value for name, value in asdict(service).items() if name not in DERIVED_FIELDS}
        as_json = json.dumps({"project": project.name, **fields}, default=Path.as_posix)
        portable = as_json.replace(tmp_path.as_posix(), "/cases").replace(f'"{tmp_path.drive}/', '"/')
        assert json.loads(portable) == expected_service(answer)
        assert [case.note in note for note in project.notes] == ([True] if case.note else []), project.notes


def expected_service(answer):
    """Every field of a `Service`, from what `docker compose config` printed."""
    health = answer.get("healthcheck", {})
    has_no_health = health.get("disable", False) or health.get("test") == ["NONE"]
    logging = answer.get("logging")
    return {
        "project": answer["name"],
        "name": "a",
        "role": "node",
        "id": 0,
        "source_hash": "",
        "image": answer.get("image", f"{answer['name']}-a"),
        "command": answer["command"] or [],
        "environment": {name: value for name, value in answer["environment"].items() if value is not None},
        "build": expected_build(answer["build"]) if "build" in answer else None,
        "volumes": [
            {"source": mount["source"], "target": mount["target"], "read_only": mount.get("read_only", False)}
            for mount in answer["volumes"]
        ],
        "ports": [expected_port(port) for port in answer.get("ports", ())],
        "labels": answer.get("labels", {}),
        "healthcheck": expected_health(health) if health and not has_no_health else None,
        "disables_healthcheck": has_no_health,
        "depends_on": {name: how["condition"] for name, how in answer.get("depends_on", {}).items() if how["required"]},
        "extra_hosts": [host.replace("=", ":") for host in answer.get("extra_hosts", ())],
        "pids_limit": answer.get("pids_limit"),
        "mem_limit": max(int(answer["mem_limit"]), 0) if "mem_limit" in answer else None,
        "stop_grace_period": parse_duration(answer.get("stop_grace_period", "10s")),
        "restart": answer.get("restart", "no"),
        "logging": {"driver": "", "options": {}} | logging if logging else None,
        **{key: answer.get(key, "") for key in ("user", "working_dir", "userns_mode")},
        **{key: answer.get(key, []) for key in ("cap_add", "cap_drop", "security_opt", "tmpfs", "aliases")},
        **{key: answer.get(key, False) for key in ("read_only", "init")},
    }


def expected_build(build):
    return {
        "context": build["context"],
        "args": build.get("args", {}),
        "dockerfile": "" if build["dockerfile"] == "Dockerfile" else build["dockerfile"],
        "stage": build.get("target", ""),
        "network": build.get("network", ""),
    }


def expected_port(port):
    first, _, last = port.get("published", "0").partition("-")
    host = port.get("host_ip", "")
    return {
        "target": port["target"],
        "published": int(first),
        "published_up_to": int(last or 0),
        "host": f"[{host}]" if ":" in host else host,
    }


def expected_health(health):
    if "test" in health:
        kind, *words = health["test"]
        test = words if kind == "CMD" else ["/bin/sh", "-c", *words]
        defaults = {"test": test, "interval": 30, "timeout": 30, "start_period": 0, "retries": 3}
    else:
        defaults = {"test": [], "interval": 0, "timeout": 0, "start_period": 0, "retries": 0}
    durations = {key: parse_duration(health[key]) for key in ("interval", "timeout", "start_period") if key in health}
    return defaults | durations | {"retries": health.get("retries", defaults["retries"])}


@pytest.mark.parametrize(("command", "operator"), [("a b; c", ";"), ("a > b", ">"), ("a 'b' && c", "&")])
def test_a_shell_operator_in_a_command_gets_a_note(tmp_path, command, operator):
    (tmp_path / "compose.yml").write_text(NODE.replace("[a]", command), "utf-8")
    (note,) = read(tmp_path, {}).notes
    assert note.startswith(f"compose.yml:5: a: no shell runs `command`: votesync passes `{operator}` on")


def test_an_error_in_an_override_does_not_suggest_generating_the_main_file(tmp_path):
    with pytest.raises(ComposeFileError, match=r"^compose\.override\.yml:3: ") as caught:
        read(tmp_path, over("read_only: perhaps").write(tmp_path))
    assert "generate" not in caught.value.hint


@pytest.mark.parametrize("place", ["shell", ".env"])
def test_the_conversion_of_windows_paths_is_asked_for_in_the_shell_or_in_the_env_file(tmp_path, place):
    environment = keys("").write(tmp_path)
    assert not read(tmp_path, environment).converts_windows_paths
    if place == "shell":
        environment["COMPOSE_CONVERT_WINDOWS_PATHS"] = "1"
    else:
        (tmp_path / ".env").write_text("COMPOSE_CONVERT_WINDOWS_PATHS=true\n", "utf-8")
    assert read(tmp_path, environment).converts_windows_paths


@needs_symlinks
def test_a_directory_keeps_the_name_that_it_was_reached_by_and_its_containers(tmp_path):
    real, link = tmp_path / "real", tmp_path / "Link"
    real.mkdir()
    link.symlink_to(real)
    (tmp_path / "all.yml").write_text(NODE, "utf-8")
    (real / "compose.yml").symlink_to(tmp_path / "all.yml")
    projects = {}
    for place in (real, link):
        with contextlib.chdir(place):
            projects[place] = load(find_sources(None, {"PWD": str(place)}))
    assert [project.name for project in projects.values()] == ["real", "link"]
    assert [project.nodes[0].mounted_data_dir for project in projects.values()] == [real / "data", link / "data"]
    hashes = {project.nodes[0].config_hash for project in projects.values()}
    assert len(hashes) == 1, "nothing is recreated because somebody came another way"


@pytest.mark.parametrize("line", ["    extends: {service: b}\n", "include: [other.yml]\n"])
def test_what_votesync_does_not_read_is_refused_by_name(tmp_path, line):
    (tmp_path / "compose.yml").write_text(NODE + line, "utf-8")
    with pytest.raises(VotesyncError, match=line.strip().partition(":")[0]) as caught:
        read(tmp_path, {"PWD": str(tmp_path)})
    assert "compose config" in caught.value.hint


FLAT = """
name: flat
services:
  a:
    command: [a]
    environment: {ID: "0", PEERS: "0=a:6000", T: $$5}
    healthcheck: {test: [CMD, "true"], timeout: 5s, interval: 1m0s, retries: 3, start_period: 1m0s}
    image: img
    mem_limit: "536870912"
    networks: {default: null}
    ports: [{mode: ingress, host_ip: 127.0.0.1, target: 5000, published: "7000", protocol: tcp}]
    volumes:
      - {type: bind, source: /x/shared, target: /shared, bind: {create_host_path: true}}
      - {type: bind, source: /x/data, target: /data, read_only: true, bind: {}}
networks: {default: {name: flat_default}}
"""


def test_what_compose_writes_with_all_in_one_file_is_read_without_a_note(tmp_path):
    (tmp_path / "compose.yml").write_text(FLAT, "utf-8")
    project = load(find_sources(tmp_path / "compose.yml", {}))
    assert (project.name, project.notes) == ("flat", ())
    node = project.nodes[0]
    assert (node.environment["T"], node.mem_limit, node.ports[0].published) == ("$5", 1 << 29, 7000)
    assert [mount.read_only for mount in node.volumes] == [False, True]
