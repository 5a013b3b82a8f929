"""Disks that an operator slows down or lets fail: only what a real disk would hold up is held up."""

import pytest

from node_runtime.clock import steady_ticks
from node_runtime.disk.faulty import FaultyDisks
from node_runtime.disk.shared_file import SharedFile
from node_runtime.errors import FileDiskError
from tests.support.disks import make_rounds, open_journal


def test_a_slow_fsync_delays_the_journal_until_the_fault_ends(tmp_path):
    disks = FaultyDisks()
    journal, _ = open_journal(disks.journal, str(tmp_path))
    disks.set_faults(30_000, fails=False)
    began = steady_ticks()
    journal.append(0, make_rounds(1), 0, 0)
    assert steady_ticks() - began >= 30_000
    disks.set_faults(0, fails=False)
    assert disks.journal.delay == 0
    journal.close()


def test_invariant_45_a_failed_sync_of_the_shared_file_is_reported_and_the_next_succeeds(tmp_path):
    disks = FaultyDisks()
    file = SharedFile.open(disks.shared, str(tmp_path))
    disks.set_faults(0, fails=True)
    assert file.write(0, b"written") is None, "only an fsync tells that it was lost"
    with pytest.raises(FileDiskError, match=r"Input/output error \(errno 5\)"):
        file.sync()
    disks.set_faults(0, fails=False)
    file.sync()
    file.close()
