"""How long a line takes through a running `votesync send`: over the network, and through `docker exec`."""

import json
import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import psutil

from benchmarks.procs import BenchmarkError, child_environment, python
from benchmarks.store import Result, fact

VOTESYNC = python("-m", "votesync_cli", "--engine", "docker", "-p", f"votesync-bench-{os.getpid()}")


def measure_send(directory: Path, lines: int) -> Result:
    """Send lines one at a time to three nodes on Docker, by each route."""
    with tempfile.TemporaryDirectory(prefix="votesync-bench-", dir=directory) as place:
        project = Path(place)
        try:
            _run(project, "up", "--nodes", "3", "--clients", "0", "--insecure", "--timeout", "300")
            direct = _time_lines(project, lines, is_direct=True)
            # Without the cluster's identity, `send` trusts no address, and takes the route that it has on Docker Desktop.
            (project / ".votesync" / "cluster-id").unlink()
            shutil.rmtree(next(project.glob("shared_data/.votesync/*.identity")))
            through_exec = _time_lines(project, lines, is_direct=False)
        finally:
            _run(project, "down", "-v")
    facts = [fact("a line, over the network", "ms", direct), fact("a line, through `docker exec`", "ms", through_exec)]
    note = "From writing a line until its acknowledgement is read. `send` spends 20 ms of that waiting for further lines."
    return {"facts": facts, "notes": [note]}


def _time_lines(project: Path, count: int, *, is_direct: bool) -> list[float]:
    """Return the milliseconds of each line but the first, which opens the connection.

    Raises: BenchmarkError if a line is not written, or takes the other route.
    """
    times = []
    with subprocess.Popen(
        [*VOTESYNC, "--json", "send"], cwd=project, env=child_environment(), stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as sending:
        assert sending.stdin is not None
        assert sending.stdout is not None
        for number in range(count + 1):
            began = time.monotonic()
            os.write(sending.stdin.fileno(), b"line %d\n" % number)
            if not json.loads(sending.stdout.readline() or "{}").get("ok"):
                raise BenchmarkError(f"line {number} was not acknowledged")
            times.append(1000 * (time.monotonic() - began))
        if bool(psutil.Process(sending.pid).net_connections("tcp")) != is_direct:
            raise BenchmarkError("send took the other route; this needs a Docker Engine on this machine")
    return times[1:]


def _run(project: Path, *words: str) -> None:
    done = subprocess.run(
        [*VOTESYNC, *words], cwd=project, env=child_environment(), capture_output=True, text=True, check=False
    )
    if done.returncode:
        raise BenchmarkError(f"votesync {words[0]} ended with {done.returncode}: {done.stderr.strip()[-300:]}")
