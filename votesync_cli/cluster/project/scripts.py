"""Finds the scripts that the command of a service names."""

import posixpath
import re
from collections.abc import Sequence

SCRIPT_SUFFIXES = ".py", ".js", ".mjs", ".ts", ".sh", ".rb", ".go", ".java", ".jar"


def list_named_scripts(command: Sequence[str], working_dir: str | None) -> tuple[str, ...]:
    """Return the paths of the scripts as the service sees them. Any other file in a command may be the service's output."""
    words = re.findall(r"[\w./-]+", " ".join(command))
    return tuple(posixpath.join(working_dir or "/", word) for word in words if word.endswith(SCRIPT_SUFFIXES))
