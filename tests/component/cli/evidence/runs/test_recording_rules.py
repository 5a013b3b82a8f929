"""When a run begins and ends, what it copies within its limits, and when a copy of the file is kept."""

import contextlib
import json
import math
import os
import shutil
import time
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from node_runtime import platform
from node_runtime.output_lock import is_locked
from node_runtime.protocol.blocks import SEPARATOR
from tests.support.journal_builders import chain, write
from tests.support.memory_engine import MemoryEngine, MemorySwarm
from tests.support.sketches import (
    DATA,
    FILE,
    change_service,
    client_state,
    list_files,
    make_files,
    node_state,
    sketch_project,
    watch_syncs,
)
from tests.support.verify_builders import good_rounds
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN, LINKED
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.runs import extent, file_copies, gather, pack, recorder, sharing, store
from votesync_cli.evidence.runs.activity import Activity
from votesync_cli.evidence.runs.gather import CopyBudget
from votesync_cli.evidence.runs.recorder import RunStart

pytestmark = pytest.mark.smoke

NOW = store.now()
LARGE = "a" * sharing.MIN_BYTES
SPARE = ".votesync/kept/spare-lab.txt"
START, VOTE, THINNED = (f'{{"ts":1,"event":"{name}"}}\n' for name in ("start", "vote", "thinned"))


@pytest.fixture
def lab(tmp_path):
    make_files(tmp_path, f"{FILE}=abc")
    return sketch_project(tmp_path, 1)


def open_run(project, size=None):
    return recorder.open_run(project, "memory", {}, RunStart(NOW, size))


def make_engine(project, *chunks):
    """Return an engine on which the project runs, and whose services have logged these chunks."""
    engine = MemoryEngine(project, project.services)
    engine.raw_log = lambda *_: map(str.encode, chunks)
    return engine


def set_disk(monkeypatch, total, free):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=total, free=free))


@pytest.mark.parametrize(
    ("size", "began_empty"),
    [
        pytest.param(1, False, id="the file has lines"),
        pytest.param(0, True, id="the file is empty"),
        pytest.param(None, False, id="Compose has started the nodes, so the size is unknown"),
    ],
)
def test_a_run_records_whether_it_began_with_an_empty_file(lab, size, began_empty):
    """No earlier run counts as evidence for a run that began empty, so that is recorded only if it is certain."""
    assert open_run(lab, size).began_empty is began_empty


def test_a_run_continues_the_last_one_only_if_the_file_has_lines(lab):
    last = open_run(lab)
    assert open_run(lab, size=1).continues == last.name
    assert open_run(lab, size=0).continues == ""


@pytest.mark.parametrize(
    ("kind", "role", "ends"),
    [
        pytest.param("recreate", "node", True, id="a node is recreated"),
        pytest.param("remove", "node", True, id="a node is removed"),
        pytest.param("start", "node", False, id="a stopped node is started"),
        pytest.param("remove", "client", False, id="a client is removed"),
    ],
)
def test_a_run_ends_when_a_node_loses_its_log(lab, kind, role, ends):
    """The engine deletes a node's log with its container, so the run has to be recorded before that."""
    steps = [Operation("nothing", "other", "node"), Operation(kind, "service", role)]
    start = recorder.prepare_run_start(make_engine(lab), lab, steps, is_new_cluster=False)
    assert (start.ended_run is not None) is ends


TWO_ROUNDS = chain(good_rounds(2))


@pytest.mark.parametrize(
    ("journal", "size"),
    [
        pytest.param(TWO_ROUNDS, TWO_ROUNDS[-1].end, id="the journal has all of the last run"),
        pytest.param(TWO_ROUNDS[:1], 0, id="the journal is from an older backup"),
    ],
)
def test_a_run_on_a_deleted_file_begins_after_the_last_run_if_the_journals_restore_that(lab, journal, size):
    """The nodes write a deleted file again from their journals, and those bytes are still the work of the last run.

    If the journals end elsewhere, the logs of that run do not describe them.
    """
    write(lab.paths.data, 0, journal, 0)
    lab.output.unlink()
    store.write_run(replace(open_run(lab), size=TWO_ROUNDS[-1].end))
    assert recorder.prepare_run_start(None, lab, [], is_new_cluster=True).size == size


@pytest.mark.parametrize(
    ("runs_before", "is_new", "runs_after"),
    [
        pytest.param(0, False, 1, id="Compose has started the cluster"),
        pytest.param(1, False, 1, id="a second up changes nothing"),
        pytest.param(1, True, 2, id="up starts a new cluster"),
    ],
)
def test_up_opens_a_run_for_a_new_cluster_or_for_one_without_a_run(lab, runs_before, is_new, runs_after):
    for _ in range(runs_before):
        open_run(lab)
    with recorder.open_run_afterwards(make_engine(lab), lab, {}, RunStart(NOW, 0, is_new)):
        pass
    assert len(store.project_runs(lab)) == runs_after


def test_a_first_start_that_fails_opens_no_run(lab):
    with pytest.raises(KeyboardInterrupt), recorder.open_run_afterwards(make_engine(lab), lab, {}, RunStart(NOW, 0, True)):
        raise KeyboardInterrupt
    assert not store.project_runs(lab)


@pytest.mark.parametrize(
    ("make_engine", "containers"),
    [
        pytest.param(MemoryEngine, {"cluster_sync_1": "a"}, id="on this machine"),
        pytest.param(MemorySwarm, {}, id="on a swarm"),
    ],
)
def test_a_run_records_the_containers_of_its_nodes_only_on_this_machine(lab, make_engine, containers):
    """A different container later shows that Compose has replaced a node, whose log then lacks the beginning of the run.

    On a swarm, a log outlives its container, so there is nothing to notice.
    """
    engine = make_engine()
    engine.services = {"cluster_sync_1": node_state(0, container="a"), "client_1": client_state(0, container="b")}
    with recorder.open_run_afterwards(engine, lab, {}, RunStart(NOW)):
        pass
    assert store.current_run(lab).containers == containers


def test_only_the_steps_that_begin_or_end_the_downtime_of_a_node_are_recorded(lab):
    run = open_run(lab)
    for kind, role in ("start", "node"), ("create", "node"), ("stop", "client"), ("pause", "node"):
        recorder.record_step(lab, Operation(kind, "service", role))
    assert [json.loads(line)["verb"] for line in (run.path / "faults.jsonl").read_text().splitlines()] == ["start", "pause"]


def test_down_on_another_engine_leaves_a_run_open(lab):
    run = open_run(lab)
    recorder.drop_run(lab, "docker")
    assert store.current_run(lab) == run


def test_a_run_gets_all_evidence_durably_and_loses_what_is_gone(tmp_path, monkeypatch):
    project = sketch_project(tmp_path, 1, HAND_WRITTEN)
    make_files(
        tmp_path,
        FILE,
        SPARE,
        "shared_data/history/recoveries.json",
        ".votesync/chaos/1/plan",
        ".votesync/chaos/1/more/",
        "shared_data/history/a.jsonl",
    )
    make_files(tmp_path / DATA / "cluster_sync_1", "journal/1.log", "journal/more/", "state", "promised>state")
    open_run(sketch_project(tmp_path, 1))
    recorder.record_chaos(project, project.paths.chaos / "1")
    is_synced = watch_syncs(monkeypatch)
    run = recorder.record_run(make_engine(project), project)
    journal = {"journals/cluster_sync_1/state", "journals/cluster_sync_1/journal/1.log"}
    evidence = {"output.txt", "chaos/1/plan", "votes/cluster_sync_1.log", "clients/printed.jsonl"}
    evidence |= {"history/a.jsonl", "history/recoveries.json"}
    assert list_files(run.path) == {"run.json", "settings.json", "lives.jsonl", ".lock", *journal, *evidence}
    assert all(is_synced(run.path / name) for name in journal | evidence)
    assert run.node_kind == "hand-written"
    assert run.node_names == {0: "cluster_sync_1"}
    assert run.copies == {}
    assert run.missing == ()
    assert (tmp_path / SPARE).exists()
    project.output.unlink()
    run = recorder.record_run(make_engine(project), project, end=True)
    assert not (run.path / "output.txt").exists()
    assert not (tmp_path / SPARE).exists()


def test_a_run_without_any_compose_file_says_what_it_lacks_and_keeps_what_it_knew(tmp_path):
    open_run(sketch_project(tmp_path, 1, HAND_WRITTEN))
    run = recorder.record_run(MemoryEngine(), sketch_project(tmp_path, 0))
    assert run.size == 0
    assert run.nodes == 1
    assert run.node_names == {0: "cluster_sync_1"}
    assert "only a usable compose file" in run.missing[0]


def test_a_run_shares_its_file_with_the_last_one_that_has_evidence(lab):
    lab.output.write_text(LARGE)
    first = recorder.record_run(MemoryEngine(), lab, end=True)
    open_run(lab)
    open_run(lab)
    second = recorder.record_run(MemoryEngine(), lab, end=True)
    assert (first.path / "output.txt").samefile(second.path / "output.txt")
    assert sharing.unshare_files(store.read_run(first.path)).lengths == {}
    assert (second.path / "output.txt").stat().st_nlink == 1


@pytest.mark.parametrize(
    ("name", "added", "is_shared"),
    [
        pytest.param("journals/1", "", True, id="an unchanged journal"),
        pytest.param("journals/1", "b", False, id="a journal that has grown"),
        pytest.param("votes/1", "", False, id="a vote log"),
        pytest.param("history/1", "b", True, id="a history that has grown"),
    ],
)
def test_two_runs_share_only_files_that_are_appended_to_and_unchanged_journals(lab, tmp_path, name, added, is_shared):
    """Two runs share a file by a hard link, so the earlier run must be able to get its own version back.

    A history only grows, so its old length is recorded and is enough for that. No length is recorded for a journal or a vote
    log, whose old bytes may change too.
    """
    earlier = open_run(lab)
    make_files(earlier.path, f"{name}={LARGE}")
    make_files(tmp_path / "stage", f"{name}={LARGE}{added}")
    sharing.share_files(tmp_path / "stage", earlier)
    assert (earlier.path / name).samefile(tmp_path / "stage" / name) is is_shared


def test_a_shared_file_that_replaces_the_copy_of_an_earlier_run_is_synced(lab, tmp_path, monkeypatch):
    earlier = open_run(lab)
    make_files(earlier.path, f"output.txt={LARGE}")
    make_files(tmp_path / "stage", f"output.txt={LARGE}b")
    is_synced = watch_syncs(monkeypatch)
    sharing.share_files(tmp_path / "stage", earlier)
    assert is_synced(earlier.path / "output.txt")


@pytest.mark.parametrize(
    ("new", "recorded"),
    [
        pytest.param(VOTE, VOTE, id="the engine has rotated the beginning away"),
        pytest.param(START + THINNED + VOTE, START + THINNED + VOTE, id="the node has thinned its log"),
        pytest.param(START + VOTE, START + VOTE * 4, id="the service was recreated"),
    ],
)
def test_a_shorter_log_replaces_a_recorded_one_only_if_it_has_reached_its_limit(lab, new, recorded):
    """A log that was shortened at its size limit is a later state of the same log.

    Any other shorter log is of a new service, and would overwrite the only evidence of the old one.
    """
    make_files(open_run(lab).path, f"votes/cluster_sync_1.log={START + VOTE * 4}")
    run = recorder.record_run(make_engine(lab, new), lab)
    assert (run.path / "votes/cluster_sync_1.log").read_text() == recorded


@pytest.mark.parametrize(
    ("cut_logs", "free", "log"),
    [
        pytest.param((), 400, "new\n", id="the disk has room"),
        pytest.param((), 4, "old", id="the disk is nearly full"),
        pytest.param(("cluster_sync_1",), 400, "old", id="the run has left the end of this log out"),
    ],
)
def test_the_final_log_of_a_node_is_saved_only_whole(lab, monkeypatch, cut_logs, free, log):
    """The run has an earlier copy of the log, and a cut one might hold less than that."""
    set_disk(monkeypatch, 1000, free)
    run = replace(open_run(lab), cut_logs=cut_logs)
    make_files(run.path, "votes/cluster_sync_1.log=old")
    recorder.save_final_log(make_engine(lab, "new\n"), lab, RunStart(NOW, ended_run=run), "cluster_sync_1")
    assert (run.path / "votes/cluster_sync_1.log").read_text() == log


@pytest.mark.parametrize(
    ("room", "log", "truncated"),
    [
        pytest.param(16, "a\nbb\ncc\n", [], id="both logs just fit"),
        pytest.param(15, "a\nbb\n", ["cluster_sync_1", "cluster_sync_2"], id="one byte is lacking"),
        pytest.param(2, "", ["cluster_sync_1", "cluster_sync_2"], id="not even one line fits"),
    ],
)
def test_two_logs_share_the_room_and_are_cut_at_the_end_of_a_line(tmp_path, room, log, truncated):
    project = sketch_project(tmp_path)
    budget = CopyBudget(room, math.inf)
    gather.copy_logs(make_engine(project, "a\nb", "b\ncc\n"), project, [node_state(0), node_state(1)], tmp_path, budget)
    assert (tmp_path / "votes/cluster_sync_2.log").read_text() == log
    assert budget.truncated_logs == truncated


@pytest.mark.parametrize(
    ("kind", "container", "is_recorded"),
    [
        pytest.param(BUILT_IN, "a", False, id="built-in nodes"),
        pytest.param(LINKED, "a", True, id="nodes in containers, whose output the links do not see"),
        pytest.param(LINKED, None, False, id="local nodes, whose output the links see"),
        pytest.param(EDITED, None, True, id="nodes without links"),
    ],
)
def test_the_times_of_what_the_user_s_nodes_print_are_recorded_unless_the_links_have_them(
    tmp_path, kind, container, is_recorded
):
    project = sketch_project(tmp_path, 2, kind)
    gather.copy_logs(
        make_engine(project), project, [node_state(0, container=container), node_state(1)], tmp_path, CopyBudget.unlimited()
    )
    assert ("clients/printed.jsonl" in list_files(tmp_path)) is is_recorded


@pytest.mark.parametrize(
    ("room", "missing"),
    [
        pytest.param(5, [], id="room for both"),
        pytest.param(3, ["history/a.jsonl"], id="room for either"),
        pytest.param(2, ["output.txt"], id="room only for the history"),
    ],
)
def test_a_file_of_three_bytes_comes_before_a_history_of_two_if_it_fits(lab, room, missing):
    """The file is what `verify` checks, and a history is only evidence about it."""
    make_files(lab.shared_dir, "history/a.jsonl=12")
    run = recorder.record_run(MemoryEngine(), lab, budget=CopyBudget(room, math.inf))
    assert [what.split()[0] for what in run.missing] == missing


@pytest.mark.parametrize(
    ("room", "copies"),
    [
        pytest.param(5, {0: 3, 1: 2, 2: 1, 3: 0}, id="room for the longest copy and the one that differs"),
        pytest.param(4, {0: 3, 2: 1, 3: 0}, id="no room for the copy that differs"),
        pytest.param(2, {}, id="no room for the longest copy"),
    ],
)
def test_the_size_of_a_copy_is_recorded_only_if_the_run_has_its_content(tmp_path, room, copies):
    """The run stores the longest copy, so the size alone describes a copy that is a prefix of it.

    A copy that differs has to be stored too, or else it would pass for such a prefix.
    """
    make_files(tmp_path / "shared_data", "node_0/output.txt=abc", "node_1/output.txt=xy", "node_2/output.txt=a")
    assert (
        recorder.record_run(MemoryEngine(), sketch_project(tmp_path, 4, copies=True), budget=CopyBudget(room, math.inf)).copies
        == copies
    )


def test_each_copy_is_compared_to_its_end_and_one_that_cannot_be_read_is_missing(tmp_path):
    start = "a" * 2**20
    make_files(tmp_path / "shared_data", f"node_0/output.txt={start}bc", f"node_1/output.txt={start}x", "node_2/output.txt=y")
    make_files(tmp_path / "shared_data", "node_3/output.txt>node_2/output.txt")
    project = change_service(sketch_project(tmp_path, 4, copies=True), 3, owns_data_dir=False)
    run = recorder.record_run(MemoryEngine(), project)
    assert run.copies == {0: 2**20 + 2, 1: 2**20 + 1, 2: 1}
    assert list_files(run.path / "copies") == {"node_1.txt", "node_2.txt"}
    assert [what.partition(":")[0] for what in run.missing] == ["the copy of node 3"]


@pytest.mark.parametrize(
    ("filled", "zeros", "size"),
    [
        pytest.param(0, 9, 0, id="nothing was written"),
        pytest.param(5, 2, 7, id="the file ends within its first page"),
        pytest.param(4096, 9000, 4096, id="one page is full"),
        pytest.param(4097, 9000, 8192, id="the second page has one byte"),
    ],
)
def test_a_journal_is_copied_up_to_its_last_used_page(tmp_path, filled, zeros, size):
    """A page has 4,096 bytes. The journal has `filled` bytes of data, and then preallocated `zeros`, which cost no budget."""
    make_files(tmp_path, "journal/1=" + "a" * filled + "\0" * zeros)
    budget = CopyBudget(10**6, math.inf)
    gather.copy_journal(tmp_path / "journal", tmp_path / "copy", budget, what="it")
    assert (tmp_path / "copy/1").stat().st_size == size
    assert budget.bytes == 10**6 - filled


def test_a_journal_or_a_log_that_cannot_be_copied_is_listed_as_missing(lab, tmp_path):
    make_files(tmp_path, "data/journal/1", "data/state", "copy/state", "votes/cluster_sync_1.log")
    budget = CopyBudget.unlimited()
    gather.copy_journal(tmp_path / "data/journal", tmp_path / "copy/journal", budget, what="a")
    gather.copy_journal(tmp_path / "gone", tmp_path / "other", budget, what="b")
    gather.copy_logs(make_engine(lab), lab, [node_state(0)], tmp_path, budget)
    assert budget.missing == [
        "a: File exists",
        "b: No such file or directory",
        "the log of cluster_sync_1 after byte 0: File exists",
    ]
    assert not (tmp_path / "copy/journal").exists()


@pytest.mark.parametrize(
    ("total", "free", "room"),
    [
        pytest.param(100, 40, 10, id="a small disk"),
        pytest.param(0, 0, 2**30, id="a file system that does not tell its size"),
        pytest.param(2**50, 2**40, 2**30, id="a large disk"),
    ],
)
def test_a_run_takes_at_most_a_quarter_of_the_free_space_and_one_gib(tmp_path, monkeypatch, total, free, room):
    set_disk(monkeypatch, total, free)
    assert CopyBudget.default(tmp_path).bytes == room


def test_the_files_of_other_hosts_are_fetched_before_and_after_they_are_measured(lab, tmp_path):
    engine = MemorySwarm()
    extent.measure_extent(lab, engine, tmp_path / "history", lab.output)
    assert engine.calls == ["fetch lab", "fetch lab"]


def test_a_recording_says_when_the_runs_have_grown_large(lab, monkeypatch, progress):
    monkeypatch.setattr(recorder, "size_notice", partial(recorder.size_notice, limit=1))
    open_run(lab)
    open_run(lab)
    recorder.record_run(MemoryEngine(), lab)
    assert "runs prune" in progress[0]


def test_a_copy_that_is_behind_need_not_have_what_was_acknowledged(lab, tmp_path):
    make_files(tmp_path, "history/a.jsonl=12", "behind=ab")
    history = tmp_path / "history/a.jsonl"
    assert extent.measure_extent(lab, MemoryEngine(), history.parent, lab.output).histories == {history: 2}
    assert extent.measure_extent(lab, MemoryEngine(), history.parent, tmp_path / "behind").histories == {history: 0}


@pytest.mark.parametrize(
    ("written", "wait", "size"),
    [
        pytest.param(0, 60, 0, id="nothing is written yet"),
        pytest.param(59, 60, 59, id="the first round has just ended"),
        pytest.param(61, 60, 118, id="the second round has begun"),
        pytest.param(61, 0, 61, id="the command may not wait"),
    ],
)
def test_a_growing_file_is_measured_at_the_end_of_a_round(lab, tmp_path, monkeypatch, written, wait, size):
    """A file that is measured within a round would look incomplete.

    A round has 59 bytes. The nodes finish three rounds while the command waits.
    """
    rounds = (b"a\n" + SEPARATOR) * 3
    lab.output.write_bytes(rounds[:written])
    clock = SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: lab.output.write_bytes(rounds))
    monkeypatch.setattr(extent, "time", clock)  # a thread that an earlier test has left may sleep too
    assert extent.measure_extent(lab, None, tmp_path / "history", wait_seconds=wait).size == size


@pytest.mark.parametrize(
    ("before", "copy", "after"),
    [
        pytest.param([], "spare-lab.txt", ["abc"], id="the first copy"),
        pytest.param(["spare-lab.txt=abc"], "spare-lab.txt", ["abc"], id="the file is unchanged"),
        pytest.param(
            ["spare-lab.txt=ab", ".killed.new"],
            "spare-lab.txt",
            ["abc"],
            id="the file has grown, and a killed command has left a draft",
        ),
        pytest.param(["spare-lab.txt=xyz"], "spare-lab.txt", ["abc", "xyz"], id="the file was rewritten"),
        pytest.param(
            ["spare-lab.txt=ab", "output-1.txt=abc"], "output-1.txt", ["abc"], id="a permanent copy has the same content"
        ),
    ],
)
def test_the_file_is_kept_once_and_no_other_content_is_lost(lab, before, copy, after):
    """The spare copy is replaced only if the file still has all of it. Otherwise it stays under another name."""
    make_files(lab.paths.kept, *before)
    assert file_copies.keep_file(lab) == lab.paths.kept / copy
    assert sorted(path.read_text() for path in lab.paths.kept.iterdir()) == after


@pytest.mark.parametrize(
    "has_ended",
    [
        pytest.param(False, id="the run is open"),
        pytest.param(True, id="the run has ended"),
    ],
)
def test_the_file_of_an_ended_run_serves_as_the_copy(lab, has_ended):
    """An open run may be recorded again, which replaces its file."""
    run = recorder.record_run(MemoryEngine(), lab, end=has_ended)
    assert (file_copies.keep_for_good(lab, file_copies.keep_file(lab)) == run.path / "output.txt") is has_ended


def test_copies_that_are_kept_in_quick_succession_do_not_replace_each_other(lab, tmp_path):
    for content in "abc":
        make_files(tmp_path, f"{SPARE}={content}")
        file_copies.keep_for_good(lab, tmp_path / SPARE)
    assert sorted(path.read_text() for path in lab.paths.kept.iterdir()) == ["a", "b", "c"]


def test_the_user_learns_where_the_copy_of_a_rewritten_file_is(lab, tmp_path, progress):
    make_files(tmp_path, f"{SPARE}=xyz")
    file_copies.keep_file(lab)
    assert "The old file is in" in progress[0]


@pytest.mark.parametrize(
    ("group", "mode", "kept"),
    [
        pytest.param(-1, 0o660, 0o660, id="the copy has the group of the file"),
        pytest.param(1234, 0o660, 0o600, id="only another group may read the file"),
        pytest.param(1234, 0o664, 0o644, id="everybody may read the file"),
    ],
)
def test_a_copy_is_as_private_as_the_file(lab, group, mode, kept):
    """If the copy has another group than the file, that group may do only what everybody may. -1 keeps the user's group."""
    if group > 0 and os.geteuid() != 0:
        pytest.skip("only root can give a file to any group")
    os.chown(lab.output, -1, group)
    lab.output.chmod(mode)
    assert file_copies.keep_file(lab).stat().st_mode & 0o777 == kept


def test_a_copy_is_made_if_it_fits(lab, monkeypatch):
    set_disk(monkeypatch, 100, 3)
    assert file_copies.keep_file(lab).read_text() == "abc"
    lab.output.write_text("wxyz")
    with pytest.raises(EnvironmentFault, match="needs 4 free bytes"):
        file_copies.keep_file(lab)


def test_neither_a_copy_in_progress_nor_one_of_an_unknown_file_is_removed(lab, tmp_path):
    make_files(tmp_path, SPARE)
    with (lab.paths.kept / ".other.new").open("wb") as draft:
        assert platform.try_lock(draft.fileno())
        file_copies.release_spare_copy(sketch_project(tmp_path, 0))
    assert list_files(lab.paths.kept) == {".other.new", "spare-lab.txt"}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_run_that_sudo_has_recorded_belongs_to_the_user(lab, tmp_path, monkeypatch):
    monkeypatch.setenv("SUDO_UID", "1234")
    run = recorder.record_run(make_engine(lab), lab)
    recorder.record_manual_action(lab, "kill", "cluster_sync_1")
    recorder.save_final_log(make_engine(lab), lab, RunStart(NOW, ended_run=run), "cluster_sync_1")
    archive = pack.pack_run(run, tmp_path / "run.tar.gz", force=False).path
    assert {path.stat().st_uid for path in (archive, *run.path.rglob("[!.]*"))} == {1234}


def test_a_log_is_not_read_beyond_the_size_limit(lab, tmp_path):
    chunks = iter([b"a\nb\n", b"unread"])
    budget = CopyBudget(3, math.inf)
    gather.copy_logs(SimpleNamespace(raw_log=lambda *_: chunks), lab, [node_state(0)], tmp_path, budget)
    assert list(chunks) == [b"unread"]
    assert budget.missing == ["the log of cluster_sync_1 after byte 2: over the size limit of a run"]


def test_a_run_is_marked_while_its_evidence_is_replaced(lab, monkeypatch):
    run = open_run(lab)
    states = set()
    rename = Path.rename
    monkeypatch.setattr(Path, "rename", lambda *paths: states.add(store.read_run(run.path).state) or rename(*paths))
    assert recorder.record_run(MemoryEngine(), lab).state == "open"
    assert states == {"half"}
    assert list(run.path.glob(".new-*")) == []


def test_a_copy_is_private_and_locked_while_it_is_written(lab, monkeypatch):
    seen = []
    monkeypatch.setattr(
        shutil, "copyfileobj", lambda _, draft: seen.append((os.stat(draft.name).st_mode & 0o777, is_locked(draft.name)))
    )
    file_copies.keep_file(lab)
    assert seen == [(0o600, True)]


def test_a_run_begins_at_the_end_of_the_file_after_one_without_evidence(lab):
    open_run(lab)
    assert recorder.prepare_run_start(None, lab, [], is_new_cluster=True).size == 3


def test_the_final_log_is_that_of_the_named_node_after_its_own_grace_period(tmp_path):
    project = change_service(sketch_project(tmp_path), 1, stop_grace_period=30)
    run = open_run(project)
    make_files(run.path, "votes/")
    engine = make_engine(project)
    engine.stop = lambda _, *arguments: engine.calls.append(arguments)
    recorder.save_final_log(engine, project, RunStart(NOW, ended_run=run), "cluster_sync_2")
    assert engine.calls == [("cluster_sync_2", 30)]
    assert list_files(run.path / "votes") == {"cluster_sync_2.log"}


@pytest.mark.parametrize(
    "record",
    [
        pytest.param(recorder.record_run, id="the run goes on"),
        pytest.param(recorder.finish_run, id="the run ends"),
    ],
)
def test_a_run_has_the_services_as_they_were_before_they_were_stopped(lab, record):
    run = record(make_engine(lab), lab, observed=Activity([node_state(0, "exited", exit_code=3)]))
    assert run.exit_codes == {0: 3}


def test_a_manual_action_is_recorded_as_readable_text(lab):
    run = open_run(lab)
    recorder.record_manual_action(lab, "kill", "nó")
    assert '"what": "nó"' in (run.path / "faults.jsonl").read_text("utf-8")


@pytest.mark.parametrize(
    ("files", "content"),
    [
        pytest.param([], "on the disk", id="the compose file was deleted, and its override still applies"),
        pytest.param(["compose.yml=services: {}"], "abc", id="the override now belongs to another compose file"),
    ],
)
def test_the_recorded_compose_file_says_where_the_file_is_and_takes_only_its_own_overrides(lab, tmp_path, files, content):
    node = "{image: node, environment: {ID: 0, PEERS: '0=a:6000'}, volumes: ['./shared_data:/shared']}"
    make_files(tmp_path, f"compose.yml=services: {{a: {node}}}", "more.yml=services: {a: {volumes: ['./disk:/shared']}}")
    open_run(lab)
    lab.file.unlink()
    make_files(tmp_path, "disk/output.txt=on the disk", *files)
    run = recorder.record_run(MemoryEngine(), sketch_project(tmp_path, 0, overrides=(tmp_path / "more.yml",)))
    assert (run.path / "output.txt").read_text() == content


def test_a_recording_keeps_what_another_command_has_added_before_it_got_the_lock(lab, monkeypatch):
    def wait_for_other_command(*_):
        recorder.record_chaos(lab, Path("1"))
        return contextlib.nullcontext()

    open_run(lab)
    monkeypatch.setattr(recorder.project_files, "hold_lock", wait_for_other_command)
    assert recorder.record_run(MemoryEngine(), lab).chaos == ("1",)
