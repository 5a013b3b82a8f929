"""Backups of running clusters, judged by the writer's own record and by what the restored nodes answer."""

import contextlib
import itertools
import json
import secrets
import shutil
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import votesync
from tests.e2e.workspace import Workspace
from tests.support.backups import ask_node, find_address, read_manifest, read_saved_file, read_saved_texts
from tests.support.ports import RESERVED
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.project.certificates import authority_of

UP = "up", "--timeout", str(LIMIT)
START = *UP, "--engine", "local", "--clients", "0", "--insecure", "--nodes", "3"


@pytest.fixture
def make_project(tmp_path):
    with contextlib.ExitStack() as stack:

        def make(**variables):
            project = Workspace(tmp_path / f"lab{secrets.token_hex(3)}", **variables)
            stack.callback(project.cli, "down", "--no-keep", code=None)
            return project

        yield make


def back_up(project):
    return project.rows("backup", f"../{secrets.token_hex(4)}.tar.gz")[0]["archive"]


def use_small_files(project):
    environment = {"CHECKPOINT_BYTES": "4096", "SEGMENT_BYTES": "65536"}
    services = {f"cluster_sync_{number}": {"environment": environment} for number in (1, 2, 3)}
    (project.directory / "compose.override.yml").write_text(json.dumps({"services": services}))


@contextlib.contextmanager
def keep_writing(project):
    """Append numbers during the block, and yield the list of those that are acknowledged."""
    acknowledged = []
    is_over = threading.Event()

    def write():
        with votesync.open(project.directory, session="shop", timeout=LIMIT, history=False) as log:
            for text in map(str, itertools.takewhile(lambda _: not is_over.is_set(), itertools.count())):
                log.append(text)
                acknowledged.append(text)

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield acknowledged
        finally:
            is_over.set()
        writer.result()


@pytest.mark.parametrize("options", [(), ("--copies", "--keep", "recent")], ids=["whole", "compacted"])
def test_backups_under_writes_and_kills_have_every_acknowledged_message(make_project, options):
    lab = make_project()
    use_small_files(lab)
    lab.cli(*START, *options)
    with keep_writing(lab) as acknowledged:
        until(lambda: len(acknowledged) > 150, "there are several checkpoints")
        until(lambda: not options or all(row.get("compacted") for row in lab.rows("status")), "the journals are compacted")
        for victim in "leader", "0":
            with lab.begin("kill", victim) as killer:
                is_dead = False
                while not is_dead:
                    is_dead = killer.poll() is not None
                    count = len(acknowledged)
                    archive = back_up(lab)
                    texts = read_saved_texts(archive)
                    assert texts == [str(number) for number in range(max(count, len(texts)))]
            assert killer.returncode == 0
            lab.cli("start", "all")

        trial = make_project()
        assert not trial.rows("restore", archive, "-p", "trial")[0]["keeps_identity"]
        trial.cli(*UP)
    assert ("checkpoint" in read_manifest(archive)["files"]) == bool(options)
    assert trial.cli("file").stdout.encode() == read_saved_file(archive)
    assert ask_node(trial, op="hello", session="shop")["last_seq"] == len(texts)
    assert ask_node(trial, op="append", session="shop", seq=2, time=1, message="1")["duplicate"]
    trial.cli("send", "only in the trial")
    trial.cli("verify")
    lab.cli("down", "--no-keep")
    check_damage(lab, acknowledged, is_compacted=bool(options))


def check_damage(lab, acknowledged, *, is_compacted):
    """Damage an old message in one place after the other. A backup is right until no place has it, and then fails."""
    paths = [node.data_dir / "journal" / "00000001.log" for node in lab.project.nodes]
    for path in lab.project.outputs.values() if is_compacted else paths:
        assert read_saved_texts(back_up(lab)) == acknowledged
        path.write_bytes(path.read_bytes().replace(b"message: 7\n", b"message: 8\n"))
    assert "intact" in lab.cli("backup", code=1).stderr


def test_a_text_clients_line_counts_for_no_session_even_after_two_restores(make_project):
    project = make_project()
    project.cli(*START, "--nodes", "1")
    with socket.create_connection(find_address(project), LIMIT) as connection:
        connection.sendall(b"client/id{2}/timestamp{5}/message{client shop time: 5 - message: not from the shop}")
        assert connection.recv(100) == b"committed"
    message = {"op": "append", "session": "shop", "seq": 1, "time": 7, "message": "paid"}
    offset = ask_node(project, **message)["offset"]
    for _ in range(2):
        archive = back_up(project)
        project = make_project()
        project.cli("restore", archive)
    project.cli(*UP)
    assert ask_node(project, op="hello", session="shop")["last_seq"] == 1
    assert ask_node(project, **message)["offset"] == offset


def test_in_the_originals_place_programs_go_on_and_a_revoked_key_stays_revoked(make_project, tmp_path):
    lab = make_project()
    lab.cli(*UP, "--engine", "local", "--clients", "0", "--nodes", "2", "--publish", str(RESERVED[0]))
    lab.cli(*UP, "--nodes", "3")
    key = authority_of(lab.project).key_fingerprint(1)
    lab.cli("replace", "1", "--timeout", str(LIMIT))
    access = tmp_path / "access.json"
    access.write_text(lab.cli("access", "--host", "127.0.0.1").stdout)
    lab.cli("send", "saved")
    archive = back_up(lab)
    lab.cli("send", "lost")
    lab.cli("down", "--no-keep")
    shutil.rmtree(lab.directory)
    lab.directory.mkdir()
    assert lab.rows("restore", archive)[0]["keeps_identity"]
    lab.cli(*UP)
    lab.cli("send", "--access", str(access), "later")
    assert lab.cli("file", "--access", str(access), "--messages").stdout.split() == ["saved", "later"]
    assert key in read_manifest(back_up(lab))["revoked_keys"]
    assert "from a backup of" in lab.cli("verify").stdout


def test_a_backup_goes_to_docker_and_back(make_project, base_image):
    project = make_project(VOTESYNC_BASE_IMAGE=base_image)
    project.cli(*START, "--nodes", "1")
    project.cli("send", "first")
    for engine in "docker", "local":
        archive = back_up(project)
        project = make_project(VOTESYNC_BASE_IMAGE=base_image)
        project.cli("restore", archive, "--engine", engine)
        assert f"on the {engine} engine" in project.cli(*UP).stdout
        project.cli("send", engine)
    assert read_saved_texts(back_up(project)) == ["first", "docker", "local"]


def test_a_restore_leaves_a_cluster_of_its_name_alone(make_project, base_image):
    lab = make_project(VOTESYNC_BASE_IMAGE=base_image)
    lab.cli(*START, "--nodes", "1", "--engine", "docker")
    archive = back_up(lab)
    old = lab.directory.rename(lab.directory.with_name("old"))
    lab.directory.mkdir()
    assert f"`votesync down -p {lab.name} --engine docker`" in lab.cli("restore", archive, code=1).stderr
    old.rename(lab.directory)  # fails unless that is empty
    lab.cli("send", "still running")
