"""Keeps the times of the lines that custom nodes printed. The copies of their logs have no times."""

from collections import deque
from collections.abc import Iterator

from node_runtime.protocol.link_records import describe_printed_line
from node_runtime.protocol.votelog import encode
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.services import ComposeProject

MAX_LINES = 5000  # of each node: the last ones


def read_printed_records(engine: Engine, project: ComposeProject) -> Iterator[bytes]:
    """Yield the records that the links write for local nodes. Raises: VotesyncError."""
    for node in project.nodes:
        name = project.to_evidence_name(node.name)
        lines_with_times = (line for line in engine.logs(project, [node.name], follow=False, since=None) if line.ts)
        for line in deque(lines_with_times, MAX_LINES):
            yield encode({"ts": round(line.ts, 6), "mono": 0, **describe_printed_line(name, line.line)})
