"""Collects the names under which the services of a compose file can reach each other."""

import re
from collections.abc import Iterator
from typing import Any

from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.services import parse_container_name
from votesync_cli.errors import ComposeFileError
from votesync_cli.support.debug_log import suppress_and_log

_OWN_NAME_KEYS = dict.fromkeys(("container_name", "hostname", "networks"), True)
_NAMING_KEYS = dict.fromkeys((*_OWN_NAME_KEYS, "links", "external_links", "extra_hosts"), True)


def is_unknown_host(source: ComposeDocument, project_name: str, host: str) -> bool:
    """Return whether nothing in the file gives a name to a container. One with a dot or a colon may come from elsewhere."""
    if re.search(r"[.:]", host) or host == "localhost":
        return False
    names = set(source.list_service_names())
    for service in source.data["services"]:
        names.update(_list_words(source.merge_service(service, _NAMING_KEYS)))
    return {name.lower() for name in names}.isdisjoint({host.lower(), parse_container_name(project_name, host.lower())})


def map_given_names(source: ComposeDocument) -> dict[str, frozenset[str]]:
    """Return the `container_name`, the `hostname` and the aliases of each service."""
    names = {}
    for service in source.data["services"]:
        with suppress_and_log(ComposeFileError):  # whoever creates the service reports a mistake in these keys
            section = source.merge_service(service, _OWN_NAME_KEYS)
            names[service] = frozenset(_list_own_names(section) if isinstance(section, dict) else ())
    return names


def _list_own_names(section: dict[str, Any]) -> Iterator[str]:
    yield from (str(section[key]) for key in ("container_name", "hostname") if section.get(key))
    networks = section.get("networks")
    for network in networks.values() if isinstance(networks, dict) else ():
        if isinstance(network, dict):
            yield from _list_words(network.get("aliases") or [])


def _list_words(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        yield from _list_words([*value, *value.values()])
    elif isinstance(value, list):
        for item in value:
            yield from _list_words(item)
    else:
        yield from re.split("[:=]", str(value))
