"""The browser of these tests, and pages made of runs that `tests/support/run_builders.py` makes up."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import ConsoleMessage, Error, Page, expect, sync_playwright

from tests.support.run_builders import FakeCluster, sample_run, verdict_rows
from tests.support.waiting import until
from votesync_cli.commands.app import app

Open = Callable[..., Page]
BROWSERS = "chromium-headless-shell", "chromium", "google-chrome"  # the first draws no toolbar for each page
TIMEOUT_MS = 60_000  # for a busy machine


@pytest.fixture(scope="module")
def browser():
    """One browser for all tests of a module."""
    program = next(filter(None, map(shutil.which, BROWSERS)), None)
    if program is None:
        pytest.skip("there is no chromium on this machine (Debian: apt install chromium-headless-shell)")
    expect.set_options(timeout=TIMEOUT_MS)  # assertions do not take the timeout of the page
    with sync_playwright() as player:
        chromium = player.chromium.launch(executable_path=program)
        yield chromium
        chromium.close()


def is_error(message: ConsoleMessage) -> bool:
    """A refused order is no error of the page."""
    return message.type == "error" and not message.text.startswith("Failed to load resource")


def load(page, url):
    """Return whether the page has loaded. Chromium drops a new connection when a parallel test adds a network."""
    try:
        page.goto(url)
    except Error as error:
        if "ERR_NETWORK_CHANGED" not in error.message:
            raise
        return False
    return True


@pytest.fixture
def open_page(browser):
    """Opens a page: `open_page(url, width=…, height=…, color_scheme="dark")`. It may log no error."""
    errors: list[str] = []
    contexts = []

    def opened(url, width=1280, height=720, **options):
        context = browser.new_context(viewport={"width": width, "height": height}, **options)
        contexts.append(context)
        page = context.new_page()
        page.set_default_timeout(TIMEOUT_MS)
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("console", lambda message: errors.append(message.text) if is_error(message) else None)
        until(lambda: load(page, url), "the page is loaded")
        return page

    yield opened
    for context in contexts:
        context.close()
    assert errors == []


def make_page(directory: Path, maker: FakeCluster, *options: str, verdict_line: int | None = None) -> Path:
    """What `votesync timeline --html` writes for a made-up run."""
    run, page = maker.write_run(directory / "run"), directory / "timeline.html"
    arguments = ["timeline", "--run", str(run), "--html", str(page), *options]
    if verdict_line is not None:
        verdict = directory / "verdict.jsonl"
        verdict.write_text("".join(json.dumps(row) + "\n" for row in verdict_rows(verdict_line)))
        arguments += ["--verdict", str(verdict)]
    assert app(arguments, standalone_mode=False) == 0
    return page


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """A short run in which line 13 of the file, in round 4, violates a rule."""
    return make_page(tmp_path_factory.mktemp("story"), sample_run(), verdict_line=13)
