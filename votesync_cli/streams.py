"""The standard streams. What is printed reaches every terminal, file and pipe: no encoding lacks so much that a verb fails."""

from __future__ import annotations

import codecs
import io
import os
import select
import sys
from typing import TextIO

SIGNS, JSON = "votesync.ascii", "votesync.json"  # names of error handlers

# What stands for a sign that an output's encoding does not have; the legends change with the signs.
_IN_ASCII = str.maketrans("✓✗·→─│┃╎◀▶■●○◆█▪★•└…µ±▁▂▃▄▅▆▇", "+x.>-||:<>B*oD#W@.\\.u~_.-=+*%")


def _in_signs(error: UnicodeError) -> tuple[str, int]:
    """Write signs in ASCII, and other characters as Python does (`\\U0001f600`), where the encoding lacks them."""
    assert isinstance(error, UnicodeEncodeError)
    text = error.object[error.start : error.end].translate(_IN_ASCII)
    return text.encode("ascii", "backslashreplace").decode(), error.end


def _in_json(error: UnicodeError) -> tuple[str, int]:
    """Write characters as JSON does (`\\ud83d\\ude00`): its readers get them back."""
    from json import dumps

    assert isinstance(error, UnicodeEncodeError)
    return dumps(error.object[error.start : error.end])[1:-1], error.end


codecs.register_error(SIGNS, _in_signs)
codecs.register_error(JSON, _in_json)


def settle_streams(*, json: bool = False) -> None:
    """Let both streams take any text. JSON is in UTF-8, or in ASCII where the output has another encoding."""
    for name, mode in ("stdin", "r"), ("stdout", "w"), ("stderr", "w"):
        if getattr(sys, name) is None:  # closed by whoever started this, such as a service manager
            setattr(sys, name, os.fdopen(os.open(os.devnull, os.O_RDWR), mode))
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors=SIGNS)
    if json and isinstance(sys.stdout, io.TextIOWrapper):
        encoding = "utf-8" if codecs.lookup(sys.stdout.encoding).name == "utf-8" else "ascii"
        sys.stdout.reconfigure(encoding=encoding, errors=JSON)


def reader_is_gone(stream: TextIO) -> bool:
    """Return whether nobody reads this pipe any more. A write would find that out only when there is something to print."""
    try:
        poll = select.poll()
        poll.register(stream.fileno(), 0)
        return any(event & (select.POLLERR | select.POLLHUP) for _, event in poll.poll(0))
    except (OSError, ValueError, AttributeError):  # no descriptor, or no poll on this platform: the next write will tell
        return False


def stop_if_output_is_closed() -> None:
    """End a command that follows something quiet, once the program behind the pipe has ended, as `tail -f` does.

    Raises: BrokenPipeError, which ends every command without a message.
    """
    if reader_is_gone(sys.stdout):
        raise BrokenPipeError
