"""`votesync status`: what each node reports about itself and the cluster."""

import sys
from collections.abc import Iterator, Sequence

from node_runtime.protocol.fault_tracker import list_faults
from votesync_cli.cluster.engines.base import NodeStatus, name_nodes
from votesync_cli.cluster.project.kept_files import describe_kept_files
from votesync_cli.cluster.project.state import ORDINARY_STATES, Intent, ProjectState
from votesync_cli.commands.options import AnswerTimeoutOption
from votesync_cli.evidence.cluster_advice import advise_on_cluster, describe_ability_to_write
from votesync_cli.evidence.lag import count_lag
from votesync_cli.evidence.votelog.text import describe_damaged_part, describe_role, format_nodes
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.inspection import STATUS_TIMEOUT, query_cluster
from votesync_cli.operations.rows import build_status_row
from votesync_cli.output.advice import add_project_flags, format_command
from votesync_cli.output.progress import print_warning
from votesync_cli.result import CommandResult, Table
from votesync_cli.support.majority import is_majority

_NUMBERS = ("term", "leader", "decided", "written", "lag", "queue")
_UNITS = "DECIDED and LAG count rounds, WRITTEN counts bytes, and QUEUE counts messages."


def status(global_options: GlobalOptions, timeout: AnswerTimeoutOption = STATUS_TIMEOUT) -> CommandResult:
    """Show whether the cluster can write. The exit code is 1 unless a majority of nodes is healthy.

    A node is healthy if a message sent to it would be written.

    Examples:
      votesync status
    """
    project, nodes, diagnosis = query_cluster(global_options, timeout)
    if unlisted := describe_unlisted_members(project.file.name, nodes):
        print_warning(unlisted)
    warnings = [str(describe_kept_files(project, is_brief=sys.stdout.isatty()) or ""), project.insecure_warning]
    problem = ""
    if diagnosis.state is ProjectState.ELECTIONS_HELD and any(node.has_answered for node in nodes):
        problem = f"{diagnosis.explanation} {advise_on_cluster(nodes) or diagnosis.next_step}"
    elif diagnosis.prevents(Intent.WAIT):
        problem = str(diagnosis)
    elif diagnosis.state not in ORDINARY_STATES:
        warnings.append(str(diagnosis))
    return status_table(project.name, nodes, "\n".join(filter(None, warnings)), problem, is_for_terminal=sys.stdout.isatty())


def describe_unlisted_members(file: str, nodes: Sequence[NodeStatus]) -> str:
    """Return a warning if the most advanced node has peers that the compose `file` lacks, or else ""."""
    answers = [node for node in nodes if node.kind.is_built_in and node.has_answered]
    if not answers:
        return ""
    furthest = max(answers, key=lambda node: node.report.decided or 0)
    members = {furthest.node, *(int(peer) for peer in furthest.report.peers if peer.isdecimal())}
    unlisted = sorted(members.difference(node.node for node in nodes))
    if not unlisted:
        return ""
    return (
        f"The cluster has {len(members)} nodes, but {file} lacks {format_nodes(unlisted)}, so this is only a part of it."
        f" If that file is outdated, get the current one, or run {format_command(f'up --nodes {max(members) + 1}')}."
    )


def status_table(
    project: str, nodes: Sequence[NodeStatus], warning: str = "", problem: str = "", *, is_for_terminal: bool = False
) -> CommandResult:
    """Return whether the cluster can write, the table, the unhealthy nodes, the faults, and the `problem` and `warning`."""
    table = _tabulate_nodes(nodes)
    answer = describe_ability_to_write(nodes)
    head = (answer, table) if is_for_terminal else (table, answer)  # programs expect the header in the first line
    notes = [_UNITS] if any(node.report.decided is not None for node in nodes) else []
    for node in nodes:
        problems = list(_node_problems(node))
        if problems:
            notes.append(add_project_flags(f"{node.name}: {'; '.join(problems)}."))
    rules = ((node.node, rule) for node in nodes for rule in node.faults)
    notes += [f"Active fault: {fault}." for fault, _ in list_faults(rules)]
    healthy = sum(1 for node in nodes if node.is_healthy)
    has_majority = is_majority(healthy, len(nodes))
    if any(node.has_answered and node.report.role_name is None for node in nodes):
        notes.append(
            "These nodes report no details. To see their roles and progress, "
            "implement `status` (docs/reference/node-contract.md)."
        )
    if advice := problem or advise_on_cluster(nodes):
        notes.append(advice)
    if warning:
        notes.append(warning)
    rows = [build_status_row(project, node) for node in nodes]
    return CommandResult((*head, *notes), rows, exit_code=0 if has_majority else 1)


def _tabulate_nodes(nodes: Sequence[NodeStatus]) -> Table:
    """Return the table. That of custom nodes has only the columns that one of them reports."""
    reports_all = all(node.kind.is_built_in for node in nodes)
    figures = [_collect_figures(node, nodes) for node in nodes]
    numbers = [name for name in _NUMBERS if reports_all or any(row[name] is not None for row in figures)]
    has_roles = reports_all or any(node.report.role_name is not None for node in nodes)
    rows = []
    for node, row in zip(nodes, figures, strict=True):
        cells = ("-" if row[name] is None else str(row[name]) for name in numbers)
        rows.append((name_nodes(nodes).label(node.node), _describe_node(node), *cells))
    return Table(("node", "role" if has_roles else "state", *numbers), tuple(rows), right=frozenset({"node", *numbers}))


def _collect_figures(node: NodeStatus, nodes: Sequence[NodeStatus]) -> dict[str, int | None]:
    report = node.report
    figures = report.term, report.leader, report.decided, report.written, count_lag(node, nodes), report.queue
    return dict(zip(_NUMBERS, figures, strict=True))


def _describe_node(node: NodeStatus) -> str:
    if not node.has_answered:
        return "unreachable" if node.state == "running" else node.state
    if not node.kind.is_built_in and node.report.role_name is None:
        return "ready" if node.is_healthy else "not ready"
    return describe_role(node.report.role_name, is_pre_candidate=node.report.is_pre_candidate)


def _node_problems(node: NodeStatus) -> Iterator[str]:
    """Yield why a node is not healthy, and its damage."""
    if not node.has_answered:
        yield node.problem.rstrip(".")
        return
    if not node.is_healthy:
        yield node.report.why_without_advice or "not healthy"
    for part, start, end in node.report.damage:
        place = part if start is None or end is None else describe_damaged_part(part, start, end)
        yield f"damaged, not repaired yet: {place}"
    if node.report.role == "leader" and (waited_for := node.report.level_waits_for):
        yield f"journals are not compacted until {format_nodes(waited_for)} can follow"
