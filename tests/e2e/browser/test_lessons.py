"""Each step of each lesson comes true, and shows its point and its button on a laptop and on a phone."""

import os

import pytest
from playwright.sync_api import expect

from tests.support.lessons import NEXT_FRAMES, pass_pauses, play_lesson, start_lesson
from tests.support.live_page import PATIENCE, expect_status, open_as_presenter, serve
from tests.support.waiting import until
from votesync_cli import Cluster
from votesync_cli.live.lesson import LESSONS


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(3, directory=tmp_path_factory.mktemp("lessons") / f"class{os.getpid()}") as running:
        yield running


@pytest.fixture(scope="module")
def server(cluster):
    with serve(cluster) as addresses:
        yield addresses


@pytest.mark.long
@pytest.mark.parametrize("name", [name for name in LESSONS if name != "figure-8"])
def test_each_step_of_a_lesson_comes_true_on_three_nodes_and_shows_its_point(open_page, server, cluster, name):
    page = open_as_presenter(open_page, server)
    page.evaluate("votesync.player.speed = 20")
    expect_status(page, cluster)
    start_lesson(page, LESSONS[name].summary)
    outputs = []

    def check_step():
        assert "five" not in page.inner_text("#say")
        expect_status(page, cluster)
        outputs.append(page.inner_text("#output"))

    play_lesson(page, check_step)
    assert "PASS: " in outputs[-1]
    if name == "zombie-writer":
        assert "stale permission" in outputs[2]


@pytest.mark.long
def test_a_clicker_leads_through_the_stages_of_an_election_and_back_and_the_end_undoes_the_kill(open_page, server, cluster):
    page = open_as_presenter(open_page, server)
    expect_status(page, cluster)
    start_lesson(page, "The leader dies")
    page.wait_for_selector("#lesson[data-state=ready]")
    page.keyboard.press("PageDown")
    captions = []
    pass_pauses(page, "PageDown", lambda: captions.append(page.inner_text("#say")))
    assert "(PreVote)" in captions[0]
    requests, votes, crown = captions[-3:]
    assert "(RequestVote)" in requests
    assert "votes for node" in votes
    assert "leads term" in crown

    conclusion = page.inner_text("#say")
    rewound = []
    while requests not in rewound:
        assert len(rewound) < 10, rewound
        page.keyboard.press("PageUp")
        page.evaluate(NEXT_FRAMES)
        rewound.append(page.inner_text("#say"))
    assert rewound[-3:] == [crown, votes, requests]
    assert page.locator("#ring .leading").count() == 0
    page.keyboard.press("PageDown")
    expect(page.locator("#say")).to_have_text(votes)
    page.keyboard.press("End")
    expect(page.locator("#say")).to_have_text(conclusion)

    first_heading = page.inner_text("#position")
    page.keyboard.press("PageDown")
    expect(page.locator("#position")).to_contain_text("Step 2 of")
    for _ in rewound:
        page.keyboard.press("PageUp")
        page.evaluate(NEXT_FRAMES)
    assert page.inner_text("#position") == first_heading
    assert "kill" in page.inner_text("#command")
    page.get_by_role("button", name="Go on").click()
    expect(page.locator("#position")).to_contain_text("Step 2 of")
    expect(page.locator("#go-on")).to_have_text("Do it")

    page.click("#end-lesson")
    until(lambda: all(row.get("healthy") for row in cluster.status()), "the killed leader to run again")


@pytest.mark.long
def test_a_refusal_is_drawn_with_its_reason_and_the_end_of_the_lesson_heals_its_faults(open_page, server, cluster):
    page = open_as_presenter(open_page, server)
    expect_status(page, cluster)
    start_lesson(page, "log is behind")
    for _ in range(3):
        page.click("#lesson[data-state=ready] #go-on:not([aria-disabled])", timeout=PATIENCE)
        pass_pauses(page, "PageDown", lambda: None)
        reasons = page.locator("#ring .reason:not([hidden])").all_text_contents()
        page.click("#go-on")
    assert reasons == ["your log is shorter"] * 2
    page.click("#end-lesson")
    until(lambda: all(row.get("healthy") and not row["faults"] for row in cluster.status()), "the timers to be released")
