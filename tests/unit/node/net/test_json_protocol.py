"""One conversation in JSON Lines, without sockets: the order of replies, joined acks, room, garbage."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node_runtime.net.clients.interfaces import Replies, WaitReason
from node_runtime.net.clients.json_protocol import JsonHandler, SessionOwners
from node_runtime.net.clients.pacing import SLICE
from node_runtime.protocol.blocks import DemoBlock, TimedBlock
from node_runtime.protocol.client_lines import MAX_LINE
from node_runtime.protocol.messages import RoundMessage
from tests.support.work import steps


class FakeGateway:
    """The node and the connection of one conversation; answers when the test says so."""

    def __init__(self, owners: SessionOwners | None = None) -> None:
        self.submitted: list[RoundMessage] = []
        self.replies: list[dict[str, Any]] = []
        self.is_closed = False
        self.room = True
        self.leader = True
        self.asked: list[Callable[[int | None], None]] = []
        self.handler = JsonHandler(1, self, self, owners=owners)

    def submit(self, messages: list[RoundMessage], client: Replies) -> None:
        assert client is self.handler
        self.submitted += messages

    def outage_reason(self) -> str:
        return ""

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        self.asked.append(answer)

    cluster = "test"
    cluster_id = None

    def leader_id(self) -> int:
        return 2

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
        return self.handler.feed(b"".join(json.dumps(request).encode() + b"\n" for request in requests))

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
    gateway = FakeGateway()
    gateway.say(append(3))
    gateway.handler.committed("c2", [(3, 12, 4410)])
    assert gateway.replies == [{"ok": True, "session": "c2", "seq": 3, "round": 12, "offset": 4410}]
    assert not gateway.handler.is_waiting()


@pytest.mark.parametrize("is_waiting", [True, False])
def test_invariant_58_a_session_is_in_use_exactly_while_its_writer_waits_for_an_answer(is_waiting):
    owners = SessionOwners()
    owner = FakeGateway(owners)
    owner.say({"op": "hello", "session": "c2", "writer": "first"})
    owner.asked.pop()(0)
    owner.say(append(1))
    if not is_waiting:
        owner.handler.committed("c2", rows(1, 1))
    rival = FakeGateway(owners)
    rival.say({"op": "hello", "session": "c2", "writer": "second"})
    rival.asked.pop()(1)
    assert rival.replies[0].get("in_use", False) is is_waiting
    owner.say(append(2))
    assert [message.seq for message in owner.submitted] == ([1, 2] if is_waiting else [1])


def test_an_old_duplicate_is_acknowledged_as_a_duplicate():
    gateway = FakeGateway()
    gateway.say(append(3))
    gateway.handler.committed("c2", [(3, 12, 4410)], is_duplicate=True)
    assert gateway.replies == [{"ok": True, "session": "c2", "seq": 3, "round": 12, "offset": 4410, "duplicate": True}]


def test_each_append_gets_its_own_reply_and_a_batch_a_single_one():
    gateway = FakeGateway()
    gateway.say(append(1), append(2), batch(3, 5), append(8))
    gateway.handler.committed("c2", rows(1, 8))
    assert [(r["seq"], r.get("first")) for r in gateway.replies] == [(1, None), (2, None), (7, 3), (8, None)]
    assert gateway.replies[2] == {"ok": True, "session": "c2", "seq": 7, "first": 3, "round": 12, "offset": 700}


def test_the_ack_of_a_batch_never_spans_rounds_or_batches():
    gateway = FakeGateway()
    gateway.say(batch(1, 4), batch(5, 2))
    gateway.handler.committed("c2", [*rows(1, 1, 11), *rows(2, 3, 12)])
    gateway.handler.committed("c2", rows(4, 6, 13))
    spans = [(r["first"], r["seq"], r["round"]) for r in gateway.replies]
    assert spans == [(1, 1, 11), (2, 3, 12), (4, 4, 13), (5, 6, 13)]


def test_an_error_waits_for_the_answers_of_lower_numbers():
    gateway = FakeGateway()
    gateway.say(append(1), append(2), append(3, "bad\n"), append(3))
    assert gateway.heard() == []
    gateway.handler.committed("c2", rows(1, 1))
    assert gateway.heard() == [1]
    gateway.handler.committed("c2", rows(2, 3))
    assert gateway.heard() == [2, 3, -3]


def test_an_error_does_not_wait_for_other_sessions():
    gateway = FakeGateway()
    gateway.say(append(1), append(1, "bad\n", "c3"))
    assert gateway.heard() == [-1]


def test_a_gap_waits_too_and_has_the_expected_number():
    gateway = FakeGateway()
    gateway.say(append(1), append(5), append(6))
    gateway.handler.failed("c2", 5, "gap", "2 comes first", True, 2)
    gateway.handler.failed("c2", 6, "gap", "2 comes first", True, 2)
    assert gateway.heard() == []
    gateway.handler.committed("c2", rows(1, 1))
    assert [r.get("expected") for r in gateway.replies] == [None, 2, 2]
    assert gateway.heard() == [1, -5, -6]
    assert not gateway.handler.is_waiting()


@settings(max_examples=60)
@given(st.lists(st.sampled_from(["good", "bad", "gap"]), max_size=12), st.data())
def test_no_reply_of_a_session_overtakes_a_lower_one(kinds, data):
    """Whatever goes wrong in between, and however the node bundles its answers."""
    gateway = FakeGateway()
    seq = 0
    before: dict[int, int] = {}
    for kind in kinds:
        if kind == "good":
            seq += 1
            gateway.say(append(seq))
        elif kind == "bad":
            before.setdefault(seq + 1, seq)
            gateway.say(append(seq + 1, "\x00"))
        else:
            before.setdefault(seq + 2, seq)
            gateway.say(append(seq + 2))
            gateway.handler.failed("c2", seq + 2, "gap", "", True, seq + 1)
    done = 0
    while done < seq:
        upto = data.draw(st.integers(done + 1, seq))
        gateway.handler.committed("c2", rows(done + 1, upto))
        done = upto
    numbers = gateway.heard()
    assert [number for number in numbers if number > 0] == list(range(1, seq + 1))
    assert len(numbers) == len(kinds)
    highest = 0
    for number in numbers:
        highest = max(highest, number)
        assert number > 0 or highest >= before[-number], "an error overtook an ack that was due before it"
    assert not gateway.handler.is_waiting()


def test_when_the_queue_is_full_appends_wait_but_status_is_answered():
    gateway = FakeGateway()
    gateway.room = False
    left = gateway.say({"op": "status"}, append(1, "é"), append(2), {"op": "status"})
    assert gateway.replies == [{"ok": True, "role": "leader"}]
    assert gateway.handler.wait_reason is WaitReason.CAPACITY
    assert gateway.submitted == []
    gateway.room = True
    assert gateway.handler.feed(left + b'{"op":') == b'{"op":'
    assert [m.seq for m in gateway.submitted] == [1, 2]
    assert gateway.submitted[0].block.endswith("é\n".encode())
    assert len(gateway.replies) == 2
    assert gateway.handler.wait_reason is WaitReason.MORE_INPUT


def test_an_incomplete_line_behind_a_full_queue_waits_only_for_its_client():
    gateway = FakeGateway()
    whole = json.dumps(append(1)).encode() + b"\n"
    gateway.room = False
    left = gateway.handler.feed(whole + whole[:20])
    assert gateway.handler.wait_reason is WaitReason.CAPACITY
    gateway.room = True
    left = gateway.handler.feed(left)
    assert left == whole[:20]
    assert gateway.handler.wait_reason is WaitReason.MORE_INPUT
    assert gateway.handler.feed(left) == whole[:20]
    assert gateway.handler.wait_reason is WaitReason.MORE_INPUT, "nobody would read on"


def test_nothing_waits_if_the_last_line_fills_the_queue():
    gateway = FakeGateway()
    whole = json.dumps(append(1)).encode() + b"\n"
    assert gateway.handler.feed(whole + b"{") == b"{"
    gateway.room = False
    assert gateway.handler.feed(b"{") == b"{"
    assert gateway.handler.wait_reason is WaitReason.MORE_INPUT


def test_invariant_57_hello_is_answered_once_a_majority_has_confirmed_it():
    gateway = FakeGateway()
    gateway.say({"op": "hello", "session": "c2"}, {"op": "hello", "session": "c3"})
    assert gateway.replies == []
    assert gateway.handler.is_waiting(), "a client that has sent its last request still gets the answer"
    gateway.asked[0](7)
    gateway.asked[1](None)
    assert gateway.replies[0] == {"ok": True, "session": "c2", "last_seq": 7, "node": 1, "leader": 2, "cluster": "test"}
    assert (gateway.replies[1]["session"], gateway.replies[1]["code"], gateway.replies[1]["retry"]) == ("c3", "no_quorum", True)
    assert "recover" not in gateway.replies[1]["error"]
    assert not gateway.handler.is_waiting()


def test_an_invalid_request_gets_an_error_and_the_connection_stays_open():
    gateway = FakeGateway()
    gateway.say({"op": "dance"}, {}, append(0), {"op": "hello", "session": ""}, append(1))
    assert [r["code"] for r in gateway.replies] == ["bad_request", "bad_request", "bad_seq", "bad_session"]
    assert [m.seq for m in gateway.submitted] == [1]
    assert not gateway.is_closed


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
    gateway = FakeGateway()
    first = json.dumps(append(1)).encode() + b"\n"
    assert gateway.handler.feed(first + data) == b""
    assert [m.seq for m in gateway.submitted] == [1]
    assert len(gateway.replies) == 1
    assert gateway.replies[0]["ok"] is False
    assert gateway.is_closed


@given(st.binary(max_size=200), st.integers(1, 20))
def test_no_bytes_in_any_chunks_raise_an_exception(data, size):
    gateway = FakeGateway()
    left = b""
    for start in range(0, len(data), size):
        if not gateway.is_closed:
            left = gateway.handler.feed(left + data[start : start + size])
    if not gateway.is_closed:
        gateway.handler.feed_eof(left)


@given(st.integers(1, 400), st.integers(1, 30))
def test_chunk_boundaries_do_not_matter(size, count):
    data = b"".join(json.dumps(append(seq, "é" * seq)).encode() + b"\r\n\n" for seq in range(1, count + 1))
    gateway = FakeGateway()
    left = b""
    for start in range(0, len(data), size):
        left = gateway.handler.feed(left + data[start : start + size])
    assert left == b""
    assert [m.seq for m in gateway.submitted] == list(range(1, count + 1))


def test_the_last_line_may_lack_its_newline_but_has_to_be_complete():
    gateway = FakeGateway()
    left = gateway.handler.feed(json.dumps(append(1)).encode())
    gateway.handler.feed_eof(left)
    assert [m.seq for m in gateway.submitted] == [1]
    gateway.handler.feed_eof(b'{"op":"append","session":"c2","seq":2,"time":2,"message":"tor')
    assert len(gateway.submitted) == 1
    assert gateway.is_closed


def test_answered_sessions_take_no_memory():
    gateway = FakeGateway()
    for number in range(100):
        gateway.say(append(1, session=f"s{number}"))
        gateway.handler.committed(f"s{number}", rows(1, 1))
    assert not gateway.handler.is_waiting()
    assert len(gateway.handler._sessions) == 0


def test_invariant_52_a_flood_of_invalid_requests_behind_a_waiting_one_closes_the_connection():
    gateway = FakeGateway()
    gateway.say(append(1))
    for _ in range(20):
        gateway.say(*[append(2, "\x00")] * 100)
    assert gateway.is_closed


@pytest.mark.parametrize("stride", [2, -2])
def test_invariant_61_the_work_for_appends_with_gaps_grows_as_they_do(stride):
    def refuse(count):
        gateway = FakeGateway()
        gateway.say(append(1))
        seqs = [10_000 + stride * number for number in range(count)]
        for start in range(0, count, SLICE):
            gateway.say(*map(append, seqs[start : start + SLICE]))
        for seq in seqs:
            gateway.handler.failed("c2", seq, "gap", "2 comes first", True, 2)
        assert gateway.replies == []
        gateway.handler.committed("c2", rows(1, 1))
        assert gateway.heard() == [1, *(-seq for seq in sorted(seqs))]

    refuse(1)  # what is done once is done
    few, many = steps(lambda: refuse(100)), steps(lambda: refuse(1000))
    assert many < 15 * few


def test_invariant_61_a_slice_of_requests_is_worked_on_at_once():
    gateway = FakeGateway()
    requests = b'{"op":"status"}\n' * (3 * SLICE)
    left = gateway.handler.feed(requests + b"{")
    assert (len(gateway.replies), len(left)) == (SLICE, len(requests) * 2 // 3 + 1)
    assert gateway.handler.wait_reason is WaitReason.CAPACITY
    left = gateway.handler.feed(gateway.handler.feed(left))
    assert (len(gateway.replies), left) == (3 * SLICE, b"{")
    assert gateway.handler.wait_reason is WaitReason.MORE_INPUT


def test_invariant_61_requests_that_add_no_message_are_counted():
    gateway = FakeGateway()
    gateway.say(append(1), append(2), batch(3, 5))
    gateway.handler.committed("c2", rows(1, 7))
    assert gateway.handler.overhead == 0
    gateway.say({"op": "status"}, {"op": "hello", "session": "c2"}, {"op": "dance"}, append(9), append(1))
    gateway.handler.committed("c2", [(1, 12, 0)], is_duplicate=True)
    gateway.handler.failed("c2", 9, "gap", "8 comes first", True, 8)
    gateway.handler.feed(b"\n")
    assert gateway.handler.overhead == 6


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["send", "wrong", "commit", "both", "fail", "room"]), st.sampled_from("ab"), st.integers(1, 2)
        )
    )
)
def test_the_short_way_answers_as_the_long_way_does(script):
    short, long = FakeGateway(), FakeGateway()
    for action, session, seq in [("send", "a", 1), *script]:
        for gateway in (short, long):
            if action in ("send", "wrong"):
                line = json.dumps(append(seq, "x" if action == "send" else "\n", session)).encode() + b"\n"
                if gateway is long or not gateway.handler.try_fast_path(line):
                    gateway.handler.feed(line)
            elif action == "fail":
                gateway.handler.failed(session, seq, "no_quorum", "try again", True)
            elif action == "room":
                gateway.room = not gateway.room
            else:
                gateway.handler.committed(session, rows(1, 2) if action == "both" else rows(seq, seq))
        assert (short.replies, short.submitted, short.handler.is_waiting()) == (
            long.replies,
            long.submitted,
            long.handler.is_waiting(),
        )


def test_invariant_87_the_short_way_needs_the_token_too():
    gateway, line = FakeGateway(), json.dumps(append(1)).encode() + b"\n"
    assert not JsonHandler(1, gateway, gateway, "secret").try_fast_path(line)
    assert gateway.handler.try_fast_path(line)


def say_hello(gateway: FakeGateway, **fields: object) -> dict[str, Any]:
    gateway.say({"op": "hello", "session": "c2", **fields})
    if gateway.asked:
        gateway.asked.pop()(0)
    return gateway.replies.pop()


def test_a_writer_takes_a_session_from_an_idle_one_but_not_from_one_that_waits():
    owners = SessionOwners()
    first, second, third = (FakeGateway(owners) for _ in range(3))
    assert "in_use" not in say_hello(first, writer="1")
    assert "in_use" not in say_hello(second, writer="2")
    assert not first.handler.try_fast_path(json.dumps(append(1)).encode() + b"\n")
    first.say(append(1), append(1, session="other"))
    assert [(reply["seq"], reply["code"]) for reply in first.replies] == [(1, "session_taken")]
    assert [message.session for message in first.submitted] == ["other"]
    second.say(append(1))
    assert say_hello(third, writer="3")["in_use"]
    assert "in_use" not in say_hello(third, writer="2"), "the same writer on a new connection"


@pytest.mark.parametrize("writer", [7, ["a"], "x" * 65])
def test_an_invalid_writer_is_refused(writer):
    assert say_hello(FakeGateway(), writer=writer)["code"] == "bad_request"


@pytest.mark.parametrize(
    ("own", "expected", "is_accepted"), [("a", "a", True), ("a", None, True), (None, "b", True), ("a", "b", False)]
)
def test_a_node_refuses_a_client_of_another_cluster_of_the_same_name(own, expected, is_accepted):
    gateway = FakeGateway()
    gateway.cluster_id = own
    assert say_hello(gateway, cluster="test", cluster_id=expected)["ok"] is is_accepted
    assert gateway.is_closed is not is_accepted


@pytest.mark.parametrize(
    ("hellos", "mark"),
    [
        pytest.param([{}], bytes, id="a user's client"),
        pytest.param([{}, {"demo": True}], DemoBlock, id="a demo client"),
        pytest.param([{"demo": "yes"}], bytes, id="another value"),
        pytest.param([{"match_time": True}, {"demo": True}], TimedBlock, id="the time still has to match"),
    ],
)
def test_only_the_blocks_of_a_client_that_has_declared_itself_are_demo_blocks(hellos, mark):
    gateway = FakeGateway()
    for fields in hellos:
        gateway.handler.feed(json.dumps({"op": "hello", "session": "7", **fields}).encode() + b"\n")
    assert gateway.handler.try_fast_path(b'{"op":"append","session":"7","seq":1,"time":5,"message":"1"}\n')
    gateway.handler.feed(b'{"op":"append","session":"7","seq":2,"messages":[[6,"2"],[7,"3"]]}\n')
    assert [type(message.block) for message in gateway.submitted] == [mark] * 3
