"""`backup` and `restore` on real journals of a stopped cluster. tests/e2e/test_backups.py has running ones."""

import errno
import gzip
import hashlib
import io
import json
import os
import shutil
import subprocess
import tarfile
import zlib
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from node_runtime.disk.checkpoint_files import FETCHED_DRAFT
from node_runtime.disk.journal import Journal
from node_runtime.protocol.blocks import native_block
from node_runtime.protocol.checkpoint import Checkpoint, encode_head, seal
from node_runtime.protocol.messages import GENESIS, Policy, RoundMessage
from node_runtime.protocol.round_codec import encode_round
from node_runtime.recovery.survivors import LOCAL_DISK
from tests.e2e.workspace import Workspace
from tests.support.cli import votesync
from tests.support.memory_engine import MemoryEngine, MemorySwarm
from tests.support.projects import generated
from tests.support.sketches import become_ordinary_user, list_files, make_files, node_state, sketch_project
from tests.support.stopped_cluster import OUTPUT, file_with, has_run
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.cluster_id import is_separate, record_cluster_id
from votesync_cli.cluster.project.compose.file import render
from votesync_cli.cluster.project.journal_place import SwarmFacts
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.errors import CheckFailed, EnvironmentFault, UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.backup.archive import ArchiveReader
from votesync_cli.operations.backup.creation import create_backup
from votesync_cli.operations.backup.restoration import check_archive, restore_backup
from votesync_cli.operations.backup.settings import find_setting_files
from votesync_cli.operations.recovery.remains import find_compacted_bytes, read_node_config
from votesync_cli.support import system

BACKUP = "backup", "--engine", "local", "../saved.tar.gz"
RESTORE = "restore", "../saved.tar.gz"


def make_lab(directory, *options):
    lab = Workspace(directory / "lab")
    lab.cli("generate", "--nodes", "3", "--clients", "0", *options)
    has_run(lab.project)
    return lab


@pytest.fixture
def lab(tmp_path):
    return make_lab(tmp_path)


@pytest.fixture
def empty(tmp_path):
    return Workspace(tmp_path / "new lab")


@pytest.fixture(scope="module")
def intact(tmp_path_factory):
    directory = tmp_path_factory.mktemp("intact")
    make_lab(directory, "--tls").cli(*BACKUP)
    return (directory / "saved.tar.gz").read_bytes()


@pytest.fixture
def saved(tmp_path):
    return tmp_path / "saved.tar.gz"


def read_members(data):
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        return {member.name: tar.extractfile(member).read() for member in tar}


def damage(path):
    path.write_bytes(path.read_bytes().replace(b"message 2", b"massage 2"))


def damage_journal(lab, node):
    damage(lab.project.nodes[node].data_dir / "journal" / "00000001.log")


@pytest.mark.smoke
def test_tar_opens_the_archive_and_the_manifest_describes_it(lab, empty, saved):
    (row,) = lab.rows(*BACKUP)
    assert row["messages"] == 3
    assert row["size"] == len(OUTPUT)
    assert row["sha256"] == hashlib.sha256(OUTPUT).hexdigest()
    assert saved.stat().st_mode & 0o777 == 0o600
    subprocess.run(["tar", "-xzf", saved], cwd=empty.directory, check=True)
    manifest = json.loads((empty.directory / "manifest.json").read_bytes())
    assert manifest.items() >= {"format": 1, "project": "lab", "engine": "local"}.items()
    assert (empty.directory / "output.txt").read_bytes() == OUTPUT
    for name, entry in manifest["files"].items():
        data = (empty.directory / name).read_bytes()
        assert entry == {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}


def test_a_backup_of_intact_journals_gives_cron_nothing_to_mail(lab):
    assert lab.cli(*BACKUP).stderr == ""


def test_a_backup_replaces_no_file(lab, saved):
    saved.write_text("mine")
    assert "already exists" in lab.cli(*BACKUP, code=2).stderr
    assert saved.read_text() == "mine"


def test_a_backup_needs_a_file_in_an_existing_directory(lab):
    assert "standard output" in lab.cli("backup", "-", code=2).stderr
    assert "no directory" in lab.cli("backup", "../missing/", code=2).stderr


def test_damage_to_the_file_and_to_one_journal_does_not_reach_the_backup(lab, saved):
    damage(lab.output)
    damage_journal(lab, 0)
    assert "Could not use the journal of node 0" in lab.cli(*BACKUP).stderr
    assert read_members(saved.read_bytes())["output.txt"] == OUTPUT


@pytest.mark.smoke
def test_a_minority_of_the_journals_is_no_backup(lab, tmp_path):
    damage_journal(lab, 0)
    shutil.rmtree(lab.project.nodes[1].data_dir)
    assert "no majority" in lab.cli(*BACKUP, code=1).stderr
    assert os.listdir(tmp_path) == ["lab"]


@pytest.mark.smoke
def test_journals_that_are_older_than_the_file_are_no_backup(lab, tmp_path):
    lab.output.write_bytes(file_with(4))
    assert "messages that the journals lack" in lab.cli(*BACKUP, code=1).stderr
    assert os.listdir(tmp_path) == ["lab"]


def test_nodes_of_the_users_own_are_refused(empty):
    empty.cli("generate", "--node", "python node.py")
    assert "`votesync runs pack`" in empty.cli("backup", code=2).stderr


def test_the_users_settings_come_back_and_the_rest_is_named(lab, empty):
    services = {"cluster_sync_1": {"env_file": "${PLACE}/nó 1.env"}, "db": {"image": "db", "volumes": ["./rows:/rows"]}}
    files = {".env": b"\xef\xbb\xbfPLACE=conf\r\n", "conf/nó 1.env": b"SEED=1\r\n"}
    files["compose.override.yml"] = json.dumps({"services": services}).encode()
    for name, data in (files | {"rows/table": b"", "conf/notes": b""}).items():
        (lab.directory / name).parent.mkdir(exist_ok=True)
        (lab.directory / name).write_bytes(data)
    left_out = lab.rows(*BACKUP)[0]["left_out"]
    assert left_out[3:] == ["the data of the service db", ".dockerignore", ".gitignore", "conf/notes", "rows"]
    assert "conf/notes, rows" in empty.cli(*RESTORE).stdout
    assert {name: (empty.directory / name).read_bytes() for name in files} == files


@pytest.mark.smoke
def test_plain_commands_find_a_project_with_another_name_and_file(lab, empty):
    (lab.directory / ".env").write_text("COMPOSE_PROJECT_NAME=books")
    (lab.directory / "compose.yml").rename(lab.directory / "my cluster.yml")
    lab.cli(*BACKUP, "--file", "my cluster.yml")
    empty.cli(*RESTORE, "-p", "trial")
    (row,) = empty.rows("backup")
    assert row.items() >= {"project": "trial", "engine": "local", "messages": 3}.items()


def test_a_standalone_project_keeps_its_source(tmp_path, empty):
    lab = make_lab(tmp_path, "--standalone")
    (lab.directory / "node_runtime" / "mine.py").write_text("# mine")
    lab.cli(*BACKUP)
    empty.cli(*RESTORE)
    assert (empty.directory / "node_runtime" / "mine.py").read_text() == "# mine"
    assert (empty.directory / "Dockerfile").exists()


@pytest.mark.smoke
def test_data_outside_of_the_directory_is_not_written(lab, empty, tmp_path):
    outside = lab.project.nodes[0].data_dir.rename(tmp_path / "disk")
    services = {"cluster_sync_1": {"volumes": [f"{outside}:/data"]}}
    (lab.directory / "compose.override.yml").write_text(json.dumps({"services": services}))
    lab.cli(*BACKUP)
    before = {path: path.stat().st_mtime_ns for path in outside.rglob("*")}
    assert "writes only to this directory" in empty.cli(*RESTORE, code=2).stderr
    (empty.directory / "compose.override.yml").write_text("")
    empty.cli(*RESTORE)
    assert empty.rows("backup")[0]["messages"] == 3
    assert {path: path.stat().st_mtime_ns for path in outside.rglob("*")} == before


@pytest.mark.smoke
def test_a_dry_run_and_a_directory_in_use_change_nothing(intact, saved, empty):
    saved.write_bytes(intact)
    (empty.directory / "compose.yml").write_text("mine")
    assert "3 messages of lab" in empty.cli(*RESTORE, "--dry-run").stdout
    assert "is not empty" in empty.cli(*RESTORE, code=2).stderr
    assert [path.read_text() for path in empty.directory.iterdir()] == ["mine"]


def test_an_archive_that_a_browser_has_decompressed_works_after_the_advised_gzip(intact, saved, empty):
    saved.write_bytes(zlib.decompressobj(wbits=31).decompress(intact))  # only the first gzip stream, as a browser does
    assert "Compress it again with gzip" in empty.cli(*RESTORE, code=1).stderr
    saved.write_bytes(gzip.compress(saved.read_bytes()))
    assert "is intact" in empty.cli(*RESTORE, "--dry-run").stdout


def test_a_directory_is_no_archive(empty):
    assert ".. is a directory" in empty.cli("restore", "..", code=2).stderr


def test_a_directory_that_only_looks_empty_is_refused_with_the_name_of_the_hidden_file(intact, saved, empty):
    saved.write_bytes(intact)
    make_files(empty.directory, ".votesync/.gitignore")
    assert "it has .votesync/.gitignore." in empty.cli(*RESTORE, code=2).stderr


def test_a_failing_disk_is_not_blamed_on_the_archive(intact, saved):
    class FailingFile(io.BytesIO):
        def read(self, size):
            if self.tell():
                raise OSError(errno.EIO, "Input/output error")
            return super().read(size)

    with pytest.raises(EnvironmentFault, match="Input/output error") as caught:
        ArchiveReader(saved, FailingFile(intact))
    assert caught.value.hint == "Check that path and its disk, or use another directory."


def test_an_archive_that_root_has_made_gets_advice_on_its_owner(empty):
    empty.cli("restore", "--help")  # imports what the other user may be unable to read
    with become_ordinary_user("saved", of_root=["saved"], mode=0o600) as directory:
        assert "Check its permissions and its owner" in votesync(directory, "restore", "saved", code=4).stderr


@pytest.mark.skipif(not system.is_root(), reason="only root can give files to another user")
def test_a_restore_with_sudo_leaves_no_file_to_root(tmp_path, empty):
    lab = Workspace(tmp_path / "lab", SUDO_UID="1234", SUDO_GID="1234")
    lab.cli("generate", "--nodes", "1", "--clients", "0", "--tls", "--engine", "local")
    has_run(lab.project)
    lab.cli(*BACKUP)
    votesync(empty.directory, *RESTORE, "-p", "trial", SUDO_UID="1234", SUDO_GID="1234")
    assert [path for path in empty.directory.rglob("*") if path.stat().st_uid != 1234] == []


def test_verify_does_not_advise_keeping_the_vote_logs_of_a_backup(intact, saved, empty):
    saved.write_bytes(intact)
    empty.cli(*RESTORE)
    verdict = empty.cli("verify").stdout
    assert "A backup has no vote logs." in verdict
    assert "next time" not in verdict


def test_keys_that_cannot_be_read_are_not_silently_left_out():
    keys = ".votesync/tls/authority"
    with (
        become_ordinary_user(f"{keys}/key.pem", of_root=[keys], mode=0o700) as directory,
        pytest.raises(PermissionError, match=keys),
    ):
        find_setting_files(sketch_project(directory), {})


def test_a_name_in_the_shell_that_overrides_the_new_one_gets_a_warning(intact, saved, empty):
    saved.write_bytes(intact)
    done = votesync(empty.directory, *RESTORE, "-p", "trial", COMPOSE_PROJECT_NAME="lab")
    assert "your shell's COMPOSE_PROJECT_NAME overrides that" in done.stderr


def repack(intact, *, listed=None, unlisted=None, header=None, **fields):
    """Return an archive with other members, which its manifest lists or not, and with other `fields` in the manifest."""
    members = read_members(intact)
    manifest = json.loads(members["manifest.json"])
    for name, data in (listed or {}).items():
        manifest["files"][name] = {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}
    members |= {"manifest.json": json.dumps(manifest | fields).encode(), **(listed or {}), **(unlisted or {})}
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as tar:
        for name, data in members.items():
            info = tarfile.TarInfo(name)
            for attribute, value in header.items() if header and name in listed else ():
                setattr(info, attribute, value)
            if data is not None:
                info.size = len(data)
                tar.addfile(info, io.BytesIO(data))
    return packed.getvalue()


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        pytest.param({"unlisted": {"output.txt": OUTPUT.upper()}}, "SHA-256", id="a message was edited"),
        pytest.param({"unlisted": {"output.txt": OUTPUT * 2}}, "does not have the size", id="messages were appended"),
        pytest.param({"unlisted": {"output.txt": None}}, "'output.txt' is missing", id="the log was removed"),
        pytest.param({"unlisted": {"project/more": b""}}, "not in its manifest", id="a file was added"),
        pytest.param({"unlisted": {"manifest.json": None}}, "does not begin with", id="another program's archive"),
        pytest.param({"unlisted": {"manifest.json": b"[]"}}, "no valid `format`", id="another program's manifest"),
        pytest.param({"listed": {"project/../escaped": b""}}, "not allowed", id="a path leads out of the directory"),
        pytest.param({"listed": {"project//escaped": b""}}, "not allowed", id="an absolute path"),
        pytest.param(
            {"listed": {"project/.votesync/local/lab/state.json": b""}},
            "not allowed",
            id="a state file would name processes to stop",
        ),
        pytest.param(
            {"listed": {"project/link": b""}, "header": {"type": tarfile.SYMTYPE, "linkname": ".."}},
            "is a link",
            id="a symbolic link",
        ),
        pytest.param(
            {"listed": {"project/link": b""}, "header": {"type": tarfile.LNKTYPE, "linkname": "../a"}},
            "is a link",
            id="a hard link",
        ),
        pytest.param(
            {"listed": {"project/long": b""}, "header": {"pax_headers": {"comment": "x" * 10**6}}},
            "more bytes than",
            id="a huge header would fill the memory",
        ),
        pytest.param({"compose_files": ["../compose.yml"]}, "no valid `files`", id="the compose file is outside"),
        pytest.param({"revoked_keys": [1]}, "no valid `revoked_keys`", id="a revoked key is no hash"),
        pytest.param({"format": 2, "files": None}, "newer votesync", id="a later release has made it"),
        pytest.param({"nodes": 10**15}, "are free", id="the journals would not fit on the disk"),
    ],
)
def test_a_bad_archive_is_refused_before_anything_is_written(intact, saved, empty, tmp_path, changes, reason):
    saved.write_bytes(repack(intact, **changes))
    done = empty.cli(*RESTORE, code=None)
    assert done.returncode != 0
    assert reason in done.stderr
    assert set(tmp_path.rglob("*")) == {saved, empty.directory}


@pytest.mark.smoke
def test_a_file_that_cannot_be_continued_in_full_is_refused(intact, saved, empty):
    saved.write_bytes(repack(intact, listed={"output.txt": OUTPUT + b"no block\n" + OUTPUT}))
    assert "is not as votesync's nodes write it" in empty.cli(*RESTORE, code=1).stderr


def is_accepted(path, data):
    path.write_bytes(data)
    with path.open("rb") as file:
        try:
            check_archive(ArchiveReader(path, file), file)
        except CheckFailed:
            return False
    return True


def test_no_truncation_and_no_change_of_the_content_is_accepted(intact, saved):
    assert is_accepted(saved, intact)
    for position in (*range(0, len(intact), 211), *range(len(intact) - 70, len(intact))):
        assert not is_accepted(saved, intact[:position]), position
        changed = bytearray(intact)
        changed[position] ^= 1
        assert not is_accepted(saved, changed) or gzip.decompress(changed) == gzip.decompress(intact), position


@pytest.fixture
def docker(monkeypatch):
    """A fake engine in the place of Docker."""
    engine = MemoryEngine()
    monkeypatch.setitem(selection.ENGINES, "docker", lambda: engine)
    return engine


@pytest.fixture
def swarm(monkeypatch):
    """A fake engine in the place of a swarm."""
    engine = MemorySwarm()
    monkeypatch.setitem(selection.ENGINES, "swarm", lambda: engine)
    return engine


@pytest.mark.smoke
def test_a_restore_with_a_taken_name_leaves_only_what_was_there(intact, empty, docker):
    docker.services["cluster_sync_1"] = node_state(0)
    make_files(empty.directory, "lost+found/a")
    (empty.directory / "saved").write_bytes(intact)
    assert "named lab exists" in empty.cli("restore", "saved", "-p", "lab", "--engine", "docker", code=1).stderr
    assert list_files(empty.directory) == {"saved", "lost+found/a"}


def test_what_the_advised_down_leaves_is_kept_and_blocks_no_restore(intact, saved, empty, docker):
    saved.write_bytes(intact)
    make_files(empty.directory, ".votesync/runs/1/log", ".votesync/up-lab")
    run_lab(docker, "original")
    assert "named lab exists" in empty.cli(*RESTORE, "-p", "lab", "--engine", "docker", code=1).stderr
    docker.observe = lambda project: []
    empty.cli(*RESTORE, "-p", "lab", "--engine", "docker")
    assert ".votesync/runs/1/log" in list_files(empty.directory)


def test_a_second_restore_of_a_backup_in_one_swarm_is_a_later_generation(intact, saved, empty, swarm):
    saved.write_bytes(intact)
    swarm.inspect_hosts = lambda project: SwarmFacts(discarded_generation=1)
    empty.cli(*RESTORE, "--engine", "swarm")
    assert (empty.directory / ".votesync/generation").read_text() == "2\n"


IDENTITY = {"project/.votesync/cluster-id": b'{"id": "original", "directory": "/moved/away"}'}


def run_lab(engine, identity):
    engine.observe = lambda project: [replace(node_state(0), cluster_id=identity)] if project.name == "lab" else []


@pytest.mark.smoke
def test_a_restore_is_refused_while_its_cluster_runs_on_this_machine_under_another_name(intact, saved, empty, docker):
    run_lab(docker, "original")
    saved.write_bytes(repack(intact, listed=IDENTITY, engine="docker"))
    assert "`votesync down -p lab --engine docker`" in empty.cli(*RESTORE, code=1).stderr


def test_an_unrelated_cluster_with_the_name_in_the_archive_is_no_obstacle(intact, saved, empty, docker):
    run_lab(docker, "unrelated")
    saved.write_bytes(repack(intact, listed=IDENTITY, engine="docker"))
    assert empty.rows(*RESTORE)[0]["keeps_identity"]


def test_programs_go_on_after_the_loss_of_all_hosts_although_the_old_directory_still_exists(
    intact, saved, empty, swarm, tmp_path
):
    record = json.dumps({"id": "original", "directory": str(tmp_path / "old")})
    make_files(tmp_path / "old", f".votesync/cluster-id={record}")
    saved.write_bytes(repack(intact, listed={"project/.votesync/cluster-id": record.encode()}, engine="swarm"))
    assert "Programs go on with their access files" in empty.cli(*RESTORE, "--engine", "swarm").stdout


def test_programs_are_not_said_to_go_on_while_their_cluster_runs_on_a_swarm(intact, saved, empty, swarm):
    run_lab(swarm, "original")
    saved.write_bytes(repack(intact, listed=IDENTITY, engine="swarm"))
    assert "lab still exists on the swarm engine" in empty.cli(*RESTORE, "--engine", "local").stdout


@pytest.mark.smoke
def test_a_restore_does_not_continue_that_of_another_archive(intact, saved, empty):
    saved.write_bytes(intact)
    make_files(empty.directory, ".votesync/restore/manifest.json")
    assert "Another backup is partly restored" in empty.cli(*RESTORE, code=2).stderr


@pytest.mark.smoke
def test_a_trial_is_another_cluster_of_the_next_generation(intact, saved, empty):
    saved.write_bytes(repack(intact, listed=IDENTITY, generation=4))
    assert not empty.rows(*RESTORE, "-p", "trial")[0]["keeps_identity"]
    assert is_separate(sketch_project(empty.directory))
    assert (empty.directory / ".votesync/generation").read_text() == "5\n"
    assert (empty.directory / ".votesync/last-engine-trial").read_text() == "local\n"


@pytest.mark.parametrize(
    ("has_journals", "separate"),
    [pytest.param(True, True, id="the original is only down"), pytest.param(False, False, id="all its hosts are lost")],
)
def test_a_restore_beside_the_original_s_directory_is_separate_only_while_its_cluster_exists(
    lab, saved, empty, monkeypatch, has_journals, separate
):
    """A separate cluster gets its own identity, so that a trial cannot be taken for the original.

    If the original is lost, the restore has to take its place.
    """
    monkeypatch.setitem(selection.ENGINES, "swarm", lambda: MemorySwarm(has_journals=has_journals))
    record_cluster_id(lab.project)
    lab.cli(*BACKUP)
    saved.write_bytes(repack(saved.read_bytes(), engine="swarm"))
    empty.cli(*RESTORE, "--engine", "local")
    assert is_separate(sketch_project(empty.directory)) is separate


@pytest.mark.parametrize(
    "identity",
    [pytest.param(IDENTITY, id="the original's directory is gone"), pytest.param({}, id="only Compose has run the original")],
)
def test_without_proof_a_restore_is_no_separate_cluster(intact, saved, empty, identity):
    """Unless the original is known to exist, the restore is taken to replace it, and keeps its identity."""
    saved.write_bytes(repack(intact, listed=identity))
    empty.cli(*RESTORE)
    assert not is_separate(sketch_project(empty.directory))


# --- a single node with a compacted journal ---

FIRST = file_with(1)
SINGLE = {"cluster": "lab", "nodes": 1, "clients": 0, "copies": True}
SMALL_SEGMENTS = "services: {cluster_sync_1: {environment: {SEGMENT_BYTES: 65536}}}"


def write_compacted_journal(project):
    """Write a journal that has only the hash of round 1. In round 2, a client of the text protocol names another's session."""
    blocks = [native_block(0, "writer", number, f"message {number}") for number in (1, 2)]
    first = encode_round(1, 1, GENESIS, Policy.TURNS, 0, [RoundMessage(1, 0, "writer", 1, blocks[0])])
    second = encode_round(2, 1, first.digest, Policy.TURNS, first.end, [RoundMessage(1, 0, "t0-1", 1, blocks[1])])
    tag = read_node_config(project, project.nodes[0]).cluster_tag
    head = encode_head(Checkpoint(None, (), b"").followed_by(first, [], hashlib.sha256(FIRST).digest()), tag)
    with closing(Journal.open(LOCAL_DISK, str(project.nodes[0].data_dir), tag, 0, 65536, lambda *_: None, [0])) as journal:
        files = journal.checkpoints
        files.write_draft(FETCHED_DRAFT, 0, head + seal(hashlib.sha256(head)))
        journal.install_checkpoint(files.read_and_verify(f"{files.directory}/{FETCHED_DRAFT}"))
        journal.append(1, [second], 2, 0)


@pytest.fixture(scope="module")
def compacted(tmp_path_factory):
    directory = tmp_path_factory.mktemp("compacted")
    project = replace(generated(directory, **SINGLE), overrides=(directory / "small.yml",))
    make_files(directory, f"compose.yml={render(ClusterSpec(**SINGLE))}", f"small.yml={SMALL_SEGMENTS}")
    make_files(directory, f"shared_data/node_0/output.txt={FIRST.decode()}", ".votesync/last-engine-lab=local")
    (directory / "small.yml").chmod(0o640)
    write_compacted_journal(project)
    create_backup(MemoryEngine(), project, {}, directory / "saved")
    return (directory / "saved").read_bytes()


@pytest.fixture
def restore(empty, saved, monkeypatch):
    """Restores an archive in the `empty` directory, with these global options. Docker does not answer."""

    def run(archive, **options):
        saved.write_bytes(archive)
        with saved.open("rb") as file:
            return restore_backup(GlobalOptions(**options), saved, file)

    def connect():
        raise EnvironmentFault("It is off.", "")

    monkeypatch.setitem(selection.ENGINES, "docker", connect)
    monkeypatch.chdir(empty.directory)
    return run


@pytest.mark.smoke
def test_a_backup_records_which_message_a_text_client_has_sent(compacted):
    assert read_members(compacted)["text-blocks.txt"] == b"%d\n" % len(FIRST)


@pytest.mark.smoke
def test_a_compacted_log_is_restored_in_full_and_stays_compacted(compacted, restore):
    project = restore(compacted, engine="local")
    assert project.output.read_bytes() == file_with(2)
    assert find_compacted_bytes(project) == len(FIRST)


def test_a_file_keeps_its_permissions_but_no_setuid_bit(compacted, restore):
    with tarfile.open(fileobj=io.BytesIO(compacted)) as tar:
        assert tar.getmember("project/small.yml").mode == 0o640
    restore(repack(compacted, listed={"project/tool": b""}, header={"mode": 0o4750}), engine="local")
    assert Path("tool").stat().st_mode & 0o7777 == 0o750


@pytest.mark.smoke
def test_a_restore_continues_with_the_file_that_the_user_has_corrected(compacted, restore):
    archive = repack(compacted, listed={"project/small.yml": b"services: ["})
    with pytest.raises(UsageError) as caught:
        restore(archive, engine="local")
    assert "Correct or complete them" in caught.value.hint
    Path("small.yml").write_text(SMALL_SEGMENTS, "utf-8")
    assert restore(archive, engine="local").output.read_bytes() == file_with(2)


@pytest.mark.smoke
@pytest.mark.parametrize(
    "files",
    [
        pytest.param(["compose.yml"], id="the shell leaves out an override file"),
        pytest.param(["compose.yml", "other.yml"], id="the shell names another override file"),
    ],
)
def test_a_restore_uses_no_other_compose_files_than_the_backup_s(compacted, saved, empty, files):
    saved.write_bytes(repack(compacted, listed={"project/other.yml": b""}))
    assert "Unset COMPOSE_FILE" in votesync(empty.directory, *RESTORE, code=2, COMPOSE_FILE=os.pathsep.join(files)).stderr


@pytest.mark.smoke
def test_journals_on_the_hosts_of_a_swarm_take_the_name(compacted, restore, swarm):
    swarm.has_journals = True
    with pytest.raises(CheckFailed, match="exists on the swarm engine") as caught:
        restore(repack(compacted, engine="swarm"))
    assert "down -v" in caught.value.hint


@pytest.mark.smoke
def test_an_offset_that_is_no_number_is_refused_also_without_the_backup_s_engine(compacted, restore):
    with pytest.raises(CheckFailed, match=r"text-blocks\.txt is invalid"):
        restore(repack(compacted, listed={"text-blocks.txt": b"x\n"}, engine="docker"))
