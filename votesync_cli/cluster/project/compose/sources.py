"""Finds a project's compose files and the variables for them, as docker compose does.

Of the parent directories, it considers only those where votesync was used, since a foreign compose file is no cluster.
"""

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from node_runtime.file_system import is_same_path
from node_runtime.protocol.layout import SHARED_DIR_NAME, STATE_DIR_NAME
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.compose.limits import MAX_FILE_BYTES, SIMPLIFY_HINT
from votesync_cli.cluster.project.compose.variables import parse_env_file
from votesync_cli.errors import ComposeFileError, EnvironmentFault

DEFAULT_FILE = "compose.yml"  # the file that votesync writes if there is none
FILE_NAMES = ("compose.yaml", DEFAULT_FILE, "docker-compose.yml", "docker-compose.yaml")
OVERRIDES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
_DATA_DIRS = (SHARED_DIR_NAME, str(StatePaths.of(Path()).data))  # what is left of a project without its compose file


@dataclass(frozen=True, slots=True)
class ComposeSources:
    """The compose files of a project. Later files override earlier ones. votesync writes the first, which may not exist yet.

    `environment` has the variables of `.env`, overridden by those of this process. `note` says which file was ignored.
    `is_in_parent` is True if the files were found by searching the directories above the current one. `is_found` is True if
    no option has named them, so that Compose finds them too.
    """

    files: tuple[Path, ...]
    environment: Mapping[str, str]
    note: str = ""
    is_in_parent: bool = False
    is_found: bool = False
    is_composed: bool = True  # False if votesync is known to create the containers itself, and so has to run the nodes' jobs
    upgraded: Mapping[Path, str] = field(default_factory=dict)  # texts that stand for the content of override files

    @property
    def main(self) -> Path:
        """The first file."""
        return self.files[0]

    @property
    def directory(self) -> Path:
        """Where relative paths start, in all of the files."""
        return self.main.parent


def find_sources(file: Path | None, environment: Mapping[str, str]) -> ComposeSources:
    """Return the files of the project in the current directory or above it, or `file` alone if one is named.

    Raises: ComposeFileError if `.env` is damaged, EnvironmentFault if it cannot be read.
    """
    cwd = _current_directory(environment)
    files = [_absolute(cwd, str(file))] if file is not None else []
    variables = _add_env_files({"PWD": str(cwd), **environment}, files[0].parent if files else cwd)
    if not files and (named := variables.get("COMPOSE_FILE")):
        parts = named.split(variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep)
        files = [_absolute(cwd, part) for part in parts if part] or [cwd / DEFAULT_FILE]
    notes = []
    directory = cwd
    if not files:
        directory = _find_project_directory(cwd)
        main_files = _existing(directory, FILE_NAMES)
        overrides = _existing(directory, OVERRIDES)
        main_file = main_files[0] if main_files else directory / DEFAULT_FILE
        files = [main_file, *overrides[:1]]
        for found in (main_files, overrides):
            if len(found) > 1:
                notes.append(f"{found[1].name} is ignored, because docker compose prefers {found[0].name}.")
    variables = _add_env_files(variables, files[0].parent)
    return ComposeSources(tuple(files), variables, " ".join(notes), is_in_parent=directory != cwd, is_found=file is None)


def _find_project_directory(cwd: Path) -> Path:
    """Return the nearest directory with a project's files if that is a project of votesync, or else `cwd`.

    A project of another user, as in /tmp, does not count: the local engine would run its commands.
    """
    for directory in (cwd, *cwd.parents):
        if _existing(directory, (*FILE_NAMES, *OVERRIDES, *_DATA_DIRS)):
            is_project = _existing(directory, FILE_NAMES) and _existing(directory, [STATE_DIR_NAME])
            return directory if is_project and directory.stat().st_uid == cwd.stat().st_uid else cwd
    return cwd


def _existing(directory: Path, names: Iterable[str]) -> list[Path]:
    return [directory / name for name in names if os.path.exists(directory / name)]


def _current_directory(environment: Mapping[str, str]) -> Path:
    """Return the current directory as the shell names it, which may contain symlinks."""
    pwd = environment.get("PWD", "")
    if os.path.isabs(pwd) and is_same_path(pwd, "."):
        return Path(os.path.normpath(pwd))
    return Path.cwd()


def _absolute(directory: Path, text: str) -> Path:
    return Path(os.path.normpath(directory / text))


def _add_env_files(environment: Mapping[str, str], directory: Path) -> dict[str, str]:
    """Return the variables plus those from the project's `.env`, or from the files in COMPOSE_ENV_FILES if that is set."""
    named = [part for part in environment.get("COMPOSE_ENV_FILES", "").split(",") if part]
    if not named and environment.get("COMPOSE_DISABLE_ENV_FILE", "").lower() in {"1", "t", "true"}:
        return dict(environment)
    variables: dict[str, str] = {}
    for path in [_current_directory(environment) / part for part in named] or [directory / ".env"]:
        if named or path.is_file():
            variables = read_env_file(path, environment, variables)
    return variables | dict(environment)


def read_env_file(path: Path, environment: Mapping[str, str], earlier: Mapping[str, str]) -> dict[str, str]:
    """Read an env file, and return its variables on top of `earlier`. In substitutions, `environment` takes precedence.

    Raises: ComposeFileError, EnvironmentFault.
    """
    try:
        data = read_bytes(path)
    except OSError as error:
        raise EnvironmentFault(f"{path} cannot be read: {error.strerror}.", "Fix its permissions, or remove it.") from None
    if b"\0" in data:
        problem = "the file is UTF-16 or binary, which docker compose cannot read either."
        raise ComposeFileError(path.name, 1, problem, "Save it as UTF-8.")
    text = normalize_newlines(data.decode("utf-8-sig", "surrogateescape"))
    return parse_env_file(text, path.name, environment.get, earlier)


def read_bytes(path: Path) -> bytes:
    """Return the content of a compose file or an env file.

    Raises: ComposeFileError if it is too large, OSError.
    """
    with path.open("rb") as file:
        data = file.read(MAX_FILE_BYTES + 1)
    if len(data) > MAX_FILE_BYTES:
        raise ComposeFileError(path.name, 1, f"the file is larger than {MAX_FILE_BYTES >> 20} MiB.", SIMPLIFY_HINT)
    return data


def normalize_newlines(text: str) -> str:
    """Return the text with Unix line endings."""
    return text.replace("\r\n", "\n").replace("\r", "\n")
