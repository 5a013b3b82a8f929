"""Reads JSON that may be torn or somebody else's, and picks attributes for `--json`. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Any


def json_object(text: str | bytes) -> dict[str, Any]:
    """The object in a text; empty if it is anything else."""
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


def json_objects(lines: Iterable[str | bytes]) -> Iterator[dict[str, Any]]:
    """The objects of JSON Lines. Other lines are skipped."""
    return filter(None, map(json_object, lines))


def pick(source: object, *names: str) -> dict[str, Any]:
    """These attributes, by name."""
    return {name: getattr(source, name) for name in names}
