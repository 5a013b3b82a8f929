"""The fault rules that nodes report: parses them, describes them, and merges cuts into partitions. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from node_runtime.net.faults.rules import LOCAL_KINDS
from votesync_cli.jsonlines import pick_attributes

_UNITS = {"delay": "ms", "rate": "Mbit/s", "skew": "ms", "fsync": "ms", "drop": "%", "dup": "%", "reorder": "%"}


@dataclass(frozen=True, slots=True)
class FaultRule:
    """A fault on the links from `sources` to `targets`, or on nodes themselves.

    Without `left_ms`, it lasts until it is healed.

    Several cuts can amount to a `partition`, which has `groups` instead of sources and targets.
    """

    kind: str
    sources: tuple[int, ...] = ()
    targets: tuple[int, ...] = ()
    amount: float = 0.0
    jitter: float = 0.0
    left_ms: float | None = None
    number: int | None = None
    groups: tuple[tuple[int, ...], ...] = ()
    is_transport: bool = False

    @classmethod
    def parse(cls, row: Mapping[str, Any]) -> FaultRule:
        """Parse a rule as it appears in the vote log and in the status of a node.

        Raises: KeyError, TypeError, ValueError.
        """
        return cls(
            kind=str(row["kind"]),
            sources=tuple(map(int, row.get("from") or ())),
            targets=tuple(map(int, row.get("to") or ())),
            amount=row.get("amount") or 0.0,
            jitter=row.get("jitter") or 0.0,
            left_ms=row.get("left_ms"),
            number=row.get("id"),
            is_transport=row.get("transport") is True,
        )

    def to_json(self) -> dict[str, Any]:
        """Return the rule as the node reported it."""
        links = {"from": list(self.sources), "to": list(self.targets)}
        scope = {"transport": True} if self.is_transport else {}
        return {"id": self.number, "kind": self.kind} | links | pick_attributes(self, "amount", "jitter", "left_ms") | scope

    @property
    def amount_text(self) -> str:
        """The amount with its unit: `80 ± 20 ms`, `10 %`, or `-` for a cut."""
        unit = _UNITS.get(self.kind)
        if unit is None:
            return "-"
        if self.kind in ("skew", "fsync"):
            return f"{self.amount:+,.10g} {unit}"
        jitter = f" ± {self.jitter:,.10g}" if self.jitter else ""
        scope = " (transport only)" if self.is_transport else ""
        return f"{self.amount:,.10g}{jitter} {unit}{scope}"

    @property
    def sources_text(self) -> str:
        """The sources as `0,1`, or the groups of a partition as `0,1 / 2`."""
        return " / ".join(map(_join_ids, self.groups or (self.sources,)))

    @property
    def targets_text(self) -> str:
        """The targets as `0,1`; `-` for a partition and for a fault of the nodes themselves."""
        return "-" if self.kind in LOCAL_KINDS else _join_ids(self.targets)

    def __str__(self) -> str:
        """Describe the rule: `delay from 0 to 1, 40 ms, ends in 12.0 s`."""
        text = self.kind
        if self.groups:
            text += f" {self.sources_text}"
        elif self.kind not in LOCAL_KINDS:
            if self.sources:
                text += f" from {_join_ids(self.sources)}"
            if self.targets:
                text += f" to {_join_ids(self.targets)}"
        if self.amount_text != "-":
            text += f", {self.amount_text}"
        if self.left_ms is not None:
            text += f", ends {describe_expiry([self.left_ms])}"
        return text


def merge_cuts(rules: Sequence[FaultRule]) -> list[FaultRule]:
    """Return the rules of one node. Cuts that divide all the nodes they name into groups become one `partition`."""
    cuts = [rule for rule in rules if rule.kind == "cut"]
    all_nodes = {node for rule in cuts for node in (*rule.sources, *rule.targets)}
    groups = tuple(sorted({rule.sources for rule in cuts}))
    is_divided = len(groups) > 1 and sum(map(len, groups)) == len(all_nodes)
    if not is_divided or any({*rule.sources, *rule.targets} != all_nodes for rule in cuts):
        return list(rules)
    partition = FaultRule("partition", left_ms=cuts[0].left_ms, groups=groups)
    return [partition, *(rule for rule in rules if rule.kind != "cut")]


def merge_cuts_by_node(rules: Iterable[tuple[int, FaultRule]]) -> Iterator[tuple[int, FaultRule]]:
    """Yield the (node, rule) pairs of a cluster, with the cuts of each node merged."""
    by_node: dict[int, list[FaultRule]] = {}
    for node, rule in rules:
        by_node.setdefault(node, []).append(rule)
    return ((node, rule) for node, node_rules in by_node.items() for rule in merge_cuts(node_rules))


def describe_cluster_faults(rules: Iterable[tuple[int, FaultRule]]) -> list[str]:
    """Describe the faults of a cluster, each one once, though both ends of a link report it."""
    descriptions: dict[str, str] = {}
    for node, rule in merge_cuts_by_node(rules):
        prefix = f"node {node}: " if rule.kind in LOCAL_KINDS else ""
        descriptions.setdefault(f"{prefix}{replace(rule, left_ms=None)}", f"{prefix}{rule}")
    return list(descriptions.values())


def describe_expiry(left_ms: Iterable[float | None]) -> str:
    """Return when the last of several rules expires: `in 12.0 s`, or `never` if one does not."""
    remaining = list(left_ms)
    ends = [left for left in remaining if left is not None]
    return f"in {max(ends) / 1000:.1f} s" if len(ends) == len(remaining) else "never"


def _join_ids(nodes: Sequence[int]) -> str:
    return ",".join(map(str, nodes)) or "-"
