"""`send` on a real cluster: a conversation, not a batch."""

import json
import subprocess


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
