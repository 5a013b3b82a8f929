"""Certificates from the authority, in real handshakes: who gets in, and what the other side learns of them."""

import os
import shutil
import socket
import ssl
import stat
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from node_runtime.protocol.config import TlsFiles
from node_runtime.tls import TlsError, client_context, peer_identity, server_context
from tests.support.files import find_files
from votesync_cli.cluster.project.certificates import open_authority
from votesync_cli.cluster.project.services import ComposeProject


def shake_hands(server, client):
    """What the server learns of the client, and the client of the server."""
    ends = socket.socketpair()

    def side(end, context, *, is_server):
        with context.wrap_socket(end, server_side=is_server) as secured:
            if is_server:
                secured.sendall(b"welcome")
            else:
                assert secured.recv(7) == b"welcome"  # before that, a client does not know whether it got in
            return peer_identity(secured)

    with ThreadPoolExecutor(2) as pool:
        served = pool.submit(side, ends[0], server, is_server=True)
        asked = pool.submit(side, ends[1], client, is_server=False)
        return served.result(), asked.result()


@pytest.fixture
def authority(tmp_path):
    return open_authority(tmp_path, "lab")


def test_both_sides_learn_who_the_other_is(authority):
    zero, operator = authority.node_certificate(0), authority.operator_certificate()
    client, server = shake_hands(server_context(zero), client_context(operator.ca, operator))
    assert client[:3] == ("lab", "operator", 0)
    assert server[:3] == ("lab", "node", 0)


def test_the_hash_of_a_public_key_is_the_one_that_openssl_prints(authority):
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization

    one = authority.node_certificate(1)
    peer = shake_hands(server_context(authority.node_certificate(0)), client_context(one.ca, one))[0]
    key = x509.load_pem_x509_certificate(Path(one.cert).read_bytes()).public_key()
    digest = hashes.Hash(hashes.SHA256())
    digest.update(key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo))
    assert peer.key == digest.finalize()


def test_without_a_certificate_of_this_authority_nobody_gets_in(authority, tmp_path):
    (tmp_path / "other").mkdir()
    other = open_authority(tmp_path / "other", "lab").node_certificate(1)
    server = server_context(authority.node_certificate(0))
    for files in (None, other):
        with pytest.raises((ssl.SSLError, ConnectionError)):
            shake_hands(server, client_context(str(authority.ca_file), files))


def test_guests_need_none_where_they_are_welcome(authority):
    server = server_context(authority.node_certificate(0), allow_anonymous=True)
    with pytest.raises(TlsError, match="no certificate was shown"):
        shake_hands(server, client_context(str(authority.ca_file)))


def test_strict_verifiers_accept_the_certificates(authority):
    one = authority.node_certificate(1)
    server, client = server_context(authority.node_certificate(0)), client_context(one.ca, one)
    for context in (server, client):
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    assert shake_hands(server, client)[0][:3] == ("lab", "node", 1)


def test_asked_again_the_authority_has_the_same_certificates_and_a_renewed_node_has_a_new_key(tmp_path):
    first = open_authority(tmp_path, "lab")
    before, token = [Path(path).read_bytes() for path in first.node_certificate(3)], first.token_file.read_bytes()
    again = open_authority(tmp_path, "lab")
    assert [Path(path).read_bytes() for path in again.node_certificate(3)] == before
    assert again.token_file.read_bytes() == token
    renewed = [Path(path).read_bytes() for path in again.renew(3)]
    assert renewed[0] == before[0]
    assert renewed[1] != before[1]
    assert renewed[2] != before[2]


def test_only_the_owner_can_read_what_lies_there(authority, tmp_path):
    authority.node_certificate(0)
    authority.operator_certificate()
    for directory, _, names in os.walk(tmp_path / "tls"):
        for name in names:
            assert stat.S_IMODE(os.stat(Path(directory, name)).st_mode) == 0o600, name
        if Path(directory) != tmp_path / "tls":
            assert stat.S_IMODE(os.stat(directory).st_mode) == 0o700, directory


def test_only_the_authority_has_its_key(authority, tmp_path):
    secret = (authority.ca_file.parent / "key.pem").read_bytes()
    authority.node_certificate(0)
    authority.operator_certificate()
    holders = [path for path in (tmp_path / "tls").rglob("*") if path.is_file() and path.read_bytes() == secret]
    assert holders == [authority.ca_file.parent / "key.pem"]


def test_a_missing_file_is_named(authority):
    with pytest.raises(TlsError, match=r"cannot use /nowhere for TLS"):
        server_context(TlsFiles(str(authority.ca_file), "/nowhere", "/nowhere"))


def test_without_a_compose_file_the_operator_keeps_the_key(tmp_path):
    bare = ComposeProject("lab", tmp_path, tmp_path / "compose.yml", ())
    before = open_authority(bare.state_dir, "another-name").operator_certificate()
    assert open_authority(bare.state_dir, bare.cluster).operator_certificate() == before


def test_keys_that_a_copy_made_readable_for_others_are_guarded_again(tmp_path):
    open_authority(tmp_path, "lab").node_certificate(0)
    for path in find_files(tmp_path / "tls", "**/*"):
        path.chmod(0o755 if path.is_dir() else 0o644)  # as git, archives and some copies leave them
    open_authority(tmp_path, "lab")
    assert [path.name for path in (tmp_path / "tls").rglob("*") if path.stat().st_mode & 0o077] == []


def test_a_directory_that_another_thread_renames_meanwhile_is_no_error(authority, tmp_path, monkeypatch):
    (draft := tmp_path / "tls" / ".monitoring.0123.new").mkdir()
    scandir = os.scandir

    def too_late(path):
        if Path(path) == draft:
            draft.rmdir()
        return scandir(path)

    monkeypatch.setattr(os, "scandir", too_late)
    assert open_authority(tmp_path, "lab").ca_file == authority.ca_file


def test_invariant_114_nodes_of_an_earlier_version_get_a_read_token_that_clients_do_not_have(tmp_path):
    authority = open_authority(tmp_path, "lab")
    node = Path(authority.node_certificate(0).key).parent
    write_token = authority.token_file.read_bytes()
    (node / "read_token").unlink()
    shutil.rmtree(authority.read_token_file.parent)

    open_authority(tmp_path, "lab").node_certificate(0)
    read_token = authority.read_token_file.read_bytes()
    assert (node / "read_token").read_bytes() == read_token != write_token == authority.token_file.read_bytes()
    assert (node / "read_token").stat().st_mode & 0o777 == 0o600
    for directory in (authority.clients_dir, authority.monitoring_dir, Path(authority.client_certificate(0).key).parent):
        assert all(read_token.strip() not in path.read_bytes() for path in find_files(directory, "*"))

    shutil.rmtree(authority.clients_dir)
    open_authority(tmp_path, "lab").node_certificate(0)
    assert (node / "read_token").read_bytes() == authority.read_token_file.read_bytes() != read_token, (
        "both are revoked together"
    )
