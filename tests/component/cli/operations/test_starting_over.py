"""Whatever `--fresh` empties is whole in its copy, and a failed start says where the old data is."""

import contextlib
import errno
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
from types import SimpleNamespace

import pytest
import yaml

from tests.support.printing_nodes import open_nodes
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.project import removal
from votesync_cli.errors import CommandFailed, EnvironmentFault, Interrupted, TimedOut
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.up.old_cluster import OldCluster
from votesync_cli.operations.up.steps import start_cluster
from votesync_cli.support import system

OLD = b"one\ntwo\n"
only_linux = pytest.mark.skipif(sys.platform != "linux", reason="other systems have no leases")


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """Two nodes that run, and whose declared file has two lines."""
    node = {"image": "peer", "volumes": ["./data:/data"]}
    (tmp_path / "data").mkdir()
    (tmp_path / "data/visits").write_bytes(OLD)
    (tmp_path / "compose.yml").write_text(yaml.safe_dump({"services": {"a": node, "b": node}}), "utf-8")
    (tmp_path / ".env").write_text("VOTESYNC_OUTPUT=data/visits\n", "utf-8")
    monkeypatch.chdir(tmp_path)
    return open_nodes(tmp_path, monkeypatch)


def start_over(**options):
    return start_cluster(GlobalOptions(), {}, fresh=True, wait=False, **options)


def read_files(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def list_old_directories(lab):
    return list(lab.project.state_dir.glob("old-*"))


def append(path, data):
    with path.open("ab") as file:
        file.write(data)


def fail_with(error, action=lambda: None):
    """Return a watcher that acts when the services are about to start, and then fails."""

    def watch(_):
        action()
        raise error

    return watch


# --- databases ---


def leave_rows_in_the_log(file, directory):
    """Make `file` a database whose 20 rows are only in its `-wal`, as after a program was killed."""
    directory.mkdir()
    with contextlib.closing(sqlite3.connect(directory / file.name, isolation_level=None)) as database:
        database.executescript("pragma journal_mode=wal; create table visits(node);" + "insert into visits values (1);" * 20)
        shutil.copytree(directory, file.parent, dirs_exist_ok=True)


def count_rows(file):
    with contextlib.closing(sqlite3.connect(file)) as database:
        return database.execute("select count(*) from visits").fetchone()[0]


def test_the_copy_of_a_database_has_the_rows_of_its_log(lab, tmp_path):
    leave_rows_in_the_log(lab.project.output, tmp_path / "origin")
    old = OldCluster()
    start_over(old=old)
    assert set(read_files(tmp_path / "data").values()) == {b""}
    assert count_rows(old.old_file) == 20


def test_a_database_comes_back_with_the_log_that_the_new_nodes_have_deleted(lab, tmp_path):
    leave_rows_in_the_log(lab.project.output, tmp_path / "origin")
    with pytest.raises(CommandFailed):
        start_over(watcher=fail_with(CommandFailed("No table.", ""), (tmp_path / "data/visits-wal").unlink))
    assert count_rows(lab.project.output) == 20
    assert list_old_directories(lab) == []


@pytest.mark.parametrize("suffix", ["-wal", "-shm", "-journal", ".wal"])
@pytest.mark.parametrize("content", [OLD, b""], ids=["with content", "empty"])
def test_a_file_is_kept_with_its_companion_and_without_its_other_neighbors(lab, tmp_path, suffix, content):
    lab.project.output.write_bytes(content)
    for name in f"visits{suffix}", "visits.py":
        (tmp_path / "data" / name).write_bytes(b"more")
    start_over()
    assert read_files(*list_old_directories(lab)) == {f"visits{suffix}": b"more"} | ({"visits": OLD} if content else {})
    assert read_files(tmp_path / "data") == {"visits": b"", f"visits{suffix}": b"", "visits.py": b"more"}


def test_an_old_database_is_not_put_beside_a_new_log(lab, tmp_path):
    with pytest.raises(CommandFailed):
        start_over(watcher=fail_with(CommandFailed("No.", ""), lambda: append(tmp_path / "data/visits-wal", b"new")))
    assert read_files(tmp_path / "data") == {"visits": b"", "visits-wal": b"new"}
    assert read_files(*list_old_directories(lab)) == {"visits": OLD}


# --- other writers ---


def rewrite_with_same_size_and_time(path):
    status = path.stat()
    path.write_bytes(path.read_bytes().upper())
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


def replace_by_another_file(path):
    path.with_name("next").write_bytes(b"next\n")
    path.with_name("next").replace(path)


@pytest.mark.parametrize("name", ["visits", "visits-wal"])
@pytest.mark.parametrize("write", [lambda path: append(path, b"3\n"), rewrite_with_same_size_and_time, replace_by_another_file])
def test_a_file_that_is_written_during_the_copy_stays_as_it_is(lab, tmp_path, monkeypatch, name, write):
    def write_once(_):
        if not written:
            write(tmp_path / "data" / name)
            written.update(read_files(tmp_path / "data"))

    written = {}
    (tmp_path / "data/visits-wal").write_bytes(OLD)
    moves = removal.plan_fresh_start(lab.project)
    monkeypatch.setattr(system, "sync_path", write_once)
    with pytest.raises(CommandFailed, match=f"{name} is being written"):
        removal.start_fresh(lab.project, moves)
    assert read_files(tmp_path / "data") == written
    assert list_old_directories(lab) == []


@only_linux
def test_a_file_that_is_open_for_writing_stays_as_it_is(lab):
    with lab.project.output.open("ab"):
        said = lab.run("up", "--fresh", "--no-wait", code=1)
    assert "data/visits is being written by another program" in said
    assert "The old services stay removed." in said
    assert (lab.project.output.read_bytes(), list_old_directories(lab), lab.services) == (OLD, [], {})


def test_a_reader_does_not_prevent_a_fresh_start(lab):
    with lab.project.output.open("rb"):
        start_over()
    assert lab.project.output.read_bytes() == b""


@only_linux
def test_a_writer_that_comes_just_before_the_file_is_emptied_has_to_wait(lab):
    with lab.project.output.open("r+b") as file:
        system.delay_other_opens(file.fileno())
        with pytest.raises(BlockingIOError):
            os.open(lab.project.output, os.O_WRONLY | os.O_NONBLOCK)


# --- a failure at each step ---


@pytest.mark.parametrize("error", [KeyboardInterrupt(), OSError(errno.ENOSPC, "The disk is full")], ids=["Ctrl-C", "full disk"])
@pytest.mark.parametrize("step", range(4))
def test_a_failure_during_the_copies_changes_nothing(lab, tmp_path, monkeypatch, error, step):
    def sync(_):
        if next(steps, None) == step:
            raise error

    steps = iter(range(4))  # each of two copies, and then its directory
    (tmp_path / "data/visits-wal").write_bytes(b"more")
    moves = removal.plan_fresh_start(lab.project)
    monkeypatch.setattr(system, "sync_path", sync)
    with pytest.raises((KeyboardInterrupt, EnvironmentFault)):
        removal.start_fresh(lab.project, moves)
    assert read_files(tmp_path / "data") == {"visits": OLD, "visits-wal": b"more"}
    assert list_old_directories(lab) == []


@pytest.mark.parametrize("method", ["prepare", "create"])
def test_the_old_data_is_in_its_place_after_a_failure_of_the_engine(lab, monkeypatch, progress, method):
    def fail(*_, **__):
        raise EnvironmentFault("The engine has failed.", "")

    monkeypatch.setattr(lab, method, fail)
    with pytest.raises(EnvironmentFault):
        start_over()
    assert lab.project.output.read_bytes() == OLD
    assert progress[-1] == "The old services stay removed."


def test_the_old_file_stays_aside_if_the_data_on_other_hosts_may_be_gone(lab):
    def fail(*_):
        raise EnvironmentFault("A host has failed.", "")

    old = OldCluster()
    swarm = SimpleNamespace(hosts=SimpleNamespace(discard_remote_data=fail))
    with pytest.raises(EnvironmentFault):
        old.move_data_aside(swarm, lab.project, removal.plan_fresh_start(lab.project))
    old.move_data_back()
    assert old.old_file.read_bytes() == OLD
    assert old.describe_remains()[-1] == "The nodes' old data is not moved back on their hosts."


def test_a_file_with_another_name_gets_that_name_back(lab, tmp_path):
    os.link(lab.project.output, tmp_path / "saved")
    with pytest.raises(CommandFailed):
        start_over(watcher=fail_with(CommandFailed("No.", "")))
    assert lab.project.output.samefile(tmp_path / "saved")


@pytest.mark.parametrize("rollback", [True, False])
@pytest.mark.parametrize("error", [KeyboardInterrupt(), TimedOut("Too late.", ""), ValueError()], ids=repr)
def test_a_failure_after_the_first_write_says_where_the_old_lines_are(lab, tmp_path, progress, error, rollback):
    old = OldCluster()
    with pytest.raises((Interrupted, TimedOut, ValueError)) as caught:
        start_over(old=old, rollback=rollback, watcher=fail_with(error, lambda: append(lab.project.output, b"new\n")))
    assert (old.old_file.read_bytes(), lab.project.output.read_bytes()) == (OLD, b"new\n")
    assert progress[-2] == f"Not moved back: the content of data/visits is in {old.old_file.relative_to(tmp_path)}."
    assert progress[-1].startswith("To put the old visits back, run:")
    assert "rolled back" not in str(caught.value)


@pytest.mark.parametrize(("has_services", "outcome"), [(True, "data is in its place"), (False, "changes were rolled back")])
def test_ctrl_c_claims_a_rollback_only_if_all_is_as_before(lab, has_services, outcome):
    if not has_services:
        lab.remove_all()
    old = OldCluster()
    with pytest.raises(Interrupted, match=outcome):
        start_over(old=old, watcher=fail_with(KeyboardInterrupt()))
    assert (old.old_file, lab.project.output.read_bytes()) == (None, OLD)


def test_only_up_names_its_own_options_alone(lab, progress):
    lab.faults["create b"] = CommandFailed("No.", "")
    with pytest.raises(CommandFailed):
        start_over()
    assert [line for line in progress if line.startswith("Rolling back")] == ["Rolling back 2 services"]
    with pytest.raises(TimedOut, match="Timed out before") as caught:
        start_over(timeout=-1.0)
    assert caught.value.hint == "Allow more time with `up --timeout`."


@pytest.mark.skipif(sys.platform == "win32", reason="no signal lets a process clean up")
def test_sigterm_brings_the_old_data_back_and_still_ends_the_process(tmp_path):
    (tmp_path / "node.py").write_text("import signal\nprint('idle', flush=True)\nsignal.pause()\n", "utf-8")
    file = tmp_path / "shared_data/output.txt"
    file.parent.mkdir()
    file.write_bytes(OLD)
    options = ["--engine", "local", "--fresh", "--nodes", "1", "--node", f"{sys.executable} node.py"]
    with subprocess.Popen([sys.executable, "-m", "votesync_cli", "up", *options], cwd=tmp_path) as process:
        until(lambda: not file.exists(), "the file is moved aside")
        process.terminate()
        assert process.wait(LIMIT) == -signal.SIGTERM
    assert file.read_bytes() == OLD
