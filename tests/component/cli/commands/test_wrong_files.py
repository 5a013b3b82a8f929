"""A command that is given a huge, deeply nested or damaged file refuses it, and spells its name as it is."""

import json
import os

import pytest

from node_runtime.client.credentials import read_access
from tests.support.cli import votesync


@pytest.mark.parametrize("command", [("send", "hello"), ("file",)], ids=["send", "file"])
@pytest.mark.parametrize(
    ("text", "size", "reason"),
    [
        pytest.param("", 64 << 20, "it is larger than 2 MiB", id="a large log"),
        pytest.param("[" * 100_000, 100_000, "it has too many lists and objects", id="deep nesting"),
        pytest.param("{", 1, "not a file of `votesync access`", id="cut off"),
    ],
)
def test_a_wrong_access_file_is_refused(tmp_path, command, text, size, reason):
    (tmp_path / "team.votesync").write_text(text, "utf-8")
    os.truncate(tmp_path / "team.votesync", size)
    refusal = votesync(tmp_path, *command, "--access", "team.votesync", code=2).stderr
    assert " team.votesync" in refusal
    assert reason in refusal


def test_the_access_file_of_the_largest_cluster_is_within_the_limits(tmp_path):
    nodes = {node: f"[::1]:{5000 + node}" for node in range(64)}
    (tmp_path / "team.votesync").write_text(json.dumps({"cluster": "a", "nodes": nodes, "authority": None}), "utf-16")
    assert len(read_access(str(tmp_path / "team.votesync")).nodes) == 64
