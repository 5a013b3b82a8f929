"""What the page says and draws of faults: their list, their links, the sides of a partition, and each change. Does no I/O."""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Any

from node_runtime.protocol.fault_kinds import LOCAL_KINDS
from votesync_cli.evidence.votelog.active_faults import ActiveFault
from votesync_cli.evidence.votelog.cluster_state import ClusterState
from votesync_cli.evidence.votelog.text import format_nodes, spell_number

_MAX_NAMED_FAULTS = 2  # in a caption; the list of active faults has all of them


def list_faults(state: ClusterState, origin: int) -> list[dict[str, Any]]:
    """Return a row of the page's list for each fault, the oldest first. It `expires` at that time after `origin`.

    A fault whose nodes are all down has a `note` that says so.
    """
    return [
        {
            "id": fault.rule.injection.id if fault.rule.injection else "",
            "title": fault.rule.title,
            "expires": None if fault.expires is None else fault.expires - origin,
            "note": _describe_stored_fault(fault, state) if fault in state.stored_faults else "",
        }
        for fault in sorted((*state.faults, *state.stored_faults), key=attrgetter("number"))
    ]


def _describe_stored_fault(fault: ActiveFault, state: ClusterState) -> str:
    is_down = all(state.nodes[node].process == "down" for node in fault.nodes)
    return f"{format_nodes(sorted(fault.nodes))} {'went down' if is_down else 'fell silent'} with it"


def describe_links(state: ClusterState) -> dict[str, dict[str, Any]]:
    """Return how to draw each link that has a fault, by a name such as `0-1`.

    `cutFrom` are the ends whose messages are cut off, and `faults` are the titles of the faults in both directions.
    """
    links: dict[str, dict[str, Any]] = {}
    for (source, target), rules in sorted(state.link_faults.items()):
        link = links.setdefault(f"{min(source, target)}-{max(source, target)}", {"cutFrom": [], "faults": []})
        if any(rule.kind == "cut" for rule in rules):
            link["cutFrom"].append(source)
        link["faults"] += [rule.title for rule in rules if rule.title not in link["faults"]]
    return links


def describe_sides(state: ClusterState) -> list[dict[str, Any]]:
    """Return the sides of a split network, the largest first, each with whether it has a majority."""
    sides = []
    for nodes in sorted(state.sides, key=len, reverse=True):
        has_majority = state.has_majority_on(nodes)
        label = {True: "majority", False: "no majority", None: "majority unknown"}[has_majority]
        sides.append({"nodes": nodes, "hasMajority": has_majority, "label": label})
    return sides


def describe_own_faults(node: int, state: ClusterState) -> str:
    """Return the titles of the faults of a node's clock, disks and clients. A held timer has a sign of its own."""
    kinds = LOCAL_KINDS - {"hold"}
    return ", ".join(fault.rule.title for fault in state.faults if fault.rule.kind in kinds and node in fault.nodes)


def find_begun_faults(before: ClusterState, after: ClusterState) -> list[ActiveFault]:
    """Return the faults of a state that have begun since an earlier state."""
    return [fault for fault in after.faults if fault.number > before.fault_changes.begun_count]


def describe_fault_changes(before: ClusterState, after: ClusterState) -> Iterator[str]:
    """Yield a clause on each way in which the faults of two states differ. Held timers have their own words."""
    begun = [fault for fault in find_begun_faults(before, after) if fault.rule.kind != "hold"]
    yield from (_describe_partition(fault) for fault in begun if fault.rule.groups)
    if others := [fault for fault in begun if not fault.rule.groups]:
        yield _name_faults(others, "begins", "begin")
    for fault in _subtract_faults(after, before):
        if fault not in begun:
            has = "has" if len(fault.nodes) == 1 else "have"
            yield f"{format_nodes(sorted(fault.nodes))} still {has} a fault: {fault.rule.title}"
    ended = {*after.fault_changes.ended} - {old.injection for fault in begun for old in fault.replaces}
    gone = [fault for fault in _subtract_faults(before, after) if fault.rule.injection in ended]
    expired = [fault for fault in gone if fault.rule.injection in after.fault_changes.expired]
    if healed := [fault for fault in gone if fault not in expired]:
        yield _name_faults(healed, "is healed", "are healed")
    if expired:
        yield _name_faults(expired, "has expired", "have expired")
    if deleted := _find_deleted_faults(before, after):
        yield _name_faults(deleted, "has ended", "have ended")


def _find_deleted_faults(before: ClusterState, after: ClusterState) -> list[ActiveFault]:
    """Return the stored faults that were healed or have expired while their nodes are down."""
    remaining = {fault.rule.injection for fault in (*after.faults, *after.stored_faults)}
    down = {node for node in (*after.voters, *after.learners) if after.nodes[node].process == "down"}
    return [fault for fault in before.stored_faults if fault.rule.injection not in remaining and fault.nodes <= down]


def _subtract_faults(state: ClusterState, other: ClusterState) -> list[ActiveFault]:
    """Return the faults that only the first state has, without held timers."""
    known = {fault.rule.injection for fault in other.faults}
    return [fault for fault in state.faults if fault.rule.injection not in known and fault.rule.kind != "hold"]


def _describe_partition(fault: ActiveFault) -> str:
    title = fault.rule.title
    replaced = [old.title for old in fault.replaces if old.groups != fault.rule.groups]
    if replaced:
        return f"the network is split anew: {title} replaces {' and '.join(replaced)}"
    return f"the network is split as before: {title}" if fault.replaces else f"the network is split: {title}"


def _name_faults(faults: Sequence[ActiveFault], singular: str, plural: str) -> str:
    subject = f"a fault {singular}" if len(faults) == 1 else f"{spell_number(len(faults))} faults {plural}"
    if len(faults) > _MAX_NAMED_FAULTS:
        return subject
    return f"{subject}: {' and '.join(fault.rule.title for fault in faults)}"
