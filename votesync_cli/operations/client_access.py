"""The addresses and credentials of a cluster, for `send`, `Cluster.load` and `access`."""

import socket
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from node_runtime.client.credentials import NO_CREDENTIALS, Credentials
from node_runtime.protocol.config import Address, parse_peers
from node_runtime.tls import TlsError, client_context
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project.project_files import translate_os_errors
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.advice import format_command
from votesync_cli.support.debug_log import suppress_and_log
lazy from votesync_cli.cluster.project.certificates import authority_of


class ClientKeys(NamedTuple):
    """The certificate of a cluster's authority, and its tokens, under their names in an access file."""

    authority: str
    token: str
    read_token: str


def find_client_addresses(observed: Iterable[ServiceState]) -> dict[int, Address]:
    """Return where the nodes accept clients from this machine, by id. A node without such an address is left out."""
    nodes = [service for service in observed if service.role == "node" and service.client_address]
    return {node.id: parse_peers("nodes", f"0={node.client_address}")[0] for node in sorted(nodes, key=lambda node: node.id)}


def list_access_addresses(
    project: ComposeProject, observed: Sequence[ServiceState], host: str | None, *, is_open: bool
) -> Iterator[tuple[str, str]]:
    """Yield the id and client address of each node. A stopped container has none, so its published port is used."""
    services = {node.name: node for node in project.nodes}
    for service in observed:
        ports = services[service.service].ports if service.service in services else ()
        published = next((f"127.0.0.1:{port.published}" for port in ports if port.published), None)
        address = service.client_address or published
        if service.role != "node" or address is None or service.has_lost_port:
            continue
        public_hosts = [port.host for port in ports if not port.is_local]
        name, _, port = address.rpartition(":")
        if is_open and public_hosts and service.host is None:
            if host:
                name = host
            elif public_hosts[0] in {"", "0.0.0.0", "[::]"}:
                name = _detect_host_address()
            else:
                name = public_hosts[0]
        yield str(service.id), f"{name}:{port}"


def _detect_host_address() -> str:
    """Return this machine's address in its network."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe, suppress_and_log(OSError):
        probe.connect(("192.0.2.1", 9))  # sends nothing, but selects the outgoing interface
        return str(probe.getsockname()[0])
    return "127.0.0.1"


def read_client_keys(project: ComposeProject) -> ClientKeys:
    """Return what the project's authority gives to clients. No node has to run for that. Raises: EnvironmentFault."""
    authority = authority_of(project)
    with translate_os_errors(authority.ca_file.parent):
        token = authority.token_file.read_text("ascii").strip()
        read_token = authority.read_token_file.read_text("ascii").strip()
        return ClientKeys(authority.ca_file.read_text("ascii"), token, read_token)


def read_client_credentials(engine: Engine, project: ComposeProject, node: Service) -> Credentials:
    """Return the TLS context and the token that a client of this node needs. Raises: EnvironmentFault, CommandFailed."""
    try:
        if engine.hosts:
            keys = read_client_keys(project)
            return Credentials(tls=client_context(keys.authority), token=keys.token)
        credentials = NO_CREDENTIALS
        if path := node.environment.get("TLS_CA"):
            credentials = credentials._replace(tls=client_context(_read_node_file(engine, project, node, path)))
        if path := node.environment.get("CLIENT_TOKEN_FILE"):
            credentials = credentials._replace(token=_read_node_file(engine, project, node, path).strip())
    except TlsError as error:
        raise EnvironmentFault(f"Cannot use the keys of the cluster: {error}.", f"See {format_command('status')}.") from None
    return credentials


def _read_node_file(engine: Engine, project: ComposeProject, node: Service, path: str) -> str:
    """Return the content of the file that a node sees at `path`.

    If the file is not mounted from this machine, or this user may not read it, `cat` reads it in the node's container.
    """
    host_path = node.host_path(path)
    if host_path is not None:
        with suppress_and_log(OSError):
            return host_path.read_text("ascii", "replace")
    result = engine.run_command(project, node.name, ["cat", path])
    if result.code:
        raise EnvironmentFault(f"Cannot read {host_path or path}.", "Check its name and permissions.")
    return result.stdout.decode("ascii", "replace")
