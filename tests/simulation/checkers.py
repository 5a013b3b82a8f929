"""The base class of the checkers. Each observes a run from outside the nodes, and raises if its promise is broken.

`Notifier` passes events to the checkers that handle them. The checkers themselves are in `truth`, `log_checkers`,
`file_checkers`, `health_checkers` and `promise_checkers`.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from node_runtime.core.steps import ReadRequested, Submitted, WriteTurn
from node_runtime.protocol.messages import NodeId, PeerMessage, Round

if TYPE_CHECKING:
    from tests.simulation.clients import SimConnection
    from tests.simulation.process import SimNode
    from tests.simulation.world import World


class Violation(AssertionError):
    """A promise was broken; the first word names the checker."""

    def __init__(self, checker: object, text: str) -> None:
        self.checker = checker if isinstance(checker, str) else type(checker).__name__
        super().__init__(f"{self.checker}: {text}")


class Checker:
    """The events that a checker can handle. Each is ignored unless a subclass overrides its method."""

    def on_boot(self, world: World, node: SimNode, before: dict[int, bytes]) -> None:
        """A node has started and read its disk; `before`: the digests of the rounds that it had made durable."""

    def on_lost(self, world: World, node: SimNode) -> None:
        """A node's disk is gone for good."""

    def on_trace(self, world: World, node: SimNode, event: dict[str, Any]) -> None:
        """A vote log event of a node."""

    def on_send(self, world: World, node: SimNode, receiver: NodeId, message: PeerMessage) -> None:
        """A message leaves a node."""

    def on_durable(self, world: World, node: SimNode, rounds: list[Round]) -> None:
        """A node's journal holds these rounds now."""

    def on_decided(self, world: World, node: SimNode, round_: Round) -> None:
        """A node considers a round decided."""

    def on_turn(self, world: World, node: SimNode, write: WriteTurn) -> None:
        """A node has written turns that it was granted."""

    def on_write(self, world: World, node: SimNode, start: int, data: bytes) -> None:
        """A node is about to write into the shared file."""

    def on_written(self, world: World, node: SimNode, written: int, synced: int) -> None:
        """A node considers the rounds up to `written` to be in the file, and those up to `synced` to be fsynced."""

    def on_read(self, world: World, content: bytes, node: NodeId) -> None:
        """Somebody has read the shared file, or the copy of a node."""

    def on_request(self, world: World, node: SimNode, request: Submitted | ReadRequested) -> None:
        """A node receives a client's request."""

    def on_ack(
        self, world: World, connection: SimConnection, session: str, seq: int, round_: int | None, offset: int | None
    ) -> None:
        """A node acknowledges a message."""

    def on_refused(self, world: World, connection: SimConnection, session: str, seq: int, code: str) -> None:
        """A node refuses a message."""

    def on_last_seq(self, world: World, connection: SimConnection, session: str, last: int | None) -> None:
        """A node reports the last sequence number of a session, or None if it cannot know."""

    def at_end(self, world: World) -> None:
        """Everything has healed and settled."""


class Notifier:
    """Has one method for each event of `Checker`, which calls only the checkers that override it."""

    def __init__(self, world: World, checkers: Iterable[Checker]) -> None:
        listed = list(checkers)
        for event in [name for name in vars(Checker) if name.startswith(("on_", "at_"))]:
            ignored = getattr(Checker, event)
            handlers = [getattr(checker, event) for checker in listed if getattr(type(checker), event) is not ignored]
            setattr(self, event, _dispatcher(world, handlers))

    def __getattr__(self, name: str) -> Callable[..., None]:
        raise AttributeError(name)


def _dispatcher(world: World, handlers: list[Callable[..., None]]) -> Callable[..., None]:
    def dispatch(*arguments: Any) -> None:
        for handler in handlers:
            handler(world, *arguments)

    return dispatch
