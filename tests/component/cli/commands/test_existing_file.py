"""What `generate` and `up` do with the compose file that is there."""

import pytest

from tests.support.cli import votesync


@pytest.mark.parametrize("edit", [b"# mine\n", None])
def test_generate_never_overwrites_a_foreign_file(tmp_path, edit):
    file = tmp_path / "compose.yml"
    if edit is None:
        file.write_bytes(b"services: {web: {image: nginx}}\n")
    else:
        votesync(tmp_path, "generate")
        file.write_bytes(file.read_bytes() + edit)
    before = file.read_bytes()
    refused = votesync(tmp_path, "generate", "--nodes", "7", code=2)
    assert "--force" in refused.stderr
    assert file.read_bytes() == before
    votesync(tmp_path, "generate", "--nodes", "7", "--force")
    assert file.read_bytes() != before
    assert (tmp_path / "compose.yml.old").read_bytes() == before


@pytest.mark.parametrize("name", ["compose.yaml", "docker-compose.yml", "a link"])
def test_the_compose_file_that_is_there_is_the_one_that_is_edited(tmp_path, name):
    votesync(tmp_path, "generate", "--nodes", "2")
    file = tmp_path / "compose.yml"
    if name == "a link":
        (tmp_path / "elsewhere").mkdir()
        file = file.rename(tmp_path / "elsewhere" / "votes.yml")
        (tmp_path / "compose.yml").symlink_to(file)
    else:
        file = file.rename(tmp_path / name)
    before = sorted(tmp_path.rglob("*.y*ml"))
    votesync(tmp_path, "generate", "--nodes", "3")
    assert "cluster_sync_3" in file.read_text("utf-8")
    assert sorted(tmp_path.rglob("*.y*ml")) == before
    assert not list((tmp_path / "elsewhere").glob("[!v]*")), "directories are where the link is, as for docker compose"


def test_overrides_and_variables_decide_what_runs(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1", "--clients", "1")
    (tmp_path / "compose.override.yml").write_text(
        "services:\n  client_1: {environment: {MESSAGES: '${HOW_MANY:-1}', MESAGES: 1}}\n"
    )
    (tmp_path / ".env").write_text("HOW_MANY=many\n")
    refused = votesync(tmp_path, "up", "--dry-run", "--engine", "local", code=2).stderr
    assert "compose.override.yml:2: client_1: MESSAGES cannot be 'many'" in refused
    (tmp_path / ".env").write_text("HOW_MANY=7\n")
    assert "compose.override.yml:2: client_1: the variable MESAGES" in votesync(tmp_path, "generate").stderr


def test_up_asks_before_it_replaces_an_edited_file(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "3")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text().replace('MESSAGES: "50"', 'MESSAGES: "9"'))
    before = file.read_bytes()
    refused = votesync(tmp_path, "up", "--engine", "local", "--nodes", "5", "--dry-run", code=2)
    assert "--nodes would replace" in refused.stderr
    assert "--force" in refused.stderr
    votesync(tmp_path, "up", "--engine", "local", "--nodes", "3", "--dry-run")
    votesync(tmp_path, "up", "--engine", "local", "--dry-run")
    assert file.read_bytes() == before


def test_an_invalid_file_is_reported_with_its_line(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "2")
    file = tmp_path / "compose.yml"
    text = file.read_text().replace('PORT: "5001"', "PORT: none")
    file.write_text(text)
    line = next(number for number, part in enumerate(text.splitlines(), 1) if "PORT: none" in part)
    done = votesync(tmp_path, "up", "--engine", "local", code=2)
    assert f"compose.yml:{line}: cluster_sync_2: PORT cannot be 'none'." in done.stderr


@pytest.mark.parametrize("text", [None, "services: [", "services: {web: {image: nginx}}"])
def test_down_and_ps_work_with_a_damaged_compose_file(tmp_path, text):
    if text is not None:
        (tmp_path / "compose.yml").write_text(text)
    for _ in range(2):
        assert "nothing to remove" in votesync(tmp_path, "down", "--engine", "local").stdout
    assert votesync(tmp_path, "ps", "--engine", "local", "--json").stdout == ""


@pytest.mark.parametrize("options", [[], ["-v"], ["--json"], ["--file", "compose.yml"]], ids=str)
def test_down_says_that_a_directory_has_no_project(tmp_path, options):
    done = votesync(tmp_path, "down", "--engine", "local", *options, code=0)
    assert f"There is no {tmp_path / 'compose.yml'}." in done.stderr
    assert list(tmp_path.iterdir()) == []


def test_down_misses_no_file_in_a_project_without_services(tmp_path):
    votesync(tmp_path, "generate")
    assert "There is no" not in votesync(tmp_path, "down", "--engine", "local").stderr


def test_force_replaces_an_unreadable_file(tmp_path):
    votesync(tmp_path, "generate")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text() + "x: [\n")
    votesync(tmp_path, "up", "--engine", "local", "--nodes", "2", "--dry-run", code=2)
    done = votesync(tmp_path, "up", "--engine", "local", "--nodes", "2", "--dry-run", "--force")
    assert "4 changes" in done.stdout


def test_force_replaces_a_binary_file_and_keeps_a_copy(tmp_path):
    file, junk = tmp_path / "compose.yml", b"\xff\xfe\0junk"
    file.write_bytes(junk)
    assert "--force" in votesync(tmp_path, "generate", code=2).stderr
    votesync(tmp_path, "generate", "--force")
    assert file.read_bytes().startswith(b"# Written by votesync")
    assert (tmp_path / "compose.yml.old").read_bytes() == junk


def test_up_reports_ignored_keys_of_an_edited_file(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text() + "networks: {other: {}}\n")
    assert "votesync ignores `networks`." in votesync(tmp_path, "up", "--engine", "local", "--dry-run").stderr


def test_a_compose_file_that_notepad_saved_unchanged_is_still_ours(tmp_path):
    votesync(tmp_path, "generate")
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text("utf-8"), "utf-8-sig", newline="\r\n")
    assert "Rewrote" in votesync(tmp_path, "generate", "--nodes", "3").stderr
