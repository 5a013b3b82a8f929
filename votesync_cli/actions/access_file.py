"""Loads the file that `--access` names."""

from __future__ import annotations

from pathlib import Path

from node_runtime.client.credentials import Access, AccessError, read_access
from votesync_cli.errors import UsageError


def load_access(file: Path) -> Access:
    """Return the content of a file of `votesync access`.

    Raises: UsageError if it is none.
    """
    try:
        return read_access(str(file))
    except AccessError as error:
        problem = str(error)
        raise UsageError(f"{problem[:1].upper()}{problem[1:]}.", "Create one with `votesync access > FILE`.") from None
