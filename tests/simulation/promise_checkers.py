"""Checkers of the promises to clients (promises 1, 2, 5 and 8)."""

from itertools import pairwise
from typing import TYPE_CHECKING

from tests.simulation.checkers import Checker, Violation

if TYPE_CHECKING:
    from tests.simulation.clients import SimConnection
    from tests.simulation.world import World


class AckedIsWritten(Checker):
    """What is acknowledged is decided, on a majority of the disks, and in the node's file (promise 1, invariants 37, 72).

    The file may have just been truncated if `world.file_was_cut` is set. After a power loss, a repair restores it.
    """

    def on_ack(
        self, world: World, connection: SimConnection, session: str, seq: int, round_: int | None, offset: int | None
    ) -> None:
        placed = world.truth.placed.get((session, seq))
        if placed is None:
            raise Violation(self, f"{session}:{seq} was acknowledged and is not decided")
        if round_ is not None and (round_, offset) != (placed.round, placed.offset):
            raise Violation(self, f"{session}:{seq} was acknowledged at {(round_, offset)}, but is at {placed[1:3]}")
        digest = world.truth.rounds[placed.round - 1].digest
        voters = [world.nodes[node] for node in world.truth.voters(world, len(world.truth.rounds))]
        holders = [node.id for node in voters if node.durable.get(placed.round) == digest or node.rot or node.is_lost]
        if len(holders) * 2 <= len(voters):
            raise Violation(self, f"{session}:{seq} was acknowledged while only {holders} hold its round")
        if not world.file_was_cut and world.seen(placed.offset, len(placed.block), connection.node) != placed.block:
            raise Violation(self, f"{session}:{seq} was acknowledged, but is not at byte {placed.offset}")


class RepliesInOrder(Checker):
    """On one connection the answers to a session come in the order of its numbers, each once (docs/reference/protocols.md)."""

    def on_ack(
        self, world: World, connection: SimConnection, session: str, seq: int, round_: int | None, offset: int | None
    ) -> None:
        before = connection.answered.get(session, 0)
        if seq <= before:
            raise Violation(self, f"{session}:{seq} was acknowledged after {before} on the same connection")
        connection.answered[session] = seq


class SameMessage(Checker):
    """An acknowledgement is for the message that was sent, not for another one with its number; and a client that resends
    its own message gets no conflict (invariant 58)."""

    def on_ack(
        self, world: World, connection: SimConnection, session: str, seq: int, round_: int | None, offset: int | None
    ) -> None:
        if not self._is_placed(world, connection, session, seq):
            raise Violation(self, f"{session}:{seq} was acknowledged, but another message has this number")

    def on_refused(self, world: World, connection: SimConnection, session: str, seq: int, code: str) -> None:
        if code == "conflict" and self._is_placed(world, connection, session, seq):
            raise Violation(self, f"{session}:{seq} was refused for another message, but it is the one that was decided")

    def _is_placed(self, world: World, connection: SimConnection, session: str, seq: int) -> bool:
        """Return True if the message of this connection was decided, through any node."""
        placed = world.truth.placed.get((session, seq))
        return placed is not None and placed.block.split(b"\n")[1] == connection.sent[session, seq].split(b"\n")[1]


class CurrentAnswers(Checker):
    """A session's reported last number covers everything acknowledged before the query (invariant 57)."""

    def on_last_seq(self, world: World, connection: SimConnection, session: str, last: int | None) -> None:
        if last is None:
            return
        if last < connection.known:
            raise Violation(
                self, f"node {connection.node} says {last} of {session}, of which {connection.known} was acknowledged before"
            )
        if last > world.truth.last.get(session, 0):
            raise Violation(
                self, f"node {connection.node} says {last} of {session}, which has {world.truth.last.get(session, 0)}"
            )


class NothingLost(Checker):
    """Each acknowledged block is in the final file exactly once (promises 1 and 2). Uses none of the nodes' code."""

    def at_end(self, world: World) -> None:
        lines = world.content(world.member_file_owners[0]).decode().split("\n")
        blocks: dict[tuple[str, str], int] = {}
        for head, body in pairwise(lines):
            if head.startswith("Container "):
                blocks[head, body] = blocks.get((head, body), 0) + 1
        found: dict[str, int] = {}
        for (_, body), count in blocks.items():
            found[body] = found.get(body, 0) + count
        for (session, seq), (time, text) in world.texts.items():
            body = f"Mensagem: client {session} time: {time} - message: {text}"
            count = found.pop(body, 0)
            if count > 1:
                raise Violation(self, f"{session}:{seq} occurs {count} times in the file")
            if not count and (session, seq) in world.acked:
                raise Violation(self, f"{session}:{seq} was acknowledged and is not in the file")
        if found:
            raise Violation(self, f"nobody sent {next(iter(found))!r}, which is in the file")


class RealTime(Checker):
    """A message that was acknowledged before another was sent precedes it in the file (promise 5)."""

    def at_end(self, world: World) -> None:
        placed = world.truth.placed
        latest_invoke = -1
        for key in sorted(placed, key=lambda key: placed[key].rank):
            acked = world.acked.get(key)
            if acked is not None and acked < latest_invoke:
                raise Violation(self, f"{key}, acknowledged at {acked}, comes after a message sent at {latest_invoke}")
            latest_invoke = max(latest_invoke, world.invoked[key])


class Converged(Checker):
    """Promise 8: when all has healed, all nodes run, all clients are answered and all agree, sessions too (invariant 34).

    It also checks the counters of waiting messages: a node that miscounts would eventually stop answering.
    """

    def at_end(self, world: World) -> None:
        waiting = [client.session for client in world.clients if not client.finished]
        if waiting:
            raise Violation(self, f"clients {waiting} were not answered within {world.plan.heal_for} us of healing")
        down = [node.id for node in world.nodes if node.core is None and not node.is_dead]
        if down:
            raise Violation(self, f"nodes {down} do not run")
        states = [node.state for node in world.nodes if node.is_member]
        ends = {(state.log.last.digest, state.log.decided) for state in states}
        if len(ends) > 1 or states[0].log.decided != len(world.truth.rounds):
            raise Violation(self, f"logs end differently: {[(s.me, s.log.decided, s.log.last.index) for s in states]}")
        for state in states:
            sessions = state.log.sessions
            table = {session: sessions.last_seq(session) for session in world.truth.last}
            if table != world.truth.last or len(sessions) != len(table):
                raise Violation(self, f"node {state.me} has {len(sessions)} sessions, {table}; decided are {world.truth.last}")
            queued = sum(map(len, state.intake.queues.values()))
            if state.intake.count != queued or state.intake.held:
                raise Violation(self, f"node {state.me} counts {state.intake.count} waiting messages and has {queued}")
            if not queued and state.intake.bytes:
                raise Violation(self, f"node {state.me} counts {state.intake.bytes} bytes of messages and has none")
        if any(state.recovering for state in states):
            raise Violation(self, f"nodes {[state.me for state in states if state.recovering]} never recovered")


def promise_checkers() -> list[Checker]:
    """Return the checkers of this module."""
    return [AckedIsWritten(), RepliesInOrder(), SameMessage(), CurrentAnswers(), NothingLost(), RealTime(), Converged()]
