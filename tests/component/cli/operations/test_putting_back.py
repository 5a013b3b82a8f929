"""A file is kept with its companions, and the commands that votesync prints put them back."""

import contextlib
import errno
import os
import shutil
import sqlite3
import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest
import yaml

from tests.support.cli import votesync
from tests.support.printing_nodes import open_nodes
from votesync_cli.cluster.project.file_set import advise_on_putting_back
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.runs import file_copies
from votesync_cli.output.wrapping import wrap_line

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs leases and a POSIX shell")
NAMES = ["data/bank.db", 'my data/the  "bank\'s" `date` *.db', "-rf/--bank.db"]


@pytest.fixture
def open_lab(tmp_path, monkeypatch):
    """Returns two nodes that run, and have a declared file of this name."""

    def open_lab(name="data/bank.db"):
        directory = name.partition("/")[0]
        node = {"image": "peer", "volumes": [f"./{directory}:/data"]}
        (tmp_path / directory).mkdir()
        (tmp_path / "compose.yml").write_text(yaml.safe_dump({"services": {"a": node, "b": node}}), "utf-8")
        monkeypatch.setenv("VOTESYNC_OUTPUT", name)
        monkeypatch.chdir(tmp_path)
        return open_nodes(tmp_path, monkeypatch)

    return open_lab


def add_rows(file, who, *, is_killed):
    """Add 20 rows to a database. A program that `is_killed` leaves them in its `-wal`."""
    program = """if True:
        import os, sqlite3, sys
        database = sqlite3.connect(sys.argv[1], isolation_level=None)
        database.executescript("pragma journal_mode=wal; create table if not exists entries(who)")
        database.executemany("insert into entries values (?)", 20 * [sys.argv[2:3]])
        os._exit(0) if sys.argv[3] == "True" else database.close()
    """
    subprocess.run([sys.executable, "-c", program, file, who, str(is_killed)], check=True)


def count_rows(file):
    with contextlib.closing(sqlite3.connect(file)) as database:
        return dict(database.execute("select who, count(*) from entries group by who"))


def paste_commands(said):
    """Run the last line of commands in a shell, and return its exit code. The nodes are in memory, and need no `down`."""
    *_, line = (line for line in said.splitlines() if line.startswith("  votesync down && "))
    return subprocess.run(["sh", "-c", f"votesync() {{ :; }}; {line}"], check=False).returncode


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("is_killed", [True, False], ids=["old rows in the log", "old rows in the file"])
@pytest.mark.parametrize("command", ["fresh", "test"])
def test_the_printed_commands_bring_the_old_rows_back_and_no_new_ones(open_lab, tmp_path, name, is_killed, command):
    project = open_lab(name).project
    add_rows(project.output, "old", is_killed=is_killed)
    if command == "fresh":
        said = votesync(tmp_path, "up", "--fresh", "--no-wait").stderr
    else:
        said = advise_on_putting_back(project, file_copies.keep_before_test(project))
    add_rows(project.output, "new", is_killed=True)
    inode = project.output.stat().st_ino
    assert paste_commands(said) == 0
    assert count_rows(project.output) == {"old": 20}
    assert project.output.stat().st_ino == inode, "a container may mount the file on its own"


@pytest.mark.parametrize("name", NAMES)
def test_a_terminal_gets_the_commands_on_one_line(open_lab, tmp_path, name):
    line = advise_on_putting_back(open_lab(name).project, tmp_path / "copy").splitlines()[-1]
    assert wrap_line(line, 40) == [line]


def test_the_commands_remove_nothing_if_the_copy_is_gone(open_lab, tmp_path):
    project = open_lab().project
    add_rows(project.output, "new", is_killed=True)
    assert paste_commands(advise_on_putting_back(project, tmp_path / "gone")) == 1
    assert count_rows(project.output) == {"new": 20}


@pytest.mark.parametrize("keep", [file_copies.keep_file, file_copies.keep_before_test], ids=["a start", "the slow test"])
def test_a_copy_has_the_rows_of_the_log_although_an_earlier_copy_has_the_same_file(open_lab, keep):
    project = open_lab().project
    add_rows(project.output, "old", is_killed=True)
    first = file_copies.keep_for_good(project, keep(project))
    add_rows(project.output, "new", is_killed=True)
    assert first.read_bytes() == project.output.read_bytes()
    assert count_rows(keep(project)) == {"old": 20, "new": 20}
    assert count_rows(first) == {"old": 20}


def test_the_spare_copy_stays_if_only_the_log_has_changed(open_lab, progress):
    project = open_lab().project
    add_rows(project.output, "old", is_killed=False)
    file_copies.keep_file(project)
    add_rows(project.output, "new", is_killed=True)
    file_copies.release_spare_copy(project)
    assert paste_commands(progress[-1]) == 0
    assert count_rows(project.output) == {"old": 20}


def test_a_spare_copy_that_cannot_be_kept_for_good_is_not_replaced(open_lab, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    project = open_lab().project
    project.output.write_text("old", "utf-8")
    spare = file_copies.keep_file(project)
    project.output.write_text("new", "utf-8")
    monkeypatch.setattr(file_copies, "keep_for_good", fail)
    with pytest.raises(EnvironmentFault, match="is in the way"):
        file_copies.keep_file(project)
    assert spare.read_text("utf-8") == "old"


def test_the_copy_of_a_private_companion_is_private(open_lab, tmp_path):
    project = open_lab().project
    add_rows(project.output, "old", is_killed=True)
    (tmp_path / "data/bank.db-wal").chmod(0o600)
    assert os.stat(f"{file_copies.keep_before_test(project)}-wal").st_mode & 0o777 == 0o600


def test_a_test_does_not_rely_on_a_recorded_run_which_may_be_pruned(open_lab):
    lab = open_lab()
    lab.project.output.write_text("100", "utf-8")
    lab.remove_all()
    assert file_copies.keep_before_test(lab.project).parent == lab.project.paths.kept


# --- a full disk ---


def test_a_fresh_start_without_room_names_the_space_and_empties_nothing(open_lab, tmp_path, monkeypatch):
    lab = open_lab()
    lab.remove_all()
    lab.project.output.write_bytes(b"1" * 1000)
    (tmp_path / "data/bank.db-wal").write_bytes(b"2" * 500)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=10**6, free=1499))
    assert "needs 1,500 free bytes" in lab.run("up", "--fresh", "--no-wait", code=EnvironmentFault.exit_code)
    assert lab.project.output.read_bytes() == b"1" * 1000


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EDQUOT], ids=["the disk fills up meanwhile", "a quota"])
def test_a_copy_that_fails_halfway_leaves_no_part_behind(open_lab, tmp_path, monkeypatch, number):
    def copy_only_the_log(source, target):
        if not source.name.endswith("-wal"):
            raise OSError(number, os.strerror(number))
        target.write(source.read())

    project = open_lab().project
    project.output.write_bytes(b"1" * 1000)
    (tmp_path / "data/bank.db-wal").write_bytes(b"2" * 500)
    monkeypatch.setattr(shutil, "copyfileobj", copy_only_the_log)
    with pytest.raises(EnvironmentFault, match="needs 3,000 free bytes"):
        file_copies.keep_before_test(project)
    assert list(project.paths.kept.iterdir()) == []


# --- stops and faults ---


@pytest.mark.parametrize("command", ["down", "up --fresh --no-wait", "stop a", "kill a"])
def test_a_file_whose_rewrite_is_cut_by_a_stop_can_be_put_back(open_lab, tmp_path, monkeypatch, command):
    def end_within_a_rewrite(_, name, *__):
        lab.project.output.write_bytes(b"")
        lab.change(name, state="exited", exit_code=137)

    lab = open_lab()
    lab.project.output.write_text("opening 1000\n", "utf-8")
    for method in "stop", "kill":
        monkeypatch.setattr(lab, method, end_within_a_rewrite)
    assert paste_commands(votesync(tmp_path, *command.split()).stderr) == 0
    assert lab.project.output.read_text("utf-8") == "opening 1000\n"


def test_a_stop_that_cuts_nothing_leaves_no_copy(open_lab):
    lab = open_lab()
    lab.project.output.write_text("opening 1000\n", "utf-8")
    assert "old file" not in lab.run("down")
    assert list(lab.project.paths.kept.iterdir()) == []


@pytest.mark.parametrize(("after", "copies"), [("a\nb\n", []), ("", ["a\n"])], ids=["the file grows", "a fault empties it"])
def test_the_copy_for_a_test_of_running_nodes_stays_only_if_the_file_has_lost_it(open_lab, after, copies):
    project = open_lab().project
    project.output.write_text("a\n", "utf-8")
    with file_copies.keep_during_test(project):
        project.output.write_text(after, "utf-8")
    assert [copy.read_text("utf-8") for copy in project.paths.kept.iterdir()] == copies


def test_the_file_of_running_nodes_is_copied_only_after_their_rewrite(tmp_path, monkeypatch):
    monkeypatch.setattr(file_copies, "_CONTENT_WAIT_S", 600)
    file = tmp_path / "ledger"
    writer = file.open("w", encoding="utf-8")
    writer.write("opening 1000\n")
    closing = threading.Timer(0.05, writer.close)
    closing.start()
    with file_copies.delay_writers(file):
        assert file.read_text("utf-8") == "opening 1000\n"
        with pytest.raises(BlockingIOError):
            os.open(file, os.O_WRONLY | os.O_NONBLOCK)
    closing.join()
