"""Which containers and networks belong to a project, according to the labels of docker compose and votesync, never by name.

Two directories can have the same name, and another compose file can use the same project name. A container is *ours* only
if it was started from this directory and is or was a node or client of this file, or was started by votesync. Everything else
is left alone.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from node_runtime.file_system import is_same_path
from votesync_cli.cluster.engines.base import ACTIVE_STATES
from votesync_cli.cluster.project.node_kinds import names_runtime
from votesync_cli.cluster.project.path_text import decode_path, encode_path
from votesync_cli.cluster.project.services import ComposeProject, Service

PROJECT = "com.docker.compose.project"
SERVICE = "com.docker.compose.service"
NUMBER = "com.docker.compose.container-number"
ONEOFF = "com.docker.compose.oneoff"
COMPOSE_HASH = "com.docker.compose.config-hash"
WORKING_DIR = "com.docker.compose.project.working_dir"
CONFIG_FILES = "com.docker.compose.project.config_files"
DEPENDS_ON = "com.docker.compose.depends_on"
IMAGE = "com.docker.compose.image"
NETWORK = "com.docker.compose.network"
VERSION = "com.docker.compose.version"

ROLE = "io.votesync.role"
ID = "io.votesync.id"
HASH = "io.votesync.config-hash"
# These two exist only in the record of the containers that Compose has started for `up`.
JOB = "io.votesync.job"
AWAITED_JOBS = "io.votesync.awaited-jobs"  # as the file had them at that start

_ANONYMOUS_VOLUME = re.compile("[0-9a-f]{64}")  # the name that Docker and Podman make up

# The compose version whose labels these are; neither v1 nor v2 compares it with anything.
_COMPOSE = "2.0.0"


def container_name(project: ComposeProject, service: Service) -> str:
    """Return the name that compose v2 would give."""
    return f"{project.name}-{service.name}-1"


def network_name(project: ComposeProject) -> str:
    """Return the name of the project's network, which is the same in compose v1 and v2."""
    return f"{project.name}_default"


def container_labels(project: ComposeProject, service: Service, *, compose_hash: str, image_id: str) -> dict[str, str]:
    """Return all labels of a service's container. Labels from the file cannot override the project's."""
    return {
        **service.labels,
        PROJECT: project.name,
        SERVICE: service.name,
        NUMBER: "1",
        ONEOFF: "False",
        COMPOSE_HASH: compose_hash,
        WORKING_DIR: encode_path(project.directory.resolve()),
        CONFIG_FILES: encode_path(project.file.resolve()),
        DEPENDS_ON: ",".join(f"{name}:{condition}:false" for name, condition in service.depends_on.items()),
        IMAGE: image_id,
        VERSION: _COMPOSE,
        **votesync_labels(service),
    }


def votesync_labels(service: Service) -> dict[str, str]:
    """Return votesync's own labels for a service, which are the same on one host and in a swarm."""
    return {ROLE: service.role, ID: str(service.id), HASH: service.config_hash}


def network_labels(project: ComposeProject) -> dict[str, str]:
    """Return the network's labels: only compose's, since compose v1 complains about any others."""
    return {PROJECT: project.name, NETWORK: "default", VERSION: _COMPOSE}


def is_default_network(project: ComposeProject, network: Mapping[str, Any]) -> bool:
    """Return whether a network with the project's label is its default one. podman-compose gives it no other label."""
    return bool(network["Name"] == network_name(project) or network["Labels"].get(NETWORK) == "default")


def compose_filter(project: ComposeProject, *more: str) -> dict[str, list[str]]:
    """Return the filter for `GET /containers/json` and similar requests."""
    return {"label": [f"{PROJECT}={project.name}", *more]}


def other_directory(project: ComposeProject, labels: Mapping[str, str]) -> Path | None:
    """Return the directory that a container was started from, or None if that is the project's own.

    A directory that no longer exists was moved, so its containers belong to the project that now has the name.
    """
    text = decode_path(labels.get(WORKING_DIR, ""))
    if not text or not Path(text).is_dir():
        return None
    directory = Path(text).resolve()
    return None if is_same_path(directory, project.directory) else directory


def is_ours(project: ComposeProject, summary: Mapping[str, Any]) -> bool:
    """Return whether a container, as the engine's list shows it, belongs to this project and to votesync."""
    labels = summary.get("Labels") or {}
    if other_directory(project, labels) is not None:
        return False
    if labels.get(SERVICE) in project.other_services:
        # votesync started it while the service was still a node or a client. An assumed role may have been wrong all along.
        return ROLE in labels and not project.has_assumed_roles
    is_in_file = labels.get(SERVICE) in {service.name for service in (*project.services, *project.switched_off)}
    return ROLE in labels or is_in_file or names_runtime([str(summary.get("Command", ""))])


def is_started_job(project: ComposeProject, summary: Mapping[str, Any]) -> bool:
    """Return whether `up` has started a container, it is still a job, and it has ended.

    One with an anonymous volume is kept, because the next container would get an empty volume.
    """
    labels = summary.get("Labels") or {}
    if labels.get(SERVICE) in project.all_service_names:
        is_job = labels[SERVICE] in project.other_jobs and (JOB in labels or ROLE in labels)
    else:
        is_job = JOB in labels
    has_data = any(_ANONYMOUS_VOLUME.fullmatch(mount.get("Name") or "") for mount in summary.get("Mounts") or ())
    return is_job and not has_data and summary.get("State") not in ACTIVE_STATES and other_directory(project, labels) is None


def find_completed_services(summaries: Sequence[Mapping[str, Any]]) -> set[str]:
    """Return the services that have completed, if they are jobs, as far as the containers of a project show that.

    A job's container may have been removed. Those that have waited for it still name it, in the record or in Compose's label.
    `--no-deps` shortens that label, so the stopped containers count too.
    """
    existing = {labelled_service(summary) for summary in summaries}
    completed = set()
    for summary in summaries:
        labels = summary["Labels"]
        awaited = {item.partition(":")[0] for item in labels.get(DEPENDS_ON, "").split(",") if item}
        awaited.update(labels.get(AWAITED_JOBS, "").split())
        if summary["Status"].startswith("Exited (0)"):
            completed.add(labelled_service(summary))
        if summary["State"] in ACTIVE_STATES:
            completed |= awaited
        elif summary["State"] == "exited":
            completed |= awaited - existing
    return completed


def is_orphan(project: ComposeProject, summary: Mapping[str, Any]) -> bool:
    """Return whether Compose created a container from exactly the project's compose files, which no longer have its service.

    A project without services has no usable file, or no node. Its containers are those of that file, or of one that is gone.
    """
    labels = summary.get("Labels") or {}
    if other_directory(project, labels) is not None:
        return False
    names = {*project.other_services, *project.inactive_services, *(service.name for service in project.services)}
    if labels.get(SERVICE) in names:
        return False
    # docker-compose 1.29 records the paths as they were given.
    files = [project.directory / decode_path(path) for path in labels.get(CONFIG_FILES, "").split(",") if path]
    if not project.services:
        return bool(files) and (is_same_path(files[0], project.file) or not files[0].exists())
    return len(files) == len(project.files) and all(map(is_same_path, files, project.files, strict=False))


def is_listed_in_own_peers(details: Mapping[str, Any]) -> bool:
    """Return whether the PEERS of an inspected container give one of its own names for its ID, which shows that it is a node.

    A client or a monitor may have ID and PEERS too.
    """
    config = details["Config"]
    environment = dict(variable.partition("=")[::2] for variable in config.get("Env") or ())
    addresses = dict(peer.strip().partition("=")[::2] for peer in environment.get("PEERS", "").split(","))
    host = addresses.get(environment.get("ID"), "").rpartition(":")[0]
    names = [(config.get("Labels") or {}).get(SERVICE), config.get("Hostname"), details.get("Name", "").lstrip("/")]
    # Behind the service `links`, a node has its own name in `extra_hosts`.
    extra_hosts = (details.get("HostConfig") or {}).get("ExtraHosts") or ()
    return bool(host) and (host in names or f"{host}:0.0.0.0" in extra_hosts)


def has_own_labels(summary: Mapping[str, Any], image_labels: Mapping[str, str]) -> bool:
    """Return whether Compose or votesync has labelled a container, which has not merely inherited the labels of its image.

    An image that Compose has built names a project and a service. One from `docker commit` has all labels of a container.
    """
    labels = summary.get("Labels") or {}
    return any(labels.get(name) != image_labels.get(name) for name in (COMPOSE_HASH, NUMBER, ONEOFF, ROLE))


def names_own_image(summary: Mapping[str, Any]) -> bool:
    """Return whether a container's label has the digest of its image. No image contains its own, so that was not inherited."""
    digest = (summary.get("Labels") or {}).get(IMAGE)
    return bool(digest) and digest in {summary.get("ImageID"), (summary.get("ImageManifestDescriptor") or {}).get("digest")}


def name_replica(summary: Mapping[str, Any]) -> str:
    """Return the name that tells a container from the others of its service."""
    return f"{labelled_service(summary)}#{summary['Labels'].get(NUMBER)}"


def update_state(summary: Mapping[str, Any], state: Mapping[str, Any]) -> dict[str, Any]:
    """Return a summary with the `state` of a later inspection. The container may have exited since it was listed."""
    status = f"Exited ({state.get('ExitCode', 0)})" if state["Status"] == "exited" else summary.get("Status")
    return {**summary, "State": state["Status"], "Status": status}


def choose_replica(summaries: Iterable[Mapping[str, Any]], *, prefers_failed: bool = False) -> Mapping[str, Any]:
    """Return the container that stands for a service: one that runs, then the one with the lowest number, then the newest.

    With `prefers_failed`, one that has exited with another code than 0 comes first, so that the others do not hide that.
    """

    def rank(summary: Mapping[str, Any]) -> tuple[bool, bool, int, int]:
        number = str((summary.get("Labels") or {}).get(NUMBER, ""))
        is_running = summary.get("State") in {"running", "paused"}
        has_failed = summary.get("State") == "exited" and not str(summary.get("Status")).startswith("Exited (0)")
        return prefers_failed and has_failed, is_running, -int(number) if number.isdecimal() else -1, summary.get("Created", 0)

    return max(summaries, key=rank)


def is_oneoff(summary: Mapping[str, Any]) -> bool:
    """Return whether a container was started by `docker-compose run`. It is not a service, but `down` removes it."""
    return bool((summary.get("Labels") or {}).get(ONEOFF) == "True")


def labelled_service(summary: Mapping[str, Any]) -> str:
    """Return the service of a container, from the engine's list."""
    return str((summary.get("Labels") or {}).get(SERVICE, ""))
