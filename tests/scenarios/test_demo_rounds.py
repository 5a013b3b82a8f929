"""With DEMO_ROUNDS, the messages that the demo clients send together share a round, and no other message waits for them."""

from dataclasses import replace

import pytest

from node_runtime.protocol.blocks import DemoBlock
from tests.scenarios.harness import MILLISECOND, TIMING, Group
from tests.support.node_builders import make_message


@pytest.fixture
def group():
    """Return three nodes whose demo clients have sent their first messages a second ago."""
    group = Group(3)
    group.peers[0].state.timing = replace(TIMING, demo_window=200 * MILLISECOND)
    group.elect(0)
    send(group, 1, 0, 1)
    group.advance(150)
    send(group, 1, 2)
    group.advance(850)
    return group


def send(group, seq, *clients):
    """Send a message of each of these clients. A higher client has an earlier timestamp."""
    for client in clients:
        message = make_message(str(client), seq, 10 * seq - client, client)
        group.submit(client, message._replace(block=DemoBlock(message.block)))
        group.deliver()


def list_writers(group):
    log = group.peers[0].state.log
    return [list(log.round(index).nodes) for index in range(2, log.last.index + 1)]


def test_the_first_round_waits_for_clients_that_are_not_known_yet(group):
    assert list_writers(group) == [[2, 1, 0]]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 0, 1)], ids=["the late client is last", "the late client is first"])
def test_the_round_after_a_split_one_is_whole(group, order):
    send(group, 2, 0, 1)
    group.advance(300)
    send(group, 2, 2)
    group.advance(700)
    for client in order:
        group.advance(25)
        send(group, 3, client)
    assert list_writers(group)[1:] == [[1, 0], [2], [2, 1, 0]]


@pytest.mark.parametrize(
    ("session", "text"),
    [
        pytest.param("me", "1", id="a named session"),
        pytest.param("7", "paid", id="a numbered session"),
        pytest.param("7", "my message: 1", id="a text that ends like a demo client's"),
        pytest.param("7", "1", id="the very text of a demo client"),
    ],
)
def test_another_message_neither_waits_for_the_demo_clients_nor_splits_their_round(group, session, text):
    send(group, 2, 0, 1)
    group.submit(1, make_message(session, 1, 5, 1, text))
    group.advance(12)
    assert list_writers(group)[1:] == [[1]]
    send(group, 2, 2)
    assert list_writers(group)[2:] == [[2, 1, 0]]


def test_a_client_that_has_stopped_is_not_awaited(group):
    for seq in 2, 3:
        send(group, seq, 0, 1)
        group.advance(1000)
    send(group, 4, 0, 1)
    assert list_writers(group)[1:] == [[1, 0]] * 3


def test_a_client_with_several_messages_in_flight_does_not_wait(group):
    send(group, 2, 1)
    send(group, 3, 1)
    group.advance(12)
    assert list_writers(group)[1:] == [[1, 1]]


def test_fast_clients_wait_for_each_other_for_one_batch_only(group):
    for seq in range(2, 53):
        send(group, seq, 0, 1)
        group.advance(25)
        send(group, seq, 2)
    assert list_writers(group) == [[2, 1, 0]] * 52
    send(group, 53, 0)
    group.advance(12)
    assert list_writers(group)[-1] == [0]
