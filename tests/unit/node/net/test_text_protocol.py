"""The assignment's text protocol, without sockets: one message at a time, one reply per request, no duplicates."""

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.errors import ClientProtocolError
from node_runtime.net.clients.interfaces import Replies
from node_runtime.net.clients.text_protocol import TextHandler, parse_text_message, parse_timestamp
from node_runtime.protocol.client_lines import MAX_LINE
from node_runtime.protocol.messages import MAX_TIME, RoundMessage


class FakeGateway:
    """The node and the connection of one conversation; the test decides."""

    def __init__(self) -> None:
        self.submitted: list[RoundMessage] = []
        self.replies: list[str] = []
        self.is_closed = False
        self.room = True
        self.leader = True
        self.left = b""
        self.handler = TextHandler("t1-ab-1", 1, self, self)

    def submit(self, messages: list[RoundMessage], client: Replies) -> None:
        assert client is self.handler
        self.submitted += messages

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        pytest.fail("the text protocol has no such question")

    cluster = "test"

    def can_take(self, *, has_pending: bool = False) -> bool:
        return self.room

    def queue_length(self) -> int:
        return 0

    def has_leader(self) -> bool:
        return self.leader

    def status_line(self) -> str:
        pytest.fail("the text protocol has no such question")

    def on_refused(self, port: str, reason: str) -> None:
        assert port == "client"

    def reply(self, text: str) -> None:
        self.replies.append(text)

    def refuse(self, text: str) -> None:
        self.reply(text)
        self.is_closed = True

    def schedule_processing(self) -> None:
        self.say(b"")

    def say(self, data: bytes) -> None:
        self.left = self.handler.feed(self.left + data)

    def decide(self) -> None:
        message = self.submitted[-1]
        self.handler.committed(message.session, [(message.seq, 1, 0)])

    def expire(self) -> None:
        message = self.submitted[-1]
        self.handler.failed(message.session, message.seq, "no_quorum", "", True)


def seed(number: int, time: str = "368186") -> bytes:
    return f"client/id{{2}}/timestamp{{{time}}}/message{{client 2 time: {time} - message: {number}}}".encode()


def keys(messages: list[RoundMessage]) -> list[tuple[str, int]]:
    return [(m.session, m.seq) for m in messages]


def test_the_documented_message():
    gateway = FakeGateway()
    gateway.say(seed(3))
    assert gateway.replies == []
    gateway.decide()
    assert gateway.replies == ["committed"]
    block = b"Container 1 \nMensagem: client 2 time: 368186 - message: 3\n"
    assert gateway.submitted == [RoundMessage(368186, 1, "t1-ab-1", 1, block)]


def test_each_connection_numbers_its_messages():
    gateway = FakeGateway()
    for number in range(3):
        gateway.say(seed(number))
        gateway.decide()
    assert keys(gateway.submitted) == [("t1-ab-1", 1), ("t1-ab-1", 2), ("t1-ab-1", 3)]
    assert gateway.replies == ["committed"] * 3


def test_the_same_text_twice_is_two_messages():
    gateway = FakeGateway()
    for _ in range(2):
        gateway.say(seed(1))
        gateway.decide()
    assert keys(gateway.submitted) == [("t1-ab-1", 1), ("t1-ab-1", 2)], "identity is never the text (invariant 35)"


@pytest.mark.parametrize("trouble", ["leader", "room"])
def test_a_message_that_cannot_be_accepted_gets_sleep(trouble):
    gateway = FakeGateway()
    setattr(gateway, trouble, False)
    gateway.say(seed(1))
    assert (gateway.replies, gateway.submitted) == (["sleep"], [])
    setattr(gateway, trouble, True)
    gateway.say(seed(1))
    gateway.decide()
    assert gateway.replies == ["sleep", "committed"]
    assert keys(gateway.submitted) == [("t1-ab-1", 1)]


def test_promise_2_a_message_sent_again_after_sleep_keeps_its_number():
    gateway = FakeGateway()
    gateway.say(seed(1))
    gateway.expire()
    gateway.say(seed(1))
    assert keys(gateway.submitted) == [("t1-ab-1", 1)] * 2
    gateway.decide()
    gateway.say(seed(2))
    gateway.decide()
    assert gateway.replies == ["sleep", "committed", "committed"]
    assert keys(gateway.submitted)[-1] == ("t1-ab-1", 2)


def test_a_late_commit_is_not_sent_to_a_sleeping_client():
    gateway = FakeGateway()
    gateway.say(seed(1))
    gateway.expire()
    gateway.decide()
    assert gateway.replies == ["sleep"], "it would be taken for the answer to the next request"
    gateway.say(seed(1))
    assert gateway.replies == ["sleep", "committed"]
    assert len(gateway.submitted) == 1
    gateway.say(seed(2))
    assert keys(gateway.submitted)[-1] == ("t1-ab-1", 2)


def test_an_abandoned_message_does_not_block_later_ones():
    gateway = FakeGateway()
    gateway.say(seed(1))
    gateway.expire()
    gateway.say(seed(2))
    assert keys(gateway.submitted)[-1] == ("t1-ab-1.1", 1)
    gateway.handler.committed("t1-ab-1", [(1, 1, 0)])
    assert gateway.replies == ["sleep"], "the answer to the old one is not the answer to the new one"
    gateway.decide()
    assert gateway.replies == ["sleep", "committed"]


def test_several_messages_in_one_segment_are_processed_in_order():
    gateway = FakeGateway()
    gateway.say(seed(1) + seed(2) + b"\n" + seed(3) + b"\r\n")
    for count in (1, 2, 3):
        assert len(gateway.submitted) == count
        gateway.decide()
    assert gateway.replies == ["committed"] * 3
    assert [m.block[-2:] for m in gateway.submitted] == [b"1\n", b"2\n", b"3\n"]


@given(st.integers(1, 71))
def test_a_split_message_is_reassembled(at):
    gateway = FakeGateway()
    data = seed(1)
    gateway.say(data[:at])
    assert gateway.submitted == []
    gateway.say(data[at:])
    assert len(gateway.submitted) == 1
    assert not gateway.is_closed


@pytest.mark.parametrize("data", [b"client/id{2}/timestamp{1}/message{}", b"", b"\n"])
def test_an_empty_message_is_ignored(data):
    gateway = FakeGateway()
    gateway.say(data)
    assert (gateway.replies, gateway.submitted, gateway.is_closed) == ([], [], False)
    gateway.say(seed(1))
    assert keys(gateway.submitted) == [("t1-ab-1", 1)]


@pytest.mark.parametrize("body", ["a}b", "{}", "}", "é {x} /message{y", "client/id{1}", " "])
def test_the_body_is_written_unchanged(body):
    gateway = FakeGateway()
    gateway.say(f"client/id{{2}}/timestamp{{5}}/message{{{body}}}".encode())
    assert gateway.submitted[0].block == f"Container 1 \nMensagem: {body}\n".encode()


@pytest.mark.parametrize(
    ("text", "time"),
    [("0", 0), ("638613.5", 638613), ("638613.", 638613), ("1e3", 1000), ("5.5e-05", 0), (str(MAX_TIME), MAX_TIME)],
)
def test_a_timestamp_may_be_a_decimal(text, time):
    assert parse_timestamp(text) == time


@pytest.mark.parametrize(
    "text", ["", "nan", "inf", "-1", "+1", "1e99", "٣", "1_000", str(MAX_TIME + 1), "9" * 30, "0x1", " 1", "1e"]
)
def test_invariant_50_an_invalid_timestamp_is_rejected(text):
    with pytest.raises(ClientProtocolError):
        parse_timestamp(text)


@pytest.mark.parametrize(
    "data",
    [
        b"client/hello\n",
        b"client/id{2}/timestamp{x}/message{y}",
        b"client/id{2}/timestamp{1}/message{a\nContainer 0 }",
        b"client/id{2}/timestamp{1}/message{\xff}",
        b"client/id{2}/timestamp{1}/message{" + b"x" * 20_000 + b"}",
        b"client/id{2}/timestamp{1}/message{" + b"x" * MAX_LINE,
    ],
)
def test_garbage_gets_one_error_line_and_closes_the_connection(data):
    gateway = FakeGateway()
    gateway.say(data)
    assert gateway.is_closed
    assert len(gateway.replies) == 1
    assert gateway.replies[0].startswith("error: ")
    assert gateway.submitted == []


@given(st.binary(max_size=100) | st.text(max_size=30).map(str.encode))
def test_any_body_is_one_block_or_rejected(body):
    try:
        _, text = parse_text_message(b"client/id{2}/timestamp{1}/message{" + body + b"}")
    except ClientProtocolError:
        return
    assert text.encode() == body
    assert len(text.splitlines()) <= 1


@given(st.lists(st.sampled_from([seed(1), b"client/", b"id{2}", b"}", b"\n", b"/message{", b"x", b"\xff"]), max_size=12))
def test_no_bytes_raise_an_exception(chunks):
    gateway = FakeGateway()
    for chunk in chunks:
        if not gateway.is_closed:
            gateway.say(chunk)
            if gateway.handler.is_waiting():
                gateway.decide()
