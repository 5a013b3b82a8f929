"""What `up` checks before it starts anything."""

import json
import os

from tests.support.cli import votesync
from votesync_cli.cluster.engines.selection import project_lock
from votesync_cli.cluster.project.services import ComposeProject


def test_a_dry_run_changes_nothing(tmp_path):
    done = votesync(tmp_path, "up", "--engine", "local", "--nodes", "2", "--dry-run")
    assert done.stdout.splitlines()[1].split()[:2] == ["create", "cluster_sync_1"]
    assert list(tmp_path.iterdir()) == []
    rows = [
        json.loads(line) for line in votesync(tmp_path, "--json", "up", "--engine", "local", "--dry-run").stdout.splitlines()
    ]
    assert len(rows) == 10
    assert {row["kind"] for row in rows} == {"create"}


def test_a_foreign_output_stops_up_before_anything_starts(tmp_path):
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data" / "output.txt").write_text("my thesis\n")
    done = votesync(tmp_path, "up", "--engine", "local", "--nodes", "1", code=1)
    assert "output.txt was not written by this cluster" in done.stderr
    assert "--fresh" in done.stderr
    assert (tmp_path / "shared_data" / "output.txt").read_text() == "my thesis\n"
    assert not (tmp_path / ".votesync").exists()


def test_a_concurrent_up_of_a_project_fails_immediately_and_names_the_other(tmp_path):
    with project_lock(ComposeProject("twice", tmp_path, tmp_path / "compose.yml", ())):
        done = votesync(tmp_path, "-p", "twice", "up", "--nodes", "1", "--engine", "local", code=4)
    assert f"starting or removing project twice (process {os.getpid()})" in done.stderr
    assert not list((tmp_path / ".votesync").glob("up-*")), "the lock leaves nothing behind"


def test_a_directory_whose_name_is_too_long_for_a_project_gets_a_way_out(tmp_path):
    (directory := tmp_path / ("x" * 244)).mkdir()
    assert "shorter one with -p NAME" in votesync(directory, "up", "--engine", "local", "-N", "1", code=4).stderr
    assert list(directory.iterdir()) == []
