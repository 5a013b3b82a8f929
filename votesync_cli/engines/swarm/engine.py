"""The swarm engine: Docker Swarm places, names, starts and removes the services; all else goes to their supervisors.

Swarm has no exec, kill or pause on another host, and its logs are unordered. So each container has a small parent process that
answers the operator (`node_runtime/supervisor.py`), also while its node is dead or paused.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import secrets
import shutil
import ssl
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

from node_runtime import tls
from votesync_cli.engines.base import ENDED, Engine, Finished, LogLine, Observed, Progress, Sieve
from votesync_cli.engines.local import logs
from votesync_cli.engines.polling import POLL, each
from votesync_cli.engines.swarm import labels, mirror
from votesync_cli.engines.swarm.code import zipped_code
from votesync_cli.engines.swarm.create import CODE, KEYS, MountedFile, Placement, service_request
from votesync_cli.engines.swarm.deployed import Deployed, from_json, to_json
from votesync_cli.engines.swarm.labels import Host
from votesync_cli.engines.swarm.link import SupervisorLink, connected
from votesync_cli.engines.swarm.manager import HEARTBEAT_VARIABLE, Manager
from votesync_cli.engines.swarm.mirror import RemoteFile
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut, VotesyncError
from votesync_cli.progress import say
from votesync_cli.project.authority import Authority, open_authority
from votesync_cli.project.project_files import MEMBERS, write_file
from votesync_cli.project.services import ComposeProject, Service

_FOLLOW = 5.0  # seconds that a supervisor waits for new lines before it says that there are none
_AGAIN = 1.0  # seconds until a host that cannot be reached is tried again
_END = 64 * 1024  # bytes of a log in which its last lines are looked for
_PATIENCE = 60.0  # seconds for managers that are electing a leader
_FIRST_START = 180.0  # seconds for a host to start a container
_HASTE = 3.0  # the same, where it is known what they said last
_LOST = "its journal is gone, and a node that has forgotten its votes must not vote again"
_CLIENTS = 100  # supervisors of clients have ports that much above those of nodes


class SwarmEngine(Engine):
    """`Engine` for the hosts of a Docker Swarm."""

    name = "swarm"

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._contexts: dict[Path, ssl.SSLContext] = {}
        self._silent: dict[str, tuple[float, EnvironmentFault]] = {}  # until when a service is not tried again, and why
        self._noting = threading.Lock()
        self._starting = set[str]()  # nodes that are started for the first time
        self._begun = set[str]()  # nodes that had no journal before this engine started them
        self._starter = ThreadPoolExecutor(thread_name_prefix="first-start")
        self._first_starts = list[Future[None]]()
        self._deployed: dict[str, Mapping[str, Deployed]] = {}  # by project

    @classmethod
    def connect(cls, timeout: float = 5.0) -> SwarmEngine:
        """Connect to the Docker Engine that the docker command would use, which has to be a manager of a swarm.

        Raises: EnvironmentFault.
        """
        return cls(Manager.connect(timeout))

    def close(self) -> None:
        """Wait until new nodes have been started, and close the connections."""
        for started in self._first_starts:
            started.result()
        self._starter.shutdown()
        self._manager.close()

    # --- the project as a whole ---

    def prepare(self, project: ComposeProject, progress: Progress) -> None:
        """Give each service a host, and create the network.

        Raises: EnvironmentFault.
        """
        if any(service.role == "links" or service.is_foreign for service in project.services):
            raise EnvironmentFault(
                "Only votesync's own nodes run on several hosts.", "Use --engine docker or --engine local for this cluster."
            )
        if not project.has_copies:
            raise EnvironmentFault(
                "Nodes on several hosts cannot share one file.", "Give each node a copy: `votesync up --engine swarm --copies`."
            )
        narrow = sorted({port.host for node in project.nodes for port in node.ports} - {"", "0.0.0.0", "[::]"})
        if narrow or not project.is_secured:
            raise EnvironmentFault(
                f"Docker Swarm publishes ports on all addresses of a host, not on {narrow[0]} only."
                if narrow
                else "Nodes on several hosts always use TLS and a token.",
                "Use `votesync up --engine swarm --listen 0.0.0.0 --no-insecure`, and a firewall to shut others out.",
            )
        self._refuse_namesake(project)
        self._manager.be_patient(project, os.environ.get(HEARTBEAT_VARIABLE, ""), progress)
        self.settle(project, progress)

    def settle(self, project: ComposeProject, progress: Progress) -> None:
        """The part of `prepare` that concerns the project alone."""
        self._manager.place(project, progress, lambda: self._silent_hosts(project))
        self._manager.network(project)

    def _silent_hosts(self, project: ComposeProject) -> set[str]:
        """The hosts on which none of the project's services answers. The swarm itself takes minutes to notice that."""
        there = self._look_again(project)
        replies = each(list(there), lambda name: self._ask(project, name, "look", 2.0))
        return {there[name].host for name in there} - {there[name].host for name in there if not _failed(replies[name])}

    def homes(self, project: ComposeProject) -> Mapping[str, str]:
        """Where services are or would be created, with the reason."""
        hosts = self._manager.hosts()
        placement = {service.name: labels.host_of(project, service.name, hosts) for service in project.services}
        reasons = {name: f"{host.name} has its volume" for name, host in placement.items() if host is not None}
        if len(reasons) < len(placement):
            names, start = {host.id: host.name for host in hosts}, labels.place_label(project, "")
            for identity, added in labels.assign(project, hosts, self._silent_hosts(project)).items():
                for name in (label.removeprefix(start) for label in added):
                    reasons[name] = f"{names[identity]} has the fewest {project.service(name).role}s"
        return reasons

    def _refuse_namesake(self, project: ComposeProject) -> None:
        if any(service.authority != _fingerprint(project) for service in self._look_again(project).values()):
            raise EnvironmentFault(
                f"A project named {project.name} already runs in this swarm, started from another directory.",
                "Give this one another name (-p NAME), or remove the other one: `votesync down --engine swarm`.",
            )
        is_known = (project.state_dir / "data" / MEMBERS).exists()  # then only the keys were lost (docs/HOSTS.md)
        if not is_known and self._manager.owners(project) - {_fingerprint(project)}:
            raise EnvironmentFault(
                f"A project named {project.name} has its journals in this swarm, started from another directory.",
                "Give this one another name: -p NAME.",
            )

    def hosts(self) -> Sequence[Host]:
        """All hosts of the swarm."""
        return self._manager.hosts()

    def reach(self, project: ComposeProject, name: str, host: str, port: int) -> None:
        """Check that the container of a service can connect to a port. 4789 stands for the network between the containers.

        Raises: CommandFailed where it cannot.
        """
        there = self._deployed[project.name].get(host)
        self._ask(project, name, "reach", 3.0, host=host, port=there.port if there is not None else port)

    def observe(self, project: ComposeProject) -> Sequence[Observed]:
        """All services of the project in the swarm, as their supervisors see them."""
        there = self._look_again(project)
        seen = each(list(there), lambda name: self._observed(project, there[name]))
        services = [item for item in seen.values() if isinstance(item, Observed)]
        return sorted(services, key=lambda item: (item.role == "client", item.id))

    def discard(self, project: ComposeProject, names: Collection[str] | None = None) -> Sequence[str]:
        """Erase the files of the services that exist, and forget the volumes of all: they get new ones, perhaps elsewhere.

        Single nodes are no members any more, and whoever takes their seats joins the others.
        """
        for name in names or ():
            self._manager.mark(project, name, _fingerprint(project), labels.LEFT)  # first: an empty journal must not vote
        start = labels.place_label(project, "")
        existing = [name for name in self._look_again(project) if names is None or name in names]
        kept = {name for name, outcome in each(existing, lambda name: self._clear(project, name)).items() if _failed(outcome)}
        for host in self._manager.hosts():
            placed = [label.removeprefix(start) for label in host.labels if label.startswith(start)]
            discarded = [name for name in placed if names is None or name in names]
            kept |= {name for name in discarded if name not in existing}
            if discarded:
                self._manager.label(host.id, {start + name: None for name in discarded})
        self._manager.unmark(project, names)
        left = f"The old data of {', '.join(sorted(kept))} stays on its host, in a volume {project.name}_*."
        return [left] if kept else []

    def _clear(self, project: ComposeProject, name: str) -> None:
        self._end(project, name)
        self._ask(project, name, "clear")

    def teardown(self, project: ComposeProject) -> Sequence[str]:
        """Remove what is left in the swarm. The volumes stay on their hosts, and the hosts' labels say which."""
        removed = self._manager.teardown(project)
        shutil.rmtree(_directory(project), ignore_errors=True)
        self._deployed.pop(project.name, None)
        return removed

    def fetch(self, project: ComposeProject) -> Sequence[str]:
        """Copy histories, then journals, then output files here; returns a sentence for each service that is missing."""
        existing = self._look_again(project)
        there = [service for service in project.services if service.name in existing]
        missing = dict[str, str]()
        for is_wanted in (mirror.is_history, _is_journal, _is_output):
            problems = self._fetch(project, there, is_wanted)
            if problems and is_wanted is _is_journal:  # a node may have deleted or renamed a file since it listed it
                problems = self._fetch(
                    project, [one for one in there if one.name in problems.keys() - missing.keys()], is_wanted
                )
            missing |= problems
        return list(missing.values())

    def _fetch(self, project: ComposeProject, services: Sequence[Service], is_wanted: Callable[[str], bool]) -> dict[str, str]:
        """Copy the files whose names are wanted; returns why some could not be copied, by service."""
        listings = each([service.name for service in services], lambda name: self._listed(project, name))
        furthest: dict[Path, tuple[Service, RemoteFile]] = {}  # several nodes' copies may have one place here
        for service in services:
            files = listings[service.name]
            if isinstance(files, VotesyncError):
                continue
            if is_wanted is _is_journal:
                mirror.drop_deleted(service, files)
            for file in files:
                target = mirror.target_of(project, service, file.name) if is_wanted(file.name) else None
                if target is not None and (target not in furthest or file.size > furthest[target][1].size):
                    furthest[target] = service, file

        def copy(target: str) -> None:
            service, file = furthest[Path(target)]
            with self._link(project, service.name) as link:
                mirror.fetch(link, file, Path(target))

        copied = each([str(target) for target in furthest], copy)
        failed = listings | {
            furthest[Path(target)][0].name: outcome for target, outcome in copied.items() if outcome is not None
        }
        return {
            name: f"The files of {name} are not up to date here: {error.message}"
            for name, error in failed.items()
            if isinstance(error, VotesyncError)
        }

    def _listed(self, project: ComposeProject, name: str) -> list[RemoteFile]:
        with self._link(project, name) as link:
            return mirror.remote_files(link)

    def news(self, project: ComposeProject, place: int, wait: float) -> bytes:
        """From the first copy that goes on there: each is a prefix of the furthest."""
        for node in project.nodes:
            with contextlib.suppress(VotesyncError), self._link(project, node.name) as link:
                if piece := link.ask("read", file=mirror.OUTPUT, start=place, wait=wait / len(project.nodes)).body:
                    return piece
        self._deployed.pop(project.name, None)  # a node may have moved to another host
        return b""

    # --- one service ---

    def create(self, project: ComposeProject, service: Service) -> None:
        """Create a service on the host that has its volume; if none has, on one that answers.

        Raises: CommandFailed where it exists already, EnvironmentFault.
        """
        if service.name in self._look_again(project):
            raise CommandFailed(f"{service.name} already exists.", "See `votesync ps`, then run the command again.")
        reason = f", which has the fewest {service.role}s"
        self._manager.place(project, lambda text: say(text + reason), lambda: self._silent_hosts(project))
        host = labels.host_of(project, service.name, self._manager.hosts())
        if host is None:
            raise EnvironmentFault(f"No host has a place for {service.name}.", "See `docker node ls`.")
        port = self._manager.first_port(project) + service.id + (_CLIENTS if service.role == "client" else 0)
        label = host.labels[labels.place_label(project, service.name)]
        place = Placement(label, port, self._manager.network(project), _fingerprint(project))
        run, image = secrets.token_hex(4), project.base_image or project.image
        request = service_request(project, service, place, self._files(project, service), image=image, run=run)
        is_new = service.role == "node" and bool(service.command) and service.name not in self._manager.marks(project)
        self._manager.create(service.name, request)
        self._deployed.pop(project.name, None)
        if is_new:
            self._starting.add(service.name)
            self._first_starts.append(self._starter.submit(self._start_first, project, service.name, run))

    def start(self, project: ComposeProject, name: str) -> None:
        """Start a service that has ended; nothing happens if it is running.

        Raises: CommandFailed for a node whose journal is gone, among others.
        """
        service = self._look_again(project).get(name)
        with self._link(project, name) as link:
            if link.ask("look").header["state"] != "created" or service is None or service.role != "node":
                link.ask("start", timeout=10.0)
            elif name in self._manager.marks(project):
                hint = f"Put a new one in its place: `votesync replace {service.id}`."
                raise CommandFailed(f"{name} cannot start: {_LOST}.", hint)
            else:
                self._begin(project, name, link)

    def _begin(self, project: ComposeProject, name: str, link: SupervisorLink) -> None:
        """Let a node begin its journal: as a first member, or in a seat that was left as one that joins."""
        joins = name in self._manager.marks(project, labels.LEFT)
        self._manager.mark(project, name, _fingerprint(project))  # first: from now on, an empty volume is a lost one
        link.ask("start", timeout=10.0, joins=joins)

    def _start_first(self, project: ComposeProject, name: str, run: str) -> None:
        """Start a node that has never had a journal, as soon as its supervisor answers; all others start by themselves.

        Until then, that of the node before may answer: its container ends while the swarm already tries to create the new one.
        """
        until = time.monotonic() + _FIRST_START
        self._begun.add(name)
        with contextlib.suppress(CommandFailed):  # it was removed
            while time.monotonic() < until:
                service = self._look_again(project).get(name)
                if service is None or service.state == "dead":
                    break
                with contextlib.suppress(EnvironmentFault, TimedOut), self._link(project, name) as link:
                    if str(link.ask("look").header["log"]).endswith(run):
                        self._begin(project, name, link)
                        break
                time.sleep(POLL)
        self._starting.discard(name)

    def stop(self, project: ComposeProject, name: str, timeout: float = 10.0) -> None:
        """SIGTERM, then SIGKILL after `timeout` seconds. Its container stays, so that the log and the files can be read."""
        self._ask(project, name, "stop", timeout=timeout)

    def kill(self, project: ComposeProject, name: str) -> None:
        """SIGKILL, for a paused service too."""
        self._ask(project, name, "kill")

    def pause(self, project: ComposeProject, name: str) -> None:
        """SIGSTOP."""
        self._ask(project, name, "pause")

    def unpause(self, project: ComposeProject, name: str) -> None:
        """SIGCONT."""
        self._ask(project, name, "unpause")

    def remove(self, project: ComposeProject, name: str) -> None:
        """Remove a service. Its process ends first, so that the next one finds the journal unlocked."""
        if name in self._look_again(project):
            with contextlib.suppress(VotesyncError):  # its host may be gone for good
                self._end(project, name)
                if name in self._begun and all(file.name != "data/state" for file in self._listed(project, name)):
                    self._manager.unmark(project, [name])  # it ended before it could vote, so no journal was lost
            self._manager.remove(project, name)
            self._deployed.pop(project.name, None)

    def _end(self, project: ComposeProject, name: str) -> None:
        """Stop a service for good, and copy the histories that only its volume has."""
        self.stop(project, name, 5.0)
        with self._link(project, name) as link:
            for file in mirror.remote_files(link) if project.services else ():
                if mirror.is_history(file.name):
                    mirror.fetch(link, file, project.shared_dir / file.name.removeprefix("shared/"))

    # --- what services say ---

    def logs(
        self, project: ComposeProject, names: Sequence[str], *, follow: bool, since: float | None, sieve: Sieve | None = None
    ) -> Iterator[LogLine]:
        """What the services wrote, in the order of time; with `follow`, until all of them have ended."""
        directory = _directory(project)
        paths = {name: mirror.mirrored_log(directory, name) for name in names}
        each(list(names), lambda name: self._sync(project, name))
        if not follow:
            yield from logs.read(paths, since, None)
            return
        over = threading.Event()
        for name in names:
            threading.Thread(target=self._follow, args=(project, name, over), name=f"log-{name}", daemon=True).start()

        def running() -> bool:
            return any(service.service in names and service.state not in ENDED for service in self.observe(project))

        try:
            yield from logs.read(paths, since, running, sieve)
        finally:
            over.set()

    def last_lines(self, project: ComposeProject, name: str, count: int) -> Sequence[str]:
        """The end of its log."""
        with self._link(project, name) as link:
            about = link.ask("look").header
            start = max(0, int(about["log_size"]) - _END)
            text = link.ask("read", file=about["log"], start=start).body.decode(errors="replace")
        lines = text.removesuffix("\n").split("\n") if text else []
        return lines[-count:] if count > 0 else []

    def raw_log(self, project: ComposeProject, name: str) -> Iterator[bytes]:
        """Its log; where its host cannot be reached, what is here of it, and then the error."""
        problem = self._sync(project, name)
        with contextlib.suppress(FileNotFoundError), mirror.mirrored_log(_directory(project), name).open("rb") as stream:
            yield from logs.pieces(stream, 1 << 20)
        if problem is not None:
            raise problem

    def run(
        self, project: ComposeProject, name: str, command: Sequence[str], stdin: bytes = b"", timeout: float = 10.0
    ) -> Finished:
        """Run one of votesync's own programs in the container of the service."""
        words = list(command)
        if words[1:3] != ["-m", "node_runtime"]:
            raise CommandFailed("On other hosts, only votesync's own programs can be run.", "Use `docker exec` on the host.")
        with self._link(project, name) as link:
            header, output = link.ask("run", stdin, timeout, command=words[3:])
        return Finished(int(header["code"]), output[: header["stdout"]], output[header["stdout"] :])

    def admin(self, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0) -> dict[str, object]:
        """Ask the node's admin socket, through its supervisor."""
        answer = self._ask(project, name, "admin", timeout=timeout, request=request)["answer"]
        assert isinstance(answer, dict)
        return answer

    # --- supervisors ---

    def _ask(self, project: ComposeProject, name: str, op: str, timeout: float = 10.0, **request: object) -> dict[str, Any]:
        with self._link(project, name) as link:
            return link.ask(op, b"", timeout, **request).header

    @contextlib.contextmanager
    def _link(self, project: ComposeProject, name: str) -> Iterator[SupervisorLink]:
        """A connection to the service's supervisor.

        Raises: CommandFailed where there is no such service, EnvironmentFault where it cannot be reached.
        """
        cached = self._deployed.get(project.name, {})
        service = cached[name] if name in cached else self._look_again(project).get(name)
        if service is None:
            raise CommandFailed(f"{name} does not exist in project {project.name}.", "Start the cluster with `votesync up`.")
        if not service.address:
            raise EnvironmentFault(f"No host has the label of {name}.", "Was its host removed? See `docker node ls`.")
        until, silence = self._silent.get(service.title, (0.0, None))
        if silence is not None and time.monotonic() < until:
            raise silence  # a host that is off costs each verb one attempt, not one for every question
        began = time.monotonic()
        with contextlib.ExitStack() as stack:
            try:
                context = self._context(project)
                who = service.role, service.id
                link = stack.enter_context(connected(service.address, service.port, service.title, context, who))
            except EnvironmentFault as error:
                now = time.monotonic()
                self._silent[service.title] = now + 2 * (now - began), error  # a port that is closed answers at once
                raise
            yield link

    def _look_again(self, project: ComposeProject) -> Mapping[str, Deployed]:
        """The project's services in the swarm; where its managers have no majority, as they were when they last had one.

        Raises: EnvironmentFault.
        """
        note = _directory(project) / "services.json"
        before = _noted(note)
        try:
            services = self._manager.deployed(project, _HASTE if before else _PATIENCE)
        except EnvironmentFault:
            if not before:
                raise
            services = before
        with self._noting:
            if services != _noted(note):
                write_file(note, to_json(services))
        self._deployed[project.name] = {service.service: service for service in services}
        return self._deployed[project.name]

    def _context(self, project: ComposeProject) -> ssl.SSLContext:
        if project.state_dir not in self._contexts:
            keys = _authority(project).operator()
            self._contexts[project.state_dir] = tls.client_context(keys.ca, keys)
        return self._contexts[project.state_dir]

    def _files(self, project: ComposeProject, service: Service) -> Sequence[MountedFile]:
        """The node's code, and the keys of this service."""
        authority = _authority(project)
        keys = authority.client(service.id) if service.role == "client" else authority.node(service.id)
        files = [self._manager.file(project, "code", zipped_code(), CODE, is_secret=False)]
        secret = {"ca.pem": keys.ca, "cert.pem": keys.cert, "key.pem": keys.key, "token": str(authority.token)}
        for name, path in secret.items():
            files.append(self._manager.file(project, name, Path(path).read_bytes(), f"{KEYS}/{name}", is_secret=True))
        return files

    def _observed(self, project: ComposeProject, service: Deployed) -> Observed:
        about: Mapping[str, Any] = {}
        state, health, problem = service.state, "", service.problem
        if state == "running":
            try:
                with self._link(project, service.service) as link:
                    about = link.ask("look").header
                    state = str(about["state"])
                    if state == "created" and self._has_lost_journal(project, service):
                        state, problem = "dead", f"{_LOST}."
                    if service.role == "node" and state == "running":
                        health = "unhealthy"
                        answer = link.ask("admin", timeout=2.0, request={"op": "health"}).header["answer"]
                        health = "healthy" if answer.get("healthy") is True else "unhealthy"
            except VotesyncError as error:
                health, problem = "unhealthy", "" if about else error.message
        return Observed(
            service=service.service,
            role=service.role,
            id=service.id,
            state=state,
            health=health,
            config_hash=service.config_hash,
            pid=about.get("pid"),
            container=service.container,
            exit_code=about.get("exit_code"),
            client_address=f"{service.address}:{service.client_port}" if service.client_port else None,
            host=service.host or None,
            problem=problem,
        )

    def _has_lost_journal(self, project: ComposeProject, service: Deployed) -> bool:
        """Whether a node that has not been started in this volume was started before."""
        is_new = service.role != "node" or service.service in self._starting
        return not is_new and service.service in self._manager.marks(project)

    def _sync(self, project: ComposeProject, name: str) -> VotesyncError | None:
        """Fetch what is new in a log; returns why that was not possible."""
        try:
            with self._link(project, name) as link:
                mirror.sync_log(link, _directory(project), name)
        except VotesyncError as error:
            return error
        return None

    def _follow(self, project: ComposeProject, name: str, over: threading.Event) -> None:
        """Keep the copy of a log up to date, whatever happens to its host, until it is `over`."""
        while not over.is_set():
            try:
                with self._link(project, name) as link:
                    while not over.is_set():
                        mirror.sync_log(link, _directory(project), name, _FOLLOW)
            except VotesyncError:
                over.wait(_AGAIN)


def _failed(outcome: object) -> bool:
    return isinstance(outcome, VotesyncError)


def _authority(project: ComposeProject) -> Authority:
    return open_authority(project.state_dir, project.cluster)


def _fingerprint(project: ComposeProject) -> str:
    """Identifies the project's certificate authority."""
    return hashlib.sha256(_authority(project).ca.read_bytes()).hexdigest()[:16]


def _noted(note: Path) -> list[Deployed]:
    with contextlib.suppress(OSError, ValueError, TypeError):
        return from_json(note.read_text("utf-8"))
    return []


def _directory(project: ComposeProject) -> Path:
    """Where the copies of the logs are."""
    return project.state_dir / "swarm" / project.name


def _is_output(name: str) -> bool:
    return name == mirror.OUTPUT


def _is_journal(name: str) -> bool:
    return name.startswith(mirror.JOURNAL) and not name.endswith(".tmp")
