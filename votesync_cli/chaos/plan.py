"""The plan of `votesync chaos`: which faults, when, for how long and at which nodes. Pure: a seed always gives the same plan.

The leader and the writer are looked up when a fault begins. All other targets are part of the plan.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from random import Random

from node_runtime.protocol.fault_kinds import FAULT_KINDS, LOCAL_KINDS, Amount
from votesync_cli.chaos.fault_parser import Request
from votesync_cli.result import Table
from votesync_cli.support.majority import count_majority, count_minority

NODE_KINDS = ("kill", "pause", "stop")
CHAOS_KINDS = (*NODE_KINDS, "client", *(kind.name for kind in FAULT_KINDS.values() if not kind.controls_timer))
# The kinds without `--kinds`. Never change them or their order, not even for a new kind: every seed would get another schedule.
DEFAULT_KINDS = (
    *("kill", "pause", "stop", "client"),
    *("partition", "cut", "delay", "rate", "drop", "dup", "reorder", "skew", "fsync", "eio", "move"),
)
TARGET_ROLES = ("leader", "writer")
_TARGETS = ("one", "one", "leader", "leader", "writer", "writer", "minority", "minority", "majority", "all")
_FIRST_FAULT_S = 0.5  # after the start of the run
_GAP_S = (0.2, 2.0)  # between the starts of two faults; with these durations, about two are active at a time
_DURATION_S = (0.5, 4.0)


@dataclass(frozen=True, slots=True)
class PlannedFault:
    """One fault, which begins `at` seconds into the run and lasts `lasts` seconds. The field names are JSON keys.

    `order` is the order in which nodes (clients for `client`) are picked if the target leaves it open. The unit of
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
        """The fault in words, as long as its nodes are not chosen."""
        subject = f"{self.kind} {self.target}"
        declared = _find_amount(self.kind)
        if declared is None:
            return f"{subject} ({self.way})" if self.kind == "cut" else subject
        if self.kind == "skew":
            return f"{subject} {self.amount / 1000:+g} s"
        sign = "+" if self.kind in LOCAL_KINDS else ""
        jitter = f" ± {self.jitter:g}" if declared.has_jitter else ""
        return f"{subject} {sign}{self.amount:g}{jitter} {declared.unit}"


def draw_chaos_plan(seed: int, seconds: float, nodes: int, clients: int, kinds: Sequence[str]) -> tuple[PlannedFault, ...]:
    """Draw the plan of a run; every fault has ended when the time is over."""
    rng = Random(f"votesync chaos {seed}")
    next_kinds = _cycle_shuffled(rng, kinds)
    next_targets = _cycle_shuffled(rng, _TARGETS)
    faults: list[PlannedFault] = []
    start = min(_FIRST_FAULT_S, seconds / 4)
    while start < seconds - 0.3:
        duration = min(rng.uniform(*_DURATION_S), seconds - start)
        kind = next(next_kinds)
        target = next(next_targets)
        faults.append(_draw_fault(rng, len(faults) + 1, round(start, 2), round(duration, 2), kind, target, nodes, clients))
        start += rng.uniform(*_GAP_S)
    return tuple(faults)


def without_roles(faults: Sequence[PlannedFault]) -> tuple[PlannedFault, ...]:
    """Return the plan for nodes that do not report their roles: a random node replaces each leader or writer."""
    return tuple(replace(fault, target="one") if fault.target in TARGET_ROLES else fault for fault in faults)


def schedule_table(faults: Sequence[PlannedFault]) -> Table:
    """Return a table with one row per fault."""
    rows = tuple((f"{fault.at:.2f} s", fault.text, f"{fault.lasts:.2f} s") for fault in faults)
    return Table(("at", "fault", "for"), rows, frozenset({"at", "for"}))


def select_targets(fault: PlannedFault, roles: Mapping[str, int], count: int) -> tuple[int, ...]:
    """Return the nodes (or clients) that the target selects out of `count`. It is empty if none has the role now."""
    if fault.target in TARGET_ROLES:
        node = roles.get(fault.target)
        if node is None or node >= count:  # it may have joined after the plan was drawn
            return ()
        return (node,)
    sizes = {"one": 1, "minority": max(1, count_minority(count)), "majority": count_majority(count), "all": len(fault.order)}
    return tuple(sorted(fault.order[: sizes[fault.target]]))


def fault_requests(fault: PlannedFault, targets: Sequence[int], nodes: Sequence[int]) -> list[Request]:
    """Return the requests to the nodes' admin sockets for a fault that the nodes apply and end themselves."""
    base: Request = {"op": "fault", "kind": fault.kind, "for_ms": round(fault.lasts * 1000), "seed": fault.seed}
    affected = list(targets)
    rest = [node for node in nodes if node not in targets]
    if fault.kind in LOCAL_KINDS:
        request = base | {"from": affected}
        if fault.amount:
            request["amount"] = fault.amount
        return [request]
    if fault.kind == "partition":
        base["kind"] = "cut"
        if not rest:  # isolate every node
            return [base | {"from": list(nodes), "to": list(nodes)}]
        return [base | {"from": affected, "to": rest}, base | {"from": rest, "to": affected}]
    if declared := _find_amount(fault.kind):
        base["amount"] = fault.amount
        if declared.has_jitter:
            base["jitter"] = fault.jitter
    outgoing = base | {"from": affected, "to": list(nodes)}
    incoming = base | {"from": rest, "to": affected}
    if not rest or fault.way == "out":
        return [outgoing]
    if fault.way == "in":
        return [incoming]
    return [outgoing, incoming]


def _find_amount(kind: str) -> Amount | None:
    """Return the declared amount of a kind, or None if it takes none, as `kill` does."""
    return FAULT_KINDS[kind].amount if kind in FAULT_KINDS else None


def _cycle_shuffled(rng: Random, items: Sequence[str]) -> Iterator[str]:
    """Yield the items in random order for ever, each once before any is repeated."""
    while True:
        shuffled = list(items)
        rng.shuffle(shuffled)
        yield from reversed(shuffled)


def _draw_fault(
    rng: Random, number: int, start: float, duration: float, kind: str, target: str, nodes: int, clients: int
) -> PlannedFault:
    order = list(range(clients if kind == "client" else nodes))
    rng.shuffle(order)
    if kind == "client" and target in TARGET_ROLES:
        target = "one"
    declared = _find_amount(kind)
    amount = float(rng.choice(declared.chaos_choices)) if declared else 0.0
    jitter = round(amount * rng.choice((0.1, 0.5, 1.0)), 1) if declared and declared.has_jitter else 0.0
    way = rng.choice(("out", "in", "both")) if kind == "cut" else "both"
    return PlannedFault(number, start, duration, kind, target, tuple(order), rng.randrange(2**32), amount, jitter, way)


def starts_and_ends(faults: Sequence[PlannedFault]) -> Iterator[tuple[float, bool, PlannedFault]]:
    """Yield (seconds, is_start, fault) in chronological order. At the same moment, ends come before starts."""
    starts = [(fault.at, True, fault) for fault in faults]
    ends = [(fault.at + fault.lasts, False, fault) for fault in faults]
    yield from sorted(starts + ends, key=lambda event: (event[0], event[1], event[2].number))
