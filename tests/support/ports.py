"""Ports for servers that a test starts, stops and starts again."""

import contextlib
import socket
import tempfile
from collections.abc import Iterator
from itertools import cycle
from pathlib import Path
from typing import IO

from node_runtime.platform import try_lock

_RANGE = 500
_locks: list[IO[str]] = []


def _lock_range():
    """Lock a range of ports for the lifetime of this process, and return its first port.

    The system uses ports from 32768 up for outgoing connections, and one of those could take the port of a node that is down.
    """
    for first in range(10_000, 32_500, _RANGE):
        with contextlib.suppress(OSError):  # another user's file
            lock = (Path(tempfile.gettempdir()) / f"votesync-test-ports-{first}").open("w")
            _locks.append(lock)
            if try_lock(lock.fileno()):
                return first
    raise AssertionError("all ranges of ports are in use by other tests")


FIRST = _lock_range()
RESERVED = range(FIRST, FIRST + 50)  # for tests that count ports themselves
_numbers: Iterator[int] = cycle(range(FIRST + 50, FIRST + _RANGE))


def free_port():
    """Return the next unused loopback port."""
    for port in _numbers:
        with contextlib.suppress(OSError), socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
            return port
    raise AssertionError("the numbers never end")


def free_ports(count):
    """Return several different unused ports."""
    return [free_port() for _ in range(count)]
