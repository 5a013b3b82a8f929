"""What was decided, collected from all nodes: the log, the file that follows from it, and the position of each message.

The file is rendered independently from the format in docs/reference/file-formats.md, so that a wrong rendering in the nodes is
noticed.
"""

from typing import TYPE_CHECKING, NamedTuple

from node_runtime.protocol.messages import Member, Round
from tests.simulation.checkers import Checker, Violation
from tests.support.formats import messages_of

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World

SEPARATOR = b"#" * 56 + b"\n"


class MessagePosition(NamedTuple):
    """The position of a message: its rank among all messages, its round, and the offset of its block in the file."""

    rank: int
    round: int
    offset: int
    block: bytes


def block_of(node: int, session: str, time: int, text: str) -> bytes:
    """Return the two lines of a native message, as docs/reference/file-formats.md describes them."""
    return f"Container {node} \nMensagem: client {session} time: {time} - message: {text}\n".encode()


class Truth(Checker):
    """Promises 2, 3 and 4: a decided round never changes, all nodes decide the same, and it holds what clients sent.

    Invariants 35, 36 and 38: each message once, a session in seq order, the messages of a round sorted.
    """

    def __init__(self) -> None:
        self.rounds: list[Round] = []
        self.terms: list[int] = []  # for each round, the term of the first node that considered it decided
        self.ends: list[int] = [0]  # ends[n]: the size of the file when round n is written
        self.file = bytearray()
        self.placed: dict[tuple[str, int], MessagePosition] = {}
        self.last: dict[str, int] = {}
        self.lists: list[tuple[int, tuple[Member, ...]]] = []  # decided lists of members, each with its round

    def voters(self, world: World, index: int) -> list[int]:
        """Return the voters for round `index`: those of the last member list at or before it (invariant 77)."""
        for listed, members in reversed(self.lists):
            if listed <= index:
                return [member.node_id for member in members if member.voter]
        return list(range(world.plan.nodes))

    def on_boot(self, world: World, node: SimNode, before: dict[int, bytes]) -> None:
        """Check that the rounds a node considers decided at startup were decided (invariant 23)."""
        log = node.state.log
        if log.decided > len(self.rounds):
            raise Violation(self, f"node {node.id} starts with {log.decided} decided rounds of {len(self.rounds)}")
        if log.decided and log.round(log.decided).digest != self.rounds[log.decided - 1].digest:
            raise Violation(self, f"node {node.id} starts with another decided round {log.decided}")

    def on_decided(self, world: World, node: SimNode, round_: Round) -> None:
        if round_.index <= len(self.rounds):
            known = self.rounds[round_.index - 1]
            if known.digest != round_.digest:
                digests = f"{known.digest.hex()[:8]} and {round_.digest.hex()[:8]}"
                raise Violation(self, f"round {round_.index} was decided as {digests}")
            return
        if round_.index != len(self.rounds) + 1:
            raise Violation(self, f"round {round_.index} is decided before {len(self.rounds) + 1}")
        if round_.offset != len(self.file):
            raise Violation(self, f"round {round_.index} starts at {round_.offset}, not at {len(self.file)}")
        self._append_messages(world, round_)
        self.rounds.append(round_)
        if round_.members:
            self.lists.append((round_.index, round_.members))
        self.terms.append(node.state.term)
        self.ends.append(len(self.file))
        if round_.end != len(self.file):
            raise Violation(self, f"round {round_.index} ends at {round_.end}, but its text at {len(self.file)}")

    def _append_messages(self, world: World, round_: Round) -> None:
        """Check the messages of a newly decided round, and append them to the expected file."""
        before: tuple[int, int, str, int] | None = None
        for message in messages_of(round_):
            name = f"{message.session}:{message.seq}"
            if message.seq != self.last.get(message.session, 0) + 1:
                raise Violation(self, f"{name} follows {message.session}:{self.last.get(message.session, 0)}")
            sent = world.texts.get((message.session, message.seq))
            block = block_of(message.node, message.session, *sent) if sent else b""
            if sent is None or message.time != sent[0] or message.block != block:
                raise Violation(self, f"{name} is decided as {message.block!r}, which its client never sent")
            if message.node not in range(len(world.nodes)):
                raise Violation(self, f"{name} came in through node {message.node}, which does not exist")
            if before is not None and message[:4] <= before:
                raise Violation(self, f"round {round_.index} is not sorted at {name}")
            before = message[:4]
            self.last[message.session] = message.seq
            self.placed[message.session, message.seq] = MessagePosition(len(self.placed), round_.index, len(self.file), block)
            self.file += block
        if before is not None:
            self.file += SEPARATOR
