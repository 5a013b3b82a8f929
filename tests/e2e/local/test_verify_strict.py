"""`verify --strict` on the evidence that real nodes and clients leave."""

import json
import shutil

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.rules import PASSES_ALL, passes_all_but, rules_needing
from votesync_cli.verify.promises import HISTORIES


@pytest.mark.long
def test_a_real_run_is_fully_checked_until_its_last_round_is_cut(make_cluster):
    cluster = make_cluster("strict", 3)
    cluster.up("--messages", "10")
    cluster.await_clients()
    assert PASSES_ALL in cluster.cli("verify", "--strict").stdout

    cluster.cli("stop", "all")
    shutil.rmtree(cluster.directory / "shared_data" / "history")
    assert cluster.result(code=3)["reason"] == "cannot-write"
    assert passes_all_but(*rules_needing(HISTORIES)) in cluster.cli("verify", "--strict", code=3).stdout
    data = cluster.output.read_bytes()
    cluster.output.write_bytes(data[: data.rindex(SEPARATOR, 0, -1) + len(SEPARATOR)])
    assert "violates agreement" in cluster.cli("verify", code=1).stdout

    cluster.cli("down")
    logs = list(cluster.directory.glob(".votesync/runs/latest/votes/*.log"))
    assert len(logs) == 3
    for log in logs:
        numbers = [json.loads(line)["line"] for line in log.read_bytes().splitlines() if line.startswith(b"{")]
        assert numbers == list(range(1, len(numbers) + 1))
