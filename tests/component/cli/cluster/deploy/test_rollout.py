"""How `up` and `replace` change what runs on an engine, and `up` restores the previous state if that fails."""

from dataclasses import replace
from functools import partial

import pytest

from tests.support.memory_engine import MemoryEngine
from tests.support.projects import generated
from tests.support.rollouts import make_rollout, members, up
from tests.support.waiting import LIMIT
from votesync_cli.chaos.inject import inject_fault
from votesync_cli.cluster.deploy import membership, rolling_update
from votesync_cli.cluster.deploy.plan import effective_operations, plan
from votesync_cli.cluster.engines.base import ContainerFacts, ServiceState
from votesync_cli.cluster.project.dependencies import COMPLETED, DependencyGraph
from votesync_cli.commands.wait import await_clients
from votesync_cli.errors import CommandFailed, EnvironmentFault, Interrupted, TimedOut, VotesyncError
from votesync_cli.operations.up.planned_backend import heal_before_update, refuse_outage


@pytest.fixture
def project(tmp_path):
    return generated(tmp_path, nodes=3)


@pytest.fixture
def engine():
    return MemoryEngine()


def test_clients_start_after_the_nodes_are_ready(engine, project):
    up(engine, project)
    assert engine.calls == ["prepare demo", *(f"create {service.name}" for service in project.services)]
    assert effective_operations(plan(project, engine.observe(project))) == ()


@pytest.mark.parametrize("place", range(6))
def test_a_failed_create_leaves_nothing(engine, project, place):
    broken = project.services[place].name
    engine.faults[f"create {broken}"] = EnvironmentFault("The disk is full.", "Make room.")
    with pytest.raises(EnvironmentFault, match="disk is full"):
        up(engine, project)
    assert engine.services == {}
    assert not engine.prepared
    made = [call.split()[1] for call in engine.calls if call.startswith("create")]
    assert [call.split()[1] for call in engine.calls if call.startswith("remove")] == made[::-1]


def test_only_changes_of_this_run_are_rolled_back(engine, project):
    up(engine, project)
    engine.remove(project, "cluster_sync_3")
    engine.kill(project, "cluster_sync_2")
    before = dict(engine.services)
    engine.calls.clear()
    engine.leader = None
    with pytest.raises(TimedOut) as caught:
        up(engine, project, limit=0.5)
    assert caught.value.exit_code == 124
    assert "to find a leader" in caught.value.message
    assert engine.services.keys() == before.keys()
    assert engine.services["cluster_sync_1"] == before["cluster_sync_1"]
    assert engine.services["cluster_sync_2"].state == "exited"
    assert engine.calls[-2:] == ["remove cluster_sync_3", "stop cluster_sync_2"], "last first"
    assert engine.prepared, "the network is not this run's"


def test_a_node_that_somebody_else_has_just_resumed_needs_nothing(engine, project):
    up(engine, project)
    engine.pause(project, "cluster_sync_2")
    steps = plan(project, engine.observe(project))
    run = make_rollout(engine, project)
    engine.faults["unpause cluster_sync_2"] = CommandFailed("It is not paused.", "Nothing needs to be done.")
    with pytest.raises(CommandFailed, match="not paused"):
        run.execute(steps)  # it is paused, so the engine's error is about something else
    engine.services["cluster_sync_2"] = replace(engine.services["cluster_sync_2"], state="running")
    run.execute(steps)


def test_a_rollback_continues_after_a_failed_step(engine, project, capfd):
    engine.faults["create client_1"] = EnvironmentFault("No.", "Never.")
    engine.faults["remove cluster_sync_2"] = CommandFailed("It clings.", "Pull.")
    with pytest.raises(EnvironmentFault):
        up(engine, project)
    assert "remove cluster_sync_1" in engine.calls
    assert "Rollback: It clings." in capfd.readouterr().err


def test_no_rollback_leaves_everything(engine, project):
    engine.faults["create client_2"] = EnvironmentFault("No.", "Never.")
    with pytest.raises(EnvironmentFault):
        up(engine, project, rollback=False)
    assert "cluster_sync_3" in engine.services
    assert engine.prepared


def test_ctrl_c_rolls_back_and_exits_with_130(engine, project):
    engine.faults["create cluster_sync_2"] = KeyboardInterrupt()
    with pytest.raises(Interrupted) as caught:
        up(engine, project)
    assert caught.value.exit_code == 130
    assert engine.services == {}
    assert not engine.prepared


def test_a_second_ctrl_c_explains_how_to_remove_the_rest(engine, project):
    engine.faults |= {"create client_1": KeyboardInterrupt(), "remove cluster_sync_2": KeyboardInterrupt()}
    with pytest.raises(Interrupted) as caught:
        up(engine, project)
    assert "are left" in caught.value.message
    assert "votesync down" in caught.value.hint
    assert (project.state_dir / "engine-demo").exists(), "down has to find the rest"


def ended(role, code):
    def observed(service):
        if service.role == role and service.id == 1:
            return ServiceState(
                service.name, service.role, service.id, "exited", config_hash=service.config_hash, exit_code=code
            )
        return ServiceState(service.name, service.role, service.id, "running", config_hash=service.config_hash)

    return observed


@pytest.mark.parametrize(("role", "name"), [("node", "cluster_sync_2"), ("client", "client_2")])
def test_a_failed_service_is_reported_with_its_last_lines(engine, project, role, name):
    engine.after_create = ended(role, 3)
    with pytest.raises(VotesyncError) as caught:
        up(engine, project)
    assert f"{name} exited with exit code 3" in caught.value.message
    assert f"line 19 of {name}" in caught.value.message
    assert f"line 9 of {name}" not in caught.value.message
    assert engine.services == {}
    saved = (project.state_dir / "rollback-demo.log").read_text("utf-8")
    assert all(f"{each} | line 0 of {each}\n" in saved for each in (name, "cluster_sync_1"))


def test_an_oom_kill_is_distinguished_from_a_manual_kill(engine, project):
    engine.after_create = lambda service: replace(ended("node", 137)(service), oom_killed=service.id == 1)
    engine.leader = None
    with pytest.raises(EnvironmentFault, match="cluster_sync_2 was killed: out of memory") as caught:
        up(engine, project)
    assert "mem_limit" in caught.value.hint


@pytest.mark.parametrize("code", [1, 4])
def test_an_environment_fault_of_a_node_has_its_own_exit_code(engine, project, code):
    engine.after_create = ended("node", code)
    engine.leader = None
    with pytest.raises(VotesyncError) as caught:
        up(engine, project)
    assert caught.value.exit_code == code


def test_a_client_that_finishes_immediately_is_not_a_failure(engine, project):
    engine.after_create = ended("client", 0)
    up(engine, project)
    assert engine.services["client_2"].exit_code == 0


def test_without_waiting_no_node_is_contacted(engine, project):
    engine.leader = None
    up(engine, project, wait=False)
    assert len(engine.services) == 6


def test_nodes_that_work_are_not_replaced_while_another_one_cannot_answer(engine, project):
    up(engine, project)
    off = replace(engine.services["cluster_sync_3"], problem="vm3 cannot be reached.")
    refuse_outage(plan(project, [*engine.services.values(), off]), [off])
    changed = [replace(service, config_hash="old") for service in (*engine.services.values(), off)]
    with pytest.raises(CommandFailed, match="cluster_sync_3 would not come back: vm3 cannot be reached"):
        refuse_outage(plan(project, changed), changed)


class Outdated(MemoryEngine):
    """A cluster whose services all have to be recreated. Node 0 leads; a new node first gives the answers in `rejoining`."""

    def __init__(self, project, *rejoining):
        super().__init__(decided=9)
        self.rejoining, self.answers = (), {}
        up(self, project)
        self.services = {name: replace(service, config_hash="old") for name, service in self.services.items()}
        self.rejoining, self.calls = rejoining, []

    def create(self, project, service):
        super().create(project, service)
        self.answers[service.name] = list(self.rejoining)

    def admin_request(self, project, name, request, timeout=5.0):
        status = super().admin_request(project, name, request, timeout)
        if self.answers.get(name):
            self.calls.append(f"await {name}")
            return status | self.answers[name].pop(0)
        return status

    def removed(self):
        return [int(call[-1]) for call in self.calls if call.startswith("remove cluster")]


def test_each_node_catches_up_before_the_next_is_recreated_and_the_leader_is_last(project):
    engine = Outdated(project, {"healthy": False}, {"decided": 8})
    up(engine, project)
    followers = [f"{action} cluster_sync_{number}" for number in (2, 3) for action in ("remove", "create", "await", "await")]
    assert engine.calls[1:11] == [*followers, "lead 1", "remove cluster_sync_1"]


@pytest.mark.parametrize(
    "facts", [ContainerFacts(mem_limit=1), ContainerFacts(replicas=2), ContainerFacts(connection="connected")]
)
def test_working_nodes_are_recreated_one_at_a_time_whatever_the_reason(project, facts, monkeypatch):
    monkeypatch.setattr(rolling_update, "REJOIN_SECONDS", 0)  # nodes with the same settings are awaited for longer than that
    engine = Outdated(project, {"healthy": False}, {"healthy": False})
    for node in project.nodes:
        engine.services[node.name] = replace(engine.services[node.name], config_hash=node.config_hash, container_facts=facts)
    up(engine, project)
    followers = [f"{action} cluster_sync_{number}" for number in (2, 3) for action in ("remove", "create", "await", "await")]
    assert engine.calls[1:11] == [*followers, "lead 1", "remove cluster_sync_1"]


def test_an_election_at_the_start_of_an_update_does_not_stop_all_nodes(project, monkeypatch):
    monkeypatch.setattr(rolling_update, "REJOIN_SECONDS", LIMIT)
    engine = Outdated(project)
    engine.answers = {node.name: [{"healthy": False}] for node in project.nodes}
    up(engine, project)
    assert engine.removed() == [2, 3, 1]


def test_a_node_that_has_lost_its_network_is_recreated_first_although_it_reports_no_problem(project):
    engine = Outdated(project)
    cut_off = ContainerFacts(connection="disconnected")
    engine.services["cluster_sync_3"] = replace(engine.services["cluster_sync_3"], container_facts=cut_off)
    up(engine, project)
    assert engine.removed() == [3, 2, 1]


def test_a_node_that_is_down_is_recreated_first(project):
    engine = Outdated(project)
    engine.kill(project, "cluster_sync_3")
    up(engine, project)
    assert engine.removed() == [3, 2, 1]


def test_an_update_that_fails_keeps_the_other_nodes_and_can_be_continued(project):
    engine = Outdated(project)
    engine.after_create = ended("node", 1)
    with pytest.raises(CommandFailed, match="cluster_sync_2 exited"):
        up(engine, project)
    assert engine.removed() == [2]
    engine.after_create = None
    up(engine, project)
    assert engine.removed() == [2, 3, 1]


@pytest.mark.parametrize(("is_upgrade", "removed"), [(True, [2]), (False, [2, 3, 1])])
def test_a_node_that_cannot_rejoin_stops_an_upgrade_but_not_a_change_of_settings(project, is_upgrade, removed, monkeypatch):
    monkeypatch.setattr(rolling_update, "REJOIN_SECONDS", 0.1)
    engine = Outdated(project, *[{"healthy": False, "why": "it needs version 9"}] * 100)
    with pytest.raises(TimedOut, match="it needs version 9"):
        up(engine, project, limit=3, is_upgrade=is_upgrade)
    assert engine.removed() == removed


class WithAbsentNode(Outdated):
    """An outdated cluster whose last node is unhealthy, and stays so when it is recreated."""

    absent = ""

    def __init__(self, project):
        super().__init__(project)
        self.absent = project.nodes[-1].name

    def admin_request(self, project, name, request, timeout=5.0):
        reply = super().admin_request(project, name, request, timeout)
        return reply | {"healthy": False, "why": "no leader known"} if name == self.absent else reply


def test_an_update_of_all_nodes_first_heals_and_names_the_faults_that_it_would_end(project, progress):
    engine = Outdated(project)
    inject_fault(engine, project, ["cut", "2"], None, None)
    before = engine.observe(project)
    heal_before_update(engine, project, plan(project, before), before)
    assert engine.reached(project, 2) == {0, 1}
    assert progress[-1] == 'Healing the fault "cut every link of 2" first, because recreating the nodes ends all faults.'


def test_an_update_of_some_nodes_leaves_the_faults_and_stops_before_it_loses_the_majority(project, monkeypatch):
    monkeypatch.setattr(rolling_update, "REJOIN_SECONDS", 0)
    engine = WithAbsentNode(project)
    engine.services["cluster_sync_1"] = replace(engine.services["cluster_sync_1"], config_hash=project.nodes[0].config_hash)
    inject_fault(engine, project, ["cut", "2"], None, None)
    before = engine.observe(project)
    heal_before_update(engine, project, plan(project, before), before)
    with pytest.raises(TimedOut, match="cluster_sync_3 has not rejoined") as caught:
        up(engine, project, limit=2)
    assert caught.value.hint.startswith('The cause may be the fault "cut every link of 2": run `votesync fault heal`.')
    assert engine.removed() == [3]


@pytest.mark.parametrize("wait", [True, False])
def test_a_node_that_did_not_work_before_does_not_make_the_others_stop_at_once(tmp_path, monkeypatch, progress, wait):
    monkeypatch.setattr(rolling_update, "REJOIN_SECONDS", 0)
    project = generated(tmp_path, nodes=5)
    engine = WithAbsentNode(project)
    steps = plan(project, engine.observe(project))
    run = make_rollout(engine, project, wait=wait)
    run.execute(steps[4:5])
    rolling_update.roll_update(run, steps[:4])
    assert engine.removed() == [5, 2, 3, 4, 1]
    assert [line for line in progress if "rejoined" in line] == [
        "cluster_sync_5 has not rejoined the cluster: no leader known. Continuing without it."
    ]


def test_a_node_that_is_catching_up_is_awaited(project, monkeypatch, progress):
    monkeypatch.setattr(rolling_update, "REJOIN_SECONDS", 0)
    engine = Outdated(project, *({"healthy": False, "decided": decided} for decided in range(3)))
    up(engine, project)
    assert engine.removed() == [2, 3, 1]
    assert not [line for line in progress if "at once" in line]


@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({"host": "vm3", "problem": "Its host is off"}, "client_2 on vm3 does not run: Its host is off."),
        ({"problem": "client_2 on vm3 cannot be reached."}, "client_2 on vm3 cannot be reached."),
        ({"state": "paused"}, "client_2 does not run: it is paused: `votesync unpause client_2`."),
        ({"state": "restarting"}, "client_2 does not run: it is restarting."),
    ],
)
def test_wait_says_which_client_does_not_run_where_and_why(project, progress, change, why):
    engine = MemoryEngine(project, project.services)
    for name in ("client_1", "client_3"):
        engine.services[name] = replace(engine.services[name], state="exited", exit_code=0)
    engine.services["client_2"] = replace(engine.services["client_2"], **change)
    with pytest.raises(TimedOut) as caught:
        await_clients(engine, project, 0.0)
    assert progress == ["Waiting for 1 of 3 clients", why]
    assert why in caught.value.message


def test_a_change_of_members_does_not_wait_for_a_node_that_has_ended(monkeypatch, tmp_path):
    project = generated(tmp_path, nodes=4, first=3)
    engine = MemoryEngine(project, [*project.nodes, replace(project.nodes[0], name="cluster_sync_5", id=4)])
    run = make_rollout(engine, project).monitor
    engine.kill(project, "cluster_sync_5")
    run.check_alive("node")  # that one is to go anyway
    engine.kill(project, "cluster_sync_4")
    monkeypatch.setattr(membership, "_fetch_members", lambda *_: None)
    with pytest.raises(CommandFailed, match="cluster_sync_4 was killed"):
        membership.change_members(engine, project, run.poll(), lambda _: None, check=partial(run.check_alive, "node"))


def test_a_replacement_that_was_interrupted_behind_the_removal_goes_on(monkeypatch, tmp_path):
    seen, retired = iter([members(0, 1), members(0, 1, 2)]), list[int]()
    monkeypatch.setattr(membership, "_fetch_members", lambda *_: next(seen))
    monkeypatch.setattr(membership, "_request_change", lambda *_: "")
    membership.change_members(None, generated(tmp_path), [None, None], retired.append, lost=[2])
    assert retired == [2]


def test_a_change_of_members_that_a_fault_blocks_does_not_blame_the_leader(monkeypatch, project):
    engine = MemoryEngine(project, project.nodes, faults=[{"kind": "cut"}])
    monkeypatch.setattr(membership, "_fetch_members", lambda *_: members(0, 1, learner=2))
    monkeypatch.setattr(membership, "_request_change", lambda *_: "")
    with pytest.raises(TimedOut) as caught:
        membership.change_members(engine, project, [None], lambda _: None)
    assert caught.value.message.endswith("Node 2 is catching up before it may vote.")
    assert "fault list" in caught.value.hint


class JobEngine(MemoryEngine):
    """Its client_1 runs until it has been observed three times, and then exits with `exit_code`."""

    exit_code = 0
    looks = 0

    def observe(self, project):
        self.looks += "client_1" in self.services
        if self.looks == 3:
            self._call("end", "client_1", "exited", self.exit_code)
        return super().observe(project)


def await_job(project):
    return replace(project, dependencies=DependencyGraph({node.name: {"client_1": COMPLETED} for node in project.nodes}))


@pytest.mark.parametrize("wait", [True, False])
def test_nodes_start_when_the_job_that_they_depend_on_has_completed(project, wait):
    engine = JobEngine()
    up(engine, await_job(project), wait=wait)
    assert engine.calls[1:4] == ["create client_1", "end client_1", "create cluster_sync_1"]
    engine.calls.clear()
    up(engine, await_job(project), wait=wait)
    assert engine.calls == [f"prepare {project.name}"]


def test_no_node_starts_after_a_job_that_has_failed(project):
    engine = JobEngine()
    engine.exit_code = 3
    with pytest.raises(CommandFailed, match="client_1 exited with exit code 3"):
        up(engine, await_job(project))
    assert "create cluster_sync_1" not in engine.calls
