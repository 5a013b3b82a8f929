"""Finds the ports on which a local node listens although it was not configured to."""

from __future__ import annotations

import contextlib

import psutil

from votesync_cli.cluster.engines.local.processes import suppress_exited


def unexpected_ports(pid: int) -> list[int]:
    """Return the TCP ports on which a process or its children listen, except PORT and CLUSTER_PORT of its environment.

    The list is empty if the process has ended or the system does not allow the query.
    """
    with suppress_exited(), contextlib.suppress(psutil.Error):
        process = psutil.Process(pid)
        environment = process.environ()
        sockets = []
        for member in (process, *process.children(recursive=True)):
            sockets += member.net_connections("tcp")
        expected = {environment.get("PORT"), environment.get("CLUSTER_PORT")}
        listening = {sock.laddr[1] for sock in sockets if sock.status == psutil.CONN_LISTEN and sock.laddr}
        return sorted(port for port in listening if str(port) not in expected)
    return []
