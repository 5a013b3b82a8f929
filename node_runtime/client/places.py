"""Finds the cluster that a program writes to: that of a directory, or one that an access file or addresses name."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from node_runtime.client.credentials import PLAIN, Access, read_access, understood
from node_runtime.errors import ConfigError, NodeError
from node_runtime.protocol.config import parse_peers

VARIABLE = "VOTESYNC"
_ASKING_S = 30.0
_ADDRESS = re.compile(r"[^/\\,\s]+:\d{1,5}\Z")

Where = str | os.PathLike[str] | None


class NoClusterError(NodeError):
    """There is no cluster at the place that was named."""


class ClusterPlace(NamedTuple):
    """A cluster, and where on this machine its file and the clients' histories are; None if they are elsewhere."""

    access: Access
    output: Path | None = None
    history: Path | None = None


class Locator:
    """The place of a cluster, which may change when the cluster is started again."""

    def __init__(self, where: Where) -> None:
        self.where = pinned(where)
        self.known: ClusterPlace | None = None

    def place(self) -> ClusterPlace:
        """The place; the first call looks for it.

        Raises: NoClusterError, AccessError.
        """
        self.known = self.known or locate(self.where)
        return self.known

    def refresh(self) -> None:
        """Look again."""
        with contextlib.suppress(NodeError):  # a cluster that is down may well come back where it was
            self.known = locate(self.where)


def pinned(where: Where) -> str:
    """What `where` means now, whatever directory the program changes to later; default: $VOTESYNC, or this directory."""
    named = os.fspath(where) if where is not None else os.environ.get(VARIABLE) or "."
    return named if all(map(_ADDRESS.match, named.split(","))) else os.path.abspath(named)


def locate(where: Where = None) -> ClusterPlace:
    """The cluster of a directory, of an access file, or at `host:port,host:port`.

    Raises: NoClusterError, AccessError.
    """
    named = pinned(where)
    if all(map(_ADDRESS.match, named.split(","))):
        try:
            nodes = parse_peers("addresses", ",".join(f"{node}={address}" for node, address in enumerate(named.split(","))))
        except ConfigError:
            raise NoClusterError(f"{named} cannot be the nodes of a cluster. Name them as HOST:PORT,HOST:PORT.") from None
        return ClusterPlace(Access(None, tuple(nodes.items()), PLAIN))
    path = Path(named)
    if not path.exists():
        raise NoClusterError(f"There is no {named}. Name a directory, a file of `votesync access`, or addresses as HOST:PORT.")
    if path.is_file() and path.suffix not in (".yml", ".yaml"):
        return ClusterPlace(read_access(str(path)))
    return _of_processes(path) or _of_project(path)


def _of_processes(path: Path) -> ClusterPlace | None:
    """The cluster of local processes of a directory, from the record of its engine; None where that does not say it all."""
    records = [*(path / ".votesync" / "local").glob("*/state.json")] if path.is_dir() else []
    if len(records) != 1 or os.environ.get("COMPOSE_PROJECT_NAME", records[0].parent.name) != records[0].parent.name:
        return None
    try:
        services = json.loads(records[0].read_text("utf-8"))["records"].values()
        nodes = [service["environment"] for service in services if service["role"] == "node"]
        addresses = {str(node["ID"]): f"127.0.0.1:{node['PORT']}" for node in nodes}
        shared = {node["SHARED_DIR"] for node in nodes}
        if len(shared) != 1 or any("TLS_CA" in node for node in nodes):
            return None
        access = understood({"cluster": nodes[0]["CLUSTER"], "nodes": addresses, "authority": None, "token": None})
    except (OSError, ValueError, KeyError, TypeError, AttributeError, NodeError):
        return None  # it is being written, or of another version
    return ClusterPlace(access, Path(*shared) / "output.txt", Path(*shared) / "history")


def _python() -> str:
    """Return the interpreter of this program. Where Python is embedded, as in uWSGI, `sys.executable` is the server."""
    if Path(sys.executable or "").name.lower().startswith(("python", "pypy")):
        return sys.executable
    version = f"{sys.version_info.major}.{sys.version_info.minor}"
    for prefix in (sys.prefix, sys.base_prefix):
        for name in (f"bin/python{version}", "bin/python3", "Scripts/python.exe", "python.exe"):
            if Path(prefix, name).is_file():
                return str(Path(prefix, name))
    raise NoClusterError(f"There is no Python in {sys.prefix} to look for the cluster with. Name a file of `votesync access`.")


def _of_project(path: Path) -> ClusterPlace:
    """Ask the command line, which knows what runs the cluster, and where."""
    own = ["--file", str(path)] if path.is_file() else []
    # With -P, a file of the project such as `secrets.py` does not take the place of a standard module.
    command = [_python(), "-P", "-m", "votesync_cli", *own, "access", "--here", "--json"]
    code = str(Path(__file__).resolve().parents[2])
    try:
        process = subprocess.run(
            command,
            cwd=None if own else path,
            env={**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, (code, os.environ.get("PYTHONPATH"))))},
            capture_output=True,
            stdin=subprocess.DEVNULL,
            encoding="utf-8",
            timeout=_ASKING_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NoClusterError(f"cannot look for a cluster in {path}: {error}") from None
    if process.returncode:
        _, _, why = process.stderr.rpartition("votesync: ")  # behind lines of progress
        raise NoClusterError(" ".join(why.split()) or f"no cluster in {path}")
    access = json.loads(process.stdout)
    return ClusterPlace(
        understood(access), *(Path(access[name]) if access.get(name) else None for name in ("output", "history"))
    )
