"""`send` on a swarm, through the supervisors: those of today pass a connection on, and released ones run a client."""

import random
import subprocess
import sys

import pytest

from tests.e2e.workspace import Workspace
from tests.released.versions import code_of
from tests.support.send_law import Stream
from tests.support.waiting import LIMIT


@pytest.mark.long
@pytest.mark.parametrize("version", [None, "c070be3", "1bf69948"])
def test_a_stream_survives_its_node_and_verify_gets_its_history(lab, version):
    operator = Workspace(lab.directory, DOCKER_HOST=lab.machines.engine(1), VOTESYNC_SWARM_HEARTBEAT="120")
    environment = operator.environment
    if version is not None:
        environment["PYTHONPATH"] = str(code_of(version))
    up = ["up", "--engine", "swarm", "--nodes", "3", "--clients", "0", "--timeout", "600"]
    with lab.machines.as_operator():
        subprocess.run([sys.executable, "-m", "votesync_cli", *up], cwd=lab.directory, env=environment, check=True)
        stream = Stream(operator, "swarm", random.Random(1), "--timeout", str(LIMIT))
        stream.await_acks()
        operator.cli("verify")  # while the history grows
        operator.cli("kill", "0")
        stream.await_acks(100)
        stream.process.terminate()
        stream.finish()
        stream.check_account()
        verdicts = {row["rule"]: row["status"] for row in operator.rows("verify") if "rule" in row}
    # A client next to each of two nodes leaves a part of the history on each host, and only the longer one is fetched.
    assert verdicts["no-invention"] in ({"PASS"} if version is None else {"PASS", "NOT CHECKED"})
    has_own_history = any(lab.directory.glob(".votesync/swarm/*.history/send-*.jsonl"))
    assert has_own_history == (version is None)
