"""Resolves host names without blocking the event loop."""

import asyncio
import contextlib
import copy
import errno
import socket
import threading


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

    def look_up(lookup: asyncio.Future[list[str]]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop has ended, and nobody waits for the answer
            try:
                answers = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            except (OSError, UnicodeError) as error:
                loop.call_soon_threadsafe(_complete_lookup, lookup, [], copy.copy(error))  # a copy has no traceback
            else:
                loop.call_soon_threadsafe(_complete_lookup, lookup, [str(sockaddr[0]) for *_, sockaddr in answers], None)

    try:
        threading.Thread(target=look_up, args=[addresses], name=f"look up {host}", daemon=True).start()
    except RuntimeError as error:
        raise OSError(errno.EAGAIN, str(error)) from None
    try:
        return await addresses
    finally:
        del addresses  # it holds the error, whose traceback must not lead back to it (invariant 121)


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
