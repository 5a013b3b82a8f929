"""A cluster whose compose file is lost keeps its settings while its services exist."""

import shutil
import sys

import pytest

from tests.e2e.workspace import Workspace
from tests.support.cli import ROOT

UP = "up", "--engine", "local"


@pytest.fixture
def cluster(tmp_path):
    cluster = Workspace(tmp_path)
    yield cluster
    cluster.cli("down", code=None)


def test_up_writes_the_file_of_existing_services_again_and_after_down_names_what_changes(cluster):
    file = cluster.directory / "compose.yml"
    cluster.cli(*UP, "--nodes", "1", "--clients", "0", "--tls", "--writer", "winner")
    cluster.cli(*UP, "--clients", "1", "--messages", "2")  # the run goes on, and does not record this
    text = file.read_text("utf-8")
    file.unlink()
    assert "still exists, with 2 services" in cluster.cli("status", code=2).stderr
    assert "Everything is up to date" in cluster.cli(*UP).stdout
    assert file.read_text("utf-8") == text

    file.write_text("", "utf-8")
    cluster.cli(*UP, "--force", "--clients", "0")
    assert [row["role"] for row in cluster.rows("ps")] == ["node"]

    file.unlink()
    assert "data was kept" in cluster.cli("down", "-v").stdout
    warning = cluster.cli(*UP, "--dry-run").stderr
    assert "apply: the cluster goes from 1 to 5 nodes; 5 clients will write test messages" in warning
    assert "--writer winner" in warning


def test_an_edited_file_comes_back_from_its_run(cluster):
    file = cluster.directory / "compose.yml"
    cluster.cli("generate", "--nodes", "1", "--clients", "0")
    text = file.read_text("utf-8") + "# an edit\n"
    file.write_text(text, "utf-8")
    cluster.cli(*UP)
    file.unlink()
    cluster.cli(*UP)
    assert file.read_text("utf-8") == text
    file.unlink()
    assert "lacks your other edits" in cluster.cli(*UP, "--clients", "1").stderr
    assert sorted(row["role"] for row in cluster.rows("ps")) == ["client", "node"]
    file.unlink()  # the copy in the run has no client
    assert "Everything is up to date" in cluster.cli(*UP).stdout


def test_nodes_of_the_user_say_nothing_about_the_settings_of_built_in_ones(cluster):
    shutil.copy(ROOT / "examples/nodes/ricart_agrawala.py", cluster.directory / "node.py")
    options = "--nodes", "2", "--clients", "0", "--node", "python node.py"
    cluster.cli(*UP, *options)
    (cluster.directory / "compose.yml").unlink()
    shutil.rmtree(cluster.directory / ".votesync/runs")  # as after a start by Compose
    assert "Nothing was restarted" in cluster.cli(*UP, *options).stdout


def test_the_pinned_file_of_a_clone_does_not_take_over_a_cluster_with_other_settings(cluster):
    file = cluster.directory / "compose.yml"
    for name in "docker-compose.yml", "Dockerfile":
        shutil.copy(ROOT / name, cluster.directory)
    shutil.copytree(ROOT / "node_runtime", cluster.directory / "node_runtime")
    cluster.cli(*UP, "--nodes", "1", "--clients", "0", "--tls")
    text = file.read_text("utf-8")
    file.unlink()
    assert "settings of its services" not in cluster.cli(*UP, "--dry-run", "--file", "docker-compose.yml").stderr
    cluster.cli(*UP)
    assert file.read_text("utf-8") == text


def test_hand_written_nodes_are_not_replaced_with_generated_ones(cluster):
    file = cluster.directory / "compose.yml"
    source = "import os, signal, socket\nserver = socket.create_server(('', int(os.environ['PORT'])))\nsignal.pause()\n"
    (cluster.directory / "node.py").write_text(source, "utf-8")
    file.write_text(
        f"services:\n  cluster_sync_1:\n    image: python\n    command: ['{sys.executable}', node.py]\n"
        "    environment: {ID: 0, PORT: 5000, PEERS: '0=cluster_sync_1:6000'}\n    volumes: ['./shared_data:/shared']\n",
        "utf-8",
    )
    cluster.cli(*UP)
    file.unlink()
    assert "their run has a copy" in cluster.cli(*UP, code=2).stderr
    assert not file.exists()
    assert "removed 1 service" in cluster.cli("down").stdout
