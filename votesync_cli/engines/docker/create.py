"""Translation between a service of the compose file and the Docker Engine API: what `create` sends and `inspect` returns.

The dictionaries are those of the Docker Engine API (`POST /containers/create`, `GET /containers/{id}/json`).
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePath
from typing import Any

from votesync_cli.engines.base import ENDED, Observed
from votesync_cli.engines.docker import labels
from votesync_cli.project.services import LOG_DRIVER, LOG_OPTIONS, ComposeProject, Healthcheck, Logging, Port, Service, own_role

UNLABELLED = "label=disable"
HOST_USERS = "host"  # the `userns_mode` in which a container has the user ids of this machine
SECOND = 1_000_000_000  # nanoseconds
_KILLED = 137  # the exit code of SIGKILL


@dataclass(frozen=True, slots=True)
class Isolation:
    """How an engine separates containers from the user's files, which the services have to write to.

    `rootless`: root in the container is the invoking user outside, and no other user in it can write to that user's
    directories. So the services run as root. `selinux`: containers may only touch files that have a label for them, which
    ours are not to get, since they are also the user's. `remaps_users` (userns-remap): no user in a container is the
    invoking one, so the services keep the user ids of this machine.
    """

    rootless: bool = False
    selinux: bool = False
    remaps_users: bool = False


def create_request(
    project: ComposeProject, service: Service, isolation: Isolation, *, image_id: str, compose_hash: str
) -> dict[str, Any]:
    """Return the body of `POST /containers/create`."""
    return {
        "Image": service.image,
        **({"Cmd": list(service.command)} if service.command else {}),
        **({"WorkingDir": service.working_dir} if service.working_dir else {}),
        "Env": [f"{name}={value}" for name, value in service.environment.items()],
        "User": "0:0" if isolation.rootless else service.user,
        "Labels": labels.container_labels(project, service, compose_hash=compose_hash, image_id=image_id),
        "ExposedPorts": {f"{port.target}/tcp": {} for port in service.ports},
        "StopTimeout": math.ceil(service.stop_grace_period),
        "HostConfig": _host_config(project, service, isolation),
        "NetworkingConfig": {"EndpointsConfig": {labels.network_name(project): {"Aliases": [service.name]}}},
        **({"Healthcheck": _health(service.healthcheck)} if service.healthcheck is not None else {}),
        **({"Healthcheck": {"Test": ["NONE"]}} if service.disables_healthcheck else {}),
    }


def engine_path(project: ComposeProject, path: PurePath) -> str:
    """Return a directory of this machine as the engine finds it.

    Docker Desktop knows the drives of Windows. For an engine in WSL or elsewhere, COMPOSE_CONVERT_WINDOWS_PATHS=1 turns
    `C:\\lab` into `/c/lab`, as it does for docker compose.
    """
    if project.converts_windows_paths and path.drive.endswith(":"):
        return "/".join(("", path.drive[0].lower(), *path.parts[1:]))
    return str(path)


def _host_config(project: ComposeProject, service: Service, isolation: Isolation) -> dict[str, Any]:
    name, _, retries = service.restart.partition(":")
    bindings: dict[str, list[dict[str, str]]] = {}
    for port in service.ports:
        binding = {"HostIp": port.host.strip("[]"), "HostPort": _host_ports(port)}
        bindings.setdefault(f"{port.target}/tcp", []).append(binding)
    return {
        "NetworkMode": labels.network_name(project),
        # As a mount, not as a bind: a source that does not exist is then an error, not a new directory of root's.
        "Mounts": [
            {"Type": "bind", "Source": engine_path(project, mount.source), "Target": mount.target, "ReadOnly": mount.read_only}
            for mount in service.volumes
        ],
        "Tmpfs": {path: options for path, _, options in (item.partition(":") for item in service.tmpfs)},
        "PortBindings": bindings,
        "RestartPolicy": {"Name": name or "no", "MaximumRetryCount": int(retries) if retries.isdecimal() else 0},
        "ReadonlyRootfs": service.read_only,
        "Init": service.init,
        "CapDrop": list(service.cap_drop),
        "SecurityOpt": _security(service, selinux=isolation.selinux),
        "UsernsMode": service.userns_mode or (HOST_USERS if isolation.remaps_users else ""),
        "LogConfig": _log_config(service.logging),
        **({"PidsLimit": service.pids_limit} if service.pids_limit is not None else {}),
        **({"Memory": service.mem_limit} if service.mem_limit is not None else {}),
    }


def _host_ports(port: Port) -> str:
    if port.published_up_to:
        return f"{port.published}-{port.published_up_to}"
    return str(port.published or "")


def _log_config(logging: Logging | None) -> dict[str, Any]:
    """Return the log driver and its options. The engine's defaults may drop lines or have no bound, so they never apply."""
    logging = logging or Logging("", {})
    if logging.driver in {"", LOG_DRIVER}:
        return {"Type": LOG_DRIVER, "Config": {**LOG_OPTIONS, **logging.options}}
    return {"Type": logging.driver, "Config": dict(logging.options)}


def is_labelled(service: Service) -> bool:
    """Whether the compose file says what SELinux is to do."""
    return any(option.startswith("label") for option in service.security_opt)


def _security(service: Service, *, selinux: bool) -> list[str]:
    return [*service.security_opt, *([UNLABELLED] if selinux and not is_labelled(service) else [])]


def _health(check: Healthcheck) -> dict[str, Any]:
    return {
        "Test": ["CMD", *check.test] if check.test else [],
        "Interval": round(check.interval * SECOND),
        "Timeout": round(check.timeout * SECOND),
        "StartPeriod": round(check.start_period * SECOND),
        "Retries": check.retries,
    }


def observed(
    project: ComposeProject, inspected: Mapping[str, Any], *, reachable: bool, compose_hashes: Sequence[str] = ()
) -> Observed | None:
    """What `inspect` says, as `Observed`; None for a container that is neither a node nor a client.

    `reachable`: containers' own addresses can be reached from here. `compose_hashes` are what docker compose would label
    the service with now: a container that compose started with one of them is up to date.
    """
    config, state = inspected["Config"], inspected["State"]
    own_labels = config.get("Labels") or {}
    service = next((item for item in project.services if item.name == own_labels.get(labels.SERVICE)), None)
    environment = dict(item.partition("=")[::2] for item in config.get("Env") or ())
    role = own_labels.get(labels.ROLE) or own_role(config.get("Cmd") or ()) or (service.role if service is not None else "")
    identity = own_labels.get(labels.ID) or environment.get("ID", "0" if role == "links" else "")
    if not role or not identity.isdigit():
        return None
    config_hash = own_labels.get(labels.HASH, "")
    if not config_hash and service is not None and any(compose_hashes):
        theirs = str(own_labels.get(labels.COMPOSE_HASH, ""))
        config_hash = service.config_hash if theirs in compose_hashes else theirs
    status = str(state.get("Status", ""))
    return Observed(
        service=str(own_labels.get(labels.SERVICE, "")),
        role=role,
        id=int(identity),
        state="dead" if status == "removing" else status,
        health=_health_word(state),
        config_hash=config_hash,
        pid=state.get("Pid") or None,
        container=str(inspected["Id"])[:12],  # as the docker command shows it
        exit_code=state.get("ExitCode") if status in ENDED else None,
        client_address=_client_address(project, inspected, environment, reachable) if role == "node" else None,
        starved=bool(state.get("OOMKilled")) and state.get("ExitCode") == _KILLED,
    )


def _health_word(state: Mapping[str, Any]) -> str:
    word = str((state.get("Health") or {}).get("Status", ""))
    return "" if word == "none" or state.get("Status") not in {"running", "paused"} else word


def _client_address(
    project: ComposeProject, inspected: Mapping[str, Any], environment: Mapping[str, str], reachable: bool
) -> str | None:
    port = environment.get("PORT", "")
    network = inspected.get("NetworkSettings") or {}
    for binding in (network.get("Ports") or {}).get(f"{port}/tcp") or ():
        host = binding.get("HostIp") or "127.0.0.1"
        if host in {"0.0.0.0", "::"}:
            host = "127.0.0.1"
        return f"[{host}]:{binding['HostPort']}" if ":" in host else f"{host}:{binding['HostPort']}"
    address = ((network.get("Networks") or {}).get(labels.network_name(project)) or {}).get("IPAddress")
    return f"{address}:{port}" if reachable and address and port else None
