"""Plays one scenario on a cluster of its own, and gathers what the judge needs."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from dataclasses import replace
from threading import Event

from node_runtime.client.history import History, now_mono
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.errors import EnvironmentFault
from votesync_cli.lab.grade.card import Played
from votesync_cli.lab.grade.clients import JsonClient, TextClient, TrialClient
from votesync_cli.lab.grade.contract_rules import judge_last_seq
from votesync_cli.lab.grade.crowd import Crowd
from votesync_cli.lab.grade.judge import judge
from votesync_cli.lab.grade.reader import FileReader
from votesync_cli.lab.grade.recorded import RunStore
from votesync_cli.lab.grade.scenarios import SCENARIOS, Phase
from votesync_cli.lab.grade.setup import Setup
from votesync_cli.lab.grade.stage import REUSE_ADVICE, TrialCluster
from votesync_cli.lab.grade.trial import Awaited, Trial, TrialFault, TrialMessage, blocks_of
from votesync_cli.lab.grade.waiting import Deadline, await_clients
from votesync_cli.votes.sections import is_mark_without_time, read_sections

LULL = 1.0  # seconds that clients try while nobody has to answer
SLOW_DISK = 1.0  # seconds for which the disk is slow in a phase that `stalls`
STALL = 0.02  # seconds for which opening the shared file then takes longer
# The same while both sides of a cut answer. The side that waits for its timeouts enters only every few seconds, so the other
# side has to be inside nearly all the time, even on a busy machine.
SPLIT_STALL = 0.2
IDLE = 0.5  # seconds without a message after which the links count as idle
IDLE_ATTEMPTS = 4
ENDS = {"heal": ("partition", "cut", "delay", "drop", "dup", "reorder"), "start": ("kill", "fill-disk"), "unpause": ("pause",)}
PORTS_NOTE = f"After a kill, the node's ports were blocked for a minute, so other seeds were skipped. {REUSE_ADVICE}"
MARKS_NOTE = 'ENTER and LEAVE count only if the Unix time follows: print(f"ENTER {time.time()}").'
_POLL = 0.01


class TrialPlayer:
    """Plays a scenario once, unless `stop` is set first."""

    def __init__(self, setup: Setup, name: str, seed: int, stage: TrialCluster, stop: Event) -> None:
        self._setup = setup
        self._scenario = SCENARIOS[name]
        self._seed = seed
        self._stage = stage
        self._stop = stop
        self._reader = FileReader(stage.output)
        self._faults: list[TrialFault] = []
        self._awaited: list[Awaited] = []
        self._clients = {node: self._create_client(node) for node in stage.addresses}

    def _create_client(self, home: int) -> TrialClient:
        """Create a client whose own node is `home`; the others follow in the order of their numbers."""
        addresses = self._stage.addresses
        history = History(self._stage.output.parent / "history" / f"client_{home}.jsonl", f"c{home}")
        if self._setup.protocol == "text":
            return TextClient(home, addresses[home], history, self._reader)
        nodes = sorted(addresses, key=lambda node: (node < home, node))
        failover_after = None if self._scenario.level == "calm" else self._setup.failover_after
        return JsonClient({node: addresses[node] for node in nodes}, history, self._reader, failover_after)

    def play(self) -> Trial:
        """Play all phases, or up to the first in which an answer is missing.

        Raises: VotesyncError where the cluster cannot be disturbed.
        """
        try:
            breach = await_clients(self._stage, self._setup, lambda node: self._clients[node].connect(self._stop), self._stop)
            if breach is not None:
                return Trial(problem=breach.story.what, hint=breach.story.hint, outputs=self._stage.outputs())
            for index, phase in enumerate(self._scenario.phases_for(self._seed, self._setup)):
                has_start = index == 0 or any(words.startswith("start") for words in phase.faults)
                self._play(phase, self._setup.timeout_after_start if has_start else self._setup.timeout)
                if self._stop.is_set() or (self._awaited and self._awaited[-1].late):
                    break
            else:  # the last writer of a round may still be about to close it
                self._wait(lambda: self._reader.read().endswith(SEPARATOR), lambda: 0, self._setup.timeout / 5)
            outputs = self._stage.outputs()  # before the clients leave, which many nodes answer with a traceback
        finally:
            for client in self._clients.values():
                client.close()
        return replace(self._gather(), outputs=outputs)

    def _gather(self) -> Trial:
        self._reader.look()
        self._stage.output.touch()  # where nothing was written, everything that was answered is lost
        shift = now_mono() - time.time_ns() // 1000
        printed = self._stage.cluster.printed()
        return Trial(
            messages=tuple(message for client in self._clients.values() for message in client.messages if message.attempts),
            faults=tuple(self._faults),
            awaited=tuple(self._awaited),
            sights=tuple(self._reader.sights),
            looks=self._reader.looks,
            report=self._stage.cluster.verify(),
            blocks=blocks_of(self._stage.output),
            sections=tuple(section for node, lines in printed.items() for section in read_sections(node, lines, shift)),
            wrong_last_seqs=tuple(wrong for client in self._clients.values() for wrong in client.wrong_last_seqs),
            peer_messages=self._stage.peer_messages(),
            protocol=self._setup.protocol,
        )

    def _play(self, phase: Phase, timeout: float) -> None:
        traffic = self._stage.peer_messages()
        for client in self._clients.values():
            client.go_home()
        if phase.first:
            if phase.manner == "stay":
                self._await_idle_links()
            self._disturb(phase)
        crowd = Crowd(list(self._clients.values()), phase)
        try:
            if phase.faults and not phase.first:  # while messages are on their way: each seed after another number of answers
                wanted = ((self._seed - 1) % 10 + 1) * len(self._clients)
                self._wait(lambda: crowd.answers >= wanted or crowd.is_done, lambda: crowd.answers, timeout)
                self._disturb(phase)
            crowd.victims = self._victims()
            crowd.acted.set()
            self._await_crowd(crowd, phase, timeout)
        finally:
            late = crowd.end()
        if phase.proves:  # an answer is worth something once its message is in the file
            if not late:
                self._wait(lambda: not self._unwritten(), lambda: len(self._unwritten()), timeout)
            keys = tuple((message.session, message.seq) for message in late or self._unwritten())
            self._awaited.append(Awaited(phase.proves, crowd.answers + len(late), now_mono(), timeout, keys))
        self._reader.look()
        if traffic is not None and self._stage.peer_messages() == traffic:  # links that nobody uses cannot be disturbed
            self._faults = [replace(fault, hit=fault.hit and fault.verb not in ENDS["heal"]) for fault in self._faults]

    def _await_crowd(self, crowd: Crowd, phase: Phase, timeout: float) -> None:
        if phase.manner == "stay":
            # A lock splits when the nodes have given up on each other, which may take the whole timeout.
            self._wait(lambda: crowd.do_both_sides_answer, lambda: 0, self._setup.timeout, is_extensible=False)
            self._stall(crowd, self._setup.timeout / 2 if crowd.do_both_sides_answer else 0, SPLIT_STALL)
            return
        self._stall(crowd, SLOW_DISK if phase.stalls else 0, STALL)
        self._wait(lambda: crowd.is_done, lambda: crowd.answers, timeout if phase.proves else LULL)

    def _await_idle_links(self) -> None:
        """Wait until the nodes stop talking, or give up on those that always do.

        A partition that cuts off the release of a lock stops one side for good, and then the lock cannot split.
        """
        for _ in range(IDLE_ATTEMPTS):
            before = self._stage.peer_messages()
            if before is None or self._stop.wait(IDLE) or self._stage.peer_messages() == before:
                return

    def _stall(self, crowd: Crowd, seconds: float, delay: float) -> None:
        """Keep the disk slow for so many seconds, or until the clients are done."""
        until = time.monotonic() + seconds
        while time.monotonic() < until and not crowd.is_done and not self._stop.wait(_POLL / 5):
            self._stage.stall_file(delay)

    def _victims(self) -> set[int]:
        """Return the nodes that are dead, paused or cut off now."""
        return {node for fault in self._faults if fault.ended is None for node in fault.victims}

    def _unwritten(self) -> list[TrialMessage]:
        """The messages that were answered and are not in the file."""
        excused = self._victims() if self._setup.protocol == "text" else set()  # they may still hold a message
        messages = (message for node, client in self._clients.items() if node not in excused for message in client.messages)
        return self._reader.missing(message for message in messages if message.answered is not None)

    def _wait(
        self, is_done: Callable[[], bool], progress: Callable[[], int], seconds: float, *, is_extensible: bool = True
    ) -> None:
        """Wait until something is done, or there is no progress for so many seconds, extended on a busy machine."""
        lag = self._stage.lag if is_extensible else lambda: 0.0
        before = progress()
        deadline = Deadline(seconds, lag)
        while not is_done() and not self._stop.wait(_POLL):
            if (now := progress()) != before:
                before = now
                deadline = Deadline(seconds, lag)
            elif deadline.has_passed():
                return

    def _disturb(self, phase: Phase) -> None:
        for words in phase.faults:
            began = now_mono()
            verb = words.split()[0]
            if verb == "start":  # only in phases that begin with their faults, so no client is running
                for client in self._clients.values():
                    client.close_ended_connections()
            done = self._stage.do(words)
            if verb in ENDS:
                over = [fault for fault in self._faults if fault.ended is None and fault.verb in ENDS[verb]]
                self._faults = [replace(fault, ended=now_mono()) if fault in over else fault for fault in self._faults]
            else:
                self._faults.append(TrialFault(verb, done.text or words, began, hit=bool(done.text), victims=done.victims))


def play_scenario(setup: Setup, name: str, seed: int, stop: Event, runs: RunStore | None = None) -> Played:
    """Play a scenario with one seed, and judge it. If it breaks a promise, its run is recorded in `runs`.

    Raises: VotesyncError.
    """
    for _ in range(2):
        with contextlib.suppress(EnvironmentFault):  # such as a port that was taken while its node was down: not its fault
            return _play_once(setup, name, seed, stop, runs)
    return _play_once(setup, name, seed, stop, runs)


def _play_once(setup: Setup, name: str, seed: int, stop: Event, runs: RunStore | None) -> Played:
    began = time.monotonic()
    stage = TrialCluster(setup, seed)
    try:
        trial = TrialPlayer(setup, name, seed, stage, stop).play()
        played = Played(
            scenario=name,
            seed=seed,
            findings=judge(trial),
            seconds=time.monotonic() - began,
            is_stuck=trial.is_stuck or stage.has_waited_for_ports,
            messages=len(trial.messages),
            peer_messages=trial.peer_messages,
            breaches=tuple(judge_last_seq(wrong).story for wrong in trial.wrong_last_seqs[:1]),
            notes=_notes(trial, stage),
        )
        if runs is not None and played.broken and not stop.is_set():
            return replace(played, run=runs.record(stage.cluster, trial.report, played.broken))
        return played
    finally:
        stage.cluster.close(keep=False)


def _notes(trial: Trial, stage: TrialCluster) -> tuple[str, ...]:
    notes = [PORTS_NOTE] if stage.has_waited_for_ports else []
    if not trial.sections and any(is_mark_without_time(line) for output in trial.outputs.values() for line in output.lines):
        notes.append(MARKS_NOTE)
    return tuple(notes)
