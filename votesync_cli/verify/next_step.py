"""Advice that ends with commands. A display wraps the sentence, but not the commands, which have to be pasted."""

from __future__ import annotations

from votesync_cli.result import FileContent, PagePart


class NextStep(str):
    """A sentence and its commands. It is also the text of both, as JSON has it."""

    page: tuple[PagePart, ...]

    def __new__(cls, sentence: str, *commands: str) -> NextStep:
        """Put each command on an indented line of its own."""
        lines = [f"  {command}" for command in commands]
        step = super().__new__(cls, "\n".join([sentence, *lines]))
        step.page = (sentence, *map(FileContent, lines))
        return step


def show_next_step(text: str) -> tuple[PagePart, ...]:
    """Return the parts of a page for this advice, which may be empty, or the stored text of a `NextStep`."""
    if isinstance(text, NextStep):
        return text.page
    return tuple(FileContent(line) if line.startswith("  ") else line for line in text.splitlines())
