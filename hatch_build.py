"""Writes the commit into packages that are built from a checkout, so that `votesync --version` can name it."""

import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class CommitHook(BuildHookInterface):  # type: ignore[type-arg]  # hatchling's own annotation
    """A package that is built from an sdist keeps the commit that stands in there."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Add `votesync_cli/commit.txt`, except to an editable install, which asks git."""
        root = Path(self.root)
        if version == "editable" or not (root / ".git").exists():
            return
        sys.path.insert(0, self.root)
        from votesync_cli.support.version import git_commit

        commit = git_commit()
        if commit:
            self._place = tempfile.TemporaryDirectory()
            file = Path(self._place.name) / "commit.txt"
            file.write_text(f"{commit}\n", encoding="ascii")
            build_data["force_include"][str(file)] = "votesync_cli/commit.txt"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """Remove the file that was made for the package."""
        if hasattr(self, "_place"):
            self._place.cleanup()
