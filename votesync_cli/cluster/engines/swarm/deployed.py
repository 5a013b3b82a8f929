"""A service as the swarm reports it: its host, and whether its container runs. Its supervisor reports everything else."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from votesync_cli.cluster.engines.base import State
from votesync_cli.cluster.engines.docker.labels import HASH, ID, ROLE
from votesync_cli.cluster.engines.swarm import labels
from votesync_cli.cluster.engines.swarm.labels import Host
from votesync_cli.cluster.project.services import Role
from votesync_cli.output.advice import quote_word

_UNSTARTED_STATES = {"new", "pending", "assigned", "accepted", "preparing", "ready", "rejected"}  # of a task


@dataclass(frozen=True, slots=True)
class SwarmService:
    """One service of the swarm. `state` is running, restarting or dead, and `problem` says why it does not run.

    The supervisor listens on `port` of `address`, and trusts `authority`; clients find a node on `client_port`, if
    that is published. `container` is the beginning of the container's id. `record` is for its `labels.RECORD` marker.
    """

    service: str
    role: Role
    id: int
    config_hash: str
    host: str
    address: str
    port: int
    state: State
    authority: str = ""
    client_port: str = ""
    problem: str = ""
    container: str | None = None
    record: Mapping[str, str] = field(default_factory=dict, hash=False)
    settings_hash: str = ""
    is_on_manager: bool = False
    has_lost_host: bool = False  # its host was drained or removed
    is_host_down: bool = False
    has_run: bool = True  # False if none of its tasks has started a container. The swarm keeps only the last five

    @classmethod
    def from_api(cls, item: Mapping[str, Any], tasks: Sequence[Mapping[str, Any]], host: Host | None) -> SwarmService:
        """Build it from an item of `GET /services` and its tasks, newest first. `host` is the host with its volume."""
        spec = item["Spec"]
        service_labels = spec["Labels"]
        container = spec["TaskTemplate"]["ContainerSpec"]
        volume_id = spec["TaskTemplate"]["Placement"]["Constraints"][0].partition("==")[2]
        if host is not None and volume_id not in host.labels.values():
            host = None  # it was placed again after its host had been removed, but the service still names the old one
        role: Role = service_labels[ROLE]
        state, problem = _state_and_problem(tasks, host, str(container["Image"]), role)
        status = tasks[0]["Status"] if tasks else {}
        container_id = str((status.get("ContainerStatus") or {}).get("ContainerID") or "")
        origin = {key: value for key, value in service_labels.items() if key in {labels.CLUSTER_ID, labels.DIRECTORY}}
        return cls(
            service=str(service_labels[labels.SERVICE]),
            role=role,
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
            record=_read_record(container) | origin,
            settings_hash=str(service_labels.get(labels.SETTINGS, "")),
            is_on_manager=host is not None and host.is_manager,
            has_lost_host=host is None or host.availability != "active",
            is_host_down=host is not None and host.is_down,
            has_run=host is None or _has_started([task["Status"] for task in tasks]),
        )

    @property
    def display_name(self) -> str:
        """The name in messages, with the host."""
        return f"{self.service} on {self.host}" if self.host else self.service


def _has_started(statuses: Sequence[Mapping[str, Any]]) -> bool:
    """Return whether a task has started a container. After a failure, as for a taken port, a new attempt does not count."""
    others = [status for status in statuses if not status.get("Err", "").startswith("starting container failed")]
    unstarted = {*_UNSTARTED_STATES, "starting"} if len(others) < len(statuses) else _UNSTARTED_STATES
    return any(status["State"] not in unstarted for status in others)


def _read_record(container: Mapping[str, Any]) -> dict[str, str]:
    variables = dict(variable.split("=", 1) for variable in container["Env"])
    secrets = {secret["File"]["Name"].rpartition("/")[2]: secret["SecretName"] for secret in container["Secrets"]}
    tokens = f"{secrets['token']} {secrets.get('read_token', '')}"
    cluster = {labels.FIRST: str(variables.get("PEERS", "").count("=")), labels.GENERATION: variables.get("GENERATION") or "0"}
    return cluster | {labels.TOKENS: tokens, labels.KEY: secrets["key.pem"]}


def _state_and_problem(tasks: Sequence[Mapping[str, Any]], host: Host | None, image: str, role: Role) -> tuple[State, str]:
    if host is None:
        return "dead", "its host is no longer in the swarm."
    if tasks and tasks[0]["Status"]["State"] == "running":
        return "running", ""
    if host.availability != "active":
        command = f"docker node update --availability active {quote_word(host.name)}"
        state: State = "dead" if role == "node" else "restarting"  # `wait` would take a dead client for one that has ended
        return state, f"{host.name} is set to {host.availability}. To use that host again, run `{command}`."
    failure = next((str(task["Status"]["Err"]) for task in tasks if task["Status"].get("Err")), "")
    if "No such image" in failure:
        return "dead", f"{host.name} has no image {image}. Load it there: docker save {image} | ssh {host.name} docker load"
    detail = f": {failure}" if failure else ""
    return "restarting", f"The swarm has not started it on {host.name} yet{detail}"
