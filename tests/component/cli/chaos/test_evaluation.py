"""What `chaos` counts as a recovered cluster, as load during a fault, and as evidence."""

import json
import time

import pytest

from node_runtime.client.history import boot_id, now_mono
from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import FILE, make_files, sketch_project
from votesync_cli.chaos import evaluation
from votesync_cli.chaos.evaluation import ClientTraffic
from votesync_cli.chaos.results import Counts, Outcome
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.errors import CommandFailed
from votesync_cli.verify.verdict import Counterexample, Report, Status, Verdict

pytestmark = pytest.mark.smoke

DONE = {"healthy": True, "decided": 2, "written": 4}
SILENT = {"healthy": True}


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
        ([event("invoke")], True),
        ([event("invoke"), event("ok")], False),
        ([event("invoke", None), event("invoke"), event("ok", session="b"), event("fail")], True),
        ([event("invoke", 2), event("invoke"), event("ok")], True),
        ([event("invoke", 2), event("ok", 2), event("ok")], False),
    ],
)
def test_a_client_waits_until_its_last_message_is_acknowledged(tmp_path, events, is_waiting):
    assert record_traffic(tmp_path, *events).is_waiting() is is_waiting


def test_the_times_of_a_client_on_another_host_are_moved_to_this_clock(tmp_path):
    far = 10**15
    begin = event("begin", boot="other", ts=time.time(), mono=far)
    now = now_mono()
    traffic = record_traffic(tmp_path, event("ok", mono=far), begin | {"boot": boot_id()}, before=[begin])
    assert [each["mono"] for each in traffic.events()] == [pytest.approx(now, abs=60e6), far]


@pytest.mark.parametrize(
    ("kind", "answers", "client", "failures"),
    [
        (BUILT_IN, [DONE, DONE], "idle", []),
        (BUILT_IN, [DONE, DONE], "waiting", ["no progress"]),
        (BUILT_IN, [DONE, DONE], "exited", []),
        (BUILT_IN, [DONE, DONE], "served", []),
        (BUILT_IN, [DONE, DONE], "stuck", ["client_1 could not be stopped"]),
        (BUILT_IN, [DONE, None], "waiting", ["did not recover", "byte 4, queue unknown; node: no answer"]),
        (BUILT_IN, [DONE, DONE | {"decided": 3}], "idle", ["did not converge"]),
        (BUILT_IN, [DONE | {"queue": 1}], "idle", ["did not converge"]),
        (BUILT_IN, [DONE | {"written": 3}], "idle", ["did not converge"]),
        (BUILT_IN, [SILENT], "idle", ["did not converge"]),
        (EDITED, [SILENT], "idle", []),
        (EDITED, [SILENT, DONE], "idle", ["did not converge"]),
        (EDITED, [SILENT, None], "idle", ["did not recover", "did not converge"]),
    ],
)
def test_a_recovered_cluster_is_healthy_writes_and_agrees(tmp_path, monkeypatch, kind, answers, client, failures):
    statuses = [NodeStatus("node", node, "running", answer) for node, answer in enumerate(answers)]
    limits, polls = [], []
    monkeypatch.setattr(evaluation, "query_node_statuses", lambda *_, **__: statuses)
    monkeypatch.setattr(evaluation, "wait_until", lambda condition, limit: limits.append(limit) or condition())
    project = sketch_project(tmp_path, len(answers), kind, clients=1)
    engine = MemoryEngine(project, project.services)
    contents = iter(["a"] * (client == "served"))
    engine.fetch_files = lambda _: make_files(tmp_path, f"{FILE}={next(contents, 'abcd')}")
    if client == "exited":
        engine.kill(project, "client_1")
    if client == "stuck":
        engine.faults["stop client_1"] = CommandFailed("No.", "")
    traffic = record_traffic(tmp_path, *[event("invoke")] * (client not in {"idle", "stuck"}))
    found = evaluation.wait_for_recovery(engine, project, traffic, 1000, lambda: polls.append(None))
    assert all(part in failure for part, failure in zip(failures, found, strict=True)), found
    assert (engine.calls, len(polls)) == (["kill client_1" if client == "exited" else "stop client_1"], 1)
    assert limits == pytest.approx([1000] * (len(limits) - 1) + [2000], abs=100)


def read_logs(*events, since=0):
    lines = [json.dumps({"ts": 5.0, "mono": 10**6, "node": 0, "term": 1} | each).encode() for each in events]
    return [event for event, _ in evaluation.vote_events([b"text", *lines], since, 8 * 10**6)]


START = {"event": "start", "nodes": 2, "last": 0, "pid": 1, "boot": "other"}
LEADER = {"event": "leader", "votes": [0, 1], "last": 0}
TIMEOUT = {"event": "timeout", "round": 1, "turn": 0, "writer": 1, "waited_us": 1}
FAULTS = [Outcome(1, "kill", (0,), 1.0, 2.0, (10, 20), title="kill 0"), Outcome(2, "kill", (), 3.0, 4.0, (0, 99), "skipped")]


@pytest.mark.parametrize(("since", "times"), [(5, [5, 9]), (6, [9])])
def test_only_the_events_of_this_machine_are_dated_by_its_clock(since, times):
    assert [each.ts for each in read_logs(START, START | {"node": 1, "boot": boot_id()}, since=since)] == times


@pytest.mark.parametrize(("sent", "under_load"), [(9, 0), (10, 1), (20, 1), (21, 0)])
def test_a_fault_is_under_load_if_a_message_was_sent_during_it(tmp_path, sent, under_load):
    events = [
        *[event("invoke", mono=50)] * 2,
        event("resend", mono=sent),
        event("invoke", mono=None),
        event("ok"),
        event("done"),
    ]
    counts = evaluation.count_activity(record_traffic(tmp_path, *events), FAULTS, read_logs(START, LEADER, TIMEOUT))
    assert counts == Counts(under_load, acked=1, invoked=3, leader_changes=1, turns_taken_over=1, restarts=1)


def test_the_timeline_has_the_faults_the_news_and_the_votes_of_a_failure():
    vote = {"ts": 7, "node": 1, "event": "written", "round": 1}
    verdicts = [
        Verdict("a", Status.FAIL, "", counterexample=Counterexample("", votes=(vote, {}))),
        Verdict("b", Status.FAIL, ""),
    ]
    verdicts += [Verdict("none", Status.NOT_CHECKED, ""), Verdict("some", Status.NOT_CHECKED, "1 round")]
    report = Report("file", 1, 1, 1, 1, 0.0, tuple(verdicts))
    rows = list(
        evaluation.timeline_rows(
            FAULTS, read_logs(LEADER, vote | {"position": 1, "late": {}}), evaluation.counterexample_votes(report)
        )
    )
    assert [row[:2] for row in rows] == [(1, "chaos"), (2, "chaos"), (5, "node 0"), (7, "node 1")]
    assert (rows[-1].what, evaluation.rules_without_evidence(report)) == ('!! written {"round": 1}', ["none"])


def test_the_timeline_has_each_fault_once_and_no_routine_event():
    fault = {"event": "fault", "fault": "f1", "detail": {"kind": "cut", "from": [0], "to": [1]}}
    routine = {"event": "repair", "start": 0, "end": 0, "changed": 0}
    rows = evaluation.timeline_rows([], read_logs(fault, fault | {"node": 1}, routine), [])
    assert [row[:2] for row in rows] == [(5, "node 0")]
