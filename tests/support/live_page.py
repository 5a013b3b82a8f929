"""Serves the page of `votesync live`, operates it in a browser, and waits for what it shows."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

from playwright.sync_api import expect

from tests.support.waiting import until

PATIENCE = 90_000  # milliseconds, on a busy machine
# What is drawn of each node, in the words of `status --json`.
DRAWN = """() => Object.fromEntries([...document.querySelectorAll('#ring .node')].map((node) => {
  const cells = document.querySelectorAll(`#logs [data-log="${node.dataset.node}"] .cell`);
  const label = node.querySelector('.role').textContent.replace('pre-candidate', 'candidate');
  const term = Number(node.querySelector('.term').textContent.replace(/\\D/g, ''));
  const last = Number(cells[cells.length - 1]?.dataset.round);
  return [node.dataset.node, ['down', 'frozen'].includes(label) ? [label] : [label, term, last]];
}))"""
RECORD_CAPTIONS = """() => {
  const say = document.getElementById('say');
  globalThis.captions = [];
  new MutationObserver(() => captions.push(say.textContent)).observe(say, { childList: true });
}"""


@contextlib.contextmanager
def serve(cluster, engine="local", *options):
    """Run `votesync live` for guests on this machine, and give the addresses that it prints."""
    words = ["--json", "--engine", engine, "live", "--address", "localhost", "--no-open", *options]
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", "votesync_cli", *words],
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


def open_as_presenter(open_page, server):
    page = open_page(server["url"])
    expect(page.locator("#orders")).to_be_visible(timeout=PATIENCE)
    page.evaluate(RECORD_CAPTIONS)
    page.evaluate("votesync.player.speed = 4")
    page.locator("#watch").dispatch_event("click")  # an event of the cluster may have ended the quiet start already
    return page


def expect_caption(page, text):
    page.wait_for_function("(text) => captions.some((caption) => caption.includes(text))", arg=text, timeout=PATIENCE)


def expect_status(page, cluster):
    """Wait until the page has played everything, and draws each node as `status` has it."""

    def describe(row):
        if row["state"] != "running":
            return ["frozen" if row["state"] == "paused" else "down"]
        return [row.get("role"), row.get("term"), row.get("last")]

    def agree():
        page.wait_for_selector("body[data-present=true]", timeout=PATIENCE)
        return page.evaluate(DRAWN) == {str(row["node"]): describe(row) for row in cluster.status()}

    until(agree, "the page to show what `status` says")


def click_action(page, text):
    """Click on an action, which may be in the menu More."""
    button = page.locator("#orders").get_by_text(text)
    if not button.count():
        page.locator("#orders").get_by_text("More").click()
        button = page.locator("#menu").get_by_text(text)
    with page.expect_response("**/act") as order:
        button.click()
    assert order.value.ok, order.value.text()


def expect_held_timers(page, count):
    expect(page.locator("#ring .sign", has_text="❚❚")).to_have_count(count, timeout=PATIENCE)


def choose(page, node, text):
    page.locator(f'#ring [data-node="{node}"]').click()
    with page.expect_response("**/act") as order:
        page.locator("#menu").get_by_text(text).click()
    assert order.value.ok, order.value.text()
