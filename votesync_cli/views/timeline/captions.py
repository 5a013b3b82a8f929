"""The page's sentences about the state of a cluster, and about what changed between two states. Does no I/O.

A caption has at most two sentences, so whatever needs several returns a list, with the most important one first.
"""

from collections.abc import Iterable, Iterator, Sequence

from votesync_cli.evidence.votelog.cluster_state import ClusterState
from votesync_cli.evidence.votelog.events import Ballot
from votesync_cli.evidence.votelog.text import format_nodes, format_range, spell_number
from votesync_cli.result import plural
from votesync_cli.verify.wording import capitalize
from votesync_cli.views.timeline.fault_captions import describe_fault_changes

# The words for each process state, in the singular and in the plural.
_PROCESS_WORDS = {
    "down": ("is down", "are down"),
    "finished": ("has finished", "have finished"),
    "paused": ("is frozen", "are frozen"),
    "unknown": ("is silent, and may be down", "are silent, and may be down"),
    "running": ("is running", "are running"),
}


def describe_share(count: int, state: ClusterState) -> str:
    """Return a share of the voters, such as `two of five`."""
    return f"{spell_number(count)} of {spell_number(len(state.voters))}"


def summarize_state(state: ClusterState) -> str:
    """Return a few words for the header: how many nodes there are, and who leads."""
    size = plural(len(state.voters), "node")
    if state.learners:
        size += f" and {len(state.learners)} joining"
    if is_down(state):
        return f"{size}, all {'finished' if _have_all_finished(state) else 'down'}"
    if lacks_majority(state):
        return f"{size}, no majority"
    if len(state.leaders) > 1:
        return f"{size}, {spell_number(len(state.leaders))} leaders"
    if state.leaders and state.nodes[state.leaders[0]].process == "unknown":
        return f"{size}, the leader is silent"
    if state.leaders:
        return f"{size}, node {state.leaders[0]} leads term {state.nodes[state.leaders[0]].term}"
    return size if _may_have_unknown_leader(state) else f"{size}, no leader"


def is_down(state: ClusterState) -> bool:
    """Whether all nodes are down."""
    return bool(state.nodes) and all(node.process == "down" for node in state.nodes.values())


def _have_all_finished(state: ClusterState) -> bool:
    return all(node.has_finished for node in state.nodes.values())


def lacks_majority(state: ClusterState) -> bool:
    """Whether the nodes log votes, and none of them can reach a majority."""
    return state.has_majority is False and any(node.term is not None for node in state.nodes.values())


def describe_outlook(state: ClusterState) -> str:
    """Return one sentence on whether the cluster can decide rounds. It is empty if all is well, or if no votes are logged."""
    if state.held_nodes and state.has_majority and not state.leaders:
        return f"Nobody leads, and {_name_timers(state.held_nodes, state)} held."
    return _describe_ability(state)


def list_running_nodes(state: ClusterState, role: str) -> list[int]:
    """Return the nodes that the ring shows with this role."""
    return [number for number, node in state.nodes.items() if node.process == "running" and node.shown_role == role]


def _describe_ability(state: ClusterState) -> str:
    if is_down(state):
        return "All nodes have ended without an error." if _have_all_finished(state) else "The cluster is down."
    if all(node.term is None for node in state.nodes.values()) or not state.voters:
        return ""
    if state.has_majority is None:
        return "Whether a majority is left is unknown."
    if not state.has_majority:
        return f"{_explain_lost_majority(state)}, so nothing can be decided."
    if not state.leaders:
        return "" if _may_have_unknown_leader(state) else "Nothing is decided until a leader is elected."
    leader, *former = state.leaders
    if former:
        return (
            f"Node {former[0]} still thinks that it leads term {state.nodes[former[0]].term}, but it cannot decide any rounds."
        )
    if state.nodes[leader].process == "unknown":
        return f"Nothing is decided until node {leader} answers, or another leader is elected."
    if not can_decide(state):
        return f"Node {leader} still leads, but it cannot get a majority."
    reachable = [node for node in state.reachable_voters(leader) if state.nodes[node].process == "running"]
    if state.majority <= len(reachable) < len(state.voters):
        return f"{capitalize(describe_share(len(reachable), state))} nodes are a majority, so the cluster keeps working."
    return ""


def _explain_lost_majority(state: ClusterState) -> str:
    """Return a clause that counts all nodes that are away, or blames the links if enough nodes are left."""
    away = state.voters_in_state("down", "paused")
    if len(state.voters) - len(away) >= state.majority:
        return f"No node reaches a majority of {spell_number(state.majority)} running nodes"
    words = sorted({"down" if state.nodes[node].process == "down" else "frozen" for node in away})
    return f"With {describe_share(len(away), state)} nodes {' or '.join(words)} there is no majority"


def can_decide(state: ClusterState) -> bool:
    """Whether the newest leader runs, and can reach a majority."""
    if not state.leaders or state.nodes[state.leaders[0]].process != "running":
        return False
    return len(state.reachable_voters(state.leaders[0])) >= state.majority


def _may_have_unknown_leader(state: ClusterState) -> bool:
    running = [node for node in state.nodes.values() if node.process != "down"]
    return all(node.role is None for node in running)


def describe_change(before: ClusterState, after: ClusterState) -> list[str]:
    """Return one sentence on the processes and the faults that differ between two states, if any do."""
    clauses = [*_describe_processes(before, after), *describe_fault_changes(before, after), *_describe_timers(before, after)]
    text = "; ".join(clauses)
    begins_with_service = text.startswith(tuple(after.names.services.values()))  # its name keeps its spelling
    return [f"{text if begins_with_service else capitalize(text)}."] if clauses else []


def changed_processes(before: ClusterState, after: ClusterState) -> list[int]:
    """Return the nodes whose process differs between two states."""
    return [number for number, node in after.nodes.items() if node.process != _process_in(before, number)]


def _process_in(state: ClusterState, number: int) -> str:
    return state.nodes[number].process if number in state.nodes else "unknown"


def _describe_processes(before: ClusterState, after: ClusterState) -> Iterator[str]:
    changed = changed_processes(before, after)
    members = {*after.voters, *after.learners} or {*after.nodes}
    # The other nodes drop their links to a node that was removed, and then it is stopped. Neither is a failure.
    gone = [number for number in changed if number not in members and after.nodes[number].process in ("down", "unknown")]
    if removed := [number for number in gone if _process_in(before, number) == "running"]:
        yield f"{format_nodes(removed)} {'is' if len(removed) == 1 else 'are'} removed from the cluster"
    changed = [number for number in changed if number not in gone]
    shown = {number: "finished" if node.has_finished else node.process for number, node in after.nodes.items()}
    for process, (singular, plural_form) in _PROCESS_WORDS.items():
        nodes = [number for number in changed if shown[number] == process]
        if len(nodes) > 1:
            yield f"{after.names.name(*nodes)} {plural_form}"
        elif nodes and nodes == before.leaders and process != "running":
            yield f"the leader, node {nodes[0]}, {singular}"
        elif nodes:
            yield f"{after.names.name(*nodes)} {singular}"


def _describe_timers(before: ClusterState, after: ClusterState) -> Iterator[str]:
    if held := [node for node in after.held_nodes if node not in before.held_nodes]:
        yield f"{_name_timers(held, after)} held"
    if released := [node for node in before.held_nodes if node not in after.held_nodes and _process_in(after, node) != "down"]:
        yield f"{_name_timers(released, after)} running again"


def _name_timers(nodes: list[int], state: ClusterState) -> str:
    """Return the subject and the verb of a sentence on the election timers of these nodes."""
    if set(state.voters_in_state("running")) <= set(nodes):
        return "the election timers are"
    if len(nodes) == 1:
        return f"the election timer of node {nodes[0]} is"
    return f"the election timers of {format_nodes(nodes)} are"


def describe_rejections(reporters: Sequence[int], state: ClusterState) -> Iterator[str]:
    """Yield a sentence on each reason why these nodes have rejected messages. It names all nodes that lack the same."""
    lacks = {node: _find_lack(node, state) for node in sorted({*reporters, *state.voters_in_state("running")})}
    for lack in dict.fromkeys(lacks[node] for node in reporters):
        nodes = [node for node in lacks if lacks[node] == lack and (lack or node in reporters)]
        has = "has" if len(nodes) == 1 else "have"
        if lack:
            yield f"{capitalize(format_nodes(nodes))} {has} no {lack}, so the messages that wait there are rejected."
        else:
            yield f"Messages have waited too long at {format_nodes(nodes)}, and are rejected."


def _find_lack(node: int, state: ClusterState) -> str:
    """Return `majority` or `leader` if a node is known to have none, or else an empty string."""
    reachable = state.reachable_voters(node)
    leaders = [leader for leader in state.leaders if leader in reachable]
    if not state.voters or any(len(state.reachable_voters(leader)) >= state.majority for leader in leaders):
        return ""
    if len(reachable) < state.majority:
        return "majority"
    return "" if leaders or _may_have_unknown_leader(state) else "leader"


def describe_stuck(first: Ballot, last_round: int, state: ClusterState) -> list[str]:
    """Return sentences on the rounds that a leader proposes although it cannot reach a majority."""
    share = describe_share(len(state.reachable_voters(first.node)), state)
    return [
        f"Node {first.node} proposes {format_range('round', first.round, last_round)}, but reaches only {share} nodes.",
        "That is not a majority, so the messages wait.",
    ]


def describe_log_changes(dropped: dict[int, range], caught_up: Iterable[int]) -> list[str]:
    """Return sentences on nodes that dropped rounds from their logs, or have caught up."""
    sentences = []
    for rounds in dict.fromkeys(dropped.values()):
        nodes = sorted(node for node in dropped if dropped[node] == rounds)
        sentences.append(
            f"The leader overwrites the undecided {format_range('round', rounds[0], rounds[-1])} of {format_nodes(nodes)}."
        )
    if nodes := sorted(caught_up):
        catch = "catch" if len(nodes) > 1 else "catches"
        sentences.append(f"{capitalize(format_nodes(nodes))} {catch} up with the leader's log.")
    return sentences
