"""Makes every `votesync` command that is suggested to the user, so that it acts on the same project when it is pasted.

A suggested command repeats the `-p`, `--file` and `--engine` of the command that is running. Pasted into the same shell, it
therefore finds the same project. Code that suggests a command for another project, such as the one of a demo, passes a
`ProjectFlags` of its own.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from node_runtime import platform


@dataclass(frozen=True, slots=True)
class ProjectFlags:
    """The options that select a project and its engine; None where the default is right."""

    project: str | None = None
    file: Path | None = None
    engine: str | None = None


# A command's threads make advice too, so this is not a context variable. The last entry counts.
_selected = [ProjectFlags()]


@contextlib.contextmanager
def advise_for(flags: ProjectFlags) -> Iterator[None]:
    """Add these options to the commands that are suggested during the block."""
    _selected.append(flags)
    try:
        yield
    finally:
        _selected.remove(flags)


def format_command_line(words: str, flags: ProjectFlags | None = None) -> str:
    """Return `votesync` with these words and the options that select the project. An option among the words is not repeated."""
    flags = flags or _selected[-1]
    options = {"-p": flags.project, "--file": flags.file, "--engine": flags.engine}
    added = [f"{name} {quote_word(value)}" for name, value in options.items() if value and name not in words.split()]
    return " ".join(["votesync", words, *added])


def format_command(words: str, flags: ProjectFlags | None = None) -> str:
    """Return the same in backticks, for use in a sentence."""
    return f"`{format_command_line(words, flags)}`"


def quote_word(word: str | os.PathLike[str]) -> str:
    """Return a path or another argument as it has to be typed into this platform's shell."""
    return platform.shell_quote(os.fspath(word))
