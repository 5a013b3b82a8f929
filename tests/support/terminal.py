"""Runs a command on a pseudo-terminal of 80 columns and 24 lines."""

import contextlib
import os
import re
import subprocess
import termios

from tests.support.cli import ROOT
from tests.support.waiting import until


class Terminal:
    """A command and what it writes. It has a process group of its own, so that it can be suspended."""

    def __init__(self, command, directory, **variables):
        self._main, terminal = os.openpty()
        termios.tcsetwinsize(terminal, (24, 80))
        os.set_blocking(self._main, False)
        inherited = {name: value for name, value in os.environ.items() if name not in {"COLUMNS", "LINES", "TTY_INTERACTIVE"}}
        environment = inherited | {"PYTHONPATH": str(ROOT), "TERM": "xterm", "NO_COLOR": "1"} | variables
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
        self.process = subprocess.Popen(command, cwd=directory, env=environment, process_group=0, **streams)
        os.close(terminal)
        self._written = b""

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        os.close(self._main)

    def read(self):
        """Return all that was written so far."""
        with contextlib.suppress(OSError):  # nothing new, or the command has ended
            while chunk := os.read(self._main, 65536):
                self._written += chunk
        return self._written.decode(errors="replace")

    def list_lines(self):
        """Return the lines that stay on the screen, without those that were erased. A long one takes several."""
        lines = [""]
        for part in re.split(r"(\n|\x1b\[[\d;?]*\w)", self.read().replace("\r", "")):
            if part == "\n":
                lines.append("")
            elif part == "\x1b[1A":
                lines.pop()
            elif part == "\x1b[2K":
                lines[-1] = ""
            elif not part.startswith("\x1b"):
                lines[-1] += part
        return [line[start : start + 80] for line in "\n".join(lines).splitlines() for start in range(0, len(line) or 1, 80)]

    def wait(self):
        """Wait until the command has ended, and return its exit code."""
        until(lambda: self.read() is not None and self.process.poll() is not None, "the end of the command")
        return self.process.returncode
