"""Connects to the client port of a custom node. Nothing runs in the node's container, whose image may have any content.

If this machine is on the node's network, it connects directly. Docker Desktop, rootless and remote engines keep their networks
elsewhere. There the connection goes through the container of `links`, or else through one that exists only for that purpose.
"""

import contextlib
import socket
import threading
from collections.abc import Mapping
from typing import Any, NamedTuple

from votesync_cli.cluster.engines.docker.helper_containers import ANY_PYTHON, WAIT_FOR_INPUT, create_helper, start_with_input
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.docker.tunnel import connect_through_exec
from votesync_cli.cluster.engines.open_ports import OpenPorts, require_port_to_connect
from votesync_cli.cluster.engines.tunnels import connect_directly
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import LOOPBACK
from votesync_cli.errors import CommandFailed
from votesync_cli.support.debug_log import suppress_and_log

_CONNECT_TIMEOUT = 2.0  # seconds


class _Endpoint(NamedTuple):
    """A container's address in a network, and the address that the engine's host has there."""

    network: str
    address: str
    gateway: str


class CustomNodeConnector:
    """Opens connections to custom nodes. `close` removes the containers that it has started for them."""

    def __init__(self, api: Any, *, may_have_route: bool) -> None:
        """`may_have_route` is False if the engine's networks are known not to be on this machine."""
        self._api = api
        self._may_have_route = may_have_route
        self._tunnel_containers: dict[str, str] = {}  # by network
        self._lock = threading.Lock()
        self._cleanup = contextlib.ExitStack()

    def close(self) -> None:
        """Remove the containers that connections went through."""
        self._cleanup.close()

    def connect(
        self,
        project: ComposeProject,
        node: Service,
        summary: Mapping[str, Any],
        links_container: str | None,
        ports: OpenPorts | None,
    ) -> socket.socket:
        """Return a socket that is connected to a node, whose container the engine lists as `summary`.

        `ports` are its sockets, if they can be seen.

        Raises: CommandFailed if the node does not run or does not listen, EnvironmentFault.
        """
        endpoint = _find_endpoint(summary)
        if summary.get("State") != "running" or endpoint is None:
            reason = "it is in no network" if summary.get("State") == "running" else "it is not running"
            raise CommandFailed(f"Cannot connect to {node.display_name}: {reason}.", "")
        port = int(node.client_port) if ports is None else require_port_to_connect(project, node, ports)
        if self._may_have_route and _is_own_address(endpoint.gateway):
            return connect_directly(node.display_name, endpoint.address, port, _CONNECT_TIMEOUT)
        address = f"{endpoint.address}:{port}"
        if links_container is not None:
            return connect_through_exec(self._api, links_container, node, address)
        container = self._ensure_tunnel_container(project, endpoint.network)
        return connect_through_exec(self._api, container, node, address, ANY_PYTHON)

    def _ensure_tunnel_container(self, project: ComposeProject, network: str) -> str:
        """Return a running container with Python in a network. `down` may have removed the one that was started before."""
        with self._lock, translate_sdk_errors("start a container that reaches the nodes"):
            container = self._tunnel_containers.get(network)
            if container is None or not self._api.containers(filters={"id": container}):
                container = self._start_tunnel_container(project, network)
                self._tunnel_containers[network] = container
            return container

    def _start_tunnel_container(self, project: ComposeProject, network: str) -> str:
        """Start a container that waits for the end of its input."""
        settings = {"Entrypoint": WAIT_FOR_INPUT, "User": "65534:65534", "HostConfig": {"NetworkMode": network}}
        container = create_helper(self._api, project, "tunnel", settings, self._cleanup)
        start_with_input(self._api, container, self._cleanup)
        return container


def _find_endpoint(summary: Mapping[str, Any]) -> _Endpoint | None:
    """Return where a container is in the first of its networks, or None if it has no address."""
    networks = (summary.get("NetworkSettings") or {}).get("Networks") or {}
    if "host" in networks:
        return _Endpoint("host", LOOPBACK, "")
    for name, settings in networks.items():
        if settings.get("IPAddress"):
            return _Endpoint(name, settings["IPAddress"], settings.get("Gateway") or "")
    return None


def _is_own_address(address: str) -> bool:
    """Return whether this machine has an address. A container that was given the engine's socket lacks those of its host."""
    with socket.socket() as probe, suppress_and_log(OSError):
        probe.bind((address, 0))
        return bool(address)
    return False
