"""Laws on the frames of a recorded lecture, as a projector of 1280 by 720 shows them to the class.

`lecture.tar.gz` has `votes`, `faults.jsonl` and `output.txt` of a run of five nodes, a minute long. Its commands were:

    pause leader; pause leader; unpause all
    fault delay all 50ms; fault drop 4 30%; fault skew 2 +10s; kill 2; start 2
    fault partition 0,2/1,4/3 --for 5s; fault partition 0,2; fault heal
    fault cut 1:3 --for 1s; fault partition 1; fault partition 1/2; fault partition 1/2/3; fault heal
    kill leader; start all; fault hold; fault timeout 3; fault heal; down
"""

import json
import re
import tarfile
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.support.pages import NO_SERVER, page_data
from tests.support.run_builders import FakeCluster
from votesync_cli.commands.app import app
from votesync_cli.views.timeline.building import render_page_data

# Only a live page has heartbeats, the presenter's buttons and the form for messages.
LIVE = {
    "lessons": [["first", "A lesson"]],
    "cursor": 0,
    "isForeign": False,
    "offersFaults": True,
    "hasClients": True,
    "takesMessages": True,
    "timing": {"heartbeatMs": 80},
}
ZOOMED = (911, 512)  # 1366 by 768 at 150 %
# `inspect()` draws a frame, and returns the visible texts of the document and of the canvases, each with its box.
INSPECT = """() => {
  let painted = [];
  const { fillText } = CanvasRenderingContext2D.prototype;
  CanvasRenderingContext2D.prototype.fillText = function (text, x, y) {
    const ink = this.measureText(text);
    const canvas = this.canvas.getBoundingClientRect();
    const [left, right] = [-ink.actualBoundingBoxLeft, ink.actualBoundingBoxRight].map((dx) => canvas.left + x + dx);
    const [top, bottom] = [-ink.actualBoundingBoxAscent, ink.actualBoundingBoxDescent].map((dy) => canvas.top + y + dy);
    painted.push({ text, left, right, top, bottom, element: this.canvas });
    fillText.call(this, text, x, y);
  };
  const listWritten = () => {
    const scrolling = [...document.querySelectorAll('#entries, #faults, #raft')];
    const clips = scrolling.map((each) => [each, each.getBoundingClientRect()]);
    const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    const range = document.createRange();
    const written = [];
    while (walker.nextNode()) {
      const { data: text, parentElement: element } = walker.currentNode;
      if (!text.trim()) continue;
      range.selectNodeContents(walker.currentNode);
      const clip = clips.find(([each]) => each.contains(element))?.[1] ?? { top: 0, bottom: innerHeight };
      for (const { left, right, top, bottom, height } of range.getClientRects()) {
        const margin = height / 6; // the box of a line is higher than its letters
        const box = { left, right, top: Math.max(top + margin, clip.top), bottom: Math.min(bottom - margin, clip.bottom) };
        // The first digits of a shortened timestamp lie outside of its element, and are not painted.
        if (element.matches('#entries code')) box.left = Math.max(left, element.getBoundingClientRect().left);
        if (box.top < box.bottom) written.push({ text, element, node: walker.currentNode, ...box });
      }
    }
    return written;
  };
  globalThis.inspect = () => {
    painted = [];
    votesync.player.draw();
    return [...painted, ...listWritten()];
  };
  globalThis.findOverlaps = (texts) => texts.flatMap((a, index) => texts.slice(0, index)
    .filter((b) => !a.node || a.node !== b.node) // a text with an ellipsis has two boxes
    .filter((b) => a.left < b.right - 0.5 && b.left < a.right - 0.5 && a.top < b.bottom && b.top < a.bottom)
    .map((b) => `"${a.text}" overlaps "${b.text}"`));
  // Each moment at each of its stages and at its end, and every fifth round.
  globalThis.visitFrames = function* () {
    for (const scene of votesync.run.scenes.filter(({ number = 0 }) => number % 5 === 0)) {
      const { stages, finishedAt, length } = votesync.animationOf(scene);
      for (const ms of new Set([...stages, finishedAt + 1, length])) {
        votesync.player.goTo(scene, ms);
        yield [scene.start, ms];
      }
    }
  };
}"""
CHECK_RING = """() => {
  const problems = {};
  let count = 0;
  for (const frame of visitFrames()) {
    const found = findOverlaps(inspect());
    const legend = document.getElementById('ring-legend');
    if (legend.scrollHeight > legend.clientHeight) found.push('the legend is cut off');
    const { members, nodes } = votesync.player.picture.snapshot;
    for (const id of members.filter((id) => nodes[id].last)) {
      const cell = document.querySelector(`#logs [data-log="${id}"] [data-round="${nodes[id].last}"]`);
      if (!cell) found.push(`the log of node ${id} lacks its last round`);
    }
    for (const problem of found) problems[problem] ??= frame;
    count++;
  }
  return [count, problems];
}"""
# The whole run, and windows of 10 s and of 1 s. Return the overlaps, and the labels of the whole run.
CHECK_LANES = """() => {
  const { lanes, run } = votesync;
  const problems = {};
  for (const span of [1e6, 10e6]) {
    for (let from = 0; from < run.end; from += span * 0.8) {
      lanes.showRange(from, from + span);
      for (const problem of findOverlaps(inspect())) problems[problem] ??= [from, span];
    }
  }
  lanes.showRange(0, run.end);
  const texts = inspect();
  for (const problem of findOverlaps(texts)) problems[problem] = 'the whole run';
  return [problems, texts.filter(({ element }) => element === lanes.canvas).map(({ text }) => text)];
}"""


@pytest.fixture(scope="module")
def lecture(tmp_path_factory):
    """The data of the page."""
    run = tmp_path_factory.mktemp("lecture")
    with tarfile.open(Path(__file__).with_name("lecture.tar.gz")) as archive:
        archive.extractall(run, filter="data")
    assert app(["timeline", "--run", str(run), "--html", str(run / "page.html")], standalone_mode=False) == 0
    (data,) = re.findall(r'<script id="data" type="application/json">(.*?)</script>', (run / "page.html").read_text("utf-8"))
    return json.loads(data)


@pytest.fixture
def page(open_page, lecture, tmp_path, request):
    """The lecture on the page that its presenter had. A parameter changes `LIVE`."""
    path = tmp_path / "live.html"
    live = LIVE | {"openedAt": lecture["began"]} | getattr(request, "param", {})
    path.write_text(render_page_data(lecture | {"live": live}), "utf-8")
    page = open_page("about:blank")
    page.add_init_script(NO_SERVER)
    page.goto(path.as_uri())
    expect(page.locator("#orders")).to_be_visible()
    page.evaluate("document.getElementById('watch').click()")
    page.evaluate(INSPECT)
    page.wait_for_function("() => document.body.dataset.mode === 'free'")
    page.evaluate("votesync.ring.resize()")
    return page


def resize(page, width, height):
    page.set_viewport_size({"width": width, "height": height})
    page.evaluate("votesync.ring.resize()")


@pytest.mark.parametrize("size", [(1280, 720), ZOOMED])
def test_no_two_texts_overlap_and_each_log_shows_its_last_round(page, size):
    resize(page, *size)
    count, problems = page.evaluate(CHECK_RING)
    assert problems == {}
    assert count > 200


@pytest.mark.parametrize("size", [ZOOMED, (911, 425)], ids=["full screen", "below toolbars"])
def test_a_zoomed_page_has_room_for_lines_of_the_file_beside_any_faults_and_shows_the_caption(page, size):
    resize(page, *size)
    page.evaluate("votesync.showVerdict({ verdict: 'PASS', text: 'PASS: it ran. '.repeat(6), rules: [], quotes: [] })")
    sizes = page.evaluate("""() => [...visitFrames().map(() => {
      votesync.player.draw();
      return [document.getElementById('entries').clientHeight, document.querySelector('footer').getBoundingClientRect().bottom];
    })]""")
    assert min(height for height, _ in sizes) >= 2 * 27
    assert max(bottom for _, bottom in sizes) <= size[1]


@pytest.mark.parametrize("size", [(1280, 720), ZOOMED, (911, 425)])
def test_the_number_and_the_term_of_nine_nodes_do_not_overlap(open_page, tmp_path, size):
    maker = FakeCluster(9)
    maker.round(0)
    (tmp_path / "nine.html").write_text(render_page_data(page_data(maker)), "utf-8")
    page = open_page((tmp_path / "nine.html").as_uri(), *size)
    page.evaluate(INSPECT)
    expect(page.locator("#ring .term", has_text="1")).to_have_count(9)
    assert page.evaluate("findOverlaps(inspect().filter(({ element }) => element.matches('#ring .id, #ring .term')))") == []


def test_a_mark_of_a_lesson_does_not_make_a_round_look_decided(page):
    opacities = page.evaluate("""() => ['cell', 'cell marked', 'cell decided'].map((classes) => {
      const cell = document.querySelector('#logs .cell');
      cell.setAttribute('class', classes);
      return Number(getComputedStyle(cell.querySelector('rect')).fillOpacity);
    })""")
    assert opacities == [0.25, 0.25, 1]


@pytest.mark.parametrize("page", [{"lessons": [["first", "A lesson"], ["last", "Another"]]}], indirect=True)
def test_a_finished_lesson_offers_the_next_one(page):
    def finish_step(title, number):
        focus = {"nodes": [], "link": [], "cells": []}
        step = {"title": title, "tag": title, "number": number, "steps": 2, "state": "done", "focus": focus, "until": 0}
        page.evaluate("(data) => stream.dispatchEvent(new MessageEvent('lesson', { data }))", json.dumps(step))
        expect(page.locator("#position")).to_have_text(f"Step {number} of 2 · {title}")

    finish_step("A lesson", 1)
    expect(page.locator("#next-lesson")).to_be_hidden()
    finish_step("A lesson", 2)
    expect(page.locator("#narration")).to_have_text("Next lesson: Another")
    page.evaluate("() => { fetch = async (_, { body }) => Response.json(globalThis.posted = JSON.parse(body)); }")
    page.click("#next-lesson")
    assert page.evaluate("[posted.op, posted.name]") == ["start", "last"]
    finish_step("Another", 2)
    expect(page.locator("#next-lesson")).to_be_hidden()


@pytest.mark.parametrize(
    ("ending", "words"),
    [
        ("stream.dispatchEvent(new MessageEvent('gone', { data: 'null' }))", "has ended"),
        ("stream.onerror()", "does not answer"),
    ],
)
def test_without_its_server_the_page_says_so_and_draws_no_heartbeats(open_page, tmp_path, ending, words):
    maker = FakeCluster(3)
    maker.round(0)
    data = page_data(maker)
    (tmp_path / "live.html").write_text(render_page_data(data | {"live": LIVE | {"openedAt": data["began"] + 9}}), "utf-8")
    page = open_page("about:blank")
    page.add_init_script(NO_SERVER)
    page.goto((tmp_path / "live.html").as_uri())
    page.click("#watch")
    expect(page.locator("#say")).to_contain_text("Write a message")
    assert page.evaluate("votesync.player.picture.heartbeats") is not None
    page.evaluate(ending)
    expect(page.locator("#say")).to_contain_text(f"“votesync live” {words}.")
    assert page.evaluate("votesync.player.picture.heartbeats") is None
    assert page.locator("#write:visible, #orders:visible").count() == (0 if words == "has ended" else 2)


def test_no_two_texts_of_the_lanes_overlap_and_the_whole_run_has_each_label_in_full(page, lecture):
    page.keyboard.press("l")
    problems, labels = page.evaluate(CHECK_LANES)
    assert problems == {}
    titles = [title for _, _, title in lecture["between"]["faults"]]
    assert len(titles) == 10
    assert sorted(label for label in labels if label in titles) == sorted(titles)
    assert (labels.count("paused"), labels.count("killed")) == (2, 2)


@pytest.mark.parametrize("page", [{"offersFaults": False, "isForeign": True}], indirect=True)
def test_the_page_of_a_hand_written_project_offers_no_fault_of_a_link(page):
    page.evaluate("votesync.player.draw()")
    expect(page.locator("#orders .joined button")).to_have_text(["Kill the leader", "Heal", "More"])
    expect(page.locator("#ring .link:not(.can)")).to_have_count(10)


def test_a_node_runs_again_in_a_moment_that_a_live_page_plays_at_once(lecture):
    """Both resumed nodes log an election message first."""
    moments = [(kind, text) for _, _, kind, _, _, text, *_ in lecture["states"]["moments"]]
    resumed = [(kind, text.partition(".")[0]) for kind, text in moments if " is running" in text]
    assert resumed[:2] == [("up", "Node 1 is running"), ("up", "Node 3 is running")]
    assert {kind for kind, _ in resumed} == {"up"}
