"""Explains why `send` cannot append a line, in terms of the file or program that it came from."""

import re
from typing import NamedTuple

from node_runtime.protocol.blocks import find_text_problem
from node_runtime.protocol.messages import MAX_MESSAGE

_INVALID_BYTE = re.compile("[\udc80-\udcff]")  # as `surrogateescape` decodes it
_MAX_ZEROS_OF_CHARACTER = 3  # in UTF-32


class LineProblem(NamedTuple):
    """Why a line cannot be a message."""

    error: str
    hint: str = ""
    byte: int | None = None  # the first byte that is not valid UTF-8


def describe_bad_line(text: str) -> LineProblem:
    """Return the `error` of an invalid line, and a `hint` if its cause is a common one."""
    if text.startswith("\x00" * (2 * _MAX_ZEROS_OF_CHARACTER + 1)):  # more than any encoding has between two characters
        hint = "A file gets them if it is emptied (copytruncate) while a program writes to it without appending (>>)."
        return LineProblem("begins with zero bytes (U+0000)", hint=hint)
    if "\x00" in text.lstrip("\x00"):
        hint = "For UTF-16, add --encoding utf-16-le (Windows) or utf-16-be. For UTF-32, add --encoding utf-32."
        return LineProblem("has zero bytes (U+0000), as UTF-16 and binary files do", hint=hint)
    if "\x00" in text:
        return LineProblem("begins with zero bytes (U+0000)")
    is_too_long = len(text.encode(errors="surrogateescape")) > MAX_MESSAGE  # it may have been cut within a character
    if not is_too_long and (invalid := _INVALID_BYTE.search(text)):
        byte = ord(invalid[0]) - 0xDC00
        return LineProblem(f"is not UTF-8: it has the byte 0x{byte:02X}", byte=byte)
    if "\x1b" in text:
        hint = "Turn off the colors of the program that prints it, for example with NO_COLOR=1 or --color=never."
        return LineProblem("has colors or other codes for a terminal (U+001B)", hint=hint)
    if "\r" in text:
        error = "has a carriage return (U+000D) without a line feed, as old Mac files and progress bars do"
        return LineProblem(error, hint="Turn the carriage returns into line feeds: tr '\\r' '\\n' < FILE | votesync send")
    if is_too_long:
        return LineProblem(f"message: is longer than {MAX_MESSAGE} bytes")
    return LineProblem(f"message: {find_text_problem(text)}")
