"""Resolves host names without blocking the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
import threading
from functools import partial


async def resolve(host: str, port: int) -> list[str]:
    """Return the IP addresses of a host.

    The lookup runs in a daemon thread, so a name server that hangs blocks neither the loop's thread pool nor the process's
    exit.

    Raises: OSError, or UnicodeError for a malformed name.
    """
    if _is_address(host):
        return [host]
    loop = asyncio.get_running_loop()
    addresses: asyncio.Future[list[str]] = loop.create_future()

    def look_up() -> None:
        try:
            answers = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            report = partial(_complete_lookup, addresses, [str(sockaddr[0]) for *_, sockaddr in answers], None)
        except (OSError, UnicodeError) as error:
            report = partial(_complete_lookup, addresses, [], error)
        with contextlib.suppress(RuntimeError):  # the loop has ended, and nobody waits for the answer
            loop.call_soon_threadsafe(report)

    try:
        threading.Thread(target=look_up, name=f"look up {host}", daemon=True).start()
    except RuntimeError as error:
        raise OSError(errno.EAGAIN, str(error)) from None
    return await addresses


def _complete_lookup(lookup: asyncio.Future[list[str]], addresses: list[str], error: Exception | None) -> None:
    if lookup.cancelled():
        return
    if error is not None:
        lookup.set_exception(error)
    else:
        lookup.set_result(addresses)


def _is_address(host: str) -> bool:
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            socket.inet_pton(family, host)
        except OSError:
            continue
        return True
    return False
