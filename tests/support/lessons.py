"""Plays the lessons of the live page in a browser, and checks their layout."""

from playwright.sync_api import expect

from tests.support.live_page import PATIENCE

SCREENS = ((390, 664), (1366, 768))  # a phone without the bars of its browser, and a laptop
NEXT_FRAMES = "async () => { for (let frame = 0; frame < 4; frame++) await new Promise(requestAnimationFrame); }"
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
        page.evaluate(NEXT_FRAMES)
        assert page.evaluate(FIND_PROBLEMS) == [], f"{width} by {height}: {page.inner_text('#caption')}"


def start_lesson(page, title):
    page.get_by_role("button", name="Lessons", exact=True).click()
    page.get_by_role("menuitem", name=title).click()


def pass_pauses(page, key, look):
    """Press a key at each pause of the running step, after a look at it. Return when the step has ended."""
    waits = "#lesson:is([data-state=paused], [data-state=done], [data-state=failed]):has(#go-on:not([aria-disabled]))"
    while page.wait_for_selector(waits, timeout=PATIENCE).get_attribute("data-state") == "paused":
        look()
        page.keyboard.press(key)
        page.evaluate(NEXT_FRAMES)


def play_lesson(page, after_step=lambda: None):
    """Do every step of the lesson that is open, with nothing but Enter, and check its layout before and after."""
    is_last = False
    while not is_last:
        expect(page.locator("#go-on:focus:not([aria-disabled])")).to_have_text("Do it", timeout=PATIENCE)
        check_layout(page)
        page.keyboard.press("Enter")
        pass_pauses(page, "Enter", lambda: check_layout(page))
        assert page.get_attribute("#lesson", "data-state") == "done", page.inner_text("#caption")
        after_step()
        check_layout(page)
        is_last = page.inner_text("#go-on:not([aria-disabled])") == "Finish"
        page.keyboard.press("Enter")
    expect(page.locator("#lesson")).to_be_hidden()
