"""The parts of `bench` that do no I/O: the load plan, the growth rate of the shared file, and the result."""

import itertools
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from node_runtime.protocol.block_parser import BLOCK_START, ROUND_END
from node_runtime.protocol.messages import MAX_MESSAGE
from votesync_cli.errors import CommandFailed, check_range
from votesync_cli.evidence.votelog.blocks import LineCounter
from votesync_cli.evidence.votelog.text import format_duration, one_two_five_series
from votesync_cli.output.advice import format_command
from votesync_cli.result import CommandResult, PagePart, Table
from votesync_cli.support.jsonlines import parse_json_object

MAX_HISTOGRAM_ROWS = 14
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

    def command_line(self, nodes: Mapping[int, str], name: str) -> list[str]:
        """Return the command that generates the load, to be run next to a node. `nodes` maps ids to addresses."""
        command = ["python", "-m", "node_runtime", "bench", "--name", name]
        needs_ids = list(nodes) != list(range(len(nodes)))
        for node, address in nodes.items():
            command += ["--node", f"{node}={address}" if needs_ids else address]
        if not self.history:
            command.append("--no-history")
        command += ["--clients", str(self.clients), "--in-flight", str(self.in_flight)]
        return [*command, "--size", str(self.size), "--for", f"{self.seconds:g}"]


class FileMeter(LineCounter):
    """Measures how fast blocks and rounds are appended to the shared file, without disturbing the nodes."""

    def __init__(self, nodes: Sequence[int]) -> None:
        self._headers = {node: BLOCK_START + b"%d " % node for node in nodes}
        super().__init__([*self._headers.values(), ROUND_END])
        self._last_seconds = 0.0
        self._last_counts = dict(self.counts)
        self._last_size = 0
        self.rates: deque[float] = deque(maxlen=RATES_KEPT)  # messages per second in the latest samples

    def sample(self, seconds: float) -> tuple[Table, str]:
        """Return the rates since the last sample as a table of messages and a summary. `seconds` counts from the start."""
        elapsed = max(seconds - self._last_seconds, 0.1)  # the first samples are close together, and would show a spike
        rates = {pattern: (count - self._last_counts[pattern]) / elapsed for pattern, count in self.counts.items()}
        byte_rate = (self.size - self._last_size) / elapsed
        self._last_seconds = seconds
        self._last_counts = dict(self.counts)
        self._last_size = self.size

        round_rate = rates.pop(ROUND_END)
        message_rate = sum(rates.values())
        self.rates.append(message_rate)
        rows = [
            (str(node), f"{rates[header]:,.0f}", f"{self.counts[header]:,}") for node, header in sorted(self._headers.items())
        ]
        total = sum(self.counts[header] for header in rates)
        rows.append(("all", f"{message_rate:,.0f}", f"{total:,}"))
        columns = ("node", "msg/s", "messages")
        per_round = f", {message_rate / round_rate:,.1f} messages each" if round_rate else ""
        summary = f"{seconds:.0f} s  {round_rate:,.0f} rounds/s{per_round}  {byte_rate / 1e6:,.2f} MB/s"
        return Table(columns, tuple(rows), frozenset(columns)), summary


def build_bench_result(
    project: str, nodes: int, writer: str, report: Mapping[str, Any], *, has_writer: bool = True
) -> CommandResult:
    """Build the output of `bench` from the `report` of `python -m node_runtime bench`. Custom nodes have no `writer` setting.

    The exit code is 1 if nothing was acknowledged or the outcome of some messages is unknown.
    """
    in_flight = "one in flight each"
    if report["in_flight"] > 1:
        in_flight = f"{report['in_flight']} in flight each"
    head = (
        f"{report['rate']:,.0f} messages/s acknowledged: {report['clients']} clients, {in_flight}, {report['size']} bytes, "
        f"{report['seconds']:g} s, {nodes} nodes"
    )
    head += f", writer {writer}." if has_writer else "."
    names = (("p50", "p50_us"), ("p90", "p90_us"), ("p99", "p99_us"), ("p99.9", "p999_us"), ("max", "max_us"))
    latencies = "  ".join(f"{name} {format_duration(report[key])}" for name, key in names)
    parts: list[PagePart] = [head, f"latency  {latencies}", "", _histogram_table(rebin_histogram(report["histogram"]))]
    if report["errors"]:
        error_counts = ", ".join(f"{code} {count:,}" for code, count in sorted(report["errors"].items()))
        parts += ["", f"Clients had to reconnect: {error_counts}."]
    if report["unknown"]:
        parts += ["", f"{report['unknown']:,} messages were not acknowledged within 3 s of the end; their outcome is unknown."]
    sent = report["acked"] + report["unknown"]
    if report.get("noted", sent) < sent:
        left_out = f"{sent - report['noted']:,} of {sent:,}"
        parts += ["", f"{format_command('verify')} cannot check {left_out} messages: the history is full."]
    row = {"verb": "bench", "project": project, "nodes": nodes, "writer": writer, **report}
    has_succeeded = report["messages"] and not report["unknown"]
    return CommandResult(parts, [row], 0 if has_succeeded else 1)


def _histogram_table(rows: Sequence[tuple[int, int]]) -> Table:
    largest = max((count for _, count in rows), default=0)
    total = sum(count for _, count in rows)
    cells = tuple((format_duration(upper), f"{count:,}", f"{count / total:.1%}") for upper, count in rows)
    columns = ("up to", "messages", "share")
    bars = tuple(count / largest if largest else 0.0 for _, count in rows)
    return Table(columns, cells, frozenset(columns), bars)


def rebin_histogram(rows: Sequence[Sequence[int]]) -> list[tuple[int, int]]:
    """Rebin a histogram with the limits 1, 2, 5, 10 …, or every third of them if there are too many."""
    counts: Counter[int] = Counter()
    for upper, count in rows:
        counts[next(limit for limit in one_two_five_series() if limit >= upper)] += count
    if not counts:
        return []
    candidates = itertools.takewhile(lambda limit: limit <= max(counts), one_two_five_series())
    limits = [limit for limit in candidates if limit >= min(counts)]
    step = 1 if len(limits) <= MAX_HISTOGRAM_ROWS else 3
    groups = [limits[start : start + step] for start in range(0, len(limits), step)]
    return [(group[-1], sum(counts[limit] for limit in group)) for group in groups]


def parse_load_report(code: int, stdout: bytes, stderr: bytes) -> Mapping[str, Any]:
    """Parse the output of the load generator.

    Raises: CommandFailed if it failed.
    """
    report = parse_json_object(stdout.strip().rpartition(b"\n")[2])
    if "histogram" in report:
        return report
    error_lines = stderr.decode(errors="replace").strip().splitlines()
    reason = error_lines[-1] if error_lines else f"exit code {code} and no output"
    raise CommandFailed(
        f"The load generator failed: {reason}.",
        f"Is the cluster up ({format_command('status')})?",
    )
