"""The addresses at which a project's nodes reach each other, under the names of their services."""

from node_runtime.errors import ConfigError
from node_runtime.protocol.config import Address, format_peers, parse_peers
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import PEER_PORT, node_service_name
from votesync_cli.support.debug_log import log_suppressed_error


def list_peer_addresses(project: ComposeProject) -> dict[int, Address]:
    """Return the service and the port of each node, by its id."""
    return {
        node.id: Address(node.name, int(node.environment.get("CLUSTER_PORT") or PEER_PORT + node.id)) for node in project.nodes
    }


def make_address_variables(project: ComposeProject, service: Service) -> dict[str, str]:
    """Return what an engine adds to a node's environment, so that it finds the members that PEERS lacks.

    The log has the addresses with which members were added, perhaps on another engine. The variable is not in the
    compose file, because every change of the members would then recreate all nodes.
    """
    if service.role != "node" or not project.members_changed:
        return {}
    addresses = list_peer_addresses(project)
    has_gaps = sorted(addresses) != list(range(len(addresses)))  # only in an edited file; nodes refuse such a list
    return {} if has_gaps else {"ADDRESSES": format_peers(addresses)}


def has_direct_peers(project: ComposeProject, node: Service) -> bool:
    """Return whether a node's PEERS name only present and former nodes of the project, and no proxy or other machine."""
    try:
        peers = parse_peers("PEERS", node.environment.get("PEERS", ""))
    except ConfigError:  # the node's command may set PEERS
        log_suppressed_error()
        return False
    present = list_peer_addresses(project)
    for peer, address in peers.items():
        is_absent = peer not in present and address.host in {node_service_name(peer), *project.all_service_names}
        if peer != node.id and address != present.get(peer) and not is_absent:
            return False
    return True
