"""The shared file on real files and on the simulated disk: every byte in place, no holes, no foreign data."""

import errno
import os
import threading
from collections.abc import Callable, Iterator

import pytest

from node_runtime.disk.shared_file import PrefixCheck, RepairResult, SharedFile, claim_file
from node_runtime.disk.storage import OsStorage
from node_runtime.errors import FileDiskError, NewerFormatError, SharedFileError
from node_runtime.protocol.round_codec import file_bytes_of
from tests.support.disks import DiskFixture, RealDiskFixture, SimulatedDiskFixture, make_rounds


@pytest.fixture(params=["os", "sim"])
def bench(request, tmp_path):
    return RealDiskFixture(str(tmp_path / "n")) if request.param == "os" else SimulatedDiskFixture(1)


def output(bench: DiskFixture) -> str:
    return f"{bench.root}/output.txt"


def test_the_file_is_created_empty_and_world_readable(tmp_path):
    bench = RealDiskFixture(str(tmp_path / "shared"))
    file = SharedFile.open(bench.mount(), bench.root)
    assert file.size() == 0
    assert (tmp_path / "shared" / "output.txt").stat().st_mode & 0o777 == 0o644
    file.close()


def test_invariant_40_opening_does_not_change_the_file(bench):
    bench.put(output(bench), b"old bytes")
    file = SharedFile.open(bench.mount(), bench.root)
    assert file.size() == 9
    assert bench.get(output(bench)) == b"old bytes"


def test_invariant_39_writes_go_to_their_offset(bench):
    one = SharedFile.open(bench.mount(), bench.root)
    two = SharedFile.open(bench.mount(), bench.root)
    assert one.write(0, b"aaaa") is None
    assert two.write(4, b"bbbb") is None
    assert one.write(0, b"aaaa") is None
    assert bench.get(output(bench)) == b"aaaabbbb"


def test_invariant_41_a_write_past_the_end_is_rejected(bench):
    file = SharedFile.open(bench.mount(), bench.root)
    file.write(0, b"12345")
    assert file.write(6, b"x") == 5
    assert bench.get(output(bench)) == b"12345"
    assert file.write(5, b"x") is None


def test_a_removed_file_is_reopened(bench):
    file = SharedFile.open(bench.mount(), bench.root)
    file.write(0, b"12345")
    bench.remove(output(bench))
    assert file.write(5, b"67") == 0
    assert bench.get(output(bench)) == b""
    assert file.repair(0, [b"12345", b"67"]) == RepairResult(0, 7, 7)
    assert bench.get(output(bench)) == b"1234567"


def test_a_replaced_file_is_reopened(bench):
    storage = bench.mount()
    file = SharedFile.open(storage, bench.root)
    file.write(0, b"12345")
    bench.put(f"{bench.root}/other", b"1234567")
    storage.rename(f"{bench.root}/other", output(bench))
    assert file.size() == 7
    assert file.write(7, b"8") is None
    assert bench.get(output(bench)) == b"12345678"


def chunks(data: bytes, size: int) -> Iterator[bytes]:
    for at in range(0, len(data), size):
        yield data[at : at + size]


@pytest.mark.parametrize("size", [7, 4096, 10_000, 1 << 20])
def test_invariant_44_a_repair_writes_only_the_differences(bench, size):
    truth = b"".join(file_bytes_of(round_) for round_ in make_rounds(300))
    wrong = bytearray(truth[: len(truth) - 5000])
    wrong[9000] ^= 1
    wrong[9003] ^= 1
    wrong[12000:12100] = bytes(100)
    bench.put(output(bench), bytes(wrong))
    file = SharedFile.open(bench.mount(), bench.root)
    repair = file.repair(100, list(chunks(truth[100:], size)))
    assert (repair.start, repair.end, repair.truncated_size) == (100, len(truth), None)
    assert 5000 + 102 <= repair.changed <= 5000 + 104 + 64
    assert bench.get(output(bench)) == truth
    assert file.repair(0, list(chunks(truth, size))) == RepairResult(0, len(truth), 0)


def test_invariant_40_a_repair_leaves_later_bytes_alone(bench):
    bench.put(output(bench), b"abXdef more that this node does not know")
    file = SharedFile.open(bench.mount(), bench.root)
    assert file.repair(0, [b"abc", b"def"]) == RepairResult(0, 6, 1, first_changed=2)
    assert bench.get(output(bench)) == b"abcdef more that this node does not know"


def test_invariant_41_a_repair_never_leaves_a_hole(bench):
    bench.put(output(bench), b"abc")
    file = SharedFile.open(bench.mount(), bench.root)
    assert file.repair(5, [b"fgh"]) == RepairResult(5, 5, 0, truncated_size=3)
    assert bench.get(output(bench)) == b"abc"


def test_a_shorter_file_is_a_valid_prefix(bench):
    rounds = make_rounds(50)
    truth = b"".join(map(file_bytes_of, rounds))
    for length in (0, 1, rounds[9].end, rounds[9].end + 17, len(truth)):
        bench.put(output(bench), truth[:length])
        check = PrefixCheck(SharedFile.open(bench.mount(), bench.root))
        for round_ in rounds:
            check.feed(round_.offset, file_bytes_of(round_))
        assert check.mismatch_at is None
        assert check.size == length


def test_a_file_longer_than_the_log_is_not_a_mismatch(bench):
    rounds = make_rounds(5)
    bench.put(output(bench), b"".join(map(file_bytes_of, rounds)) + b"more")
    check = PrefixCheck(SharedFile.open(bench.mount(), bench.root))
    for round_ in rounds:
        check.feed(round_.offset, file_bytes_of(round_))
    assert check.mismatch_at is None


def test_the_first_mismatch_is_reported_and_reset_by_a_truncation(bench):
    rounds = make_rounds(50)
    truth = bytearray(b"".join(map(file_bytes_of, rounds)))
    place = rounds[20].offset + 3
    truth[place] ^= 1
    truth[place + 500] ^= 1
    bench.put(output(bench), bytes(truth))
    check = PrefixCheck(SharedFile.open(bench.mount(), bench.root))
    for round_ in rounds:
        check.feed(round_.offset, file_bytes_of(round_))
    assert check.mismatch_at == place
    check.feed(rounds[21].offset, bytes(truth[rounds[21].offset : rounds[21].end]))
    assert check.mismatch_at == place
    check.feed(rounds[20].offset, bytes(truth[rounds[20].offset : rounds[20].end]))
    assert check.mismatch_at is None


def take(
    bench: DiskFixture,
    node: int,
    identity: bytes,
    *,
    fresh: bool,
    cluster: str = "c1",
    replace: Callable[[], None] | None = None,
    began_alone: bool = False,
) -> None:
    claim_file(
        bench.mount(),
        f"{bench.root}/.votesync/{cluster}",
        f"{bench.root}/output.txt",
        node,
        fresh,
        identity,
        replace or (lambda: None),
        began_alone,
    )


def test_the_only_first_member_of_a_grown_cluster_does_not_begin_a_second_log(bench):
    SharedFile.open(bench.mount(), bench.root)
    take(bench, 1, b"b" * 16, fresh=True)
    with pytest.raises(SharedFileError, match="is gone"):
        take(bench, 0, b"a" * 16, fresh=True, began_alone=True)
    take(bench, 0, b"a" * 16, fresh=False, began_alone=True)  # it has lost only its marker


def test_invariant_28_a_node_without_its_journal_is_rejected(bench):
    SharedFile.open(bench.mount(), bench.root)
    take(bench, 1, b"a" * 16, fresh=True)
    take(bench, 1, b"a" * 16, fresh=True)
    take(bench, 1, b"a" * 16, fresh=False)
    with pytest.raises(SharedFileError, match="journal of node 1"):
        take(bench, 1, b"b" * 16, fresh=True)
    with pytest.raises(SharedFileError, match="votesync up --fresh"):
        take(bench, 1, b"b" * 16, fresh=False)


def test_the_mark_of_a_later_version_blames_nobody(bench):
    SharedFile.open(bench.mount(), bench.root)
    take(bench, 1, b"a" * 16, fresh=True)
    mark = f"{bench.root}/.votesync/c1/node_1"
    bench.put(mark, bench.get(mark) + b"more\n")
    with pytest.raises(NewerFormatError, match="node_1 was written by a newer votesync"):
        take(bench, 1, b"a" * 16, fresh=False)


def test_a_foreign_file_is_rejected_and_left_alone(bench):
    bench.put(output(bench), b"dear diary")
    for _ in range(2):
        with pytest.raises(SharedFileError, match=r"output\.txt contains 10 bytes.*votesync up --fresh.*yourself"):
            take(bench, 0, b"a" * 16, fresh=True)
    take(bench, 0, b"a" * 16, fresh=False)
    assert bench.get(output(bench)) == b"dear diary"


def test_another_clusters_marks_do_not_count(bench):
    SharedFile.open(bench.mount(), bench.root)
    take(bench, 0, b"a" * 16, fresh=True, cluster="other")
    bench.put(output(bench), b"written by the other cluster")
    with pytest.raises(SharedFileError, match="did not write"):
        take(bench, 0, b"b" * 16, fresh=True)


def test_a_node_may_join_after_the_others_have_written(bench):
    file = SharedFile.open(bench.mount(), bench.root)
    for node in range(4):
        take(bench, node, bytes((node,)) * 16, fresh=True)
    file.write(0, b"first round")
    take(bench, 4, b"e" * 16, fresh=True)


class SlowSync(OsStorage):
    """A storage whose fdatasync waits until it is let go, and that counts its handles."""

    def __init__(self) -> None:
        self.entered = threading.Event()
        self.release = threading.Event()
        self.synced: list[int] = []
        self.closed: list[int] = []

    def fdatasync(self, handle: int) -> None:
        self.entered.set()
        assert self.release.wait(30)
        assert handle not in self.closed
        self.synced.append(handle)

    def close(self, handle: int) -> None:
        self.closed.append(handle)
        os.close(handle)


@pytest.mark.parametrize("ends", [False, True])
def test_a_file_replaced_during_fsync_is_closed_afterwards(tmp_path, ends):
    storage = SlowSync()
    file = SharedFile.open(storage, str(tmp_path))
    file.write(0, b"abc")
    thread = threading.Thread(target=file.sync)
    thread.start()
    assert storage.entered.wait(30)
    if ends:
        file.close()
    else:
        (tmp_path / "output.txt").unlink()
        assert file.write(3, b"d") == 0
    assert storage.closed == []
    storage.release.set()
    thread.join(30)
    assert storage.closed == storage.synced
    assert len(storage.closed) == 1
    if not ends:
        assert file.write(0, b"abcd") is None


# --- a disk that fails ---


def test_invariant_25_short_writes_are_completed():
    bench = SimulatedDiskFixture(2)
    file = SharedFile.open(bench.mount(), bench.root)
    bench.disk.fail("pwrite", 0, times=100)
    assert file.write(0, b"x" * 1000) is None
    assert file.repair(0, [b"y" * 1000]) == RepairResult(0, 1000, 1000)
    assert bench.get(output(bench)) == b"y" * 1000


def test_invariant_60_a_reopened_file_does_not_report_earlier_failures():
    bench = SimulatedDiskFixture(3)
    files = [SharedFile.open(bench.mount(), bench.root) for _ in range(3)]
    files[0].write(0, b"abc")
    bench.disk.fail_write_back(output(bench))
    files[2].reopen()  # nobody has been told yet, so even a new descriptor will be
    for file in files:
        with pytest.raises(FileDiskError, match=r"output\.txt"):
            file.sync()
        file.sync()
    files[0].write(0, b"abc")
    bench.disk.fail_write_back(output(bench))
    with pytest.raises(FileDiskError):
        files[0].sync()
    files[1].reopen()
    files[1].sync()


def test_invariant_60_a_file_with_an_unusable_descriptor_is_reopened():
    bench = SimulatedDiskFixture(3)
    file = SharedFile.open(bench.mount(), bench.root)
    bench.disk.fail("pwrite", errno.ESTALE)
    with pytest.raises(FileDiskError):
        file.write(0, b"abc")
    bench.disk.calls.clear()
    assert file.write(0, b"abc") is None
    assert ("open", output(bench)) in bench.disk.calls


def test_invariant_45_a_rewriting_repair_restores_what_a_failed_fsync_lost():
    for rewrite in (False, True):
        bench = SimulatedDiskFixture(4)
        storage = bench.disk.mount()
        file = SharedFile.open(storage, bench.root)
        file.write(0, b"durable ")
        file.sync()
        file.write(8, b"doubtful")
        bench.disk.fail("fdatasync", errno.EIO)
        with pytest.raises(FileDiskError):
            file.sync()
        storage.kill()
        file = SharedFile.open(bench.mount(), bench.root)
        assert file.repair(8, [b"doubtful"], rewrite=rewrite) == RepairResult(8, 16, 0)
        file.sync()
        bench.disk.crash()
        assert (bench.get(output(bench)) == b"durable doubtful") is rewrite


def test_invariant_26_a_new_file_survives_a_crash():
    for seed in range(10):
        bench = SimulatedDiskFixture(seed)
        SharedFile.open(bench.mount(), bench.root)
        bench.disk.crash()
        assert output(bench) in bench.disk.names


def test_a_claim_survives_a_crash():
    for seed in range(20):
        bench = SimulatedDiskFixture(seed)
        SharedFile.open(bench.mount(), bench.root)
        take(bench, 2, b"a" * 16, fresh=True)
        bench.disk.crash()
        assert output(bench) in bench.disk.names
        with pytest.raises(SharedFileError):
            take(bench, 2, b"b" * 16, fresh=True)


def watch_kept(bench, data):
    """Open a file with this content. Return it, and a list that receives the offset and content of each kept file."""
    bench.put(output(bench), data)
    file = SharedFile.open(bench.mount(), bench.root)
    kept = []
    file.on_kept = lambda name, start, end: kept.append((start, bench.get(f"{bench.root}/{name}")))
    return file, kept


OLD_BLOCKS = [b"Container 0 \nMensagem: precious %d\n" % number for number in range(3)]
OVERWRITES = {
    "write": lambda file, start, data: file.write(start, data),
    "write_durably": lambda file, start, data: file.write_durably(start, data),
    "repair": lambda file, start, data: file.repair(start, [data[:20], data[20:]]),
}


@pytest.mark.parametrize("how", OVERWRITES)
def test_invariant_115_overwritten_messages_are_kept_whole(bench, how):
    first, second, third = OLD_BLOCKS
    file, kept = watch_kept(bench, first + second + third)
    OVERWRITES[how](file, len(first), b"Container 1 \nMensagem: new\n")
    assert kept == [(len(first), second)]


@pytest.mark.parametrize("how", OVERWRITES)
def test_invariant_115_the_zeros_of_a_torn_write_are_not_kept(bench, how):
    whole = b"".join(OLD_BLOCKS)
    file, kept = watch_kept(bench, whole[:10] + bytes(30) + whole[40:60])
    OVERWRITES[how](file, 0, whole)
    assert (kept, bench.get(output(bench))) == ([], whole)


def test_invariant_115_what_is_cut_from_a_copy_is_kept(bench):
    file, kept = watch_kept(bench, b"".join(OLD_BLOCKS))
    file.truncate(len(OLD_BLOCKS[0]))
    assert kept == [(len(OLD_BLOCKS[0]), b"".join(OLD_BLOCKS[1:]))]
    assert bench.get(output(bench)) == OLD_BLOCKS[0]
