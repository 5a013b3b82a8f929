"""Advice that ends with commands. A display wraps the sentence, but not the commands, which have to be pasted."""

from votesync_cli.result import FileContent, PagePart


def format_next_step(sentence: str, *commands: str) -> str:
    """Return the sentence, followed by each command on an indented line of its own."""
    return "\n  ".join([sentence, *commands])


def show_next_step(text: str) -> tuple[PagePart, ...]:
    """Return the parts of a page for this advice, which may be empty."""
    return tuple(FileContent(line) if line.startswith("  ") else line for line in text.split("\n") if line)
