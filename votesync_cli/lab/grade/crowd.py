"""What the clients of a scenario do in one phase: the manners of `scenarios.MANNERS`."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from time import time_ns

from node_runtime.protocol.messages import MAX_MESSAGE
from votesync_cli.lab.grade.clients import TrialClient
from votesync_cli.lab.grade.scenarios import Phase
from votesync_cli.lab.grade.trial import TrialMessage

BREATH = 0.005  # seconds between two messages of a client while a fault is being done
DECADE = 315_360_000_000_000  # microseconds
TEXTS = (
    "Olá, coração",
    'she said "no"',
    "back\\slash \\n",
    "#" * 56,
    "Container 1 ",
    "client 9 time: 1 - message: 1",
    "投票 ✓ 🗳",
    "",
    "x" * MAX_MESSAGE,
)


class Crowd:
    """All clients in one phase. `acted` is set when its faults are done, `halt` when nobody is waited for any longer."""

    def __init__(self, clients: Sequence[TrialClient], phase: Phase) -> None:
        self.acted = threading.Event()
        self.halt = threading.Event()
        self.answers = 0  # so far; a few may be missing, as several threads count
        self._clients = clients[:1] if phase.manner == "alone" else clients
        self._phase = phase
        self._others = threading.Event()  # a slow client goes on when all others are done
        self._pool = ThreadPoolExecutor(3 * len(clients))  # twins need two besides their client
        does = {"again": self._again, "twins": self._twins, "slow": self._slow}.get(phase.manner, self._each)
        self._running = [self._pool.submit(does, place, client) for place, client in enumerate(self._clients)]

    @property
    def is_done(self) -> bool:
        """Whether all clients have all their answers, or nobody waits for them."""
        if self._phase.manner == "slow" and all(one.done() for one in self._running[1:]):
            self._others.set()
        return all(one.done() for one in self._running)

    def end(self) -> list[TrialMessage]:
        """Stop the clients; the messages that were not answered.

        Raises: OSError where a history could not be written.
        """
        self.halt.set()
        try:  # first the clients, who may be about to send one more message from the pool
            return [draft for one in self._running for draft in one.result()]
        finally:
            self._pool.shutdown()

    # --- manners: each returns the messages without an answer ---

    def _each(self, place: int, client: TrialClient) -> list[TrialMessage]:
        """Send messages as long as the faults are being done, and then as many as the phase wants."""
        left = self._phase.messages
        contents = _contents(self._phase.manner, place)
        old = [draft for draft in client.drafts if draft.answered is None]
        while left > 0:
            left -= self.acted.is_set()
            draft = old.pop(0) if old else client.draft(*next(contents))
            if not client.deliver(draft, self.halt):
                return [draft]
            self.answers += 1
            if not self.acted.is_set():
                self.halt.wait(BREATH)
        return []

    def _slow(self, place: int, client: TrialClient) -> list[TrialMessage]:
        if place:
            return self._each(place, client)
        draft = client.draft(time_ns() // 1000)
        return [] if client.try_node(client.nodes[0], draft, self.halt, pause=self._others) else [draft]

    def _again(self, place: int, client: TrialClient) -> list[TrialMessage]:
        """Send what was answered once more, to the own node and to the next one."""
        for draft in [draft for draft in client.drafts if draft.answered is not None]:
            for node in client.nodes[:2]:
                if not client.deliver(draft, self.halt, only=node):
                    return [draft]
                self.answers += 1
        return []

    def _twins(self, place: int, client: TrialClient) -> list[TrialMessage]:
        for _ in range(self._phase.messages):
            draft = client.draft(time_ns() // 1000)
            both = [self._pool.submit(client.deliver, draft, self.halt, node) for node in client.nodes[:2]]
            if not all(one.result() for one in both):
                return [draft]
            self.answers += 1
        return []


def _contents(manner: str, place: int) -> Iterator[tuple[int, str | None]]:
    """The times and the texts that a client gives its messages; None: their numbers."""
    for number in count():
        skew = DECADE * (place - 1) * (-1 if number % 3 == 2 else 1) if manner == "skewed" else 0
        stamp = 1 if manner == "ties" else time_ns() // 1000 + skew
        yield stamp, TEXTS[number % len(TEXTS)] if manner == "texts" else None
