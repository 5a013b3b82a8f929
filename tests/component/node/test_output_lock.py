"""Two clusters never write one file, whoever has started their nodes."""

import contextlib
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys

import pytest

from node_runtime import platform
from node_runtime.net import admin_client
from node_runtime.output_lock import find_lock_holders
from node_runtime.refusal import WHY
from tests.support.ports import free_ports
from tests.support.waiting import LIMIT, until


class Process:
    """A node of a cluster whose only member is node 0."""

    def __init__(self, directory, cluster, node):
        self.data_dir = str(directory / "data")
        self.port, peer_port = free_ports(2)
        variables = {"ID": str(node), "CLUSTER": cluster, "BIND": "127.0.0.1", "PEERS": f"0=127.0.0.1:{peer_port}"}
        variables |= {"PORT": str(self.port), "CLUSTER_PORT": str(peer_port), "PYTHONPATH": platform.python_path()}
        variables |= {"DATA_DIR": self.data_dir, "SHARED_DIR": str(directory / "shared")}
        command = [sys.executable, "-m", "node_runtime", "node"]
        self.process = subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.DEVNULL)

    def health(self):
        """Return the status and the text of /health, or None."""
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port)) as web:
            web.request("GET", "/health")
            answer = web.getresponse()
            return answer.status, answer.read().decode().strip()
        return None

    def ask(self, **request):
        with socket.create_connection(("127.0.0.1", self.port), LIMIT) as connection, connection.makefile("rb") as replies:
            connection.sendall(json.dumps(request).encode() + b"\n")
            return json.loads(replies.readline())

    def append(self, session):
        return self.ask(op="append", session=session, seq=1, time=1, message=session)

    def stop(self):
        self.process.terminate()
        return self.process.wait(LIMIT)


@pytest.fixture
def start(tmp_path):
    with contextlib.ExitStack() as stack:

        def start_node(name, cluster="lab", node=0):
            process = Process(tmp_path / name, cluster, node)
            stack.callback(process.stop)
            until(process.health, f"{name} answers")
            return process

        yield start_node


@pytest.mark.parametrize(
    ("linked", "cluster", "node"), [("shared", "lab", 0), ("shared/output.txt", "lab", 0), ("shared", "other", 1)]
)
def test_invariant_119_a_node_refuses_a_file_that_another_cluster_writes(tmp_path, start, linked, cluster, node):
    original = start("lab")
    until(lambda: original.health()[0] == 200, "a leader")
    if cluster == "lab":
        shutil.copytree(tmp_path / "lab/data", tmp_path / "copy/data", ignore=shutil.ignore_patterns("*.sock"))
    (tmp_path / "copy" / linked).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / "copy" / linked).symlink_to(tmp_path / "lab" / linked)
    copy = start("copy", cluster, node)
    assert copy.health() == (503, WHY)
    assert admin_client.send_request(copy.data_dir, {"op": "status"}, LIMIT)["why"] == WHY
    for reply in (copy.append("theirs"), copy.ask(op="hello", session="theirs")):
        assert (reply["ok"], reply["code"]) == (False, "unavailable")
    assert original.append("ours")["ok"]
    assert find_lock_holders(str(tmp_path / "copy/shared")) == {(0, "lab")}

    original.stop()
    assert not copy.append("theirs")["ok"], "it does not take over"
    original = start("lab")
    until(lambda: original.health()[0] == 200, "the original runs again")
    assert copy.stop() == 0
    assert (tmp_path / "lab/shared/output.txt").read_text().count("Mensagem") == 1
