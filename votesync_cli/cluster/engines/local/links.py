"""Adapts the links between custom nodes to local processes.

Containers all get the same PEERS, and the relay recognizes a sender by its IP address. Local processes all have 127.0.0.1, so
here each link gets a port of its own, and each node a PEERS with the ports of its links.
"""

from dataclasses import replace

from node_runtime.protocol.config import Address, format_links, format_peers, parse_links, parse_peers
from votesync_cli.cluster.project.services import ComposeProject, Service

LINK_PORT = 7000  # plus 100 times the id of the sending node, plus the id of the receiving node


def separate_links(project: ComposeProject, service: Service) -> Service:
    """Return a service of the project with a port for each link in its environment, instead of the relay's aliases."""
    relay = project.links
    if relay is None or service.role == "client":
        return service

    def separate(source: int, target: int, address: Address) -> Address:
        if address.host not in relay.aliases:
            return address
        if source == target:
            return Address(service.name, address.port)
        return Address(relay.name, LINK_PORT + 100 * source + target)

    if service.role == "links":
        links = {route: separate(*route, address) for route, address in parse_links(service.environment["LINKS"]).items()}
        changed = {"LINKS": format_links(links), "NODE_LOGS": ",".join(f"{node.name}.log" for node in project.nodes)}
    else:
        peers = parse_peers("PEERS", service.environment["PEERS"])
        changed = {"PEERS": format_peers({peer: separate(service.id, peer, address) for peer, address in peers.items()})}
    return replace(service, environment={**service.environment, **changed})
