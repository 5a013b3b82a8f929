"""The saved pages show why a run of the user's nodes has failed, without the terminal."""

import re
import shutil
import time
from dataclasses import replace
from datetime import timedelta

import pytest
from playwright.sync_api import expect

from tests.support.printing_nodes import ROUNDS, TRACEBACK, start_project
from tests.support.stored_verdicts import store_observations
from tests.support.verify_builders import file_of
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.verify.finding import Code, Finding, Question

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
    lab.change("a", state="exited", exit_code=1, ended_at=time.time())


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


def test_both_pages_show_a_crashed_node_as_down(lab, open_saved):
    crash(lab)
    report = open_saved("report")
    expect(report.locator(".facts div", has_text="times down").locator(".value")).to_have_text("1")
    assert "a, by itself" in report.locator("main").text_content()
    timeline = open_saved("timeline")
    timeline.evaluate("votesync.player.goTo(votesync.run.scenes.at(-1))")
    expect(timeline.locator('#ring [data-node="0"] .role')).to_have_text("down")


def test_nodes_that_crash_before_their_first_write_get_a_report(lab, open_saved):
    lab.project.output.unlink()
    crash(lab)
    page = open_saved("report")
    expect(page.locator("header blockquote")).to_contain_text(TRACEBACK[-1])
    expect(page.locator(".verdict .next")).to_contain_text("votesync")


def test_the_report_has_the_last_lines_of_a_file_in_the_assignments_format(lab, open_saved):
    lab.project.output.write_bytes(file_of(ROUNDS))
    expect(open_saved("report").locator("pre:visible").last).to_contain_text("Mensagem: client 1")


def test_the_report_dates_a_late_message_from_the_start_of_the_run(lab):
    run = store.current_run(lab.project)
    store.write_run(replace(run, started=run.started - timedelta(seconds=200)))
    lab.write(ROUNDS, age=100)
    assert re.search(r"sent \d+ messages (to 2 nodes )?(at|between) 1\d\d", lab.run("report"))


def test_the_last_lines_of_replicas_are_not_given_as_those_of_one_node(lab, open_saved):
    lab.change("a", replica_states=("running",) * 3)
    expect(open_saved("report").locator(".printed b").first).to_have_text("a, all 3 replicas")


def test_the_ring_keeps_the_part_of_a_name_that_differs(tmp_path, monkeypatch, open_page):
    names = "north_branch_teller", "south_branch_teller", "the_long_name_of_worker_1", "the_long_name_of_worker_2"
    services = "".join(f"  {name}: {{image: peer, volumes: [./shared_data:/data]}}\n" for name in names)
    lab = start_project(tmp_path, monkeypatch, f"services:\n{services}")
    recorder.ensure_open_run(lab.project, lab.name)
    lab.project.output.write_bytes(file_of(ROUNDS))
    lab.run("timeline", "--html", "timeline.html")
    page = open_page((tmp_path / "timeline.html").as_uri(), 1280, 800)
    for node, text in enumerate(["nor", "sou", "_1", "_2"]):
        expect(page.locator(f'#ring [data-node="{node}"]')).to_contain_text(text)


@pytest.mark.parametrize(("command", "quote"), [("report", "header blockquote"), ("timeline", "#detail blockquote.steps")])
def test_each_of_two_writers_has_a_color_and_a_margin(lab, open_saved, command, quote):
    steps = ("0.000 s  a", "reads: 1"), ("0.001 s  b", "reads: 1"), ("0.002 s  a", "writes: 2")
    store_observations(store.current_run(lab.project).path, Finding(Question.WRITERS, Code.TWO_WRITERS, "two wrote", steps))
    lab.run("verify", code=1)
    style = "(cells) => cells.map((cell) => [getComputedStyle(cell).color, cell.getBoundingClientRect().left])"
    first, second, third = open_saved(command).locator(f"{quote} samp").evaluate_all(style)
    assert first == third
    assert first[0] != second[0]
    assert first[1] < second[1]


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
    when = r"The last check was on \d+ \w+ \d{4}, \d\d:\d\d:\d\d\.$"
    expect(open_saved("timeline").locator("#proof")).to_have_text(re.compile(f"^… INCONCLUSIVE: .*{when}"))
    lab.project.output.write_bytes(b"a\nb\na\n")
    expect(open_saved("timeline").locator("#proof")).to_have_text(re.compile(f"^… Not checked since .*{when}"))
