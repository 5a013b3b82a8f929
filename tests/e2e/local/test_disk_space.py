"""What a cluster keeps beside its file stays within limits (docs/guides/operating.md)."""

import json
import secrets

import pytest

from tests.e2e.workspace import Workspace
from tests.support.files import find_files
from tests.support.waiting import LIMIT, until

LOG_BYTES = 131_072


@pytest.fixture
def project(tmp_path):
    made = Workspace(tmp_path / f"disk{secrets.token_hex(3)}")
    yield made
    made.cli("down", "--no-keep", "--engine", "local", code=None)


def up(project, *options):
    return project.cli("up", "--engine", "local", "--nodes", "3", "--timeout", str(LIMIT), *options)


@pytest.mark.long
def test_vote_logs_stay_within_their_limit_and_fail_no_rule(project):
    nodes = {f"cluster_sync_{number}": {"environment": {"LOG_BYTES": str(LOG_BYTES)}} for number in (1, 2, 3)}
    (project.directory / "compose.override.yml").write_text(json.dumps({"services": nodes}))
    up(project, "--clients", "1", "--messages", "1000", "--round-window", "0")
    project.cli("wait")
    logs = list(project.directory.glob(".votesync/local/*/cluster_sync_*.log"))
    assert max(log.stat().st_size for log in logs) > 3 * LOG_BYTES
    until(lambda: all(log.stat().st_blocks * 512 < 2 * LOG_BYTES for log in logs), "old lines are removed")
    project.cli("verify")
    project.cli("down")
    project.cli("verify", "--run", "latest")
    assert all(b"\0" not in log.read_bytes() for log in find_files(project.directory, ".votesync/runs/latest/votes/*.log"))


@pytest.mark.long
def test_a_second_down_records_no_second_copy_of_the_file(project):
    for _ in range(2):
        up(project, "--clients", "0")
        project.cli("send", *["x" * 16_000] * 70)
        project.cli("down")
    first, second = sorted(project.directory.glob(".votesync/runs/2*"))
    assert (first / "output.txt").samefile(second / "output.txt")
    for run, blocks in ((first, 70), (second, 140)):
        assert project.result("--run", run.name)["blocks"] == blocks


@pytest.mark.long
def test_up_warns_of_files_that_no_node_writes_any_more(project):
    assert "No node writes" not in up(project, "--clients", "1", "--messages", "3").stderr
    project.cli("wait")
    assert "No node writes shared_data/output.txt" in up(project, "--copies").stderr
    assert "No node writes shared_data/node_0/output.txt" in up(project, "--shared").stderr


@pytest.mark.parametrize("mode", ["create", "copytruncate"])
def test_a_rotated_file_is_written_again_from_its_first_byte(project, mode):
    up(project, "--clients", "0")
    project.cli("send", "one", "two")
    before = project.output.read_bytes()
    if mode == "create":
        project.output.rename(project.output.with_suffix(".txt.1"))
    project.output.write_bytes(b"")
    project.cli("send", "three")
    assert project.output.read_bytes().startswith(before)
