"""What the links have seen of the messages between the nodes, and what follows from that. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Link = tuple[int, int]  # from, to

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


def find_broadcasters(messages: Counter[Link], nodes: Iterable[int], minimum: int) -> list[int]:
    """Return the nodes that have sent at least `minimum` messages to each of the others."""
    everybody = list(nodes)
    return [node for node in everybody if all(messages[node, other] >= minimum for other in everybody if other != node)]
