"""Each step of each lesson comes true, and shows its point and its button on a laptop and on a phone."""

import os

import pytest
from playwright.sync_api import expect

from tests.e2e.browser.test_live_page import PATIENCE, expect_status, open_as_presenter, serve
from votesync_cli import Cluster
from votesync_cli.lab.demo.scenarios import SCENARIOS

SCREENS = ((390, 664), (1366, 768))  # a phone without the bars of its browser, and a laptop
# Return what is wrong with the layout of a step.
FIND_PROBLEMS = """() => {
  const isInView = (element) => {
    const box = element.getBoundingClientRect();
    const frame = element.closest('#entries, #raft, #caption, #stage').getBoundingClientRect();
    const isInFrame = box.top >= frame.top - 2 && box.bottom <= frame.bottom + 2;
    const isOnScreen = box.left >= 0 && box.top >= 0 && box.right <= innerWidth && box.bottom <= innerHeight;
    return box.height > 0 && isInFrame && isOnScreen;
  };
  const parts = [...document.querySelectorAll('#say, #go-on, #output:not(:empty), #ring .body')];
  const problems = parts.filter((part) => !isInView(part)).map((part) => `${part.id || 'a node'} is out of view`);
  if (document.body.scrollHeight > innerHeight + 1) problems.push('the page scrolls');
  const selector = { ring: '#ring .marked', logs: '#logs .marked', file: '#entries .marked' }[document.body.dataset.subject];
  const marks = [...document.querySelectorAll(selector)].map((mark) => mark.querySelector('.body') ?? mark);
  const isDone = document.getElementById('lesson').dataset.state === 'done';
  const needsMark = isDone && !document.getElementById('command').textContent.endsWith('verify');
  const isLinkInView = (mark) => mark.matches('.link'); // a level one has no height
  if (needsMark && !(marks.length && marks.every((mark) => isLinkInView(mark) || isInView(mark)))) problems.push('no mark');
  const fontSize = (element) => parseFloat(getComputedStyle(element).fontSize);
  const others = [...document.querySelectorAll('p, pre, code')].filter((other) => other.checkVisibility());
  if (others.some((other) => fontSize(other) > fontSize(document.getElementById('say')))) problems.push('a larger text');
  return problems;
}"""


def check_layout(page):
    for width, height in SCREENS:
        page.set_viewport_size({"width": width, "height": height})
        page.evaluate("async () => { for (let frame = 0; frame < 4; frame++) await new Promise(requestAnimationFrame); }")
        assert page.evaluate(FIND_PROBLEMS) == [], f"{width} by {height}: {page.inner_text('#caption')}"


def start_lesson(page, title):
    page.get_by_role("button", name="Lessons", exact=True).click()
    page.get_by_role("menuitem", name=title).click()


def play_lesson(page, after_step=lambda: None):
    """Do every step of the lesson that is open, with nothing but Enter, and check its layout before and after."""
    is_last = False
    while not is_last:
        expect(page.locator("#go-on:focus:not([aria-disabled])")).to_have_text("Do it", timeout=PATIENCE)
        check_layout(page)
        page.keyboard.press("Enter")
        page.wait_for_selector("#lesson:is([data-state=done], [data-state=failed])", timeout=PATIENCE)
        assert page.get_attribute("#lesson", "data-state") == "done", page.inner_text("#caption")
        after_step()
        check_layout(page)
        is_last = page.inner_text("#go-on:not([aria-disabled])") == "Finish"
        page.keyboard.press("Enter")
    expect(page.locator("#lesson")).to_be_hidden()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(3, directory=tmp_path_factory.mktemp("lessons") / f"class{os.getpid()}") as running:
        yield running


@pytest.fixture(scope="module")
def server(cluster):
    with serve(cluster) as addresses:
        yield addresses


@pytest.mark.long
@pytest.mark.parametrize("name", SCENARIOS)
def test_each_step_of_a_lesson_comes_true_on_three_nodes_and_shows_its_point(open_page, server, cluster, name):
    page = open_as_presenter(open_page, server)
    page.evaluate("votesync.player.speed = 20")
    expect_status(page, cluster)
    start_lesson(page, SCENARIOS[name].summary)
    outputs = []

    def check_step():
        assert "five" not in page.inner_text("#say")
        expect_status(page, cluster)
        outputs.append(page.inner_text("#output"))

    play_lesson(page, check_step)
    assert "passes" in outputs[-1]
    if name == "zombie-writer":
        assert "stale permission" in outputs[2]
