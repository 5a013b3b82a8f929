"""What a run records when `up`, `start` or `restart` starts services: which ones, and where the file ended then."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HASHED_BYTES = 4096


@dataclass(frozen=True, slots=True)
class Start:
    """One start of services. The names of the fields are the keys in `run.json`."""

    size: int  # of the file just before; 0 if the start has emptied it
    digest: str  # a hash of the last bytes before `size`, which shows whether a file still has those bytes
    nodes: tuple[str, ...] = ()  # the started nodes that may run other code than before
    replaced: tuple[str, ...] = ()  # those of them that were recreated
    keeps_nodes: bool = True  # other nodes kept running, or kept their code
    starts_clients: bool = False
    keeps_clients: bool = True  # other clients kept running, or may have
    old_file: str = ""  # the copy of the file from just before, relative to `.votesync`

    @classmethod
    def from_json(cls, row: Mapping[str, Any]) -> Start:
        """Return a start of `run.json`. Raises: ValueError, TypeError, AttributeError."""
        return cls(
            size=max(0, int(row.get("size", ""))),
            digest=str(row.get("digest", "")),
            nodes=tuple(map(str, row.get("nodes", ()))),
            replaced=tuple(map(str, row.get("replaced", ()))),
            keeps_nodes=bool(row.get("keeps_nodes", True)),
            starts_clients=bool(row.get("starts_clients")),
            keeps_clients=bool(row.get("keeps_clients", True)),
            old_file=str(row.get("old_file", "")),
        )

    @classmethod
    def at(cls, file: Path, size: int) -> Start:
        """Return a start at this offset of a file. Raises: OSError."""
        return cls(size, _hash_end(file, size))

    def is_in(self, file: Path) -> bool:
        """Return whether a file still has the place at which this start happened. Raises: OSError."""
        return _hash_end(file, self.size) == self.digest


def _hash_end(file: Path, size: int) -> str:
    """Return a hash of the last bytes before an offset; "" at the beginning, and for a missing file. Raises: OSError."""
    if not size or not file.is_file():
        return ""
    with file.open("rb") as stream:
        start = stream.seek(max(0, size - HASHED_BYTES))
        return hashlib.sha256(stream.read(size - start)).hexdigest()
