"""One manager of a Docker Swarm: its hosts, and the services, networks, configs and secrets of a project.

A manager that comes back after a cut can force an election; for some seconds the swarm then changes nothing. So everything is
tried again for a while.
"""

from __future__ import annotations

import copy
import hashlib
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from docker.api.client import APIClient
from docker.errors import APIError
from docker.types import ConfigReference, SecretReference

from votesync_cli.engines.docker.connection import open_api
from votesync_cli.engines.docker.create import SECOND
from votesync_cli.engines.docker.labels import network_name
from votesync_cli.engines.docker.sdk_errors import translated
from votesync_cli.engines.polling import ticks
from votesync_cli.engines.swarm import labels
from votesync_cli.engines.swarm.create import MountedFile, service_name
from votesync_cli.engines.swarm.deployed import Deployed
from votesync_cli.engines.swarm.labels import Host
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.progress import say
from votesync_cli.project.authority import authority_of
from votesync_cli.project.services import ComposeProject

_HEARTBEAT = 120  # seconds between two reports of a host that suit votesync; without three, the swarm replaces its containers
HEARTBEAT_VARIABLE = "VOTESYNC_SWARM_HEARTBEAT"
_POLL = 0.5  # seconds between two attempts
ELECTION = 30.0  # seconds in which the managers elect a leader
_LEADERLESS = (
    "does not have a leader",
    "lost quorum",
    "deadline exceeded",
    "raft:",
    "no such host",
    "unavailable",
    "out of sequence",
)
_FIRST_PORT, _PORTS, _LAST_PORT = 9000, 200, 30_000  # for supervisors: 100 nodes and 100 clients a project


class Manager:
    """The Docker Engine of a manager. Methods raise EnvironmentFault where the swarm cannot do what they say."""

    def __init__(self, api: APIClient) -> None:
        self._api: Any = api  # the stubs have no types for what a swarm needs

    @classmethod
    def connect(cls) -> Manager:
        """Connect to the engine that the docker command would use.

        Raises: EnvironmentFault where it does not answer, or manages no swarm.
        """
        api, info = open_api(ELECTION)  # during one, no manager says anything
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

    def hosts(self, patience: float = ELECTION) -> Sequence[Host]:
        """All hosts of the swarm."""
        return [Host.read(node) for node in self._do("list the hosts", self._api.nodes, patience=patience)]

    def be_patient(self, project: ComposeProject, asked: str) -> None:
        """Let the swarm give silent hosts more time while this project exists, if that is `asked` for: seconds between reports.

        The setting is the whole swarm's, so labels of the swarm say what it was, and for which projects it was changed.
        """
        if not asked:
            period = _period(self._do("inspect the swarm", self._api.inspect_swarm)["Spec"])
            if 0 < period < _HEARTBEAT * SECOND and not self.deployed(project):
                say(
                    f"The swarm replaces the containers of a host that is silent for {3 * period // SECOND} s."
                    f" {HEARTBEAT_VARIABLE}={_HEARTBEAT} gives it more time (docs/HOSTS.md)."
                )
            return
        if not asked.isdecimal() or not 1 <= int(asked) <= 3600:
            raise UsageError(f"{HEARTBEAT_VARIABLE} cannot be {asked!r}.", "It must be a number of seconds from 1 to 3600.")

        def change(spec: dict[str, Any]) -> None:
            swarm_labels = spec["Labels"]
            before, now = swarm_labels.get(labels.HEARTBEAT, str(_period(spec))).split()[0], int(asked) * SECOND
            swarm_labels |= {labels.HEARTBEAT: f"{before} {now}", f"{labels.HEARTBEAT}.{project.name}": ""}
            spec["Dispatcher"] = {"HeartbeatPeriod": now}

        say(f"Hosts of the swarm report every {asked} s, until `votesync down` restores what was set before")
        self._change_swarm(change)

    def be_as_before(self, project: ComposeProject) -> None:
        """Undo `be_patient`, unless another project still wants it or somebody has changed the setting since."""

        def change(spec: dict[str, Any]) -> None:
            swarm_labels = spec["Labels"]
            swarm_labels.pop(f"{labels.HEARTBEAT}.{project.name}", None)
            if labels.HEARTBEAT in swarm_labels and not any(name.startswith(f"{labels.HEARTBEAT}.") for name in swarm_labels):
                before, ours = map(int, swarm_labels.pop(labels.HEARTBEAT).split())
                spec["Dispatcher"] = {"HeartbeatPeriod": before if _period(spec) == ours else _period(spec)}

        self._change_swarm(change)

    def _change_swarm(self, change: Callable[[dict[str, Any]], None]) -> None:
        """Change the swarm's own settings, unless they are as they should be."""

        def attempt() -> None:
            swarm = self._api.inspect_swarm()
            spec = copy.deepcopy(swarm["Spec"]) | {"Labels": dict(swarm["Spec"].get("Labels") or {})}
            change(spec)
            if (spec["Labels"], _period(spec)) != (swarm["Spec"].get("Labels") or {}, _period(swarm["Spec"])):
                self._api.update_swarm(swarm["Version"]["Index"], swarm_spec=spec)

        self._do("change the swarm's heartbeat", attempt)

    def label(self, host: str, changes: Mapping[str, str | None]) -> None:
        """Set labels of a host; None removes one."""

        def change() -> None:
            node = self._api.inspect_node(host)
            kept = {name: value for name, value in (node["Spec"].get("Labels") or {}).items() if name not in changes}
            updated = kept | {name: value for name, value in changes.items() if value is not None}
            self._api.update_node(host, node["Version"]["Index"], {**node["Spec"], "Labels": updated})

        self._do("label a host", change)

    def deployed(self, project: ComposeProject, patience: float = ELECTION) -> list[Deployed]:
        """The project's services; `patience` in seconds, where the managers are electing a leader."""
        services = self._list("services", labels.swarm_filter(project), patience)
        if not services:
            return []
        tasks = self._list("tasks", {"service": [item["ID"] for item in services]}, patience)
        newest = sorted(tasks, key=lambda task: str(task["CreatedAt"]), reverse=True)
        hosts = self.hosts(patience)
        return [
            Deployed.read(
                item,
                [task for task in newest if task["ServiceID"] == item["ID"]],
                labels.host_of(project, item["Spec"]["Labels"][labels.SERVICE], hosts),
            )
            for item in services
        ]

    def first_port(self, project: ComposeProject) -> int:
        """The port of the supervisor of node 0: the one it has, or the first of a free range."""
        taken = set[int]()
        for item in self._list("services", {}):
            service_labels = item["Spec"].get("Labels") or {}
            if service_labels.get(labels.PROJECT) == project.name and labels.PORT in service_labels:
                return int(service_labels[labels.PORT]) // _PORTS * _PORTS
            ports = (item["Spec"].get("EndpointSpec") or {}).get("Ports") or ()
            taken |= {int(port.get("PublishedPort") or 0) for port in ports}
        for first in range(_FIRST_PORT, _LAST_PORT, _PORTS):
            if taken.isdisjoint(range(first, first + _PORTS)):
                return first
        raise EnvironmentFault("No range of ports is free in this swarm.", "Remove services that publish ports.")

    def network(self, project: ComposeProject) -> str:
        """The id of the project's overlay network, which is created if there is none."""
        if networks := self._list("networks", labels.swarm_filter(project)):
            return str(networks[0]["Id"])
        settings = {"driver": "overlay", "attachable": True, "labels": {labels.PROJECT: project.name}, "check_duplicate": True}
        return str(self._do("create the network", lambda: self._api.create_network(network_name(project), **settings))["Id"])

    def file(self, project: ComposeProject, name: str, data: bytes, target: str, *, is_secret: bool) -> MountedFile:
        """A config or a secret with this content, which is created unless it exists. Neither can ever change."""
        full = f"votesync_{name}_{hashlib.sha256(project.name.encode() + data).hexdigest()[:16]}"
        kind = "secret" if is_secret else "config"
        make = self._api.create_secret if is_secret else self._api.create_config

        def stored() -> list[str]:
            return [str(item["ID"]) for item in self._list(f"{kind}s", {"name": full}) if item["Spec"]["Name"] == full]

        if not (ids := stored()):
            self._once(f"store a {kind}", lambda: make(full, data, labels={labels.PROJECT: project.name}))
            ids = stored()
        identity = ids[0] if ids else full  # then the swarm says that it has no such file
        return SecretReference(identity, full, target, mode=0o400) if is_secret else ConfigReference(identity, full, target)

    def marks(self, project: ComposeProject, kind: str = labels.MARK) -> dict[str, str]:
        """The nodes that have been started with an empty journal once, and the ids of the configs that say so.

        With `labels.LEFT`, those whose seats were left by a member.
        """
        configs = self._list("configs", {"label": [f"{kind}={project.name}"]})
        return {item["Spec"]["Labels"][labels.SERVICE]: item["ID"] for item in configs}

    def owners(self, project: ComposeProject) -> set[str]:
        """The authorities of those who started the nodes that left journals under this name."""
        configs = self._list("configs", {"label": [f"{labels.MARK}={project.name}"]})
        return {str(item["Spec"]["Labels"].get(labels.AUTHORITY) or "") for item in configs} - {""}

    def mark(self, project: ComposeProject, name: str, kind: str = labels.MARK) -> None:
        """Note that a node has a journal from now on, or with `labels.LEFT` that a member has left its seat.

        The managers keep that, whatever becomes of the node's host.
        """
        mark_labels = {kind: project.name, labels.SERVICE: name, labels.AUTHORITY: authority_of(project).fingerprint}
        title = f"votesync_{kind.rpartition('.')[2]}_{hashlib.sha256(f'{project.name} {name}'.encode()).hexdigest()[:16]}"
        self._once(f"mark {name}", lambda: self._api.create_config(title, name.encode(), labels=mark_labels))

    def unmark(self, project: ComposeProject, names: Collection[str] | None = None) -> None:
        """Let these nodes start with an empty journal again; or all, as a new cluster."""
        for kind in (labels.MARK,) if names is not None else (labels.LEFT, labels.MARK):
            for name, identity in self.marks(project, kind).items():
                if names is None or name in names:
                    self._remove(f"unmark {name}", self._api.remove_config, identity)

    def create(self, name: str, request: Mapping[str, Any]) -> None:
        """Create a service."""
        self._once(f"create {name}", lambda: self._api.create_service(**request))

    def remove(self, project: ComposeProject, name: str) -> None:
        """Remove a service; nothing happens if there is none."""
        self._remove(f"remove {name}", self._api.remove_service, service_name(project, name))

    def teardown(self, project: ComposeProject) -> Sequence[str]:
        """Remove services that are left, the network, the configs and the secrets."""
        removed = [service.service for service in self.deployed(project)]
        for name in removed:
            self.remove(project, name)
        self.be_as_before(project)
        removed += self._remove_networks(project)
        for kind, remove in ("config", self._api.remove_config), ("secret", self._api.remove_secret):
            for item in self._list(f"{kind}s", labels.swarm_filter(project)):
                self._remove(f"remove a {kind}", remove, item["ID"])
        return removed

    def _remove_networks(self, project: ComposeProject) -> Sequence[str]:
        """Remove them for good: while containers are still ending, the swarm may forget that it was asked to."""
        removed = set[str]()
        for _ in ticks(ELECTION, _POLL):
            if not (networks := self._list("networks", labels.swarm_filter(project))):
                return sorted(removed)
            for network in networks:
                self._remove("remove the network", self._api.remove_network, network["Id"])
                removed.add(str(network["Name"]))
        raise EnvironmentFault(f"The network {networks[0]['Name']} cannot be removed.", "Try `votesync down` again.")

    def _list(self, kind: str, filters: Mapping[str, Any], patience: float = ELECTION) -> Any:
        return self._do(f"list the {kind}", lambda: getattr(self._api, kind)(filters=filters), patience=patience)

    def _once(self, what: str, make: Callable[[], object]) -> None:
        """Create what was not there before; if it is there now, an attempt that seemed to fail has not."""
        self._do(what, make, done=("already exists", "name conflicts"))

    def _remove(self, what: str, remove: Callable[[str], object], identity: str) -> None:
        self._do(what, lambda: remove(identity), busy=("in use", "has active endpoints"), done=("not found",))

    def _do(
        self,
        what: str,
        call: Callable[[], Any],
        busy: Sequence[str] = (),
        done: Sequence[str] = (),
        patience: float = ELECTION,
    ) -> Any:
        """Make a call, and again while the managers elect a leader or the error has words of `busy`.

        An error with words of `done` counts as success. Words are matched since the swarm's status codes vary.
        """
        deadline = time.monotonic() + patience
        while True:
            with translated(what):
                try:
                    return call()
                except APIError as error:
                    explanation = str(error.explanation or error).lower()
                    if any(words in explanation for words in done):
                        return None
                    if not any(words in explanation for words in (*_LEADERLESS, *busy)) or time.monotonic() > deadline:
                        raise
            time.sleep(_POLL)


def _period(spec: Mapping[str, Any]) -> int:
    """Nanoseconds between two reports of a host."""
    return int((spec.get("Dispatcher") or {}).get("HeartbeatPeriod") or 0)
