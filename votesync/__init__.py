"""Many programs write one log, and nothing is lost, doubled or torn.

import votesync

log = votesync.open()                      # the cluster of this directory, an access file, addresses, or $VOTESYNC
entry = log.append("paid 12.50")           # returns once it is in the file
for entry in log.read():                   # everybody's entries, in the one order
    print(entry.time, entry.session, entry.text)

logging.getLogger().addHandler(votesync.LogHandler())

`open_async` is the same for asyncio. An error says what is known of a message: `NotWritten`, or `Unknown`.
The manual is docs/CLIENT.md. Only the standard library is needed, and nothing is imported before it is used.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from node_runtime.client.entries import Entry, LogReplaced
    from node_runtime.client.log import AsyncLog, Log, NotWritten, Unknown, open, open_async
    from node_runtime.client.log_handler import LogHandler
    from node_runtime.client.places import NoClusterError

__all__ = [
    "AsyncLog",
    "Entry",
    "Log",
    "LogHandler",
    "LogReplaced",
    "NoClusterError",
    "NotWritten",
    "Unknown",
    "open",
    "open_async",
]

_PLACES = {"Entry": "entries", "LogHandler": "log_handler", "LogReplaced": "entries", "NoClusterError": "places"}


def __getattr__(name: str) -> Any:
    """Import a name when it is used for the first time."""
    if name not in __all__:
        raise AttributeError(f"module 'votesync' has no attribute {name!r}")
    from importlib import import_module

    value = getattr(import_module(f"node_runtime.client.{_PLACES.get(name, 'log')}"), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return __all__
