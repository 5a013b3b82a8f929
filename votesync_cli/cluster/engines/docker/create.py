"""Translation between a service of the compose file and the Docker Engine API: what `create` sends and `inspect` returns.

The dictionaries are those of the Docker Engine API (`POST /containers/create`, `GET /containers/{id}/json`).
"""

import math
import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import PurePath, PurePosixPath
from typing import Any, cast

from node_runtime.file_system import is_same_path
from votesync_cli.cluster.engines.base import EXITED_STATES, ContainerFacts, ServiceState, State
from votesync_cli.cluster.engines.cluster_id import cluster_id_variables
from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.container_facts import is_mounted, read_container_ports
from votesync_cli.cluster.engines.docker.security import has_security_option, security_config
from votesync_cli.cluster.engines.open_ports import choose_port_to_show, declares_port
from votesync_cli.cluster.project.node_kinds import role_of_command
from votesync_cli.cluster.project.path_text import decode_path, encode_path
from votesync_cli.cluster.project.peer_addresses import make_address_variables
from votesync_cli.cluster.project.services import (
    LOG_DRIVER,
    LOG_OPTIONS,
    ComposeProject,
    Healthcheck,
    Logging,
    Port,
    Role,
    Service,
)
from votesync_cli.cluster.project.spec import CLIENT_PORT, LOOPBACK

HOST_USER_NAMESPACE = "host"  # the `userns_mode` in which a container has the user ids of this machine
ROOT_USERS = {"", "0", "0:0", "root", "root:root"}
SECOND = 1_000_000_000  # nanoseconds
_SIGKILL_EXIT_CODE = 137  # the exit code of SIGKILL


@dataclass(frozen=True, slots=True)
class Isolation:
    """How an engine isolates containers from the user's files, which the services have to write to, and from its programs.

    `rootless`: root in the container is the invoking user outside, and no other container user can write to that user's
    directories, so the services run as root. `selinux`: containers may only access files that are labelled for them. The
    project's files also belong to the user and must not be relabelled, so labelling is disabled. `remaps_users` (userns-remap):
    no container user is the invoking user, so the services use the host's user namespace. `is_snap`: the AppArmor profile of
    Ubuntu's snap lets no container with `no-new-privileges` start, so that option is left out. `hides_addresses`: programs on
    this machine cannot reach a container's own address, so each node is published on a free port of the loopback interface.
    """

    rootless: bool = False
    selinux: bool = False
    remaps_users: bool = False
    is_snap: bool = False
    hides_addresses: bool = False


def create_request(
    project: ComposeProject,
    service: Service,
    isolation: Isolation,
    *,
    image_id: str,
    compose_hash: str,
    volumes: Mapping[str, str] | None = None,
    lasting_port: int = 0,
) -> dict[str, Any]:
    """Return the body of `POST /containers/create`. `volumes` has the names of existing volumes, by their targets.

    A node that the compose file does not publish is published on its `lasting_port`, if it has one. Raises: UsageError.
    """
    ports = _published_ports(service, isolation, lasting_port)
    environment = {**make_address_variables(project, service), **service.environment, **cluster_id_variables(project)}
    request: dict[str, Any] = {
        "Image": service.image,
        "Env": [f"{name}={value}" for name, value in environment.items()],
        "User": "0:0" if isolation.rootless else service.user,
        "Labels": labels.container_labels(project, service, compose_hash=compose_hash, image_id=image_id),
        "ExposedPorts": {f"{port.target}/tcp": {} for port in ports},
        "StopTimeout": math.ceil(service.stop_grace_period),
        "HostConfig": _host_config(project, service, isolation, ports),
        "NetworkingConfig": {"EndpointsConfig": {labels.network_name(project): {"Aliases": [service.name, *service.aliases]}}},
    }
    for target, volume in (volumes or {}).items():
        if target not in {*(mount.target for mount in service.volumes), *request["HostConfig"]["Tmpfs"]}:
            request["HostConfig"]["Mounts"].append({"Type": "volume", "Source": volume, "Target": target})
    if service.command:
        request["Cmd"] = list(service.command)
    if service.working_dir:
        request["WorkingDir"] = service.working_dir
    if service.disables_healthcheck:
        request["Healthcheck"] = {"Test": ["NONE"]}
    elif service.healthcheck is not None:
        request["Healthcheck"] = _healthcheck_config(service.healthcheck)
    return request


def needs_adaptation(project: ComposeProject, isolation: Isolation) -> bool:
    """Return whether the containers that votesync creates on this engine can do something that Compose's cannot.

    That is writing to the project's directories. It is also being reached from this machine, unless votesync would have to
    ignore a key of the file or a job for that. The nodes of a declared file need not be reached.
    """
    services = project.services
    cannot_write = (
        (isolation.rootless and any(service.user not in ROOT_USERS for service in services))
        or (isolation.selinux and not all(has_security_option(service, "label") for service in services))
        or (isolation.remaps_users and not all(service.userns_mode for service in services))
    )
    cannot_be_reached = any(_published_ports(service, isolation) != service.ports for service in services)
    needs_compose = project.needs_other_job or any(service.has_ignored_keys for service in services)
    return cannot_write or (cannot_be_reached and not needs_compose and not project.declared_file)


def engine_path(project: ComposeProject, path: PurePath) -> str:
    """Return the path under which the engine sees a directory of this machine.

    Docker Desktop knows the drives of Windows. For an engine in WSL or elsewhere, COMPOSE_CONVERT_WINDOWS_PATHS=1 turns
    `C:\\lab` into `/c/lab`, as it does for docker compose.
    """
    if project.converts_windows_paths and path.drive.endswith(":"):
        return "/".join(("", path.drive[0].lower(), *path.parts[1:]))
    return encode_path(path)


def _host_config(project: ComposeProject, service: Service, isolation: Isolation, ports: Iterable[Port]) -> dict[str, Any]:
    restart_policy, _, retries = service.restart.partition(":")
    bindings: dict[str, list[dict[str, str]]] = {}
    for port in ports:
        binding = {"HostIp": port.host.strip("[]"), "HostPort": _host_ports(port)}
        bindings.setdefault(f"{port.target}/tcp", []).append(binding)
    config: dict[str, Any] = {
        "NetworkMode": labels.network_name(project),
        # "Mounts", not "Binds": a missing source is then an error, instead of a new directory that belongs to root.
        "Mounts": [
            {"Type": "bind", "Source": engine_path(project, mount.source), "Target": mount.target, "ReadOnly": mount.read_only}
            for mount in service.volumes
        ],
        "Tmpfs": {path: options for path, _, options in (item.partition(":") for item in service.tmpfs)},
        "PortBindings": bindings,
        "RestartPolicy": {"Name": restart_policy or "no", "MaximumRetryCount": int(retries) if retries.isdecimal() else 0},
        "ReadonlyRootfs": service.read_only,
        "Init": service.init,
        "CapAdd": list(service.cap_add),
        "CapDrop": list(service.cap_drop),
        **security_config(service, project.directory, selinux=isolation.selinux, is_snap=isolation.is_snap),
        "UsernsMode": service.userns_mode or (HOST_USER_NAMESPACE if isolation.remaps_users else ""),
        "LogConfig": _log_config(service.logging),
    }
    if service.extra_hosts:
        config["ExtraHosts"] = list(service.extra_hosts)
    if service.pids_limit is not None:
        config["PidsLimit"] = service.pids_limit
    if service.mem_limit is not None:
        config["Memory"] = service.mem_limit
    return config


def _published_ports(service: Service, isolation: Isolation, lasting_port: int = 0) -> Sequence[Port]:
    """Return the ports of the compose file, and a node's client port if programs could not reach it otherwise."""
    if service.role != "node" or not (isolation.hides_addresses or lasting_port):
        return service.ports
    client_port = service.client_address.rpartition(":")[2]
    if not client_port.isdecimal() or any(port.target == int(client_port) for port in service.ports):
        return service.ports
    return (*service.ports, Port(int(client_port), published=lasting_port, host=LOOPBACK))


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


def _healthcheck_config(check: Healthcheck) -> dict[str, Any]:
    return {
        "Test": ["CMD", *check.test] if check.test else [],
        "Interval": round(check.interval * SECOND),
        "Timeout": round(check.timeout * SECOND),
        "StartPeriod": round(check.start_period * SECOND),
        "Retries": check.retries,
    }


def parse_container_state(
    project: ComposeProject,
    inspected: Mapping[str, Any],
    facts: ContainerFacts,
    *,
    reachable: bool,
    compose_hashes: Iterable[str],
    finds_ports: bool = False,
) -> ServiceState | None:
    """Convert the result of `inspect` to a `ServiceState`. Return None for a container that is not one of votesync's.

    `reachable` is True if the containers' own addresses can be reached from here. `compose_hashes` are the hashes that docker
    compose would give the service now: a container that compose started with one of them is up to date.
    """
    config = inspected["Config"]
    state = inspected["State"]
    container_labels = config.get("Labels") or {}
    name = str(container_labels.get(labels.SERVICE, ""))
    service = next((each for each in project.services if each.name == name), None)
    switched_off = next((each for each in project.switched_off if each.name == name), None)
    environment = container_environment(inspected)
    role, service_id = _identify_container(config, environment, service or switched_off)
    if not role or not service_id.isdigit():
        return None
    status = str(state.get("Status", ""))
    port, is_assumed = (
        _find_client_port(project, inspected, service, int(service_id), finds_ports) if role == "node" else ("", False)
    )
    has_other_files = is_misplaced = False
    if service is not None:
        has_other_files = _is_replaced(environment.get("DATA_DIR", "/data"), facts) and os.path.isdir(service.data_dir or "")
        is_misplaced = _was_created_elsewhere(project, inspected) or has_other_files or _is_replaced(service.shared_path, facts)
    return ServiceState(
        service=name,
        role=cast(Role, role),
        id=int(service_id),
        state="dead" if status == "removing" else cast(State, status),
        health=_health_status(state),
        config_hash=_read_config_hash(container_labels, service, compose_hashes),
        pid=state.get("Pid") or None,
        container=str(inspected["Id"])[:12],  # as the docker command shows it
        exit_code=state.get("ExitCode") if status in EXITED_STATES or (status, role) == ("restarting", "node") else None,
        client_address=_client_address(project, inspected, port, reachable) if port else None,
        is_address_assumed=is_assumed,
        may_finish=project.declared_file is not None,
        oom_killed=bool(state.get("OOMKilled")) and state.get("ExitCode") == _SIGKILL_EXIT_CODE,
        is_misplaced=is_misplaced,
        has_other_files=has_other_files,
        cluster_id=environment.get("CLUSTER_ID"),
        container_facts=facts,
        restarts=inspected.get("RestartCount") or 0,
        started_at=parse_time(state.get("StartedAt")),
        ended_at=parse_time(state.get("FinishedAt")) if status in EXITED_STATES else None,
        previous_end=None if status in EXITED_STATES else parse_time(state.get("FinishedAt")),
    )


def _read_config_hash(container_labels: Mapping[str, str], service: Service | None, compose_hashes: Iterable[str]) -> str:
    config_hash = container_labels.get(labels.HASH, "")
    if config_hash or service is None:
        return config_hash
    return _translate_compose_hash(service, container_labels.get(labels.COMPOSE_HASH, ""), compose_hashes)


def parse_time(text: str | None) -> float | None:
    """Return a time of `inspect` in Unix seconds. What has not happened has a time in the year 1."""
    return datetime.fromisoformat(text).timestamp() if text and not text.startswith("0001") else None


def _identify_container(config: Mapping[str, Any], environment: Mapping[str, str], service: Service | None) -> tuple[str, str]:
    """Return the role and the ID of a container, which may be empty. `service` is its service in the compose file."""
    container_labels = config.get("Labels") or {}
    if service is not None and service.has_assumed_role:  # its labels have what was assumed earlier
        return service.role, str(service.id)
    if labels.ROLE in container_labels:
        return container_labels[labels.ROLE], container_labels.get(labels.ID) or environment.get("ID", "")
    if service is not None and service.role == "client" and not service.runs_votesync:
        return service.role, str(service.id)  # it need not have an ID
    role: str = role_of_command(config.get("Cmd") or ()) or (service.role if service else "")
    if not role and "PEERS" in environment:  # a custom node that Compose has created, and that the file no longer names
        role = "node"
    return role, environment.get("ID", "0" if role == "links" else "")


def _translate_compose_hash(service: Service, labelled: str, current_hashes: Iterable[str]) -> str:
    """Return the service's own hash if Compose's label is current, the label if it is not, and "" if no Compose can tell."""
    result = ""
    for current in current_hashes:
        if current == labelled:
            return service.config_hash
        result = labelled
    return result


def _was_created_elsewhere(project: ComposeProject, inspected: Mapping[str, Any]) -> bool:
    """Return whether a container was created in another directory than the project's."""
    created_in = decode_path((inspected["Config"].get("Labels") or {}).get(labels.WORKING_DIR, ""))
    return bool(created_in) and not is_same_path(created_in, project.directory)


def has_data_dir(service: Service, inspected: Mapping[str, Any]) -> bool | None:
    """Return whether a running container on this machine has the data directory of its service, or None if that is unknown."""
    if service.data_dir is None or not os.path.isdir(service.data_dir):
        return None
    return is_mounted(service.data_dir, inspected, container_environment(inspected).get("DATA_DIR", "/data"))


def _is_replaced(directory: str, facts: ContainerFacts) -> bool:
    """Return whether a directory of a running container is in a mount whose source was deleted or replaced."""
    return any(PurePosixPath(directory).is_relative_to(mount.target) for mount in facts.replaced_mounts)


def container_environment(inspected: Mapping[str, Any]) -> dict[str, str]:
    """Return the environment variables in the result of `inspect`."""
    environment = {}
    for entry in inspected["Config"].get("Env") or ():
        name, _, value = entry.partition("=")
        environment[name] = value
    return environment


def _health_status(state: Mapping[str, Any]) -> str:
    health = str((state.get("Health") or {}).get("Status", ""))
    if health == "none" or state.get("Status") not in {"running", "paused"}:
        return ""
    return health


def _find_client_port(
    project: ComposeProject, inspected: Mapping[str, Any], service: Service | None, node: int, finds_ports: bool
) -> tuple[str, bool]:
    """Return the port on which a node accepts clients, or "" if it has none, and whether that port is only assumed."""
    given = container_environment(inspected).get("PORT")
    port = given or str(CLIENT_PORT + node)
    if service is None:
        return port, not given
    if not project.node_kind.is_hand_written or declares_port(service):
        return port, False
    ports = read_container_ports(inspected, service) if finds_ports else None
    if ports is None:
        return port, all(str(published.target) != port for published in service.ports)
    is_in_use = port in map(str, ports.select("tcp"))  # it may be the PORT of its image, or of an earlier file
    return port if is_in_use else str(choose_port_to_show(service, ports) or ""), False


def _client_address(project: ComposeProject, inspected: Mapping[str, Any], port: str, reachable: bool) -> str | None:
    network = inspected.get("NetworkSettings") or {}
    for binding in (network.get("Ports") or {}).get(f"{port}/tcp") or ():
        host = binding.get("HostIp") or "127.0.0.1"
        if host in {"0.0.0.0", "::"}:
            host = "127.0.0.1"
        if ":" in host:  # IPv6
            host = f"[{host}]"
        return f"{host}:{binding['HostPort']}"
    endpoints = network.get("Networks") or {}
    endpoint = endpoints.get(labels.network_name(project))
    if endpoint is None and not project.node_kind.has_admin_socket:  # it may have networks of its own
        endpoint = next(iter(endpoints.values()), None)
    address = (endpoint or {}).get("IPAddress")
    return f"{address}:{port}" if reachable and address else None
