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
    [
        pytest.param(["cluster_sync_1"], ["a"], None, id="the project's own node has the lock"),
        pytest.param([], ["lab"], "", id="a project of an unknown name has the lock"),
        pytest.param(["cluster_sync_2"], ["lab", "x", "y"], "x", id="other projects are recorded in the directory"),
    ],
)
def test_a_locked_journal_of_a_node_that_does_not_run_is_another_project_s(tmp_path, running, projects, user):
    """Only a running node holds that lock. The result is the other project's name, "" if that is unknown, or None."""
    project = change_service(sketch_project(tmp_path, 3), 2, volumes=())
    make_files(tmp_path, *(f".votesync/engine-{name}" for name in projects))
    with lock_data_dir(tmp_path / FIRST):
        assert journals.find_other_user(project, running) == user


@pytest.mark.parametrize(
    ("kind", "files", "lost"),
    [
        pytest.param(BUILT_IN, [FILE], (), id="a file without marker files"),
        pytest.param(BUILT_IN, [f"{MARKERS}/node_1"], (1,), id="the data directory of a marked node is gone"),
        pytest.param(
            BUILT_IN,
            [f"{MARKERS}/node_0=replaced\n", f"{MARKERS}/node_1"],
            (1,),
            id="one of two marked journals was replaced on purpose",
        ),
        pytest.param(BUILT_IN, [f"{MARKERS}/node_1", f"{SECOND}/state"], (), id="the state file is left"),
        pytest.param(BUILT_IN, [f"{MARKERS}/node_1", f"{SECOND}/journal/1.log"], (), id="a segment is left"),
        pytest.param(
            BUILT_IN,
            [f"{MARKERS}/node_1", f"{SECOND}/journal/", f"{SECOND}/lock"],
            (1,),
            id="only an empty directory and the lock are left",
        ),
        pytest.param(EDITED, [], (), id="the user's nodes have never written"),
        pytest.param(EDITED, [FILE], (0, 1), id="the user's nodes have a file, but their directories are gone"),
        pytest.param(EDITED, [FILE, f"{FIRST}/"], (), id="the user's nodes keep nothing in their directories"),
        pytest.param(WITHOUT_PEERS, [FILE], (), id="services without peers have no data directories"),
        pytest.param(LINKED, [FILE, f"{FIRST}/"], (0, 1), id="generate has created the empty directory again"),
        pytest.param(LINKED, [FILE, f"{FIRST}/term"], (), id="a linked node has kept its data"),
        pytest.param(
            LINKED, [FILE, f"{FIRST}/", f"{DATA}/members=2 2"], (), id="up has started linked nodes that keep nothing"
        ),
        pytest.param(
            LINKED,
            [FILE, f"{FIRST}/", f"{DATA}/links/{LINKS_HOST_FILE}"],
            (),
            id="Compose has started linked nodes that keep nothing",
        ),
    ],
)
def test_a_journal_is_lost_only_if_something_shows_that_it_existed(tmp_path, kind, files, lost):
    """A built-in node leaves a marker file beside the shared file, which shows that it had a journal.

    The user's nodes leave none, and may need no data. So they count as lost only if there is a file, and nothing is left of the
    cluster that wrote it.
    """
    make_files(tmp_path, *files)
    assert journals.find_lost_journals(sketch_project(tmp_path, 2, kind)) == lost


@pytest.mark.parametrize(
    ("files", "has_run"),
    [
        pytest.param([f"{FIRST}/state=term 3"], False, id="the user's node has a file named state"),
        pytest.param([f"{FIRST}/state=VSST"], True, id="a state file with our header"),
        pytest.param([f"{FIRST}/promised=VSW"], True, id="a record of promises with our header"),
        pytest.param([f"{MARKERS}/node_0={IDENTITY}"], True, id="only the marker file is left"),
        pytest.param([f"{MARKERS}/node_0={IDENTITY}", f"{FIRST}/.DS_Store"], True, id="a marker file and a hidden file"),
        pytest.param(
            [f"{MARKERS}/node_0={IDENTITY}", f"{FIRST}/term"], False, id="the user's node has run since the marker file"
        ),
    ],
)
def test_the_built_in_node_is_recognized_by_the_content_of_its_files(tmp_path, files, has_run):
    """Another program may use the same file names.

    A marker file outlives the journal, so it counts only until another program writes to the data directory.
    """
    make_files(tmp_path, *files)
    assert has_run_own_node(sketch_project(tmp_path).nodes[0]) is has_run


@pytest.mark.parametrize(
    ("markers", "cluster"),
    [
        pytest.param([], None, id="no cluster has run"),
        pytest.param(["a/node_0", "a/node_1", "b/"], ("a", 2), id="one cluster of two nodes"),
        pytest.param(["a/node_0", "b/node_0"], None, id="two clusters have used the directory"),
    ],
)
def test_marker_files_name_a_cluster_only_if_there_is_one(tmp_path, markers, cluster):
    make_files(tmp_path / ".votesync", *markers)
    assert journals.find_marked_cluster(tmp_path) == cluster


@pytest.mark.parametrize(
    ("record", "journals_of", "members", "initial"),
    [
        pytest.param("", [], 0, None, id="no cluster has run"),
        pytest.param("6 4", [0], 6, 4, id="the cluster has grown to six"),
        pytest.param("", [0], 4, 4, id="Compose has started the cluster, and recorded nothing"),
        pytest.param("6 6", [0], 4, 4, id="the journal of a first member contradicts the record"),
        pytest.param("6 6", [5], 6, 6, id="the journal of one later member proves nothing"),
        pytest.param("6 6", [4, 5], 4, 4, id="the journals of two later members contradict the record"),
    ],
)
def test_the_recorded_number_of_members_counts_unless_the_journals_contradict_it(
    tmp_path, record, journals_of, members, initial
):
    """A journal that does not list its own node among the first members proves nothing alone.

    The record has the present and the initial number. Each journal says that the cluster began with four nodes.
    """
    project = sketch_project(tmp_path)
    make_files(tmp_path, f"{DATA}/members={record}")
    for node in journals_of:
        write(tmp_path / DATA, node, [], 0, nodes=4)
    assert journals.count_members(project) == members
    assert journals.initial_member_count(project.state_dir) == initial


def test_a_node_that_has_yet_to_leave_a_shrinking_cluster_counts_as_a_member(tmp_path):
    make_files(tmp_path, f"{DATA}/members=2 4")
    write(tmp_path / DATA, 3, [], 0, nodes=4)
    assert journals.count_members(sketch_project(tmp_path, 2, settings={"first": 4})) == 3


@pytest.mark.parametrize(
    ("kind", "settings", "record"),
    [
        pytest.param(BUILT_IN, {}, "2 2\n", id="a cluster of two"),
        pytest.param(BUILT_IN, {"first": 4}, "2 4\n", id="a cluster that has shrunk from four"),
        pytest.param(WITHOUT_PEERS, {}, "9 9", id="services without peers leave the record of another cluster"),
    ],
)
def test_the_number_of_members_is_recorded_for_declared_nodes(tmp_path, kind, settings, record):
    make_files(tmp_path, f"{DATA}/members=9 9")
    journals.record_member_count(sketch_project(tmp_path, 2, kind, settings=settings))
    assert (tmp_path / DATA / "members").read_text() == record


@pytest.mark.parametrize(
    ("kind", "copies", "stale"),
    [
        pytest.param(BUILT_IN, False, ["shared_data/node_7/output.txt"], id="a copy is left after a change to one file"),
        pytest.param(BUILT_IN, True, [FILE], id="the shared file is left after a change to copies"),
        pytest.param(HAND_WRITTEN, False, [], id="a hand-written project has no modes"),
    ],
)
def test_a_file_of_the_other_mode_is_stale_unless_a_node_writes_it(tmp_path, kind, copies, stale):
    make_files(tmp_path, FILE, "shared_data/node_7/output.txt", f"shared_data/node_8/output.txt>{FILE}")
    assert name_paths(tmp_path, journals.stale_outputs(sketch_project(tmp_path, 2, kind, copies=copies))) == stale


def test_a_recovery_forgets_the_size_of_the_old_file(tmp_path):
    make_files(tmp_path, f"{MARKERS}/stopped-1-9-800")
    journals.mark_recovered(sketch_project(tmp_path, 3), {})
    assert not (tmp_path / MARKERS / "stopped-1-9-800").exists()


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
