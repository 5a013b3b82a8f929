"""`votesync access`: one file that lets a client on any machine use the cluster."""

import json
import os
import stat
import sys
from dataclasses import replace
from typing import Annotated

import typer

from node_runtime import platform
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.cluster_id import do_nodes_tell_id, read_id_for_clients
from votesync_cli.cluster.engines.context import in_current_directory, open_project, read_project
from votesync_cli.cluster.project.state import Intent
from votesync_cli.errors import CommandFailed
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.client_access import list_access_addresses, read_client_keys
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.output.advice import format_command, format_command_line
from votesync_cli.output.progress import print_progress
from votesync_cli.result import CommandResult, FileContent
from votesync_cli.support.debug_log import suppress_and_log

HostOption = Annotated[
    str | None,
    typer.Option("--host", metavar="NAME", help="Name or address under which others reach this machine; default: detected."),
]
HereOption = Annotated[
    bool, typer.Option("--here", help="For programs on this machine: also say where the shared file and the histories are.")
]


def access(global_options: GlobalOptions, host: HostOption = None, here: HereOption = False) -> CommandResult:
    """Print what a client on any machine needs: addresses, certificate and tokens. Anyone who has these can write and read.

    Save the output in a file, and keep that file secret. Give it to `votesync send --access FILE`,
    `votesync file --access FILE` or `votesync.open(FILE)`. For write-only access, set its field "read_token" to null. For
    read-only access, set "token" to null.

    Examples:
      votesync access > team.votesync
      votesync access --host lab.example.org > team.votesync
    """
    with open_project(_infer_project(global_options) if here else global_options) as (engine, project):
        if here:  # for `votesync.open()`
            project.require_protocol()
        is_open = bool(project.exposed_services) and not engine.is_loopback_only and not here
        services = engine.observe_with_ports(project)
        nodes = dict(list_access_addresses(project, services, host, is_open=is_open))
        if not services:
            diagnosis = diagnose_project(engine, project, observed=services)
            hint = str(diagnosis) if diagnosis.prevents(Intent.WAIT) else f"Start one: {format_command_line('up')}"
            raise CommandFailed(f"Project {project.name} has no cluster.", hint)
    if not nodes:
        remedy = f"publish them on this machine: {format_command_line('up --publish 5100')}"
        if project.node_kind.is_hand_written:
            remedy = f"publish each node's PORT under `ports` in {project.file.name}."
        hint = f"Start them with {format_command('up')}, or {remedy}"
        raise CommandFailed("No node has an address that clients can use.", hint)
    if not is_open and not here and not project.node_kind.is_built_in:  # they have no TLS, which `--listen` would turn on
        print_progress("These addresses work on this machine only.")
    elif not is_open and not here:
        steps = ["down", "up --engine docker --listen 0.0.0.0"] if engine.is_loopback_only else ["up --listen 0.0.0.0"]
        commands = " and ".join(map(format_command, steps))
        print_progress(f"These addresses work on this machine only. To let others connect, run {commands}.")
    facts: dict[str, object] = {
        "cluster": project.cluster,
        "cluster_id": read_id_for_clients(project, services),
        "nodes_tell_id": do_nodes_tell_id(project, services),
        "nodes": nodes,
        "authority": None,
        "token": None,
        "read_token": None,
    }
    if engine.name == "docker" and not here and all(address.startswith("127.") for address in nodes.values()):
        facts["nodes_in_containers"] = {str(node.id): node.client_address for node in project.nodes}
    if project.is_secured:
        facts |= read_client_keys(project)._asdict()
        _make_stdout_private()
    if here:
        facts |= {} if engine.hosts else {"output": str(project.output), "built_in": project.node_kind.is_built_in}
        facts["history"] = str(engine.find_history_dir(project))
    return CommandResult([FileContent(json.dumps(facts, indent=2))], [facts])


def _infer_project(global_options: GlobalOptions) -> GlobalOptions:
    """Select the only cluster that runs from this directory, whatever its name, since a program cannot pass `-p`."""
    global_options = in_current_directory(global_options)  # a program names a directory, and must not get another one
    project = read_project(global_options)
    is_named = (
        global_options.project is not None
        or os.environ.get("COMPOSE_PROJECT_NAME")
        or selection.recorded_engine(project) is not None
    )
    others = [] if is_named else selection.other_projects(project)
    return replace(global_options, project=others[0]) if len(others) == 1 else global_options


def _make_stdout_private() -> None:
    """If stdout is a new file (`> team.votesync`), make it private to the user, because it will contain the token."""
    with suppress_and_log(OSError, ValueError):  # stdout is not a file
        status = os.fstat(sys.stdout.fileno())
        if stat.S_ISREG(status.st_mode) and not status.st_size and platform.IS_POSIX:
            os.fchmod(sys.stdout.fileno(), 0o600)
