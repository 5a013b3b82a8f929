"""Faults outlast a restart of their node: they are kept beside its journal, as the requests that make them again.

They belong to a machine and its clock: a container that was made anew has another name, and begins without them.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
from collections.abc import Collection, Sequence
from typing import Any

FAULTS = "faults"  # the file in a node's data directory
Requests = Sequence[dict[str, Any]]


def keep(path: str, requests: Requests, now: int) -> None:
    """Keep these faults in place of others; `now` is in ticks of the machine's monotonic clock."""
    with contextlib.suppress(OSError):  # without room for them, they last as long as the process
        if not requests:
            os.unlink(path)
            return
        with open(f"{path}.tmp", "w", encoding="utf-8") as file:
            json.dump({"machine": socket.gethostname(), "at": now, "faults": requests}, file)
        os.replace(f"{path}.tmp", path)


def kept(path: str, now: int) -> Requests:
    """The faults whose time is not over."""
    try:
        with open(path, encoding="utf-8") as file:
            stored = json.load(file)
        if stored["machine"] != socket.gethostname():
            return []
        passed = max(0, now - stored["at"]) / 1000  # another boot's clock says nothing
        timed = [{**request, "for_ms": request["for_ms"] - passed} for request in stored["faults"] if "for_ms" in request]
        return [request for request in stored["faults"] if "for_ms" not in request] + [
            request for request in timed if request["for_ms"] >= 1
        ]
    except (OSError, ValueError, TypeError, KeyError):
        return []


def forget(path: str, kinds: Collection[str] = ()) -> None:
    """Heal the faults of a node that is not running: all, or those of some kinds."""
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
        with open(path, encoding="utf-8") as file:
            stored = json.load(file)
        rest = [request for request in stored["faults"] if kinds and request["kind"] not in kinds]
        keep(path, rest, stored["at"])
