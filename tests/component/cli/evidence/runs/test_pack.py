"""Copying and packing a run: limits, links, growing files, reproducible archives, malicious archives."""

import contextlib
import errno
import gzip
import hashlib
import io
import math
import os
import tarfile
import tracemalloc
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest

from node_runtime.protocol.block_parser import BLOCK_START, ROUND_END
from node_runtime.protocol.blocks import native_block
from tests.support.formats import render_round
from tests.support.run_builders import sample_run
from tests.support.sketches import list_files, watch_syncs
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.evidence.runs import pack, store
from votesync_cli.evidence.runs.gather import CopyBudget, copy_file, copy_journal
from votesync_cli.evidence.runs.pack import archive_name, pack_run, unpack_archive
from votesync_cli.evidence.votelog.blocks import LineCounter

pytestmark = pytest.mark.smoke

NOON = datetime(2026, 11, 24, 12, 0, 0, tzinfo=UTC)


@pytest.fixture
def run(tmp_path):
    """A run with every kind of evidence."""
    path = store.create_run_directory(tmp_path / "runs", NOON)
    path.rmdir()
    sample_run().write_run(path)
    journal = path / store.JOURNALS / "cluster_sync_1" / "journal"
    journal.mkdir(parents=True)
    (journal / "00000001.log").write_bytes(b"VSJL" + bytes(4092))
    (path / store.LOCK).write_text("12\n")
    store.write_run(store.Run(path, "lab", "local", 5, 5, NOON, NOON, NOON))
    return store.read_run(path)


def few(size: int) -> CopyBudget:
    return CopyBudget(size, math.inf)


# --- copying ---


def test_a_growing_file_is_copied_up_to_its_initial_size(tmp_path):
    class Growing:
        def feed(self, chunk):
            assert b"more" not in chunk
            with (tmp_path / "from").open("ab") as stream:
                stream.write(b"more")

    content = bytes((1 << 20) + 10)  # more than is read at once
    (tmp_path / "from").write_bytes(content)
    budget = few(len(content) + 90)
    assert copy_file(tmp_path / "from", tmp_path / "to", budget, what="it", count=Growing())
    assert (tmp_path / "to").stat().st_size == len(content)
    assert budget.bytes == 90


@pytest.mark.parametrize(
    ("size", "deadline", "reason"), [(9, math.inf, "over the size limit of a run"), (1000, -math.inf, "out of time")]
)
def test_oversized_or_late_evidence_is_omitted_with_a_note(tmp_path, size, deadline, reason):
    budget = CopyBudget(size, deadline)
    (tmp_path / "from").write_bytes(b"0123456789")
    assert not copy_file(tmp_path / "from", tmp_path / "to", budget, what="it")
    assert not (tmp_path / "to").exists()
    assert budget.missing == [f"it (10 bytes): {reason}"]


def test_a_link_is_not_copied(tmp_path):
    (tmp_path / "secret").write_text("secret")
    (tmp_path / "from").symlink_to(tmp_path / "secret")
    with pytest.raises(OSError, match="symbolic links"):
        copy_file(tmp_path / "from", tmp_path / "to", few(100), what="it")


def test_a_journal_is_copied_without_its_unused_space(tmp_path):
    source = tmp_path / "journal"
    source.mkdir()
    data = b"a" * 5000 + bytes(3 << 20) + b"b"
    (source / "1").write_bytes(data + bytes(5 << 20))
    (source / "2").write_bytes(bytes(1 << 20))
    (source / "link").symlink_to(source / "1")
    copy_journal(source, tmp_path / "to", few(100 << 20), what="it")
    assert sorted(path.name for path in (tmp_path / "to").iterdir()) == ["1", "2"]
    kept = (tmp_path / "to" / "1").read_bytes()
    assert kept.rstrip(b"\0") == data
    assert len(kept) < len(data) + 4096
    assert (tmp_path / "to" / "1").stat().st_blocks * 512 < 2 << 20, "the hole stays one"
    copy_journal(source, tmp_path / "not", few(10), what="it")
    assert not (tmp_path / "not").exists()


@pytest.mark.parametrize("step", [1, 7, 56, 57, 100_000])
def test_blocks_and_rounds_are_counted_across_chunk_boundaries(step):
    blocks = [native_block(node, str(node), 5, f"Container {'#' * 56}") for node in range(3)]
    data = render_round(blocks) + render_round(blocks[:1]) + blocks[0]
    count = LineCounter([BLOCK_START, ROUND_END])
    for place in range(0, len(data), step):
        count.feed(data[place : place + step])
    assert count.counts == {BLOCK_START: 5, ROUND_END: 2}


# --- packing ---


def test_the_same_run_always_gives_the_same_archive(run, tmp_path):
    first = pack_run(run, tmp_path / "one.tar.gz", force=False)
    moved = store.read_run(run.path.rename(tmp_path / run.name))
    (moved.path / store.RUN_FILE).touch()
    (moved.path / store.RUN_FILE).chmod(0o600)
    again = pack_run(moved, tmp_path / "two.tar.gz", force=False)
    assert first.sha256 == again.sha256 == hashlib.sha256((tmp_path / "one.tar.gz").read_bytes()).hexdigest()
    assert first.size == (tmp_path / "one.tar.gz").stat().st_size
    with tarfile.open(tmp_path / "one.tar.gz") as tar:
        entries = tar.getmembers()
    assert [entry.name for entry in entries if "/" not in entry.name or entry.uid or entry.mtime or not entry.isreg()] == []
    assert {(entry.name.split("/")[0], entry.mode) for entry in entries} == {(run.name, 0o600)}
    assert os.name != "posix" or (tmp_path / "one.tar.gz").stat().st_mode & 0o777 == 0o600
    assert len(entries) == first.files == 5 + 5 + 3


def test_an_archive_survives_a_round_trip(run, tmp_path):
    pack_run(run, tmp_path / "run.tar.gz", force=False)
    out = unpack_archive(tmp_path / "run.tar.gz")
    assert unpack_archive(tmp_path / "run.tar.gz") == out, "once is enough"
    before = {name: (run.path / name).read_bytes() for name, _ in store.walk_files(run.path) if name != store.LOCK}
    assert {name: (out / name).read_bytes() for name, _ in store.walk_files(out)} == before
    record = store.read_run(out)
    assert record.to_json() == run.to_json()


def test_force_is_not_suggested_for_a_directory(run, tmp_path):
    with pytest.raises(UsageError, match="is a directory") as caught:
        pack_run(run, tmp_path, force=False)
    assert "--force" not in caught.value.hint


def test_an_archive_is_overwritten_only_with_force(run, tmp_path):
    (tmp_path / "mine").write_text("mine")
    with pytest.raises(UsageError, match="already exists"):
        pack_run(run, tmp_path / "mine", force=False)
    assert (tmp_path / "mine").read_text() == "mine"
    pack_run(run, tmp_path / "mine", force=True)
    for place in (tmp_path / "no such" / "x.tar.gz", tmp_path):
        with pytest.raises((EnvironmentFault, UsageError)):
            pack_run(run, place, force=True)
    assert [path.name for path in tmp_path.iterdir() if path.name.startswith(".")] == []


def test_links_and_unportable_names_are_skipped_with_a_note(run, tmp_path):
    (run.path / "secret").symlink_to("/etc/passwd")
    (run.path / "new\nline").write_text("x")
    (run.path / store.VOTES / "..x").write_text("x")
    done = pack_run(run, tmp_path / "run.tar.gz", force=False)
    assert sorted(done.left_out) == ["new\nline", "votes/..x"]
    with tarfile.open(tmp_path / "run.tar.gz") as tar:
        assert not any("secret" in name for name in tar.getnames())


def test_the_name_of_an_archive_is_always_safe(run):
    assert archive_name(run) == f"votesync-lab-{run.name}.tar.gz"
    strange = store.Run(run.path, "../../etc/x y", "local", 1, 1, NOON)
    assert "/" not in archive_name(strange)
    assert archive_name(store.Run(run.path, "a" * 300, "local", 1, 1, NOON)) == f"votesync-{'a' * 60}-{run.name}.tar.gz"


# --- archives that pack did not write ---


def archive(path: Path, *entries: tuple[str, bytes | Callable[[tarfile.TarInfo], None]]) -> Path:
    with tarfile.open(path, "w:gz") as tar:
        for name, content in entries:
            entry = tarfile.TarInfo(name)
            data = content if isinstance(content, bytes) else b""
            if not isinstance(content, bytes):
                content(entry)
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))
    return path


def link_to(target: str, kind: bytes = tarfile.SYMTYPE) -> Callable[[tarfile.TarInfo], None]:
    def change(entry: tarfile.TarInfo) -> None:
        entry.type, entry.linkname = kind, target

    return change


HARMFUL = {
    "absolute": [("/tmp/votesync-escaped", b"x")],
    "upwards": [("run/../../votesync-escaped", b"x")],
    "symlink": [("run/votes", link_to("/tmp")), ("run/votes/votesync-escaped", b"x")],
    "hard link": [("run/x", link_to("/etc/passwd", tarfile.LNKTYPE))],
    "link inside": [("run/x", b"1"), ("run/y", link_to("x"))],
    "sparse": [("run/x", link_to("", tarfile.GNUTYPE_SPARSE))],
    "two dots": [("run/a..b", b"x")],
    "device": [("run/null", link_to("", tarfile.CHRTYPE))],
    "fifo": [("run/pipe", link_to("", tarfile.FIFOTYPE))],
    "hidden": [("run/.bashrc", b"x")],
    "loose": [("loose", b"x")],
    "twice": [("run/x", b"1"), ("run/x", b"2")],
    "two runs": [("one/x", b"1"), ("two/x", b"2")],
    "deep": [("a/b/c/d/e/f/g", b"x")],
    "empty": [],
}


@pytest.mark.parametrize("entries", HARMFUL.values(), ids=HARMFUL.keys())
def test_a_malicious_archive_is_rejected_without_leftovers(tmp_path, entries, monkeypatch):
    (tmp_path / "tmp").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "tmp"))
    with pytest.raises(UsageError, match="is not an archive of a votesync run") as caught:
        unpack_archive(archive(tmp_path / "bad.tar.gz", *entries))
    assert list((tmp_path / "tmp").iterdir()) == [], caught  # which keeps the garbage collector from cleaning up
    assert not Path("/tmp/votesync-escaped").exists()


@pytest.mark.parametrize(("kind", "size"), [(tarfile.REGTYPE, 1 << 50), (tarfile.XHDTYPE, 1 << 32)])
def test_an_oversized_file_or_header_is_rejected_before_it_is_read(tmp_path, kind, size):
    entry = tarfile.TarInfo("run/output.txt")
    entry.type, entry.size = kind, size
    (tmp_path / "bomb.tar.gz").write_bytes(gzip.compress(entry.tobuf() + bytes(1 << 20)))
    with pytest.raises(UsageError, match="it is too large"):
        unpack_archive(tmp_path / "bomb.tar.gz")


@pytest.mark.parametrize("is_chain", [True, False])
def test_many_headers_do_not_fill_the_memory(tmp_path, is_chain):
    size = 32 * 1024 if is_chain else 1024 * 1024
    comment = f"{size} comment=".encode().ljust(size - 1, b"a") + b"\n"
    header = tarfile.TarInfo("x")
    header.type, header.size = tarfile.XHDTYPE, size
    with gzip.open(tmp_path / "bomb.tar.gz", "wb") as out:
        for number in range(100):
            out.write(header.tobuf() + comment + (b"" if is_chain else tarfile.TarInfo(f"run/{number}").tobuf()))
        out.write(tarfile.TarInfo("run/x").tobuf() + bytes(10240))
    tracemalloc.start()
    with pytest.raises(UsageError, match="it is too large"):
        unpack_archive(tmp_path / "bomb.tar.gz")
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 2 << 20


def test_a_truncated_or_damaged_archive_and_any_other_file_are_rejected(run, tmp_path):
    pack_run(run, tmp_path / "run.tar.gz", force=False)
    whole = (tmp_path / "run.tar.gz").read_bytes()
    flipped = whole[:-6] + bytes([whole[-6] ^ 1]) + whole[-5:]
    longer = gzip.compress(gzip.decompress(whole) + b"more")
    padded = whole + gzip.compress(bytes(1 << 20) + b"more")
    others = padded, b"", b"no archive", gzip.compress(b"no tar"), gzip.compress(bytes(10240))[:20]
    for data in (whole[: len(whole) // 2], whole[:-9], flipped, longer, *others):
        (tmp_path / "cut.tar.gz").write_bytes(data)
        with pytest.raises(UsageError, match="is not an archive of a votesync run"):
            unpack_archive(tmp_path / "cut.tar.gz")


@pytest.mark.parametrize(
    ("files", "size", "is_accepted"),
    [
        pytest.param(2, 4, True, id="exactly at both limits"),
        pytest.param(1, 4, False, id="one file too many"),
        pytest.param(2, 3, False, id="one MiB too large"),
    ],
)
def test_the_limits_count_the_files_but_not_their_directories(tmp_path, monkeypatch, files, size, is_accepted):
    monkeypatch.setattr(pack, "MAX_FILES", files)
    monkeypatch.setattr(pack, "MAX_ARCHIVE_BYTES", size << 20)
    entries = ("run", link_to("", tarfile.DIRTYPE)), ("run/a", bytes(2 << 20)), ("run/b", bytes(2 << 20))
    with contextlib.nullcontext() if is_accepted else pytest.raises(UsageError, match="it is too large"):
        assert list_files(unpack_archive(archive(tmp_path / "run.tar.gz", *entries))) == {"a", "b"}


def test_an_archive_is_durable_has_no_time_and_leaves_out_only_single_files(run, tmp_path, monkeypatch):
    (run.path / "a b").touch()
    is_synced = watch_syncs(monkeypatch)
    packed = pack_run(run, tmp_path / "run.tar.gz", force=False)
    assert packed.files == 13
    assert is_synced(packed.path)
    assert packed.path.read_bytes()[4:8] == bytes(4)


def test_a_failure_of_the_disk_is_named_and_leaves_nothing(run, tmp_path, monkeypatch):
    def fail(_):
        raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(os, "fsync", fail)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(EnvironmentFault, match="cannot be written: full"):
        pack_run(run, tmp_path / "run.tar.gz", force=False)
    with pytest.raises(EnvironmentFault) as caught:
        unpack_archive(tmp_path / "run.tar.gz")
    assert caught.value.message.endswith("cannot be unpacked: No such file or directory.")
    assert os.listdir(tmp_path) == ["runs"]


@pytest.mark.parametrize(("sizes", "is_accepted"), [([40_000, 40_000], True), ([70_000], False)])
def test_the_limit_of_the_headers_holds_for_each_entry(tmp_path, sizes, is_accepted):
    def comment(size):
        def change(entry):
            entry.type = tarfile.DIRTYPE
            entry.pax_headers = {"comment": "a" * size}

        return change

    path = archive(tmp_path / "run.tar.gz", ("run/a", b"1"), *(("run", comment(size)) for size in sizes))
    with contextlib.nullcontext() if is_accepted else pytest.raises(UsageError, match="it is too large"):
        assert (unpack_archive(path) / "a").stat().st_mtime > 0, "a cleaner of /tmp would take it for old"
