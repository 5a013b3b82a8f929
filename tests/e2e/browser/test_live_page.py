"""`votesync live` in a real browser, on a real cluster: watch, break, write, share. The page always ends up like `status`."""

import json
import subprocess
import sys
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from playwright.sync_api import expect

from tests.support.cli import votesync
from tests.support.live_page import DRAWN, PATIENCE, click_action, expect_caption, expect_status, open_as_presenter, serve
from tests.support.waiting import until
from votesync_cli import Cluster

WATCH_FOR_GAP = """(text) => {
  globalThis.hasVanished = false;
  votesync.player.drawn.listen(() => { hasVanished ||= !document.getElementById('file').textContent.includes(text); });
}"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(3, directory=tmp_path_factory.mktemp("live") / "class") as running:
        running.send("The first line")
        yield running


@pytest.fixture(scope="module")
def server(cluster):
    with serve(cluster) as addresses:
        yield addresses


@pytest.fixture
def page(open_page, server):
    return open_as_presenter(open_page, server)


def heal(page, cluster):
    click_action(page, "Heal")
    until(lambda: all(row.get("healthy") for row in cluster.status()), "the cluster to be whole")
    expect_status(page, cluster)


def write(page, text, node=""):
    if node:
        page.select_option("#recipient", node)
    page.fill("#text", text)
    page.press("#text", "Enter")


def test_a_message_is_followed_from_the_page_into_the_file(page, cluster):
    write(page, "Hello, class <b>")
    expect(page.locator("#entries .mine", has_text="Hello, class <b>")).to_be_visible(timeout=PATIENCE)
    assert b"Hello, class <b>\n" in cluster.output.read_bytes()
    expect_caption(page, "is decided")
    expect(page.locator("#proof")).to_contain_text("✓ PASS: ", timeout=PATIENCE)
    expect_status(page, cluster)


def test_a_message_that_is_written_before_the_page_has_read_the_logs_is_still_played(page, cluster):
    expect_status(page, cluster)
    position = page.evaluate("""() => {
      const { player, run } = votesync;
      const round = run.rounds.at(-1);
      Object.assign(player, { scene: null, wantedRound: round.number });
      player.refresh();
      return [player.scene === round, player.ms];
    }""")
    assert position == [True, 0]


def test_a_tab_lists_only_its_own_unconfirmed_messages_and_keeps_its_form(page):
    reason = "Not confirmed in time: its node had no majority. It is not sent again, but it may still be written."
    outcomes = [{"id": text, "text": text, "state": "failed", "reason": reason} for text in ("first", "second", "foreign")]
    write(page, "This tab is up to date")
    expect(page.locator("#entries .mine")).to_be_visible(timeout=PATIENCE)
    page.evaluate("votesync.messages.own.set('first', null).set('second', null)")
    page.evaluate("(outcomes) => votesync.messages.update(outcomes)", outcomes)  # real ones would take 30 seconds
    shown = page.locator("#waiting span:visible")
    expect(shown).to_have_text(["first", "second"], timeout=PATIENCE)

    page.set_viewport_size({"width": 375, "height": 667})
    expect(shown).to_have_text(["second"], timeout=PATIENCE)
    form, panel = page.locator("#write").bounding_box(), page.locator("#file").bounding_box()
    assert form["y"] + form["height"] <= panel["y"] + panel["height"]
    page.get_by_label("Hide the outcome of “second”").click()
    expect(shown).to_have_text(["first"], timeout=PATIENCE)


def test_a_guests_message_is_shown_whole(open_page, server):
    text = "Why does the leader wait for a majority before it writes my message into the file?"
    guest = open_page(server["guests"], 1280, 800)
    write(guest, text)
    shown = guest.locator("#entries span", has_text=text)
    expect(shown).to_be_in_viewport(ratio=1, timeout=PATIENCE)
    assert shown.evaluate("(span) => span.scrollWidth <= span.clientWidth")


def test_the_longest_message_that_the_form_accepts_is_shown_whole(page):
    text = "long ".ljust(int(page.get_attribute("#text", "maxlength")), "x")
    write(page, text)
    expect(page.locator("#entries .mine span")).to_have_text(text)


def test_a_message_that_is_higher_than_the_list_can_be_scrolled(open_page, server):
    page = open_page(server["url"], 390, 664)
    write(page, "W" * 200)
    expect(page.locator("#entries .mine span")).to_have_text("W" * 200)
    expect(page.locator("#waiting li")).to_have_count(0)
    moved = page.locator("#entries").evaluate("""(list) => {
      const findTop = () => [...list.querySelectorAll(".mine")].at(-1).getBoundingClientRect().top;
      votesync.player.draw();
      const top = findTop();
      list.scrollTop -= 10;
      list.dispatchEvent(new Event("scroll"));
      votesync.player.draw();
      return findTop() - top;
    }""")
    assert moved == pytest.approx(10, abs=1)


def test_a_phone_shows_three_lines_of_the_file_beside_the_form_and_the_result(open_page, server):
    guest = open_page(server["guests"], 390, 664)
    guest.locator("#watch").dispatch_event("click")
    expect(guest.locator("#proof")).to_be_visible()
    assert guest.locator("#entries").bounding_box()["height"] >= 3 * 28
    assert guest.evaluate("document.body.scrollWidth") == 390


def test_a_message_from_the_smaller_side_is_in_view_from_its_sending_until_the_file_lists_it(open_page, server, page, cluster):
    guest = open_page(server["guests"])
    alone = next(row["node"] for row in cluster.status() if row.get("role") == "follower")
    cluster.fault(f"partition {alone}")
    write(page, "Never out of sight", str(alone))
    for viewer in (page, guest):
        expect(viewer.locator("#waiting")).to_contain_text("Never out of sight")
        viewer.evaluate(WATCH_FOR_GAP, "Never out of sight")
    click_action(page, "Heal")
    for viewer in (page, guest):
        expect(viewer.locator("#entries")).to_contain_text("Never out of sight")
        expect(viewer.locator("#waiting li")).to_have_count(0)
        assert not viewer.evaluate("hasVanished")
    heal(page, cluster)


def test_a_lesson_that_is_refused_says_why_whatever_the_page_plays_next(page, cluster):
    click_action(page, "Split the cluster")
    expect(page.locator("#fault-list")).to_contain_text("partition")
    page.click("#lessons")
    page.locator("#menu button").first.click()
    caption = page.wait_for_function("""() => {
      if (!votesync.notice.text) return null;
      votesync.player.seek(0);
      votesync.player.draw();
      return document.getElementById('say').textContent;
    }""")
    assert caption.json_value().endswith("Click on Heal first.")
    heal(page, cluster)


def test_a_click_kills_the_leader_and_space_only_pauses(page, cluster):
    orders = []
    page.on("request", lambda request: orders.append(request) if request.url.endswith("/act") else None)
    click_action(page, "Kill the leader")
    expect_caption(page, "is down")
    page.locator("#orders").get_by_text("Kill the leader").press(" ")
    expect(page.locator("#play")).to_have_text("▶")
    page.keyboard.press(" ")
    expect_caption(page, "has two of three votes, and leads term")
    assert len(orders) == 1
    assert page.evaluate("votesync.states.timers.size") > 0, "an election timer ran down"
    expect_status(page, cluster)
    heal(page, cluster)


@pytest.mark.long
def test_a_line_across_links_cuts_them(page, cluster):
    expect_status(page, cluster)
    box = page.locator("#ring").bounding_box()
    first, second, third = page.evaluate("votesync.ring.positions")
    middle = [(first[0] + second[0] + third[0]) / 3, (first[1] + second[1] + third[1]) / 3]
    page.mouse.move(box["x"] + middle[0], box["y"] + middle[1])
    page.mouse.down()
    page.mouse.move(box["x"] + second[0] + first[0] - middle[0], box["y"] + second[1] + first[1] - middle[1], steps=5)
    page.mouse.up()
    page.locator("#menu >> text=Cut it").click()
    expect(page.locator("#ring .link.cut")).to_have_count(1, timeout=PATIENCE)
    expect_status(page, cluster)
    heal(page, cluster)
    expect(page.locator("#ring .link.cut")).to_have_count(0)


def test_the_button_beside_a_fault_heals_only_that_one(page, cluster):
    cluster.fault("delay 0:1 5ms", seconds=3600)
    cluster.fault("delay 1:2 5ms")
    expect(page.locator("#fault-list li", has_text="0 -> 1")).to_contain_text("min left")
    page.get_by_role("button", name="Heal delay 5 ms on 1 -> 2").click()
    expect(page.locator("#fault-list b")).to_have_text(["delay 5 ms on 0 -> 1"])
    expect_caption(page, "A fault is healed: delay 5 ms on 1 -> 2.")
    assert [[rule["to"] for rule in row["faults"]] for row in cluster.status()] == [[[1]], [], []]
    heal(page, cluster)
    expect(page.locator("#faults")).to_be_hidden()


def test_the_fault_of_a_node_that_is_down_stays_in_the_list_until_it_is_healed(page, cluster):
    node = next(row["node"] for row in cluster.status() if row.get("role") == "follower")
    cluster.fault(f"skew {node} +1s")
    cluster.kill(node)
    expect(page.locator("#fault-list li")).to_contain_text(f"node {node} went down with it")
    page.locator("#fault-list button").click()
    expect_caption(page, "A fault has ended: skew")
    expect(page.locator("#faults")).to_be_hidden()
    heal(page, cluster)


@pytest.mark.long
def test_a_message_to_the_smaller_side_waits_until_the_cluster_is_healed(page, cluster):
    expect_status(page, cluster)
    alone = page.locator("#ring .node.leading").get_attribute("data-node")
    click_action(page, "Split the cluster")
    write(page, "From the smaller side", alone)
    expect(page.locator("#waiting")).to_contain_text(f"waits at node {alone}")
    expect_caption(page, "and leads term")
    cluster.send("Without the old leader", node=(int(alone) + 1) % 3)
    expect_status(page, cluster)
    assert page.evaluate(DRAWN)[alone][2] < max(node[2] for node in page.evaluate(DRAWN).values())
    heal(page, cluster)
    expect_caption(page, f"Node {alone} catches up")
    expect(page.locator("#waiting li")).to_have_count(0, timeout=PATIENCE)
    expect_status(page, cluster)


@pytest.mark.long
def test_a_leader_that_is_cut_off_appends_a_round_which_is_overwritten(page, cluster):
    heal(page, cluster)
    page.evaluate("(ms) => votesync.notice.show('An earlier notice must not hide the captions.', ms)", PATIENCE)
    page.locator("#ring .node.leading").click()
    page.locator("#menu").get_by_text("Cut it off, and send it a message").click()
    expect_caption(page, "but reaches only one of three nodes")
    expect_caption(page, "and leads term")
    expect_status(page, cluster)
    expect(page.locator("#logs .cell:not(.decided)")).to_have_count(1)
    heal(page, cluster)
    expect_caption(page, "The leader overwrites the undecided round")


@pytest.mark.long
def test_split_the_vote_kills_the_leader_on_slow_links_and_a_new_one_is_elected(page, cluster):
    """Whether the vote does split is chance, so that is not asserted."""
    heal(page, cluster)
    click_action(page, "Split the vote")
    expect_caption(page, "delay 300 ms")
    expect_caption(page, "and leads term")
    until(lambda: not any(row.get("faults") for row in cluster.status()), "fast links again")
    expect_status(page, cluster)
    heal(page, cluster)


def test_the_keyboard_freezes_and_resumes_a_node_and_reaches_a_link(page, cluster):
    for choice, frozen in (("Freeze it", 1), ("Resume it", 0)):
        page.locator("[data-node='1']").press("Enter")
        page.locator(f"#menu >> text={choice}").press("Enter")
        expect(page.locator("#ring .node.frozen")).to_have_count(frozen, timeout=PATIENCE)
    expect_status(page, cluster)
    page.locator("[data-node='2']").press("ArrowDown")
    page.keyboard.press("Enter")
    expect(page.locator("#menu")).to_contain_text("The link 0–1")
    for key, item in (("ArrowDown", "Slow it"), ("ArrowDown", "Cut it"), ("ArrowUp", "Slow it"), ("Home", "Cut it")):
        page.keyboard.press(key)
        expect(page.locator("#menu").get_by_text(item)).to_be_focused()
    page.keyboard.press("Escape")
    expect(page.locator("[data-link='0-1']")).to_be_focused()


@pytest.fixture
def first_lesson(page, cluster):
    """A lesson that stayed open would hide the message form from the next tests of this server."""
    heal(page, cluster)
    page.locator("#orders >> text=Lessons").click()
    page.locator("#menu button").first.click()
    yield
    page.get_by_role("button", name="End", exact=True).click()
    expect(page.locator("#lesson")).to_be_hidden(timeout=PATIENCE)


@pytest.mark.long
@pytest.mark.usefixtures("first_lesson")
def test_the_conclusion_of_a_step_waits_for_its_animation(page):
    page.evaluate("captions.length = 0")
    with page.expect_response(lambda response: '"do"' in (response.request.post_data or "")):
        page.get_by_role("button", name="Do it").click()
        page.locator("#play").click()
    expect(page.locator("#lesson")).to_have_attribute("data-state", "paused", timeout=PATIENCE)  # the server is done
    # The step's sentence is the smaller line if the page has paused on something else, such as a node that catches up.
    expect(page.locator("#caption")).to_contain_text("A client sends a line")
    expect(page.locator("#caption")).not_to_contain_text("two of three nodes have it on disk")
    page.locator("#play").click()
    expect(page.locator("#say")).to_contain_text("two of three nodes have it on disk", timeout=PATIENCE)
    assert any("is written to the file" in caption for caption in page.evaluate("captions"))


@pytest.mark.long
def test_guests_write_and_follow_the_presenter_but_break_nothing(open_page, server, page):
    guest = open_page(server["guests"], 390, 844)
    expect(guest.locator("#write")).to_be_visible(timeout=PATIENCE)
    expect(guest.locator("#orders")).to_be_hidden()
    expect(guest.locator("#watching")).to_be_visible()
    write(guest, "From the last row")
    expect(guest.locator("#entries .mine", has_text="From the last row")).to_be_visible(timeout=PATIENCE)
    for path in ("act", "view", "guests"):
        assert guest.request.post(f"{guest.url}{path}", data={"verb": "kill", "words": ["leader"]}).status == 403

    page.keyboard.press("Home")
    page.keyboard.press("ArrowRight")
    position = "[votesync.player.scene.start, votesync.player.ms, votesync.player.playing]"
    until(lambda: guest.evaluate(position) == page.evaluate(position), "the guest to show what the presenter shows")
    guest.locator("#play").click()
    expect(guest.locator("#follow")).to_have_attribute("aria-pressed", "false")

    page.locator("#share").click()
    page.locator("#guests").uncheck()
    expect(guest.locator("#write")).to_be_hidden(timeout=PATIENCE)
    assert guest.request.post(f"{guest.url}messages", data={"text": "Still here"}).status == 429
    with page.expect_response("**/guests"):
        page.locator("#guests").check()


@pytest.mark.long
def test_the_eighth_tab_of_a_browser_can_act_and_gets_updates(page, server, cluster):
    for _ in range(7):
        page.evaluate("votesync.player.setPlaying(false)")  # it needs no processor meanwhile
        page = page.context.new_page()
        page.goto(server["url"])
        expect(page.locator("#orders")).to_be_visible(timeout=PATIENCE)
    write(page, "From the eighth tab")
    expect(page.locator("#entries .mine", has_text="From the eighth tab")).to_be_visible(timeout=PATIENCE)
    expect(page.locator("#now")).to_have_text("live")


@pytest.mark.parametrize(("path", "body", "code"), [("act", "[]", 400), ("act", '{"verb": "x"}', 409), ("messages", "{}", 400)])
def test_a_refusal_has_a_sentence_for_the_page(server, path, body, code):
    url, _, key = server["url"].partition("#key=")
    with pytest.raises(HTTPError) as refusal:
        urlopen(Request(url + path, body.encode(), {"X-Votesync-Key": key}))
    assert (refusal.value.code, json.load(refusal.value)["text"][-1]) == (code, ".")


@pytest.mark.long
def test_a_damaged_file_turns_the_proof_red_although_it_has_not_grown(page, cluster):
    expect(page.locator("#proof")).to_contain_text("✓", timeout=PATIENCE)
    for byte, sign in ((b"X", "✗ FAIL: "), (b"C", "✓")):
        with cluster.output.open("r+b") as file:
            file.write(byte)
        expect(page.locator("#proof")).to_contain_text(sign, timeout=PATIENCE)


@pytest.mark.long
def test_the_page_follows_a_cluster_that_grows_loses_its_majority_and_is_removed(open_page, tmp_path):
    with Cluster(3, directory=tmp_path / "grows") as cluster, serve(cluster) as server:

        def run(*words):
            subprocess.run([sys.executable, "-P", "-m", "votesync_cli", *words], cwd=cluster.directory, check=True)

        page = open_as_presenter(open_page, server)
        normal_speed = page.evaluate("votesync.player.speed")
        page.evaluate("votesync.player.speed = 20")
        run("up", "--nodes", "5")
        expect(page.locator("#ring .node")).to_have_count(5, timeout=PATIENCE)
        page.evaluate("(speed) => { votesync.player.speed = speed }", normal_speed)  # or a slow browser skips captions
        write(page, "Through a new node", "4")
        expect_caption(page, "of five have it on disk")
        page.evaluate("votesync.player.speed = 20")
        assert cluster.output.read_bytes().count(b"Through a new node") == 1
        expect_status(page, cluster)
        run("kill", "majority")
        expect_caption(page, "With three of five nodes down there is no majority, so nothing can be decided.")
        expect_status(page, cluster)
        run("down")
        expect(page.locator("#now")).to_have_text("cluster down", timeout=PATIENCE)
        expect(page.locator("#ring .node.off")).to_have_count(5, timeout=PATIENCE)


@pytest.mark.long
def test_each_new_run_is_shown_as_by_a_live_that_was_just_started(open_page, tmp_path):
    with Cluster(3, directory=tmp_path / "again") as cluster, serve(cluster) as server:
        cluster.send("In the first run")
        page = open_as_presenter(open_page, server)
        for options, text in (([], "In the same file"), (["--fresh"], "In a new file")):
            page.evaluate("globalThis.isOldPage = true")
            votesync(cluster.directory, "down")
            votesync(cluster.directory, "up", "--engine", "local", *options)
            votesync(cluster.directory, "send", text)
            expect(page.locator("#entries")).to_contain_text(text)
            expect(page.locator("#orders")).to_be_visible()
            assert not page.evaluate("globalThis.isOldPage")
        expect(page.locator("#proof")).to_contain_text("PASS: 1 message;")
        expect(page.locator("#entries span")).to_have_text(["In a new file"])
