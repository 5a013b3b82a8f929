"""The page of `votesync report` in a real browser: light and dark, wide and narrow, without errors and without the network."""

import re

import pytest
from playwright.sync_api import Page

from tests.simulation.fault_schedules import Run
from tests.support.run_builders import disordered_sample_run
from votesync_cli.commands.app import app

LIGHT, DARK = ("rgb(255, 255, 255)", "rgb(27, 31, 36)"), ("rgb(20, 23, 27)", "rgb(232, 236, 240)")
OVERLAPPING_LABELS = """
  () => { const bad = [];
    for (const svg of document.querySelectorAll('.wide svg')) {
      const boxes = [...svg.querySelectorAll('text')].map((e) => [e.textContent, e.getBoundingClientRect()]);
      for (const [i, [a, p]] of boxes.entries()) for (const [b, q] of boxes.slice(i + 1))
        if (p.left + 1 < q.right && q.left + 1 < p.right && p.top + 3 < q.bottom && q.top + 3 < p.bottom) bad.push([a, b]);
    }
    return bad; }
"""


@pytest.fixture(scope="module")
def report(tmp_path_factory):
    """The report of a story in whose file two blocks of round 3 have changed places."""
    run = disordered_sample_run().write_run(tmp_path_factory.mktemp("report") / "run")
    assert app(["report", "--run", str(run)], standalone_mode=False) == 0
    return run / "report.html"


@pytest.fixture
def shown(open_page, report):
    """The page with all of its sections unfolded."""
    page = open_page(report.as_uri(), 1280, 800)
    page.evaluate("document.querySelectorAll('.section, article details').forEach((e) => { e.open = true; })")
    return page


def style(page: Page, selector: str, name: str) -> str:
    return str(page.eval_on_selector(selector, "(e, name) => getComputedStyle(e).getPropertyValue(name)", name))


def visible(page: Page, selector: str) -> int:
    return int(page.eval_on_selector_all(selector, "(all) => all.filter((e) => e.getClientRects().length).length"))


def test_it_needs_no_script_and_no_network(shown):
    assert shown.title() == "votesync report: run"
    assert shown.evaluate("document.scripts.length") == 0
    assert shown.evaluate("performance.getEntriesByType('resource').length") == 0


def test_only_its_own_style_applies(browser, report):
    page = browser.new_page()  # one that may log errors: the policy does
    page.goto(report.as_uri())
    assert style(page, ".verdict", "border-left-width") == "6px"
    foreign = "<style>body { color: red }</style><p style='color: red'>x</p>"
    page.evaluate("(text) => document.body.insertAdjacentHTML('beforeend', text)", foreign)
    assert style(page, "body", "color") == LIGHT[1]
    assert style(page, "p:last-child", "color") == LIGHT[1]
    page.close()


@pytest.mark.parametrize(("scheme", "colours"), [("light", LIGHT), ("dark", DARK)])
def test_page_plots_and_diagrams_follow_the_colour_scheme(open_page, report, scheme, colours):
    page = open_page(report.as_uri(), color_scheme=scheme)
    assert (style(page, "body", "background-color"), style(page, "body", "color")) == colours
    assert style(page, ".diagram .background", "fill") == colours[0]
    line = style(page, "#plot-rate .rate", "stroke")
    assert line == {"light": "rgb(0, 114, 178)", "dark": "rgb(86, 180, 233)"}[scheme]
    assert style(page, "#plot-wait .wide svg text", "fill") not in {colours[0], "rgb(0, 0, 0)"}


def test_the_violation_is_shown_with_its_lines_and_diagram(shown):
    assert shown.text_content(".verdict strong") == "FAIL"
    assert "order" in str(shown.text_content(".rules .fail"))
    assert "Mensagem: client" in str(shown.text_content(".broken pre"))
    assert "✗ verify: violation of order" in str(shown.text_content(".reasons .violation"))
    assert "✗ order" in str(shown.text_content("article:has(.violation) svg"))


def test_every_plot_fits_the_page_at_any_width(shown):
    assert visible(shown, "figure .wide svg") == 7
    assert visible(shown, "figure .narrow svg") == 0
    for width in (1280, 700, 360):
        shown.set_viewport_size({"width": width, "height": 800})
        assert shown.evaluate("document.documentElement.scrollWidth") <= width
    assert visible(shown, "figure .wide svg") == 0
    assert visible(shown, "figure .narrow svg") == 7
    assert shown.evaluate("[...document.querySelectorAll('.narrow svg')].every((e) => e.getBoundingClientRect().height > 60)")


def test_labels_above_the_plots_do_not_overlap(shown):
    assert shown.evaluate(OVERLAPPING_LABELS) == []


def test_pointing_at_a_plot_shows_its_values(shown):
    script = """
      () => { const part = document.querySelector('#plot-wait .wide .value');
        part.scrollIntoView({ block: 'center' });
        const box = part.getBoundingClientRect();
        return document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2).querySelector('title').textContent; }
    """
    assert re.fullmatch(r"\+0\.\d+ s: p50 [\d.]+ms, p99 [\d.]+ms", shown.evaluate(script))


def test_a_table_opens_next_to_the_plots(shown):
    tables = "[aria-labelledby=speed] details details[open] table"
    assert visible(shown, tables) == 0
    shown.get_by_text("Throughput and these plots as a table").click()
    assert visible(shown, tables) == 1
    assert "100.0" in str(shown.text_content(tables))


def test_a_lecture_takes_at_most_five_screens_and_no_diagram_is_cut_off(open_page, tmp_path):
    maker = Run(1, "current").maker
    for number in range(30):
        maker.now += 10_000_000
        maker.fault(number % 5, "cut", 3_000_000)
        maker.elect(number % 2)
        maker.round(0, 1)
    run = maker.write_run(tmp_path / "run")
    assert app(["report", "--run", str(run)], standalone_mode=False) == 0
    page = open_page((run / "report.html").as_uri(), 1280, 720)
    assert page.evaluate("document.documentElement.scrollHeight") <= 5 * 720
    assert page.evaluate(OVERLAPPING_LABELS) == []
    page.evaluate("document.querySelectorAll('details').forEach((e) => { e.open = true; })")
    assert page.evaluate("[...document.querySelectorAll('.diagram')].filter((e) => e.scrollWidth > e.clientWidth).length") == 0
    for article in page.locator("article").all():
        terms = re.findall(r"elected for term (\d+)", article.locator("summary").inner_text())
        assert terms
        assert {*terms} <= {*re.findall(r"leads term (\d+)", article.locator("svg").inner_html())}


def test_on_a_phone_no_text_has_to_be_scrolled_sideways(shown):
    shown.set_viewport_size({"width": 390, "height": 664})
    shown.evaluate("document.querySelectorAll('details').forEach((e) => { e.open = true; })")
    too_wide = "(all) => all.filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.textContent)"
    assert shown.eval_on_selector_all(".scroll:not(.diagram), pre, header", too_wide) == []
