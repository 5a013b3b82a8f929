"""A node with LOGS=text says what `tail --plain` says about its events."""

import json

import pytest

from node_runtime.protocol.sentences import ROUND_EXPLANATION
from node_runtime.text_log import Narrator
from tests.support.event_samples import SAMPLES, sample_fields
from votesync_cli.evidence.votelog.events import CLUSTER_EVENT_KINDS, LogReader
from votesync_cli.evidence.votelog.wording import merge_reports


def event(kind, **more):
    return {"ts": 1.0, "mono": 5, "node": 0, "event": kind, "term": 1, **more}


def narrate(*events):
    narrator = Narrator()
    return [sentence for each in events for sentence in narrator.narrate(each)]


def grant(turn, turns, absent=()):
    return event("grant", round=7, turn=turn, attempt=turn, turns=turns, more=0, absent=list(absent), reason="")


@pytest.mark.parametrize("kind", sorted(CLUSTER_EVENT_KINDS))
@pytest.mark.parametrize("flag", [False, True])
def test_a_node_says_the_sentence_of_tail_unless_the_event_is_routine(kind, flag):
    samples = SAMPLES | {bool: flag, int: int(flag)}
    logged = event(kind, **sample_fields(kind, samples))
    read = LogReader().read(json.dumps(logged))
    assert narrate(logged) == ([] if read.is_routine else [merge_reports([read])[0].text])


def test_a_second_outage_is_told():
    lost = event("peer_down", peer=1, reason="")
    assert narrate(lost, event("peer_up", peer=1), lost) == ["node 0 lost node 1"] * 2


def test_the_leader_says_who_proposed_a_round_and_who_held_the_permission():
    events = [
        event("ballot", round=7, digest="a", count=3, offset=0, size=90, messages={"1": [2, 5], "2": [1, 4]}),
        event("decided", round=7, digest="a", votes={"2": 300, "0": 100}, quorum_us=300),
        grant(0, [[2, 1, 0, 30], [1, 2, 30, 90]]),
        grant(1, [[1, 2, 30, 90]], absent=[1]),
        event("written", round=7, position=90, late={"1": 900}, took_us=2000),
    ]
    *explanation, empty_rounds, sentence = narrate(*events)
    assert tuple(explanation) == ROUND_EXPLANATION
    assert empty_rounds == ("Rounds 1 to 6 have no messages, so they are not in the file.")
    assert sentence == "round 7, term 1: node 0 proposed 3 messages; majority with 2 votes; permission: node 2 -> 0 (for 1)"


@pytest.mark.parametrize(
    ("node_count", "turn_count", "ending"),
    [
        pytest.param(5, 5, "node 4 -> 3 -> 2 -> 1 -> 0", id="the assignment"),
        pytest.param(64, 500, "node 63 -> 62 -> 61 -> 60 -> 59 and 495 more", id="the largest cluster"),
    ],
)
def test_the_sentence_of_a_round_fits_on_two_lines_after_the_prefix_of_compose(node_count, turn_count, ending):
    turns = [[(-1 - turn) % node_count, 1, turn, turn + 1] for turn in range(turn_count)]
    *_, sentence = narrate(
        event("ballot", round=7, digest="a", count=turn_count, offset=90, size=90, messages={}),
        event("decided", round=7, digest="a", votes=dict.fromkeys(map(str, range(node_count)), 1), quorum_us=300),
        grant(0, turns),
        event("written", round=7, position=180, late={}, took_us=2000),
    )
    assert sentence.endswith(ending)
    assert len(f"votesync-cluster_sync_1-1  | {sentence}") <= 2 * 80


def test_a_follower_says_once_why_it_votes_no():
    no = event("vote", first=3, round=3, digest="", ok=False, reason="unsorted")
    (sentence,) = narrate(no, no, no)
    assert sentence.startswith("node 0 votes no on round 3: the messages are not sorted.")
    assert len(narrate(no, no | {"round": 4}, no | {"ok": True})) == 2


@pytest.mark.parametrize("name", ["my_note", "leader", "ballot", "fault"])
def test_an_event_that_does_not_match_a_declaration_is_told_as_a_note(name):
    assert narrate(event(name, x="{e}")) == [f"node 0 logs {name}: x='{{e}}'"]
