"""Where the nodes of the local engine listen, according to that engine's state file (invariant 122).

A port of 127.0.0.1 belongs to a project only for a while. The log and the environment can outlast that, and the port may
then be that of a copy of the project, whose nodes have the same name, journal ids and keys.
"""

import contextlib
import json
import os
import sys
from functools import partial

from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import NodeId
from node_runtime.state_paths import LOCAL_STATE_FILE

_READ_ERRORS = OSError, ValueError, KeyError, TypeError, AttributeError, RecursionError


class LocalAddresses:
    """Follows the state file in a directory. It keeps the directory open, because a copy may take over the path."""

    def __init__(self, directory: str) -> None:
        """Raises: one of `_READ_ERRORS`."""
        self._directory_fd = os.open(directory, os.O_RDONLY)
        self._version: tuple[int, ...] = ()
        self._addresses: dict[NodeId, Address] = {}
        try:
            self._read_changes()
        except _READ_ERRORS:
            self.close()
            raise

    def find_address(self, node: NodeId) -> Address | None:
        """Return where a node listens for its peers, or None if the project has no such node now."""
        with contextlib.suppress(*_READ_ERRORS):  # no command changes a port while the state file is unusable
            self._read_changes()
        return self._addresses.get(node)

    def close(self) -> None:
        """Close the directory."""
        os.close(self._directory_fd)

    def _read_changes(self) -> None:
        with open(LOCAL_STATE_FILE, "rb", opener=partial(os.open, dir_fd=self._directory_fd)) as file:
            status = os.fstat(file.fileno())
            version = status.st_ino, status.st_ctime_ns, status.st_size
            if version != self._version:
                self._addresses = _parse_addresses(file.read())
                self._version = version


def open_local_addresses(directory: str | None) -> LocalAddresses | None:
    """Return the addresses in the local engine's directory. None without one, or with a warning if they cannot be read."""
    if directory is None:
        return None
    try:
        return LocalAddresses(directory)
    except _READ_ERRORS as error:  # for example, the node runs as a user who may not read the file
        sys.stderr.write(
            f"votesync node: cannot read {directory}/{LOCAL_STATE_FILE} ({error}), so this node also uses the addresses in its"
            " log. Do not run a copy of the project beside it.\n"
        )
        return None


def _parse_addresses(data: bytes) -> dict[NodeId, Address]:
    state = json.loads(os.fsdecode(data))
    addresses = {}
    for name, record in state["records"].items():
        if record["role"] != "node":
            continue
        port = int(record["environment"]["CLUSTER_PORT"])
        if port in state["ports"].get(name, {}).values():  # otherwise the record is from before a move or a copy
            addresses[record["id"]] = Address("127.0.0.1", port)
    return addresses
