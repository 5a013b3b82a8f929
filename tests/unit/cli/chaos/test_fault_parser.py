"""The arguments of `votesync fault`: the resulting requests, and the errors for invalid ones."""

import contextlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node_runtime.net.faults.rules import FaultRequest, LinkFaults
from node_runtime.protocol.fault_kinds import FAULT_KINDS
from node_runtime.protocol.faults import FaultRule
from votesync_cli.chaos.fault_parser import ParsedFault, parse_fault, parse_milliseconds
from votesync_cli.chaos.inject import add_identity, fault_table, identify_requests
from votesync_cli.errors import UsageError

FIVE = range(5)


def parse(text: str, nodes: int = 5) -> ParsedFault:
    return parse_fault(text.split(), range(nodes), {"leader": [2], "writer": [4], "minority": [0, 1]}.__getitem__)


def dead_links(order: ParsedFault, nodes: int = 5) -> set[tuple[int, int]]:
    """(from, to) of what the nodes themselves would drop of every message, or would not hear."""
    dead = set()
    every = [(a, b) for a in range(nodes) for b in range(nodes) if a != b]
    machines = {node: LinkFaults(node, range(nodes)) for node in range(nodes)}
    for request in order.requests:
        for machine in machines.values():
            machine.add(FaultRequest.parse(request, range(nodes)), 0)
    for a, b in every:
        sent = machines[a].plan_delays(b, 0) != []
        heard = not machines[b].drops_from(a, 0)
        assert sent == heard, "both ends of a cut agree"
        if not sent:
            dead.add((a, b))
    return dead


@pytest.mark.parametrize("text", ["partition 0,1/2,3,4", "partition 0,1 / 2,3,4", "partition 2,4,3/1,0", "partition 0,1"])
def test_a_partition_cuts_exactly_the_links_between_its_groups(text):
    between = {(a, b) for a in (0, 1) for b in (2, 3, 4)}
    assert dead_links(parse(text)) == between | {(b, a) for a, b in between}


def test_a_partition_may_have_many_groups():
    alive = {(a, b) for a in FIVE for b in FIVE if a != b} - dead_links(parse("partition 0/1/2,3"))
    assert alive == {(2, 3), (3, 2)}


@pytest.mark.parametrize(
    ("text", "dead"),
    [
        ("cut 1->3", {(1, 3)}),
        ("cut 1:3", {(1, 3)}),
        ("cut 1→3", {(1, 3)}),
        ("cut 1<->3", {(1, 3), (3, 1)}),
        ("cut 1,2:0", {(1, 0), (2, 0)}),
        ("cut leader:0", {(2, 0)}),
        ("cut minority:4", {(0, 4), (1, 4)}),
        ("cut writer", {(4, n) for n in range(4)} | {(n, 4) for n in range(4)}),
        ("cut cluster_sync_1:cluster_sync_2", {(0, 1)}),
        ("cut 0,1:0,1", {(0, 1), (1, 0)}),
    ],
)
def test_a_link_expression_selects_its_links(text, dead):
    assert dead_links(parse(text)) == dead


def test_cutting_all_cuts_every_link():
    assert len(dead_links(parse("cut all"))) == 20


@pytest.mark.parametrize(
    ("text", "requests"),
    [
        (
            "delay 2 80ms±20ms",
            [
                {"kind": "delay", "from": [2], "to": [0, 1, 2, 3, 4], "amount": 80.0, "jitter": 20.0},
                {"kind": "delay", "from": [0, 1, 3, 4], "to": [2], "amount": 80.0, "jitter": 20.0},
            ],
        ),
        ("delay 0:1 1.5s", [{"kind": "delay", "from": [0], "to": [1], "amount": 1500.0}]),
        ("delay 5ms", [{"kind": "delay", "from": [0, 1, 2, 3, 4], "to": [0, 1, 2, 3, 4], "amount": 5.0}]),
        ("delay 0:1 80ms+-20ms", [{"kind": "delay", "from": [0], "to": [1], "amount": 80.0, "jitter": 20.0}]),
        ("drop 4:0 10%", [{"kind": "drop", "from": [4], "to": [0], "amount": 10.0}]),
        ("dup", [{"kind": "dup", "from": [0, 1, 2, 3, 4], "to": [0, 1, 2, 3, 4], "amount": 10.0}]),
        ("reorder 12.5% 1:2", [{"kind": "reorder", "from": [1], "to": [2], "amount": 12.5}]),
        ("rate 0:1 5Mbit", [{"kind": "rate", "from": [0], "to": [1], "amount": 5.0}]),
        ("rate 200kbit/s 0:1", [{"kind": "rate", "from": [0], "to": [1], "amount": 0.2}]),
        ("fsync 3 200ms", [{"kind": "fsync", "from": [3], "amount": 200.0}]),
        ("eio leader", [{"kind": "eio", "from": [2]}]),
        ("move 0,1", [{"kind": "move", "from": [0, 1]}]),
        ("skew 3 +2s", [{"kind": "skew", "from": [3], "amount": 2000.0}]),
        ("skew 0,1 -300ms", [{"kind": "skew", "from": [0, 1], "amount": -300.0}]),
    ],
)
def test_amounts(text, requests):
    parsed = parse(text).requests
    assert [{key: value for key, value in request.items() if key != "op"} for request in parsed] == requests
    assert [request["op"] for request in parsed] == ["fault"] * len(parsed)
    for request in parsed:
        FaultRequest.parse(request, FIVE)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "unknown fault ''"),
        ("explode 3", "explode"),
        ("partition", "two groups"),
        ("partition 0,1,2,3,4", "two groups"),
        ("partition 0,1/1,2", "node 1"),
        ("partition 0/9", "no node '9'"),
        ("cut", "one link"),
        ("cut 1:1", "no link to itself"),
        ("cut 1-", "the shell treated"),
        ("cut 1:", "no node"),
        ("cut -1:2", "no node"),
        ("cut ²:1", "no node"),
        ("cut laeder", "did you mean leader"),
        ("delay 2", "duration"),
        ("delay 2 80", "duration"),
        ("delay 2 80ms 90ms", "duration"),
        ("delay 2 1h", "between 0 and 60 s"),
        ("delay 2 -5ms", "between 0 and 60 s"),
        ("delay 2 5ms±2h", "between 0 and 60 s"),
        ("drop 4 110%", "percentage"),
        ("drop 4 x%", "percentage"),
        ("drop 4 0%", "percentage"),
        ("drop 4 nan%", "percentage"),
        ("drop 4 10% 20%", "percentage"),
        ("rate 2", "a rate such as 5mbit"),
        ("rate 2 5", "a rate such as 5mbit"),
        ("rate 2 1bit", "a rate such as 5mbit"),
        ("rate 2 100Gbit", "between 10kbit and 10gbit"),
        ("fsync 2", "up to 1 s"),
        ("fsync 2 5s", "up to 1 s"),
        ("eio", "takes nodes"),
        ("move 1:2", "no node"),
        ("skew 3", "a clock offset"),
        ("skew 3 0s", "a clock offset"),
        ("skew 3 soon", "a clock offset"),
        ("skew 3 25h", "up to 24 hours"),
        ("skew 3 1s±1s", "a clock offset"),
        ("hold 0 1", "takes nodes"),
        ("skew x 1s", "no node"),
    ],
)
def test_an_invalid_fault_is_rejected_with_a_reason_and_an_example(text, says):
    with pytest.raises(UsageError) as caught:
        parse(text)
    assert says in caught.value.message.lower() or says in caught.value.message
    assert caught.value.exit_code == 2
    assert "votesync fault" in caught.value.hint or "Use " in caught.value.hint


def test_every_example_works_on_three_nodes():
    for name, kind in FAULT_KINDS.items():
        assert parse_fault([name, *kind.examples[0].split()], range(3), lambda role: [0]).kind == name


def test_roles_are_resolved_only_if_used():
    def never(role):
        pytest.fail(f"nobody asked for {role}")

    assert parse_fault(["drop", "4", "10%"], FIVE, never).requests


NODES = st.sampled_from(["0", "4", "1,3", "leader", "cluster_sync_3", "all"])
LINKS = NODES | st.builds("{}{}{}".format, st.sampled_from(["0", "0,1"]), st.sampled_from([":", "->", "<->"]), st.just("2"))
PERCENTAGES = st.floats(0.001, 100).map("{:f}%".format)
DELAYS = st.integers(0, 60_000).map("{}ms".format)


def draw_arguments(kind):
    if kind.name == "partition":
        return st.tuples(st.sampled_from(["0", "0,1/2", "leader/4", "1/2/3"]))
    places = NODES if kind.place else LINKS
    if kind.amount is None:
        return st.tuples(places)
    limits = kind.amount.minimum, kind.amount.maximum
    numbers = st.floats(*limits).map(lambda number: round(number, 3)).filter(lambda number: number or kind.amount.may_be_zero)
    amounts = numbers.map(lambda number: f"{abs(number) if number == 0 else number:f}{kind.amount.unit}")
    return st.tuples(places, amounts | st.builds("{}±{}".format, amounts, amounts) if kind.amount.has_jitter else amounts)


@pytest.mark.parametrize("kind", FAULT_KINDS)
@settings(max_examples=30)
@given(data=st.data())
def test_a_fault_within_the_limits_is_accepted_by_the_command_and_by_a_node(kind, data):
    order = parse_fault([kind, *data.draw(draw_arguments(FAULT_KINDS[kind]))], FIVE, lambda role: [0])
    kinds = {FaultRequest.parse(request, FIVE).kind for request in order.requests}
    assert kinds == {"cut" if kind == "partition" else kind}


@given(st.lists(st.text(max_size=12) | LINKS | DELAYS | PERCENTAGES, max_size=4), st.sampled_from(list(FAULT_KINDS)))
def test_other_words_cause_nothing_but_a_usage_error(words, kind):
    with contextlib.suppress(UsageError):
        parse_fault([kind, *words], FIVE, lambda role: [0])


@pytest.mark.parametrize(
    ("text", "ms"),
    [("80ms", 80.0), ("+2s", 2000.0), ("-1m", -60_000.0), ("1h", 3_600_000.0), ("7", 7.0), ("7x", None), ("", None)],
)
def test_durations(text, ms):
    assert parse_milliseconds(text) == ms


def test_a_fault_can_name_its_nodes_by_id_or_by_title():
    fault = parse("cut 1:3")
    assert fault.describe() == "cut 1 -> 3"
    assert fault.describe("node {}".format) == "cut node 1 -> node 3"
    assert parse("delay 0,2 80ms").describe() == "delay 80 ms on every link of 0,2"


def test_the_list_merges_equal_faults_of_several_nodes():
    rule = {"kind": "cut", "from": [1], "to": [3], "amount": 0.0, "jitter": 0.0, "left_ms": 1500}
    skew = {"kind": "skew", "from": [0], "to": [0, 1], "amount": -300.0, "jitter": 0.0, "left_ms": None}
    shown = fault_table([(1, rule), (3, rule | {"left_ms": 1400}), (0, skew)])
    assert shown.rows == (("cut 1 -> 3", "1,3", "in 1.5 s"), ("skew -300 ms on the clock of 0", "0", "never"))


def test_the_cuts_of_a_partition_are_listed_as_a_partition():
    ways = [([0], [1, 2]), ([1, 2], [0])]
    rules = [{"kind": "cut", "from": one, "to": other, "left_ms": None} for one, other in ways]
    (row,) = fault_table([(node, rule) for node in range(3) for rule in rules]).rows
    assert row == ("partition 0 / 1,2", "0,1,2", "never")
    one_way = fault_table([(0, rules[0]), (1, rules[0])])
    assert one_way.rows[0][0] == "cut 0 -> 1,2"


@pytest.mark.parametrize("words", ["drop transport", "dup 1 transport 30%", "reorder 0<->1 30% transport"])
def test_the_word_transport_reaches_every_request(words):
    plain = parse(words.replace("transport", ""))
    assert parse(words).requests == tuple(request | {"transport": True} for request in plain.requests)
    assert parse(words).describe() == f"{plain.describe()} (transport only)"


def test_the_list_of_faults_tells_those_of_the_transport_apart():
    faults = LinkFaults(0, FIVE)
    for words in "drop 0:1", "drop 0:1 transport":
        faults.add(FaultRequest.parse(parse(words).requests[0], FIVE), 0)
    shown = fault_table([(0, rule.describe(0)) for rule in faults.rules(0)])
    assert [row[0] for row in shown.rows] == ["drop 10 % on 0 -> 1", "drop 10 % on 0 -> 1 (transport only)"]


@pytest.mark.parametrize(
    "words",
    [*(f"{name} {kind.examples[0]}" for name, kind in FAULT_KINDS.items()), "cut 3<->0,1", "cut all", "drop 2 transport"],
)
def test_the_rules_of_a_release_that_logs_no_title_get_the_words_of_the_command(words):
    fault = parse(words, 3 if "/" in words else 5)
    assert {FaultRule.parse(request).title for request in add_identity(fault.kind, fault.requests)} == {fault.describe()}


@pytest.mark.parametrize("words", ["partition 4/2", "cut 0,1:0,1", "delay 1:all 5ms"])
def test_a_rule_keeps_the_words_that_its_routes_do_not_determine(words):
    fault = parse(words)
    faults = LinkFaults(1, FIVE)
    rule = faults.add(FaultRequest.parse(identify_requests(fault)[0], FIVE), 0)
    assert FaultRule.parse(rule.describe(0)).title == fault.describe()
