"""A `ClusterFollower` whose engine delivers the lines that a test provides."""

from pathlib import Path

from tests.support.local_projects import node, project
from tests.support.memory_engine import MemoryEngine
from votesync_cli.evidence.reading.following import ClusterFollower
from votesync_cli.global_options import GlobalOptions


def follower_of(lines):
    """Return a follower of a cluster that logs `lines` and then exits. A None among them ends the old lines."""
    directory = Path("no-such-directory")
    engine = MemoryEngine()

    def read_logs(*_, on_caught_up, **__):
        for line in lines:
            if line is None:
                on_caught_up()
            else:
                yield line

    engine.logs = read_logs
    return ClusterFollower(GlobalOptions(file=directory / "compose.yml"), engine, project(directory, node(directory, 0)))
