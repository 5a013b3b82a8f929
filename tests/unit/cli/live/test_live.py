"""The data of the page: the moments of a run, rounds as they become complete, and who may do what."""

import json
import re
from functools import partial
from itertools import pairwise
from types import SimpleNamespace

import pytest

from node_runtime.protocol.votelog import encode
from tests.support.pages import page_data
from tests.support.round_listener import Listener
from tests.support.run_builders import EPOCH, FakeCluster, sample_run, verdict_rows
from votesync_cli.commands.app import app
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.evidence.votelog.recording import parse_manual_actions
from votesync_cli.evidence.votelog.sampling import mentions_round
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.command import render_recorded_page
from votesync_cli.live.feed import MAX_ROUNDS, MAX_WAIT, SETTLE_SECONDS, WRITE_TIMEOUT, RoundFeed
from votesync_cli.live.file_reader import SharedFileReader
from votesync_cli.live.guard import GUEST_PAUSE, MAX_GUEST_RATE, MAX_TEXT, Guard
from votesync_cli.live.log_filter import read_state_lines
from votesync_cli.live.server import LiveHandlers
from votesync_cli.verify.decision import decide
from votesync_cli.verify.finding import Code, Finding, Question
from votesync_cli.views.timeline.diagram import ARROW_KINDS, draw_timeline
from votesync_cli.views.timeline.page import ShownMessage, assemble_page, describe_verdict
from votesync_cli.views.timeline.recorded_page import MAX_PAGE_ROUNDS, RecordedPage

PARTS = {
    "page.css": "p {}",
    "main.js": "let a;",
    "page.html": '<meta content="/*POLICY*/"><style>/*STYLE*/</style><script>/*DATA*/</script>/*SCRIPT*/',
}


# --- a recorded run ---


def test_elections_faults_and_lost_nodes_are_moments_in_words():
    maker = sample_run()
    maker.log_event(1, "peer_down", peer=3, reason="closed")
    maker.now += 5_000_000
    maker.start(3)
    maker.log_event(3, "follow", leader=2)
    moments = page_data(maker)["states"]["moments"]
    kinds = [moment.kind for moment in moments]
    assert kinds.count("election") == 2
    assert {"fault", "heal", "down", "up"} <= set(kinds)
    (second,) = [moment for moment in moments if moment.kind == "election" and moment.term == 2]
    assert second.nodes == [2]
    assert second.text == "Node 2 has three of five votes, and leads term 2. Node 0 steps down: node 2 is in term 2."
    assert [arrow.kind for arrow in second.arrows].count("elects") == 2
    assert second.end - second.start < 1_000_000, "a node that is started later follows too, but not in the election"
    assert all(one.end < next_one.start for one, next_one in pairwise(moments))


def test_a_fault_that_several_nodes_heal_is_over_when_the_first_has_healed_it():
    maker = FakeCluster(3)
    for event, more in (
        ("fault", {"fault": "cut", "detail": {"kind": "cut", "from": [0], "to": [1]}}),
        ("heal", {"fault": "cut"}),
    ):
        maker.now += 1_000_000
        maker.log_event(0, event, **more)
        maker.log_event(1, event, at=maker.now + 3000, **more)
    picture = draw_timeline(maker.recording())
    moments = page_data(maker)["states"]["moments"]
    (healed_at,) = [moment.end for moment in moments if moment.kind == "heal"]
    assert [band.links for band in picture.bands] == [((0, 1),), ((0, 1),)]
    assert healed_at == min(band.end for band in picture.bands)


def test_a_row_has_every_message_and_permission_of_its_round():
    picture = draw_timeline(sample_run().recording())
    data = page_data(sample_run())
    row = next(row for row in data["rounds"] if row[0] == 2)
    number, start, took, state, leader, term, count, arrows, holds, marks, lines, votes, (first_byte, _) = row
    assert (number, state, leader, term, count) == (2, "written", 0, 1, 3)
    kinds = [ARROW_KINDS[kind] for kind in arrows[::5]]
    assert kinds.count("ballot") == 4
    assert kinds.count("vote") + kinds.count("late") == 4
    assert len(votes) == 3
    assert holds[::7] == [1, 0, 3]
    assert len(marks) == len([mark for mark in picture.points if mark.round == 2])
    assert [(message.line, message.node) for message in lines] == [(1, 1), (3, 0), (5, 3)]
    assert first_byte == 0
    assert 0 <= start < start + took <= picture.end


def test_a_long_run_becomes_a_page_with_some_of_its_rounds():
    picture = draw_timeline(sample_run().recording())
    page = RecordedPage(picture, [], range(2 * MAX_PAGE_ROUNDS), iter(()))
    assert [row[0] for row in page.build_rows(picture, {})] == [span.round for span in picture.rounds if span.round % 2 == 0]


def test_a_recorded_run_is_the_page_that_timeline_writes_with_the_broken_rules_marked(tmp_path):
    run, html = sample_run().write_run(tmp_path / "run"), tmp_path / "timeline.html"
    (run / "verdict.json").write_text(json.dumps({"verify": verdict_rows(13)}), "utf-8")
    page = render_recorded_page(GlobalOptions("made", tmp_path / "compose.yml", "local", no_color=True, plain=False), run)
    data = json.loads(re.findall(r'<script id="data" type="application/json">(.*?)</script>', page, re.DOTALL)[0])
    assert [(rule, number) for rule, _, _, number, _ in data["violations"]] == [("order", 4)]
    assert app(["timeline", "--run", str(run), "--html", str(html)], standalone_mode=False) == 0
    assert html.read_text("utf-8") == page


def test_no_text_can_end_the_script_and_nothing_else_may_run():
    text = assemble_page(PARTS.get, {"title": "</script><script>alert(1)</script>"})
    assert text.count("</script>") == 1
    assert json.loads(re.findall(r"<script>(.*)</script>", text)[0])["title"].startswith("</script>")
    (policy,) = re.findall(r'content="(.*?)"', text)
    assert "unsafe" not in policy
    assert "default-src 'none'" in policy


def conclude(reason):
    return decide([Finding(Question.RUNS, reason, "the reason")], [Question.RUNS]).to_json()


def test_a_verdict_is_quoted_as_verify_words_it():
    for reason, verdict in (Code.PASSED, "PASS"), (Code.CRASH, "FAIL"), (Code.STOPPED, "INCONCLUSIVE"):
        shown = describe_verdict([{"rule": "no-loss", "status": "PASS", "detail": "3"}, conclude(reason)])
        assert (shown["verdict"], shown["text"]) == (verdict, f"{verdict}: the reason.")
        assert (shown["rules"], shown["quotes"]) == ([("PASS", "no-loss", "3")], [])
    assert describe_verdict([]) is None


def test_a_quoted_event_is_not_shown_as_json():
    line = {"line": 7, "source": "2.jsonl", "text": '{"event":"ok","session":"2","seq":3,"mono":1}'}
    broken = {"rule": "no-loss", "status": "FAIL", "detail": "", "counterexample": {"what": "lost", "places": [line]}}
    assert describe_verdict([broken, conclude(Code.BROKEN_RULE)])["quotes"] == [("", [("2.jsonl 7", "ok: session 2, seq 3")])]


# --- a running cluster ---


def test_each_round_is_told_once_and_only_when_late_votes_have_had_their_time():
    maker, asked, numbers = FakeCluster(), [], []
    feed = Listener(maker, lambda start, end: asked.append((start, end)) or [ShownMessage(1, 0, "0", "x")])
    for step in range(6):
        maker.round(0, 3)
        feed.listen(float(step))
        assert feed.take_update(step + SETTLE_SECONDS / 2).rows == []
        numbers += [row[0] for row in feed.take_update(step + SETTLE_SECONDS * 1.5).rows]
    assert numbers == list(range(2, 8))
    assert list(feed.rows) == numbers
    assert asked[0][0] == 0
    assert asked[-1][1] == len(maker.file)
    whole = page_data(maker)
    assert [row[:9] for row in feed.rows.values()] == [row[:9] for row in whole["rounds"]], (
        "live and recorded pages show the same"
    )


@pytest.mark.parametrize("first_logs", [[], [4]])
def test_the_page_has_the_past_of_an_idle_cluster_whose_logs_are_read_after_its_processes(first_logs):
    feed = Listener(maker := FakeCluster(), nodes=range(5))
    expected = page_data(maker)["states"]["moments"]
    feed.record_processes(dict.fromkeys(range(5), "running"), maker.now + 5_000_000, maker.ts + 5, 0.0)
    feed.take_update(9.0)
    late_logs = {node: maker.logs[node] for node in range(5) if node not in first_logs}
    for node in late_logs:
        maker.logs[node] = []
    feed.listen(10.0)
    feed.take_update(10.0)
    for node, log in late_logs.items():
        maker.logs[node] = log
    feed.listen(11.0)
    feed.take_update(11.0 + MAX_WAIT)
    assert "election" in [moment.kind for moment in expected]
    assert feed.builder.states.moments == expected


def test_a_round_is_told_again_when_a_vote_on_it_is_read_late():
    feed = Listener(maker := FakeCluster(), nodes=range(5))
    maker.round(0)
    late_log = maker.logs[4]
    maker.logs[4] = []
    feed.listen(0.0)
    (early,) = feed.take_update(MAX_WAIT).rows
    maker.logs[4] = late_log
    feed.listen(9.0)
    (revised,) = feed.take_update(10.0).rows
    assert early[:10] != revised[:10] == page_data(maker)["rounds"][0][:10]


def test_a_leader_is_down_before_its_successor_is_elected_although_the_engine_reports_it_afterwards():
    feed = Listener(maker := FakeCluster(), nodes=range(5))
    maker.now += 5_000_000
    maker.kill(0)
    feed.record_processes({0: "running"}, maker.now + 1, maker.ts, 0.0)
    maker.now += 1000
    maker.elect(1)
    feed.listen(0.0)
    feed.take_update(MAX_WAIT)
    feed.record_processes({0: "down"}, maker.now + 2_000_000, maker.ts + 2, 2.0)
    feed.take_update(2.0)
    assert [moment.text for moment in feed.builder.states.moments[-2:]] == [
        "The leader, node 0, is down.",
        "Node 1 has three of five votes, and leads term 2.",
    ]
    assert max(len(frame.content["leaders"]) for frame in feed.builder.states.frames) == 1


def test_a_round_that_is_never_written_does_not_hold_up_the_others():
    feed = Listener(maker := FakeCluster())
    maker.round(0)
    maker.logs[0] = [event for event in maker.logs[0] if event["event"] != "written"]
    feed.listen(0.0)
    assert feed.take_update(SETTLE_SECONDS * 2).rows == []
    assert [row[0] for row in feed.take_update(WRITE_TIMEOUT * 1.1).rows] == [2]


def test_a_death_is_told_with_its_time_although_the_node_is_back():
    feed = Listener(maker := FakeCluster())
    maker.round(0)
    feed.listen(0.0)
    feed.take_update(1.0)
    died = maker.now
    maker.now += 3_000_000
    maker.start(4)
    feed.listen(4.0)
    update = feed.take_update(4.0 + MAX_WAIT)
    (down,) = [band for band in update.between["bands"] if band[3] == "down"]
    assert down[0] == 4
    assert abs(down[1] + (feed.origin or 0) - died) < 10_000
    assert feed.take_update(6.0).between is None, "nothing is new"


def test_a_node_that_was_frozen_by_hand_is_told():
    feed = Listener(maker := FakeCluster())
    feed.listen(0.0)
    row = {"ts": maker.ts, "mono": maker.now + 1, "verb": "pause", "what": "cluster_sync_3"}
    feed.set_manual_actions(parse_manual_actions([json.dumps(row).encode()]), 0.0)
    update = feed.take_update(MAX_WAIT)
    assert [moment.kind for moment in update.states.moments if moment.nodes == [2]] == ["paused"], "and not resumed yet"
    assert [(band[3], band[6]) for band in update.between["bands"]] == [("paused", True)]


def observe(feed, maker, second, processes):
    """Let a second pass, and the engine report these processes. Return the bands of the lanes."""
    maker.now += 1_000_000
    feed.record_processes(processes, maker.now, maker.ts, second)
    feed.take_update(second + MAX_WAIT)
    return [(band.lane, band.kind, band.is_open) for band in feed.diagram.bands if band.downtime]


@pytest.mark.parametrize("process", ["paused", "down"])
def test_a_node_has_a_band_as_soon_as_the_engine_reports_it_although_no_command_is_recorded(process):
    feed = Listener(maker := FakeCluster())
    feed.listen(0.0)
    assert observe(feed, maker, 2.0, {2: process}) == [(2, process, True)]
    if process == "down":
        maker.start(2)
        feed.listen(4.0)
    assert observe(feed, maker, 4.0, {2: "running"}) == [(2, process, False)]


def test_a_band_names_its_command_although_that_is_recorded_after_the_engine_has_reported_the_effect():
    feed = Listener(maker := FakeCluster())
    maker.kill(2)
    feed.listen(0.0)
    observe(feed, maker, 2.0, {2: "down"})
    row = {"ts": maker.ts, "mono": maker.now + 1, "verb": "kill", "what": "cluster_sync_3"}
    feed.set_manual_actions(parse_manual_actions([json.dumps(row).encode()]), 4.0)
    assert [band[-1] for band in feed.take_update(4.0 + MAX_WAIT).between["bands"]] == ["killed"]


def test_the_fault_of_a_node_that_is_down_is_listed_as_long_as_it_is_on_its_disk():
    feed = Listener(maker := FakeCluster())
    maker.log_event(2, "fault", after=1000, fault="skew", detail={"kind": "skew", "from": [2], "amount": 5.0})
    feed.listen(0.0)
    observe(feed, maker, 2.0, {2: "down"})
    (row,) = feed.builder.states.frames[-1].content["faults"]
    assert row["note"] == "node 2 went down with it"
    for second, ids, listed in ((4.0, [row["id"]], [row]), (6.0, [], [])):
        maker.now += 1_000_000
        feed.record_stored_faults({2: frozenset(ids)}, maker.now, maker.ts, second)
        feed.take_update(second + MAX_WAIT)
        assert feed.builder.states.frames[-1].content["faults"] == listed
    moment = feed.builder.states.moments[-1]
    assert (moment.kind, moment.text) == ("heal", f"A fault has ended: {row['title']}.")


def test_a_node_without_a_vote_log_is_down_from_its_kill_to_its_start():
    feed, rows = RoundFeed(lambda *_: [], range(3)), []
    feed.origin = 0
    for second, command, is_down in ((1, "kill", True), (2, "start", False)):
        rows.append(json.dumps({"ts": second, "mono": second * 10**6, "verb": command, "what": "cluster_sync_2"}).encode())
        feed.set_manual_actions(parse_manual_actions(rows), second - MAX_WAIT)
        assert [(band[0], band[3], band[6]) for band in feed.take_update(second).between["bands"]] == [(1, "down", is_down)]


def test_an_idle_node_dies_when_the_others_lose_it():
    maker = FakeCluster(3)
    maker.log_event(0, "peer_down", after=60_000_000, peer=1, reason="closed")
    bands = page_data(maker)["between"]["bands"]
    (down_since,) = [start for _, start, _, kind, *_ in bands if kind == "down"]
    assert down_since >= 60_000_000


def test_of_the_past_only_what_happened_between_the_rounds_is_shown():
    maker, feed, reader = sample_run(), RoundFeed(lambda *_: []), LogReader()
    for log in maker.logs.values():
        for line in read_state_lines(map(encode, log), until=2 * EPOCH):
            feed.add_event(reader.read(line), is_shown=False)
    update = feed.take_update(WRITE_TIMEOUT * 2)
    assert update.rows == []
    assert update.states.moments == page_data(maker)["states"]["moments"]


def test_a_followed_message_gets_its_round_although_it_was_not_sampled_and_a_node_is_silent(tmp_path):
    feed = Listener(maker := FakeCluster(), nodes=range(5))
    feed.listen(0.0)
    feed.take_update(MAX_WAIT)
    for _ in range(2):
        maker.round(*[3] * 20)
    (tmp_path / "output.txt").write_bytes(maker.file)
    lines = [line for node in (0, 2, 3, 4) for line in maker.log_lines(node) if mentions_round(line, 3)]
    entries = partial(SharedFileReader(tmp_path / "output.txt").read_messages, keep="39")
    (row,) = feed.build_single_round(list(map(LogReader().read, lines)), 3, entries)
    assert (row[0], row[8][0], row[10][-1].text) == (3, 3, "39")


def test_of_nodes_that_log_no_votes_the_file_tells(tmp_path):
    maker, feed, text = FakeCluster(3), RoundFeed(lambda *_: []), SharedFileReader(tmp_path / "output.txt")
    assert text.read_new_rounds() == []
    maker.round(0, 2)
    (tmp_path / "output.txt").write_bytes(maker.file + b"Container 1 \n")
    feed.show_exchanges(100.0, 0, 100.0)
    exchanges = feed.exchanges
    exchanges.add_file_rounds(text.read_new_rounds(), 105_000_000)
    maker.round(1)
    (tmp_path / "output.txt").write_bytes(maker.file)
    exchanges.add_file_rounds(text.read_new_rounds(), 107_000_000)
    exchanges.add_file_rounds([], 109_000_000)
    rows = feed.take_update(0.0).rows
    assert [(row[0], row[1], row[6]) for row in rows] == [(1, 0, 2), (2, 5_000_000, 1)]
    assert rows[1][10][0][0] == 6


@pytest.mark.long
def test_what_a_new_viewer_gets_is_bounded_and_reaches_back_to_the_begin():
    feed = Listener(maker := FakeCluster(3))
    for step in range(2 * MAX_ROUNDS // 100):
        for _ in range(100):
            maker.round(0)
        feed.listen(float(step))
        feed.take_update(step + 0.9)
    numbers = list(feed.rows)
    assert len(numbers) <= MAX_ROUNDS
    assert numbers[0] < 50
    assert numbers[-100:] == list(range(numbers[-1] - 99, numbers[-1] + 1)), "the latest are complete"


# --- who may do what ---

OWN = {"host": "127.0.0.1:8765"}


def guard(*, is_shared: bool = True, now: list[float] | None = None) -> Guard:
    clock = now if now is not None else [0.0]
    return Guard(frozenset({"localhost"}), "secret", is_shared, lambda: clock[0])


@pytest.mark.parametrize(
    ("headers", "is_admitted"),
    [
        (OWN, True),
        ({"host": "LOCALHOST:8765", "origin": "http://localhost:8765"}, True),
        ({}, False),
        ({"host": "evil.example:8765"}, False),  # a name that its owner has pointed at this machine
        ({"host": "127.0.0.1", "origin": "http://127.0.0.1"}, True),  # --port 80
        ({"host": "localhost:9000", "origin": "http://localhost:9000"}, True),  # ssh -L 9000:localhost:8765
        ({"host": "[::1]:9000"}, True),
        ({"host": "192.168.1.20:8765"}, True),  # not the address that was chosen for the guests
        ({"host": "192.168.1.20.evil.example:8765"}, False),
        (OWN | {"origin": "http://127.0.0.1:3000"}, False),  # another server on this machine
        (OWN | {"origin": "http://evil.example"}, False),
        (OWN | {"origin": "null"}, False),
        (OWN | {"sec-fetch-site": "cross-site"}, False),
        (OWN | {"sec-fetch-site": "same-origin"}, True),
    ],
)
def test_other_sites_and_names_are_refused(headers, is_admitted):
    assert guard().is_same_origin(headers) is is_admitted


@pytest.mark.parametrize(("key", "may"), [("secret", True), ("", False), ("Secret", False), ("sécret", False)])
def test_only_who_has_the_secret_may_act(key, may):
    assert guard().is_presenter({"x-votesync-key": key}) is may


def test_guests_write_now_and_then_and_only_if_the_page_is_shared():
    now = [0.0]
    mine = guard(now=now)
    assert mine.check_guest_message("a", "hello") == ""
    assert "seconds" in mine.check_guest_message("a", "again")
    assert mine.check_guest_message("b", "x" * (MAX_TEXT + 1)) != ""
    now[0] += GUEST_PAUSE
    assert mine.check_guest_message("a", "again") == ""
    now[0] += 1
    assert [mine.check_guest_message(f"guest {n}", "hi") for n in range(MAX_GUEST_RATE)] == [""] * MAX_GUEST_RATE
    assert "Too many guests" in mine.check_guest_message("one too many", "hi")
    assert guard(is_shared=False).check_guest_message("a", "hello") != ""


def test_the_presenter_can_switch_the_messages_of_guests_off():
    mine = guard()
    mine.guests_may_write = False
    assert mine.check_guest_message("a", "hello") == "The presenter has switched messages off."


def test_the_page_of_a_new_run_knows_that_guests_may_not_write():
    mine = guard()
    mine.guests_may_write = False
    published = {}
    LiveHandlers(mine, SimpleNamespace(publish=published.__setitem__), None, {})
    assert published == {"guestsMayWrite": False}


def test_the_row_of_a_round_is_drawn_again_when_a_later_leader_has_written_it():
    maker = FakeCluster(3)
    maker.kill_leader_mid_round(decided=True)
    line_counts = {node: len(log) for node, log in maker.logs.items()}
    maker.now += 13_000_000
    maker.elect(1)
    feed = RoundFeed(lambda *_: [], range(3))
    reader = LogReader()
    rows = []
    for now, is_before_election in ((0, True), (20, False)):
        for node, count in line_counts.items():
            lines = maker.log_lines(node)
            for line in lines[:count] if is_before_election else lines[count:]:
                feed.add_event(reader.read(line, now))
        rows += feed.take_update(now + 10).rows
    assert [(state, duration // 1_000_000) for _, _, duration, state, *_ in rows] == [("decided", 0), ("written", 13)]
