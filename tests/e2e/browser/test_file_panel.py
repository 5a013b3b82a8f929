"""The live page has the whole end of the file, and an open tab follows a new server."""

import pytest
from playwright.sync_api import expect

from tests.support.cli import votesync
from tests.support.live_page import open_as_presenter, serve
from tests.support.ports import free_port
from votesync import open as open_log
from votesync_cli import Cluster


@pytest.fixture
def cluster(tmp_path):
    with Cluster(1, directory=tmp_path / "lab") as running:
        yield running


def test_the_end_of_the_file_is_there_after_down_and_up_and_a_click_shows_the_rest_of_a_round(open_page, cluster):
    cluster.send("From the first run")
    votesync(cluster.directory, "down")
    votesync(cluster.directory, "up")
    with serve(cluster) as server:
        page = open_as_presenter(open_page, server)
        expect(page.locator("#entries span")).to_have_text(["From the first run"])
        votesync(cluster.directory, "send", "x" * 308)
        page.locator("#entries button", has_text="x…").click()
        expect(page.locator("#detail h3")).to_contain_text("x" * 308)
        with open_log(cluster.directory) as log:
            log.append_all(f"line {number}" for number in range(60))
        page.evaluate("votesync.player.goLive()")
        page.locator("#entries .more").last.click()
        expect(page.locator("#entries span").last).to_have_text("line 59")


def test_the_address_of_a_new_server_works_in_the_old_tab_and_its_key_leaves_the_address_bar(open_page, cluster):
    port = "--port", str(free_port())
    with serve(cluster, "local", *port) as server:
        page = open_as_presenter(open_page, server)
    with serve(cluster, "local", *port) as server:
        page.evaluate("(url) => { location.href = url; }", server["url"])
        page.wait_for_function("() => window.votesync?.player.hasContact && !location.hash")
        expect(page.locator("#orders")).to_be_visible()
