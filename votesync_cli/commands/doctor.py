"""`votesync doctor`: what is installed on this machine, what is missing, and how to fix it."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from node_runtime import platform
from votesync_cli.common import Common
from votesync_cli.engines import choice
from votesync_cli.engines.context import compose_file, read_project
from votesync_cli.engines.local.ports import is_free
from votesync_cli.errors import VotesyncError, importing
from votesync_cli.programs import output_of
from votesync_cli.project import project_files
from votesync_cli.project.spec import CLIENT_PORT, DEFAULT_BASE_IMAGE, PEER_PORT
from votesync_cli.result import Answer, Table, plural

LEAST_FREE = 512 * 1024 * 1024  # bytes: an image, five journals and some reserve
PORTS = 5


@dataclass(frozen=True, slots=True)
class Check:
    """The result of one check; `mend` is the solution. Only a check that is `needed` makes `doctor` fail."""

    name: str
    ok: bool
    found: str  # a field of --json
    mend: str = ""
    needed: bool = True

    def cells(self) -> tuple[str, ...]:
        """Its row."""
        state = "ok" if self.ok else "MISSING" if self.needed else "absent"
        return self.name, state, self.found, "" if self.ok else self.mend


def doctor(common: Common) -> Answer:
    """Check Python, Docker, the directory, the disk and the ports. The exit code is 4 if a requirement is missing.

    Examples:
      votesync doctor --engine swarm    also its hosts and their ports
    """
    directory = compose_file(common).parent
    machine = [_python(), _platform(), _venv(), _docker(common), _compose()]
    project = [_directory(directory), _disk(directory), _ports(), _file(common)]
    return checklist([*machine, *project, *(_hosts() if common.engine == "swarm" else ())])


def checklist(checks: Sequence[Check]) -> Answer:
    """A row for each check."""
    table = Table(("check", "state", "found", "fix"), tuple(check.cells() for check in checks))
    lacking = any(check.needed and not check.ok for check in checks)
    return Answer((table,), [asdict(check) for check in checks], 4 if lacking else 0)


def _python() -> Check:
    version = ".".join(str(part) for part in sys.version_info[:3])
    return Check("python", sys.version_info >= (3, 11), f"{version} at {sys.executable}", "Install Python 3.11 or newer.")


def _platform() -> Check:
    """Which engines can run here; docs/PLATFORMS.md says how each was tried."""
    engines = "containers and local processes" if platform.IS_POSIX else "containers; local processes need WSL"
    return Check("platform", True, f"{platform.name()}: {engines}", needed=False)


def _venv() -> Check:
    from importlib.util import find_spec

    ok = find_spec("venv") is not None and find_spec("ensurepip") is not None
    package = f"python{sys.version_info.major}.{sys.version_info.minor}-venv"
    detail = "can create environments" if ok else "ensurepip is missing"
    return Check("venv", ok, detail, f"sudo apt install {package}", needed=False)


def _docker(common: Common) -> Check:
    needed = common.engine == "docker" or not platform.IS_POSIX  # where there is no other engine
    try:
        choice.connect_engine("docker").close()
    except VotesyncError as error:
        mend = error.hint if needed else f"{error.hint} The local engine works without it."
        return Check("docker", False, error.message, mend, needed)
    return Check("docker", True, "the daemon is running", needed=needed)


def _compose() -> Check:
    for command in ("docker compose", "docker-compose"):
        if version := output_of([*command.split(), "version", "--short"], 10):
            return Check("compose", True, f"{command} {version}", needed=False)
    install = "sudo apt install docker-compose-plugin (or docker-compose)"
    mend = f"{install if platform.name() in {'Linux', 'WSL'} else 'Docker Desktop has it'}. votesync works without it."
    return Check("compose", False, "neither docker compose nor docker-compose is installed", mend, needed=False)


def _directory(directory: Path) -> Check:
    uid, gid = project_files.person()
    for path in (directory, directory / "shared_data", directory / ".votesync"):
        mend = f"sudo chown -R {uid}:{gid} '{path}'" if platform.IS_POSIX else "Use a directory below your own."
        if path.exists() and not os.access(path, os.W_OK | os.X_OK):
            return Check("directory", False, f"{path} is not writable", mend)
        if path.exists() and path.stat().st_uid != uid and not platform.is_root():
            return Check("directory", False, f"{path} belongs to user {path.stat().st_uid}", mend)
    return Check("directory", True, f"{directory} is writable")


def _disk(directory: Path) -> Check:
    free = shutil.disk_usage(directory).free
    return Check("disk", free >= LEAST_FREE, f"{free / 1024**3:.1f} GiB free", "Free some space, or use another disk.")


def _ports() -> Check:
    ports = [*range(CLIENT_PORT, CLIENT_PORT + PORTS), *range(PEER_PORT, PEER_PORT + PORTS)]
    taken = [str(port) for port in ports if not is_free(port)]
    free = f"{CLIENT_PORT} to {CLIENT_PORT + PORTS - 1} and {PEER_PORT} to {PEER_PORT + PORTS - 1} are free on 127.0.0.1"
    detail = f"{', '.join(taken)} are in use on 127.0.0.1; votesync picks others" if taken else free
    return Check("ports", True, detail, needed=False)


def _hosts() -> list[Check]:
    """Each host of the swarm, and what the others and this machine cannot reach there."""
    with importing():
        from votesync_cli.engines.swarm.examine import examine

    image = os.environ.get("VOTESYNC_BASE_IMAGE") or DEFAULT_BASE_IMAGE
    mend = "Open the port in the firewalls between these hosts: docs/HOSTS.md lists all that are needed."
    try:
        hosts = examine(image)
    except VotesyncError as error:
        return [Check("swarm", False, error.message, error.hint)]
    good = "reached by this machine and by all hosts"
    return [Check(f"host {name}", not problems, "; ".join(problems) or good, mend) for name, problems in hosts.items()]


def _file(common: Common) -> Check:
    path = compose_file(common)
    if not path.exists():
        return Check("compose file", True, f"no {path.name} yet; `votesync up` writes one", needed=False)
    try:
        project = read_project(common)
    except VotesyncError as error:
        return Check("compose file", False, error.message, error.hint)
    detail = f"{path.name}: {plural(len(project.nodes), 'node')}, {plural(len(project.clients), 'client')}"
    return Check("compose file", True, detail)
