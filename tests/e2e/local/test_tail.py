"""`tail` and `top` beside a real cluster whose members change."""

import signal

import pytest

from tests.support.terminal import Terminal
from tests.support.waiting import until
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.tail.status_line import ERASE_LINE
from votesync_cli.views.top.snapshot import RoundMeter
from votesync_cli.views.top.watch import ClusterControls


def await_status(terminal, *parts):
    """Wait until the last line of the terminal is a status line with these parts."""

    def has_parts():
        last_line = terminal.read().rpartition("\n")[2].rpartition(ERASE_LINE)[2]
        return all(part in last_line for part in parts)

    until(has_parts, f"a status line with {parts}")


def test_the_status_line_is_erased_when_tail_is_terminated(make_cluster):
    cluster = make_cluster("status", 1)
    cluster.up("--clients", "0")
    with Terminal(cluster.command("tail"), cluster.directory) as terminal:
        await_status(terminal, "leader: node 0 | term 1 | no node is down")
        terminal.process.terminate()
        assert terminal.wait() == -signal.SIGTERM
        assert terminal.read().endswith(ERASE_LINE)


@pytest.mark.long
def test_tail_and_top_keep_up_with_added_nodes(make_cluster):
    cluster = make_cluster("growing", 1)
    cluster.up("--clients", "0")
    controls = ClusterControls(GlobalOptions(file=cluster.project.file), cluster.engine, cluster.project, 0.1)
    snapshots = controls.follow(RoundMeter(), Sampler())
    assert len(next(snapshots).nodes) == 1
    with Terminal(cluster.command("tail"), cluster.directory) as terminal:
        await_status(terminal, "leader: node 0")
        cluster.nodes = 3
        cluster.up()
        cluster.kill(0)
        cluster.cli("send", "led-by-new")
        until(lambda: "led-by-new" in terminal.read(), "the round that a new node leads")
        assert "yes: 1, 2" in terminal.read()
        await_status(terminal, "leader: node ", "down: node 0")
        until(lambda: any(view.leader in {1, 2} for view in next(snapshots).rounds), "that round in top")
        assert len(next(snapshots).nodes) == 3
        snapshots.close()

        cluster.cli("down")
        assert terminal.wait() == 0
        assert "All nodes have stopped" in terminal.read().splitlines()[-1]
