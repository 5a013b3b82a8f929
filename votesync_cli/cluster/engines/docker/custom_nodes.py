"""Connects to the client port of a custom node. Nothing runs in the node's container, whose image may have any content.

If this machine is on the node's network, it connects directly. Docker Desktop, rootless and remote engines keep their networks
elsewhere. There the connection goes through the container of `links`, or else through one that exists only for that purpose.
"""

from __future__ import annotations

import contextlib
import secrets
import socket
import threading
from collections.abc import Mapping
from typing import Any, NamedTuple

from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.images.identity import find_image
from votesync_cli.cluster.engines.docker.images.pull import pull_image
from votesync_cli.cluster.engines.docker.sdk_errors import GONE_STATUSES, translate_sdk_errors
from votesync_cli.cluster.engines.docker.tunnel import connect_through_exec
from votesync_cli.cluster.engines.open_ports import OpenPorts, choose_port_to_connect, explain_unknown_port
from votesync_cli.cluster.project.path_text import encode_path
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import LOOPBACK
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import CommandFailed
from votesync_cli.progress import print_progress

_CONNECT_TIMEOUT = 2.0  # seconds
_ANY_PYTHON = ("/bin/sh", "-c", 'exec "$(command -v python3 || command -v python)" "$@"', "python")
_IMAGE_HINT = "votesync reaches your nodes through a container with Python. Name any such image in VOTESYNC_BASE_IMAGE."
_TUNNEL = "tunnel"  # the role in the labels of such a container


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
        port = int(node.client_port) if ports is None else choose_port_to_connect(project, ports)
        if port is None:
            assert ports is not None
            raise CommandFailed(f"Cannot connect to {node.display_name}: {explain_unknown_port(ports)}.", "")
        if self._may_have_route and _is_own_address(endpoint.gateway):
            return _connect_directly(node, endpoint.address, port)
        address = f"{endpoint.address}:{port}"
        if links_container is not None:
            return connect_through_exec(self._api, links_container, node, address)
        container = self._ensure_tunnel_container(project, endpoint.network)
        return connect_through_exec(self._api, container, node, address, _ANY_PYTHON)

    def _ensure_tunnel_container(self, project: ComposeProject, network: str) -> str:
        """Return a running container with Python in a network. `down` may have removed the one that was started before."""
        with self._lock, translate_sdk_errors("start a container that reaches the nodes"):
            container = self._tunnel_containers.get(network)
            if container is None or not self._api.containers(filters={"id": container}):
                container = self._start_tunnel_container(project, network)
                self._tunnel_containers[network] = container
            return container

    def _start_tunnel_container(self, project: ComposeProject, network: str) -> str:
        """Start a container that waits for the end of its input, so that the engine removes it even if votesync is killed."""
        image = project.python_image
        if find_image(self._api, image) is None:
            print_progress(f"Pulling the image {image}, through which this machine reaches the nodes.")
            pull_image(self._api, image, _IMAGE_HINT)
        request = {
            "Image": image,
            "Entrypoint": ["/bin/sh", "-c", "read line"],
            "User": "65534:65534",
            "AttachStdin": True,
            "OpenStdin": True,
            "StdinOnce": True,
            "Healthcheck": {"Test": ["NONE"]},
            "Labels": {
                labels.PROJECT: project.name,
                labels.SERVICE: f"votesync-{_TUNNEL}",
                labels.WORKING_DIR: encode_path(project.directory.resolve()),
                labels.ONEOFF: "True",
                labels.ROLE: _TUNNEL,
            },
            "HostConfig": {"NetworkMode": network, "AutoRemove": True, "ReadonlyRootfs": True, "CapDrop": ["ALL"]},
        }
        name = f"{project.name}-votesync-{_TUNNEL}-{secrets.token_hex(4)}"
        container = str(self._api.create_container_from_config(request, name)["Id"])
        self._cleanup.callback(self._remove, container)
        stdin = self._api.attach_socket(container, {"stdin": 1, "stream": 1})
        self._cleanup.callback(stdin.close)
        self._api.start(container)
        return container

    def _remove(self, container: str) -> None:
        with translate_sdk_errors("remove the container that reached the nodes", ignore=GONE_STATUSES):
            self._api.remove_container(container, force=True, v=True)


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


def _connect_directly(node: Service, address: str, port: int) -> socket.socket:
    try:
        connection = socket.create_connection((address, port), _CONNECT_TIMEOUT)
    except OSError as error:
        raise CommandFailed(f"Cannot connect to {node.display_name}: {error.strerror or error}.", "") from None
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection
