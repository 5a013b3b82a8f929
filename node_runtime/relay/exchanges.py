"""Connections on which the relay itself asks or answers, with the streams of asyncio."""

import asyncio
import contextlib
from collections.abc import AsyncIterator


class ExchangeProtocol(asyncio.StreamReaderProtocol):
    """Ends its reader's input when the connection fails, and keeps only the text of the error.

    asyncio would store the error in the reader, to which its traceback refers. That is a reference cycle (invariant 121).
    """

    failure = ""

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is not None:
            self.failure = str(exc)
        super().connection_lost(None)


@contextlib.asynccontextmanager
async def open_exchange(host: str, port: int) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.Transport]]:
    """Connect to a node for the duration of a block.

    Raises: OSError, also after the block if the connection has failed in it.
    """
    reader = asyncio.StreamReader()
    transport, protocol = await asyncio.get_running_loop().create_connection(lambda: ExchangeProtocol(reader), host, port)
    with contextlib.closing(transport):
        yield reader, transport
    if protocol.failure:
        raise ConnectionError(protocol.failure)
