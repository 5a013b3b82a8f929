"""Fault injection: a node disturbs its own links, clock and disks until the fault expires or is healed.

Pure: the time is passed in as ticks and the random numbers are seeded, so a seed always gives the same faults. A node applies
only rules that concern it: those with it as the source to what it sends, and `cut` also to what it receives.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any, NamedTuple

from node_runtime.protocol.messages import NodeId

KINDS = ("cut", "delay", "rate", "drop", "dup", "reorder", "skew", "fsync", "eio", "move")
INNER_KINDS = frozenset({"skew", "fsync", "eio", "move"})  # disturb the node itself, not its links
_MESSAGE_KINDS = frozenset({"drop", "dup", "reorder"})
MAX_RULES = 256
_HOLD = (2_000, 20_000)  # ticks for which a reordered message is held back
_ECHO = (0, 5_000)  # ticks after which the second copy of a duplicated message follows
_FIELDS = {"op", "kind", "from", "to", "amount", "jitter", "for_ms", "seed"}
# kind -> unit, minimum and maximum of `amount`; None: the kind takes no amount
_AMOUNT: dict[str, tuple[str, float, float] | None] = {
    "cut": None,
    "delay": ("milliseconds", 0, 60_000),
    "rate": ("Mbit/s", 0.01, 10_000),
    "drop": ("percent", 0, 100),
    "dup": ("percent", 0, 100),
    "reorder": ("percent", 0, 100),
    "skew": ("milliseconds", -86_400_000, 86_400_000),
    "fsync": ("milliseconds", 0, 1_000),
    "eio": None,
    "move": None,
}


class FaultError(ValueError):
    """An invalid request; the text says what is wrong and what is allowed."""


@dataclass(frozen=True, slots=True)
class FaultRequest:
    """A requested fault. `sources` and `targets` are nodes; The unit of `amount` and `jitter` depends on the kind."""

    kind: str
    sources: frozenset[NodeId]
    targets: frozenset[NodeId]
    amount: float = 0.0
    jitter: float = 0.0
    for_ms: float | None = None
    seed: int | None = None

    @classmethod
    def parse(cls, request: Mapping[str, Any], nodes: Iterable[NodeId]) -> FaultRequest:
        """Read the admin's `{"op":"fault","kind":"cut","from":[0],"to":[1,2],"for_ms":500}`.

        No `from` or `to` means every node.

        Raises: FaultError.
        """
        everyone = frozenset(nodes)
        kind = request.get("kind")
        if kind not in KINDS:
            raise FaultError(f"kind is {kind!r}. It must be one of {', '.join(KINDS)}.")
        unknown = sorted(set(request) - _FIELDS)
        if unknown:
            raise FaultError(f"unknown field {unknown[0]!r}. A fault takes {', '.join(sorted(_FIELDS - {'op'}))}.")
        if kind in INNER_KINDS and "to" in request:
            raise FaultError(f"{_a(kind)} has no `to`. List the nodes to disturb in `from`.")
        if "jitter" in request and kind != "delay":
            raise FaultError(f"{_a(kind)} has no jitter. Only a delay takes one.")
        amount = _amount(request, kind)
        return cls(
            kind,
            _nodes(request, "from", everyone),
            _nodes(request, "to", everyone),
            amount,
            _number(request, "jitter", 0, 60_000, "milliseconds", 0.0),
            _number(request, "for_ms", 1, 86_400_000, "milliseconds", None) if request.get("for_ms") is not None else None,
            _seed(request),
        )


@dataclass(slots=True)
class Rule:
    """An active fault in this node: the peers whose messages it disturbs, the peers it ignores, and until when (ticks)."""

    number: int
    fault: FaultRequest
    sends_to: frozenset[NodeId]
    hears_not: frozenset[NodeId]
    until: int | None
    dice: Random = field(repr=False)

    def describe(self, now: int) -> dict[str, Any]:
        """The rule as JSON; `left_ms` is the time until it expires, null if it never does."""
        fault = self.fault
        return {
            "id": self.number,
            "kind": fault.kind,
            "from": sorted(fault.sources),
            "to": sorted(fault.targets),
            "amount": fault.amount,
            "jitter": fault.jitter,
            "left_ms": None if self.until is None else max(0, self.until - now) // 1000,
        }

    def request(self, now: int) -> dict[str, Any]:
        """What makes the fault again, for the time that is left."""
        fault = self.fault
        request: dict[str, Any] = {"kind": fault.kind, "from": sorted(fault.sources)}
        if fault.kind not in INNER_KINDS:
            request["to"] = sorted(fault.targets)
        if _AMOUNT[fault.kind] is not None:
            request["amount"] = fault.amount
        if fault.kind == "delay":
            request["jitter"] = fault.jitter
        if fault.seed is not None:
            request["seed"] = fault.seed
        if self.until is not None:
            request["for_ms"] = max(1, (self.until - now) / 1000)
        return request


class Handicap(NamedTuple):
    """How the node itself is disturbed, not its links."""

    skew: int = 0  # ticks by which the clock is wrong
    fsync: int = 0  # ticks that an fsync of the journal takes longer
    eio: bool = False  # an fsync of the shared file fails
    move: bool = False  # clients are turned away


class LinkFaults:
    """The rules of one node. While `active` is false, no message needs to be checked."""

    def __init__(self, node: NodeId, nodes: Iterable[NodeId], seed: int | None = None) -> None:
        self._node = node
        self._nodes = frozenset(nodes)
        self._seed = seed or 0
        self._count = 0
        self._rules: list[Rule] = []
        self._ended: list[Rule] = []
        self._last_due: dict[NodeId, int] = {}
        self.active = False

    def add(self, fault: FaultRequest, now: int) -> Rule | None:
        """Start a fault at tick `now`; None if it does not concern this node.

        Raises: FaultError when there are too many.
        """
        mine = self._node in fault.sources
        links = fault.kind not in INNER_KINDS
        sends_to = fault.targets - {self._node} if mine and links else frozenset[int]()
        deaf = fault.kind == "cut" and self._node in fault.targets
        hears_not = fault.sources - {self._node} if deaf else frozenset[int]()
        if not sends_to and not hears_not and not (mine and not links):
            return None
        if len(self._rules) >= MAX_RULES:
            raise FaultError(f"{MAX_RULES} faults are already active. Heal some first.")
        self._count += 1
        dice = Random(f"{self._seed if fault.seed is None else fault.seed}/{self._node}/{self._count}")
        until = None if fault.for_ms is None else now + int(fault.for_ms * 1000)
        rule = Rule(self._count, fault, sends_to, hears_not, until, dice)
        self._rules.append(rule)
        self.active = True
        return rule

    def heal(self, number: int | None = None) -> list[Rule]:
        """Remove one rule, or all, and return them. Messages that are already held back still arrive."""
        gone = [rule for rule in self._rules if number is None or rule.number == number]
        self._rules = [rule for rule in self._rules if rule not in gone]
        return gone

    def rules(self, now: int) -> list[Rule]:
        """The active rules."""
        self._expire(now)
        return list(self._rules)

    def take_ended(self, now: int) -> list[Rule]:
        """The rules that have expired since the last call."""
        self._expire(now)
        ended, self._ended = self._ended, []
        return ended

    def cuts(self, peer: NodeId, now: int) -> bool:
        """Whether nothing can be sent to `peer`."""
        self._expire(now)
        return any(rule.fault.kind == "cut" and peer in rule.sends_to for rule in self._rules)

    def disturbs(self, peer: NodeId) -> bool:
        """Whether single messages to `peer` may be lost, repeated or overtaken."""
        return any(rule.fault.kind in _MESSAGE_KINDS and peer in rule.sends_to for rule in self._rules)

    def plan(self, peer: NodeId, now: int, *, is_whole: bool = True) -> list[int]:
        """How to send a message to `peer`: one delay in ticks for each copy; [] drops it, [0] sends it normally.

        Delayed messages keep their order, as on one TCP connection; only `reorder` and `dup` break it. A part of a message,
        which is not `is_whole`, can only be delayed.
        """
        self._expire(now)
        delay, held, copies = 0, 0, 1
        for rule in self._rules:
            if peer not in rule.sends_to or not (is_whole or rule.fault.kind == "delay"):
                continue
            kind, amount, dice = rule.fault.kind, rule.fault.amount, rule.dice
            if kind == "cut" or (kind == "drop" and dice.random() * 100 < amount):
                return []
            if kind == "delay":
                delay += max(0, int((amount + dice.uniform(-1, 1) * rule.fault.jitter) * 1000))
            elif kind == "dup" and dice.random() * 100 < amount:
                copies += 1
                echo = dice.randint(*_ECHO)
            elif kind == "reorder" and dice.random() * 100 < amount:
                held = dice.randint(*_HOLD)
        due = max(now + delay, self._last_due.get(peer, 0))
        if due > now:
            self._last_due[peer] = due
        first = due - now + held
        return [first] if copies == 1 else [first, *(first + echo for _ in range(copies - 1))]

    def rate_to(self, peer: NodeId, now: int) -> float | None:
        """How many bytes a tick the link to `peer` carries; None: any number."""
        self._expire(now)
        rates = [rule.fault.amount for rule in self._rules if rule.fault.kind == "rate" and peer in rule.sends_to]
        return min(rates) / 8 if rates else None

    def delay_to(self, peer: NodeId) -> int:
        """By how many ticks data to `peer` is delayed, on average."""
        return sum(
            int(rule.fault.amount * 1000) for rule in self._rules if rule.fault.kind == "delay" and peer in rule.sends_to
        )

    def deaf_to(self, peer: NodeId, now: int) -> bool:
        """Whether to drop messages from `peer`."""
        self._expire(now)
        return any(peer in rule.hears_not for rule in self._rules)

    def handicap(self, now: int) -> Handicap:
        """The sum of all active faults that disturb the node itself."""
        ticks = dict.fromkeys(INNER_KINDS, 0)
        for rule in self.rules(now):
            if rule.fault.kind in INNER_KINDS:
                ticks[rule.fault.kind] += int(rule.fault.amount * 1000)
        kinds = {rule.fault.kind for rule in self._rules}
        return Handicap(ticks["skew"], ticks["fsync"], "eio" in kinds, "move" in kinds)

    def _expire(self, now: int) -> None:
        if any(rule.until is not None and rule.until <= now for rule in self._rules):
            self._ended += [rule for rule in self._rules if rule.until is not None and rule.until <= now]
            self._rules = [rule for rule in self._rules if rule.until is None or rule.until > now]
        if not self._rules and not self._ended and all(due <= now for due in self._last_due.values()):
            self._last_due.clear()
            self.active = False


class FaultPanel:
    """Answers the admin's `fault`, `faults` and `heal`. `disturb` is told of the node's handicap whenever the rules change."""

    def __init__(
        self, faults: LinkFaults, nodes: Iterable[NodeId], *, allowed: bool, disturb: Callable[[Handicap], None]
    ) -> None:
        self._faults = faults
        self._nodes = frozenset(nodes)
        self._allowed = allowed
        self._disturb = disturb

    def meet(self, nodes: Iterable[NodeId]) -> None:
        """Faults may name these nodes too."""
        self._nodes |= set(nodes)

    def requests(self, now: int) -> list[dict[str, Any]]:
        """What makes the active faults again (`restore`)."""
        return [rule.request(now) for rule in self._faults.rules(now)]

    def restore(self, requests: Iterable[Mapping[str, Any]], now: int) -> list[dict[str, Any]]:
        """Make faults again after a restart, also those that name nodes this one has yet to meet; returns them as JSON."""
        restored = []
        for request in requests if self._allowed else ():
            named = {*request["from"], *request.get("to", ())}
            with suppress(FaultError):  # another version made it
                rule = self._faults.add(FaultRequest.parse(request, self._nodes | named), now)
                restored += [] if rule is None else [rule.describe(now)]
        self._disturb(self._faults.handicap(now))
        return restored

    def handle(self, request: Mapping[str, Any], now: int) -> dict[str, Any]:
        """Carry out one request at tick `now` (of `clock.steady_ticks`); a refusal is `{"ok": false, "error": …}`."""
        op = request.get("op")
        try:
            if op == "fault":
                return self._start(request, now)
            if op == "heal":
                return self._heal(request, now)
        except FaultError as error:
            return {"ok": False, "error": str(error)}
        return {"ok": True, "faults": [rule.describe(now) for rule in self._faults.rules(now)]}

    def poll(self, now: int) -> list[dict[str, Any]]:
        """The faults that have expired since the last poll, as JSON; call it every few milliseconds."""
        if not self._faults.active:
            return []
        ended = self._faults.take_ended(now)
        if ended:
            self._disturb(self._faults.handicap(now))
        return [rule.describe(now) for rule in ended]

    def _start(self, request: Mapping[str, Any], now: int) -> dict[str, Any]:
        if not self._allowed:
            raise FaultError("fault injection is off. Start the cluster with `votesync up --faults`.")
        rule = self._faults.add(FaultRequest.parse(request, self._nodes), now)
        self._disturb(self._faults.handicap(now))
        return {"ok": True, "applied": rule is not None, "fault": None if rule is None else rule.describe(now)}

    def _heal(self, request: Mapping[str, Any], now: int) -> dict[str, Any]:
        number = request.get("id")
        if number is not None and (isinstance(number, bool) or not isinstance(number, int)):
            raise FaultError(f"id is {number!r}. It must be the number of a fault; omit it to heal all.")
        gone = self._faults.heal(number)
        self._disturb(self._faults.handicap(now))
        return {"ok": True, "healed": [rule.describe(now) for rule in gone]}


def _a(kind: str) -> str:
    return f"{'an' if kind == 'eio' else 'a'} {kind}"


def _amount(request: Mapping[str, Any], kind: str) -> float:
    takes = _AMOUNT[kind]
    if takes is None:
        if "amount" in request:
            raise FaultError(f"{_a(kind)} has no amount. Omit it.")
        return 0.0
    unit, least, most = takes
    if "amount" not in request:
        raise FaultError(f"{_a(kind)} needs an amount of {least:g} to {most:g} {unit}.")
    return _number(request, "amount", least, most, unit, 0.0)


def _number(request: Mapping[str, Any], name: str, least: float, most: float, unit: str, default: float | None) -> float:
    value = request.get(name, default)
    if isinstance(value, bool) or not isinstance(value, int | float) or not least <= value <= most:
        raise FaultError(f"{name} is {value!r}. It must be {least:g} to {most:g} {unit}.")
    return float(value)


def _seed(request: Mapping[str, Any]) -> int | None:
    seed = request.get("seed")
    if seed is not None and (isinstance(seed, bool) or not isinstance(seed, int) or not 0 <= seed < 2**63):
        raise FaultError(f"seed is {seed!r}. It must be a whole number from 0 to {2**63 - 1}.")
    return seed


def _nodes(request: Mapping[str, Any], name: str, everyone: frozenset[NodeId]) -> frozenset[NodeId]:
    value = request.get(name)
    if value is None:
        return everyone
    ids = value if isinstance(value, list) else [value]
    if not ids or any(isinstance(node, bool) or not isinstance(node, int) or node not in everyone for node in ids):
        raise FaultError(f"{name} is {value!r}. It must be a list of node ids from 0 to {max(everyone)}.")
    return frozenset(ids)
