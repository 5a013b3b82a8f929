"""Why no node serves a session, for the errors and warnings that a program gets. No I/O."""

from collections.abc import Iterable
from typing import NamedTuple

from node_runtime.protocol.config import Address

SHORTAGE = "shortage"  # this process lacks descriptors or memory
WRONG_AUTHORITY = "wrong_authority"


class Obstacle(NamedTuple):
    """A reason, without a final full stop. Reasons with the same `code` differ only in details, such as the node."""

    code: str
    text: str


class Obstacles:
    """What the latest attempt at each node has shown."""

    def __init__(self) -> None:
        self._by_address: dict[Address, Obstacle] = {}
        self._shortage: Obstacle | None = None

    def note_rejection(self, address: Address, code: str, text: str) -> None:
        """Note that a node has rejected the session, or that the session has rejected the node."""
        self._shortage = None
        self._by_address[address] = Obstacle(code, text.removesuffix("."))

    def note_failure(self, address: Address, obstacle: Obstacle | None) -> None:
        """Note why a connection could not be opened. None means that the node does not answer."""
        self._shortage = None
        if obstacle is None:
            self._by_address.pop(address, None)
        elif obstacle.code == SHORTAGE:
            self._shortage = obstacle
        else:
            self._by_address[address] = obstacle

    def note_connection(self) -> None:
        """Note that a connection was opened."""
        self._shortage = None

    def clear(self) -> None:
        """Forget everything, because a node has accepted the session."""
        self._shortage = None
        self._by_address.clear()

    def choose_main(self, addresses: Iterable[Address]) -> Obstacle | None:
        """Return the most common obstacle at these addresses. Unlike the latest one, it does not change with each attempt."""
        known = list(filter(None, map(self._by_address.get, addresses)))  # one lookup each: `LogHandler` asks from any thread
        codes = [obstacle.code for obstacle in known]
        return self._shortage or max(known, key=lambda obstacle: codes.count(obstacle.code), default=None)
