"""A backup of a cluster with TLS, and its restore, survive a kill, a full disk or a power failure at any file operation."""

import errno
import fnmatch
import json
import os
import signal
import zlib

import pytest

from tests.e2e.workspace import Workspace
from tests.support.backups import read_manifest, read_saved_file
from tests.support.stopped_cluster import file_with, has_run
from tests.support.watched_disk import WatchedDisk, needs_proc, read_tree, replay_kills
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.operations.backup.archive import remove_abandoned_drafts

pytestmark = needs_proc

LOG = file_with(3000)  # more than a segment of the journals, and than the 256 KiB that are read and written at once
AUTHORITY_KEY = ".votesync/tls/authority/key.pem"


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    lab = Workspace(tmp_path_factory.mktemp("original") / "lab")
    services = {f"cluster_sync_{number}": {"environment": {"SEGMENT_BYTES": "65536"}} for number in (1, 2)}
    (lab.directory / "compose.override.yml").write_text(json.dumps({"services": services}))
    lab.cli("generate", "--nodes", "2", "--clients", "0", "--tls")
    lab.project.paths.cluster_id.write_text('{"id": "original", "directory": "/on/another/machine"}')
    has_run(lab.project, LOG)
    return lab


@pytest.fixture(scope="module")
def archive(original):
    return back_up(original, original.directory.with_name("saved.tar.gz"))


@pytest.fixture
def empty(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", os.devnull)  # the keys then stay in the directory whose crashes are replayed
    return Workspace(tmp_path / "new")


def back_up(lab, path, code=0):
    lab.cli("backup", "--engine", "local", str(path), code=code)
    return path


# --- backup ---


@pytest.mark.smoke
def test_an_archive_is_one_gzip_stream_with_the_whole_log(archive):
    stream = zlib.decompressobj(wbits=31)
    assert LOG in stream.decompress(archive.read_bytes())
    assert stream.eof
    assert stream.unused_data == b""


@pytest.mark.smoke
def test_an_archive_is_synced_before_it_has_its_name_and_the_name_before_backup_ends(original, tmp_path):
    disk = WatchedDisk(tmp_path)
    saved = tmp_path / "saved"

    def check(*_):
        assert not saved.exists() or disk.is_content_synced(saved)

    with disk.watch(check):
        back_up(original, saved)
    assert disk.list_unsynced() == []
    assert os.listdir(tmp_path) == ["saved"]


@pytest.mark.smoke
def test_the_next_backup_removes_the_keys_that_a_killed_one_has_left(original, empty):
    for operation in replay_kills(empty.directory, lambda: back_up(original, empty.directory / "monday")):
        back_up(original, empty.directory / "tuesday")
        assert set(os.listdir(empty.directory)) - {"monday"} == {"tuesday"}, operation
        for path in empty.directory.iterdir():
            assert read_saved_file(path) == LOG, operation


@pytest.mark.smoke
def test_a_backup_keeps_its_draft_while_another_one_begins_in_the_same_directory(original, tmp_path):
    with WatchedDisk(tmp_path).watch(lambda *_: remove_abandoned_drafts(tmp_path)):
        back_up(original, tmp_path / "saved")
    assert read_saved_file(tmp_path / "saved") == LOG


def test_a_terminated_backup_leaves_no_file(original, tmp_path):
    def terminate(call, _):
        assert callable(signal.getsignal(signal.SIGTERM)), "the signal would end pytest"
        if call == "fsync":
            signal.raise_signal(signal.SIGTERM)

    with WatchedDisk(tmp_path).watch(terminate):
        back_up(original, tmp_path / "saved", code=130)
    assert os.listdir(tmp_path) == []


# --- restore ---


def check_restored(lab, original):
    """Check the messages and the keys, and that nothing of the restore's own files is left."""
    assert lab.output.read_bytes() == LOG
    assert (lab.directory / AUTHORITY_KEY).read_bytes() == (original.directory / AUTHORITY_KEY).read_bytes()
    for pattern in "**/*.new", ".votesync/restore*", ".votesync/recovery", ".votesync/old-*", ".votesync/image-*":
        assert list(lab.directory.glob(pattern)) == []
    keys, original_keys = (read_tree(each.directory / ".votesync/tls").keys() - {".project"} for each in (lab, original))
    assert keys == original_keys

    from_journals = back_up(lab, lab.directory / "again")
    assert read_saved_file(from_journals) == LOG
    assert read_manifest(from_journals)["generation"] == 1
    old_keys, new_keys = ({authority_of(each.project).key_fingerprint(node) for node in (0, 1)} for each in (original, lab))
    assert set(read_manifest(from_journals)["revoked_keys"]) == old_keys
    assert old_keys.isdisjoint(new_keys)


@pytest.mark.smoke
def test_a_restore_syncs_each_file_before_it_lets_other_commands_use_the_project(original, archive, empty):
    disk = WatchedDisk(empty.directory)
    staging = empty.directory / ".votesync/restore"

    def check(call, path):
        if call == "replace":
            assert disk.is_content_synced(path)
        if call == "replace" and path.parent.name == "recovery":  # the plan declares the new journals and the file complete
            assert all(map(disk.is_content_synced, (path.with_name("output.txt"), *path.parent.glob("*/journal/*.log"))))
        if (call, path) == ("rmdir", staging):
            unsynced = [name for name in disk.list_unsynced() if not name.startswith(".votesync/image/")]  # `up` writes it
            assert [name for name in unsynced if not name.endswith("/lock")] == []
        elif staging.exists() and (empty.directory / "compose.yml").exists():
            assert disk.read_synced(".votesync/restore/manifest.json") is not None

    with disk.watch(check):
        empty.cli("restore", str(archive), "-p", "trial")
    assert disk.read_synced(".votesync/restore") is None
    check_restored(empty, original)


def choose_first(pattern):
    """Return a test that only the first operation with this pattern passes."""
    waiting = [pattern]
    return lambda operation: waiting and fnmatch.fnmatch(operation, pattern) and waiting.pop()


@pytest.mark.parametrize(
    "moment",
    [
        pytest.param("replace .????????????.new", id="while it unpacks the settings", marks=pytest.mark.smoke),
        pytest.param("fdatasync .votesync/recovery/output.txt", id="while it writes the journals"),
        pytest.param("rename .votesync/tls/.node_0.*", id="while it gives a node a new key"),
        pytest.param("rmdir .votesync/recovery", id="while it cleans up", marks=pytest.mark.smoke),
    ],
)
def test_a_killed_restore_starts_nothing_and_is_finished_by_running_it_again(original, archive, empty, moment):
    restore = "restore", str(archive), "-p", "trial"
    for _ in replay_kills(empty.directory, lambda: empty.cli(*restore), choose_first(moment)):
        assert "only partly restored" in empty.cli("up", "--engine", "local", "--dry-run", code=1).stderr
        empty.cli(*restore)
        check_restored(empty, original)


def test_a_trial_that_is_finished_without_its_name_does_not_get_the_original_s_identity(archive, empty):
    moment = choose_first("fdatasync .votesync/recovery/output.txt")
    for _ in replay_kills(empty.directory, lambda: empty.cli("restore", str(archive), "-p", "trial"), moment):
        assert not empty.rows("restore", str(archive))[0]["keeps_identity"]


@pytest.mark.long
def test_a_restore_can_be_killed_at_every_file_operation(original, archive, empty):
    restore = "restore", str(archive), "-p", "trial"
    operations = replay_kills(empty.directory, lambda: empty.cli(*restore), lambda each: "chmod .votesync/image" not in each)
    for operation in operations:
        print(operation)  # pytest shows it after a failure
        is_finished = empty.output.exists() and not (empty.directory / ".votesync/restore").exists()
        if not is_finished:
            empty.cli(*restore)
        check_restored(empty, original)


@pytest.mark.parametrize(
    ("pattern", "advice"),
    [
        pytest.param("restore/*.new", "Free some disk space", id="while it unpacks"),
        pytest.param("journal/*.log", "Check the disk and its free space", id="while it writes the journals"),
    ],
)
def test_a_restore_that_fills_the_disk_gives_advice_that_works(original, archive, empty, pattern, advice):
    def fill_disk(_, path):
        if path.match(pattern):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with WatchedDisk(empty.directory).watch(fill_disk):
        assert f"{advice}, and run the command again." in empty.cli("restore", str(archive), code=4).stderr
    empty.cli("restore", str(archive))
    check_restored(empty, original)
