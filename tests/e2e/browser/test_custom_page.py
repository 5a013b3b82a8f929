"""The page of custom nodes that log no votes, in a real browser."""

import io
import json
import re
import sys
import time
from subprocess import PIPE, Popen

import pytest
from playwright.sync_api import expect

from node_runtime.client.history import now_mono
from node_runtime.protocol.blocks import SEPARATOR, native_block
from tests.support.cli import ROOT, votesync
from tests.support.link_records import NOW, message_record, record
from tests.support.memory_engine import MemoryEngine
from tests.support.pages import NO_SERVER
from votesync_cli import Cluster
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.hub import EventHub
from votesync_cli.live.run_page import render_live_page
from votesync_cli.live.watch import ClusterWatcher, LogFacts

RAFT_WORDS = re.compile(r"\b(raft|term|leader|ballots?|votes?|elections?)\b", re.IGNORECASE)
MARKUP = '{"type":"<b>ask","text":"</script><img src=x>"}'


@pytest.fixture
def recorded(tmp_path):
    """Node 0 asks, loses a message, and writes; node 1 enters meanwhile."""
    records = [
        message_record(12, MARKUP),
        message_record(14, "LOST 1", arrives=[], fate="dropped"),
        record(16, printed="my turn", service="cluster_sync_1"),
    ]
    files = {
        "history/client_0.jsonl": json.dumps({"event": "begin", "session": "c0", "ts": NOW, "mono": 0}).encode(),
        "votes/cluster_sync_1.log": f"ENTER {NOW}.020\nLEAVE {NOW}.040\n".encode(),
        "votes/cluster_sync_2.log": f"ENTER {NOW}.030\nLEAVE {NOW}.050\n".encode(),
        "clients/links.log": b"".join(records),
        "output.txt": native_block(0, "c0", 7, "a") + SEPARATOR,
    }
    for name, data in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(data)
    votesync(tmp_path, "timeline", "--run", ".", "--html", "run.html")
    return (tmp_path / "run.html").as_uri()


def test_the_page_tells_what_the_nodes_did_and_nothing_about_raft(open_page, recorded):
    page = open_page(recorded)
    expect(page.locator("#say")).to_contain_text("node 1 entered the critical section while node 0 was in it")
    expect(page.locator("#lanes")).to_be_visible()
    x, y = page.evaluate("[votesync.lanes.timeToX(0), (votesync.lanes.laneToY(0) + votesync.lanes.laneToY(1)) / 2]")
    page.locator("#view").click(position={"x": x + 1, "y": y})
    expect(page.locator("#detail pre")).to_have_text(MARKUP)

    page.click("#as-ring")
    captions = page.evaluate("""() => {
      const { player, run, animationOf } = votesync;
      const captions = [];
      for (let ms = 1; ms < animationOf(run.rounds[0]).length; ms += 20) {
        player.goTo(run.rounds[0], ms);
        player.draw();
        captions.push(document.getElementById("say").textContent);
      }
      return [...new Set(captions)];
    }""")
    assert captions == [
        "Node 0 sends “<b>ask” to node 1.",
        "Node 0 sends “LOST 1” to node 1: dropped.",
        "Node 0 prints “my turn”.",
        "Node 0 is in the critical section.",
        "Nodes 0 and 1 are in the critical section at the same time.",
        "Node 1 is in the critical section.",
        "Node 1 has left the critical section.",
    ]
    expect(page.locator("#steps b")).to_have_text(["<b>ask", "LOST 1"])
    expect(page.locator("#entries button")).to_have_count(1)
    page.click("#help")
    assert not RAFT_WORDS.search(page.inner_text("body").replace("votesync", ""))


def test_a_students_page_shows_the_rounds_and_the_last_writer_and_nothing_that_needs_links(open_page, tmp_path):
    """The compose file declares no ids and no protocol, and the program counts its nodes from 1."""
    node = {"image": "student", "volumes": ["./shared_data:/shared"]}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"sync1": node, "sync2": node}}))
    file = native_block(1, "0", 90, "a") + native_block(2, "1", 80, "b") + SEPARATOR + native_block(1, "0", 95, "c")
    options = GlobalOptions(file=tmp_path / "compose.yml")
    watcher = ClusterWatcher(options, MemoryEngine(), read_project(options), EventHub(), LogFacts())
    sentence = "has the lock, and appends the message of its client to the shared file before it releases the lock again"
    watcher.feed.exchanges.add_line(LogLine("cluster_sync_1", sentence, watcher.feed.exchanges.origin / 10**6))
    for seconds in (0, 5):
        watcher.feed.exchanges.add_file_rounds(list(parse_file_rounds(io.BytesIO(file))), int(time.time() + seconds) * 10**6)
    watcher.feed.record_processes({0: "running", 1: "running"}, now_mono(), time.time(), 0.0)
    watcher.feed.take_update(4.0)  # after an old line, the feed waits once for the other logs
    watcher.feed.take_update(5.0)
    (tmp_path / "live.html").write_text(render_live_page(MemoryEngine(), watcher, EventHub()), "utf-8")
    page = open_page("about:blank")
    page.add_init_script(NO_SERVER)
    page.goto((tmp_path / "live.html").as_uri())
    expect(page.locator("#orders")).to_be_visible()
    expect(page.locator("#entries code")).to_have_text(["90", "80", "95"])
    expect(page.locator("#entries h3")).to_have_text(["Round 1 is not sorted", "Round 2"])
    expect(page.locator("#entries .broken code")).to_have_text("80")
    expect(page.locator("#ring .last-writer")).to_have_attribute("aria-label", "sync1, wrote last")
    expect(page.locator("#ring .id")).to_have_text(["sync1", "sync2"])
    printed = page.locator("#steps .printed")
    expect(printed).to_have_text(f"sync1 {sentence}")
    assert printed.evaluate("(item) => item.scrollWidth <= item.clientWidth"), "the line is not cut off"
    for selector in ("#as-lanes", "#write", "#about"):
        expect(page.locator(selector)).to_be_hidden()


def test_nodes_that_have_long_been_silent_are_drawn_all_the_same(open_page, tmp_path):
    node = {"image": "student", "volumes": ["./shared_data:/shared"]}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"sync1": node, "sync2": node}}))
    options = GlobalOptions(file=tmp_path / "compose.yml")
    watcher = ClusterWatcher(options, MemoryEngine(), read_project(options), EventHub(), LogFacts())
    watcher.feed.record_processes({0: "running", 1: "running"}, now_mono(), time.time(), 0.0)
    watcher.feed.take_update(5.0)
    (tmp_path / "live.html").write_text(render_live_page(MemoryEngine(), watcher, EventHub()), "utf-8")
    page = open_page("about:blank")
    page.add_init_script(NO_SERVER)
    page.goto((tmp_path / "live.html").as_uri())
    expect(page.locator("#ring .id")).to_have_text(["sync1", "sync2"])
    expect(page.locator("#say")).to_have_text("The nodes are quiet.")


def test_a_file_in_another_format_is_shown_as_text(open_page, recorded, tmp_path):
    (tmp_path / "output.txt").write_bytes(b"visit\n" * 200 + MARKUP.encode())
    votesync(tmp_path, "timeline", "--run", ".", "--html", "run.html")
    page = open_page(recorded)
    expect(page.locator("#entries p")).to_have_text("⋯ one earlier line")
    expect(page.locator("#entries samp").last).to_have_text(MARKUP)
    expect(page.locator("#entries samp").last).to_be_in_viewport()


def test_a_live_page_drops_the_messages_of_a_file_that_was_overwritten(open_page, tmp_path):
    node = {"image": "student", "volumes": ["./shared_data:/shared"]}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"sync1": node, "sync2": node}}))
    options = GlobalOptions(file=tmp_path / "compose.yml")
    watcher = ClusterWatcher(options, MemoryEngine(), read_project(options), EventHub(), LogFacts())
    for seconds, file in enumerate([native_block(1, "0", 90, "old") * 2, native_block(1, "0", 95, "new"), b"", b"", b""]):
        rounds = list(parse_file_rounds(io.BytesIO(file)))
        watcher.feed.exchanges.add_file_rounds(rounds, int(time.time() + seconds) * 10**6, starts_over=bool(file))
    watcher.feed.record_processes({0: "running", 1: "running"}, now_mono(), time.time(), 0.0)
    watcher.feed.take_update(5.0)
    (tmp_path / "live.html").write_text(render_live_page(MemoryEngine(), watcher, EventHub()), "utf-8")
    page = open_page("about:blank")
    page.add_init_script(NO_SERVER)
    page.goto((tmp_path / "live.html").as_uri())
    expect(page.locator("#entries span")).to_have_text(["new"])


@pytest.mark.long
def test_a_live_page_shows_the_messages_of_an_example_and_what_a_cut_holds(open_page, tmp_path):
    command = f"'{sys.executable}' '{ROOT / 'examples/nodes/ricart_agrawala.py'}'"
    live = [sys.executable, "-m", "votesync_cli", "live", "--json", "--no-open"]
    with Cluster(nodes=3, directory=tmp_path, node=command) as cluster, Popen(live, cwd=tmp_path, stdout=PIPE) as server:
        try:
            cluster.send("before the page", node=1)
            page = open_page(json.loads(server.stdout.readline())["url"])
            page.locator("#steps b", has_text="ok").first.wait_for()
            page.locator("#entries button", has_text="before the page").wait_for()
            page.click('[data-node="0"]')
            assert "clock" not in page.inner_text("#menu")
            page.click("text=Cut it off")
            page.locator("#say", has_text="The network is split").wait_for()
            page.fill("#text", "across the cut")
            page.press("#text", "Enter")
            page.locator("#steps i", has_text="held by a cut").first.wait_for()
            votesync(tmp_path, "down")
            votesync(tmp_path, "up", "--fresh", "--engine", "local")
            votesync(tmp_path, "send", "in a new file")
            page.locator("#entries button", has_text="in a new file").wait_for()
            assert "before the page" not in page.inner_text("#entries")
        finally:
            server.terminate()
