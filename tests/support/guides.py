"""Reads the examples of a guide, so that tests run what the page prints."""

import re
from typing import NamedTuple

from tests.support.cli import ROOT


class Example(NamedTuple):
    """A code block, the heading above it, and the output that the page shows right below it, if any."""

    heading: str
    language: str
    code: str
    shown: str | None


def read_examples(guide):
    """Yield the examples of a guide in their order."""
    page = (ROOT / "docs" / "guides" / guide).read_text("utf-8")
    block = r"^```(?P<language>\w*)\n(?P<code>.*?)^```(?:\n\n```text\n(?P<shown>.*?)^```)?"
    heading = ""
    for match in re.finditer(rf"(?ms)^#+ (?P<heading>[^\n]*)|{block}", page):
        if match["heading"]:
            heading = match["heading"]
        else:
            yield Example(heading, match["language"], match["code"], match["shown"])


def read_blocks(guide, language="sh"):
    """Return the code blocks of a language, by the heading above each."""
    blocks = {}
    for example in read_examples(guide):
        if example.language == language:
            blocks[example.heading] = blocks.get(example.heading, "") + example.code
    return blocks


def _generalize(text):
    """Return a text without what differs from run to run: numbers, units, sessions, and where lines are wrapped."""
    text = re.sub(r"send-[0-9a-f]{12}", "SESSION", " ".join(text.split()))
    text = re.sub(r"\d+([,.]\d+)*( ?(µs|ms|s|kB|MB)\b)?", "N", text)
    text = re.sub(r"\bN(, N)* and N\b", "N", text)
    return re.sub(r"\b(message|round)s\b", r"\1", text)


def is_shown(printed, shown):
    """Return whether a page shows this output. There, `…` stands for any text that is left out."""
    passages = [re.escape(_generalize(passage)) for passage in shown.split("…")]
    return re.fullmatch(".*".join(passages), _generalize(printed)) is not None
