"""The rules of fault injection: a node disturbs its own links, clock and disks until the fault expires or is healed.

This module is pure: time is passed in as ticks and random numbers are seeded, so a seed always gives the same faults. A node
applies a link fault to what it sends if it is one of the sources. A `cut` also applies to what its targets receive.
"""

from collections.abc import Callable, Container, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any

from node_runtime.protocol.fault_kinds import FAULT_KINDS, LOCAL_KINDS, RULE_KINDS, FaultKind
from node_runtime.protocol.faults import FaultRule, Injection
from node_runtime.protocol.messages import NodeId

MAX_RULES = 256
_REORDER_DELAY = (2_000, 20_000)  # ticks for which a reordered message is held back
_DUPLICATE_DELAY = (0, 5_000)  # ticks after which the second copy of a duplicated message follows
_FIELDS = {"op", "kind", "from", "to", "amount", "jitter", "for_ms", "seed", "transport", "injection"}
_UNIT_NAMES = {"ms": "milliseconds", "%": "percent"}

# The faults that affect the node itself rather than its links: for each active kind, the sum of its amounts.
NodeFaults = Mapping[str, float]


class FaultError(ValueError):
    """An invalid fault request. The message says what is wrong and what is allowed."""


@dataclass(frozen=True, slots=True)
class FaultRequest:
    """A requested fault. `sources` and `targets` are node ids. The unit of `amount` and `jitter` depends on the kind.

    `is_transport`: between custom nodes, it does only what can happen to their transport, and leaves single lines alone.
    """

    kind: str
    sources: frozenset[NodeId]
    targets: frozenset[NodeId]
    amount: float = 0.0
    jitter: float = 0.0
    for_ms: float | None = None
    seed: int | None = None
    is_transport: bool = False
    injection: Injection | None = None

    @classmethod
    def parse(cls, request: Mapping[str, Any], nodes: Iterable[NodeId]) -> FaultRequest:
        """Parse an admin request such as `{"op":"fault","kind":"cut","from":[0],"to":[1,2],"for_ms":500}`.

        A missing `from` or `to` means every node.

        Raises: FaultError.
        """
        all_nodes = frozenset(nodes)
        kind = request.get("kind")
        if kind not in RULE_KINDS:
            raise FaultError(f"kind is {kind!r}. It must be one of {', '.join(RULE_KINDS)}.")
        _check_fields(request, FAULT_KINDS[kind])
        amount = _parse_amount(request, kind)
        sources = _parse_nodes(request, "from", all_nodes)
        targets = _parse_nodes(request, "to", all_nodes)
        jitter = _parse_number(request, "jitter", 0, 60_000, "milliseconds", 0.0)
        for_ms = None
        if request.get("for_ms") is not None:
            for_ms = _parse_number(request, "for_ms", 1, 86_400_000, "milliseconds", None)
        try:
            injection = Injection.parse(request["injection"]) if "injection" in request else None
        except KeyError, TypeError, ValueError:
            raise FaultError("injection must have an id, and routes or groups of node ids.") from None
        seed = _parse_seed(request)
        return cls(kind, sources, targets, amount, jitter, for_ms, seed, request.get("transport", False), injection)


@dataclass(slots=True)
class AppliedRule:
    """An active fault on this node.

    It applies to messages to the peers in `sends_to`, drops messages from those in `ignores`, and expires at tick `until`.
    """

    number: int
    fault: FaultRequest
    sends_to: frozenset[NodeId]
    ignores: frozenset[NodeId]
    until: int | None
    rng: Random = field(repr=False)

    def triggers(self) -> bool:
        """Decide at random whether the fault hits the next message. Its amount is the probability in percent."""
        return self.rng.random() * 100 < self.fault.amount

    def draw_hold(self) -> int:
        """Return for how many ticks the fault holds the next message back so that others overtake it; 0 if it does not."""
        return self.rng.randint(*_REORDER_DELAY) if self.fault.kind == "reorder" and self.triggers() else 0

    def has_expired(self, now: int) -> bool:
        """Return whether the fault's time is up."""
        return self.until is not None and self.until <= now

    def describe(self, now: int) -> dict[str, Any]:
        """Return the rule as JSON. `left_ms` is the time until it expires, or null if it never does."""
        fault = self.fault
        route = (tuple(sorted(fault.sources)), tuple(sorted(fault.targets)))
        left_ms = None if self.until is None else max(0, self.until - now) // 1000
        rule = FaultRule(fault.kind, *route, fault.amount, fault.jitter, fault.is_transport, fault.injection, left_ms)
        return rule.to_json() | {"id": self.number}

    def to_request(self, now: int) -> dict[str, Any]:
        """Return a request that recreates this fault for its remaining time."""
        fault = self.fault
        request: dict[str, Any] = {"kind": fault.kind, "from": sorted(fault.sources)}
        if fault.kind not in LOCAL_KINDS:
            request["to"] = sorted(fault.targets)
        if amount := FAULT_KINDS[fault.kind].amount:
            request["amount"] = fault.amount
            if amount.has_jitter:
                request["jitter"] = fault.jitter
        if fault.is_transport:
            request["transport"] = True
        if fault.injection:
            request["injection"] = fault.injection.to_json()
        if fault.seed is not None:
            request["seed"] = fault.seed
        if self.until is not None:
            request["for_ms"] = max(1, (self.until - now) / 1000)
        return request


class LinkFaults:
    """The fault rules of one node. While `active` is false, no message needs to be checked."""

    def __init__(self, node: NodeId, nodes: Iterable[NodeId], seed: int | None = None) -> None:
        self._node = node
        self._nodes = frozenset(nodes)
        self._seed = seed or 0
        self._count = 0
        self._rules: list[AppliedRule] = []
        self._expired: list[AppliedRule] = []
        self._last_due: dict[NodeId, int] = {}  # when the latest delayed message to each peer is due
        self.active = False

    def add(self, fault: FaultRequest, now: int) -> AppliedRule | None:
        """Start a fault at tick `now`. Return its rule, or None if it does not affect this node.

        Raises: FaultError if too many faults are active.
        """
        is_source = self.is_source(fault)
        affects_node = is_source and fault.kind in LOCAL_KINDS
        sends_to = frozenset[NodeId]()
        if is_source and not affects_node:
            sends_to = fault.targets - {self._node}
        ignores = frozenset[NodeId]()
        if fault.kind == "cut" and self._node in fault.targets:
            ignores = fault.sources - {self._node}
        if not (affects_node or sends_to or ignores):
            return None
        if len(self._rules) >= MAX_RULES:
            raise FaultError(f"{MAX_RULES} faults are already active. Heal some first.")
        self._count += 1
        seed = self._seed if fault.seed is None else fault.seed
        rng = Random(f"{seed}/{self._node}/{self._count}")
        until = None if fault.for_ms is None else now + int(fault.for_ms * 1000)
        rule = AppliedRule(self._count, fault, sends_to, ignores, until, rng)
        self._rules.append(rule)
        self.active = True
        return rule

    def is_source(self, fault: FaultRequest) -> bool:
        """Return whether this node is among the sources of a fault."""
        return self._node in fault.sources

    def heal(self, number: int | None = None) -> list[AppliedRule]:
        """Remove one rule, or all, and return them. Messages that are already held back still arrive."""
        removed = [rule for rule in self._rules if number is None or rule.number == number]
        self._rules = [rule for rule in self._rules if rule not in removed]
        return removed

    def rules(self, now: int) -> list[AppliedRule]:
        """Return the active rules."""
        self._expire(now)
        return list(self._rules)

    def take_expired(self, now: int) -> list[AppliedRule]:
        """Return the rules that have expired since the last call."""
        self._expire(now)
        ended = self._expired
        self._expired = []
        return ended

    def is_cut_to(self, peer: NodeId, now: int) -> bool:
        """Return whether the link to `peer` is cut."""
        self._expire(now)
        return any(rule.fault.kind == "cut" and peer in rule.sends_to for rule in self._rules)

    def rules_to(self, peer: NodeId, now: int) -> list[AppliedRule]:
        """Return the active rules for what is sent to `peer`."""
        return [rule for rule in self.rules(now) if peer in rule.sends_to]

    def plan_delays(self, peer: NodeId, now: int, rules: Iterable[AppliedRule] | None = None) -> list[int]:
        """Return the delay in ticks for each copy of a message to `peer`: [] drops it, and [0] sends it normally.

        Delayed messages keep their order, as on one TCP connection; only `reorder` and `dup` change it. If `rules` are
        given, only they apply.
        """
        delay = 0
        reorder_delay = 0
        duplicates = 0
        duplicate_delay = 0
        for rule in self.rules_to(peer, now) if rules is None else rules:
            kind = rule.fault.kind
            if kind == "cut" or (kind == "drop" and rule.triggers()):
                return []
            if kind == "delay":
                jitter = rule.rng.uniform(-1, 1) * rule.fault.jitter
                delay += max(0, int((rule.fault.amount + jitter) * 1000))
            elif kind == "dup" and rule.triggers():
                duplicates += 1
                duplicate_delay = rule.rng.randint(*_DUPLICATE_DELAY)
            elif hold := rule.draw_hold():
                reorder_delay = hold
        due = max(now + delay, self._last_due.get(peer, 0))
        if due > now:
            self._last_due[peer] = due
        first = due - now + reorder_delay
        return [first] + [first + duplicate_delay] * duplicates

    def rate_to(self, peer: NodeId, now: int) -> float | None:
        """Return the rate limit of the link to `peer` in bytes per tick, or None if it has none."""
        self._expire(now)
        rates = [rule.fault.amount for rule in self._rules if rule.fault.kind == "rate" and peer in rule.sends_to]
        return min(rates) / 8 if rates else None  # 1 Mbit/s is one bit per tick

    def delay_to(self, peer: NodeId) -> int:
        """Return the average delay of data to `peer`, in ticks."""
        delays = [rule.fault.amount for rule in self._rules if rule.fault.kind == "delay" and peer in rule.sends_to]
        return sum(int(milliseconds * 1000) for milliseconds in delays)

    def drops_from(self, peer: NodeId, now: int) -> bool:
        """Return whether messages from `peer` are to be dropped."""
        self._expire(now)
        return any(peer in rule.ignores for rule in self._rules)

    def node_faults(self, now: int) -> NodeFaults:
        """Return the combined effect of the active faults on the node itself."""
        amounts: dict[str, float] = {}
        for rule in self.rules(now):
            if rule.fault.kind in LOCAL_KINDS:
                amounts[rule.fault.kind] = amounts.get(rule.fault.kind, 0) + rule.fault.amount
        return amounts

    def _expire(self, now: int) -> None:
        expired = [rule for rule in self._rules if rule.has_expired(now)]
        if expired:
            self._expired += expired
            self._rules = [rule for rule in self._rules if not rule.has_expired(now)]
        if not self._rules and not self._expired and all(due <= now for due in self._last_due.values()):
            self._last_due.clear()
            self.active = False


class FaultController:
    """Handles the admin requests `fault`, `faults` and `heal`. It calls `on_change` whenever the rules change."""

    def __init__(
        self, faults: LinkFaults, nodes: Iterable[NodeId], *, allowed: bool, on_change: Callable[[NodeFaults], None]
    ) -> None:
        self._faults = faults
        self._nodes = frozenset(nodes)
        self._allowed = allowed
        self._on_change = on_change

    def add_nodes(self, nodes: Iterable[NodeId]) -> None:
        """Allow faults to name these nodes too."""
        self._nodes |= set(nodes)

    def requests(self, now: int) -> list[dict[str, Any]]:
        """Return the requests with which `restore` can recreate the active faults."""
        return [rule.to_request(now) for rule in self._faults.rules(now)]

    def restore(self, requests: Iterable[Mapping[str, Any]], now: int) -> list[dict[str, Any]]:
        """Recreate faults after a restart, even if they name nodes that are not known yet. Return their rules as JSON."""
        if not self._allowed:
            requests = ()
        restored = []
        for request in requests:
            named = {*request["from"], *request.get("to", ())}
            with suppress(FaultError):  # it was stored by another version
                rule = self._faults.add(FaultRequest.parse(request, self._nodes | named), now)
                if rule is not None:
                    restored.append(rule.describe(now))
        self._on_change(self._faults.node_faults(now))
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
        """Return the faults that have expired since the last poll, as JSON. Call it every few milliseconds."""
        if not self._faults.active:
            return []
        ended = self._faults.take_expired(now)
        if ended:
            self._on_change(self._faults.node_faults(now))
        return [rule.describe(now) for rule in ended]

    def heal_injections(self, identities: Container[str], now: int) -> list[dict[str, Any]]:
        """Heal the rules of these injections, and return them as JSON."""
        rules = [rule for rule in self._faults.rules(now) if rule.fault.injection and rule.fault.injection.id in identities]
        return [healed for rule in rules for healed in self._heal({"id": rule.number}, now)["healed"]]

    @property
    def is_active(self) -> bool:
        """Whether the node may have a fault."""
        return self._faults.active

    def _start(self, request: Mapping[str, Any], now: int) -> dict[str, Any]:
        if not self._allowed:
            raise FaultError("fault injection is off. Start the cluster with `votesync up --faults`.")
        fault = FaultRequest.parse(request, self._nodes)
        if FAULT_KINDS[fault.kind].is_instant:  # it leaves no rule, and the caller carries it out
            return {"ok": True, "applied": self._faults.is_source(fault), "fault": None}
        rule = self._faults.add(fault, now)
        self._on_change(self._faults.node_faults(now))
        return {"ok": True, "applied": rule is not None, "fault": None if rule is None else rule.describe(now)}

    def _heal(self, request: Mapping[str, Any], now: int) -> dict[str, Any]:
        number = request.get("id")
        if number is not None and not _is_integer(number):
            raise FaultError(f"id is {number!r}. It must be the number of a fault; omit it to heal all.")
        removed = self._faults.heal(number)
        self._on_change(self._faults.node_faults(now))
        return {"ok": True, "healed": [rule.describe(now) for rule in removed]}


def _is_integer(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def _with_article(kind: str) -> str:
    article = "an" if kind[0] in "aeiou" else "a"
    return f"{article} {kind}"


def _check_fields(request: Mapping[str, Any], kind: FaultKind) -> None:
    """Refuse the fields that this kind of fault does not take.

    Raises: FaultError.
    """
    subject = _with_article(kind.name)
    if unknown := sorted(set(request) - _FIELDS):
        raise FaultError(f"unknown field {unknown[0]!r}. A fault takes {', '.join(sorted(_FIELDS - {'op'}))}.")
    if kind.place and "to" in request:
        raise FaultError(f"{subject} has no `to`. List the nodes to disturb in `from`.")
    if "jitter" in request and not (kind.amount and kind.amount.has_jitter):
        raise FaultError(f"{subject} has no jitter. Omit it.")
    if kind.is_instant and request.get("for_ms") is not None:
        raise FaultError(f"{subject} happens once, so it has no for_ms.")
    if "transport" in request and not (kind.hits_messages and isinstance(request["transport"], bool)):
        *others, last = (other.name for other in FAULT_KINDS.values() if other.hits_messages)
        raise FaultError(f"transport must be true or false, and only {', '.join(others)} and {last} take it.")


def _parse_amount(request: Mapping[str, Any], kind: str) -> float:
    allowed = FAULT_KINDS[kind].amount
    if allowed is None:
        if "amount" in request:
            raise FaultError(f"{_with_article(kind)} has no amount. Omit it.")
        return 0.0
    unit = _UNIT_NAMES.get(allowed.unit, allowed.unit)
    if "amount" not in request:
        raise FaultError(f"{_with_article(kind)} needs an amount of {allowed.minimum:g} to {allowed.maximum:g} {unit}.")
    return _parse_number(request, "amount", allowed.minimum, allowed.maximum, unit, 0.0)


def _parse_number(
    request: Mapping[str, Any], name: str, minimum: float, maximum: float, unit: str, default: float | None
) -> float:
    value = request.get(name, default)
    if isinstance(value, bool) or not isinstance(value, int | float) or not minimum <= value <= maximum:
        raise FaultError(f"{name} is {value!r}. It must be {minimum:g} to {maximum:g} {unit}.")
    return float(value)


def _parse_seed(request: Mapping[str, Any]) -> int | None:
    seed = request.get("seed")
    if seed is not None and not (_is_integer(seed) and 0 <= seed < 2**63):
        raise FaultError(f"seed is {seed!r}. It must be a whole number from 0 to {2**63 - 1}.")
    return seed


def _parse_nodes(request: Mapping[str, Any], name: str, all_nodes: frozenset[NodeId]) -> frozenset[NodeId]:
    value = request.get(name)
    if value is None:
        return all_nodes
    ids = value if isinstance(value, list) else [value]
    if not ids or not all(_is_integer(node) and node in all_nodes for node in ids):
        raise FaultError(f"{name} is {value!r}. It must be a list of node ids from 0 to {max(all_nodes)}.")
    return frozenset(ids)
