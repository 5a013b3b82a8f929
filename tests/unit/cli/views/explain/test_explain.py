"""Why a block is where it is: its position in the file, its history in the logs, and its longest wait."""

import json

import pytest

from tests.support import snapshots
from tests.support.run_builders import FakeCluster, sample_run
from votesync_cli.evidence.votelog.blocks import RoundQuery, find_round
from votesync_cli.evidence.votelog.downtimes import Downtime
from votesync_cli.evidence.votelog.recording import Recording
from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.views.explain.explanation import Explanation, build_explanation
from votesync_cli.views.explain.lookup import explain_message, explain_place, explain_round
from votesync_cli.views.page import page_in_words, render_page_text


def answer(maker: FakeCluster, wanted: RoundQuery, question: str = "made") -> Explanation:
    """What is told of a block of the made-up run, or of its round."""
    if place := find_round(maker.file_lines(), wanted):
        return explain_place(question, place, maker.index_votes(), maker.history_lines)
    return wanted.message and explain_message(question, wanted.message, maker.index_votes(), maker.history_lines)


@pytest.mark.parametrize(("line", "session", "at"), [(1, "1", 0), (2, "1", 0), (3, "0", 1), (6, "3", 2), (8, "0", 0)])
def test_a_line_is_resolved_to_its_block_and_position_in_the_round(line, session, at):
    place = find_round(sample_run().file_lines(), RoundQuery(line=line))
    assert (place.block.session, place.blocks.index(place.block)) == (session, at)


@pytest.mark.parametrize(
    "wanted", [RoundQuery(line=99), RoundQuery(message=("9", 1)), RoundQuery(message=("3", 3)), RoundQuery(offset=7)]
)
def test_a_missing_message_is_not_found(wanted):
    assert find_round(sample_run().file_lines(), wanted) is None


def test_an_open_round_is_found_too():
    place = find_round(sample_run().file_lines()[:2], RoundQuery(line=1))
    assert (place.end, place.last_line) == (None, None)


def test_the_steps_are_in_order_from_sending_to_acknowledgement():
    explanation = answer(sample_run(), RoundQuery(message=("0", 1)))
    first = list(dict.fromkeys(step.kind for step in explanation.steps))
    assert first == ["sent", "proposed", "vote", "decided", "granted", "wrote", "written", "acked"]
    assert sum(wait.us for wait in explanation.waits) == explanation.steps[-1].t - explanation.start_time


@pytest.mark.parametrize("is_sent_known", [True, False])
@pytest.mark.parametrize("logged_late_us", [0, 13_300])
def test_the_sentences_have_the_times_of_the_tables(logged_late_us, is_sent_known):
    maker = sample_run()
    original = answer(maker, RoundQuery(message=("0", 1)))
    winner = original.trace.winner
    winner.decided = winner.decided.copy_with(quorum_us=max(1, winner.decided.quorum_us - logged_late_us))
    original.trace.turns[:] = [turn.copy_with(t=turn.t + logged_late_us) for turn in original.trace.turns]
    original.trace.written[:] = [event.copy_with(t=event.t + logged_late_us) for event in original.trace.written]
    message = original.message if is_sent_known else None
    explanation = build_explanation("made", maker.recording(), original.trace, original.file_round, message)
    times = {step.kind: step.t - explanation.start_time for step in explanation.steps}
    waits = {wait.stage: wait.us for wait in explanation.waits}
    assert waits["decided"] == times["decided"] - times["proposed"]
    at = f" at {format_duration(times['decided'])}" if is_sent_known else ""
    assert any(why.endswith(f"{at}, {format_duration(waits['decided'])} after the proposal.") for why in explanation.why)
    total = times["acked" if is_sent_known else "written"]
    assert any(why.endswith(f"out of {format_duration(total)} in total.") for why in explanation.why)


def test_a_rejection_has_its_reason_and_an_uncounted_vote_is_late():
    explanation = answer(sample_run(), RoundQuery(line=8))
    votes = {step.node: step.text for step in explanation.steps if step.kind == "vote"}
    assert votes[2].startswith("node 2 voted no: session")
    assert votes[4].endswith("after the decision")
    assert "its leader" in votes[0]


def test_a_vote_that_the_leader_never_counted_is_dated_after_its_journal_write():
    recording, where = sample_run().recording(), find_round(sample_run().file_lines(), RoundQuery(line=1))
    trace = next(trace for trace in recording.traces.values() if trace.winner and trace.winner.ballot)
    (report, *_) = trace.written
    node = next(iter(report.late))
    trace.written[:] = [report.copy_with(late={})]
    trace.votes[:] = [vote.copy_with(persist_us=400_000) if vote.node == node else vote for vote in trace.votes]
    logged_at = next(vote.t for vote in trace.votes if vote.node == node)
    explanation = build_explanation("made", recording, trace, where, None)
    vote = next(step for step in explanation.steps if step.kind == "vote" and step.node == node)
    assert vote.text.endswith("(its journal took 400ms), which was not needed")
    assert (vote.t, vote.is_exact) == (logged_at + 400_000, True)


def test_a_stalled_turn_is_the_longest_wait_of_its_round():
    explanation = answer(sample_run(), RoundQuery(message=("3", 2)))
    assert explanation.longest_wait.stage == "anew"
    assert explanation.longest_wait.us == 250_000
    assert explanation.longest_wait.text == "for node 3, whose turn stalled"
    assert [step.node for step in explanation.steps if step.kind == "wrote"] == [0]


def test_the_separator_line_is_explained_as_the_end_of_its_round():
    explanation = answer(sample_run(), RoundQuery(line=7), "7")
    assert explanation.why[0] == "Line 7 is the end of round 2, which has 3 blocks (lines 1 to 7, from byte 0)."


def test_the_writer_and_the_granting_node_are_named():
    (row,) = answer(sample_run(), RoundQuery(message=("0", 1))).to_json()
    assert [(turn["writer"], turn["from"]) for turn in row["turns"]] == [(1, 0), (0, 1), (3, 0)]
    assert row["file"]["position"] == 2
    assert "Node 0 wrote it (turn 1); node 1 passed it the permission." in row["why"]
    json.dumps(row)


def test_a_manually_paused_writer_is_named():
    recording = sample_run().recording()
    stalled = recording.traces[4].timeouts[0].t
    recording.observed = [Downtime(3, stalled - 250_000, stalled + 1_000_000, "pause"), Downtime(2, 0, 1, "pause")]
    explanation = build_explanation("r4", recording, recording.traces[4], None, None)
    assert [step.text for step in explanation.steps if step.kind == "happening"] == ["node 3 was paused, for 1.25s"]


def test_a_stale_writer_is_explained_as_harmless():
    maker = sample_run()
    position = maker.recording().traces[4].written[0].position
    maker.log_event(3, "turn", term=1, after=1_000_000, round=4, attempt=0, turns=[[0, 0, position]], position=position)
    explanation = answer(maker, RoundQuery(message=("3", 2)))
    assert any("stale permission" in step.text and step.node == 3 for step in explanation.steps)
    assert next(step.text for step in explanation.steps if step.kind == "wrote").startswith("node 0")


def test_missing_histories_and_logs_are_reported():
    maker = sample_run()
    recording = Recording()
    explanation = build_explanation("1", recording, None, find_round(maker.file_lines(), RoundQuery(line=1)), None)
    assert explanation.exit_code == 3
    assert len(explanation.missing) == 2
    assert explanation.why[0].startswith("Lines 1 and 2 are block 1 of 3")


def test_a_round_of_which_only_votes_are_logged_is_explained():
    maker = sample_run()
    maker.logs[0].clear()
    recording = maker.recording()
    explanation = build_explanation("r2", recording, recording.traces[2], None, None)
    assert [step.node for step in explanation.steps] == [1, 2, 3, 4]
    assert explanation.missing[0].startswith("This round's ballot is in no log")


def test_a_replaced_version_of_the_round_is_mentioned():
    maker = sample_run()
    maker.log_event(1, "ballot", term=0, at=maker.now - 50_000, round=3, digest="other", count=1, offset=0, size=9, messages={})
    recording = maker.recording()
    explanation = build_explanation("r3", recording, recording.traces[3], None, None)
    assert any(step.kind == "replaced" for step in explanation.steps)
    assert any("never decided" in sentence for sentence in explanation.why)


def test_events_of_another_boot_are_placed_by_wall_clock_time():
    maker = sample_run()
    for event in maker.logs[4]:
        event["mono"] += 10**12
    recording = maker.recording()
    assert recording.wall_clock_events == len(maker.logs[4])
    assert max(event.t for event in recording.events) < 10**9


def test_the_output_fits_and_matches_its_snapshot():
    snapshots.assert_view_matches(
        "explain", lambda width: render_page_text(answer(sample_run(), RoundQuery(message=("3", 2))).page, width)
    )


def test_the_ascii_output_matches_its_snapshot():
    shown = render_page_text(answer(sample_run(), RoundQuery(line=8)).page).encode("ascii", "votesync.ascii").decode()
    assert "\\" not in shown, "every sign has its own in ASCII"
    snapshots.assert_matches("explain_ascii", shown)


def test_the_plain_output_matches_its_snapshot():
    shown = "\n".join(page_in_words(answer(sample_run(), RoundQuery(message=("3", 2))).page)) + "\n"
    assert shown.isascii()
    snapshots.assert_matches("explain_plain", shown)


def test_a_skewed_clock_does_not_move_a_nodes_events():
    maker = FakeCluster()
    with maker.clock_ahead(3):
        maker.round(3)
    maker.round(3)
    recording = maker.recording()
    assert [event.t for event in recording.events] == [event["mono"] for event in maker.merged_events()]
    assert recording.wall_clock_events == 0


def test_a_round_that_its_leader_did_not_finish_is_explained_up_to_the_next_election():
    maker = FakeCluster(3)
    maker.round(0)
    maker.kill_leader_mid_round(decided=False)
    number = maker.index
    maker.now += 5_000_000
    maker.fault(1, "cut", 20_000_000)
    maker.elect(1)
    maker.round(1)
    explanation = explain_round("", number, maker.index_votes(), maker.file_lines())
    assert explanation.faults == ("cut 1 -> 0",)
    assert "node 1 was elected leader of term 2" in [step.text for step in explanation.steps]
    assert any(why.endswith("The next leader, node 1, was elected 25.0s after the proposal.") for why in explanation.why)


def test_a_message_whose_round_has_no_logged_decision_has_not_waited_for_its_acknowledgement():
    maker = FakeCluster(3)
    proposal = maker.propose([maker.send(1)])
    maker.vote(proposal)
    maker.now += 20_000_000
    maker.elect(1)
    maker.log_history("1", "ok", seq=1, round=proposal.index, offset=0)
    explanation = explain_message("", ("1", 1), maker.index_votes(), maker.history_lines)
    assert explanation.longest_wait.text == "to be decided and written, during the election of node 1"


def test_a_round_that_a_later_leader_has_written_waited_for_the_election():
    maker = FakeCluster()
    maker.kill_leader_mid_round(decided=True)
    maker.now += 13_000_000
    maker.elect(1)
    explanation = explain_round("", 2, maker.index_votes(), maker.file_lines())
    assert explanation.longest_wait.text == "to be written, during the election of node 1"
    assert explanation.longest_wait.us == pytest.approx(13_000_000, abs=10_000)
    assert "node 1 learned that round 2 was fully written" in [step.text for step in explanation.steps]


def test_a_round_that_the_next_leader_has_replaced_was_never_written():
    maker = FakeCluster()
    maker.propose_lost_rounds(rows=[maker.send(0)])
    maker.elect(1)
    maker.round(1, 2)
    maker.elect(2)
    assert "written" not in [step.kind for step in explain_round("", 2, maker.index_votes(), maker.file_lines()).steps]
