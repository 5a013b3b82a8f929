"""Compares options with the services of a project. The stored settings are not enough, since users edit the services."""

from collections.abc import Callable, Hashable, Iterable

from node_runtime.protocol.config import TUNABLES, format_variable, read_tunable
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import CLIENT_VARIABLES, OPTIONS
from votesync_cli.support.debug_log import suppress_and_log

_Reader = Callable[[ComposeProject], Iterable[Hashable]]


def find_unmet_options(names: Iterable[str], actual: ComposeProject, wanted: ComposeProject) -> list[str]:
    """Return those of the settings `names` for which a service of `actual` has a value that none of `wanted` has."""
    return sorted(name for name in names if not _read_values(name, actual) <= _read_values(name, wanted))


def _read_values(name: str, project: ComposeProject) -> set[Hashable]:
    if name in _READERS:
        return set(_READERS[name](project))
    return {repr(project.settings.get(name))}  # a setting that has no option


def _read_variable(service: Service, variable: str, default: object = "") -> float | str:
    text = service.environment.get(variable) or format_variable(default)
    with suppress_and_log(ValueError):
        return float(text)
    return text.lower()


def _read_from_nodes(variable: str) -> _Reader:
    return lambda project: (read_tunable(node.environment, variable) for node in project.nodes)


def _read_from_clients(variable: str, default: object = "") -> _Reader:
    return lambda project: (_read_variable(client, variable, default) for client in project.own_clients)


def _read_first_ports(project: ComposeProject) -> Iterable[int | None]:
    """Yield for each node the value of --publish that would give it its published port."""
    for node in project.nodes:
        yield node.ports[0].published - node.id if node.ports else None


def _read_commands(project: ComposeProject) -> Iterable[Hashable]:
    """Yield each node's command together with the stored --node. Only the latter has the variables in front of the command."""
    return ((node.command, repr(project.settings.get("node"))) for node in project.nodes)


# For each option, what it determines in the services.
_READERS: dict[str, _Reader] = {
    "nodes": lambda project: [len(project.nodes)],
    "clients": lambda project: [len(project.own_clients)],
    "rate": _read_from_clients("RATE"),
    "base_image": lambda project: [project.base_image],
    "copies": lambda project: [project.has_copies],
    "tls": lambda project: [project.is_secured],
    "insecure": lambda project: [project.is_secured],
    "publish": _read_first_ports,
    "listen": lambda project: [node.ports[0].host or "0.0.0.0" if node.ports else None for node in project.nodes],
    "node": _read_commands,
    "node_image": lambda project: [node.image for node in project.nodes],
    **{tunable.name: _read_from_nodes(variable) for variable, tunable in TUNABLES.items()},
    **{name: _read_from_clients(variable, OPTIONS[name].default) for name, variable in CLIENT_VARIABLES.items()},
    # Custom nodes get neither of these variables. The service `links` gets them instead.
    "logs": lambda project: [read_tunable((project.links or node).environment, "LOGS") for node in project.nodes],
    "faults": lambda project: [_read_variable(project.links or node, "FAULTS", 0) for node in project.nodes],
}
