"""The application behind `votesync top`, driven by keys and clicks, with five nodes in memory. The commands are real."""

import html
import re
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any

import pytest
from textual.pilot import Pilot
from textual.worker import WorkerFailed

from tests.support.memory_engine import MemoryEngine
from tests.support.run_builders import FakeCluster
from tests.support.waiting import LIMIT, eventually, run
from votesync_cli.chaos.inject import inject_fault
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import LogLine, ServiceState
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.top.screen import TopApp
from votesync_cli.views.top.watch import ClusterControls
from votesync_cli.views.tui.reading import Lines

Test = Callable[["Seen"], Awaitable[None]]


class Voting(MemoryEngine):
    """Five nodes that say who they are, and whose vote logs hold an election and thirty rounds. Node 1 leads while it runs."""

    def __init__(self, project: ComposeProject) -> None:
        super().__init__(project, project.nodes, leader=1, decided=31, last=31, written=4000, queue=0)
        maker = FakeCluster(5, leader=1)
        maker.run_overlapping_rounds(30)
        self.written = {f"cluster_sync_{node + 1}": maker.log_lines(node) for node in maker.logs}
        self.followed = self.is_gone = False

    def observe(self, project: ComposeProject) -> Sequence[ServiceState]:
        return [] if self.is_gone else super().observe(project)

    def logs(self, project, names, *, follow, since, **_) -> Iterator[LogLine]:
        if follow and self.followed:  # what has been read does not come again
            return
        self.followed = self.followed or follow
        yield from (LogLine(name, line) for name in names for line in self.written[name])


class NotedApp(TopApp):
    """The app, which remembers its notifications: they do not stay on the screen."""

    notices = ""

    def notify(self, message: str, **more: Any) -> None:
        self.notices += f"{message}\n"
        super().notify(message, **more)


class Seen:
    """What somebody sees who looks at the app, and does to it."""

    def __init__(self, app: NotedApp, pilot: Pilot[Any]) -> None:
        self.app, self.pilot = app, pilot

    @property
    def text(self) -> str:
        """The screen."""
        lines: dict[int, str] = {}
        for number, part in re.findall(r'line-(\d+)\)">([^<]*)</text>', self.app.export_screenshot()):
            lines[int(number)] = lines.get(int(number), "") + html.unescape(part).replace("\xa0", " ")
        return "\n".join(lines.values())

    async def sees(self, *wanted: str) -> str:
        """Wait until all of this is on the screen."""
        return await self._until(lambda: self.text, wanted)

    async def hears(self, *wanted: str) -> None:
        """Wait until notifications have said all of this."""
        await self._until(lambda: self.app.notices, wanted)
        self.app.notices = ""

    async def _until(self, look: Callable[[], str], wanted: Sequence[str]) -> str:
        until = time.monotonic() + LIMIT
        while not all(each in (text := look()) for each in wanted):
            assert time.monotonic() < until, f"no {wanted} in\n{text}"
            await self.pilot.pause(0.02)
        return text

    async def press(self, *keys: str) -> None:
        """Press keys."""
        await self.pilot.press(*keys)


@pytest.fixture
def lab(project, monkeypatch):
    """The engine that every command finds."""
    engine = Voting(project)
    monkeypatch.setattr(selection, "select", lambda *_: engine)
    return engine


def drive(lab: Voting, project: ComposeProject, test: Test, size: tuple[int, int] = (80, 24)) -> None:
    """Open the app on a terminal of this size, wait for the first votes, and run a test."""

    async def session() -> None:
        app = NotedApp(ClusterControls(GlobalOptions(file=project.file), lab, project, 0.1))
        async with app.run_test(size=size, notifications=True) as pilot:
            seen = Seen(app, pilot)
            await seen.sees("leader", "writers")
            await test(seen)

    run(session())


@pytest.mark.parametrize("size", [(60, 24), (80, 24), (140, 50)])
def test_the_cluster_fits_the_terminal(lab, project, size):
    async def test(seen: Seen) -> None:
        shown = "c: node 1 leads term 1, 5 of 5 nodes healthy", "    31 ", "node 1 leads term 1 with the votes"
        text = await seen.sees(*shown, "Kill", "Partition", "Help", "Quit")
        lines = text.splitlines()
        assert max(map(len, lines)) <= size[0]
        assert sum("follower" in line for line in lines) == 4
        await seen.pilot.resize_terminal(70, 30)
        await seen.sees("follower", "    31 ")

    drive(lab, project, test, size)


@pytest.mark.parametrize("fault_count", [1, 3, 9])
def test_the_newest_rounds_and_events_stay_in_view_during_faults(lab, project, fault_count):
    async def test(seen: Seen) -> None:
        for number in range(1, fault_count + 1):
            inject_fault(lab, project, ["delay", "0:1", f"{number}ms"], None, None)
        await seen.sees(f"delay {min(3, fault_count)} ms", "\n    30 ", "\n    31 ", "leads term 1 with the votes", "Quit")

    drive(lab, project, test)


def test_keys_do_what_the_commands_do_to_the_node_under_the_cursor(lab, project):
    async def test(seen: Seen) -> None:
        await seen.press("j", "ctrl+k")
        await seen.hears("Killed node 1")
        await seen.sees("node 0 leads", "exited")
        await seen.press("p")
        await seen.hears("Cannot pause node 1: it is ")
        for key, outcome in (("S", "Started"), ("p", "Paused"), ("u", "Resumed"), ("r", "Restarted"), ("s", "Stopped")):
            await seen.press(key)
            await seen.hears(f"{outcome} node 1")

    drive(lab, project, test)
    actions = [call.split()[0] for call in lab.calls if not call.startswith("lead")]
    assert actions == ["kill", "start", "pause", "unpause", "stop", "start", "stop"]


def test_marked_nodes_are_meant_together(lab, project):
    async def test(seen: Seen) -> None:
        await seen.press("space", "j", "j", "space", "c")
        await seen.hears("Cut ")
        assert lab.reached(project, 0) == {1, 3, 4}
        await seen.press("h")
        await seen.hears("Healed all faults")
        await seen.press("P")
        await seen.hears("node 0, node 2: no majority")
        await seen.sees("fault: partition 0,2 / 1,3,4", "to 0,2")
        await seen.press("h")
        await seen.hears("Healed all faults")
        await seen.press("ctrl+k")
        await seen.hears("Killed node 0", "Killed node 2")
        await seen.sees("3 of 5 nodes healthy")

    drive(lab, project, test)


def test_enter_reads_on(lab, project):
    async def test(seen: Seen) -> None:
        await seen.press("enter")
        await seen.sees("Log of node 0", "r31", "votes yes")
        await seen.press("s", "ctrl+k")  # here they do nothing
        lab.written["cluster_sync_1"].append("a new line")
        await seen.sees("a new line")
        await seen.press("q", "tab", "k", "enter")
        await seen.sees("Round 30 was proposed by node 1 in term 1")
        await seen.press("q", "t")
        await seen.sees("■ ballot", "node 4", "r12")
        lines = seen.app.screen.query_one(Lines)
        await seen.press("n", "n", "p")
        assert lines.rows[lines.scroll_offset.y].starts_round
        await seen.press("q", "question_mark")
        await seen.sees("Kill the selected nodes, as a crash would")

    drive(lab, project, test)
    assert not any(call.startswith(("stop", "kill")) for call in lab.calls)


def test_a_click_on_a_key_does_the_same(lab, project):
    async def test(seen: Seen) -> None:
        await seen.pilot.click("Keys", offset=(3, 0))
        await seen.hears("Killed node 0")

    drive(lab, project, test)


def test_the_palette_knows_the_actions(lab, project):
    async def test(seen: Seen) -> None:
        await seen.press("ctrl+p", *"partit")
        await seen.sees("Isolate the selected nodes from all others")
        await seen.press("enter")
        await seen.hears("Partitioned the cluster")

    drive(lab, project, test)


def test_it_ends_when_the_cluster_is_gone(lab, project):
    async def test(seen: Seen) -> None:
        lab.is_gone = True
        await eventually(lambda: not seen.app.is_running)

    with pytest.raises(WorkerFailed, match="Project c has no nodes"):
        drive(lab, project, test)
