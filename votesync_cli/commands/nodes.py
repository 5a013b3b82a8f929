"""`votesync kill`, `stop`, `start`, `restart`, `pause` and `unpause`: one action on several nodes at once."""

from collections.abc import Iterator, Sequence

from votesync_cli.cluster.engines.context import warn_of_project_above
from votesync_cli.commands.options import NodesArgument
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.services import apply_action
from votesync_cli.result import Said


def kill(global_options: GlobalOptions, nodes: NodesArgument) -> Iterator[Said]:
    """Kill nodes with SIGKILL, like a crash would.

    Examples:
      votesync kill leader      the others elect a new leader
      votesync kill 1 2         two nodes at once
      votesync kill majority    nothing is decided until they are back
    """
    return _apply(global_options, "kill", nodes)


def stop(global_options: GlobalOptions, nodes: NodesArgument) -> Iterator[Said]:
    """Stop nodes with SIGTERM, then with SIGKILL if they are still running after their grace period.

    Examples:
      votesync stop 2
      votesync stop clients    stop the load; the nodes keep running
    """
    return _apply(global_options, "stop", nodes)


def start(global_options: GlobalOptions, nodes: NodesArgument) -> Iterator[Said]:
    """Start nodes that were stopped or killed. They recover from their journals and catch up with the others.

    Examples:
      votesync start 2
      votesync start all
      votesync start clients    each sends its messages once more
    """
    return _apply(global_options, "start", nodes)


def restart(global_options: GlobalOptions, nodes: NodesArgument) -> Iterator[Said]:
    """Stop nodes and start them again.

    Examples:
      votesync restart leader    the others elect a new leader in the meantime
    """
    return _apply(global_options, "restart", nodes)


def pause(global_options: GlobalOptions, nodes: NodesArgument) -> Iterator[Said]:
    """Suspend nodes without stopping them, like a long garbage collection or a sleeping laptop would.

    Examples:
      votesync pause writer    after 250 ms, the leader writes in its place
    """
    return _apply(global_options, "pause", nodes)


def unpause(global_options: GlobalOptions, nodes: NodesArgument) -> Iterator[Said]:
    """Resume paused nodes.

    Examples:
      votesync unpause 2
      votesync unpause all
    """
    return _apply(global_options, "unpause", nodes)


def _apply(global_options: GlobalOptions, command: str, nodes: Sequence[str]) -> Iterator[Said]:
    warn_of_project_above(global_options)
    return apply_action(global_options, command, nodes)
