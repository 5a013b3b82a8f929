"""Plays one scenario on a running cluster, and gathers what the judge needs."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from itertools import takewhile
from threading import Event

from node_runtime.client.history import History, now_mono
from votesync_cli.engines.polling import wait_until
from votesync_cli.errors import EnvironmentFault, UsageError, VotesyncError
from votesync_cli.lab.grade.card import Played
from votesync_cli.lab.grade.clients import TrialClient
from votesync_cli.lab.grade.crowd import Crowd
from votesync_cli.lab.grade.judge import judge
from votesync_cli.lab.grade.reader import FileReader
from votesync_cli.lab.grade.scenarios import SCENARIOS, SEATS, Phase
from votesync_cli.lab.grade.stage import TrialCluster
from votesync_cli.lab.grade.trial import Awaited, Trial, TrialFault, TrialMessage, blocks_of
from votesync_cli.lab.testbed import trial_cluster

GIVE_UP_AFTER = 10.0  # seconds without any answer until the clients give up
MOST_LAG = 60.0  # seconds more, at most, in which the nodes wait for a processor: a slow machine is not their fault
LULL = 1.0  # seconds that clients try while nobody has to answer
_POLL = 0.01
ENDS = {"heal": ("partition", "cut", "delay", "drop", "dup", "reorder"), "start": ("kill", "fill-disk"), "unpause": ("pause",)}


class TrialPlayer:
    """Plays a scenario once."""

    def __init__(self, name: str, seed: int, stage: TrialCluster) -> None:
        self._seed, self._stage = seed, stage
        self._scenario = SCENARIOS[name]
        self._reader = FileReader(stage.output)
        self._faults: list[TrialFault] = []
        self._awaited: list[Awaited] = []
        self._clients = [self._client(node) for node in stage.addresses]

    def _client(self, home: int) -> TrialClient:
        """A client whose own node is `home`; the others follow in the order of their numbers."""
        nodes = sorted(self._stage.addresses, key=lambda node: (node < home, node))
        history = History(self._stage.output.parent / "history" / f"client_{home}.jsonl", f"c{home}")
        moves = self._scenario.level != "calm"
        return TrialClient({node: self._stage.addresses[node] for node in nodes}, history, self._reader, moves=moves)

    def play(self) -> Trial:
        """Play all phases, or up to the first in which an answer is missing.

        Raises: VotesyncError where the cluster cannot be disturbed.
        """
        for phase in self._scenario.seated(self._seed):
            self._play(phase)
            if self._awaited and self._awaited[-1].late:
                break
        for client in self._clients:
            client.close()
        self._reader.look()
        self._stage.output.touch()  # where nothing was written, everything that was answered is lost
        return Trial(
            tuple(draft for client in self._clients for draft in client.drafts if draft.sent),
            tuple(self._faults),
            tuple(self._awaited),
            tuple(self._reader.sights),
            self._reader.looks,
            self._stage.cluster.verify(),
            blocks_of(self._stage.output),
        )

    def _play(self, phase: Phase) -> None:
        talk = self._stage.talk()
        if phase.first:
            self._disturb(phase)
        for client in self._clients:
            client.go_home()
        crowd = Crowd(self._clients, phase)
        try:
            if phase.faults and not phase.first:  # while messages are on their way: each seed after another number of answers
                wait_until(lambda: crowd.answers >= self._seed * len(self._clients), GIVE_UP_AFTER, _POLL)
                self._disturb(phase)
            crowd.acted.set()
            self._wait(lambda: crowd.is_done, lambda: crowd.answers, GIVE_UP_AFTER if phase.proves else LULL)
        finally:
            late = crowd.end()
        if phase.proves:  # an answer is worth something once its message is in the file
            self._wait(lambda: not self._unwritten(), lambda: len(self._unwritten()), GIVE_UP_AFTER)
            missing = [*late, *self._unwritten()]
            keys = tuple((message.session, message.seq) for message in missing)
            self._awaited.append(Awaited(phase.proves, crowd.answers + len(late), now_mono(), GIVE_UP_AFTER, keys))
        self._reader.look()
        if self._stage.talk() == talk:  # links that nobody uses cannot be disturbed
            self._faults = [replace(fault, hit=fault.hit and fault.verb not in ENDS["heal"]) for fault in self._faults]

    def _unwritten(self) -> list[TrialMessage]:
        """The messages that were answered and are not in the file."""
        return self._reader.missing(draft for client in self._clients for draft in client.drafts if draft.answered is not None)

    def _wait(self, is_done: Callable[[], bool], progress: Callable[[], int], patience: float) -> None:
        """Wait until something is done, or there is no progress for so many seconds."""
        before, since, lag = -1, 0.0, 0.0
        while not is_done():
            if (now := progress()) != before:
                before, since, lag = now, time.monotonic(), self._stage.lag()
            late = time.monotonic() - since - patience
            if late > 0 and late > min(self._stage.lag() - lag, MOST_LAG):
                return
            time.sleep(_POLL)

    def _disturb(self, phase: Phase) -> None:
        for words in phase.faults:
            began, verb = now_mono(), words.split()[0]
            done = self._stage.do(words)
            if verb in ENDS:
                over = [fault for fault in self._faults if fault.ended is None and fault.verb in ENDS[verb]]
                self._faults = [replace(fault, ended=now_mono()) if fault in over else fault for fault in self._faults]
            else:
                self._faults.append(TrialFault(verb, done or words, began, hit=bool(done)))


def play_seeds(command: str | None, name: str, seeds: Iterable[int], engine: str | None, stop: Event) -> Iterator[Played]:
    """Play a scenario with one seed after the other, each on a cluster of its own, until `stop` is set.

    Raises: VotesyncError.
    """
    for seed in takewhile(lambda _: not stop.is_set(), seeds):
        began = time.monotonic()
        trial = _try(command, name, seed, engine)
        is_stuck = bool(trial.problem) or any(awaited.late for awaited in trial.awaited)
        yield Played(name, seed, judge(trial), time.monotonic() - began, is_stuck)


def _try(command: str | None, name: str, seed: int, engine: str | None) -> Trial:
    for _ in range(2):
        with contextlib.suppress(EnvironmentFault):  # such as a port that was taken while its node was down: not its fault
            return _try_once(command, name, seed, engine)
    return _try_once(command, name, seed, engine)


def _try_once(command: str | None, name: str, seed: int, engine: str | None) -> Trial:
    cluster = trial_cluster(len(SEATS), command, engine)
    try:
        cluster.up()
    except VotesyncError as error:
        if command is None or isinstance(error, EnvironmentFault | UsageError):
            raise
        return Trial(problem=error.message.rstrip("."), log=tuple(error.hint.splitlines()))
    try:
        return TrialPlayer(name, seed, TrialCluster(cluster, seed)).play()
    finally:
        cluster.close(keep=False)
