"""Selects the lines of vote logs that belong to the same history as the journals.

After a backup was restored, the logs may still have rounds that the project has given up, and their numbers, terms and offsets
are used again. A round's digest covers all rounds before it (invariant 16), so it says which history a line belongs to. The log
of a process belongs to the project up to its last digest that is in a journal, or in a part of a log that belongs to it.

A process that saw a decided round being replaced therefore keeps that evidence, and so does the one that proposed the round.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from node_runtime.protocol.votelog import Event
from votesync_cli.verify.readers.journal_evidence import NodeJournal
from votesync_cli.verify.readers.log_order import is_earlier
from votesync_cli.verify.readers.vote_evidence import decode_event

_DIGEST_DIGITS = 16  # in a vote log


class _LoggedRound(NamedTuple):
    """The round that a line is about, or 0, and its digest if the line has one."""

    number: int
    digest: str


_NO_ROUND = _LoggedRound(0, "")


class _ProcessLog:
    """Consecutive lines of one process. The first `own_count` are known to belong to the project's history."""

    def __init__(self) -> None:
        self.lines: list[bytes] = []
        self.rounds: list[_LoggedRound] = []
        self.own_count = 0

    def extend_own(self, journals: Sequence[NodeJournal], own_rounds: set[_LoggedRound]) -> bool:
        """Advance to the last line with one of the project's rounds, and add the rounds before it. Return whether it moved."""
        for index in reversed(range(self.own_count, len(self.lines))):
            logged = self.rounds[index]
            if logged.digest and (logged in own_rounds or _is_in_journal(logged, journals)):
                own_rounds.update(self.rounds[self.own_count : index + 1])
                self.own_count = index + 1
                return True
        return False

    def select_own_lines(self) -> Iterator[bytes]:
        """Yield all lines if no other round follows the project's, and otherwise only those about the project's rounds."""
        if not any(logged.digest for logged in self.rounds[self.own_count :]):
            yield from self.lines
        elif self.own_count:
            last = max(logged.number for logged in self.rounds[: self.own_count])
            yield from self.lines[: self.own_count]
            later = zip(self.lines[self.own_count :], self.rounds[self.own_count :], strict=True)
            yield from (line for line, logged in later if 0 < logged.number <= last and not logged.digest)


class OwnVotes(NamedTuple):
    """The lines that belong to the project's history, and the number of rounds that were left out."""

    lines: list[bytes]
    other_rounds: int


def select_own_votes(lines: Iterable[bytes], journals: Sequence[NodeJournal]) -> OwnVotes:
    """Return the lines of the vote logs without those about rounds of another history, or of an unknown one."""
    logs = _split_by_process(lines)
    own_rounds: set[_LoggedRound] = set()
    while sum(log.extend_own(journals, own_rounds) for log in logs):
        pass
    other_rounds = {logged for log in logs for logged in log.rounds[log.own_count :] if logged.digest}
    return OwnVotes([line for log in logs for line in log.select_own_lines()], len(other_rounds))


def _split_by_process(lines: Iterable[bytes]) -> list[_ProcessLog]:
    """Split the logs wherever a line may be of another process than the one before it in its node's log."""
    logs: list[_ProcessLog] = []
    latest: dict[int, tuple[Event, _ProcessLog]] = {}  # by node
    for line in lines:
        event = decode_event(line)
        if event is None:
            continue
        previous, log = latest.get(event["node"], (None, None))
        if previous is None or log is None or not _is_next_line(event, previous):
            log = _ProcessLog()
            logs.append(log)
        latest[event["node"]] = event, log
        number = event.get("round")
        log.lines.append(line)
        log.rounds.append(_LoggedRound(number, str(event.get("digest", ""))) if isinstance(number, int) else _NO_ROUND)
    return logs


def _is_next_line(event: Event, previous: Event) -> bool:
    if event["event"] == "start" or is_earlier(event, previous):
        return False
    line = event.get("line")
    return not isinstance(line, int) or line - 1 == previous.get("line")


def _is_in_journal(logged: _LoggedRound, journals: Sequence[NodeJournal]) -> bool:
    return any(journal.digest(logged.number).hex()[:_DIGEST_DIGITS] == logged.digest for journal in journals)
