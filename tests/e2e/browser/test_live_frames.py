"""Every frame of the live page agrees with itself, while a teacher presses its buttons and clients send."""

import contextlib
import os
import subprocess
import sys

import pytest

from tests.support.lessons import play_lesson
from tests.support.live_page import PATIENCE, choose, click_action, expect_held_timers, open_as_presenter, serve
from tests.support.waiting import until
from votesync_cli import Cluster

# After each frame, compare the caption with the header, the ring and the logs, and all of them with the frame before.
CHECK_FRAMES = r"""() => {
  const { player } = votesync;
  const text = (id) => document.getElementById(id).textContent;
  const numbers = (list) => list.match(/\d+/g).map(Number);
  const seen = (globalThis.seen = { frames: 0, problems: [], wins: [], terms: {}, time: -Infinity });
  const check = () => {
    const caption = text('say');
    const nodes = {};
    for (const node of document.querySelectorAll('#ring .node')) {
      const [, label, term] = node.getAttribute('aria-label').split(', ');
      nodes[node.dataset.node] = { label, term: Number(term.split(' ')[1]), isCrowned: node.classList.contains('leading') };
    }
    const require = (holds, what) => {
      const problem = `${what}: "${caption}" | ${text('about')} | ${JSON.stringify(nodes)}`;
      if (!holds && !seen.problems.includes(problem)) seen.problems.push(problem);
    };
    const forEach = (pattern, handle) => [...caption.matchAll(pattern)].forEach((match) => handle(...match.slice(1)));
    forEach(/Node (\d+) (?:has \w+ of \w+ votes, and )?leads term (\d+)/g, (id, term) => {
      require(nodes[id].isCrowned && nodes[id].term === Number(term), 'the winner in the ring');
      require(new RegExp(`node ${id} leads term ${term}$| leaders$`).test(text('about')), 'the winner in the header');
      require(document.querySelector(`#logs [data-log="${id}"] .leads`), 'the winner in the logs');
      const isPlayed = player.scene.kind === 'election' && player.scene.term === Number(term);
      if (isPlayed && seen.wins.at(-1) !== Number(term)) seen.wins.push(Number(term));
    });
    forEach(/Nodes? ([\d, and]+) (?:is a candidate|are candidates), and asks? for votes in term (\d+)/g, (ids, term) => {
      for (const id of numbers(ids)) require(nodes[id].term === Number(term) && !nodes[id].isCrowned, 'a candidate');
    });
    if (/asks? for votes in term/.test(caption)) {
      const named = [];
      forEach(/Nodes? ([\d, and]+) (?:is a candidate|are candidates)/g, (ids) => named.push(...numbers(ids)));
      require(named.length === Object.values(nodes).filter(({ label }) => label === 'candidate').length, 'the candidates');
    }
    forEach(/[Nn]odes? ([\d, and]+?),? (?:is|are) (down|frozen|running)/g, (ids, state) => {
      const stateOf = ({ label }) => (['down', 'frozen'].includes(label) ? label : 'running');
      for (const id of numbers(ids)) require(stateOf(nodes[id]) === state, 'a process');
    });
    const listed = [...document.querySelectorAll('#fault-list b')].map((title) => title.textContent);
    forEach(/(?:network is split[a-z ]*|fault begins): (.*?)(?= replaces|;|\.(?: |$))/g, (title) => {
      require(listed.includes(title), 'a fault in the list');
    });
    forEach(/fault (?:is healed|has expired): (.*?)(?=;|\.(?: |$))/g, (title) => {
      require(!listed.includes(title), 'a fault that has ended');
    });
    const isSplit = listed.some((title) => title.startsWith('partition'));
    require(isSplit === Boolean(document.querySelector('#ring .side')), 'the sides of a partition');
    forEach(/Node (\d+) proposes/g, (id) => require(nodes[id].isCrowned, 'the proposer'));
    for (const [id, { label, term, isCrowned }] of Object.entries(nodes)) {
      require(!(term < seen.terms[id]), `the term of node ${id} goes back`);
      require(!(label === 'down' && isCrowned), 'a crown on a node that is down');
      seen.terms[id] = term;
    }
    require((caption.match(/[.?]( |$)/g) ?? []).length <= 2, 'more than two sentences');
    require(player.picture.snapshot.t >= seen.time, 'time goes back');
    seen.time = player.picture.snapshot.t;
    seen.frames++;
  };
  player.drawn.listen(check);
}"""
DESCRIBE_PAGE = """() => JSON.stringify({
  frames: seen.frames,
  header: document.getElementById('now').textContent,
  end: votesync.run.end,
  moments: votesync.run.moments.map(({ kind, start }) => [kind, start]),
  captions: [...new Set(captions)].slice(0, 30),
})"""
BUTTONS = ("Kill the leader", "Split the cluster", "Split the vote")


@contextlib.contextmanager
def cpu_load(processes):
    busy = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(processes)]
    try:
        yield
    finally:
        for process in busy:
            process.kill()
            process.wait()


def leading_term(cluster):
    return max((row["term"] for row in cluster.status() if row.get("role") == "leader"), default=0)


def press_and_heal(page, cluster, button):
    """Press a button that leads to an election, wait until the page has played that, and heal the cluster."""
    before = leading_term(cluster)
    click_action(page, button)
    try:
        page.wait_for_function("(before) => seen.wins.some((term) => term > before)", arg=before, timeout=PATIENCE)
    finally:
        print(page.evaluate(DESCRIBE_PAGE))  # after a failure, it tells a skipped election from a page without updates
    click_action(page, "Heal")
    until(lambda: all(row.get("healthy") for row in cluster.status()), "the cluster to be whole")
    is_whole = "() => !document.querySelector('#ring :is(.node.off, .link.cut, .link.slow)')"
    page.wait_for_function(is_whole, timeout=PATIENCE)


def press_the_other_buttons(page, cluster):
    """Hold the timers, force a timeout, release the timers, start the clients, and play the first lesson."""
    click_action(page, "Hold timers")
    expect_held_timers(page, 5)
    choose(page, next(row["node"] for row in cluster.status() if row.get("role") == "follower"), "Make it time out now")
    click_action(page, "Hold timers")
    expect_held_timers(page, 0)
    cluster.kill("client_1")
    click_action(page, "Start clients")
    until(lambda: all(row["state"] == "running" for row in cluster.ps()), "the client to run again")
    page.locator("#orders >> text=Lessons").click()
    page.locator("#menu button").first.click()
    page.evaluate("votesync.player.speed = 20")
    play_lesson(page)


@pytest.mark.parametrize(
    ("engine_name", "nodes", "buttons", "load"),
    [
        pytest.param("local", 3, BUTTONS[:1], 0, id="short"),
        pytest.param("local", 5, BUTTONS, 2, id="local", marks=pytest.mark.long),
        pytest.param("docker", 5, BUTTONS, 2, id="docker", marks=pytest.mark.long),
    ],
)
def test_the_caption_agrees_with_the_picture_in_every_frame(
    open_page, tmp_path, request, monkeypatch, engine_name, nodes, buttons, load
):
    if engine_name == "docker":
        monkeypatch.setenv("VOTESYNC_BASE_IMAGE", request.getfixturevalue("base_image"))
    options = {
        "engine": engine_name,
        "directory": tmp_path / f"page{os.getpid()}",
        "clients": 2,
        "messages": 100_000,
        "rate": 1.0,
    }
    with Cluster(nodes, **options) as cluster, serve(cluster, engine_name) as server:
        page = open_as_presenter(open_page, server)
        page.wait_for_selector("body[data-scene=round]", timeout=PATIENCE)
        page.evaluate(CHECK_FRAMES)
        with cpu_load(load * os.cpu_count()):
            for button in buttons:
                press_and_heal(page, cluster, button)
            if buttons == BUTTONS:
                press_the_other_buttons(page, cluster)
        seen = page.evaluate("seen")
    assert seen["problems"] == []
    assert seen["wins"] == sorted(set(seen["wins"])), "each election is played once"
    assert len(seen["wins"]) >= len(buttons)
