"""The load that `bench` generates, the growth of the shared file meanwhile, and the result. Pure."""

from __future__ import annotations

import itertools
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from node_runtime.protocol.block_parser import BLOCK_START, ROUND_END
from node_runtime.protocol.messages import MAX_MESSAGE
from votesync_cli.errors import CommandFailed, check_range
from votesync_cli.jsonlines import json_object
from votesync_cli.result import Answer, Part, Table
from votesync_cli.votes.blocks import LineCounter
from votesync_cli.votes.text import duration, round_numbers

ROWS = 14  # of the histogram, at most
RATES_KEPT = 60


@dataclass(frozen=True, slots=True)
class LoadPlan:
    """The load to generate: `clients` sessions with `in_flight` unacknowledged messages of `size` bytes each.

    Raises: UsageError for an option out of range.
    """

    clients: int = 5
    in_flight: int = 1
    size: int = 16
    seconds: float = 10.0
    history: bool = True

    def __post_init__(self) -> None:
        check_range("--clients", self.clients, 1, 4000)
        check_range("--in-flight", self.in_flight, 1, 65_536)
        check_range("--size", self.size, 1, MAX_MESSAGE)
        check_range("--for", self.seconds, 0.5, 3600)

    def words(self, nodes: Mapping[int, str], name: str) -> list[str]:
        """The command that generates the load, to be run next to a node; `nodes` are the addresses by id.

        What needs not be said is not: the nodes may be of an older version.
        """
        command = ["python", "-m", "node_runtime", "bench", "--name", name]
        named = list(nodes) != list(range(len(nodes)))
        command += [word for node, at in nodes.items() for word in ("--node", f"{node}={at}" if named else at)]
        command += [] if self.history else ["--no-history"]
        command += ["--clients", str(self.clients), "--in-flight", str(self.in_flight)]
        return [*command, "--size", str(self.size), "--for", f"{self.seconds:g}"]


class FileMeter(LineCounter):
    """Measures how fast blocks and rounds are appended to the shared file, without disturbing the nodes."""

    def __init__(self, nodes: Sequence[int]) -> None:
        self._headers = {node: BLOCK_START + b"%d " % node for node in nodes}
        super().__init__([*self._headers.values(), ROUND_END])
        self._last_look = 0.0, dict(self.counts), 0
        self.rates: deque[float] = deque(maxlen=RATES_KEPT)  # messages per second at the last looks

    def look(self, seconds: float) -> tuple[Table, str]:
        """The rates since the last look, `seconds` after the start: a table of messages, and a sentence about rounds."""
        (before, counts, size), self._last_look = self._last_look, (seconds, dict(self.counts), self.size)
        passed = max(seconds - before, 0.1)  # the first looks come at once, and would show a spike
        rates = {pattern: (count - counts[pattern]) / passed for pattern, count in self.counts.items()}
        rounds = rates.pop(ROUND_END)
        self.rates.append(messages := sum(rates.values()))
        rows = [
            (str(node), f"{rates[header]:,.0f}", f"{self.counts[header]:,}") for node, header in sorted(self._headers.items())
        ]
        rows.append(("all", f"{messages:,.0f}", f"{sum(self.counts[header] for header in rates):,}"))
        columns, each = ("node", "msg/s", "messages"), f", {messages / rounds:,.1f} messages each" if rounds else ""
        sentence = f"{seconds:.0f} s  {rounds:,.0f} rounds/s{each}  {(self.size - size) / passed / 1e6:,.2f} MB/s"
        return Table(columns, tuple(rows), frozenset(columns)), sentence


def bench_result(project: str, nodes: int, writer: str, report: Mapping[str, Any]) -> Answer:
    """Rate, latencies, histogram and errors, from the `report` of `python -m node_runtime bench`.

    The exit code is 1 if nothing was acknowledged or the fate of some messages is unknown.
    """
    each = f"{report['in_flight']} in flight each" if report["in_flight"] > 1 else "one in flight each"
    head = (
        f"{report['rate']:,.0f} messages/s acknowledged: {report['clients']} clients, {each}, {report['size']} bytes, "
        f"{report['seconds']:g} s, {nodes} nodes, writer {writer}."
    )
    names = (("p50", "p50_us"), ("p90", "p90_us"), ("p99", "p99_us"), ("p99.9", "p999_us"), ("max", "max_us"))
    latencies = "  ".join(f"{name} {duration(report[key])}" for name, key in names)
    parts: list[Part] = [head, f"latency  {latencies}", "", _histogram(coarse(report["histogram"]))]
    if report["errors"]:
        error_counts = ", ".join(f"{code} {count:,}" for code, count in sorted(report["errors"].items()))
        parts += ["", f"Clients had to reconnect: {error_counts}."]
    if report["unknown"]:
        parts += ["", f"{report['unknown']:,} messages were not acknowledged within 3 s of the end; their fate is unknown."]
    sent = report["acked"] + report["unknown"]
    if report.get("noted", sent) < sent:
        left_out = f"{sent - report['noted']:,} of {sent:,}"
        parts += ["", f"`votesync verify` cannot check {left_out} messages: its history has no room for them."]
    row = {"verb": "bench", "project": project, "nodes": nodes, "writer": writer, **report}
    return Answer(parts, [row], 0 if report["messages"] and not report["unknown"] else 1)


def _histogram(rows: Sequence[tuple[int, int]]) -> Table:
    most = max((count for _, count in rows), default=0)
    total = sum(count for _, count in rows)
    cells = tuple((duration(upper), f"{count:,}", f"{count / total:.1%}") for upper, count in rows)
    columns = ("up to", "messages", "share")
    return Table(columns, cells, frozenset(columns), tuple(count / most if most else 0.0 for _, count in rows))


def coarse(rows: Sequence[Sequence[int]]) -> list[tuple[int, int]]:
    """Rebin a histogram with the limits 1, 2, 5, 10 …, or every third of them if there are too many."""
    counts: Counter[int] = Counter()
    for upper, count in rows:
        counts[next(limit for limit in round_numbers() if limit >= upper)] += count
    if not counts:
        return []
    upto = itertools.takewhile(lambda limit: limit <= max(counts), round_numbers())
    limits = [limit for limit in upto if limit >= min(counts)]
    step = 1 if len(limits) <= ROWS else 3
    parts = [limits[start : start + step] for start in range(0, len(limits), step)]
    return [(part[-1], sum(counts[limit] for limit in part)) for part in parts]


def report_of(code: int, stdout: bytes, stderr: bytes) -> Mapping[str, Any]:
    """Parse the output of the load generator.

    Raises: CommandFailed if it failed.
    """
    report = json_object(stdout.strip().rpartition(b"\n")[2])
    if "histogram" in report:
        return report
    words = stderr.decode(errors="replace").strip().splitlines()
    reason = words[-1] if words else f"exit code {code} and no output"
    raise CommandFailed(
        f"The load generator failed: {reason}.",
        "Is the cluster up (`votesync status`)? If the nodes run an older image, run `votesync up` again.",
    )
