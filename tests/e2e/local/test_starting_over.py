"""The loop of a student on the local engine: `up --fresh` beside running nodes, `wait` and `verify`."""

import shutil
import sys

from tests.e2e.workspace import Workspace
from tests.support.cli import ROOT
from tests.support.student_loop import check_short_loop

NODE = "--node", f"'{sys.executable}' node.py"


def test_a_fresh_start_replaces_running_nodes_and_stays_on_their_engine(tmp_path):
    lab = Workspace(tmp_path / "lab")
    shutil.copyfile(ROOT / "examples/nodes/central_lock.py", lab.directory / "node.py")
    try:
        assert "Next:" in lab.cli("up", "--engine", "local", "--nodes", "3", "--messages", "2", *NODE).stdout
        lab.cli("wait")
        assert "on the local engine" in check_short_loop(lab)
        lab.cli("up", "--fresh", "--nodes", "1", "--clients", "0")
        assert [row["service"] for row in lab.rows("ps") if row["role"] != "links"] == ["cluster_sync_1"]
    finally:
        lab.cli("down")


def test_a_live_log_is_protected_even_if_the_new_nodes_are_the_users(tmp_path):
    lab = Workspace(tmp_path)
    shutil.copyfile(ROOT / "examples/nodes/central_lock.py", tmp_path / "node.py")
    try:
        lab.cli("up", "--engine", "local", "--nodes", "1", "--clients", "0", "--insecure")
        for options in (), NODE:
            assert "would refuse. --fresh requires" in lab.cli("up", "--fresh", "--dry-run", *options).stderr
            assert "--fresh requires that the cluster is removed" in lab.cli("up", "--fresh", *options, code=1).stderr
        lab.cli("send", "paid 12")
    finally:
        lab.cli("down")
    assert "Would move shared_data/output.txt to" in lab.cli("up", "--fresh", "--dry-run").stderr
    assert "paid 12" in lab.output.read_text("utf-8")
