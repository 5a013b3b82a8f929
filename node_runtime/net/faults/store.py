"""Stores a node's active faults next to its journal, as the requests that recreate them, so that they survive a restart.

Stored faults are tied to one machine and its clock. A recreated container has a new host name, so it starts without them.
"""

import contextlib
import json
import os
import socket
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from node_runtime.protocol.faults import FaultRule

FAULTS_FILE = "faults"  # the file in a node's data directory
_MISSED_HEALS_SUFFIX = ".healed"
Requests = Sequence[dict[str, Any]]


def save_faults(path: str, requests: Requests, now: int) -> None:
    """Replace the stored faults with these. `now` is in ticks of the machine's monotonic clock."""
    with contextlib.suppress(OSError):  # if the disk is full, they last only as long as the process
        if not requests:
            os.unlink(path)
            return
        with open(f"{path}.tmp", "w", encoding="utf-8") as file:
            json.dump({"machine": socket.gethostname(), "at": now, "faults": requests}, file)
        os.replace(f"{path}.tmp", path)


def load_faults(path: str, now: int, machine: str | None = None) -> Requests:
    """Return the stored faults that have not expired, each with its remaining time. `machine` is by default this one."""
    try:
        with open(path, encoding="utf-8") as file:
            stored = json.load(file)
        if stored["machine"] != (machine or socket.gethostname()):
            return []
        elapsed_ms = max(0, now - stored["at"]) / 1000  # the monotonic clock starts over after a reboot
        permanent = []
        timed = []
        for request in stored["faults"]:
            if "for_ms" not in request:
                permanent.append(request)
                continue
            left_ms = request["for_ms"] - elapsed_ms
            if left_ms >= 1:
                timed.append({**request, "for_ms": left_ms})
        return permanent + timed
    except OSError, ValueError, TypeError, KeyError:
        return []


def remove_faults(path: str, is_healed: Callable[[FaultRule], bool]) -> list[FaultRule]:
    """Remove stored faults of a node that is not running, and return them."""
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
        with open(path, encoding="utf-8") as file:
            stored = json.load(file)
        rules = [FaultRule.parse(request) for request in stored["faults"]]
        remaining = [request for request, rule in zip(stored["faults"], rules, strict=True) if not is_healed(rule)]
        save_faults(path, remaining, stored["at"])
        return list(filter(is_healed, rules))
    return []


def save_missed_heals(path: str, identities: Iterable[str]) -> bool:
    """Tell a frozen node, whose stored faults are at `path`, which injections have ended. Return whether that worked."""
    try:
        with open(path + _MISSED_HEALS_SUFFIX, "a", encoding="utf-8") as file:
            file.writelines(f"{identity}\n" for identity in identities)
    except OSError:
        return False
    return True


def take_missed_heals(path: str) -> set[str]:
    """Return and forget the ids of the injections that have ended while the node was frozen."""
    identities: set[str] = set()
    with contextlib.suppress(OSError, UnicodeError):  # usually, there is no such file
        with open(path + _MISSED_HEALS_SUFFIX, encoding="utf-8") as file:
            identities = set(file.read().splitlines())
        os.unlink(path + _MISSED_HEALS_SUFFIX)
    return identities
