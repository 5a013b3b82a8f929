"""`votesync replace`: replace a node whose journal is lost with a new one."""

from typing import Annotated

import typer

from votesync_cli.cluster.deploy.membership import SETTLE_SECONDS, change_members, wait_until_replaceable
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import discard_remote_data, restore_records
from votesync_cli.cluster.engines.cluster_id import record_cluster_id
from votesync_cli.cluster.engines.context import open_project, warn_of_project_above
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.state import Intent
from votesync_cli.cluster.project.typed_names import join_display_names
from votesync_cli.commands.options import timeout_option
from votesync_cli.errors import CommandFailed, UsageError
from votesync_cli.evidence.runs import recorder
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.saving import create_mounted_directories
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.result import Said

NodeArgument = Annotated[list[str], typer.Argument(metavar="NODE", help="An id or a service name.", show_default=False)]
TimeoutOption = Annotated[float, timeout_option("How long to wait for the new node to join.")]


def replace(global_options: GlobalOptions, node: NodeArgument, timeout: TimeoutOption = 60.0) -> Said:
    """Replace a node whose journal is lost: the cluster removes it, and a new one joins with an empty journal.

    Clients keep writing meanwhile. What is left of the old journal is moved aside on its disk. On a swarm, it is erased
    instead, after the node's copy of the file has been saved on this machine. A healthy node is replaced only while all others
    are healthy too.

    Examples:
      votesync replace 2
    """
    warn_of_project_above(global_options)
    with open_project(global_options) as (engine, project):
        service = _find_replaceable_node(project, node)
        restore_records(engine, project)
        diagnose_project(engine, project).require(Intent.START)
        removal.plan_retirement(project, service.name)
        wait_until_replaceable(engine, project, service.id, min(timeout, SETTLE_SECONDS))
        services = engine.observe(project)
        if len(project.nodes) == 1 and sum(current.role == "node" for current in services) == 1:
            problem = "A new node would get its messages from the other nodes, but there are none."
            raise CommandFailed(problem, f"Add one first, with {format_command('up --nodes 2')}.")
        observed = next((current for current in services if current.service == service.name), None)
        if observed is not None and observed.host:
            problem = f": {observed.problem}" if observed.problem else ""
            print_progress(f"Replacing {service.name}, which is on {observed.host}{problem}")

        def recreate_node(removed_id: int) -> None:
            """Recreate the service with an empty journal, once the cluster has removed it from the members."""
            if removed_id != service.id:
                return
            if any(current.service == service.name for current in engine.observe(project)):
                recorder.save_final_log(engine, project, begun, service.name)
            for line in discard_remote_data(engine, project, [service.name]):
                print_progress(line)
            engine.remove(project, service.name)
            removal.retire_journal(project, service.name, removed_id)
            create_mounted_directories(project, [service.data_dir])
            print_progress(f"Creating {service.name}")
            engine.create(project, service)

        with selection.project_lock(project):
            if any(current.cluster_id for current in services):  # the new node needs the same, even if its record was lost
                record_cluster_id(project, services)
            if engine.containers:
                engine.containers.restore_image(project, service)
            begun = recorder.prepare_run_start(
                engine, project, [Operation("recreate", service.name, "node")], is_new_cluster=False
            )
            with recorder.open_run_afterwards(engine, project, {}, begun):
                change_members(engine, project, poll_for(timeout), recreate_node, lost=[service.id])
    facts = {"project": project.name, "service": service.name, "id": service.id}
    return Said("replace", f"Replaced {service.display_name}.", facts)


def _find_replaceable_node(project: ComposeProject, words: list[str]) -> Service:
    name, *others = join_display_names(words, project.all_service_names)
    if others:
        raise UsageError("Only one node can be replaced at a time.", "Name one node.")
    service = project.find_node(name)
    if not project.node_kind.is_built_in:
        hint = f"To start {service.display_name} again, run {format_command(f'restart {service.id}')}."
        raise UsageError("Only votesync's own nodes can be replaced.", hint)
    return service
