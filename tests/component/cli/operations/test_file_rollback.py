"""A rollback of `up` leaves exactly the compose files that were there, with the same bytes."""

import re
import shlex
import shutil
import socket

import pytest
import yaml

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
    said = votesync(tmp_path, *FAILING_UP, code=124).stderr
    assert list(read_compose_files(tmp_path)) == ["compose.yml"]
    assert "compose.yml has kept its settings" in said
    assert "leave it out when you run `votesync generate --force --clients 6" in said


def test_a_restored_file_is_not_said_to_keep_the_settings(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "2")
    assert "has kept" not in votesync(tmp_path, *FAILING_UP, code=124).stderr


def test_each_up_that_fails_on_a_kept_port_says_how_to_drop_only_that_setting(tmp_path):
    def read_settings():
        return yaml.safe_load((tmp_path / "compose.yml").read_text("utf-8"))["x-votesync"]

    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        for options in ["--nodes", "1", "--messages", "7", "--publish", str(port)], []:
            said = votesync(tmp_path, "up", "--engine", "local", *options, code=4).stderr
            assert f"compose.yml has kept --publish {port}" in said
    before = read_settings()
    votesync(tmp_path, *shlex.split(re.search(r"`votesync (generate [^`]+)`", said)[1]))
    assert read_settings() == before | {"publish": None}
