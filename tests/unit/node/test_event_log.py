"""An edited node may log any event with any fields, and the readers of its vote log get all of them."""

import json

import pytest

from node_runtime.clock import Clock
from node_runtime.event_log import EventLog
from node_runtime.protocol import votelog
from tests.scenarios.harness import single_node
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.verify.readers.vote_evidence import decode_event


def log_event(name, **fields):
    lines = []
    events = EventLog(single_node(me=2, term=5).state, Clock(), lines.append)
    events.add(name, **fields)
    events.write_pending()
    return lines[0]


def describe(line):
    event = LogReader().read(line)
    return event.fill(event.sentence)


@pytest.mark.parametrize(
    ("fields", "said"),
    [
        ({}, ""),
        ({"x": 1, "y": "{e}"}, ": x=1, y='{e}'"),
        ({"node": 0, "ts": "now", "line": None}, ": node=0, ts='now', line=None"),
        ({"digest": b"\xff", "voters": {1}, "pairs": {(0, 1): 2}}, r": digest=b'\xff', voters={1}, pairs={(0, 1): 2}"),
    ],
)
def test_an_undeclared_event_is_logged_as_a_note(fields, said):
    line = log_event("my_note", **fields)
    assert describe(line) == f"node 2 logs my_note{said}"
    assert json.loads(line).items() >= {"event": "note", "node": 2, "term": 5, "line": 1}.items()


def test_a_declared_event_may_get_a_field_of_any_type():
    assert describe(log_event("restored", last=3, digest=b"1")) == "node 2 recovered its journal up to round 3"


def test_an_event_that_only_the_edited_node_declares_is_read_as_a_note():
    row = {"ts": 1.0, "mono": 5, "node": 1, "event": "disk_slow", "term": 1, "ms": 7}
    numbered = votelog.encode(row | {"line": 4})
    assert describe(numbered) == "node 1 logs disk_slow: ms=7"
    assert decode_event(numbered)["line"] == 4
    assert LogReader().read(votelog.encode(row)) is None, "a node of your own may print any JSON"
    assert decode_event(votelog.encode(row)) is None


def test_a_vote_says_how_many_of_the_logged_faults_are_active():
    events = EventLog(single_node().state, Clock(), bool)
    for name in "vote", "fault", "fault", "vote", "heal", "ballot", "heal", "vote":
        events.add(name)
    assert [event["faults"] for event in events.pending if "faults" in event] == [0, 2, 1, 0]
