"""What a fresh start, `down -v` and a removed member move or delete, where to, and what they leave.

In a list of files, `name=` is an empty file, `name/` a directory, and `name>target` a symbolic link.
"""

import json
import os
import re
from pathlib import Path

import pytest

from tests.support.other_disk import use_other_disk
from tests.support.sketches import (
    DATA,
    FILE,
    MARKERS,
    become_ordinary_user,
    change_service,
    list_files,
    lock_data_dir,
    make_files,
    name_paths,
    sketch_project,
    watch_syncs,
)
from votesync_cli.cluster.project import moves, other_mounts, removal
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN, LINKED, WITHOUT_PEERS
from votesync_cli.cluster.project.other_mounts import list_other_mounts
from votesync_cli.cluster.project.ownership import record_owner
from votesync_cli.cluster.project.services import BUILT_IN, Build, Mount
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.progress import redirect_steps

pytestmark = pytest.mark.smoke

FIRST, SECOND, THIRD = (f"{DATA}/cluster_sync_{number}" for number in (1, 2, 3))  # the data directories of the nodes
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


# --- what a fresh start moves ---


@pytest.mark.parametrize(
    ("kind", "files", "moved"),
    [
        pytest.param(
            BUILT_IN,
            [f"{FIRST}/lost+found/", f"{FIRST}/{OLD}/state", f"{FIRST}/.votesync-owner"],
            [],
            id="a disk with only what an earlier fresh start has left",
        ),
        pytest.param(
            BUILT_IN,
            [f"{FIRST}/.votesync-recovered-ready/state", f"{FIRST}/.nfs000000000000000100000001"],
            [],
            id="only the leftovers of a recovery and of NFS",
        ),
        pytest.param(BUILT_IN, [f"{FILE}="], [FILE], id="built-in nodes need no empty file"),
        pytest.param(HAND_WRITTEN, [f"{FILE}="], [], id="a student's nodes may need their empty file"),
        pytest.param(
            BUILT_IN,
            [f"{HISTORY}/a.jsonl", f"{HISTORY}/notes.md"],
            [HISTORY],
            id="a generated project owns its whole history directory",
        ),
        pytest.param(
            HAND_WRITTEN,
            [f"{HISTORY}/a.jsonl", f"{HISTORY}/notes.md"],
            [f"{HISTORY}/a.jsonl"],
            id="a student keeps notes beside the histories",
        ),
        pytest.param(
            HAND_WRITTEN,
            [f"{HISTORY}/a.jsonl", f"{HISTORY}/recoveries.json"],
            [HISTORY],
            id="a student's history directory has only files of votesync",
        ),
        pytest.param(
            HAND_WRITTEN,
            [FILE, "shared_data/node_0/output.txt", HISTORY],
            [FILE],
            id="a student's own files have names that votesync uses elsewhere",
        ),
        pytest.param(
            EDITED,
            [f"{HISTORY}/a.jsonl", mount_in_other_service(HISTORY)],
            [HISTORY],
            id="another service only looks at the histories",
        ),
        pytest.param(
            EDITED,
            [f"{HISTORY}/a.jsonl", f"{HISTORY}/db", mount_in_other_service(HISTORY)],
            [f"{HISTORY}/a.jsonl"],
            id="another service keeps a file among the histories",
        ),
        pytest.param(
            BUILT_IN,
            [f"{FIRST}/state.new", mount_in_other_service(FIRST)],
            [FIRST],
            id="another service only looks at a journal",
        ),
        pytest.param(
            EDITED,
            [f"{FIRST}/state", mount_in_other_service(FIRST)],
            [],
            id="another service shares the directory of a custom node",
        ),
        pytest.param(
            BUILT_IN,
            [f"{FIRST}/a", f"{FIRST}/b", mount_in_other_service(f"{FIRST}/a")],
            [f"{FIRST}/b"],
            id="another service mounts one file of a data directory",
        ),
        pytest.param(
            EDITED,
            [f"{FIRST}/a", "x", f"{FIRST}/b>x", mount_in_other_service(f"{FIRST}/a")],
            [f"{FIRST}/b"],
            id="a node has a link beside the file of another service",
        ),
        pytest.param(
            EDITED,
            ["x/a", "x/b", f"{FIRST}/c", f"{FIRST}/x>x", mount_in_other_service(f"{FIRST}/x/a", f"{FIRST}/c")],
            [],
            id="another service mounts a file through a link in a data directory",
        ),
    ],
)
def test_a_fresh_start_moves_only_what_is_known_to_be_the_cluster_s_data(tmp_path, kind, files, moved):
    """A fresh start moves what the new cluster would continue, and leaves what may be the user's or another service's.

    No node reads data that was moved aside, or a journal that `recover` has prepared but not installed. In a directory that
    another service mounts, only the names that votesync itself writes show a file to be the cluster's.
    """
    make_files(tmp_path, *files)
    assert list(plan(sketch_project(tmp_path, 1, kind))) == moved


def test_code_that_a_node_mounts_from_its_data_directory_stays(tmp_path):
    make_files(tmp_path, f"{FIRST}/code", f"{FIRST}/term")
    project = add_mount(sketch_project(tmp_path, 1, EDITED), f"{FIRST}/code")
    assert list(plan(project)) == [f"{FIRST}/term"]


def test_the_journal_of_a_running_node_that_is_not_in_the_compose_file_stays(tmp_path):
    make_files(tmp_path, f"{FIRST}/state", f"{SECOND}/state")
    with lock_data_dir(tmp_path / SECOND):
        assert list(plan(sketch_project(tmp_path, 1))) == [FIRST]


def test_fresh_starts_in_quick_succession_keep_every_file(tmp_path):
    project = sketch_project(tmp_path)
    for content in "first", "second", "third":
        make_files(tmp_path, f"{FILE}={content}")
        removal.start_fresh(project, removal.plan_fresh_start(project))
    assert [path.read_bytes() for path in sorted(project.shared_dir.glob("output-*"))] == [b"first", b"second", b"third"]


@pytest.mark.parametrize(
    ("user", "directory_mode", "new_mode"),
    [
        pytest.param("65534", 0o755, 0o644, id="the node runs as the owner of the directory"),
        pytest.param("1234:65534", 0o775, 0o664, id="the node is in the group of the directory"),
        pytest.param("1234", 0o777, 0o666, id="the node has a user of its own, and anybody may write the directory"),
        pytest.param("", 0o777, 0o666, id="only the image names the user, and anybody may write the directory"),
    ],
)
def test_an_empty_file_of_root_is_replaced_by_one_with_the_permissions_of_its_directory(user, directory_mode, new_mode):
    """A hand-written node may need the empty file, but cannot write root's.

    Whoever may write the directory can write the new one.
    """
    with become_ordinary_user(f"{FILE}=", of_root=[FILE], mode=0o644) as directory:
        project = change_service(sketch_project(directory, 1, HAND_WRITTEN), 0, user=user)
        project.shared_dir.chmod(directory_mode)
        removal.start_fresh(project, removal.plan_fresh_start(project))
        assert project.output.stat().st_uid == 65534
        assert project.output.stat().st_mode & 0o777 == new_mode


def test_a_new_empty_file_does_not_prevent_a_rollback(tmp_path):
    make_files(tmp_path, f"{FILE}=")
    project = sketch_project(tmp_path, 1, HAND_WRITTEN)
    project.shared_dir.chmod(0o777)
    planned = removal.plan_fresh_start(project)
    removal.start_fresh(project, planned)
    assert removal.undo_fresh_start(project, planned)
    assert list_files(tmp_path) == {FILE}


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
    assert os.listdir(tmp_path / "common") == []
    assert (tmp_path / "common").stat().st_mode & 0o777 == 0o777


# --- what other services mount ---


@pytest.mark.parametrize(
    ("document", "mounts"),
    [
        pytest.param(
            {"services": {"cluster_sync_9": {"volumes": ["./a:/a"]}, "links": {"volumes": ["./a:/a"]}}},
            [],
            id="the mounts of nodes and links do not count",
        ),
        pytest.param(
            {"services": {"empty": None, "plain": {}, "db": {"volumes": ["named:/n", "./missing:/m", "./a:/a:ro"]}}},
            ["a"],
            id="a database has a named volume, a missing path and an existing one",
        ),
        pytest.param(
            {"services": {"client_1": {"volumes": [f"./{FIRST}:/data", "./a:/a"]}}},
            ["a"],
            id="a client mounts the data of a node and a file of its own",
        ),
        pytest.param(
            {"services": {"db": {"volumes": [f"./{FIRST}:/data"], "environment": {"DATA_DIR": "/data"}}}},
            [FIRST],
            id="a database declares a DATA_DIR that the node does not declare",
        ),
        pytest.param(
            {"secrets": None, "volumes": {"named": None}, "configs": {"c": {"file": "./a"}, "d": {"external": True}}},
            ["a"],
            id="a config comes from a file",
        ),
    ],
)
def test_existing_paths_that_other_services_mount_for_themselves_are_protected(tmp_path, document, mounts):
    """A fresh start leaves the `mounts` in place, because they may hold another program's data.

    A node's data directory stays the cluster's if the other service is a client, or declares the same DATA_DIR as the node.
    """
    make_files(tmp_path, "a", f"{FIRST}/", f"compose.yml={json.dumps(document)}")
    assert name_paths(tmp_path, list_other_mounts(sketch_project(tmp_path, 2, LINKED, clients=2))) == mounts


@pytest.mark.parametrize(
    ("key", "mounts"),
    [
        pytest.param("extends", ["db"], id="a service extends one in another file"),
        pytest.param("image", [], id="all services are in this file, so Compose is not asked"),
    ],
)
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


# --- where the data goes ---


@pytest.mark.parametrize(
    ("of_root", "target"),
    [
        pytest.param(".votesync", f"{DATA}/old-T/cluster_sync_1", id="root owns .votesync"),
        pytest.param(DATA, f"{FIRST}/old-T", id="root owns the parent of the data directory"),
    ],
)
def test_data_moves_to_the_nearest_place_that_can_be_written_and_back(of_root, target):
    with become_ordinary_user(f"{FIRST}/state", f"{FIRST}/journal/1.log", of_root=[of_root]) as directory:
        project = sketch_project(directory)
        planned = removal.plan_fresh_start(project)
        removal.start_fresh(project, planned)
        assert set(map(hide_time, list_files(directory))) == {f"{target}/state", f"{target}/journal/1.log"}
        assert removal.undo_fresh_start(project, planned)
        assert sorted(os.listdir(directory / FIRST)) == ["journal", "state"]


def test_data_that_was_moved_aside_within_a_data_directory_is_found_again(tmp_path):
    make_files(tmp_path, f"{FIRST}/{OLD}/state")
    assert removal.list_folders(sketch_project(tmp_path), OLD) == [tmp_path / FIRST / OLD]


def test_a_part_of_a_data_directory_moves_within_it_if_nothing_else_can_be_written():
    files = f"{FIRST}/state", f"{FIRST}/db", mount_in_other_service(f"{FIRST}/db")
    with become_ordinary_user(*files, of_root=[".votesync", DATA]) as directory:
        assert plan(sketch_project(directory)) == {f"{FIRST}/state": f"{FIRST}/old-T/state"}


@pytest.mark.parametrize(
    ("kind", "files", "target"),
    [
        pytest.param(BUILT_IN, ["disk/state"], f"{FIRST}/old-T", id="the disk has only a journal, which moves on that disk"),
        pytest.param(
            BUILT_IN,
            ["disk/state", "disk/photos"],
            ".votesync/old-T/cluster_sync_1",
            id="the disk also has photos, so only the link moves",
        ),
        pytest.param(
            EDITED, ["disk/term"], f"{FIRST}/old-T", id="the disk has the files of a custom node, which move on that disk"
        ),
        pytest.param(
            EDITED,
            ["disk/shared/", "shared_data>disk/shared"],
            ".votesync/old-T/cluster_sync_1",
            id="the disk also has the shared directory, so only the link moves",
        ),
    ],
)
def test_a_link_to_another_disk_stays_unless_it_leads_to_more_than_the_node_s_data(tmp_path, kind, files, target):
    """The link stays so that the new data goes to the same disk.

    If the disk has other files, emptying it would move those too. A custom node may give its files any names, so all of them
    count as its data.
    """
    with use_other_disk(tmp_path) as disk:
        (tmp_path / "disk").symlink_to(disk)
        make_files(tmp_path, *files, f"{FIRST}>disk")
        assert plan(sketch_project(tmp_path, 2, kind)) == {FIRST: target}


@pytest.mark.parametrize(
    ("source", "target", "is_possible"),
    [
        pytest.param("disk/a", "disk/b", True, id="a file stays on its disk"),
        pytest.param("disk/a", "b", False, id="a file would leave its disk"),
        pytest.param("disk", "b", True, id="only the link to a disk is renamed"),
    ],
)
def test_nothing_moves_from_one_disk_to_another(tmp_path, source, target, is_possible):
    """Such a move would be a copy, for which the other disk may be too small."""
    with use_other_disk(tmp_path) as disk:
        (tmp_path / "disk").symlink_to(disk)
        make_files(disk, "a")
        assert moves.can_move(tmp_path / source, tmp_path / target) is is_possible


def test_a_mount_point_cannot_be_renamed():
    assert not moves.can_move(Path("/dev"), Path("/old"))


def test_the_content_of_a_directory_moves_whole_or_not_at_all(tmp_path):
    make_files(tmp_path, "a", "state", "votes", f"{OLD}/state/taken", f"{OLD}/votes/taken")
    before = list_files(tmp_path)
    with pytest.raises(IsADirectoryError) as caught:
        moves.move_path(tmp_path, tmp_path / OLD)
    assert caught.value.filename.endswith("votes"), "the state file comes last"
    assert list_files(tmp_path) == before


@pytest.mark.parametrize(
    ("target", "synced"),
    [
        pytest.param("b/data", ["a", "b"], id="a directory moves to another parent"),
        pytest.param(f"a/data/{OLD}", ["a/data", f"a/data/{OLD}"], id="the content moves into a subdirectory"),
    ],
)
def test_a_move_syncs_the_directory_that_it_leaves_and_the_one_that_it_enters(tmp_path, monkeypatch, target, synced):
    """A rename changes both directories, and is safe from a power cut only when both are synced."""
    make_files(tmp_path, "a/data/state")
    is_synced = watch_syncs(monkeypatch)
    moves.move_path(tmp_path / "a/data", tmp_path / target)
    assert [name for name in synced if is_synced(tmp_path / name)] == synced


# --- files of root ---


@pytest.mark.parametrize(
    ("of_root", "mode", "mounts", "hint"),
    [
        pytest.param(
            [FIRST], 0o700, [], rf"chown -R \S+ {FIRST}`", id="a node that ran as root has made its directory private"
        ),
        pytest.param(
            [DATA, FIRST, "shared_data"],
            0o755,
            ["shared_data"],
            rf"chown -R \S+ {DATA} shared_data`",
            id="Docker has created all mounted directories",
        ),
        pytest.param(
            [DATA, FIRST],
            0o755,
            [f"{DATA}/db"],
            rf"chown \d+:\d+ {DATA} {FIRST}`",
            id="a database lies beside the journals, so chown is not recursive",
        ),
        pytest.param(
            [DATA, f"{FIRST}/journal"],
            0o755,
            [],
            rf"chown -R \S+ {DATA}`",
            id="root owns a subdirectory and the parent of the data directory",
        ),
    ],
)
def test_data_of_root_is_not_moved_and_the_hint_names_only_the_cluster_s(of_root, mode, mounts, hint):
    """The user will paste the `chown`, so it must not change the owner of another service's files."""
    files = f"{FIRST}/state", f"{FIRST}/journal/", f"{DATA}/db", "shared_data/", mount_in_other_service(*mounts)
    with become_ordinary_user(*files, of_root=of_root, mode=mode) as directory, pytest.raises(EnvironmentFault) as caught:
        plan(sketch_project(directory, clients=1))
    assert re.search(hint, caught.value.hint.replace(f"{directory}/", ""))


def test_the_hint_does_not_name_the_directory_of_the_project():
    with become_ordinary_user(FILE, of_root=[".", "shared_data"]) as directory:
        assert removal.list_root_owned_dirs(sketch_project(directory)) == [directory / "shared_data"]


def test_a_directory_of_root_can_only_be_renamed_in_its_place():
    with become_ordinary_user("data/", "other/", of_root=["data"]) as directory:
        assert moves.can_move(directory / "data", directory / "renamed")
        assert not moves.can_move(directory / "data", directory / "other/data")
        assert not moves.can_move(directory / "data", directory / "data/old")


@pytest.mark.parametrize(
    ("kind", "warnings"),
    [
        pytest.param(WITHOUT_PEERS, 0, id="nodes without PEERS keep nothing there"),
        pytest.param(EDITED, 1, id="the nodes have their data there"),
    ],
)
def test_a_state_directory_of_root_gets_a_warning_only_if_the_nodes_have_data_in_it(capsys, kind, warnings):
    """The record of the owner keeps a copy of the project away from this data, so it is missed only where there is data."""
    with become_ordinary_user(".votesync/", "shared_data/", of_root=[".votesync"]) as directory:
        record_owner(sketch_project(directory, 1, kind))
        assert list_files(directory) == {"shared_data/.votesync-owner"}
    assert capsys.readouterr().err.count("might not notice") == warnings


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


# --- after a failed start ---


def start_linked_node_afresh(directory):
    """Move a file and the data of one node aside, and return the project and the moves."""
    project = sketch_project(directory, 1, LINKED)
    make_files(directory, FILE, f"{FIRST}/term")
    planned = removal.plan_fresh_start(project)
    removal.start_fresh(project, planned)
    return project, planned


def test_the_old_data_comes_back_if_only_votesync_and_the_links_have_written(tmp_path, progress):
    project, planned = start_linked_node_afresh(tmp_path)
    make_files(tmp_path, f"{FIRST}/.votesync-owner", f"{DATA}/members", f"{DATA}/links/log")
    assert removal.undo_fresh_start(project, planned)
    assert list_files(tmp_path) == {FILE, f"{FIRST}/term"}
    assert "Moved the old data back" in progress[-1]


def test_the_old_data_stays_aside_once_a_new_node_has_written(tmp_path):
    project, planned = start_linked_node_afresh(tmp_path)
    make_files(tmp_path, f"{DATA}/members", f"{FIRST}/vote")
    before = list_files(tmp_path)
    assert not removal.undo_fresh_start(project, planned)
    assert list_files(tmp_path) == before


# --- what a fresh start says ---


def test_a_terminal_gets_one_line_for_all_journals(tmp_path, progress):
    make_files(tmp_path, FILE, f"{FIRST}/state", f"{SECOND}/state", f"{DATA}/members")
    project = sketch_project(tmp_path)
    with redirect_steps(print):
        removal.start_fresh(project, removal.plan_fresh_start(project))
    assert list(map(hide_time, progress)) == [
        f"Moved {FILE} to shared_data/output-T.txt.",
        f"Moved {DATA}/* to .votesync/old-T.",
    ]


def test_a_terminal_gets_the_whole_path_of_a_move_to_an_unusual_place(tmp_path, progress):
    lab = tmp_path / "lab"
    make_files(lab, f"{FIRST}/state", FILE)
    with redirect_steps(print):
        removal.start_fresh(sketch_project(lab), [(lab / FIRST, lab / FIRST / OLD), (lab / FILE, tmp_path / "old")])
    assert progress == [f"Moved the content of {FIRST} to {FIRST}/{OLD}.", f"Moved {FILE} to {tmp_path / 'old'}."]


@pytest.mark.parametrize(
    ("node", "places"),
    [
        pytest.param({"kind": BUILT_IN}, [], id="built-in nodes read no other files"),
        pytest.param({}, ["app, shared_data/db"], id="a node can write to app and to shared_data"),
        pytest.param({"read_only": True}, ["shared_data/db"], id="app is mounted read-only"),
        pytest.param({"context": "shared_data"}, ["app"], id="shared_data is the context of the build"),
        pytest.param({"command": ("python", "/app/node.py")}, ["shared_data/db"], id="app has the script of the node"),
    ],
)
def test_a_fresh_start_names_the_writable_places_that_stay_unless_they_have_source_code(tmp_path, capsys, node, places):
    """Nodes of the user's may keep state wherever they can write, and would find it again after the fresh start."""

    def sketch_node(kind=EDITED, *, read_only=False, context=None, command=()):
        project = add_mount(sketch_project(tmp_path, 1, kind, inactive_services=("db",)), "app", read_only=read_only)
        return change_service(project, 0, command=command, build=context and Build(tmp_path / context))

    make_files(tmp_path, "app/node.py", *(f"shared_data/{name}" for name in ("db", "empty/", "output-1.txt", "lost+found/a")))
    removal.start_fresh(sketch_node(**node), [])
    assert [line.partition("what is there: ")[2][:-1] for line in capsys.readouterr().err.splitlines()] == places


@pytest.mark.parametrize(
    ("kind", "files", "fields", "note"),
    [
        pytest.param(
            HAND_WRITTEN,
            [],
            {"inactive_services": ("db",)},
            "switched off was left as it is: db.",
            id="a service in an inactive profile may be a node",
        ),
        pytest.param(
            EDITED,
            [f"{FIRST}/db", mount_in_other_service(f"{FIRST}/db")],
            {},
            f"another service mounts it: {FIRST}/db.",
            id="a database has a file in a data directory",
        ),
    ],
)
def test_data_that_stays_gets_one_note(tmp_path, progress, kind, files, fields, note):
    make_files(tmp_path, *files)
    removal.start_fresh(sketch_project(tmp_path, 2, kind, **fields), [])
    assert len(progress) == 1
    assert note in progress[0]


@pytest.mark.parametrize(
    ("kind", "files", "fields"),
    [
        pytest.param(HAND_WRITTEN, ["db", mount_in_other_service("db")], {}, id="a database has its file elsewhere"),
        pytest.param(
            WITHOUT_PEERS, [], {"inactive_services": ("db",)}, id="an inactive service beside nodes without data directories"
        ),
    ],
)
def test_a_service_that_has_no_data_of_a_node_gets_no_note(tmp_path, progress, kind, files, fields):
    make_files(tmp_path, *files)
    removal.start_fresh(sketch_project(tmp_path, 2, kind, **fields), [])
    assert progress == []


# --- `down -v`, a removed member, and a recovery ---


@pytest.mark.parametrize(
    ("kind", "files", "removed", "left"),
    [
        pytest.param(
            BUILT_IN, [f"{FIRST}/", f"{THIRD}/state"], [FIRST, THIRD], [], id="the journal of a former member goes too"
        ),
        pytest.param(EDITED, [f"{FIRST}/"], [], [], id="custom nodes that have stored nothing keep their directories"),
        pytest.param(EDITED, [f"{FIRST}/term"], [FIRST], [], id="a custom node has stored its term"),
        pytest.param(
            BUILT_IN,
            [f"{FIRST}/state", f"{FIRST}/{OLD}/state", "x/a", f"{FIRST}/x>x"],
            [FIRST],
            [f"{FIRST}/{OLD}/state", "x/a"],
            id="data that was moved aside and the target of a link stay",
        ),
        pytest.param(BUILT_IN, ["disk/state", f"{FIRST}>disk"], [], ["disk/state"], id="a journal is linked to another disk"),
        pytest.param(
            BUILT_IN,
            [".votesync/disk/state", f"{FIRST}>.votesync/disk"],
            [FIRST],
            [],
            id="a journal is linked to another place in .votesync",
        ),
    ],
)
def test_down_with_volumes_deletes_only_journals_inside_the_state_directory(tmp_path, kind, files, removed, left):
    """What a link leads to outside of `.votesync` is not votesync's to delete.

    The empty directories of custom nodes stay as the proof that these nodes have lost nothing, and can continue the file.
    """
    make_files(tmp_path, FILE, *files)
    assert name_paths(tmp_path, removal.remove_journals(sketch_project(tmp_path, 2, kind))) == removed
    assert list_files(tmp_path) == {FILE, *left}


def test_the_file_is_synced_when_the_journals_are_deleted(tmp_path, monkeypatch):
    make_files(tmp_path, FILE, f"{FIRST}/state")
    is_synced = watch_syncs(monkeypatch)
    removal.remove_journals(sketch_project(tmp_path))
    assert is_synced(tmp_path / FILE)


def test_down_with_volumes_names_what_another_service_mounts(tmp_path, progress):
    make_files(tmp_path, f"{FIRST}/db", mount_in_other_service(f"{FIRST}/db"))
    assert removal.remove_journals(sketch_project(tmp_path)) == []
    assert f"another service mounts it: {FIRST}/db." in progress[0]


@pytest.mark.parametrize(
    ("files", "name", "left"),
    [
        pytest.param(["disk/a", f"{DATA}>disk"], f"{DATA}/a", [], id="a file below a linked data directory is deleted"),
        pytest.param(
            ["mine", f"{HISTORY}/a>mine"],
            f"{HISTORY}/a",
            ["mine"],
            id="a link among the histories is deleted without its target",
        ),
    ],
)
def test_a_link_in_the_cluster_s_directories_is_the_cluster_s_wherever_it_leads(tmp_path, files, name, left):
    make_files(tmp_path, *files)
    removal.delete_data(sketch_project(tmp_path), tmp_path / name)
    assert list_files(tmp_path) == set(left)


@pytest.mark.parametrize(
    ("remove", "project", "files", "deleted"),
    [
        pytest.param(removal.remove_markers, {}, [f"{FILE}="], [f"{MARKERS}/node_0"], id="the markers go if the file is empty"),
        pytest.param(
            removal.remove_markers,
            {},
            [f"{FILE}=", "shared_data/node_1/output.txt"],
            [],
            id="the markers stay while a node has a copy of the file",
        ),
        pytest.param(removal.remove_markers, {"nodes": 0}, [], [], id="the markers stay if the compose file is missing"),
        pytest.param(removal.clear_member_count, {}, [], [f"{DATA}/members"], id="the member count goes if no journal is left"),
        pytest.param(
            removal.clear_member_count, {}, [f"{FIRST}/state"], [], id="the member count stays while a journal exists"
        ),
        pytest.param(
            removal.clear_member_count,
            {"kind": WITHOUT_PEERS},
            [],
            [],
            id="the member count stays if the roles are only assumed",
        ),
        pytest.param(
            removal.clear_member_count, {"nodes": 0}, [], [], id="the member count stays if the compose file is missing"
        ),
        pytest.param(removal.discard_recovery_plan, {}, [], [], id="the files of a recovery stay if no plan describes them"),
        pytest.param(
            removal.discard_recovery_plan,
            {},
            ['.votesync/recovery/plan.json={"generation": 0}'],
            [],
            id="a plan stays once the cluster has its generation",
        ),
        pytest.param(
            removal.discard_recovery_plan,
            {},
            ['.votesync/recovery/plan.json={"generation": 1}'],
            [".votesync/recovery/plan.json", ".votesync/recovery/output.txt"],
            id="a plan whose installation has not begun goes with its files",
        ),
    ],
)
def test_a_record_is_deleted_only_when_it_protects_nothing(tmp_path, remove, project, files, deleted):
    """Markers keep nodes that have lost their journals from starting on the file, so they stay while it may have content.

    The member count keeps a cluster of another size off the journals, and a plan is needed to finish a recovery that has begun.
    Without a compose file that declares the nodes, it is unknown whether a file or a journal is left.
    """
    # Two built-in nodes have left a marker file, their member count, a file of a recovery, and the other `files`.
    make_files(tmp_path, f"{MARKERS}/node_0", f"{DATA}/members", ".votesync/recovery/output.txt", *files)
    before = list_files(tmp_path)
    remove(sketch_project(tmp_path, **project))
    assert before - list_files(tmp_path) == set(deleted)


def test_the_journal_of_a_former_member_is_kept(tmp_path, progress):
    make_files(tmp_path, f"{THIRD}/state")
    removal.retire_journal(sketch_project(tmp_path), "cluster_sync_3", 2)
    assert set(map(hide_time, list_files(tmp_path))) == {".votesync/old-T/cluster_sync_3/state", f"{MARKERS}/node_2"}
    assert list(map(hide_time, progress)) == [f"Moved {THIRD} to .votesync/old-T/cluster_sync_3."]
