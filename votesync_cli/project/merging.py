"""How docker compose puts a file over another: mappings are united, lists are joined, all else is replaced, with exceptions."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

Path = tuple[str | int, ...]  # keys and list positions; in a list of NAME=value a name finds its entry


class Tagged(NamedTuple):
    """A value with the tag `!reset` or `!override`: what earlier files say there does not count."""

    value: Any
    is_reset: bool


class Conflict(Exception):
    """Two files say things of different kinds at `path`."""

    def __init__(self, path: Path) -> None:
        super().__init__(".".join(map(str, path)))
        self.path = path


def pairs(value: Any) -> Any:
    """A list of NAME=value as a mapping; None where only the name is given."""
    if isinstance(value, list) and all(isinstance(item, str) for item in value):
        return {name: rest if equals else None for name, equals, rest in (item.partition("=") for item in value)}
    return value


def _listed(value: Any) -> Any:
    return [value] if isinstance(value, str) else value


def _depending(value: Any) -> Any:
    return {name: {} for name in value} if isinstance(value, list) and all(isinstance(item, str) for item in value) else value


def _built(value: Any) -> Any:
    return {"context": value} if isinstance(value, str) else value


def _has_other_driver(base: Any, over: Any) -> bool:
    """Whether two `logging` sections name different drivers, so that the options of the first do not apply."""
    if not isinstance(base, dict) or not isinstance(over, dict):
        return False
    return "driver" in base and "driver" in over and settled(base["driver"]) != settled(over["driver"])


# Within a service: what always replaces the value before, and in which form the two are united that may have several.
_REPLACED = frozenset({("command",), ("entrypoint",), ("healthcheck", "test")})
_PAIRS: frozenset[Path] = frozenset(
    {("annotations",), ("environment",), ("labels",), ("sysctls",), ("build", "args"), ("build", "labels")}
)
_FORMS: Mapping[Path, Callable[[Any], Any]] = {
    ("build",): _built,
    ("depends_on",): _depending,
    ("networks",): _depending,
    **dict.fromkeys(_PAIRS, pairs),
    **{(name,): _listed for name in ("dns", "dns_search", "env_file", "label_file", "tmpfs")},
}


def merged(base: Any, over: Any, path: Path = ()) -> Any:
    """What `base` says with `over` on top.

    Raises: Conflict.
    """
    if isinstance(over, Tagged):
        return over
    if isinstance(base, Tagged):
        return merged(base.value, over, path) if not base.is_reset else over
    place = path[2:] if path[:1] == ("services",) else ()
    if place in _REPLACED or place[:-1] in _PAIRS:  # among pairs, null replaces a value too
        return over
    if place == ("logging",) and _has_other_driver(base, over):
        return over
    if over is None:
        return base
    form = _FORMS.get(place)
    if form is not None:
        base, over = form(base), form(over)
    if isinstance(base, dict) and isinstance(over, dict):
        return base | {key: merged(base[key], item, (*path, key)) if key in base else item for key, item in over.items()}
    if isinstance(base, list) and isinstance(over, list):
        return base + over
    if isinstance(base, dict | list):
        raise Conflict(path)
    return over


def settled(value: Any) -> Any:
    """The value without tags, and without what was reset."""
    if isinstance(value, Tagged):
        return settled(value.value)
    if isinstance(value, dict):
        return {key: settled(item) for key, item in value.items() if not (isinstance(item, Tagged) and item.is_reset)}
    if isinstance(value, list):
        return [settled(item) for item in value if not (isinstance(item, Tagged) and item.is_reset)]
    return value
