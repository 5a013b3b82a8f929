"""Shutdown of a server process, on a signal or on an uncaught error in any of its tasks (invariant 54)."""

import asyncio
import signal
from typing import Any


def watch_for_shutdown() -> asyncio.Future[None]:
    """Return a future that completes on SIGTERM or SIGINT, or fails with the first uncaught exception in the event loop."""
    loop = asyncio.get_running_loop()
    shutdown: asyncio.Future[None] = loop.create_future()

    def on_signal() -> None:
        if not shutdown.done():
            shutdown.set_result(None)

    def on_error(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if not shutdown.done():
            shutdown.set_exception(context.get("exception") or RuntimeError(context["message"]))

    loop.set_exception_handler(on_error)
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, on_signal)
    return shutdown
