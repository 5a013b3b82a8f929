"""The fault rules that nodes report: typed, in words, and with cuts merged into the partitions that people asked for. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from node_runtime.net.faults import INNER_KINDS
from votesync_cli.jsonlines import pick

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

    @classmethod
    def parse(cls, row: Mapping[str, Any]) -> FaultRule:
        """Parse a rule as it appears in the vote log and in the status of a node.

        Raises: KeyError, TypeError, ValueError.
        """
        sources, targets = (tuple(map(int, row.get(name) or ())) for name in ("from", "to"))
        amount, jitter = row.get("amount") or 0.0, row.get("jitter") or 0.0
        return cls(str(row["kind"]), sources, targets, amount, jitter, row.get("left_ms"), row.get("id"))

    def to_json(self) -> dict[str, Any]:
        """The rule as the node reported it."""
        links = {"from": list(self.sources), "to": list(self.targets)}
        return {"id": self.number, "kind": self.kind} | links | pick(self, "amount", "jitter", "left_ms")

    @property
    def amount_text(self) -> str:
        """`80 ± 20 ms`, `10 %`, `-` for a cut."""
        unit = _UNITS.get(self.kind)
        if unit is None:
            return "-"
        if self.kind in ("skew", "fsync"):
            return f"{self.amount:+,.10g} {unit}"
        return f"{self.amount:,.10g}{f' ± {self.jitter:,.10g}' if self.jitter else ''} {unit}"

    @property
    def sources_text(self) -> str:
        """`0,1`, or the groups of a partition: `0,1 / 2`."""
        return " / ".join(map(_listed, self.groups or (self.sources,)))

    @property
    def targets_text(self) -> str:
        """`0,1`; `-` for a fault of nodes themselves, and a partition."""
        return "-" if self.kind in INNER_KINDS else _listed(self.targets)

    def __str__(self) -> str:
        """`delay from 0 to 1, 40 ms, ends in 12.0 s`."""
        links = f" {self.sources_text}" if self.groups else ""
        if self.kind not in INNER_KINDS and not self.groups:
            ends = (("from", self.sources), ("to", self.targets))
            links = "".join(f" {word} {_listed(nodes)}" for word, nodes in ends if nodes)
        amount = "" if self.amount_text == "-" else f", {self.amount_text}"
        return f"{self.kind}{links}{amount}{'' if self.left_ms is None else f', ends {end_text([self.left_ms])}'}"


def merge_cuts(rules: Sequence[FaultRule]) -> list[FaultRule]:
    """The rules of one node, with cuts that divide all the nodes they name into groups merged into one `partition`."""
    cuts = [rule for rule in rules if rule.kind == "cut"]
    everyone = {node for rule in cuts for node in (*rule.sources, *rule.targets)}
    groups = tuple(sorted({rule.sources for rule in cuts}))
    is_parted = len(groups) > 1 and sum(map(len, groups)) == len(everyone)
    if not is_parted or any({*rule.sources, *rule.targets} != everyone for rule in cuts):
        return list(rules)
    partition = FaultRule("partition", left_ms=cuts[0].left_ms, groups=groups)
    return [partition, *(rule for rule in rules if rule.kind != "cut")]


def merged_by_node(rules: Iterable[tuple[int, FaultRule]]) -> Iterator[tuple[int, FaultRule]]:
    """The (node, rule) pairs of a cluster, with the cuts of each node merged."""
    by_node: dict[int, list[FaultRule]] = {}
    for node, rule in rules:
        by_node.setdefault(node, []).append(rule)
    return ((node, rule) for node, of_node in by_node.items() for rule in merge_cuts(of_node))


def faults_text(rules: Iterable[tuple[int, FaultRule]]) -> list[str]:
    """Describe the faults of a cluster, each one once, though both ends of a link report it."""
    out: dict[str, str] = {}
    for node, rule in merged_by_node(rules):
        about = f"node {node}: " if rule.kind in INNER_KINDS else ""
        out.setdefault(f"{about}{replace(rule, left_ms=None)}", f"{about}{rule}")
    return list(out.values())


def end_text(left_ms: Iterable[float | None]) -> str:
    """When the last of several rules expires: `in 12.0 s`, or `never` if one does not."""
    remaining = list(left_ms)
    ends = [left for left in remaining if left is not None]
    return f"in {max(ends) / 1000:.1f} s" if len(ends) == len(remaining) else "never"


def _listed(nodes: Sequence[int]) -> str:
    return ",".join(map(str, nodes)) or "-"
