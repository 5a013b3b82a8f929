"""Help, and the suggestions for a mistyped command."""

import pytest

from tests.support.cli import python, votesync
from votesync_cli.commands.app import COMMANDS
from votesync_cli.commands.options import parse_timeout


@pytest.mark.parametrize(
    ("words", "shown", "heavy"),
    [
        ([], COMMANDS, {"rich", "yaml", "jinja2", "docker", "asyncio", "logging"}),
        (["up"], ["Create and start"], {"pydantic", "docker", "urllib3"}),
    ],
)
def test_help_imports_nothing_heavy(words, shown, heavy):
    program = "import sys; from votesync_cli.commands.app import app; app(standalone_mode=False); print(*sys.modules)"
    *lines, loaded = python("-c", program, *words, "--help").stdout.splitlines()
    assert heavy.isdisjoint(loaded.split())
    assert all(any(text in line for line in lines) for text in shown)


def test_help_shows_arguments_as_they_are_typed(tmp_path):
    assert votesync(tmp_path, "send", "--help").stdout.startswith("Usage: votesync send [OPTIONS] [LINE]...\n")


def test_a_mistyped_command_gets_a_suggestion(tmp_path):
    assert "Did you mean 'votesync status'?" in votesync(tmp_path, "statsu", code=2).stderr
    assert "Did you mean '--nodes 5'?" in votesync(tmp_path, "up", "--node", "5", code=2).stderr
    unquoted = votesync(tmp_path, "up", "--node", "python", "my_node.py", "--nodes", "3", code=2).stderr
    assert 'in quotes: --node "python my_node.py"' in unquoted
    votesync(tmp_path, "--engine", "local", "up", "--node", "python my_node.py", "-N", "3", "--dry-run")


def test_a_mistyped_role_gets_a_suggestion(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1")
    assert "Did you mean leader?" in votesync(tmp_path, "--engine", "local", "kill", "laeder", code=2).stderr


def test_text_may_begin_with_a_dash(tmp_path):
    done = votesync(tmp_path, "send", "- milk", "-> done", "--node", "-1", "---", code=2)
    assert "No such option" not in done.stderr
    assert "compose.yml" in done.stderr, "there is none"


def test_habits_of_compose_users_work_or_get_a_hint(tmp_path):
    assert "cluster_sync_3" in votesync(tmp_path, "up", "-d", "-N", "3", "--engine", "local", "--dry-run").stdout
    assert "Did you mean '--nodes'?" in votesync(tmp_path, "up", "-n", "3", code=2).stderr


def test_a_timeout_may_have_a_unit():
    assert [parse_timeout(text) for text in ("90", "1m30s", "500ms", "0s", "1e2")] == [90, 90, 0.5, 0, 100]
