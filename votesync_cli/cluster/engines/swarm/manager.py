"""One manager of a Docker Swarm: its hosts, and the services, networks, configs and secrets of a project.

A manager that rejoins after a partition can force an election, during which the swarm accepts no changes. So every call is
retried for a while.
"""

import copy
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from docker.api.client import APIClient
from docker.errors import APIError
from docker.types import ConfigReference, SecretReference

from votesync_cli.cluster.engines.docker.connection import open_api
from votesync_cli.cluster.engines.docker.create import SECOND
from votesync_cli.cluster.engines.docker.images.base_shell import check_python
from votesync_cli.cluster.engines.docker.labels import network_name
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.engines.swarm import labels
from votesync_cli.cluster.engines.swarm.create import MountedFile, service_name
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.labels import Host
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import log_suppressed_error

_RECOMMENDED_HEARTBEAT = 120  # seconds between a host's heartbeats; after three missed ones, its containers are replaced
HEARTBEAT_VARIABLE = "VOTESYNC_SWARM_HEARTBEAT"
_POLL = 0.5  # seconds between two attempts
ELECTION_TIMEOUT = 30.0  # seconds in which the managers elect a leader
_NO_LEADER_ERRORS = (
    "does not have a leader",
    "lost quorum",
    "deadline exceeded",
    "raft:",
    "no such host",
    "unavailable",
    "out of sequence",
)
# The ports of supervisors.
_FIRST_PORT = 9000
_LAST_PORT = 30_000
_PORTS_PER_PROJECT = 200  # 100 nodes and 100 clients


class SwarmManager:
    """The Docker Engine of a manager. Methods raise EnvironmentFault if the swarm cannot do what is requested."""

    def __init__(self, api: APIClient) -> None:
        self._api: Any = api  # the stubs have no types for what a swarm needs

    @classmethod
    def connect(cls) -> SwarmManager:
        """Connect to the engine that the docker command would use.

        Raises: EnvironmentFault if it does not answer, or manages no swarm.
        """
        api, info = open_api(ELECTION_TIMEOUT)  # no manager answers during an election
        swarm = info.get("Swarm") or {}
        if swarm.get("ControlAvailable"):
            return cls(api)
        api.close()
        if swarm.get("LocalNodeState") == "active":
            raise EnvironmentFault(
                "This Docker Engine is a worker in its swarm, not a manager.",
                "Run votesync on a manager, or point to one: DOCKER_HOST=ssh://USER@HOST.",
            )
        raise EnvironmentFault(
            "This Docker Engine is not part of a swarm.",
            "Run `docker swarm init`, then `docker swarm join-token manager`. Run the command that it prints on the others.",
        )

    def close(self) -> None:
        """Close the connections."""
        self._api.close()

    def check_python(self, project: ComposeProject, image: str) -> None:
        """Refuse an image if this manager has it, and its Python is too old for the nodes."""
        check_python(self._api, project, image)

    def hosts(self, timeout: float = ELECTION_TIMEOUT) -> Sequence[Host]:
        """Return all hosts of the swarm."""
        return [Host.from_api(node) for node in self._call_with_retries("list the hosts", self._api.nodes, timeout=timeout)]

    def set_heartbeat(self, project: ComposeProject, seconds: str) -> None:
        """Set the swarm's heartbeat period to `seconds` while this project exists, so that silent hosts get more time.

        If `seconds` is empty, only warn about a short period. The setting applies to the whole swarm, so labels on the swarm
        record its original value and the projects that changed it.
        """
        if not seconds:
            period = _heartbeat_period(self._call_with_retries("inspect the swarm", self._api.inspect_swarm)["Spec"])
            if 0 < period < _RECOMMENDED_HEARTBEAT * SECOND and not self.list_services(project):
                print_progress(
                    f"The swarm replaces the containers of a host that is silent for {3 * period // SECOND} s."
                    f" {HEARTBEAT_VARIABLE}={_RECOMMENDED_HEARTBEAT} gives it more time (docs/guides/hosts.md)."
                )
            return
        if not seconds.isdecimal() or not 1 <= int(seconds) <= 3600:
            raise UsageError(f"{HEARTBEAT_VARIABLE} cannot be {seconds!r}.", "It must be a number of seconds from 1 to 3600.")

        def change(spec: dict[str, Any]) -> None:
            swarm_labels = spec["Labels"]
            original = swarm_labels.get(labels.HEARTBEAT, str(_heartbeat_period(spec))).split()[0]
            requested = int(seconds) * SECOND
            swarm_labels |= {labels.HEARTBEAT: f"{original} {requested}", f"{labels.HEARTBEAT}.{project.name}": ""}
            spec["Dispatcher"] = {"HeartbeatPeriod": requested}

        down = format_command("down")
        print_progress(f"Hosts of the swarm report every {seconds} s, until {down} restores what was set before")
        self._change_swarm(change)

    def restore_heartbeat(self, project: ComposeProject) -> None:
        """Undo `set_heartbeat`, unless another project still needs it or somebody has changed the setting since."""

        def change(spec: dict[str, Any]) -> None:
            swarm_labels = spec["Labels"]
            swarm_labels.pop(f"{labels.HEARTBEAT}.{project.name}", None)
            if labels.HEARTBEAT in swarm_labels and not any(name.startswith(f"{labels.HEARTBEAT}.") for name in swarm_labels):
                original, requested = map(int, swarm_labels.pop(labels.HEARTBEAT).split())
                current = _heartbeat_period(spec)
                spec["Dispatcher"] = {"HeartbeatPeriod": original if current == requested else current}

        self._change_swarm(change)

    def _change_swarm(self, change: Callable[[dict[str, Any]], None]) -> None:
        """Apply `change` to the swarm's settings, and update the swarm if it changed anything."""

        def attempt() -> None:
            swarm = self._api.inspect_swarm()
            before = swarm["Spec"] | {"Labels": swarm["Spec"].get("Labels") or {}}
            spec = copy.deepcopy(before)
            change(spec)
            if spec != before:
                self._api.update_swarm(swarm["Version"]["Index"], swarm_spec=spec)

        self._call_with_retries("change the swarm's heartbeat", attempt)

    def label_host(self, host: str, changes: Mapping[str, str | None]) -> None:
        """Set labels of a host; None removes one."""

        def change() -> None:
            node = self._api.inspect_node(host)
            kept = {name: value for name, value in (node["Spec"].get("Labels") or {}).items() if name not in changes}
            updated = kept | {name: value for name, value in changes.items() if value is not None}
            self._api.update_node(host, node["Version"]["Index"], {**node["Spec"], "Labels": updated})

        self._call_with_retries("label a host", change)

    def list_services(self, project: ComposeProject, timeout: float = ELECTION_TIMEOUT) -> list[SwarmService]:
        """Return the project's services. `timeout` is how many seconds to wait if the managers are electing a leader."""
        services = self._list("services", labels.swarm_filter(project), timeout)
        if not services:
            return []
        tasks = self._list("tasks", {"service": [item["ID"] for item in services]}, timeout)
        newest = sorted(tasks, key=lambda task: str(task["CreatedAt"]), reverse=True)
        hosts = self.hosts(timeout)
        return [
            SwarmService.from_api(
                item,
                [task for task in newest if task["ServiceID"] == item["ID"]],
                labels.host_of(project, item["Spec"]["Labels"][labels.SERVICE], hosts),
            )
            for item in services
        ]

    def first_port(self, project: ComposeProject) -> int:
        """Return the port of node 0's supervisor: the current one, or the first port of a free range."""
        taken = set[int]()
        for item in self._list("services", {}):
            service_labels = item["Spec"].get("Labels") or {}
            if service_labels.get(labels.PROJECT) == project.name and labels.PORT in service_labels:
                return int(service_labels[labels.PORT]) // _PORTS_PER_PROJECT * _PORTS_PER_PROJECT
            ports = (item["Spec"].get("EndpointSpec") or {}).get("Ports") or ()
            taken |= {int(port.get("PublishedPort") or 0) for port in ports}
        for first in range(_FIRST_PORT, _LAST_PORT, _PORTS_PER_PROJECT):
            if taken.isdisjoint(range(first, first + _PORTS_PER_PROJECT)):
                return first
        raise EnvironmentFault("No range of ports is free in this swarm.", "Remove services that publish ports.")

    def ensure_network(self, project: ComposeProject) -> str:
        """Return the id of the project's overlay network, which is created if there is none."""
        if networks := self._list("networks", labels.swarm_filter(project)):
            return str(networks[0]["Id"])
        name = network_name(project)
        settings = {"driver": "overlay", "attachable": True, "labels": {labels.PROJECT: project.name}, "check_duplicate": True}
        network = self._call_with_retries("create the network", lambda: self._api.create_network(name, **settings))
        return str(network["Id"])

    def ensure_file(self, project: ComposeProject, name: str, data: bytes, target: str, *, is_secret: bool) -> MountedFile:
        """Return a config or a secret with this content, and create it if needed. Both are immutable in a swarm."""
        full_name = labels.file_name(project, name, data)
        kind = "secret" if is_secret else "config"
        create = self._api.create_secret if is_secret else self._api.create_config
        self._create_once(f"store a {kind}", lambda: create(full_name, data, labels={labels.PROJECT: project.name}))
        ids = [str(item["ID"]) for item in self._list(f"{kind}s", {"name": full_name}) if item["Spec"]["Name"] == full_name]
        file_id = ids[0] if ids else full_name  # without an id, the swarm will report the missing file
        if is_secret:
            return SecretReference(file_id, full_name, target, mode=0o400)
        return ConfigReference(file_id, full_name, target)

    def list_markers(self, project: ComposeProject, kind: str = labels.HAS_JOURNAL) -> set[str]:
        """Return the nodes that have had a journal, or with `labels.MEMBER_REMOVED` those that left the members."""
        return {marker[labels.SERVICE] for marker in self.read_markers(f"{kind}={project.name}")}

    def read_markers(self, *filters: str) -> list[dict[str, str]]:
        """Return the labels of the markers that match these filters (`label` or `label=value`), the oldest first."""
        configs = sorted(self._list("configs", {"label": list(filters)}), key=lambda item: item["Version"]["Index"])
        return [item["Spec"]["Labels"] for item in configs]

    def add_marker(self, project: ComposeProject, name: str, kind: str = labels.HAS_JOURNAL, **record: str) -> None:
        """Record that a node has a journal, with `labels.MEMBER_REMOVED` that it left the members, or else its `record`.

        The managers keep the marker, whatever happens to the node's host.
        """
        marker_labels = {kind: project.name, labels.SERVICE: name, labels.AUTHORITY: authority_of(project).fingerprint} | record
        marker_labels |= labels.make_identity_label(project)
        config_name = labels.file_name(project, kind.rpartition(".")[2], f" {name}{record or ''}".encode())
        self._create_once(f"mark {name}", lambda: self._api.create_config(config_name, name.encode(), labels=marker_labels))

    def remove_markers(self, project: ComposeProject, names: Collection[str] | None = None, kinds: Sequence[str] = ()) -> None:
        """Remove these nodes' markers. Without `kinds`, they may then start empty; without `names`, as a new cluster."""
        former_members = [labels.MEMBER_REMOVED] if names is None else []
        for kind in kinds or (*former_members, labels.RECORD, labels.HAS_JOURNAL, labels.FILE):
            for item in self._list("configs", {"label": [f"{kind}={project.name}"]}):
                if names is None or item["Spec"]["Labels"][labels.SERVICE] in names:
                    self._remove("remove a marker", self._api.remove_config, item["ID"])

    def create(self, name: str, request: Mapping[str, Any]) -> None:
        """Create a service."""
        self._create_once(f"create {name}", lambda: self._api.create_service(**request))

    def remove(self, project: ComposeProject, name: str) -> None:
        """Remove a service; nothing happens if there is none."""
        self._remove(f"remove {name}", self._api.remove_service, service_name(project, name))

    def teardown(self, project: ComposeProject) -> Sequence[str]:
        """Remove services that are left, the network, the secrets, and the configs that are not markers."""
        removed = [service.service for service in self.list_services(project)]
        for name in removed:
            self.remove(project, name)
        self.restore_heartbeat(project)
        removed += self._remove_networks(project)
        for kind, remove in ("config", self._api.remove_config), ("secret", self._api.remove_secret):
            for item in self._list(f"{kind}s", labels.swarm_filter(project)):
                if labels.FILE not in item["Spec"]["Labels"]:
                    self._remove(f"remove a {kind}", remove, item["ID"])
        return removed

    def _remove_networks(self, project: ComposeProject) -> Sequence[str]:
        """Remove the project's networks.

        Repeat until they are gone: while containers are exiting, the swarm may drop the request.
        """
        removed = set[str]()
        for _ in poll_for(ELECTION_TIMEOUT, _POLL):
            if not (networks := self._list("networks", labels.swarm_filter(project))):
                return sorted(removed)
            for network in networks:
                self._remove("remove the network", self._api.remove_network, network["Id"])
                removed.add(str(network["Name"]))
        raise EnvironmentFault(f"The network {networks[0]['Name']} cannot be removed.", f"Try {format_command('down')} again.")

    def _list(self, kind: str, filters: Mapping[str, Any], timeout: float = ELECTION_TIMEOUT) -> Any:
        return self._call_with_retries(f"list the {kind}", lambda: getattr(self._api, kind)(filters=filters), timeout=timeout)

    def _create_once(self, action: str, create: Callable[[], object]) -> None:
        """Create something. "Already exists" counts as success, since an attempt that seemed to fail may have worked."""
        self._call_with_retries(action, create, success_on=("already exists", "name conflicts"))

    def _remove(self, action: str, remove: Callable[[str], object], resource_id: str) -> None:
        self._call_with_retries(
            action, lambda: remove(resource_id), retry_on=("in use", "has active endpoints"), success_on=("not found",)
        )

    def _call_with_retries(
        self,
        action: str,
        call: Callable[[], Any],
        retry_on: Sequence[str] = (),
        success_on: Sequence[str] = (),
        timeout: float = ELECTION_TIMEOUT,
    ) -> Any:
        """Make a call, and retry while the managers elect a leader or the error contains a text from `retry_on`.

        An error with a text from `success_on` counts as success. Texts are matched because the swarm's status codes vary.
        """
        deadline = time.monotonic() + timeout
        while True:
            with translate_sdk_errors(action):
                try:
                    return call()
                except APIError as error:
                    explanation = str(error.explanation or error).lower()
                    if any(text in explanation for text in success_on):
                        log_suppressed_error()
                        return None
                    can_retry = any(text in explanation for text in (*_NO_LEADER_ERRORS, *retry_on))
                    if not can_retry or time.monotonic() > deadline:
                        raise
                    log_suppressed_error()
            time.sleep(_POLL)


def _heartbeat_period(spec: Mapping[str, Any]) -> int:
    """Return the heartbeat period in nanoseconds."""
    return int((spec.get("Dispatcher") or {}).get("HeartbeatPeriod") or 0)
