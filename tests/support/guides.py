"""Reads the examples of a guide, so that tests run what the page prints."""

import re

from tests.support.cli import ROOT


def read_blocks(guide, language="sh"):
    """Return the code blocks of a language, by the heading above each."""
    page = (ROOT / "docs" / "guides" / guide).read_text("utf-8")
    blocks = {}
    heading = ""
    for match in re.finditer(r"(?ms)^#+ (?P<heading>[^\n]*)|^```(?P<language>\w*)\n(?P<code>.*?)^```", page):
        heading = match["heading"] or heading
        if match["language"] == language:
            blocks[heading] = blocks.get(heading, "") + match["code"]
    return blocks
