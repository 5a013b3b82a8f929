"""Finds a mounted script that was edited after its node had started. Neither Compose nor `up` restarts a node for that."""

import time
from collections.abc import Iterable

from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.result import shorten_path
from votesync_cli.support.debug_log import suppress_and_log


def describe_edited_script(project: ComposeProject, observed: Iterable[ServiceState]) -> str:
    """Return a sentence on the first script in a running node's command that was edited after the node's start, or ""."""
    nodes = {node.name: node for node in project.nodes}
    for state in observed:
        if state.service not in nodes or state.state != "running" or not state.started_at:
            continue
        for path in filter(None, map(nodes[state.service].host_path, state.container_facts.scripts)):
            with suppress_and_log(OSError):  # the command may change its directory first
                # A file from an archive may have a time in the future, which no start would ever be newer than.
                if state.started_at < path.stat().st_mtime <= time.time():
                    return f"{shorten_path(path)} was changed after {state.service} had started."
    return ""
