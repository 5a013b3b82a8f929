"""Stores the DEMO_SESSIONS that a running node was given, so that they survive a restart.

A recreated container has a new host name, so it follows its own variable again.
"""

import contextlib
import json
import socket
from dataclasses import replace
from pathlib import Path

from node_runtime.protocol.config import NodeConfig, parse_sessions

DEMO_SESSIONS_FILE = "demo_sessions"  # in a node's data directory


def save_demo_sessions(data_dir: str, sessions: str | None) -> None:
    """Store this value of the variable. None stands for its default."""
    with contextlib.suppress(OSError):  # if the disk is full, it lasts only as long as the process
        Path(data_dir, DEMO_SESSIONS_FILE).write_text(json.dumps({socket.gethostname(): sessions}), "utf-8")


def restore_demo_sessions(config: NodeConfig) -> NodeConfig:
    """Return the configuration with the sessions that were stored on this machine, if there are any."""
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
        stored = json.loads(Path(config.data_dir, DEMO_SESSIONS_FILE).read_bytes())
        return replace(config, demo_sessions=parse_sessions(stored[socket.gethostname()]))
    return config
