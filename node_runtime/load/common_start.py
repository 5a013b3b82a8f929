"""Lets the clients of a project begin together, although their containers start one after the other.

Each client that is ready appends a line to a file in the shared directory: its id, how many clients it expects, and the time.
From these lines, all compute the same moment to begin. Times are seconds of the monotonic clock, which containers share.

A client expects all clients of the project, unless votesync has told it how many it starts.
"""

import asyncio
import contextlib
import math
import os
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from node_runtime.protocol.config import LoadConfig, find_group_file
from node_runtime.protocol.layout import ARRIVALS_FILE

# How long clients wait for the next one. Compose starts each when its node is found healthy, which can be 5 seconds later.
PATIENCE_S = 6.0
NOTICE_S = 0.25  # after the last arrival, so that all have read it before they begin
_POLL_S = 0.15
_RECENT_BYTES = 16 * 1024  # of the file: several starts of the largest cluster


class Arrival(NamedTuple):
    """Client `client`, one of `expected`, was ready to send at `time`."""

    client: int
    expected: int
    time: float


def parse_arrivals(lines: Iterable[bytes]) -> list[Arrival]:
    """Return the arrivals in these lines. One that a crash has left incomplete is skipped."""
    arrivals = []
    for line in lines:
        with contextlib.suppress(ValueError):
            client, expected, microseconds = map(int, line.split())
            arrivals.append(Arrival(client, expected, microseconds / 1e6))
    return arrivals


def find_start_time(arrivals: Iterable[Arrival], own: Arrival) -> float:
    """Return when the client that arrived as `own` begins, unless another one arrives before that.

    Arrivals form groups. A group ends when all clients are in it, or when none has followed within `PATIENCE_S`.
    """
    group: list[Arrival] = []
    for arrival in arrivals:
        if group and (_is_complete(group) or abs(arrival.time - group[-1].time) > PATIENCE_S):
            if own in group:
                break
            group = []
        group.append(arrival)
    if own not in group:  # the file was removed meanwhile
        return own.time
    return group[-1].time + (NOTICE_S if _is_complete(group) else PATIENCE_S)


def _is_complete(group: list[Arrival]) -> bool:
    return len({arrival.client for arrival in group}) >= max(arrival.expected for arrival in group)


def take_group_size(config: LoadConfig) -> int:
    """Return how many clients start together with this one, including itself. What votesync has said holds for one start."""
    path = find_group_file(Path(config.shared_dir), config.id)
    try:
        size = path.read_bytes().strip()
        path.unlink()
    except FileNotFoundError:
        return config.clients
    return int(size) if size.isdigit() else config.clients


async def begin_together(config: LoadConfig, *, waits: bool = True) -> None:
    """Announce that this client is ready and, if it `waits`, return when all begin. Without the file, it begins at once."""
    if config.clients < 2:
        return
    path = config.history.with_name(ARRIVALS_FILE)
    line = f"{config.id} {config.clients} {time.monotonic_ns() // 1000}\n".encode()
    (own,) = parse_arrivals([line])
    latest = own.time + (config.timeout or math.inf) / 4  # TIMEOUT is for sending
    try:
        with path.open("ab", buffering=0) as file:
            file.write(line)
        size_when_read = None
        while waits:
            if (size := path.stat().st_size) != size_when_read:
                size_when_read = size
                start_time = min(find_start_time(_read_arrivals(path), own), latest)
            remaining = start_time - time.monotonic()
            if remaining <= NOTICE_S:  # the last sleep: reading the file again would delay the first message
                await asyncio.sleep(remaining)
                return
            await asyncio.sleep(_POLL_S)
    except OSError as error:
        sys.stderr.write(f"client: begins without waiting for the other clients: {error}\n")


def _read_arrivals(path: Path) -> list[Arrival]:
    with path.open("rb") as file:
        if file.seek(max(0, os.fstat(file.fileno()).st_size - _RECENT_BYTES)):
            file.readline()  # the rest of a line
        return parse_arrivals(file)
