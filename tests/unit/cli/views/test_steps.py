"""The rows of `up` and `down` on a terminal."""

import io

import pytest

from votesync_cli.output.progress import ProgressStep
from votesync_cli.views.steps import StepTable
from votesync_cli.views.terminal import verbatim_console


class Display:
    def __init__(self, width=80, height=24):
        self.now = 100.0
        self.console = verbatim_console(file=io.StringIO(), width=width, height=height, color_system=None)
        self.table = StepTable(self.console, lambda: self.now)

    def add(self, *steps):
        for step in steps:
            self.table.add(step)

    def lines(self):
        with self.console.capture() as capture:
            self.console.print(self.table)
        return capture.get().splitlines()

    def rows(self):
        return [" ".join(line.split()) for line in self.lines()]


def node(number, state="waiting", phase="pending", detail=""):
    return ProgressStep("node", f"cluster_sync_{number + 1}", state, phase, detail, number)


def client(number, state="waiting", phase="pending"):
    return ProgressStep("client", f"client_{number + 1}", state, phase, id=number)


def test_each_row_shows_its_latest_step_and_how_long_it_took():
    display = Display()
    display.add(
        client(0), client(1), client(2), node(1), node(0), ProgressStep("image", "img:1", "building", detail="step 1 of 2")
    )
    display.now += 2.5
    display.add(ProgressStep("image", "img:1", "built", "done"), node(0, "creating", "busy"))
    display.now += 1
    display.add(node(0, "ready", "done", "leader"), client(0, "creating", "busy"), client(1, "started", "done"))
    display.add(ProgressStep("cluster", "", "Waiting for a leader"))
    display.now += 4
    assert display.rows() == [
        "✓ image img:1 built 2.5s",
        "✓ node 0 cluster_sync_1 ready, leader 1.0s",
        "· node 1 cluster_sync_2 waiting",
        "⠋ 3 clients client_1 to client_3 1 of 3 started 4.0s",
        "Waiting for a leader …",
    ]


def test_the_summary_has_nothing_unfinished():
    display = Display()
    display.add(node(0, "started", "busy"), client(0, "started", "done"), client(1, "finished", "done"))
    display.add(ProgressStep("cluster", "", "Waiting for a leader"))
    display.table.finish()
    assert display.rows() == ["✓ node 0 cluster_sync_1 started 0.0s", "✓ 2 clients client_1 to client_2 1 started, 1 finished"]


@pytest.mark.parametrize(("nodes", "height"), [(64, 100), (9, 10)])
def test_nodes_share_a_row_if_there_are_many_or_the_terminal_is_low(nodes, height):
    display = Display(height=height)
    display.add(*map(node, range(nodes)))
    assert display.rows() == [f"· {nodes} nodes cluster_sync_1 to cluster_sync_{nodes} waiting"]


def test_a_narrow_terminal_shortens_the_name_and_keeps_the_state():
    display = Display(width=60)
    display.add(ProgressStep("image", "[bold]" + "long-" * 20, "building", detail="step 10 of 12"))
    (line,) = display.lines()
    assert len(line) <= 60
    assert line.endswith("…  building, step 10 of 12  0.0s")
    assert "[bold]long-" in line


def test_clients_that_are_removed_come_after_those_that_stay():
    display = Display()
    display.add(*(ProgressStep("client", f"client_{number}", "removed", "done") for number in (10, 9)))
    display.add(*(client(number, "finished", "done") for number in range(8)))
    assert display.rows() == ["✓ 10 clients client_1 to client_10 8 finished, 2 removed"]
