"""The plan of `votesync chaos`: which faults, when, for how long and at which nodes. Pure: the same seed, the same plan.

Only who leads or may write is looked up when a fault begins; all other targets are part of the plan.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from random import Random

from node_runtime.net.faults import INNER_KINDS
from votesync_cli.chaos.fault_words import FAULT_KINDS, Request
from votesync_cli.result import Table

NODE_KINDS = ("kill", "pause", "stop")
CHAOS_KINDS = (*NODE_KINDS, "client", *FAULT_KINDS)
TARGET_ROLES = ("leader", "holder")
_TARGETS = ("one", "one", "leader", "leader", "holder", "holder", "minority", "minority", "majority", "all")
_FIRST = 0.5  # seconds before the first fault
_GAP = (0.2, 2.0)  # seconds between the starts of two faults: with the lengths below about two are active at a time
_LENGTH = (0.5, 4.0)
_CHANCES = ("drop", "dup", "reorder")
_AMOUNTS: Mapping[str, Sequence[float]] = {
    "delay": (5, 30, 100, 400),
    "rate": (0.1, 0.5, 2, 10),
    "fsync": (5, 50, 200, 500),
    "skew": (-3_600_000, -2000, -200, 200, 2000, 3_600_000),
    **dict.fromkeys(_CHANCES, (2, 10, 30, 60)),
}


@dataclass(frozen=True, slots=True)
class PlannedFault:
    """One fault: from `at` seconds on for `lasts` seconds.

    `order` is the order in which nodes (clients for `client`) are picked where the target leaves it open. The unit of
    `amount` and `jitter` depends on the kind. `way` says which of the target's links a cut drops: `out`, `in` or `both`.
    """

    number: int
    at: float
    lasts: float
    kind: str
    target: str
    order: tuple[int, ...]
    seed: int
    amount: float = 0.0
    jitter: float = 0.0
    way: str = "both"

    @property
    def text(self) -> str:
        """The fault in words."""
        detail = {
            "delay": f" {self.amount:g} ± {self.jitter:g} ms",
            "rate": f" {self.amount:g} Mbit/s",
            "skew": f" {self.amount / 1000:+g} s",
            "fsync": f" +{self.amount:g} ms",
            "cut": f" ({self.way})",
            **dict.fromkeys(_CHANCES, f" {self.amount:g} %"),
        }
        return f"{self.kind} {self.target}{detail.get(self.kind, '')}"


def draw(seed: int, seconds: float, nodes: int, clients: int, kinds: Sequence[str]) -> tuple[PlannedFault, ...]:
    """Draw the plan of a run; every fault has ended when the time is over."""
    dice = Random(f"votesync chaos {seed}")
    decks = zip(_deck(dice, kinds), _deck(dice, _TARGETS), strict=True)
    steps: list[PlannedFault] = []
    at = min(_FIRST, seconds / 4)
    while at < seconds - 0.3:
        lasts = min(dice.uniform(*_LENGTH), seconds - at)
        steps.append(_step(dice, len(steps) + 1, round(at, 2), round(lasts, 2), *next(decks), nodes, clients))
        at += dice.uniform(*_GAP)
    return tuple(steps)


def without_roles(steps: Sequence[PlannedFault]) -> tuple[PlannedFault, ...]:
    """The same plan for nodes that do not say who leads: any node in the place of a leader."""
    return tuple(replace(step, target="one") if step.target in TARGET_ROLES else step for step in steps)


def schedule(steps: Sequence[PlannedFault]) -> Table:
    """One row per fault."""
    rows = tuple((f"{step.at:.2f} s", step.text, f"{step.lasts:.2f} s") for step in steps)
    return Table(("at", "fault", "for"), rows, frozenset({"at", "for"}))


def victims(step: PlannedFault, roles: Mapping[str, int], count: int) -> tuple[int, ...]:
    """The nodes (or clients) that the target selects, out of `count`; none if none of these has the role now."""
    if step.target in TARGET_ROLES:
        node = roles.get(step.target)
        return (node,) if node is not None and node < count else ()  # it may have joined after the plan was drawn
    many = {"one": 1, "minority": max(1, (count - 1) // 2), "majority": count // 2 + 1}.get(step.target)
    return tuple(sorted(step.order[:many]))


def requests(step: PlannedFault, targets: Sequence[int], nodes: Sequence[int]) -> list[Request]:
    """The requests to the nodes' admin sockets for a fault that the nodes make and end themselves."""
    head: Request = {"op": "fault", "kind": step.kind, "for_ms": round(step.lasts * 1000), "seed": step.seed}
    mine, rest = list(targets), [node for node in nodes if node not in targets]
    if step.kind in INNER_KINDS:
        return [head | {"from": mine} | ({"amount": step.amount} if step.amount else {})]
    if step.kind == "partition":
        head |= {"kind": "cut"}
        if not rest:  # every node alone
            return [head | {"from": list(nodes), "to": list(nodes)}]
        return [head | {"from": mine, "to": rest}, head | {"from": rest, "to": mine}]
    if step.kind != "cut":
        head |= {"amount": step.amount} | ({"jitter": step.jitter} if step.kind == "delay" else {})
    out, back = head | {"from": mine, "to": list(nodes)}, head | {"from": rest, "to": mine}
    if not rest or step.way == "out":
        return [out]
    return [back] if step.way == "in" else [out, back]


def _deck(dice: Random, cards: Sequence[str]) -> Iterator[str]:
    """Deal every card once before any comes again."""
    while True:
        shuffled = list(cards)
        dice.shuffle(shuffled)
        yield from reversed(shuffled)


def _step(dice: Random, number: int, at: float, lasts: float, kind: str, target: str, nodes: int, clients: int) -> PlannedFault:
    order = list(range(clients if kind == "client" else nodes))
    dice.shuffle(order)
    if kind == "client" and target in TARGET_ROLES:
        target = "one"
    amount = float(dice.choice(_AMOUNTS[kind])) if kind in _AMOUNTS else 0.0
    jitter = round(amount * dice.choice((0.1, 0.5, 1.0)), 1) if kind == "delay" else 0.0
    way = dice.choice(("out", "in", "both")) if kind == "cut" else "both"
    return PlannedFault(number, at, lasts, kind, target, tuple(order), dice.randrange(2**32), amount, jitter, way)


def starts_and_ends(steps: Sequence[PlannedFault]) -> Iterator[tuple[float, bool, PlannedFault]]:
    """(seconds, whether it begins, fault) in the order of time; at the same moment, ends come first."""
    every = [(step.at, True, step) for step in steps] + [(step.at + step.lasts, False, step) for step in steps]
    yield from sorted(every, key=lambda moment: (moment[0], moment[1], moment[2].number))
