"""Reads the names that the displays use, such as `node 2`, in the arguments of a command. Does no I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

_DISPLAY_NAME = re.compile(r"(node|client) ?(\d{1,9})", re.IGNORECASE | re.ASCII)
_ENDS_WITH_NOUN = re.compile(r"(?<![\w.-])(node|client)\Z", re.IGNORECASE)
_STARTS_WITH_NUMBER = re.compile(r"\d+(?![\w.%])")  # and not with an amount, such as `80ms`


def parse_display_name(text: str) -> tuple[str, int] | None:
    """Return the role and the id in `node 2`, `node2` or `client 1`, or None for any other text."""
    match = _DISPLAY_NAME.fullmatch(text)
    return (match[1].lower(), int(match[2])) if match else None


def join_display_names(words: Iterable[str], services: Collection[str]) -> list[str]:
    """Join the words into which the shell has split `node 2` or `node 1:node 3`, unless a service is called `node`."""
    joined: list[str] = []
    for word in words:
        noun = _ENDS_WITH_NOUN.search(joined[-1]) if joined else None
        if noun and noun[1] not in services and _STARTS_WITH_NUMBER.match(word):
            joined[-1] += f" {word}"
        else:
            joined.append(word)
    return joined
