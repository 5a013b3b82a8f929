"""What the links have seen of the messages between the nodes, and what follows from that. No I/O."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Link = tuple[int, int]  # from, to

_OWN_ADDRESS_NOTE = (
    "The nodes send each other their own addresses, but on the local engine each node gets different addresses in PEERS. "
    "Identify nodes by ID, or use --engine docker, where PEERS is the same for all."
)
# The faults on the links, and the counts that show that one had an effect.
EFFECTS = {
    "partition": ("held", "blocked", "dropped"),
    "cut": ("held", "blocked", "dropped"),
    "delay": ("delayed",),
    "drop": ("dropped",),
    "dup": ("duplicated",),
    "reorder": ("overtaking", "line_faults"),
}
LEADER_MESSAGES = 2  # that a node has to send to everybody: a candidate sends one too


@dataclass(frozen=True, slots=True)
class Traffic:
    """The counts since the links started. `messages` has those of each link, and `totals` all other counts, of all links."""

    messages: Counter[Link]
    totals: Counter[str]

    @classmethod
    def parse(cls, links: Sequence[Mapping[str, Any]]) -> Traffic:
        """Read the answer of the links to the request `traffic`."""
        totals = Counter[str]()
        for link in links:
            totals.update({name: int(count) for name, count in link.items() if name not in ("from", "to")})
        return cls(Counter({(link["from"], link["to"]): link["messages"] for link in links}), totals)

    def was_disturbed_by(self, command: str) -> bool:
        """Return whether a fault of this kind has done anything to a message or a connection attempt."""
        return any(self.totals[name] for name in EFFECTS[command])

    def name_address_difference(self, *, is_local: bool) -> str:
        """Return a note if the nodes seem to rely on having the same PEERS where they do not have it, or else ""."""
        return _OWN_ADDRESS_NOTE if is_local and self.totals["names_own_address"] else ""

    def explain_no_effect(self, command: str) -> str:
        """Say why a fault of this kind has disturbed nothing."""
        if command == "dup" and self.totals["spared"]:
            return "TCP delivers nothing twice, and the links cannot repeat single messages of the nodes' protocol"
        if command == "reorder" and self.messages.total():
            return "no message overtook another one: one TCP connection keeps its order"
        return "the fault hit no message between the nodes"

    def explain_waiting(self) -> str:
        """Return what the traffic says about why a client gets no answer, or "" if it says nothing."""
        if not self.messages.total() and not self.totals["connections"]:
            return "No node has sent anything to an address in PEERS."
        if not self.messages.total():
            return "The nodes have connected to each other, but sent nothing. Flush each message to another node."
        if self.totals["dropped"]:
            return f"The links dropped {self.totals['dropped']} of the nodes' messages: a node may still be waiting for one."
        if self.totals["duplicated"]:
            return f"The links delivered {self.totals['duplicated']} messages twice: a node may have acted on both copies."
        return ""


def find_broadcasters(messages: Counter[Link], nodes: Sequence[int], minimum: int) -> list[int]:
    """Return the nodes that have sent at least `minimum` messages to each of the others."""
    return [node for node in nodes if all(messages[node, other] >= minimum for other in nodes if other != node)]
