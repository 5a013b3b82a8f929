"""The cluster's certificate authority (CA): creates the certificates of nodes and of the operator, and the clients' tokens.

Everything is stored where `.votesync/tls` leads, and is readable only by its owner. The CA's key has a separate directory,
which is never mounted into a node.
"""

import hashlib
import os
import secrets
import shutil
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives import hashes, serialization
lazy from cryptography.hazmat.primitives.asymmetric import ec

from node_runtime.file_system import ignore_refusal
from node_runtime.protocol.config import TlsFiles
from node_runtime.state_paths import StatePaths
from node_runtime.tls import NODE_NAME, READ_TOKEN_FILE, identity_uri, monitoring_token, public_key_digest
from votesync_cli.cluster.project.key_directory import prepare_key_directory
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, file_error, translate_os_errors
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

# File names, the same in each directory.
CA = "ca.pem"
CERT = "cert.pem"
KEY = "key.pem"
TOKEN = "token"

# Membership must not depend on clocks, so certificates are valid at any time, even for a clock that starts in 1970.
_VALID_FROM = datetime(1970, 1, 1, tzinfo=UTC)
_VALID_UNTIL = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)


class CertificateAuthority:
    """The CA of one cluster. Files are created on first use and do not change afterwards."""

    def __init__(self, directory: Path, cluster: str) -> None:
        self._directory = directory
        self._cluster = cluster

    @property
    def ca_file(self) -> Path:
        """The CA's certificate, which is not secret."""
        return self._directory / "authority" / CA

    @property
    def fingerprint(self) -> str:
        """A short hash that identifies this CA."""
        return hashlib.sha256(_read(self.ca_file)).hexdigest()[:16]

    @property
    def token_file(self) -> Path:
        """The file with the token that clients must present."""
        return self.clients_dir / TOKEN

    @property
    def read_token_file(self) -> Path:
        """The file with the token for readers. It is random and independent of the token for writing."""
        return self._directory / "readers" / READ_TOKEN_FILE

    @property
    def clients_dir(self) -> Path:
        """The directory with what a client needs: the authority's certificate and the token."""
        return self._directory / "clients"

    @property
    def monitoring_dir(self) -> Path:
        """The directory with what a monitoring tool needs: the CA's certificate and a token that cannot write."""
        return self._directory / "monitoring"

    def node_certificate(self, node: int) -> TlsFiles:
        """Return the certificate of a node. The tokens are in the same directory.

        Raises: EnvironmentFault.
        """
        files = self._ensure_certificate(f"node_{node}", identity_uri(self._cluster, "node", node))
        _copy_secret(self.read_token_file, Path(files.key).parent)  # the directory may exist without it
        return files

    def client_certificate(self, client: int) -> TlsFiles:
        """Return the certificate for the supervisor of a client service. The client itself needs only the token.

        Raises: EnvironmentFault.
        """
        return self._ensure_certificate(f"client_{client}", identity_uri(self._cluster, "client", client))

    def operator_certificate(self) -> TlsFiles:
        """Return the certificate of the operator, which is not valid for any node.

        Raises: EnvironmentFault.
        """
        return self._ensure_certificate("operator", identity_uri(self._cluster, "operator"))

    def key_fingerprint(self, node: int) -> str:
        """Return the fingerprint by which the cluster knows a node's key, in hexadecimal. Empty if it has no certificate."""
        with suppress_and_log(OSError, ValueError):
            return public_key_digest((self._directory / f"node_{node}" / CERT).read_text("ascii")).hex()
        return ""

    def renew(self, node: int) -> TlsFiles:
        """Replace the certificate and key of a node id, for the new node that takes over this id.

        Raises: EnvironmentFault.
        """
        path = self._directory / f"node_{node}"
        with translate_os_errors(path), suppress_and_log(FileNotFoundError):
            shutil.rmtree(path.rename(_name_draft(path)))  # a partly deleted directory must not keep the name
        return self.node_certificate(node)

    def _ensure_certificate(self, name: str, uri: str) -> TlsFiles:
        """Return the certificate in the directory `name`, after creating it for `uri` if there is none."""
        path = self._directory / name
        if not (path / CERT).exists():
            ca, ca_key, token = map(_read, (self.ca_file, self.ca_file.parent / KEY, self.token_file))
            cert, key = _create_certificate(self._cluster, name, uri, ca, ca_key)
            _create_directory(path, {CA: ca, CERT: cert, KEY: key, TOKEN: token})
        return TlsFiles(str(path / CA), str(path / CERT), str(path / KEY))


def authority_of(project: ComposeProject) -> CertificateAuthority:
    """Return the CA of a project's cluster."""
    return open_authority(project.state_dir, project.cluster)


def open_authority(state_dir: Path, cluster: str) -> CertificateAuthority:
    """Return the CA of the cluster with this state directory. The first call creates it.

    Raises: EnvironmentFault.
    """
    paths = StatePaths(state_dir)
    directory = paths.tls
    authority = CertificateAuthority(directory, cluster)
    prepare_key_directory(paths, cluster)
    _restrict_permissions(directory)
    if not authority.ca_file.exists():
        cert, key = _create_certificate(cluster, "authority")
        _create_directory(authority.ca_file.parent, {CA: cert, KEY: key})
    if not authority.token_file.exists():
        token = f"{secrets.token_urlsafe(32)}\n"
        _create_directory(authority.clients_dir, {CA: _read(authority.ca_file), TOKEN: token.encode()})
        shutil.rmtree(authority.monitoring_dir, ignore_errors=True)  # it was derived from the previous token
        shutil.rmtree(authority.read_token_file.parent, ignore_errors=True)  # a revoked access file contains both tokens
    if not authority.read_token_file.exists():
        _create_directory(authority.read_token_file.parent, {READ_TOKEN_FILE: f"{secrets.token_urlsafe(32)}\n".encode()})
    if not authority.monitoring_dir.exists():
        token = monitoring_token(_read(authority.token_file).decode().strip())
        _create_directory(authority.monitoring_dir, {CA: _read(authority.ca_file), TOKEN: token.encode()})
    return authority


def _restrict_permissions(directory: Path) -> None:
    """Make all files readable only by their owner. Copies, archives and git checkouts leave them world-readable."""
    for parent, folders, files in os.walk(directory):
        for name in (*folders, *files):
            path = Path(parent, name)
            # Another `up` may have renamed the file, and some mounts have one fixed mode for all files.
            with suppress_and_log(FileNotFoundError), ignore_refusal():
                if path.stat().st_mode & 0o077:
                    path.chmod(0o700 if path.is_dir() else 0o600)


def _name_draft(path: Path) -> Path:
    return path.with_name(f".{path.name}.{secrets.token_hex(4)}.new")


def _read(path: Path) -> bytes:
    with translate_os_errors(path):
        return path.read_bytes()


def _copy_secret(source: Path, directory: Path) -> None:
    """Copy a file atomically into an existing directory, unless an identical file is already there.

    Raises: EnvironmentFault.
    """
    target = directory / source.name
    content = _read(source)
    if target.exists() and _read(target) == content:
        return
    temporary = _name_draft(target)
    with translate_os_errors(target):
        _write_secret(temporary, content)
        temporary.replace(target)
        system.sync_path(directory)


def _write_secret(path: Path, content: bytes) -> None:
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(content)
    system.sync_path(path)
    chown_to_invoking_user(path)


def _create_directory(path: Path, files: Mapping[str, bytes]) -> None:
    """Create a directory with these files atomically. If it already exists, keep the existing one.

    Raises: EnvironmentFault.
    """
    temporary = _name_draft(path)
    try:
        temporary.mkdir(mode=0o700)
        chown_to_invoking_user(temporary)
        for name, data in files.items():
            _write_secret(temporary / name, data)
        system.sync_path(temporary)
        try:
            temporary.rename(path)
        except OSError:
            if not path.exists():  # if it exists, another `up` was faster
                raise
            log_suppressed_error()
        system.sync_path(path.parent)
    except OSError as error:
        raise file_error(path, error) from None
    finally:
        shutil.rmtree(temporary, ignore_errors=True)


def _create_certificate(cluster: str, name: str, uri: str = "", ca: bytes = b"", ca_key: bytes = b"") -> tuple[bytes, bytes]:
    """Create a certificate and its key, both as PEM: signed by the CA for `uri`, or without `uri` for a new CA."""
    key = ec.generate_private_key(ec.SECP256R1())
    signer = serialization.load_pem_private_key(ca_key, None) if uri else key
    assert isinstance(signer, ec.EllipticCurvePrivateKey)
    names = {x509.NameOID.ORGANIZATION_NAME: cluster, x509.NameOID.COMMON_NAME: name}
    subject = x509.Name(x509.NameAttribute(*item) for item in names.items())
    builder = (
        x509.CertificateBuilder(subject_name=subject, public_key=key.public_key(), serial_number=x509.random_serial_number())
        .issuer_name(x509.load_pem_x509_certificate(ca).subject if uri else subject)
        .not_valid_before(_VALID_FROM)
        .not_valid_after(_VALID_UNTIL)
    )
    signed = _add_extensions(builder, key, signer, uri).sign(signer, hashes.SHA256())
    key_format = serialization.PrivateFormat.PKCS8
    pem = serialization.Encoding.PEM
    return signed.public_bytes(pem), key.private_bytes(pem, key_format, serialization.NoEncryption())


def _add_extensions(
    builder: x509.CertificateBuilder, key: ec.EllipticCurvePrivateKey, signer: ec.EllipticCurvePrivateKey, uri: str
) -> x509.CertificateBuilder:
    """Add the extensions that say what the certificate may be used for. Strict verifiers require all of them."""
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
