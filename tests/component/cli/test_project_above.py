"""A command that changes a project in a directory above the current one says so on stderr."""

import pytest

from tests.support.cli import votesync

CHANGING = ["down", "kill 0", "start all", "fault hold", "fault heal", "replace 0", "recover --yes", "bench"]
CHANGING += ["runs prune --keep 0 --yes", "send text"]


@pytest.fixture
def subdirectory(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "2", "--engine", "local")
    (tmp_path / "scratch").mkdir()
    return tmp_path / "scratch"


def names_project_above(directory, command, **environment):
    done = votesync(directory, *command.split(), "--engine", "local", code=None, **environment)
    return f"Using the project in {directory.parent}, above this directory" in done.stderr


@pytest.mark.parametrize("command", CHANGING)
def test_a_command_that_changes_the_project_above_says_so(subdirectory, command):
    assert names_project_above(subdirectory, command)


@pytest.mark.parametrize("command", ["status", "recover", "fault list", "up --dry-run"])
def test_a_command_that_only_reads_does_not(subdirectory, command):
    assert not names_project_above(subdirectory, command)


def test_a_script_keeps_commands_in_their_directory_by_naming_the_file(subdirectory):
    assert not names_project_above(subdirectory, "down", COMPOSE_FILE="compose.yml")
    assert votesync(subdirectory, "down", "--engine", "local", COMPOSE_FILE="compose.yml").stdout.startswith("scratch:")
