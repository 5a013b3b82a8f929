"""When a run begins and ends, what it copies within its limits, and when a copy of the file is kept."""

import contextlib
import json
import math
import os
import shutil
import threading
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
from tests.support.memory_engine import MemoryEngine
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
from tests.support.waiting import until
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.engines import swarm
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN, LINKED
from votesync_cli.cluster.project.services import BUILT_IN
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.runs import extent, file_copies, gather, pack, recorder, sharing, store
from votesync_cli.evidence.runs.gather import CopyBudget
from votesync_cli.evidence.runs.recorder import RunStart

pytestmark = pytest.mark.smoke

NOW = store.now()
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
    ("size", "replaces_nodes", "continues", "began_empty"),
    [(None, False, False, False), (0, False, False, True), (0, True, True, False), (1, False, True, False)],
)
def test_where_a_run_begins(lab, size, replaces_nodes, continues, began_empty):
    earlier = [open_run(lab, 5), open_run(lab)]
    run = recorder.open_run(lab, "memory", {}, RunStart(NOW, size, ended_run=earlier[1] if replaces_nodes else None))
    assert (run.continues, run.began_empty) == (earlier[1].name * continues, began_empty)
    assert (run.begins_at, run.node_kind) == (size or 0, "built-in")


@pytest.mark.parametrize(
    ("kind", "role", "ends"),
    [("recreate", "node", True), ("remove", "node", True), ("start", "node", False), ("remove", "client", False)],
)
def test_a_run_ends_when_a_node_loses_its_log(lab, kind, role, ends):
    steps = [Operation("nothing", "other", "node"), Operation(kind, "service", role)]
    start = recorder.prepare_run_start(make_engine(lab), lab, steps, is_new_cluster=False)
    assert (start.size, start.is_new_cluster, start.ended_run is not None) == (3, ends, ends)
    assert recorder.prepare_run_start(make_engine(lab), lab, [], is_new_cluster=True).is_new_cluster


@pytest.mark.parametrize(("journal_rounds", "is_restored"), [(1, False), (2, True)])
def test_a_run_on_a_deleted_file_begins_where_the_journals_restore_it(lab, journal_rounds, is_restored):
    rounds = chain(good_rounds(2))
    write(lab.paths.data, 0, rounds[:journal_rounds], 0)
    lab.output.unlink()
    store.write_run(replace(open_run(lab), size=rounds[1].end))
    project = change_service(sketch_project(lab.directory), 1, volumes=())
    assert recorder.prepare_run_start(None, project, [], is_new_cluster=True).size == rounds[1].end * is_restored


@pytest.mark.parametrize(
    ("has_run", "is_new", "fails", "opens"),
    [(False, False, False, True), (True, False, False, False), (True, True, False, True), (False, True, True, False)],
)
def test_up_opens_a_run_for_a_new_cluster_or_for_one_without_a_run(lab, has_run, is_new, fails, opens):
    if has_run:
        open_run(lab)
    with contextlib.suppress(KeyError), recorder.open_run_afterwards(make_engine(lab), lab, {}, RunStart(NOW, 0, is_new)):
        if fails:
            raise KeyError
    assert len(store.project_runs(lab)) == has_run + opens


@pytest.mark.parametrize(
    ("source", "containers"), [("caller", {"cluster_sync_1": "a"}), ("engine", {"cluster_sync_1": "a"}), ("swarm", {})]
)
def test_a_run_records_the_containers_of_its_nodes_on_this_machine(lab, source, containers):
    services = [node_state(0, container="a"), node_state(1), client_state(0, container="b")]
    engine = MemoryEngine()
    engine.services = {} if source == "caller" else dict(enumerate(services))
    engine.capabilities = swarm.CAPABILITIES if source == "swarm" else engine.capabilities
    with recorder.open_run_afterwards(engine, lab, {}, RunStart(NOW), lambda: services * (source == "caller")):
        assert store.current_run(lab) is None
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
    assert list_files(run.path) == {"run.json", "settings.json", ".lock", *journal, *evidence}
    assert all(is_synced(run.path / name) for name in journal | evidence)
    assert (run.node_kind, run.node_names, run.copies, run.missing) == ("hand-written", {0: "cluster_sync_1"}, {}, ())
    assert (tmp_path / SPARE).exists()
    project.output.unlink()
    run = recorder.record_run(make_engine(project), project, end=True)
    assert not (run.path / "output.txt").exists()
    assert not (tmp_path / SPARE).exists()


def test_a_run_without_any_compose_file_says_what_it_lacks_and_keeps_what_it_knew(tmp_path):
    open_run(sketch_project(tmp_path, 1, HAND_WRITTEN))
    run = recorder.record_run(MemoryEngine(), sketch_project(tmp_path, 0))
    assert (run.size, run.nodes, run.node_names) == (0, 1, {0: "cluster_sync_1"})
    assert "only a usable compose file" in run.missing[0]


def test_a_run_shares_its_file_with_the_last_one_that_has_evidence(lab, monkeypatch):
    monkeypatch.setattr(sharing, "MIN_BYTES", 3)
    first = recorder.record_run(MemoryEngine(), lab, end=True)
    open_run(lab)
    open_run(lab)
    second = recorder.record_run(MemoryEngine(), lab, end=True)
    assert (first.path / "output.txt").samefile(second.path / "output.txt")
    assert sharing.unshare_files(store.read_run(first.path)).lengths == {}
    assert (second.path / "output.txt").stat().st_nlink == 1


@pytest.mark.parametrize(
    ("name", "content", "is_shared"),
    [("journals/1", "ab", True), ("journals/1", "abc", False), ("votes/1", "ab", False), ("history/1", "abc", True)],
)
def test_only_growing_files_and_unchanged_journals_are_shared(lab, tmp_path, monkeypatch, name, content, is_shared):
    monkeypatch.setattr(sharing, "MIN_BYTES", 1)
    earlier = open_run(lab)
    make_files(earlier.path, f"{name}=ab")
    make_files(tmp_path / "stage", f"{name}={content}", "history/new")
    is_synced = watch_syncs(monkeypatch)
    sharing.share_files(tmp_path / "stage", earlier)
    assert is_synced(earlier.path / name) is is_shared
    assert (earlier.path / name).samefile(tmp_path / "stage" / name) is is_shared
    assert store.read_run(earlier.path).lengths == ({name: 2} if name == "history/1" else {})
    shutil.rmtree(tmp_path / "stage")
    sharing.unshare_files(store.read_run(earlier.path))
    assert (earlier.path / name).read_text() == "ab"


@pytest.mark.parametrize(
    ("old", "new", "is_replaced"),
    [
        pytest.param("a\n", "b\n", True, id="as long"),
        pytest.param(VOTE * 4, f"text\n{START}{VOTE}", False, id="of a new service"),
        pytest.param(VOTE * 4, VOTE, False, id="cut"),
        pytest.param(START + VOTE * 4, VOTE, True, id="without its beginning"),
        pytest.param(START + VOTE * 4, START + THINNED + VOTE, True, id="thinned"),
        pytest.param(START + VOTE * 4, START + THINNED, True, id="thinned at its end"),
    ],
)
def test_a_shorter_log_replaces_a_recorded_one_only_if_it_has_reached_its_limit(lab, old, new, is_replaced):
    make_files(open_run(lab).path, f"votes/cluster_sync_1.log={old}", "clients/gone.log")
    run = recorder.record_run(make_engine(lab, new), lab)
    assert (run.path / "votes/cluster_sync_1.log").read_text() == (new if is_replaced else old)
    assert (run.path / "clients/gone.log").exists()


@pytest.mark.parametrize(("cut_logs", "free", "log"), [((), 400, "new\n"), ((), 4, "old"), (("cluster_sync_1",), 400, "old")])
def test_the_final_log_of_a_node_is_saved_only_whole(lab, monkeypatch, cut_logs, free, log):
    set_disk(monkeypatch, 1000, free)
    run = replace(open_run(lab), cut_logs=cut_logs)
    make_files(run.path, "votes/cluster_sync_1.log=old")
    for ended in None, run:
        recorder.save_final_log(make_engine(lab, "new\n"), lab, RunStart(NOW, ended_run=ended), "cluster_sync_1")
    assert (run.path / "votes/cluster_sync_1.log").read_text() == log


@pytest.mark.parametrize(("room", "log"), [(16, "a\nbb\ncc\n"), (15, "a\nbb\n"), (4, "a\n"), (2, "")])
def test_two_logs_share_the_room_and_are_cut_at_the_end_of_a_line(tmp_path, room, log):
    project = sketch_project(tmp_path)
    budget = CopyBudget(room, math.inf)
    gather.copy_logs(make_engine(project, "a\nb", "b\ncc\n"), project, [node_state(0), node_state(1)], tmp_path, budget)
    assert ((tmp_path / "votes/cluster_sync_2.log").read_text(), budget.bytes) == (log, room - 2 * len(log))
    assert budget.truncated_logs == (["cluster_sync_1", "cluster_sync_2"] if room < 16 else [])
    assert budget.missing == [
        f"the log of {name} after byte {len(log)}: over the size limit of a run" for name in budget.truncated_logs
    ]


@pytest.mark.parametrize(
    ("kind", "container", "is_recorded"),
    [(BUILT_IN, "a", False), (LINKED, "a", True), (LINKED, None, False), (EDITED, None, True)],
)
def test_the_times_of_printed_lines_are_recorded_unless_the_links_have_them(tmp_path, kind, container, is_recorded):
    project = sketch_project(tmp_path, 2, kind)
    gather.copy_logs(
        make_engine(project), project, [node_state(0, container=container), node_state(1)], tmp_path, CopyBudget.unlimited()
    )
    assert ("clients/printed.jsonl" in list_files(tmp_path)) is is_recorded


@pytest.mark.parametrize(
    ("room", "deadline", "missing"),
    [(5, math.inf, []), (3, math.inf, ["history/a.jsonl"]), (2, math.inf, ["output.txt"]), (5, -math.inf, ["history/a.jsonl"])],
)
def test_the_file_comes_first_if_it_fits(lab, monkeypatch, room, deadline, missing):
    monkeypatch.setattr(gather, "_OUTPUT_SECONDS", 3600)
    make_files(lab.shared_dir, "history/a.jsonl=12")
    run = recorder.record_run(MemoryEngine(), lab, budget=CopyBudget(room, deadline))
    assert ([what.split()[0] for what in run.missing], run.histories) == (missing, {"a.jsonl": 2})


@pytest.mark.parametrize(("room", "copies"), [(5, {0: 3, 1: 2, 2: 1, 3: 0}), (4, {0: 3, 2: 1, 3: 0}), (2, {})])
def test_the_sizes_of_the_copies_are_recorded(tmp_path, room, copies):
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
    assert (run.copies, list_files(run.path / "copies")) == ({0: 2**20 + 2, 1: 2**20 + 1, 2: 1}, {"node_1.txt", "node_2.txt"})
    assert [what.partition(":")[0] for what in run.missing] == ["the copy of node 3"]


def test_no_copy_is_compared_after_the_deadline(tmp_path):
    budget = CopyBudget(9, -math.inf)
    assert gather._record_copies(sketch_project(tmp_path, copies=True), tmp_path, budget) == {}
    assert budget.missing == [f"the copy of node {node} (0 bytes): out of time" for node in range(2)]


@pytest.mark.parametrize(("filled", "zeros", "size"), [(0, 9, 0), (5, 2, 7), (4096, 9000, 4096), (4097, 9000, 8192)])
def test_a_journal_is_copied_up_to_its_last_used_page(tmp_path, filled, zeros, size):
    make_files(tmp_path, "journal/1=" + "a" * filled + "\0" * zeros)
    budget = CopyBudget(10**6, math.inf)
    gather.copy_journal(tmp_path / "journal", tmp_path / "copy", budget, what="it")
    assert ((tmp_path / "copy/1").stat().st_size, budget.bytes) == (size, 10**6 - filled)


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


@pytest.mark.parametrize(("total", "free", "room"), [(100, 40, 10), (0, 0, 2**30), (2**50, 2**40, 2**30)])
def test_a_run_takes_at_most_a_quarter_of_the_free_space(tmp_path, monkeypatch, total, free, room):
    set_disk(monkeypatch, total, free)
    assert CopyBudget.default(tmp_path).bytes == room


def test_a_copy_that_is_behind_need_not_have_what_was_acknowledged(lab, tmp_path):
    make_files(tmp_path, "history/a.jsonl=12", "history/._a.jsonl", "behind=ab")
    engine = MemoryEngine()
    for file, size, acknowledged in (lab.output, 3, 2), (tmp_path / "behind", 2, 0):
        assert extent.measure_extent(lab, engine, tmp_path / "history", file) == (
            file,
            size,
            {tmp_path / "history/a.jsonl": acknowledged},
            (),
        )
    assert engine.calls == ["fetch lab"] * 4, "before and after each measurement"


@pytest.mark.parametrize(
    ("written", "wait", "size"), [(0, 60, 0), (2, 60, 59), (59, 60, 59), (61, 60, 118), (61, 0, 61), (61, -1, 61)]
)
def test_a_growing_file_is_measured_at_the_end_of_a_round(lab, tmp_path, monkeypatch, written, wait, size):
    rounds = (b"a\n" + SEPARATOR) * 3
    lab.output.write_bytes(rounds[:written])
    monkeypatch.setattr(extent.time, "sleep", lambda _: lab.output.write_bytes(rounds))
    assert extent.measure_extent(lab, None, tmp_path / "history", wait_seconds=wait).size == size


@pytest.mark.parametrize(
    ("before", "copy", "after"),
    [
        ([], "spare-lab.txt", ["abc"]),
        (["spare-lab.txt=abc"], "spare-lab.txt", ["abc"]),
        (["spare-lab.txt=ab", ".killed.new"], "spare-lab.txt", ["abc"]),
        (["spare-lab.txt=xyz"], "spare-lab.txt", ["abc", "xyz"]),
        (["spare-lab.txt=ab", "output-1.txt=abc"], "output-1.txt", ["abc"]),
    ],
)
def test_the_file_is_kept_once_and_no_other_content_is_lost(lab, capsys, before, copy, after):
    make_files(lab.paths.kept, *before)
    assert file_copies.keep_file(lab) == lab.paths.kept / copy
    assert sorted(path.read_text() for path in lab.paths.kept.iterdir()) == after
    assert ("The old file is in" in capsys.readouterr().err) == ("xyz" in after)


@pytest.mark.parametrize("has_ended", [False, True])
def test_the_file_of_an_ended_run_serves_as_the_copy(lab, has_ended):
    run = recorder.record_run(MemoryEngine(), lab, end=has_ended)
    assert (file_copies.keep_for_good(lab, file_copies.keep_file(lab)) == run.path / "output.txt") is has_ended


def test_copies_of_the_same_second_get_numbers(lab, tmp_path, monkeypatch):
    monkeypatch.setattr(file_copies, "timestamp", lambda: "T")
    for name in "output-T.txt", "output-T-2.txt":
        make_files(tmp_path, SPARE)
        assert file_copies.keep_for_good(lab, tmp_path / SPARE).name == name


@pytest.mark.parametrize(("group", "mode", "kept"), [(-1, 0o660, 0o660), (1234, 0o660, 0o600), (1234, 0o664, 0o644)])
def test_a_copy_is_as_private_as_the_file(lab, group, mode, kept):
    if group > 0 and os.geteuid() != 0:
        pytest.skip("only root can give a file to any group")
    os.chown(lab.output, -1, group)
    lab.output.chmod(mode)
    assert file_copies.keep_file(lab).stat().st_mode & 0o777 == kept
    lab.output.chmod(0o501)
    assert (recorder.record_run(MemoryEngine(), lab).path / "output.txt").stat().st_mode & 0o777 == 0o600


def test_all_copies_together_stay_within_the_limit_of_a_run(lab, monkeypatch):
    set_disk(monkeypatch, 100, 12)
    assert file_copies.keep_file(lab).read_text() == "abc"
    lab.output.write_text("x")
    with pytest.raises(EnvironmentFault, match="may take only 0 more"):
        file_copies.keep_file(lab)


@pytest.mark.parametrize(("total", "free", "stays"), [(1000, 300, True), (1000, 299, False), (0, 0, True)])
def test_a_spare_copy_gives_way_on_a_full_disk(lab, monkeypatch, capsys, total, free, stays):
    spare = file_copies.keep_file(lab)
    set_disk(monkeypatch, total, free)
    file_copies.release_large_copy(lab)
    assert (spare.exists(), "little room" not in capsys.readouterr().err) == (stays, stays)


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


@pytest.mark.parametrize(
    ("chunk", "limit", "is_stopped", "size", "problem"),
    [
        (b"a\n", 9, True, 2, "out of time"),
        (b"\nabc", 2, False, 1, "over the size limit of a run"),
        (b"a\n" * 2**20, 2**20 + 5, False, 2**20 + 4, "over the size limit of a run"),
    ],
    ids=["late", "short", "long"],
)
def test_a_log_is_not_read_beyond_a_limit(tmp_path, chunk, limit, is_stopped, size, problem):
    chunks = iter([chunk, b"unread"])
    copier = gather._LogCopier("node", lambda: chunks, tmp_path / "log", limit)
    if is_stopped:
        copier.stop.set()
    copier.run()
    assert (copier.target.stat().st_size, copier.problem, list(chunks)) == (size, problem, [b"unread"])


def test_a_log_that_never_arrives_is_left_out(lab, tmp_path, monkeypatch):
    is_reading, may_end = threading.Event(), threading.Event()

    def read_log(*_):
        yield b"a\n"
        is_reading.set()
        may_end.wait()

    def join(thread, seconds):
        until(lambda: is_reading.is_set() or not thread.is_alive(), "the log is being read")
        assert thread.daemon, "it must not keep the command from ending"
        waits.append((seconds, thread.stop.is_set()))

    waits = []
    monkeypatch.setattr(gather._LogCopier, "join", join)
    budget = CopyBudget(9, time.monotonic())
    try:
        gather.copy_logs(SimpleNamespace(raw_log=read_log), lab, [node_state(0)], tmp_path, budget)
    finally:
        may_end.set()
    assert waits == [(0, False), (1, True)], "at the deadline, the reader gets a second to stop"
    assert budget.missing == ["the log of cluster_sync_1 after byte 0: the engine did not deliver it in time"]
    assert list_files(tmp_path / "votes") == set()


def test_a_run_is_marked_while_its_evidence_is_replaced(lab, monkeypatch):
    run = open_run(lab)
    states = set()
    rename = Path.rename
    monkeypatch.setattr(Path, "rename", lambda *paths: states.add(store.read_run(run.path).state) or rename(*paths))
    assert (recorder.record_run(MemoryEngine(), lab).state, states) == ("open", {"half"})
    assert list(run.path.glob(".new-*")) == []


@pytest.mark.parametrize(("lengths", "name"), [({}, "run.json"), ({"output.txt": 4}, "output.txt")])
def test_reading_a_run_rewrites_no_file_that_is_already_its_own(lab, lengths, name):
    run = replace(open_run(lab), lengths=lengths)
    make_files(run.path, "output.txt")
    inode = (run.path / name).stat().st_ino
    sharing.unshare_files(run)
    assert (run.path / name).stat().st_ino == inode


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
    assert (engine.calls, list_files(run.path / "votes")) == ([("cluster_sync_2", 30)], {"cluster_sync_2.log"})


@pytest.mark.parametrize("record", [recorder.record_run, recorder.finish_run])
def test_a_run_has_the_services_as_they_were_before_they_were_stopped(lab, record):
    run = record(make_engine(lab), lab, observed=[node_state(0, "exited", exit_code=3)])
    assert run.exit_codes == {0: 3}


def test_a_manual_action_is_recorded_as_readable_text(lab, monkeypatch):
    run = open_run(lab)
    monkeypatch.setattr(time, "time", lambda: 1.2344)
    recorder.record_manual_action(lab, "kill", "nó")
    text = (run.path / "faults.jsonl").read_text("utf-8")
    assert ('"what": "nó"' in text, json.loads(text)["ts"]) == (True, 1.234)


@pytest.mark.parametrize(("is_replaced", "content"), [(False, "data"), (True, "abc")])
def test_the_recorded_compose_file_says_where_the_file_is_and_takes_only_its_own_overrides(lab, tmp_path, is_replaced, content):
    node = "{image: node, environment: {ID: 0, PEERS: '0=a:6000'}, volumes: ['./shared_data:/shared']}"
    make_files(tmp_path, f"compose.yml=services: {{a: {node}}}", "more.yml=services: {a: {volumes: ['./disk:/shared']}}")
    open_run(lab)
    lab.file.unlink()
    make_files(tmp_path, "disk/output.txt", *["compose.yml=services: {}"] * is_replaced)
    run = recorder.record_run(MemoryEngine(), sketch_project(tmp_path, 0, overrides=(tmp_path / "more.yml",)))
    assert (run.path / "output.txt").read_text() == content


@pytest.mark.parametrize(("is_lost", "chaos"), [(False, ("1",)), (True, ())])
def test_a_recording_keeps_what_another_command_has_added_before_it_got_the_lock(lab, monkeypatch, is_lost, chaos):
    def wait_for_other_command(*_):
        recorder.record_chaos(lab, Path("1"))
        if is_lost:
            (run.path / "run.json").unlink()
        return contextlib.nullcontext()

    run = open_run(lab)
    monkeypatch.setattr(recorder.project_files, "hold_lock", wait_for_other_command)
    assert recorder.record_run(MemoryEngine(), lab).chaos == chaos


def test_a_recording_says_when_the_runs_have_grown_large(lab, monkeypatch, progress):
    monkeypatch.setattr(recorder, "size_notice", partial(recorder.size_notice, limit=1))
    open_run(lab)
    open_run(lab)
    recorder.record_run(MemoryEngine(), lab)
    assert "runs prune" in progress[0]
