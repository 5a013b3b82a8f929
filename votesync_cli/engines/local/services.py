"""A service of the compose file, translated to loopback: its ports, its environment, its command.

Containers reach each other by service name; here every `<service>:<port>` becomes `127.0.0.1:<chosen port>`, and paths inside
the container become those of the directories that are mounted there.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import node_runtime
from node_runtime.protocol.config import TLS_VARIABLES, parse_links
from votesync_cli.engines.local.ports import LAST_PORT, rewriter
from votesync_cli.engines.local.state import Ports
from votesync_cli.errors import EnvironmentFault
from votesync_cli.project.services import ComposeProject, Service
from votesync_cli.project.spec import LOOPBACK

_DEFAULT_PORTS = {"PORT": 5000, "CLUSTER_PORT": 6000}  # plus the node's id
_KEYS = (*TLS_VARIABLES, "CLIENT_TOKEN_FILE")
# What a process needs of the caller's environment to find its programs, home, language and scratch space; some
# interpreters do not start without the library paths.
_PASSED_ON = ("PATH", "HOME", "USER", "LOGNAME", "LANG", "LC_ALL", "LC_CTYPE", "TZ", "TMPDIR")
_LIBRARIES = ("LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH")


def _listens_on(service: Service) -> list[int]:
    """The ports that a service listens on, as the compose file names them."""
    if service.role == "links":
        return [address.port for address in parse_links(service.environment["LINKS"]).values()]
    return list(own_ports(service).values())


def own_ports(service: Service) -> dict[str, int]:
    """Variable -> port, for the ports a node listens on; empty for a client."""
    if service.role != "node":
        return {}
    return {name: int(service.environment.get(name) or first + service.id) for name, first in _DEFAULT_PORTS.items()}


def assign_ports(services: Sequence[Service], previous: Ports, take: Callable[[int, bool], bool]) -> Ports:
    """A port on loopback for each port a node listens on: the same number or the next free one; known ones stay.

    Published ports come first and are exactly what the compose file says. `take` reserves a port, which may be a published one.

    Raises: EnvironmentFault where a published port is taken, or none is left.
    """
    nodes = [service for service in services if service.role != "client"]
    assigned = {node.name: dict(previous.get(node.name, {})) for node in nodes}
    wanted = [
        (next((public.published for public in node.ports if public.target == port and public.published), None), port, node.name)
        for node in nodes
        for port in _listens_on(node)
    ]
    for exact, port, name in sorted(wanted, key=lambda item: item[0] is None):
        if port in assigned[name]:
            continue
        taken = {mapped for ports in (*previous.values(), *assigned.values()) for mapped in ports.values()}
        candidates = range(port, LAST_PORT + 1) if exact is None else (exact,)
        free = next((number for number in candidates if number not in taken and take(number, exact is not None)), None)
        if free is None and exact is not None:
            raise EnvironmentFault(
                f"Port {exact} on {LOOPBACK}, which the compose file publishes, is already in use.",
                f"Stop the program that uses it (`ss -ltnp 'sport = :{exact}'` shows it), or publish another port.",
            )
        if free is None:
            raise EnvironmentFault(f"No port on {LOOPBACK} from {port} up is free.", "Stop the programs that use them.")
        assigned[name][port] = free
    return assigned


def moved_ports(project: ComposeProject, before: Ports, now: Ports) -> str:
    """A sentence on the ports that had to change in this `up`, or ""; published under another number is not changed."""
    moved = [
        f"{port} ({node.name} uses {now[node.name][port]})"
        for node in project.nodes
        for port in own_ports(node).values()
        if port not in before.get(node.name, {})
        and now[node.name][port] not in {port, *(public.published for public in node.ports if public.target == port)}
    ]
    more = f" and {len(moved) - 1} more; `votesync ps` shows the addresses" if len(moved) > 1 else ""
    return f"Some ports are in use: {moved[0]}{more}." if moved else ""


def environment(service: Service, ports: Mapping[str, Mapping[int, int]]) -> dict[str, str]:
    """What the service's process is told: the compose file's environment on loopback, and little of the caller's."""
    rewrite = rewriter(ports)
    variables = {name: os.environ[name] for name in (*_PASSED_ON, *_LIBRARIES) if name in os.environ}
    variables |= {name: rewrite(value) for name, value in service.environment.items()}
    variables |= {variable: str(ports[service.name][port]) for variable, port in own_ports(service).items()}
    variables |= {"BIND": LOOPBACK} if service.role == "node" else {}
    mounted = {"SHARED_DIR": service.shared_dir, "DATA_DIR": service.data_dir}
    if marks := service.environment.get("MARKS_DIR"):
        mounted["MARKS_DIR"] = service.host_path(marks)
    mounted |= {name: service.host_path(service.environment[name]) for name in _KEYS if name in service.environment}
    variables |= {variable: str(path) for variable, path in mounted.items() if path is not None}
    variables["PYTHONUNBUFFERED"] = "1"
    return variables if service.is_foreign else variables | {"PYTHONPATH": str(Path(node_runtime.__path__[0]).resolve().parent)}


def command(words: Sequence[str], rewrite: Callable[[str], str], *, is_foreign: bool = False) -> tuple[str, ...]:
    """The command with this interpreter in the place of the image's, and with addresses on loopback.

    A program that `is_foreign` gets the user's own interpreter, which has the packages that it needs.
    """
    program, *arguments = words
    if program in {"python", "python3"} and not (is_foreign and shutil.which(program)):
        program = sys.executable
    return (program, *map(rewrite, arguments))
