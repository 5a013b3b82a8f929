"""Ports for servers that a test starts, stops and starts again."""

import contextlib
import socket
import tempfile
from collections.abc import Iterator
from itertools import cycle
from pathlib import Path
from typing import IO

from node_runtime.platform import IS_POSIX, try_lock
from votesync_cli.cluster.engines.local.ports import PortReservations

_RANGE = 500
_RESERVED_COUNT = 50
_locks: list[IO[str]] = []


def clear_reservations(ports):
    """Take these ports from the projects that a killed test run has left. Return False if one of those still runs."""
    reservations = PortReservations()
    try:
        return not IS_POSIX or all(reservations.reserve("", port, is_published=True) for port in ports)
    finally:
        reservations.release()


def _lock_range():
    """Lock a range of ports for the lifetime of this process, and return its first port.

    The system uses ports from 32768 up for outgoing connections, and one of those could take the port of a node that is down.
    """
    for first in range(10_000, 32_500, _RANGE):
        with contextlib.suppress(OSError):  # another user's file
            lock = (Path(tempfile.gettempdir()) / f"votesync-test-ports-{first}").open("w")
            _locks.append(lock)
            if try_lock(lock.fileno()) and clear_reservations(range(first, first + _RESERVED_COUNT)):
                return first
    raise AssertionError("all ranges of ports are in use by other tests")


FIRST = _lock_range()
RESERVED = range(FIRST, FIRST + _RESERVED_COUNT)  # for tests that count ports themselves
_numbers: Iterator[int] = cycle(range(RESERVED.stop, FIRST + _RANGE))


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


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
