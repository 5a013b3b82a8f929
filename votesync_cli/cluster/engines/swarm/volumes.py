"""Reads parts of the files in a service's volume through its supervisor, and keeps no copy on this machine."""

from __future__ import annotations

from votesync_cli.cluster.engines.swarm.connection import SupervisorConnection


def read_range(connection: SupervisorConnection, file: str, offset: int, minimum: int) -> bytes:
    """Return at least `minimum` bytes of a file, unless it ends before. The supervisor leaves out holes and trailing zeros.

    Raises: VotesyncError.
    """
    data = bytearray()
    while len(data) < minimum:
        reply = connection.ask("read", file=file, timeout=30.0, start=offset + len(data))
        data = data.ljust(reply.header["start"] - offset, b"\0")
        if not reply.header["length"]:
            break
        data += reply.body.ljust(reply.header["length"], b"\0")
    return bytes(data)
