"""A program that holds a read lease on a file, so that every `open` for writing waits; see "Leases" in fcntl(2).

An engine runs this text with `python -c`, perhaps in a container, so it imports nothing of votesync. Each line of its input is
`take`, `free` or `look`, and is answered with a line of JSON. It ends with its input, and the kernel then frees the writers.
"""

import contextlib
import json
import os
import select
import signal
import sys
import time
from pathlib import Path

_F_SETLEASE = 1024  # Python has this name only on Linux
_LIST_ATTEMPTS = 50
_RETRY_S = 0.0002  # less than one node needs to pass its turn to the next
_SPIN_S = 0.005  # after a write, it tries without a pause: the same node may open the file again for the separator


def set_lease(descriptor: int, *, is_held: bool) -> None:
    """Take or end a read lease. Raises: BlockingIOError if the file is open for writing, or there is no lease to end."""
    import fcntl  # Windows does not have it

    fcntl.fcntl(descriptor, _F_SETLEASE, fcntl.F_RDLCK if is_held else fcntl.F_UNLCK)


def take_lease(file: Path) -> int | None:
    """Return a descriptor with a lease, or None while the file is missing, or open for writing."""
    with contextlib.suppress(FileNotFoundError), contextlib.ExitStack() as cleanup:
        descriptor = os.open(file, os.O_RDONLY)
        cleanup.callback(os.close, descriptor)
        if renew_lease(descriptor, 0):
            cleanup.pop_all()
            return descriptor
    return None


def renew_lease(descriptor: int, seconds: float) -> bool:
    """Try for so long to get a lease. A process that was waiting counts as a writer until it has closed the file."""
    deadline = time.monotonic() + seconds
    while True:
        with contextlib.suppress(BlockingIOError):
            set_lease(descriptor, is_held=True)
            return True
        if time.monotonic() >= deadline:
            return False


def read_waiting_ids() -> list[int]:
    """Return the IDs that /proc/locks lists below our lease.

    Linux hands that file out a page at a time. If other locks change between two pages, a lock is left out or listed twice.
    """
    for _ in range(_LIST_ATTEMPTS):
        rows = [line.split() for line in Path("/proc/locks").read_text("ascii").splitlines()]
        if ours := [row[0] for row in rows if row[1] == "LEASE" and row[4] == str(os.getpid())]:
            return [int(row[5]) for row in rows if row[0] == ours[0] and row[1] == "->"]
    return []  # the kernel has ended the lease


def list_waiting_processes() -> list[list[int]]:
    """Return the ID of each process that waits for the lease, followed by the IDs of its ancestors."""
    families = [[pid] for pid in read_waiting_ids()]
    for family in families:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has exited
            while family[-1] > 1:
                family.append(int(Path(f"/proc/{family[-1]}/stat").read_bytes().rpartition(b")")[2].split()[1]))
    return families


def answer_requests(file: Path) -> None:
    """Answer until the input ends. `take` and `free` let the waiting processes go on; after `take`, the next ones wait."""
    descriptor = None
    wants_lease = False
    while True:
        while wants_lease and descriptor is None and not select.select([0], [], [], _RETRY_S)[0]:
            descriptor = take_lease(file)
        request = sys.stdin.readline().strip()
        if not request:
            return
        if request != "look":
            wants_lease = request == "take"
        if request != "look" and descriptor is not None:
            with contextlib.suppress(BlockingIOError):  # the kernel ends a lease for which somebody has waited too long
                set_lease(descriptor, is_held=False)
            if not (wants_lease and renew_lease(descriptor, _SPIN_S)):
                os.close(descriptor)
                descriptor = None
        if descriptor is not None and not (os.fstat(descriptor).st_nlink or os.fstat(descriptor).st_size):
            os.close(descriptor)  # a node has removed the empty file, to create its own
            descriptor = None
        answer = {} if descriptor is None else {"size": file.stat().st_size, "waiting": list_waiting_processes()}
        os.write(1, json.dumps(answer | {"kernel": os.uname().release}).encode() + b"\n")


if __name__ == "__main__":
    signal.signal(signal.SIGIO, signal.SIG_IGN)  # the kernel sends it when a process begins to wait
    try:
        answer_requests(Path(sys.argv[1]))
    except OSError as error:
        os.write(1, json.dumps({"error": error.strerror, "errno": error.errno}).encode() + b"\n")
        sys.stdin.read()  # the next request must not fail before this answer is read
