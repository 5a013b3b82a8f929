"""Injected faults: each kind affects exactly its links, for its duration, and reproducibly for a seed."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.net.faults.rules import (
    MAX_RULES,
    FaultController,
    FaultError,
    FaultRequest,
    LinkFaults,
    NodeFaults,
)
from node_runtime.protocol.fault_kinds import FAULT_KINDS, LOCAL_KINDS, RULE_KINDS

NODES = range(3)
MS = 1000  # ticks


def faults_of(node: int, *requests: dict[str, Any], now: int = 0, seed: int | None = None) -> LinkFaults:
    faults = LinkFaults(node, NODES, seed)
    for request in requests:
        faults.add(FaultRequest.parse({"op": "fault", **request}, NODES), now)
    return faults


def panel_of(node: int = 0, allowed: bool = True) -> tuple[FaultController, LinkFaults, list[NodeFaults]]:
    faults, node_faults = LinkFaults(node, NODES), list[NodeFaults]()
    return FaultController(faults, NODES, allowed=allowed, on_change=node_faults.append), faults, node_faults


def test_without_faults_messages_are_sent_normally():
    faults = LinkFaults(0, NODES)
    assert not faults.active
    assert faults.plan_delays(1, 0) == [0]


def test_a_cut_is_directed_and_applies_at_both_ends():
    cut = {"kind": "cut", "from": [0], "to": [1]}
    sender, receiver, third = (faults_of(node, cut) for node in NODES)
    assert sender.plan_delays(1, 0) == []
    assert sender.plan_delays(2, 0) == [0]
    assert not sender.drops_from(1, 0)
    assert receiver.plan_delays(0, 0) == [0]
    assert receiver.drops_from(0, 0)
    assert not receiver.drops_from(2, 0)
    assert not third.active


def test_only_a_cut_applies_at_the_receiver():
    for kind in sorted({*RULE_KINDS} - {"cut", *LOCAL_KINDS}):
        amount = {"amount": FAULT_KINDS[kind].amount.maximum} if FAULT_KINDS[kind].amount else {}
        assert not faults_of(1, {"kind": kind, **amount, "from": [0], "to": [1]}).active


def test_a_fault_without_from_and_to_applies_to_every_link():
    faults = faults_of(1, {"kind": "cut"})
    assert [faults.plan_delays(peer, 0) for peer in (0, 2)] == [[], []]
    assert [faults.drops_from(peer, 0) for peer in (0, 2)] == [True, True]


def test_a_fault_expires():
    faults = faults_of(0, {"kind": "cut", "from": 0, "for_ms": 10}, now=5 * MS)
    assert faults.plan_delays(1, 15 * MS - 1) == []
    assert faults.plan_delays(1, 15 * MS) == [0]
    assert [rule.fault.kind for rule in faults.take_expired(15 * MS)] == ["cut"]
    assert faults.take_expired(15 * MS) == []
    assert faults.plan_delays(1, 15 * MS) == [0]
    assert not faults.active


def test_delayed_messages_arrive_late_and_in_order():
    faults = faults_of(0, {"kind": "delay", "amount": 20, "jitter": 15, "seed": 1})
    dues = []
    for now in range(0, 200 * MS, MS):
        (delay,) = faults.plan_delays(1, now)
        dues.append(now + delay)
    assert dues == sorted(dues)
    late = [due - now for due, now in zip(dues, range(0, 200 * MS, MS), strict=True)]
    assert min(late) >= 5 * MS
    assert max(late) <= 35 * MS
    assert len(set(late)) > 50


def test_healing_a_delay_does_not_reorder_messages():
    faults = faults_of(0, {"kind": "delay", "amount": 20})
    assert faults.plan_delays(1, 0) == [20 * MS]
    faults.heal()
    assert faults.active
    assert faults.plan_delays(1, 5 * MS) == [15 * MS]
    assert faults.plan_delays(2, 5 * MS) == [0]
    assert faults.plan_delays(1, 20 * MS) == [0]
    assert not faults.active


@pytest.mark.parametrize(("kind", "hit"), [("drop", 0), ("dup", 2)])
def test_a_percentage_is_the_share_of_affected_messages(kind, hit):
    faults = faults_of(0, {"kind": kind, "amount": 30, "seed": 7})
    share = sum(len(faults.plan_delays(1, 0)) == hit for _ in range(4000)) / 4000
    assert 0.26 < share < 0.34
    always = faults_of(0, {"kind": kind, "amount": 100})
    assert {len(always.plan_delays(1, 0)) for _ in range(100)} == {hit}
    never = faults_of(0, {"kind": kind, "amount": 0})
    assert {len(never.plan_delays(1, 0)) for _ in range(100)} == {1}


def test_a_reordered_message_is_overtaken_by_the_next():
    faults = faults_of(0, {"kind": "reorder", "amount": 50, "seed": 3})
    dues = [now + faults.plan_delays(1, now)[0] for now in range(0, 100 * MS, MS)]
    assert dues != sorted(dues)
    assert any(due == now for due, now in zip(dues, range(0, 100 * MS, MS), strict=True))


@given(st.integers(0, 2**63 - 1))
def test_the_same_seed_affects_the_same_messages(seed):
    requests = ({"kind": "drop", "amount": 40}, {"kind": "delay", "amount": 5, "jitter": 5}, {"kind": "dup", "amount": 20})
    one, two = (faults_of(0, *requests, seed=seed) for _ in range(2))
    assert [one.plan_delays(1, now) for now in range(50)] == [two.plan_delays(1, now) for now in range(50)]
    other = faults_of(0, *requests, seed=seed + 1)
    assert [one.plan_delays(1, now) for now in range(50, 150)] != [other.plan_delays(1, now) for now in range(50, 150)]


@given(
    st.lists(
        st.tuples(st.sampled_from(["cut", "delay", "drop", "dup", "reorder"]), st.floats(0, 100), st.integers(1, 50)),
        max_size=6,
    ),
    st.lists(st.integers(0, 60 * MS), min_size=1, max_size=30),
)
def test_no_fault_delivers_a_message_early_or_delays_it_forever(rules, times):
    requests = [{"kind": kind, "for_ms": ms} | ({} if kind == "cut" else {"amount": amount}) for kind, amount, ms in rules]
    faults = faults_of(0, *requests)
    for now in sorted(times):
        assert all(delay >= 0 for delay in faults.plan_delays(1, now))
    assert len(faults.take_expired(3_600_000 * MS)) == len(rules)
    assert faults.plan_delays(1, 3_600_000 * MS) == [0]
    assert not faults.active


def test_skews_add_up_and_do_not_affect_links():
    faults = faults_of(0, {"kind": "skew", "amount": -250, "from": [0]}, {"kind": "skew", "amount": 50, "for_ms": 10})
    assert faults.node_faults(0) == {"skew": -200}
    assert faults.node_faults(10 * MS) == {"skew": -250}
    assert faults.plan_delays(1, 0) == [0]
    assert faults_of(1, {"kind": "skew", "amount": -250, "from": [0]}).node_faults(0) == {}


def test_the_narrowest_rate_of_a_link_counts():
    wide, narrow = ({"kind": "rate", "from": [0], "to": [1], "amount": mbit} for mbit in (8, 2))
    faults = faults_of(0, wide, narrow | {"for_ms": 10})
    assert faults.rate_to(1, 0) == 0.25, "bytes a microsecond"
    assert faults.rate_to(1, 10 * MS) == 1
    assert faults.rate_to(2, 0) is None
    assert faults.plan_delays(1, 0) == [0], "the transport lets the messages wait"


def test_faults_of_disks_and_clients_disturb_their_node_only():
    slow = {"kind": "fsync", "from": [0], "amount": 50}
    faults = faults_of(0, slow, slow, {"kind": "eio", "for_ms": 10}, {"kind": "move", "from": [1]})
    assert faults.node_faults(0) == {"fsync": 100, "eio": 0}
    assert faults.node_faults(10 * MS) == {"fsync": 100}
    assert faults_of(1, {"kind": "move", "from": [1]}).node_faults(0) == {"move": 0}
    assert faults.plan_delays(1, 0) == [0]


@pytest.mark.parametrize(
    ("request_", "words"),
    [
        ({}, "kind is None. It must be one of cut"),
        ({"kind": "melt"}, "kind is 'melt'"),
        ({"kind": "cut", "amount": 3}, "no amount"),
        ({"kind": "delay"}, "needs an amount of 0 to 60000 milliseconds"),
        ({"kind": "drop", "amount": 101}, "amount is 101. It must be 0 to 100 percent"),
        ({"kind": "drop", "amount": -1}, "amount is -1"),
        ({"kind": "drop", "amount": True}, "amount is True"),
        ({"kind": "drop", "amount": "5"}, "amount is '5'"),
        ({"kind": "drop", "amount": float("nan")}, "amount is nan"),
        ({"kind": "delay", "amount": float("inf")}, "amount is inf"),
        ({"kind": "delay", "amount": 10**400}, "amount is 1000"),
        ({"kind": "drop", "amount": 5, "jitter": 5}, "no jitter"),
        ({"kind": "delay", "amount": 5, "jitter": []}, "jitter is"),
        ({"kind": "cut", "from": [3]}, r"from is \[3\]. It must be a list of node ids from 0 to 2"),
        ({"kind": "cut", "to": []}, r"to is \[\]"),
        ({"kind": "cut", "to": "1"}, "to is '1'"),
        ({"kind": "cut", "to": [True]}, r"to is \[True\]"),
        ({"kind": "cut", "to": [{}]}, "to is"),
        ({"kind": "cut", "for_ms": 0}, "for_ms is 0"),
        ({"kind": "cut", "for_ms": "soon"}, "for_ms is 'soon'"),
        ({"kind": "cut", "seed": -1}, "seed is -1"),
        ({"kind": "cut", "seed": 1.5}, "seed is 1.5"),
        ({"kind": "cut", "transport": True}, "only drop, dup and reorder take it"),
        ({"kind": "drop", "amount": 5, "transport": "yes"}, "transport must be true or false"),
        ({"kind": "cut", "seconds": 5}, "unknown field 'seconds'"),
        ({"kind": ["cut"]}, "kind is"),
        ({"kind": "skew", "amount": 5, "to": [1]}, "a skew has no `to`"),
        ({"kind": "eio", "amount": 5}, "an eio has no amount"),
        ({"kind": "rate", "amount": 0}, "amount is 0. It must be 0.01 to 10000 Mbit/s"),
        ({"kind": "fsync", "amount": 2000}, "0 to 1000 milliseconds"),
    ],
)
def test_an_invalid_fault_request_is_rejected_with_the_valid_values(request_, words):
    with pytest.raises(FaultError, match=words):
        FaultRequest.parse({"op": "fault", **request_}, NODES)


def test_the_number_of_faults_is_limited():
    faults = faults_of(0, *({"kind": "cut"} for _ in range(MAX_RULES)))
    with pytest.raises(FaultError, match="Heal some first"):
        faults.add(FaultRequest.parse({"kind": "cut"}, NODES), 0)


def test_the_panel_starts_lists_and_heals():
    panel, faults, _ = panel_of()
    first = panel.handle({"op": "fault", "kind": "cut", "from": [0], "to": [1], "for_ms": 40}, 0)
    assert first == {
        "ok": True,
        "applied": True,
        "fault": {"id": 1, "kind": "cut", "from": [0], "to": [1], "amount": 0.0, "jitter": 0.0, "left_ms": 40},
    }
    panel.handle({"op": "fault", "kind": "drop", "amount": 10}, 0)
    elsewhere = panel.handle({"op": "fault", "kind": "cut", "from": [1], "to": [2]}, 0)
    assert elsewhere == {"ok": True, "applied": False, "fault": None}
    listed = panel.handle({"op": "faults"}, 15 * MS)
    assert [(fault["id"], fault["left_ms"]) for fault in listed["faults"]] == [(1, 25), (2, None)]
    assert [fault["id"] for fault in panel.handle({"op": "heal", "id": 2}, 15 * MS)["healed"]] == [2]
    assert [fault["id"] for fault in panel.handle({"op": "heal"}, 15 * MS)["healed"]] == [1]
    assert panel.handle({"op": "heal"}, 15 * MS) == {"ok": True, "healed": []}
    assert faults.plan_delays(1, 15 * MS) == [0]


def test_a_fault_of_the_transport_is_still_one_after_a_restart():
    before, _, _ = panel_of()
    before.handle({"op": "fault", "kind": "drop", "amount": 10, "transport": True}, 0)
    after, faults, _ = panel_of()
    after.restore(before.requests(0), 0)
    assert [rule.fault.is_transport for rule in faults.rules(0)] == [True]


def test_the_panel_answers_invalid_requests_with_an_error():
    panel, _, _ = panel_of()
    assert panel.handle({"op": "fault", "kind": "melt"}, 0)["ok"] is False
    assert panel.handle({"op": "heal", "id": "all"}, 0)["ok"] is False


def test_faults_are_rejected_if_fault_injection_is_off():
    panel, faults, _ = panel_of(allowed=False)
    reply = panel.handle({"op": "fault", "kind": "cut"}, 0)
    assert reply == {"ok": False, "error": "fault injection is off. Start the cluster with `votesync up --faults`."}
    assert not faults.active
    assert panel.handle({"op": "faults"}, 0) == {"ok": True, "faults": []}


def test_the_panel_restores_the_clock_after_a_skew_and_reports_expiry_once():
    panel, _, node_faults = panel_of()
    panel.handle({"op": "fault", "kind": "skew", "amount": 100, "for_ms": 10}, 0)
    assert panel.poll(9 * MS) == []
    assert [fault["kind"] for fault in panel.poll(10 * MS)] == ["skew"]
    assert panel.poll(11 * MS) == []
    assert node_faults == [{"skew": 100}, {}]


def test_an_expired_fault_is_reported_even_if_a_message_noticed_it_first():
    panel, faults, _ = panel_of()
    panel.handle({"op": "fault", "kind": "cut", "for_ms": 10}, 0)
    assert faults.plan_delays(1, 10 * MS) == [0]
    assert [fault["kind"] for fault in panel.poll(10 * MS)] == ["cut"]


def test_a_hold_lasts_until_it_expires_and_a_timeout_leaves_no_fault():
    panel, faults, changes = panel_of(1)
    assert panel.handle({"op": "fault", "kind": "timeout", "from": [1]}, 0)["applied"]
    assert not panel.handle({"op": "fault", "kind": "timeout", "from": [2]}, 0)["applied"]
    assert "happens once" in panel.handle({"op": "fault", "kind": "timeout", "for_ms": 5}, 0)["error"]
    assert not faults.active
    panel.handle({"op": "fault", "kind": "hold", "for_ms": 5}, 0)
    panel.poll(5 * MS)
    assert changes == [{"hold": 0}, {}]
