"""Carries out the core's `Output`: on the journal and the shared file, to the peers and the clients, in order.

`Duties` knows no socket, no loop and no clock; the daemon's driver (`node`) and the simulator use the same one.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any, Protocol

from node_runtime.checkpoints.chores import Chores
from node_runtime.checkpoints.job import Workplace
from node_runtime.core.consensus import Core
from node_runtime.core.health import NO_QUORUM, explain_timeout
from node_runtime.core.intake import Accepted, Answer, Refused
from node_runtime.core.state import CoreState, Leader
from node_runtime.core.steps import (
    FILE,
    Compare,
    Compared,
    Copied,
    Copy,
    Damage,
    FileFailed,
    FileShort,
    FileSynced,
    Input,
    Output,
    Persisted,
    TurnDone,
    WriteTurn,
)
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import SharedFile
from node_runtime.errors import FileDiskError, SharedFileError
from node_runtime.protocol.messages import HardState, Member, NodeId, PeerMessage, Round
from node_runtime.protocol.round_codec import rendered
from node_runtime.state_log import StateLog, watched_fields

COMPARE_BYTES = 4 * 1024 * 1024
SCRUB_BYTES = 256 * 1024
REASONS = {  # why a message was refused, for people
    "gap": "seq {seq} leaves a gap; expected {expected}",
    "conflict": "seq {seq} of session {session} is already used by another message; send this one in a new session",
    "damaged": "this node cannot compare seq {seq} with the first copy, which is damaged on its disk; use another node",
    "busy": "this node is busy checking earlier messages; send it again",
}


class Outside(Protocol):
    """What `Duties` needs beside the two files."""

    def connect(self, members: Iterable[Member]) -> None:
        """Connect to members that are new, and to those that have moved."""

    def broadcast(self, peers: Iterable[NodeId], message: PeerMessage, *, bulk: bool = False) -> None:
        """Queue one message for several peers; `bulk`: nothing urgent may have to wait for it (rule 63)."""

    def flush(self) -> None:
        """Send what is queued now."""

    def later(self, item: Input) -> None:
        """Feed this to the core after everything else that has arrived."""

    def with_next(self, item: Input) -> None:
        """Feed this to the core first thing in its next step, whenever that comes."""

    def sync(self, index: int) -> None:
        """Call `Duties.sync_file(index)` some time, in a thread if it can, and feed what it returns."""

    def trace(self, event: dict[str, Any]) -> None:
        """One event for the vote log."""

    def ticks(self) -> int:
        """Microseconds, for measuring how long an fsync takes."""


class Duties:
    """Carries out a node's output after each step."""

    def __init__(self, core: Core, journal: Journal, file: SharedFile, outside: Outside) -> None:
        self._core = core
        self._journal = journal
        self._file = file
        self._outside = outside
        place = Workplace(core.state, journal, file, outside.later, partial(outside.broadcast, bulk=True), outside.trace)
        self._place = place
        self.chores = Chores(place)
        self._state_log = StateLog(outside.trace)

    def obey(self, out: Output) -> list[Input]:
        """Carry out an output in the order of its fields; returns the results, to be fed back at once.

        Raises: JournalFull before `rounds`, and the rest may be obeyed again; other NodeErrors: the process must end.
        """
        if out.contacts:
            self._outside.connect(out.contacts)
        state_us = self._save(out.state[-1]) if out.state else 0
        if out.early:
            self._send(out.early)
        if out.bulk:
            self._send(out.bulk, bulk=True)
        if out.install:
            self.chores.install(out.install[0])
            out.install.clear()  # in case there is no room for the rounds
        back = self._store(out, state_us) if out.state or out.rounds else []
        if out.replies:
            self._send(out.replies)
        back += [*map(self._copy, out.copies), *map(self._write, out.writes)]
        for compare in out.compare:
            self._compare(compare)
        if out.answers:
            self.answer_all(out.answers)
        if out.sync:
            self._outside.sync(out.sync[-1])
        if out.check:
            self._check_size(out.check[-1])
        if out.compact:
            self._journal.compact(out.compact[0])
        for event in out.trace:
            self._outside.trace(event)
        state, logged = self._core.state, self._state_log
        if watched_fields(state) != logged.seen or out.contacts or state.log.decided >= logged.awaited:
            logged.update(state)
        if out.chores:
            self.chores.work(out.chores)
        if out.foreign:
            raise _foreign(self._file.path, out.foreign[0])
        return back

    def sync_file(self, index: int) -> Input:
        """fsync the shared file, which holds the rounds up to `index`; may run in a thread of its own."""
        try:
            self._file.sync()
        except FileDiskError as error:
            return FileFailed(error.fact)
        return FileSynced(index)

    def _write(self, write: WriteTurn) -> TurnDone:
        try:
            return TurnDone(write, short=self._file.write(write.start, write.data) is not None)
        except FileDiskError as error:
            return TurnDone(write, error=error.fact)

    def _copy(self, copy: Copy) -> Copied:
        try:
            return Copied(copy, short=self._file.write(copy.start, copy.data) is not None)
        except FileDiskError as error:
            return Copied(copy, error=error.fact)

    def _check_size(self, least: int) -> None:
        """Report a file that is too short. What stands in a copy behind the end of the log is a stranger's (rule 73)."""
        state = self._core.state
        try:
            size = self._file.size()
            if size < least or self._file.is_another():
                self._outside.later(FileShort())
            elif state.has_copy and size > state.log.last.end and _knows_all(state):
                self._file.cut(state.log.last.end)
                self._place.report_repair(Damage(FILE, state.log.last.end, size))
        except FileDiskError as error:
            self._outside.later(FileFailed(error.fact))

    def _save(self, state: HardState) -> int:
        before = self._outside.ticks()
        self._journal.save_state(state)
        return self._outside.ticks() - before

    def _store(self, out: Output, state_us: int) -> list[Input]:
        """Bring the journal up to date with the log; returns what the core has to hear of it at once."""
        persist_us = 0
        if out.rounds:
            self._outside.flush()  # the others fsync at the same time as this node
            persist_us = self._persist(out.rounds)
        for event in out.trace:
            if event["event"] == "vote" and event["ok"]:
                event["persist_us"] = persist_us
        state, last = self._core.state, self._core.state.log.last
        persisted = Persisted(last.index, last.term, state_us + persist_us)
        if out.rounds and (isinstance(state.role, Leader) or state.recovering):
            return [persisted]
        self._outside.with_next(persisted)  # a follower's vote leaves with this very output: nothing else waits for its disk
        return []

    def _persist(self, rounds: list[Round]) -> int:
        before = self._outside.ticks()
        state = self._core.state
        self._journal.append(rounds[0].index - 1, rounds, min(state.log.decided, rounds[-1].index), state.upto.synced)
        return self._outside.ticks() - before

    def _send(self, messages: Iterable[tuple[NodeId, PeerMessage]], *, bulk: bool = False) -> None:
        """Queue messages; neighbours that are the same object are encoded once."""
        group: list[NodeId] = []
        previous: PeerMessage | None = None
        for peer, message in messages:
            if message is not previous and previous is not None:
                self._outside.broadcast(group, previous, bulk=bulk)
                group = []
            previous = message
            group.append(peer)
        if previous is not None:
            self._outside.broadcast(group, previous, bulk=bulk)

    def answer_all(self, answers: Iterable[Answer]) -> None:
        """Send answers to clients. A message that has run out of time gets the reason that `health` finds."""
        timeout = None
        for answer in answers:
            if isinstance(answer, Accepted):
                answer.client.committed(answer.session, answer.rows, again=answer.again)
            elif not isinstance(answer, Refused):
                answer.client(answer.last)
            elif answer.code == NO_QUORUM:
                timeout = timeout or explain_timeout(self._core.state)
                answer.client.failed(answer.session, answer.seq, timeout.code, f"{timeout.why}; send it again", True, None)
            else:
                text = REASONS[answer.code].format(**answer._asdict())
                retry = answer.code != "conflict"
                answer.client.failed(answer.session, answer.seq, answer.code, text, retry, answer.expected)

    def _compare(self, order: Compare) -> None:
        """Compare a part of the file with the log and repair it; the next part comes after what else has arrived."""
        try:
            if order.reopen:
                self._file.reopen()
            result = self._compare_part(order)
            if result is not None:
                self._outside.later(result)
        except FileDiskError as error:
            self._outside.later(FileFailed(error.fact))

    def _compare_part(self, order: Compare) -> Compared | FileFailed | None:
        """Compare one part. A scrub has no result while the journal is damaged there; it is repeated after the repair."""
        log = self._core.state.log
        size = self._file.size()
        after, most = min(order.after, order.upto), SCRUB_BYTES if order.scrub else COMPARE_BYTES
        if self._file.is_another() and not order.scrub:
            self._file.accept()
            self.chores.fetcher.suspect(0, size)
            after = 0
        if size < log.base.end:
            self.chores.fetcher.suspect(size, log.base.end)
            return FileFailed(
                f"{self._file.path} lacks bytes {size} to {log.base.end}, which only the other nodes' copies have"
            )
        after = max(after, log.base.index)
        before = log.round_if_sound(after)
        if before is not None and before.end > size:
            after = log.find_offset(size)
        rounds = [round_ for round_ in log.batch_if_sound(after + 1, most) if round_.index <= order.upto]
        if before is None or (not rounds and after < order.upto):
            return None if order.scrub else FileFailed(f"the journal is damaged near round {after + 1}, which the file needs")
        index = rounds[-1].index if rounds else order.upto
        repair = self._file.repair(log.round(after).end, [rendered(round_) for round_ in rounds], rewrite=not order.scrub)
        if repair.short is not None:  # cut while it was compared: find its new end
            return self._compare_part(Compare(log.find_offset(repair.short), order.upto, reopen=False))
        return Compared(after, index, repair.changed, self._file.size())


def _knows_all(state: CoreState) -> bool:
    """Whether the log has every round that may stand in this copy: a new node finds that of its predecessor."""
    return not state.recovering and (state.leads or state.seen_written) and state.upto.written <= state.log.decided


def _foreign(path: str, start: int) -> SharedFileError:
    return SharedFileError(
        f"{path} contains data after byte {start} that the nodes' journals do not have: the journals are an older copy (a"
        " backup, `git stash pop`), or another program wrote to the file. Restore the newer journals, or run `votesync up"
        " --fresh`, which moves the file to output-<UTC time>.txt."
    )
