"""The script of docs/guides/operating.md stops before it could do harm. `votesync` only records its calls here."""

import os
import shutil
import subprocess

import pytest

from node_runtime import platform
from tests.support.guides import read_blocks
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.skipif(not shutil.which("flock"), reason="the script needs the tools of Linux")


@pytest.mark.parametrize(("obstacle", "calls"), [("mount point", []), ("running node", ["down"])])
def test_nothing_is_moved_from_a_mount_point_or_from_under_a_running_node(tmp_path, obstacle, calls):
    lab = tmp_path / "lab"
    data = lab / ".votesync" / "data" / "cluster_sync_1"
    for directory in tmp_path / "disk", lab / "shared_data", data:
        directory.mkdir(parents=True)
    (tmp_path / "calls").touch()
    for name, code in ("votesync", 'echo "$1" >>../calls'), ("mountpoint", f"exit {0 if obstacle == 'mount point' else 32}"):
        (tmp_path / name).write_text(f"#!/bin/sh\n{code}\n")
        (tmp_path / name).chmod(0o755)
    script = read_blocks("operating.md")["Data on another disk"].replace("/srv/lab", ".").replace("/mnt/disk", "../disk")
    with (data / "lock").open("w") as file:
        assert platform.try_lock(file.fileno())
        before = set(lab.rglob("*")), set(tmp_path.iterdir())
        subprocess.run(["bash", "-c", script], cwd=lab, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, timeout=LIMIT)
    assert (tmp_path / "calls").read_text().split() == calls
    assert (set(lab.rglob("*")), set(tmp_path.iterdir())) == before
    assert not (lab / "shared_data").is_symlink()
