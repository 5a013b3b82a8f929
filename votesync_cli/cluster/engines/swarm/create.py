"""Translation between a service of the compose file and the Docker Engine API for services of a swarm.

The node's code is mounted as a config and its keys as secrets, so the hosts need only an image with Python.
"""

import io
import math
import zipfile
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from docker.types import ConfigReference, SecretReference

from votesync_cli.cluster.engines.cluster_id import cluster_id_variables, is_separate
from votesync_cli.cluster.engines.docker.create import SECOND
from votesync_cli.cluster.engines.docker.labels import votesync_labels
from votesync_cli.cluster.engines.swarm import labels
from votesync_cli.cluster.project.node_source import read_installed_source, read_source
from votesync_cli.cluster.project.path_text import encode_resolved_path
from votesync_cli.cluster.project.peer_addresses import make_address_variables
from votesync_cli.cluster.project.services import ComposeProject, Service

STATE_DIR = "/var/lib/votesync"
CODE_PATH = "/opt/votesync/node_runtime.zip"
SECRETS_DIR = "/run/secrets/votesync"

# These need directories that services share with each other or with the command line.
_ONE_HOST_VARIABLES = ("MARKS_DIR", "CLIENTS", "LOGS")

MountedFile = ConfigReference | SecretReference


@dataclass(frozen=True, slots=True)
class Placement:
    """Where a service runs: the value of its host's label, the port of its supervisor, and the network's id.

    `authority` is the fingerprint of the CA whose certificates it accepts.
    """

    label: str
    port: int
    network: str
    authority: str = ""


def service_name(project: ComposeProject, service: str) -> str:
    """Return a service's name in the swarm, as `docker stack deploy` would choose it."""
    return f"{project.name}_{service}"


def volume_name(project: ComposeProject, service: str, label: str) -> str:
    """Return the name of the volume that a service has on the host whose placement label has this value."""
    return f"{service_name(project, service)}_{label}"


def hash_settings(service: Service) -> str:
    """Return a service's `config_hash` without the paths and the user of this machine, which a swarm does not use."""
    build = service.build and replace(service.build, context=Path("/"))
    return replace(service, build=build, volumes=(), user="").config_hash


def _environment(project: ComposeProject, service: Service, placement: Placement, run: str) -> dict[str, str]:
    """Return the container's environment. All its directories are in one volume, whatever the compose file mounts."""
    variables = make_address_variables(project, service)
    variables |= {name: value for name, value in service.environment.items() if name not in _ONE_HOST_VARIABLES}
    if service.role == "node":
        variables["START_IF"] = "data/state"
        variables |= cluster_id_variables(project) if is_separate(project) else {}
    return variables | {
        "CLUSTER": project.cluster,
        "BIND": "0.0.0.0",
        "STATE_DIR": STATE_DIR,
        "DATA_DIR": f"{STATE_DIR}/data",
        "SHARED_DIR": f"{STATE_DIR}/shared",
        "SUPERVISOR_PORT": str(placement.port),
        "RUN": run,
        "PYTHONPATH": CODE_PATH,
        "PYTHONUNBUFFERED": "1",
        "PYTHONDONTWRITEBYTECODE": "1",
        "TLS_CA": f"{SECRETS_DIR}/ca.pem",
        "TLS_CERT": f"{SECRETS_DIR}/cert.pem",
        "TLS_KEY": f"{SECRETS_DIR}/key.pem",
        "CLIENT_TOKEN_FILE": f"{SECRETS_DIR}/token",
    }


def service_request(
    project: ComposeProject, service: Service, placement: Placement, files: Sequence[MountedFile], *, image: str, run: str
) -> dict[str, Any]:
    """Return the arguments of `create_service`. `run` is part of the log's name, so a new value starts a new log."""
    limits = {"MemoryBytes": service.mem_limit or 0, "Pids": service.pids_limit or 0}
    task = {
        "ContainerSpec": _container_spec(project, service, placement, files, run) | {"Image": image},
        "Resources": {"Limits": {name: value for name, value in limits.items() if value > 0}},
        "RestartPolicy": {"Condition": "any", "Delay": SECOND},
        "Placement": {"Constraints": [f"node.labels.{labels.placement_label(project, service.name)}=={placement.label}"]},
        "Networks": [{"Target": placement.network, "Aliases": [service.name]}],
    }
    return {
        "task_template": task,
        "name": service_name(project, service.name),
        "labels": _labels(project, service, placement),
        "mode": {"Replicated": {"Replicas": 1}},
        "endpoint_spec": {"Mode": "dnsrr", "Ports": _published_ports(service, placement)},
    }


def _container_spec(
    project: ComposeProject, service: Service, placement: Placement, files: Sequence[MountedFile], run: str
) -> dict[str, Any]:
    """Return the ContainerSpec. Its processes run as root without capabilities, since a new volume belongs to root.

    It has no healthcheck: it is healthy while its supervisor runs, and a node without a majority must not be restarted for it.
    """
    return {
        "Command": ["python3", "-m", "node_runtime", "supervise", *_command(service)],
        "Hostname": service.name,
        "Env": [f"{name}={value}" for name, value in _environment(project, service, placement, run).items()],
        "User": "0:0",
        "Mounts": [
            {"Type": "volume", "Source": volume_name(project, service.name, placement.label), "Target": STATE_DIR},
            {"Type": "tmpfs", "Target": "/tmp"},
        ],
        "StopGracePeriod": math.ceil(service.stop_grace_period) * SECOND,
        "Healthcheck": {"Test": ["NONE"]},
        "DNSConfig": {"Options": ["ndots:1"]},  # else the lookup of a service that is down takes 10 s to fail
        "Configs": [file for file in files if isinstance(file, ConfigReference)],
        "Secrets": [file for file in files if isinstance(file, SecretReference)],
        "Init": True,
        "ReadOnly": True,
        "CapabilityDrop": ["ALL"],
        "Privileges": {"NoNewPrivileges": True},
    }


def _command(service: Service) -> list[str]:
    """Return the service's command with `python3` for `python`, since the image may have only that name."""
    command = list(service.command)
    if command[:1] == ["python"]:
        command[0] = "python3"
    return command


def _labels(project: ComposeProject, service: Service, placement: Placement) -> dict[str, str]:
    return {
        labels.PROJECT: project.name,
        labels.SERVICE: service.name,
        **votesync_labels(service),
        **labels.make_identity_label(project),
        labels.SETTINGS: hash_settings(service),
        labels.DIRECTORY: encode_resolved_path(project.directory),
        labels.PORT: str(placement.port),
        labels.AUTHORITY: placement.authority,
        labels.CLIENT_PORT: next((str(port.published) for port in service.ports), ""),
    }


def _published_ports(service: Service, placement: Placement) -> list[dict[str, Any]]:
    """Return the ports that the service's host opens: that of the supervisor, and those that the compose file publishes."""
    ports = {placement.port: placement.port} | {port.target: port.published for port in service.ports}
    return [
        {"Protocol": "tcp", "TargetPort": target, "PublishedPort": published, "PublishMode": "host"}
        for target, published in ports.items()
    ]


def zipped_code(project: ComposeProject) -> bytes:
    """Return the node's code as one archive, from which Python imports it. The archive is reproducible."""
    files = read_installed_source() if project.source_dir is None else read_source(project.source_dir)
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for path, source in files.items():
            archive.writestr(zipfile.ZipInfo(path), source, zipfile.ZIP_DEFLATED)
    return data.getvalue()
