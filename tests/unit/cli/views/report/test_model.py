"""The content of a report on fictitious runs: votes, leaders, waits, moments, tables, and its Markdown."""

import json
from dataclasses import replace

import pytest

from node_runtime.protocol.faults import FaultRule, Injection
from tests.support import snapshots
from tests.support.run_builders import EPOCH, FakeCluster, sample_run
from tests.support.verify_builders import write_history
from votesync_cli.cluster.project.node_names import NUMBERED
from votesync_cli.commands.report import compute_report
from votesync_cli.evidence.reading.finders import find_recorded_evidence
from votesync_cli.evidence.votelog.downtimes import FOREVER, Downtime
from votesync_cli.evidence.votelog.fault_history import FaultPeriod, build_fault_history
from votesync_cli.evidence.votelog.incidents import list_incidents
from votesync_cli.evidence.votelog.recording import list_commanded_downtimes, parse_manual_actions
from votesync_cli.evidence.votelog.vote_stats import find_leadership_periods
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.views.report import tables
from votesync_cli.views.report.clients import summarize_clients
from votesync_cli.views.report.event_rows import manual_action_rows
from votesync_cli.views.report.highlights import MAX_DRAWN, REASON_KINDS
from votesync_cli.views.report.markdown import code_block, escape_markdown, render_markdown


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    """The report of the story."""
    return sample_run().report(tmp_path_factory.mktemp("story"))


# --- votes, turns, leaders ---


def test_each_node_has_its_votes_turns_and_terms(model):
    own = {node.node: node for node in model.votes.nodes}
    assert (own[0].yes, own[0].terms, own[2].terms) == (4, 1, 1)
    assert dict(own[2].no) == {"session": 1}
    assert all(node.yes + node.late + node.silent + sum(node.no.values()) == 4 for node in own.values())
    assert sum(node.turns for node in own.values()) == 3 + 2 + 2 + 1
    assert (model.votes.elections, model.votes.terms, model.votes.stalls) == (2, 2, 1)
    assert model.votes.states == {"written": 4}


def test_a_leader_leads_until_it_steps_down(model):
    first, second = model.votes.leaderships
    assert (first.node, first.term, first.why) == (0, 1, "node 2 is in term 2")
    assert (second.node, second.term, second.why) == (2, 2, "the run ended")
    assert first.end <= second.start
    assert model.votes.leaderless == second.start - first.end


def test_a_dead_leader_leads_until_another_node_loses_contact():
    maker = FakeCluster()
    maker.round(0)
    maker.now += 500_000
    lost = maker.now
    maker.log_event(1, "peer_down", peer=0, reason="connection lost")
    maker.log_event(1, "election", after=400_000, term=2, pre=False)
    maker.log_event(1, "leader", term=2, votes=[1, 2, 3], took_us=900)
    recording = maker.recording()
    first, second = find_leadership_periods(recording.events, build_fault_history(recording))
    assert (first.end, first.why) == (lost, "the connection was lost")
    assert second.node == 1


def test_nodes_that_go_down_and_come_back_together_are_one_incident():
    fault = FaultRule("eio", (0, 2), injection=Injection("a"))
    downtimes = [
        Downtime(3, 1_500_000, 9_000_000),
        Downtime(1, 8_000_000, 9_000_000, "kill"),
        Downtime(4, 8_100_000, 9_600_000, "kill"),
        Downtime(2, 8_100_000, 9_000_000, "pause"),
        Downtime(0, 8_200_000, 20_000_000, "kill"),
    ]
    spans = [each.span for each in list_incidents([FaultPeriod(fault, 100, 3_000_000, (0, 2), "healed")], downtimes)]
    assert [span.title for span in spans] == [
        fault.title,
        "node 3 down",
        "nodes 1 and 4 killed",
        "node 2 paused",
        "node 0 killed",
    ]
    assert spans[2][:4] == (8_000_000, 9_600_000, "down", (1, 4))


def test_a_node_that_goes_from_one_downtime_to_the_next_has_not_come_back():
    downtimes = [Downtime(2, 0, 10, "pause"), Downtime(2, 10, 20, "kill"), Downtime(2, 20, 30, "remove")]
    assert [each.span.ending for each in list_incidents([], downtimes)] == ["killed", "removed", "added"]


def test_manual_actions_are_listed_and_a_pause_lasts_until_unpause():
    rows: list[object] = [
        {"ts": 1000.5, "mono": 500_000, "verb": "pause", "what": "cluster_sync_3"},
        {"ts": 1000.6, "mono": 600_000, "verb": "fault", "what": "cut 0 1"},  # the nodes tell of it
        {"ts": 1002, "mono": 2_000_000, "verb": "unpause", "what": "cluster_sync_3"},
        {"ts": 2003.0, "mono": 77, "verb": "pause", "what": "cluster_sync_1"},  # after a reboot
        {"ts": "x"},
        [1],
    ]
    actions = parse_manual_actions([*(json.dumps(row).encode() for row in rows), b"torn {"])
    events, paused = (
        manual_action_rows(actions, 1_000_000_000, (), NUMBERED),
        list_commanded_downtimes(actions, 1_000_000_000),
    )
    assert [(event.t, event.kind) for event in events] == [(500_000, "pause"), (2_000_000, "unpause"), (1_003_000_000, "pause")]
    assert paused == [Downtime(2, 500_000, 2_000_000, "pause"), Downtime(0, 1_003_000_000, FOREVER, "pause")]


def test_events_before_the_cluster_was_recreated_are_ignored():
    maker = FakeCluster()
    maker.round(0)
    for node in range(5):
        maker.log_event(node, "start", term=0, version=1, cluster="made", nodes=5, pid=2, last=0, writer="winner")
    kept = maker.recording().events
    assert {event.kind for event in kept} == {"start"}
    assert len(kept) == 5


# --- clients ---


def test_latency_is_measured_from_the_first_attempt_to_the_acknowledgement(model):
    assert model.wait.samples == 8
    own = {client.session: client for client in model.clients or ()}
    assert own["3"].wait.maximum > 250_000  # its turn stalled
    assert (own["4"].sent, own["4"].acked, own["4"].open) == (1, 1, 0)
    assert sum(bucket.samples for bucket in model.wait_histogram) == 8


def test_events_of_another_clock_are_placed_by_wall_clock_time(tmp_path):
    maker = sample_run()
    history = [row | {"mono": row["mono"] + 7_000_000_000} for row in maker.histories["3"]]  # same time of day
    people = summarize_clients(read_histories([write_history(tmp_path / "shifted.jsonl", history)]), EPOCH * 10**6)
    assert people.wall_clock_messages == 2
    assert people.sends[b"3"][0] == maker.histories["3"][1]["mono"]
    assert people.rows[0].wait == sample_run().report(tmp_path / "plain").clients[3].wait


def test_the_rates_add_up_to_the_number_of_messages(model):
    cut = model.curves.grid
    assert sum(model.curves.rate) * cut.width / 1e6 == pytest.approx(8)
    assert model.messages == 8


def test_what_was_acknowledged_after_the_file_was_read_is_counted_apart(tmp_path):
    maker = FakeCluster()
    maker.round(0, 1, 1)
    measured = maker.write_run(tmp_path / "measured")
    maker.round(0, 1)
    run = maker.write_run(tmp_path / "run")
    sizes = {run / "history" / path.name: path.stat().st_size for path in (measured / "history").iterdir()}
    size = (measured / "output.txt").stat().st_size
    model = compute_report(replace(find_recorded_evidence(run), size=size, history_sizes=sizes))
    facts = {name: (value, note) for name, value, note in tables.list_facts(model)}
    assert facts["messages"] == ("3", "in the file")
    assert facts["sent"] == ("5", "3 acknowledged; 2 more acknowledged after the file was read")
    assert model.story[-1] == (
        "Nothing was lost until the file was read. The cluster kept writing, and acknowledged 2 more messages."
    )


# --- the duration of a round ---


def inherit_round(*, decided, logged=True):
    """Return a run whose round 3 waits 13 seconds for the next leader."""
    maker = FakeCluster()
    maker.round(0)
    maker.kill_leader_mid_round(decided=decided, logged=logged)
    maker.now += 13_000_000
    maker.elect(1)
    maker.round(1)
    return maker


@pytest.mark.parametrize("decided", [False, True])
def test_a_round_lasts_until_a_later_leader_has_written_it(tmp_path, decided):
    model = inherit_round(decided=decided).report(tmp_path)
    assert model.round_duration.maximum == pytest.approx(13_000_000, abs=10_000)
    assert max(each.maximum for each in model.curves.round_durations if each) == model.round_duration.maximum
    (moment,) = [each for each in model.highlights if each.first <= 3 <= each.last]
    assert "the slowest round: 13.0s from proposal to end" in [reason.text for reason in moment.reasons]
    assert moment.svg


def test_a_round_whose_end_is_in_no_log_has_no_duration(tmp_path):
    model = inherit_round(decided=False, logged=False).report(tmp_path)
    assert (model.votes.states["written"], model.round_duration.samples) == (3, 2)
    assert all(each.p50 > 0 for each in model.curves.round_durations if each)
    (moment,) = [each for each in model.highlights if each.first <= 3 <= each.last]
    assert ">round 3</text>" in moment.svg


# --- moments ---


def test_the_slowest_round_is_drawn_however_many_elections_there_are(tmp_path):
    maker = FakeCluster()
    for number in range(2 * MAX_DRAWN):
        maker.round(0)
        maker.elect(number % 2)
        maker.round(0)
    slow = maker.propose()
    maker.now += 5_000_000
    maker.vote(slow)
    maker.decide(slow)
    maker.write(slow)
    drawn = [moment.name for moment in maker.report(tmp_path).highlights if moment.svg]
    assert (len(drawn), drawn[-1]) == (MAX_DRAWN, f"round {slow.index}")


def test_notable_moments_are_elections_stalls_rejections_and_slow_rounds(model):
    kinds = {reason.kind for moment in model.highlights for reason in moment.reasons}
    assert kinds == {"election", "stall", "refusal", "slow"}
    assert all(moment.svg.startswith("<svg") for moment in model.highlights)
    stalled = next(moment for moment in model.highlights if any(reason.kind == "stall" for reason in moment.reasons))
    assert stalled.first == 4
    assert "turn 0 of round 4 stalled: no answer from node 3 for 250ms" in [reason.text for reason in stalled.reasons]


def test_only_the_most_interesting_moments_are_drawn_and_the_others_listed(tmp_path):
    maker = FakeCluster()
    for number in range(3 * MAX_DRAWN):
        maker.round(1, stalls=None if number % 3 else 1)
        maker.round(1)
    maker.elect(1)
    maker.round(1)
    model = maker.report(tmp_path)
    shown = [moment for moment in model.highlights if moment.svg]
    assert len(shown) == MAX_DRAWN
    assert len(model.highlights) > MAX_DRAWN
    assert any(reason.kind == "election" for moment in shown for reason in moment.reasons)
    assert max(moment.rank for moment in shown) <= REASON_KINDS.index("stall")
    assert all(moment.undrawn for moment in model.highlights if not moment.svg)


def test_an_election_after_the_last_round_is_included(tmp_path):
    maker = FakeCluster()
    maker.round(1)
    maker.elect(1)
    moment = maker.report(tmp_path).highlights[-1]
    assert (moment.name, moment.last) == ("round 2 to the end", None)
    assert "leads term 2" in moment.svg


# --- words ---


def test_events_are_chronological_and_merged_over_all_nodes(model):
    texts = [event.text for event in model.events]
    assert texts[0] == "nodes 0, 1, 2, 3 and 4 started with an empty journal"
    assert "node 2 voted no on round 3: session" in texts
    assert "fault injected: cut 3 -> 0" in texts
    assert [event.t for event in model.events] == sorted(event.t for event in model.events)
    assert model.fault_spans[0].kind == "cut"


def test_a_long_table_keeps_its_first_and_last_rows(tmp_path):
    maker = FakeCluster()
    for _ in range(300):
        maker.now += 2_000_000
        maker.fault(1, "cut", 600_000)
    cut = tables.events_table(maker.report(tmp_path))
    assert len(cut.table.rows) == tables.MAX_EVENT_ROWS
    assert "rows between the first 100 and the last 100 are omitted" in cut.left_out
    assert "started" in cut.table.rows[0][2]


def test_refused_input_does_not_push_other_events_out_of_the_table(tmp_path):
    maker = FakeCluster()
    for count in range(1, 401):
        maker.log_event(0, "refused", after=1_000_000, port="peer", reason="node 3: another cluster", count=count)
        if count == 200:
            maker.fault(1, "cut", 600_000)
    table, note = tables.events_table(maker.report(tmp_path))
    kinds = [row[1] for row in table.rows if row[1] in {"refused", "fault", "heal"}]
    assert kinds == [*["refused"] * 5, "fault", "heal", *["refused"] * 5]
    assert note == "Of 400 rows about rejected input, only the first 5 and the last 5 are shown."


def test_the_report_as_json_is_one_valid_object(model):
    (row,) = model.to_json()
    again = json.loads(json.dumps(row))
    assert again["messages"] == 8
    assert again["wait"]["p99"] == model.wait.p99
    assert again["verdict"][-1]["verdict"] == "PASS"
    assert "svg" not in str([key for moment in again["highlights"] for key, value in moment.items() if value])


@pytest.mark.parametrize(
    ("plain", "marked"),
    [
        ("a|b", r"a\|b"),
        ("<img src=x>", r"\<img src=x\>"),
        ("`x` *y*", r"\`x\` \*y\*"),
        ("two\nlines", "two lines"),
        ("[a](javascript:b)", r"\[a\](javascript:b)"),
        ("&lt;", r"\&lt;"),
    ],
)
def test_text_is_escaped_in_markdown(plain, marked):
    assert escape_markdown(plain) == marked


def test_a_code_fence_is_longer_than_any_fence_inside():
    assert code_block("``` a ````").startswith("`````\n")


def test_a_short_run_has_few_intervals_so_that_its_curves_are_smooth(model):
    assert model.curves.grid.parts <= 10


def test_the_report_as_markdown(model):
    snapshots.assert_matches("report_md", "".join(render_markdown(model)))
