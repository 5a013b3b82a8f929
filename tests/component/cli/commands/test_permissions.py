"""No copy is more open than its original, and a new mount is open to the nodes' users alone."""

import errno
import os
import shutil
import struct
import subprocess
import sys

import pytest

from tests.e2e.workspace import Workspace
from tests.support.permissions import NOBODY, list_open_files, mode_of, needs_modes, needs_root, usual_umask  # noqa: F401 - a fixture
from tests.support.stopped_cluster import OUTPUT, has_run
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.new_mounts import give_access_to_new_mount
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.global_options import GlobalOptions
from votesync_cli.lab.cluster import Cluster
from votesync_cli.operations.saving import create_service_files
from votesync_cli.views.timeline.building import save_page

pytestmark = needs_modes
needs_access_lists = pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, every container can write to a mount")
GENERATE = "generate", "--nodes", "3", "--clients", "0", "--no-tls"
LOCAL = "--engine", "local"


@pytest.fixture
def lab(tmp_path):
    lab = Workspace(tmp_path / "lab")
    lab.cli(*GENERATE)
    return lab


def test_the_state_directory_is_private_whichever_file_is_written_first(tmp_path):
    write_file(tmp_path / "lab/.votesync/runs/1/compose.yml", "secret")
    assert (mode_of(tmp_path / "lab"), mode_of(tmp_path / "lab/.votesync")) == (0o755, 0o700)


@pytest.mark.parametrize("command", [GENERATE, ("ps", *LOCAL), ("down", *LOCAL)], ids=lambda words: words[0])
def test_the_state_directory_of_an_earlier_release_becomes_private(lab, command):
    lab.project.state_dir.chmod(0o755)
    lab.cli(*command, code=None)
    assert mode_of(lab.project.state_dir) == 0o700


def test_runs_on_another_disk_are_private_but_no_other_link_is_followed(lab, tmp_path):
    for name in "runs", "other":
        (tmp_path / name).mkdir()
        (lab.project.state_dir / name).symlink_to(tmp_path / name)
    lab.cli(*GENERATE)
    assert (mode_of(tmp_path / "runs"), mode_of(tmp_path / "other")) == (0o700, 0o755)


def test_without_tls_the_file_follows_the_umask(lab):
    has_run(lab.project)
    lab.cli(*GENERATE)
    assert list_open_files(lab.directory, OUTPUT) == ["shared_data/output.txt"]


def test_tls_makes_the_file_and_the_histories_of_a_cluster_private(lab):
    has_run(lab.project)
    write_file(lab.directory / "shared_data/history/send.jsonl", "message")
    lab.cli(*GENERATE, "--tls")
    assert list_open_files(lab.directory) == [".dockerignore", ".gitignore", "compose.yml"]


def test_with_tls_another_directory_than_shared_data_keeps_its_mode(lab):
    lab.cli(*GENERATE, "--tls")
    file = lab.project.file
    file.write_text(file.read_text("utf-8").replace("./shared_data:", "./logs:"), "utf-8")
    write_file(lab.directory / "logs/output.txt", "message")
    create_service_files(lab.project)
    assert [mode_of(lab.directory / name) for name in ("logs", "logs/output.txt", "logs/history")] == [0o755, 0o600, 0o700]


def test_a_private_compose_file_and_its_backup_stay_private_when_it_is_rewritten(lab):
    with lab.project.file.open("a") as file:
        file.write("# password\n")
    lab.project.file.chmod(0o600)
    lab.cli(*GENERATE, "--force")
    assert (mode_of(lab.project.file), mode_of(lab.directory / "compose.yml.old")) == (0o600, 0o600)


def test_a_restored_project_is_as_private_as_its_archive(lab, tmp_path):
    has_run(lab.project)
    lab.cli("backup", *LOCAL, "../saved.tar.gz")
    restored = Workspace(tmp_path / "restored")
    restored.cli("restore", "../saved.tar.gz", *LOCAL)
    assert restored.project.output.read_bytes() == OUTPUT
    assert list_open_files(restored.directory) == []


def test_the_file_that_a_recovery_puts_in_the_place_of_a_private_one_is_private(lab):
    has_run(lab.project)
    lab.project.output.write_bytes(OUTPUT + b"damage")
    lab.project.output.chmod(0o600)
    for node in lab.project.nodes[1:]:
        shutil.rmtree(node.data_dir)
    lab.cli("recover", "--yes", *LOCAL)
    assert lab.project.output.read_bytes() == OUTPUT
    assert list_open_files(lab.directory, OUTPUT) == []


def test_the_messages_that_only_the_journals_had_are_as_private_as_the_file(lab):
    has_run(lab.project)
    lab.project.output.write_bytes(b"changed")
    lab.project.output.chmod(0o600)
    lab.cli("down", "--volumes", *LOCAL)
    assert [mode_of(path) for path in lab.project.shared_dir.glob("output-*") if path.read_bytes() == OUTPUT] == [0o600]


def test_a_report_is_private(tmp_path):
    save_page(tmp_path / "report.html", ["salary"])
    assert mode_of(tmp_path / "report.html") == 0o600


def test_a_cluster_in_the_temporary_directory_is_private():
    with Cluster(1) as cluster:
        assert mode_of(cluster.directory) == 0o700
        assert mode_of(cluster.directory / "shared_data") == 0o755


def test_with_tls_the_nodes_create_a_private_file():
    with Cluster(1, tls=True) as cluster:
        assert mode_of(cluster.directory / "shared_data/output.txt") == 0o600


# --- new mounts ---


def declare_file(directory, mount):
    """Return a project whose nodes write data/log through this mount, once `up` has created what is missing."""
    node = f"{{image: app, volumes: ['./{mount}:/{mount}']}}"
    (directory / "compose.yml").write_text(f"services: {{a: {node}, b: {node}}}", "utf-8")
    (directory / ".env").write_text("VOTESYNC_OUTPUT=data/log\n", "utf-8")
    project = read_project(GlobalOptions(file=directory / "compose.yml"))
    create_service_files(project)
    return project


def can_append(uid, directory):
    """Return whether a user can write to the file `log` of a directory, which a container has mounted."""
    options = {"cwd": directory, "user": uid, "group": uid, "extra_groups": [], "capture_output": True}
    return subprocess.run(["/bin/sh", "-c", "echo visit >> log"], check=False, **options).returncode == 0


@needs_root
@needs_access_lists
@pytest.mark.parametrize("mount", [pytest.param("data", id="a new directory"), pytest.param("data/log", id="a new file")])
def test_only_the_user_of_the_nodes_can_write_through_a_new_mount(tmp_path, mount):
    declare_file(tmp_path, mount)  # and the build fails
    give_access_to_new_mount(declare_file(tmp_path, mount), lambda _: 4321)
    assert [can_append(uid, tmp_path / "data") for uid in (NOBODY, 4321, NOBODY)] == [False, True, False]


@needs_root
@needs_access_lists
def test_a_new_mount_keeps_what_it_inherits_from_a_default_access_list(tmp_path):
    partner, group = 5001, 5000
    os.chown(tmp_path, -1, group)
    tmp_path.chmod(0o2755)
    entries = [(1, 7, 0), (2, 7, partner), (4, 0, 0), (16, 7, 0), (32, 0, 0)]  # the owning group may do nothing
    os.setxattr(tmp_path, "system.posix_acl_default", b"\2\0\0\0" + b"".join(struct.pack("<HHI", *each) for each in entries))
    give_access_to_new_mount(declare_file(tmp_path, "data"), lambda _: 4321)
    assert [can_append(uid, tmp_path / "data") for uid in (group, 4321, partner, group)] == [False, True, True, False]


def test_a_directory_of_the_users_keeps_its_permissions(tmp_path):
    (tmp_path / "data").mkdir(0o700)
    give_access_to_new_mount(declare_file(tmp_path, "data"), lambda _: 4321)
    assert mode_of(tmp_path / "data") == 0o700


def test_a_new_mount_of_nodes_that_run_as_root_follows_the_umask(tmp_path):
    os.umask(0o077)
    give_access_to_new_mount(declare_file(tmp_path, "data"), lambda _: None)
    assert mode_of(tmp_path / "data") == 0o700


@needs_access_lists
def test_without_access_lists_one_line_says_how_the_nodes_can_write(tmp_path, monkeypatch, capsys):
    def refuse(*_):
        raise OSError(errno.EOPNOTSUPP, "Operation not supported")

    monkeypatch.setattr(os, "setxattr", refuse)
    give_access_to_new_mount(declare_file(tmp_path, "data"), lambda _: 4321)
    assert f'give them `user: "{os.getuid()}:{os.getgid()}"` in compose.yml' in capsys.readouterr().err
    assert mode_of(tmp_path / "data") == 0o755


# --- a fresh start ---


def test_the_file_that_replaces_a_private_one_with_two_names_is_private(tmp_path):
    project = declare_file(tmp_path, "data")
    project.output.touch(0o600)
    project.output.write_text("salary", "utf-8")
    os.link(project.output, tmp_path / "second name")
    removal.start_fresh(project, removal.plan_fresh_start(project))
    assert (project.output.read_bytes(), mode_of(project.output)) == (b"", 0o600)


def test_a_rollback_brings_back_the_log_of_a_private_database_as_a_private_file(tmp_path):
    project = declare_file(tmp_path, "data")
    log = tmp_path / "data/log-wal"
    for file in project.output, log:
        file.touch(0o600)
        file.write_text("salary", "utf-8")
    moves = removal.plan_fresh_start(project)
    removal.start_fresh(project, moves)
    log.unlink()  # as the database does with an empty one
    assert removal.undo_fresh_start(project, moves)
    assert (log.read_bytes(), mode_of(log)) == (b"salary", 0o600)
