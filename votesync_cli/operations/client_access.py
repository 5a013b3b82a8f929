"""The addresses and credentials for clients in this process: those of `send`, and those of `Cluster.load`."""

from __future__ import annotations

from collections.abc import Iterable

from node_runtime.client.credentials import NO_CREDENTIALS, Credentials
from node_runtime.protocol.config import Address, parse_peers
from node_runtime.tls import TlsError, client_context
from votesync_cli.advice import format_command
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import EnvironmentFault


def find_client_addresses(observed: Iterable[ServiceState]) -> dict[int, Address]:
    """Return where the nodes accept clients from this machine, by id. A node without such an address is left out."""
    nodes = [service for service in observed if service.role == "node" and service.client_address]
    return {node.id: parse_peers("nodes", f"0={node.client_address}")[0] for node in sorted(nodes, key=lambda node: node.id)}


def read_client_credentials(engine: Engine, project: ComposeProject, node: Service) -> Credentials:
    """Return the TLS context and the token that a client of this node needs. Raises: EnvironmentFault, CommandFailed."""
    try:
        if engine.capabilities.has_remote_files:
            from votesync_cli.cluster.project.certificates import authority_of

            authority = authority_of(project)
            return Credentials.from_env({"TLS_CA": str(authority.ca_file), "CLIENT_TOKEN_FILE": str(authority.token_file)})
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
