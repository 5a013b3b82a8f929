"""Turns the text of a log record into a message: one line of at most `MAX_MESSAGE` bytes."""

import json
import re

from node_runtime.protocol.blocks import CONTROL
from node_runtime.protocol.messages import MAX_MESSAGE

_CUT_MARKER = " … (cut) … "
_JSON_STRING = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"?')  # without the `?`, an open string takes quadratic time
_LINE_END = re.compile(r"[\r\n][ \t\r\n]*")
_SHORTEST_STRING = 128  # bytes; strings of a JSON record are not cut below this, so keys and short values stay whole


def to_single_line(text: str) -> str:
    """Return the text with control characters escaped, and without its middle if it is too long. JSON stays valid JSON."""
    if text.isprintable() and _fits(text):
        return text
    if _is_json(text):
        # In valid JSON, line ends occur only between tokens, and other control characters only in strings.
        line = _escape_for_json(_LINE_END.sub("", text))
        if _fits(line):
            return line
        shortened = _shorten_json(line)
        if shortened is not None:
            return shortened
    else:
        line = CONTROL.sub(lambda match: repr(match[0])[1:-1], text)
    return _cut_middle(line, MAX_MESSAGE)


def _fits(line: str) -> bool:
    # A character has at most 4 bytes, so a short line need not be encoded.
    return 4 * len(line) <= MAX_MESSAGE or len(line.encode()) <= MAX_MESSAGE


def _is_json(text: str) -> bool:
    if not text.lstrip().startswith(("{", "[", '"')):
        return False
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return False
    return True


def _escape_for_json(text: str) -> str:
    return CONTROL.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def _cut_middle(text: str, limit: int) -> str:
    """Return the beginning and the end of the text in at most `limit` bytes. A traceback names its exception at the end."""
    data = text.encode(errors="backslashreplace")
    if len(data) <= limit:
        return text
    half = (limit - len(_CUT_MARKER.encode())) // 2
    return data[:half].decode(errors="ignore") + _CUT_MARKER + data[-half:].decode(errors="ignore")


def _shorten_json(line: str) -> str | None:
    """Cut the middle out of the longest strings until the line fits; return None if that is not enough."""
    limit = MAX_MESSAGE
    while limit >= _SHORTEST_STRING:
        shortened = _cut_strings(line, limit)
        size = len(shortened.encode())
        if size <= MAX_MESSAGE:
            return shortened
        limit = min(limit * MAX_MESSAGE // size, limit * 9 // 10)
    return None


def _cut_strings(line: str, limit: int) -> str:
    def cut_string(match: re.Match[str]) -> str:
        if 4 * len(match[0]) <= limit:
            return match[0]
        shortened = _cut_middle(json.loads(match[0]), limit)
        return _escape_for_json(json.dumps(shortened, ensure_ascii=False))

    return _JSON_STRING.sub(cut_string, line)
