"""Single figures of votesync: the time and the memory of one command, and how long a fail-over takes."""

import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from benchmarks.procs import BenchmarkError, child_environment, python
from benchmarks.store import Result, fact
from benchmarks.systems.base import MEMBERS
from benchmarks.systems.votesync import BareCluster, conversation, formed

# Linux counts a parent's memory in the peak of its child, so a small process has to start the command.
_LAUNCHER = """
import resource, subprocess, sys, time
began = time.monotonic()
code = subprocess.call(sys.argv[1:], stdout=subprocess.DEVNULL)
print(time.monotonic() - began, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
sys.exit(code)
"""


def measure_command(
    command: Sequence[str], cwd: Path | None = None, codes: Sequence[int] = (0,), environment: Mapping[str, str] | None = None
) -> tuple[float, float]:
    """Seconds that a command takes, and its memory at the peak in MB.

    Raises: BenchmarkError where it fails.
    """
    launcher = python("-I", "-S", "-c", _LAUNCHER, *command)
    done = subprocess.run(launcher, capture_output=True, cwd=cwd, env=child_environment(environment), check=False)
    if done.returncode not in codes or not done.stdout:
        stderr = done.stderr.decode(errors="replace")
        raise BenchmarkError(f"{command[-2:]} ended with {done.returncode}: {stderr.strip()[-300:]}")
    seconds, peak_kib = map(float, done.stdout.split())
    return seconds, peak_kib * 1024 / 1e6


def failover(directory: Path, repetitions: int) -> Result:
    """The leader is killed (SIGKILL) and at once a message is sent through another node: how long until it is written."""
    gaps = []
    with formed(directory, MEMBERS, "turns") as cluster:
        for turn in range(repetitions):
            cluster.form()
            gaps.append(_kill_leader(cluster, turn))
    return {"facts": [fact("leader killed until the next message is written", "s", gaps)]}


def _kill_leader(cluster: BareCluster, turn: int) -> float:
    leader = cluster.leader()
    survivor = (leader + 1) % len(cluster.configs)
    with conversation(cluster.ports[survivor]) as ask:
        ask(f'{{"op":"append","session":"before{turn}","seq":1,"time":1,"message":"x"}}')
        process = cluster.group.running[f"node{leader}"]
        began = time.monotonic()
        process.kill()
        reply = ask(f'{{"op":"append","session":"after{turn}","seq":1,"time":1,"message":"x"}}')
        while not reply["ok"]:
            if not reply.get("retry") or time.monotonic() - began > 60:
                raise BenchmarkError(f"a message was refused: {reply}")
            reply = ask(f'{{"op":"append","session":"after{turn}","seq":1,"time":1,"message":"x"}}')
        took = time.monotonic() - began
    process.wait()
    cluster.start(leader)
    return took
