"""The vote log is best effort: nobody has to read a node's stdout, and the disk behind it may be full (invariant 70)."""

import fcntl
import os
import signal
from pathlib import Path

import pytest

from node_runtime.protocol import votelog
from tests.support.nodes import Nodes

CAN_SHRINK = hasattr(fcntl, "F_SETPIPE_SZ")
MESSAGES = 200 if CAN_SHRINK else 1500  # more than a pipe's buffer holds events of


def small_pipe():
    reader, writer = os.pipe()
    if CAN_SHRINK:
        fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
    return reader, writer


def test_invariant_70_a_node_with_unread_output_keeps_running(tmp_path):
    reader, writer = small_pipe()
    with Nodes(tmp_path, 1) as nodes, os.fdopen(reader, "rb") as output:
        nodes.start(0, stdout=writer)
        os.close(writer)
        nodes.leader()
        assert all(reply["ok"] for reply in nodes.append(0, "a", MESSAGES))
        nodes.running[0].send_signal(signal.SIGTERM)
        events = [event for line in output if (event := votelog.decode(line))]
        rounds = [event["round"] for event in events if event["event"] == "written"]
        assert rounds == list(range(rounds[0], rounds[0] + MESSAGES)), "a late reader misses nothing"
        assert events[-1]["event"] == "stop"
        assert nodes.end(0) == 0


def test_invariant_70_a_node_with_unread_output_can_stop(tmp_path):
    reader, writer = small_pipe()
    with Nodes(tmp_path, 1) as nodes, os.fdopen(reader, "rb"):
        nodes.start(0, stdout=writer)
        os.close(writer)
        nodes.leader()
        nodes.append(0, "a", MESSAGES)
        assert nodes.end(0) == 0


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs a device that is always full")
def test_invariant_70_a_full_disk_behind_the_vote_log_does_not_stop_the_node(tmp_path):
    with Nodes(tmp_path, 1) as nodes, open("/dev/full", "wb") as full:
        nodes.start(0, stdout=full)
        nodes.leader()
        assert all(reply["ok"] for reply in nodes.append(0, "a", 50))
        assert nodes.end(0) == 0
