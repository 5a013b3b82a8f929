"""What a run records of each start, and what is kept and restored of the files that a start may change."""

import contextlib
import os
import shutil
from dataclasses import replace
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from tests.support.sketches import DATA, FILE, change_service, client_state, list_files, make_files, node_state, sketch_project
from votesync_cli.cluster.engines.base import ContainerFacts
from votesync_cli.cluster.project.file_set import NoRoom
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.cluster.project.services import BUILT_IN, Mount
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.operations.draft import ComposeDraft
from votesync_cli.operations.file_watch import FileWatch
from votesync_cli.operations.up.file_rollback import prepare_file_rollback

pytestmark = pytest.mark.smoke

NODE_0 = "cluster_sync_1"
NODE_1 = "cluster_sync_2"
CLIENT_0 = "client_1"
CLIENT_1 = "client_2"
STATES = node_state(0), node_state(1), client_state(0), client_state(1)
ROUND = "a\n" + "#" * 56 + "\n"


class Start(NamedTuple):
    """A step in which the command starts these services."""

    services: list[str]


class SetFile(NamedTuple):
    """A step in which a program replaces the content of the shared file."""

    content: str


def watch_starts(project, *steps, running=(), fails=False, **options):
    """Watch the steps of a command that finds these services `running`. Return the watch and the run."""
    recorder.ensure_open_run(project, "memory")
    store.write_run(replace(store.current_run(project), continues="earlier"))
    watch = FileWatch(project, [each if each.service in running else replace(each, state="exited") for each in STATES])
    with contextlib.suppress(KeyError), watch.record_starts():
        for step in steps:
            if isinstance(step, SetFile):
                make_files(project.directory, f"{FILE}={step.content}")
            else:
                watch.prepare_start(step.services, **options)
        if fails:
            raise KeyError
    return watch, store.current_run(project)


@pytest.mark.parametrize(
    ("kind", "options", "nodes"),
    [
        pytest.param(BUILT_IN, {}, (), id="built-in nodes start again"),
        pytest.param(BUILT_IN, {"replaced": [NODE_0]}, (NODE_0,), id="one built-in node is recreated"),
        pytest.param(BUILT_IN, {"created": [NODE_0, NODE_1]}, (NODE_0, NODE_1), id="built-in nodes are created"),
        pytest.param(EDITED, {}, (NODE_0, NODE_1), id="the user's nodes start again"),
    ],
)
def test_a_start_records_which_nodes_may_run_other_code(tmp_path, kind, options, nodes):
    """A program of the user's may be read from a mount at each start. A built-in node changes only with a new service."""
    _, run = watch_starts(sketch_project(tmp_path, 2, kind), SetFile("abc"), Start([NODE_0, NODE_1]), **options)
    assert run.starts[0].nodes == nodes


@pytest.mark.parametrize(
    ("started", "starts_clients"),
    [
        pytest.param(CLIENT_0, True, id="the running client is restarted"),
        pytest.param(CLIENT_1, True, id="a second client starts"),
        pytest.param(NODE_0, False, id="a node starts"),
    ],
)
def test_a_start_records_whether_a_client_starts(tmp_path, started, starts_clients):
    """A client that starts may count from its first number again, which `verify` must not take for a wrong order."""
    _, run = watch_starts(sketch_project(tmp_path, clients=2), Start([started]), running=[CLIENT_0])
    assert run.starts[0].starts_clients is starts_clients


@pytest.mark.parametrize(
    ("started", "keeps_clients"),
    [
        pytest.param(CLIENT_0, False, id="the only running client is restarted"),
        pytest.param(CLIENT_1, True, id="a second client starts"),
        pytest.param(NODE_0, True, id="a node starts"),
    ],
)
def test_a_start_records_whether_a_running_client_goes_on(tmp_path, started, keeps_clients):
    _, run = watch_starts(sketch_project(tmp_path, clients=2), Start([started]), running=[CLIENT_0])
    assert run.starts[0].keeps_clients is keeps_clients


@pytest.mark.parametrize(
    ("kind", "running", "options", "has_older_lines"),
    [
        pytest.param(EDITED, [NODE_1], {}, False, id="a node comes back after a fault"),
        pytest.param(EDITED, [], {}, True, id="no node was running"),
        pytest.param(EDITED, [NODE_1], {"replaced": [NODE_0]}, True, id="a node is recreated"),
        pytest.param(BUILT_IN, [], {}, False, id="built-in nodes continue their log"),
    ],
)
def test_the_file_has_older_lines_if_a_start_may_follow_an_edit(tmp_path, kind, running, options, has_older_lines):
    """Older lines are those that an earlier version of the user's code may have written.

    Bringing one node back while others run suggests no edit.
    """
    watch, _ = watch_starts(sketch_project(tmp_path, 2, kind), SetFile("abc"), Start([NODE_0]), running=running, **options)
    assert watch.has_older_lines is has_older_lines


@pytest.mark.parametrize(
    ("steps", "fails"),
    [
        pytest.param([SetFile(ROUND), Start([NODE_0]), SetFile("x")], False, id="a node rewrites the file"),
        pytest.param([SetFile(ROUND), Start([NODE_0]), SetFile("x")], True, id="the start fails afterwards"),
        pytest.param(
            [SetFile(ROUND), Start([NODE_0]), SetFile("x"), Start([NODE_1])], False, id="another node starts afterwards"
        ),
    ],
)
def test_a_file_that_a_start_empties_is_kept_for_good(tmp_path, capsys, steps, fails):
    project = sketch_project(tmp_path, 2, EDITED)
    _, run = watch_starts(project, *steps, fails=fails)
    assert (project.state_dir / run.starts[0].old_file).read_text() == ROUND
    assert run.starts[0].old_file in capsys.readouterr().err
    assert run.starts[0].size == 0
    assert run.continues == ""


@pytest.mark.parametrize(
    ("kind", "before", "after"),
    [
        pytest.param(EDITED, "a", "ab", id="a node appends"),
        pytest.param(EDITED, ROUND + "b", ROUND, id="a node removes an unfinished round"),
        pytest.param(BUILT_IN, "a", "", id="built-in nodes will restore the emptied file"),
    ],
)
def test_a_start_that_loses_no_round_continues_the_earlier_run(tmp_path, capsys, kind, before, after):
    watch, run = watch_starts(sketch_project(tmp_path, 2, kind), SetFile(before), Start([NODE_0]), SetFile(after))
    assert not watch.has_begun_again
    assert run.continues == "earlier"
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    ("running", "started", "advice"),
    [
        pytest.param([], [CLIENT_0, CLIENT_1], "The clients send their messages again.", id="both clients start"),
        pytest.param([CLIENT_1], [CLIENT_0], "run `votesync restart clients`", id="the other client keeps running"),
        pytest.param([NODE_0], [CLIENT_0], "run `votesync start clients`", id="the other client has ended"),
    ],
)
def test_after_a_start_has_emptied_the_file_the_user_learns_how_to_fill_it_again(tmp_path, capsys, running, started, advice):
    """A client sends its messages when it starts, so a command is needed unless both clients have just started."""
    watch_starts(sketch_project(tmp_path, 2, EDITED, clients=2), SetFile("a"), Start(started), SetFile(""), running=running)
    assert advice in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "source", "mode", "is_kept"),
    [
        pytest.param(CLIENT_0, ".", "rw", True, id="the client mounts the project"),
        pytest.param(CLIENT_0, ".", "ro", False, id="the mount is read-only"),
        pytest.param(CLIENT_0, "code", "rw", False, id="the client mounts only its code"),
        pytest.param(NODE_0, ".", "rw", False, id="only a node starts"),
    ],
)
def test_beside_built_in_nodes_the_file_is_copied_before_a_client_starts_that_can_write_it(
    tmp_path, name, source, mode, is_kept
):
    """Any program of the user's that can write the file may empty it when it starts."""
    mounts = Mount(tmp_path / "other", "/other"), Mount(tmp_path / source, "/app", read_only=mode == "ro")
    project = change_service(sketch_project(tmp_path, clients=1), 2, runs_votesync=False, volumes=mounts)
    watch_starts(project, SetFile("a"), Start([name]))
    assert bool(list_files(project.paths.kept)) is is_kept


@pytest.mark.parametrize(
    ("restarted", "has_older_lines"),
    [
        pytest.param(NODE_0, True, id="the edited node restarts"),
        pytest.param(NODE_1, False, id="another node restarts"),
    ],
)
def test_a_restart_changes_the_code_of_a_node_whose_script_was_edited(tmp_path, restarted, has_older_lines):
    make_files(tmp_path, FILE, "shared_data/node.py")
    os.utime(tmp_path / "shared_data/node.py", (2000, 2000))
    edited = node_state(0, started_at=1000, container_facts=ContainerFacts(scripts=("/shared/node.py",)))
    watch = FileWatch(sketch_project(tmp_path, 2, EDITED), [edited, node_state(1)])
    watch.prepare_start([restarted])
    assert watch.has_older_lines is has_older_lines


def test_beside_nodes_of_the_user_s_any_service_may_empty_the_file(tmp_path):
    watch, run = watch_starts(sketch_project(tmp_path, 2, EDITED), SetFile("a"), Start(["db"]))
    assert not watch.has_begun_again
    assert run.starts[0].old_file == "kept/spare-lab.txt"


def test_a_copy_that_fits_on_a_full_disk_stays_for_a_program_that_empties_the_file_later(tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=100, free=40))
    project = sketch_project(tmp_path, 2, EDITED)
    watch_starts(project, SetFile("a"), Start([NODE_0]))
    assert project.paths.locate_spare_copy(project.name).read_bytes() == project.output.read_bytes()


def test_no_further_node_starts_once_the_file_is_too_large_for_a_copy(tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=100, free=40))
    project = sketch_project(tmp_path, 2, EDITED)
    with pytest.raises(NoRoom, match="needs 99 free bytes"):
        watch_starts(project, SetFile("a"), Start([NODE_0]), SetFile("a" * 99), Start([NODE_1]), SetFile(""))
    assert project.output.read_text("utf-8") == "a" * 99


def roll_back(directory, nodes, before, during, **options):
    """Undo an `up` that has rewritten the compose file of two nodes for `nodes`. The lists are the other files that appear."""
    make_files(directory, "compose.yml=old", *before)
    restore = prepare_file_rollback(
        ComposeDraft("new", sketch_project(directory, nodes), "old", None), sketch_project(directory)
    )
    make_files(directory, "compose.yml=new", "compose.yml.old", *during)
    restore(**options)


OLD_CLUSTER = [f"{DATA}/members=2 2"]
NEW_JOURNAL = [f"{DATA}/{NODE_0}/state"]


@pytest.mark.parametrize(
    ("nodes", "before", "during", "options", "text"),
    [
        pytest.param(4, OLD_CLUSTER, NEW_JOURNAL, {}, "old", id="a cluster fails to grow"),
        pytest.param(
            4, OLD_CLUSTER, NEW_JOURNAL, {"is_fresh_start": True}, "new", id="a fresh start has begun journals for four"
        ),
        pytest.param(4, [], NEW_JOURNAL, {}, "new", id="a first start has begun journals for four"),
        pytest.param(4, [], [], {}, "old", id="a first start fails before any journal"),
        pytest.param(2, [], NEW_JOURNAL, {}, "old", id="the new journals fit the old file"),
    ],
)
def test_a_rollback_restores_the_compose_file_unless_new_journals_need_it(tmp_path, nodes, before, during, options, text):
    """Journals that were begun for four nodes cannot be started with a file of two.

    The old compose file has two nodes, and the new one has `nodes`. `up` finds the files `before`, and adds `during`.
    """
    roll_back(tmp_path, nodes, before, during, **options)
    assert (tmp_path / "compose.yml").read_text() == text


def test_a_rollback_restores_the_number_of_members_and_removes_its_copy_of_the_compose_file(tmp_path):
    roll_back(tmp_path, 4, OLD_CLUSTER, [f"{DATA}/members=4 4"])
    assert (tmp_path / DATA / "members").read_text() == "2 2\n"
    assert not (tmp_path / "compose.yml.old").exists()


def test_a_rollback_keeps_the_first_compose_file_of_a_project(tmp_path):
    project = sketch_project(tmp_path)
    restore = prepare_file_rollback(ComposeDraft("new", project, None, None), project)
    make_files(tmp_path, "compose.yml=new")
    restore()
    assert project.file.read_text() == "new"
