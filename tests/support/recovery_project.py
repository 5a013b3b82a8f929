"""A real cluster whose nodes a test can lose together with their data."""

import secrets
import shutil

import pytest

from tests.e2e.workspace import Workspace
from tests.support.waiting import LIMIT


class Project(Workspace):
    """Three nodes and one client that sends ten messages each time it starts."""

    engine = "local"

    def up(self, *options, code=0):
        return self.cli("up", "--engine", self.engine, "--timeout", str(LIMIT), *options, code=code)

    def start(self, *options):
        self.up("--nodes", "3", "--clients", "1", "--messages", "10", *options)
        self.cli("wait")

    def send_more(self):
        self.cli("start", "clients")
        self.cli("wait")

    def data(self, node):
        return self.directory / ".votesync" / "data" / f"cluster_sync_{node + 1}"

    def lose(self, *nodes):
        """Kill nodes, and move their journals and copies out of the project."""
        self.cli("kill", *map(str, nodes))
        for node in nodes:
            self.data(node).rename(self.directory.parent / f"lost-{node}")
            shutil.rmtree(self.directory / "shared_data" / f"node_{node}", ignore_errors=True)

    def texts(self):
        return [int(line.rpartition(" ")[2]) for line in self.cli("file").stdout.splitlines() if line.startswith("Mensagem")]

    def verdicts(self):
        return {row["rule"]: row["status"] for row in self.rows("verify") if "rule" in row}


@pytest.fixture
def project(request, tmp_path):
    engine = getattr(request, "param", "local")
    variables = {"VOTESYNC_BASE_IMAGE": request.getfixturevalue("base_image")} if engine == "docker" else {}
    made = Project(tmp_path / f"recover{secrets.token_hex(3)}", **variables)
    made.engine = engine
    yield made
    made.cli("down", "--no-keep", "--engine", engine, code=None)
