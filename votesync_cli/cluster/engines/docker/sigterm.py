"""Finds out whether a container ignores SIGTERM. Its process 1 does, unless the program has asked for that signal."""

import posixpath
import re
import signal
import threading
import time
from collections.abc import Mapping
from typing import Any

from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.errors import VotesyncError
from votesync_cli.support.debug_log import suppress_and_log

_REACTION_SECONDS = 0.5  # for a process that waits for the signal to wake up
_WATCH_SECONDS = 60.0  # other services may be stopped first
_SIGUSR1 = 10  # on Linux. Node.js catches it for its debugger, unlike a user's program that is called `node`
_SHELLS = {"sh", "ash", "bash", "dash"}


def ignores_sigterm(api: Any, inspected: Mapping[str, Any]) -> bool:
    """Return whether a running container is known to ignore SIGTERM, which it may get. Raises: what the SDK raises."""
    if not _has_default_stop(inspected) or _may_handle_sigterm(api, inspected["Id"]):
        return False
    api.kill(inspected["Id"], "SIGTERM")  # a process in `sigwait` shows the signal as blocked only once it has woken up
    time.sleep(_REACTION_SECONDS)
    return not _may_handle_sigterm(api, inspected["Id"])


def watch_node_js(api: Any, inspected: Mapping[str, Any]) -> threading.Thread | None:
    """If process 1 is Node.js, start a thread that kills it once it has ignored a stop. Raises: what the SDK raises.

    Node's own handler only removes itself. That of `process.once` is removed too, but after the signal is read from a pipe.
    So a process that reads anything meanwhile gets its whole grace period, as does any if the host's `ps` is before procps 4.
    """
    container = inspected["Id"]
    first = _read_node_js(api, container) if _has_default_stop(inspected) else None
    if first is None:
        return None
    thread = threading.Thread(target=_kill_if_signal_is_unread, args=(api, container, first["ROPS"]), daemon=True)
    thread.start()
    return thread


def _kill_if_signal_is_unread(api: Any, container: str, read_count: str) -> None:
    # `ps` does not read its columns at one instant, so the counts come from one look earlier and one later.
    earlier_count = read_count
    with suppress_and_log(VotesyncError), translate_sdk_errors("watch a container that is being stopped"):
        for _ in poll_for(_WATCH_SECONDS):
            process = _read_node_js(api, container)
            if process is None or not _may_include(process["CAUGHT"], signal.SIGTERM):
                if process and process["ROPS"] == earlier_count and _read_node_js(api, container) == process:
                    api.kill(container, "SIGKILL")
                return
            earlier_count, read_count = read_count, process["ROPS"]


def _read_node_js(api: Any, container: str) -> dict[str, str] | None:
    """Return the signals that process 1 catches and the number of its reads, if it is Node.js and `ps` knows them."""
    match _find_roots(_list_processes(api, container, "pid,ppid,caught,rops,exe", "PID PPID CAUGHT ROPS EXE")):
        case [root] if posixpath.basename(root["EXE"]) == "node" and _may_include(root["CAUGHT"], _SIGUSR1):
            return None if root["ROPS"] == "0" else root
    return None


def _has_default_stop(inspected: Mapping[str, Any]) -> bool:
    config = inspected["Config"]
    is_default = config.get("StopSignal") in {None, "SIGTERM"} and config.get("StopTimeout") in {None, 10}
    return is_default and not inspected["HostConfig"].get("Init")


def _may_handle_sigterm(api: Any, container: str) -> bool:
    """Return whether a process that the signal may reach catches or blocks it, or the engine's answer does not tell."""
    processes = _list_processes(api, container, "pid,ppid,caught,blocked,args", "PID PPID CAUGHT BLOCKED COMMAND")
    roots = _find_roots(processes)
    if all(posixpath.basename(root["COMMAND"].partition(" ")[0]) in _SHELLS for root in roots):
        processes = roots  # a shell needs a handler to pass the signal on, but an init such as tini shows none
    masks = [process[title] for process in processes for title in ("CAUGHT", "BLOCKED")]
    return not masks or any(_may_include(mask, signal.SIGTERM) for mask in masks)


def _list_processes(api: Any, container: str, columns: str, titles: str) -> list[dict[str, str]]:
    table = api.top(container, f"-o {columns}")
    rows = table.get("Processes") if table.get("Titles") == titles.split() else None
    return [dict(zip(titles.split(), row, strict=True)) for row in rows or ()]


def _find_roots(processes: list[dict[str, str]]) -> list[dict[str, str]]:
    """Return process 1, and what `docker exec` or a health check has started. The ids are those of the host."""
    ids = {process["PID"] for process in processes}
    return [process for process in processes if process["PPID"] not in ids]


def _may_include(mask: str, number: int) -> bool:
    return not re.fullmatch("[0-9a-f]+", mask) or bool(int(mask, 16) & 1 << (number - 1))
