"""Parses JSON that may be truncated or come from another program, and selects attributes for `--json`."""

import json
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, BinaryIO

MAX_LINE_BYTES = 16 * 1024 * 1024


def read_limited_lines(stream: BinaryIO) -> Iterator[bytes]:
    """Return the lines of a file. An overlong one, such as the zeros that a power cut leaves, comes in pieces."""
    return iter(partial(stream.readline, MAX_LINE_BYTES), b"")


def parse_json_object(text: str | bytes) -> dict[str, Any]:
    """Parse a JSON object. Return an empty dict if the text is anything else."""
    try:
        value = json.loads(text)
    except ValueError, RecursionError:
        return {}
    return value if isinstance(value, dict) else {}


def parse_json_lines(lines: Iterable[str | bytes]) -> Iterator[dict[str, Any]]:
    """Yield the objects in JSON Lines, and skip all other lines."""
    return filter(None, map(parse_json_object, lines))


def pick_attributes(source: object, *names: str) -> dict[str, Any]:
    """Return a dict of the named attributes of `source`."""
    return {name: getattr(source, name) for name in names}
