"""The interface of an engine, which runs the services of a compose file.

Each method is one action on the outside world. Which actions are due, and in which order, is decided elsewhere (`plan`,
`rollout`). An engine recognizes what belongs to a project by labels or by records of its own, never by name.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from votesync_cli.errors import CommandFailed, TimedOut
from votesync_cli.project.services import ComposeProject, Service

ENDED = frozenset({"exited", "dead"})  # states of a service that no longer runs


@dataclass(frozen=True, slots=True)
class Observed:
    """A service as the engine finds it.

    `state` is one of docker's: created, running, paused, restarting, exited, dead. `health` is starting, healthy, unhealthy, or
    "" without a healthcheck. `config_hash` identifies the configuration that the service was started with; "" if it was
    started by something else. `starved`: it was killed because it ran out of memory. `is_recorded` is False if the
    service runs but the engine has lost its records of it. `host` is the machine where it is, if that may be another one;
    `problem` says what is wrong there.
    """

    service: str
    role: str
    id: int
    state: str
    health: str = ""
    config_hash: str = ""
    pid: int | None = None
    container: str | None = None
    exit_code: int | None = None
    client_address: str | None = None
    starved: bool = False
    is_recorded: bool = True
    host: str | None = None
    problem: str = ""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The status that a node reports, or why it reports none."""

    service: str
    node: int
    state: str
    status: Mapping[str, Any] | None
    problem: str = ""

    @property
    def name(self) -> str:
        """`node 1`."""
        return f"node {self.node}"

    @property
    def is_healthy(self) -> bool:
        """Whether it says that it can have messages decided."""
        return self.get("healthy") is True

    def get(self, field: str, default: Any = None) -> Any:
        """A field of its status."""
        return (self.status or {}).get(field, default)

    @property
    def faults(self) -> list[Mapping[str, Any]]:
        """Its active faults."""
        faults = self.get("faults")
        return [fault for fault in faults if isinstance(fault, Mapping)] if isinstance(faults, list) else []


@dataclass(frozen=True, slots=True)
class LogLine:
    """A line that a service wrote, and when, in Unix seconds; 0 if the engine does not know."""

    service: str
    line: str
    ts: float = 0.0


@dataclass(frozen=True, slots=True)
class Finished:
    """The exit code and the output of a command."""

    code: int
    stdout: bytes = b""
    stderr: bytes = b""


Sieve = Callable[[bytes], bytes]


class Engine(Protocol):
    """Runs services. Methods raise nothing but the errors of `votesync_cli.errors`.

    `name` in the methods is that of a service. Where it does not exist or is in the wrong state, CommandFailed is raised.
    The methods about other machines have defaults, for engines that use only this one.
    """

    name: str

    def close(self) -> None:
        """Release connections and locks. Services keep running."""

    # --- the project as a whole ---

    def prepare(self, project: ComposeProject) -> None:
        """Create what all services need, unless it exists: an image and a network, or ports."""

    def observe(self, project: ComposeProject) -> Sequence[Observed]:
        """All services of the project that exist, including those that the compose file no longer names."""

    def homes(self, project: ComposeProject) -> Mapping[str, str]:
        """On which machine a service is created, and why there: "vm1 has its volume". Empty if this is the only one."""
        return {}

    def discard(self, project: ComposeProject, names: Collection[str] | None = None) -> Sequence[str]:
        """Erase the data of these services, or of all, on other machines, so that their next `create` begins anew.

        Single nodes have to be no members any more. Returns a sentence about what could not be erased.
        """
        return ()

    def teardown(self, project: ComposeProject) -> Sequence[str]:
        """Undo `prepare`, and remove any service that is left. Returns the names of what was removed."""

    def fetch(self, project: ComposeProject) -> Sequence[str]:
        """Bring the services' files to where the compose file has them on this machine, if they are elsewhere.

        Histories come first, then the journals, then the shared file, which then has all that they promise. Returns a sentence
        for each service whose files could not be fetched.
        """
        return ()

    def fetch_states(self, project: ComposeProject, target: Path) -> Path | None:
        """Copy the nodes' `state` and `promised` files from other machines to `target/<service>`, and return `target`.

        Returns None if they are in the data directories on this machine.
        """
        return None

    def news(self, project: ComposeProject, place: int, wait: float) -> bytes:
        """What the shared file has from byte `place` on, if it is on other machines; where that is nothing, wait for it."""
        return b""

    # --- one service ---

    def create(self, project: ComposeProject, service: Service) -> None:
        """Create a service and start it."""

    def start(self, project: ComposeProject, name: str) -> None:
        """Start a service that has ended, as it was created; its data is still there. Nothing happens if it is running."""

    def stop(self, project: ComposeProject, name: str, timeout: float = 10.0) -> None:
        """Send SIGTERM to a service if it is running, and SIGKILL if it has not ended after `timeout` seconds."""

    def kill(self, project: ComposeProject, name: str) -> None:
        """Send SIGKILL, to a paused service too."""

    def pause(self, project: ComposeProject, name: str) -> None:
        """Suspend a running service."""

    def unpause(self, project: ComposeProject, name: str) -> None:
        """Resume a paused service."""

    def remove(self, project: ComposeProject, name: str) -> None:
        """Remove a service and its log, running or not; nothing happens if there is none."""

    # --- what services say ---

    def logs(
        self, project: ComposeProject, names: Sequence[str], *, follow: bool, since: float | None, sieve: Sieve | None = None
    ) -> Iterator[LogLine]:
        """What these services wrote since a moment (Unix seconds), in order of time. With `follow`, then what they write.

        That ends when all of them have ended. A service that is restarted or created again is followed further. An engine may
        save work with a `sieve`, which takes whole lines and returns those that somebody needs.
        """

    def last_lines(self, project: ComposeProject, name: str, count: int) -> Sequence[str]:
        """The last lines of a service's log, without reading all of it."""

    def raw_log(self, project: ComposeProject, name: str) -> Iterator[bytes]:
        """A service's log, byte for byte and across restarts, in pieces of any size. Much faster than `logs`."""

    def run(
        self, project: ComposeProject, name: str, command: Sequence[str], stdin: bytes = b"", timeout: float = 10.0
    ) -> Finished:
        """Run a command with the environment of a running service. `<service>:<port>` in it reaches that service."""

    def admin(self, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0) -> dict[str, object]:
        """Send a request to a node's admin socket (docs/PROTOCOL.md), and return its answer."""


def no_such_service(project: ComposeProject, name: str) -> CommandFailed:
    """The error for a service that has not been created."""
    return CommandFailed(f"{name} does not exist in project {project.name}.", "Start the cluster with `votesync up`.")


def already_exists(name: str) -> CommandFailed:
    """The error for a service that somebody else has created meanwhile."""
    return CommandFailed(f"{name} already exists.", "See `votesync ps`, then run the command again.")


def no_response(name: str, timeout: float, hint: str = "See `votesync ps`, or allow more time with --timeout.") -> TimedOut:
    """The error for a service that has a request and does not answer."""
    return TimedOut(f"{name} did not respond within {timeout:g} seconds.", hint)
