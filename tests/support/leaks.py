"""Follows "After a leak" of the security guide in a running cluster with TLS, and checks what the page promises."""

import http.client
import json
import os
import shutil
import socket
import ssl
import subprocess

import pytest

import votesync
from node_runtime.protocol.config import TlsFiles
from node_runtime.tls import client_context
from tests.support.cli import install_script
from tests.support.guides import read_blocks
from tests.support.waiting import LIMIT, until


def is_answered(address, request, authority, keys):
    """Whether a port answers the owner of the certificate in `keys`. With TLS 1.3, a refusal comes after the handshake."""
    files = TlsFiles(*(str(keys / name) for name in ("ca.pem", "cert.pem", "key.pem")))
    with socket.create_connection(address, LIMIT) as plain, client_context(authority, files).wrap_socket(plain) as secured:
        try:
            secured.sendall(request)
            return bool(secured.recv(1))
        except ssl.SSLError, ConnectionError:
            return False


def ask_for_health(address, authority, keys):
    """Return the HTTP status that a monitoring tool gets with the token in `keys`."""
    token = (keys / "monitoring" / "token").read_text("ascii").strip()
    connection = http.client.HTTPSConnection(address, timeout=LIMIT, context=client_context(authority))
    try:
        connection.request("GET", "/health", headers={"Authorization": f"Bearer {token}"})
        return connection.getresponse().status
    finally:
        connection.close()


def check_steps_after_a_leak(directory, variables, owner, list_ports, request):
    """`list_ports` returns the addresses that answer `request` for `owner`, which is a directory of `.votesync/tls`."""
    environment = os.environ | {"PATH": install_script(directory.parent), **variables}
    keys = directory / ".votesync" / "tls"
    leaked_keys = directory.parent / "leaked"
    access_file = directory / "team.votesync"

    def run(code):
        subprocess.run(["bash", "-c", code], cwd=directory, env=environment, timeout=10 * LIMIT, check=True)

    run("votesync access > team.votesync")
    shutil.copytree(keys, leaked_keys)
    leaked = json.loads(access_file.read_text("utf-8"))
    assert all(is_answered(port, request, leaked["authority"], leaked_keys / owner) for port in list_ports())

    with votesync.open(access_file, timeout=LIMIT, history=directory / "shared_data" / "history") as log:
        log.append("before the leak")
        earlier = [(entry.offset, entry.text) for entry in log.read()]
        run(read_blocks("security.md")["After a leak"])
        log.append("after the leak")
        later = [(entry.offset, entry.text) for entry in log.read()]
    assert later[: len(earlier)] == earlier
    assert [text for _, text in later if "leak" in text] == ["before the leak", "after the leak"]

    # Whoever has the old secrets trusts the new CA here, so that each refusal is the node's own.
    access = json.loads(access_file.read_text("utf-8"))
    authority = access["authority"]
    for port in list_ports():
        assert is_answered(port, request, authority, keys / owner)
        assert not is_answered(port, request, authority, leaked_keys / owner)
    for address in access["nodes"].values():
        until(lambda address=address: ask_for_health(address, authority, keys) == 200, "the new monitoring token works")
        assert ask_for_health(address, authority, leaked_keys) == 401

    old_tokens = directory.parent / "leaked.votesync"
    old_tokens.write_text(json.dumps(access | {name: leaked[name] for name in ("token", "read_token")}), "utf-8")
    with votesync.open(old_tokens, timeout=LIMIT, history=False) as log:
        with pytest.raises(votesync.NotWritten, match="token"):
            log.append("with the old token")
        with pytest.raises(votesync.ReadDenied):
            next(log.read())
