"""Lines of the vote log become typed events with correct times, and can be converted back to the same JSON."""

import json

import pytest

from node_runtime.protocol import votelog
from tests.support.event_samples import sample_fields
from votesync_cli.evidence.votelog.events import (
    EVENT_TYPES,
    ClusterEvent,
    LogPosition,
    LogReader,
    PeerDown,
)
from votesync_cli.evidence.votelog.wording import (
    describe_event,
    merge_reports,
)

BROKEN = ("", "{}", "Traceback", '{"ts":1,"node":0,"event":"peer_down"}', '{"ts":1,"node":0,"event":"restored","last":"x"}')


def line(ts: float, event: str, term: int = 1, **more: object) -> str:
    return json.dumps({"ts": ts, "mono": 5, "node": 0, "event": event, "term": term, **more})


def start(ts: float, last: int = 9, term: int = 1) -> str:
    return line(ts, "start", term, nodes=3, pid=1, last=last)


@pytest.mark.parametrize("kind", sorted(EVENT_TYPES))
def test_every_event_of_the_log_has_a_wording(kind):
    event = LogReader().read(line(1.0, kind, 1, **sample_fields(kind)))
    assert describe_event(event)
    if isinstance(event, ClusterEvent):
        assert merge_reports([event])[0].text.startswith(("node 0", "turn", "fault"))
        assert event.fill(event.past).startswith(("node 0", "turn", "fault")) or not event.past
        assert event.severity in {"good", "bad", "event"}


def test_an_event_has_the_logged_fields():
    event = LogReader().read(line(1.5, "peer_down", peer=2, reason="closed"))
    assert isinstance(event, PeerDown)
    own_fields = {"peer": 2, "reason": "closed", "closed": False}
    assert event.to_json() == {"event": "peer_down", "node": 0, "term": 1, "ts": 1.5, **own_fields}


@pytest.mark.parametrize("broken", BROKEN)
def test_a_line_with_missing_fields_is_not_an_event(broken):
    assert LogReader().read(broken) is None


def test_other_peoples_nodes_may_be_careless_with_optional_fields():
    vote = LogReader().read(line(1, "vote", None, first=7, round=7, ok=1, reason=None, persist_us=0.5, seq="own"))
    assert (vote.round, vote.ok, vote.reason, vote.digest, vote.persist_us, vote.term) == (7, True, "", "", None, 0)


def test_an_event_knows_the_progress_of_its_log():
    reader = LogReader()
    vote = line(2.0, "vote", 3, first=7, round=7, digest="a", ok=True, reason="yes")
    lines = [start(1.0), vote, line(3.0, "follow", 2, leader=1), start(4.0, last=0, term=0)]
    events = [event for event in map(reader.read, lines) if event is not None]
    assert [event.position_before for event in events] == [
        LogPosition(0, 1),
        LogPosition(0, 3),
        LogPosition(0, 3, 7),
        LogPosition(1, 0),
    ]


def test_times_are_correct_while_a_nodes_clock_is_skewed():
    def fault(ts, amount, left):
        return line(ts, "fault", fault="skew", detail={"kind": "skew", "amount": amount, "left_ms": left})

    log = [
        start(100.0),
        fault(3701.0, 3_600_000.0, 5000),  # at 101, until 106
        line(3702.0, "follow", leader=1),
        fault(3703.0 - 2.0, -2000.0, 1000),  # at 103, until 104
        line(3703.5 - 2.0, "heal", fault="drop"),
        line(3704.0, "heal", fault="skew"),
        line(106.0, "heal", fault="skew"),
        fault(207.0, 100_000.0, None),
        start(108.0),
    ]
    reader = LogReader()
    expected = [100.0, 101.0, 102.0, 103.0, 103.5, 104.0, 106.0, 107.0, 108.0]
    rows = [json.loads(text) | {"mono": int(ts * 1e6)} for text, ts in zip(log, expected, strict=True)]
    assert [reader.read(json.dumps(row)).ts for row in rows] == expected


@pytest.mark.parametrize("name", ["[]", "{}", "null", "7"])
def test_a_line_whose_event_is_no_name_is_no_event(name):
    assert votelog.decode(f'{{"event":{name},"node":0,"ts":1}}') is None
