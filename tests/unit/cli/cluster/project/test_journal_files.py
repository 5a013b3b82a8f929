"""What the files of a project say about its journals: which exist, which are lost, and which a running node uses."""

from dataclasses import replace

import pytest

from node_runtime.protocol.layout import LINKS_HOST_FILE
from tests.support.journal_builders import write
from tests.support.sketches import DATA, FILE, MARKERS, change_service, lock_data_dir, make_files, name_paths, sketch_project
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.node_kinds import EDITED, HAND_WRITTEN, LINKED, WITHOUT_PEERS
from votesync_cli.cluster.project.own_records import has_run_own_node
from votesync_cli.cluster.project.services import BUILT_IN

FIRST, SECOND, THIRD = (f"{DATA}/cluster_sync_{number}" for number in (1, 2, 3))
IDENTITY = "ab" * 16


def test_the_journal_of_a_running_node_that_has_left_the_file_is_not_the_project_s_to_move(tmp_path):
    project = sketch_project(tmp_path, 1, clients=1)
    make_files(tmp_path, f"{SECOND}/state", f"{THIRD}/state")
    with lock_data_dir(tmp_path / SECOND):
        assert sorted(name_paths(tmp_path, journals.list_data_dirs(project).values())) == [FIRST, THIRD]
    assert len(journals.list_data_dirs(project)) == 3
    assert journals.list_data_dirs(sketch_project(tmp_path, 0)) == {}


@pytest.mark.parametrize(
    ("running", "projects", "user"),
    [(["cluster_sync_1"], ["a"], None), ([], ["lab"], ""), (["cluster_sync_2"], ["lab", "x", "y"], "x")],
)
def test_a_locked_journal_of_a_node_that_does_not_run_is_another_project_s(tmp_path, running, projects, user):
    project = change_service(sketch_project(tmp_path, 3), 2, volumes=())
    make_files(tmp_path, *(f".votesync/engine-{name}" for name in projects))
    with lock_data_dir(tmp_path / FIRST):
        assert journals.find_other_user(project, running) == user


@pytest.mark.parametrize(
    ("kind", "files", "lost"),
    [
        (BUILT_IN, [FILE], ()),
        (BUILT_IN, [f"{MARKERS}/node_1"], (1,)),
        (BUILT_IN, [f"{MARKERS}/node_0=replaced\n", f"{MARKERS}/node_1"], (1,)),
        (BUILT_IN, [f"{MARKERS}/node_0", f"{MARKERS}/node_1=replaced\n"], (0,)),
        (BUILT_IN, [f"{MARKERS}/node_1", f"{SECOND}/state"], ()),
        (BUILT_IN, [f"{MARKERS}/node_1", f"{SECOND}/journal/1.log"], ()),
        (BUILT_IN, [f"{MARKERS}/node_1", f"{SECOND}/journal/", f"{SECOND}/lock"], (1,)),
        (BUILT_IN, [f"{MARKERS}/node_1", SECOND], ()),
        (EDITED, [], ()),
        (EDITED, [FILE], (0, 1)),
        (EDITED, [FILE, f"{FIRST}/"], ()),
        (WITHOUT_PEERS, [FILE], ()),
        (LINKED, [FILE, f"{FIRST}/"], (0, 1)),
        (LINKED, [FILE, f"{FIRST}/term"], ()),
        (LINKED, [FILE, f"{FIRST}/", f"{DATA}/members=2 2"], ()),
        (LINKED, [FILE, f"{FIRST}/", f"{DATA}/links/{LINKS_HOST_FILE}"], ()),
    ],
)
def test_a_journal_is_lost_only_if_something_shows_that_it_existed(tmp_path, kind, files, lost):
    make_files(tmp_path, *files)
    assert journals.find_lost_journals(sketch_project(tmp_path, 2, kind)) == lost


@pytest.mark.parametrize(
    ("files", "variables", "has_data", "has_run"),
    [
        ([f"{FIRST}/state"], {}, False, False),
        ([f"{FIRST}/state=VSST", f"{SECOND}/"], {}, True, True),
        ([f"{FIRST}/promised=VSW"], {}, True, True),
        ([f"{MARKERS}/node_0={IDENTITY}"], {}, True, True),
        ([f"{MARKERS}/node_0={IDENTITY}", f"{FIRST}/.hidden"], {}, True, True),
        ([f"{MARKERS}/node_0={IDENTITY}", f"{FIRST}/.hidden", f"{FIRST}/term"], {}, True, False),
        ([f"{MARKERS}/node_0={IDENTITY}"], {"DATA_DIR": "/unmounted"}, True, False),
        ([f"{MARKERS}/node_0={IDENTITY}"], {"MARKS_DIR": "/unmounted"}, True, False),
        ([f"{MARKERS}/node_0=other"], {}, True, False),
    ],
)
def test_the_files_of_the_built_in_node_are_recognized(tmp_path, files, variables, has_data, has_run):
    make_files(tmp_path, *files)
    project = sketch_project(tmp_path)
    node = replace(project.nodes[0], environment=project.nodes[0].environment | variables)
    assert (journals.has_votesync_data(project), has_run_own_node(node)) == (has_data, has_run)


@pytest.mark.parametrize(
    ("markers", "cluster"), [([], None), (["a/node_0", "a/node_1", "b/"], ("a", 2)), (["a/node_0", "b/node_0"], None)]
)
def test_marker_files_name_a_cluster_only_if_there_is_one(tmp_path, markers, cluster):
    make_files(tmp_path / ".votesync", *markers)
    assert journals.find_marked_cluster(tmp_path) == cluster


@pytest.mark.parametrize(
    ("record", "owners", "settings", "members", "present", "initial", "is_lost"),
    [
        ("", [], {}, 0, 0, None, False),
        ("6 4", [], {}, 6, 0, 4, False),
        ("6 4", [0], {}, 6, 6, 4, False),
        ("", [0], {}, 4, 4, 4, True),
        pytest.param("6 6", [0], {}, 4, 4, 4, True, id="contradicted"),
        pytest.param("6 6", [5], {}, 6, 6, 6, False, id="one later member"),
        pytest.param("6 6", [4, 5], {}, 4, 4, 4, False, id="two later members"),
        ("6 4", [0], {"first": 4}, 6, 6, 4, False),
        pytest.param("2 4", [0, 3], {"first": 4}, 3, 2, 4, False, id="one has yet to leave"),
    ],
)
def test_the_members_of_a_cluster_that_began_with_four(tmp_path, record, owners, settings, members, present, initial, is_lost):
    project = sketch_project(tmp_path, settings=settings)
    make_files(tmp_path, f"{DATA}/members={record}")
    for node in owners:
        write(tmp_path / DATA, node, [], 0, nodes=4)
    assert (journals.count_members(project), journals.count_present_members(project)) == (members, present)
    assert (journals.initial_member_count(project.state_dir), journals.has_lost_member_count(project)) == (initial, is_lost)


@pytest.mark.parametrize(
    ("kind", "settings", "record"), [(BUILT_IN, {}, "2 2\n"), (BUILT_IN, {"first": 4}, "2 4\n"), (WITHOUT_PEERS, {}, "9 9")]
)
def test_the_number_of_members_is_recorded_for_declared_nodes(tmp_path, kind, settings, record):
    make_files(tmp_path, f"{DATA}/members=9 9")
    journals.record_member_count(sketch_project(tmp_path, 2, kind, settings=settings))
    assert (tmp_path / DATA / "members").read_text() == record


@pytest.mark.parametrize(
    ("kind", "copies", "stale"),
    [(BUILT_IN, False, ["shared_data/node_7/output.txt"]), (BUILT_IN, True, [FILE]), (HAND_WRITTEN, False, [])],
)
def test_a_file_of_the_other_mode_is_stale_unless_a_node_writes_it(tmp_path, kind, copies, stale):
    make_files(tmp_path, FILE, "shared_data/node_7/output.txt", f"shared_data/node_8/output.txt>{FILE}")
    assert name_paths(tmp_path, journals.stale_outputs(sketch_project(tmp_path, 2, kind, copies=copies))) == stale


def test_a_recovery_supersedes_every_marked_journal(tmp_path):
    project = sketch_project(tmp_path, 3)
    make_files(tmp_path, f"{MARKERS}/node_1={IDENTITY}\n")
    journals.mark_recovered(project, {"cluster_sync_1": IDENTITY})
    assert journals.is_fresh(replace(project.nodes[0], volumes=()))
    assert [journals.is_superseded(project, node, bytes.fromhex(IDENTITY)) for node in range(3)] == [False, True, False]
    assert journals.is_superseded(project, 0, bytes(16))


def test_a_later_name_sorts_after_an_earlier_one():
    assert journals.timestamp() < journals.timestamp(3600)


def test_a_journal_that_has_replaced_the_last_node_s_does_not_shrink_the_cluster(tmp_path):
    write(tmp_path / DATA, 0, [], 0, nodes=4)
    write(tmp_path / DATA, 3, [], 0, nodes=3)
    assert journals.initial_member_count(tmp_path / ".votesync") == 4
