"""A node's data directory: one process uses it, and it has both the state file and the journal, or neither."""

from __future__ import annotations

from node_runtime.disk.frames import (
    Owner,
)
from node_runtime.disk.replay import segment_numbers
from node_runtime.disk.storage import (
    Storage,
    make_dir,
)
from node_runtime.disk.term_file import StateFile
from node_runtime.errors import JournalError
from node_runtime.protocol.messages import HardState

JOURNAL_DIR = "journal"
PROMISED_NAME = "promised"
LOCK_NAME = "lock"


def take_lock(storage: Storage, data_dir: str) -> int:
    """The handle that holds the lock of the directory.

    Raises: JournalError (rule 27).
    """
    make_dir(storage, data_dir)
    lock = storage.open(f"{data_dir}/{LOCK_NAME}", create=True)
    if not storage.lock(lock):
        storage.close(lock)
        raise JournalError(
            f"{data_dir} is in use by another node process (rule 27). Stop that process, or set another DATA_DIR."
        )
    return lock


def holds_segments(storage: Storage, directory: str) -> bool:
    """Whether segments are here, or were until a recovery that was interrupted moved them aside."""
    return bool(segment_numbers(storage, directory)) or any(".broken" in name for name in storage.listdir(directory))


def open_state(storage: Storage, data_dir: str, owner: Owner, members: frozenset[int]) -> StateFile:
    """The state file, made where neither it nor a journal is there.

    Raises: JournalError where one of the two is missing (rule 28), or the cluster has other members (rule 64).
    """
    directory = f"{data_dir}/{JOURNAL_DIR}"
    there = storage.info_at(directory) is not None and holds_segments(storage, directory)
    state = StateFile.load(storage, data_dir, owner.tag, owner.node, members)
    if state is None:
        if there:
            raise JournalError(
                f"{data_dir}/state is missing though {directory} is there, so this node no longer knows its vote (rule 28)."
                " Restore the file, or start over with `votesync up --fresh`."
            )
        make_dir(storage, directory)
        return StateFile.create(storage, data_dir, owner.tag, owner.node, members)
    if not there and state.state != HardState() and not state.state.recovering:  # which has to fetch all that is missing
        state.close()
        raise JournalError(
            f"{directory} is missing or empty though {data_dir}/state has term {state.state.term}: the rounds this node voted"
            " for are gone (rule 28). Restore the directory, or start over with `votesync up --fresh`."
        )
    make_dir(storage, directory)
    if members:
        state.check_members(members)
    return state
