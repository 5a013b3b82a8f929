"""Collects the names under which the services of a compose file can reach each other."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.services import parse_container_name

_NAMING_KEYS = dict.fromkeys(("container_name", "hostname", "networks", "links", "external_links", "extra_hosts"), True)


def is_unknown_host(source: ComposeDocument, project_name: str, host: str) -> bool:
    """Return whether nothing in the file gives a name to a container. One with a dot or a colon may come from elsewhere."""
    if re.search(r"[.:]", host) or host == "localhost":
        return False
    names = set(source.list_service_names())
    for service in source.data["services"]:
        names.update(_list_words(source.merge_service(service, _NAMING_KEYS)))
    return {name.lower() for name in names}.isdisjoint({host.lower(), parse_container_name(project_name, host.lower())})


def _list_words(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        yield from _list_words([*value, *value.values()])
    elif isinstance(value, list):
        for item in value:
            yield from _list_words(item)
    else:
        yield from re.split("[:=]", str(value))
