"""Runs the clients of one phase of a scenario, with one of the behaviors in `scenarios.BEHAVIORS`."""

import threading
from collections.abc import Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count, cycle
from time import time_ns

from node_runtime.client.history import now_mono
from node_runtime.protocol.messages import MAX_MESSAGE
from votesync_cli.grading.grade.clients import RETRY_DELAY, Attempt, JsonClient, TrialClient
from votesync_cli.grading.grade.scenarios import Phase
from votesync_cli.grading.grade.trial import TrialMessage

FAULT_PAUSE = 0.005  # seconds between two messages of a client while a fault is being injected
IDLE_PAUSE = 0.2  # the same while it waits for the nodes on the other side of a cut to answer too
DECADE = 315_360_000_000_000  # microseconds
LONGEST_TEXT_MESSAGE = 800  # bytes; the original assignment reads a request with one recv(1024)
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


class ClientGroup:
    """All clients of one phase, each in a thread. Client i belongs to node i, modulo the number of nodes.

    `faults_injected` is set once the phase's faults are in place, and `halt` when the clients have to stop.
    `victims` are the nodes that the faults have separated from the others. While `is_paused` is set, clients that
    `stay` begin no new message, and under an `uneven` load only the first client sends.
    """

    def __init__(self, clients: Sequence[TrialClient], phase: Phase) -> None:
        self.faults_injected = threading.Event()
        self.halt = threading.Event()
        self.victims: Collection[int] = ()
        self.sends_to_both_sides = True
        self.is_paused = phase.behavior == "uneven"
        self._paused_clients: set[int] = set()
        self._clients = clients[:1] if phase.behavior == "alone" else clients
        self._phase = phase
        self._answers = [0] * len(self._clients)
        self._answers_since_fault = [0] * len(self._clients)
        self._counts_from: int | None = None if phase.has_faults and not phase.faults_first else now_mono()
        self._answered_at_home: list[tuple[int, TrialMessage]] = []
        self._others_done = threading.Event()  # a slow client continues when all others are done
        self._pool = ThreadPoolExecutor(3 * len(clients))  # a client that sends to two nodes needs three threads
        behaviors = {
            "again": self._send_again,
            "twins": self._send_twins,
            "shared": self._send_to_shared_node,
            "slow": self._send_slowly,
            "stay": self._send_to_home_node,
        }
        behavior = behaviors.get(phase.behavior, self._send_normally)
        self._running = [self._pool.submit(behavior, index, client) for index, client in enumerate(self._clients)]

    @property
    def answers(self) -> int:
        """How many messages were acknowledged so far."""
        return sum(self._answers)

    def start_counting(self, victims: Collection[int]) -> None:
        """Note that the phase's faults are in place."""
        self.victims = victims
        self._counts_from = self._counts_from or now_mono()
        self.faults_injected.set()

    def restart_counting(self) -> None:
        """Forget the answers so far, because another fault is in place."""
        self._counts_from = now_mono()
        self._answers_since_fault = [0] * len(self._clients)

    @property
    def new_messages(self) -> list[tuple[int, TrialMessage]]:
        """The acknowledged messages that were first sent after the faults, and only to one node, each with that node."""
        since = self._counts_from
        return [(node, message) for node, message in self._answered_at_home if since is not None and message.began >= since]

    def are_on_both_sides(self, nodes: Iterable[int]) -> bool:
        """Return whether these are all victims and at least one other node."""
        return bool(self.victims) and set(nodes) > set(self.victims)

    @property
    def both_sides_have_answered(self) -> bool:
        """Whether both sides have answered since the faults, if only what may have been decided before."""
        return self.are_on_both_sides(node for node, answers in enumerate(self._answers_since_fault) if answers)

    @property
    def both_sides_answer(self) -> bool:
        """Whether both sides have answered new messages."""
        return self.are_on_both_sides(node for node, _ in self.new_messages)

    @property
    def is_done(self) -> bool:
        """Whether all clients have all the answers that they need."""
        if self._phase.behavior == "stay":
            writing = {node for node, _ in self.new_messages}
            return self.both_sides_answer and all(self._answers_since_fault[node] >= self._phase.messages for node in writing)
        if self._phase.behavior == "slow" and all(task.done() for task in self._running[1:]):
            self._others_done.set()
        return all(task.done() or self._is_excused(index) for index, task in enumerate(self._running))

    @property
    def is_idle(self) -> bool:
        """Whether each client has paused or ended, so that none waits for an answer."""
        return all(task.done() or index in self._paused_clients for index, task in enumerate(self._running))

    def stop(self) -> list[TrialMessage]:
        """Stop the clients, and return the messages that lack an answer.

        Raises: OSError if a history could not be written.
        """
        self.halt.set()
        try:  # wait for the clients first: they may still submit a task to the pool
            unanswered = [task.result() for task in self._running]
        finally:
            self._pool.shutdown()
        return [message for index, message in enumerate(unanswered) if message is not None and not self._is_excused(index)]

    def _is_excused(self, index: int) -> bool:
        """Return whether a client needs no answer: in the text protocol, a victim's client cannot try another node."""
        return index in self.victims and not isinstance(self._clients[index], JsonClient)

    def _count_answer(self, index: int) -> None:
        self._answers[index] += 1
        if self.faults_injected.is_set():
            self._answers_since_fault[index] += 1

    def _wait_while_paused(self, index: int) -> None:
        while self.is_paused and not self.halt.wait(FAULT_PAUSE):
            self._paused_clients.add(index)
        self._paused_clients.discard(index)

    def _messages(self, index: int, client: TrialClient) -> Iterator[TrialMessage]:
        """Yield the messages that earlier phases left without an answer, then new ones."""
        yield from [message for message in client.messages if message.answered is None and not message.is_abandoned]
        longest = MAX_MESSAGE if isinstance(client, JsonClient) else LONGEST_TEXT_MESSAGE
        for number in count():
            text = None
            if self._phase.behavior == "texts":
                text = TEXTS[number % len(TEXTS)][:longest]
            yield client.new_message(_message_time(self._phase.behavior, index, number), text)

    def _send_to_two_nodes(self, client: TrialClient, message: TrialMessage, second: int) -> bool:
        tasks = [self._pool.submit(client.deliver_through, node, message, self.halt) for node in (client.nodes[0], second)]
        outcomes = [task.result() for task in tasks]
        return all(outcomes)

    # --- behaviors: each returns the message that got no answer, if there is one ---

    def _send_normally(self, index: int, client: TrialClient) -> TrialMessage | None:
        """Send messages as long as the faults are being injected, and then as many as the phase wants."""
        if index > 0:
            self._wait_while_paused(index)
        left = self._phase.messages
        messages = self._messages(index, client)
        while left > 0:
            is_after_faults = self._counts_from is not None
            message = next(messages)
            if client.deliver(message, self.halt):
                self._count_answer(index)
                if is_after_faults:
                    left -= 1
            elif self.halt.is_set() or not message.is_abandoned:
                return message
            if not self.faults_injected.is_set():
                self.halt.wait(FAULT_PAUSE)
        return None

    def _send_to_shared_node(self, index: int, client: TrialClient) -> TrialMessage | None:
        """Send the messages, and then leave if a client has no answer yet: a node may serve one connection at a time."""
        unanswered = self._send_normally(index, client)
        if unanswered is None and not all(self._answers):
            client.close_connections()
        return unanswered

    def _send_to_home_node(self, index: int, client: TrialClient) -> None:
        """Keep sending to the home node: slowly at first, and at full speed once both sides of the fault answer.

        Only then can two writers collide. From then on, the other clients also send each message to a victim, so
        that a duplicate reveals a split even if the nodes do not log their critical sections. But first each of them finds out
        whether its own node writes without that help.
        """
        for message in self._messages(index, client):
            is_busy = self.both_sides_answer
            may_send_twice = is_busy and self.sends_to_both_sides and any(node == index for node, _ in self.new_messages)
            if may_send_twice and index not in self.victims and isinstance(client, JsonClient):
                is_answered = self._send_to_two_nodes(client, message, min(self.victims))
            else:
                is_answered = client.deliver(message, self.halt, only=client.nodes[0])
                if is_answered:
                    self._answered_at_home.append((index, message))
            if is_answered:
                self._count_answer(index)
            self._wait_while_paused(index)
            pause = 0 if is_busy or not self.faults_injected.is_set() else IDLE_PAUSE
            if message.is_rejected or self.halt.wait(pause):
                return

    def _send_slowly(self, index: int, client: TrialClient) -> TrialMessage | None:
        if index > 0 or not isinstance(client, JsonClient):
            return self._send_normally(index, client)
        message = client.new_message(time_ns() // 1000)
        for node in cycle(client.nodes):  # a follower may refuse `hello`, and then has not got the half line
            attempt = client.try_node(node, message, self.halt, pause=self._others_done)
            if attempt is not Attempt.REFUSED or message.sent or message.is_rejected or self.halt.wait(RETRY_DELAY):
                break
        if attempt is Attempt.ACKNOWLEDGED or (attempt is Attempt.REFUSED and client.deliver(message, self.halt)):
            return None
        if attempt is Attempt.UNANSWERED and self.halt.is_set() and not self._others_done.is_set():
            return None  # it never finished its line, because the other clients lack an answer
        return message

    def _send_again(self, index: int, client: TrialClient) -> TrialMessage | None:
        """Send each acknowledged message again, to the home node and to the next one."""
        for message in [message for message in client.messages if message.answered is not None]:
            for node in client.nodes[:2]:
                if not client.deliver_through(node, message, self.halt):
                    return message
                self._count_answer(index)
        return None

    def _send_twins(self, index: int, client: TrialClient) -> TrialMessage | None:
        for _ in range(self._phase.messages):
            message = client.new_message(time_ns() // 1000)
            if not self._send_to_two_nodes(client, message, client.nodes[1]):
                return message
            self._count_answer(index)
        return None


def _message_time(behavior: str, index: int, number: int) -> int:
    """Return the time that client `index` gives its message `number`."""
    now = time_ns() // 1000
    if behavior == "ties":
        return 1
    if behavior == "skewed":
        direction = -1 if number % 3 == 2 else 1
        return now + DECADE * (index % 3 - 1) * direction
    return now
