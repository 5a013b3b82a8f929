"""The space-time diagram: its arrows, bars and bands, and every output format."""

import io
import json
import re
from collections import Counter
from itertools import pairwise
from xml.etree import ElementTree

import pytest
from rich.console import Console

from tests.support import snapshots
from tests.support.pages import page_data
from tests.support.run_builders import FakeCluster, sample_run, verdict_rows
from votesync_cli.evidence.votelog.downtimes import Downtime
from votesync_cli.views.explain.explanation import build_explanation
from votesync_cli.views.terminal import UNLIMITED_WIDTH
from votesync_cli.views.timeline.axis import Axis
from votesync_cli.views.timeline.diagram import STALE_WRITE_TEXT, WHOLE_RUN, DiagramScope, Timeline, Violation, draw_timeline
from votesync_cli.views.timeline.shiviz import render_shiviz
from votesync_cli.views.timeline.svg import render_svg
from votesync_cli.views.timeline.text import lines, spoken
from votesync_cli.views.timeline.verdict import add_violations, read_verdict


def drawn(maker: FakeCluster | None = None, choice: DiagramScope = WHOLE_RUN) -> Timeline:
    return draw_timeline((maker or sample_run()).recording(), choice)


def of_round(picture: Timeline, index: int) -> Counter[str]:
    return Counter(arrow.kind for arrow in picture.arrows if arrow.round == index)


# --- the model ---


def test_every_vote_has_a_ballot_that_led_to_it_and_comes_back_to_the_leader():
    picture = drawn()
    assert [of_round(picture, 2)[kind] for kind in ("ballot", "vote", "late")] == [4, 2, 2]
    assert of_round(picture, 3)["refusal"] == 1
    for arrow in picture.arrows:
        assert arrow.arrives >= arrow.t
        if arrow.kind == "vote":
            assert picture.points[arrow.cause].kind == "vote"
            assert picture.points[arrow.effect].kind == "decided"


@pytest.mark.parametrize("persist_us", [300, 400_000])
def test_the_page_lists_a_round_with_the_times_of_explain(persist_us):
    maker = sample_run()
    for event in maker.merged_events():
        if event["event"] == "written":
            event["late"] = {}
        elif event["event"] == "vote" and event["ok"] and event["node"] == 4:
            event["persist_us"] = persist_us
    recording = maker.recording()
    kinds = {"ballot": "proposed", "vote": "vote", "decided": "decided", "grant": "granted", "turn": "wrote"}
    for row in page_data(maker, recording)["rounds"]:
        explanation = build_explanation("made", recording, recording.traces[row[0]], None, None)
        explained = {(step.t - explanation.start_time, step.node, step.kind) for step in explanation.steps}
        listed = [(t, node, kinds[kind]) for t, node, kind, _ in row[9] if kind in kinds]
        assert {*listed} <= explained
        assert listed == sorted(listed, key=lambda entry: entry[0])
        assert [t >= persist_us for t, node, kind in listed if (node, kind) == (4, "vote")] == [True]


def test_the_permission_passes_between_writers_and_only_one_holds_it():
    picture = drawn()
    bars = [bar for bar in picture.bars if bar.round == 2]
    assert [bar.lane for bar in bars] == [1, 0, 3]
    for one, next_one in pairwise(bars):
        assert one.end == next_one.start
    ways = [(a.kind, a.lane, a.to) for a in picture.arrows if a.round == 2 and a.kind in ("grant", "pass", "written")]
    assert ways == [("grant", 0, 1), ("pass", 1, 0), ("pass", 0, 3), ("written", 3, 0)]


def test_a_stalled_writer_holds_the_permission_until_it_is_granted_again():
    bars = [(bar.lane, bar.attempt, bar.sure) for bar in drawn().bars if bar.round == 4]
    assert bars == [(3, 0, False), (0, 1, True)]
    stalled = next(bar for bar in drawn().bars if bar.lane == 3 and bar.round == 4)
    assert stalled.end - stalled.start == 250_000


def test_a_stale_write_is_shown_as_harmless():
    maker = sample_run()
    maker.log_event(3, "turn", term=1, after=1_000_000, round=4, attempt=0, turns=[[0, 454, 513]], position=513)
    assert [(mark.lane, mark.round) for mark in drawn(maker).points if mark.stale] == [(3, 4)]
    assert STALE_WRITE_TEXT in text(drawn(maker))
    assert "stale write, harmless" in "".join(render_svg(drawn(maker), "t"))


def test_a_fault_is_a_band_from_injection_to_heal():
    (band,) = [band for band in drawn().bands if band.kind == "cut"]
    assert (band.lane, band.end - band.start) == (3, 20_000)


def test_cuts_that_split_the_cluster_are_shown_as_a_partition():
    maker = FakeCluster(3)
    for number, (one, other) in enumerate((([0], [1, 2]), ([1, 2], [0]))):
        rule = {"id": number, "kind": "cut", "from": one, "to": other, "amount": 0.0, "jitter": 0.0, "left_ms": None}
        maker.log_event(0, "fault", fault="cut", detail=rule)
    maker.log_event(0, "heal", after=5000, fault="cut")
    (band,) = drawn(maker).bands
    assert (band.kind, band.text) == ("partition", "partition 0 / 1,2")


def test_a_killed_node_is_down_until_it_restarts():
    maker = sample_run()
    maker.now += 700_000
    maker.start(4)
    (band,) = [band for band in drawn(maker).bands if band.kind == "down"]
    assert band.lane == 4
    assert band.end - band.start >= 700_000


def test_a_node_that_catches_up_votes_after_its_band_has_ended():
    maker = FakeCluster(3)
    first = maker.round(0)
    maker.kill(0)
    maker.elect(1)
    last = maker.round(1)
    maker.now += 9_000_000
    maker.start(0)
    maker.log_event(0, "vote", after=500, first=first + 1, round=last, digest="", ok=True)
    maker.round(1)
    picture = drawn(maker, DiagramScope(first, last))
    assert [point.kind for point in picture.points if point.lane == 0][-3:] == ["start", "follow", "vote"]
    svg = "".join(render_svg(picture, "t"))
    band = re.search(r'<rect class="down" x="([\d.]+)" y="[\d.]+" width="([\d.]+)" height="36"', svg)
    vote = re.search(rf'translate\(([\d.]+) \d+\)" r="3.6"><title>node 0, round {last}:', svg)
    assert float(band[1]) + float(band[2]) < float(vote[1])


def test_a_fault_is_healed_in_the_diagram_before_the_vote_that_it_has_delayed():
    maker = FakeCluster(3)
    maker.log_event(2, "fault", fault="cut", detail={"kind": "cut", "from": [0], "to": [2]})
    number = maker.round(0, silent={2})
    maker.log_event(2, "heal", after=5_000_000, fault="cut")
    maker.log_event(2, "vote", after=500, first=number, round=number, digest="", ok=True)
    assert [fault.ending for fault in drawn(maker, DiagramScope(number, number)).faults] == ["healed"]


def test_a_manually_paused_node_has_a_band():
    recording = sample_run().recording()
    start = recording.events[0].t
    recording.observed = [Downtime(3, start + 10_000, start + 30_000, "pause"), Downtime(2, 0, 1, "pause")]
    (band,) = [band for band in draw_timeline(recording).bands if band.kind == "paused"]
    assert (band.lane, band.start, band.end) == (3, 10_000, 30_000)


def test_a_node_that_is_dead_at_the_end_is_down_since_its_last_event():
    maker = FakeCluster(3)
    maker.log_event(0, "peer_down", after=5000, peer=2, reason="connection lost")
    maker.now += 5000
    maker.round(0, silent={2})
    assert [band.lane for band in drawn(maker).bands] == [2]


def test_an_election_has_requests_votes_and_followers():
    kinds = Counter(arrow.kind for arrow in drawn().arrows if arrow.round is None)
    assert kinds["asks"] == kinds["leads"] == 8
    assert kinds["elects"] == 4


def test_clients_have_lanes_on_request():
    assert drawn().lanes == [f"node {node}" for node in range(5)]
    picture = drawn(choice=DiagramScope(clients=True))
    assert picture.lanes[5:] == ["client 0", "client 1", "client 2", "client 3", "client 4"]
    sends = [(picture.lanes[a.lane], picture.lanes[a.to]) for a in picture.arrows if a.kind == "send"]
    assert ("client 3", "node 3") in sends
    assert len([a for a in picture.arrows if a.kind == "ack"]) == len(sends) == 8
    assert [mark.t for mark in picture.points] == sorted(mark.t for mark in picture.points)


def test_selected_rounds_are_drawn_with_the_events_in_between():
    picture = drawn(choice=DiagramScope(3, 4))
    assert [spell.round for spell in picture.rounds] == [3, 4]
    assert {mark.round for mark in picture.points} == {3, 4, None}
    assert {mark.kind for mark in picture.points if mark.round is None} == {"fault", "heal"}
    assert min(spell.start for spell in picture.rounds) == 0


def test_the_diagram_is_available_as_json():
    rows = list(drawn().to_json())
    assert rows[0]["lanes"][0] == "node 0"
    assert Counter(row["is"] for row in rows[1:])["holds"] == len(drawn().bars)
    json.dumps(rows)


# --- violations ---


@pytest.mark.parametrize(("line", "index"), [(1, 2), (2, 2), (7, 2), (8, 3), (13, 4), (18, 6)])
def test_a_violation_is_marked_at_the_round_of_its_line(line, index):
    maker = sample_run()
    picture, failed = drawn(maker), read_verdict(map(json.dumps, verdict_rows(line, violations=2)))
    add_violations(picture, maker.recording(), failed, maker.file_lines())
    (violation,) = picture.violations
    spell = next(spell for spell in picture.rounds if spell.round == index)
    assert (violation.round, violation.start, violation.end) == (index, spell.start, spell.end)
    assert violation.text == "its time is less (the first of 2)"


def test_a_violation_in_a_vote_log_or_a_history_is_marked_there():
    maker = sample_run()
    picture = drawn(maker)
    place = {"line": 3, "text": json.dumps({"event": "ok", "session": "4", "seq": 1}), "source": "client_5.jsonl"}
    rows = [
        {"rule": "no-loss", "status": "FAIL", "counterexample": {"what": "lost", "places": [place]}},
        {"rule": "one-writer", "status": "FAIL", "counterexample": {"what": "two", "places": [], "votes": [{"round": 4}]}},
    ]
    add_violations(picture, maker.recording(), rows, ())
    assert [(violation.rule, violation.round) for violation in picture.violations] == [("no-loss", 3), ("one-writer", 4)]


def test_a_violation_without_a_place_becomes_a_note():
    maker = sample_run()
    picture = drawn(maker)
    add_violations(picture, maker.recording(), [{"rule": "complete", "status": "FAIL", "detail": "open"}], ())
    assert not picture.violations
    assert "complete" in picture.notes[0]


@pytest.mark.parametrize("text", ["", "{}", "[1]", "no json", '{"rule":"order","status":"PASS"}'])
def test_an_invalid_verdict_is_rejected(text):
    with pytest.raises(ValueError, match=r"Expecting value|no line"):
        read_verdict(text.splitlines())


# --- files ---


def test_the_svg_is_well_formed_and_has_every_arrow_and_every_lane():
    picture = drawn()
    root = ElementTree.fromstring("".join(render_svg(picture, "a <b> & c")))
    name = "{http://www.w3.org/2000/svg}"
    assert root.findtext(f"{name}title") == "a <b> & c"
    assert len([r for r in root.iter(f"{name}rect") if r.get("class") == "hold"]) == len(picture.bars) + 1  # the legend's
    assert {t.text for t in root.iter(f"{name}text")} >= set(picture.lanes)
    votes = [p for p in root.iter(f"{name}path") if p.get("class") == "vote" and p.get("fill") == "none"]
    assert len(votes) == len([a for a in picture.arrows if a.kind == "vote"])


def test_no_labels_overlap_in_the_svg():
    maker = FakeCluster(3)
    for number in range(6):
        maker.round(number % 3)
    picture = drawn(maker)
    picture.rounds = [spell._replace(end=spell.end + 9000) for spell in picture.rounds]  # the next one begins before it ends
    picture.violations = [Violation(f"rule-{n}", picture.rounds[1].start, picture.rounds[1].end, 3, "") for n in range(5)]
    root = ElementTree.fromstring("".join(render_svg(picture, "t")))
    rows: dict[str, list[tuple[float, str]]] = {}
    for text in root.iter("{http://www.w3.org/2000/svg}text"):
        rows.setdefault(str(text.get("y")), []).append((float(text.get("x") or 0), text.text or ""))
    for row in rows.values():
        for (x, name), (next_x, _) in pairwise(sorted(row)):
            assert x + 6 * len(name) <= next_x, name


def test_in_shiviz_each_host_counts_its_own_events_and_knows_what_its_messages_knew():
    out = "".join(render_shiviz(drawn()))
    pattern, delimiter, body = out.split("\n", 2)
    assert delimiter == ""
    matches = list(re.finditer(pattern.replace("?<", "?P<"), body))
    assert len(matches) == len(drawn().points)
    clocks: dict[str, list[dict[str, int]]] = {}
    for each in matches:
        clocks.setdefault(each["host"], []).append(json.loads(each["clock"]))
    for host, seen in clocks.items():
        assert [clock[host] for clock in seen] == list(range(1, len(seen) + 1))
        for one, next_one in pairwise(seen):
            assert all(next_one[other] >= many for other, many in one.items())
    decisions = [json.loads(each["clock"]) for each in matches if each["event"].startswith("decided")]
    assert all(len(clock) >= 3 for clock in decisions)


def test_in_shiviz_an_event_comes_after_everything_it_depends_on():
    seen: Counter[str] = Counter()
    for line in "".join(render_shiviz(drawn(choice=DiagramScope(clients=True)))).splitlines()[2::2]:
        host, _, clock = line.partition(" ")
        seen[host] += 1
        assert all(seen[other] >= many for other, many in json.loads(clock).items())


# --- the axis ---


def test_idle_time_is_shortened_and_marked():
    axis = Axis([0, 100, 2000, 3000, 1_003_000, 1_004_000])
    assert (axis.position_of(0), axis.position_of(1_004_000)) == (0.0, axis.length)
    assert axis.position_of(3000) > axis.length / 3
    ((place, us),) = axis.breaks
    assert us == 1_000_000
    assert axis.position_of(3000) < place < axis.position_of(1_003_000)


def test_busy_time_is_never_shortened():
    times = [0, 100, 1_000_100, 1_000_200]
    assert Axis(times).breaks
    assert not Axis(times, [(0, 50), (40, 1_000_200)]).breaks
    assert Axis(times, [(0, 100), (1_000_100, 1_000_200)]).breaks


def test_events_of_short_rounds_far_apart_are_distinguishable():
    rounds = [[start + t for t in (0, 300, 420, 1100, 1900, 2100)] for start in range(0, 1_000_000, 100_000)]
    axis = Axis([t for times in rounds for t in times], [(times[0], times[-1]) for times in rounds])
    for times in rounds:
        assert min(axis.position_of(b) - axis.position_of(a) for a, b in pairwise(times)) >= 4


def test_the_axis_is_monotonic_and_stays_within_its_bounds():
    axis = Axis([5, 900, 7, 7, 100_000], min_length=50.0, max_length=60.0)
    places = [axis.position_of(t) for t in range(0, 110_000, 500)]
    assert places == sorted(places)
    assert 50.0 <= axis.length <= 60.0
    assert not Axis([3]).breaks


# --- the terminal ---


def text(picture: Timeline, width: int = UNLIMITED_WIDTH) -> str:
    console = Console(file=io.StringIO(), width=width, color_system=None)
    return "".join(f"{line.rstrip()}\n" for line in lines(picture, console))


def test_the_output_fits_and_matches_its_snapshot():
    snapshots.assert_view_matches("timeline", lambda width: text(drawn(), width))


def test_the_ascii_output_with_clients_matches_its_snapshot():
    shown = text(drawn(choice=DiagramScope(2, 3, clients=True))).encode("ascii", "votesync.ascii").decode()
    assert "\\" not in shown, "every sign has its own in ASCII"
    snapshots.assert_matches("timeline_ascii", shown)


def test_the_plain_output_matches_its_snapshot():
    shown = "\n".join(spoken(drawn())) + "\n"
    assert shown.isascii()
    snapshots.assert_matches("timeline_plain", shown)


def test_a_kill_or_pause_that_reaches_beyond_the_chosen_rounds_keeps_its_time_and_length():
    maker = FakeCluster()
    maker.round(0)
    killed_at = maker.now
    maker.kill(3)
    maker.now += 6_000_000
    number = maker.round(0, silent={4})
    maker.now += 32_000_000
    maker.start(3)
    recording = maker.recording()
    recording.observed = [Downtime(3, killed_at, maker.now, "kill"), Downtime(4, killed_at, killed_at + 9_000_000, "pause")]
    lines = list(spoken(draw_timeline(recording, DiagramScope(number, number))))
    assert lines[:2] == [
        "at 0.0000 seconds: node 3 was killed 6.00 seconds earlier, for 38.0 seconds",
        "at 0.0000 seconds: node 4 was paused 6.00 seconds earlier, for 9.00 seconds",
    ]
