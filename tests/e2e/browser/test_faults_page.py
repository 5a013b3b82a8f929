"""One glance at the page shows which faults are active: their list, the sides of a partition, and the links that are cut."""

import pytest
from playwright.sync_api import expect

from tests.e2e.browser.conftest import make_page
from tests.simulation.fault_schedules import make_controller
from tests.support.run_builders import FakeCluster
from votesync_cli.chaos.fault_parser import parse_fault
from votesync_cli.chaos.inject import identify_requests

# The pairs of things that must not touch, and do.
FIND_COLLISIONS = """() => {
  const boxes = (selector) => [...document.querySelectorAll(selector)].map((each) => [each, each.getBoundingClientRect()]);
  const caption = document.createRange();
  caption.selectNodeContents(document.getElementById('say'));
  const touch = (a, b, gap) =>
    b.width && a.left < b.right + gap && b.left < a.right + gap && a.top < b.bottom + gap && b.top < a.bottom + gap;
  const found = [];
  for (const [other, box] of boxes('#ring-legend li, #log-legend li, #file, #faults, #bar, footer button, #pace')) {
    if (touch(caption.getBoundingClientRect(), box, 4)) found.push(['caption', other.outerHTML]);
  }
  for (const [label, own] of boxes('.side-labels rect')) {
    for (const [other, box] of boxes('#ring .role, #ring .id, #ring .crown, .one-way .cut-sign, .side-labels rect, header')) {
      if (other !== label && touch(own, box, 0)) found.push([label.parentNode.textContent, other.outerHTML]);
    }
  }
  return [caption.getClientRects().length, found];
}"""


def open_with_faults(open_page, directory, *commands):
    """Open the page of a run with these faults, which last 30 s, at the beginning of the last one."""
    maker = FakeCluster(5)
    maker.round(0)
    for words in commands:
        maker.now += 2_000_000
        for request in identify_requests(parse_fault(words.split(), range(5), None)):
            for node in range(5):
                if rule := make_controller(node).handle(request | {"for_ms": 30_000}, maker.now)["fault"]:
                    maker.log_event(node, "fault", fault=rule["kind"], detail=rule)
    page = open_page(make_page(directory, maker).as_uri())
    page.evaluate("votesync.player.goTo(votesync.run.moments.findLast(({ kind }) => kind === 'fault'), 1)")
    expect(page.locator("#fault-list li")).to_have_count(len(commands))
    return page


def test_a_partition_under_a_delay_has_two_sides_and_links_that_look_cut(open_page, tmp_path):
    page = open_with_faults(open_page, tmp_path, "delay all 50ms", "partition 0,2")
    listed = page.locator("#fault-list li div").all_text_contents()
    assert listed == ["partition 0,2 / 1,3,4 30 s left", "delay 50 ms on every link 28 s left"]
    expect(page.locator("#fault-list button:visible")).to_have_count(0)  # a recorded run cannot be healed
    expect(page.locator("#ring .side.majority[data-side]")).to_have_attribute("data-side", "1,3,4")
    expect(page.locator("#ring .side[data-side]:not(.majority)")).to_have_attribute("data-side", "0,2")
    assert page.locator(".side-labels text").all_text_contents() == ["majority", "no majority"]
    crossed = page.locator("#ring .link:has(.cut-sign)").evaluate_all("(links) => links.map((link) => link.dataset.link)")
    assert crossed == ["0-1", "0-3", "0-4", "1-2", "2-3", "2-4"]
    expect(page.locator("#ring .link.slow")).to_have_count(4)


def test_many_faults_are_counted_and_leave_the_newest_and_the_file_in_sight(open_page, tmp_path):
    page = open_with_faults(open_page, tmp_path, *(f"delay {ms}ms" for ms in range(1, 9)))
    expect(page.locator("#faults-title")).to_have_text("8 active faults")
    expect(page.locator("#fault-list b", has_text="delay 8 ms")).to_be_in_viewport(ratio=1)
    expect(page.locator("#entries button").last).to_be_in_viewport(ratio=1)


@pytest.mark.parametrize(("source", "target"), [(1, 4), (4, 1)])
def test_the_arrow_of_a_one_way_cut_comes_from_the_node_whose_messages_are_lost(open_page, tmp_path, source, target):
    page = open_with_faults(open_page, tmp_path, f"cut {source}:{target}")
    arrow, start, end = (
        page.locator(selector).evaluate(
            "(shape) => { const box = shape.getBoundingClientRect(); return box.x + box.width / 2 }"
        )
        for selector in (".one-way .cut-sign", f'[data-node="{source}"] .body', f'[data-node="{target}"] .body')
    )
    assert abs(arrow - start) + 20 < abs(arrow - end)
    expect(page.locator("#ring .side")).to_have_count(0)


@pytest.mark.parametrize("sides", ["0,1", "0,2", "0/2", "0,1/2,3/4", "0/1/2/3/4"])
def test_a_caption_of_two_lines_and_the_labels_of_the_sides_touch_nothing(open_page, tmp_path, sides):
    page = open_with_faults(open_page, tmp_path, "delay all 50ms", "cut 2:3", f"partition {sides}")
    page.evaluate("votesync.notice.show('A caption that is too long for a single line. '.repeat(3), 1e6)")
    expect(page.locator("#say")).to_contain_text("too long")
    assert page.evaluate(FIND_COLLISIONS) == [2, []]


# The color of each side, and the share of the ring that the shades of two sides both cover.
MEASURE_SHADES = """() => {
  const shades = [...document.querySelectorAll('#ring .side .edge')];
  const { width, height } = votesync.ring.svg.viewBox.baseVal;
  let shared = 0;
  for (let x = 0; x < width; x += 5) {
    for (let y = 0; y < height; y += 5) shared += shades.filter((shade) => shade.isPointInStroke({ x, y })).length > 1;
  }
  return [shades.map((shade) => getComputedStyle(shade).stroke), (25 * shared) / (width * height)];
}"""


@pytest.mark.parametrize("sides", ["0,2/1,4/3", "0,2", "0/1,4/2,3"])
def test_sides_that_cross_or_would_touch_differ_in_color_and_hardly_cover_each_other(open_page, tmp_path, sides):
    page = open_with_faults(open_page, tmp_path, f"partition {sides}")
    colors, shared = page.evaluate(MEASURE_SHADES)
    assert len({*colors}) == len(colors) > 1
    assert shared < 0.015
