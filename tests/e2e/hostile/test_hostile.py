"""Three nodes under attack: they keep working, need little memory, and report what they rejected."""

import json
import resource
from pathlib import Path

import pytest

from tests.e2e.hostile import attacks
from tests.e2e.hostile.attacks import Target
from tests.e2e.local.cluster import Cluster
from tests.support.waiting import until

# The bound that docs/reference/limits.md states. A connection may hold one line (64 KiB) and as much again that was read behind
# it, a peer's connection one frame (8 MiB, of which a node takes 4 a peer): the largest attack below holds 500 half lines.
MOST_GROWTH_KIB = 192 * 1024


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Three nodes and three clients that keep sending 30 messages per second each."""
    cluster = Cluster(tmp_path_factory.mktemp("hostile") / "hostile", 3)
    cluster.up("--messages", "1000000", "--rate", "30", "--faults")
    pids = [cluster.pid(node) for node in range(3)]
    yield cluster
    try:
        assert [cluster.pid(node) for node in range(3)] == pids, "no node has ended"
        cluster.cli("stop", "clients")
        assert "FAIL" not in cluster.cli("verify").stdout
        assert b"forged" not in cluster.data()
        assert b"evil" not in cluster.data()
    finally:
        cluster.cli("down")
    assert cluster.processes() == []


@pytest.fixture
def calm(cluster):
    """The cluster, healthy before and after the test, with memory below the limit and clients still served."""
    until(lambda: all(cluster.status(node).get("healthy") for node in range(3)), "all are well before")
    before = [rss(cluster, node) for node in range(3)]
    terms = [cluster.status(node)["term"] for node in range(3)]
    yield cluster
    size = len(cluster.data())
    until(lambda: len(cluster.data()) > size + 500, "the honest clients are served")
    until(lambda: all(cluster.status(node).get("healthy") for node in range(3)), "all are well after")
    grown = [rss(cluster, node) - was for node, was in enumerate(before)]
    print(f"growth in KiB: {grown}; terms {terms} -> {[cluster.status(node)['term'] for node in range(3)]}")
    assert max(grown) < MOST_GROWTH_KIB


def rss(cluster: Cluster, node: int) -> int:
    """KiB of a node's memory now."""
    lines = Path(f"/proc/{cluster.pid(node)}/status").read_text().splitlines()
    return int(next(line for line in lines if line.startswith("VmRSS")).split()[1])


def target(cluster: Cluster, node: int = 0) -> Target:
    return Target.of_process(cluster.pid(node))


def refused(cluster: Cluster, node: int = 0) -> int:
    """How many times a node has turned something away."""
    return sum(cluster.status(node).get("refused", {}).values())


def test_invariant_38_every_invalid_request_gets_an_error_and_none_is_written(calm):
    for name, data in attacks.REQUESTS.items():
        before = refused(calm)
        answer = attacks.push(target(calm).client, data, read=True).decode()
        assert '"ok":false' in answer or answer.startswith(("error", "HTTP/1.1 404")), f"{name} was answered {answer[:200]!r}"
        until(lambda before=before: refused(calm) > before, f"{name} is counted")


def test_invariant_51_every_invalid_frame_is_rejected_counted_and_logged(calm):
    for name, data in attacks.frames(target(calm), sender=1):
        before = refused(calm)
        attacks.push(target(calm).peer, data, read=True)
        until(lambda before=before: refused(calm) > before, f"{name} is counted")
    lines = calm.events(0, "refused")
    assert any(event["port"] == "peer" for event in lines)
    assert all(event["reason"] and event["count"] >= 1 for event in lines)


def test_invariant_51_truncated_frames_and_requests_have_no_effect(calm):
    there = target(calm)
    for data in attacks.truncations(there, sender=1):
        attacks.push(there.peer, data)
    request = attacks.append()
    for size in range(1, len(request) - 2):
        attacks.push(there.client, request[:size])
    until(lambda: calm.status(0).get("healthy"), "it is well")


def test_invariant_6_replayed_frames_of_old_terms_have_no_effect(calm):
    first = calm.leader()
    calm.cli("fault", "cut", "leader")
    until(lambda: calm.leader() != first, "there is a second term, so that there are frames of an old one")
    calm.cli("fault", "heal")
    until(lambda: all(calm.status(node).get("healthy") for node in range(3)), "all are well again")
    leader = calm.leader()
    term = calm.status(leader)["term"]
    for node in range(3):
        there = target(calm, node)
        sender = (node + 1) % 3
        for _ in range(5):
            attacks.push(there.peer, *attacks.stale(there, sender, term))
    assert calm.leader() == leader
    assert calm.status(leader)["term"] == term


def test_invariant_52_a_line_of_a_gib_is_rejected_early(calm):
    there = target(calm)
    for chunk in (b"x" * 65536, b'{"op":"append","message":"' + b"y" * 65536, b"client/" + b"z" * 65536):
        taken = attacks.flood(there.client, chunk, attacks.GIB)
        assert taken < 16 * 1024 * 1024, (
            "it disconnected as soon as the line was too long; the rest was in the sockets' buffers"
        )
    assert attacks.flood(there.peer, b"x" * 65536, attacks.GIB) < 16 * 1024 * 1024


def test_invariant_52_slow_loris_on_every_port_locks_nobody_out(calm):
    there = target(calm)
    half = b'{"op":"append","session":"slow","seq":1,"time":1,"message":"' + b"s" * 60_000
    before = refused(calm)
    held = attacks.slow_loris(there.client, 500, half)
    held += attacks.slow_loris(there.peer, 60, codec_start(there))
    try:
        assert len(held) == 560
        size = len(calm.data())
        until(lambda: len(calm.data()) > size + 1000, "the honest clients are served meanwhile")
        print(f"with 500 half lines of 60 KB: {rss(calm, 0):,} KiB")
        until(lambda: refused(calm) >= before + 500, "each is turned away when its time is over")
    finally:
        attacks.close_all(held)


def codec_start(there: Target) -> bytes:
    """Half a header."""
    return b"VS\x01\x04" + there.tag[:4]


def test_invariant_52_thousands_of_connections_are_limited_and_released(calm):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 4300
    if hard < wanted + 500:
        pytest.skip(f"this process may open {hard} descriptors; ulimit -n {wanted + 500} or more is needed")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, wanted + 500), hard))
    there = target(calm, 1)
    before = refused(calm, 1)
    held = attacks.slow_loris(there.client, wanted, b"")
    try:
        assert len(held) == wanted
        until(lambda: refused(calm, 1) > before, "those over the cap are counted")
        assert b'"ok":true' in attacks.push(there.client, b'{"op":"status"}\n', read=True), "the longest silent one makes room"
        size = len(calm.data())
        until(lambda: len(calm.data()) > size + 1000, "the honest clients are served meanwhile")
    finally:
        attacks.close_all(held)
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    until(lambda: b'"ok":true' in attacks.push(there.client, b'{"op":"status"}\n', read=True), "others get in again")


def test_invariant_38_garbage_at_the_admin_socket_is_answered_with_errors(calm):
    there = target(calm)
    for data in (
        b"\xff\xfe\x00\n",
        b"[" * 50_000 + b"\n",
        b'{"op":"reboot"}\n',
        b"[]\n",
        b'{"op":"fault","kind":"cut","from":[99]}\n',
        b'{"op":"fault","kind":"skew","amount":1e400}\n',
        b'{"op":"heal","id":"all"}\n',
    ):
        answer = json.loads(attacks.admin(there, data).splitlines()[0])
        assert answer["ok"] is False
        assert answer["error"]
