"""The values of the options that every command accepts."""

import os
import sys
from dataclasses import dataclass
from pathlib import Path

from votesync_cli.output.advice import ProjectFlags
from votesync_cli.support.debug_log import is_debugging_on_terminal


@dataclass(frozen=True, slots=True)
class GlobalOptions:
    """The global options of every command; None if an option was not given. `file` is the compose file."""

    project: str | None = None
    file: Path | None = None
    engine: str | None = None
    json: bool = False
    no_color: bool = False
    plain: bool = False  # output for screen readers: no symbols, tables or redrawing

    @property
    def project_flags(self) -> ProjectFlags:
        """The options that suggested commands repeat."""
        return ProjectFlags(self.project, self.file, None if self.engine == "auto" else self.engine)

    @property
    def _can_use_escapes(self) -> bool:
        return not self.plain and os.environ.get("TERM") != "dumb"

    @property
    def can_redraw(self) -> bool:
        """Whether lines on the screen may be redrawn."""
        return self._can_use_escapes and not is_debugging_on_terminal()

    @property
    def color(self) -> bool:
        """Whether to use colors."""
        return self._can_use_escapes and not self.no_color and not os.environ.get("NO_COLOR")

    @property
    def interactive(self) -> bool:
        """Whether a full-screen view can run: it needs the terminal and the keyboard."""
        return (
            self._can_use_escapes and not self.json and all(stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr))
        )
