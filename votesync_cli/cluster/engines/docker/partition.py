"""Cuts the network between containers of a project, whichever addresses and ports their programs use.

Each container gets a permanent ARP entry for those on the other sides, with a hardware address that nobody has. Packets then
vanish without an error, as in a real partition, and published ports keep working. A short-lived container sets the entries
from inside the same network namespace, so the programs themselves get no privilege.
"""

import contextlib
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from votesync_cli.cluster.engines.base import ACTIVE_STATES
from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.connection import open_api
from votesync_cli.cluster.engines.docker.containers import ContainerFinder
from votesync_cli.cluster.engines.docker.sdk_errors import GONE_STATUSES, translate_sdk_errors
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault

_TIMEOUT = 60.0  # seconds
# The requests are SIOCDARP and SIOCSARP, and the structure is `arpreq` with the flags "complete" and "permanent"; see arp(7).
_SCRIPT = """
import fcntl, socket, struct, sys
cut_before = [line.split()[0] for line in open("/proc/net/arp") if "02:00:00:00:00:00" in line]
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as handle:
    for request, addresses in (0x8953, cut_before), (0x8955, sys.argv[1:]):
        for ip in addresses:
            entry = struct.pack("H2x4s8xH6s8xi32x", socket.AF_INET, socket.inet_aton(ip), 1, bytes([2, 0, 0, 0, 0, 0]), 6)
            fcntl.ioctl(handle, request, entry)
"""


def set_partition(project: ComposeProject, sides: Sequence[Sequence[str]]) -> None:
    """Cut the network between the running services of different `sides`, and restore it within each. They need Python.

    Raises: EnvironmentFault.
    """
    api, _ = open_api(_TIMEOUT)
    with contextlib.closing(api), ThreadPoolExecutor() as pool:
        summaries = ContainerFinder(api).list_ours(project)
        running = {labels.labelled_service(each): each for each in summaries if each["State"] in ACTIVE_STATES}
        groups = [[running[name] for name in side if name in running] for side in sides]
        tasks = []
        for group in groups:
            addresses = [_address_of(project, summary) for other in groups if other is not group for summary in other]
            tasks += [pool.submit(_run_script, api, project, summary, addresses) for summary in group]
        for task in tasks:
            task.result()


def _address_of(project: ComposeProject, summary: Mapping[str, Any]) -> str:
    return str(summary["NetworkSettings"]["Networks"][labels.network_name(project)]["IPAddress"])


def _run_script(api: Any, project: ComposeProject, summary: Mapping[str, Any], addresses: Sequence[str]) -> None:
    """Run the script in the network namespace of a container, from its image, which its program cannot have changed."""
    action = f"change the network of {labels.labelled_service(summary)}"
    request = {
        "Image": summary["ImageID"],
        "Entrypoint": ["python"],
        "Cmd": ["-I", "-c", _SCRIPT, *addresses],
        "User": "0:0",
        "Labels": {labels.PROJECT: project.name, labels.ONEOFF: "True", labels.ROLE: "partition"},  # `down` removes these
        "HostConfig": {"NetworkMode": f"container:{summary['Id']}", "CapDrop": ["ALL"], "CapAdd": ["NET_ADMIN"]},
    }
    with translate_sdk_errors(action):
        container = api.create_container_from_config(request)["Id"]
    try:
        with translate_sdk_errors(action):
            api.start(container)
            if api.wait(container, timeout=_TIMEOUT)["StatusCode"]:
                reason = api.logs(container, tail=1).decode(errors="replace").strip()
                raise EnvironmentFault(f"Could not {action}: {reason}.", "The Docker Engine has to allow NET_ADMIN.")
    finally:
        with translate_sdk_errors(action, ignore=GONE_STATUSES):
            api.remove_container(container, force=True, v=True)
