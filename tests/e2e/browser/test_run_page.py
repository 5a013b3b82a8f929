"""The page of a run in a real browser: the ring in slow motion, the lanes, the file, and what a viewer can do with them."""

import json

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.browser.conftest import make_page
from tests.support.run_builders import FakeCluster, sample_run
from tests.support.waiting import until

READY = "body[data-ready]"


def shown(page: Page) -> str:
    """The sentence."""
    return page.locator("#say").inner_text()


def go_to(page: Page, index: int, share: float = 0.0) -> None:
    """Stand still in a round, after this share of its animation."""
    page.evaluate(
        "([index, share]) => { const round = votesync.run.rounds.find((round) => round.number === index);"
        " votesync.player.goTo(round, share * votesync.animationOf(round).length); }",
        [index, share],
    )
    page.wait_for_function(
        "([index]) => document.body.dataset.round === String(index) && !votesync.player.isFrameRequested", arg=[index]
    )


DECIDED_FOR_MS = """() => {
  const animation = votesync.animationOf(votesync.run.rounds[0]);
  const snapshots = Array.from({ length: animation.length / 10 }, (_, step) => animation.snapshotAt(10 * step));
  return 10 * snapshots.filter((s) => s.isDecided && !s.isWritten && (s.writer ?? s.nextWriter) === null).length;
}"""


def test_a_round_is_told_from_its_ballot_to_the_file(open_page, made):
    page = open_page(made.as_uri())
    sentences = []
    for step in range(40):
        go_to(page, 2, step / 40)
        if not sentences or sentences[-1] != shown(page):
            sentences.append(shown(page))
    assert sentences[0] == "Three messages have come in. Node 0 collects them for round 2."
    assert sentences[1] == "Node 0 proposes round 2 with three messages, and asks everybody for a vote."
    assert "Three of five have it on disk: round 2 is decided." in sentences
    assert page.evaluate(DECIDED_FOR_MS) >= 1500, "long enough to be read at normal speed"
    writers = sentences[-4:-1]
    assert writers == ["Only node 1 may write now.", "Only node 0 may write now.", "Only node 3 may write now."]
    assert sentences[-1] == "Round 2 is written to the file."


def test_the_file_grows_as_each_writer_has_written(open_page, made):
    page = open_page(made.as_uri())
    counts = []
    for step in range(30):
        go_to(page, 2, step / 30)
        counts.append(page.locator("#entries button").count())
    assert counts == sorted(counts)
    assert sorted(set(counts)) == [0, 1, 2, 3]


def test_it_plays_by_itself_and_skips_no_election_and_no_fault(open_page, tmp_path):
    page = open_page(make_page(tmp_path, sample_run()).as_uri())
    page.evaluate(
        "globalThis.seen = new Set(); (function look() {"
        " seen.add(`${votesync.player.scene?.kind} ${votesync.player.scene?.start}`); requestAnimationFrame(look); })()"
    )
    page.evaluate("votesync.player.speed = 40")
    expect(page.locator("#play")).to_have_text("▶")  # the end
    missed = page.evaluate(
        "votesync.run.scenes.filter((s) => s.kind !== 'round' && !seen.has(`${s.kind} ${s.start}`)).map((s) => s.text)"
    )
    assert missed == []


def test_one_message_forward_and_back(open_page, made):
    page = open_page(made.as_uri())
    go_to(page, 2)
    at = [0]
    for _ in range(4):
        page.keyboard.press("ArrowRight")
        page.wait_for_function("(last) => Number(document.body.dataset.ms) > last", arg=at[-1])
        at.append(int(page.evaluate("Number(document.body.dataset.ms)")))
    page.locator("#back").click()
    page.wait_for_function("(last) => Number(document.body.dataset.ms) < last", arg=at[-1])
    assert int(page.evaluate("Number(document.body.dataset.ms)")) == at[-2]


def test_a_click_on_a_line_explains_it(open_page, made):
    page = open_page(made.as_uri())
    go_to(page, 3, 0.99)
    page.locator("#entries button").last.click()
    detail = page.locator("#detail").inner_text()
    assert "It is in round 3, line " in detail
    assert "node 0 decided by" in detail
    assert "node 2 votes no: messages are out of sequence (session)" in detail


def test_a_broken_rule_is_red_and_leads_to_its_round(open_page, made):
    page = open_page(made.as_uri())
    expect(page.locator("#proof")).to_have_class("broken")
    expect(page.locator("#proof")).to_contain_text("✗ FAIL: the file violates order")
    expect(page.locator("#detail .broken")).to_contain_text("order")
    expect(page.locator("#detail blockquote")).to_contain_text("line 13Container 3")
    assert shown(page).startswith("A promise is broken: its time is less")
    assert page.evaluate("votesync.player.scene.round") == 4


def test_the_open_panel_of_a_verdict_follows_the_next_verdict(open_page, made):
    page = open_page(made.as_uri())
    expect(page.locator("#detail blockquote")).to_have_count(1)
    verdict = {"verdict": "PASS", "text": "PASS: it ran.", "nextStep": "Go on."}
    verdict |= {"rules": [], "quotes": [], "notes": [], "answers": []}
    page.evaluate("(verdict) => votesync.showVerdict(verdict)", verdict)
    expect(page.locator("#detail p")).to_have_text("Go on.")
    expect(page.locator("#detail blockquote")).to_have_count(0)


def test_a_run_whose_nodes_start_slowly_and_whose_rounds_are_adjacent(open_page, tmp_path):
    maker = FakeCluster(3)
    for node in (0, 1):
        maker.logs[node][0] |= {"mono": node * 800_000 - 900_000, "ts": maker.logs[node][0]["ts"] + node * 0.8 - 1.9}
    maker.round(0)
    for winner in (1, 2, 0):
        maker.elect(winner)
    maker.round(0)
    maker.now += 500_000_000
    maker.fault(1, "cut", 5_000_000)
    page = open_page(make_page(tmp_path, maker).as_uri(), 1920, 1080)
    page.evaluate("votesync.player.setPlaying(false); votesync.player.start()")
    expect(page.locator("#ring .node")).to_have_count(3)
    expect(page.locator("#ring .node.silent")).to_have_count(0)
    go_to(page, 6, 1)
    expect(page.locator("#entries button")).to_have_count(2)
    expect(page.locator("#entries p"), "rounds without messages are no gap in the file").to_have_count(0)
    assert page.locator("#logs").bounding_box()["height"] > 3 * 70
    page.evaluate("votesync.player.goTo(votesync.run.moments.at(-2))")
    page.keyboard.press("l")
    assert page.evaluate("votesync.lanes.to - votesync.lanes.from") >= 1_000_000, "the lanes show the time around a fault"


def test_a_result_that_an_earlier_release_has_printed_is_converted(open_page, tmp_path):
    old = {"verdict": "PASS", "outcome": "not-finished", "word": "FAIL", "heading": "Not finished", "failed_clients": 1}
    (tmp_path / "old.jsonl").write_text(json.dumps(old))
    page = open_page(make_page(tmp_path, sample_run(), "--verdict", str(tmp_path / "old.jsonl")).as_uri())
    expect(page.locator("#proof")).to_have_text("✗ FAIL: an earlier release said: Not finished.")


def test_the_file_can_be_scrolled_to_its_first_line_and_stays_there_while_it_grows(open_page, tmp_path):
    maker = FakeCluster(3)
    for number in range(120):
        maker.round(number % 3)
    page = open_page(make_page(tmp_path, maker).as_uri(), 1280, 800)
    show_round = "(index) => { const { player, run } = votesync; player.goTo(run.rounds[index]); player.draw(); }"
    page.evaluate("votesync.player.setPlaying(false)")
    page.evaluate(show_round, 100)
    entries = page.locator("#entries button")
    first = page.locator('#entries [title^="Line 1:"], #entries [title^="Line 2:"]')
    expect(entries.last).to_be_in_viewport()
    page.hover("#entries")

    def scroll_until(pixels, condition):
        """The browser may drop a turn of the wheel that comes before it has painted the list."""
        until(lambda: page.mouse.wheel(0, pixels) or condition(), "the list to scroll")

    scroll_until(-1000, lambda: entries.count() == 100 and page.evaluate("document.getElementById('entries').scrollTop") == 0)
    expect(first).to_be_in_viewport()
    page.evaluate(show_round, 110)
    expect(entries).to_have_count(110)
    expect(first).to_be_in_viewport()

    scroll_until(1000, lambda: first.count() == 0)
    page.evaluate(show_round, 119)
    expect(entries.last).to_be_in_viewport()


def test_without_a_verdict_it_does_not_claim_success(open_page, tmp_path):
    page = open_page(make_page(tmp_path, sample_run()).as_uri())
    expect(page.locator("#proof")).to_have_text("… Not checked yet: votesync verify")


def test_lanes_show_messages_from_near_and_a_summary_from_far(open_page, tmp_path):
    maker = FakeCluster()
    for number in range(100):
        maker.round(number % 5, (number + 2) % 5)
        maker.now += 1_000_000
    page = open_page(make_page(tmp_path, maker).as_uri())
    page.keyboard.press("l")
    page.locator("#fit").click()
    page.wait_for_function("() => votesync.lanes.drawn.rounds === 100")
    assert page.evaluate("votesync.lanes.drawn.arrows") == 0
    page.locator("#number").fill("50")
    page.locator("#number").press("Enter")
    page.wait_for_function("() => votesync.lanes.drawn.arrows >= 10")
    assert page.evaluate("document.body.dataset.round") == "50"
    assert "Round 50" in page.locator("#detail").inner_text()
    before = page.evaluate("votesync.lanes.drawn.arrows")
    page.locator("#groups >> text=votes").click()
    page.wait_for_function("(before) => votesync.lanes.drawn.arrows < before", arg=before)
    page.locator("#number").fill("999")
    page.locator("#number").press("Enter")
    assert "rounds 2 to 101" in page.evaluate("document.getElementById('number').validationMessage")


def test_clients_have_lanes_and_their_messages_come_from_outside_the_ring(open_page, tmp_path):
    page = open_page(make_page(tmp_path, sample_run(), "--clients").as_uri())
    assert page.evaluate("votesync.run.lanes.length") == 10
    go_to(page, 2)
    assert page.evaluate("votesync.player.picture.snapshot.inFlight.some((arrow) => arrow.kind === 'send')")


def test_text_of_others_stays_text(open_page, tmp_path):
    maker = sample_run()
    maker.log_event(1, "file_error", error="</script><img src=x onerror=\"document.title='owned'\">", retry_us=1)
    page = open_page(make_page(tmp_path, maker).as_uri())
    page.keyboard.press("End")
    page.evaluate("votesync.player.goTo(votesync.run.moments.at(-1))")
    expect(page.locator("#say")).to_contain_text("<img src=x")
    assert page.title() == "run"
    assert page.locator("img").count() == 0


@pytest.mark.parametrize(("width", "height"), [(1280, 720), (1440, 900), (390, 844)])
@pytest.mark.parametrize("scheme", ["dark", "light"])
def test_everything_fits_the_screen_and_can_be_read(open_page, made, width, height, scheme):
    page = open_page(made.as_uri(), width, height, color_scheme=scheme)
    page.wait_for_selector(READY)
    go_to(page, 2, 0.5)
    assert page.evaluate(
        "[document.documentElement.scrollWidth <= innerWidth, document.documentElement.scrollHeight <= innerHeight]"
    ) == [True, True]
    outside = page.evaluate("""
      [...document.querySelectorAll('#say, #play, #bar, #entries, #ring .node')].filter((element) => {
        const box = element.getBoundingClientRect();
        return box.left < 0 || box.top < 0 || box.right > innerWidth + 1 || box.bottom > innerHeight + 1;
      }).map((element) => element.id || element.dataset.node)
    """)
    assert outside == []
    assert page.evaluate(CONTRAST) > 7


COLLISIONS = """() => {
  const parts = [...document.querySelectorAll('#ring :is(.role, .crown, .body), #logs, #say, header button')];
  const boxes = parts.map((part) => ({ owner: part.closest('.node') ?? part, box: part.getBoundingClientRect() }));
  const overlap = (a, b) => a.left < b.right - 2 && b.left < a.right - 2 && a.top < b.bottom - 2 && b.top < a.bottom - 2;
  const collides = ({ owner, box }) => boxes.some((other) => other.owner !== owner && overlap(box, other.box));
  return boxes.filter((part) => part.box.width && (collides(part) || part.box.left < 0 || part.box.right > innerWidth))
    .map(({ owner }) => owner.id || owner.textContent);
}"""


@pytest.mark.parametrize("nodes", [9, 3, 4, 5, 6, 7, 8])
def test_no_label_collides_on_a_projector_or_a_phone(open_page, tmp_path, nodes):
    maker = FakeCluster(nodes)
    maker.round(0)
    page = open_page(make_page(tmp_path, maker).as_uri())
    for width, height in ((1280, 720), (1024, 768), (390, 844), (360, 640), (844, 390)):
        page.set_viewport_size({"width": width, "height": height})
        page.wait_for_function("() => votesync.ring.svg.viewBox.baseVal.width === votesync.ring.svg.clientWidth")
        go_to(page, 2, 0.5)
        assert page.evaluate(COLLISIONS) == [], f"{width} by {height}"


@pytest.mark.parametrize("nodes", [5, 9])
def test_each_log_shows_its_last_round_although_all_end_at_different_rounds(open_page, tmp_path, nodes):
    maker = FakeCluster(nodes)
    maker.round(0)
    ends = [1000 - 100 * node for node in range(nodes)]
    for node, last in enumerate(ends):
        role = {"role": "follower" if node else "leader", "leader": 0, "followers": {}}
        log = {"last": last, "terms": [[1, 1]], "decided": 2, "voters": list(range(nodes)), "learners": []}
        maker.log_event(node, "state", after=1000, **role, **log)
    maker.fault(1, "cut", 1_000_000)
    page = open_page(make_page(tmp_path, maker).as_uri())
    page.evaluate("votesync.player.goTo(votesync.run.moments.at(-1))")
    for node, last in enumerate(ends):
        cell = page.locator(f'#logs [data-log="{node}"] .cell').last
        expect(cell).to_have_attribute("data-round", str(last))
        expect(cell).to_be_in_viewport(ratio=1)
        assert cell.bounding_box()["width"] > 15


def test_the_logs_show_the_round_that_the_caption_names(open_page, tmp_path):
    maker = FakeCluster(3)
    maker.round(0)

    def report(node, term, last, terms, decided):
        role = {"role": "follower" if node else "leader", "leader": 0, "followers": {}}
        log = {"last": last, "terms": terms, "decided": decided, "voters": [0, 1, 2], "learners": []}
        maker.log_event(node, "state", after=1_000_000, term=term, **role, **log)

    report(2, 1, 63, [[1, 1]], 62)
    for node in range(3):
        report(node, 2, 99, [[1, 1], [63, 2]], 99)
    page = open_page(make_page(tmp_path, maker).as_uri())
    page.evaluate("votesync.player.goTo(votesync.run.moments.at(-1))")
    expect(page.locator("#say")).to_contain_text("overwrites the undecided round 63 of node 2")
    expect(page.locator('#logs [data-log="2"] .cell[data-round="63"] text')).to_have_text("2")
    expect(page.locator("#logs .number").get_by_text("63")).to_be_visible()
    expect(page.locator('#logs [data-log="2"] .cell').last).to_have_attribute("data-round", "99")


def test_a_click_on_a_message_in_flight_shows_what_it_carries(open_page, made):
    page = open_page(made.as_uri())
    go_to(page, 2)
    page.evaluate(
        "() => { const { player } = votesync; player.show(player.scene, votesync.animationOf(player.scene).steps[1]); }"
    )
    page.locator("#ring .flight > g:has(.ballot)").last.click()
    expect(page.locator("#tip")).to_contain_text("Ballot (AppendEntries)")
    expect(page.locator("#tip")).to_contain_text("Term 1, round 2, three messages")


# Of the sentence with the page, as WCAG defines it.
CONTRAST = """
  () => {
    const part = (value) => (value <= 0.03928 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
    const light = (text) => text.match(/[\\d.]+/g).slice(0, 3).map((value) => part(value / 255))
      .reduce((sum, value, place) => sum + value * [0.2126, 0.7152, 0.0722][place], 0);
    const style = (element) => getComputedStyle(element), say = document.getElementById("say");
    const [a, b] = [style(say).color, style(document.body).backgroundColor].map(light);
    return (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
  }
"""
POSITIONS = """
  [...document.querySelectorAll('#ring .flight > g')].map((dot) => dot.getAttribute('transform')).join()
"""


def test_nothing_travels_where_motion_is_unwanted(open_page, made):
    page = open_page(made.as_uri(), reduced_motion="reduce")
    go_to(page, 2, 0.3)
    page.wait_for_function(f"() => {POSITIONS.strip()} !== ''")
    first = page.evaluate(f"[{POSITIONS.strip()}, votesync.player.picture.snapshot.inFlight.length]")
    page.evaluate("votesync.player.ms += 30; votesync.player.requestFrame()")
    page.wait_for_function("() => Number(document.body.dataset.ms) === Math.round(votesync.player.ms)")
    second = page.evaluate(f"[{POSITIONS.strip()}, votesync.player.picture.snapshot.inFlight.length]")
    assert first == second


def test_it_can_be_used_with_the_keyboard_alone(open_page, made):
    page = open_page(made.as_uri())
    reached = set()
    for _ in range(40):
        page.keyboard.press("Tab")
        reached.add(page.evaluate("document.activeElement.id || document.activeElement.getAttribute('aria-label') || ''"))
    assert {"play", "next", "back", "bar", "speed", "as-lanes", "theme"} <= reached
    assert any(name.startswith("Node 0") for name in reached)


def test_the_file_is_one_stop_for_tab_and_arrows_choose_its_lines(open_page, made):
    page = open_page(made.as_uri())
    page.keyboard.press("Escape")
    go_to(page, 3, 1)
    page.locator("#ring .node").last.press("Tab")
    expect(page.locator("#entries")).to_be_focused()
    page.keyboard.press("ArrowUp")
    expect(page.locator("#entries button").last).to_be_focused()
    page.keyboard.press("Tab")
    expect(page.locator("#proof")).to_be_focused()
    page.locator("#entries").press("ArrowUp")
    page.keyboard.press("Enter")
    expect(page.locator("#detail")).to_contain_text("It is in round 3")


def test_the_legend_has_what_is_on_the_screen_and_the_question_mark_has_all(open_page, made):
    page = open_page(made.as_uri())
    go_to(page, 2, 0.3)
    expect(page.locator("#ring-legend")).to_contain_text("ballot", use_inner_text=True)
    assert "RequestVote" not in page.inner_text("#ring-legend")
    page.evaluate("votesync.player.goTo(votesync.run.moments.findLast(({ kind }) => kind === 'election'))")
    expect(page.locator("#ring-legend")).to_contain_text("RequestVote", use_inner_text=True)
    assert "ballot" not in page.inner_text("#ring-legend")
    page.keyboard.press("?")
    assert all(text in page.inner_text("#guide") for text in ("ballot", "RequestVote", "Space"))


def test_each_repair_of_the_file_is_played_and_stays_listed(open_page, tmp_path):
    maker = FakeCluster(3)
    for end in (50, 120):
        maker.round(0)
        maker.now += 2_000_000
        maker.log_event(0, "repaired", part="file", start=0, end=end)
    page = open_page(make_page(tmp_path, maker).as_uri())
    page.evaluate("votesync.player.goTo(votesync.run.moments.at(-1))")
    expect(page.locator("#say")).to_contain_text("Node 0 repaired the file")
    page.get_by_role("button", name="The file was repaired two times").click()
    expect(page.locator("#detail li")).to_contain_text(["0 to 50", "0 to 120"])
