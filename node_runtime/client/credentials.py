"""A client's credentials for nodes that other machines can reach: the cluster's certificate authority, and tokens."""

import asyncio
import contextlib
import json
import os
import socket
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from node_runtime.client.background import OPENSSL_LOCK
from node_runtime.client.session import Session
from node_runtime.errors import ClientError, ClientProtocolError, ConfigError
from node_runtime.file_system import read_small_file
from node_runtime.protocol.config import Address, parse_peers
from node_runtime.protocol.messages import NodeId
from node_runtime.tls import TlsError, client_context, load_token, peer_identity

# This limits the nesting, for which the JSON parser recurses. A valid file has three objects, and IPv6 addresses.
_MAX_BRACKETS = 200
_CONTAINER_FILES = "/.dockerenv", "/run/.containerenv"


class AccessError(ClientError):
    """An access file cannot be used."""

    exit_code = 2


class Credentials(NamedTuple):
    """What a client needs to connect to a secured cluster.

    Attributes:
        tls: The TLS context that verifies the nodes. Without it, connections are unencrypted.
        token: The token that permits writing.
        read_token: The token that permits reading.
        cluster_id: The identity of the cluster. Nodes with another identity refuse the client.
        nodes_tell_id: Whether all nodes of the cluster tell that identity, or None if that is not known. If they do, the
            client refuses a node that tells neither that nor the cluster's name, unless TLS shows whose node it is.
    """

    tls: ssl.SSLContext | None = None
    token: str | None = None
    read_token: str | None = None
    cluster_id: str | None = None
    nodes_tell_id: bool | None = None

    @classmethod
    def from_env(cls, env: Mapping[str, str]) -> Credentials:
        """Return the credentials from the files that the variables TLS_CA and CLIENT_TOKEN_FILE of `env` name.

        Raises:
            TlsError: A file cannot be used.
        """
        authority_file = env.get("TLS_CA")
        token_file = env.get("CLIENT_TOKEN_FILE")
        with OPENSSL_LOCK:
            tls = client_context(authority_file) if authority_file else None
        token = load_token(token_file) if token_file else None
        return cls(tls, token)

    def check(self, wire: asyncio.BaseTransport | asyncio.StreamWriter) -> None:
        """Like `check_peer`, for a connection of asyncio. Without TLS, nothing is checked."""
        if self.tls is not None:
            self.check_peer(wire.get_extra_info("ssl_object"))

    def check_peer(self, connection: ssl.SSLObject | ssl.SSLSocket) -> None:
        """Raise ClientProtocolError unless the other end of the TLS `connection` has the certificate of a node."""
        try:
            role = peer_identity(connection).role
        except TlsError as error:
            raise ClientProtocolError("no_node", str(error)) from None
        if role != "node":
            raise ClientProtocolError("no_node", f"not a node: it has the certificate of a {role}")


NO_CREDENTIALS = Credentials()


class Access(NamedTuple):
    """The content of a file from `votesync access`.

    Attributes:
        cluster: The name of the cluster.
        nodes: The id and the client address of each node.
        credentials: What a client needs to connect to these nodes.
        history: The directory of the histories, if the file is from `access --here`.
    """

    cluster: str | None
    nodes: tuple[tuple[NodeId, Address], ...]
    credentials: Credentials
    history: Path | None = None


def direct_session(session: Session, access: Access) -> None:
    """Make a session use these nodes and credentials for all later connections. The first node is its home node."""
    credentials = access.credentials
    session.set_cluster(access.nodes, access.cluster, credentials.token, credentials.cluster_id)
    session.has_tls = credentials.tls is not None
    if credentials.nodes_tell_id is not None:
        session.nodes_tell_id = credentials.nodes_tell_id


def read_access(path: str) -> Access:
    """Return the content of the file at `path`, which `votesync access` has written.

    Raises:
        AccessError: The file is unreadable or invalid.
    """
    try:
        data = read_small_file(path)
        if data.count(b"[") + data.count(b"{") > _MAX_BRACKETS:
            raise ValueError("it has too many lists and objects")
        return parse_access(json.loads(data))  # json detects the encoding: PowerShell redirects output as UTF-16
    except OSError as error:
        raise AccessError(f"cannot read {path}: {error.strerror}") from None
    except (ValueError, KeyError, TypeError, AttributeError, ConfigError, TlsError) as error:
        raise AccessError(
            f"cannot use {path}, which is not a file of `votesync access` ({type(error).__name__}: {error})"
        ) from None


def parse_access(fields: Mapping[str, Any]) -> Access:
    """Parse the JSON object of an access file.

    Raises: ValueError, KeyError, TypeError, AttributeError, ConfigError, TlsError.
    """
    nodes = _parse_nodes(fields["nodes"])
    # A container may also share the network of the machine, or run the cluster's engine itself.
    is_in_container = any(map(os.path.exists, _CONTAINER_FILES))
    if is_in_container and "nodes_in_containers" in fields and not any(map(_listens, nodes.values())):
        nodes = _parse_nodes(fields["nodes_in_containers"])
    with OPENSSL_LOCK:
        tls = client_context(fields["authority"]) if fields["authority"] else None
    tokens = (fields.get("token"), fields.get("read_token"))
    credentials = Credentials(tls, *tokens, fields.get("cluster_id"), fields.get("nodes_tell_id"))
    history = Path(fields["history"]) if fields.get("history") else None
    return Access(str(fields["cluster"]), tuple(sorted(nodes.items())), credentials, history)


def _parse_nodes(addresses: Mapping[str, str]) -> dict[NodeId, Address]:
    return {int(node): parse_peers("nodes", f"0={address}")[0] for node, address in addresses.items()}


def _listens(address: Address) -> bool:
    with contextlib.suppress(OSError), socket.create_connection((address.host, address.port), timeout=1.0):
        return True
    return False
