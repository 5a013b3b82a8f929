"""Reads the names that the displays use, such as `node 2`, in the arguments of a command. Does no I/O."""

import re
from collections.abc import Collection, Iterable, Mapping

from votesync_cli.errors import UsageError

_DISPLAY_NAME = re.compile(r"(node|client) ?(\d{1,9})", re.IGNORECASE | re.ASCII)
_ENDS_WITH_NOUN = re.compile(r"(?<![\w.-])(node|client)\Z", re.IGNORECASE)
_STARTS_WITH_NUMBER = re.compile(r"\d+(?![\w.%])")  # and not with an amount, such as `80ms`


def parse_display_name(text: str) -> tuple[str, int] | None:
    """Return the role and the id in `node 2`, `node2` or `client 1`, or None for any other text."""
    match = _DISPLAY_NAME.fullmatch(text)
    return (match[1].lower(), int(match[2])) if match else None


def find_named_service(text: str, names: Mapping[str, Collection[str]]) -> str | None:
    """Return the service that has `text` among its `names`, or None. Raises: UsageError if several have it."""
    services = [service for service, own in names.items() if text in own]
    _refuse_several(text, services)
    return services[0] if services else None


def require_one_meaning(
    text: str, numbered: str, names: Mapping[str, Collection[str]], values: Mapping[str, Collection[str]]
) -> None:
    """Raise UsageError if a word such as `node1` fits the `names` of another service than the one that is `numbered` so.

    Users count from 1 and ids from 0, so `node1` may be meant as `Node-01`. But `node 1` is an id, as in the displays.
    The `values` of a service's variables count if no name fits, since its program may print one as its name.
    """
    if " " not in text and (parsed := parse_display_name(text)):
        similar = re.compile(rf"{parsed[0]}[\W_]?0*{parsed[1]}\Z", re.IGNORECASE)
        services = [service for service, own in names.items() if any(map(similar.search, own))]
        services = services or [service for service, own in values.items() if any(map(similar.fullmatch, own))]
        if numbered not in services:
            _refuse_several(text, [*services, numbered])


def _refuse_several(text: str, services: Collection[str]) -> None:
    if len(services) > 1:
        raise UsageError(f"{text!r} could mean the service {' or '.join(services)}.", "Give the name of the service instead.")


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
