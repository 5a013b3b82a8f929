"""A rollback of `up` leaves exactly the compose files that were there, with the same bytes."""

import shutil

import pytest

from tests.support.cli import ROOT, votesync

FAILING_UP = "up", "--engine", "local", "--clients", "6", "--timeout", "0.000001"


def read_compose_files(directory):
    return {path.name: path.read_bytes() for path in directory.glob("*compose*")}


def test_the_file_beside_a_pinned_one_is_removed(tmp_path):
    shutil.copy(ROOT / "docker-compose.yml", tmp_path)
    (tmp_path / "node_runtime").mkdir()
    before = read_compose_files(tmp_path)
    assert "Restored the previous docker-compose.yml" in votesync(tmp_path, *FAILING_UP, code=124).stderr
    assert read_compose_files(tmp_path) == before


@pytest.mark.parametrize("has_backup", [False, True])
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_an_edited_file_and_its_backup_get_their_bytes_back(tmp_path, encoding, has_backup):
    votesync(tmp_path, "generate")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text("utf-8") + "# mine\n", encoding, newline="\r\n")
    if has_backup:
        (tmp_path / "compose.yml.old").write_bytes(b"# an earlier edit\n")
    before = read_compose_files(tmp_path)
    votesync(tmp_path, *FAILING_UP, "--force", code=124)
    assert read_compose_files(tmp_path) == before


def test_the_first_file_of_a_project_stays(tmp_path):
    votesync(tmp_path, *FAILING_UP, code=124)
    assert list(read_compose_files(tmp_path)) == ["compose.yml"]
