"""Of the control codes in a line, a terminal gets only the colours."""

import io
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.console import Console

from votesync_cli.views.terminal import print_lines

PIECES = ["\x1b", "[", "]", "0", "2", "8", "31", ";", "m", "J", "\x07", "\r", "\x08", "\x9b", "\x7f", "\u202e", "\t", "\n", "a"]


def show(line, *, is_terminal=True, colors="standard"):
    stream = io.StringIO()
    print_lines(Console(file=stream, force_terminal=is_terminal, color_system=colors), [line])
    return stream.getvalue().removesuffix("\n")


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("\x1b]0;title\x07\x1b[2J", r"\x1b]0;title\x07\x1b[2J"),
        ("\x1b[1;31mred\x1b[0m\tand more", "\x1b[1;31mred\x1b[0m\tand more"),
        ("\x1b[38;5;8mgrey \x1b[48;2;1;2;3mto the end", "\x1b[38;5;8mgrey \x1b[48;2;1;2;3mto the end\x1b[0m"),
        ("\x1b[31;8mhidden", r"\x1b[31;8mhidden"),
        ("over\rwritten\r", r"over\rwritten"),
    ],
)
def test_a_terminal_gets_colours_that_end_with_their_line_and_a_pipe_gets_everything(line, shown):
    assert show(line) == shown
    assert show(line, is_terminal=False) == line


def test_a_terminal_without_colours_gets_none_from_a_quoted_line():
    assert show("\x1b[31mred\x1b[m", colors=None) == "red"


@given(st.lists(st.sampled_from(PIECES)).map("".join), st.sampled_from(["standard", None]))
def test_no_other_control_code_reaches_a_terminal(line, colors):
    assert re.sub(r"\x1b\[[\d;]*m|[\t\n]", "", show(line, colors=colors)).isprintable()
