"""What `votesync top` and `votesync live` cost the cluster that they show: its clients' rate with and without."""

import contextlib
import json
import os
import pty
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from http.client import HTTPException
from pathlib import Path
from urllib.request import urlopen

import psutil

from benchmarks.procs import BenchmarkError, child_environment, python
from benchmarks.store import Result, fact
from benchmarks.systems.base import MEMBERS
from node_runtime.load.bench import run
from node_runtime.load.bench_clients import BenchPlan
from node_runtime.protocol.config import Address
from votesync_cli import Cluster

SETTLE_S = 3.0  # until `top` has started and shows the votes


def top(seconds: float, repetitions: int) -> Result:
    """`votesync top` on a terminal."""
    return _watched("top", _shown, seconds, repetitions)


def live(seconds: float, repetitions: int) -> Result:
    """The page of `votesync live` with one viewer, without the browser's own time."""
    return _watched("live", _served, seconds, repetitions)


def _watched(
    command: str, watch: Callable[[Path], contextlib.AbstractContextManager[int]], seconds: float, repetitions: int
) -> Result:
    """Five clients with one message in flight each, on a local cluster of five."""
    alone, watched, busy = list[float](), list[float](), list[float]()
    with Cluster(MEMBERS) as cluster:
        nodes = list(cluster.peers.values())
        for repetition in range(repetitions):
            is_alone_first = repetition % 2 == 0  # so that a machine that gets slower or faster counts against neither
            if is_alone_first:
                alone.append(_rate(nodes, seconds))
            with watch(cluster.directory) as pid:
                before = _cpu_with_children(pid)
                began = time.monotonic()
                watched.append(_rate(nodes, seconds))
                busy.append(100 * (_cpu_with_children(pid) - before) / (time.monotonic() - began))
            if not is_alone_first:
                alone.append(_rate(nodes, seconds))
    lost = [100 * (1 - watched_rate / alone_rate) for alone_rate, watched_rate in zip(alone, watched, strict=True)]
    facts = [
        fact(f"share of the rate that `votesync {command}` costs, by pairs of measurements", "%", lost),
        fact(f"processor time of `votesync {command}` and of the commands that it runs", "% of one core", busy),
    ]
    return {"facts": facts}


def _cpu_with_children(pid: int) -> float:
    """Return the processor seconds of a process and of its children, those that have ended included."""
    process = psutil.Process(pid)
    seconds = 0.0
    for member in [process, *process.children(recursive=True)]:
        with contextlib.suppress(psutil.NoSuchProcess):
            times = member.cpu_times()
            seconds += times.user + times.system + times.children_user + times.children_system
    return seconds


def _rate(nodes: list[Address], seconds: float) -> float:
    done = run(BenchPlan(len(nodes), 1, 16, seconds, 1.0), nodes, f"watched-{random.getrandbits(48):x}")
    return float(done["rate"])


@contextlib.contextmanager
def _shown(directory: Path) -> Iterator[int]:
    """`votesync top` on a terminal of its own, which is read as a person's would be; gives its process id.

    Raises: BenchmarkError where it ends by itself.
    """
    screen, terminal = pty.openpty()
    environment = {**child_environment(), "TERM": "xterm-256color", "COLUMNS": "120", "LINES": "40"}
    process = subprocess.Popen(
        python("-m", "votesync_cli", "top"), cwd=directory, env=environment, stdin=terminal, stdout=terminal, stderr=terminal
    )
    os.close(terminal)
    reader = threading.Thread(target=_read, args=(screen,), daemon=True)
    reader.start()
    try:
        time.sleep(SETTLE_S)
        yield process.pid
        if process.poll() is not None:
            raise BenchmarkError(f"votesync top ended with {process.returncode}")
    finally:
        process.terminate()
        process.wait()
        reader.join()
        os.close(screen)


@contextlib.contextmanager
def _served(directory: Path) -> Iterator[int]:
    """`votesync live`, and somebody who gets all its news; gives its process id."""
    with serve_page(directory) as (pid, url):
        reader = threading.Thread(target=_listen, args=(url,), daemon=True)
        reader.start()
        time.sleep(SETTLE_S)
        yield pid


@contextlib.contextmanager
def serve_page(
    directory: Path, engine: str = "local", options: Sequence[str] = (), environment: Mapping[str, str] | None = None
) -> Iterator[tuple[int, str]]:
    """Run `votesync live`, and yield its process id and the address of its page.

    Raises: BenchmarkError if it fails to start.
    """
    command = python("-m", "votesync_cli", "--json", "--engine", engine, "live", "--no-open", *options)
    process = subprocess.Popen(command, cwd=directory, env=child_environment(environment), stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    try:
        line = process.stdout.readline()
        if '"url"' not in line:
            raise BenchmarkError(f"votesync live has printed no address: {line}")
        yield process.pid, json.loads(line)["url"].partition("#")[0]
    finally:
        checks = psutil.Process(process.pid).children()  # a `verify` that goes on would disturb the next measurement
        process.terminate()
        process.wait()
        for check in checks:
            with contextlib.suppress(psutil.NoSuchProcess):
                check.kill()


def _listen(url: str) -> None:
    with contextlib.suppress(OSError, HTTPException), urlopen(f"{url}events", timeout=60) as news:
        while news.readline():
            pass


def _read(screen: int) -> None:
    with contextlib.suppress(OSError):  # nobody has the terminal open any more
        while os.read(screen, 1 << 16):
            pass
