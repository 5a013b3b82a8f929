"""Two clients with one session never count the same message as theirs."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.nodes import ROOT, Nodes
from tests.support.waiting import LIMIT, until


@pytest.fixture
def nodes(tmp_path):
    with Nodes(tmp_path, 1) as cluster:
        yield cluster


def start_client(nodes, **variables):
    environment = {"ID": "0", "NODES": f"0={nodes.addresses[0]}", "SHARED_DIR": str(nodes.shared), "MESSAGES": "20"}
    environment = {**os.environ, "PYTHONPATH": str(ROOT), **environment, **variables}
    command = [sys.executable, "-m", "node_runtime", "client"]
    return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def count_acknowledged(client):
    return sum(json.loads(line)["acked"] for line in client.communicate(timeout=LIMIT)[0].splitlines())


def count_written(nodes):
    return (nodes.shared / "output.txt").read_text().count("Mensagem")


@pytest.mark.parametrize("variables", [{}, {"ID": "1", "SESSION": "0"}], ids=["a replica", "another ID"])
def test_a_second_client_with_the_same_session_is_refused(nodes, variables):
    first = start_client(nodes)
    until((nodes.shared / "history/client_1.jsonl").exists, "the first replica waits for the node")
    second = start_client(nodes, **variables)
    assert "another client is using the session 0" in second.communicate(timeout=LIMIT)[1]
    assert second.returncode == 1
    nodes.start_all()
    assert count_acknowledged(first) == count_written(nodes) == 20
