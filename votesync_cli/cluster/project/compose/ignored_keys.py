"""Finds the settings of a service that votesync ignores, so that each of them gets a warning."""

from collections.abc import Iterator, Mapping
from typing import Any

from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.merging import KeyPath
from votesync_cli.cluster.project.compose.parser import BUILD_KEYS, CLUSTER_SERVICE, SERVICE_KEYS, shell_operator
from votesync_cli.cluster.project.services import LOG_DRIVER, Service

# The nested keys that votesync reads. For `ports`, keys that only describe a port are accepted too.
_INNER_KEYS: Mapping[str, frozenset[str]] = {
    "build": BUILD_KEYS,
    "healthcheck": frozenset({"test", "disable", "interval", "timeout", "start_period", "retries"}),
    "logging": frozenset({"driver", "options"}),
    "networks": frozenset({"default"}),
    "networks.default": frozenset({"aliases"}),
    "ports": frozenset({"target", "published", "host_ip", "protocol", "mode", "name", "app_protocol"}),
    "volumes": frozenset({"type", "source", "target", "read_only", "bind"}),
    "volumes.bind": frozenset({"create_host_path"}),
}
_USUAL_SETTINGS = (("networks", ["default"]), ("pull_policy", "never"))  # votesync has no need to read these


def notes_on_service(source: ComposeDocument, service: Service) -> Iterator[tuple[KeyPath, str]]:
    """Yield a path within the service and a sentence for each thing that does not work as the file suggests."""
    raw = source.merge_service(service.name, CLUSTER_SERVICE)
    for key, value in raw.items():
        if key in SERVICE_KEYS or (key == "networks" and isinstance(value, dict)):
            yield from _ignored_inside(value, (key,))
        elif not key.startswith("x-") and (key, value) not in _USUAL_SETTINGS:
            yield (key,), f"votesync ignores `{key}`."
    yield from _ignored_mount_options(raw.get("volumes") or ())
    yield from _ignored_restarts(raw.get("depends_on"))
    if operator := shell_operator(raw.get("command")):
        yield ("command",), f"no shell runs `command`: votesync passes `{operator}` on, docker compose drops the rest."
    if service.logging is not None and service.logging.driver not in {"", LOG_DRIVER}:
        problem = f"the log driver {service.logging.driver} may lose votes that `tail` and `verify` need"
        yield ("logging", "driver"), f"{problem}; {LOG_DRIVER} keeps them."


def has_ignored_keys(source: ComposeDocument, service: Service) -> bool:
    """Return whether Compose would give the service's container something that votesync does not."""
    return any(path[0] != "build" and path != ("logging", "driver") for path, _ in notes_on_service(source, service))


def _ignored_inside(value: Any, path: KeyPath) -> Iterator[tuple[KeyPath, str]]:
    name = ".".join(step for step in path if isinstance(step, str))
    if name not in _INNER_KEYS:
        return
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from _ignored_inside(item, (*path, index))
    elif isinstance(value, dict):
        for key, item in value.items():
            if key in _INNER_KEYS[name]:
                yield from _ignored_inside(item, (*path, key))
            elif not key.startswith("x-"):
                is_built = name == "build"
                yield (*path, key), f"`build.{key}` needs Compose 2." if is_built else f"votesync ignores `{name}.{key}`."


def _ignored_mount_options(volumes: Any) -> Iterator[tuple[KeyPath, str]]:
    for index, volume in enumerate(volumes):
        if not isinstance(volume, str):
            continue
        # The options follow the target, which is the only part that begins with a slash after a colon.
        target_and_options = volume.rpartition(":/")[2]
        options = target_and_options.partition(":")[2]
        for option in options.split(","):
            if option not in {"", "ro", "rw"}:
                yield ("volumes", index), f"votesync ignores the option `{option}` of a volume."


def _ignored_restarts(depends_on: Any) -> Iterator[tuple[KeyPath, str]]:
    if isinstance(depends_on, dict):
        for name, dependency in depends_on.items():
            if dependency.get("restart"):
                yield ("depends_on", name, "restart"), "votesync ignores `depends_on.restart`."
