"""What votesync concludes from the sockets of a hand-written node."""

import sys
from dataclasses import replace
from pathlib import Path

import pytest

from votesync_cli.cluster.engines.docker.container_facts import parse_sockets
from votesync_cli.cluster.engines.open_ports import (
    OpenPorts,
    OpenSocket,
    PortPatience,
    choose_port_to_connect,
    find_client_port,
    find_missing_port,
    list_hidden_addresses,
)
from votesync_cli.cluster.project.node_kinds import HAND_WRITTEN
from votesync_cli.cluster.project.services import ComposeProject, Port, Service

NODE = Service("a", "node", 1, "image", (), {"PEERS": "1=a:6000"}, runs_votesync=False)
PROJECT = ComposeProject("lab", Path("/lab"), Path("/lab/compose.yml"), (NODE,), HAND_WRITTEN)


def tcp(port, host="0.0.0.0"):
    return OpenSocket("tcp", host, port)


def udp(port):
    return OpenSocket("udp", "0.0.0.0", port)


def ports(*sockets, is_declared=False, scope="container"):
    return OpenPorts(frozenset(sockets), 5001, is_declared, scope, frozenset({6000}))


@pytest.mark.parametrize(
    ("seen", "shown", "connected"),
    [
        (ports(is_declared=True), 5001, 5001),
        (ports(tcp(5001), tcp(8080)), 5001, 5001),
        (ports(tcp(5000), tcp(6000)), 5000, None),
        (ports(tcp(5000), tcp(5678, "127.0.0.1")), 5000, None),
        (ports(tcp(5000), tcp(8080)), None, None),
        (ports(tcp(6000)), None, None),
        (ports(udp(5001)), None, None),
        (ports(tcp(22), scope="shared"), None, None),
    ],
)
def test_no_port_is_invented_and_one_that_was_only_found_gets_requests_only_with_a_declared_protocol(seen, shown, connected):
    assert find_client_port(seen) == shown
    assert choose_port_to_connect(PROJECT, seen) == connected
    assert choose_port_to_connect(replace(PROJECT, settings={"node_protocol": "json"}), seen) == shown


@pytest.mark.parametrize(
    ("variables", "client", "sockets", "wait"),
    [
        ({"PORT": "5001"}, None, [tcp(5000)], "required"),
        ({"PORT": "5001"}, None, [udp(5001)], None),
        ({"PORT": "5001"}, None, [OpenSocket("connection", "172.18.0.2", 5001)], None),
        ({}, None, [], "expected"),
        ({}, None, [tcp(8080)], None),
        ({}, None, [tcp(6000)], "possible"),
        ({}, {}, [udp(7000)], "possible"),
        ({}, {}, [tcp(6000)], "expected"),
        ({}, {"NODE": "a:6000"}, [tcp(6000)], None),
        ({}, {"NODE": "a:5001"}, [tcp(6000)], "expected"),
        ({}, {"DB": "data:5001"}, [udp(7000)], "possible"),
    ],
)
def test_up_waits_long_only_for_a_port_that_the_project_gives_reason_to_expect(variables, client, sockets, wait):
    node = replace(NODE, environment={**NODE.environment, **variables})
    clients = () if client is None else (replace(NODE, name="c", role="client", environment=client),)
    missing = find_missing_port(replace(PROJECT, services=(node, *clients)), node, ports(*sockets))
    assert (missing and missing.wait) == wait


@pytest.mark.parametrize(("published", "wait"), [(5001, "expected"), (6000, "possible"), (5678, "possible")])
def test_up_waits_for_the_usual_port_if_the_file_publishes_it(published, wait):
    node = replace(NODE, ports=(Port(published, 9000),))
    assert find_missing_port(PROJECT, node, ports(tcp(6000))).wait == wait


@pytest.mark.parametrize(
    ("seen", "hidden"),
    [
        (ports(tcp(5001, "127.0.0.1"), tcp(6000)), ["127.0.0.1:5001"]),
        (ports(tcp(8080, "::1")), ["[::1]:8080"]),
        (ports(tcp(5001), tcp(5678, "127.0.0.1")), []),
        (ports(tcp(5001), tcp(5001, "::1")), []),
        (ports(tcp(5001, "127.0.0.1"), scope="shared"), []),
        (ports(tcp(5001, "127.0.0.1"), scope="process"), []),
    ],
)
def test_loopback_is_named_only_where_it_keeps_others_out(seen, hidden):
    assert list_hidden_addresses(seen) == hidden


@pytest.mark.skipif(sys.byteorder != "little", reason="the table is that of a little-endian machine")
def test_the_table_of_the_kernel_is_read_without_the_name_server_of_the_engine():
    rows = ["0100007F:1388 0:0 0A", "0B00007F:9000 0:0 0A", "0100007F:1389 0:0 06", f"{'0' * 24}01000000:1770 0:0 0A"]
    table = "\n".join(["sl local_address rem_address st", *(f"0: {row}" for row in rows)])
    assert list(parse_sockets("tcp", table)) == [tcp(5000, "127.0.0.1"), tcp(6000, "::1")]


@pytest.mark.parametrize(
    ("wait", "now", "age", "is_worth"),
    [("possible", 1, 1, True), ("possible", 3, 3, False), ("expected", 29, 29, True), ("expected", 1, 31, False)],
)
def test_a_second_port_gets_a_moment_and_an_expected_one_half_a_minute(wait, now, age, is_worth):
    patience = PortPatience()
    assert not patience.update({"a": wait, "b": "required"}, 0)
    assert patience.update({"a": wait}, now)
    assert patience.is_worth_waiting({"a": wait}, now, age) is is_worth
