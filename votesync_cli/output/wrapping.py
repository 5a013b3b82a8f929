"""Wraps sentences for a terminal, so that no line ends inside a word or a command."""

import os
import re
import sys
import textwrap

from votesync_cli.output.advice import COMMAND_PATTERN
from votesync_cli.output.escapes import escape_codes
from votesync_cli.support.debug_log import suppress_and_log

_JOINER = "\0"  # stands for a space at which no line may end
_WORD = r"""(?:'[^']*'|"[^"]*"|\S)+"""
# Without backticks, a command of another program follows a colon, a parenthesis or an indentation, and ends with its clause.
_OTHER_COMMAND = rf"(?:(?<=[: ] )|(?<=\())(?:[A-Z_]+=[^\s=]+ )?(?:cd|docker|mv|sudo|ulimit)(?:(?<![,;)])(?<![\w)]\.) {_WORD})+"
_COMMAND_LINE = r"(?<=^  )votesync .* && .*"  # a line of several commands, whose quoted names may have anything in them
_ANY_COMMAND = re.compile(rf"{_COMMAND_LINE}|`[^`]+`|{COMMAND_PATTERN.pattern}|{_OTHER_COMMAND}")


def wrap_line(line: str, width: int, indent: str = "") -> list[str]:
    """Wrap a sentence; words, paths and suggested commands are never broken, so that they can be copied."""
    if len(line) <= width:
        return [line]
    own_indent = line[: len(line) - len(line.lstrip())]
    joined = _ANY_COMMAND.sub(lambda command: command[0].replace(" ", _JOINER), line).lstrip()
    wrapper = textwrap.TextWrapper(width, own_indent, indent or own_indent, break_long_words=False, break_on_hyphens=False)
    lines = wrapper.wrap(joined)
    return [wrapped.replace(_JOINER, " ") for wrapped in lines]


def format_for_stderr(text: str) -> str:
    """If stderr is a terminal, wrap each line, and escape the control codes of any program that the text quotes."""
    if not sys.stderr.isatty():
        return text
    width = 0
    with suppress_and_log(OSError):  # on Windows, NUL claims to be a terminal
        width = os.get_terminal_size(sys.stderr.fileno()).columns
    return "\n".join(part for line in escape_codes(text).split("\n") for part in wrap_line(line, width or len(line)))
