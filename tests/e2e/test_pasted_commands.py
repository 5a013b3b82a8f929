"""Printed commands act on the same project when a shell runs them: from another directory, with a name, with a space."""

import json
import os
import secrets
import shlex
import subprocess

import pytest

from tests.support.cli import install_script, votesync
from tests.support.waiting import LIMIT
from votesync_cli.output.advice import COMMAND_PATTERN


class Shell:
    """A user in an empty directory, who names a project elsewhere in every command."""

    def __init__(self, root):
        self.directory = root / "elsewhere"
        self.directory.mkdir()
        (root / "my lab").mkdir()
        self.name = f"pasted-{secrets.token_hex(3)}"
        self.options = ["-p", self.name, "--file", "../my lab/compose.yml"]
        self.path = install_script(root)

    def type(self, line, code=0):
        """Run a command with the project's options, and return the commands that it suggests."""
        done = votesync(self.directory, *shlex.split(line), *self.options, code=code)
        suggested = [command.strip("`") for command in COMMAND_PATTERN.findall(done.stdout + done.stderr)]
        for command in suggested:
            assert shlex.join(self.options) in command, f"`{line}` suggests `{command}`"
        return suggested

    def paste(self, suggested, start):
        """Run the suggested command that starts with these words in a shell, and return its output."""
        command = next(command for command in suggested if command.startswith(f"votesync {start}"))
        environment = os.environ | {"PATH": self.path}
        done = subprocess.run(
            command, shell=True, cwd=self.directory, env=environment, capture_output=True, text=True, timeout=LIMIT, check=False
        )
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        assert not list(self.directory.iterdir()), f"{command} has started another project"
        return done.stdout

    def list_states(self):
        rows = votesync(self.directory, "ps", "--json", *self.options).stdout.splitlines()
        return [json.loads(row)["state"] for row in rows]


@pytest.fixture
def shell(tmp_path):
    shell = Shell(tmp_path)
    yield shell
    shell.type("down --no-keep")


def test_pasted_commands_act_on_the_project_that_suggested_them(shell):
    shell.paste(shell.type("generate --nodes 3 --clients 0 --no-faults --engine local"), "up")
    assert shell.list_states() == ["running"] * 3

    shell.type("send hello")
    shell.paste(shell.type("fault drop 1", code=1), "up --faults")
    shell.type("fault drop 1")

    shell.type("stop 1")
    shell.paste(shell.type("send --node 1 --no-failover text", code=1), "start 1")
    assert shell.list_states() == ["running"] * 3

    shell.type("stop all")
    shell.paste(shell.type("status", code=1), "up")
    assert shell.list_states() == ["running"] * 3

    assert shell.name in shell.paste(shell.type("down"), "runs show")
    assert "PASS" in shell.paste(shell.type("runs show"), "verify")
