"""The page's sentences about the state of a cluster, and about what changed between two states. Does no I/O.

A caption has at most two sentences, so whatever needs several returns a list, with the most important one first.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from node_runtime.net.faults.rules import LOCAL_KINDS
from node_runtime.protocol.faults import FaultRule
from votesync_cli.evidence.votelog.cluster_state import ClusterState
from votesync_cli.evidence.votelog.events import Ballot
from votesync_cli.evidence.votelog.text import format_list, format_nodes
from votesync_cli.result import plural

_NUMBERS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")
_MAX_NAMED_LINKS = 3

# The words for each process state, in the singular and in the plural.
_PROCESS_WORDS = {
    "down": ("is down", "are down"),
    "paused": ("is frozen", "are frozen"),
    "unknown": ("is silent, and may be down", "are silent, and may be down"),
    "running": ("is running", "are running"),
}


def spell_number(number: int) -> str:
    """Return a small number as a word."""
    return _NUMBERS[number] if number < len(_NUMBERS) else str(number)


def capitalize(text: str) -> str:
    """Return a text with its first letter in upper case."""
    return text[:1].upper() + text[1:]


def describe_share(count: int, state: ClusterState) -> str:
    """Return a share of the voters, such as `two of five`."""
    return f"{spell_number(count)} of {spell_number(len(state.voters))}"


def describe_rounds(first: int, last: int) -> str:
    """Return `round 5` or `rounds 5 to 9`."""
    return f"round {first}" if first == last else f"rounds {first} to {last}"


def summarize_state(state: ClusterState) -> str:
    """Return a few words for the header: how many nodes there are, and who leads."""
    size = plural(len(state.voters), "node")
    if state.learners:
        size += f" and {len(state.learners)} joining"
    if is_down(state):
        return f"{size}, all down"
    if len(state.leaders) > 1:
        return f"{size}, {spell_number(len(state.leaders))} leaders"
    if state.leaders:
        return f"{size}, node {state.leaders[0]} leads term {state.nodes[state.leaders[0]].term}"
    return size if _may_have_unknown_leader(state) else f"{size}, no leader"


def is_down(state: ClusterState) -> bool:
    """Whether all nodes are down."""
    return bool(state.nodes) and all(node.process == "down" for node in state.nodes.values())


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
        return "The cluster is down."
    if all(node.term is None for node in state.nodes.values()) or not state.voters:
        return ""
    if state.has_majority is None:
        return "Whether a majority is left is unknown."
    if not state.has_majority:
        return f"A majority needs {describe_share(state.majority, state)} nodes, so nothing can be decided."
    if not state.leaders:
        if _may_have_unknown_leader(state):
            return ""
        return "Nothing is decided until a leader is elected."
    leader, *former = state.leaders
    if former:
        return (
            f"Node {former[0]} still thinks that it leads term {state.nodes[former[0]].term}, but it cannot decide any rounds."
        )
    if not can_decide(state):
        return f"Node {leader} still leads, but it cannot get a majority."
    reachable = [node for node in state.reachable_voters(leader) if state.nodes[node].process == "running"]
    if state.majority <= len(reachable) < len(state.voters):
        return f"{capitalize(describe_share(len(reachable), state))} nodes are a majority, so the cluster keeps working."
    return ""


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
    describers = (_describe_processes, _describe_links, _describe_node_faults, _describe_timers)
    clauses = [clause for describe in describers for clause in describe(before, after)]
    return [f"{capitalize('; '.join(clauses))}."] if clauses else []


def changed_processes(before: ClusterState, after: ClusterState) -> list[int]:
    """Return the nodes whose process differs between two states."""
    return [number for number, node in after.nodes.items() if node.process != _process_in(before, number)]


def _process_in(state: ClusterState, number: int) -> str:
    return state.nodes[number].process if number in state.nodes else "unknown"


def _describe_processes(before: ClusterState, after: ClusterState) -> Iterator[str]:
    changed = changed_processes(before, after)
    for process, (singular, plural_form) in _PROCESS_WORDS.items():
        nodes = [number for number in changed if after.nodes[number].process == process]
        if len(nodes) > 1:
            yield f"{format_nodes(nodes)} {plural_form}"
        elif nodes and nodes == before.leaders and process != "running":
            yield f"the leader, node {nodes[0]}, {singular}"
        elif nodes:
            yield f"node {nodes[0]} {singular}"


def _describe_links(before: ClusterState, after: ClusterState) -> Iterator[str]:
    old = describe_link_faults(before)
    new = describe_link_faults(after)
    added = {link: text for link, text in new.items() if old.get(link) != text}
    for text in dict.fromkeys(added.values()):
        links = [link for link in added if added[link] == text]
        groups = _find_groups(after) if text == "cut" else []
        if len(groups) > 1:
            yield f"the network is split: {' | '.join(map(format_nodes, groups))}"
        elif text == "cut":
            yield f"{_name_links(links)} {'is' if len(links) == 1 else 'are'} cut"
        else:
            yield f"{_name_links(links)} {'has' if len(links) == 1 else 'have'} a fault: {text}"
    # A node that is down has no faults, but it has them again after its start.
    healed = [link for link in old if link not in new and all(_process_in(after, node) != "down" for node in link)]
    if healed and not new:
        yield "the network is healed"
    elif healed:
        yield f"{_name_links(healed)} {'is' if len(healed) == 1 else 'are'} healed"


def describe_link_faults(state: ClusterState) -> dict[tuple[int, int], str]:
    """Return a few words on the faults of each link, in both directions. A cut hides the others. The lower node comes first."""
    links: dict[tuple[int, int], dict[object, str]] = {}
    for (a, b), rules in state.link_faults.items():
        links.setdefault((min(a, b), max(a, b)), {}).update({rule.injection: _describe_rule(rule) for rule in rules})
    return {
        link: "cut" if "cut" in texts.values() else " and ".join(sorted(texts.values()))
        for link, texts in sorted(links.items())
    }


def _describe_rule(rule: FaultRule) -> str:
    return f"{rule.kind} {rule.amount_text}".rstrip()


def _name_links(links: list[tuple[int, int]]) -> str:
    if len(links) > _MAX_NAMED_LINKS:
        return f"{spell_number(len(links))} links"
    names = ", ".join(f"{a}–{b}" for a, b in links)
    return f"the link {names}" if len(links) == 1 else f"the links {names}"


def _find_groups(state: ClusterState) -> list[list[int]]:
    """Return the groups of members between which no link is left."""
    cuts = state.cuts
    remaining = sorted({*state.voters, *state.learners})
    groups = []
    while remaining:
        group = [remaining.pop(0)]
        for node in group:  # the group grows during the loop
            group += [other for other in remaining if (node, other) not in cuts]
            remaining = [other for other in remaining if other not in group]
        groups.append(sorted(group))
    return groups


def _describe_node_faults(before: ClusterState, after: ClusterState) -> Iterator[str]:
    old = list_node_faults(before)
    new = list_node_faults(after)
    for text, nodes in _group_by_text(fault for fault in new if fault not in old).items():
        yield f"{format_nodes(nodes)} {'has' if len(nodes) == 1 else 'have'} a fault: {text}"
    healed = (fault for fault in old if fault not in new and _process_in(after, fault[0]) != "down")
    for text, nodes in _group_by_text(healed).items():
        yield f"the fault of {format_nodes(nodes)} is healed: {text}"


def list_node_faults(state: ClusterState) -> list[tuple[int, str]]:
    """Return (node, description) for each fault of a node's own clock or disk."""
    kinds = LOCAL_KINDS - {"hold"}
    return [(node, _describe_rule(rule).replace("skew", "clock")) for node, rule in state.faults if rule.kind in kinds]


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


def _group_by_text(faults: Iterable[tuple[int, str]]) -> dict[str, list[int]]:
    groups: dict[str, list[int]] = {}
    for node, text in sorted(faults):
        groups.setdefault(text, []).append(node)
    return groups


def describe_stuck(first: Ballot, last_round: int, state: ClusterState) -> list[str]:
    """Return sentences on the rounds that a leader proposes although it cannot reach a majority."""
    share = describe_share(len(state.reachable_voters(first.node)), state)
    return [
        f"Node {first.node} proposes {describe_rounds(first.round, last_round)}, but reaches only {share} nodes.",
        "That is not a majority, so the messages wait.",
    ]


def describe_log_changes(dropped: dict[int, range], caught_up: Iterable[int]) -> list[str]:
    """Return sentences on nodes that dropped rounds from their logs, or have caught up."""
    sentences = []
    for rounds in dict.fromkeys(dropped.values()):
        nodes = sorted(node for node in dropped if dropped[node] == rounds)
        sentences.append(
            f"The leader overwrites the undecided {describe_rounds(rounds[0], rounds[-1])} of {format_nodes(nodes)}."
        )
    if nodes := sorted(caught_up):
        subject = f"Node {nodes[0]} catches"
        if len(nodes) > 1:
            subject = f"Nodes {format_list(nodes)} catch"
        sentences.append(f"{subject} up with the leader's log.")
    return sentences
