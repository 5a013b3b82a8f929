"""Finds the ports on which a local node listens."""

import socket
from collections.abc import Mapping

import psutil

from votesync_cli.cluster.engines.local.processes import suppress_exited
from votesync_cli.cluster.engines.open_ports import OpenPorts, OpenSocket, find_peer_ports
from votesync_cli.cluster.project.services import Service
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log


def list_sockets(pid: int) -> set[OpenSocket] | None:
    """Return the sockets of a process and its children; None if the system does not allow the query."""
    found = []
    try:
        with suppress_exited():
            process = psutil.Process(pid)
            for member in (process, *process.children(recursive=True)):
                with suppress_exited():
                    found += member.net_connections("inet")
    except psutil.Error:
        log_suppressed_error()
        return None
    sockets = set()
    for each in found:
        if each.laddr and each.status == psutil.CONN_LISTEN:
            sockets.add(OpenSocket("tcp", *each.laddr))
        elif each.laddr and each.status == psutil.CONN_ESTABLISHED:
            sockets.add(OpenSocket("connection", *each.laddr))
        elif each.laddr and each.type == socket.SOCK_DGRAM and not each.raddr:
            sockets.add(OpenSocket("udp", *each.laddr))
    return sockets


def read_process_ports(pid: int | None, node: Service, environment: Mapping[str, str]) -> OpenPorts | None:
    """Return the sockets of a service that was started with this `environment`. `pid` is None if it does not run."""
    sockets = set() if pid is None else list_sockets(pid)
    if sockets is None:
        return None
    peer_ports = find_peer_ports(environment.get("PEERS", ""), environment.get("CLUSTER_PORT", ""))
    usual_port = int(environment["PORT"]) if node.role == "node" else 0
    return OpenPorts(frozenset(sockets), usual_port, "PORT" in node.environment, "process", peer_ports)


def unexpected_ports(pid: int) -> list[int]:
    """Return the TCP ports on which a process or its children listen, except PORT and CLUSTER_PORT of its environment.

    The list is empty if the process has ended or the system does not allow the query.
    """
    with suppress_exited(), suppress_and_log(psutil.Error):
        environment = psutil.Process(pid).environ()
        expected = {environment.get("PORT"), environment.get("CLUSTER_PORT")}
        listening = {each.port for each in list_sockets(pid) or () if each.kind == "tcp"}
        return sorted(port for port in listening if str(port) not in expected)
    return []
