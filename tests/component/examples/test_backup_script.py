"""The script of docs/guides/backup.md leaves a complete backup or none, and resumes the nodes whatever happens.

`votesync` is a script here, which records its calls. tests/e2e/test_operating.py has a real cluster.
"""

import contextlib
import os
import shutil
import subprocess

import pytest

from node_runtime import platform
from tests.support.guides import read_blocks
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.skipif(not shutil.which("flock"), reason="the script needs the tools of Linux")

PROGRAM = """#!/bin/sh
echo "$1" >>../calls
case $1 in
    ps) echo "cluster_sync_1  node   0  $STATE" ;;
    pause) eval "$ON_PAUSE" ;;
esac
"""


@pytest.fixture
def lab(tmp_path):
    directory = tmp_path / "my lab"
    directory.mkdir()
    (directory / "backup.sh").write_text(read_blocks("backup.md")["Copy a running cluster"])
    (tmp_path / "votesync").write_text(PROGRAM)
    (tmp_path / "votesync").chmod(0o755)
    return directory


def back_up(lab, command="bash backup.sh", state="running", on_pause=""):
    """Return the exit code, the calls of votesync and the backups."""
    environment = {"PATH": f"{lab.parent}:{os.environ['PATH']}", "STATE": state, "ON_PAUSE": on_pause}
    done = subprocess.run(["sh", "-c", command], cwd=lab, env=environment, timeout=LIMIT, check=False)
    return done.returncode, (lab.parent / "calls").read_text().split(), list(lab.parent.glob("backup*"))


@contextlib.contextmanager
def hold_lock(path):
    path.parent.mkdir(parents=True)
    with path.open("w") as file:
        assert platform.try_lock(file.fileno())
        yield


def test_links_are_followed_and_hard_links_and_modes_are_kept(lab):
    disk = lab.parent / "disk"
    (disk / "lost+found").mkdir(parents=True)
    (disk / "admin.sock").symlink_to("nowhere")
    (disk / "runs" / "one").mkdir(parents=True)
    (disk / "runs" / "latest").symlink_to("one")
    (disk / "runs" / "one" / "file").touch(0o600)
    (disk / "runs" / "two").hardlink_to(disk / "runs" / "one" / "file")
    (lab / ".votesync").symlink_to(disk)
    code, calls, (backup,) = back_up(lab)
    shutil.rmtree(disk)
    assert (code, calls) == (0, ["ps", "pause", "unpause"])
    assert {path.name for path in backup.rglob("*")} == {"backup.sh", ".votesync", "runs", "one", "two", "file"}
    status = (backup / ".votesync" / "runs" / "two").stat()
    assert (status.st_nlink, status.st_mode & 0o777) == (2, 0o600)


def test_a_stopped_cluster_is_copied_as_it_is(lab):
    code, calls, backups = back_up(lab, state="exited (0)")
    assert (code, calls, len(backups)) == (0, ["ps"], 1)


@pytest.mark.parametrize("lock", [".votesync/data/cluster_sync_1/lock", "shared_data/.votesync/output.txt.locks/0.books"])
def test_nodes_that_ps_does_not_list_are_not_copied(lab, lock):
    with hold_lock(lab / lock):
        assert back_up(lab, state="") == (1, ["ps"], [])
    assert back_up(lab, state="")[0] == 0


def back_up_while_writing(lab, name):
    (lab / name).parent.mkdir(parents=True)
    (lab / name).touch()
    (lab.parent / "tar").write_text(f'#!/bin/sh\necho written >>{name}\nexec {shutil.which("tar")} "$@"\n')
    (lab.parent / "tar").chmod(0o755)
    return back_up(lab)


@pytest.mark.parametrize(
    "name", ["shared_data/output.txt", ".votesync/data/cluster_sync_1/journal/00000001.log", "disk/journal/00000001.log"]
)
def test_data_that_changes_during_the_copy_is_no_backup(lab, name):
    assert back_up_while_writing(lab, name) == (1, ["ps", "pause", "unpause"], [])


@pytest.mark.parametrize("name", ["app/output.txt", "app/journal/today.log"])
def test_the_files_of_other_programs_may_change_during_the_copy(lab, name):
    code, _, backups = back_up_while_writing(lab, name)
    assert (code, len(backups)) == (0, 1)


@pytest.mark.parametrize("trouble", ["exit 1", "kill -TERM $PPID", "ln -s unmounted shared_data", "rmdir ../.partial-*/"])
def test_a_failure_leaves_no_backup_and_no_paused_node(lab, trouble):
    code, calls, backups = back_up(lab, on_pause=trouble)
    assert code != 0
    assert (calls[-1], backups) == ("unpause", [])
    assert not (lab.parent / ".partial-my lab").exists()


def test_cron_resumes_the_nodes_if_the_script_is_killed_and_the_next_night_succeeds(lab):
    (table,) = read_blocks("backup.md", "crontab").values()
    command = table.partition("* * * ")[2].replace("/srv/lab", ".")
    assert back_up(lab, command, on_pause="kill -KILL $PPID") == (1, ["ps", "pause", "unpause"], [])
    assert len(back_up(lab, command)[2]) == 1


@pytest.mark.parametrize("heading", ["Try a backup", "Restore a backup"])
def test_without_a_backup_of_this_project_nothing_is_touched(lab, heading):
    lab = lab.rename(lab.with_name("lab"))
    (lab.parent / "backup-lab-test-20270131-030000").mkdir()
    (lab.parent / "calls").touch()
    (lab / "pasted").write_text(read_blocks("backup.md")[heading].replace("/srv/lab", "."))
    before = set(lab.parent.rglob("*"))
    assert back_up(lab, "bash pasted")[1] == []
    assert set(lab.parent.rglob("*")) == before


@pytest.mark.parametrize(("obstacle", "calls"), [("mount point", []), ("running node", ["down"])])
@pytest.mark.parametrize(("guide", "heading"), [("backup.md", "Restore a backup"), ("disk-space.md", "Data on another disk")])
def test_nothing_is_moved_from_a_mount_point_or_from_under_a_running_node(lab, guide, heading, obstacle, calls):
    lab = lab.rename(lab.with_name("lab"))
    for directory in lab.parent / "backup-lab-20270131-030000", lab.parent / "disk", lab / "shared_data":
        directory.mkdir()
    (lab.parent / "calls").touch()
    (lab.parent / "mountpoint").write_text(f"#!/bin/sh\nexit {0 if obstacle == 'mount point' else 32}\n")
    (lab.parent / "mountpoint").chmod(0o755)
    (lab / "pasted").write_text(read_blocks(guide)[heading].replace("/srv/lab", ".").replace("/mnt/disk", "../disk"))
    with hold_lock(lab / ".votesync" / "data" / "cluster_sync_1" / "lock"):
        before = set(lab.rglob("*")), set(lab.parent.iterdir())
        assert back_up(lab, "bash pasted")[1] == calls
    assert (set(lab.rglob("*")), set(lab.parent.iterdir())) == before
    assert not (lab / "shared_data").is_symlink()
