"""Loads the file that `--access` names."""

from pathlib import Path

from node_runtime.client.credentials import Access, AccessError, read_access
from votesync_cli.errors import UsageError
from votesync_cli.output.advice import format_command


def load_access(file: Path) -> Access:
    """Read a file that `votesync access` wrote.

    Raises: UsageError if it is not a valid access file.
    """
    try:
        return read_access(str(file))
    except AccessError as error:
        problem = str(error)
        raise UsageError(
            f"{problem[:1].upper()}{problem[1:]}.", f"Create one with {format_command('access > FILE')}."
        ) from None
