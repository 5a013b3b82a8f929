"""With DEMO_ROUNDS, the leader holds back the demo clients' messages until each has sent one, so that they share a round.

Other messages do not wait for them, as they would with a longer round window.
"""

from collections.abc import Iterable

from node_runtime.protocol.blocks import DemoBlock
from node_runtime.protocol.config import DEMO_MESSAGES
from node_runtime.protocol.messages import RoundMessage

PAUSE = 500_000  # ticks between two messages of a client that is slow enough to watch
SILENCE = 2_500_000  # ticks after which a client is no longer expected: it has missed two messages


class DemoRound:
    """The demo clients' messages for one round. Such a client has declared itself, and has a number below 100 as its name."""

    def __init__(self) -> None:
        self.held: dict[str, RoundMessage] = {}  # by session
        self.opened_at = 0
        self._expected: set[str] = set()
        self._heard_at: dict[str, int] = {}
        self._last_seq_to_hold: dict[str, int] = {}

    def hold_messages(self, messages: Iterable[RoundMessage], now: int) -> list[RoundMessage]:
        """Keep at most one message of each demo client, and return the others."""
        others = []
        for message in messages:
            if message.session in self.held:  # a message must not overtake the one before it (invariant 36)
                others += [self.held.pop(message.session), message]
            elif len(message.session) > 2 or not self._hold_message(message, now):
                others.append(message)
        return others

    def _hold_message(self, message: RoundMessage, now: int) -> bool:
        session = message.session
        if type(message.block) is not DemoBlock or not session.isdigit():
            return False
        if not self.held:
            self.opened_at = now
            self._expected = {name for name, heard_at in self._heard_at.items() if now - heard_at < SILENCE}
        # `votesync wait` sends the rest of a batch without pauses. A client that goes on like that was given another pace.
        if session not in self._heard_at or now - self._heard_at[session] >= PAUSE:
            self._last_seq_to_hold[session] = message.seq + DEMO_MESSAGES
        self._heard_at[session] = now
        if message.seq <= self._last_seq_to_hold[session]:
            self.held[session] = message
        else:
            self._expected.discard(session)
        return session in self.held

    def take_messages(self, now: int, window: int) -> list[RoundMessage]:
        """Remove and return the messages if all clients of the last seconds have sent one, or if `window` ticks have passed."""
        is_complete = self._expected and self._expected <= self.held.keys()
        if not is_complete and now < self.opened_at + window:
            return []
        return [self.held.pop(session) for session in list(self.held)]
