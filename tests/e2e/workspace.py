"""A directory in which a test uses the command line, on any engine."""

import json
import os
import subprocess
import sys

from tests.support.cli import ROOT, votesync
from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import find_sources


class Workspace:
    """One project in a directory of its own. Every command gets `variables` in its environment."""

    def __init__(self, directory, **variables):
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.variables = variables
        self.output = directory / "shared_data" / "output.txt"

    @property
    def name(self):
        return self.variables.get("COMPOSE_PROJECT_NAME", self.directory.name)

    @property
    def project(self):
        return load(find_sources(self.directory / "compose.yml", {}), self.name)

    @property
    def environment(self):
        """The environment for `command`."""
        return {**os.environ, "PYTHONPATH": str(ROOT), **self.variables}

    def command(self, *words):
        """Return the arguments that run a command as a subprocess."""
        return [sys.executable, "-m", "votesync_cli", *words]

    def begin(self, *words, **streams):
        """Start a command without waiting for it; its stderr is a pipe."""
        streams = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, **streams}
        return subprocess.Popen(self.command(*words), cwd=self.directory, env=self.environment, text=True, **streams)

    def cli(self, *words, code=0):
        """Run a command and check its exit code."""
        return votesync(self.directory, *words, code=code, **self.variables)

    def rows(self, *words):
        """Return the rows of a command with --json. `status` may exit with 1, as it does during an election."""
        done = self.cli(*words, "--json", code=None if words[0] == "status" else 0)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def result(self, *words, code=0):
        """Return the last row of `verify --json`, and check the exit code."""
        return json.loads(self.cli("verify", *words, "--json", code=code).stdout.splitlines()[-1])
