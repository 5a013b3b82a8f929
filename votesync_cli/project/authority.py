"""The cluster's certificate authority: makes the certificates of nodes and of the operator, and the clients' tokens.

Everything lies under `.votesync/tls`, readable by its owner only. The authority's key is in a directory of its own, which no
node gets to see.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import secrets
import shutil
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from node_runtime import platform
from node_runtime.protocol.config import TlsFiles
from node_runtime.tls import NODE_NAME, READ_TOKEN, key_of, monitoring_token, uri_of
from votesync_cli.errors import importing
from votesync_cli.project.project_files import give, make_directory, unusable, using
from votesync_cli.project.services import ComposeProject

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

CA, CERT, KEY, TOKEN = "ca.pem", "cert.pem", "key.pem", "token"  # names of files in each directory

# No clock decides who is a member, so every clock has to find these valid, even one that starts in 1970.
_ALWAYS = datetime(1970, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)


class Authority:
    """The authority of one cluster. Files are made when they are first asked for, and stay the same from then on."""

    def __init__(self, directory: Path, cluster: str) -> None:
        self._directory = directory
        self._cluster = cluster

    @property
    def ca(self) -> Path:
        """The authority's certificate, which is no secret."""
        return self._directory / "authority" / CA

    @property
    def fingerprint(self) -> str:
        """Tells this authority from others."""
        return hashlib.sha256(_read(self.ca)).hexdigest()[:16]

    @property
    def token(self) -> Path:
        """The token that clients have to show."""
        return self.clients / TOKEN

    @property
    def read_token(self) -> Path:
        """The token that readers have to show. It is random, so the token for writing tells nothing about it."""
        return self._directory / "readers" / READ_TOKEN

    @property
    def clients(self) -> Path:
        """The directory with what a client needs: the authority's certificate and the token."""
        return self._directory / "clients"

    @property
    def monitoring(self) -> Path:
        """The directory with what a monitoring tool needs: the same, with a token that does not let it write."""
        return self._directory / "monitoring"

    def node(self, node: int) -> TlsFiles:
        """The certificate of a node. The tokens lie beside it.

        Raises: EnvironmentFault.
        """
        files = self._member(f"node_{node}", uri_of(self._cluster, "node", node))
        _copy_secret(self.read_token, Path(files.key).parent)  # directories of earlier versions lack it
        return files

    def client(self, client: int) -> TlsFiles:
        """The certificate of a client service, for what runs beside it. Clients themselves need only the token.

        Raises: EnvironmentFault.
        """
        return self._member(f"client_{client}", uri_of(self._cluster, "client", client))

    def operator(self) -> TlsFiles:
        """The certificate of the operator, which speaks for no node.

        Raises: EnvironmentFault.
        """
        return self._member("operator", uri_of(self._cluster, "operator"))

    def key(self, node: int) -> str:
        """What the nodes know the key of a seat by, in hexadecimal digits; empty if it has none."""
        try:
            return key_of((self._directory / f"node_{node}" / CERT).read_text("ascii")).hex()
        except (OSError, ValueError):
            return ""

    def renew(self, node: int) -> TlsFiles:
        """A certificate with a new key for a seat, for the node that replaces the one that had it.

        Raises: EnvironmentFault.
        """
        path = self._directory / f"node_{node}"
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(path)
        return self.node(node)

    def _member(self, name: str, uri: str) -> TlsFiles:
        path = self._directory / name
        if not (path / CERT).exists():
            ca, ca_key, token = map(_read, (self.ca, self.ca.parent / KEY, self.token))
            cert, key = _certificate(self._cluster, name, uri, ca, ca_key)
            _store(path, {CA: ca, CERT: cert, KEY: key, TOKEN: token})
        return TlsFiles(str(path / CA), str(path / CERT), str(path / KEY))


def authority_of(project: ComposeProject) -> Authority:
    """The authority of a project's cluster."""
    return open_authority(project.state_dir, project.cluster)


def open_authority(state_dir: Path, cluster: str) -> Authority:
    """The authority of the cluster whose state directory this is; the first call makes it.

    Raises: EnvironmentFault.
    """
    authority = Authority(state_dir / "tls", cluster)
    make_directory(state_dir / "tls")
    _guard(state_dir / "tls")
    if not authority.ca.exists():
        cert, key = _certificate(cluster, "authority")
        _store(authority.ca.parent, {CA: cert, KEY: key})
    if not authority.token.exists():
        _store(authority.clients, {CA: _read(authority.ca), TOKEN: f"{secrets.token_urlsafe(32)}\n".encode()})
        shutil.rmtree(authority.monitoring, ignore_errors=True)  # it follows from the token that was here before
        shutil.rmtree(authority.read_token.parent, ignore_errors=True)  # an access file that is revoked has both tokens
    if not authority.read_token.exists():
        _store(authority.read_token.parent, {READ_TOKEN: f"{secrets.token_urlsafe(32)}\n".encode()})
    if not authority.monitoring.exists():
        token = monitoring_token(_read(authority.token).decode().strip())
        _store(authority.monitoring, {CA: _read(authority.ca), TOKEN: token.encode()})
    return authority


def _guard(directory: Path) -> None:
    """Take the keys away from other users: copies, archives and git give them files that anybody can read."""
    for path in (Path(parent, name) for parent, folders, files in os.walk(directory) for name in (*folders, *files)):
        with contextlib.suppress(FileNotFoundError, PermissionError):  # another `up` is at work; a mount with one mode for all
            if path.stat().st_mode & 0o077:
                path.chmod(0o700 if path.is_dir() else 0o600)


def _read(path: Path) -> bytes:
    with using(path):
        return path.read_bytes()


def _copy_secret(source: Path, directory: Path) -> None:
    """Put a file into a directory that exists, whole or not at all, unless the same is there already.

    Raises: EnvironmentFault.
    """
    target = directory / source.name
    content = _read(source)
    if target.exists() and _read(target) == content:
        return
    draft = directory / f".{source.name}.{secrets.token_hex(4)}.new"
    with using(target):
        _write_secret(draft, content)
        draft.replace(target)
        platform.sync_path(directory)


def _write_secret(path: Path, content: bytes) -> None:
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(content)
    platform.sync_path(path)
    give(path)


def _store(path: Path, files: Mapping[str, bytes]) -> None:
    """Make a directory with these files, all at once: whoever finds it finds it whole. One that exists already stays.

    Raises: EnvironmentFault.
    """
    draft = path.with_name(f".{path.name}.{secrets.token_hex(4)}.new")
    try:
        draft.mkdir(mode=0o700)
        give(draft)
        for name, data in files.items():
            _write_secret(draft / name, data)
        platform.sync_path(draft)
        try:
            draft.rename(path)
        except OSError:
            if not path.exists():  # else another `up` was quicker
                raise
        platform.sync_path(path.parent)
    except OSError as error:
        raise unusable(path, error) from None
    finally:
        shutil.rmtree(draft, ignore_errors=True)


def _certificate(cluster: str, name: str, uri: str = "", ca: bytes = b"", ca_key: bytes = b"") -> tuple[bytes, bytes]:
    """A certificate and its key, both as PEM: one for `uri` that the authority signs, or that of a new authority."""
    with importing():
        from cryptography import x509
        from cryptography.hazmat.primitives import hashes, serialization
        from cryptography.hazmat.primitives.asymmetric import ec
    key = ec.generate_private_key(ec.SECP256R1())
    signer = serialization.load_pem_private_key(ca_key, None) if uri else key
    assert isinstance(signer, ec.EllipticCurvePrivateKey)
    names = {x509.NameOID.ORGANIZATION_NAME: cluster, x509.NameOID.COMMON_NAME: name}
    subject = x509.Name(x509.NameAttribute(*item) for item in names.items())
    builder = (
        x509.CertificateBuilder(subject_name=subject, public_key=key.public_key(), serial_number=x509.random_serial_number())
        .issuer_name(x509.load_pem_x509_certificate(ca).subject if uri else subject)
        .not_valid_before(_ALWAYS[0])
        .not_valid_after(_ALWAYS[1])
    )
    signed = _extended(builder, key, signer, uri).sign(signer, hashes.SHA256())
    form = serialization.PrivateFormat.PKCS8
    pem = serialization.Encoding.PEM
    return signed.public_bytes(pem), key.private_bytes(pem, form, serialization.NoEncryption())


def _extended(
    builder: x509.CertificateBuilder, key: EllipticCurvePrivateKey, signer: EllipticCurvePrivateKey, uri: str
) -> x509.CertificateBuilder:
    """What the certificate may be used for; strict verifiers want all of it."""
    from cryptography import x509

    is_authority = not uri
    usage = x509.KeyUsage(
        digital_signature=not is_authority,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    builder = (
        builder.add_extension(x509.BasicConstraints(ca=is_authority, path_length=0 if is_authority else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )
    if is_authority:
        return builder
    names: list[x509.GeneralName] = [x509.UniformResourceIdentifier(uri)]
    if "/node/" in uri:
        names.append(x509.DNSName(NODE_NAME))
    return builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
