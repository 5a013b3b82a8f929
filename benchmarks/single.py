"""Single figures of votesync: how fast `verify` reads, and how long `up` and a fail-over take."""

from __future__ import annotations

import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.procs import BenchmarkError, child_environment, python
from benchmarks.store import Result, fact
from benchmarks.systems.base import MEMBERS
from benchmarks.systems.votesync import BareCluster, conversation, formed
from node_runtime.protocol.blocks import SEPARATOR, native_block

# Linux counts a parent's memory in the peak of its child, so a small process has to start the command.
_LAUNCHER = """
import resource, subprocess, sys, time
began = time.monotonic()
code = subprocess.call(sys.argv[1:], stdout=subprocess.DEVNULL)
print(time.monotonic() - began, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
sys.exit(code)
"""


# --- verify ---


def verify(directory: Path, blocks: int, repetitions: int) -> Result:
    """`votesync verify FILE` on files of so many blocks, beside `wc -l` and `sha256sum` of the same file."""
    facts = []
    with tempfile.TemporaryDirectory(prefix="votesync-bench-", dir=directory) as place:
        for round_size in (5, 1000):
            file = Path(place) / f"output-{round_size}.txt"
            _write_file(file, blocks, round_size)
            times, plain, memory = [], [], []
            for _ in range(repetitions):
                plain.append(measure_command(["wc", "-l", str(file)])[0] + measure_command(["sha256sum", str(file)])[0])
                took, peak = measure_command(python("-m", "votesync_cli", "verify", str(file)), Path(place), (0, 3))
                times.append(took)
                memory.append(peak)
            rates = [blocks / took for took in times]
            of = f"rounds of {round_size}"
            facts += [
                fact(f"verify, {of}", "blocks/s", rates),
                fact(f"the same over `wc -l` and `sha256sum`, {of}", "×", _ratios(times, plain)),
                fact(f"memory of verify at its peak, {of}", "MB", memory),
            ]
    return {"facts": facts, "notes": [f"Files of {blocks:,} blocks; the start of the program included."]}


def _ratios(times: Sequence[float], plain: Sequence[float]) -> list[float]:
    return [mine / theirs for mine, theirs in zip(times, plain, strict=True)]


def _write_file(file: Path, blocks: int, round_size: int) -> None:
    """Rounds of five sessions whose numbers and times ascend."""
    stamp, written = 1_700_000_000_000_000, 0
    with file.open("wb") as out:
        while written < blocks:
            many = range(written, min(written + round_size, blocks))
            rendered = [native_block(at % MEMBERS, str(at % MEMBERS), stamp + at, f"{at // MEMBERS + 1}") for at in many]
            out.write(b"".join(rendered) + SEPARATOR)
            written += len(many)


def measure_command(command: Sequence[str], cwd: Path | None = None, codes: Sequence[int] = (0,)) -> tuple[float, float]:
    """Seconds that a command takes, and its memory at the peak in MB.

    Raises: BenchmarkError where it fails.
    """
    launcher = python("-I", "-S", "-c", _LAUNCHER, *command)
    done = subprocess.run(launcher, capture_output=True, cwd=cwd, env=child_environment(), check=False)
    if done.returncode not in codes or not done.stdout:
        stderr = done.stderr.decode(errors="replace")
        raise BenchmarkError(f"{command[-2:]} ended with {done.returncode}: {stderr.strip()[-300:]}")
    seconds, peak_kib = map(float, done.stdout.split())
    return seconds, peak_kib * 1024 / 1e6


# --- up ---


def up(directory: Path, repetitions: int) -> Result:
    """`votesync up --nodes 5` on the local engine, from the command to its end: formed, every node in touch."""
    times, downs = [], []
    votesync = python("-m", "votesync_cli", "--engine", "local")
    for _ in range(repetitions):
        with tempfile.TemporaryDirectory(prefix="votesync-bench-", dir=directory) as place:
            try:
                times.append(measure_command([*votesync, "up", "--nodes", "5", "--messages", "0"], Path(place))[0])
            finally:
                downs.append(measure_command([*votesync, "down", "-v"], Path(place))[0])
    facts = [
        fact("`votesync up --nodes 5` until formed", "s", times),
        fact("`votesync down -v`", "s", downs),
    ]
    return {"facts": facts}


# --- fail-over ---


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
