"""The votesync client: many programs append to one log, and no message is lost, duplicated or partly written.

import votesync

log = votesync.open()                      # the cluster of this directory, an access file, addresses, or $VOTESYNC
entry = log.append("paid 12.50")           # returns once it is in the file
for entry in log.read():                   # the entries of all writers, in log order
    print(entry.time, entry.session, entry.text)

logging.getLogger().addHandler(votesync.LogHandler())

`open_async` is the same for asyncio. A failed append raises `NotWritten`, or `Unknown` if the message may be in the file.
The manual is docs/guides/client.md. Only the standard library is needed, and nothing is imported before it is used.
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

# The module of `node_runtime.client` that defines each name. All other names are in `log`.
_MODULES = {"Entry": "entries", "LogHandler": "log_handler", "LogReplaced": "entries", "NoClusterError": "places"}


def __getattr__(name: str) -> Any:
    """Import a name when it is used for the first time."""
    if name not in __all__:
        raise AttributeError(f"module 'votesync' has no attribute {name!r}")
    from importlib import import_module

    module = import_module(f"node_runtime.client.{_MODULES.get(name, 'log')}")
    value = getattr(module, name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return __all__
