"""Decodes a node's answer to `status` (docs/reference/protocols.md). Does no I/O.

A node of the user's may answer with any JSON object, so a field of another type counts as absent. The flags `healthy`,
`connected` and `pre_candidate` take any value, because some languages write 1 and 0 for them, or text.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, get_args

from node_runtime.protocol.faults import FaultRule
from node_runtime.protocol.status import RaftRole
from votesync_cli.support.debug_log import log_suppressed_error

_MAX_AMOUNT = 1e300  # a larger integer may not fit into a float


class PeerLink(NamedTuple):
    """A node's link to a peer. Only a leader knows the last round that the peer has (`match`), and its `lag`."""

    is_connected: bool = False
    match: int | None = None
    lag: int | None = None
    heard_ms: int | None = None  # since the leader last heard from the peer


class Damage(NamedTuple):
    """A part of a node's data that is not repaired yet."""

    part: str
    start: int | None
    end: int | None


class CurrentTurn(NamedTuple):
    """The current turn; `attempt` counts how often it was granted again."""

    round: int
    turn: int
    writer: int | None
    attempt: int


@dataclass(frozen=True, slots=True)
class NodeReport:
    """What a node has told about itself. None means that it has not told.

    `role_name` is the node's own word, which may be one of another algorithm, and `role` is that word if it is one of Raft's.
    `reports_leader` and `reports_turns` tell a null `leader` and `holder` from an absent one.
    `writer` is the node that has the current turn, and `peers` has the node's own names for its peers.
    `reports_connections` is True if it says for each of them whether it is connected.
    """

    role: RaftRole | None = None
    role_name: str | None = None
    is_pre_candidate: bool = False
    is_healthy: bool = False
    why: str = ""
    why_without_advice: str = ""
    term: int | None = None
    leader: int | None = None
    reports_leader: bool = False
    decided: int | None = None
    last: int | None = None
    written: int | None = None
    written_round: int | None = None
    queue: int | None = None
    reports_turns: bool = False
    turn: CurrentTurn | None = None
    writer: int | None = None
    waiting: tuple[int, ...] = ()
    peers: Mapping[str, PeerLink] = field(default_factory=dict)
    reports_connections: bool = False
    damage: tuple[Damage, ...] = ()
    level_waits_for: tuple[int, ...] = ()
    faults: tuple[FaultRule, ...] = ()
    voters: int | None = None

    @property
    def connections(self) -> int:
        """The number of peers to which the node is connected."""
        return sum(link.is_connected for link in self.peers.values())

    def link_to(self, node: int) -> PeerLink:
        """Return the link to a node. One that is not reported is not connected."""
        return self.peers.get(str(node), PeerLink())


def decode_report(answer: Mapping[str, Any]) -> NodeReport:
    """Return what an answer to `status` tells. Any JSON object is accepted."""
    role_name = _decode_text(answer.get("role"))
    why = _decode_text(answer.get("why")) or ""
    holder = _decode_object(answer.get("holder"))
    peers = _decode_object(answer.get("peers"))
    return NodeReport(
        role=next((role for role in get_args(RaftRole) if role == role_name), None),
        role_name=role_name,
        is_pre_candidate=_decode_flag(answer.get("pre_candidate")),
        is_healthy=_decode_flag(answer.get("healthy")),
        why=why,
        why_without_advice=_decode_text(answer.get("why_without_advice")) or why,
        term=_decode_integer(answer.get("term")),
        leader=_decode_integer(answer.get("leader")),
        reports_leader=_has_nullable(answer, "leader", int),
        decided=_decode_integer(answer.get("decided")),
        last=_decode_integer(answer.get("last")),
        written=_decode_integer(answer.get("written")),
        written_round=_decode_integer(answer.get("written_round")),
        queue=_decode_integer(answer.get("queue")),
        reports_turns=_has_nullable(answer, "holder", dict),
        turn=_decode_turn(holder),
        writer=_decode_integer(holder.get("writer")),
        waiting=_decode_list(answer.get("waiting"), _decode_integer),
        peers={name: _decode_link(link) for name, link in peers.items() if isinstance(link, dict)},
        reports_connections=_reports_connections(answer.get("peers")),
        damage=_decode_list(answer.get("damage"), _decode_damage),
        level_waits_for=_decode_list(answer.get("level_waits_for"), _decode_integer),
        faults=_decode_list(answer.get("faults"), _decode_fault),
        voters=_decode_integer(answer.get("nodes")),
    )


def _reports_connections(peers: object) -> bool:
    return isinstance(peers, dict) and all("connected" in _decode_object(link) for link in peers.values())


def _has_nullable(answer: Mapping[str, Any], name: str, expected: type) -> bool:
    return name in answer and (answer[name] is None or type(answer[name]) is expected)


def _decode_flag(value: object) -> bool:
    return bool(value) and str(value).lower() != "false"


def _decode_integer(value: object) -> int | None:
    return value if isinstance(value, int) and not isinstance(value, bool) else None


def _decode_text(value: object) -> str | None:
    return value if isinstance(value, str) else None


def _decode_object(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}


def _decode_list[T](value: object, decode: Callable[[object], T | None]) -> tuple[T, ...]:
    """Return the items that can be decoded."""
    items = map(decode, value) if isinstance(value, list) else ()
    return tuple(item for item in items if item is not None)


def _decode_link(link: Mapping[str, Any]) -> PeerLink:
    numbers = (_decode_integer(link.get(name)) for name in ("match", "lag", "heard_ms"))
    return PeerLink(_decode_flag(link.get("connected")), *numbers)


def _decode_turn(holder: Mapping[str, Any]) -> CurrentTurn | None:
    round_number, turn, writer, attempt = (_decode_integer(holder.get(name)) for name in CurrentTurn._fields)
    if round_number is None or turn is None or not _has_nullable(holder, "writer", int):
        return None
    return CurrentTurn(round_number, turn, writer, attempt or 0)


def _decode_damage(value: object) -> Damage | None:
    damage = _decode_object(value)
    part = _decode_text(damage.get("part"))
    return None if part is None else Damage(part, _decode_integer(damage.get("start")), _decode_integer(damage.get("end")))


def _decode_fault(value: object) -> FaultRule | None:
    try:
        rule = FaultRule.parse(_decode_object(value))
    except KeyError, TypeError, ValueError:  # the node means something else by a fault
        log_suppressed_error()
        return None
    numbers = rule.amount, rule.jitter, rule.left_ms, rule.number
    return rule if all(number is None or _is_amount(number) for number in numbers) else None


def _is_amount(value: object) -> bool:
    return isinstance(value, int | float) and abs(value) < _MAX_AMOUNT
