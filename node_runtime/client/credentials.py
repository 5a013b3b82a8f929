"""What lets a client in where nodes can be reached from other machines: the cluster's authority, and tokens."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import Mapping
from typing import Any, NamedTuple

from node_runtime.errors import ClientProtocolError, ConfigError, NodeError
from node_runtime.protocol.config import Address, parse_peers
from node_runtime.protocol.messages import NodeId
from node_runtime.tls import TlsError, client_context, identity, read_token


class AccessError(NodeError):
    """A file that should let a client in cannot be used."""

    exit_code = 2


class Credentials(NamedTuple):
    """How to know the nodes, and how to be known by them. Without any, connections are plain, as on one machine."""

    tls: ssl.SSLContext | None = None
    token: str | None = None
    read_token: str | None = None

    @classmethod
    def from_env(cls, env: Mapping[str, str]) -> Credentials:
        """What TLS_CA and CLIENT_TOKEN_FILE lead to.

        Raises: TlsError if a file cannot be used.
        """
        authority, token = env.get("TLS_CA"), env.get("CLIENT_TOKEN_FILE")
        return cls(client_context(authority) if authority else None, read_token(token) if token else None)

    def check(self, wire: asyncio.BaseTransport | asyncio.StreamWriter) -> None:
        """Check that a node is at the other end.

        Raises: ClientProtocolError.
        """
        if self.tls is not None:
            self.check_peer(wire.get_extra_info("ssl_object"))

    def check_peer(self, connection: ssl.SSLObject | ssl.SSLSocket) -> None:
        """Check that a node is at the other end of a TLS connection.

        Raises: ClientProtocolError.
        """
        try:
            role = identity(connection).role
        except TlsError as error:
            raise ClientProtocolError("no_node", str(error)) from None
        if role != "node":
            raise ClientProtocolError("no_node", f"this is no node, but has the certificate of a {role}")


PLAIN = Credentials()


class Access(NamedTuple):
    """The content of a file that `votesync access` wrote: where the nodes of a cluster are, and what lets a client in."""

    cluster: str | None
    nodes: tuple[tuple[NodeId, Address], ...]
    credentials: Credentials


def read_access(path: str) -> Access:
    """Read a file of `votesync access`.

    Raises: AccessError if it is none.
    """
    try:
        with open(path, "rb") as file:  # json finds the encoding: PowerShell redirects to UTF-16
            return understood(json.load(file))
    except OSError as error:
        raise AccessError(f"cannot read {path}: {error.strerror}") from None
    except (ValueError, KeyError, TypeError, AttributeError, ConfigError, TlsError) as error:
        raise AccessError(f"{path} is not a file of `votesync access` ({type(error).__name__}: {error})") from None


def understood(fields: Mapping[str, Any]) -> Access:
    """The same from its content.

    Raises: ValueError, KeyError, TypeError, AttributeError, ConfigError, TlsError.
    """
    nodes = {int(node): parse_peers("nodes", f"0={address}")[0] for node, address in fields["nodes"].items()}
    tls = client_context(fields["authority"]) if fields["authority"] else None
    return Access(
        str(fields["cluster"]), tuple(sorted(nodes.items())), Credentials(tls, fields.get("token"), fields.get("read_token"))
    )
