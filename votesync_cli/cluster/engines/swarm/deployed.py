"""A service as the swarm reports it: its host, and whether its container runs. Its supervisor reports everything else."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from votesync_cli.cluster.engines.docker.labels import HASH, ID, ROLE
from votesync_cli.cluster.engines.swarm import labels
from votesync_cli.cluster.engines.swarm.labels import Host


@dataclass(frozen=True, slots=True)
class SwarmService:
    """One service of the swarm. `state` is running, restarting or dead, and `problem` says why it does not run.

    The supervisor listens on `port` of `address`, and trusts `authority`; clients find a node on `client_port`, if
    that is published. `container` is the beginning of the container's id.
    """

    service: str
    role: str
    id: int
    config_hash: str
    host: str
    address: str
    port: int
    state: str
    authority: str = ""
    client_port: str = ""
    problem: str = ""
    container: str | None = None

    @classmethod
    def from_api(cls, item: Mapping[str, Any], tasks: Sequence[Mapping[str, Any]], host: Host | None) -> SwarmService:
        """Build it from an item of `GET /services` and its tasks, newest first. `host` is the host with its volume."""
        spec = item["Spec"]
        service_labels = spec["Labels"]
        image = str(spec["TaskTemplate"]["ContainerSpec"]["Image"])
        state, problem = _state_and_problem(tasks, host.name if host is not None else "any host", image)
        status = tasks[0]["Status"] if tasks else {}
        container_id = str((status.get("ContainerStatus") or {}).get("ContainerID") or "")
        return cls(
            service=str(service_labels[labels.SERVICE]),
            role=str(service_labels[ROLE]),
            id=int(service_labels[ID]),
            config_hash=str(service_labels[HASH]),
            host=host.name if host is not None else "",
            address=host.address if host is not None else "",
            port=int(service_labels[labels.PORT]),
            state=state,
            client_port=str(service_labels.get(labels.CLIENT_PORT, "")),
            authority=str(service_labels.get(labels.AUTHORITY, "")),
            problem=problem,
            container=container_id[:12] or None,
        )

    @property
    def display_name(self) -> str:
        """The name in messages, with the host."""
        return f"{self.service} on {self.host}" if self.host else self.service


def _state_and_problem(tasks: Sequence[Mapping[str, Any]], host: str, image: str) -> tuple[str, str]:
    if tasks and tasks[0]["Status"]["State"] == "running":
        return "running", ""
    failure = next((str(task["Status"]["Err"]) for task in tasks if task["Status"].get("Err")), "")
    if "No such image" in failure:
        return "dead", f"{host} has no image {image}. Load it there: docker save {image} | ssh {host} docker load"
    detail = f": {failure}" if failure else ""
    return "restarting", f"The swarm has not started it on {host} yet{detail}"
