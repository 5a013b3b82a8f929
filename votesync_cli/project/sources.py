"""Which compose files a project has, and where their variables come from: found as docker compose finds them.

Except that the directories above are not searched, since `up` would change what is there.
"""

from __future__ import annotations

import codecs
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from votesync_cli.errors import ComposeFileError, EnvironmentFault
from votesync_cli.project.limits import MAX_FILE_BYTES, SIMPLIFY
from votesync_cli.project.variables import read_variables

DEFAULT_FILE = "compose.yml"  # what votesync writes where there is none
FILE_NAMES = ("compose.yaml", DEFAULT_FILE, "docker-compose.yml", "docker-compose.yaml")
OVERRIDES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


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
        note = " ".join(
            f"{found[1].name} is ignored, because docker compose prefers {found[0].name}."
            for found in (there, over)
            if len(found) > 1
        )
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
        data = read_bytes(path)
    except OSError as error:
        raise EnvironmentFault(f"{path} cannot be read: {error.strerror}.", "Fix its permissions, or remove it.") from None
    if data.startswith(UTF16_MARKS) or b"\0" in data:
        problem = "the file is UTF-16 or binary, which docker compose cannot read either."
        raise ComposeFileError(path.name, 1, problem, "Save it as UTF-8.")
    text = unify_line_ends(data.decode("utf-8", "surrogateescape"))
    return read_variables(text, path.name, environment.get, before)


def read_bytes(path: Path) -> bytes:
    """Return the content of a compose file or a file of variables.

    Raises: ComposeFileError if it is too large, OSError.
    """
    with path.open("rb") as file:
        data = file.read(MAX_FILE_BYTES + 1)
    if len(data) > MAX_FILE_BYTES:
        raise ComposeFileError(path.name, 1, f"the file is larger than {MAX_FILE_BYTES >> 20} MiB.", SIMPLIFY)
    return data


def unify_line_ends(text: str) -> str:
    """Return the text with the line ends of Linux."""
    return text.replace("\r\n", "\n").replace("\r", "\n")
