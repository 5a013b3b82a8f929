"""Observes whether a cluster of votesync's own nodes can write now, for `verify` and `wait`. It sends no message."""

import time
from collections.abc import Sequence
from math import inf

from node_runtime.errors import ConfigError
from node_runtime.protocol.config import read_tunable
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.node_report import NodeReport, decode_report
from votesync_cli.cluster.engines.polling import poll_until, query_in_parallel
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.majority import is_majority

_ANSWER_SECONDS = 2.0
_ELECTIONS = 4  # a node waits for as many timeouts before it tells its clients that there is no majority
_SPARE_SECONDS = 5.0  # for a busy machine, and for nodes that are starting
_MAX_SECONDS = 60.0


def find_write_obstacle(
    engine: Engine, project: ComposeProject, services: Sequence[ServiceState], deadline: float = inf
) -> str:
    """Return a clause on why the cluster cannot write now; "" if it can, or if it has no nodes of votesync's own.

    Running nodes get the time to elect a leader, but at most until the `deadline` on the monotonic clock.
    """
    nodes = [each for each in services if each.role == "node"]
    if not (nodes and project.node_kind.is_built_in):
        return ""
    running = {node.service: node.id for node in nodes if node.state == "running"}
    if not is_majority(len(running), len(nodes)):
        return f"the cluster cannot write now, with {len(running)} of {plural(len(nodes), 'node')} running"

    def ask(name: str) -> NodeReport:
        return decode_report(engine.admin_request(project, name, {"op": "status"}, _ANSWER_SECONDS))

    began = time.monotonic()
    deadline = min(deadline, began + _allow_for_election(project))
    asked = list(running)[:1]  # a healthy node names the leader, so that a large cluster needs no more requests
    for _ in poll_until(lambda: deadline, 0.1, 0.5):
        elapsed_ms = 1000 * (time.monotonic() - began)
        reports, _errors = query_in_parallel(asked, ask)
        if any(leads_majority(report, elapsed_ms) for report in reports.values()):
            return ""
        leaders = {report.leader for report in reports.values() if report.is_healthy}
        asked = [name for name, node in running.items() if node in leaders] or list(running)
    return f"the cluster cannot write now: {_explain(list(reports.values()))}"


def leads_majority(report: NodeReport, within_ms: float) -> bool:
    """Return whether a node is a healthy leader that has heard from a majority in this time.

    Its health alone does not show that: a leader that is cut off finds out only after an election timeout.
    """
    heard = sum(link.is_connected and (link.heard_ms or 0) <= within_ms for link in report.peers.values())
    return report.role == "leader" and report.is_healthy and is_majority(1 + heard, report.voters or 1 + len(report.peers))


def _allow_for_election(project: ComposeProject) -> float:
    """Return the seconds after which a cluster without a leader is no longer in an ordinary election."""
    timeouts = [0.0]
    for node in project.nodes:
        with suppress_and_log(ConfigError):  # the file was edited after the start
            timeouts.append(read_tunable(node.environment, "ELECTION_MAX_MS") / 1000)
    return min(_SPARE_SECONDS + _ELECTIONS * max(timeouts), _MAX_SECONDS)


def _explain(reports: Sequence[NodeReport]) -> str:
    """Return what the last answers show, if none is that of a working leader."""
    if not reports:
        return "its nodes do not answer"
    reasons = (report.why_without_advice for report in reports if report.role == "leader" and report.why)
    return next((f'its leader reports "{why}"' for why in reasons), "no leader is in contact with a majority of the nodes")
