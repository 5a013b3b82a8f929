"""What a fresh start, `down -v` and a removed member move or delete, where to, and what they leave."""

import contextlib
import errno
import json
import os
import re
from dataclasses import replace
from pathlib import Path

import pytest

from node_runtime import platform
from node_runtime.net.faults.store import save_faults
from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import (
    DATA,
    FILE,
    MARKERS,
    become_ordinary_user,
    change_service,
    client_state,
    list_files,
    lock_data_dir,
    make_files,
    name_paths,
    node_state,
    sketch_project,
    watch_syncs,
)
from votesync_cli.cluster.engines import selection, swarm
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project import moves, other_mounts, removal
from votesync_cli.cluster.project.dependencies import STARTED, DependencyGraph
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN, LINKED, WITHOUT_PEERS
from votesync_cli.cluster.project.other_mounts import list_other_mounts
from votesync_cli.cluster.project.ownership import record_owner
from votesync_cli.cluster.project.services import BUILT_IN, Build, Mount
from votesync_cli.cluster.project.state import Intent
from votesync_cli.errors import CheckFailed, CommandFailed, EnvironmentFault, VotesyncError
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations import remove as removing
from votesync_cli.operations.remove import remove_cluster, remove_project
from votesync_cli.operations.up.data_check import check_data, choose_intent
from votesync_cli.progress import redirect_steps

pytestmark = pytest.mark.smoke

FIRST, SECOND, THIRD = (f"{DATA}/cluster_sync_{number}" for number in (1, 2, 3))
HISTORY = "shared_data/history"
OLD = "old-20260101T000000Z"


def hide_time(text):
    return re.sub(r"\d{8}T\d{6}Z", "T", text)


def plan(project):
    """Return the target of each source of a fresh start."""
    return dict(map(hide_time, name_paths(project.directory, move)) for move in removal.plan_fresh_start(project))


def mount_in_other_service(*paths):
    return "compose.yml=" + json.dumps({"services": {"db": {"volumes": [f"./{path}:/{path}" for path in paths]}}})


def add_mount(project, source, **options):
    return change_service(
        project, 0, volumes=(*project.services[0].volumes, Mount(project.directory / source, "/app", **options))
    )


@pytest.mark.parametrize(
    ("kind", "files", "sources"),
    [
        (BUILT_IN, [f"{FIRST}/lost+found/", f"{FIRST}/{OLD}/state", f"{FIRST}/.votesync-owner"], []),
        (BUILT_IN, [f"{FIRST}/.votesync-recovered-ready/state", f"{FIRST}/.nfs000000000000000100000001"], []),
        (BUILT_IN, [f"{FILE}="], [FILE]),
        (HAND_WRITTEN, [f"{FILE}="], []),
        (BUILT_IN, [f"{HISTORY}/a.jsonl", f"{HISTORY}/notes.md"], [HISTORY]),
        (HAND_WRITTEN, [f"{HISTORY}/a.jsonl", f"{HISTORY}/notes.md"], [f"{HISTORY}/a.jsonl"]),
        (HAND_WRITTEN, [f"{HISTORY}/a.jsonl", f"{HISTORY}/recoveries.json"], [HISTORY]),
        (HAND_WRITTEN, [FILE, "shared_data/node_0/output.txt", HISTORY], [FILE]),
        (EDITED, [f"{HISTORY}/a.jsonl", mount_in_other_service(HISTORY)], [HISTORY]),
        (EDITED, [f"{HISTORY}/a.jsonl", f"{HISTORY}/db", mount_in_other_service(HISTORY)], [f"{HISTORY}/a.jsonl"]),
        (BUILT_IN, [f"{FIRST}/state.new", mount_in_other_service(FIRST)], [FIRST]),
        (EDITED, [f"{FIRST}/state", mount_in_other_service(FIRST)], []),
        (BUILT_IN, [f"{FIRST}/a", f"{FIRST}/b", mount_in_other_service(f"{FIRST}/a")], [f"{FIRST}/b"]),
        (EDITED, [f"{FIRST}/a", "x", f"{FIRST}/b>x", mount_in_other_service(f"{FIRST}/a")], [f"{FIRST}/b"]),
        (EDITED, ["x/a", "x/b", f"{FIRST}/c", f"{FIRST}/x>x", mount_in_other_service(f"{FIRST}/x/a", f"{FIRST}/c")], []),
    ],
)
def test_what_a_fresh_start_moves(tmp_path, kind, files, sources):
    make_files(tmp_path, *files)
    assert list(plan(sketch_project(tmp_path, 1, kind))) == sources


@pytest.mark.parametrize(("mounted", "source"), [("code", f"{FIRST}/term"), ("missing", FIRST)])
def test_what_a_node_mounts_for_another_purpose_stays(tmp_path, mounted, source):
    make_files(tmp_path, f"{FIRST}/code", f"{FIRST}/term")
    assert list(plan(add_mount(sketch_project(tmp_path, 1, EDITED), f"{FIRST}/{mounted}"))) == [source]


@pytest.mark.parametrize(
    ("document", "mounts"),
    [
        ({"services": None}, []),
        ({"services": {"cluster_sync_9": {"volumes": ["./a:/a"]}, "links": {"volumes": ["./a:/a"]}}}, []),
        ({"services": {"empty": None, "plain": {}, "db": {"volumes": ["named:/n", "./missing:/m", "./a:/a:ro"]}}}, ["a"]),
        ({"services": {"client_1": {"volumes": [f"./{FIRST}:/data", "./a:/a"]}}}, ["a"]),
        ({"services": {"db": {"volumes": [f"./{FIRST}:/data"], "environment": {"DATA_DIR": "/data"}}}}, [FIRST]),
        ({"secrets": None, "volumes": {"named": None}, "configs": {"c": {"file": "./a"}, "d": {"external": True}}}, ["a"]),
    ],
)
def test_the_mounts_of_other_services(tmp_path, document, mounts):
    make_files(tmp_path, "a", f"{FIRST}/", f"compose.yml={json.dumps(document)}")
    assert name_paths(tmp_path, list_other_mounts(sketch_project(tmp_path, 2, LINKED, clients=2))) == mounts


def test_a_fresh_start_leaves_the_journal_of_a_running_node(tmp_path):
    project = sketch_project(tmp_path, 1)
    make_files(tmp_path, f"{FIRST}/state", f"{SECOND}/state")
    with lock_data_dir(tmp_path / SECOND):
        assert plan(project) == {FIRST: ".votesync/old-T/cluster_sync_1"}
    with lock_data_dir(tmp_path / FIRST), pytest.raises(CheckFailed, match="Another cluster"):
        check_data(MemoryEngine(), project, [], Intent.DISCARD)


@pytest.mark.parametrize(
    ("kind", "files", "others", "last_kind", "is_refused"),
    [
        (BUILT_IN, [], [], None, True),
        (EDITED, [], [], None, False),
        (EDITED, [], [], EDITED, False),
        (EDITED, [], [], BUILT_IN, True),
        (LINKED, [f"{FIRST}/state=VSST"], [], None, True),
        (LINKED, [f"{FIRST}/state=VSST"], [ServiceState("links", "links", 0, "running")], None, False),
    ],
)
def test_a_fresh_start_is_refused_while_built_in_nodes_may_exist(tmp_path, kind, files, others, last_kind, is_refused):
    project = sketch_project(tmp_path, 1, kind)
    make_files(tmp_path, FILE, *files)
    if last_kind:
        recorder.ensure_open_run(sketch_project(tmp_path, 1, last_kind), "memory")
    before = [node_state(0), *others]
    if is_refused:
        with pytest.raises(CommandFailed, match="still exists"):
            check_data(MemoryEngine(project, project.nodes), project, before, Intent.DISCARD)
        before = []
    assert check_data(MemoryEngine(), project, before, Intent.DISCARD)[0][0] == project.output


def test_an_ordinary_start_moves_nothing_and_creates_nothing(tmp_path, capsys):
    make_files(tmp_path, f"{FILE}=")
    assert check_data(MemoryEngine(), sketch_project(tmp_path), [], Intent.WAIT) == []
    assert (list_files(tmp_path), capsys.readouterr().err) == ({FILE}, "")


def test_no_member_leaves_whose_journal_cannot_be_moved(tmp_path):
    before = [node_state(0, "exited"), node_state(2, "exited"), client_state(0)]
    make_files(tmp_path, f"{THIRD}>.", f"{DATA}/client_1>.")
    assert check_data(MemoryEngine(), sketch_project(tmp_path), before, Intent.WAIT) == []
    with pytest.raises(CheckFailed, match="more than the cluster's data"):
        check_data(MemoryEngine(), sketch_project(tmp_path, settings={"first": 3}), before, Intent.WAIT)
    assert check_data(MemoryEngine(), sketch_project(tmp_path, settings={"first": 3}), before[::2], Intent.WAIT) == []


def test_the_intent_of_up():
    engine = MemoryEngine()
    options = [(True, True), (False, True), (False, False)]
    assert [choose_intent(engine, fresh=fresh, wait=wait).name for fresh, wait in options] == ["DISCARD", "WAIT", "APPLY"]
    engine.capabilities = swarm.CAPABILITIES
    assert choose_intent(engine, fresh=False, wait=False) is Intent.WAIT


def test_a_second_fresh_start_in_the_same_second_overwrites_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(removal.journals, "timestamp", str)
    make_files(tmp_path, FILE, f"{FIRST}/state", "shared_data/output-0.txt")
    assert plan(sketch_project(tmp_path)) == {FILE: "shared_data/output-1.txt", FIRST: ".votesync/old-1/cluster_sync_1"}


@pytest.mark.parametrize(("of_root", "target"), [([".votesync"], f"{DATA}/old-T/cluster_sync_1"), ([DATA], f"{FIRST}/old-T")])
def test_data_moves_to_the_nearest_place_that_can_be_written_and_back(of_root, target, progress):
    with become_ordinary_user(f"{FIRST}/state", f"{FIRST}/journal/1.log", of_root=of_root) as directory:
        project = sketch_project(directory)
        planned = removal.plan_fresh_start(project)
        removal.start_fresh(project, planned)
        assert set(map(hide_time, list_files(directory))) == {f"{target}/state", f"{target}/journal/1.log"}
        assert hide_time(progress[0]) == f"Moved {'the content of ' * (DATA in of_root)}{FIRST} to {target}."
        assert removal.list_folders(project, "journal") == []
        assert removal.undo_fresh_start(project, planned)
        assert sorted(path.name for path in (directory / FIRST).iterdir()) == ["journal", "state"]
        assert removal.list_folders(project, "journal") == [directory / FIRST / "journal"]


def test_a_part_of_a_data_directory_moves_within_it_if_nothing_else_can_be_written():
    files = f"{FIRST}/state", f"{FIRST}/db", mount_in_other_service(f"{FIRST}/db")
    with become_ordinary_user(*files, of_root=[".votesync", DATA]) as directory:
        assert plan(sketch_project(directory)) == {f"{FIRST}/state": f"{FIRST}/old-T/state"}


@pytest.mark.parametrize(
    ("of_root", "mode", "mounts", "hint"),
    [
        ([FIRST], 0o700, [], rf"chown -R \S+ {FIRST}`"),
        ([DATA, FIRST, "shared_data"], 0o755, ["shared_data"], rf"chown -R \S+ {DATA} shared_data`"),
        ([DATA, FIRST], 0o755, [f"{DATA}/db"], rf"chown \d+:\d+ {DATA} {FIRST}`"),
        ([DATA, f"{FIRST}/journal"], 0o755, [], rf"chown -R \S+ {DATA}`"),
    ],
)
def test_data_of_root_is_not_moved_and_the_hint_names_only_the_cluster_s(of_root, mode, mounts, hint):
    files = f"{FIRST}/state", f"{FIRST}/journal/", f"{DATA}/db", "shared_data/", mount_in_other_service(*mounts)
    with become_ordinary_user(*files, of_root=of_root, mode=mode) as directory, pytest.raises(EnvironmentFault) as caught:
        plan(sketch_project(directory, clients=1))
    assert re.search(hint, caught.value.hint.replace(f"{directory}/", ""))


@pytest.mark.parametrize(
    ("kind", "files", "target"),
    [
        (BUILT_IN, ["disk/state"], f"{FIRST}/old-T"),
        (BUILT_IN, ["disk/state", "disk/photos"], ".votesync/old-T/cluster_sync_1"),
        (EDITED, ["disk/term"], f"{FIRST}/old-T"),
        (EDITED, ["disk/shared/", "shared_data>disk/shared"], ".votesync/old-T/cluster_sync_1"),
    ],
)
def test_a_link_to_another_disk_stays_unless_it_leads_to_more_than_the_node_s_data(tmp_path, monkeypatch, kind, files, target):
    make_files(tmp_path, *files, f"{FIRST}>disk")
    monkeypatch.setattr(removal, "is_on_same_mount", lambda _, path: "disk" in path.resolve().parts)
    assert plan(sketch_project(tmp_path, 2, kind)) == {FIRST: target}


def test_the_content_of_a_directory_moves_whole_or_not_at_all(tmp_path):
    make_files(tmp_path, "a", "state", "votes", f"{OLD}/state/taken", f"{OLD}/votes/taken")
    before = list_files(tmp_path)
    with pytest.raises(IsADirectoryError) as caught:
        moves.move_path(tmp_path, tmp_path / OLD)
    assert caught.value.filename.endswith("votes"), "the state file comes last"
    assert list_files(tmp_path) == before


@pytest.mark.parametrize(("target", "synced"), [("b/data", ["a", "b"]), (f"a/data/{OLD}", ["a/data", f"a/data/{OLD}"])])
def test_a_move_is_durable(tmp_path, monkeypatch, target, synced):
    make_files(tmp_path, "a/data/state")
    is_synced = watch_syncs(monkeypatch)
    moves.move_path(tmp_path / "a/data", tmp_path / target)
    assert [name for name in synced if is_synced(tmp_path / name)] == synced


@pytest.mark.parametrize(
    ("written", "is_undone"),
    [([f"{FIRST}/.votesync-owner", f"{DATA}/members", f"{DATA}/links/log"], True), ([f"{DATA}/members", f"{FIRST}/a"], False)],
)
def test_a_fresh_start_is_undone_only_while_no_node_has_written(tmp_path, progress, written, is_undone):
    project = sketch_project(tmp_path, 1, LINKED)
    make_files(tmp_path, FILE, f"{FIRST}/term")
    planned = removal.plan_fresh_start(project)
    removal.start_fresh(project, planned)
    make_files(tmp_path, *written)
    expected = {FILE, f"{FIRST}/term"} if is_undone else list_files(tmp_path)
    assert removal.undo_fresh_start(project, planned) is is_undone
    assert (list_files(tmp_path), "Moved the old data back" in progress[-1]) == (expected, is_undone)


def test_a_terminal_gets_one_line_for_all_journals(tmp_path, monkeypatch, progress):
    monkeypatch.setattr(removal, "is_showing_steps", lambda: True)
    make_files(tmp_path, FILE, f"{FIRST}/state", f"{SECOND}/state", f"{DATA}/members")
    project = sketch_project(tmp_path)
    removal.start_fresh(project, removal.plan_fresh_start(project))
    assert list(map(hide_time, progress)) == [
        f"Moved {FILE} to shared_data/output-T.txt.",
        f"Moved {DATA}/* to .votesync/old-T.",
    ]


@pytest.mark.parametrize(
    ("kind", "read_only", "context", "command", "places"),
    [
        (BUILT_IN, False, None, (), []),
        (EDITED, False, None, (), ["app, shared_data/db"]),
        (EDITED, True, None, (), ["shared_data/db"]),
        (EDITED, False, "shared_data", (), ["app"]),
        (EDITED, False, None, ("python", "/app/node.py"), ["shared_data/db"]),
    ],
)
def test_a_fresh_start_names_what_the_user_s_nodes_still_find(tmp_path, capsys, kind, read_only, context, command, places):
    make_files(tmp_path, "app/node.py", *(f"shared_data/{name}" for name in ("db", "empty/", "output-1.txt", "lost+found/a")))
    project = add_mount(sketch_project(tmp_path, 1, kind, inactive_services=("db",)), "app", read_only=read_only)
    removal.start_fresh(change_service(project, 0, command=command, build=context and Build(tmp_path / context)), [])
    assert [line.partition("what is there: ")[2][:-1] for line in capsys.readouterr().err.splitlines()] == places


@pytest.mark.parametrize(
    ("kind", "files", "removed", "left"),
    [
        (BUILT_IN, [f"{FIRST}/", f"{THIRD}/state"], [FIRST, THIRD], []),
        (EDITED, [f"{FIRST}/"], [], []),
        (EDITED, [f"{FIRST}/term"], [FIRST], []),
        (BUILT_IN, [f"{FIRST}/state", f"{FIRST}/{OLD}/state", "x/a", f"{FIRST}/x>x"], [FIRST], [f"{FIRST}/{OLD}/state", "x/a"]),
        (BUILT_IN, ["disk/state", f"{FIRST}>disk"], [], ["disk/state"]),
        (BUILT_IN, [".votesync/disk/state", f"{FIRST}>.votesync/disk"], [FIRST], []),
    ],
)
def test_only_journals_inside_the_project_are_deleted_and_the_file_is_synced(tmp_path, monkeypatch, kind, files, removed, left):
    make_files(tmp_path, FILE, *files)
    is_synced = watch_syncs(monkeypatch)
    assert name_paths(tmp_path, removal.remove_journals(sketch_project(tmp_path, 2, kind))) == removed
    assert (list_files(tmp_path), is_synced(tmp_path / FILE)) == ({FILE, *left}, bool(removed))


@pytest.mark.parametrize(
    ("remove", "nodes", "kind", "files", "deleted"),
    [
        (removal.remove_markers, 2, BUILT_IN, [f"{FILE}="], [f"{MARKERS}/node_0"]),
        (removal.remove_markers, 2, BUILT_IN, [f"{FILE}=", "shared_data/node_1/output.txt"], []),
        (removal.remove_markers, 0, BUILT_IN, [], []),
        (removal.clear_member_count, 2, BUILT_IN, [], [f"{DATA}/members"]),
        (removal.clear_member_count, 2, BUILT_IN, [f"{FIRST}/state"], []),
        (removal.clear_member_count, 2, WITHOUT_PEERS, [], []),
        (removal.clear_member_count, 0, BUILT_IN, [], []),
        (removal.discard_recovery_plan, 2, BUILT_IN, [], []),
        (removal.discard_recovery_plan, 2, BUILT_IN, ['.votesync/recovery/plan.json={"generation": 0}'], []),
        (
            removal.discard_recovery_plan,
            2,
            BUILT_IN,
            ['.votesync/recovery/plan.json={"generation": 1}'],
            [".votesync/recovery/plan.json", ".votesync/recovery/output.txt"],
        ),
    ],
)
def test_a_record_is_deleted_only_when_it_protects_nothing(tmp_path, remove, nodes, kind, files, deleted):
    make_files(tmp_path, f"{MARKERS}/node_0", f"{DATA}/members", ".votesync/recovery/output.txt", *files)
    before = list_files(tmp_path)
    remove(sketch_project(tmp_path, nodes, kind))
    assert before - list_files(tmp_path) == set(deleted)


def test_the_journal_of_a_former_member_is_kept(tmp_path, progress):
    make_files(tmp_path, f"{THIRD}/state")
    removal.retire_journal(sketch_project(tmp_path), "cluster_sync_3", 2)
    assert set(map(hide_time, list_files(tmp_path))) == {".votesync/old-T/cluster_sync_3/state", f"{MARKERS}/node_2"}
    assert list(map(hide_time, progress)) == [f"Moved {THIRD} to .votesync/old-T/cluster_sync_3."]


@pytest.mark.parametrize(("record", "volumes", "state"), [(True, False, "kept"), (False, True, "dropped")])
def test_down_stops_records_and_removes_and_deletes_data_only_on_request(tmp_path, progress, record, volumes, state):
    project = sketch_project(tmp_path, 2, EDITED, clients=1)
    make_files(tmp_path, FILE, f"{FIRST}/term", ".votesync/kept/spare-lab.txt", ".votesync/engine-lab=local")
    recorder.ensure_open_run(project, "memory")
    engine = MemoryEngine(project, project.services)
    engine.kill(project, "cluster_sync_2")
    result = remove_cluster(engine, project, record=record, volumes=volumes)
    assert (result.services, engine.services) == (["client_1", "cluster_sync_2", "cluster_sync_1"], {})
    assert engine.calls[1:3] == ["stop client_1", "stop cluster_sync_1"]
    assert ("discard lab" in engine.calls, (tmp_path / FIRST).exists()) == (volumes, not volumes)
    assert [run.state for run in store.project_runs(project)] == [state]
    assert (selection.recorded_engine(project), list_files(project.paths.kept)) == (None, set())


def test_down_without_nodes_records_no_run(tmp_path):
    project = sketch_project(tmp_path, clients=1)
    assert remove_cluster(MemoryEngine(project, project.clients), project).run is None
    assert remove_cluster(MemoryEngine(), sketch_project(tmp_path, 0), volumes=True).others == []


def test_down_leaves_the_cluster_of_another_compose_file(tmp_path):
    project = replace(sketch_project(tmp_path), other_cluster_file=tmp_path / "other.yml")
    with pytest.raises(CheckFailed, match=r"The cluster of other\.yml exists"):
        remove_project(GlobalOptions(engine="local"), project, record=False)


@pytest.mark.parametrize(
    ("source", "target", "is_possible"),
    [("disk/a", "disk/b", True), ("disk/a", "b", False), ("disk", "b", False), ("link", "b", True)],
)
def test_nothing_moves_from_one_mount_to_another(tmp_path, monkeypatch, source, target, is_possible):
    def rename(*paths):
        is_crossing = len({"disk" in path.resolve().parts for path in paths}) > 1
        raise OSError(errno.EXDEV if is_crossing else errno.ENOENT, "")

    make_files(tmp_path, "disk/a", "link>disk")
    monkeypatch.setattr(os, "rename", rename)
    assert moves.can_move(tmp_path / source, tmp_path / target) is is_possible
    assert not moves.is_on_same_mount(tmp_path, Path("/dev"))


def test_a_directory_of_root_can_only_be_renamed_in_its_place():
    with become_ordinary_user("a/", "b/", of_root=["a"]) as directory:
        assert [moves.can_move(directory / "a", directory / target) for target in ("c", "b/a", "a/old")] == [True, False, False]


@pytest.mark.parametrize(("kind", "warnings"), [(WITHOUT_PEERS, 0), (EDITED, 1)])
def test_a_directory_that_docker_has_created_needs_no_record_of_its_owner(capsys, kind, warnings):
    with become_ordinary_user(".votesync/", "shared_data/", of_root=[".votesync"]) as directory:
        record_owner(sketch_project(directory, 1, kind))
        assert list_files(directory) == {"shared_data/.votesync-owner"}
    assert capsys.readouterr().err.count("might not notice") == warnings


def test_a_common_data_directory_is_made_again_with_its_permissions(tmp_path):
    make_files(tmp_path, "common/term")
    (tmp_path / "common").chmod(0o777)
    project = sketch_project(tmp_path, 2, HAND_WRITTEN)
    for node in range(2):
        project = change_service(
            project,
            node,
            volumes=(Mount(tmp_path / "common", "/data"),),
            owns_data_dir=False,
            environment={"DATA_DIR": "/data"},
        )
    removal.start_fresh(project, removal.plan_fresh_start(project))
    assert (os.listdir(tmp_path / "common"), (tmp_path / "common").stat().st_mode & 0o777) == ([], 0o777)


@pytest.mark.parametrize(
    ("files", "name", "left"),
    [(["disk/a", f"{DATA}>disk"], f"{DATA}/a", []), (["mine", f"{HISTORY}/a>mine"], f"{HISTORY}/a", ["mine"])],
)
def test_a_link_counts_by_its_place(tmp_path, files, name, left):
    make_files(tmp_path, *files)
    removal.delete_data(sketch_project(tmp_path), tmp_path / name)
    assert list_files(tmp_path) == set(left)


@pytest.mark.parametrize("lacking", ["mount", "source"])
def test_a_fresh_start_that_cannot_succeed_is_refused_first(tmp_path, lacking):
    project = sketch_project(tmp_path, settings={"standalone": lacking == "source"})
    project = change_service(project, 0, build=Build(tmp_path), required_paths=(tmp_path / "gone",) * (lacking == "mount"))
    with pytest.raises(VotesyncError, match="gone" if lacking == "mount" else "Dockerfile|node_runtime"):
        check_data(MemoryEngine(), project, [], Intent.DISCARD)


def test_down_with_volumes_stops_nothing_if_the_data_is_another_project_s(tmp_path):
    make_files(tmp_path, "lab/compose.yml=[", f"lab/{FILE}", "copy/shared_data>lab/shared_data")
    project = sketch_project(tmp_path / "copy")
    engine = MemoryEngine(project, project.nodes)
    with pytest.raises(CheckFailed, match="belongs to the project"):
        remove_cluster(engine, project, volumes=True)
    assert engine.calls == []


def test_down_holds_the_lock_and_takes_the_records_over(tmp_path, monkeypatch):
    project = sketch_project(tmp_path)
    make_files(tmp_path, ".votesync/")
    engine = MemoryEngine()
    engine.restore_records = lambda _, takes_over: engine.calls.append((takes_over, project.paths.locate_lock("lab").exists()))
    engine.list_other_containers = lambda _: ["other"]
    monkeypatch.setattr(removing, "open_engine", lambda *_: contextlib.nullcontext(engine))
    assert remove_project(GlobalOptions(), project, record=False).other_containers == ()
    assert engine.calls == [(True, True), "teardown lab"]


@pytest.mark.parametrize(("key", "mounts"), [("extends", ["db"]), ("include", ["db"]), ("image", [])])
def test_compose_is_asked_for_the_mounts_in_other_files(tmp_path, monkeypatch, key, mounts):
    monkeypatch.setattr(other_mounts, "find_current_compose", lambda: ["compose"])
    monkeypatch.setattr(other_mounts, "command_output", lambda *_: "services: {db: {volumes: ['./db:/db']}}")
    make_files(tmp_path, "db/", f"compose.yml=services: {{db: {{{key}: other}}}}", "more.yml=services: {}")
    project = sketch_project(tmp_path, overrides=(tmp_path / "more.yml",))
    assert name_paths(tmp_path, list_other_mounts(project)) == mounts


def test_a_project_that_was_found_takes_its_variables_from_the_current_directory(tmp_path, monkeypatch):
    make_files(tmp_path, "db/", mount_in_other_service("${PLACE}"), "work/.env=PLACE=db")
    monkeypatch.chdir(tmp_path / "work")
    project = change_service(sketch_project(tmp_path, is_found=True), 1, volumes=())
    assert list_other_mounts(project) == [tmp_path / "db"]


@pytest.mark.parametrize(
    ("kind", "files", "fields", "notes"),
    [
        (HAND_WRITTEN, [f"{FILE}=", "db", mount_in_other_service("db")], {}, []),
        (HAND_WRITTEN, [], {"inactive_services": ("db",)}, ["switched off was left as it is: db."]),
        (WITHOUT_PEERS, [], {"inactive_services": ("db",)}, []),
        (EDITED, ["db", f"{FIRST}/term", mount_in_other_service("db")], {}, [f"still find what is there: {FIRST}."]),
        (EDITED, [f"{FIRST}/db", mount_in_other_service(f"{FIRST}/db")], {}, [f"another service mounts it: {FIRST}/db."]),
    ],
)
def test_a_fresh_start_names_each_thing_that_stays_once(tmp_path, progress, kind, files, fields, notes):
    make_files(tmp_path, *files)
    project = change_service(sketch_project(tmp_path, 2, kind, **fields), 1, volumes=(Mount(tmp_path / "code", "/app"),))
    removal.start_fresh(project, [])
    assert all(note in line for note, line in zip(notes, progress, strict=True))


def test_down_with_volumes_names_what_another_service_mounts(tmp_path, progress):
    make_files(tmp_path, f"{FIRST}/db", mount_in_other_service(f"{FIRST}/db"))
    assert removal.remove_journals(sketch_project(tmp_path)) == []
    assert f"another service mounts it: {FIRST}/db." in progress[0]


def test_a_terminal_gets_the_whole_path_of_a_move_to_an_unusual_place(tmp_path, progress):
    lab = tmp_path / "lab"
    make_files(lab, f"{FIRST}/state", FILE)
    with redirect_steps(print):
        removal.start_fresh(sketch_project(lab), [(lab / FIRST, lab / FIRST / OLD), (lab / FILE, tmp_path / "old")])
    assert progress == [f"Moved the content of {FIRST} to {FIRST}/{OLD}.", f"Moved {FILE} to {tmp_path / 'old'}."]


def test_a_fresh_start_is_undone_if_the_links_have_no_data_directory(tmp_path):
    assert removal.undo_fresh_start(change_service(sketch_project(tmp_path, 2, LINKED), 0, volumes=()), [])


def test_only_a_directory_of_root_that_cannot_be_written_needs_another_owner():
    with become_ordinary_user(f"{FIRST}/", f"{SECOND}/", of_root=[FIRST], mode=0o777) as directory:
        (directory / SECOND).chmod(0o555)
        assert removal.list_root_owned_dirs(sketch_project(directory)) == []


def test_a_file_of_root_can_be_moved_and_the_user_s_own_file_in_a_directory_of_root_cannot():
    with become_ordinary_user(f"{DATA}/members", FILE, of_root=[f"{DATA}/members", "shared_data"]) as directory:
        assert moves.can_move(directory / DATA / "members", directory / "members")
        with pytest.raises(EnvironmentFault, match=f"Cannot move {FILE} aside"):
            plan(sketch_project(directory))


def test_a_link_to_a_directory_that_cannot_be_read_is_moved_itself():
    with become_ordinary_user("disk/state", f"{FIRST}>disk", of_root=["disk"], mode=0o700) as directory:
        assert plan(sketch_project(directory)) == {FIRST: ".votesync/old-T/cluster_sync_1"}


def test_marker_files_of_root_stay_with_a_note(progress):
    with become_ordinary_user(f"{MARKERS}/node_0", of_root=[MARKERS]) as directory:
        removal.remove_markers(sketch_project(directory))
    assert "The marker files were kept" in progress[0]


@pytest.mark.parametrize(("before", "is_refused"), [([], True), ([client_state(0)], False)])
def test_the_file_system_is_tried_before_a_new_cluster_starts(tmp_path, monkeypatch, before, is_refused):
    def refuse(*_):
        raise OSError(errno.ENOSYS, "not supported")

    make_files(tmp_path, ".votesync/")
    monkeypatch.setattr(platform, "write_at", refuse)
    with pytest.raises(EnvironmentFault, match="pwrite") if is_refused else contextlib.nullcontext():
        assert check_data(MemoryEngine(), sketch_project(tmp_path), before, Intent.WAIT) == []


def test_a_start_names_the_faults_that_stopped_nodes_have_stored(tmp_path, progress):
    make_files(tmp_path, f"{FIRST}/")
    save_faults(f"{tmp_path / FIRST}/faults", [{"kind": "move", "from": [0]}], 0)
    check_data(MemoryEngine(), sketch_project(tmp_path), [node_state(0, "exited")], Intent.WAIT)
    assert "start again with their faults: move" in progress[0]


def test_down_shows_each_step_and_leaves_a_hard_linked_backup_of_the_run_alone(tmp_path, progress):
    project = sketch_project(tmp_path, 1, EDITED)
    make_files(tmp_path, f"{FIRST}/term")
    recorder.ensure_open_run(project, "memory")
    for name in "run.json", "settings.json":
        os.link(store.current_run(project).path / name, tmp_path / name)
    engine = MemoryEngine(project, project.nodes)
    engine.discard_remote_data = lambda _: ["A volume stays."]
    steps = []
    with redirect_steps(steps.append):
        remove_cluster(engine, change_service(project, 0, environment={}), volumes=True)
    assert [step.state for step in steps] == ["waiting", "stopping", "stopped", "Recording the run", "", "removing", "removed"]
    assert (progress, (tmp_path / "settings.json").stat().st_nlink) == (["A volume stays."], 1)


@pytest.mark.parametrize(("exited", "others", "is_asked"), [(1, ("db",), True), (1, (), False), (0, ("db",), False)])
def test_down_asks_compose_to_stop_what_nodes_that_have_ended_depended_on(tmp_path, exited, others, is_asked):
    graph = DependencyGraph({"cluster_sync_1": {"db": STARTED}})
    engine = MemoryEngine()
    engine.services = dict(enumerate([node_state(0, "exited")] * exited))
    engine.choose_compose = lambda *_, **__: engine.calls.append("compose")
    remove_cluster(engine, sketch_project(tmp_path, 1, WITHOUT_PEERS, dependencies=graph, other_services=others), record=False)
    assert ("compose" in engine.calls) is is_asked
