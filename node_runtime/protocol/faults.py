"""A fault as nodes report it, and its description. Does no I/O.

One command injects one fault. That takes a rule for each direction, at each node that it concerns. Every rule names the
`Injection` that it belongs to, so any one of them describes the whole fault.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import product
from typing import Any

LOCAL_KINDS = frozenset({"skew", "fsync", "eio", "move", "hold", "timeout"})  # disturb the node itself, not its links
_UNITS = {"delay": "ms", "rate": "Mbit/s", "skew": "ms", "fsync": "ms", "drop": "%", "dup": "%", "reorder": "%"}

Nodes = tuple[int, ...]
Route = tuple[Nodes, Nodes]  # the links from some nodes to others


@dataclass(slots=True, unsafe_hash=True)
class Injection:
    """The identity of a fault, with its `routes`, or with the `groups` of a partition."""

    id: str
    routes: tuple[Route, ...] = field(default=(), compare=False)
    groups: tuple[Nodes, ...] = field(default=(), compare=False)

    @classmethod
    def parse(cls, row: Mapping[str, Any]) -> Injection:
        """Raises: KeyError, TypeError, ValueError."""
        identity = str(row["id"])
        routes = tuple((_parse_ids(sources), _parse_ids(targets)) for sources, targets in row.get("routes", ()))
        return cls(identity, routes, tuple(sorted(map(_parse_ids, row.get("groups", ())))))

    def to_json(self) -> dict[str, Any]:
        """Return what `parse` reads."""
        return {"id": self.id, "groups": self.groups} if self.groups else {"id": self.id, "routes": self.routes}


@dataclass(frozen=True, slots=True)
class FaultRule:
    """A rule for the links from `sources` to `targets`, or for nodes themselves. Without `left_ms`, it lasts until healed.

    Versions up to 0.6.0 report no `injection`; `FaultTracker` finds it.
    """

    kind: str
    sources: Nodes = ()
    targets: Nodes = ()
    amount: float = 0.0
    jitter: float = 0.0
    is_transport: bool = False
    injection: Injection | None = None
    left_ms: float | None = field(default=None, compare=False)
    number: int | None = field(default=None, compare=False)

    @classmethod
    def parse(cls, row: Mapping[str, Any]) -> FaultRule:
        """Parse a rule as it appears in the vote log and in the status of a node.

        Raises: KeyError, TypeError, ValueError.
        """
        return cls(
            kind=str(row["kind"]),
            sources=_parse_ids(row.get("from") or ()),
            targets=_parse_ids(row.get("to") or ()),
            amount=row.get("amount") or 0.0,
            jitter=row.get("jitter") or 0.0,
            is_transport=row.get("transport") is True,
            injection=Injection.parse(row["injection"]) if row.get("injection") else None,
            left_ms=row.get("left_ms"),
            number=row.get("id"),
        )

    def to_json(self) -> dict[str, Any]:
        """Return what `parse` reads."""
        row: dict[str, Any] = {"id": self.number, "kind": self.kind, "from": list(self.sources), "to": list(self.targets)}
        row |= {"amount": self.amount, "jitter": self.jitter, "left_ms": self.left_ms}
        if self.is_transport:
            row["transport"] = True
        if self.injection:
            row["injection"] = self.injection.to_json()
        return row

    @property
    def groups(self) -> tuple[Nodes, ...]:
        """The sides of the fault, if it is a partition."""
        return self.injection.groups if self.injection else ()

    @property
    def name(self) -> str:
        """The kind of the fault. A partition consists of rules of the kind `cut`."""
        return "partition" if self.groups else self.kind

    @property
    def routes(self) -> tuple[Route, ...]:
        """The routes of the whole fault; none for a fault of the nodes themselves."""
        if self.kind in LOCAL_KINDS:
            return ()
        if self.groups:
            return tuple((group, other) for group, other in product(self.groups, repeat=2) if group != other)
        routes = (self.injection and self.injection.routes) or ((self.sources, self.targets),)
        return tuple((sources, tuple(node for node in targets if (node,) != sources)) for sources, targets in routes)

    @property
    def links(self) -> tuple[tuple[int, int], ...]:
        """The (from, to) nodes of each link of the whole fault."""
        return tuple(sorted({(a, b) for route in self.routes for a, b in product(*route) if a != b}))

    @property
    def links_text(self) -> str:
        """The links as `from 0 to 1,2 and from 1,2 to 0`, or a partition as `0 / 1,2`."""
        if self.groups:
            return " / ".join(map(join_ids, self.groups))
        return " and ".join(f"from {join_ids(sources)} to {join_ids(targets)}" for sources, targets in self.routes if sources)

    @property
    def amount_text(self) -> str:
        """The amount with its unit: `80 ± 20 ms`, `10 %`, or nothing for a cut."""
        unit = _UNITS.get(self.kind)
        if unit is None:
            return ""
        if self.kind in ("skew", "fsync"):
            return f"{self.amount:+,.10g} {unit}"
        jitter = f" ± {self.jitter:,.10g}" if self.jitter else ""
        scope = " (transport only)" if self.is_transport else ""
        return f"{self.amount:,.10g}{jitter} {unit}{scope}"

    @property
    def title(self) -> str:
        """The whole fault in words: `delay from 0 to 1, 40 ms`."""
        text = f"{self.name} {self.links_text}".rstrip()
        return f"{text}, {self.amount_text}" if self.amount_text else text

    @property
    def expiry_text(self) -> str:
        """When it ends: `in 12.0 s` or `never`."""
        return "never" if self.left_ms is None else f"in {self.left_ms / 1000:.1f} s"

    def __str__(self) -> str:
        return self.title if self.left_ms is None else f"{self.title}, ends {self.expiry_text}"


def join_ids(nodes: Iterable[int]) -> str:
    """Format node ids as `0,1`."""
    return ",".join(map(str, nodes)) or "-"


def _parse_ids(ids: Iterable[Any]) -> Nodes:
    return tuple(int(str(node)) for node in ids)  # `str` makes a fraction, an infinity or a boolean a ValueError
