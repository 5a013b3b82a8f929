"""Translates what the Docker SDK raises into votesync's errors: what is wrong, and what to do.

The Docker Engine describes most problems only in prose, so that is matched; an unknown sentence is passed on as it is.
"""

import contextlib
import re
import traceback
from collections.abc import Collection, Iterator
from typing import NamedTuple

import urllib3.exceptions
from docker.errors import DockerException

from node_runtime import platform
from votesync_cli.cluster.engines.base import PortInUse
from votesync_cli.errors import CommandFailed, EnvironmentFault, VotesyncError, advise_on_taken_port
from votesync_cli.output.advice import add_project_flags
from votesync_cli.support.debug_log import log_suppressed_error

# The end of many hints.
WITHOUT_DOCKER_HINT = "or run without Docker: --engine local"
if not platform.IS_POSIX:
    WITHOUT_DOCKER_HINT = "or use votesync in WSL, where it needs no Docker"

GONE_STATUSES = (404, 409)  # HTTP statuses for a container that does not exist or is being removed
HAS_DEPENDENTS = "has dependent containers which must be removed before it: "  # Podman's words, followed by their IDs
_LIBRARIES = frozenset({"docker", "requests", "urllib3"})
_ERROR_FILE_NOT_FOUND = 2  # error codes of Windows
_ERROR_ACCESS_DENIED = 5


class _PlatformHints(NamedTuple):
    """The parts of messages about the Docker Engine that depend on the operating system."""

    start: str
    endpoint: str  # what the engine listens on
    join_group: str
    restart: str


_POSIX_HINTS = _PlatformHints(
    start="sudo systemctl start docker, or open Docker Desktop",
    endpoint="socket",
    join_group="sudo usermod -aG docker $USER",
    restart="sudo systemctl restart docker, or in Docker Desktop",
)
_WINDOWS_HINTS = _PlatformHints(
    start="open Docker Desktop",
    endpoint="named pipe",
    join_group="net localgroup docker-users %USERNAME% /add, as an administrator",
    restart="in Docker Desktop",
)


class DockerUnusable(EnvironmentFault):
    """votesync cannot work with this Docker Engine. `remedy` is the part of the hint that says how to correct that."""

    def __init__(self, message: str, remedy: str) -> None:
        super().__init__(message, f"{remedy}, {WITHOUT_DOCKER_HINT}.")
        self.remedy = remedy


class FreezeFailed(EnvironmentFault):
    """The kernel could not freeze a container, as happens on cgroup v1 under load; the next try may work."""


class _Translation(NamedTuple):
    """A pattern for an error text of the Docker Engine, and the error that it becomes. The texts may use its groups."""

    pattern: str
    message: str
    hint: str
    error: type[VotesyncError] = EnvironmentFault


_TRANSLATIONS = (
    _Translation(
        r"(?:Bind for |listen tcp\S* |exposing port TCP |failed to bind host port (?:for )?)"
        r"\S*?:(?P<port>\d+)\b(?!\]).*?(?:already allocated|already in use)",
        "Port {port} is already in use.",
        "{port_hint} `send` and `status` need no published port.",
        PortInUse,
    ),
    _Translation(
        r"port is already allocated|address already in use",
        "A published port is already in use.",
        "Publish another one (`up --publish PORT`, or in `ports` if you wrote that), or none: `send` and `status` need none.",
        PortInUse,
    ),
    _Translation(
        r"non-overlapping IPv4 address pool|address pools have been fully subnetted",
        "Docker has no address range left for another network.",
        "Remove unused networks (docker network prune), or extend default-address-pools in Docker's daemon.json.",
    ),
    _Translation(
        r"no space left on device",
        "The Docker Engine's disk is full.",
        "`docker system df` shows what takes up the space, `docker system prune` frees some.",
    ),
    _Translation(
        r'container name "/?(?P<name>[^"]+)" is already in use by (?:container )?"?(?P<id>[0-9a-f]{12})',
        "The container name {name} is taken by container {id}, which is not part of this project.",
        "Remove it (docker rm -f {id}), or {rename}.",
    ),
    _Translation(
        r"network (?:with )?name (?P<name>\S+) already (?:exists|used)",
        "A network named {name} exists, but it does not belong to this project.",
        "Remove it (docker network rm {name}), or give the project another name (-p NAME).",
    ),
    _Translation(
        HAS_DEPENDENTS + r"(?P<id>[0-9a-f]{12})",
        "Podman does not remove a container of the cluster, because container {id} depends on it.",
        "Run `podman-compose down` first, or remove that container (podman rm -f {id}).",
    ),
    _Translation(
        r"swarm does not have a leader",
        "More than half of the swarm's managers have to be up for this, and they are not.",
        "Bring them back. If they are gone for good, see docs/guides/backup.md#lost-journals.",
    ),
    _Translation(
        r"this node is not a swarm manager",
        "This Docker Engine manages a swarm, but creates no network for it, as happens after `--force-new-cluster`.",
        "Restart Docker on its host: sudo systemctl restart docker.",
    ),
    _Translation(
        r"(?:Mounts denied|path .* is not shared from the host).*",
        "Docker Desktop has no access to this directory.",
        "Share it under Settings > Resources > File sharing, or move the project below your home directory.",
    ),
    _Translation(
        r"invalid mount path: '(?P<path>[A-Z]:[^']*)' mount path must be absolute",
        "The Docker Engine does not support Windows paths such as {path}.",
        "Use Docker Desktop, or set COMPOSE_CONVERT_WINDOWS_PATHS=1 for an engine that finds drive C: at /c.",
    ),
    _Translation(
        r"logging driver does not support reading",
        "The container's log driver keeps no log that votesync can read.",
        "Remove `logging` from the compose file, or set its driver to json-file, and run `votesync up`.",
    ),
    _Translation(
        r"(?P<reason>unknown log opt '.*?' for \S+ log driver|logger: no log driver named '.*?'|"
        r"failed to initialize logging driver: .*[^.\s])",
        "Docker cannot log as the compose file says: {reason}.",
        "Fix `logging` in the compose file.",
    ),
    _Translation(
        r"bind source path does not exist: (?P<path>.*\S)",
        "The Docker Engine cannot find the directory {path}.",
        f"A remote engine has no access to this machine's files: use a local one, {WITHOUT_DOCKER_HINT}.",
    ),
    _Translation(
        r"(?:cannot allocate memory|out of memory)",
        "There is not enough memory for another container.",
        "Free some memory, or start fewer nodes (--nodes).",
    ),
    _Translation(
        r"invalid bind address (?:protocol|format)",
        "DOCKER_HOST is not the address of a Docker Engine.",
        "Set it to something like unix:///var/run/docker.sock, or unset it",
        DockerUnusable,
    ),
    _Translation(
        r"minimum memory limit allowed is (?P<minimum>\w+)",
        "The compose file gives a service less memory than the minimum of {minimum}.",
        "Raise its `mem_limit`.",
    ),
    _Translation(
        r"unable to freeze",
        "The kernel was unable to freeze the container.",
        "Try again when the machine is less busy.",
        FreezeFailed,
    ),
    _Translation(r"is already paused", "It is already paused.", "Resume it with `votesync unpause all`.", CommandFailed),
    _Translation(r"is not paused", "It is not paused.", "Nothing needs to be done.", CommandFailed),
    _Translation(r"is paused|paused container", "It is paused.", "Resume it with `votesync unpause all`.", CommandFailed),
    _Translation(r"is not running", "It is not running.", "Start it with `votesync start all`.", CommandFailed),
    _Translation(r"no such container", "It no longer exists.", "Start the cluster with `votesync up`.", CommandFailed),
)


def known_error(text: str, action: str, fixed_names: Collection[str] = ()) -> VotesyncError | None:
    """Return the error for a known error text of the engine, or None. `fixed_names` are the values of `container_name`."""
    for translation in _TRANSLATIONS:
        match = re.search(translation.pattern, text, re.IGNORECASE | re.DOTALL)
        if match:
            groups = {name: value or "" for name, value in match.groupdict().items()}
            groups["rename"] = "give the project another name (-p NAME)"
            if groups.get("name") in fixed_names:
                groups["rename"] = "change or delete that `container_name` in the compose file"
            if "port" in groups:
                groups["port_hint"] = advise_on_taken_port(int(groups["port"]))
            message = translation.message.format(**groups)
            if translation.error is CommandFailed:
                message = f"Docker could not {action}: {message[0].lower()}{message[1:]}"
            return translation.error(message, add_project_flags(translation.hint.format(**groups)))
    return None


def error_from_text(text: str, action: str) -> VotesyncError:
    """Return the error for any error text of the engine. `action` says what failed, such as "start client_1"."""
    reason = " ".join(text.split()).rstrip(".") or "no reason given"
    unknown = DockerUnusable(f"Docker could not {action}: {reason}.", "Check the engine (docker info) and its log")
    return known_error(text, action) or unknown


def error_from_exception(error: BaseException, action: str, address: str = "") -> VotesyncError:
    """Return the error for an exception of the SDK or of the libraries below it."""
    for cause in _exception_chain(error):
        if explanation := getattr(cause, "explanation", None):
            return error_from_text(str(explanation), action)
        if unreachable := _connection_error(cause, address):
            return unreachable
    if isinstance(error, DockerException | OSError):
        return error_from_text(str(error), action)
    return error_from_text(f"{type(error).__name__}: {error}", action)


@contextlib.contextmanager
def translate_sdk_errors(action: str, ignore: Collection[int] = (), address: str = "") -> Iterator[None]:
    """Turn the SDK's exceptions into errors of `votesync_cli.errors`. An HTTP status in `ignore` only ends the block.

    Raises: EnvironmentFault, CommandFailed.
    """
    try:
        yield
    except Exception as error:
        if not is_sdk_failure(error):
            raise
        is_gone = "no such container" in str(error)  # Podman says so with the status 500 if it has only just been removed
        if (404 if is_gone else getattr(error, "status_code", None)) not in ignore:
            raise error_from_exception(error, action, address) from None
        log_suppressed_error()


def is_sdk_failure(error: Exception) -> bool:
    """Return whether an exception comes from the SDK or the libraries below it, and is not a bug in votesync.

    The SDK's exceptions have no common base: it also raises RuntimeError, ValueError, plain Exception and those of pywin32.
    """
    if isinstance(error, VotesyncError):
        return False
    if isinstance(error, DockerException | OSError | urllib3.exceptions.HTTPError):  # those of requests are OSErrors
        return True
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_tb(error.__traceback__))
    return any(module.partition(".")[0] in _LIBRARIES for module in modules)


def _connection_error(cause: BaseException, address: str) -> EnvironmentFault | None:
    where = f" at {address}" if address else ""
    hints = _POSIX_HINTS if platform.IS_POSIX else _WINDOWS_HINTS
    code = getattr(cause, "winerror", None)  # the error of a named pipe is not an OSError
    prefix = f"Cannot connect to the Docker Engine{where}"
    if isinstance(cause, FileNotFoundError) or code == _ERROR_FILE_NOT_FOUND:
        return DockerUnusable(f"{prefix}: the {hints.endpoint} does not exist.", f"Start it ({hints.start})")
    if isinstance(cause, PermissionError) or code == _ERROR_ACCESS_DENIED:
        return DockerUnusable(f"{prefix}: permission denied.", f"Join its group ({hints.join_group}, then log in again)")
    if isinstance(cause, ConnectionError | EOFError):
        return DockerUnusable(f"{prefix}: the connection failed.", f"Start it ({hints.start})")
    if isinstance(cause, TimeoutError) or "Timeout" in type(cause).__name__:
        return DockerUnusable(f"The Docker Engine{where} did not respond in time.", f"Restart it ({hints.restart})")
    return None


def _exception_chain(error: BaseException) -> Iterator[BaseException]:
    """Yield the exception and its causes, which the SDK hides in `args`, `reason`, `__cause__` or `__context__`."""
    causes = [error]
    for cause in causes:  # the list grows during the loop
        yield cause
        candidates = (*cause.args, getattr(cause, "reason", None), cause.__cause__, cause.__context__)
        causes += [item for item in candidates if isinstance(item, BaseException) and item not in causes]
