"""A fake node whose client port requires TLS and a token, and the credentials for it."""

from node_runtime.client.credentials import Credentials
from tests.support.gateway_node import FakeNode
from tests.support.waiting import LIMIT
from votesync_cli.cluster.project.certificates import CertificateAuthority


def guarded(authority: CertificateAuthority, patience: float = LIMIT) -> FakeNode:
    """A node that waits so many seconds for the rest of a handshake or of a request."""
    return FakeNode(half_line_s=patience, tls=authority.node_certificate(0), token_file=str(authority.token_file))


def credentials_of(authority: CertificateAuthority) -> Credentials:
    return Credentials.from_env({"TLS_CA": str(authority.ca_file), "CLIENT_TOKEN_FILE": str(authority.token_file)})
