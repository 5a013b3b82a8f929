"""Configures the standard streams, so that no command fails because of the output's encoding or a closed pipe.

Output that nobody reads any more is dropped, so a command finishes its work and keeps its exit code. A command that only shows
something can end early with `stop_if_output_is_closed`.
"""

import codecs
import io
import os
import select
import sys
from typing import Any
lazy from json import dumps

from votesync_cli.support import system

# Names of codec error handlers.
ASCII_ERRORS = "votesync.ascii"
JSON_ERRORS = "votesync.json"

# ASCII replacements for symbols that an output's encoding may lack. The legend of a table or chart is translated in the same
# way, so it still matches.
_ASCII_SYMBOLS = str.maketrans(
    {
        "✓": "+",
        "✗": "x",
        "·": ".",
        "→": ">",
        "↓": ">",
        "─": "-",
        "│": "|",
        "┃": "|",
        "╎": ":",
        "◀": "<",
        "▶": ">",
        "■": "B",
        "●": "*",
        "○": "o",
        "◆": "D",
        "█": "#",
        "▪": "W",
        "★": "@",
        "•": ".",
        "└": "\\",
        "…": ".",
        "µ": "u",
        "±": "~",
        "▁": "_",
        "▂": ".",
        "▃": "-",
        "▄": "=",
        "▅": "+",
        "▆": "*",
        "▇": "%",
    }
)


def _replace_with_ascii(error: UnicodeError) -> tuple[str, int]:
    """Replace unencodable symbols with ASCII, and other characters with Python escapes (`\\U0001f600`)."""
    assert isinstance(error, UnicodeEncodeError)
    text = error.object[error.start : error.end].translate(_ASCII_SYMBOLS)
    return text.encode("ascii", "backslashreplace").decode(), error.end


def _replace_with_json_escapes(error: UnicodeError) -> tuple[str, int]:
    """Replace unencodable characters with JSON escapes (`\\ud83d\\ude00`), which a JSON parser restores."""
    assert isinstance(error, UnicodeEncodeError)
    return dumps(error.object[error.start : error.end])[1:-1], error.end


codecs.register_error(ASCII_ERRORS, _replace_with_ascii)
codecs.register_error(JSON_ERRORS, _replace_with_json_escapes)


def configure_streams(*, json: bool = False) -> None:
    """Make stdout and stderr accept any text. JSON is written in UTF-8, or in ASCII if the output has another encoding."""
    for name, mode in ("stdin", "r"), ("stdout", "w"), ("stderr", "w"):
        if getattr(sys, name) is None:  # closed by the parent process, such as a service manager
            setattr(sys, name, os.fdopen(os.open(os.devnull, os.O_RDWR), mode))
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors=ASCII_ERRORS)
    if json and isinstance(sys.stdout, io.TextIOWrapper):
        encoding = "utf-8" if codecs.lookup(sys.stdout.encoding).name == "utf-8" else "ascii"
        sys.stdout.reconfigure(encoding=encoding, errors=JSON_ERRORS)


class OutputClosed(Exception):
    """Ends a command that only shows something, with exit code 0, because nobody reads its output any more."""


class _OutputFile(io.FileIO):
    """A file or pipe that drops what is written after its reader has gone.

    Any other error, such as a full disk, is raised only once. Python would report it again when it flushes the stream at exit.
    """

    is_abandoned = False
    has_failed = False

    def write(self, data: Any, /) -> int:
        try:
            return super().write(data)
        except OSError as error:
            if system.is_broken_pipe(error):
                self.is_abandoned = True
            elif not self.has_failed:
                self.has_failed = True
                raise
            return len(data)


_redirected: dict[str, _OutputFile] = {}  # by the name of the stream


def tolerate_closed_pipes() -> None:
    """Replace stdout and stderr, unless they are terminals, with streams that do not fail on a closed pipe."""
    for name in "stdout", "stderr":
        old = getattr(sys, name)
        if old is None or old is not getattr(sys, f"__{name}__") or old.isatty():
            continue
        file = _redirected[name] = _OutputFile(old.fileno(), "w", closefd=False)
        flushes_lines = old.line_buffering or old.write_through  # the latter with PYTHONUNBUFFERED
        setattr(sys, name, io.TextIOWrapper(io.BufferedWriter(file), old.encoding, old.errors, line_buffering=flushes_lines))


def abandon_output() -> None:
    """Drop all further output, including a write that waits for a reader that hangs. A signal handler may call this."""
    if "stdout" in _redirected:
        _redirected["stdout"].is_abandoned = True
        with open(os.devnull, "wb") as nowhere:
            os.dup2(nowhere.fileno(), _redirected["stdout"].fileno())


def has_dropped_output() -> bool:
    """Return whether what was printed has reached nobody, because stdout or its other end is closed."""
    return sys.__stdout__ is None or ("stdout" in _redirected and _redirected["stdout"].is_abandoned)


def is_output_closed() -> bool:
    """Return whether the reader of stdout has gone. Except on Windows, this is known even before the next write."""
    if "stdout" in _redirected and _redirected["stdout"].is_abandoned:
        return True
    try:
        poll = select.poll()
        poll.register(sys.stdout.fileno(), 0)  # errors and hang-ups are reported even with an empty mask
        return any(event & (select.POLLERR | select.POLLHUP) for _, event in poll.poll(0))
    except OSError, ValueError, AttributeError:  # no descriptor, or no poll on this platform: the next write will tell
        return False


def stop_if_output_is_closed() -> None:
    """Stop a command that only shows something once the reader of its pipe has exited, as `tail -f` does.

    Raises: OutputClosed.
    """
    if is_output_closed():
        raise OutputClosed
