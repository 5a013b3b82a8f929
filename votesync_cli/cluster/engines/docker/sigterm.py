"""Finds out whether a container ignores SIGTERM. Its process 1 does, unless the program has asked for that signal."""

from __future__ import annotations

import re
import signal
import time
from collections.abc import Mapping
from typing import Any

_REACTION_SECONDS = 0.5  # for a process that waits for the signal to wake up
_SIGTERM_BIT = 1 << (signal.SIGTERM - 1)


def ignores_sigterm(api: Any, inspected: Mapping[str, Any]) -> bool:
    """Return whether a running container is known to ignore SIGTERM, which it may get. Raises: what the SDK raises."""
    config = inspected["Config"]
    is_default_stop = config.get("StopSignal") in {None, "SIGTERM"} and config.get("StopTimeout") in {None, 10}
    if not is_default_stop or inspected["HostConfig"].get("Init") or _may_handle_sigterm(api, inspected["Id"]):
        return False
    api.kill(inspected["Id"], "SIGTERM")  # a process in `sigwait` shows the signal as blocked only once it has woken up
    time.sleep(_REACTION_SECONDS)
    return not _may_handle_sigterm(api, inspected["Id"])


def _may_handle_sigterm(api: Any, container: str) -> bool:
    """Return whether any process catches or blocks the signal, or the engine's answer does not tell."""
    table = api.top(container, "-o pid,caught,blocked")
    if table.get("Titles") != ["PID", "CAUGHT", "BLOCKED"]:
        return True
    masks = [mask for row in table.get("Processes") or () for mask in row[1:]]
    return not masks or any(not re.fullmatch("[0-9a-f]+", mask) or int(mask, 16) & _SIGTERM_BIT for mask in masks)
