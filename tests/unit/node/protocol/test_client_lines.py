"""Validation of client requests: accepted ones can be rendered, encoded and applied by all nodes (invariants 38, 50, 52)."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.errors import ClientProtocolError
from node_runtime.protocol import codec
from node_runtime.protocol.blocks import find_text_problem, native_body, render_block
from node_runtime.protocol.client_lines import MAX_LINE, append_requests, read_append, read_request, read_single_append
from node_runtime.protocol.messages import MAX_MESSAGE, MAX_SEQ, MAX_TIME, Forward, RoundMessage

GOOD = {"op": "append", "session": "c2", "seq": 3, "time": 368186, "message": "3"}
texts = st.text(st.characters(codec="utf-8"), max_size=300).filter(lambda text: find_text_problem(text) is None)


def taken(request: dict[str, Any]) -> list[RoundMessage]:
    into: list[RoundMessage] = []
    read_append(request, 4, into)
    return into


def refusal(request: dict[str, Any]) -> ClientProtocolError:
    into: list[RoundMessage] = []
    with pytest.raises(ClientProtocolError) as caught:
        read_append(request, 4, into)
    assert into == [], "all of a request or nothing"
    assert not caught.value.close
    assert not caught.value.retry
    return caught.value


def test_an_append_as_in_the_documentation():
    block = render_block(4, native_body("c2", 368186, "3"))
    assert taken(GOOD) == [RoundMessage(368186, 4, "c2", 3, block)]
    assert isinstance(taken(GOOD)[0], RoundMessage)


def test_a_batch_has_consecutive_numbers():
    messages = taken({"op": "append", "session": "c2", "seq": 3, "messages": [[9, "a"], [8, "b"]]})
    assert [(m.time, m.seq) for m in messages] == [(9, 3), (8, 4)]


@pytest.mark.parametrize("seq", [0, -1, True, 1.0, "1", None, MAX_SEQ + 1, 10**400, float("nan")])
def test_invariant_50_an_invalid_seq_is_rejected(seq):
    assert refusal({**GOOD, "seq": seq}).code == "bad_seq"


@pytest.mark.parametrize("time", [-1, True, 1.5, "1", None, MAX_TIME + 1, float("inf"), float("nan"), [], 10**400])
def test_invariant_50_an_invalid_time_is_rejected(time):
    error = refusal({**GOOD, "time": time})
    assert (error.code, error.seq) == ("bad_time", 3)
    assert refusal({"session": "c2", "seq": 3, "messages": [[1, "a"], [time, "b"]]}).seq == 4


@pytest.mark.parametrize("text", ["a\nb", "\x00", "\ud800", "x" * (MAX_MESSAGE + 1), "é" * MAX_MESSAGE, None, 3, ["a"], {}])
def test_invariant_38_an_invalid_text_is_rejected(text):
    error = refusal({**GOOD, "message": text})
    assert (error.code, error.seq) == ("bad_text", 3)


@pytest.mark.parametrize("session", ["", "a b", "x" * 65, None, 3, [], "a\n", "x" * 60_000])
def test_an_invalid_session_is_rejected(session):
    assert refusal({**GOOD, "session": session}).code == "bad_session"


@pytest.mark.parametrize("batch", [[], {}, "ab", [[1]], [[1, "a", 2]], [{"time": 1}], ["ab"], [None], 5])
def test_an_invalid_batch_is_rejected(batch):
    assert refusal({"session": "c2", "seq": 3, "messages": batch}).code == "bad_request"


def test_a_batch_ends_at_the_highest_number():
    assert refusal({"session": "c2", "seq": MAX_SEQ, "messages": [[1, "a"], [1, "b"]]}).code == "bad_request"
    assert len(taken({"session": "c2", "seq": MAX_SEQ, "messages": [[1, "a"]]})) == 1


@pytest.mark.parametrize(
    "line",
    [
        "GET / HTTP/1.1",
        "{",
        "[1]",
        "3",
        '"x"',
        "null",
        '{"a":NaN}',
        '{"a":Infinity}',
        "{} {}",
        "{}x",
        "[" * 60_000,
        '{"a":' * 9_000,
        '{"seq":' + "9" * 5000 + "}",
        '{"x":"\udcff"}',
        "{}\ufeff",
    ],
)
def test_invariant_38_garbage_closes_the_connection(line):
    with pytest.raises(ClientProtocolError) as caught:
        read_request(line)
    assert caught.value.close


@pytest.mark.parametrize("line", ["{}", " {} \r", '\t{"a":1}', "{}\t ", "\ufeff{}"])
def test_blanks_around_a_request_and_a_byte_order_mark_are_ignored(line):
    assert isinstance(read_request(line), dict)


json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(st.characters(codec=None), max_size=20),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=5), inner, max_size=4),
    max_leaves=10,
)
times = st.integers(0, MAX_TIME)
valid_requests = st.fixed_dictionaries(
    {"session": st.just("c2"), "seq": st.integers(1, MAX_SEQ), "time": times, "message": texts},
    optional={"messages": st.lists(st.tuples(times, texts).map(list), min_size=1, max_size=3)},
)
wrong_values = (
    st.integers(-1, 2**54) | st.lists(st.tuples(st.integers(), st.text(max_size=5)).map(list), max_size=3) | json_values
)
changes = st.dictionaries(st.sampled_from(["session", "seq", "time", "message", "messages"]), wrong_values, max_size=2)
requests = st.builds(dict.__or__, valid_requests, changes)  # from random values alone, hardly any request is accepted


@given(requests)
def test_invariant_38_every_accepted_request_can_be_encoded(request):
    into: list[RoundMessage] = []
    try:
        append = read_append(request, 4, into)
    except ClientProtocolError:
        return
    assert [message.seq for message in into] == list(range(append.first, append.last + 1))
    assert codec.encode_frame(b"clustert", 4, Forward(1, tuple(into)))
    for message in into:
        assert message.block.count(b"\n") == 2
        assert 0 <= message.time <= MAX_TIME


@given(st.text(st.characters(codec=None), max_size=80) | json_values.map(json.dumps) | requests.map(json.dumps))
def test_any_line_is_a_request_or_rejected(line):
    try:
        request = read_request(line)
    except ClientProtocolError:
        return
    assert type(request) is dict
    assert json.dumps(request) == json.dumps(json.loads(line.lstrip("\ufeff \t\r")))


@given(st.lists(st.tuples(st.integers(0, MAX_TIME), texts), min_size=1, max_size=20), st.integers(1, 1000))
def test_the_node_reads_what_the_client_writes(messages, first):
    got: list[RoundMessage] = []
    for line in append_requests("c2", first, messages):
        assert line.endswith(b"\n")
        assert len(line) <= MAX_LINE + 1
        read_append(read_request(line.decode().rstrip("\n")), 4, got)
    blocks = [render_block(4, native_body("c2", time, text)) for time, text in messages]
    assert [message.block for message in got] == blocks
    assert [message.seq for message in got] == list(range(first, first + len(messages)))


def test_invariant_52_large_messages_are_split_over_several_lines():
    lines = append_requests("c2", 1, [(MAX_TIME, "é" * (MAX_MESSAGE // 2))] * 20)
    assert len(lines) > 1
    assert max(map(len, lines)) <= MAX_LINE + 1
    assert sum(len(json.loads(line).get("messages", [0])) for line in lines) == 20


def test_invariant_52_the_longest_encoded_text_fits_into_a_line():
    (line,) = append_requests("x" * 64, MAX_SEQ, [(MAX_TIME, '"' * MAX_MESSAGE)])
    assert len(line) <= MAX_LINE


ODD_VALUES = [None, True, 0, -1, 1.0, MAX_SEQ + 1, MAX_TIME + 1, "", "a b", "a\n", "\u2028", "\ud800", "é", "x" * 65, [], {}]


@pytest.mark.parametrize("field", [*GOOD, "messages"])
def test_invariant_38_the_short_way_takes_only_what_the_long_way_reads_alike(field):
    assert read_single_append(json.dumps(GOOD).encode() + b"\n", 4) is not None
    for value in [*ODD_VALUES, [[1, "other"]], "x" * (MAX_MESSAGE + 1)]:
        line = json.dumps({**GOOD, field: value})
        message = read_single_append(line.encode() + b"\n", 4)
        if message is not None:
            request, messages = read_request(line), []
            read_append(request, 4, messages)
            assert (request["op"], messages) == ("append", [message])


@pytest.mark.parametrize(
    ("old", "new"), [(b": 3,", b": 03,"), (b"368186", b"0368186"), (b'"3"', b'"\xff"'), (b'"3"', b'"\\x"')]
)
def test_the_short_way_takes_nothing_that_only_looks_like_json(old, new):
    assert read_single_append(json.dumps(GOOD).encode().replace(old, new) + b"\n", 4) is None


def test_the_short_way_takes_exactly_one_line():
    line = json.dumps(GOOD).encode()
    broken = line.replace(b",", b",\n", 1) + b"\n"
    for data in (b"", line, line + b"x", line + b"\n{", (line + b"\n") * 2, broken, b"[1]\n", b"\xff\n", b"[" * 2000):
        assert read_single_append(data, 4) is None
