"""What the live page says about the user's nodes is what `verify` says, and what is in the file."""

import json
import re
import sys

import pytest
from playwright.sync_api import expect

from tests.support.cli import ROOT, votesync
from tests.support.live_page import PATIENCE, open_as_presenter, serve
from votesync_cli import Cluster

# The node of an example. Files in the shared directory make it wait, acknowledge too early, and exit.
NODE = f"""
import asyncio, os, sys
sys.path.append({str(ROOT / "examples/nodes")!r})
import ricart_agrawala as node

async def await_file(name):
    while not node.OUTPUT.with_name(name).exists():
        await asyncio.sleep(0.05)

async def append_later(*message):
    await await_file("write")
    await append(*message)

async def append_carelessly(*message):
    if message[-1].startswith("careless"):
        await await_file("acknowledge")
        tasks.append(asyncio.create_task(append_later(*message)))
    else:
        await append(*message)

async def exit_on(name, code):
    await await_file(name)
    print("told to", name, flush=True)
    os._exit(code)

async def main():
    await asyncio.gather(node.main(), exit_on("crash", 4), exit_on("finish", 0))

tasks = []
append, node.append = node.append, append_carelessly
asyncio.run(main())
"""


@pytest.fixture
def cluster(tmp_path):
    (tmp_path / "node.py").write_text(NODE, "utf-8")
    with Cluster(2, directory=tmp_path / "lab", node=f"'{sys.executable}' -B '{tmp_path / 'node.py'}'") as running:
        running.send("The first line")
        yield running


@pytest.fixture
def page(open_page, cluster):
    with serve(cluster) as server:
        page = open_as_presenter(open_page, server)
        page.set_viewport_size({"width": 1280, "height": 800})
        yield page


def tell_nodes(cluster, name):
    cluster.output.with_name(name).touch()


def expect_result_of_verify(page, cluster, symbol, *options, code):
    totals = json.loads(votesync(cluster.directory, "verify", "--json", *options, code=code).stdout.splitlines()[-1])
    expect(page.locator("#proof")).to_have_text(f"{symbol} {totals['sentence']}", timeout=PATIENCE)
    return totals


def test_the_tick_goes_when_the_nodes_crash_although_the_file_stays_the_same(page, cluster):
    expect_result_of_verify(page, cluster, "✓", "--messages", "1", code=0)
    tell_nodes(cluster, "crash")
    expect(page.locator("#now")).to_have_text("cluster down", timeout=PATIENCE)
    totals = expect_result_of_verify(page, cluster, "✗", code=1)
    assert totals["reason"] == "crash"
    expect(page.locator("#detail li").first).to_contain_text(totals["answers"][0]["evidence"])
    expect(page.locator("#detail blockquote")).to_contain_text("told to crash")


def test_a_new_run_drops_the_failure_and_the_lines_of_the_old_one(page, cluster):
    tell_nodes(cluster, "crash")
    expect(page.locator("#proof")).to_contain_text("FAIL")
    expect(page.locator("#last-lines summary samp")).to_have_text(["told to crash"] * 2)
    cluster.output.with_name("crash").unlink()
    votesync(cluster.directory, "up", "--fresh", "--engine", "local")
    votesync(cluster.directory, "send", "In a new file")
    expect(page.locator("#entries span")).to_have_text(["In a new file"])
    assert not re.search("FAIL|told to crash", page.inner_text("body"))


def test_nodes_that_have_finished_are_not_called_down(page, cluster):
    tell_nodes(cluster, "finish")
    expect(page.locator("#now")).to_have_text("finished", timeout=PATIENCE)
    expect(page.locator("#ring .role")).to_have_text(["finished", "finished"], timeout=PATIENCE)
    expect(page.locator("#say")).to_contain_text("All nodes have ended without an error.")
    assert not [caption for caption in page.evaluate("captions") if "down" in caption]


def test_a_message_keeps_its_outcome_over_reloads_and_is_written_only_once_it_is_in_the_file(page, cluster):
    with page.expect_response("**/messages"):
        page.fill("#text", "careless words")
        page.press("#text", "Enter")
    page.wait_for_function("() => votesync.messages.own.size === 1")
    page.reload()
    expect(page.locator("#waiting i")).to_have_text("sending")
    tell_nodes(cluster, "acknowledge")
    expect(page.locator("#waiting i")).to_have_text("acknowledged")
    page.reload()
    expect(page.locator("#waiting small")).to_contain_text("it has not been found in the file")
    tell_nodes(cluster, "write")
    expect(page.locator("#waiting li")).to_have_count(0, timeout=PATIENCE)
    assert b"careless words" in cluster.output.read_bytes()
