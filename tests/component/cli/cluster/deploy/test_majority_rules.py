"""An update and a change of members keep a majority, also of an even number of nodes. Their answers are scripted."""

import itertools
from types import SimpleNamespace

import pytest

from tests.support.memory_engine import MemoryEngine
from tests.support.rollouts import members
from tests.support.sketches import client_state, node_state, sketch_project
from votesync_cli.cluster.deploy import membership, rolling_update
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.deploy.readiness import ClusterProgress, agreed_leader, unmet_conditions, unrepairable_nodes
from votesync_cli.cluster.deploy.recreation import Cause, Recreation
from votesync_cli.cluster.engines.base import ContainerFacts, NodeStatus
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.cluster.project.services import BUILT_IN, ComposeProject
from votesync_cli.errors import CommandFailed, TimedOut

pytestmark = pytest.mark.smoke

HEALTHY = {"healthy": True, "decided": 1}
ANSWERS = {
    "h": HEALTHY,
    "L": HEALTHY | {"role": "leader"},
    "a": HEALTHY | {"decided": 2},  # ahead
    "b": HEALTHY | {"decided": 0},  # behind
    "e": {"healthy": True},  # reports no round
    "u": {"why": "no leader."},  # unhealthy
    "f": {"faults": [{"kind": "cut"}]},
    "r": {"role": "recovering"},
    "n": {},  # not a member yet
}


def read_statuses(letters):
    """Return a node for each letter of ANSWERS. With `-`, it does not answer."""
    ids = {node for node, letter in enumerate(letters) if letter != "n"}
    peers = [{"peers": {str(peer): {} for peer in ids - {node}}} for node in range(len(letters))]
    answers = [None if letter == "-" else ANSWERS[letter] | peers[node] for node, letter in enumerate(letters)]
    return [
        NodeStatus(f"cluster_sync_{node + 1}", node, "running", each, "" if each else "silent")
        for node, each in enumerate(answers)
    ]


def script_monitor(answers, **fields):
    """Return a monitor whose nodes give one word of `answers` after the other, and then repeat the last."""
    words = itertools.chain(answers.split(), itertools.repeat(answers.split()[-1]))
    return SimpleNamespace(query_nodes=lambda: read_statuses(next(words)), poll=lambda: range(9), **fields)


def recreate(node, cause=Cause.SETTINGS):
    return Operation("recreate", f"cluster_sync_{node + 1}", "node", recreation=Recreation(cause, ""))


@pytest.mark.parametrize(
    ("kind", "last_two", "answers", "working"),
    [
        (BUILT_IN, {}, "hhhu hhhh", [1, 2]),
        (BUILT_IN, {}, "hhuu hhhh", [1, 2, 3]),
        (BUILT_IN, {"state": "exited"}, "uu-- hh--", []),
        (BUILT_IN, {"state": "paused"}, "hhhh", [1]),
        (BUILT_IN, {"is_misplaced": True}, "hhhh", [1]),
        (BUILT_IN, {"container_facts": ContainerFacts(connection="removed")}, "hhhh", [1]),
        (EDITED, {}, "hhhh", []),
    ],
)
def test_the_working_nodes_of_four_are_known_after_an_election(tmp_path, monkeypatch, kind, last_two, answers, working):
    monkeypatch.setattr(rolling_update, "poll_for", lambda _: range(3))
    observed = [node_state(0), node_state(1), node_state(2, **last_two), node_state(3, **last_two), client_state(0)]
    steps = [Operation("nothing", "cluster_sync_1", "node"), *map(recreate, (1, 2, 3))]
    monitor = script_monitor(answers, project=sketch_project(tmp_path, 4, kind))
    assert rolling_update.disruptive_steps(monitor, steps, observed) == list(map(recreate, working))
    assert rolling_update.disruptive_steps(None, steps[:1], observed) == [], "no node is asked without need"


@pytest.mark.parametrize(
    ("answers", "options", "batches", "said"),
    [
        ("hhhh", {}, [[0], [1]], ""),
        ("Lhhh", {}, [[1], [0]], ""),
        ("hhhb aaah hhhh", {}, [[0], [1]], ""),
        ("hhhhb aaaah", {}, [[0]], "it is still catching up"),
        ("bbbb", {}, [[0], [1]], ""),
        ("eeee", {}, [[0], [1]], ""),
        ("hhhe", {}, [], "it is still catching up"),
        ("Lnnn", {}, [[1], [0]], ""),
        ("hhhn", {}, [[0], [1]], ""),
        ("hhhu", {}, [[0, 1]], "at once"),
        ("uuuu", {}, [[0, 1]], "at once"),
        ("hhhu hhhu hhhu hhhh", {}, [[0], [1]], ""),
        ("hhhu hhhu hhhh", {"wait": False}, [[0], [1]], ""),
        ("hhhuh", {}, [[0], [1]], "cluster_sync_4 has not rejoined the cluster: no leader. Continuing without it."),
        ("hhhfh", {}, [[0], [1]], "The cause may be"),
        ("hhhuh-", {}, [[0, 1]], "at once"),
        ("huhuhhhh", {}, [[0, 1]], "at once"),
        ("hhhb", {}, [], "Still running as before: cluster_sync_1, cluster_sync_2"),
        ("hhh-", {}, [], "cluster_sync_4 has not rejoined the cluster: silent."),
        ("hhuh", {}, [], "cluster_sync_3 has not rejoined"),
        ("hhhu", {"is_upgrade": True}, [], "cluster_sync_4 has not rejoined"),
        ("hhhf", {}, [], "cluster_sync_4 has not rejoined"),
        ("hhhf", {"wait": False}, [[0, 1]], "at once"),
    ],
)
def test_two_more_nodes_are_updated_after_the_fourth(monkeypatch, progress, answers, options, batches, said):
    monkeypatch.setattr(rolling_update, "time", SimpleNamespace(monotonic=itertools.count(100, 2.5).__next__))
    checks, executed = [], []
    monitor = script_monitor(answers, wait=options.get("wait", True), check_alive=checks.append, deadline=160)
    done = [Operation("create", "client_1", "client"), recreate(2, Cause.CHANGED), recreate(3)]
    rollout = SimpleNamespace(monitor=monitor, done=done, execute=lambda steps: executed.append(list(steps)))
    try:
        rolling_update.roll_update(rollout, [recreate(0), recreate(1)], is_upgrade="is_upgrade" in options)
    except TimedOut as error:
        progress.append(error.message)
        assert checks, "a node that has exited ends the wait"
    assert executed == [list(map(recreate, batch)) for batch in batches]
    assert said in " ".join(progress) if said else not progress
    assert len(batches) < 2 or 160 < monitor.deadline < 260, "each node gets the whole timeout"


@pytest.mark.parametrize(("answers", "count"), [("ru", 1), ("ruuu", 0), ("rruu", 2), ("rruuu", 0)])
def test_half_of_the_nodes_cannot_repair_the_others(answers, count):
    assert len(unrepairable_nodes(read_statuses(answers))) == count


@pytest.mark.parametrize(("count", "connections", "is_ready"), [(2, 0, False), (2, 1, True), (4, 1, False), (4, 2, True)])
def test_a_node_that_reaches_half_of_the_nodes_is_not_ready(count, connections, is_ready):
    answer = HEALTHY | {"leader": 0, "peers": {str(peer): {"connected": peer < connections} for peer in range(count - 1)}}
    nodes = [NodeStatus("node", node, "running", answer) for node in range(count)]
    assert (unmet_conditions(nodes) == ()) is is_ready
    assert agreed_leader([*nodes, *read_statuses("-")]) == 0


def test_a_node_that_reports_no_leader_is_ready_when_it_is_healthy():
    (condition,) = unmet_conditions(read_statuses("huuu"))
    assert str(condition) == "cluster_sync_2, cluster_sync_3, cluster_sync_4 to become healthy (no leader)"


def test_the_first_round_and_the_first_health_of_a_node_are_progress():
    progress = ClusterProgress()
    answers = [{}, {"healthy": True}, {"decided": 1}, {"decided": 2}]
    assert [progress.update([NodeStatus("node", 0, "running", {"leader": 0} | each)]) for each in answers] == [
        True,
        True,
        True,
        False,
    ]


@pytest.mark.parametrize(
    ("now", "options", "text"),
    [
        (members(0, 1) | {"joining": 2}, {}, "Node 2 is catching up"),
        (members(0, 1, 2, learner=3), {}, "Removing node 3"),
        (members(0, 1, learner=2), {"lost": [1]}, "Removing node 1"),
        (members(0, 2, learner=1), {"lost": [0]}, "Node 0 hands leadership over to node 2"),
        (members(0, 1, 2, 3, leader=3), {"cannot_lead": [0, 1, 2]}, "Node 3 hands leadership over to node 0"),
    ],
)
def test_a_learner_is_awaited_only_if_it_is_wanted_and_never_leads(now, options, text):
    assert membership.next_member_change(now, dict.fromkeys(range(3), ""), **options).text.startswith(text)


class ScriptedLeader(MemoryEngine):
    """Its leader lists one of `lists` after the other, and refuses the `refused` requests."""

    def __init__(self, project, lists, refused=()):
        super().__init__(project, project.nodes[1:], leader=1)
        self.lists = iter(lists)
        self.refused = refused

    def admin_request(self, project, name, request, timeout=5.0):
        if request == {"op": "status"}:
            return super().admin_request(project, name, request)
        if request == {"op": "members"}:
            return {"decided": True} | next(self.lists)
        self.asked.append(request)
        return {"error": "It lags."} if request in self.refused else {}


def list_members(*voters, **fields):
    return members(*voters, leader=1) | fields


@pytest.mark.parametrize(
    ("lists", "lost", "asked", "retired"),
    [
        ([list_members(0, 1, 2, 3), list_members(0, 1, 2, 3)], [], ["remove 3", "remove 3"], [3]),
        ([list_members(0, 1, 2, joining=3)], [], ["remove 3"], [3]),
        ([list_members(0, 1, 2), list_members(0, 1)], [2], ["remove 2", "add"], [2]),
        ([list_members(0, 1, 2, 3, decided=False), list_members(0, 1, 2, 3, leader=0)], [], [], []),
        ([list_members(0, 1, 2)] * 3 + [list_members(0, 2)], [1], ["node 0", "node 2", "node 0", "add"], [1]),
    ],
)
@pytest.mark.parametrize("is_secured", [False, True])
def test_a_node_is_retired_once_the_leader_has_removed_it(
    tmp_path, monkeypatch, progress, lists, lost, asked, retired, is_secured
):
    renewed, gone, checks = [], [], []
    monkeypatch.setattr(ComposeProject, "is_secured", is_secured)
    monkeypatch.setattr(membership, "authority_of", lambda _: SimpleNamespace(renew=renewed.append, key_fingerprint=str))
    project = sketch_project(tmp_path, 3)
    engine = ScriptedLeader(project, [*lists, list_members(0, 1, 2)], refused=[{"op": "lead", "node": 0}])
    membership.change_members(engine, project, range(9), gone.append, lost, check=lambda: checks.append(None))
    assert ["add" if "add" in each else "{} {}".format(*list(each.items())[1]) for each in engine.asked] == asked
    assert ["key" in each for each in engine.asked] == [is_secured and "remove" in each for each in asked]
    assert (gone, renewed, len(checks)) == (retired, retired * is_secured, len(lists))
    assert len(progress) == len(list(itertools.groupby(asked)))


@pytest.mark.parametrize(
    ("last", "refused", "reason"),
    [
        ({}, 3, "Removing node 4 from the members (It lags)."),
        ({}, 9, "Removing node 4 from the members."),
        ({"decided": False}, 3, "(It lags)."),
        ({"decided": False}, 9, "(no leader answers)."),
    ],
)
def test_an_unfinished_change_names_the_last_refusal(tmp_path, last, refused, reason):
    project = sketch_project(tmp_path, 3)
    engine = ScriptedLeader(
        project, [list_members(0, 1, 2, 3), list_members(0, 1, 2, 3, 4, **last)], [{"op": "members", "remove": refused}]
    )
    engine.status = {"faults": [{"kind": "cut"}] * len(last)}
    with pytest.raises(TimedOut) as caught:
        membership.change_members(engine, project, range(2), print)
    assert caught.value.message.endswith(reason)
    assert ("recover" in caught.value.hint) == ("fault list" in caught.value.hint) == bool(last)


def test_a_wanted_node_keeps_its_journal_if_a_new_leader_has_not_invited_it(tmp_path):
    project = sketch_project(tmp_path, 4)
    lists = [*[list_members(0, 1, 2, joining=3)] * 2, list_members(0, 1, 2), list_members(0, 1, 2, 3)]
    engine = ScriptedLeader(project, lists)
    retired = []
    membership.change_members(engine, project, range(9), retired.append)
    assert ([request["add"]["node"] for request in engine.asked], retired) == ([3], [])


def test_no_change_begins_without_a_leader(tmp_path):
    project = sketch_project(tmp_path)
    with pytest.raises(TimedOut, match=r"waiting for a leader \(no leader answers\)"):
        membership.change_members(MemoryEngine(project, project.nodes, leader=None), project, range(1), print)


def test_only_the_node_that_is_down_may_be_replaced(tmp_path):
    project = sketch_project(tmp_path, 4)
    engine = MemoryEngine(project, project.nodes[:3])
    membership.wait_until_replaceable(engine, project, 3, 0)
    with pytest.raises(CommandFailed, match="it is healthy, but node 3 is not"):
        membership.wait_until_replaceable(engine, project, 0, 0)
    assert membership.replacement_risk(read_statuses("hu"), 0) == "node 1 is not (no leader.)"


@pytest.mark.parametrize(
    ("kind", "name", "calls"),
    [(BUILT_IN, "cluster_sync_1", ["lead 1"]), (BUILT_IN, "cluster_sync_2", []), (EDITED, "cluster_sync_1", [])],
)
def test_only_a_built_in_leader_hands_over_before_it_stops(tmp_path, kind, name, calls):
    project = sketch_project(tmp_path, 4, kind)
    engine = MemoryEngine(project, project.nodes)
    membership.transfer_leadership(engine, project, name)
    assert engine.calls == calls


@pytest.mark.parametrize("roles", [["follower"], ["leader", "follower"]])
def test_a_leader_that_has_agreed_to_hand_over_is_only_watched_until_it_has(tmp_path, roles):
    asked = []
    answers = iter([{"role": "leader"}, {"ok": True}, *({"role": role} for role in roles)])
    engine = SimpleNamespace(admin_request=lambda _, __, request, ___: asked.append(request["op"]) or next(answers))
    membership.transfer_leadership(engine, sketch_project(tmp_path, 4), "cluster_sync_4")
    assert (asked[:3], asked.count("lead")) == (["status", "lead", "status"], 1)
