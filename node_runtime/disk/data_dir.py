"""A node's data directory. Only one process may use it, and it has both a state file and a journal, or neither."""

from node_runtime.disk.frames import JournalOwner
from node_runtime.disk.replay import list_segments
from node_runtime.disk.state_file import StateFile
from node_runtime.disk.storage import Storage, make_dir
from node_runtime.errors import LOST_JOURNAL_HINT, JournalError
from node_runtime.protocol.messages import HardState

JOURNAL_DIR = "journal"
WATERMARK_NAME = "promised"
LOCK_NAME = "lock"


def lock_data_dir(storage: Storage, data_dir: str) -> int:
    """Lock the data directory. Return the handle that holds the lock.

    Raises: JournalError if another process holds it (invariant 27).
    """
    make_dir(storage, data_dir)
    lock = storage.open(f"{data_dir}/{LOCK_NAME}", create=True)
    if not storage.lock(lock):
        storage.close(lock)
        raise JournalError(f"{data_dir} is in use by another node process", "Stop that process, or set another DATA_DIR.")
    return lock


def has_segments(storage: Storage, directory: str) -> bool:
    """Return whether the directory has segments, including any that an interrupted recovery renamed to `.broken`."""
    return bool(list_segments(storage, directory)) or any(".broken" in name for name in storage.listdir(directory))


def open_state_file(storage: Storage, data_dir: str, owner: JournalOwner, members: frozenset[int]) -> StateFile:
    """Open the state file. Create it if neither it nor a journal exists.

    Raises: JournalError if only one of the two exists (invariant 28), or the cluster has other members (invariant 64).
    """
    directory = f"{data_dir}/{JOURNAL_DIR}"
    has_journal = storage.stat(directory) is not None and has_segments(storage, directory)
    state_file = StateFile.load(storage, data_dir, owner.tag, owner.node, members)
    if state_file is None:
        if has_journal:
            raise JournalError(
                f"{data_dir}/state is missing although {directory} exists, so this node no longer knows its vote",
                f"Restore the file, or {LOST_JOURNAL_HINT}.",
            )
        make_dir(storage, directory)
        return StateFile.create(storage, data_dir, owner.tag, owner.node, members)
    # A recovering node may have no segments: it fetches all missing rounds before it votes.
    if not has_journal and state_file.state != HardState() and not state_file.state.recovering:
        state_file.close()
        raise JournalError(
            f"{directory} is missing or empty although {data_dir}/state has term {state_file.state.term}: the rounds this node"
            f" voted for are gone",
            f"Restore the directory, or {LOST_JOURNAL_HINT}.",
        )
    make_dir(storage, directory)
    if members:
        state_file.check_members(members)
    return state_file
