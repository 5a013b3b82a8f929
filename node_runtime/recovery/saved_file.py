"""The file of a backup, together with what only the journals knew. `export` collects that, and `salvage` uses it."""

import os
from collections.abc import Iterable
from dataclasses import dataclass

from node_runtime.disk.checkpoint_files import CheckpointFile, CheckpointFiles
from node_runtime.errors import JournalError
from node_runtime.recovery.old_file import OldFile


@dataclass(frozen=True, slots=True)
class SavedFile(OldFile):
    """`text_blocks` are the ascending offsets of the blocks that do not belong to the session which they name.

    `checkpoint` is the path of the checkpoint with which a compacted log began, or empty. `tag` is that of its cluster.
    """

    text_blocks: Iterable[int]
    revoked_keys: frozenset[bytes]
    checkpoint: str
    tag: bytes

    def load_checkpoint(self) -> tuple[CheckpointFiles, CheckpointFile]:
        """Return the checkpoint with its reader.

        Raises: JournalError, OSError.
        """
        files = CheckpointFiles(self.storage, os.path.dirname(self.checkpoint), self.tag)
        base = files.read_and_verify(self.checkpoint)
        if base is None:
            raise JournalError("the checkpoint in the backup is damaged")
        return files, base
