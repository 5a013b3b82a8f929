"""A server for tests that can be closed at any moment."""

import asyncio
import contextlib
import socket

from node_runtime.net.listener import Listener


@contextlib.asynccontextmanager
async def serve_streams(handler, host="127.0.0.1", port=0):
    """Call `handler` with the reader and the writer of each connection, and yield the address.

    If a server of `asyncio.start_server` is closed just after it has accepted a connection, it leaves an unfinished transport.
    The destructor of that raises an error, which fails whichever test runs at the next garbage collection.
    """

    def connect(reader, writer):
        with contextlib.suppress(OSError):  # the caller is gone
            writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return handler(reader, writer)

    listener = await Listener.bind(host, port, lambda: asyncio.StreamReaderProtocol(asyncio.StreamReader(), connect))
    with contextlib.closing(listener):
        yield listener.addresses[0]
