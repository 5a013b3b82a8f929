"""`python -m benchmarks.load`: measures the rate against the load, and writes the tables to `results/load.md`."""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

import votesync
from benchmarks import machine, store, tables
from benchmarks.stats import table
from benchmarks.systems.base import MEMBERS, PIPELINED, Span
from benchmarks.systems.votesync import BareCluster, formed

SIZES_KIB = (1, 4, 16)
IN_FLIGHT_KIB = (64, 256, 1024, 4096)  # the unacknowledged text of each session
CALLS_MIB = (1, 4, 24)  # the text in one `append_all`; shorter calls are repeated to write as much as the longest
REPETITIONS = 2
_SECONDS = 2.0
_WARM_UP_S = 1.5
_TIMEOUT_S = 180.0

Rates = Mapping[tuple[int, int], list[float]]  # the messages a second of each run, by size and load


def measure_sessions(cluster: BareCluster, size_kib: int, in_flight_kib: int) -> float:
    """Return the messages a second of five sessions that each keep so much text in flight."""
    span = Span(_SECONDS, _WARM_UP_S, 1024 * size_kib)
    return float(cluster.load(PIPELINED._replace(in_flight=in_flight_kib // size_kib), span)["rate"])


def measure_calls(cluster: BareCluster, size_kib: int, call_mib: int, total_mib: int) -> float:
    """Return the messages a second of a program that writes `total_mib` of text with `append_all`."""
    texts = ["x" * 1024 * size_kib] * (1024 * call_mib // size_kib)
    with votesync.open(f"127.0.0.1:{cluster.ports[cluster.leader()]}", timeout=_TIMEOUT_S) as log:
        log.append("This message opens the connection.")
        began = time.monotonic()
        count = sum(len(log.append_all(texts)) for _ in range(total_mib // call_mib))
        return count / (time.monotonic() - began)


def measure_curves(directory: Path) -> tuple[Rates, Rates]:
    """Return the rates of sessions and of `append_all`.

    Every second run begins with the highest load, so that a machine that slows down favors neither end of a curve.
    """
    sessions: Rates = defaultdict(list)
    calls: Rates = defaultdict(list)
    for repetition in range(REPETITIONS):
        direction = -1 if repetition % 2 else 1
        for size in SIZES_KIB:
            store.say(f"Run {repetition + 1} of {REPETITIONS}, with messages of {size} KiB.")
            with formed(directory, MEMBERS, "turns") as cluster:
                for in_flight_kib in IN_FLIGHT_KIB[::direction]:
                    sessions[size, in_flight_kib].append(measure_sessions(cluster, size, in_flight_kib))
                for call_mib in CALLS_MIB[::direction]:
                    calls[size, call_mib].append(measure_calls(cluster, size, call_mib, max(CALLS_MIB)))
    return sessions, calls


def render_curve(rates: Rates, loads: Sequence[int], unit: str) -> str:
    """Return a table with a row for each size. It ends with the rate at the highest load, divided by the best of the row."""
    rows = []
    for size in SIZES_KIB:
        runs = [rates[size, load] for load in loads]
        medians = list(map(statistics.median, runs))
        cells = [f"{statistics.median(values):,.0f} ({min(values):,.0f}–{max(values):,.0f})" for values in runs]
        rows.append([f"{size} KiB", *cells, f"{medians[-1] / max(medians):.2f}"])
    return table(["message", *(f"{load:,} {unit}" for load in loads), "last ÷ best"], rows)


def main() -> None:
    """Measure both curves, and print and store their page."""
    with tempfile.TemporaryDirectory(prefix="votesync-bench-") as place:
        setup = tables.describe_setup({"machine": machine.describe(Path(place))})
        sessions, calls = measure_curves(Path(place))
    paragraphs = [
        "# Rate against load",
        f"`python -m benchmarks.load` wrote this page. The figures are messages a second on {MEMBERS} local nodes.\n"
        f"They are medians of {REPETITIONS} runs, with their range, of {setup}.",
        "Five sessions, by the text that each keeps in flight:",
        render_curve(sessions, IN_FLIGHT_KIB, "KiB"),
        "One program, by the text in each `append_all`:",
        render_curve(calls, CALLS_MIB, "MiB"),
    ]
    page = "\n\n".join(paragraphs) + "\n"
    sys.stdout.write(page)
    (store.RESULTS / "load.md").write_text(page, "utf-8")


if __name__ == "__main__":
    main()
