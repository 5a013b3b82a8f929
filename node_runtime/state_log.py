"""Logs the `state` event: a node's role, leader, log and members, whenever a change is not covered by another event.

`ballot` and `vote` events show how a log grows within a term. `state` adds the rest: rounds without messages, overwritten
rounds, terms that a node adopted silently, membership changes, and followers that do not keep up with the leader.
"""

import math
from bisect import bisect_left
from collections.abc import Callable
from operator import attrgetter
from typing import Any

from node_runtime.core.log import Log
from node_runtime.core.state import CoreState, Follower, Leader, PeerProgress, Role
from node_runtime.status import role_name

MAX_TERMS = 8  # the newest terms of the log that an event lists

# Compared after every step of the core. It is an `attrgetter` because that costs no Python call.
watched_fields = attrgetter(
    "term", "voted_for", "role.__class__", "role.leader", "recovering", "log.last.term", "log.base.index"
)


class StateLog:
    """Logs a `state` event when the core's state has changed.

    Call `update` when `watched_fields` differ from `last_fields`, when the members change, and when `awaited_round` is decided.
    """

    def __init__(self, trace: Callable[[dict[str, Any]], None]) -> None:
        self.last_fields: tuple[Any, ...] = ()
        self.awaited_round = math.inf
        self._trace = trace
        self._logged: dict[str, Any] = {}
        self._role: Role | None = None

    def update(self, core: CoreState) -> None:
        """Log the state of the core, unless it is the one that was logged last."""
        event = _describe(core)
        if event != self._logged:
            self._trace(event | self._describe_timer(core))
        self._logged = event
        self._role = core.role
        self.last_fields = watched_fields(core)
        self.awaited_round = _next_unlogged_decision(core)

    def check_followers(self, core: CoreState) -> None:
        """Log the state if the leader's view of its followers is not the one that was logged last."""
        if _describe_followers(core) != self._logged["followers"]:
            self.update(core)

    def _describe_timer(self, core: CoreState) -> dict[str, int | None]:
        """If a follower has just lost its leader, return how long the leader was silent, and the timeout."""
        had_leader = self._logged.get("leader") is not None
        if isinstance(self._role, Follower) and had_leader and core.role.leader is None and not core.election.is_held:
            return {"silent_us": core.now - self._role.heard_at, "timeout_us": core.election.timeout + core.election.slack}
        return {"silent_us": None, "timeout_us": None}


def _describe(core: CoreState) -> dict[str, Any]:
    return {
        "event": "state",
        "term": core.term,
        "role": role_name(core),
        "leader": core.role.leader,
        "voted_for": core.voted_for,
        "last": core.log.last.index,
        "decided": core.log.decided,
        "terms": _list_terms(core.log),
        "voters": list(core.voters),
        "learners": [member.node_id for member in core.members if not member.voter],
        "followers": _describe_followers(core),
    }


def _describe_followers(core: CoreState) -> dict[str, list[int | None]]:
    """Return the leader's [next index, match index] for each follower that does not keep up with it.

    The indexes of the others follow from the rounds, and logging them would cost an event for each heartbeat. For the same
    reason, the next index is None if the follower has been sent the whole log.
    """
    leader = core.role
    if not isinstance(leader, Leader):
        return {}
    undecided = leader.proposals.get(core.log.decided + 1)
    is_stuck = undecided is not None and core.now - undecided.proposed_at >= core.timing.heartbeat
    is_changing_members = core.log.members_round > core.log.decided  # such a round is not among the proposals
    lists_all = is_stuck or is_changing_members or not core.is_ready_leader
    decided_earlier = leader.recently_decided[0] if leader.recently_decided else 0
    return {
        str(peer): [_next_index_to_log(core, progress), progress.match_index]
        for peer, progress in leader.peers.items()
        if lists_all or progress.probing or progress.match_index < decided_earlier
    }


def _next_index_to_log(core: CoreState, progress: PeerProgress) -> int | None:
    has_sent_all = not progress.probing and progress.next_index > core.log.last.index
    return None if has_sent_all else progress.next_index


def _next_unlogged_decision(core: CoreState) -> float:
    """Return the leader's next undecided round without messages: no `decided` event will name it."""
    if not isinstance(core.role, Leader):
        return math.inf
    undecided = [index for index in (core.role.noop_index, core.log.members_round) if index > core.log.decided]
    return min(undecided, default=math.inf)


def _list_terms(log: Log) -> list[list[int]]:
    """Return [first round, term] for the newest terms of the log, as far as it is in memory."""

    def term_in_memory(index: int) -> int:
        return log.round(index).term if log.is_in_memory(index) else -1

    terms: list[list[int]] = []
    last = log.last.index
    while last > 0 and log.is_in_memory(last) and len(terms) < MAX_TERMS:
        term = log.round(last).term
        first = bisect_left(range(last + 1), term, key=term_in_memory)
        terms.insert(0, [first, term])
        last = first - 1
    return terms
