"""Sends batches of lines, each line exactly once: from next to a node, or from this machine over the network.

Next to a node (`docker exec`, or on loopback), the client can die with its container. Then it is run again next to another node
with the same session and numbers: what was written already is acknowledged again and not written again.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from votesync_cli.engines.base import Engine
from votesync_cli.engines.context import running_nodes
from votesync_cli.errors import CommandFailed, EnvironmentFault, UsageError, VotesyncError
from votesync_cli.progress import print_progress
from votesync_cli.project.services import ComposeProject, Service

_MIN_LINES_PER_SECOND = 50  # a slower client counts as lost
_STARTUP_SECONDS = 10.0


class LineBatch(NamedTuple):
    """Lines that are sent together. `first` is the number of the first one, or None if it is not known yet."""

    data: bytes
    session: str
    first: int | None
    time: int  # of the first line, in Unix microseconds; the same next to every node, since it is part of the message
    timeout: float


Replies = list[dict[str, Any]]
Route = Callable[[LineBatch], Replies]


def network_route(file: Path, node: str | None, *, failover: bool) -> Route:
    """Return a route that sends from this machine, using an access file."""
    from node_runtime.load.send import SendJob, send_lines_sync  # imported late: most lines are sent next to a node
    from votesync_cli.actions.access_file import load_access

    access = load_access(file)
    nodes = sorted(access.nodes, key=lambda entry: str(entry[0]) != node)  # the requested node first
    if node is not None and str(nodes[0][0]) != node:
        raise UsageError(f"{file} does not list node {node}.", f"Nodes: {', '.join(str(entry) for entry, _ in access.nodes)}.")

    def send(batch: LineBatch) -> Replies:
        targets = nodes if failover else nodes[:1]
        order = SendJob(targets, batch.session, batch.first, timeout=batch.timeout, time=batch.time)
        lines = [line.rstrip("\r") for line in batch.data.decode(errors="surrogateescape").split("\n")[:-1]]
        return send_lines_sync(replace(order, cluster=access.cluster, credentials=access.credentials), lines)

    return send


def exec_route(engine: Engine, project: ComposeProject, node: str | None, *, failover: bool) -> Route:
    """Return a route that runs the client next to `node`, or else next to the first running node.

    The route raises CommandFailed if no node is running.
    """
    preferred = project.find_node(node) if node is not None else None

    def send(batch: LineBatch) -> Replies:
        nonlocal preferred
        nodes = sorted(running_nodes(engine, project), key=lambda service: service != preferred)  # the preferred one first
        if preferred is not None and preferred not in nodes:
            if not failover:
                raise CommandFailed(f"{preferred.display_name} is not running.", f"Run `votesync start {preferred.id}` first.")
            print_progress(f"{preferred.display_name} is not running. Sending through {nodes[0].display_name}.")
        preferred = nodes[0]
        return run_client(engine, project, nodes if failover else nodes[:1], batch)

    return send


def run_client(engine: Engine, project: ComposeProject, nodes: Sequence[Service], batch: LineBatch) -> Replies:
    """Run the client next to one node after another until every line has a reply.

    Raises: EnvironmentFault if its disk is full; CommandFailed if it cannot be run next to any node.
    """
    command = ["python", "-m", "node_runtime", "client", "send", f"--session={batch.session}", f"--timeout={batch.timeout}"]
    command += [f"--time={batch.time}", *(f"--node={node.id}={node.client_address}" for node in nodes)]
    count = batch.data.count(b"\n")
    timeout = batch.timeout + _STARTUP_SECONDS + count / _MIN_LINES_PER_SECOND
    acks: dict[int, Any] = {}
    refused: Replies = []
    problem: VotesyncError | None = None
    for node in nodes:
        first = batch.first or min(acks, default=None)  # the first ack of an older session numbers its lines
        if problem is not None and first is None:
            break  # lines may have been accepted, and without their numbers a second run could duplicate them
        numbered = command if first is None else [*command, f"--first={first}"]
        try:
            finished = engine.run_command(project, node.name, numbered, batch.data, timeout)
        except VotesyncError as error:
            problem = error
            continue
        replies = list(_parse_replies(finished.stdout))
        acks = {reply["seq"]: reply for reply in replies if reply.get("ok")} | acks
        refused = [reply for reply in replies if not reply.get("ok")]
        all_answered = len(acks) + len(refused) >= count
        ended_normally = bool(acks or refused) and finished.code in (0, 1, 2)
        if all_answered or ended_normally:
            problem = None
            break
        reason = finished.stderr.decode(errors="replace").strip().splitlines() or [f"exit code {finished.code}"]
        problem = CommandFailed(f"The client next to {node.display_name} failed: {reason[-1]}.", "See `votesync ps`.")
        print_progress(f"Lost {node.display_name}. Trying another node.")
    if problem is not None and not acks:
        raise problem
    return [*(acks[seq] for seq in sorted(acks)), *refused]


def _parse_replies(output: bytes) -> Iterator[dict[str, Any]]:
    """Yield the client's replies. Raises: EnvironmentFault or CommandFailed if it reports that it cannot continue."""
    for line in output.splitlines():
        with contextlib.suppress(ValueError):  # the client died while it wrote this
            match json.loads(line):
                case {"event": "failed", "error": reason, "file": str(file)}:
                    raise EnvironmentFault(f"Cannot write {file}: {reason}.", "Free some disk space and try again.")
                case {"event": "failed", "error": reason}:
                    raise CommandFailed(f"Cannot send: {reason}.", "See `votesync status`.")
                case reply:
                    yield reply
