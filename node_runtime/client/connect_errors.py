"""Interprets the errors with which opening a connection fails, for both drivers."""

import ssl

from node_runtime.client.obstacles import SHORTAGE, WRONG_AUTHORITY, Obstacle
from node_runtime.errors import ClientProtocolError
from node_runtime.platform import RESOURCE_ERRORS
from node_runtime.protocol.config import Address

_ADVICE = "get new credentials with `votesync access`"


def is_shortage(error: Exception) -> bool:
    """Return whether an error means that this process lacks descriptors or memory, so that it says nothing about a node."""
    return isinstance(error, OSError) and error.errno in RESOURCE_ERRORS


def explain_connect_error(address: Address, error: Exception) -> Obstacle | None:
    """Return the obstacle that an error shows, or None if it only shows that the node does not answer."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return Obstacle(WRONG_AUTHORITY, f"the node at {address} has the certificate of another authority; {_ADVICE}")
    if isinstance(error, ssl.SSLError):
        return Obstacle("no_tls", f"TLS with {address} has failed ({error.reason}); {_ADVICE}")
    if isinstance(error, ClientProtocolError):
        return Obstacle(error.code, f"{address}: {error}")
    if is_shortage(error):
        return Obstacle(SHORTAGE, f"this program cannot open a connection: {error}")
    return None
