"""The identity that a cluster's nodes tell their clients, whoever has started them (docs/internals/project-states.md#identity).

votesync passes the identity in `CLUSTER_ID`, but Compose does not. So the nodes record it beside their marker files, as the
name of an empty file in the directory `<inode>.identity`. `<inode>` is the inode number of the directory around it. It stays
when a project is moved, and changes when it is copied, so the nodes of a copy find no record and choose a new identity.
"""

import contextlib
import os
from pathlib import Path
from urllib.parse import quote, unquote

from node_runtime.file_system import remove_tree

_SUFFIX = ".identity"
_PREFIX = "id-"


def keep_identity(markers: Path, given: str | None) -> str:
    """Return the identity of the nodes that share the directory `markers`: the `given` one, the recorded one, or a new one.

    It is recorded for the next start. Nodes that start at the same time get the same result.

    Raises: OSError.
    """
    markers.mkdir(parents=True, exist_ok=True)
    record = _locate_record(markers)
    recorded = _read_record(record) or _create_record(record, given or os.urandom(8).hex())
    if given is not None and given != recorded:
        with contextlib.suppress(FileNotFoundError):  # another node was faster
            (record / _name_file(recorded)).rename(record / _name_file(given))
    for copied in set(markers.glob(f"*{_SUFFIX}")) - {record}:
        remove_tree(copied)
    return given or recorded


def read_identity(markers: Path) -> str | None:
    """Return the identity that nodes have recorded for this very directory, or None if there is none. Raises: OSError."""
    return _read_record(_locate_record(markers)) if markers.is_dir() else None


def read_identity_of_running_nodes(markers: Path) -> str | None:
    """Return the identity of nodes that are known to run, and so have removed the record that a copy has brought along.

    This also works for nodes in a virtual machine, which may see other inode numbers than its host.

    Raises: OSError.
    """
    records = list(markers.glob(f"*{_SUFFIX}"))
    return _read_record(records[0]) if len(records) == 1 else read_identity(markers)


def _locate_record(markers: Path) -> Path:
    return markers / f"{markers.stat().st_ino}{_SUFFIX}"


def _name_file(identity: str) -> str:
    return _PREFIX + quote(identity, safe="")


def _read_record(record: Path) -> str | None:
    return next((unquote(path.name.removeprefix(_PREFIX)) for path in record.glob(f"{_PREFIX}*")), None)


def _create_record(record: Path, identity: str) -> str:
    """Record an identity unless another node has just recorded one, and return the recorded one."""
    draft = record.with_name(f"{record.name}.{os.urandom(4).hex()}")
    draft.mkdir()
    try:
        (draft / _name_file(identity)).touch()
        draft.rename(record)  # this never replaces a directory that has a file
    except OSError:
        remove_tree(draft)
        if (recorded := _read_record(record)) is None:
            raise
        return recorded
    return identity
