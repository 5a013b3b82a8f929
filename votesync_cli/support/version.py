"""The version of this votesync, with its commit if that is known."""

from functools import cache
from pathlib import Path

from node_runtime import __version__
from votesync_cli.support.programs import command_output

_PACKAGE = Path(__file__).resolve().parents[1]
_COMMIT = _PACKAGE / "commit.txt"  # written into packages by hatch_build.py


@cache
def full_version() -> str:
    """Return a version such as `0.2.0 (549f58a)`. The commit comes from git, or in a package from the build."""
    commit = git_commit() if (_PACKAGE.parent / ".git").exists() else ""
    if not commit and _COMMIT.is_file():
        commit = _COMMIT.read_text(encoding="ascii").strip()
    return f"{__version__} ({commit})" if commit else __version__


def git_commit() -> str:
    """Return the commit of this checkout, followed by `-dirty` if files were changed. Return "" without git."""
    return command_output(["git", "describe", "--always", "--dirty", "--abbrev=7", "--exclude=*"], cwd=_PACKAGE)
