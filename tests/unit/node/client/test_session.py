"""The client's session state machine, driven by hand and by a seeded model of failing nodes."""

import json
import random
from functools import partial

import pytest

from node_runtime.client.failover import HOME_PROBE_INTERVAL_S, LATE_S
from node_runtime.client.history import History
from node_runtime.client.queries import WrittenQuery
from node_runtime.client.session import Message, NodeConnected, Session
from node_runtime.protocol.config import Address

NODES = [(node, Address("host", 5000 + node)) for node in range(3)]


def new_session(last_seq=0, **options):
    session = Session("s", last_seq, **{"window": 8, **options})
    session.set_cluster(NODES, None, None)
    return session


def connect(session, now=0.0, **fields):
    session.advance(now)
    return answer_hello(session, session.failover.link, now, **fields)


def answer_hello(session, link, now=0.0, **fields):
    session.connected(link, now)
    session.receive(link, {"ok": True, "session": session.name, "last_seq": 0, **fields}, now)
    return link


def refusal(seq, code):
    return {"ok": False, "seq": seq, "code": code, "error": "", "retry": False}


def add(session, texts):
    messages = [Message(text, 1) for text in texts]
    session.add(messages)
    return messages


def sent(session, now=0.0):
    """The numbers and texts that the session sends now."""
    pairs = []
    for request in map(json.loads, session.outgoing(now).splitlines()):
        texts = [text for _, text in request["messages"]] if "messages" in request else [request["message"]]
        pairs += enumerate(texts, request["seq"])
    return pairs


def ack(seq):
    return {"ok": True, "session": "s", "seq": seq, "round": 7, "offset": 99}


def test_the_messages_of_a_batch_learn_their_offsets_from_the_acknowledgement():
    session = new_session(needs_offsets=True)
    messages = add(session, "abc")
    link = connect(session, offsets=True)
    assert len(session.outgoing(0.0).splitlines()) == 1
    session.receive(link, {**ack(2), "first": 1, "offsets": [10, 99]}, 0.0)
    session.receive(link, {**ack(3), "first": 3, "offset": 500, "offsets": [500]}, 0.0)
    assert [message.offset for message in messages] == [10, 99, 500]


def test_a_node_that_tells_only_the_last_offset_of_a_batch_gets_single_messages():
    session = new_session(needs_offsets=True)
    add(session, "abc")
    connect(session)
    requests = map(json.loads, session.outgoing(0.0).splitlines())
    assert [(request["seq"], request["message"]) for request in requests] == [(1, "a"), (2, "b"), (3, "c")]


@pytest.mark.parametrize(
    ("is_demo", "fields", "requests"),
    [
        pytest.param(True, {"cluster": "c"}, [("hello", True), ("append", None)], id="a built-in node"),
        pytest.param(True, {}, [("append", None)], id="a node of the user's"),
        pytest.param(False, {"cluster": "c"}, [("append", None)], id="another client"),
    ],
)
def test_a_demo_client_declares_itself_on_each_connection_to_a_built_in_node(is_demo, fields, requests):
    session = new_session()
    session.is_demo = is_demo
    add(session, "a")
    for now in 0.0, 1.0:
        link = connect(session, now, **fields)
        assert b"demo" not in session.connected(link, now)
        lines = b"".join(iter(partial(session.outgoing, now), b"")).splitlines()
        assert [(request["op"], request.get("demo")) for request in map(json.loads, lines)] == requests
        session.drop(link, now)


def test_a_session_without_a_last_number_continues_after_that_of_the_node():
    session = new_session(None, window=2)
    add(session, "abc")
    link = connect(session, last_seq=40)
    assert sent(session) == [(41, "a"), (42, "b")]
    acked = session.receive(link, ack(42), 0.0)
    assert [(message.seq, message.round, message.offset) for message in acked] == [(41, 7, None), (42, 7, 99)]
    assert sent(session) == [(43, "c")]


def test_a_large_batch_is_sent_in_parts_without_waiting_for_acknowledgements():
    session = new_session(window=1000)
    texts = [str(number) for number in range(1000)]
    add(session, texts)
    connect(session)
    parts = list(iter(lambda: sent(session), []))
    assert len(parts) > 1
    assert [pair for part in parts for pair in part] == list(enumerate(texts, 1))


def test_only_messages_that_were_never_sent_can_be_withdrawn():
    session = new_session()
    link = connect(session)
    first = add(session, "a")
    sent(session)
    session.drop(link, 0.0)
    later = add(session, "bc")
    session.withdraw([*first, later[0]])
    connect(session)
    assert sent(session) == [(1, "a"), (2, "c")]


def test_a_node_is_left_only_while_it_owes_an_answer():
    session = new_session(silence_s=3.0)
    link = connect(session)
    session.advance(100.0)
    assert session.failover.link is link
    add(session, "a")
    sent(session, 100.0)
    assert session.failover.wake_at == 103.0
    session.advance(103.0)
    assert session.failover.link.node == 1


def test_a_late_answer_of_the_own_node_is_not_mistaken_for_a_replaced_log():
    session = new_session(writer=100)
    session.drop(connect(session), 0.0)
    other = connect(session)
    session.advance(HOME_PROBE_INTERVAL_S)
    probe = session.failover.probe
    session.connected(probe, HOME_PROBE_INTERVAL_S)
    add(session, "ab")
    sent(session, HOME_PROBE_INTERVAL_S)
    session.receive(other, ack(1), HOME_PROBE_INTERVAL_S)
    session.receive(probe, {"ok": True, "session": "s", "last_seq": 0}, HOME_PROBE_INTERVAL_S)
    session.advance(HOME_PROBE_INTERVAL_S + LATE_S)
    assert session.events[-1] == NodeConnected(node=0, missing=0)
    assert session.failover.links == (probe,)
    assert sent(session, HOME_PROBE_INTERVAL_S + LATE_S) == [(2, "b")]


def test_a_session_continues_at_the_end_of_a_replaced_log():
    session = new_session(10, writer=100)
    link = connect(session, last_seq=10)
    add(session, "a")
    sent(session)
    session.drop(link, 0.0)
    connect(session, last_seq=4)
    assert session.events[-1] == NodeConnected(node=1, missing=6)
    assert sent(session) == [(5, "a")]


def test_a_refusal_ends_the_session_and_names_its_message():
    session = new_session()
    link = connect(session)
    messages = add(session, "ab")
    sent(session)
    session.receive(link, {"ok": False, "seq": 1, "code": "conflict", "error": "taken", "retry": False}, 0.0)
    assert [message.is_refused for message in messages] == [True, False]
    assert (session.error.code, session.failover.links, session.record_unknown(0.0)) == ("conflict", (), 1)


@pytest.mark.parametrize("line", [b"HTTP/1.1 400 Bad Request\n", b"[1]\n", b"\xff\n", b"x" * 2_000_000], ids=range(4))
def test_a_server_that_is_not_a_node_is_left(line):
    session = new_session()
    link = connect(session)
    for reply in link.parse(line):
        session.receive(link, reply, 0.0)
    assert session.failover.link is None


@pytest.mark.parametrize("seed", range(20))
def test_what_a_session_knows_of_each_message_is_true_whatever_is_lost(seed):
    chance = random.Random(seed)
    session = new_session(writer=100)
    file = []
    messages = []
    for step in range(400):
        now = step * 0.3
        messages += add(session, [f"m{step}"])
        session.withdraw(chance.sample(messages[-5:], 1))
        session.advance(now)
        for link in session.failover.links:
            if chance.random() < 0.2:
                session.drop(link, now)
            elif not link.is_ready:
                session.connected(link, now)
                session.receive(link, {"ok": True, "session": "s", "last_seq": len(file)}, now)
        requests = sent(session, now)
        arrived = requests[: chance.randint(0, 2 * len(requests))]
        for seq, text in arrived:
            if seq > len(file):
                file.append(text)
            assert file[seq - 1] == text
        if arrived and chance.random() < 0.7:
            session.receive(session.failover.link, ack(arrived[-1][0]), now)
        if arrived != requests:
            session.drop(session.failover.link, now)
    assert session.acked > 50
    assert file == [message.text for message in messages if message.text in file]
    for message in messages:
        if message.node is not None:
            assert file[message.seq - 1] == message.text
        if not message.seq:
            assert message.text not in file


@pytest.mark.parametrize("fields", [{"last_seq": 3}, {"in_use": True}])
def test_a_new_writer_leaves_a_name_that_another_has_used_before_it_sends_anything(fields):
    session = new_session(writer=100)
    add(session, "a")
    connect(session, **fields)
    assert (session.name, sent(session)) == ("s.101", [])
    connect(session)
    assert sent(session) == [(1, "a")]


def test_a_writer_that_loses_a_number_learns_the_outcome_of_the_others_and_sends_only_the_lost_one_again():
    session = new_session(writer=100)
    link = connect(session)
    messages = add(session, "abc")
    sent(session)
    messages += add(session, "d")
    session.receive(link, ack(1), 0.0)
    session.receive(link, refusal(2, "conflict"), 0.0)
    assert sent(session) == []
    session.receive(link, ack(3), 0.0)
    connect(session)
    assert sent(session) == [(1, "b"), (2, "d")]
    assert [message.session for message in messages] == ["s", "s.101", "s", "s.101"]


def test_a_message_that_is_refused_unseen_keeps_its_number_if_it_was_sent_before():
    session = new_session(writer=100)
    link = connect(session)
    add(session, "a")
    sent(session)
    session.drop(link, 0.0)
    link = connect(session)
    sent(session)
    session.receive(link, refusal(1, "session_taken"), 0.0)
    connect(session, last_seq=1)
    assert (session.name, sent(session)) == ("s", [(1, "a")])


def test_a_writer_that_meets_another_first_learns_the_outcome_of_what_it_has_sent():
    session = new_session(writer=100)
    link = connect(session)
    add(session, "a")
    sent(session)
    session.drop(link, 0.0)
    add(session, "b")
    link = connect(session, last_seq=7)
    assert (session.name, sent(session)) == ("s", [(1, "a")])
    session.receive(link, ack(1), 0.0)
    connect(session)
    assert (session.name, sent(session)) == ("s.101", [(1, "b")])


def test_a_session_takes_the_id_of_a_node_from_its_answer_and_stays_with_its_first_cluster():
    session = new_session()
    link = connect(session, node=2, cluster_id="first")
    (message,) = add(session, "a")
    sent(session)
    session.receive(link, ack(1), 0.0)
    assert message.node == 2
    assert json.loads(session.connected(link, 0.0))["cluster_id"] == "first"
    session.drop(link, 0.0)
    connect(session, cluster_id="second")
    assert not session.is_ready


@pytest.mark.parametrize("has_tls", [False, True])
@pytest.mark.parametrize("first_id", [None, "first"])
def test_a_node_that_tells_no_identity_is_refused_once_another_has_told_it(first_id, has_tls):
    session = new_session()
    session.set_cluster(NODES, None, None, "first")  # the project has an identity even if its nodes tell none
    session.has_tls = has_tls
    session.drop(connect(session, cluster_id=first_id), 0.0)
    add(session, "a")
    connect(session)
    is_refused = first_id is not None and not has_tls
    assert sent(session) == ([] if is_refused else [(1, "a")])
    assert (session.last_rejection is not None) == is_refused


def test_invariant_120_a_session_keeps_its_messages_until_it_has_new_credentials():
    session = new_session()
    session.waits_for_credentials = True
    link = connect(session)
    add(session, "a")
    sent(session)
    session.drop(link, 0.0)
    session.advance(0.0)
    session.receive(session.failover.link, refusal(None, "wrong_token"), 0.0)
    session.advance(100.0)
    assert (session.error, session.refusal.code, session.failover.links) == (None, "wrong_token", ())
    session.set_cluster(NODES, None, "new")
    link = connect(session, 100.0)
    assert json.loads(session.connected(link, 100.0))["token"] == "new"
    assert (session.refusal, sent(session, 100.0)) == (None, [(1, "a")])


def test_a_session_with_explicit_numbers_keeps_its_node():
    session = new_session()
    link = connect(session, node=0, leader=2)
    session.advance(100.0)
    assert (session.failover.links, session.is_ready) == ((link,), True)


def test_a_writer_that_cannot_reach_the_leader_uses_another_node():
    session = new_session(writer=100)
    add(session, "a")
    connect(session, node=0, leader=2)
    assert (session.failover.probe.node, session.failover.wake_at, sent(session)) == (2, LATE_S, [])
    session.advance(LATE_S)
    assert sent(session, LATE_S) == [(1, "a")]


def test_a_writer_does_not_return_at_once_to_a_leader_that_has_sent_it_away():
    session = new_session(writer=100)
    add(session, "a")
    link = connect(session, node=0, leader=0)
    sent(session)
    session.receive(link, {"ok": False, "seq": 1, "code": "damaged", "error": "", "retry": True}, 0.0)
    other = connect(session, node=1, leader=0)
    assert (session.failover.links, sent(session)) == ((other,), [(1, "a")])


@pytest.mark.parametrize(
    ("last_seq", "reply", "answer"), [(4, None, False), (5, ack(5), True), (9, refusal(5, "conflict"), False)]
)
def test_a_message_counts_as_written_only_if_it_is_the_one_under_its_number(last_seq, reply, answer):
    query = WrittenQuery("s", 5, Message("a", 1))
    query.set_cluster(NODES, None, None)
    link = connect(query, last_seq=last_seq)
    assert sent(query) == ([(5, "a")] if reply else [])
    if reply:
        query.receive(link, reply, 0.0)
    assert query.answer is answer


def test_the_history_dates_a_message_by_its_first_attempt_even_if_no_node_accepted_the_session(tmp_path):
    session = new_session()
    session.history = history = History(tmp_path / "s.jsonl", "s")
    add(session, "a")
    session.advance(1.0)
    add(session, "b")
    session.advance(2.0)
    connect(session, 14.0)
    add(session, "c")
    sent(session, 14.0)
    history.close()
    rows = map(json.loads, (tmp_path / "s.jsonl").read_text().splitlines())
    assert [(row["text"], row["mono"]) for row in rows] == [("a", 1_000_000), ("b", 2_000_000), ("c", 14_000_000)]


@pytest.mark.parametrize(
    ("code", "last_seq", "reason"),
    [
        pytest.param("gap", 3, ("gap", ""), id="the next node lacks message 4 too"),
        pytest.param("gap", 4, None, id="the next node has message 4"),
        pytest.param("no_quorum", 3, None, id="another refusal ends with its connection"),
    ],
)
def test_a_gap_stays_the_reason_until_a_node_has_the_missing_messages(code, last_seq, reason):
    session = new_session(4)
    add(session, "a")
    link = connect(session)
    assert sent(session) == [(5, "a")]
    session.receive(link, refusal(5, code) | {"retry": True}, 0.0)
    connect(session, 1.0, last_seq=last_seq)
    assert session.last_rejection == reason
