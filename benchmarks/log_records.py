"""What it costs to keep the log records of a program that gets SIGTERM: `python -m benchmarks.log_records`.

`LogHandler` defers the signal. It is compared with a handler that does not, with one that instead hands each record to its
socket before the call returns, and with a file. Each measurement is a process of its own. System calls need `strace`.
"""

from __future__ import annotations

import json
import logging
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any
from unittest import mock

import votesync
from benchmarks.procs import ROOT
from node_runtime.client import writer
from node_runtime.client.calls import Call
from votesync.blocking import BlockingDriver
from votesync.exit_hooks import exit_hooks

DEFERS = "`LogHandler`: defers the signal"
SENDS = "sends in the call"
NEITHER = "neither"
FILE = "`FileHandler`"
WAYS = (DEFERS, SENDS, NEITHER, FILE)
LOADS = {"5,000 at once": (5_000, 0.0), "200 a second": (400, 0.005), "10 a second": (20, 0.1)}  # records, and their distance
STOPS = {"the first 200": (200, False), "200": (200, True), "5,000": (5_000, True)}  # records, and whether a node is connected
REPETITIONS = 3


def _send_in_call(driver: BlockingDriver, call: Call) -> bool:
    """Stand in for `BlockingDriver.submit`. The worker is left to connect and to read the acknowledgements."""
    driver.writer.inbox.append(call)
    driver._step()
    driver._worker_needed_until = time.monotonic() + 1
    return driver._worker.start(driver._work, lambda: driver.writer.is_busy)


def _create_logger(way: str, directory: str) -> logging.Logger:
    if way != DEFERS:
        mock.patch.object(exit_hooks, "defer_signals", int).start()
    if way == SENDS:
        mock.patch.object(BlockingDriver, "submit", _send_in_call).start()
        writer.WINDOW = sys.maxsize  # or else most records of a burst would stay in memory
    logger = logging.Logger("program")
    logger.addHandler(logging.FileHandler(f"{directory}/plain.log") if way == FILE else votesync.LogHandler(directory))
    return logger


def _connect(logger: logging.Logger) -> None:
    logger.info("started")
    logger.handlers[0].flush()


def log_and_time(way: str, directory: str, count: int, pause_s: float) -> None:
    """Print the seconds of CPU time of all threads until the records are written, and the seconds spent in the calls."""
    logger = _create_logger(way, directory)
    _connect(logger)
    cpu_before = time.process_time()
    in_calls = 0.0
    for number in range(count):
        began = time.perf_counter()
        logger.info("paid %d", number)
        in_calls += time.perf_counter() - began
        if pause_s:
            time.sleep(pause_s)
    logger.handlers[0].flush()
    sys.stdout.write(json.dumps([time.process_time() - cpu_before, in_calls]))


def log_and_stop(way: str, directory: str, count: int, is_connected: bool, text: str) -> None:
    """Log records, and get SIGTERM right after the last one."""
    logger = _create_logger(way, directory)
    if is_connected:
        _connect(logger)
    for _ in range(count):
        logger.info(text)
    signal.raise_signal(signal.SIGTERM)


def _command(function: str, *arguments: Any) -> list[str]:
    return [sys.executable, "-c", f"from benchmarks.log_records import {function}; {function}(*{arguments!r})"]


def _count_system_calls(way: str, directory: Path, count: int, pause_s: float) -> int:
    summary = directory / "strace.txt"
    strace = ["strace", "--follow-forks", "--summary-only", "--summary-columns=calls", f"--output={summary}"]
    subprocess.run(
        [*strace, *_command("log_and_time", way, str(directory), count, pause_s)], cwd=ROOT, capture_output=True, check=True
    )
    return int(summary.read_text().split()[-2])


def _measure_costs(way: str, directory: Path, count: int, pause_s: float) -> str:
    command = _command("log_and_time", way, str(directory), count, pause_s)
    runs = [json.loads(subprocess.check_output(command, cwd=ROOT)) for _ in range(REPETITIONS)]
    cpu, in_call = (statistics.median(seconds) * 1e6 / count for seconds in zip(*runs, strict=True))
    calls = "–"
    if shutil.which("strace"):
        added = _count_system_calls(way, directory, count, pause_s) - _count_system_calls(way, directory, 0, 0.0)
        calls = f"{added / count - bool(pause_s):.1f}"  # without the pause
    return f"{cpu:.0f} / {in_call:.0f} / {calls}"


def _count_written(way: str, directory: Path, text: str) -> int:
    if way == FILE:
        return (directory / "plain.log").read_text().splitlines().count(text)
    with votesync.open(directory) as log:
        previous, count = -1, 0
        while count != previous:  # a node may still work on what the program has left in its socket
            log.append("a round later")
            previous, count = count, sum(entry.text == text for entry in log.read())
    return count


def _measure_losses(way: str, directory: Path, count: int, is_connected: bool) -> str:
    losses = []
    for _ in range(REPETITIONS):
        text = f"stopped {time.time_ns()}"
        subprocess.run(_command("log_and_stop", way, str(directory), count, is_connected, text), cwd=ROOT, check=False)
        losses.append(f"{count - _count_written(way, directory, text):,}")
    return "; ".join(losses)


def _print_row(*cells: str) -> None:
    sys.stdout.write(f"| {' | '.join(cells)} |\n")
    sys.stdout.flush()


def main() -> None:
    """Print the losses and the costs of each way, with three local nodes."""
    from votesync_cli import Cluster  # not in the measured processes

    with tempfile.TemporaryDirectory() as home, Cluster(3, engine="local", directory=Path(home, "cluster")) as cluster:
        tables = (
            (f"records lost at SIGTERM, in {REPETITIONS} runs", STOPS, _measure_losses),
            ("a record: µs of CPU / µs in the call / system calls", LOADS, _measure_costs),
        )
        for title, columns, measure in tables:
            _print_row(title, *columns)
            _print_row("---", *["---:"] * len(columns))
            for way in WAYS:
                _print_row(way, *(measure(way, cluster.directory, *column) for column in columns.values()))
            sys.stdout.write("\n")


if __name__ == "__main__":
    main()
