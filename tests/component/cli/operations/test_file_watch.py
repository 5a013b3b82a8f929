"""What a run records of each start, and what is kept and restored of the files that a start may change."""

import contextlib
import os
import shutil
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.sketches import DATA, FILE, change_service, client_state, list_files, make_files, node_state, sketch_project
from votesync_cli.cluster.engines.base import ContainerFacts
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.cluster.project.services import BUILT_IN, Mount
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.operations.draft import ComposeDraft
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.up.file_rollback import prepare_file_rollback

pytestmark = pytest.mark.smoke

A, B, C, D = "cluster_sync_1", "cluster_sync_2", "client_1", "client_2"
STATES = node_state(0), node_state(1), client_state(0), client_state(1)
ROUND = "a\n" + "#" * 56 + "\n"


def watch_starts(project, running, *starts, fails=False, **options):
    """Start each list of services. A text among them is written to the file. Return the watch and the run."""
    recorder.ensure_open_run(project, "memory")
    store.write_run(replace(store.current_run(project), continues="earlier"))
    watch = FileWatch(project, [each if each.service in running else replace(each, state="exited") for each in STATES])
    with contextlib.suppress(KeyError), watch.record_starts():
        for start in starts:
            if isinstance(start, str):
                make_files(project.directory, f"{FILE}={start}")
            else:
                watch.prepare_start(start, **options)
        if fails:
            raise KeyError
    return watch, store.current_run(project)


@pytest.mark.parametrize(
    ("kind", "running", "names", "options", "nodes", "flags"),
    [
        (BUILT_IN, [], [A, B], {}, (), "keeps_nodes"),
        (BUILT_IN, [], [C], {}, (), "keeps_nodes starts_clients"),
        (BUILT_IN, [], [A, B], {"replaced": [A]}, (A,), "keeps_nodes"),
        (BUILT_IN, [C], [A, B], {"created": [A, B]}, (A, B), "keeps_clients"),
        (EDITED, [B, C], [A, C], {}, (A,), "keeps_nodes starts_clients"),
        (EDITED, [], [A], {}, (A,), "has_older_lines"),
        (EDITED, [B], [A], {"created": [A]}, (A,), "keeps_nodes has_older_lines"),
        (EDITED, [B], [A], {"replaced": [A]}, (A,), "keeps_nodes has_older_lines"),
    ],
)
def test_a_start_records_which_services_may_run_other_code(tmp_path, kind, running, names, options, nodes, flags):
    watch, run = watch_starts(sketch_project(tmp_path, 2, kind, clients=2), running, "abc", [], names, **options)
    (start,) = run.starts
    assert (start.size, start.nodes, list(start.replaced)) == (3, nodes, options.get("replaced", []))
    assert start.old_file == ("" if kind.is_built_in else "kept/spare-lab.txt")
    found = [name for name in ("keeps_nodes", "starts_clients", "keeps_clients") if getattr(start, name)]
    assert found + ["has_older_lines"] * watch.has_older_lines == flags.split()


@pytest.mark.parametrize(
    ("kind", "steps", "fails", "sizes", "kept"),
    [
        (EDITED, [[A], "a", [B]], False, [0, 1], ""),
        (EDITED, ["a", [A], "ab"], True, [], ""),
        (EDITED, ["a", [A], "x"], True, [0], "a"),
        (EDITED, ["a", [A], "x", [B]], False, [0, 1], "a"),
        (EDITED, [ROUND + "b", [A], ROUND], False, [60], ""),
        (EDITED, [ROUND, [A], "x"], False, [0], ROUND),
        (BUILT_IN, ["a", [A], ""], False, [1], ""),
    ],
)
def test_a_file_that_a_start_empties_is_kept_for_good(tmp_path, capsys, kind, steps, fails, sizes, kept):
    project = sketch_project(tmp_path, 2, kind)
    watch, run = watch_starts(project, [], *steps, fails=fails)
    assert [start.size for start in run.starts] == sizes
    assert (watch.has_begun_again, run.continues) == (bool(kept), "" if kept else "earlier")
    assert watch.has_older_lines == (sizes in ([], [60]))
    said = capsys.readouterr().err
    if kept:
        assert (project.state_dir / run.starts[0].old_file).read_text() == kept
        assert run.starts[0].old_file in said
        assert ("send hello" in said) != fails
    else:
        assert said == ""


@pytest.mark.parametrize(
    ("running", "names", "advice"),
    [([], [C, D], "The clients send"), ([D], [C], " restart clients"), ([A], [C], " start clients")],
)
def test_an_emptied_file_gets_advice_unless_all_clients_start(tmp_path, capsys, running, names, advice):
    watch_starts(sketch_project(tmp_path, 2, EDITED, clients=2), running, "a", names, "")
    assert advice in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "source", "read_only", "is_kept"),
    [(C, ".", False, True), (C, ".", True, False), (C, "code", False, False), (A, ".", False, False)],
)
def test_beside_built_in_nodes_the_file_is_kept_from_a_client_that_can_write_it(tmp_path, name, source, read_only, is_kept):
    mounts = Mount(tmp_path / "other", "/other"), Mount(tmp_path / source, "/app", read_only)
    project = change_service(sketch_project(tmp_path, clients=1), 2, runs_votesync=False, volumes=mounts)
    watch_starts(project, [], "a", [name])
    assert bool(list_files(project.paths.kept)) is is_kept


@pytest.mark.parametrize(("restarted", "has_older_lines"), [(A, True), (B, False)])
def test_a_restart_changes_the_code_of_a_node_whose_script_was_edited(tmp_path, restarted, has_older_lines):
    make_files(tmp_path, FILE, "shared_data/node.py")
    os.utime(tmp_path / "shared_data/node.py", (2000, 2000))
    edited = node_state(0, started_at=1000, container_facts=ContainerFacts(scripts=("/shared/node.py",)))
    watch = FileWatch(sketch_project(tmp_path, 2, EDITED), [edited, node_state(1)])
    watch.prepare_start([restarted])
    assert watch.has_older_lines is has_older_lines


def test_beside_nodes_of_the_user_s_any_service_may_empty_the_file(tmp_path):
    watch, run = watch_starts(sketch_project(tmp_path, 2, EDITED), [], "a", ["db"])
    assert (watch.has_begun_again, run.starts[0].old_file) == (False, "kept/spare-lab.txt")


@pytest.mark.parametrize(
    ("steps", "said"),
    [(["a", [A]], "has little room"), (["a", [A], "a" * 99, [B], ""], "No copy of the old file could be kept")],
)
def test_on_a_full_disk_the_user_learns_that_no_copy_is_left(tmp_path, monkeypatch, progress, steps, said):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=100, free=40))
    project = sketch_project(tmp_path, 2, EDITED)
    watch_starts(project, [], *steps)
    assert said in progress[-1]
    assert list_files(project.paths.kept) == set()


@pytest.mark.parametrize(
    ("old_text", "had_cluster", "nodes", "has_journal", "options", "text", "members"),
    [
        ("old", True, 4, True, {}, "old", "2 2\n"),
        ("old", True, 4, True, {"is_fresh_start": True}, "new", "4 4"),
        ("old", False, 4, True, {}, "new", "4 4"),
        ("old", False, 4, False, {}, "old", "4 4"),
        ("old", False, 2, True, {}, "old", "4 4"),
        (None, False, 2, False, {}, "new", "4 4"),
        ("new", True, 2, False, {}, "new", "4 4"),
    ],
)
def test_a_rollback_restores_the_compose_file_unless_new_journals_need_it(
    tmp_path, progress, old_text, had_cluster, nodes, has_journal, options, text, members
):
    project = sketch_project(tmp_path, nodes)
    make_files(tmp_path, *[f"compose.yml={old_text}"] * bool(old_text), *[f"{DATA}/members=2 2"] * had_cluster)
    restore = prepare_file_rollback(ComposeDraft("new", project, old_text, None), sketch_project(tmp_path))
    make_files(tmp_path, "compose.yml=new", "compose.yml.old", f"{DATA}/members=4 4", *[f"{DATA}/{A}/state"] * has_journal)
    restore(**options)
    assert (project.file.read_text(), project.paths.members.read_text()) == (text, members)
    assert ((tmp_path / "compose.yml.old").exists(), len(progress)) == (text == "new", old_text == "old")
