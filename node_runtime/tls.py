"""TLS between nodes, and to their clients and operators: contexts, tokens, and the identity of the other side.

A certificate names a cluster, a role and an id, not an address. It never expires, because the members decide who belongs to the
cluster, not a clock. All certificates are signed by one authority, which `votesync up` creates.
"""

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
MIN_TOKEN_LENGTH = 16
READ_TOKEN_FILE = "read_token"  # the name of the file with the token for reading
_PEM_PREFIX = "-----BEGIN "
_VERSION_TAG = 0xA0  # of the first field in a certificate; X.509 version 1 does not have that field
_PUBLIC_KEY_INDEX = 6  # its position in a certificate, after version, serial number, algorithm, issuer, validity and subject


class TlsError(NodeError):
    """A certificate, key or token is unusable, or the other side has the wrong identity."""

    exit_code = 4


class CertificateIdentity(NamedTuple):
    """The owner of a certificate.

    `id` is that of the node or client, or 0 for the operator. `key` is the SHA-256 of the public key.
    """

    cluster: str
    role: Role
    id: int
    key: bytes


def identity_uri(cluster: str, role: Role, number: int = 0) -> str:
    """Return the URI that names the owner in a certificate."""
    return f"votesync://{cluster}/{role}/{number}"


def server_context(files: TlsFiles, *, allow_anonymous: bool = False) -> ssl.SSLContext:
    """Create the context for accepting connections. It requires a certificate, unless `allow_anonymous` is set.

    Raises: TlsError if a file is missing or invalid.
    """
    context = _create_context(ssl.PROTOCOL_TLS_SERVER, files.ca, files)
    context.verify_mode = ssl.CERT_NONE if allow_anonymous else ssl.CERT_REQUIRED
    context.num_tickets = 0  # a resumed session presents no certificate, so it could outlive a membership
    return context


def client_context(authority: str, files: TlsFiles | None = None) -> ssl.SSLContext:
    """Create the context for opening connections. `authority` is the CA certificate, as PEM text or as a path.

    Host names are not checked: call `peer_identity` to find out who the server is.

    Raises: TlsError if a file is missing or invalid.
    """
    return _create_context(ssl.PROTOCOL_TLS_CLIENT, authority, files)


def public_key_digest(certificate: str) -> bytes:
    """Return the SHA-256 of the public key in a PEM certificate."""
    return _hash_public_key(ssl.PEM_cert_to_DER_cert(certificate))


def load_token(path: str) -> str:
    """Read a client token from a file.

    Raises: TlsError if the file is unreadable or the token is too short.
    """
    try:
        with open(path, encoding="ascii") as file:
            token = file.read().strip()
    except (OSError, ValueError) as error:
        raise TlsError(f"cannot read the clients' token in {path}: {error}") from None
    if len(token) < MIN_TOKEN_LENGTH:
        raise TlsError(f"the clients' token in {path} is shorter than {MIN_TOKEN_LENGTH} characters, so it could be guessed")
    return token


def find_read_token(token_file: str) -> str | None:
    """Return the read token, whose file is next to that of the write token, or None if there is none.

    Raises: TlsError if the file cannot be used.
    """
    path = os.path.join(os.path.dirname(token_file), READ_TOKEN_FILE)
    return load_token(path) if os.path.exists(path) else None


def monitoring_token(token: str) -> str:
    """Derive the token for monitoring tools from the clients' token. It grants access to health and metrics only."""
    return hmac.new(token.encode(), b"monitoring", "sha256").hexdigest()


def peer_identity(connection: ssl.SSLObject | ssl.SSLSocket) -> CertificateIdentity:
    """Return the identity of the other side. The handshake must be complete.

    Raises: TlsError if it presented no certificate, or one that votesync did not issue.
    """
    names = (connection.getpeercert() or {}).get("subjectAltName", ())
    matches = [_URI.match(str(name[1])) for name in names if name[0] == "URI"]
    if not names:
        raise TlsError("no certificate was shown")
    if len(matches) != 1 or matches[0] is None:
        raise TlsError("the certificate is not of a votesync cluster")
    cluster, role, number = matches[0].groups()
    return CertificateIdentity(cluster, cast("Role", role), int(number), _hash_public_key(connection.getpeercert(True) or b""))


def _create_context(protocol: int, authority: str, files: TlsFiles | None) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    path = authority
    try:
        if authority.startswith(_PEM_PREFIX):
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


def _hash_public_key(certificate: bytes) -> bytes:
    """Return the SHA-256 of a DER certificate's SubjectPublicKeyInfo, which `openssl` and browsers also use to pin a key."""
    signed_part, _ = _content_range(certificate, 0)
    offset, _ = _content_range(certificate, signed_part)
    if certificate[offset] != _VERSION_TAG:
        raise TlsError("the certificate is of an old version")
    for _ in range(_PUBLIC_KEY_INDEX):
        _, offset = _content_range(certificate, offset)
    _, end = _content_range(certificate, offset)
    return hashlib.sha256(certificate[offset:end]).digest()


def _content_range(data: bytes, offset: int) -> tuple[int, int]:
    """Return the start and end of the content of the DER element at `offset`. OpenSSL has already validated the data."""
    length = data[offset + 1]
    start = offset + 2  # after the tag and the length
    if length > 0x80:  # long form: the low bits say how many bytes the length has
        length_size = length - 0x80
        length = int.from_bytes(data[start : start + length_size], "big")
        start += length_size
    return start, start + length
