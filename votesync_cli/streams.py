"""The standard streams. What is printed reaches every terminal, file and pipe: no encoding lacks so much that a verb fails."""

from __future__ import annotations

import codecs
import io
import os
import sys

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
