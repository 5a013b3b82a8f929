"""A service of the compose file, translated to loopback: its ports, its environment, its command.

Containers reach each other by service name; here every `<service>:<port>` becomes `127.0.0.1:<chosen port>`, and paths inside
the container become those of the directories that are mounted there.
"""

import dataclasses
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from itertools import chain
from pathlib import Path

from node_runtime import platform
from node_runtime.protocol.config import LOCAL_ENGINE_DIR, TLS_VARIABLES, parse_links
from votesync_cli.cluster.engines.base import PortInUse
from votesync_cli.cluster.engines.cluster_id import cluster_id_variables
from votesync_cli.cluster.engines.local.ports import LAST_PORT, address_rewriter
from votesync_cli.cluster.engines.local.state import PortMap, ServiceRecord
from votesync_cli.cluster.project.lasting_ports import list_lasting_ports
from votesync_cli.cluster.project.node_kinds import is_runtime_command
from votesync_cli.cluster.project.peer_addresses import has_direct_peers, make_address_variables
from votesync_cli.cluster.project.services import OUTPUT_VARIABLE, ComposeProject, Service
from votesync_cli.cluster.project.spec import LOOPBACK
from votesync_cli.errors import EnvironmentFault, UsageError, advise_on_taken_port
from votesync_cli.output.advice import format_command
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.programs import run_program

_DEFAULT_PORTS = {"PORT": 5000, "CLUSTER_PORT": 6000}  # plus the node's id
_SECRET_PATH_VARIABLES = (*TLS_VARIABLES, "CLIENT_TOKEN_FILE")
# What a process needs of the caller's environment to find its programs, home, language and scratch space; some
# interpreters do not start without the library paths.
_INHERITED_VARIABLES = ("PATH", "HOME", "USER", "LOGNAME", "LANG", "LC_ALL", "LC_CTYPE", "TZ", "TMPDIR")
_LIBRARY_VARIABLES = ("LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "PYTHONUSERBASE")
_MAX_TMPDIR = 70  # bytes; programs put UNIX sockets there, whose whole path may have about 100


def require_declared_paths(project: ComposeProject) -> None:
    """Refuse nodes that would use the paths and names of their containers on this machine. Raises: UsageError."""
    if project.declared_file:
        raise UsageError(
            f"{OUTPUT_VARIABLE} names a file that the nodes reach through their mounts, so they run only on Docker.",
            "Use --engine docker. Local nodes need a project without that variable (docs/reference/node-contract.md).",
        )
    if project.has_assumed_roles:
        raise UsageError(
            f"The nodes of {project.file.name} have no PEERS, so they run only on Docker.",
            "Use --engine docker, or let them read ID, PEERS, PORT and SHARED_DIR (docs/reference/node-contract.md).",
        )
    for node in project.nodes:
        if node.found_shared_path:
            raise UsageError(
                f"{node.name} has the shared file in {node.found_shared_path}, a path that exists only in its container.",
                f"Use --engine docker, or give it SHARED_DIR={node.found_shared_path} and let it read that variable.",
            )


def _listening_ports(service: Service) -> list[int]:
    """Return the ports that a service listens on, as the compose file names them."""
    if service.role == "links":
        return [address.port for address in parse_links(service.environment["LINKS"]).values()]
    return list(node_ports(service).values())


def node_ports(service: Service) -> dict[str, int]:
    """Return the ports that a node listens on, by variable. Empty for other services."""
    if service.role != "node":
        return {}
    return {name: int(service.environment.get(name) or first + service.id) for name, first in _DEFAULT_PORTS.items()}


def assign_ports(
    services: Sequence[Service], previous: PortMap, reserve: Callable[[int, bool], bool], private_log: str = ""
) -> PortMap:
    """Assign a loopback port to each port that a service listens on: the same number, or the next free one.

    `previous` assignments are kept. Published ports are assigned first, and exactly as in the compose file. `reserve` is called
    with a port and whether it is published. A `private_log` with this name gets lasting client ports.

    Raises: EnvironmentFault if a published port is in use, or no port is left.
    """
    nodes = [service for service in services if service.role != "client"]
    assigned = {node.name: dict(previous.get(node.name, {})) for node in nodes}
    wanted = [(node, port) for node in nodes for port in _listening_ports(node)]
    wanted.sort(key=lambda item: _published_port(*item) is None)
    for node, port in wanted:
        name = node.name
        published = _published_port(node, port)
        if port in assigned[name]:
            continue
        taken = {mapped for ports in (*previous.values(), *assigned.values()) for mapped in ports.values()}
        lasting = list_lasting_ports(private_log, node.id) if private_log and str(port) == str(node.client_port) else []
        candidates = chain(lasting, range(port, LAST_PORT + 1)) if published is None else (published,)
        free = next((number for number in candidates if number not in taken and reserve(number, published is not None)), None)
        if free is None and published is not None:
            raise PortInUse(
                f"Port {published} on {LOOPBACK}, which the compose file publishes, is already in use.",
                advise_on_taken_port(published),
            )
        if free is None:
            raise EnvironmentFault(f"No port on {LOOPBACK} from {port} up is free.", "Stop the programs that use them.")
        assigned[name][port] = free
    return assigned


def _published_port(service: Service, target: int) -> int | None:
    """Return the fixed port under which the compose file publishes `target`, or None."""
    return next((port.published for port in service.ports if port.target == target and port.published), None)


def describe_moved_ports(project: ComposeProject, before: PortMap, now: PortMap) -> str:
    """Return a message about the ports that this `up` had to change or cannot publish, or "".

    A published number is not a change.
    """
    moved = []
    for node in project.nodes:
        for port in node_ports(node).values():
            actual = now[node.name][port]
            if _published_port(node, port) not in {None, actual}:
                return (
                    "Local nodes keep their ports while the cluster exists."
                    f" For the published ones, run {format_command('down')}, then {format_command('up --engine local')}."
                )
            if port in before.get(node.name, {}):
                continue
            published = [mapping.published for mapping in node.ports if mapping.target == port]
            if actual != port and actual not in published:
                moved.append(port)
    if not moved:
        return ""
    if len(moved) == 1:
        return f"Port {moved[0]} is taken, so a node uses another one (see {format_command('ps')})."
    return f"The usual ports are taken, so the nodes use others (see {format_command('ps')})."


def local_environment(project: ComposeProject, service: Service, ports: Mapping[str, Mapping[int, int]]) -> dict[str, str]:
    """Return a service's environment: that of the compose file on loopback, and a few variables of the caller."""
    rewrite = address_rewriter(ports)
    variables = {name: os.environ[name] for name in (*_INHERITED_VARIABLES, *_LIBRARY_VARIABLES) if name in os.environ}
    variables |= {name: rewrite(value) for name, value in service.environment.items()}
    variables |= {variable: str(ports[service.name][port]) for variable, port in node_ports(service).items()}
    if service.role == "node":
        variables["BIND"] = LOOPBACK
        variables |= cluster_id_variables(project)
    variables |= {name: rewrite(value) for name, value in make_address_variables(project, service).items()}
    mounted = {"SHARED_DIR": service.shared_dir, "DATA_DIR": service.mounted_data_dir}
    if marks := service.environment.get("MARKS_DIR"):
        mounted["MARKS_DIR"] = service.host_path(marks)
    for name in _SECRET_PATH_VARIABLES:
        if name in service.environment:
            mounted[name] = service.host_path(service.environment[name])
    temporary = service.host_path(service.environment.get("TMPDIR", ""))
    if temporary is not None and len(os.fsencode(temporary)) <= _MAX_TMPDIR:
        mounted["TMPDIR"] = temporary
    elif temporary is not None:
        variables["TMPDIR"] = tempfile.gettempdir()
    variables |= {variable: str(path) for variable, path in mounted.items() if path is not None}
    variables["PYTHONUNBUFFERED"] = "1"
    if service.runs_votesync:
        variables["PYTHONPATH"] = str(project.source_dir) if project.source_dir else platform.python_path()
    return variables


def add_engine_dir(project: ComposeProject, record: ServiceRecord, directory: Path) -> ServiceRecord:
    """Return the record of a node that takes its peers' addresses from the state file in `directory` (invariant 122).

    Other services stay as they are, and so does a node for which the user has chosen other addresses.
    """
    node = next((node for node in project.nodes if node.name == record.service), None)
    if node is None or not project.node_kind.is_built_in or not has_direct_peers(project, node):
        return record
    return dataclasses.replace(record, environment={**record.environment, LOCAL_ENGINE_DIR: str(directory)})


def local_command(words: Sequence[str], rewrite: Callable[[str], str], *, needs_votesync: bool = True) -> tuple[str, ...]:
    """Return the command with this interpreter instead of the image's, and with addresses on loopback.

    A program of the user's gets the user's own interpreter, which has the packages that it needs.
    """
    program, *arguments = words
    if program in {"python", "python3"} and (needs_votesync or not shutil.which(program)):
        program = sys.executable
    return (program, *map(rewrite, arguments))


def replace_missing_votesync(record: ServiceRecord) -> ServiceRecord:
    """Return the record with this Python and this votesync if those that started the service are gone, or else as it is."""
    python, *arguments = record.command
    if not is_runtime_command(record.command):
        return record
    environment = {**record.environment, "PYTHONPATH": platform.python_path()}
    if (python, record.environment) == (sys.executable, environment) or _has_votesync(python, record.environment):
        return record
    return dataclasses.replace(record, command=(sys.executable, *arguments), environment=environment)


def _has_votesync(python: str, environment: Mapping[str, str]) -> bool:
    with suppress_and_log(OSError):
        return run_program([python, "-P", "-c", "import node_runtime"], env=environment, capture_output=True).returncode == 0
    return False
