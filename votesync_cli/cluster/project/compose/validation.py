"""Checks that the services of a compose file form one cluster: ids, peers, ports, and valid settings for each service.

Settings are checked with the node's own parser (`NodeConfig.from_env`), so the node accepts whatever passes here.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, NoReturn

from node_runtime.errors import ConfigError
from node_runtime.file_system import identify_path
from node_runtime.protocol.config import TUNABLES, Address, LinksConfig, LoadConfig, NodeConfig, format_peers, parse_peers
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.parser import collect_error, count_containers
from votesync_cli.cluster.project.compose.peer_names import is_unknown_host
from votesync_cli.cluster.project.file_advice import advise_on_sharing
from votesync_cli.cluster.project.services import Service
from votesync_cli.cluster.project.spec import CLIENT_VARIABLES
from votesync_cli.errors import ComposeFileError
from votesync_cli.support.debug_log import suppress_and_log

# The variables that the services read, apart from those that a setting declares.
_OTHER_NODE_VARIABLES = (
    "ID CLUSTER BIND PORT CLUSTER_PORT PEERS SHARED_DIR DATA_DIR FAULTS SEED FILE MARKS_DIR GENERATION"
    " TLS_CA TLS_CERT TLS_KEY CLIENT_TOKEN_FILE LOG_BYTES OPEN_READS FRESH_PEERS"
)
_OTHER_CLIENT_VARIABLES = (
    "ID CLUSTER NODES RATE WATCH_RATE SHARED_DIR SESSION TEXT TIMEOUT TLS_CA CLIENT_TOKEN_FILE LOG_BYTES CLIENTS LOGS"
    " ANSWER_TIMEOUT"
)
_LINKS_VARIABLES = "NODES PEERS LINKS DATA_DIR FAULTS PROBE LOGS"
VARIABLES = {
    "node": {*_OTHER_NODE_VARIABLES.split(), *TUNABLES},
    "client": {*_OTHER_CLIENT_VARIABLES.split(), *CLIENT_VARIABLES.values()},
    "links": {*_LINKS_VARIABLES.split()},
}

LinkAddresses = Mapping[tuple[int, int], Address]  # (from, to) -> the address that the link listens on


def check_nodes(source: ComposeDocument, services: Sequence[Service]) -> None:
    """Check what every command needs: that each node has an ID of its own and a valid PORT.

    Raises: ComposeFileError for the first problem.
    """
    nodes = [service for service in services if service.role == "node"]
    _check_unique(source, nodes, "ID")
    for node in nodes:
        if not node.runs_votesync and not (node.client_port.isdecimal() and 0 < int(node.client_port) < 1 << 16):
            _fail(source, node, "PORT", f"PORT cannot be {node.client_port!r}", "It must be a whole number from 1 to 65535.")


class Problems(NamedTuple):
    """Why nodes of the user's may not find each other or one shared file.

    The `limits` may be right for Compose, which gives containers more names than votesync does. `warnings` has the text of each
    mistake, and of each limit that is known to be one too.
    """

    mistakes: list[ComposeFileError]
    limits: list[ComposeFileError]
    warnings: list[str]


def find_hand_written_problems(
    source: ComposeDocument,
    project_name: str,
    services: Sequence[Service],
    others: Sequence[str],
    directory: Path,
    declared_file: Path | None,
) -> Problems:
    """Check the peers, the mounts and the dependencies of the user's nodes. Their other variables are their own."""
    nodes = [service for service in services if service.role == "node"]
    problems = Problems([], [], [])
    seen: set[tuple[int, Address]] = set()
    absent = set(source.list_service_names()).difference(others, (service.name for service in services))
    for node in nodes:
        for peer, address in _read_own_peers(node).items():
            if address.host in absent:  # it is in another profile, or has no replicas
                continue
            if peer != node.id and (peer, address) in seen:  # the nodes usually share their PEERS
                continue
            with collect_error(problems.mistakes):
                _check_own_peer(source, project_name, node, peer, address, nodes, problems)
            if peer != node.id:
                seen.add((peer, address))
    with collect_error(problems.mistakes):
        for node in () if declared_file else nodes:
            _check_own_mount(source, node, nodes, directory)
    with collect_error(problems.limits):  # the service may come from `include`
        _check_dependencies(source, services, others)
    for limit in problems.limits:
        limit.is_left_to_compose = True
    problems.warnings.extend(mistake.message for mistake in problems.mistakes)
    return problems


def _read_own_peers(node: Service) -> Mapping[int, Address]:
    """Return the PEERS of a node of the user's. One in another syntax is the node's own business."""
    with suppress_and_log(ConfigError):
        return {} if node.has_assumed_role else parse_peers("PEERS", node.environment.get("PEERS", ""))
    return {}


def _check_own_peer(
    source: ComposeDocument,
    project_name: str,
    node: Service,
    peer: int,
    address: Address,
    nodes: Sequence[Service],
    problems: Problems,
) -> None:
    """Check that an entry of PEERS leads to the node with that ID. Raises: ComposeFileError for a mistake."""
    other = next((other for other in nodes if other.id == peer), None)
    if other is None:
        _fail(source, node, "PEERS", f"PEERS names node {peer}, but no service has ID {peer}")
    port = other.environment.get("CLUSTER_PORT") or str(address.port)
    problem = f"PEERS says that node {peer} is at {address}, but it is at {other.name}:{port}"
    if other is not node and address.host not in (other.name, *other.aliases):
        with collect_error(problems.limits):
            _fail(source, node, "PEERS", problem, "Use the name of the service.")
        if is_unknown_host(source, project_name, address.host):
            problems.warnings.append(f"{problems.limits[-1].message} No service, alias or container is called {address.host}.")
    elif port != str(address.port):
        _fail(source, node, "PEERS", problem)


def _check_own_mount(source: ComposeDocument, node: Service, nodes: Sequence[Service], directory: Path) -> None:
    if node.shared_dir is None:
        problem = f"no directory of this machine is mounted at {node.shared_path}, so votesync cannot see the shared file"
        if "SHARED_DIR" in node.environment and not node.has_assumed_role:
            problem = f"SHARED_DIR is {node.shared_path}, but no directory of this machine is mounted there"
        hint = f"Mount one under `volumes`, such as ./{SHARED_DIR_NAME}:{node.shared_path}."
        _fail(source, node, "SHARED_DIR", problem, f"{hint}\n{advise_on_sharing(nodes, directory)}")
    _check_same_shared_dir(source, node, nodes[0])


def check_services(source: ComposeDocument, services: Sequence[Service], others: Sequence[str]) -> None:
    """Check the services of the cluster against each other. `others` names the rest.

    Raises: ComposeFileError for the first problem.
    """
    nodes = [service for service in services if service.role == "node"]
    clients = [service for service in services if service.role == "client" and service.runs_votesync]
    configs = {node.name: _parse_config(source, node, NodeConfig.from_env) for node in nodes}
    links = _check_links(source, services, configs)
    has_changed = "first" in source.settings  # then PEERS lists the initial members
    for node in nodes:
        _check_peers(source, node, configs, links, has_changed=has_changed)
        _check_mounts(source, node, configs[node.name])
    _check_directories(source, nodes, configs)
    _check_unique(source, clients, "ID")
    _check_unique(source, clients, "SESSION")
    for client in clients:
        _check_client(source, client, configs, has_changed=has_changed)
    _check_dependencies(source, services, others)


def _check_dependencies(source: ComposeDocument, services: Sequence[Service], others: Sequence[str]) -> None:
    names = {service.name for service in services}
    for service in services:
        for name in service.depends_on:
            if name not in names and name not in others and not _is_switched_off(source, name):
                problem = f"{service.name}: `depends_on` names {name!r}, which does not exist."
                source.fail(("services", service.name, "depends_on", name), problem)


def _is_switched_off(source: ComposeDocument, name: str) -> bool:
    return name in source.data["services"] and count_containers(source, name) == 0


def unknown_variables(service: Service) -> list[str]:
    """Return the variables of a service that have no effect."""
    if not service.runs_votesync:
        return []
    return [name for name in service.environment if name not in VARIABLES[service.role]]


def _fail(source: ComposeDocument, service: Service, variable: str, problem: str, hint: str = "") -> NoReturn:
    source.fail(("services", service.name, "environment", variable), f"{service.name}: {problem}.", hint)


def _check_unique(source: ComposeDocument, services: Sequence[Service], variable: str) -> None:
    seen: dict[str, Service] = {}
    for service in services:
        value = str(service.id)
        if variable != "ID":
            value = service.environment.get(variable) or value
        other = seen.setdefault(value, service)
        if other is not service:
            line = source.line(("services", other.name, "environment", variable))
            problem = f"{variable} {value} is already used by {other.name} (line {line})"
            _fail(source, service, variable, problem, f"Give each of them its own {variable}.")


def _parse_config[T: (NodeConfig, LoadConfig, LinksConfig)](
    source: ComposeDocument, service: Service, read: Callable[[Mapping[str, str]], T]
) -> T:
    try:
        return read(service.environment)
    except ConfigError as error:
        problem = f"{error.variable} cannot be {error.got!r}"
        _fail(source, service, error.variable, problem, f"It must be {error.takes}.")


def _check_links(source: ComposeDocument, services: Sequence[Service], nodes: Mapping[str, NodeConfig]) -> LinkAddresses:
    """Check the `links` service, and return the address of each link. Empty if the nodes connect directly.

    Raises: ComposeFileError if the links do not lead to the nodes.
    """
    links = [service for service in services if service.role == "links"]
    if not links:
        return {}
    for other in links[1:]:
        source.fail(("services", other.name), f"{other.name}: {links[0].name} already links the nodes.", "Remove one of them.")
    config = _parse_config(source, links[0], LinksConfig.from_env)
    clients = {node.node: Address(name, node.client_address.port) for name, node in nodes.items()}
    peers = {node.node: Address(name, node.peer_address.port) for name, node in nodes.items()}
    for variable, declared, actual in (("NODES", config.nodes, clients), ("PEERS", config.peers, peers)):
        if declared != actual:
            _fail(source, links[0], variable, f"{variable} must be {format_peers(actual)}")
    return config.links


def _check_peers(
    source: ComposeDocument, node: Service, configs: Mapping[str, NodeConfig], links: LinkAddresses, *, has_changed: bool
) -> None:
    """Check that PEERS lists exactly the node services, unless the members have changed since the start (invariant 75)."""
    config = configs[node.name]
    services = {other.node: name for name, other in configs.items()}
    without_service = sorted(config.peers.keys() - services.keys())
    not_in_peers = sorted(services.keys() - config.peers.keys())
    if without_service and not has_changed:
        _fail(source, node, "PEERS", f"PEERS names node {without_service[0]}, but no service has ID {without_service[0]}")
    if not_in_peers and not has_changed:
        _fail(source, node, "PEERS", f"PEERS lacks node {not_in_peers[0]} ({services[not_in_peers[0]]})")
    for peer, address in sorted((peer, address) for peer, address in config.peers.items() if peer in services):
        actual = Address(services[peer], configs[services[peer]].peer_address.port)
        has_own_name = peer == node.id and address.port == actual.port and f"{address.host}:0.0.0.0" in node.extra_hosts
        if address not in (actual, links.get((node.id, peer))) and not has_own_name:
            _fail(source, node, "PEERS", f"PEERS says that node {peer} is at {address}, but it is at {actual}")
    first = next(iter(configs))
    if config.cluster != configs[first].cluster:
        hint = f"Give every node the same CLUSTER: {first} has {configs[first].cluster}."
        _fail(source, node, "CLUSTER", f"CLUSTER is {config.cluster}, so the other nodes would reject this one", hint)
    if config.text_logs != configs[first].text_logs:
        _fail(source, node, "LOGS", f"its LOGS differs from that of {first}", "Give every node the same LOGS.")


def _check_mounts(source: ComposeDocument, node: Service, config: NodeConfig) -> None:
    for variable, path in (("SHARED_DIR", config.shared_dir), ("DATA_DIR", config.data_dir)):
        if node.host_path(path) is None:
            hint = f"Mount a directory there under `volumes`, such as ./somewhere:{path}."
            _fail(source, node, variable, f"{variable} is {path}, but no volume is mounted there", hint)


def _check_same_shared_dir(source: ComposeDocument, node: Service, first: Service) -> None:
    if _identify(node.shared_dir) != _identify(first.shared_dir):
        problem = f"its shared directory differs from that of {first.name}"
        _fail(source, node, "SHARED_DIR", problem, "Mount the same directory for every node.")


def _check_directories(source: ComposeDocument, nodes: Sequence[Service], configs: Mapping[str, NodeConfig]) -> None:
    """Check that the nodes have one shared directory (with copies: one each), and a separate data directory each."""
    seen: dict[object, Service] = {}
    for node in nodes:
        has_copy = configs[node.name].has_copy
        if has_copy != configs[nodes[0].name].has_copy:
            hint = "Either all nodes have copies of the file or none has."
            _fail(source, node, "FILE", f"its FILE differs from that of {nodes[0].name}", hint)
        if has_copy and (other := seen.setdefault(_identify(node.shared_dir), node)) is not node:
            hint = "With copies of the file, give each node its own SHARED_DIR."
            _fail(source, node, "SHARED_DIR", f"it has the same SHARED_DIR as {other.name}", hint)
        if not has_copy:
            _check_same_shared_dir(source, node, nodes[0])
        other = seen.setdefault(_identify(node.data_dir), node)
        if other is not node:
            problem = f"it has the same data directory as {other.name}"
            _fail(source, node, "DATA_DIR", problem, "Mount a separate directory for each node's DATA_DIR.")


def _identify(directory: Path | None) -> object:
    return None if directory is None else identify_path(directory)


def _check_client(source: ComposeDocument, client: Service, configs: Mapping[str, NodeConfig], *, has_changed: bool) -> None:
    for node, address in _parse_config(source, client, LoadConfig.from_env).nodes:
        config = configs.get(address.host)
        if config is None and has_changed:
            continue  # a former member: the client tries the next node
        if config is None or config.client_address.port != address.port or config.node != node:
            problem = f"NODES says that node {node} accepts clients at {address}, but no node does"
            _fail(source, client, "NODES", problem)
    if client.shared_dir is None:
        hint = "Mount the shared directory there under `volumes`: the client writes its history to it."
        _fail(source, client, "SHARED_DIR", "no volume is mounted at its SHARED_DIR", hint)
