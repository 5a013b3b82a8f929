"""The load that `bench` generates, the growth of the shared file meanwhile, and the result. Pure."""

from __future__ import annotations

import itertools
import json
from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.messages import MAX_MESSAGE
from votesync_cli.errors import CommandFailed, check_range
from votesync_cli.result import Part, Table
from votesync_cli.votes.text import duration, round_numbers

ROWS = 14  # of the histogram, at most
RATES_KEPT = 60
_CUT = 64  # bytes in which a separator or a block's first line may be cut in two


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


class BenchProgress(NamedTuple):
    """A live measurement: rates since the previous one, and totals since the start."""

    seconds: float
    per_node: Mapping[int, tuple[float, int]]  # node -> (messages a second, messages)
    messages_s: float
    rounds_s: float
    bytes_s: float
    messages: int
    rates: tuple[float, ...]  # of the last looks, oldest first

    def table(self) -> Table:
        """One row per node, and the total."""
        rows = [(str(node), f"{rate:,.0f}", f"{total:,}") for node, (rate, total) in sorted(self.per_node.items())]
        rows.append(("all", f"{self.messages_s:,.0f}", f"{self.messages:,}"))
        return Table(("node", "msg/s", "messages"), tuple(rows), frozenset({"node", "msg/s", "messages"}))

    def sentence(self) -> str:
        """Rounds per second and their size."""
        each = f", {self.messages_s / self.rounds_s:,.1f} messages each" if self.rounds_s else ""
        return f"{self.seconds:.0f} s  {self.rounds_s:,.0f} rounds/s{each}  {self.bytes_s / 1e6:,.2f} MB/s"


class FileMeter:
    """Counts the blocks and rounds that are appended to the shared file, without disturbing the nodes."""

    def __init__(self, nodes: Sequence[int]) -> None:
        self._patterns = {node: f"\nContainer {node} \nMensagem: ".encode() for node in nodes}
        self._totals = dict.fromkeys(nodes, 0)
        self._rest = b"\n"
        self._rounds = 0
        self._bytes = 0
        self._seen: tuple[float, dict[int, int], int, int] = (0.0, dict(self._totals), 0, 0)
        self._rates: deque[float] = deque(maxlen=RATES_KEPT)

    def feed(self, data: bytes) -> None:
        """Add data. What may be incomplete at its end is counted with the next piece."""
        text = self._rest + data
        cut = max(0, len(text) - _CUT)
        for node, pattern in self._patterns.items():
            self._totals[node] += _begins(text, pattern, cut)
        self._rounds += _begins(text, b"\n" + SEPARATOR, cut)
        self._bytes += len(data)
        self._rest = text[cut:]

    def look(self, seconds: float) -> BenchProgress:
        """Measure, `seconds` after the start."""
        before, totals, rounds, size = self._seen
        passed = max(seconds - before, 1e-6)
        per_node = {node: ((now - totals[node]) / passed, now) for node, now in self._totals.items()}
        rate = sum(one for one, _ in per_node.values())
        self._rates.append(rate)
        self._seen = (seconds, dict(self._totals), self._rounds, self._bytes)
        return BenchProgress(
            seconds,
            per_node,
            rate,
            (self._rounds - rounds) / passed,
            (self._bytes - size) / passed,
            sum(self._totals.values()),
            tuple(self._rates),
        )


def _begins(text: bytes, pattern: bytes, before: int) -> int:
    """How often the pattern occurs, starting before this position."""
    return text.count(pattern, 0, before + len(pattern) - 1)


@dataclass(frozen=True, slots=True)
class BenchResult:
    """The result. `report` is the output of `python -m node_runtime bench`."""

    project: str
    nodes: int
    writer: str
    report: Mapping[str, Any]

    @property
    def exit_code(self) -> int:
        """1 if nothing was acknowledged or the fate of some messages is unknown."""
        return 0 if self.report["messages"] and not self.report["unknown"] else 1

    @property
    def page(self) -> tuple[Part, ...]:
        """Rate, latencies, histogram and errors."""
        report = self.report
        each = f"{report['in_flight']} in flight each" if report["in_flight"] > 1 else "one in flight each"
        head = (
            f"{report['rate']:,.0f} messages/s acknowledged: {report['clients']} clients, {each}, {report['size']} bytes, "
            f"{report['seconds']:g} s, {self.nodes} nodes, writer {self.writer}."
        )
        names = (("p50", "p50_us"), ("p90", "p90_us"), ("p99", "p99_us"), ("p99.9", "p999_us"), ("max", "max_us"))
        latencies = "  ".join(f"{name} {duration(report[key])}" for name, key in names)
        parts: list[Part] = [head, f"latency  {latencies}", "", self.histogram()]
        if report["errors"]:
            error_counts = ", ".join(f"{code} {count:,}" for code, count in sorted(report["errors"].items()))
            parts += ["", f"Clients had to reconnect: {error_counts}."]
        if report["unknown"]:
            parts += ["", f"{report['unknown']:,} messages were not acknowledged within 3 s of the end; their fate is unknown."]
        sent = report["acked"] + report["unknown"]
        if report.get("noted", sent) < sent:
            left_out = f"{sent - report['noted']:,} of {sent:,}"
            parts += ["", f"`votesync verify` cannot check {left_out} messages: its history has no room for them."]
        return tuple(parts)

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object with the report and the cluster."""
        yield {"verb": "bench", "project": self.project, "nodes": self.nodes, "writer": self.writer, **self.report}

    def histogram(self) -> Table:
        """How many messages took how long."""
        rows = coarse(self.report["histogram"])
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
    limits = [
        limit for limit in itertools.takewhile(lambda limit: limit <= max(counts), round_numbers()) if limit >= min(counts)
    ]
    step = 1 if len(limits) <= ROWS else 3
    parts = [limits[start : start + step] for start in range(0, len(limits), step)]
    return [(part[-1], sum(counts[limit] for limit in part)) for part in parts]


def report_of(code: int, stdout: bytes, stderr: bytes) -> Mapping[str, Any]:
    """Parse the output of the load generator.

    Raises: CommandFailed if it failed.
    """
    lines = stdout.decode(errors="replace").strip().splitlines()
    try:
        report = json.loads(lines[-1]) if lines else None
    except ValueError:
        report = None
    if isinstance(report, dict) and "histogram" in report:
        return report
    words = stderr.decode(errors="replace").strip().splitlines()
    reason = words[-1] if words else f"exit code {code} and no output"
    raise CommandFailed(
        f"The load generator failed: {reason}.",
        "Is the cluster up (`votesync status`)? If the nodes run an older image, run `votesync up` again.",
    )
