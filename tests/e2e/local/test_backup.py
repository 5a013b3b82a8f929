"""docs/guides/backup.md is correct: its commands work in their order on a cluster that clients write to."""

import pytest

from tests.e2e.local.tour import ROOT, Shell, blocks, form

PAGE = (ROOT / "docs/guides/backup.md").read_text("utf-8")
NOWHERE = "unix:///nowhere/docker.sock"


@pytest.mark.parametrize(("copies", "is_linked"), [("", False), ("--copies", False), ("", True)])
def test_a_backup_of_a_cluster_at_work_goes_on_elsewhere(tmp_path, copies, is_linked):
    shell = Shell(tmp_path, "lab")
    try:
        if is_linked:
            shell.run(f"mkdir {tmp_path}/disk; ln -s {tmp_path}/disk shared_data")
        shell.run(f"export DOCKER_HOST={NOWHERE}; votesync up --nodes 3 --messages 100000 --rate 200 {copies}")
        for block in blocks(PAGE):
            seen = shell.run(block.commands)
            missing = set(form(block.shown)) - {"…"} - set(form(seen))
            assert not missing, f"{block.commands}printed:\n{seen}"
            assert "FAIL" not in seen
        assert "FAIL" not in shell.run("votesync verify")
    finally:
        shell.run("cd ../backup; votesync down -v")
        shell.close()
