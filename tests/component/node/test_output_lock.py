"""Two clusters never write one file, whoever has started their nodes."""

import contextlib
import http.client
import json
import shutil

import pytest

from node_runtime.net import admin_client
from node_runtime.output_lock import find_lock_holders
from node_runtime.refusal import WHY
from tests.support.nodes import Nodes
from tests.support.waiting import LIMIT, until


class LoneNode:
    """The client of a node whose cluster has node 0 as its only member."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.data_dir = str(nodes.data(0))
        self.port = nodes.client_ports[0]

    def health(self):
        """Return the status and the text of /health, or None."""
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port)) as web:
            web.request("GET", "/health")
            answer = web.getresponse()
            return answer.status, answer.read().decode().strip()
        return None

    def ask(self, **request):
        with self.nodes.dial(0) as connection, connection.makefile("rb") as replies:
            connection.sendall(json.dumps(request).encode() + b"\n")
            return json.loads(replies.readline())

    def append(self, session):
        return self.ask(op="append", session=session, seq=1, time=1, message=session)

    def stop(self):
        return self.nodes.end(0)


@pytest.fixture
def start(tmp_path):
    with contextlib.ExitStack() as stack:

        def start_node(name, cluster="lab", node=0):
            nodes = stack.enter_context(Nodes(tmp_path / name, 1, {"CLUSTER": cluster, "ID": str(node)}))
            nodes.start(0)
            started = LoneNode(nodes)
            until(started.health, f"{name} answers")
            return started

        yield start_node


@pytest.mark.parametrize(
    ("linked", "cluster", "node"), [("shared", "lab", 0), ("shared/output.txt", "lab", 0), ("shared", "other", 1)]
)
def test_invariant_119_a_node_refuses_a_file_that_another_cluster_writes(tmp_path, start, linked, cluster, node):
    original = start("lab")
    until(lambda: original.health()[0] == 200, "a leader")
    if cluster == "lab":
        shutil.copytree(tmp_path / "lab/data0", tmp_path / "copy/data0", ignore=shutil.ignore_patterns("*.sock"))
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
