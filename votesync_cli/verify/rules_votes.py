"""The rules that need the vote logs: `majority` and `one-writer`."""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from typing import Any

from votesync_cli.result import plural
from votesync_cli.verify.findings import Findings, Judged, names
from votesync_cli.verify.reader import BlockBatch
from votesync_cli.verify.verdict import Place
from votesync_cli.verify.vote_evidence import LoggedBallot, VoteBook, Voters, nodes_of
from votesync_cli.verify.writers import judge_writers


class VotesJudge:
    """`majority`: each round of the file is a round that a majority of those voted for that were members then.

    A round of the file is known by its place: the ballot at the same offset, of the same size. Votes for it are: the
    leader's own ballot; `vote` lines of others for its digest, or for a later round that took it with it; and the
    votes that the leader counted in `decided` (rules 4, 16, 18). A leader that was killed may not have logged its last ballot:
    then the others' votes prove the round that follows the one before. Where more lines may be missing the round is not proven,
    and is not called wrong either.

    `one-writer`: see `writers.py`.
    """

    def __init__(self, book: VoteBook) -> None:
        self._book = book
        self._lines = array("Q")
        self._starts = array("Q")
        self._line, self._offset = 1, 0
        self._round = 0  # the latest one that is known by its number
        self._findings = Findings()
        self._proven = 0
        self._counts: set[int] = set()  # how many members voted on rounds of the file
        self._unproven = array("Q")  # lines

    def feed(self, batch: BlockBatch) -> None:
        """Check each round that ends here."""
        for line, end in batch.round_ends():
            self._lines.append(self._line)
            self._starts.append(self._offset)
            if fault := self._judge(self._line, self._offset, end):
                lines = f"lines {self._line} to {line}"
                self._findings.add(f"the round of {lines} {fault}", Place(self._line, f"({lines})"))
            self._line, self._offset = line + 1, end

    def _judge(self, first: int, start: int, end: int) -> str:
        """Count the round of these bytes, from line `first` on, as proven or unproven; or return what is wrong with it."""
        book = self._book
        there = book.at_offset.get(start, [])
        fitting = [ballot for ballot in there if ballot.size == end - start]
        if not fitting:
            unseen = book.unproposed(self._round) if not there else None
            if unseen is not None:
                self._round = unseen
                self._proven += 1
            elif book.may_have_proposed(start):
                self._unproven.append(first)
            elif there:
                return f"has {end - start:,} bytes, but the one voted on at this offset has {there[-1].size:,}"
            else:
                return f"starts at byte {start:,}, but no round was voted on at this offset"
            return ""
        ballot = fitting[0] if len(fitting) == 1 else max(fitting, key=self._support)
        self._round = ballot.round
        if len(book.decided.get(ballot.round, ())) > 1:
            return f"is round {ballot.round}, which was decided with two different contents"
        voters, before = book.voters_at(ballot.round)
        self._counts.add(voters.size)
        yes, maybe = self._votes(ballot, voters)
        if yes.bit_count() >= voters.majority:
            self._proven += 1
        elif (yes | maybe).bit_count() >= voters.majority or yes.bit_count() >= before.majority or book.lacks_rival(ballot):
            self._unproven.append(first)
        else:
            supporters = names([str(node) for node in nodes_of(yes)], 9)
            votes = f"{yes.bit_count()} of {voters.size} votes (nodes: {supporters or 'none'})"
            return f"is round {ballot.round}, which got only {votes}"
        return ""

    def _support(self, ballot: LoggedBallot) -> tuple[bool, int, int]:
        """How much speaks for one of several ballots that fit: a new leader proposes the messages again that were cut off."""
        yes, maybe = self._votes(ballot, self._book.voters_at(ballot.round)[0])
        return ballot.digest in self._book.decided.get(ballot.round, ()), yes.bit_count(), (yes | maybe).bit_count()

    def _votes(self, ballot: LoggedBallot, voters: Voters) -> tuple[int, int]:
        """(members that voted for it, members that may have done so), as bits."""
        book, index = self._book, ballot.round
        yes, maybe = book.votes.get((index, ballot.digest), 0) & voters.nodes, 0
        if yes.bit_count() >= voters.majority:
            return yes, 0
        others = [other.term for other in book.ballots[index] if other.digest != ballot.digest]
        for vote in book.ranged.get(index, ()):
            if vote.term >= ballot.term and not any(ballot.term < term <= vote.term for term in others):
                yes |= 1 << vote.node
            else:
                maybe |= 1 << vote.node
        for node in range(book.size):
            if book.may_have_voted(node, index, ballot.term):
                maybe |= 1 << node
        return yes & voters.nodes, maybe & voters.nodes

    def votes_for(self, line: int) -> Sequence[Mapping[str, Any]]:
        """What the logs say about the round that holds `line`."""
        place = bisect_right(self._lines, line) - 1
        if not self._book.size:
            return []
        ballots = self._book.at_offset.get(self._starts[place] if line < self._line else self._offset, ())
        return [event for index in dict.fromkeys(ballot.round for ballot in ballots) for event in self._book.about(index)]

    def finish(self, size: int) -> tuple[Judged, ...]:
        """The results for a file of this size."""
        book = self._book
        if not book.size:
            needs = "logs with the nodes' `start` events"
            return (Judged("majority", "", Findings(), needs), Judged("one-writer", "", Findings(), needs))
        fewest, most = min(self._counts, default=book.size), max(self._counts, default=book.size)
        votes = f"at least {most // 2 + 1} of {most} votes"
        votes = votes if fewest == most else f"the votes of a majority of {fewest} to {most} nodes"
        detail = f"{plural(self._proven, 'round')} with {votes}"
        needs = ""
        if self._unproven:
            lines = names([str(line) for line in self._unproven])
            detail += f"; {plural(len(self._unproven), 'round')} not proven"
            where = f"the rounds at lines {lines}" if len(self._unproven) > 1 else f"the round at line {lines}"
            needs = f"the complete logs of all nodes (for {where})"
        elif not self._proven:
            needs = "a round"
        return (Judged("majority", detail, self._findings, needs), judge_writers(book, size))
