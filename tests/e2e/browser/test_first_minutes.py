"""What a class sees first: the quiet start, heartbeats and timers, and a page that keeps up with the clients."""

import os
import re

import pytest
from playwright.sync_api import expect

from tests.support.live_page import PATIENCE, click_action, open_as_presenter, serve
from tests.support.waiting import until
from votesync_cli import Cluster

# Play two periods of heartbeats. Return whether one arrived at each node, and how often the ring reset its timer.
WATCH_HEARTBEATS = """() => {
  const { player } = votesync;
  const seen = {};
  let before = {};
  player.clockMs = 0;
  for (let step = 0; step <= 32; step++, player.clockMs += 100) {
    player.draw();
    for (const node of document.querySelectorAll('#ring .node')) {
      const id = node.dataset.node;
      const timer = node.querySelector('.timer:not([hidden])');
      const share = timer ? parseFloat(timer.getAttribute('stroke-dasharray')) : NaN;
      seen[id] ??= { isReached: false, resets: 0 };
      seen[id].isReached ||= player.picture.heartbeats.inFlight.some(({ to, isLost }) => to === Number(id) && !isLost);
      seen[id].resets += share > before[id];
      before[id] = share;
    }
  }
  return seen;
}"""
# From the end of a round on, as when the page is opened, return whether the next frame goes on to a round that is waiting.
GOES_ON = """() => {
  const { player, run, animationOf } = votesync;
  const round = run.rounds.at(-2);
  player.show(round, animationOf(round).length);
  player.draw();
  player.onFrame(performance.now());
  return player.scene !== round;
}"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("first") / f"class{os.getpid()}"
    with Cluster(3, directory=directory, clients=2, messages=100_000, rate=1.0) as running:
        running.fault("hold")  # a busy machine must not cause an election
        yield running


@pytest.fixture(scope="module")
def server(cluster):
    with serve(cluster) as addresses:
        yield addresses


def test_the_page_starts_quietly_and_offers_the_first_lesson(open_page, tmp_path):
    with Cluster(1, directory=tmp_path / "quiet", clients=1, messages=100_000, rate=2.0) as cluster, serve(cluster) as server:
        page = open_page(server["url"], 1366, 768)
        expect(page.locator("#entries button").nth(3)).to_be_visible()
        expect(page.locator("#say")).to_have_text("One node votes on what goes into one file, and node 0 leads the vote.")
        expect(page.locator("#raft")).to_be_hidden()
        expect(page.locator("#entries code").last).to_have_text(re.compile(r"^\d+$"))
        toolbar = page.locator("#orders").bounding_box()
        page.get_by_role("button", name="Start the first lesson").click()
        expect(page.locator("#say")).to_contain_text("A lesson needs at least three nodes.")
        page.get_by_role("button", name="Just watch").click()
        expect(page.locator("#raft")).to_be_visible()
        expect(page.locator("#say")).to_contain_text("proposes round")
        assert page.locator("#orders").bounding_box() == toolbar


def test_tab_reaches_the_message_box_while_the_file_grows(open_page, server):
    page = open_as_presenter(open_page, server)
    expect(page.locator("#fault-list button")).to_be_visible()
    page.locator("#ring .node").last.press("Tab")
    expect(page.locator("#fault-list button")).to_be_focused()  # of the held timers
    page.keyboard.press("Tab")
    rounds = page.evaluate("votesync.run.rounds.length")
    page.wait_for_function("(rounds) => votesync.run.rounds.length > rounds + 1", arg=rounds)
    page.keyboard.press("Tab")
    expect(page.locator("#text")).to_be_focused()


def test_the_page_does_not_stand_still_while_rounds_wait(open_page, server):
    page = open_as_presenter(open_page, server)
    page.wait_for_function("() => votesync.run.rounds.length > 2")
    assert page.evaluate(GOES_ON)


def test_a_second_tab_says_why_it_has_no_controls(open_page, server):
    tab = open_page(server["url"].partition("#")[0])
    expect(tab.locator("#watching")).to_contain_text("the address that votesync live printed", use_inner_text=True)
    expect(tab.locator("#orders")).to_be_hidden()


def test_a_notice_about_the_present_goes_when_the_picture_gets_another_leader(open_page, made):
    page = open_page(made.as_uri())
    page.evaluate("""() => {
      const { player, run, notice } = votesync;
      player.goTo(run.rounds.at(-1));
      player.draw();
      notice.showAboutPresent('There is no leader now.', 600_000);
    }""")
    expect(page.locator("#say")).to_have_text("There is no leader now.")
    page.evaluate("votesync.player.goTo(votesync.run.rounds[0])")
    expect(page.locator("#say")).to_contain_text("Node 0")


@pytest.mark.long
def test_heartbeats_reset_the_timers_unless_a_fault_stops_them(open_page, tmp_path):
    with (
        Cluster(3, directory=tmp_path / "idle", election_min_ms=3000, election_max_ms=4000) as cluster,
        serve(cluster) as server,
    ):
        page = open_as_presenter(open_page, server)
        page.wait_for_selector("body[data-present=true] #ring .node.leading", timeout=PATIENCE)
        leader = page.get_attribute("#ring .node.leading", "data-node")
        cut_off, other = (str(node) for node in range(3) if str(node) != leader)
        heard = {"isReached": True, "resets": 2}
        unheard = {"isReached": False, "resets": 0}
        expect(page.locator("#ring-legend")).to_contain_text("configured 80 ms, not from logs", use_inner_text=True)
        assert page.evaluate(WATCH_HEARTBEATS) == {leader: unheard, cut_off: heard, other: heard}

        cluster.fault(f"cut {leader}:{cut_off}")
        page.wait_for_selector(f'body[data-present=true] [aria-label^="Node {cut_off}, pre-candidate"]', timeout=PATIENCE)
        assert f"Node {cut_off} is a pre-candidate" in page.inner_text("#say")
        assert page.evaluate(WATCH_HEARTBEATS) == {leader: unheard, cut_off: unheard, other: heard}

        click_action(page, "Hold timers")
        cluster.pause(int(leader))
        page.wait_for_selector("body[data-present=true] #ring .node.frozen", timeout=PATIENCE)
        until(lambda: page.evaluate(WATCH_HEARTBEATS)[other] == unheard, "the heartbeats to stop")
