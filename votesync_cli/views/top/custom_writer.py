"""What `who` can tell about custom nodes: the critical sections that they print, and the leader that they report. No I/O."""

from collections.abc import Iterator, Mapping, Sequence

from votesync_cli.cluster.engines.base import ACTIVE_STATES, NodeStatus, name_nodes
from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.evidence.lag import find_leader
from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.result import CommandResult
from votesync_cli.sections.reader import CriticalSection, read_sections

_NOT_TOLD = (
    "These nodes do not tell which of them may write. To see that, print ENTER and LEAVE around the critical section"
    " (docs/reference/node-contract.md)."
)


def build_custom_who_result(
    project: str, nodes: Sequence[NodeStatus], outputs: Mapping[int, Sequence[str]], now: float
) -> CommandResult:
    """Build the output of `who` from the last lines of each node. `now` is in Unix seconds.

    The exit code is 1 if no node runs, or if the nodes report roles and none of them leads.
    """
    latest = sorted({section.node: section for section in read_sections(outputs.items()).sections}.values())
    names = name_nodes(nodes)
    alive = {node.node for node in nodes if node.state in ACTIVE_STATES}
    leader, report = find_leader(nodes)
    lacks_leader = leader is None and any(node.report.role in {"leader", "candidate", "follower"} for node in nodes)
    lines = []
    if not alive:
        lines.append("No node is running.")
    elif leader is not None:
        lines.append(f"{names.subject(leader)} reports that it is the leader.")
    elif lacks_leader:
        lines.append("No healthy node reports that it is the leader.")
    if latest:
        lines += _describe_sections(latest, alive, round(now * 1e6), names)
    elif alive:
        lines.append(_NOT_TOLD)
    row = {
        "project": project,
        "term": report.term,
        "leader": leader,
        "holder": None,
        "waiting": [],
        "last_written": None,
        "queues": {str(node.node): node.report.queue for node in nodes if node.report.queue is not None},
        "in_section": [each.node for each in latest if not each.has_left and each.node in alive] if latest else None,
    }
    return CommandResult(lines, [row], 1 if lacks_leader or not alive else 0)


def _describe_sections(latest: Sequence[CriticalSection], alive: set[int], now: int, names: NodeNames) -> Iterator[str]:
    """Yield sentences about the latest section of each node. `now` is in Unix microseconds."""
    unfinished = [section for section in latest if not section.has_left]
    for section in unfinished:
        since = format_duration(max(0, now - section.start))
        entered = f"{names.subject(section.node)} entered its critical section {since} ago"
        yield f"{entered}, and has not left it." if section.node in alive else f"{entered}, and ended before it left."
    if not unfinished:
        last = max(latest, key=lambda section: section.end)
        since = format_duration(max(0, now - last.end))
        yield f"No node is in its critical section. {names.subject(last.node)} was the last, and left it {since} ago."
