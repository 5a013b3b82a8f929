"""Merges an override file into a compose file as docker compose does.

Mappings are merged, lists are concatenated, and other values are replaced. The exceptions are listed below, for the keys
that votesync reads. `select_parts` leaves out the values of all other keys first, so their syntax does not matter.
"""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

KeyPath = tuple[str | int, ...]  # keys and list indexes; in a list of NAME=value, the name selects an entry


# Which parts of a value are read: all of it (True), only that it exists (False), or a selection for each key of a mapping.
# Of the keys that such a mapping does not list, only the names are read.
Selection = bool | Mapping[str, "Selection"]


class Tagged(NamedTuple):
    """A value with the tag `!reset` or `!override`, which discards the value from earlier files."""

    value: Any
    is_reset: bool


class MergeConflict(Exception):
    """Two files have values of different types at `path`."""

    def __init__(self, path: KeyPath) -> None:
        super().__init__(".".join(map(str, path)))
        self.path = path


def pairs_to_mapping(value: Any) -> Any:
    """Convert a list of NAME=value to a mapping, with None for a bare name. Return any other value unchanged."""
    if not _is_list_of_strings(value):
        return value
    mapping = {}
    for item in value:
        name, equals, text = item.partition("=")
        mapping[name] = text if equals else None
    return mapping


def _is_list_of_strings(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(item, str) for item in value)


def _as_list(value: Any) -> Any:
    return [value] if isinstance(value, str) else value


def _as_mapping(value: Any) -> Any:
    return {name: {} for name in value} if _is_list_of_strings(value) else value


def _as_host_list(value: Any) -> Any:
    """Convert a mapping of names to one or more addresses to a list of name=address."""
    if not isinstance(value, dict):
        return value
    hosts = []
    for name, addresses in strip_tags(value).items():
        hosts += [f"{name}={address}" for address in (addresses if isinstance(addresses, list) else [addresses])]
    return hosts


def _as_build_section(value: Any) -> Any:
    return {"context": value} if isinstance(value, str) else value


def _has_other_driver(base: Any, override: Any) -> bool:
    """Return whether two `logging` sections name different drivers, so that the options of the first do not apply."""
    if not isinstance(base, dict) or not isinstance(override, dict):
        return False
    return "driver" in base and "driver" in override and strip_tags(base["driver"]) != strip_tags(override["driver"])


# Paths within a service: those whose value is always replaced, and those with several syntaxes, which are normalized first.
_REPLACED_PATHS = frozenset({("command",), ("healthcheck", "test")})
_PAIR_PATHS: frozenset[KeyPath] = frozenset({("environment",), ("labels",), ("build", "args")})
_NORMALIZERS: Mapping[KeyPath, Callable[[Any], Any]] = {
    ("build",): _as_build_section,
    ("depends_on",): _as_mapping,
    ("extra_hosts",): _as_host_list,
    ("networks",): _as_mapping,
    **dict.fromkeys(_PAIR_PATHS, pairs_to_mapping),
    **{(name,): _as_list for name in ("env_file", "tmpfs")},
}


def select_parts(value: Any, selection: Selection) -> Any:
    """Return a value in which every part that is not selected is replaced by None, which merges with anything."""
    if isinstance(value, Tagged):
        return value._replace(value=select_parts(value.value, selection))
    if selection is False:
        return None
    if selection is True or not isinstance(value, dict):
        return value
    return {key: select_parts(item, selection.get(key, False)) for key, item in value.items()}


def keep_path(value: Any, path: KeyPath, selection: Selection) -> Any:
    """Return a value with only the selected parts of what is at `path`, and the mappings and tags that lead there."""
    if not path:
        return select_parts(value, selection)
    if isinstance(value, Tagged):
        return value._replace(value=keep_path(value.value, path, selection))
    key = path[0]
    return {key: keep_path(value[key], path[1:], selection)} if isinstance(value, dict) and key in value else {}


def merge_values(base: Any, override: Any, path: KeyPath = ()) -> Any:
    """Return `base` with `override` merged into it.

    Raises: MergeConflict.
    """
    if isinstance(override, Tagged):
        return override
    if isinstance(base, Tagged):
        return override if base.is_reset else merge_values(base.value, override, path)
    service_path = path[2:] if path[:1] == ("services",) else ()
    if service_path in _REPLACED_PATHS or service_path[:-1] in _PAIR_PATHS:  # among pairs, null replaces a value too
        return override
    if service_path == ("logging",) and _has_other_driver(base, override):
        return override
    if override is None:
        return base
    normalize = _NORMALIZERS.get(service_path)
    if normalize is not None:
        base = normalize(base)
        override = normalize(override)
    if isinstance(base, dict) and isinstance(override, dict):
        result = dict(base)
        for key, item in override.items():
            result[key] = merge_values(base[key], item, (*path, key)) if key in base else item
        return result
    if isinstance(base, list) and isinstance(override, list):
        return base + override
    if isinstance(base, dict | list):
        raise MergeConflict(path)
    return override


def strip_tags(value: Any) -> Any:
    """Return the value without its tags, and without the parts that were reset."""
    if isinstance(value, Tagged):
        return strip_tags(value.value)
    if isinstance(value, dict):
        return {key: strip_tags(item) for key, item in value.items() if not _is_reset(item)}
    if isinstance(value, list):
        return [strip_tags(item) for item in value if not _is_reset(item)]
    return value


def _is_reset(value: Any) -> bool:
    return isinstance(value, Tagged) and value.is_reset
