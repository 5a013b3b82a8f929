"""A real OpenSSH server on loopback, behind which the docker command talks to a given engine."""

import contextlib
import getpass
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.conftest import unavailable
from tests.support.ports import free_port
from tests.support.waiting import until

HOST = "vm1"  # an alias in the client's configuration, which alone knows the port


@dataclass(frozen=True)
class SshServer:
    """`environment` makes votesync use the server; `directory` has its keys and its log."""

    directory: Path
    environment: dict

    @property
    def logins(self):
        """How often somebody has logged in."""
        return (self.directory / "sshd.log").read_text("utf-8").count("Accepted publickey")


@contextlib.contextmanager
def ssh_server(directory, engine):
    """Run a server whose `docker` uses the engine at this address. No file of the user's ~/.ssh is read or changed."""
    sshd = shutil.which("sshd", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    if sshd is None or shutil.which("ssh") is None or shutil.which("docker") is None:
        unavailable("sshd, ssh or docker is not installed")
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)  # its service would make it
    directory.mkdir()
    port = free_port()
    _write_configuration(directory, port, engine)
    log = directory / "sshd.log"
    log.touch()
    server = subprocess.Popen([sshd, "-D", "-f", directory / "sshd_config", "-E", log])
    try:
        until(lambda: "Server listening" in log.read_text("utf-8") or server.poll() is not None, "sshd listens")
        assert server.poll() is None, log.read_text("utf-8")
        path = f"{directory / 'bin'}{os.pathsep}{os.environ['PATH']}"
        yield SshServer(directory, {"DOCKER_HOST": f"ssh://{getpass.getuser()}@{HOST}", "PATH": path})
    finally:
        server.terminate()
        server.wait()


def _write_configuration(directory, port, engine):
    for key in ("host_key", "user_key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / key], check=True)
    shutil.copy(directory / "user_key.pub", directory / "authorized_keys")
    (directory / "known_hosts").write_text(f"{HOST} {(directory / 'host_key.pub').read_text('utf-8')}", "utf-8")
    (directory / "sshd_config").write_text(
        f"ListenAddress 127.0.0.1:{port}\n"
        f'HostKey "{directory}/host_key"\n'
        f'AuthorizedKeysFile "{directory}/authorized_keys"\n'
        f'SetEnv "DOCKER_HOST={engine}" "HOME={directory}" "PATH={os.environ["PATH"]}"\n'
        "PidFile none\nStrictModes no\nUsePAM no\nPermitUserRC no\nAuthenticationMethods publickey\n",
        "utf-8",
    )
    (directory / "ssh_config").write_text(
        f"HostName 127.0.0.1\nPort {port}\nHostKeyAlias {HOST}\n"
        f'IdentityFile "{directory}/user_key"\n'
        f'UserKnownHostsFile "{directory}/known_hosts"\n'
        "IdentitiesOnly yes\nIdentityAgent none\nBatchMode yes\nKexAlgorithms curve25519-sha256\n",
        "utf-8",
    )
    client = directory / "bin" / "ssh"  # ssh finds ~/.ssh by the account, not by HOME
    client.parent.mkdir()
    client.write_text(f'#!/bin/sh\nexec "{shutil.which("ssh")}" -F "{directory}/ssh_config" "$@"\n', "utf-8")
    client.chmod(0o755)
