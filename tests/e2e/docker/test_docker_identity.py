"""A cluster has the same identity whether votesync or Compose has started it, and a copy of its project has another one."""

import json
import shutil
import socket
import subprocess

import pytest

import votesync
from tests.e2e.docker.docker_cluster import format_compose_up
from tests.support.waiting import LIMIT


def start(cluster, starter):
    """Start the node, and return what `votesync access` says about it."""
    if starter == "votesync":
        cluster.cli("up", "--engine", "docker", "--timeout", str(LIMIT))
    else:
        subprocess.run(format_compose_up(), cwd=cluster.directory, env=cluster.environment, check=True)
    cluster.cli("send", "--timeout", str(LIMIT), "it runs")
    return json.loads(cluster.cli("access").stdout)


def say_hello(access, cluster_id):
    host, port = access["nodes"]["0"].rsplit(":", 1)
    with socket.create_connection((host, int(port)), LIMIT) as connection, connection.makefile() as replies:
        connection.sendall(json.dumps({"op": "hello", "session": "shop", "cluster_id": cluster_id}).encode() + b"\n")
        return json.loads(replies.readline())


@pytest.mark.parametrize(("first", "second"), [("votesync", "compose"), ("compose", "votesync")])
def test_the_identity_does_not_depend_on_whether_compose_has_started_the_nodes(make_cluster, tmp_path, first, second):
    original = make_cluster("identity")
    original.cli("generate", "--nodes", "1", "--clients", "0", "--insecure")
    identity = start(original, first)["cluster_id"]
    original.cli("down")
    again = start(original, second)
    assert again["cluster_id"] == say_hello(again, identity)["cluster_id"] == identity
    (tmp_path / "access.json").write_text(json.dumps(again), "utf-8")
    with votesync.open(tmp_path / "access.json", timeout=LIMIT) as log:
        assert log.append("for the original").text == "for the original"
    original.cli("down")

    copy = make_cluster("copy")
    copy.variables["COMPOSE_PROJECT_NAME"] = original.name
    shutil.copytree(original.directory, copy.directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.sock"))
    other = start(copy, "compose")
    assert other["cluster"] == again["cluster"]
    assert say_hello(other, identity)["code"] == "wrong_cluster"
    assert say_hello(other, other["cluster_id"])["ok"] is True
