"""Finds the cluster that a program writes to, from a project directory, an access file or addresses."""

import contextlib
import glob  # noqa: F401  # pathlib would import it at its first use, which a fork can interrupt
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from node_runtime import platform
from node_runtime.client.credentials import NO_CREDENTIALS, Access, Credentials, parse_access, read_access
from node_runtime.client.history import shared_dir
from node_runtime.errors import ClientError, ConfigError, NodeError
from node_runtime.file_system import is_same_path
from node_runtime.port_owners import find_other_owner
from node_runtime.protocol.config import HISTORY_DIR, Address, parse_peers
from node_runtime.state_paths import LOCAL_STATE_FILE, StatePaths
from node_runtime.tls import find_read_token

CLUSTER_ENV_VAR = "VOTESYNC"
_CLI_TIMEOUT_S = 30.0
_ADDRESS = re.compile(r"[^/\\,\s]+:\d{1,5}\Z")
# Runs the command line, and exits with 0 whatever happens. The program may collect this child as one of its own: gunicorn 23
# shuts down if a child exits with 3 or 4. And a program that ignores SIGCHLD passes that on, which hides all exit codes.
_RUN_CLI = """
import signal, sys
if hasattr(signal, "SIGCHLD"):
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
try:
    from votesync_cli.__main__ import main
    main()
except SystemExit:
    pass
except Exception as error:
    print(f"votesync: cannot look for the cluster: {type(error).__name__}: {error}", file=sys.stderr)
"""

Where = str | os.PathLike[str] | None


class NoClusterError(ClientError):
    """No cluster was found at the given location."""


class ClusterLocation(NamedTuple):
    """How to reach a cluster, and the paths of the file of custom nodes and of the histories, if they are on this machine."""

    access: Access
    output: Path | None = None
    history: Path | None = None


class Locator:
    """Caches the location of a cluster, which may change when the cluster is restarted."""

    def __init__(self, where: Where, find: Callable[[str], ClusterLocation] | None = None) -> None:
        self._find = find or locate
        self.where = resolve_target(where)
        self.cached_location: ClusterLocation | None = None
        self._told_id: str | None = None  # the cluster's identity, if a node has told it
        self._told_name: str | None = None

    def location(self) -> ClusterLocation:
        """Return the location. The first call looks it up.

        Raises: NoClusterError, AccessError.
        """
        self.cached_location = self.cached_location or self._find(self.where)
        return self.cached_location

    def refresh(self) -> None:
        """Look the location up again, and keep the old one if that fails."""
        with contextlib.suppress(NodeError):  # a cluster that is down may come back at the same addresses
            self.cached_location = self._add_told_id(self._find(self.where))

    def remember_cluster(self, name: str | None, cluster_id: str | None) -> None:
        """Accept only nodes of this cluster, unless the directory or the access file says otherwise."""
        self._told_name = name
        self._told_id = cluster_id
        self.cached_location = self._add_told_id(self.location())

    def _add_told_id(self, location: ClusterLocation) -> ClusterLocation:
        credentials = location.access.credentials
        credentials = credentials._replace(cluster_id=credentials.cluster_id or self._told_id)
        if credentials.nodes_tell_id is None and self._told_id is not None:
            credentials = credentials._replace(nodes_tell_id=True)
        name = location.access.cluster or self._told_name
        return location._replace(access=location.access._replace(cluster=name, credentials=credentials))


def resolve_target(where: Where) -> str:
    """Return `where` in a form that does not depend on the current directory. The default is $VOTESYNC, or else `.`."""
    if where is None:
        where = os.environ.get(CLUSTER_ENV_VAR) or "."
    target = os.fspath(where)
    return ",".join(_split_addresses(target)) or os.path.abspath(os.path.expanduser(target))


def _split_addresses(text: str) -> list[str]:
    """Return the addresses in a list with commas, or nothing if the text is anything else."""
    parts = [part.strip() for part in text.split(",") if part.strip()]
    return parts if all(map(_ADDRESS.match, parts)) else []


def locate(where: Where = None) -> ClusterLocation:
    """Find the cluster of a directory, of an access file, or at `host:port,host:port`.

    Raises: NoClusterError, AccessError.
    """
    target = resolve_target(where)
    if addresses := _split_addresses(target):
        peers = ",".join(f"{node}={address}" for node, address in enumerate(addresses))
        try:
            nodes = parse_peers("addresses", peers)
        except ConfigError:
            raise NoClusterError(f"{target} is not a valid list of nodes. Use HOST:PORT,HOST:PORT.") from None
        return ClusterLocation(Access(None, tuple(nodes.items()), NO_CREDENTIALS))
    path = Path(target)
    if not path.exists():
        raise NoClusterError(f"There is no {target}. Name a directory, a file of `votesync access`, or addresses as HOST:PORT.")
    if path.is_file() and path.suffix not in (".yml", ".yaml"):
        return locate_access(read_access(str(path)))
    return _read_local_engine_state(path) or _ask_cli(path)


def locate_access(access: Access) -> ClusterLocation:
    """Return the cluster of an access file. A copy of that file may be on another machine, or the project may have moved."""
    is_here = access.history is not None and os.path.isdir(access.history.parent)
    return ClusterLocation(access, history=access.history if is_here else None)


def _read_local_engine_state(path: Path) -> ClusterLocation | None:
    """Return the cluster in the local engine's state file, which is faster than `_ask_cli`. None if that is not enough."""
    if not path.is_dir():
        return None
    state_files = list(StatePaths.of(path).local.glob(f"*/{LOCAL_STATE_FILE}"))
    if len(state_files) != 1:
        return None
    project_name = state_files[0].parent.name
    if os.environ.get("COMPOSE_PROJECT_NAME", project_name) != project_name:
        return None
    try:
        services = json.loads(os.fsdecode(state_files[0].read_bytes()))["records"].values()
        nodes = [service["environment"] for service in services if service["role"] == "node"]
        addresses = {int(node["ID"]): Address("127.0.0.1", int(node["PORT"])) for node in nodes}
        shared_dirs = {node["SHARED_DIR"] for node in nodes}
        if len(shared_dirs) != 1:
            return None
        data_dir = Path(nodes[0]["DATA_DIR"])
        if not is_same_path(data_dir.parent, StatePaths.of(path).data) or not is_same_path(data_dir.parents[2], path):
            return None  # the directory may be a copy, which has the state file of the original, or a link to it
        if any(find_other_owner(int(node["PORT"]), state_files[0].parent) for node in nodes):
            return None  # the directory may be a backup in the old place of its original, which has the ports now
        commands = [service["command"] for service in services if service["role"] == "node"]
        is_built_in = all("node_runtime" in command for command in commands)
        tell_id = is_built_in and all("CLUSTER_ID" in node for node in nodes)
        credentials = Credentials.from_env(nodes[0])._replace(cluster_id=nodes[0].get("CLUSTER_ID"), nodes_tell_id=tell_id)
        if credentials.token is not None:
            credentials = credentials._replace(read_token=find_read_token(nodes[0]["CLIENT_TOKEN_FILE"]))
        access = Access(nodes[0]["CLUSTER"], tuple(sorted(addresses.items())), credentials)
    except OSError, ValueError, KeyError, TypeError, AttributeError, IndexError, NodeError:
        return None  # it is being written, or of another version
    output = None if is_built_in else Path(shared_dirs.pop(), "output.txt")
    return ClusterLocation(access, output, Path(str(shared_dir(nodes[0])), HISTORY_DIR))


def _find_python() -> str:
    """Return the interpreter of this program. In uWSGI, `sys.executable` is the server, or outside the environment."""
    executable = Path(sys.executable or "")
    if executable.name.lower().startswith(("python", "pypy")) and (
        sys.prefix == sys.base_prefix or executable.is_relative_to(sys.prefix)
    ):
        return sys.executable
    version = f"{sys.version_info.major}.{sys.version_info.minor}"
    for prefix in (sys.prefix, sys.base_prefix):
        for name in (f"bin/python{version}", "bin/python3", "Scripts/python.exe", "python.exe"):
            if Path(prefix, name).is_file():
                return str(Path(prefix, name))
    raise NoClusterError(f"There is no Python in {sys.prefix} to look for the cluster with. Name a file of `votesync access`.")


def _ask_cli(path: Path) -> ClusterLocation:
    """Run `votesync access` to find the cluster of a project, whichever engine runs it. Only its output tells the result."""
    file_option = ["--file", str(path)] if path.is_file() else []
    # With -P, a file of the project such as `secrets.py` does not shadow a standard module.
    command = [_find_python(), "-P", "-c", _RUN_CLI, *file_option, "access", "--here", "--json"]
    python_path = platform.python_path(os.environ.get("PYTHONPATH", ""))
    try:
        process = subprocess.run(
            command,
            cwd=None if file_option else path,
            env={**os.environ, "PYTHONPATH": python_path},
            capture_output=True,
            stdin=subprocess.DEVNULL,
            encoding="utf-8",
            errors="replace",
            timeout=_CLI_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NoClusterError(f"cannot look for a cluster in {path}: {error}") from None
    try:
        fields = json.loads(process.stdout.rstrip().rpartition("\n")[2])  # a `sitecustomize` may have printed something
        access = parse_access(fields)
    except ValueError, KeyError, TypeError:
        _, _, reason = process.stderr.rpartition("votesync: ")  # progress lines may precede the error
        raise NoClusterError(" ".join(reason.split()) or f"no cluster in {path}") from None
    output = Path(fields["output"]) if fields.get("output") and not fields.get("built_in") else None
    return ClusterLocation(access, output, access.history)
