"""Finds the ports on which a local node listens."""

from __future__ import annotations

import contextlib

import psutil

from votesync_cli.cluster.engines.local.processes import suppress_exited


def list_listening_ports(pid: int) -> set[int] | None:
    """Return the TCP ports on which a process or its children listen; None if the system does not allow the query."""
    sockets = []
    try:
        with suppress_exited():
            process = psutil.Process(pid)
            for member in (process, *process.children(recursive=True)):
                sockets += member.net_connections("tcp")
    except psutil.Error:
        return None
    return {sock.laddr[1] for sock in sockets if sock.status == psutil.CONN_LISTEN and sock.laddr}


def unexpected_ports(pid: int) -> list[int]:
    """Return the TCP ports on which a process or its children listen, except PORT and CLUSTER_PORT of its environment.

    The list is empty if the process has ended or the system does not allow the query.
    """
    with suppress_exited(), contextlib.suppress(psutil.Error):
        environment = psutil.Process(pid).environ()
        expected = {environment.get("PORT"), environment.get("CLUSTER_PORT")}
        return sorted(port for port in list_listening_ports(pid) or () if str(port) not in expected)
    return []
