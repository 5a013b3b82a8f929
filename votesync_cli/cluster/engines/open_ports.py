"""Decides from the sockets of a hand-written node where it accepts clients, and how long to wait for that. Does no I/O.

Looking at its sockets cannot harm a node. A connection can: the node may accept only one, or write any request into the file.
"""

import ipaddress
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

from node_runtime.protocol.config import Address
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import CLIENT_PORT
from votesync_cli.errors import CommandFailed

EXPECTED_PORT_SECONDS = 30.0  # how long after its start a node without PORT is expected to listen
_POSSIBLE_PORT_SECONDS = 2.0  # how long `up` lets a node that has one port take to open a second one
# How `up` waits for a node: until --timeout, for a port that it may never open, or for a moment in case a second one follows.
PortWait = Literal["required", "expected", "possible"]


class OpenSocket(NamedTuple):
    """The local end of a socket: one that listens for TCP, one that receives UDP, or a TCP connection."""

    kind: Literal["tcp", "udp", "connection"]
    host: str
    port: int

    @property
    def is_loopback(self) -> bool:
        """Whether only programs in the same network namespace can reach it."""
        address = ipaddress.ip_address(self.host)
        return (getattr(address, "ipv4_mapped", None) or address).is_loopback


class NetworkCounters(NamedTuple):
    """What the kernel has counted in a container since its start, for all of its programs and its health check."""

    tried: int  # attempts to open a TCP connection
    failed: int  # those that were refused or found no host; one that the program gives up first is not among them
    accepted: int  # the kernel accepts a connection even if the program never asks for it
    datagrams: int = 0  # sent by UDP, also to look up names
    segments: int = 0  # sent by TCP


@dataclass(frozen=True, slots=True)
class OpenPorts:
    """The sockets of a service, and the port that votesync's own node would have in its place: 0 if it is not a node.

    `is_declared` is True if the user has named `usual_port` as its PORT. `scope` says whose sockets these are: those of a
    container with a network of its own, of a local process, or of a network that the node shares with other programs.
    Only the first has `counters`, and `unanswered`: the addresses to which it is connecting, and which have not answered yet.
    """

    sockets: frozenset[OpenSocket]
    usual_port: int
    is_declared: bool
    scope: Literal["container", "process", "shared"]
    peer_ports: frozenset[int] = frozenset()
    counters: NetworkCounters | None = None
    unanswered: frozenset[str] = frozenset()

    def select(self, *kinds: str) -> set[int]:
        """Return the ports of the sockets of these kinds."""
        return {each.port for each in self.sockets if each.kind in kinds}


class MissingPort(NamedTuple):
    """Why a node may not be ready for clients, and how `up` waits for it."""

    why: str
    wait: PortWait


@dataclass(slots=True)
class PortPatience:
    """Decides how long `up` waits for ports that nodes need not have. Each node's `waits` is from `find_missing_port`."""

    _first_seen: dict[str, float] = field(default_factory=dict)  # when a node had its first port

    def update(self, waits: Mapping[str, PortWait], now: float) -> bool:
        """Note what the nodes that are not ready lack at this time. Return whether all of them can do without it."""
        for name, wait in waits.items():
            if wait == "possible":
                self._first_seen.setdefault(name, now)
        return "required" not in waits.values()

    def is_worth_waiting(self, waits: Mapping[str, PortWait], now: float, age: float) -> bool:
        """Return whether one of these nodes may still open such a port, `age` seconds after the start of the last one."""
        is_due = "expected" in waits.values() or any(now - self._first_seen[name] < _POSSIBLE_PORT_SECONDS for name in waits)
        return is_due and may_be_starting(age)


def may_be_starting(age: float) -> bool:
    """Return whether a node without PORT may still open a port for clients, this many seconds after its start."""
    return age < EXPECTED_PORT_SECONDS


def has_to_find_ports(project: ComposeProject) -> bool:
    """Return whether nodes may get requests at ports that only their sockets show."""
    return project.takes_requests and not project.node_protocol and not all(map(declares_port, project.nodes))


def declares_port(node: Service) -> bool:
    """Return whether the compose file says, in the terms of the node contract, where a node accepts clients."""
    return "PORT" in node.environment and not node.has_assumed_role


def may_finish(project: ComposeProject, name: str) -> bool:
    """Return whether a node may exit with 0 while it is being started, because nothing says that it serves clients."""
    return not project.node_protocol and any(node.name == name and not declares_port(node) for node in project.nodes)


def find_peer_ports(peers: str, cluster_port: str) -> frozenset[int]:
    """Return the ports that the values of PEERS and CLUSTER_PORT name."""
    return frozenset(map(int, re.findall(r":(\d{1,5})", f"{peers} :{cluster_port}")))


def find_client_port(ports: OpenPorts) -> int | None:
    """Return the declared port, else the usual one if it is in use, else the only one that is not for peers, else None."""
    if ports.is_declared or ports.usual_port in ports.select("tcp", "connection"):
        return ports.usual_port
    reachable = {each.port for each in ports.sockets if each.kind == "tcp" and not _is_hidden(ports, each)}
    others = reachable - ports.peer_ports
    return others.pop() if len(others) == 1 and ports.scope != "shared" else None


def choose_port_to_show(node: Service, ports: OpenPorts) -> int | None:
    """Return the port of a node's address. If its role is assumed, its PORT may be another service's and has to be in use."""
    port = find_client_port(replace(ports, is_declared=declares_port(node)))
    if port is None and node.has_assumed_role and ports.scope == "container":
        # votesync has chosen its number, so the usual port of node 0 fits it as well as that node.
        return find_client_port(replace(ports, is_declared=False, usual_port=CLIENT_PORT))
    return port


def choose_port_to_connect(project: ComposeProject, ports: OpenPorts) -> int | None:
    """Return the port that may get requests. One that was only found gets none, unless the protocol is declared."""
    port = find_client_port(ports)
    return port if port == ports.usual_port or project.node_protocol == "json" else None


def may_be_asked(project: ComposeProject, ports: OpenPorts | None) -> bool:
    """Return whether a node without a declared protocol gets requests: it has ID and PEERS, and listens where ours would."""
    return project.takes_requests and (ports is None or ports.usual_port in ports.select("tcp"))


def find_missing_port(project: ComposeProject, node: Service, ports: OpenPorts) -> MissingPort | None:
    """Return what a node lacks before clients can use it, or None. One that has its client may have closed its port."""
    in_use = ports.select("tcp", "udp", "connection")
    if ports.usual_port in in_use:
        return None
    named = _find_ports_in_clients(project, node)
    if project.declared_file and not named and not any(node.name in client.depends_on for client in project.clients):
        return None
    if declares_port(node):
        return MissingPort("it does not listen on its PORT", "required")
    if named & in_use or ports.select("tcp") - ports.peer_ports:
        return None
    if not ports.select("tcp", "udp"):
        return MissingPort(describe_ports(ports), "expected")
    # If the clients use the port of the peers, waiting costs only time. If they need another one, starting them may end them.
    has_port_for_peers_only = ports.select("tcp", "udp") <= ports.peer_ports
    is_published = any(port.target == ports.usual_port for port in node.ports)  # for clients outside of the project
    is_expected = bool(named) or is_published or (has_port_for_peers_only and bool(project.clients))
    return MissingPort(describe_ports(ports), "expected" if is_expected else "possible")


def _find_ports_in_clients(project: ComposeProject, node: Service) -> set[int]:
    """Return the ports in the addresses of a node that the clients have in their variables and commands."""
    address = re.compile(rf"(?<![\w.-]){re.escape(node.name)}:(\d{{1,5}})")
    words = (word for client in project.clients for word in (*client.environment.values(), *client.command))
    return {int(port) for word in words for port in address.findall(word)}


def list_hidden_addresses(ports: OpenPorts) -> list[str]:
    """Return the loopback addresses that keep other containers from reaching a node.

    A further port on loopback, such as that of a debugger, is none of them.
    """
    listening = [each for each in ports.sockets if each.kind != "connection"]
    reachable = {each.port for each in listening if not _is_hidden(ports, each)}
    needed = {ports.usual_port, *ports.peer_ports}
    hidden = (each for each in listening if each.port not in reachable and (each.port in needed or not reachable))
    return sorted({str(Address(each.host, each.port)) for each in hidden})


def _is_hidden(ports: OpenPorts, socket: OpenSocket) -> bool:
    return ports.scope == "container" and socket.is_loopback


def describe_hidden(addresses: Iterable[str]) -> str:
    """Return the predicate of a sentence about a node that listens on these loopback addresses."""
    return f"listens on {' and '.join(addresses)}, which other containers cannot reach"


def describe_hidden_nodes(nodes: Mapping[str, OpenPorts | None]) -> str:
    """Name the nodes that listen where other containers cannot reach them, with the remedy. Return "" if there are none."""
    hidden = {name: addresses for name, ports in nodes.items() if ports and (addresses := list_hidden_addresses(ports))}
    if not hidden:
        return ""
    first, *others = hidden
    also = f" The same holds for {', '.join(others)}." if others else ""
    return f"{first} {describe_hidden(hidden[first])}.{also} Listen on 0.0.0.0 instead."


def describe_ports(ports: OpenPorts) -> str:
    """Return a clause that says where a node listens."""
    if ports.scope == "shared":
        return f"nothing listens on port {ports.usual_port}"
    return f"it listens on {', '.join(name_ports(ports)) or 'no port'}"


def name_ports(ports: OpenPorts, *, marks_loopback: bool = False) -> list[str]:
    """Return the ports on which a service listens: `5000`, `6000/udp`, and with `marks_loopback` also `localhost:7000`."""
    names = []
    for kind, suffix in ("tcp", ""), ("udp", "/udp"):
        reachable = {each.port for each in ports.sockets if each.kind == kind and not _is_hidden(ports, each)}
        for port in sorted(ports.select(kind)):
            host = "localhost:" if marks_loopback and port not in reachable else ""
            names.append(f"{host}{port}{suffix}")
    return names


def require_port_to_connect(project: ComposeProject, node: Service, ports: OpenPorts) -> int:
    """Return the port of a node that may get requests. Raises: CommandFailed if there is none."""
    port = choose_port_to_connect(project, ports)
    if port is None:
        reason = f"it has no PORT, and {describe_ports(ports)}. If it has a port for clients, set PORT in the compose file"
        raise CommandFailed(f"Cannot connect to {node.display_name}: {reason}.", "")
    return port
