"""`status`, `top` and `who` advise from the state of the whole cluster, and suggest `recover` only as the last resort."""

import re
from itertools import product

import pytest

from node_runtime.errors import HOLD_ADVICE, HOLD_REASON, QUORUM_ADVICE
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.cluster.project.node_kinds import HAND_WRITTEN
from votesync_cli.commands.status import status_table
from votesync_cli.views.top import text as top
from votesync_cli.views.top.snapshot import RoundMeter, build_snapshot, build_who_result

CUT = {"kind": "cut", "from": [0], "to": [1]}
STATES = ("lonely", "electing", "cut off", "exited", "paused", "silent")


def make_node(number, state):
    """`lonely` is connected to nobody, `electing` to everybody, and `silent` runs without answering."""
    if state in ("exited", "absent", "paused", "silent"):
        return NodeStatus(f"n{number}", number, "running" if state == "silent" else state, None, "no answer")
    peers = {str(peer): {"connected": state != "lonely"} for peer in range(3) if peer != number}
    status = {"role": "candidate", "healthy": False, "why": f"no leader known; {QUORUM_ADVICE}", "peers": peers}
    status["why_without_advice"] = "no leader known"
    if state == "held":
        status["why_without_advice"] = f"no leader known; {HOLD_REASON}"
        status["why"] = f"no leader known; {HOLD_REASON}: {HOLD_ADVICE}"
    if state in ("leader", "follower"):
        status |= {"role": state, "healthy": True, "why": "", "why_without_advice": "", "leader": 0}
    faults = {"cut off": [CUT], "held": [{"kind": "hold", "nodes": [number]}]}
    return NodeStatus(f"n{number}", number, "running", status | {"faults": faults.get(state, [])})


def list_advised_commands(*states):
    nodes = tuple(make_node(number, state) for number, state in enumerate(states))
    snapshot = build_snapshot("p", nodes, RoundMeter(), 0.0)
    in_status, in_top, in_who = (
        re.findall(r"`votesync ([^`]*)`", " ".join(lines))
        for lines in (status_table("p", nodes).page[1:], top.problem_lines(snapshot), build_who_result(snapshot).page)
    )
    assert in_status == in_top == in_who
    return in_status


@pytest.mark.parametrize("state", STATES)
def test_a_working_majority_needs_no_advice(state):
    assert list_advised_commands("leader", "follower", state) == []


@pytest.mark.parametrize(
    ("states", "commands"),
    [
        (("electing", "electing", "exited"), []),
        (("lonely", "exited", "exited"), ["start 1 2"]),
        (("electing", "paused", "exited"), ["start 2", "unpause 1"]),
        (("cut off", "cut off", "cut off"), ["fault heal"]),
        (("cut off", "cut off", "exited"), ["start 2", "fault heal"]),
        (("held", "held", "exited"), ["fault timeout NODE", "fault heal hold"]),
        (("held", "exited", "exited"), ["start 1 2", "fault timeout NODE", "fault heal hold"]),
        (("exited", "exited", "exited"), ["up"]),
        (("lonely", "absent", "exited"), ["up"]),
        (("lonely", "silent", "silent"), ["restart all"]),
        (("silent", "silent", "silent"), ["restart all"]),
        (("lonely", "lonely", "lonely"), ["recover"]),
    ],
)
def test_the_advice_undoes_what_took_the_majority_away(states, commands):
    assert list_advised_commands(*states) == commands


@pytest.mark.parametrize(
    ("states", "answer"),
    [
        (("leader", "follower", "exited"), "can write: 2 of 3 nodes are healthy."),
        (("leader",), "can write: 1 of 1 node is healthy."),
        (("lonely", "exited", "paused"), "cannot write: 1 of 3 nodes is running, which is no majority."),
        (("leader", "exited", "absent"), "cannot write: 1 of 3 nodes is running, which is no majority."),
        (("cut off", "cut off", "cut off"), "cannot write: 0 of 3 nodes are healthy, which is no majority."),
        (("follower", "silent", "silent"), "may be unable to write: 2 of 3 nodes did not answer."),
        (("silent", "silent", "silent"), "may be unable to write: 3 of 3 nodes did not answer."),
    ],
)
def test_status_says_whether_the_cluster_can_write_first_but_in_a_pipe_after_the_table(states, answer):
    nodes = [make_node(number, state) for number, state in enumerate(states)]
    first, table, *notes = status_table("p", nodes, is_for_terminal=True).page
    assert first == f"The cluster {answer}"
    assert status_table("p", nodes).page == (table, first, *notes)


def test_status_does_not_assume_that_nodes_without_roles_need_a_majority():
    nodes = [NodeStatus("a", 0, "running", {"healthy": True}, kind=HAND_WRITTEN)]
    nodes.append(NodeStatus("b", 1, "exited", None, kind=HAND_WRITTEN))
    assert status_table("p", nodes).page[1] == "Your nodes do not report whether the cluster can write. Ready: 1 of 2."


def test_no_start_is_advised_for_a_node_whose_host_has_a_problem():
    lost = NodeStatus("n2", 2, "dead", None, "its host is down", has_host_problem=True)
    page = status_table("p", [make_node(0, "lonely"), make_node(1, "exited"), lost]).page
    assert page[-1] == "Start what has stopped with `votesync start 1`."


def test_recover_is_never_advised_while_a_command_can_undo_the_outage():
    for states in product(STATES, repeat=3):
        if {"cut off", "exited", "paused", "silent"} & set(states):
            assert "recover" not in list_advised_commands(*states), states


def test_top_shows_the_faults_before_the_nodes_and_counts_what_does_not_fit():
    nodes = tuple(make_node(number, "cut off") for number in range(3))
    snapshot = build_snapshot("p", nodes, RoundMeter(), 0.0)
    lines = ["Heal the faults with `votesync fault heal`.", "fault: cut 0 -> 1", "nodes 0, 1 and 2: no leader known"]
    assert top.fit_problem_lines(snapshot, 80, 3) == lines
    assert top.fit_problem_lines(snapshot, 80, 2) == [lines[0], "… and 2 more; `status` lists all"]


def test_the_advice_of_a_node_is_left_out_however_it_is_worded():
    status = {"role": "candidate", "why": "no leader known; try `votesync recover`", "why_without_advice": "no leader known"}
    page = status_table("p", [NodeStatus("n0", 0, "running", status)]).page
    assert "no leader known" in str(page)
    assert "try" not in str(page)
