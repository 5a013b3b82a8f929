"""Small compose files, and what docker compose makes of them. Expected values are its own.

COMPOSE=/path/to/docker-compose compares the table with the real one, as `docker compose config` answers.
"""

import contextlib
import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from votesync_cli.errors import VotesyncError
from votesync_cli.project.compose_file import load
from votesync_cli.project.sources import find

NODE = """
services:
  a:
    image: img
    command: [a]
    environment: {ID: "0", PEERS: "0=a:6000"}
    volumes: ["./shared:/shared", "./data:/data"]
"""
OVER = "services:\n  a:\n"
Files = dict[str, str]


def with_t(text, *, env="", **variables):
    """A node with one more variable, T."""
    files = {"compose.yml": NODE.replace('"0=a:6000"}', f'"0=a:6000", T: {text}}}')}
    return files | ({".env": env} if env else {}), variables


def over(lines, *, base="", name="compose.override.yml"):
    """A node, with more lines of its own, and a file over it."""
    return {"compose.yml": NODE + base, name: OVER + lines}, {}


# What is in the directory and in the environment, and what the service becomes: a part of it, by field.
CASES: dict[str, tuple[tuple[Files, dict[str, str]], dict[str, Any]]] = {
    # texts
    "a time": (with_t("12:30"), {"T": "12:30"}),
    "yes": (with_t("yes"), {"T": "yes"}),
    "true": (with_t("True"), {"T": "true"}),
    "an octal number": (with_t("010"), {"T": "8"}),
    "no octal number": (with_t("08"), {"T": "8"}),
    "a number with blanks": (with_t("1_000"), {"T": "1000"}),
    "a date": (with_t("2026-01-31"), {"T": "2026-01-31 00:00:00 +0000 UTC"}),
    "an exponent": (with_t("1e3"), {"T": "1000"}),
    "a large number": (with_t("2500000.0"), {"T": "2.5e+06"}),
    "a version": (with_t("3.10"), {"T": "3.1"}),
    "a quoted number": (with_t("'010'"), {"T": "010"}),
    "null": (with_t("null", T="outside"), {"T": "outside"}),
    # variables
    "set": (with_t("'${V}-$V'", V="1"), {"T": "1-1"}),
    "not set": (with_t("'${V}-$V'"), {"T": "-"}),
    "a default": (with_t("'${V:-2} ${E:-3} ${E-4}'", E=""), {"T": "2 3 "}),
    "a nested default": (with_t("'${V:-${W:-${X-deep}}}'"), {"T": "deep"}),
    "an alternative": (with_t("'${V:+is set}${E:+is full}${E+is there}'", V="1", E=""), {"T": "is setis there"}),
    "dollars": (with_t("'$$V costs $5 or 5$'"), {"T": "$V costs $5 or 5$"}),
    "required and set": (with_t("'${V:?must be set}'", V="1"), {"T": "1"}),
    "required": (with_t("'${V:?must be set}'"), {}),
    "required and empty": (with_t("'${V:?must be set}'", V=""), {}),
    "no variable": (with_t("'${1}'"), {}),
    "not closed": (with_t("'${V'"), {}),
    # .env
    "from .env": (with_t("$V", env="V=1"), {"T": "1"}),
    "the environment counts more": (with_t("$V", env="V=1", V="2"), {"T": "2"}),
    "quotes in .env": (with_t("$V", env="W=w\nexport V=\"$W\\t|\" # why\nX='$W'"), {"T": "w\t|"}),
    "a comment in .env": (with_t("$V", env="# all\n\nV=a # b\n"), {"T": "a"}),
    "a damaged .env": (with_t("$V", env="V=a\nthis is it\n"), {}),
    # further files
    "an override": (over("    environment: [T=1]\n"), {"ID": "0", "T": "1"}),
    "docker-compose.override.yml": (over("    user: '7'\n", name="docker-compose.override.yml"), {"user": "7"}),
    "a command is replaced": (over("    command: [b, c]\n"), {"command": ["b", "c"]}),
    "a volume of the same place is replaced": (
        over("    volumes: ['./other:/data:ro', './more:/more']\n"),
        {"volumes": ["shared:/shared", "other:/data:ro", "more:/more"]},
    ),
    "ports are added": (over("    ports: ['1:5', '2:5']\n", base="    ports: ['1:5']\n"), {"ports": ["1:5", "2:5"]}),
    "ports are replaced": (over("    ports: !override ['2:5']\n", base="    ports: ['1:5']\n"), {"ports": ["2:5"]}),
    "ports are removed": (over("    ports: !reset []\n", base="    ports: ['1:5']\n"), {"ports": []}),
    "nothing changes nothing": (over("    user:\n", base="    user: '7'\n"), {"user": "7"}),
    "another kind": (over("    labels: [x=1]\n    volumes: {}\n"), {}),
    "compose.yaml comes first": (
        ({"compose.yaml": NODE + "    user: '1'\n", "compose.yml": NODE, "docker-compose.yml": NODE}, {}),
        {"user": "1"},
    ),
    "COMPOSE_FILE": (
        ({"x.yml": NODE, "y.yml": OVER + "    user: '1'\n", "compose.yml": NODE}, {"COMPOSE_FILE": "x.yml:y.yml"}),
        {"user": "1"},
    ),
    "COMPOSE_FILE in .env": (
        ({"x.yml": NODE + "    user: '2'\n", ".env": "COMPOSE_FILE=x.yml", "compose.yml": NODE}, {}),
        {"user": "2"},
    ),
    "env_file": (
        (
            {
                "compose.yml": NODE + "    env_file: [one, {path: two, required: false}, {path: none, required: false}]\n",
                "one": "ID=9\nT=1\nU=$T$ID",
                "two": "T=$T$V",
            },
            {"V": "v"},
        ),
        {"ID": "0", "T": "1v", "U": "10"},
    ),
    "no env_file": (({"compose.yml": NODE + "    env_file: none\n"}, {}), {}),
    # other ways to write the same
    "yes and no": (({"compose.yml": NODE + "    read_only: yes\n    init: 'off'\n"}, {}), {"read_only": True, "init": False}),
    "the name": (with_t("$COMPOSE_PROJECT_NAME", env="COMPOSE_PROJECT_NAME=it"), {"T": "it"}),
    "the name in the file": (
        ({"compose.yml": "name: ${N:-It}\n" + NODE.replace("[a]", '["$COMPOSE_PROJECT_NAME"]')}, {}),
        {"command": ["it"]},
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_a_file_means_what_compose_makes_of_it(tmp_path, name):
    (files, variables), expected = CASES[name]
    for file, text in files.items():
        (tmp_path / file).write_text(text, "utf-8")
    environment = {"PWD": str(tmp_path), "HOME": "/home/me", **variables}
    if "COMPOSE" in os.environ:
        assert expected.items() <= compose_says(tmp_path, environment, bool(expected)).items()
    if not expected:
        with pytest.raises(VotesyncError):
            read(tmp_path, environment)
        return
    assert expected.items() <= read(tmp_path, environment).items()


def read(directory, environment):
    """What votesync reads."""
    with contextlib.chdir(directory):
        (service,) = load(find(None, environment)).services
    return shown(service, directory)


def shown(service, directory):
    """A service in the words of the table."""
    return {
        **service.environment,
        "command": list(service.command),
        "user": service.user,
        "read_only": service.read_only,
        "init": service.init,
        "ports": [f"{port.published}:{port.target}" for port in service.ports],
        "volumes": [
            f"{mount.source.relative_to(directory)}:{mount.target}{':ro' * mount.read_only}" for mount in service.volumes
        ],
    }


def compose_says(directory, environment, is_valid):
    """What docker compose reads."""
    command = [os.environ["COMPOSE"], "config", "--format", "json"]
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode == 0) is is_valid, done.stderr
    if not is_valid:
        return {}
    service = json.loads(done.stdout.replace("$$", "$"))["services"]["a"]
    return {
        **service["environment"],
        "command": service["command"],
        "user": service.get("user", ""),
        "read_only": service.get("read_only", False),
        "init": service.get("init", False),
        "ports": [f"{port['published']}:{port['target']}" for port in service.get("ports", ())],
        "volumes": [
            f"{Path(mount['source']).relative_to(directory)}:{mount['target']}{':ro' * mount.get('read_only', False)}"
            for mount in service["volumes"]
        ],
    }


def test_a_directory_keeps_the_name_that_it_was_reached_by_and_its_containers(tmp_path):
    real, link = tmp_path / "real", tmp_path / "Link"
    real.mkdir()
    link.symlink_to(real)
    (tmp_path / "all.yml").write_text(NODE, "utf-8")
    (real / "compose.yml").symlink_to(tmp_path / "all.yml")
    projects = {}
    for place in (real, link):
        with contextlib.chdir(place):
            projects[place] = load(find(None, {"PWD": str(place)}))
    assert [project.name for project in projects.values()] == ["real", "link"]
    assert [project.nodes[0].data_dir for project in projects.values()] == [real / "data", link / "data"]
    hashes = {project.nodes[0].config_hash for project in projects.values()}
    assert len(hashes) == 1, "nothing is created anew because somebody came another way"


@pytest.mark.parametrize("line", ["    extends: {service: b}\n", "include: [other.yml]\n"])
def test_what_votesync_does_not_read_is_refused_by_name(tmp_path, line):
    (tmp_path / "compose.yml").write_text(NODE + line, "utf-8")
    with pytest.raises(VotesyncError, match=line.strip().partition(":")[0]) as caught:
        read(tmp_path, {"PWD": str(tmp_path)})
    assert "docker compose config" in caught.value.hint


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
    project = load(find(tmp_path / "compose.yml", {}))
    assert (project.name, project.notes) == ("flat", ())
    node = project.nodes[0]
    assert (node.environment["T"], node.mem_limit, node.ports[0].published) == ("$5", 1 << 29, 7000)
    assert [mount.read_only for mount in node.volumes] == [False, True]
