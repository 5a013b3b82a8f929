"""Recording a run under difficulties: engines that fail or hang, size limits, Ctrl-C, concurrent recordings, foreign files."""

import json
import os
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

import pytest

from tests.support.local_projects import node, project, service
from tests.support.memory_engine import MemoryEngine, MemorySwarm
from tests.support.rollouts import make_rollout
from votesync_cli.chaos.inject import FaultDone, heal_nodes
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.deploy.stopping import stop_all
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.commands.options import ClusterOptions
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.reading.checking import read_for_checker
from votesync_cli.evidence.reading.finders import find_recorded_evidence
from votesync_cli.evidence.runs import gather, recorder, store
from votesync_cli.evidence.runs.gather import CopyBudget
from votesync_cli.evidence.runs.recorder import RunStart
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file
from votesync_cli.operations.faults import record_fault
from votesync_cli.operations.up.steps import previous_project
from votesync_cli.verify.rules.check import check

NOON = datetime(2026, 11, 24, 12, 0, 0, tzinfo=UTC)
BLOCK = "Container 0 \nMensagem: client 0 time: 1 - message: 1\n" + "#" * 56 + "\n"


class Engine(MemoryEngine):
    """One whose logs can fail, hang, or press Ctrl-C; `lines` are how many a service has."""

    def __init__(self) -> None:
        super().__init__(leader=None)
        self.trouble: dict[str, BaseException] = {}
        self.hangs: set[str] = set()
        self.let_go = threading.Event()

    def logs(self, project, names, *, follow, since, line_filter=None) -> Iterator[LogLine]:
        for name in names:
            yield from (LogLine(name, f"line {number} of {name}") for number in range(self.lines))
            if name in self.trouble:
                raise self.trouble[name]
            if name in self.hangs:
                self.let_go.wait(60)


@pytest.fixture
def lab(tmp_path):
    """Two nodes and a client that have written something."""
    made = project(tmp_path, node(tmp_path, 0), node(tmp_path, 1), service("client_1", "", tmp_path), name="lab")
    made.file.write_text("# a compose file\n")
    history = tmp_path / "shared_data" / "history"
    history.mkdir(parents=True)
    (tmp_path / "shared_data" / "output.txt").write_text(BLOCK * 3)
    (history / "client_1.jsonl").write_text('{"event":"begin"}\n')
    (history / "client_2.jsonl").symlink_to("/etc/passwd")
    for one in made.nodes:
        assert one.data_dir is not None
        (one.data_dir / "journal").mkdir(parents=True)
        (one.data_dir / "journal" / "00000001.log").write_bytes(b"frames" + bytes(100_000))
    return made


@pytest.fixture
def engine(lab):
    """It runs them."""
    running = Engine()
    for one in lab.services:
        running.create(lab, one)
    yield running
    running.let_go.set()


def files(run: store.Run) -> set[str]:
    return {name for name, _ in store.walk_files(run.path) if name != store.LOCK}


@pytest.mark.smoke
def test_a_manual_action_does_not_reach_a_hard_linked_backup(lab, tmp_path):
    actions = recorder.open_run(lab, "memory", {"nodes": 2}, RunStart(NOON, 0)).path / store.MANUAL_ACTIONS
    recorder.record_manual_action(lab, "kill", "cluster_sync_1")
    before = actions.read_text()
    backup = tmp_path / "backup.jsonl"
    backup.hardlink_to(actions)
    recorder.record_manual_action(lab, "stop", "cluster_sync_2")
    assert backup.read_text() == before
    assert [json.loads(line)["verb"] for line in actions.read_text().splitlines()] == ["kill", "stop"]


@pytest.mark.smoke
def test_a_finished_run_has_all_evidence(lab, engine):
    opened = recorder.open_run(lab, "memory", {"nodes": 2}, RunStart(NOON, 0))
    assert opened.name == "2026-11-24T12-00-00Z"
    recorder.record_manual_action(lab, "kill", "cluster_sync_1")
    run = recorder.finish_run(engine, lab)
    assert run.path == opened.path
    assert (run.state, run.messages, run.rounds, run.missing) == ("kept", 3, 3, ())
    logs = {"votes/cluster_sync_1.log", "votes/cluster_sync_2.log", "clients/client_1.log", "history/client_1.jsonl"}
    journals = {f"journals/cluster_sync_{number}/journal/00000001.log" for number in (1, 2)}
    assert files(run) == {
        "run.json",
        "settings.json",
        "compose.yml",
        "faults.jsonl",
        "lives.jsonl",
        "output.txt",
        *logs,
        *journals,
    }
    assert (run.path / "votes" / "cluster_sync_2.log").read_text().splitlines()[-1] == "line 19 of cluster_sync_2"
    assert (run.path / "journals" / "cluster_sync_1" / "journal" / "00000001.log").stat().st_size == 4096
    settings = json.loads((run.path / "settings.json").read_text())
    assert (settings["asked"], settings["engine"]) == ({"nodes": 2}, "memory")
    assert (run.path.parent / "latest").resolve() == run.path.resolve()
    assert store.read_run(run.path) == run
    assert store.current_run(lab) is None
    (lab.shared_dir / "output.txt").write_text("something else")
    assert (run.path / "output.txt").read_text() == BLOCK * 3


@pytest.mark.smoke
def test_no_run_continues_the_vote_logs_of_nodes_that_had_other_files(lab, engine):
    recorder.open_run(lab, "memory", {}, RunStart(NOON, 0))
    engine.services["cluster_sync_1"] = replace(engine.services["cluster_sync_1"], has_other_files=True)
    run = recorder.finish_run(engine, lab)
    assert "votes/cluster_sync_1.log" in files(run), "the log is not lost"
    assert store.continued_runs(recorder.open_run(lab, "memory", {}, RunStart(store.now(), run.size))) == []


@pytest.mark.smoke
def test_a_run_whose_cluster_has_grown_is_complete(lab, engine):
    recorder.open_run(replace(lab, services=lab.nodes[:1]), "memory", {}, RunStart(NOON, 0))
    run = recorder.finish_run(engine, lab)
    assert (run.nodes, store.has_all_votes(run)) == (2, True)


@pytest.mark.parametrize("differs", [False, True])
@pytest.mark.smoke
def test_invariant_71_is_judged_in_a_recorded_run_which_stores_only_a_copy_that_differs(tmp_path, differs):
    made = project(tmp_path, *[node(tmp_path, each, FILE="copies", SHARED_DIR=f"/shared/node_{each}") for each in range(4)])
    texts = [BLOCK * 3, BLOCK * 2, BLOCK.replace("Container 0", "Container 7") if differs else BLOCK]  # node 3 has none yet
    for path, text in zip(made.outputs.values(), texts, strict=False):
        path.parent.mkdir(parents=True)
        path.write_text(text)
    run = recorder.record_run(Engine(), made, end=True)
    assert [name for name in files(run) if name.startswith("copies/")] == ["copies/node_2.txt"] * differs
    case = find_recorded_evidence(run.path)
    verdict = check(case.file, read_for_checker(case), case.size).verdicts[-1]
    assert (verdict.rule, verdict.detail) == ("copies", "4 copies, behind: node 1, node 2, node 3")
    what = verdict.counterexample.what if verdict.counterexample is not None else ""
    assert what == ("the copy of node 2 differs from the others at line 1" if differs else "")


def test_a_run_that_ends_with_a_change_to_copies_has_the_shared_file(tmp_path):
    common = GlobalOptions(project="lab", file=tmp_path / "compose.yml")
    made = draft_compose_file(common, ClusterOptions(nodes=2), force=False)
    assert previous_project(common, made.project) is made.project
    (tmp_path / "compose.yml").write_text(made.text)
    copies = draft_compose_file(common, ClusterOptions(copies=True), force=False).project
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data" / "output.txt").write_text(BLOCK)
    begun = recorder.prepare_run_start(Engine(), previous_project(common, copies), [], is_new_cluster=True)
    assert begun.size == len(BLOCK), "the next run continues the file"


def test_a_run_records_manual_faults_and_repairs(lab, engine):
    opened = recorder.open_run(lab, "memory", {"nodes": 2}, RunStart(NOON, 0))
    for done in (FaultDone("cut 0 -> 1", (0,), {}), heal_nodes(engine, lab, []), FaultDone("cut 1 -> 0", (), {})):
        record_fault(lab, done)
    noted = [json.loads(line)["what"] for line in (opened.path / "faults.jsonl").read_text().splitlines()]
    assert noted == ["cut 0 -> 1"]


@pytest.mark.smoke
def test_a_cluster_without_a_run_gets_one(lab, engine):
    run = recorder.record_run(engine, lab)
    assert run.state == "open"
    assert store.current_run(lab) == run
    again = recorder.record_run(engine, lab, end=True)
    assert again.path == run.path
    assert again.state == "kept"


@pytest.mark.smoke
def test_a_run_whose_cluster_disappeared_is_lost_and_continued_by_the_next(lab):
    first = recorder.open_run(lab, "memory", {}, RunStart(NOON, 0))
    second = recorder.open_run(lab, "memory", {}, RunStart(NOON, 99))
    assert [run.state for run in store.all_runs(first.path.parent)] == ["lost", "open"]
    assert second.continues == first.name


@pytest.mark.smoke
def test_a_failing_engine_costs_only_its_log(lab, engine):
    engine.trouble["cluster_sync_1"] = EnvironmentFault("The daemon has gone.", "")
    run = recorder.record_run(engine, lab, end=True)
    (missing,) = run.missing
    assert missing.endswith("The daemon has gone.")
    assert "votes/cluster_sync_2.log" in files(run)
    assert run.state == "kept"


@pytest.mark.smoke
def test_files_that_cannot_be_fetched_are_listed_and_the_rest_is_kept(lab, engine):
    engine.hosts = MemorySwarm()
    engine.hosts.faults["fetch lab"] = EnvironmentFault("No host answers.", "")
    run = recorder.record_run(engine, lab, end=True)
    assert run.missing == ("The files on other hosts were not fetched: No host answers.",)
    assert (run.state, run.messages) == ("kept", 3)


def test_recording_does_not_wait_for_a_hanging_engine(lab, engine):
    engine.hangs.add("cluster_sync_1")
    run = recorder.record_run(engine, lab, end=True, budget=CopyBudget(1 << 30, time.monotonic() + 2))
    assert any("cluster_sync_1" in what and "in time" in what for what in run.missing)
    assert "votes/cluster_sync_1.log" not in files(run)
    assert {"votes/cluster_sync_2.log", "output.txt", "history/client_1.jsonl"} <= files(run)


def test_omitted_evidence_is_listed(lab, engine):
    engine.lines = 1000
    run = recorder.record_run(engine, lab, end=True, budget=CopyBudget(len(BLOCK) * 3 + 900, time.monotonic() + 60))
    assert "output.txt" in files(run), "it comes before all else"
    log = (run.path / "votes" / "cluster_sync_1.log").read_text()
    assert log.endswith("of cluster_sync_1\n")
    assert 0 < len(log) < 900
    assert any("cluster_sync_1 after byte" in what for what in run.missing)
    assert any("the journal of cluster_sync_1" in what for what in run.missing)


@pytest.mark.smoke
def test_a_directory_that_cannot_be_written_causes_one_warning(lab, engine, capsys):
    lab.state_dir.mkdir(exist_ok=True)
    (lab.state_dir / "runs").write_text("not a directory")
    assert recorder.finish_run(engine, lab) is None
    note = capsys.readouterr().err
    assert note.startswith("note: the run is not recorded: ")
    assert note.count("\n") == 1
    assert (lab.state_dir / "runs").read_text() == "not a directory"


@pytest.mark.parametrize("name", ["cluster_sync_1", "client_1"])
def test_ctrl_c_leaves_the_run_unchanged(lab, engine, name, monkeypatch):
    before = recorder.record_run(engine, lab)
    kept = {file: (before.path / file).read_bytes() for file in files(before)}

    def interrupted(*_, **__):
        raise KeyboardInterrupt

    (lab.shared_dir / "output.txt").write_text(BLOCK * 9)
    monkeypatch.setattr(gather, "copy_journal" if name == "client_1" else "copy_logs", interrupted)
    with pytest.raises(KeyboardInterrupt):
        recorder.record_run(engine, lab, end=True)
    assert {file: (before.path / file).read_bytes() for file in files(before)} == kept
    assert store.read_run(before.path) == before
    assert list(before.path.glob(".new-*")) == []


@pytest.mark.smoke
def test_an_interrupted_recording_is_detected_and_repaired(lab, engine):
    run = recorder.record_run(engine, lab)
    marker = json.loads((run.path / "run.json").read_text()) | {"gathering": True}
    (run.path / "run.json").write_text(json.dumps(marker))
    (run.path / ".new-1" / "votes").mkdir(parents=True)
    half = store.read_run(run.path)
    assert half.state == "half"
    assert recorder.record_run(engine, lab, end=True).state == "kept"
    assert not (run.path / ".new-1").exists()


@pytest.mark.smoke
def test_a_second_recording_never_loses_evidence(lab, engine):
    run = recorder.record_run(engine, lab)
    engine.lines = 3  # as when a service was recreated
    engine.remove(lab, "cluster_sync_2")
    again = recorder.record_run(engine, lab, end=True)
    for name in ("cluster_sync_1", "cluster_sync_2"):
        assert (again.path / "votes" / f"{name}.log").read_text().count("\n") == 20
    assert again.path == run.path


@pytest.mark.parametrize("is_left", [True, False])
@pytest.mark.smoke
def test_nodes_that_a_failed_change_leaves_have_a_run(lab, engine, *, is_left):
    first = recorder.open_run(lab, "memory", {}, RunStart(NOON, 0))
    begun = recorder.prepare_run_start(engine, lab, [Operation("recreate", "cluster_sync_2", "node")], is_new_cluster=False)
    engine.faults["prepare lab"] = KeyboardInterrupt()
    for name in ("cluster_sync_2",) if is_left else ("cluster_sync_1", "cluster_sync_2"):
        engine.remove(lab, name)
    with pytest.raises(KeyboardInterrupt), recorder.open_run_afterwards(engine, lab, {}, begun):
        engine.prepare(lab)
    following = store.current_run(lab)
    assert (following is not None) == is_left
    assert following is None or [run.name for run in store.continued_runs(following)] == [first.name]


@pytest.mark.smoke
def test_a_run_continues_one_whose_file_was_still_empty_when_its_nodes_were_replaced(lab, engine):
    lab.output.write_text("")
    first = recorder.open_run(lab, "memory", {}, RunStart(NOON, 0))
    begun = recorder.prepare_run_start(engine, lab, [Operation("recreate", "cluster_sync_2", "node")], is_new_cluster=False)
    with recorder.open_run_afterwards(engine, lab, {}, begun):
        lab.output.write_text(BLOCK)
    assert [run.name for run in store.continued_runs(store.current_run(lab))] == [first.name]


@pytest.mark.smoke
def test_the_last_log_lines_of_a_recreated_node_belong_to_the_old_run(lab, engine):
    recorder.open_run(lab, engine.name, {}, RunStart(NOON))
    again = [Operation("recreate", one.name, "node", "configuration changed") for one in lab.nodes]
    begun = recorder.prepare_run_start(engine, lab, again, is_new_cluster=False)
    engine.lines = 30  # the cluster goes on until its nodes are removed
    raising = make_rollout(engine, lab, before_removal=partial(recorder.save_final_log, engine, lab, begun))
    engine.calls.clear()
    raising.execute(again)
    assert engine.calls == [f"{action} {one.name}" for one in lab.nodes for action in ("stop", "remove", "create")]
    logs = {path.name: path.read_text().count("\n") for path in (begun.ended_run.path / store.VOTES).iterdir()}
    assert logs == {"cluster_sync_1.log": 30, "cluster_sync_2.log": 30}
    assert not list(begun.ended_run.path.glob(f"{store.STAGING_PREFIX}*"))


@pytest.mark.smoke
def test_nodes_that_compose_started_get_a_run_before_they_are_replaced(lab, engine):
    steps = [Operation("recreate", one.name, "node") for one in lab.nodes]
    begun = recorder.prepare_run_start(engine, lab, steps, is_new_cluster=False, old_compose="# the old file\n")
    with recorder.open_run_afterwards(engine, lab, {}, begun):
        lab.output.write_text(BLOCK * 4)
    (old,) = store.continued_runs(store.current_run(lab))
    assert {"votes/cluster_sync_1.log", "votes/cluster_sync_2.log"} <= files(old)
    assert (old.path / store.COMPOSE).read_text() == "# the old file\n"


def test_concurrent_recordings_do_not_interfere(lab, engine, capsys):
    run = recorder.open_run(lab, "memory", {}, RunStart(NOON, 0))
    with project_files.hold_lock(run.path / store.LOCK, 0.0, "busy"), pytest.MonkeyPatch.context() as patch:
        patch.setattr(recorder, "LOCK_WAIT", 0.1)
        assert recorder.finish_run(engine, lab) is None
    assert f"is being recorded (process {os.getpid()})" in capsys.readouterr().err
    assert recorder.finish_run(engine, lab) is not None


def test_down_stops_clients_then_nodes_and_reports_failures(lab, engine):
    engine.calls.clear()
    engine.pause(lab, "cluster_sync_2")
    stop_all(engine, lab, engine.observe(lab))
    assert engine.calls == ["pause cluster_sync_2", "stop client_1", "stop cluster_sync_1"], "a frozen one is left to `remove`"
    engine.start(lab, "cluster_sync_1")
    engine.faults["stop cluster_sync_1"] = EnvironmentFault("The daemon has gone.", "")
    before = engine.observe(lab)
    with pytest.raises(EnvironmentFault, match="The daemon has gone"):
        stop_all(engine, lab, before)
    engine.services["cluster_sync_1"] = replace(engine.services["cluster_sync_1"], problem="its host is off")
    stop_all(engine, lab, before)  # it was still there when `down` looked


@pytest.mark.smoke
def test_without_a_compose_file_the_logs_are_recorded(lab, engine):
    bare = ComposeProject("lab", lab.directory, lab.file, ())
    run = recorder.record_run(engine, bare, end=True)
    assert "votes/cluster_sync_1.log" in files(run)
    assert run.messages is None
