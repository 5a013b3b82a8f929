"""Three nodes whose every fsync takes half a second."""

import signal

import pytest

from tests.e2e.faults.trio import Trio
from tests.support.waiting import until

SLOW = ("-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_exit=500000")  # microseconds


@pytest.mark.long
def test_invariant_66_nodes_on_slow_disks_find_a_leader_and_replace_it(strace, tmp_path):
    trio = Trio(tmp_path / "slow")
    try:
        for node in range(3):
            trio.start(node, *SLOW)
        until(lambda: all(map(trio.is_well, range(3))), "three nodes with slow disks have a leader")
        trio.send()
        leader = int(trio.status(1)["leader"])
        trio.end(leader, signal.SIGKILL)
        trio.send(through=(leader + 1) % 3)
        trio.start(leader)
        trio.agree()
        trio.judge()
    finally:
        trio.close()
