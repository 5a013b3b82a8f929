"""The saved pages show why a run of the user's nodes has failed, without the terminal."""

import re
import shutil

import pytest
from playwright.sync_api import expect

from tests.support.printing_nodes import TRACEBACK, start_project
from votesync_cli.evidence.runs import recorder, store

COMPOSE = "services:\n" + "".join(f"  {name}: {{image: peer, volumes: [./shared_data:/data]}}\n" for name in "ab")


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """Two nodes that have written a line each."""
    (tmp_path / ".env").write_text("VOTESYNC_OUTPUT=shared_data/visits.log\n", "utf-8")
    engine = start_project(tmp_path, monkeypatch, COMPOSE)
    recorder.ensure_open_run(engine.project, engine.name)
    engine.project.output.write_bytes(b"a\nb\n")
    engine.printed = {"a": ["has the token"], "b": ["has passed the token on", "waits for <a>"]}
    return engine


@pytest.fixture
def open_saved(open_page, lab):
    """Opens the page that a command saves, on a phone."""

    def opened(command):
        lab.run(command, "--html", f"{command}.html")
        return open_page((lab.project.directory / f"{command}.html").as_uri(), 390, 664)

    return opened


def crash(lab):
    lab.printed["a"] += TRACEBACK
    lab.end(0, 1)


@pytest.mark.parametrize(("command", "quote"), [("report", "header blockquote"), ("timeline", "#detail blockquote")])
def test_the_traceback_and_each_nodes_last_line_are_shown_without_a_click(lab, open_saved, command, quote):
    crash(lab)
    lab.run("verify", code=1)
    page = open_saved(command)
    for line in TRACEBACK:
        expect(page.locator(quote)).to_contain_text(line)
    expect(page.locator(f"{quote} samp").last).to_be_in_viewport()
    expect(page.locator("summary samp:visible")).to_have_text([TRACEBACK[-1], "waits for <a>"])
    assert page.evaluate("document.body.scrollWidth") <= 390


def test_the_details_open_at_the_end_of_a_long_traceback(lab, open_saved):
    lab.printed["a"] = [TRACEBACK[0], *[f'  File "{"/directory" * 12}/node.py", line 3'] * 8, TRACEBACK[-1]]
    lab.end(0, 1)
    lab.run("verify", code=1)
    expect(open_saved("timeline").locator("#detail samp", has_text=TRACEBACK[-1])).to_be_in_viewport()


def test_the_report_does_not_say_that_a_crashed_node_was_never_down(lab, open_saved):
    crash(lab)
    assert "times down" not in open_saved("report").locator(".facts").text_content()


@pytest.mark.parametrize("is_down", [pytest.param(False, id="they run"), pytest.param(True, id="after down")])
def test_the_report_counts_each_replica(lab, open_saved, is_down):
    lab.change("a", replica_states=("running",) * 3)
    if is_down:
        lab.remove_all()
    expect(open_saved("report").locator(".about")).to_contain_text("4 nodes")


def test_the_report_counts_the_replicas_that_only_compose_has_started(lab, open_saved):
    shutil.rmtree(store.current_run(lab.project).path)
    lab.change("a", replica_states=("running",) * 3)
    expect(open_saved("report").locator(".about")).to_contain_text("4 nodes")


def test_the_timeline_of_a_running_cluster_has_the_last_result_with_its_time_until_something_happens(lab, open_saved):
    lab.run("verify", code=3)
    time = r"The last check was on \d+ \w+ \d{4}, \d\d:\d\d:\d\d\.$"
    expect(open_saved("timeline").locator("#proof")).to_have_text(re.compile(f"^… INCONCLUSIVE: .*{time}"))
    lab.project.output.write_bytes(b"a\nb\na\n")
    expect(open_saved("timeline").locator("#proof")).to_have_text(re.compile(f"^… Not checked since .*{time}"))
