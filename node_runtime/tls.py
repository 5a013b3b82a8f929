"""TLS between nodes, and to their clients and operators: who may connect, and who is at the other end.

Certificates name a cluster and a place in it, not where that is. They have no end date, since the members decide who is one of
them, and no clock does. All come from one authority, which `votesync up` makes.
"""

from __future__ import annotations

import hashlib
import hmac
import os
import re
import ssl
from typing import Literal, NamedTuple, cast

from node_runtime.errors import NodeError
from node_runtime.protocol.config import TlsFiles

Role = Literal["node", "client", "operator"]

_URI = re.compile(r"votesync://([a-z0-9][a-z0-9_-]{0,62})/(node|client|operator)/(\d{1,2})\Z")
NODE_NAME = "votesync"  # the host name in the certificate of every node, for programs that cannot check anything else
LEAST_TOKEN = 16
READ_TOKEN = "read_token"  # the name of the file with the token for reading
_PEM = "-----BEGIN "
_PUBLIC_KEY_AT = 6  # its place in a certificate, behind version, number, algorithm, issuer, validity and subject


class TlsError(NodeError):
    """A certificate, key or token cannot be used, or the other side is not who it has to be."""

    exit_code = 4


class Identity(NamedTuple):
    """Who a certificate was made for. `id` is that of the node or client, 0 for the operator.

    `key` is the SHA-256 of the public key.
    """

    cluster: str
    role: Role
    id: int
    key: bytes


def uri_of(cluster: str, role: Role, number: int = 0) -> str:
    """The name in a certificate."""
    return f"votesync://{cluster}/{role}/{number}"


def server_context(files: TlsFiles, *, guests: bool = False) -> ssl.SSLContext:
    """For the side that accepts connections. Only holders of a certificate get in, or anybody if it takes `guests`.

    Raises: TlsError if a file is missing or is not what it should be.
    """
    context = _context(ssl.PROTOCOL_TLS_SERVER, files.ca, files)
    context.verify_mode = ssl.CERT_NONE if guests else ssl.CERT_REQUIRED
    context.num_tickets = 0  # a session that is resumed shows no certificate, and might outlive a membership
    return context


def client_context(authority: str, files: TlsFiles | None = None) -> ssl.SSLContext:
    """For the side that connects; `authority` is its certificate, or the path to it. Ask `identity` who the other side is.

    Raises: TlsError if a file is missing or is not what it should be.
    """
    return _context(ssl.PROTOCOL_TLS_CLIENT, authority, files)


def key_of(certificate: str) -> bytes:
    """The SHA-256 of the public key in a certificate, given as PEM."""
    return _key_of(ssl.PEM_cert_to_DER_cert(certificate))


def read_token(path: str) -> str:
    """The clients' token in a file.

    Raises: TlsError if there is none.
    """
    try:
        with open(path, encoding="ascii") as file:
            token = file.read().strip()
    except (OSError, ValueError) as error:
        raise TlsError(f"cannot read the clients' token in {path}: {error}") from None
    if len(token) < LEAST_TOKEN:
        raise TlsError(f"the clients' token in {path} is shorter than {LEAST_TOKEN} characters, so it could be guessed")
    return token


def find_read_token(token_file: str) -> str | None:
    """Return the token for reading, which lies next to the token for writing, or None if there is none.

    Raises: TlsError if the file cannot be used.
    """
    path = os.path.join(os.path.dirname(token_file), READ_TOKEN)
    return read_token(path) if os.path.exists(path) else None


def monitoring_token(token: str) -> str:
    """What a monitoring tool shows instead of the clients' token: it can read health and metrics with it, but not write."""
    return hmac.new(token.encode(), b"monitoring", "sha256").hexdigest()


def identity(connection: ssl.SSLObject | ssl.SSLSocket) -> Identity:
    """Who the other side is, after the handshake.

    Raises: TlsError if it showed no certificate, or one that is not votesync's.
    """
    names = (connection.getpeercert() or {}).get("subjectAltName", ())
    matches = [_URI.match(str(name[1])) for name in names if name[0] == "URI"]
    if len(matches) != 1 or matches[0] is None:
        raise TlsError("the certificate is not of a votesync cluster" if names else "no certificate was shown")
    cluster, role, number = matches[0].groups()
    return Identity(cluster, cast("Role", role), int(number), _key_of(connection.getpeercert(True) or b""))


def _context(protocol: int, authority: str, files: TlsFiles | None) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    path = authority
    try:
        if authority.startswith(_PEM):
            path = "the authority's certificate"
            context.load_verify_locations(cadata=authority)
        else:
            context.load_verify_locations(authority)
        if files is not None:
            path = files.cert
            context.load_cert_chain(files.cert, files.key)
    except (OSError, ValueError) as error:  # an SSLError is an OSError
        raise TlsError(f"cannot use {path} for TLS: {error}. Run `votesync up` to make the certificates again.") from None
    return context


def _key_of(certificate: bytes) -> bytes:
    """The SHA-256 of the public key with its algorithm, as `openssl` and browsers hash it to pin a key."""
    _, start, _ = _element(certificate, 0)
    _, at, _ = _element(certificate, start)
    if certificate[at] != 0xA0:
        raise TlsError("the certificate is of an old version")
    for _ in range(_PUBLIC_KEY_AT):
        at = _element(certificate, at)[2]
    return hashlib.sha256(certificate[at : _element(certificate, at)[2]]).digest()


def _element(data: bytes, at: int) -> tuple[int, int, int]:
    """The DER element at `at`: its tag, where its content starts, and where it ends. OpenSSL has parsed the data before."""
    length, start = data[at + 1], at + 2
    if length > 0x80:
        size = length - 0x80
        length, start = int.from_bytes(data[start : start + size], "big"), start + size
    return data[at], start, start + length
