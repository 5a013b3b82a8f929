"""Which project a command finds from a subdirectory."""

import pytest

from tests.support.cli import votesync


@pytest.fixture
def subdirectory(tmp_path):
    """An empty directory, two levels below a project of two nodes."""
    votesync(tmp_path, "generate", "--nodes", "2", "--engine", "local")
    (tmp_path / "a" / "b").mkdir(parents=True)
    return tmp_path / "a" / "b"


def count_planned_nodes(directory, *words):
    return votesync(directory, "up", "--engine", "local", "--dry-run", *words).stdout.count("cluster_sync_")


def test_a_subdirectory_belongs_to_the_project_above(subdirectory):
    assert count_planned_nodes(subdirectory) == 2
    assert "above this directory" in votesync(subdirectory, "down", "-v", "--engine", "local", code=2).stderr
    assert list(subdirectory.iterdir()) == []


def test_the_shared_directory_with_its_marker_files_is_no_project_of_its_own(subdirectory, tmp_path):
    (tmp_path / "shared_data" / ".votesync").mkdir(exist_ok=True)
    assert count_planned_nodes(tmp_path / "shared_data") == 2


def test_settings_in_a_subdirectory_describe_a_project_of_its_own(subdirectory, tmp_path):
    above = (tmp_path / "compose.yml").read_text()
    assert count_planned_nodes(subdirectory, "--messages", "3") == 5
    assert str(tmp_path) in votesync(subdirectory, "generate", "--nodes", "3", "--engine", "local").stderr
    assert count_planned_nodes(subdirectory) == 3
    assert (tmp_path / "compose.yml").read_text() == above


@pytest.mark.parametrize("name", ["compose.yaml", "shared_data"])
def test_the_search_ends_at_the_files_of_anything_else(subdirectory, name):
    (subdirectory.parent / name).touch()
    assert count_planned_nodes(subdirectory) == 5
