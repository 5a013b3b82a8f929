"""Paths as text that does not depend on the locale."""

from __future__ import annotations

import os


def encode_path(path: str | os.PathLike[str]) -> str:
    """Return a path as text that is the same in every locale, for a hash or for another program."""
    return os.fsencode(path).decode("utf-8", "surrogateescape")


def decode_path(text: str) -> str:
    """Return the path for a text of `encode_path`."""
    return os.fsdecode(text.encode("utf-8", "surrogateescape"))
