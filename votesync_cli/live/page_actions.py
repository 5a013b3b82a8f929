"""The actions behind the page's buttons and menus. Each runs one or more commands, and returns a sentence."""

from collections.abc import Sequence

from node_runtime.protocol.fault_kinds import LOCAL_KINDS, RULE_KINDS
from votesync_cli.cluster.deploy.readiness import agreed_leader
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.errors import CommandFailed, VotesyncError
from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.faults import heal_faults, heal_one_fault, start_fault
from votesync_cli.operations.services import apply_action
from votesync_cli.support.majority import includes_majority

SLOW_LINKS = ("delay", "all", "300ms")  # covers most of the range of the election timeouts
SLOW_FOR = 2.5  # seconds: two or three elections
ELECTION_WAIT = 5.0  # seconds to wait for a leader
MAX_LINKS = 64


def run_action(global_options: GlobalOptions, command: str, arguments: Sequence[str]) -> str:
    """Run the action that was clicked, and return a sentence on what was done.

    Raises: VotesyncError.
    """
    match command, arguments:
        case "kill" | "stop" | "start" | "pause" | "unpause", [_]:
            return " ".join(f"{result.text}." for result in apply_action(global_options, command, arguments))
        case "cut" | "delay", [_, *_] if len(arguments) <= MAX_LINKS:
            amount = ["100ms"] if command == "delay" else []
            for link in arguments:
                start_fault(global_options, [command, link.replace("-", "<->"), *amount])
            done = "Cut" if command == "cut" else "Slowed down"
            return f"{done}: {', '.join(arguments)}."
        case "skew", [node]:
            start_fault(global_options, ["skew", node, "+10s"])
            return f"The clock of node {node} is 10 seconds ahead."
        case "partition", ["minority"]:
            return _split_cluster(global_options)
        case "partition", [node]:
            start_fault(global_options, ["partition", node])
            return f"Cut off node {node}."
        case "heal", _:
            heal_faults(global_options)
            return "All faults are healed."
        case "heal-fault", [identity, title]:
            return " ".join(heal_one_fault(global_options, identity, title).page)
        case "heal-links", _:
            heal_faults(global_options, [kind for kind in RULE_KINDS if kind not in LOCAL_KINDS])
            return "All links are healed."
        case "hold", []:
            return " ".join(start_fault(global_options, ["hold"]).page)
        case "release", []:
            heal_faults(global_options, ["hold"])
            return "The election timers are running again."
        case "timeout", [node]:
            return " ".join(start_fault(global_options, ["timeout", node]).page)
        case "recover", _:
            return _recover(global_options)
        case "split-vote", _:
            return _split_vote(global_options)
    raise CommandFailed("The page asked for an action that does not exist.", "Reload the page.")


def _split_cluster(global_options: GlobalOptions) -> str:
    """Cut off a minority, and say so if the nodes that run are too few for a majority on the other side."""
    with open_project(global_options) as (engine, project):
        statuses = query_node_statuses(engine, project, 2.0)
    nodes = [node.node for node in statuses]
    running = {node.node for node in statuses if node.state == "running"}
    minority = choose_minority(nodes, running, agreed_leader(statuses))
    start_fault(global_options, ["partition", ",".join(map(str, minority))])
    text = f"Cut off {format_nodes(minority)}."
    if not includes_majority(running.difference(minority), nodes):
        text += f" With {len(running)} of {len(nodes)} nodes running, no split leaves a majority."
    return text


def choose_minority(nodes: Sequence[int], running: set[int], leader: int | None) -> list[int]:
    """Return the leader, or else a running node, and as many of the next nodes as leave a running majority.

    They are neighbors in the page's ring, so that the sides do not cross.
    """
    first = nodes.index(leader if leader in running else min(running or nodes))
    ring = [*nodes[first:], *nodes[:first]]
    size = 1
    while includes_majority(running.intersection(ring[size + 1 :]), nodes):
        size += 1
    return sorted(ring[:size])


def _recover(global_options: GlobalOptions) -> str:
    """Resume and start the nodes, and heal the faults. If a node fails, do the rest, and then raise its error."""
    failures = []
    for command in ("unpause", "start"):
        try:
            list(apply_action(global_options, command, ["all"], may_skip_all=True))
        except VotesyncError as error:
            failures.append(error)
    with open_project(global_options) as (_, project):
        can_have_faults = project.node_kind.has_admin_socket
    if can_have_faults:
        heal_faults(global_options)
    if failures:
        raise failures[0]
    return "Started all nodes, and healed all faults." if can_have_faults else "Started all nodes."


def _split_vote(global_options: GlobalOptions) -> str:
    """Kill the leader while all links are slow, so that several nodes become candidates before they hear of each other."""
    leader_id = wait_for_running_leader(global_options)
    start_fault(global_options, SLOW_LINKS, SLOW_FOR)
    list(apply_action(global_options, "kill", [str(leader_id)]))
    return f"Killed node {leader_id} while all links are slow: several nodes will stand for election at once."


def wait_for_running_leader(global_options: GlobalOptions) -> int:
    """Return the leader. If there is none, wait briefly for an election. Raises: CommandFailed."""
    with open_project(global_options) as (engine, project):
        for _ in poll_for(ELECTION_WAIT):
            if (leader_id := agreed_leader(query_node_statuses(engine, project, 2.0))) is not None:
                return leader_id
    raise CommandFailed("There is no leader now.", "Heal the cluster first.")
