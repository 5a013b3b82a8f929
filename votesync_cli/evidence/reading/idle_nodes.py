"""Reads what the user's nodes have printed last, once the file has stopped growing although they still run."""

from __future__ import annotations

from votesync_cli.cluster.deploy.failures import has_ended
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.following import read_file_stamp
from votesync_cli.evidence.reading.stall import IDLE_SECONDS, STALL_SECONDS, is_running_client
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.printed_errors import find_main_error
from votesync_cli.verify.run_facts import IdleNode


def find_idle_nodes(run_evidence: RunEvidence) -> tuple[list[IdleNode], float]:
    """Return the running nodes and the Unix time of the last write, if that was long ago. Raises: OSError."""
    if run_evidence.has_recorded_services and (recalled := _recall_idle_nodes(run_evidence)):
        return recalled, 0.0
    services = run_evidence.services
    clients = [each for each in services if each.role == "client"]
    limit = STALL_SECONDS if clients and not any(map(is_running_client, clients)) else IDLE_SECONDS
    if run_evidence.node_kind.is_built_in or run_evidence.read_quiet_seconds() < limit:
        return [], 0.0
    nodes = sorted((each for each in services if each.role == "node" and not has_ended(each)), key=lambda each: each.id)
    _, changed_ns = read_file_stamp(run_evidence.file)
    return [_read_idle_node(run_evidence, node) for node in nodes], changed_ns / 1e9


def _read_idle_node(run_evidence: RunEvidence, node: ServiceState) -> IdleNode:
    lines = run_evidence.read_output(node)
    last_line = escape_for_terminal(next((line for line in reversed(lines) if line.strip()), ""))
    error = find_main_error(lines)
    if error is None:
        return IdleNode(node.service, last_line)
    error_lines = [escape_for_terminal(line) for line in error.lines]
    return IdleNode(node.service, last_line, error_lines, _find_print_time(run_evidence, node, error.message))


def _recall_idle_nodes(run_evidence: RunEvidence) -> list[IdleNode]:
    """Return what a check saw while the nodes ran. A record has the times neither of the last write nor of printed lines."""
    conclusion = run_evidence.read_verdict_of_services().conclusion
    nodes = []
    for row in conclusion.idle_nodes if conclusion else ():
        name, last_line, *error_lines = map(escape_for_terminal, (row.name, row.last_line, *row.error_lines))
        nodes.append(IdleNode(name, last_line, error_lines, run_evidence.observed_at or 0.0))
    return nodes


def _find_print_time(run_evidence: RunEvidence, node: ServiceState, text: str) -> float:
    """Return when a node last printed a text, in Unix seconds; 0 if that is not known."""
    if run_evidence.engine and run_evidence.project and not run_evidence.has_recorded_services:
        with suppress_and_log(VotesyncError):
            logged = run_evidence.engine.logs(run_evidence.project, [node.service], follow=False, since=None)
            return max((line.ts for line in logged if text in line.line), default=0.0)
    return 0.0
