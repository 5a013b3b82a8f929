"""`backup` and `restore` on real journals of a stopped cluster. tests/e2e/test_backups.py has running ones."""

import errno
import gzip
import hashlib
import io
import json
import os
import shutil
import signal
import subprocess
import tarfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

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
from tests.support.memory_engine import MemoryEngine
from tests.support.projects import generated
from tests.support.sketches import become_ordinary_user, list_files, make_files, node_state, sketch_project
from tests.support.stopped_cluster import OUTPUT, file_with, has_run
from votesync_cli import system
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.cluster.project.compose.file import render
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.errors import CheckFailed, EnvironmentFault, UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.backup.archive import ArchiveReader
from votesync_cli.operations.backup.creation import create_backup
from votesync_cli.operations.backup.restoration import check_archive, restore_backup
from votesync_cli.operations.backup.settings import find_setting_files
from votesync_cli.operations.recovery.remains import find_compacted_bytes, read_node_config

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
    assert (row["messages"], row["size"], row["sha256"]) == (3, len(OUTPUT), hashlib.sha256(OUTPUT).hexdigest())
    assert saved.stat().st_mode & 0o777 == 0o600
    subprocess.run(["tar", "-xzf", saved], cwd=empty.directory, check=True)
    manifest = json.loads((empty.directory / "manifest.json").read_bytes())
    assert (manifest["format"], manifest["project"], manifest["engine"]) == (1, "lab", "local")
    assert (empty.directory / "output.txt").read_bytes() == OUTPUT
    for name, entry in manifest["files"].items():
        data = (empty.directory / name).read_bytes()
        assert entry == {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}


def test_a_backup_replaces_no_file(lab, saved):
    saved.write_text("mine")
    assert "already exists" in lab.cli(*BACKUP, code=2).stderr
    assert saved.read_text() == "mine"
    assert "standard output" in lab.cli("backup", "-", code=2).stderr
    assert "no directory" in lab.cli("backup", "../missing/", code=2).stderr


def test_damage_to_the_file_and_to_one_journal_does_not_reach_the_backup(lab, saved):
    damage(lab.output)
    damage_journal(lab, 0)
    lab.cli(*BACKUP)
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
    assert lab.rows(*BACKUP)[0]["left_out"][3:] == ["the data of the service db", "conf/notes", "rows"]
    assert "conf/notes, rows" in empty.cli(*RESTORE).stdout
    assert {name: (empty.directory / name).read_bytes() for name in files} == files


@pytest.mark.smoke
def test_plain_commands_find_a_project_with_another_name_and_file(lab, empty):
    (lab.directory / ".env").write_text("COMPOSE_PROJECT_NAME=books")
    (lab.directory / "compose.yml").rename(lab.directory / "my cluster.yml")
    lab.cli(*BACKUP, "--file", "my cluster.yml")
    empty.cli(*RESTORE, "-p", "trial")
    (row,) = empty.rows("backup")
    assert (row["project"], row["engine"], row["messages"]) == ("trial", "local", 3)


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


def test_a_refusal_names_its_cause(intact, saved, empty):
    saved.write_bytes(gzip.decompress(intact))
    assert "Compress it again with gzip" in empty.cli(*RESTORE, code=1).stderr
    assert ".. is a directory" in empty.cli("restore", "..", code=2).stderr
    saved.write_bytes(gzip.compress(saved.read_bytes()))
    assert "is intact" in empty.cli(*RESTORE, "--dry-run").stdout
    for name in ".votesync/.gitignore", "compose.yml":
        make_files(empty.directory, name)
        assert f"it has {name}." in empty.cli(*RESTORE, code=2).stderr


def test_keys_that_cannot_be_read_are_not_silently_left_out():
    keys = ".votesync/tls/authority"
    with (
        become_ordinary_user(f"{keys}/key.pem", of_root=[keys], mode=0o700) as directory,
        pytest.raises(PermissionError, match=keys),
    ):
        find_setting_files(sketch_project(directory), {})


def test_a_terminated_backup_leaves_no_file(lab, tmp_path, monkeypatch):
    def terminate(_):
        assert callable(signal.getsignal(signal.SIGTERM)), "the signal would end pytest"
        signal.raise_signal(signal.SIGTERM)

    monkeypatch.setattr(system, "sync_path", terminate)
    lab.cli(*BACKUP, code=130)
    assert os.listdir(tmp_path) == ["lab"]


def test_a_name_in_the_shell_that_overrides_the_new_one_gets_a_warning(intact, saved, empty):
    saved.write_bytes(intact)
    done = votesync(empty.directory, *RESTORE, "-p", "trial", COMPOSE_PROJECT_NAME="lab")
    assert "your shell's COMPOSE_PROJECT_NAME overrides that" in done.stderr


def test_a_restore_that_filled_the_disk_leaves_nothing_that_looks_edited(intact, saved, empty, monkeypatch):
    write_bytes = Path.write_bytes

    def fill_disk(path, data):
        if path.name == "daemon.py":
            write_bytes(path, data[:10])
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return write_bytes(path, data)

    saved.write_bytes(intact)
    with monkeypatch.context() as patch:
        patch.setattr(Path, "write_bytes", fill_disk)
        empty.cli(*RESTORE, code=4)
    assert "was edited" not in empty.cli(*RESTORE).stderr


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
        ({"unlisted": {"output.txt": OUTPUT.upper()}}, "SHA-256"),
        ({"unlisted": {"output.txt": OUTPUT * 2}}, "does not have the size"),
        ({"unlisted": {"output.txt": None}}, "'output.txt' is missing"),
        ({"unlisted": {"project/more": b""}}, "not in its manifest"),
        ({"unlisted": {"manifest.json": None}}, "does not begin with"),
        ({"unlisted": {"manifest.json": b"[]"}}, "no valid `format`"),
        ({"listed": {"project/../escaped": b""}}, "not allowed"),
        ({"listed": {"project//escaped": b""}}, "not allowed"),
        ({"listed": {"project/.votesync/local/lab/state.json": b""}}, "not allowed"),
        ({"listed": {"project/link": b""}, "header": {"type": tarfile.SYMTYPE, "linkname": ".."}}, "is a link"),
        ({"listed": {"project/link": b""}, "header": {"type": tarfile.LNKTYPE, "linkname": "../a"}}, "is a link"),
        ({"listed": {"project/long": b""}, "header": {"pax_headers": {"comment": "x" * 10**6}}}, "more bytes than"),
        ({"compose_files": ["../compose.yml"]}, "no valid `files`"),
        ({"revoked_keys": [1]}, "no valid `revoked_keys`"),
        ({"format": 2, "files": None}, "newer votesync"),
        ({"nodes": 10**15}, "are free"),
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


@pytest.mark.parametrize("name", ["restore", "node_1", "recovery", "shared_data", "history"])
def test_an_interrupted_restore_starts_nothing_and_can_be_run_again(intact, saved, empty, monkeypatch, name):
    def interrupt(path):
        if Path(path).name == name:
            raise KeyboardInterrupt

    saved.write_bytes(intact)
    with monkeypatch.context() as patch:
        patch.setattr(system, "sync_path", interrupt)
        empty.cli(*RESTORE, code=130)
    assert "only partly restored" in votesync(empty.directory, "up", "--engine", "local", code=1).stderr
    empty.cli(*RESTORE)
    assert empty.output.read_bytes() == OUTPUT
    assert empty.rows("backup")[0]["messages"] == 3


@pytest.mark.smoke
@pytest.mark.parametrize(("lacking", "code", "reason"), [(1, 4, "are free"), (0, 1, "named lab exists")])
def test_a_restore_without_room_or_with_a_taken_name_leaves_nothing(intact, empty, monkeypatch, lacking, code, reason):
    _, *members = read_members(intact).values()
    needed = sum(map(len, members)) + 4 * len(OUTPUT)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=needed - lacking))
    monkeypatch.setattr(LocalEngine, "observe", lambda *_: [node_state(0)])
    make_files(empty.directory, "lost+found/a")
    (empty.directory / "saved").write_bytes(intact)
    assert reason in empty.cli("restore", "saved", "-p", "lab", code=code).stderr
    assert list_files(empty.directory) == {"saved", "lost+found/a"}


@pytest.mark.smoke
def test_a_restore_under_another_name_is_another_cluster_and_leaves_no_drafts(intact, saved, empty):
    saved.write_bytes(repack(intact, unlisted={"output.txt": OUTPUT.upper()}))
    empty.cli(*RESTORE, code=1)
    assert list_files(empty.directory) == set()
    saved.write_bytes(repack(intact, listed={"project/.votesync/cluster-id": b"{}"}, generation=4))
    state = empty.directory / ".votesync"
    make_files(state, "restore/manifest.json")
    assert "Another backup is partly restored" in empty.cli(*RESTORE, code=2).stderr
    (state / "restore/manifest.json").unlink()
    assert "Set COMPOSE_PROJECT_NAME to trial" in empty.cli(*RESTORE, "-p", "trial").stderr
    assert [name for name in os.listdir(state) if name.startswith(("restore", "old-", "cluster-id"))] == []
    (record,) = json.loads((empty.directory / "shared_data/history/recoveries.json").read_bytes())
    assert (record["generation"], "backup" in record, (state / "last-engine-trial").read_text()) == (5, True, "local\n")
    assert (empty.directory / "compose.yml").stat().st_mode & 0o777 == 0o644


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
def test_a_restore_continues_after_a_correction_and_keeps_what_only_the_journal_knew(compacted, restore, empty):
    assert read_members(compacted)["text-blocks.txt"] == b"%d\n" % len(FIRST)
    with tarfile.open(fileobj=io.BytesIO(compacted)) as tar:
        assert tar.getmember("project/small.yml").mode == 0o640
    archive = repack(compacted, listed={"project/small.yml": b"services: ["}, header={"mode": 0o4640}, engine="docker")
    with pytest.raises(UsageError) as caught:
        restore(archive, engine="local")
    assert "Correct or complete them" in caught.value.hint
    assert Path("small.yml").stat().st_mode & 0o7777 == 0o640
    edited = Path("compose.yml").read_text("utf-8") + "x-mine: 1\n"
    make_files(empty.directory, f"small.yml={SMALL_SEGMENTS}", f"compose.yml={edited}")
    Path(".votesync/restore/output.txt").unlink()
    project = restore(archive, engine="local", project="trial")
    assert (project.output.read_bytes(), find_compacted_bytes(project)) == (file_with(2), len(FIRST))
    assert project.file.read_text("utf-8") == edited
    assert (selection.find_last_engine(project), list(project.state_dir.glob("old-*"))) == ("local", [])


@pytest.mark.smoke
@pytest.mark.parametrize("files", [["compose.yml"], ["compose.yml", "other.yml"]])
def test_a_restore_uses_no_other_compose_files_than_the_backup_s(compacted, restore, empty, monkeypatch, files):
    monkeypatch.setenv("COMPOSE_FILE", os.pathsep.join(files))
    make_files(empty.directory, ".votesync/restore/.killed.new")
    with pytest.raises(UsageError, match="selects other compose files"):
        restore(repack(compacted, listed={"project/other.yml": b""}))
    assert not Path(".votesync/restore/.killed.new").exists()


@pytest.mark.smoke
def test_journals_on_the_hosts_of_a_swarm_take_the_name(compacted, restore, monkeypatch):
    engine = MemoryEngine()
    engine.has_remote_journals = lambda _: True
    monkeypatch.setitem(selection.ENGINES, "swarm", lambda: engine)
    with pytest.raises(CheckFailed, match="exists on the swarm engine") as caught:
        restore(repack(compacted, engine="swarm"))
    assert "down -v" in caught.value.hint


@pytest.mark.smoke
def test_an_offset_that_is_no_number_is_refused_also_without_the_backup_s_engine(compacted, restore):
    with pytest.raises(CheckFailed, match=r"text-blocks\.txt is invalid"):
        restore(repack(compacted, listed={"text-blocks.txt": b"x\n"}, engine="docker"))
