"""`send` on a real cluster: a conversation, not a batch."""

import json
import shlex
import subprocess

import psutil
import pytest

from tests.support.cli import ROOT


def test_each_typed_line_is_answered_immediately(make_cluster):
    cluster = make_cluster("talk", 1)
    cluster.up("--messages", "1")
    with cluster.begin("send", "--json", stdin=subprocess.PIPE, stdout=subprocess.PIPE) as sending:
        for number in (1, 2, 3):
            sending.stdin.write(f"{number}\n")
            sending.stdin.flush()
            assert json.loads(sending.stdout.readline())["seq"] == number
            assert cluster.data().endswith(b"message: %d\n%s\n" % (number, b"#" * 56))
        sending.stdin.close()
        assert sending.wait(60) == 0
    cluster.await_clients()
    cluster.judge()
    refused = cluster.cli("send", "\x1b[31mred", code=1)
    assert "line 1: not acknowledged (bad_text)" in refused.stderr, "stdout may be redirected"
    assert "not acknowledged" not in refused.stdout


@pytest.mark.parametrize("node", [(), ("--node", shlex.join(["python", str(ROOT / "examples/nodes/ricart_agrawala.py")]))])
def test_nodes_that_understand_json_take_a_line_although_their_clients_speak_text(make_cluster, node):
    cluster = make_cluster("text", 1)
    cluster.up("--clients", "0", "--node-protocol", "text", *node)
    cluster.cli("send", "hello")
    assert cluster.data().count(b" - message: hello\n") == 1


def test_a_stream_has_one_connection_and_survives_its_node(make_cluster):
    cluster = make_cluster("stream", 3)
    cluster.up("--clients", "0")
    with cluster.begin("send", "--json", "--node", "1", stdin=subprocess.PIPE, stdout=subprocess.PIPE) as sending:
        for number in (1, 2):
            sending.stdin.write(f"{number}\n")
            sending.stdin.flush()
            reply = json.loads(sending.stdout.readline())
            assert (reply["seq"], reply["node"] == 1) == (number, number == 1)
            if number == 1:
                assert psutil.Process(sending.pid).net_connections(), "no client is started next to the node for each line"
                cluster.cli("kill", "1")
        sending.stdout.close()  # as `head` does
        sending.stdin.write("".join(f"{number}\n" for number in range(3, 25_001)))
        sending.stdin.close()
        assert sending.wait(60) == 0
        assert sending.stderr.read().count("Nothing reads the output") == 1
    assert cluster.data().count(b" - message: ") == 25_000
    cluster.cli("verify")
