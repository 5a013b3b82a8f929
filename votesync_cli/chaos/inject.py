"""Inject faults into the nodes' links and clocks, list the active ones, heal them; find out who leads and who writes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from node_runtime.net.kept_faults import FAULTS, forget
from votesync_cli.chaos.fault_words import FAULT_KINDS, Injection, Request, parse_fault
from votesync_cli.engines.base import Engine, NodeStatus
from votesync_cli.engines.node_status import ask_node, ask_nodes, observe_nodes, why_silent
from votesync_cli.engines.polling import each
from votesync_cli.errors import CommandFailed, UsageError
from votesync_cli.project.services import ComposeProject
from votesync_cli.result import Answer, Part, Table
from votesync_cli.votes.faults import FaultRule, end_text, merged_by_node

T = TypeVar("T")

ANSWER_WITHIN = 2.0  # seconds that a node may take to respond


@dataclass(frozen=True, slots=True)
class FaultDone:
    """A fault or a healing. `applied` are the nodes that took part, `unreached` says why others did not (service -> reason).

    `text` is what records and `--json` call it, `page` what people read. `changed` is false where there was nothing to heal.
    """

    text: str
    applied: tuple[int, ...]
    unreached: Mapping[str, str]
    page: tuple[str, ...] = ()
    seconds: float | None = None
    changed: bool = True

    @property
    def exit_code(self) -> int:
        """1 if no node took part."""
        return 0 if self.applied else 1

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object."""
        yield {"fault": self.text, "nodes": list(self.applied), "for_s": self.seconds, "unreached": dict(self.unreached)}


def inject_into(
    engine: Engine, project: ComposeProject, words: Sequence[str], seconds: float | None, seed: int | None
) -> FaultDone:
    """Inject a fault into every running node. A new partition replaces the previous one.

    Raises: UsageError, CommandFailed where the cluster allows no faults or a node refuses.
    """
    nodes = [node.id for node in project.nodes]
    wanted = parse_fault(words, nodes, lambda role: nodes_with(engine, project, role))
    if not takes_faults(project):
        raise CommandFailed("Fault injection is off.", "Turn it on with `votesync up --faults`; the cluster keeps its data.")
    more: Request = {} if seed is None else {"seed": seed}
    if seconds is not None:
        more["for_ms"] = seconds * 1000
    requests = [request | more for request in wanted.requests]
    applied, unreached = ask_each(engine, project, requests, anew=wanted.kind == "partition")
    until = "" if seconds is None else f" for {seconds:g} s"
    titles = {node.id: node.title for node in project.nodes}
    text = wanted.text(titles.__getitem__, ", ")
    done = f"C{text[1:]}" if wanted.kind == "cut" else f"Injected {text}"
    lines = [f"{done}{until}." if applied else "No node accepted the fault."]
    if wanted.kind == "partition" and applied:
        down = {node.id for node in project.nodes if node.name in unreached}
        lines = [f"Partitioned the cluster{until}:", *_sides(wanted, titles, down)]
    return FaultDone(wanted.text(), applied, unreached, (*lines, *_skipped(project, unreached)), seconds)


def takes_faults(project: ComposeProject) -> bool:
    """Whether all nodes, or the links between them, allow faults to be injected."""
    disturbed = project.nodes if project.links is None else (project.links,)
    return all(service.environment.get("FAULTS") in ("1", "true") for service in disturbed)


def _sides(partition: Injection, titles: Mapping[int, str], down: set[int]) -> Iterator[str]:
    """A line for each side of a partition, and a warning if none has a majority; nodes that are down do not vote."""
    quorum = len(titles) // 2 + 1
    alive = [len({*group} - down) for group in partition.groups]
    for group, many in zip(partition.groups, alive, strict=True):
        names = ", ".join(titles[node] for node in group)
        yield f"  {names}: {'majority' if many >= quorum else 'no majority'}"
    if max(alive) < quorum:
        yield f"No side has {quorum} running nodes, so nothing can be decided until `votesync fault heal`."


def ask_each(
    engine: Engine, project: ComposeProject, requests: Sequence[Request], *, anew: bool = False
) -> tuple[tuple[int, ...], dict[str, str]]:
    """Send all requests to every running node: which nodes they concern, and why others were not reached.

    `anew`: heal earlier partitions, once the new fault is there, so that links that stay cut are never whole in between.

    Raises: CommandFailed where a node refuses.
    """
    everyone = {node.id for node in project.nodes}

    def ask(name: str) -> list[dict[str, Any]]:
        old = [rule for rule in _rules(engine, project, name) if _parts(rule, everyone)] if anew else []
        heal = [{"op": "heal", "id": rule["id"]} for rule in old]
        return [ask_node(engine, project, name, dict(request), ANSWER_WITHIN) for request in (*requests, *heal)]

    answers, unreached = _ask_running(engine, project, ask, {"cut"} if anew else None)
    replies = [(node, reply) for node, answer in answers.items() for reply in answer]
    for node, reply in replies:
        if reply.get("ok") is not True:
            raise CommandFailed(f"{project.find(str(node)).name} refused: {reply.get('error')}", "See `votesync fault --help`.")
    return tuple(sorted({node for node, reply in replies if reply.get("applied") or reply.get("healed")})), unreached


def _parts(rule: Mapping[str, Any], everyone: set[int]) -> bool:
    """Whether a rule separates some nodes from all others, as a partition does, unlike a cut of single links."""
    return rule["kind"] == "cut" and {*rule["from"], *rule["to"]} == everyone


def _rules(engine: Engine, project: ComposeProject, name: str) -> list[Mapping[str, Any]]:
    """The active faults of a node, as it reports them."""
    rules = ask_node(engine, project, name, {"op": "faults"}, ANSWER_WITHIN).get("faults")
    return [rule for rule in rules if isinstance(rule, dict)] if isinstance(rules, list) else []


def active_faults(engine: Engine, project: ComposeProject) -> Answer:
    """The active faults of all nodes."""
    answers, unreached = _ask_running(engine, project, lambda name: _rules(engine, project, name))
    rules = [(node, rule) for node, answer in answers.items() for rule in answer]
    page: list[Part] = [fault_table(rules) if rules else "No active faults.", *_skipped(project, unreached)]
    return Answer(page, [{"node": node, **rule} for node, rule in rules])


def fault_table(rules: Sequence[tuple[int, Mapping[str, Any]]]) -> Table:
    """A row for each fault; equal reports of several nodes are merged."""
    merged: dict[tuple[str, str, str, str], list[tuple[int, float | None]]] = {}
    for node, rule in merged_by_node((node, FaultRule.parse(row)) for node, row in rules):
        key = (rule.kind, rule.sources_text, rule.targets_text, rule.amount_text)
        merged.setdefault(key, []).append((node, rule.left_ms))
    rows = tuple(
        (*key, ",".join(map(str, sorted({node for node, _ in reports}))), end_text(left for _, left in reports))
        for key, reports in merged.items()
    )
    return Table(("fault", "from", "to", "amount", "nodes", "ends"), rows)


def heal_nodes(engine: Engine, project: ComposeProject, kinds: Sequence[str]) -> FaultDone:
    """Heal all faults, or those of some kinds; it is not an error if there are none.

    Raises: UsageError for an unknown kind.
    """
    if unknown := [kind for kind in kinds if kind not in FAULT_KINDS]:
        raise UsageError(f"Unknown fault {unknown[0]!r}.", f"Use {', '.join(FAULT_KINDS)}, or omit it to heal all faults.")
    wanted = {"cut" if kind == "partition" else kind for kind in kinds}

    def ask(name: str) -> bool:
        numbers = [rule["id"] for rule in _rules(engine, project, name) if rule["kind"] in wanted] if wanted else [None]
        replies = [ask_node(engine, project, name, {"op": "heal", "id": number}, ANSWER_WITHIN) for number in numbers]
        return any(reply.get("healed") for reply in replies)

    answers, unreached = _ask_running(engine, project, ask, wanted)
    healed, changed = tuple(answers), any(answers.values())
    text = f"healed {', '.join(kinds) or 'all faults'}" if changed else "nothing to heal"
    sentence = f"{text[0].upper()}{text[1:]}." if healed else "No node is reachable."
    return FaultDone(text, healed, unreached, (sentence, *_skipped(project, unreached)), changed=changed)


def _skipped(project: ComposeProject, unreached: Mapping[str, str]) -> Iterator[str]:
    return (f"Skipped {node.title}: {unreached[node.name]}" for node in project.nodes if node.name in unreached)


def nodes_with(engine: Engine, project: ComposeProject, role: str) -> list[int]:
    """The nodes that have a role now.

    Raises: CommandFailed where there is none.
    """
    nodes = ask_nodes(engine, project, 1.0)
    holders = having(role, nodes)
    if not holders and not any("role" in (node.status or {"role": None}) for node in nodes):
        hint = "Name a node instead, or let the nodes answer `status` (docs/NODES.md)."
        raise CommandFailed(f"The nodes do not say which of them is the {role}.", hint)
    if not holders:
        raise CommandFailed(f"The cluster has no {role} right now.", "Name a node instead, or see `votesync status`.")
    return holders


def having(role: str, nodes: Sequence[NodeStatus]) -> list[int]:
    """The nodes that have a role; `writer` is the leader if no node has a turn.

    A minority is as many followers as may fail; the majority are the others.
    """
    claims = [node for node in nodes if node.get("role") == "leader"]
    leader = max(claims, key=lambda node: int(node.get("term", 0)), default=None)
    ranked = sorted((node.node for node in nodes), key=lambda node: leader is None or node != leader.node)
    quorum = len(nodes) // 2 + 1
    match role:
        case "all":
            return sorted(ranked)
        case "majority":
            return sorted(ranked[:quorum])
        case "minority":
            return sorted(ranked[quorum:])
    if leader is None:
        return []
    match role, leader.get("holder"):
        case "follower", _:
            return [node.node for node in nodes if node.status is not None and node is not leader][:1]
        case "writer" | "holder", {"writer": int(writer)}:
            return [writer]
        case _:
            return [leader.node]


def _ask_running(
    engine: Engine, project: ComposeProject, ask: Callable[[str], T], healed: Collection[str] | None = None
) -> tuple[dict[int, T], dict[str, str]]:
    """The answers of the running nodes by id, and why the others have none by service.

    Nodes that are down would come back with their faults, so they forget the kinds that are `healed`; empty: all.
    """
    # The links to a node can be disturbed even while it is down.
    down = {
        node.service: f"{why_silent(node.state)}."
        for node in observe_nodes(engine, project)
        if node.state == "absent" or (node.state != "running" and project.links is None)
    }
    for node in project.nodes:
        if healed is not None and node.name in down and node.data_dir is not None:
            forget(f"{node.data_dir}/{FAULTS}", healed)
    answers, errors = each((node.name for node in project.nodes if node.name not in down), ask)
    unreached = down | {name: error.message for name, error in errors.items()}
    return {project.service(name).id: answer for name, answer in answers.items()}, unreached
