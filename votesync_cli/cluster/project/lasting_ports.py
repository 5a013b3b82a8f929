"""The ports of a private log on this machine. An access file needs the same ones after each `down` and `up`."""

import zlib

from node_runtime.protocol.messages import MAX_NODES

_PORTS = range(20_000, 30_000)  # below those that the kernel hands out


def list_lasting_ports(project_name: str, node: int) -> list[int]:
    """Return the client port of a node, and then those that it gets if that is taken."""
    first = zlib.crc32(project_name.encode()) + node
    return [_PORTS[(first + attempt * MAX_NODES) % len(_PORTS)] for attempt in range(8)]
