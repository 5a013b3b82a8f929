"""Tells clients how many of them a command starts, so that they wait for each other and for nobody else."""

from collections.abc import Collection

from node_runtime.protocol.config import find_group_file
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.progress import print_note


def announce_client_group(engine: Engine, project: ComposeProject, names: Collection[str]) -> None:
    """Leave the size of the group in a file for each client among these services, which are about to be started."""
    if engine.hosts:
        return  # clients on several hosts do not wait for each other
    group = [client for client in project.own_clients if client.name in names and "CLIENTS" in client.environment]
    paths = [find_group_file(client.shared_dir, client.id) for client in group if client.shared_dir is not None]
    try:
        for path in paths:
            if path.parent.is_dir():  # otherwise no client has run yet, and all of them start now
                write_file(path, f"{len(group)}\n")
    except EnvironmentFault as error:
        print_note(f"The clients may wait a few seconds for clients that do not start. {error.message}")
