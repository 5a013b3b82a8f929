"""What a missing or forbidden file counts as. The command goes on."""

import pytest

from tests.support.sketches import DATA, MARKERS, become_ordinary_user, make_files, sketch_project
from votesync_cli.cluster.project import journals, other_mounts, own_records, removal, uploads

pytestmark = pytest.mark.smoke

NODE = f"{DATA}/cluster_sync_1"


def test_a_missing_marker_file_supersedes_no_journal(tmp_path):
    assert not journals.is_superseded(sketch_project(tmp_path), 0, bytes(16))


def test_a_node_without_a_data_directory_is_new(tmp_path):
    assert journals.is_fresh(sketch_project(tmp_path).nodes[0])


def test_a_node_whose_data_directory_cannot_be_listed_is_not_taken_for_new(tmp_path):
    make_files(tmp_path, f"{NODE}=a file")
    assert not journals.is_fresh(sketch_project(tmp_path).nodes[0])


def test_a_damaged_record_leaves_the_number_of_members_unknown(tmp_path):
    make_files(tmp_path, f"{DATA}/members=two")
    assert journals.count_members(sketch_project(tmp_path)) == 0


def test_an_invalid_compose_file_has_no_other_mounts(tmp_path):
    make_files(tmp_path, "compose.yml=[")
    assert other_mounts.list_other_mounts(sketch_project(tmp_path)) == []


def test_the_marker_file_of_a_replaced_journal_still_shows_that_the_built_in_node_has_run(tmp_path):
    make_files(tmp_path, f"{MARKERS}/node_0=replaced\n")
    assert own_records.has_run_own_node(sketch_project(tmp_path).nodes[0])


def test_a_state_file_that_only_root_can_read_is_not_taken_for_the_built_in_node_s():
    with become_ordinary_user(f"{NODE}/state=VSST", of_root=[f"{NODE}/state"], mode=0o700) as directory:
        assert not journals.has_votesync_data(sketch_project(directory))


def test_a_fresh_start_is_not_undone_if_only_root_can_see_what_the_new_nodes_wrote():
    with become_ordinary_user(f"{NODE}/state=VSST", of_root=[NODE], mode=0o700) as directory:
        assert not removal.undo_fresh_start(sketch_project(directory), [])


def test_a_file_that_cannot_be_linked_is_copied(tmp_path):
    make_files(tmp_path, "source=new", "target=old")
    uploads.link_or_copy(tmp_path / "source", tmp_path / "target")
    assert (tmp_path / "target").read_text() == "new"
