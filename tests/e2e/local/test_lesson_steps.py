"""The live page's lessons on a real cluster, without a browser."""

import pytest

from tests.support.waiting import until
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.global_options import GlobalOptions
from votesync_cli.lab.demo.steps import is_healthy
from votesync_cli.lab.live.hub import EventHub
from votesync_cli.lab.live.lesson import LessonRunner
from votesync_cli.lab.live.watch import LOG_DELAY, UPDATE_INTERVAL, ClusterWatcher


class LateWatcher(ClusterWatcher):
    """Reads the logs of the first message much later than usual, as on a busy machine."""

    updates_to_miss = 3 * LOG_DELAY / UPDATE_INTERVAL

    def _take_lines(self, follower):
        if self.project.output.exists() and self.project.output.stat().st_size and self.updates_to_miss > 0:
            self.updates_to_miss -= 1
            return iter(())
        return super()._take_lines(follower)


@pytest.mark.long
def test_a_step_that_sends_a_message_ends_only_when_the_page_has_its_round(make_cluster):
    cluster = make_cluster("lesson", 3)
    cluster.up("--clients", "0", "--faults")
    options = GlobalOptions(file=cluster.directory / "compose.yml")
    with open_project(options) as (engine, project):
        hub = EventHub()
        watcher = LateWatcher(options, engine, project, hub)
        watcher.start()
        try:
            until(lambda: is_healthy(watcher.feed.state), "the page shows a leader")
            lessons = LessonRunner(options, watcher, hub)
            lessons.control("start", "vote")
            lessons.control("do")
            assert "Hello, class" in str(watcher.feed.rows)
        finally:
            watcher.stopped.set()
            watcher.join()
