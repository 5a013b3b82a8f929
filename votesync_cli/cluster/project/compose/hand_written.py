"""Recognizes a compose file whose nodes are the user's and have no `links` service, and finds what only Compose can start."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from votesync_cli.cluster.project.compose.document import FIX_LINE_HINT, ComposeDocument
from votesync_cli.cluster.project.compose.parser import CLUSTER_SERVICE, collect_error
from votesync_cli.cluster.project.compose.validation import COMPOSE_HINT, check_hand_written_services
from votesync_cli.cluster.project.own_records import has_run_own_node
from votesync_cli.cluster.project.services import IMAGE_REPOSITORY, Service
from votesync_cli.errors import ComposeFileError

# Without these keys, a node would run another program, or have other names, neighbors or files.
KEYS_FOR_COMPOSE = ("entrypoint", "network_mode", "networks", "links", "volumes_from")


def has_unlinked_custom_nodes(services: Sequence[Service], settings: Mapping[str, Any]) -> bool:
    """Return whether the nodes are the user's own, and connect to each other directly. `settings` is `x-votesync`."""
    if any(service.role == "links" for service in services):
        return False
    if "nodes" in settings:  # votesync has generated the file, and has recorded for which program
        return bool(settings.get("node") or settings.get("node_image"))
    nodes = [service for service in services if service.role == "node"]
    return bool(nodes) and not any(map(_runs_votesync, nodes))


def find_start_obstacle(
    source: ComposeDocument, services: Sequence[Service], others: Sequence[str], unread: Sequence[ComposeFileError]
) -> ComposeFileError | None:
    """Return why `up` cannot start these services as Compose would, or None. `unread` is what the parser has left out."""
    only_for_compose = list(unread)
    # If all nodes have a data directory, every release starts them, with a note about the keys that it ignores.
    if any(service.role == "node" and service.data_dir is None for service in services):
        for service in services:
            with collect_error(only_for_compose):
                _check_supported_keys(source, service)
    if only_for_compose:
        first = only_for_compose[0]
        first.hint = f"{'Change that line.' if first.hint == FIX_LINE_HINT else first.hint} {COMPOSE_HINT}"
        return first
    try:
        check_hand_written_services(source, services, others)
    except ComposeFileError as error:
        return error
    return None


def is_left_to_compose(obstacle: ComposeFileError) -> bool:
    """Return whether a start obstacle is a limit of `up`, and no mistake in the file."""
    return obstacle.hint.endswith(COMPOSE_HINT)


def _check_supported_keys(source: ComposeDocument, service: Service) -> None:
    """Raise ComposeFileError if a service has one of the `KEYS_FOR_COMPOSE`. It may name the default network."""
    raw = source.merge_service(service.name, CLUSTER_SERVICE)
    for key in KEYS_FOR_COMPOSE:
        if key in raw and (key != "networks" or any(name != "default" for name in raw[key] or ())):
            source.fail(("services", service.name, key), f"{service.name}: votesync ignores `{key}`, so it cannot start it.")


def _runs_votesync(node: Service) -> bool:
    """Return whether the file says that a node is votesync's, or the node has recorded that it is."""
    if any("node_runtime" in word for word in node.command):
        return True
    if not node.command and node.image.startswith(f"{IMAGE_REPOSITORY}:"):
        return True
    has_own_feature = "TLS_CERT" in node.environment or node.environment.get("FILE") == "copies"  # the contract has neither
    return has_own_feature or has_run_own_node(node)
