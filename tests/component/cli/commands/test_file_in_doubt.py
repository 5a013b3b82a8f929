"""`file` where the nodes' locks cannot be seen, as on Docker Desktop: only a healthy node shows that the file is whole."""

from itertools import chain, repeat

import pytest

from node_runtime.protocol.layout import MARKER_DIR
from tests.support.cli import votesync
from tests.support.printing_nodes import open_nodes


@pytest.fixture
def lab(tmp_path, monkeypatch):
    votesync(tmp_path, "generate", "--nodes", "1", "--clients", "0")
    engine = open_nodes(tmp_path, monkeypatch)
    marks = engine.project.shared_dir / MARKER_DIR / engine.project.name
    marks.mkdir(parents=True)
    (marks / "in-use-0").touch()
    engine.project.output.write_bytes(b"paid\n")
    return engine


def test_a_node_gets_the_time_to_end_an_election(lab):
    health = chain([False], repeat(True))
    lab.admin_request = lambda *_: {"ok": True, "healthy": next(health)}
    assert lab.run("file") == "paid"


def test_the_file_is_refused_if_no_node_runs(lab):
    lab.end(0, 137)
    assert "may lack the last messages" in lab.run("file", code=1)


def test_paused_nodes_are_not_blamed_for_an_unclean_stop(lab, monkeypatch):
    monkeypatch.setattr("votesync_cli.commands.file.REPAIR_S", 0)
    lab.change_all(state="paused")
    assert "votesync unpause" in lab.run("file", code=1)
