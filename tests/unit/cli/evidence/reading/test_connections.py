"""What the counters of a stalled run show, and what they do not."""

from dataclasses import replace

import pytest

from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.open_ports import NetworkCounters, OpenPorts, OpenSocket
from votesync_cli.evidence.reading.connections import ServiceNetwork, build_service_table, find_obstacle
from votesync_cli.result import align_table


def see(name, before, after=None, *, host="::", kind="tcp", health="", unanswered=()):
    """Return a service with two readings of how many connections it has tried, failed and accepted."""
    role = name[:-1]
    sockets = frozenset([OpenSocket(kind, host, 5000)] if role == "node" else [])
    ports = OpenPorts(sockets, 0, False, "container", counters=NetworkCounters(*before), unanswered=frozenset(unanswered))
    later = replace(ports, counters=NetworkCounters(*(after or before)))
    return ServiceNetwork(ServiceState(name, role, 0, "running", health), ports, later)


CONNECTED = [see("node0", (4, 3, 2)), see("node1", (1, 0, 2)), see("client0", (9, 8, 0))]
REFUSED = see("client0", (5, 5, 0), (9, 9, 0))
PASSIVE = [see("node0", (0, 0, 1)), see("node1", (0, 0, 1))]
CASES = {
    "failures at the start": ([], ""),
    "wrong peer": ([see("node1", (31, 30, 2), (39, 38, 2))], "node1 keeps failing to connect: 38 failed attempts so far."),
    "wrong port": ([REFUSED], "client0 keeps failing to connect: 9 failed attempts so far. If PORTS lacks the port"),
    "rare attempts": ([see("client0", (2, 2, 0))], "client0 has failed to connect: 2 failed attempts"),
    "localhost": ([REFUSED, see("node0", (0, 0, 0), host="127.0.0.1")], "node0 listens on 127.0.0.1:5000, which other"),
    "no newline": (PASSIVE, "none has tried to open one"),
    "no answer": ([see("node1", (1, 0, 1), unanswered=["10.0.0.9:1"])], "node1 is trying to connect to 10.0.0.9:1"),
    "no attempt": ([see("client0", (0, 0, 0))], "client0 has not tried to connect."),
    "unknown name": ([see("node1", (1, 0, 2, 10), (1, 0, 2, 30))], "node1 keeps sending UDP without trying to connect"),
    "heartbeats": ([see("node1", (1, 0, 2, 10), (5, 0, 2, 30))], ""),
    "UDP": ([see("node0", (0, 0, 0, 1), (0, 0, 0, 9), kind="udp"), see("client0", (0, 0, 0))], ""),
    "health check over IPv6": ([see("node1", (8, 4, 4), (12, 6, 6), health="healthy")], ""),
    "failing health check": ([see("node1", (8, 4, 1), (10, 6, 1), health="unhealthy")], "may be those of the health check"),
    "unseen node": ([PASSIVE[0], ServiceNetwork(PASSIVE[1].service)], ""),
}


@pytest.mark.parametrize(("changed", "sentence"), CASES.values(), ids=CASES)
def test_only_what_the_counters_show_is_said(changed, sentence):
    networks = {each.service.service: each for each in (*CONNECTED, *changed)}
    finding = find_obstacle(list(networks.values()), has_written=False)
    assert sentence in finding.sentence if sentence else finding is None


def test_nodes_that_have_written_need_no_connections_of_their_own():
    assert find_obstacle([*PASSIVE, see("client0", (1, 0, 0))], has_written=True) is None


def format_table(*arguments, **options):
    table, *_ = build_service_table(*arguments, **options)
    return align_table(table)


def test_the_table_has_what_is_known_and_fits():
    networks = [see("node0", (4, 3, 2), host="::1"), ServiceNetwork(REFUSED.service)]
    assert format_table(networks, {"node0": "ready"}, 80) == [
        "SERVICE  STATE    PORTS           TRIED  FAILED  ACCEPTED  LAST LINE",
        "node0    running  localhost:5000      4       3         2  ready",
        "client0  running  -                   -       -         -  -",
    ]
    assert format_table(networks[1:], {}, 80) == ["SERVICE  STATE", "client0  running"]


def test_a_last_line_in_chinese_is_shortened_by_its_columns():
    (table,) = build_service_table([ServiceNetwork(REFUSED.service)], {"client0": "开" * 15 + "关" * 15}, 50)
    assert table.rows == (("client0", "开" * 10 + "…" + "关" * 10),)


@pytest.mark.parametrize(
    ("has_obstacle", "row"),
    [
        pytest.param(False, "node0    5000   round 12: waiting for the vote of node 1", id="a deadlock keeps the whole line"),
        pytest.param(True, "node0    5000       4       3         2  round 12:…of node 1", id="a wrong port keeps the counts"),
    ],
)
def test_a_service_takes_one_line_on_a_narrow_terminal(has_obstacle, row):
    table = format_table(CONNECTED, {"node0": "round 12: waiting for the vote of node 1"}, 60, has_obstacle=has_obstacle)
    assert table[1] == row
