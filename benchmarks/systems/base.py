"""What a measured system is, and what is measured of it."""

import contextlib
import json
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from benchmarks.procs import BenchmarkError, Processes, child_environment, python
from node_runtime.load.histogram import Histogram

MEMBERS = 5
START_S = 1.0  # seconds that workers get to start before they begin to work together


class Mode(NamedTuple):
    """How clients work: so many, each with so many messages under way."""

    name: str
    clients: int
    in_flight: int


CLOSED = Mode("closed", 5, 1)
ALONE = Mode("alone", 1, 1)
PIPELINED = Mode("pipelined", 5, 256)


class Span(NamedTuple):
    """How long is measured, in seconds, after how long that does not count; and how many bytes a message's text has."""

    seconds: float
    warm_up: float
    size: int


Measure = Callable[[Mode, Span], dict[str, Any]]  # lets clients work; returns a `measurement`


class System(Protocol):
    """Something that takes messages."""

    @property
    def name(self) -> str:
        """A short name, for files."""

    @property
    def title(self) -> str:
        """What it is, for people."""

    @property
    def modes(self) -> tuple[Mode, ...]:
        """How it is measured."""

    def missing(self) -> str | None:
        """What this machine lacks for it, or None."""

    def settings(self) -> Mapping[str, str]:
        """How it was set, and its version."""

    def running(self, directory: Path) -> contextlib.AbstractContextManager[Measure]:
        """Start the members in a directory that does not exist yet; leaving the context ends them."""


def measurement(reports: Iterable[Mapping[str, Any]], members: Meter | None = None) -> dict[str, Any]:
    """One measurement out of what the load's processes report: messages a second, latencies, cost a message."""
    latencies, acked, cpu, rate, written = Histogram(), 0, 0.0, 0.0, 0
    for report in reports:
        for upper, times in report["histogram"]:
            latencies.add(upper, times)
        acked += report["acked"]
        cpu += report["cpu_s"]
        rate += report["rate"]
        written += report.get("written", 0)
    if not latencies.total:
        raise BenchmarkError("nothing was acknowledged")
    figures: dict[str, Any] = {
        "rate": round(rate, 1),
        "messages": latencies.total,
        "p50_us": latencies.quantile(0.5),
        "p99_us": latencies.quantile(0.99),
        "mean_us": round(latencies.sum_us / latencies.total, 1),
        "clients_cpu_us": round(1e6 * cpu / acked, 2),
        "members_cpu_us": None,
        "written_bytes": round(written / acked, 1) if written else None,
    }
    if members is not None:
        used, sent = members.used()
        figures["members_cpu_us"] = round(1e6 * used / acked, 2)
        figures["written_bytes"] = None if sent is None else round((sent + written) / acked, 1)
    return figures


class Meter:
    """What the members use from now on."""

    def __init__(self, processes: Processes) -> None:
        self._processes = processes
        self._cpu, self._written = processes.cpu(), processes.written()

    def used(self) -> tuple[float, int | None]:
        """Seconds of processor time and bytes sent to the disk.

        Raises: BenchmarkError where a member has ended meanwhile.
        """
        self._processes.check()
        written = self._processes.written()
        sent = None if written is None or self._written is None else written - self._written
        return self._processes.cpu() - self._cpu, sent


def run_workers(kind: str, each: Sequence[Mapping[str, Any]], span: Span) -> list[dict[str, Any]]:
    """Run one process of `benchmarks.workers` for each set of arguments, all over the same time; what they report.

    Raises: BenchmarkError.
    """
    begin = time.monotonic_ns() + int((START_S + span.warm_up) * 1e9)
    common = {"begin": begin, "seconds": span.seconds, "size": span.size}
    started = [
        subprocess.Popen(
            python("-m", "benchmarks.workers", kind, json.dumps({**common, **arguments})),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=child_environment(),
        )
        for arguments in each
    ]
    return collect(started, START_S + span.warm_up + span.seconds + 20)


def workers(kind: str, directory: Path, ports: Sequence[int] = (0,), members: Processes | None = None, **more: int) -> Measure:
    """Measures clients of a kind of `benchmarks.workers`, which share a file; client i speaks to port i."""

    def measure(mode: Mode, span: Span) -> dict[str, Any]:
        meter = members and Meter(members)
        shared = {"file": str(directory / "output.txt"), **more}
        each = [{**shared, "port": ports[client % len(ports)], "client": client} for client in range(mode.clients)]
        return measurement(run_workers(kind, each, span), meter)

    return measure


def collect(started: Sequence[subprocess.Popen[bytes]], seconds: float) -> list[dict[str, Any]]:
    """The JSON lines that these processes print at their end.

    Raises: BenchmarkError where one fails or takes longer than `seconds`; then all are ended.
    """
    deadline = time.monotonic() + seconds
    reports = []
    try:
        for process in started:
            out, err = process.communicate(timeout=max(0.1, deadline - time.monotonic()))
            lines = out.splitlines()
            if process.returncode or not lines:
                stderr = err.decode(errors="replace").strip().splitlines()
                raise BenchmarkError(f"a client ended with {process.returncode}: {stderr[-1] if stderr else 'it said nothing'}")
            reports.append(json.loads(lines[-1]))
    except subprocess.TimeoutExpired:
        raise BenchmarkError(f"a client did not end within {seconds:g} s") from None
    finally:
        for process in started:
            if process.poll() is None:
                process.kill()
                process.communicate()
    return reports
