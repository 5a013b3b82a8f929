"""How long writing pauses while the leader is restarted: it hands leadership over first, so that clients hardly notice."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

from benchmarks.procs import BenchmarkError, child_environment, python
from benchmarks.store import Result, fact
from benchmarks.systems.base import MEMBERS
from benchmarks.systems.votesync import conversation
from votesync_cli import Cluster


def handover(repetitions: int) -> Result:
    """`votesync restart leader`, while a client of another node sends one message after the other."""
    usual, longest = list[float](), list[float]()
    with Cluster(MEMBERS) as cluster:
        for turn in range(repetitions):
            leader = next(row["node"] for row in cluster.status() if row["role"] == "leader")
            port = cluster.peers[(leader + 1) % MEMBERS].port
            waits = _waits(port, f"client{turn}", cluster.directory)
            usual.append(sorted(waits)[len(waits) // 2])
            longest.append(max(waits))
            cluster.up()  # the next one begins when the restarted node is ready again
    facts = [
        fact("a client waits for its answer, usually", "ms", usual),
        fact("its longest wait while the leader is restarted", "ms", longest),
    ]
    return {"facts": facts}


def _waits(port: int, session: str, directory: Path) -> list[float]:
    """How many milliseconds each message took while the leader was restarted.

    Raises: BenchmarkError.
    """
    waits: list[float] = []
    with conversation(port) as ask:
        process: subprocess.Popen[bytes] | None = None
        while process is None or process.poll() is None:
            if len(waits) == 100 and process is None:
                command = python("-m", "votesync_cli", "restart", "leader")
                process = subprocess.Popen(command, cwd=directory, env=child_environment(), stdout=subprocess.DEVNULL)
            began = time.monotonic()
            reply = ask(f'{{"op":"append","session":"{session}","seq":{len(waits) + 1},"time":1,"message":"x"}}')
            if not reply["ok"]:
                raise BenchmarkError(f"a message was refused: {reply}")
            waits.append(1000 * (time.monotonic() - began))
    if process.returncode:
        raise BenchmarkError(f"votesync restart leader ended with {process.returncode}")
    return waits
