"""The follower of `tail`, `top` and `live` keeps up with the members, using only what every engine promises."""

import time

import pytest

from tests.support.memory_engine import MemoryEngine
from tests.support.waiting import until
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.project.compose.file import render
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.reading.following import ClusterFollower
from votesync_cli.global_options import GlobalOptions


class Lab(MemoryEngine):
    """An engine that follows the named logs until all their services have exited, and a follower of its cluster."""

    def __init__(self, directory):
        super().__init__()
        self.options = GlobalOptions(file=directory / "compose.yml")
        self.logged = []
        self.taken = []
        self.errors = []
        self.follower = ClusterFollower(self.options, self, self.up(1))

    def up(self, nodes):
        self.options.file.write_text(render(ClusterSpec(cluster="demo", nodes=nodes)))
        project = read_project(self.options)
        for service in project.nodes:
            if service.name not in self.services:
                self.create(project, service)
        for name in set(self.services) - set(project.vote_loggers):
            self.remove(project, name)
        return project

    def logs(self, project, names, *, follow, since, **options):
        position = 0
        for _ in poll_for(60, 0.01):
            if self.errors:
                raise self.errors.pop()
            is_running = any(one.service in names and one.state == "running" for one in self.observe(project))
            new = self.logged[position:]
            position += len(new)
            yield from (line for line in new if line.service in names and line.ts >= (since or 0))
            if not is_running:
                return

    def log(self, node, text):
        """Let a node log a line, and wait until the follower has delivered it."""
        self.logged.append(LogLine(f"cluster_sync_{node + 1}", text, time.time()))
        until(lambda: text in self.take(), f"the line {text!r}")

    def take(self):
        self.taken += [line.line for line in self.follower.take_lines()]
        return self.taken


@pytest.fixture
def lab(tmp_path):
    lab = Lab(tmp_path)
    with lab.follower:
        yield lab


def test_every_line_arrives_once_while_nodes_are_added_killed_restarted_and_removed(lab):
    lab.log(0, "alone")
    project = lab.up(3)
    lab.log(2, "added")
    assert len(lab.follower.project.nodes) == 3
    lab.kill(project, "cluster_sync_1")
    lab.log(1, "without the first")
    assert not lab.follower.has_ended
    for name in "cluster_sync_2", "cluster_sync_3":
        lab.kill(project, name)
    until(lambda: lab.follower.has_ended, "the end of all logs")
    lab.start(project, "cluster_sync_1")
    lab.log(0, "restarted")
    lab.up(1)
    lab.log(0, "alone again")
    assert len(lab.follower.project.nodes) == 1
    lab.up(4)
    lab.log(2, "added again")
    lab.log(3, "new")
    assert lab.taken == [line.line for line in lab.logged]


def test_a_compose_file_that_is_being_edited_changes_nothing(lab):
    lab.options.file.write_text("services: [")
    lab.log(0, "still there")
    lab.up(2)
    lab.log(1, "added")


def test_an_error_of_the_engine_is_raised_and_reading_resumes(lab):
    lab.log(0, "before")
    lab.errors.append(EnvironmentFault("The engine went away.", "Start it again."))
    with pytest.raises(EnvironmentFault, match="went away"):
        until(lambda: lab.take() is None, "the error")
    lab.log(0, "after")
    assert lab.taken == ["before", "after"]


def test_the_lines_of_removed_nodes_come_among_the_old_lines(tmp_path):
    class EndedLab(Lab):
        def logs(self, project, names, *, on_caught_up, **options):
            yield LogLine("cluster_sync_1", "second", 2.0)
            on_caught_up()

    lab = EndedLab(tmp_path)
    removed = [LogLine("cluster_sync_2", "first", 1.0), LogLine("cluster_sync_2", "third", 3.0)]
    with ClusterFollower(lab.options, lab, lab.up(1), removed_lines=removed) as lab.follower:
        until(lambda: lab.take() and lab.follower.has_caught_up, "the end of the old lines")
    assert lab.taken == ["first", "second", "third"]
