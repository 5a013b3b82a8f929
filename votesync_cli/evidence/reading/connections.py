"""Says what the kernel knows of the connections in a stalled run: a row for each service, and what stands out. Does no I/O."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

lazy from rich.cells import cell_len, chop_cells

from node_runtime.protocol.formatting import join_with_and
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.open_ports import NetworkCounters, OpenPorts, describe_hidden_nodes, name_ports
from votesync_cli.result import PagePart, Quote, Table, align_table, plural

_MAX_NAMES = 5  # in one sentence
_MIN_LINE_WIDTH = 20  # to which a last line may be shortened
_COUNTS = ("tried", "failed", "accepted")
_COLUMNS = ("service", "state", "ports", *_COUNTS, "last line")
_NOTHING = NetworkCounters(0, 0, 0)


class ServiceNetwork(NamedTuple):
    """A service with two readings of its sockets, a moment apart. They are None if they cannot be seen, or are not its own."""

    service: ServiceState
    before: OpenPorts | None = None
    ports: OpenPorts | None = None

    @property
    def counters(self) -> NetworkCounters | None:
        """What the kernel has counted so far."""
        return self.ports.counters if self.ports else None

    @property
    def growth(self) -> NetworkCounters:
        """What it has counted between the readings."""
        if self.counters is None or self.before is None or self.before.counters is None:
            return _NOTHING
        return NetworkCounters(*(new - old for new, old in zip(self.counters, self.before.counters, strict=True)))

    @property
    def is_failing(self) -> bool:
        """Whether its attempts still fail. A health check of `localhost` may fail with IPv6 before each success with IPv4."""
        return self.growth.failed > (self.growth.accepted if self.service.health else 0)

    @property
    def has_only_failed(self) -> bool:
        """Whether it has tried to connect and has never had a connection, however rarely it tries."""
        return self.counters is not None and 0 < self.counters.tried <= self.counters.failed and not self.counters.accepted

    @property
    def is_waiting(self) -> bool:
        """Whether it holds a connection open and sends nothing."""
        return bool(self.counters and self.ports and self.ports.select("connection")) and not self.growth.segments

    @property
    def unanswered(self) -> list[str]:
        """The addresses to which it was connecting at both readings."""
        return sorted(self.before.unanswered & self.ports.unanswered) if self.before and self.ports else []

    @property
    def receives_udp(self) -> bool:
        """Whether it had one UDP port at both readings. Looking up a name may open another one each time."""
        return bool(self.before and self.ports and self.before.select("udp") & self.ports.select("udp"))


class Finding(NamedTuple):
    """A sentence on what stands out, and the services that it is about."""

    sentence: str
    networks: Sequence[ServiceNetwork]


def find_obstacle(networks: Sequence[ServiceNetwork], *, has_written: bool) -> Finding | None:
    """Return where the connections stop, if the counters show that. With `has_written`, the nodes have written in this run."""
    if waiting := [each for each in networks if each.unanswered]:
        address = waiting[0].unanswered[0]
        waiting = [each for each in waiting if address in each.unanswered]
        return Finding(f"{_name(waiting, 'is', 'are')} trying to connect to {address}, which does not answer.", waiting)
    if failing := [each for each in networks if each.is_failing or each.has_only_failed]:
        return Finding(_describe_failing(failing, networks), failing)
    nodes = [each for each in networks if each.service.role == "node"]
    uses_tcp = all(each.counters and each.ports and each.ports.select("tcp", "connection") for each in nodes)
    if not nodes or not uses_tcp or any(each.receives_udp for each in networks):
        return None
    if asking := [each for each in networks if each.growth.datagrams > 0 and not each.growth.tried]:
        subject = _name(asking, "keeps", "keep")
        return Finding(f"{subject} sending UDP without trying to connect, as when a host name does not resolve.", asking)
    return None if has_written else _find_missing_attempts(networks, nodes)


def _describe_failing(failing: Sequence[ServiceNetwork], networks: Sequence[ServiceNetwork]) -> str:
    """Return how often these services have failed, and what to check."""
    attempts = plural(sum(each.counters.failed for each in failing if each.counters), "failed attempt")
    verbs = ("keeps failing", "keep failing") if all(each.is_failing for each in failing) else ("has failed", "have failed")
    fact = f"{_name(failing, *verbs)} to connect: {attempts} so far."
    nodes = {each.service.service: each.ports for each in networks if each.service.role == "node"}
    if hidden := describe_hidden_nodes(nodes):
        return f"{fact} {hidden}"
    if all(each.service.health in {"starting", "unhealthy"} for each in failing):
        return f"{fact} They may be those of the health check, which does not pass."
    # A name that does not resolve makes no attempt, so the names are not at fault.
    return f"{fact} If PORTS lacks the port, no node has opened it. Otherwise, the attempts go to the wrong container."


def _find_missing_attempts(networks: Sequence[ServiceNetwork], nodes: Sequence[ServiceNetwork]) -> Finding | None:
    """Return the first step of a message for which nobody has tried to connect: to a node, or from there to the others."""
    passive = [each for each in networks if each.counters and not each.counters.tried]
    if clients := [each for each in passive if each.service.role == "client" and each.counters and not each.counters.accepted]:
        subject = _name(clients, "has", "have")
        return Finding(f"{subject} not tried to connect. A host name that does not resolve makes no attempt.", clients)
    if (
        not nodes[1:]
        or any(each not in passive for each in nodes)
        or not any(each.counters and each.counters.accepted for each in nodes)
    ):
        return None
    return Finding(
        "The nodes have accepted connections, but none has tried to open one. If they should have, check that a request"
        " ends as they expect, such as with a newline, and that the names of their peers resolve.",
        (),
    )


def _name(networks: Sequence[ServiceNetwork], singular: str, plural_form: str) -> str:
    """Return the names of services, followed by the form of a verb that fits their number."""
    names = [each.service.service for each in networks]
    if len(names) > _MAX_NAMES:
        names[_MAX_NAMES:] = [f"{len(names) - _MAX_NAMES} more"]
    return f"{join_with_and(names)} {plural_form if len(names) > 1 else singular}"


def build_service_table(
    networks: Sequence[ServiceNetwork], last_lines: Mapping[str, str], width: int, *, has_obstacle: bool = False
) -> Iterator[PagePart]:
    """Yield one line of at most `width` columns for each service, without the empty columns.

    The counts and the ports make room for the last lines, unless the run `has_obstacle` in its connections.
    """
    rows = [_make_row(each, last_lines.get(each.service.service, "-")) for each in networks]
    columns = [name for name in _COLUMNS if any(row[name] != "-" for row in rows)]
    optional: list[Sequence[str]] = [] if has_obstacle else [_COUNTS, ["ports"]]
    if all(row["state"] == "running" for row in rows):
        optional.insert(0, ["state"])
    for names in optional:
        if max(map(cell_len, align_table(_select_columns(rows, columns)))) > width:
            columns = [name for name in columns if name not in names]
    room = max(_MIN_LINE_WIDTH, width - align_table(_select_columns(rows, columns))[0].find("LAST LINE"))
    half = (room - 1) // 2
    for row in rows:
        if cell_len(line := row["last line"]) > room:
            end = chop_cells(line[::-1], half)[0][::-1]
            row["last line"] = f"{chop_cells(line, half)[0]}…{end}"
    yield _select_columns(rows, columns)
    if "tried" in columns:
        has_health_checks = any(each.counters and each.service.health for each in networks)
        yield f"The numbers count TCP connections.{' Health checks count too.' if has_health_checks else ''}"
    if last_lines and "last line" not in columns:
        yield Quote(tuple(last_lines.items()))


def _select_columns(rows: Sequence[Mapping[str, str]], columns: Sequence[str]) -> Table:
    return Table(tuple(columns), tuple(tuple(row[name] for name in columns) for row in rows), right=frozenset(_COUNTS))


def _make_row(network: ServiceNetwork, last_line: str) -> dict[str, str]:
    service = network.service
    state = f"exited ({service.exit_code})" if service.state == "exited" and service.exit_code is not None else service.state
    ports = ",".join(name_ports(network.ports, marks_loopback=True)) or "none" if network.ports else "-"
    counts = {name: f"{getattr(network.counters, name):,}" if network.counters else "-" for name in _COUNTS}
    return {"service": service.service, "state": state, "ports": ports, **counts, "last line": last_line}
