"""Turns the arguments that `votesync.open` and `LogHandler` share into the settings of a writer."""

import os
from pathlib import Path

from node_runtime.client.places import Locator, Where, locate
from node_runtime.client.writer import LogSettings

HistoryOption = bool | str | os.PathLike[str]  # whether to keep a history, or the directory for it


def resolve_history(history: HistoryOption) -> bool | Path:
    """Return the option in a form that does not depend on the current directory."""
    if history and isinstance(history, str | os.PathLike):
        return Path(history).expanduser().absolute()
    return bool(history)


def create_settings(where: Where, session: str | None, history: HistoryOption) -> LogSettings:
    """Return the settings. A directory for the history replaces the project's, which addresses do not tell.

    Raises: ValueError for an invalid session name.
    """
    resolved = resolve_history(history)
    if isinstance(resolved, bool):
        return LogSettings(Locator(where), session, resolved)
    return LogSettings(Locator(where, lambda target: locate(target)._replace(history=resolved)), session, keeps_history=True)
