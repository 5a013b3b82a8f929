"""`send` on a swarm, through the supervisors, which pass the connection on to their nodes."""

import random
import subprocess
import sys

import pytest

from tests.e2e.workspace import Workspace
from tests.support.send_law import Stream
from tests.support.waiting import LIMIT


@pytest.mark.long
def test_a_stream_survives_its_node_and_verify_gets_its_history(lab):
    operator = Workspace(lab.directory, DOCKER_HOST=lab.machines.engine(1), VOTESYNC_SWARM_HEARTBEAT="120")
    up = ["up", "--engine", "swarm", "--nodes", "3", "--clients", "0", "--timeout", "600"]
    with lab.machines.as_operator():
        subprocess.run([sys.executable, "-m", "votesync_cli", *up], cwd=lab.directory, env=operator.environment, check=True)
        stream = Stream(operator, "swarm", random.Random(1), "--timeout", str(LIMIT))
        stream.await_acks()
        operator.cli("verify")  # while the history grows
        operator.cli("kill", "0")
        stream.await_acks(100)
        stream.process.terminate()
        stream.finish()
        stream.check_account()
        verdicts = {row["rule"]: row["status"] for row in operator.rows("verify") if "rule" in row}
    assert verdicts["no-invention"] == "PASS"
    assert any(lab.directory.glob(".votesync/swarm/*.history/send-*.jsonl"))
