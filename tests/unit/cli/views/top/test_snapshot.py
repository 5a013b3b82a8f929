"""`top` and `who`: statistics, merged status of the nodes, and output."""

import io
import json
from dataclasses import replace
from datetime import UTC
from itertools import batched
from typing import Any

import pytest
from msgspec import structs
from rich.console import Console

from node_runtime.protocol.votelog import encode
from tests.support import snapshots
from tests.support.run_builders import EPOCH, FakeCluster
from tests.support.vote_logs import make_cluster_event, make_round_view, read_stream
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.evidence.votelog.events import TurnView
from votesync_cli.evidence.votelog.recording import read_events
from votesync_cli.evidence.votelog.sampling import remove_old_details
from votesync_cli.result import CommandResult
from votesync_cli.views.page import render_page_text as text_of
from votesync_cli.views.top.snapshot import (
    HISTORY_SECONDS,
    MISSED_VOTE_ROUNDS,
    RATE_WINDOW,
    WHOLE_ROUNDS,
    ClusterSnapshot,
    RoundMeter,
    build_snapshot,
    build_who_result,
)
from votesync_cli.views.top.text import describe_changes, lines, node_cells, problem_lines, spoken


def status(node: int, **more: Any) -> NodeStatus:
    """A node that runs and is well."""
    peers = {str(peer): {"connected": True, "lag": None} for peer in range(3) if peer != node}
    progress = {"term": 3, "leader": 1, "decided": 40, "last": 41, "written": 9000, "queue": node}
    health = {"role": "follower", "healthy": True, "why": "", "holder": None, "waiting": [], "faults": [], "peers": peers}
    return NodeStatus(f"cluster_sync_{node + 1}", node, "running", progress | health | more)


def leads(node: int = 1, **more: Any) -> NodeStatus:
    holder = {"round": 41, "turn": 2, "writer": 0, "attempt": 1}
    peers = {"0": {"connected": True, "lag": 0}, "2": {"connected": False, "lag": 17}}
    return status(node, **{"role": "leader", "holder": holder, "waiting": [2, 1], "peers": peers, **more})


DOWN = NodeStatus("cluster_sync_3", 2, "exited", None, "not running")


DELAY = {"id": 1, "kind": "delay", "from": [0], "to": [1], "amount": 40.0, "jitter": 0.0, "left_ms": None}


def a_board() -> ClusterSnapshot:
    maker = FakeCluster(3, leader=1)
    maker.run_overlapping_rounds(3)
    maker.kill(2)
    maker.run_overlapping_rounds(4)
    meter = RoundMeter()
    meter.add_items(read_stream(maker))
    cut = status(0, faults=[DELAY])
    return build_snapshot("demo", (cut, leads(), DOWN), meter, EPOCH + 2)


def rates(meter: RoundMeter, now: float) -> tuple[float, float]:
    shown = build_snapshot("demo", (), meter, now)
    return shown.rounds_per_second, shown.messages_per_second


def who(nodes: tuple[NodeStatus, ...], meter: RoundMeter) -> CommandResult:
    return build_who_result(build_snapshot("demo", nodes, meter, EPOCH))


def test_rates_cover_the_last_seconds():
    meter = RoundMeter()
    meter.add_items([make_round_view(index, EPOCH + index) for index in range(30)])
    rounds, messages = rates(meter, EPOCH + 29)
    assert rounds == pytest.approx((RATE_WINDOW + 1) / RATE_WINDOW)
    assert messages == pytest.approx(3 * rounds)
    assert rates(meter, EPOCH + 100) == (0, 0)


def test_a_sampled_round_counts_for_the_ones_it_represents():
    meter = RoundMeter()
    meter.add_items([make_round_view(50, EPOCH), make_round_view(100, EPOCH)], every=50)
    assert rates(meter, EPOCH) == (100 / RATE_WINDOW, 300 / RATE_WINDOW)


def test_latencies_and_their_history():
    meter = RoundMeter()
    meter.add_items([make_round_view(1, EPOCH, 900), make_round_view(2, EPOCH + 0.5, 300), make_round_view(3, EPOCH + 2, 500)])
    assert build_snapshot("demo", (), meter, EPOCH + 2).quorum == (3, 500, 900, 900)
    history = meter.latency_history(EPOCH + 2)
    assert len(history) == HISTORY_SECONDS
    assert history[-3:] == (900, 0, 500)


def test_a_node_misses_no_round_before_it_is_a_voter():
    meter = RoundMeter()
    for number, voters in (1, [0, 1]), (2, [0, 1, 2]):
        members = make_cluster_event("members", round=number, voters=voters, learners=[])
        meter.add_items([members, make_round_view(number, EPOCH, n0="yes", n1="yes", n2="silent")])
    assert meter.count_missed_votes() == {(0, 2): 1}


def test_missing_votes_are_counted_per_leader():
    meter = RoundMeter()
    meter.add_items(
        [make_round_view(1, EPOCH, n0="yes", n1="silent", n2="no"), make_round_view(2, EPOCH, n0="yes", n1="silent", n2="late")]
    )
    assert meter.count_missed_votes() == {(0, 1): 2, (0, 2): 1}
    meter.add_items([make_round_view(index, EPOCH, n0="yes", n1="yes") for index in range(MISSED_VOTE_ROUNDS)])
    assert meter.count_missed_votes() == {}


def test_a_replaced_round_does_not_count():
    meter = RoundMeter()
    meter.add_items([structs.replace(make_round_view(1, EPOCH), state="replaced")])
    assert rates(meter, EPOCH) == (0, 0)


def test_the_leader_is_the_healthy_one_of_the_highest_term():
    nodes = (leads(0, term=2), leads(1, term=3), leads(2, term=4, healthy=False))
    joined = build_snapshot("demo", nodes, RoundMeter(), EPOCH)
    assert (joined.leader, joined.term) == (1, 3)
    assert who((status(0), status(1), status(2)), RoundMeter()).rows[0]["leader"] is None


def test_lag_is_reported_by_the_leader():
    joined = a_board()
    assert [node.lag for node in joined.nodes] == [0, 0, 17]


def test_the_lag_of_a_node_without_contact_to_the_leader_is_unknown():
    peers = {"2": {"connected": False, "match": 0, "lag": 41}}
    joined = build_snapshot("demo", (status(0), leads(peers=peers), DOWN), RoundMeter(), EPOCH)
    assert joined.nodes[2].lag is None


def partitioned() -> ClusterSnapshot:
    """Node 0 alone on one side, as each node tells it, in its own order of rules."""
    rules = [{"id": n, "kind": "cut", "from": one, "to": other} for n, one, other in ((1, [0], [1, 2]), (2, [1, 2], [0]))]
    nodes = (status(0, faults=rules), leads(faults=rules), status(2, faults=rules[::-1]))
    meter = RoundMeter()
    logged = [{"ts": EPOCH, "node": node, "event": "fault", "detail": rule} for node in range(3) for rule in rules]
    meter.add_items(read_events(map(encode, logged)))
    return build_snapshot("demo", nodes, meter, EPOCH + 2)


def picture(shown: ClusterSnapshot, width: int = 100, height: int = 40) -> list[str]:
    return lines(shown, Console(file=io.StringIO(), width=width, color_system=None), height, UTC)


def test_partitions_and_cuts_come_first_among_the_faults():
    rules = [{"kind": "delay", "from": [0], "to": [1], "amount": amount} for amount in (1, 2)]
    rules.append({"kind": "cut", "from": [0], "to": [2]})
    status = {"role": "follower", "healthy": False, "why": "no leader known"}
    nodes = tuple(NodeStatus("n", node, "running", status | {"faults": [] if node else rules}) for node in range(3))
    assert problem_lines(build_snapshot("demo", nodes, RoundMeter(), EPOCH))[1:] == [
        "fault: cut 0 -> 2",
        "fault: delay 1 ms on 0 -> 1",
        "fault: delay 2 ms on 0 -> 1",
        "nodes 0, 1 and 2: no leader known",
    ]


def test_a_partition_is_one_fault_and_one_event_and_cuts_its_links():
    shown = picture(partitioned())
    assert [line for line in shown if line.startswith("fault")] == ["fault: partition 0 / 1,2"]
    assert shown[-1] == "22:13:20 fault injected: partition 0 / 1,2"
    start = shown.index(next(line for line in shown if line.startswith("NODE"))) + 1
    assert [line.partition(" to ")[2] for line in shown[start : start + 3]] == ["1,2", "0,2", "0"]


def test_the_last_writer_is_shown_if_no_node_is_writing():
    still = replace(a_board(), turn=None)
    assert "writer: none (idle); round 8 was written by node 0→1" in picture(still)
    assert any(line.startswith("writer: none (no leader with a majority)") for line in picture(replace(still, leader=None)))


def test_the_exit_code_shows_whether_a_majority_is_healthy():
    assert a_board().exit_code == 0
    assert build_snapshot("demo", (leads(), DOWN, DOWN), RoundMeter(), EPOCH).exit_code == 1
    assert who((status(0), leads()), RoundMeter()).exit_code == 0
    assert who((DOWN,), RoundMeter()).exit_code == 1


def test_who_shows_that_no_node_is_writing():
    idle = text_of(who((status(0, queue=0), leads(holder=None, waiting=[], queue=0)), RoundMeter()).page)
    assert "everything that was decided is in the file" in idle
    assert "No messages are waiting" in idle
    assert text_of(who((DOWN,), RoundMeter()).page).startswith("No node may write")


def test_who_shows_the_last_writer_if_no_node_is_writing():
    meter = RoundMeter()
    meter.add_items([structs.replace(make_round_view(7, EPOCH), turns=(TurnView(2, 1, 0, 10), TurnView(0, 1, 10, 20)))])
    later = who((status(0, queue=0), leads(holder=None, waiting=[], queue=0)), meter)
    assert "The logs end at round 7, written by node 2 then node 0, but the file has later rounds." in text_of(later.page)
    end = meter.rounds[-1].end
    answer = who((status(0, queue=0, written=end), leads(holder=None, waiting=[], queue=0, written=end)), meter)
    assert "Round 7 was the last, written by node 2 then node 0." in text_of(answer.page)
    (row,) = answer.to_json()
    assert row["last_written"] == {"round": 7, "writers": [2, 0]}


def test_who_and_top_as_json():
    (shown,) = a_board().to_json()
    assert shown["holder"] == {"round": 41, "turn": 2, "writer": 0, "attempt": 1}
    assert shown["waiting"] == [2, 1]
    assert shown["links"]["1"] == {"0": True, "2": False}
    assert shown["missed"] == [{"leader": 1, "node": 2, "rounds": 4}]
    assert shown["faults"] == [{"node": 0, **DELAY}]
    assert shown["nodes"][2]["healthy"] is None
    (answer,) = who((status(0), leads()), RoundMeter()).to_json()
    assert answer["holder"]["writer"] == 0
    assert answer["queues"] == {"0": 0, "1": 1}


def test_the_output_fits_and_matches_its_snapshot():
    snapshots.assert_view_matches("top", lambda width: "\n".join(picture(a_board(), width)) + "\n")


def test_old_rounds_are_omitted_on_a_small_screen():
    assert len(picture(a_board(), height=14)) < len(picture(a_board(), height=60))


@pytest.mark.parametrize(("nodes", "height"), [(3, 24), (5, 24), (7, 24)])
def test_the_last_events_are_visible_on_80_by_24(nodes, height):
    maker = FakeCluster(nodes, leader=1)
    maker.run_overlapping_rounds(3)
    meter = RoundMeter()
    meter.add_items(read_stream(maker))
    links = {str(peer): {"connected": True, "lag": 0} for peer in range(nodes)}
    statuses = tuple(status(node, peers={p: link for p, link in links.items() if p != str(node)}) for node in range(nodes))
    shown = picture(build_snapshot("demo", statuses, meter, EPOCH + 2), 80, height)
    assert len(shown) <= height
    assert any("leads term" in line for line in shown[-4:])
    assert any(line.startswith(" round  term") for line in shown)


def test_the_plain_output_matches_its_snapshot():
    snapshots.assert_matches("top_plain", "\n".join(spoken(a_board(), UTC)) + "\n")


def test_plain_prints_only_changes():
    before = a_board()
    assert list(describe_changes(before, before, UTC)) == []
    healthy = tuple(replace(node, healthy=True, why="") for node in before.nodes)
    assert [line.split(":")[0] for line in describe_changes(before, replace(before, nodes=healthy), UTC)] == ["node 2"]
    later = replace(
        before, cluster_events=(*before.cluster_events, make_cluster_event("step_down", 1, 3, EPOCH + 3, reason="asked"))
    )
    assert list(describe_changes(before, later, UTC)) == ["22:13:23 node 1 steps down: asked"]
    assert list(describe_changes(before, replace(before, leader=None), UTC)) == ["no leader"]
    assert list(describe_changes(before, replace(before, faults=()), UTC)) == ["fault: none"]


def test_a_link_that_is_cut_in_one_direction_is_missing_only_in_that_one():
    rules = [{"kind": "cut", "from": [source], "to": [target]} for source, target in ((0, 1), (2, 0))]
    nodes = tuple(status(node, faults=rules) for node in range(3))
    snapshot = build_snapshot("demo", nodes, RoundMeter(), EPOCH)
    assert [node_cells(snapshot, node)["no link"] for node in snapshot.nodes] == ["to 1, from 2", "from 0", "to 0"]


@pytest.mark.parametrize("order", ["by time", "by node", "by node, backwards"])
def test_old_rounds_count_as_if_they_were_decoded_whole(order):
    maker = FakeCluster(4)
    for _ in range(20):
        maker.round(0, 1)
    maker.log_event(0, "members", round=maker.index + 1, voters=[0, 1, 2], learners=[])
    maker.round(0)
    maker.kill(3)
    maker.kill_leader_mid_round(decided=True)
    maker.elect(1)
    maker.start(0)
    for _ in range(500):
        last_round = maker.round(1, silent={2})
    events = maker.merged_events()
    if order != "by time":
        events.sort(key=lambda event: event["node"], reverse=order != "by node")
    log = [json.dumps(event, separators=(",", ":")) for event in events]

    def measure(last_round):
        meter = RoundMeter()
        texts = ("".join(f"{line}\n" for line in batch).encode() for batch in batched(log, 100, strict=False))
        kept = b"".join(remove_old_details(last_round - WHOLE_ROUNDS, text) for text in texts)
        meter.add_logs(kept.decode().splitlines(), range(4), last_round)
        return build_snapshot("p", (leads(),), meter, maker.ts)

    snapshot = measure(last_round)
    assert list(snapshot.to_json()) == list(measure(0).to_json())
    assert snapshot.missed_votes == {(1, 2): MISSED_VOTE_ROUNDS}
    assert snapshot.rounds_per_second == 522 / RATE_WINDOW
