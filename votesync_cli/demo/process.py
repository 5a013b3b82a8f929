"""Runs the commands of a scenario and collects their output by line, so that it can be interleaved and searched."""

import contextlib
import os
import queue
import re
import shlex
import shutil
import signal
import subprocess
import sys
import threading
from pathlib import Path

from node_runtime import platform
from votesync_cli.support.debug_log import WITHOUT_DEBUG_LOG, suppress_and_log
from votesync_cli.support.programs import start_program

STOP_TIMEOUT = 60.0  # seconds that a command gets to roll back after an interrupt
_COLORS = re.compile(r"\x1b\[[\d;]*[A-Za-z]|\r")
# Programs that are run as Python modules.
_MODULES = {"votesync": "votesync_cli"}
if not shutil.which("grep"):
    _MODULES["grep"] = "votesync_cli.demo.grep"


class RunningCommand:
    """A running command, which Ctrl-C does not reach. `exit_code` is None until all of its output was read."""

    def __init__(self, line: str, directory: Path) -> None:
        program, *self._arguments = shlex.split(line)
        self.colored_output = ""
        self.exit_code: int | None = None
        self._lines = queue.SimpleQueue[str]()
        if platform.IS_POSIX and sys.stdout.isatty():
            source, sink = _open_terminal()
        else:
            source, sink = os.pipe()
        executable = [sys.executable, "-P", "-m", _MODULES[program]] if program in _MODULES else [program]
        variables = {"PYTHONIOENCODING": sys.stdout.encoding, "PYTHONUNBUFFERED": "1", "TTY_INTERACTIVE": "0"}
        self._process = start_program(
            [*executable, *self._arguments],
            cwd=directory,
            env=os.environ | variables | WITHOUT_DEBUG_LOG,
            stdin=subprocess.DEVNULL,
            stdout=sink,
            stderr=sink,
            start_new_session=True,
            creationflags=getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0),
        )
        os.close(sink)
        threading.Thread(target=self._read, args=(source,), daemon=True).start()

    @property
    def output(self) -> str:
        """What was read so far, without colors."""
        return _COLORS.sub("", self.colored_output)

    def _read(self, source: int) -> None:
        # Reading from a pseudo-terminal raises OSError once its other end is closed.
        with suppress_and_log(OSError), open(source, encoding=sys.stdout.encoding, errors="replace", newline="\n") as lines:
            for line in lines:
                self._lines.put(line)
        self._lines.put("")

    def read_lines(self, wait: float) -> str:
        """Return the new lines, with their colors. If there are none, wait up to `wait` seconds for one."""
        text = ""
        with contextlib.suppress(queue.Empty):
            while line := self._lines.get(timeout=0 if text else wait):
                text += line
            self.exit_code = self._process.wait()
        self.colored_output += text
        return text

    def finish(self) -> RunningCommand:
        """Wait until it has ended."""
        while self.exit_code is None:
            self.read_lines(0.1)
        return self

    def interrupt(self) -> None:
        """Interrupt the command if it is running, and wait for it. Windows cannot interrupt, so there only `tail` is killed."""
        if platform.IS_POSIX:
            self._process.send_signal(signal.SIGINT)
        elif self._arguments[0] == "tail":
            self._process.kill()
        with suppress_and_log(subprocess.TimeoutExpired):
            self._process.wait(STOP_TIMEOUT)
        self._process.kill()
        self.exit_code = self._process.wait()


def _open_terminal() -> tuple[int, int]:
    """Return both ends of a new pseudo-terminal that has the size of ours."""
    import termios

    source, sink = os.openpty()
    termios.tcsetwinsize(sink, termios.tcgetwinsize(sys.stdout))
    return source, sink
