"""`votesync top` and `votesync who`: the nodes' own status, and the last seconds of their vote logs."""

import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated

import typer

from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import last_lines, open_project
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.commands.options import AnswerTimeoutOption
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.stall import describe_stall
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.streams import stop_if_output_is_closed
from votesync_cli.result import CommandResult
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.readers.unanswered import find_unanswered
from votesync_cli.views.top.custom_writer import build_custom_who_result
from votesync_cli.views.top.snapshot import ClusterSnapshot, RoundMeter, build_who_result
from votesync_cli.views.top.watch import HISTORY_SECONDS, ClusterControls, take_cluster_snapshot
lazy from votesync_cli.views.top import screen as cluster
lazy from votesync_cli.views.top.text import print_changes
lazy from votesync_cli.views.tui import application

_SEARCHED_LINES = 2000  # at the end of a custom node's output, for its last critical section

OnceOption = Annotated[bool, typer.Option("--once", help="Show one screen and exit.")]
IntervalOption = Annotated[
    float, typer.Option("--interval", metavar="SECONDS", min=0.1, max=3600, help="Time between two updates.")
]


def top(global_options: GlobalOptions, once: OnceOption = False, interval: IntervalOption = 1.0) -> Iterator[ClusterSnapshot]:
    """Show the whole cluster on one live screen, and control it: kill, pause or restart nodes, cut links, read logs.

    Press ? for all keys. With --once, the exit code is 1 if no majority of the nodes is healthy.

    Examples:
      votesync top
      votesync top --once
    """
    timeout = max(2.0, interval)
    with open_project(global_options, only_reads=once or not global_options.interactive) as (engine, project):
        if once or not (sys.stdout.isatty() or global_options.json):  # one screen, also for a pipe
            yield take_cluster_snapshot(engine, project, HISTORY_SECONDS, timeout)
            return
        query_node_statuses(engine, project, timeout)  # fails at once if the project has no nodes on this engine
        controls = ClusterControls(global_options, engine, project, interval)
        if global_options.interactive:  # the full-screen view
            application.run_app(lambda: cluster.TopApp(controls), global_options)
        elif global_options.json:  # a stream of snapshots
            for snapshot in controls.follow(RoundMeter(), Sampler()):
                yield snapshot
                stop_if_output_is_closed()
        else:  # a terminal that cannot be redrawn, as with --plain: print only what changes
            print_changes(controls.follow(RoundMeter(), Sampler()), global_options)


def who(global_options: GlobalOptions, timeout: AnswerTimeoutOption = 2.0) -> CommandResult:
    """Show which node may write now and which ones are waiting for their turn. The exit code is 1 if there is no leader.

    A turn takes about a millisecond, so this often shows the node that wrote last. If the cluster hangs, it lists the
    unanswered messages and the nodes that have ended.

    A node of your own can print ENTER before it writes and LEAVE afterwards (docs/reference/node-contract.md). `who` then
    shows which node has printed ENTER and not yet LEAVE.

    Examples:
      votesync who
    """
    with open_project(global_options, only_reads=True) as (engine, project):
        if not project.node_kind.is_built_in:
            nodes = query_node_statuses(engine, project, timeout)
            if not any(node.report.reports_turns for node in nodes):  # only nodes that are built on votesync's have turns
                outputs = {node.node: last_lines(engine, project, node.service, _SEARCHED_LINES) for node in nodes}
                return _add_stall(build_custom_who_result(project.name, nodes, outputs, time.time()), engine, project)
        history_seconds = 0.0 if project.node_kind.is_built_in else 3.0  # the last rounds of our own nodes are always read
        result = build_who_result(take_cluster_snapshot(engine, project, history_seconds, timeout))
        # With a leader, messages are answered, and the histories of a fast cluster take seconds to read.
        return _add_stall(result, engine, project) if result.exit_code else result


def _add_stall(result: CommandResult, engine: Engine, project: ComposeProject) -> CommandResult:
    """Add the messages that have no answer, and the nodes that have ended, to the output of `who`."""
    run_evidence = find_project_evidence(project, engine)
    histories = read_histories(files_in(run_evidence.history, "*.jsonl"))
    notes = describe_stall(run_evidence, find_unanswered(histories, run_evidence.observed_at))
    return replace(result, page=[*result.page, *notes], rows=[{**row, "notes": notes} for row in result.rows])
