"""`votesync live` in a real browser, on a real cluster: watch, break, write, share."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from playwright.sync_api import expect

from tests.waiting import until
from votesync_cli import Cluster

PATIENCE = 90_000  # milliseconds, on a busy machine


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(3, directory=tmp_path_factory.mktemp("live") / "class") as running:
        running.send("The first line")
        yield running


@pytest.fixture(scope="module")
def server(cluster):
    """The addresses that `votesync live --share` prints."""
    words = ["--json", "--engine", "local", "live", "--share", "--no-open"]
    process = subprocess.Popen(
        [sys.executable, "-m", "votesync_cli", *words],
        cwd=cluster.directory,
        env={**os.environ, "PYTHONPATH": str(Path.cwd())},
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        yield json.loads(process.stdout.readline())
    finally:
        process.send_signal(signal.SIGINT)
        process.wait(60)


@pytest.fixture
def page(open_page, server):
    presenter = open_page(server["url"])
    expect(presenter.locator("#orders")).to_be_visible(timeout=PATIENCE)
    return presenter


def test_a_message_is_followed_from_the_page_into_the_file(page, cluster):
    page.fill("#text", "Hello, class <b>")
    page.press("#text", "Enter")
    line = page.locator("#entries .mine", has_text="Hello, class <b>")
    expect(line).to_be_visible(timeout=PATIENCE)
    assert b"Hello, class <b>\n" in cluster.output.read_bytes()
    expect(page.locator("#proof")).to_contain_text("each in the file once", timeout=PATIENCE)


def test_a_click_kills_the_leader_and_everybody_sees_the_election(page, cluster):
    page.locator("text=Kill the leader").click()
    until(lambda: any(row["state"] == "exited" for row in cluster.ps()), "a node to be dead")
    expect(page.locator("#say")).to_contain_text("It was the leader", timeout=PATIENCE)
    expect(page.locator("#say")).to_contain_text("and leads term", timeout=PATIENCE)
    expect(page.locator("#ring .node.off")).to_have_count(1, timeout=PATIENCE)
    page.locator("#orders >> text=Heal").click()
    until(lambda: all(row["state"] == "running" for row in cluster.ps()), "all nodes to run")


@pytest.mark.long
def test_a_line_across_links_cuts_them(page, cluster):
    box = page.evaluate("(() => { const b = votesync.ring.svg.getBoundingClientRect(); return [b.x, b.y]; })()")
    first, second, third = page.evaluate("votesync.ring.places")
    middle = [(first[0] + second[0] + third[0]) / 3, (first[1] + second[1] + third[1]) / 3]
    page.mouse.move(box[0] + middle[0], box[1] + middle[1])
    page.mouse.down()
    page.mouse.move(box[0] + 2 * (second[0] + first[0]) / 2 - middle[0], box[1] + (second[1] + first[1]) - middle[1], steps=5)
    page.mouse.up()
    page.locator("#menu >> text=Cut it").click()
    until(lambda: any("cut" in json.dumps(row, default=str) for row in cluster.status()), "the link to be cut")
    expect(page.locator("#ring .link.cut")).to_have_count(1, timeout=PATIENCE)
    page.locator("#orders >> text=Heal").click()
    expect(page.locator("#ring .link.cut")).to_have_count(0, timeout=PATIENCE)


@pytest.mark.long
def test_a_node_that_is_cut_off_keeps_its_term_and_its_log(page, cluster):
    page.locator("text=Split the cluster").click()
    expect(page.locator("#say")).to_contain_text("The network is split", timeout=PATIENCE)
    expect(page.locator("#say")).to_contain_text("and leads term", timeout=PATIENCE)
    leader = int(page.locator("#ring .node.leading").get_attribute("data-node"))
    cluster.send("Without the old leader", node=leader)
    expect(page.locator("#entries")).to_contain_text("Without the old leader", timeout=PATIENCE)
    alone = int(page.locator("#ring .node", has_text="waits for a leader").get_attribute("data-node"))
    nodes = page.evaluate("votesync.player.look.nodes")
    assert nodes[alone]["term"] < nodes[leader]["term"]
    assert nodes[alone]["last"] < nodes[leader]["last"]
    page.locator("#orders >> text=Heal").click()
    expect(page.locator("#ring .link.cut")).to_have_count(0, timeout=PATIENCE)


@pytest.mark.long
def test_split_the_vote_kills_the_leader_on_slow_links_and_a_new_one_is_elected(page, cluster):
    """Whether the vote does split is chance, so that is not asserted."""

    def leaders():
        return {row["node"]: row["term"] for row in cluster.status() if row.get("role") == "leader"}

    until(lambda: len(leaders()) == 1 and all(row.get("healthy") for row in cluster.status()), "the cluster to be whole")
    with page.expect_response("**/act") as order:
        page.locator("text=Split the vote").click()
    (dead,) = [row["node"] for row in cluster.status() if row["state"] == "exited"]
    assert order.value.json()["text"].startswith(f"Killed node {dead} while all links are slow")
    expect(page.locator("#say")).to_contain_text("It was the leader", timeout=PATIENCE)
    assert any("take 300 ms longer" in text for text in page.evaluate("votesync.run.moments.map((moment) => moment.text)"))
    until(lambda: leaders() and not any(row.get("faults") for row in cluster.status()), "a new leader, and fast links again")
    page.locator("#orders >> text=Heal").click()
    until(lambda: all(row["state"] == "running" for row in cluster.ps()), "all nodes to run")


def test_the_keyboard_freezes_and_resumes_a_node_and_reaches_a_link(page):
    for choice, frozen in (("Freeze it", 1), ("Resume it", 0)):
        page.locator("[data-node='1']").press("Enter")
        page.locator(f"#menu >> text={choice}").press("Enter")
        expect(page.locator("#ring .node.frozen")).to_have_count(frozen, timeout=PATIENCE)
    page.locator("[data-link='0-1']").press("Enter")
    expect(page.locator("#menu")).to_contain_text("The link 0–1")


def test_a_lesson_has_a_caption_for_each_step(page):
    page.locator("#orders >> text=Lessons").click()
    expect(page.locator("#menu button")).to_have_count(6)
    page.locator("#menu button").first.click()
    page.get_by_role("button", name="Do it").click()
    expect(page.locator("#lesson")).to_contain_text("Look:", timeout=PATIENCE)
    page.get_by_role("button", name="End", exact=True).click()
    expect(page.locator("#lesson")).to_be_hidden(timeout=PATIENCE)


def test_guests_watch_and_write_but_break_nothing(open_page, server):
    page = open_page(server["url"].partition("#")[0], 390, 844)
    expect(page.locator("#write")).to_be_visible(timeout=PATIENCE)
    expect(page.locator("#orders")).to_be_hidden()
    page.fill("#text", "From the last row")
    page.press("#text", "Enter")
    expect(page.locator("#entries .mine", has_text="From the last row")).to_be_visible(timeout=PATIENCE)
    assert page.request.post(f"{page.url}act", data={"verb": "kill", "words": ["leader"]}).status == 403


@pytest.mark.parametrize(("path", "body", "code"), [("act", "[]", 400), ("act", '{"verb": "x"}', 409), ("messages", "{}", 400)])
def test_a_refusal_has_a_sentence_for_the_page(server, path, body, code):
    url, _, key = server["url"].partition("#key=")
    with pytest.raises(HTTPError) as refusal:
        urlopen(Request(url + path, body.encode(), {"X-Votesync-Key": key}))
    assert (refusal.value.code, json.load(refusal.value)["text"][-1]) == (code, ".")


@pytest.mark.long
def test_a_damaged_file_turns_the_proof_red_although_it_has_not_grown(page, cluster):
    expect(page.locator("#proof")).to_contain_text("✓", timeout=PATIENCE)
    for byte, sign in ((b"X", "✗ framing"), (b"C", "✓")):
        with cluster.output.open("r+b") as file:
            file.write(byte)
        expect(page.locator("#proof")).to_contain_text(sign, timeout=PATIENCE)
