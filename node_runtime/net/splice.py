"""Copies bytes between two sockets in both directions, for connections that reach a node through another program."""

import contextlib
import selectors
import socket
import ssl
from collections.abc import Callable

_CHUNK = 64 * 1024  # more than a TLS record, so nothing stays in the TLS layer, where a selector would not see it
_NOT_READY = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


def splice_sockets(near: socket.socket, far: socket.socket, decode: Callable[[bytes], bytes] = bytes) -> None:
    """Copy until one side closes or fails. What comes from `far` passes through `decode`.

    One thread serves both directions, because two must not use a TLS socket at once.
    """
    unsent = {near: b"", far: b""}  # by the socket that has to take it
    other = {near: far, far: near}
    with contextlib.suppress(OSError), selectors.DefaultSelector() as selector:  # the caller closes both, which tells the sides
        near.setblocking(False)
        far.setblocking(False)
        while True:
            _wait_for_work(selector, unsent, other)
            for source, target in other.items():
                with contextlib.suppress(*_NOT_READY):
                    if not unsent[target]:
                        data = source.recv(_CHUNK)
                        if not data:
                            return
                        unsent[target] = decode(data) if source is far else data
                    if unsent[target]:
                        unsent[target] = unsent[target][target.send(unsent[target]) :]


def _wait_for_work(
    selector: selectors.BaseSelector, unsent: dict[socket.socket, bytes], other: dict[socket.socket, socket.socket]
) -> None:
    """Wait until a socket can take its unsent bytes, or has bytes for a socket that is free to take them."""
    for sock in unsent:
        events = selectors.EVENT_WRITE if unsent[sock] else 0
        if not unsent[other[sock]]:
            events |= selectors.EVENT_READ
        if events:
            selector.register(sock, events)
    selector.select()
    for key in list(selector.get_map().values()):
        selector.unregister(key.fileobj)
