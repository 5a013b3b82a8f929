"""The docker engine: the services of a compose file as containers, with docker compose's labels.

The SDK is imported when an engine is opened, so that verbs without one do not wait for it.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, TypeVar

from votesync_cli.engines.base import Engine, Finished, LogLine, Observed, Progress, Sieve
from votesync_cli.engines.docker import labels
from votesync_cli.engines.docker.config_hash import compose_hashes
from votesync_cli.engines.docker.connection import open_api, says
from votesync_cli.engines.docker.create import create_request, observed
from votesync_cli.engines.docker.execute import ask_directly, ask_inside, run_in
from votesync_cli.engines.docker.fitness import check_mounts, unfit
from votesync_cli.engines.docker.image import ensure_images, find_image
from votesync_cli.engines.docker.logs import LogFollower, Source, history, labelled_service, last_lines, raw_log
from votesync_cli.engines.docker.sdk_errors import NotFrozen, fault_from_text, translated
from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.project.compose_file import ComposeProject, Service

if TYPE_CHECKING:
    from docker.api.client import APIClient

_FREEZES = 10  # attempts at freezing a container; one fails while processes are being started in it

T = TypeVar("T")


def _to_its_end(call: Callable[[], T]) -> T:
    """Run a call that creates something. Ctrl-C is raised after it, so that what was created is known and can be undone."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(call).result()


class DockerEngine(Engine):
    """`Engine` for a Docker Engine; use `DockerEngine.connect()` to get one."""

    name = "docker"

    def __init__(self, api: APIClient, version: str, *, rootless: bool, own_kernel: bool, selinux: bool = False) -> None:
        """`own_kernel`: containers run directly on this machine, not in a virtual machine or elsewhere."""
        self._selinux = selinux
        self._api = api
        self._rootless = rootless
        self._own_kernel = own_kernel
        self._direct = False  # whether a node has answered without a command in its container
        self._compose_hashes: dict[str, Sequence[Mapping[str, str]]] = {}
        self.version = version

    @classmethod
    def connect(cls, timeout: float = 5.0) -> DockerEngine:
        """Connect to the engine that the docker command would use (DOCKER_HOST, or its context); `timeout` in seconds.

        Raises: EnvironmentFault that says why that is not possible.
        """
        api, info = open_api(timeout)
        secured = {"rootless": says(info, "rootless"), "selinux": says(info, "selinux")}
        desktop = "Docker Desktop" in str(info.get("OperatingSystem"))
        own_kernel = sys.platform == "linux" and str(api.base_url).startswith("http+docker://localhost") and not desktop
        return cls(api, str(info.get("ServerVersion", "")), own_kernel=own_kernel, **secured)

    def close(self) -> None:
        """Close the connections."""
        self._api.close()

    def has_image(self, name: str) -> bool:
        """Whether this image is there and need not be pulled."""
        return find_image(self._api, name) is not None

    def prepare(self, project: ComposeProject, progress: Progress) -> None:
        """Build the image and create the network unless they exist.

        Raises: EnvironmentFault.
        """
        self._refuse_namesake(project)
        check_mounts(self._api, project)
        if not self._summaries(project):
            for line in unfit(project, rootless=self._rootless, selinux=self._selinux):
                progress(line)
        ensure_images(self._api, project, progress)
        self._ensure_network(project)

    def create(self, project: ComposeProject, service: Service) -> None:
        """Create and start a service; if it cannot be started, its container is removed again.

        Raises: CommandFailed where it exists already, EnvironmentFault.
        """
        image = find_image(self._api, service.image)
        if image is None:
            raise EnvironmentFault(
                f"The image {service.image} does not exist.", "Start the cluster with `votesync up`, which builds it."
            )
        hashes = [by_service[service.name] for by_service in self._hashes(project) if service.name in by_service]
        request = create_request(
            project,
            service,
            image_id=str(image["Id"]),
            compose_hash=(hashes or [service.config_hash])[0],
            rootless=self._rootless,
            selinux=self._selinux,
        )
        name = labels.container_name(project, service)
        if any(labelled_service(item) == service.name for item in self._summaries(project)):
            raise CommandFailed(f"{service.name} already exists.", "See `votesync ps`, then run the command again.")
        _to_its_end(lambda: self._create_and_start(request, name, service.name))

    def start(self, project: ComposeProject, name: str) -> None:
        """Start a service that was stopped or killed; nothing happens if it is running."""
        container = self._container(project, name)
        with translated(f"start {name}"):
            self._api.start(container)

    def stop(self, project: ComposeProject, name: str, timeout: float = 10.0) -> None:
        """SIGTERM, then SIGKILL after `timeout` seconds; nothing happens if it is not running."""
        container = self._container(project, name)
        with translated(f"stop {name}"):
            self._api.stop(container, timeout=max(round(timeout), 1))

    def kill(self, project: ComposeProject, name: str) -> None:
        """SIGKILL, for a paused service too."""
        container = self._container(project, name)
        with translated(f"kill {name}"):
            self._api.kill(container, "SIGKILL")

    def pause(self, project: ComposeProject, name: str) -> None:
        """Freeze its processes; repeated if the kernel fails to, as happens with cgroup v1 under load."""
        container = self._container(project, name)
        for left in reversed(range(_FREEZES)):
            try:
                with translated(f"pause {name}"):
                    self._api.pause(container)
                return
            except NotFrozen:
                if not left:
                    raise
                time.sleep(0.2)

    def unpause(self, project: ComposeProject, name: str) -> None:
        """Let its processes continue."""
        container = self._container(project, name)
        with translated(f"unpause {name}"):
            self._api.unpause(container)

    def remove(self, project: ComposeProject, name: str) -> None:
        """Remove a service's container, running or not; nothing happens if there is none."""
        for summary in self._summaries(project):
            if labelled_service(summary) == name:
                self._remove(str(summary["Id"]), name)

    def teardown(self, project: ComposeProject) -> Sequence[str]:
        """Remove what is left: one-off containers, and the network unless somebody else uses it."""
        removed = []
        others = False
        for summary in self._all(project):
            if labels.is_ours(project, summary):
                self._remove(str(summary["Id"]), labelled_service(summary))
                removed.append(str(summary["Names"][0]).lstrip("/"))
            else:
                others = True  # from another directory, or another program: the network is in use
        if not others:
            removed += self._remove_networks(project)
        return removed

    def observe(self, project: ComposeProject) -> Sequence[Observed]:
        """All services of the project that exist, nodes first."""
        from docker.errors import NotFound

        services = []
        for summary in self._summaries(project):
            with translated(f"inspect {labelled_service(summary)}"):
                try:
                    inspected = self._api.inspect_container(summary["Id"])
                except NotFound:
                    continue  # removed meanwhile
            unlabelled = labels.HASH not in (summary.get("Labels") or {})
            hashes = (
                [by_service.get(labelled_service(summary), "") for by_service in self._hashes(project)] if unlabelled else []
            )
            item = observed(project, inspected, reachable=self._own_kernel and not self._rootless, compose_hashes=hashes)
            if item is not None:
                services.append(item)
        return sorted(services, key=lambda item: (item.role == "client", item.id, item.service))

    def logs(
        self, project: ComposeProject, names: Sequence[str], *, follow: bool, since: float | None, sieve: Sieve | None = None
    ) -> Iterator[LogLine]:
        """The lines of these services: the existing ones in order of time, then, with `follow`, new ones."""

        def find() -> Mapping[Source, bool]:
            return {
                Source(labelled_service(item), str(item["Id"])): item.get("State") in {"running", "paused", "restarting"}
                for item in self._summaries(project)
                if labelled_service(item) in names
            }

        if follow:
            yield from LogFollower(self._api, find).lines(since)
            return
        for source, stamped in history(self._api, list(find()), since):
            yield LogLine(source.service, stamped.line, stamped.at / 1e9)

    def last_lines(self, project: ComposeProject, name: str, count: int) -> Sequence[str]:
        """The end of the container's log.

        Raises: CommandFailed where it does not exist, EnvironmentFault.
        """
        return last_lines(self._api, Source(name, self._container(project, name)), count)

    def raw_log(self, project: ComposeProject, name: str) -> Iterator[bytes]:
        """All that the container wrote, before restarts too.

        Raises: CommandFailed where it does not exist, EnvironmentFault.
        """
        return raw_log(self._api, Source(name, self._container(project, name)))

    def run(
        self, project: ComposeProject, name: str, command: Sequence[str], stdin: bytes = b"", timeout: float = 10.0
    ) -> Finished:
        """`docker exec`.

        Raises: CommandFailed where the service does not run, TimedOut, EnvironmentFault.
        """
        return run_in(self._api, self._container(project, name), name, command, stdin, timeout)

    def admin(self, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0) -> dict[str, object]:
        """Ask a node's admin socket, directly or from inside its container.

        Raises: CommandFailed where the node does not run or does not answer, TimedOut, EnvironmentFault.
        """
        summary = self._summary(project, name)
        if summary.get("State") == "paused":
            raise fault_from_text("is paused", f"query {name}")
        container = str(summary["Id"])
        if self._own_kernel and summary.get("State") == "running":
            with translated(f"inspect {name}"):
                inspected = self._api.inspect_container(container)
            environment = dict(item.partition("=")[::2] for item in inspected["Config"].get("Env") or ())
            answer = ask_directly(inspected["State"]["Pid"], environment.get("DATA_DIR", "/data"), name, request, timeout)
            if answer is not None:
                self._direct = True
                return answer
            if self._direct:  # then it would have answered, and asking from inside would only take time
                raise CommandFailed(f"{name} does not respond: it is starting or stopping.", "See `votesync ps`.")
        return ask_inside(lambda command: run_in(self._api, container, name, command, b"", timeout), name, request)

    def _hashes(self, project: ComposeProject) -> Sequence[Mapping[str, str]]:
        """compose's hashes, asked once for each state of the file: compose v1 takes a second."""
        image = find_image(self._api, project.image) if project.services else None
        state = [project.name, str(project.file), (image or {}).get("Id"), *(item.config_hash for item in project.services)]
        key = json.dumps(state)
        if key not in self._compose_hashes:
            self._compose_hashes[key] = compose_hashes(project)
        return self._compose_hashes[key]

    def _all(self, project: ComposeProject) -> Sequence[Mapping[str, Any]]:
        """Every container with the project's label, ours or not."""
        with translated("list the containers"):
            containers: Sequence[Mapping[str, Any]] = self._api.containers(all=True, filters=labels.of_project(project))
        return containers

    def _summaries(self, project: ComposeProject) -> Sequence[Mapping[str, Any]]:
        """The containers of the project's services, ours only."""
        return [item for item in self._all(project) if labels.is_ours(project, item) and not labels.is_oneoff(item)]

    def _summary(self, project: ComposeProject, name: str) -> Mapping[str, Any]:
        """A service's container, as listed by the engine; a running one if there are several."""
        containers = [item for item in self._summaries(project) if labelled_service(item) == name]
        if not containers:
            raise CommandFailed(f"{name} does not exist in project {project.name}.", "Start the cluster with `votesync up`.")
        return max(containers, key=lambda item: (item.get("State") in {"running", "paused"}, item.get("Created", 0)))

    def _container(self, project: ComposeProject, name: str) -> str:
        return str(self._summary(project, name)["Id"])

    def _refuse_namesake(self, project: ComposeProject) -> None:
        for summary in self._all(project):
            other = labels.elsewhere(project, summary.get("Labels") or {})
            if other is not None:
                raise EnvironmentFault(
                    f"Another project named {project.name} is running from {other}.",
                    "Give this one another name (-p NAME), or run `votesync down` in that directory.",
                )

    def _create_and_start(self, request: dict[str, Any], name: str, service: str) -> None:
        with translated(f"create {service}"):
            made = self._api.create_container_from_config(request, name)  # type: ignore[no-untyped-call]  # nor do the stubs
            container = str(made["Id"])
        try:
            with translated(f"start {service}"):
                self._api.start(container)
        except EnvironmentFault:
            self._remove(container, service)
            raise

    def _remove(self, container: str, service: str) -> None:
        from docker.errors import APIError, NotFound

        with translated(f"remove {service}"):
            try:
                self._api.remove_container(container, force=True, v=True)
            except NotFound:
                return
            except APIError as error:
                if error.status_code != 409:  # 409: somebody else is removing it just now
                    raise

    def _networks(self, project: ComposeProject) -> Sequence[Mapping[str, Any]]:
        with translated("list the networks"):
            networks: Sequence[Mapping[str, Any]] = self._api.networks(
                filters=labels.of_project(project, f"{labels.NETWORK}=default")
            )
        return networks

    def _ensure_network(self, project: ComposeProject) -> None:
        if self._networks(project):
            return
        name = labels.network_name(project)

        def make() -> None:
            with translated("create the network"):
                self._api.create_network(name, driver="bridge", labels=labels.network_labels(project), check_duplicate=True)

        _to_its_end(make)

    def _remove_networks(self, project: ComposeProject) -> list[str]:
        from docker.errors import NotFound

        removed = []
        for network in self._networks(project):
            with translated(f"remove the network {network['Name']}"):
                try:
                    self._api.remove_network(network["Id"])
                except NotFound:
                    continue
            removed.append(str(network["Name"]))
        return removed
