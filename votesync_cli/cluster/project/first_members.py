"""Decides whether the nodes of a resized compose file continue its cluster, with PEERS, or found a new one, with FRESH_PEERS.

Under Compose, the nodes decide that themselves. votesync knows the journals of all nodes, so it gives them only PEERS. That
also keeps the settings of the existing nodes unchanged when others are added or removed.
"""

from dataclasses import replace

from node_runtime.protocol.config import FRESH_PEERS, parse_peers
from votesync_cli.cluster.project.journals import has_votesync_data, initial_member_count
from votesync_cli.cluster.project.services import ComposeProject, Service


def resolve_fresh_peers(project: ComposeProject, *, starts_over: bool) -> ComposeProject:
    """Return the project without FRESH_PEERS. They replace PEERS if the cluster is new, or has started with them."""
    fresh_peers = project.nodes[0].environment.get(FRESH_PEERS)
    if not fresh_peers or not project.node_kind.is_built_in:
        return project
    started = initial_member_count(project.state_dir)
    has_never_run = started is None and not has_votesync_data(project)
    is_fresh = starts_over or has_never_run or started == len(parse_peers(FRESH_PEERS, fresh_peers))
    services = tuple(_keep_one_list(service, is_fresh=is_fresh) for service in project.services)
    settings = {name: value for name, value in project.settings.items() if not (is_fresh and name == "first")}
    return replace(project, services=services, settings=settings)


def _keep_one_list(service: Service, *, is_fresh: bool) -> Service:
    environment = dict(service.environment)
    fresh_peers = environment.pop(FRESH_PEERS, "")
    if fresh_peers and is_fresh:
        environment["PEERS"] = fresh_peers
    return replace(service, environment=environment)
