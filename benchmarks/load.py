"""Measures the rate against the load: with more and more text in flight, and with longer and longer calls of `append_all`."""

import time
from itertools import product
from pathlib import Path

import votesync
from benchmarks import store
from benchmarks.systems.base import MEMBERS, PIPELINED, Span
from benchmarks.systems.votesync import BareCluster, formed

SIZES_KIB = (1, 4, 16)
IN_FLIGHT_KIB = (64, 256, 1024, 4096)  # the unacknowledged text of each session
CALLS_MIB = (1, 4, 24)  # the text in one `append_all`
_TOTAL_MIB = 48  # a call is repeated until so much text is written
_SECONDS = 2.0
_WARM_UP_S = 1.5
_TIMEOUT_S = 180.0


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


def measure_curves(directory: Path, repetitions: int) -> store.Result:
    """Return the rates of sessions and of `append_all`: the messages a second of each run, by size and load.

    Every second run begins with the highest load, so that a machine that slows down favors neither end of a curve.
    """
    sessions = {f"{size} KiB": {f"{load:,} KiB": [] for load in IN_FLIGHT_KIB} for size in SIZES_KIB}
    calls = {f"{size} KiB": {f"{load} MiB": [] for load in CALLS_MIB} for size in SIZES_KIB}
    for repetition, size in product(range(repetitions), SIZES_KIB):
        store.say(f"Run {repetition + 1} of {repetitions}, with messages of {size} KiB.")
        direction = -1 if repetition % 2 else 1
        with formed(directory, MEMBERS, "turns") as cluster:
            for load in IN_FLIGHT_KIB[::direction]:
                sessions[f"{size} KiB"][f"{load:,} KiB"].append(measure_sessions(cluster, size, load))
            for load in CALLS_MIB[::direction]:
                calls[f"{size} KiB"][f"{load} MiB"].append(measure_calls(cluster, size, load, _TOTAL_MIB))
    curves = {
        "Five sessions, by the text that each keeps in flight": sessions,
        "One program, by the text in each `append_all`": calls,
    }
    return {"curves": curves, "runs": repetitions}
