"""An update and a change of members keep a majority, also of an even number of nodes. Their answers are scripted."""

import itertools
from types import SimpleNamespace

import pytest

from tests.support.memory_engine import MemoryEngine
from tests.support.rollouts import members
from tests.support.sketches import change_service, client_state, node_state, sketch_project
from votesync_cli.cluster.deploy import membership, rolling_update
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.deploy.readiness import ClusterProgress, unmet_conditions, unrepairable_nodes
from votesync_cli.cluster.deploy.recreation import Cause, Recreation
from votesync_cli.cluster.engines.base import ContainerFacts, NodeStatus
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.errors import CommandFailed, TimedOut

pytestmark = pytest.mark.smoke

HEALTHY = {"healthy": True, "decided": 1}
ANSWERS = {
    "ok": HEALTHY,
    "leader": HEALTHY | {"role": "leader"},
    "ahead": HEALTHY | {"decided": 2},
    "behind": HEALTHY | {"decided": 0},
    "unhealthy": {"why": "no leader."},
    "cut": {"faults": [{"kind": "cut"}]},
    "recovering": {"role": "recovering"},
    "new": {},  # not a member yet
}


def read_statuses(words):
    """Return a node for each word of ANSWERS. A `silent` node does not answer."""
    ids = {node for node, word in enumerate(words.split()) if word != "new"}
    statuses = []
    for node, word in enumerate(words.split()):
        answer = None if word == "silent" else ANSWERS[word] | {"peers": {str(peer): {} for peer in ids - {node}}}
        statuses.append(NodeStatus(f"cluster_sync_{node + 1}", node, "running", answer, "" if answer else "silent"))
    return statuses


def script_monitor(answers, **fields):
    """Return a monitor that times out after nine polls. A comma in `answers` ends a poll, and the last poll repeats."""
    polls = answers.split(",")
    script = itertools.chain(polls, itertools.repeat(polls[-1]))
    return SimpleNamespace(query_nodes=lambda: read_statuses(next(script)), poll=lambda: range(9), **fields)


def recreate(node, cause=Cause.SETTINGS):
    return Operation("recreate", f"cluster_sync_{node + 1}", "node", recreation=Recreation(cause, ""))


@pytest.mark.parametrize(
    ("last_two", "answers", "working"),
    [
        pytest.param({}, "ok ok ok unhealthy", [0, 1, 2], id="one node is unhealthy"),
        pytest.param({}, "ok ok unhealthy unhealthy, ok ok ok ok", [0, 1, 2, 3], id="an election is under way"),
        pytest.param({"state": "exited"}, "unhealthy unhealthy silent silent", [], id="half of the nodes have exited"),
        pytest.param({"state": "paused"}, "ok ok ok ok", [0, 1], id="two nodes were just paused"),
        pytest.param({"is_misplaced": True}, "ok ok ok ok", [0, 1], id="two nodes use another directory"),
        pytest.param(
            {"container_facts": ContainerFacts(connection="removed")},
            "ok ok ok ok",
            [0, 1],
            id="two nodes have just lost their network",
        ),
    ],
)
def test_only_the_nodes_that_the_cluster_works_with_are_recreated_one_at_a_time(tmp_path, last_two, answers, working):
    """Recreating one node at a time keeps a majority for the clients, to which a node that does not work adds nothing.

    A node may still answer as healthy just after a failure, so the state of its service counts too.
    """
    observed = [node_state(0), node_state(1), node_state(2, **last_two), node_state(3, **last_two), client_state(0)]
    monitor = script_monitor(answers, project=sketch_project(tmp_path, 4))
    steps = rolling_update.disruptive_steps(monitor, [recreate(node) for node in range(4)], observed)
    assert steps == [recreate(node) for node in working]


def continue_update(answers, *, wait=True, is_upgrade=False, check_alive=lambda _: None):
    """Update nodes 0 and 1 after node 3. Return the groups in which they were recreated."""
    groups = []
    steps = [recreate(0), recreate(1)]
    monitor = script_monitor(answers, wait=wait, check_alive=check_alive, deadline=0)
    rollout = SimpleNamespace(monitor=monitor, done=[recreate(3)], execute=groups.append)
    rolling_update.roll_update(rollout, steps, is_upgrade=is_upgrade)
    return [[steps.index(step) for step in group] for group in groups]


@pytest.mark.parametrize(
    ("answers", "groups"),
    [
        pytest.param("ok ok ok ok", [[0], [1]], id="all nodes work"),
        pytest.param("leader ok ok ok", [[1], [0]], id="the leader comes last"),
        pytest.param(
            "ok ok ok behind, ahead ahead ahead ok, ok ok ok ok", [[0], [1]], id="a node catches up while clients write"
        ),
        pytest.param("ok ok ok unhealthy, ok ok ok ok", [[0], [1]], id="a node takes a moment to rejoin"),
        pytest.param("ok ok ok new", [[0], [1]], id="a node that is no member yet is not awaited"),
    ],
)
def test_the_next_node_is_updated_when_all_members_have_caught_up(answers, groups):
    """Stopping a node while another is behind could cost the majority. The leader comes last, so that it changes only once."""
    assert continue_update(answers) == groups


def test_an_update_does_not_wait_for_a_node_that_has_exited():
    def report_exit(_):
        raise CommandFailed("cluster_sync_4 has exited.", "Read its log.")

    with pytest.raises(CommandFailed, match="has exited"):
        continue_update("ok ok ok silent", check_alive=report_exit)


def test_the_timeout_of_an_update_begins_again_for_each_node():
    deadlines = []
    monitor = script_monitor("ok ok ok", deadline=60)
    rollout = SimpleNamespace(monitor=monitor, done=[], execute=lambda _: deadlines.append(monitor.deadline))
    rolling_update.roll_update(rollout, [recreate(0), recreate(1)])
    assert deadlines[0] < deadlines[1]


@pytest.fixture
def _no_time_to_rejoin(monkeypatch):
    monkeypatch.setattr(rolling_update, "REJOIN_SECONDS", 0)


@pytest.mark.usefixtures("_no_time_to_rejoin")
@pytest.mark.parametrize(
    ("answers", "wait", "groups"),
    [
        pytest.param("ok ok ok unhealthy ok", True, [[0], [1]], id="five nodes can spare one more"),
        pytest.param("ok ok ok unhealthy", True, [[0, 1]], id="four nodes cannot"),
        pytest.param("ok ok ok unhealthy ok silent", True, [[0, 1]], id="six nodes cannot if two are missing"),
        pytest.param("ok ok ok cut", False, [[0, 1]], id="--no-wait overrides a fault"),
    ],
)
def test_if_a_node_does_not_rejoin_the_others_are_updated_at_once_unless_a_majority_remains(answers, wait, groups):
    """Some settings, such as TLS, work only once all nodes have them, so waiting for the updated node would never end.

    The update goes on one at a time only if a majority works without both the missing nodes and the next one.
    """
    assert continue_update(answers, wait=wait) == groups


@pytest.mark.usefixtures("_no_time_to_rejoin")
@pytest.mark.parametrize(
    ("answers", "is_upgrade", "reason"),
    [
        pytest.param("ok ok ok behind", False, "it is still catching up", id="the updated node stays behind"),
        pytest.param(
            "ok ok ok silent",
            False,
            "cluster_sync_4 has not rejoined the cluster: silent",
            id="the updated node does not answer",
        ),
        pytest.param("ok ok ok cut", False, "cluster_sync_4 has not rejoined", id="a fault cuts the updated node off"),
        pytest.param("ok ok unhealthy ok", False, "cluster_sync_3 has not rejoined", id="another node is unhealthy"),
        pytest.param("ok ok ok unhealthy", True, "cluster_sync_4 has not rejoined", id="only the version has changed"),
    ],
)
def test_an_update_stops_if_the_new_settings_do_not_explain_why_a_node_is_missing(progress, answers, is_upgrade, reason):
    """Recreating the others at once interrupts the clients.

    It helps only if new settings keep the updated node from its peers. The sign of that is an updated node which answers as
    unhealthy although no fault is active.
    """
    with pytest.raises(TimedOut, match=reason):
        continue_update(answers, is_upgrade=is_upgrade)
    assert progress == ["Stopped the update. Still running as before: cluster_sync_1, cluster_sync_2"]


@pytest.mark.parametrize(("damaged", "intact", "unrepairable"), [(1, 1, 1), (1, 3, 0), (2, 2, 2), (2, 3, 0)])
def test_half_of_the_nodes_cannot_repair_the_others(damaged, intact, unrepairable):
    """A leader repairs damaged journals, and only intact nodes elect one. So they have to be more than half of all."""
    assert len(unrepairable_nodes(read_statuses("recovering " * damaged + "unhealthy " * intact))) == unrepairable


@pytest.mark.parametrize(("count", "connections", "is_ready"), [(2, 0, False), (2, 1, True), (4, 1, False), (4, 2, True)])
def test_a_node_that_reaches_half_of_the_nodes_is_not_ready(count, connections, is_ready):
    """A node reaches itself and its `connections`, and these have to be a majority of the `count` nodes."""
    answer = HEALTHY | {"leader": 0, "peers": {str(peer): {"connected": peer < connections} for peer in range(count - 1)}}
    nodes = [NodeStatus("node", node, "running", answer) for node in range(count)]
    assert (unmet_conditions(nodes) == ()) is is_ready


def test_a_node_that_reports_no_leader_is_ready_when_it_is_healthy():
    (condition,) = unmet_conditions(read_statuses("ok unhealthy unhealthy unhealthy"))
    assert str(condition) == "cluster_sync_2, cluster_sync_3, cluster_sync_4 to become healthy (no leader)"


def test_the_first_round_and_the_first_health_of_a_node_are_progress():
    progress = ClusterProgress()

    def is_progress(**answer):
        return progress.update([NodeStatus("node", 0, "running", {"leader": 0} | answer)])

    assert is_progress()
    assert is_progress(healthy=True)
    assert is_progress(decided=1)
    assert not is_progress(decided=2)


@pytest.mark.parametrize(
    ("now", "options", "text"),
    [
        pytest.param(members(0, 1) | {"joining": 2}, {}, "Node 2 is catching up", id="a wanted node is joining"),
        pytest.param(members(0, 1, 2, learner=3), {}, "Removing node 3", id="the learner is no longer wanted"),
        pytest.param(
            members(0, 1, learner=2), {"lost": [1]}, "Removing node 1", id="a voter is replaced while a learner catches up"
        ),
        pytest.param(
            members(0, 2, learner=1),
            {"lost": [0]},
            "Node 0 hands leadership over to node 2",
            id="the leader is replaced, and the next node is a learner",
        ),
    ],
)
def test_a_learner_is_awaited_only_if_it_is_wanted_and_never_leads(now, options, text):
    """The compose file has the nodes 0 to 2."""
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
    ("lists", "lost", "retired"),
    [
        pytest.param([list_members(0, 1, 2, 3)], [], [3], id="the cluster shrinks"),
        pytest.param([list_members(0, 1, 2, joining=3)], [], [3], id="an addition is cancelled"),
        pytest.param([list_members(0, 1, 2), list_members(0, 1)], [2], [2], id="a node has lost its journal"),
        pytest.param([list_members(0, 1, 2, 3, decided=False)], [], [], id="only an undecided list had the node"),
        pytest.param([list_members(0, 1, 2, 3, leader=0)], [], [], id="only a former leader lists the node"),
    ],
)
def test_a_node_is_retired_once_the_leader_has_removed_it(tmp_path, lists, lost, retired):
    """Retiring a node moves its journal aside, so only the decided lists of the present leader count."""
    project = sketch_project(tmp_path, 3)
    gone = []
    membership.change_members(ScriptedLeader(project, [*lists, list_members(0, 1, 2)]), project, range(9), gone.append, lost)
    assert gone == retired


def test_a_leader_that_is_replaced_hands_over_to_another_node_if_the_first_one_lags(tmp_path):
    project = sketch_project(tmp_path, 3)
    everybody = list_members(0, 1, 2)
    engine = ScriptedLeader(project, [everybody, everybody, list_members(0, 2), everybody], refused=[{"op": "lead", "node": 0}])
    membership.change_members(engine, project, range(9), print, [1])
    assert engine.asked[:2] == [{"op": "lead", "node": 0}, {"op": "lead", "node": 2}]


def test_with_tls_the_key_of_a_removed_node_is_revoked_and_its_id_gets_a_new_one(tmp_path):
    project = sketch_project(tmp_path, 3)
    for node in project.nodes:
        project = change_service(project, node.id, environment=node.environment | {"TLS_CERT": "/tls/cert.pem"})
    authority = authority_of(project)
    authority.node_certificate(3)
    old_key = authority.key_fingerprint(3)
    engine = ScriptedLeader(project, [list_members(0, 1, 2, 3), list_members(0, 1, 2)])
    membership.change_members(engine, project, range(9), print)
    assert engine.asked == [{"op": "members", "remove": 3, "key": old_key}]
    assert authority.key_fingerprint(3) not in ("", old_key)


@pytest.mark.parametrize(
    ("is_decided", "refused", "reason"),
    [
        pytest.param(
            True, [{"op": "members", "remove": 3}], "Removing node 3 from the members (It lags).", id="the leader refuses"
        ),
        pytest.param(True, [], "Removing node 3 from the members.", id="the leader is only slow"),
        pytest.param(False, [], "(no leader answers).", id="the leader can no longer decide"),
    ],
)
def test_an_unfinished_change_says_what_has_held_it_up(tmp_path, is_decided, refused, reason):
    project = sketch_project(tmp_path, 3)
    engine = ScriptedLeader(project, [list_members(0, 1, 2, 3), list_members(0, 1, 2, 3, decided=is_decided)], refused)
    with pytest.raises(TimedOut) as caught:
        membership.change_members(engine, project, range(2), print)
    assert caught.value.message.endswith(reason)


def test_a_wanted_node_keeps_its_journal_if_a_new_leader_has_not_invited_it(tmp_path):
    project = sketch_project(tmp_path, 4)
    lists = [*[list_members(0, 1, 2, joining=3)] * 2, list_members(0, 1, 2), list_members(0, 1, 2, 3)]
    engine = ScriptedLeader(project, lists)
    retired = []
    membership.change_members(engine, project, range(9), retired.append)
    assert [request["add"]["node"] for request in engine.asked] == [3]
    assert retired == []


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
    assert membership.replacement_risk(read_statuses("ok unhealthy"), 0) == "node 1 is not (no leader.)"


@pytest.mark.parametrize(
    ("kind", "name", "calls"),
    [
        pytest.param(BUILT_IN, "cluster_sync_1", ["lead 1"], id="the leader stops"),
        pytest.param(BUILT_IN, "cluster_sync_2", [], id="a follower stops"),
        pytest.param(EDITED, "cluster_sync_1", [], id="a leader of the user's stops"),
    ],
)
def test_only_a_built_in_leader_hands_over_before_it_stops(tmp_path, kind, name, calls):
    """A handover spares the clients an election, but only built-in nodes are known to understand the request."""
    project = sketch_project(tmp_path, 4, kind)
    engine = MemoryEngine(project, project.nodes)
    membership.transfer_leadership(engine, project, name)
    assert engine.calls == calls


@pytest.mark.parametrize(
    "roles",
    [
        pytest.param(["follower"], id="it steps down at once"),
        pytest.param(["leader", "follower"], id="it takes a moment"),
    ],
)
def test_a_leader_that_has_agreed_to_hand_over_is_only_watched_until_it_has(tmp_path, roles):
    asked = []
    answers = iter([{"role": "leader"}, {"ok": True}, *({"role": role} for role in roles)])
    engine = SimpleNamespace(admin_request=lambda _, __, request, ___: asked.append(request["op"]) or next(answers))
    membership.transfer_leadership(engine, sketch_project(tmp_path, 4), "cluster_sync_4")
    assert asked[:3] == ["status", "lead", "status"]
    assert asked.count("lead") == 1
