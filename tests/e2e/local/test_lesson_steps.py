"""The live page's lessons on a real cluster, without a browser."""

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.demo.steps import is_healthy
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.hub import EventHub
from votesync_cli.live.lesson import LessonRunner
from votesync_cli.live.watch import LOG_DELAY, UPDATE_INTERVAL, ClusterWatcher, LogFacts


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
        watcher = LateWatcher(options, engine, project, hub, LogFacts())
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


def test_only_the_printed_address_shows_the_messages_of_a_page_that_is_not_shared(make_cluster):
    cluster = make_cluster("private", 1)
    cluster.up("--clients", "0", "--tls")
    cluster.cli("send", "paid 12.50")
    command = [sys.executable, "-m", "votesync_cli", "live", "--json"]
    with subprocess.Popen(command, cwd=cluster.directory, stdout=subprocess.PIPE, text=True) as live:
        try:
            url = urlsplit(json.loads(live.stdout.readline())["url"])

            def get_status(path):
                with contextlib.closing(HTTPConnection(url.netloc, timeout=LIMIT)) as connection:
                    connection.request("GET", path)
                    return connection.getresponse().status

            assert [get_status(path) for path in (url.path, f"{url.path}events")] == [200, 200]
            assert [get_status(path) for path in ("/", "/events", "/guess/")] == [404, 404, 404]
        finally:
            live.terminate()


def test_the_argument_of_the_browser_leads_to_the_page_only_once(make_cluster, tmp_path):
    cluster = make_cluster("ticket", 1)
    cluster.up("--clients", "0")
    argument = tmp_path / "argument"
    browser = shlex.join(["sh", "-c", 'echo "$0" >"$1"', "%s", str(argument)])
    command = [sys.executable, "-m", "votesync_cli", "live"]
    variables = os.environ | {"BROWSER": browser, "DISPLAY": ":0"}
    with subprocess.Popen(command, cwd=cluster.directory, env=variables, stdout=subprocess.PIPE, text=True) as live:
        try:
            printed = urlsplit(live.stdout.readline().split()[-1])
            given = urlsplit(until(lambda: argument.exists() and argument.read_text("utf-8").strip(), "the browser starts"))

            def follow():
                with contextlib.closing(HTTPConnection(given.netloc, timeout=LIMIT)) as connection:
                    connection.request("GET", given.path)
                    response = connection.getresponse()
                    return response.status, response.getheader("Location")

            assert printed.path not in given.path
            assert not given.fragment
            assert [follow(), follow()] == [(307, f"{printed.path}#{printed.fragment}"), (410, None)]
        finally:
            live.terminate()


@pytest.fixture
def split_cluster(make_cluster):
    """A cluster that a lesson has cut in two, the process of `live`, and a function that controls its lesson."""
    cluster = make_cluster("ended", 3)
    cluster.up("--clients", "0", "--faults")
    command = [sys.executable, "-m", "votesync_cli", "live", "--json"]
    with subprocess.Popen(command, cwd=cluster.directory, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as live:
        try:
            url = urlsplit(json.loads(live.stdout.readline())["url"])
            headers = {"X-Votesync-Key": url.fragment.removeprefix("key="), "Content-Type": "application/json"}

            def control(operation):
                """Return why the operation is refused; None if it is not."""
                with contextlib.closing(HTTPConnection(url.netloc, timeout=LIMIT)) as connection:
                    body = json.dumps({"op": operation, "name": "split-brain"})
                    connection.request("POST", f"{url.path}lesson", body, headers)
                    return json.load(connection.getresponse()).get("text")

            until(lambda: control("start") is None, "the lesson begins")
            assert control("do") is None
            assert "partition" in cluster.cli("fault", "list").stdout
            yield cluster, live, control
        finally:
            live.kill()


@pytest.mark.parametrize(
    "number",
    [
        pytest.param(signal.SIGHUP, id="the terminal is closed"),
        pytest.param(signal.SIGTERM, id="kill"),
        pytest.param(signal.SIGINT, id="Ctrl-C", marks=pytest.mark.long),
    ],
)
def test_ending_live_heals_the_faults_of_its_lesson(split_cluster, number):
    cluster, live, _ = split_cluster
    live.send_signal(number)
    _, said = live.communicate(timeout=LIMIT)
    assert "Ending the lesson" in said
    assert cluster.cli("fault", "list").stdout == "No active faults.\n"


@pytest.mark.long
def test_a_new_run_ends_the_lesson_whose_faults_the_nodes_have_stored(split_cluster):
    cluster, _, control = split_cluster
    cluster.cli("down")
    cluster.up()
    until(lambda: cluster.cli("fault", "list").stdout == "No active faults.\n", "the partition is healed")
    assert control("next").startswith("The lesson is no longer at this step.")
