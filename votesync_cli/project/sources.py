"""Which compose files a project has, and where their variables come from: found as docker compose finds them.

Except that the directories above are not searched, since `up` would change what is there.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from votesync_cli.errors import EnvironmentFault
from votesync_cli.project.variables import read_variables

DEFAULT_FILE = "compose.yml"  # what votesync writes where there is none
FILE_NAMES = ("compose.yaml", DEFAULT_FILE, "docker-compose.yml", "docker-compose.yaml")
OVERRIDES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)


@dataclass(frozen=True, slots=True)
class ComposeSources:
    """The files of a project, each over those before it. The first is the one that votesync writes; it may not exist yet.

    `environment` has the variables of this process and, behind them, those of `.env`. `note` says which file was passed over.
    """

    files: tuple[Path, ...]
    environment: Mapping[str, str]
    note: str = ""

    @property
    def main(self) -> Path:
        """The first file."""
        return self.files[0]

    @property
    def directory(self) -> Path:
        """Where relative paths start, in all of the files."""
        return self.main.parent


def find(file: Path | None, environment: Mapping[str, str]) -> ComposeSources:
    """The files of the project in the current directory, or `file` alone if one is named.

    Raises: ComposeFileError where `.env` is damaged, EnvironmentFault where it cannot be read.
    """
    here, note = _here(environment), ""
    files = [_absolute(here, str(file))] if file is not None else []
    variables = _with_files({"PWD": str(here), **environment}, files[0].parent if files else here)
    if not files and (named := variables.get("COMPOSE_FILE")):
        parts = named.split(variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep)
        files = [_absolute(here, part) for part in parts if part] or [here / DEFAULT_FILE]
    if not files:
        there, over = ([here / name for name in names if (here / name).exists()] for names in (FILE_NAMES, OVERRIDES))
        files = [*(there or [here / DEFAULT_FILE])[:1], *over[:1]]
        if len(there) > 1:
            note = f"{there[1].name} is ignored, because docker compose prefers {there[0].name}."
    return ComposeSources(tuple(files), _with_files(variables, files[0].parent), note)


def _here(environment: Mapping[str, str]) -> Path:
    """The current directory by the name that the user knows it by, which may contain links."""
    named = environment.get("PWD", "")
    try:
        return Path(os.path.normpath(named)) if os.path.isabs(named) and os.path.samefile(named, ".") else Path.cwd()
    except OSError:
        return Path.cwd()


def _absolute(directory: Path, text: str) -> Path:
    return Path(os.path.normpath(directory / text))


def _with_files(environment: Mapping[str, str], directory: Path) -> dict[str, str]:
    """The variables, and those that the project's `.env` adds; or the files in COMPOSE_ENV_FILES, if that is set."""
    named = [part for part in environment.get("COMPOSE_ENV_FILES", "").split(",") if part]
    if not named and environment.get("COMPOSE_DISABLE_ENV_FILE", "").lower() in {"1", "t", "true"}:
        return dict(environment)
    variables: dict[str, str] = {}
    for path in [_here(environment) / part for part in named] or [directory / ".env"]:
        if named or path.is_file():
            variables = variables_of(path, environment, variables)
    return variables | dict(environment)


def variables_of(path: Path, environment: Mapping[str, str], before: Mapping[str, str]) -> dict[str, str]:
    """What a file of variables adds to those of the files `before` it; `environment` counts more in it.

    Raises: ComposeFileError, EnvironmentFault.
    """
    try:
        return read_variables(path.read_text(encoding="utf-8", errors="surrogateescape"), path.name, environment.get, before)
    except OSError as error:
        raise EnvironmentFault(f"{path} cannot be read: {error.strerror}.", "Fix its permissions, or remove it.") from None
