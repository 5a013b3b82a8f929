"""A node may answer `status` with any JSON object, and every command that shows a status copes with it."""

import io
import json
from datetime import UTC

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from rich.console import Console

from node_runtime.protocol.faults import FaultRule
from votesync_cli.chaos.evaluation import describe_progress
from votesync_cli.chaos.inject import nodes_with_role
from votesync_cli.cluster.deploy.fault_hints import name_active_faults
from votesync_cli.cluster.deploy.readiness import ClusterProgress, agreed_leader, unmet_conditions
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.cluster.engines.node_report import CurrentTurn, Damage, NodeReport, PeerLink, decode_report
from votesync_cli.cluster.project.node_kinds import HAND_WRITTEN
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.commands.status import status_table
from votesync_cli.views.page import render_page_text
from votesync_cli.views.top.custom_writer import build_custom_who_result
from votesync_cli.views.top.snapshot import RoundMeter, build_snapshot, build_who_result
from votesync_cli.views.top.text import describe_changes, lines, node_cells, spoken

FULL = {
    "role": "leader",
    "pre_candidate": False,
    "healthy": True,
    "why": "",
    "term": 3,
    "leader": 0,
    "voted_for": 0,
    "decided": 40,
    "last": 41,
    "written": 900,
    "written_round": 39,
    "queue": 2,
    "holder": {"round": 40, "turn": 1, "writer": 2, "attempt": 0},
    "waiting": [1],
    "peers": {"1": {"connected": True, "match": 38, "lag": 3}},
    "damage": [{"part": "file", "start": 5, "end": 9}],
    "level_waits_for": [1],
    "faults": [
        {"id": 1, "kind": "delay", "from": [0], "to": [1], "amount": 5, "jitter": 1, "left_ms": 80},
        {"id": 2, "kind": "cut", "from": [0], "to": [2], "injection": {"id": "a", "groups": [[0], [2]], "routes": []}},
    ],
}
SCALARS = st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=4)
ANY_JSON = st.recursive(
    SCALARS | st.sampled_from([10**400, "leader", "cut", "skew", "hold"]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.text(max_size=2), inner, max_size=2),
    max_leaves=3,
)


def list_paths(value, path=()):
    """The keys that lead to each part of a JSON value."""
    if not isinstance(value, dict | list):
        return []
    keys = value if isinstance(value, dict) else range(len(value))
    return [found for key in keys for found in [(*path, key), *list_paths(value[key], (*path, key))]]


def change_answer(changes, dropped):
    """The full answer with other values in some places, and without some fields. Inner places are changed first."""
    answer = json.loads(json.dumps(FULL))
    for (*parents, key), value in sorted(changes.items(), key=lambda change: -len(change[0])):
        parent = answer
        for step in parents:
            parent = parent[step]
        parent[key] = value
    return {name: value for name, value in answer.items() if name not in dropped}


ANSWERS = st.one_of(
    st.builds(
        change_answer,
        st.dictionaries(st.sampled_from(list_paths(FULL)), ANY_JSON, max_size=8),
        st.sets(st.sampled_from(list(FULL))),
    ),
    st.dictionaries(st.sampled_from(list(FULL)), ANY_JSON),
    st.none(),
)


@given(st.lists(ANSWERS, min_size=1, max_size=3), st.sampled_from([BUILT_IN, HAND_WRITTEN]))
@example([FULL | {"peers": [1]}, FULL | {"peers": {"node0": {"connected": True}, "1": 1}}], HAND_WRITTEN)
def test_every_command_shows_any_answer_and_json_keeps_it(answers, kind):
    nodes = tuple(NodeStatus(f"n{node}", node, "running", answer, "silent", kind) for node, answer in enumerate(answers))
    flags = [answer and answer.get("healthy") for answer in answers]
    has_majority = 2 * sum(bool(flag) and str(flag).lower() != "false" for flag in flags) > len(answers)

    status = status_table("p", nodes)
    assert status.exit_code == (not has_majority)
    for row, answer in zip(status.rows, answers, strict=True):
        assert all(row[name] is value for name, value in (answer or {}).items())

    top = build_snapshot("p", nodes, RoundMeter(), 100.0)
    assert top.exit_code == status.exit_code
    assert lines(top, Console(file=io.StringIO(), width=100), zone=UTC)[0].startswith("p: ")
    assert next(spoken(top, UTC)).startswith("p: ")
    assert list(describe_changes(top, top, UTC)) == []
    assert [node_cells(top, node)["node"] for node in top.nodes] == [str(node.node) for node in nodes]
    assert len(json.loads(json.dumps(next(top.to_json()), allow_nan=False))["nodes"]) == len(nodes)

    for result in status, build_who_result(top), build_custom_who_result("p", nodes, {}, 100.0):
        assert render_page_text(result.page)

    # `up`, `chaos`, and a role in a command
    assert ClusterProgress().update(nodes)
    assert all(map(str, unmet_conditions(nodes)))
    assert isinstance(agreed_leader(nodes), int | None)
    assert bool(name_active_faults(nodes)) <= bool(top.faults)
    assert describe_progress(nodes).startswith("n0: ")
    assert all(type(node) is int for role in ("leader", "follower", "writer") for node in nodes_with_role(role, nodes))


def test_a_full_answer_is_decoded():
    assert decode_report(FULL) == NodeReport(
        role="leader",
        role_name="leader",
        is_healthy=True,
        term=3,
        leader=0,
        reports_leader=True,
        decided=40,
        last=41,
        written=900,
        written_round=39,
        queue=2,
        reports_turns=True,
        turn=CurrentTurn(40, 1, 2, 0),
        writer=2,
        waiting=(1,),
        peers={"1": PeerLink(is_connected=True, match=38, lag=3)},
        reports_connections=True,
        damage=(Damage("file", 5, 9),),
        level_waits_for=(1,),
        faults=tuple(map(FaultRule.parse, FULL["faults"])),
    )


@pytest.mark.parametrize(
    "answer",
    [
        {"peers": [1]},
        {"term": "3"},
        {"term": True},
        {"leader": "n0"},
        {"role": 1},
        {"holder": 2},
        {"faults": [{"kind": "cut", "to": 1}]},
    ],
)
def test_a_field_of_another_type_counts_as_absent(answer):
    assert decode_report(answer) == NodeReport()


def test_a_null_leader_is_not_an_absent_one():
    assert decode_report({"leader": None}) == NodeReport(reports_leader=True)


def test_a_role_of_another_algorithm_keeps_its_name():
    assert decode_report({"role": "coordinator"}) == NodeReport(role_name="coordinator")


def test_a_node_may_write_1_for_true_and_name_its_peers():
    report = decode_report({"healthy": 1, "peers": {"node1": {"connected": 1}, "node2": {"connected": 0}}})
    assert (report.is_healthy, report.connections) == (True, 1)
    assert not decode_report({"healthy": "false"}).is_healthy
