"""Looks up the host names of nodes in threads. A lookup may take longer than the connection attempt that started it."""

import socket
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any

from node_runtime.client.background import Job
from node_runtime.client.real_time import monotonic
from node_runtime.client.stored_errors import copy_error
from node_runtime.protocol.config import Address

_MAX_AGE_S = 60.0  # of a lookup whose result has not been used


class Lookups:
    """The lookups of one driver. Each result is used once, because a node may get another address at any time."""

    def __init__(self) -> None:
        self._jobs: dict[Address, tuple[Job[Sequence[Any]], float]] = {}  # with the time at which each was started

    def resolve(self, address: Address) -> list[Any] | None:
        """Return what `socket.getaddrinfo` finds, or None if the caller has to ask again later.

        Raises: OSError, UnicodeError.
        """
        if _is_numeric(address.host):
            return socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
        job = self._start(address)
        if not job.is_done:
            return None
        del self._jobs[address]
        if job.error is not None:
            raise copy_error(job.error)
        return list(job.result or ())

    def start_all_if_slow(self, given_up: Address, nodes: Iterable[tuple[int, Address]]) -> None:
        """If an attempt was given up during its lookup, look up all nodes at once, so that the delays do not add up."""
        if given_up in self._jobs:
            for _, address in nodes:
                if not _is_numeric(address.host):
                    self._start(address)

    def _start(self, address: Address) -> Job[Sequence[Any]]:
        now = monotonic()
        if address not in self._jobs or now > self._jobs[address][1] + _MAX_AGE_S:
            look_up = partial(socket.getaddrinfo, address.host, address.port, type=socket.SOCK_STREAM)
            self._jobs[address] = (Job(look_up), now)
        return self._jobs[address][0]


def _is_numeric(host: str) -> bool:
    return ":" in host or host.replace(".", "").isdigit()
