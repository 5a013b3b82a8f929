"""The plan of `chaos --kinds slow`: which write or node is delayed next, and for how long. Does no I/O.

Every write that can be held is delayed a little. In between come the planned delays. They wait for a place in the file, not
for a time, so that a slow program is tested like a fast one.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Literal, NamedTuple

SLOW_KIND = "slow"
_FEW_WRITES = 24  # which a test that starts the nodes holds before it follows the plan
_FIRST_WRITE_S = 2.0
_BRIEF_WRITE_S = 0.05
_LONG_S = 6.0  # outlasts a timeout of five seconds
_SHORT_WRITE_S = 0.25
_SHORT_PAUSE_S = 0.6
_NODE_PAUSE_S = 2.5  # each node gets one, since the others may have a timeout only for their coordinator
_QUIET_S = (0.02, 0.3)
_LAST_PAUSES = 8
_ENOUGH_ROUNDS = 10  # clients with 20 messages have sent some before the test, and must still be sending after it


@dataclass(frozen=True, slots=True)
class Delay:
    """A delay. The field names are JSON keys.

    A pause comes `after` so many messages since the previous planned delay, once the file has been unchanged for `quiet`
    seconds. `node` is the index of the node that is delayed if the `target` is not known.
    """

    kind: Literal["write", "pause"]
    target: Literal["first of a round", "within a round", "last writer", "one"]
    lasts: float
    node: int = 0
    after: int = 0
    quiet: float = 0.0


class Write(NamedTuple):
    """The index of a node that is about to write, and how many messages its round has so far."""

    node: int
    place: int
    is_first: bool = False  # the node is still untested, and may never write again


def draw_delays(seed: int, nodes: int) -> list[Delay]:
    """Draw the planned delays. The long ones come early, because they find the most mistakes."""
    rng = Random(f"votesync slow {seed}")
    order = rng.sample(range(nodes), nodes)

    def draw_pause(node: int, seconds: float) -> Delay:
        return Delay("pause", "one", seconds, node, after=2, quiet=round(rng.uniform(*_QUIET_S), 2))

    def draw_writer_pause(node: int) -> Delay:
        return Delay("pause", "last writer", _SHORT_PAUSE_S, node, after=rng.randint(1, max(1, nodes - 1)))

    delays = [Delay("write", "first of a round", _LONG_S, order[-1]), replace(draw_pause(order[0], _LONG_S), quiet=_QUIET_S[0])]
    for node in order[1:]:
        delays += [draw_writer_pause(node), draw_pause(node, _NODE_PAUSE_S)]
    delays.insert(4, Delay("write", "within a round", _LONG_S, order[(nodes - 1) // 2]))
    for node in rng.choices(order, k=_LAST_PAUSES // 2):
        delays += [draw_writer_pause(node), draw_pause(node, _SHORT_PAUSE_S)]
    return delays


@dataclass(slots=True)
class SlowPlan:
    """The planned delays that are `pending`, and the `writes` that were held, which the caller adds once they are done."""

    nodes: int
    pending: Sequence[Delay]
    starts_nodes: bool = False
    writes: list[Write] = field(default_factory=list)
    _held_for_long: set[int] = field(default_factory=set)  # the nodes, in holds that were not planned
    _has_begun: bool = False
    _messages_at_planned: int = 0  # how many were written before the last planned delay
    _messages_at_delay: int = 0  # and before the last delay of any kind

    def holds_every_write(self, messages: int, *, has_rounds: bool) -> bool:
        """Return whether the planned delays still have to wait. Their pauses would let the first few writes pass untested."""
        few = self.nodes if has_rounds else _FEW_WRITES  # the plan is made for rounds
        return self.starts_nodes and not self._has_begun and len(self.writes) < few and not self._misses_writes(messages)

    def choose_first_hold(self, write: Write, messages: int, *, has_time: bool) -> Delay:
        """Return the delay of one of the first few writes. Unless the test `has_time`, only one of them is a long hold.

        A short program ends before the plan begins, so the two nodes that the seed has chosen get their long holds here.
        Long holds make all nodes queue up, which hides a mistake that needs an idle node. So brief holds come between
        the later ones, of which each node gets one at full length.
        """
        self._messages_at_planned = self._messages_at_delay = messages
        count = len(self.writes)
        planned = next((delay for delay in self.pending if delay.kind == "write" and delay.node == write.node), None)
        has_rival = any(other.node != write.node for other in self.writes)  # until then, the format may be unknown too
        if planned and has_rival and has_time:
            self.pending = [delay for delay in self.pending if delay is not planned]
            return planned
        is_later_hold = count >= self.nodes and count % (self.nodes + 1) == self.nodes - 1
        if is_later_hold and (has_time or not self._held_for_long) and write.node not in self._held_for_long:
            self._held_for_long.add(write.node)
            return Delay("write", "one", _LONG_S, write.node)
        is_long = is_later_hold or write.is_first or count < self.nodes
        return Delay("write", "one", _FIRST_WRITE_S if is_long else _BRIEF_WRITE_S, write.node)

    def choose_delay(self, write: Write | None, messages: int, quiet_seconds: float) -> Delay | None:
        """Return the delay that begins now, if any. `write` is the one that waits, and the run has written `messages`."""
        if messages >= _ENOUGH_ROUNDS * self.nodes and not self.count_long_delays():
            self.pending = ()  # the remaining messages are needed for the writes that are not covered yet
        delay = self._find_due_delay(write, messages, quiet_seconds) if self.pending else None
        if delay:
            self.pending = self.pending[1:]
            self._has_begun = True
            self._messages_at_planned = messages
        elif write and (self._has_begun or write.is_first or not write.place):
            # Otherwise the first delay waits for a new round, where the file can confirm a wrong order.
            delay = Delay("write", "one", _SHORT_WRITE_S)
        else:
            return None
        self._messages_at_delay = messages
        return delay

    def _find_due_delay(self, write: Write | None, messages: int, quiet_seconds: float) -> Delay | None:
        delay = self.pending[0]
        waited = messages - self._messages_at_planned
        is_overdue = waited > delay.after + self.nodes  # a whole round has not offered the planned moment
        if delay.kind == "write":
            if write is None:
                return replace(delay, kind="pause") if self._misses_writes(messages) else None
            is_at_place = (write.place == 0) == (delay.target == "first of a round")
            return delay if is_at_place or is_overdue else None
        if waited < delay.after or (write and write.is_first):
            return None
        if delay.target == "last writer":
            return replace(delay, node=self.writes[-1].node) if self.writes else delay
        return delay if is_overdue or (write is None and quiet_seconds >= delay.quiet) else None

    def _misses_writes(self, messages: int) -> bool:
        return messages - self._messages_at_delay >= 2 * self.nodes

    def count_long_delays(self) -> int:
        """Return how many of the pending delays are more than a short pause."""
        return sum(delay.lasts > _SHORT_PAUSE_S for delay in self.pending)

    def has_covered_enough(self, messages: int) -> bool:
        """Return whether all planned delays are over, and a write of each node and at each place was delayed.

        Some programs have fewer writers or places. So after enough rounds, the long delays and a number of writes suffice.
        """
        has_all_nodes = len({write.node for write in self.writes}) == self.nodes
        has_all_places = {write.place for write in self.writes}.issuperset(range(self.nodes))
        if messages >= _ENOUGH_ROUNDS * self.nodes:
            has_enough_writes = has_all_nodes or len(self.writes) >= 2 * self.nodes
            return not self.count_long_delays() and (has_enough_writes or not self.writes)
        return not self.pending and has_all_nodes and has_all_places
