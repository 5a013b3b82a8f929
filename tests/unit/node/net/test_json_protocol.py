"""One conversation in JSON Lines, without sockets: the order of replies, joined acks, room, garbage."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node_runtime.net.clients.interfaces import Replies, WaitReason
from node_runtime.net.clients.json_protocol import JsonHandler
from node_runtime.net.clients.pacing import SLICE
from node_runtime.protocol.client_lines import MAX_LINE
from node_runtime.protocol.messages import Message
from tests.support.work import steps


class Desk:
    """The node and the connection of one conversation; answers when the test says so."""

    def __init__(self) -> None:
        self.submitted: list[Message] = []
        self.replies: list[dict[str, Any]] = []
        self.is_closed = False
        self.room = True
        self.leader = True
        self.asked: list[Callable[[int | None], None]] = []
        self.talk = JsonHandler(1, self, self)

    def submit(self, messages: list[Message], client: Replies) -> None:
        assert client is self.talk
        self.submitted += messages

    def outage_reason(self) -> str:
        return ""

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        self.asked.append(answer)

    cluster = "test"

    def can_take(self, *, has_pending: bool = False) -> bool:
        return self.room

    def queue_length(self) -> int:
        return 0

    def has_leader(self) -> bool:
        return self.leader

    def status_line(self) -> str:
        return '{"ok":true,"role":"leader"}\n'

    def on_refused(self, port: str, reason: str) -> None:
        assert port == "client"

    def reply(self, text: str) -> None:
        assert text.endswith("\n")
        self.replies.append(json.loads(text))

    def refuse(self, text: str) -> None:
        self.reply(text)
        self.is_closed = True

    def schedule_processing(self) -> None: ...

    def say(self, *requests: dict[str, Any]) -> bytes:
        return self.talk.feed(b"".join(json.dumps(request).encode() + b"\n" for request in requests))

    def heard(self) -> list[Any]:
        """Each reply's seq, the wrong ones negative; then forget them."""
        replies, self.replies = self.replies, []
        return [reply["seq"] if reply["ok"] else -reply["seq"] for reply in replies]


def append(seq: int, text: str = "x", session: str = "c2") -> dict[str, Any]:
    return {"op": "append", "session": session, "seq": seq, "time": seq, "message": text}


def batch(seq: int, count: int) -> dict[str, Any]:
    return {"op": "append", "session": "c2", "seq": seq, "messages": [[1, "x"]] * count}


def rows(first: int, last: int, index: int = 12) -> list[tuple[int, int | None, int | None]]:
    return [(seq, index, seq * 100) for seq in range(first, last + 1)]


def test_the_ack_is_the_documented_one():
    desk = Desk()
    desk.say(append(3))
    desk.talk.committed("c2", [(3, 12, 4410)])
    assert desk.replies == [{"ok": True, "session": "c2", "seq": 3, "round": 12, "offset": 4410}]
    assert not desk.talk.is_waiting()


def test_an_old_duplicate_is_acknowledged_as_a_duplicate():
    desk = Desk()
    desk.say(append(3))
    desk.talk.committed("c2", [(3, 12, 4410)], is_duplicate=True)
    assert desk.replies == [{"ok": True, "session": "c2", "seq": 3, "round": 12, "offset": 4410, "duplicate": True}]


def test_each_append_gets_its_own_reply_and_a_batch_a_single_one():
    desk = Desk()
    desk.say(append(1), append(2), batch(3, 5), append(8))
    desk.talk.committed("c2", rows(1, 8))
    assert [(r["seq"], r.get("first")) for r in desk.replies] == [(1, None), (2, None), (7, 3), (8, None)]
    assert desk.replies[2] == {"ok": True, "session": "c2", "seq": 7, "first": 3, "round": 12, "offset": 700}


def test_the_ack_of_a_batch_never_spans_rounds_or_batches():
    desk = Desk()
    desk.say(batch(1, 4), batch(5, 2))
    desk.talk.committed("c2", [*rows(1, 1, 11), *rows(2, 3, 12)])
    desk.talk.committed("c2", rows(4, 6, 13))
    spans = [(r["first"], r["seq"], r["round"]) for r in desk.replies]
    assert spans == [(1, 1, 11), (2, 3, 12), (4, 4, 13), (5, 6, 13)]


def test_an_error_waits_for_the_answers_of_lower_numbers():
    desk = Desk()
    desk.say(append(1), append(2), append(3, "bad\n"), append(3))
    assert desk.heard() == []
    desk.talk.committed("c2", rows(1, 1))
    assert desk.heard() == [1]
    desk.talk.committed("c2", rows(2, 3))
    assert desk.heard() == [2, 3, -3]


def test_an_error_does_not_wait_for_other_sessions():
    desk = Desk()
    desk.say(append(1), append(1, "bad\n", "c3"))
    assert desk.heard() == [-1]


def test_a_gap_waits_too_and_has_the_expected_number():
    desk = Desk()
    desk.say(append(1), append(5), append(6))
    desk.talk.failed("c2", 5, "gap", "2 comes first", True, 2)
    desk.talk.failed("c2", 6, "gap", "2 comes first", True, 2)
    assert desk.heard() == []
    desk.talk.committed("c2", rows(1, 1))
    assert [r.get("expected") for r in desk.replies] == [None, 2, 2]
    assert desk.heard() == [1, -5, -6]
    assert not desk.talk.is_waiting()


@settings(max_examples=60)
@given(st.lists(st.sampled_from(["good", "bad", "gap"]), max_size=12), st.data())
def test_no_reply_of_a_session_overtakes_a_lower_one(kinds, data):
    """Whatever goes wrong in between, and however the node bundles its answers."""
    desk = Desk()
    seq = 0
    before: dict[int, int] = {}
    for kind in kinds:
        if kind == "good":
            seq += 1
            desk.say(append(seq))
        elif kind == "bad":
            before.setdefault(seq + 1, seq)
            desk.say(append(seq + 1, "\x00"))
        else:
            before.setdefault(seq + 2, seq)
            desk.say(append(seq + 2))
            desk.talk.failed("c2", seq + 2, "gap", "", True, seq + 1)
    done = 0
    while done < seq:
        upto = data.draw(st.integers(done + 1, seq))
        desk.talk.committed("c2", rows(done + 1, upto))
        done = upto
    numbers = desk.heard()
    assert [number for number in numbers if number > 0] == list(range(1, seq + 1))
    assert len(numbers) == len(kinds)
    highest = 0
    for number in numbers:
        highest = max(highest, number)
        assert number > 0 or highest >= before[-number], "an error overtook an ack that was due before it"
    assert not desk.talk.is_waiting()


def test_when_the_queue_is_full_appends_wait_but_status_is_answered():
    desk = Desk()
    desk.room = False
    left = desk.say({"op": "status"}, append(1, "é"), append(2), {"op": "status"})
    assert desk.replies == [{"ok": True, "role": "leader"}]
    assert desk.talk.wait_reason is WaitReason.CAPACITY
    assert desk.submitted == []
    desk.room = True
    assert desk.talk.feed(left + b'{"op":') == b'{"op":'
    assert [m.seq for m in desk.submitted] == [1, 2]
    assert desk.submitted[0].block.endswith("é\n".encode())
    assert len(desk.replies) == 2
    assert desk.talk.wait_reason is WaitReason.MORE_INPUT


def test_an_incomplete_line_behind_a_full_queue_waits_only_for_its_client():
    desk = Desk()
    whole = json.dumps(append(1)).encode() + b"\n"
    desk.room = False
    left = desk.talk.feed(whole + whole[:20])
    assert desk.talk.wait_reason is WaitReason.CAPACITY
    desk.room = True
    left = desk.talk.feed(left)
    assert left == whole[:20]
    assert desk.talk.wait_reason is WaitReason.MORE_INPUT
    assert desk.talk.feed(left) == whole[:20]
    assert desk.talk.wait_reason is WaitReason.MORE_INPUT, "nobody would read on"


def test_nothing_waits_if_the_last_line_fills_the_queue():
    desk = Desk()
    whole = json.dumps(append(1)).encode() + b"\n"
    assert desk.talk.feed(whole + b"{") == b"{"
    desk.room = False
    assert desk.talk.feed(b"{") == b"{"
    assert desk.talk.wait_reason is WaitReason.MORE_INPUT


def test_invariant_57_hello_is_answered_once_a_majority_has_confirmed_it():
    desk = Desk()
    desk.say({"op": "hello", "session": "c2"}, {"op": "hello", "session": "c3"})
    assert desk.replies == []
    assert desk.talk.is_waiting(), "a client that has sent its last request still gets the answer"
    desk.asked[0](7)
    desk.asked[1](None)
    assert desk.replies[0] == {"ok": True, "session": "c2", "last_seq": 7}
    assert (desk.replies[1]["session"], desk.replies[1]["code"], desk.replies[1]["retry"]) == ("c3", "no_quorum", True)
    assert "`votesync recover`" in desk.replies[1]["error"]
    assert not desk.talk.is_waiting()


def test_an_invalid_request_gets_an_error_and_the_connection_stays_open():
    desk = Desk()
    desk.say({"op": "dance"}, {}, append(0), {"op": "hello", "session": ""}, append(1))
    assert [r["code"] for r in desk.replies] == ["bad_request", "bad_request", "bad_seq", "bad_session"]
    assert [m.seq for m in desk.submitted] == [1]
    assert not desk.is_closed


@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\nHost: x\r\n",
        b"\xff\xfe\n",
        b'{"op":"append","x":"\xff"}\n',
        b"[]\n",
        b"x" * (MAX_LINE + 1),
        b'{"op":"status","x":"' + b"x" * MAX_LINE + b'"}\n',
        b'{"op":"status","x":"' + "é".encode() * 40_000 + b'"}\n',
    ],
)
def test_garbage_gets_one_error_line_and_earlier_requests_are_processed(data):
    desk = Desk()
    first = json.dumps(append(1)).encode() + b"\n"
    assert desk.talk.feed(first + data) == b""
    assert [m.seq for m in desk.submitted] == [1]
    assert len(desk.replies) == 1
    assert desk.replies[0]["ok"] is False
    assert desk.is_closed


@given(st.binary(max_size=200), st.integers(1, 20))
def test_no_bytes_in_any_chunks_raise_an_exception(data, size):
    desk = Desk()
    left = b""
    for start in range(0, len(data), size):
        if not desk.is_closed:
            left = desk.talk.feed(left + data[start : start + size])
    if not desk.is_closed:
        desk.talk.feed_eof(left)


@given(st.integers(1, 400), st.integers(1, 30))
def test_chunk_boundaries_do_not_matter(size, count):
    data = b"".join(json.dumps(append(seq, "é" * seq)).encode() + b"\r\n\n" for seq in range(1, count + 1))
    desk = Desk()
    left = b""
    for start in range(0, len(data), size):
        left = desk.talk.feed(left + data[start : start + size])
    assert left == b""
    assert [m.seq for m in desk.submitted] == list(range(1, count + 1))


def test_the_last_line_may_lack_its_newline_but_has_to_be_complete():
    desk = Desk()
    left = desk.talk.feed(json.dumps(append(1)).encode())
    desk.talk.feed_eof(left)
    assert [m.seq for m in desk.submitted] == [1]
    desk.talk.feed_eof(b'{"op":"append","session":"c2","seq":2,"time":2,"message":"tor')
    assert len(desk.submitted) == 1
    assert desk.is_closed


def test_answered_sessions_take_no_memory():
    desk = Desk()
    for number in range(100):
        desk.say(append(1, session=f"s{number}"))
        desk.talk.committed(f"s{number}", rows(1, 1))
    assert not desk.talk.is_waiting()
    assert len(desk.talk._sessions) == 0


def test_invariant_52_a_flood_of_invalid_requests_behind_a_waiting_one_closes_the_connection():
    desk = Desk()
    desk.say(append(1))
    for _ in range(20):
        desk.say(*[append(2, "\x00")] * 100)
    assert desk.is_closed


@pytest.mark.parametrize("stride", [2, -2])
def test_invariant_61_the_work_for_appends_with_gaps_grows_as_they_do(stride):
    def refuse(count):
        desk = Desk()
        desk.say(append(1))
        seqs = [10_000 + stride * number for number in range(count)]
        for start in range(0, count, SLICE):
            desk.say(*map(append, seqs[start : start + SLICE]))
        for seq in seqs:
            desk.talk.failed("c2", seq, "gap", "2 comes first", True, 2)
        assert desk.replies == []
        desk.talk.committed("c2", rows(1, 1))
        assert desk.heard() == [1, *(-seq for seq in sorted(seqs))]

    refuse(1)  # what is done once is done
    few, many = steps(lambda: refuse(100)), steps(lambda: refuse(1000))
    assert many < 15 * few


def test_invariant_61_a_slice_of_requests_is_worked_on_at_once():
    desk = Desk()
    requests = b'{"op":"status"}\n' * (3 * SLICE)
    left = desk.talk.feed(requests + b"{")
    assert (len(desk.replies), len(left)) == (SLICE, len(requests) * 2 // 3 + 1)
    assert desk.talk.wait_reason is WaitReason.CAPACITY
    left = desk.talk.feed(desk.talk.feed(left))
    assert (len(desk.replies), left) == (3 * SLICE, b"{")
    assert desk.talk.wait_reason is WaitReason.MORE_INPUT


def test_invariant_61_requests_that_add_no_message_are_counted():
    desk = Desk()
    desk.say(append(1), append(2), batch(3, 5))
    desk.talk.committed("c2", rows(1, 7))
    assert desk.talk.overhead == 0
    desk.say({"op": "status"}, {"op": "hello", "session": "c2"}, {"op": "dance"}, append(9), append(1))
    desk.talk.committed("c2", [(1, 12, 0)], is_duplicate=True)
    desk.talk.failed("c2", 9, "gap", "8 comes first", True, 8)
    desk.talk.feed(b"\n")
    assert desk.talk.overhead == 6


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["send", "wrong", "commit", "both", "fail", "room"]), st.sampled_from("ab"), st.integers(1, 2)
        )
    )
)
def test_the_short_way_answers_as_the_long_way_does(script):
    short, long = Desk(), Desk()
    for action, session, seq in [("send", "a", 1), *script]:
        for desk in (short, long):
            if action in ("send", "wrong"):
                line = json.dumps(append(seq, "x" if action == "send" else "\n", session)).encode() + b"\n"
                if desk is long or not desk.talk.try_fast_path(line):
                    desk.talk.feed(line)
            elif action == "fail":
                desk.talk.failed(session, seq, "no_quorum", "try again", True)
            elif action == "room":
                desk.room = not desk.room
            else:
                desk.talk.committed(session, rows(1, 2) if action == "both" else rows(seq, seq))
        assert (short.replies, short.submitted, short.talk.is_waiting()) == (
            long.replies,
            long.submitted,
            long.talk.is_waiting(),
        )


def test_invariant_87_the_short_way_needs_the_token_too():
    desk, line = Desk(), json.dumps(append(1)).encode() + b"\n"
    assert not JsonHandler(1, desk, desk, "secret").try_fast_path(line)
    assert desk.talk.try_fast_path(line)
