"""Tests of a client of your own, on real clusters. In a clone: `pip install pytest .`, then `pytest examples/test_client.py`.

Each test that has an argument `votesync` gets a fresh cluster, and fails if the shared file breaks a rule. The client may be a
program in any language. This one is client.py, next to this file.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from votesync_cli import Cluster

CLIENT = [sys.executable, str(Path(__file__).with_name("client.py"))]
LINES = "".join(f"{number}\n" for number in range(500))


def start(votesync: Cluster) -> subprocess.Popen[str]:
    """The client, with all lines to send. By its history, votesync checks that none is lost, doubled or invented."""
    command = [*CLIENT, "--history", str(votesync.history), *votesync.addresses.values()]
    client = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert client.stdin is not None
    client.stdin.write(LINES)
    client.stdin.close()
    return client


@pytest.mark.votesync(nodes=3)
def test_all_lines_arrive_although_a_node_dies(votesync: Cluster) -> None:
    votesync.fault("delay 30ms")  # slow links leave time to kill a node
    client = start(votesync)
    votesync.kill(0)  # the first address of the client
    assert client.wait() == 0
    assert votesync.verify().blocks == 500


@pytest.mark.votesync(nodes=3)
def test_all_lines_arrive_although_the_leader_is_cut_off(votesync: Cluster) -> None:
    votesync.fault("partition leader", seconds=2)
    assert start(votesync).wait() == 0
