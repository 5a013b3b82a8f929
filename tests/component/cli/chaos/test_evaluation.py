"""What `chaos` counts as a recovered cluster, as load during a fault, and as evidence."""

import json
import time

import pytest

from node_runtime.client.history import boot_id, now_mono
from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import FILE, make_files, sketch_project
from votesync_cli.chaos import evaluation
from votesync_cli.chaos.evaluation import ClientTraffic
from votesync_cli.chaos.results import Counts, FaultRecord
from votesync_cli.cluster.project.node_kinds import LINKED
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.errors import CommandFailed
from votesync_cli.verify.verdict import CheckedFile, Counterexample, Status, Verdict

pytestmark = pytest.mark.smoke

UP_TO_DATE = {"healthy": True, "decided": 2, "written": 4}  # the status of a node, if the file has 4 bytes
ONLY_HEALTHY = {"healthy": True}


def event(name, seq=1, **fields):
    return {"event": name, "session": "a", "seq": seq, "mono": 0} | fields


def record_traffic(directory, *events, before=()):
    history = directory / "shared_data/history/a.jsonl"
    history.parent.mkdir(parents=True)
    if before:
        history.write_text("".join(json.dumps(each) + "\n" for each in before))
    traffic = ClientTraffic.begin(sketch_project(directory))
    history.write_text("".join(json.dumps(each) + "\n" for each in (*before, *events)))
    return traffic


@pytest.mark.parametrize(
    ("events", "is_waiting"),
    [
        pytest.param([event("invoke")], True, id="a message has no answer"),
        pytest.param([event("invoke"), event("ok")], False, id="the message is acknowledged"),
        pytest.param([event("invoke"), event("ok", session="b")], True, id="only another client got an answer"),
        pytest.param([event("invoke", 1), event("invoke", 2), event("ok", 1)], True, id="the second of two has no answer"),
    ],
)
def test_a_client_waits_until_its_last_message_is_acknowledged(tmp_path, events, is_waiting):
    assert record_traffic(tmp_path, *events).is_waiting() is is_waiting


def test_the_times_of_a_client_on_another_host_are_moved_to_this_clock(tmp_path):
    uptime = 10**15
    begin = event("begin", boot="another host", ts=time.time(), mono=uptime)
    now = now_mono()
    (answer,) = record_traffic(tmp_path, event("ok", mono=uptime), before=[begin]).events()
    assert answer["mono"] == pytest.approx(now, abs=60e6)


def test_the_times_of_a_client_on_this_machine_are_kept(tmp_path):
    begin = event("begin", boot=boot_id(), ts=1.0)
    (answer,) = record_traffic(tmp_path, event("ok", mono=500), before=[begin]).events()
    assert answer["mono"] == 500


class HealedCluster(MemoryEngine):
    """A client, a file of 4 bytes, and a node for each status. A node with None does not answer."""

    def __init__(self, directory, *statuses, kind=BUILT_IN):
        self.project = sketch_project(directory, len(statuses), kind, clients=1)
        super().__init__(self.project, self.project.services)
        self.statuses = statuses
        make_files(directory, f"{FILE}=abcd")

    def admin_request(self, project, name, request, timeout=5.0):
        status = self.statuses[request.get("node", project.service(name).id)]
        if status is None:
            raise CommandFailed(f"{name} does not respond.", "")
        return status

    def list_failures(self, *history):
        return evaluation.wait_for_recovery(self, self.project, record_traffic(self.project.directory, *history), 0)


def test_nodes_that_agree_with_the_file_have_recovered_and_their_clients_are_stopped(tmp_path):
    cluster = HealedCluster(tmp_path, UP_TO_DATE, UP_TO_DATE)
    assert cluster.list_failures() == []
    assert cluster.services["client_1"].state == "exited"


def test_the_file_has_to_grow_while_a_client_waits(tmp_path):
    failures = HealedCluster(tmp_path, UP_TO_DATE).list_failures(event("invoke"))
    assert failures == ["no progress for 0 s after the faults were healed: nothing was written"]


def test_a_client_may_wait_while_the_file_grows(tmp_path):
    class WritingCluster(HealedCluster):
        def fetch_files(self, project):
            project.output.write_text(next(contents, "abcd"))

    contents = iter(["a"])
    cluster = WritingCluster(tmp_path, UP_TO_DATE)
    cluster.hosts = cluster
    assert cluster.list_failures(event("invoke")) == []


def test_a_killed_client_waits_for_no_answer(tmp_path):
    cluster = HealedCluster(tmp_path, UP_TO_DATE)
    cluster.kill(cluster.project, "client_1")
    assert cluster.list_failures(event("invoke")) == []


def test_a_node_that_does_not_answer_has_not_recovered(tmp_path):
    health, agreement = HealedCluster(tmp_path, UP_TO_DATE, None).list_failures()
    assert health.startswith("the cluster did not recover within 0 s")
    assert agreement.endswith("cluster_sync_2: no answer)")


@pytest.mark.parametrize(
    "statuses",
    [
        pytest.param([UP_TO_DATE, UP_TO_DATE | {"decided": 1}], id="a node is one round behind"),
        pytest.param([UP_TO_DATE | {"queue": 1}], id="a node keeps a message in its queue"),
        pytest.param([UP_TO_DATE | {"written": 3}], id="the file is longer than the nodes say"),
    ],
)
def test_all_nodes_have_to_reach_the_same_round_and_the_end_of_the_file(tmp_path, statuses):
    (failure,) = HealedCluster(tmp_path, *statuses).list_failures()
    assert failure.startswith("the nodes did not converge")


def test_nodes_of_the_user_need_not_report_their_progress(tmp_path):
    assert HealedCluster(tmp_path, ONLY_HEALTHY, kind=LINKED).list_failures() == []


def test_a_node_of_the_user_may_end_because_chaos_stops_its_client(tmp_path):
    class FragileCluster(HealedCluster):
        def stop(self, project, name, timeout=10.0):
            super().stop(project, name)
            self.kill(project, "cluster_sync_1")

    assert FragileCluster(tmp_path, ONLY_HEALTHY, kind=LINKED).list_failures() == []


def test_nodes_of_the_user_that_report_their_progress_have_to_agree(tmp_path):
    (failure,) = HealedCluster(tmp_path, UP_TO_DATE, UP_TO_DATE | {"decided": 1}, kind=LINKED).list_failures()
    assert failure.startswith("the nodes did not converge")


def read_logs(*events, since=0):
    """Read events that are dated at 5 s by the wall clock, and at 9 s by the monotonic clock of this machine."""
    lines = [json.dumps({"ts": 5.0, "mono": 10**6, "node": 0, "term": 1} | each).encode() for each in events]
    return [event for event, _ in evaluation.vote_events([b"text", *lines], since, 8 * 10**6)]


START = {"event": "start", "nodes": 2, "last": 0, "pid": 1, "boot": "other"}
LEADER = {"event": "leader", "votes": [0, 1], "last": 0}
TIMEOUT = {"event": "timeout", "round": 1, "turn": 0, "writer": 1, "waited_us": 1}
KILL = FaultRecord(1, "kill one", (0,), begun=1.0, ended=2.0, mono=(10, 20), title="kill 0")
SKIPPED_KILL = FaultRecord(2, "kill leader", (), begun=3.0, ended=3.0, mono=(30, 30), skipped="there is no leader")


def test_a_node_on_this_machine_is_dated_by_the_monotonic_clock():
    assert read_logs(START | {"boot": boot_id()})[0].ts == 9


def test_a_node_on_another_host_is_dated_by_its_wall_clock():
    assert read_logs(START)[0].ts == 5


def test_an_event_from_before_the_run_is_left_out():
    assert read_logs(START, since=6) == []


@pytest.mark.parametrize(
    ("sent", "under_load"),
    [
        pytest.param(event("invoke", mono=9), 0, id="sent before the kill"),
        pytest.param(event("invoke", mono=10), 1, id="sent as the node is killed"),
        pytest.param(event("resend", mono=20), 1, id="sent again as the node comes back"),
        pytest.param(event("invoke", mono=21), 0, id="sent after the node is back"),
        pytest.param(event("invoke", mono=30), 0, id="sent as a fault is skipped"),
    ],
)
def test_a_fault_is_under_load_if_a_message_was_sent_during_it(tmp_path, sent, under_load):
    assert evaluation.count_activity(record_traffic(tmp_path, sent), [KILL, SKIPPED_KILL], []).under_load == under_load


def test_messages_are_counted_in_the_histories_and_all_else_in_the_logs(tmp_path):
    traffic = record_traffic(tmp_path, event("invoke"), event("resend"), event("ok"), event("done"))
    counts = evaluation.count_activity(traffic, [], read_logs(START, LEADER, TIMEOUT))
    assert counts == Counts(under_load=0, acked=1, invoked=2, leader_changes=1, turns_taken_over=1, restarts=1)


def test_the_timeline_has_the_start_and_the_end_of_each_injected_fault():
    rows = evaluation.timeline_rows([KILL, SKIPPED_KILL], [], [])
    assert list(rows) == [(1.0, "chaos", "kill 0 starts"), (2.0, "chaos", "kill 0 ends")]


CUT = {"event": "fault", "fault": "f1", "detail": {"kind": "cut", "from": [0], "to": [1]}}


@pytest.mark.parametrize(
    ("events", "nodes"),
    [
        pytest.param([LEADER], ["node 0"], id="an election"),
        pytest.param([CUT, CUT | {"node": 1}], ["node 0"], id="a cut that both nodes log"),
        pytest.param([{"event": "repair", "start": 0, "end": 0, "changed": 0}], [], id="a check that finds the file intact"),
    ],
)
def test_the_timeline_has_each_notable_event_once(events, nodes):
    assert [row.who for row in evaluation.timeline_rows([], read_logs(*events), [])] == nodes


def make_report(*verdicts):
    return CheckedFile("file", size=1, blocks=1, rounds=1, sessions=1, seconds=0.0, verdicts=verdicts)


def test_the_timeline_marks_the_votes_that_show_a_violation():
    vote = {"ts": 7, "node": 1, "event": "written", "round": 1}
    report = make_report(Verdict("one-writer", Status.FAIL, "", counterexample=Counterexample("", votes=(vote,))))
    rows = evaluation.timeline_rows([], [], evaluation.counterexample_votes(report))
    assert list(rows) == [(7.0, "node 1", '!! written {"round": 1}')]


def test_a_rule_lacks_evidence_only_if_no_part_of_it_was_checked():
    report = make_report(Verdict("no-loss", Status.NOT_CHECKED, ""), Verdict("majority", Status.NOT_CHECKED, "1 round"))
    assert evaluation.rules_without_evidence(report) == ["no-loss"]
