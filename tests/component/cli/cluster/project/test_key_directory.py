"""New keys lie outside the project, each project has its own, and none is left behind or removed for another project."""

import shutil

import pytest

from tests.support.cli import votesync

PRIVATE = "generate", "--nodes", "1", "--clients", "0"


@pytest.fixture
def keys(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return tmp_path / "state/votesync/keys"


@pytest.fixture
def lab(tmp_path, keys):
    (tmp_path / "lab").mkdir()
    votesync(tmp_path / "lab", *PRIVATE)
    return tmp_path / "lab"


def read_token(project):
    return (project / ".votesync/tls/clients/token").read_text("ascii")


def copy(project):
    return shutil.copytree(project, project.with_name("copy"), symlinks=True)


def test_no_file_of_the_project_has_a_secret(lab, keys):
    (directory,) = keys.iterdir()
    assert (lab / ".votesync/tls").readlink() == directory
    assert directory.stat().st_mode & 0o077 == 0
    text = b"".join(path.read_bytes() for path in lab.rglob("*") if path.is_file())
    assert b"BEGIN PRIVATE KEY" not in text
    assert read_token(lab).strip().encode() not in text


def test_a_moved_project_keeps_its_keys_although_a_new_one_has_taken_its_place(lab):
    token = read_token(lab)
    moved = lab.rename(lab.with_name("moved"))
    lab.mkdir()
    for project in lab, moved:
        assert "access file" not in votesync(project, *PRIVATE).stderr
    assert read_token(moved) == token != read_token(lab)


def test_a_copy_gets_keys_of_its_own(lab):
    token = read_token(lab)
    other = copy(lab)
    assert "Make each access file again" in " ".join(votesync(other, *PRIVATE).stderr.split())
    assert read_token(lab) == token != read_token(other)


def test_the_copy_of_a_swarms_project_gets_a_copy_of_the_keys(lab, keys):
    (lab / ".votesync/tls/operator").mkdir()
    other = copy(lab)
    votesync(other, *PRIVATE, "--engine", "local")
    assert read_token(lab) == read_token(other)
    assert len(list(keys.iterdir())) == 2


@pytest.mark.parametrize("removes_link", [False, True])
def test_a_copy_never_removes_the_keys_of_its_original(lab, removes_link):
    token = read_token(lab)
    other = copy(lab)
    if removes_link:
        (other / ".votesync/tls").unlink()
    votesync(other, "down", "-v", "--engine", "local")
    assert read_token(lab) == token


@pytest.mark.parametrize("is_started", [False, True])
def test_a_copy_of_a_moved_project_never_removes_its_keys(lab, is_started):
    token = read_token(lab)
    moved = lab.rename(lab.with_name("moved"))
    other = copy(moved)
    if is_started:
        votesync(other, *PRIVATE)
    votesync(other, "down", "-v", "--engine", "local")
    votesync(moved, *PRIVATE)
    assert read_token(moved) == token


def test_a_move_to_another_disk_keeps_the_keys(lab):
    token = read_token(lab)
    other = copy(lab)
    shutil.rmtree(lab)
    votesync(other, *PRIVATE)
    assert read_token(other) == token


def test_a_link_that_leads_nowhere_gets_new_keys(lab, keys):
    token = read_token(lab)
    shutil.rmtree(keys)
    assert "Make each access file again" in " ".join(votesync(lab, *PRIVATE).stderr.split())
    assert read_token(lab) != token


def test_neither_new_keys_nor_down_v_leave_old_ones(lab, keys):
    token = read_token(lab)
    (lab / ".votesync/tls").unlink()
    votesync(lab, *PRIVATE)
    assert [path.read_text("ascii") for path in keys.glob("*/clients/token")] == [read_token(lab)] != [token]
    votesync(lab, "down", "-v", "--engine", "local")
    assert not list(keys.iterdir())


@pytest.mark.parametrize("replaces_keys", [False, True])
def test_a_moved_project_leaves_no_old_keys_either(lab, keys, replaces_keys):
    moved = lab.rename(lab.with_name("moved"))
    if replaces_keys:
        votesync(moved, "down", "--engine", "local")
        (moved / ".votesync/tls").unlink()
        votesync(moved, *PRIVATE)
    votesync(moved, "down", "-v", "--engine", "local")
    assert not list(keys.iterdir())


def test_a_directory_in_the_project_stays(tmp_path, keys):
    (tmp_path / ".votesync/tls").mkdir(parents=True)
    votesync(tmp_path, *PRIVATE)
    votesync(tmp_path, "down", "-v", "--engine", "local")
    assert read_token(tmp_path)
    assert not keys.exists()


def test_without_a_place_for_them_the_keys_stay_in_the_project(tmp_path, keys):
    (tmp_path / "state").touch()
    votesync(tmp_path, *PRIVATE)
    assert read_token(tmp_path)
    assert not (tmp_path / ".votesync/tls").is_symlink()
