"""Faults on real links: they affect only what a node sends (a cut also what it receives), and expire."""

import asyncio
from typing import Any

import pytest

from node_runtime.clock import steady_ticks
from node_runtime.net.peers.outbound import MAX_QUEUE
from node_runtime.protocol.messages import Forward, RoundMessage
from tests.support.peers import FaultyPeer, each_loop, free_addresses, peers_of, vote
from tests.support.waiting import eventually


def forward(number: int, size: int) -> Forward:
    """A message of about this size."""
    return Forward(1, (RoundMessage(1, 0, "c", number, b"x" * size),))


class Stamping(FaultyPeer):
    """Notes when each message came."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.times: list[int] = []

    def on_message(self, sender: int, message: Any) -> None:
        super().on_message(sender, message)
        self.times.append(steady_ticks())


@pytest.mark.parametrize("where", ["sender", "receiver"])
async def test_a_cut_applies_in_one_direction_at_either_end_and_heals(where):
    one, two = peers_of(2, FaultyPeer)
    async with one, two:
        await eventually(lambda: one.linked() and two.linked())
        cut_off = one if where == "sender" else two
        cut_off.add_fault(steady_ticks(), kind="cut", **{"from": [0], "to": [1]})
        one.say(1, vote(1), vote(2))
        two.say(0, vote(3))
        await eventually(lambda: one.messages)
        cut_off.faults.heal()
        one.transport.broadcast([1], vote(4))
        one.transport.flush()
        await eventually(lambda: two.messages)
        assert one.heard(1) == [vote(3)]
        assert two.heard(0) == [vote(4)]
        assert one.transport.links()[1].dropped == (2 if where == "sender" else 0)
        assert one.links == [(1, True)]


async def test_a_cut_expires():
    one, two = peers_of(2, FaultyPeer)
    async with one, two:
        await eventually(lambda: one.linked())
        began = steady_ticks()
        one.add_fault(began, kind="cut", for_ms=60)
        while not two.messages:
            one.say(1, vote(1))
            await asyncio.sleep(0.005)
        assert steady_ticks() - began >= 60_000


@each_loop
async def test_delayed_messages_arrive_late_in_order_and_without_another_flush():
    addresses = free_addresses(2)
    one, two = FaultyPeer(0, addresses), Stamping(1, addresses)
    async with one, two:
        await eventually(lambda: one.linked())
        began = steady_ticks()
        one.add_fault(began, kind="delay", amount=40, jitter=30)
        votes = [vote(number) for number in range(50)]
        one.say(1, *votes)
        await eventually(lambda: len(two.messages) == 50)
        assert two.heard(0) == votes
        assert two.times[0] - began >= 9_000  # loops round to milliseconds
        assert two.times[-1] - began >= 40_000


async def test_duplicated_dropped_and_reordered_messages():
    one, two, three, four = peers_of(4, FaultyPeer)
    async with one, two, three, four:
        await eventually(lambda: one.linked())
        for kind, peer, amount in (("dup", 1, 100), ("drop", 2, 50), ("reorder", 3, 50)):
            one.add_fault(steady_ticks(), kind=kind, amount=amount, **{"from": [0], "to": [peer]})
        votes = [vote(number) for number in range(100)]
        for message in votes:
            one.transport.broadcast(one.others, message)
        one.transport.flush()
        await eventually(lambda: len(two.messages) == 200 and len(four.messages) == 100)
        assert sorted(two.heard(0), key=str) == sorted(votes * 2, key=str)
        await eventually(lambda: len(three.messages) == 100 - one.transport.links()[2].dropped)
        assert 20 < len(three.messages) < 80
        assert sorted(four.heard(0), key=str) == sorted(votes, key=str)
        assert four.heard(0) != votes


@each_loop
async def test_a_narrow_link_delays_in_proportion_tells_its_writer_and_lets_votes_pass():
    addresses = free_addresses(2)
    one, two = Stamping(0, addresses), Stamping(1, addresses)
    async with one, two:
        await eventually(lambda: one.linked())
        one.add_fault(steady_ticks(), kind="rate", amount=8, **{"from": [0], "to": [1]})
        began = steady_ticks()
        rounds = [forward(number, 50_000) for number in range(1, 11)]
        for message in rounds:
            one.transport.broadcast([1], message, bulk=True)
        one.say(1, vote(1))
        await eventually(lambda: one.busy == [(1, True)])
        await eventually(lambda: len(two.messages) == 11)
        heard = two.heard(0)
        assert [message for message in heard if message != vote(1)] == rounds
        assert heard.index(vote(1)) < 5, "it does not wait behind the rounds"
        assert two.times[-1] - began > 450_000, "500 KB at 1 MB/s"
        assert one.busy == [(1, True), (1, False)]
        assert one.transport.links()[1].dropped == 0


async def test_what_waits_for_a_narrow_link_leaves_at_once_when_it_is_healed():
    one, two = peers_of(2, FaultyPeer)
    async with one, two:
        await eventually(lambda: one.linked())
        one.add_fault(steady_ticks(), kind="rate", amount=0.01)
        messages = [forward(number, 50_000) for number in range(1, 11)]
        for message in messages:
            one.transport.broadcast([1], message, bulk=True)
        one.transport.flush()
        assert one.transport.links()[1].queued > 400_000
        one.faults.heal()
        await eventually(lambda: two.heard(0) == messages)


async def test_a_closed_link_drops_its_delayed_messages():
    one, two = peers_of(2, FaultyPeer)
    async with one:
        async with two:
            await eventually(lambda: one.linked())
            one.add_fault(steady_ticks(), kind="delay", amount=60_000)
            one.say(1, vote(1), vote(2))
            assert one.transport.links()[1].queued > 0
        await eventually(lambda: not one.linked())
        state = one.transport.links()[1]
        assert (state.queued, state.dropped) == (0, 2)
        one.faults.heal()
        async with FaultyPeer(1, dict(one.config.peers)) as two:
            await eventually(lambda: one.linked())
            assert two.messages == []


async def test_invariant_52_delayed_data_is_limited():
    one, two = peers_of(2, FaultyPeer)
    async with one, two:
        await eventually(lambda: one.linked())
        one.add_fault(steady_ticks(), kind="delay", amount=60_000)
        for _ in range(100):
            one.say(1, forward(1, 200_000))
        state = one.transport.links()[1]
        assert 0 < state.queued <= MAX_QUEUE
        assert state.dropped > 50
