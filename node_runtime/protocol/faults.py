"""A fault as nodes report it, and its description. Does no I/O.

One command injects one fault. That takes a rule for each direction, at each node that it concerns. Every rule names the
`Injection` that it belongs to, so any one of them describes the whole fault.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import product
from typing import Any

from node_runtime.protocol.fault_kinds import FAULT_KINDS, LOCAL_KINDS

Nodes = tuple[int, ...]
Route = tuple[Nodes, Nodes]  # the links from some nodes to others


@dataclass(slots=True, unsafe_hash=True)
class Injection:
    """The identity of a fault, with its `routes`, or with the `groups` of a partition.

    `title` is what `votesync fault` called it. A fault that `replaces` ends those for which
    `FaultRule.is_replaced_by` is true. Versions up to 0.7.0 report neither.
    """

    id: str
    routes: tuple[Route, ...] = field(default=(), compare=False)
    groups: tuple[Nodes, ...] = field(default=(), compare=False)
    title: str = field(default="", compare=False)
    replaces: bool = field(default=False, compare=False)

    @classmethod
    def parse(cls, row: Mapping[str, Any]) -> Injection:
        """Raises: KeyError, TypeError, ValueError."""
        identity = str(row["id"])
        routes = tuple((_parse_ids(sources), _parse_ids(targets)) for sources, targets in row.get("routes", ()))
        groups = tuple(sorted(map(_parse_ids, row.get("groups", ()))))
        title = row.get("title")
        is_title = isinstance(title, str) and title.isprintable()
        return cls(identity, routes, groups, str(title) if is_title else "", row.get("replaces") is True)

    def to_json(self) -> dict[str, Any]:
        """Return what `parse` reads."""
        row: dict[str, Any] = {"id": self.id, "groups": self.groups} if self.groups else {"id": self.id, "routes": self.routes}
        if self.title:
            row["title"] = self.title
        if self.replaces:
            row["replaces"] = True
        return row


@dataclass(frozen=True, slots=True)
class FaultRule:
    """A rule for the links from `sources` to `targets`, or for nodes themselves. Without `left_ms`, it lasts until healed.

    A rule from `ctl fault`, or in a log of 0.6.0 or older, has no `injection`; `old_faults` finds it.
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
    def named_nodes(self) -> frozenset[int]:
        """The sources and the targets of this rule."""
        return frozenset(self.sources + self.targets)

    @property
    def nodes(self) -> Nodes:
        """The nodes that apply the whole fault: those that send over its links, and for a cut also those that receive."""
        if self.kind in LOCAL_KINDS:
            return self.sources
        ends = 2 if self.kind == "cut" else 1
        return tuple(sorted({node for link in self.links for node in link[:ends]}))

    @property
    def amount_text(self) -> str:
        """The amount with its unit: `80 ms ± 20 ms`, `10 %`, or nothing for a cut."""
        return format_amount(self.kind, self.amount, self.jitter)

    @property
    def title(self) -> str:
        """The whole fault in the words of `votesync fault`: `delay 40 ms on 0 -> 1`."""
        if self.injection and self.injection.title:
            return self.injection.title
        return format_title(self.name, self.amount_text, self._find_place(), is_transport=self.is_transport)

    def is_repeated_by(self, other: FaultRule) -> bool:
        """Return whether another fault does the same as this one, so that both together do no more. Amounts may add up."""
        is_same = (self.kind, self.groups, self.links, self.nodes) == (other.kind, other.groups, other.links, other.nodes)
        return is_same and not self.amount_text

    def is_replaced_by(self, new: FaultRule) -> bool:
        """Return whether a new fault that `replaces` others ends this one.

        A partition ends the other partitions, and the cuts that name all of its nodes. Any other fault ends what it repeats.
        """
        if self.injection == new.injection is not None:
            return False
        if not new.groups:
            return self.is_repeated_by(new)
        return self.kind == "cut" and (bool(self.groups) or self.named_nodes >= new.named_nodes)

    def _find_place(self) -> str:
        """Return the nodes or the links as `votesync fault` names those that it turns into these routes."""
        if self.kind in LOCAL_KINDS:
            return FAULT_KINDS[self.kind].place.format(join_ids(self.sources))
        if self.groups:
            return " / ".join(map(join_ids, self.groups))
        routes = (self.injection and self.injection.routes) or ((self.sources, self.targets),)
        if len(routes) == 1 and routes[0][0] == routes[0][1]:
            return "every link"
        if len(routes) == 2:
            for (group, targets), (rest, back) in (routes, routes[::-1]):
                if (rest, back) == (targets, group):
                    return f"{join_ids(group)} <-> {join_ids(targets)}"
                if back == group and {*targets} == {*group, *rest}:
                    return f"every link of {join_ids(group)}"
        return " and ".join(f"{join_ids(sources)} -> {join_ids(targets)}" for sources, targets in self.routes)

    @property
    def expiry_text(self) -> str:
        """When it ends: `in 12.0 s` or `never`."""
        return "never" if self.left_ms is None else f"in {self.left_ms / 1000:.1f} s"

    def __str__(self) -> str:
        return self.title if self.left_ms is None else f"{self.title}, ends {self.expiry_text}"


def format_amount(kind: str, amount: float, jitter: float = 0.0) -> str:
    """Return the amount of a fault with its unit, or nothing if its kind has no amount."""
    declared = FAULT_KINDS.get(kind)  # a newer version may have logged a kind that this one does not know
    if declared is None or declared.amount is None:
        return ""
    unit = declared.amount.unit
    sign = "+" if kind in LOCAL_KINDS else ""
    text = f"{amount:{sign},.10g} {unit}"
    return f"{text} ± {jitter:,.10g} {unit}" if jitter else text


def format_title(name: str, amount_text: str, place: str, *, is_transport: bool = False) -> str:
    """Return the name of a fault, such as `cut 0 -> 1` or `delay 50 ms on every link`. `place` names its nodes or links."""
    title = f"{name} {amount_text} on {place}" if amount_text else f"{name} {place}"
    return f"{title} (transport only)" if is_transport else title


def join_ids(nodes: Iterable[int]) -> str:
    """Format node ids as `0,1`."""
    return ",".join(map(str, nodes)) or "-"


def _parse_ids(ids: Iterable[Any]) -> Nodes:
    return tuple(int(str(node)) for node in ids)  # `str` makes a fraction, an infinity or a boolean a ValueError
