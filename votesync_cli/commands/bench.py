"""`votesync bench`: how many messages per second the running cluster acknowledges, and how long each one takes.

One process next to a node (`docker exec`, or on loopback) sends the load to all nodes. The live table shows how fast the
shared file grows. For nodes in an image of the user's, that process runs on this machine.
"""

import contextlib
import secrets
import sys
from collections.abc import Sequence
from typing import Annotated

import typer

from votesync_cli.cluster.engines.base import Engine, ExecResult
from votesync_cli.cluster.engines.context import is_remote, open_project, running_nodes, warn_of_project_above
from votesync_cli.cluster.engines.node_status import wait_for_client_ports
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.commands.options import parse_duration_option
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.load_here import forward_to_node, run_load_generator
from votesync_cli.output.progress import print_progress
from votesync_cli.result import CommandResult
from votesync_cli.views.bench.figures import LoadPlan, build_bench_result, parse_load_report
lazy from votesync_cli.views.bench.live_table import live_table

ClientsOption = Annotated[int, typer.Option("--clients", metavar="N", help="Number of sessions, spread over the nodes.")]
InFlightOption = Annotated[int, typer.Option("--in-flight", metavar="N", help="Unacknowledged messages per session.")]
SizeOption = Annotated[int, typer.Option("--size", metavar="BYTES", help="Length of a message.")]
ForOption = Annotated[
    float, typer.Option("--for", metavar="DURATION", parser=parse_duration_option, help="How long to measure.")
]
HistoryOption = Annotated[
    bool, typer.Option("--history/--no-history", help="Keep a history, so that `votesync verify` can check the messages.")
]

TIMEOUT_MARGIN = 30.0  # seconds allowed for starting and ending the load


def bench(
    global_options: GlobalOptions,
    clients: ClientsOption = 5,
    in_flight: InFlightOption = 1,
    size: SizeOption = 16,
    for_: ForOption = 10.0,
    history: HistoryOption = True,
) -> CommandResult:
    """Measure how many messages per second the running cluster acknowledges, and how long each one takes.

    The messages stay in output.txt, in sessions named bench-*. The exit code is 1 if it is unknown whether some message
    was written.

    Examples:
      votesync bench --clients 10 --for 5s
    """
    plan = LoadPlan(clients, in_flight, size, for_, history)
    warn_of_project_above(global_options)
    with open_project(global_options) as (engine, project):
        project.require_protocol()
        nodes = running_nodes(engine, project)
        wait_for_client_ports(engine, project)
        if len(nodes) < len(project.nodes):
            print_progress(f"{len(nodes)} of {len(project.nodes)} nodes are running.")
        with _show_live_table(project, plan.seconds, global_options):
            result = _generate_load(engine, project, nodes, plan)
    report = parse_load_report(result.code, result.stdout, result.stderr)
    writer = nodes[0].environment.get("WRITER", "turns")
    return build_bench_result(project.name, len(nodes), writer, report, has_writer=project.node_kind.is_built_in)


def _generate_load(engine: Engine, project: ComposeProject, nodes: Sequence[Service], plan: LoadPlan) -> ExecResult:
    """Run the load generator beside the first node if that has votesync's image, and otherwise on this machine."""
    name = f"bench-{secrets.token_hex(3)}"
    timeout = plan.seconds + TIMEOUT_MARGIN
    if project.node_kind.has_admin_socket and not project.settings.get("node_image"):
        command = plan.command_line({node.id: node.client_address for node in nodes}, name)
        try:
            return engine.run_command(project, nodes[0].name, command, timeout)
        except KeyboardInterrupt:  # Ctrl-C does not reach a process in a container
            print_progress(f"The load may keep writing to the file until its {plan.seconds:g}s are over.")
            raise
    with contextlib.ExitStack() as stack:
        addresses = {node.id: stack.enter_context(forward_to_node(engine, project, node)) for node in nodes}
        return run_load_generator(project, plan.command_line(addresses, name), timeout)


def _show_live_table(
    project: ComposeProject, seconds: float, global_options: GlobalOptions
) -> contextlib.AbstractContextManager[object]:
    """Return a context that shows how fast the shared file grows, if it is on this machine and stderr is a terminal."""
    if global_options.json or not global_options.can_redraw or not sys.stderr.isatty() or is_remote(global_options, project):
        return contextlib.nullcontext()
    return live_table(project, seconds, color=global_options.color)
