"""What votesync costs as the work grows: more nodes, longer messages, more sessions, a longer log."""

import contextlib
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.procs import BenchmarkError
from benchmarks.ratios import WRITERS
from benchmarks.stats import short
from benchmarks.store import Result, fact, say
from benchmarks.systems.base import CLOSED, MEMBERS, PIPELINED, Mode, Span
from benchmarks.systems.votesync import BareCluster, formed
from node_runtime.net.peers.outbound import STABLE_TICKS

# Each curve measures the setup of `compare` again, because the speed of a virtual machine changes from minute to minute.
NODES = (3, MEMBERS, 9, 15)
SIZES = (16, 1024, 16384)
SESSIONS = (CLOSED.clients, 100, 1000)
IN_ALL = CLOSED.clients * PIPELINED.in_flight  # messages under way when pipelined, whatever the number of sessions
MARKS = (100_000, 1_000_000, 3_000_000, 6_000_000, 12_000_000)
CHUNK_S = 3.0
RESTARTS = 7  # at each mark
MIB = 2**20


class Point(NamedTuple):
    """What one point of a curve is made with."""

    at: int
    nodes: int
    size: int
    modes: tuple[Mode, Mode]


def nodes(directory: Path, span: Span, repetitions: int) -> Result:
    """Five clients on clusters of several sizes."""
    points = [Point(count, count, span.size, (CLOSED, PIPELINED)) for count in NODES]
    return _curve("nodes", ("5 clients × 1", "5 × 256"), points, directory, span, repetitions)


def sizes(directory: Path, span: Span, repetitions: int) -> Result:
    """Texts of several lengths."""
    points = [Point(size, MEMBERS, size, (CLOSED, PIPELINED)) for size in SIZES]
    return _curve("bytes of text", ("5 clients × 1", "5 × 256"), points, directory, span, repetitions)


def sessions(directory: Path, span: Span, repetitions: int) -> Result:
    """Clients by the hundred: one message each under way, and as many as 1,280 in all."""
    points = []
    for count in SESSIONS:
        many = Mode("pipelined", count, max(1, IN_ALL // count))
        points.append(Point(count, MEMBERS, span.size, (Mode("closed", count, 1), many)))
    return _curve("sessions", ("1 in flight each", f"{IN_ALL:,} in flight in all"), points, directory, span, repetitions)


def _curve(
    grows: str, heads: tuple[str, str], points: Iterable[Point], directory: Path, span: Span, repetitions: int
) -> Result:
    """Measure each point for both kinds of writer; repetitions are the outer loop."""
    rows: dict[tuple[int, str], dict[str, Any]] = {}
    many = list(points)
    for repetition in range(repetitions):
        for point in many:
            for writer in WRITERS:
                row = rows.setdefault((point.at, writer), {"at": point.at, "writer": writer, "repetitions": [], "rss_mib": 0.0})
                try:
                    measured, rss = _point(point, writer, directory, span)
                except BenchmarkError as error:  # one repetition less of this point
                    say(f"{repetition + 1}/{repetitions} {grows} {point.at} {writer} failed: {error}")
                    continue
                row["repetitions"].append(measured)
                row["rss_mib"] = max(row["rss_mib"], round(rss / MIB, 1))
                rates = "  ".join(f"{mode} {short(one['rate'])} msg/s" for mode, one in measured.items())
                say(f"{repetition + 1}/{repetitions} {grows} {point.at} {writer}: {rates}")
    return {"span": span._asdict(), "grows": grows, "heads": heads, "points": list(rows.values())}


def _point(point: Point, writer: str, directory: Path, span: Span) -> tuple[dict[str, Any], int]:
    with formed(directory, point.nodes, writer) as cluster:
        measured = {mode.name: cluster.measure(mode, span._replace(size=point.size)) for mode in point.modes}
        return measured, max(cluster.group.rss())


def compare_leader_with_all(directory: Path, span: Span, repetitions: int) -> Result:
    """Sessions with one message in flight that all use the leader, as the library's do, beside ones that use all nodes."""
    facts = []
    with formed(directory, MEMBERS, "turns") as cluster:
        for count in SESSIONS:
            mode = Mode("closed", count, 1)
            ratios = []
            for _ in range(repetitions):
                at_leader = cluster.load(mode, span, [cluster.leader()])["rate"]
                ratios.append(at_leader / cluster.load(mode, span)["rate"])
            facts.append(fact(f"{count:,} sessions: the rate at the leader, divided by that over all five nodes", "×", ratios))
    return {"facts": facts}


def long_log(directory: Path, messages: int, writer: str = "winner") -> Result:
    """Write this many messages. At each of `MARKS`, measure the memory of the nodes and the time of a restart."""
    with formed(directory, MEMBERS, writer) as cluster:
        return {"writer": writer, "points": _grow(cluster, [*(mark for mark in MARKS if mark < messages), messages])}


def _grow(cluster: BareCluster, marks: list[int]) -> list[dict[str, Any]]:
    """Write at full speed, and measure the cluster at each of these numbers of messages."""
    points: list[dict[str, Any]] = []
    acked, busy = 0, 0.0
    for mark in marks:
        if points and acked >= mark:
            continue  # the last piece went beyond this mark too
        while acked < mark:
            began = time.monotonic()
            acked += cluster.load(PIPELINED, Span(CHUNK_S if acked else 2.0, 0.0, 16))["acked"]
            busy += time.monotonic() - began
        points.append(_mark(cluster, acked, acked / busy))
        say(f"{acked:,} messages: {points[-1]}")
    return points


def _size_of(directory: Path) -> int:
    size = 0
    for file in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):  # its node has just deleted it
            size += file.stat().st_size
    return size


def _mark(cluster: BareCluster, acked: int, rate: float) -> dict[str, Any]:
    """Measure the memory of the nodes and the sizes of their files, and then restart a follower several times."""
    leader = cluster.leader()
    follower = next(node for node in cluster.configs if node != leader)
    rss = dict(zip(cluster.group.running, cluster.group.rss(), strict=True))
    config = cluster.configs[follower]
    point = {
        "messages": acked,
        "rate": round(rate, 1),
        "file_mb": round(Path(config.shared_dir, "output.txt").stat().st_size / 1e6, 1),
        "journal_mb": round(_size_of(Path(config.data_dir)) / 1e6, 1),
        "leader_rss_mib": round(rss[f"node{leader}"] / MIB, 1),
        "greatest_rss_mib": round(max(rss.values()) / MIB, 1),
    }
    restarts = []
    for _ in range(RESTARTS):
        time.sleep(STABLE_TICKS / 1e6)  # only a connection that has lasted this long resets the backoff of the other nodes
        restarts.append(cluster.restart(follower))
    loaded, rejoined = zip(*restarts, strict=True)
    return {**point, "loaded_s": loaded, "rejoined_s": rejoined}


CURVES: Mapping[str, Callable[[Path, Span, int], Result]] = {"nodes": nodes, "sizes": sizes, "sessions": sessions}
