"""Executing a schedule on an engine in memory: every fault is undone, whatever happens in between."""

import json
import os
import signal
import threading
from dataclasses import replace

import pytest

from tests.support.memory_engine import MemoryEngine
from tests.support.waiting import LIMIT, until
from votesync_cli.chaos.evaluation import ClientTraffic, describe_progress, timeline_rows, wait_for_recovery
from votesync_cli.chaos.inject import add_identity, send_to_all_nodes
from votesync_cli.chaos.news import ChaosNews
from votesync_cli.chaos.plan import PlannedFault, fault_requests
from votesync_cli.chaos.results import Counts, FaultRecord, find_inconclusive_reasons
from votesync_cli.chaos.run import ChaosRun, list_known_clients
from votesync_cli.cluster.deploy.fates import Fate
from votesync_cli.cluster.engines.base import LogLine, NodeStatus
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.project.node_kinds import HAND_WRITTEN
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, Interrupted
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.lives import read_entries
from votesync_cli.evidence.runs.recorder import ensure_open_run
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.chaos_setup import note_earlier_problems, require_all_nodes_running
from votesync_cli.output.progress import redirect_progress


def step(number: int, kind: str, target: str, at: float = 0.0, lasts: float = 0.0) -> PlannedFault:
    return PlannedFault(number, at, lasts, kind, target, (4, 3, 2, 1, 0), 1, amount=10.0)


def run(project: ComposeProject, *steps: PlannedFault) -> tuple[ChaosRun, MemoryEngine]:
    engine = MemoryEngine(project, project.services, leader=1, holder={"writer": 2})
    return ChaosRun(engine, project, steps, project.directory), engine


def all_run(engine: MemoryEngine) -> bool:
    return {service.state for service in engine.services.values()} == {"running"}


@pytest.mark.parametrize(
    ("kind", "target", "calls"),
    [
        ("kill", "leader", ["kill cluster_sync_2", "start cluster_sync_2"]),
        ("stop", "writer", ["stop cluster_sync_3", "start cluster_sync_3"]),
        ("pause", "one", ["pause cluster_sync_5", "unpause cluster_sync_5"]),
        ("client", "one", ["kill client_5", "start client_5"]),
    ],
)
def test_each_fault_hits_its_targets_and_is_undone(project, kind, target, calls):
    chaos, engine = run(project, step(1, kind, target))
    chaos.execute()
    assert engine.calls == calls
    assert all_run(engine)
    assert [outcome.skipped for outcome in chaos.outcomes] == [""]
    assert [json.loads(line)["step"] for line in (chaos.record / "deeds.jsonl").read_text().splitlines()] == [1]


@pytest.mark.parametrize(
    ("kind", "target", "title", "in_json"),
    [
        ("partition", "writer", "partition 0,1,3,4 / 2", "partition writer"),
        ("cut", "leader", "cut every link of 1", "cut leader (both)"),
        ("drop", "all", "drop 10 % on every link", "drop all 10 %"),
        ("fsync", "one", "fsync +10 ms on the journal of 4", "fsync one +10 ms"),
        ("stop", "writer", "stop node 2", "stop writer"),
        ("client", "one", "kill client 4", "client one"),
    ],
)
def test_a_fault_is_printed_as_the_displays_name_it_and_recorded_as_it_was_planned(project, kind, target, title, in_json):
    chaos, _ = run(project, step(1, kind, target, lasts=0.01))
    lines = []
    with redirect_progress(lines.append):
        chaos.execute()
    assert [line.strip() for line in lines] == [f"{chaos.outcomes[0].begun - chaos.started_at:.2f} s  {title}, for 0.01 s"]
    assert [row.what for row in timeline_rows(chaos.outcomes, [], [])] == [f"{title} starts", f"{title} ends"]
    assert json.loads((chaos.record / "deeds.jsonl").read_text())["fault"] == in_json


def test_link_faults_are_sent_to_every_node_and_healed_at_the_end(project):
    chaos, engine = run(project, step(1, "drop", "minority", lasts=0.01))
    chaos.execute()
    faults = [(name, request) for name, request in engine.asked if request["op"] == "fault"]
    assert {name for name, _ in faults} == {f"cluster_sync_{number}" for number in range(1, 6)}
    assert [request["from"] for name, request in faults if name == "cluster_sync_1"] == [[3, 4], [0, 1, 2]]
    assert len({request["injection"]["id"] for _, request in faults}) == 1
    assert {name for name, request in engine.asked[-5:] if request == {"op": "heal"}} == set(dict(faults))


def test_a_target_that_is_already_down_is_skipped(project):
    chaos, engine = run(project, step(1, "kill", "one", 0.0, 0.2), step(2, "pause", "one", 0.1, 0.3))
    chaos.execute()
    assert engine.calls == ["kill cluster_sync_5", "start cluster_sync_5"]
    assert {outcome.number: outcome.skipped for outcome in chaos.outcomes} == {1: "", 2: "the target is already down"}


def test_without_a_leader_a_fault_on_the_leader_is_skipped(project):
    chaos, engine = run(project, step(1, "kill", "leader"))
    engine.leader = None
    chaos.execute()
    assert engine.calls == []
    assert [outcome.skipped for outcome in chaos.outcomes] == ["there is no leader right now"]


def test_an_interrupted_run_heals_its_faults(project):
    chaos, engine = run(
        project,
        step(1, "kill", "minority", 0.0, 60.0),
        step(2, "pause", "leader", 0.0, 60.0),
        step(3, "client", "one", 0.1, 1.0),
    )
    engine.faults["kill client_5"] = KeyboardInterrupt()
    with pytest.raises(Interrupted, match="the faults are healed, and the cluster keeps running"):
        chaos.execute()
    assert all_run(engine)
    assert [request["op"] for _, request in engine.asked] == ["heal"] * 5
    assert {outcome.number for outcome in chaos.outcomes} == {1, 2, 3}


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_terminated_run_heals_its_faults(project, number):
    chaos, engine = run(project, step(1, "pause", "minority", 0.0, 60.0))
    inherited = signal.signal(number, signal.SIG_DFL)  # under `nohup` it would be ignored, by chaos too

    def end():
        until(lambda: len(engine.calls) >= 2, "both are paused")
        os.kill(os.getpid(), number)

    ending = threading.Thread(target=end)
    ending.start()
    try:
        with pytest.raises(Interrupted):
            chaos.execute()
        assert signal.getsignal(number) == signal.SIG_DFL
    finally:
        signal.signal(number, inherited)
    ending.join()
    assert all_run(engine)


def test_nodes_that_do_not_converge_are_reported_with_their_progress():
    behind = NodeStatus("cluster_sync_1", 0, "running", {"decided": 7, "written": 99, "queue": -6})
    text = describe_progress([behind, NodeStatus("cluster_sync_2", 1, "exited", None)])
    assert text == "cluster_sync_1: round 7, byte 99, queue -6; cluster_sync_2: no answer"


def test_a_fault_that_the_engine_cannot_inject_is_recorded_and_the_run_continues(project):
    chaos, engine = run(project, step(1, "kill", "one"), step(2, "kill", "leader", 0.05))
    engine.faults["kill cluster_sync_5"] = CommandFailed("The engine is on strike.", "Wait.")
    chaos.execute()
    assert {outcome.number: outcome.skipped for outcome in chaos.outcomes} == {1: "The engine is on strike.", 2: ""}


def test_an_unexpected_node_exit_is_recorded_and_a_finished_client_is_restarted(project):
    chaos, engine = run(project)
    engine._call("exit", "cluster_sync_1", "exited", 1)
    engine._call("exit", "client_2", "exited", 0)
    engine.calls.clear()
    chaos.execute()
    assert chaos.lost_nodes == {"cluster_sync_1"}
    assert engine.calls == ["start client_2"]


@pytest.mark.parametrize("kind", ["kill", "stop"])
@pytest.mark.parametrize(("exit_code", "fate"), [(1, Fate.CRASHED), (0, Fate.ENDED_BY_OTHER), (137, Fate.ENDED_BY_OTHER)])
def test_a_fault_that_starts_a_node_again_hides_no_earlier_exit(project, kind, exit_code, fate):
    ensure_open_run(project, "local")
    chaos, engine = run(project, step(1, "pause", "one"), step(2, kind, "all", 0.01))
    engine.pause = lambda *_: engine._call("exit", "cluster_sync_1", "exited", exit_code)
    chaos.execute()
    assert all_run(engine)
    lives = find_project_evidence(project, engine).read_lives()
    assert [life.fate for life in lives if life.service.service == "cluster_sync_1"] == [fate, Fate.RUNNING]


@pytest.mark.parametrize("kind", ["kill", "stop"])
@pytest.mark.parametrize("failure", [{"state": "exited", "exit_code": 1}, {"restarts": 1}], ids=["crash", "restart policy"])
def test_the_run_has_stored_a_failure_before_a_fault_hides_it(project, kind, failure):
    """Docker forgets both at the next start. An interrupted test has no result that could store them later."""
    ensure_open_run(project, "local")
    chaos, engine = run(replace(project, node_kind=HAND_WRITTEN), step(1, "pause", "one"), step(2, kind, "all", 0.01))
    engine.pause = lambda *_: engine.services.update(cluster_sync_1=replace(engine.services["cluster_sync_1"], **failure))
    chaos.execute()
    seen = [entry.service for entry in read_entries(store.current_run(project), ()) if entry.verb == "see"]
    assert any(service == replace(service, service="cluster_sync_1", **failure) for service in seen)


def test_a_node_that_joined_during_the_run_may_leave_again(project):
    chaos, engine = run(project)
    engine.services["cluster_sync_6"] = replace(engine.services["cluster_sync_5"], service="cluster_sync_6", state="exited")
    chaos.execute()
    assert chaos.lost_nodes == set()


def test_only_nodes_that_something_else_has_removed_or_paused_are_missing(project):
    chaos, engine = run(project, step(1, "pause", "one"))
    chaos.execute()
    engine.remove(project, "cluster_sync_1")
    engine.pause(project, "cluster_sync_2")
    chaos.check_services()
    assert chaos.lost_nodes == {"cluster_sync_1", "cluster_sync_2"}


@pytest.mark.parametrize(("restarts", "lost"), [(1, set()), (3, {"cluster_sync_1"})])
def test_a_node_in_a_crash_loop_counts_as_down(project, restarts, lost):
    chaos, engine = run(project)
    engine.services["cluster_sync_1"] = replace(engine.services["cluster_sync_1"], restarts=restarts)
    chaos.check_services()
    assert chaos.lost_nodes == lost


def test_a_failed_restart_of_a_node_is_retried_and_reported(project):
    chaos, engine = run(project, step(1, "kill", "one"))
    engine.faults["start cluster_sync_5"] = CommandFailed("Its port was taken.", "Wait.")
    with redirect_progress(lambda line: "could not be started: Its port was taken." in line and engine.faults.clear()):
        chaos.execute()
    assert engine.calls == ["kill cluster_sync_5", "start cluster_sync_5", "start cluster_sync_5"]
    assert chaos.start_errors == {}
    assert all_run(engine)


def test_chaos_refuses_a_cluster_with_a_node_down(project):
    _, engine = run(project)
    require_all_nodes_running(project, engine.observe(project))
    engine.kill(project, "cluster_sync_2")
    engine.remove(project, "cluster_sync_5")
    with pytest.raises(CommandFailed, match=r"node 1 exited, node 4 missing") as caught:
        require_all_nodes_running(project, engine.observe(project))
    assert "votesync up" in caught.value.hint


def test_the_end_of_a_delay_does_not_restart_a_killed_node(project):
    chaos, engine = run(project, step(1, "kill", "one", 0.0, 0.5), step(2, "delay", "all", 0.0, 0.1))
    chaos.execute()
    ends = {outcome.number: outcome.ended for outcome in chaos.outcomes}
    assert engine.calls == ["kill cluster_sync_5", "start cluster_sync_5"]
    assert ends[2] < ends[1]


def test_a_failed_stop_is_a_violation_only_if_the_client_still_runs(project):
    class ShrinkingEngine(MemoryEngine):
        def stop(self, project, name, timeout=10.0):
            self.remove(project, "client_5")
            super().stop(project, name, timeout)

    engine = ShrinkingEngine(project, project.services, decided=1, written=0, queue=0)
    engine.faults = {"stop client_1": CommandFailed("It hangs.", ""), "stop client_5": CommandFailed("It does not exist.", "")}
    project.output.parent.mkdir()
    project.output.touch()
    failures = wait_for_recovery(engine, project, ClientTraffic.begin(project), LIMIT)
    assert "stop client_5" in engine.calls
    assert failures == ["client_1 could not be stopped: It hangs."]


def test_a_line_that_a_reopened_log_repeats_is_printed_once(project, monkeypatch):
    news = ChaosNews(GlobalOptions(), MemoryEngine(project, project.services), project)
    event = {"ts": news.started_at + 3600, "mono": 1, "node": 2, "event": "step_down", "term": 2, "reason": "no majority"}
    monkeypatch.setattr(news.follower, "take_lines", lambda: [LogLine("cluster_sync_3", json.dumps(event))])
    lines = []
    with redirect_progress(lines.append):
        news.update(is_last=True)
        news.update(is_last=True)
    assert ["node 2 steps down" in line for line in lines] == [True]


@pytest.mark.parametrize("is_healthy", [True, False])
def test_an_earlier_fault_is_named_and_the_clients_are_not_blamed_for_it(project, is_healthy):
    engine = MemoryEngine(project, project.services, leader=1, healthy=is_healthy)
    requests = fault_requests(step(1, "partition", "one", lasts=600), [0], range(5))
    send_to_all_nodes(engine, project, add_identity("partition", requests))
    lines = []
    with redirect_progress(lines.append):
        obstacle = note_earlier_problems(query_node_statuses(engine, project, 1.0))
    assert 'the fault "partition 0 / 1,2,3,4"' in lines[0]
    assert ("Heal the faults with `votesync fault heal`." in lines[-1]) is not is_healthy

    def list_doubts(under_load, acked):
        outcomes = [FaultRecord(1, "delay", (0,), 0, 1, (0, 1))]
        return " ".join(find_inconclusive_reasons(outcomes, Counts(under_load, acked, acked, 0, 0, 0), 1, (), obstacle))

    assert ("no client sent" in list_doubts(0, 0)) is is_healthy
    assert list_doubts(0, 0).count("partition") == list_doubts(1, 0).count("partition") == (0 if is_healthy else 1)
    assert list_doubts(1, 10) == ""


def test_the_schedule_begins_when_the_clients_are_restarted(project, monkeypatch):
    chaos, engine = run(project, step(1, "delay", "all"))
    chaos.news = ChaosNews(GlobalOptions(), engine, project)
    engine.stop(project, "client_1")
    restarts = []
    monkeypatch.setattr(engine, "start", lambda *_: restarts.append(chaos.read_time()))
    chaos.execute()
    assert restarts[0] <= chaos.news.started_at <= chaos.outcomes[0].begun


@pytest.mark.parametrize(
    ("names", "is_assumed", "senders"),
    [
        pytest.param("cliente_a Client2 monitor", True, "cliente_a Client2", id="a monitor was taken for a client"),
        pytest.param("client1 monitor", False, "client1 monitor", id="both are declared"),
        pytest.param("left right", True, "", id="the names say nothing"),
    ],
)
def test_a_pass_needs_no_messages_of_a_service_that_may_be_no_client(project, names, is_assumed, senders):
    clients = [replace(project.clients[0], name=name, has_assumed_role=is_assumed) for name in names.split()]
    assert list_known_clients(clients) == senders.split()


def test_an_interrupted_run_does_not_call_a_paused_node_healed(project, monkeypatch):
    monkeypatch.setattr("votesync_cli.chaos.run._UNDO_TIMEOUT_S", 0)
    chaos, engine = run(project, step(1, "pause", "one", 0.0, 60.0), step(2, "client", "one", 0.1, 1.0))
    engine.faults["kill client_5"] = KeyboardInterrupt()
    engine.faults["unpause cluster_sync_5"] = CommandFailed("The engine refuses.", "")
    with pytest.raises(Interrupted, match="cluster_sync_5 could not be resumed"):
        chaos.execute()


def test_a_node_that_cannot_be_unpaused_is_reported(project, monkeypatch, capsys):
    def refuse(*_):
        raise CommandFailed("The engine refuses.", "")

    monkeypatch.setattr("votesync_cli.chaos.run._UNDO_TIMEOUT_S", 0)
    chaos, engine = run(project, step(1, "pause", "one"))
    engine.unpause = refuse
    chaos.execute()
    assert chaos.start_errors == {"cluster_sync_5": "The engine refuses."}
    assert "cluster_sync_5 is still paused. Run `votesync unpause cluster_sync_5`." in capsys.readouterr().err


def test_an_interrupted_run_does_not_call_links_healed_if_a_node_refuses(project):
    chaos, engine = run(project, step(1, "client", "one"))
    engine.faults["kill client_5"] = KeyboardInterrupt()
    engine.admin_request = lambda *_: {"ok": False, "error": "no"}
    with pytest.raises(Interrupted, match="not all faults are healed"):
        chaos.execute()
