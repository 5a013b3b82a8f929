"""Finds the ports on which a local node listens although it was not told to."""

from __future__ import annotations

import psutil


def unexpected_ports(pid: int) -> list[int]:
    """Return the TCP ports on which a process or its children listen, except PORT and CLUSTER_PORT of its environment.

    The list is empty if the process has ended or the system does not tell.
    """
    try:
        process = psutil.Process(pid)
        environment = process.environ()
        sockets = [found for member in (process, *process.children(recursive=True)) for found in member.net_connections("tcp")]
    except psutil.Error:
        return []
    expected = {environment.get("PORT"), environment.get("CLUSTER_PORT")}
    listening = {found.laddr[1] for found in sockets if found.status == psutil.CONN_LISTEN and found.laddr}
    return sorted(port for port in listening if str(port) not in expected)
