"""Which evidence tells `verify` that the built-in node has written a file, so that decimals do not count."""

import json

import pytest

from node_runtime.protocol.blocks import SEPARATOR, render_block
from tests.support.cli import votesync
from tests.support.verify_builders import closed_round, write_output
from votesync_cli.verify.rules import self_test

START = {"ts": 1.0, "mono": 1, "node": 0, "event": "start", "term": 0, "line": 1, "nodes": 2}
WHOLE_PARTS = b"".join(render_block(node, f"client {node} time: {time} - message: 1") for node, time in enumerate((5.9, 5.1)))


@pytest.mark.parametrize(
    ("start", "status"),
    [
        pytest.param(START, "NOT CHECKED", id="a log that any node could print"),
        pytest.param(START | {"version": "0.17.0", "synced": 0}, "PASS", id="the log of the built-in node"),
    ],
)
@pytest.mark.parametrize("arguments", [("output.txt", "--votes", "node-0.jsonl"), ("--run", ".")], ids=["file", "directory"])
def test_a_vote_log_does_not_always_show_the_built_in_node(tmp_path, start, status, arguments):
    write_output(tmp_path, WHOLE_PARTS + SEPARATOR)
    (tmp_path / "node-0.jsonl").write_text(json.dumps(start) + "\n", "utf-8")
    rows = map(json.loads, votesync(tmp_path, "verify", *arguments, "--json").stdout.splitlines())
    assert next(row["status"] for row in rows if row.get("rule") == "order") == status


def test_the_self_test_of_a_large_file_accepts_the_ties_of_unknown_nodes(tmp_path, monkeypatch):
    monkeypatch.setattr(self_test, "MAX_COPY_BYTES", 1000)
    rounds = [closed_round((1, "a", 5, str(n)), (0, "b", 5, str(n)), (2, "c", 6, str(n))) for n in range(10)]
    file = write_output(tmp_path, b"".join(rounds))
    assert "kinds of damage detected" in votesync(tmp_path, "verify", str(file), "--self-test").stdout
