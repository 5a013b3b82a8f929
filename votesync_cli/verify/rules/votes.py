"""The rules that need the vote logs: `majority` here, and `one-writer` in `rules_writers`."""

from array import array
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any

from votesync_cli.result import plural
from votesync_cli.verify.readers.quoting import join_names
from votesync_cli.verify.readers.reader import BlockBatch
from votesync_cli.verify.readers.vote_evidence import LoggedBallot, VoteIndex, Voters, nodes_in_bit_set
from votesync_cli.verify.rules.rule_result import RuleResult, Violations
from votesync_cli.verify.rules.writers import check_writers
from votesync_cli.verify.verdict import Coverage, Place

_MAX_EMPTY_ROUNDS = 16  # rounds without events between two others: a leader begins its term with one


class VotesChecker:
    """`majority`: a majority of the members at the time voted for each round of the file.

    A round of the file is identified by the ballot with the same offset and size. Votes for it are: the leader's own ballot;
    `vote` lines of others for its digest, or for a later round that includes it; and the votes that the leader counted in
    `decided`. Votes count once per member and for one digest, and the majority is that of all members (invariants 4, 16, 18).
    If no log has the ballot, the votes for the next round number count.

    Only a `decided` line proves a violation: it names another size, another content, or too few votes. A round with too few
    votes in the logs and no such line is not covered.
    """

    def __init__(self, evidence: VoteIndex) -> None:
        self._evidence = evidence
        self._lines = array("Q", [1])  # where each round starts, and where the next one would
        self._starts = array("Q", [0])
        self._round = 0  # the number of the latest round that could be identified
        self._findings = Violations()
        self._proven_rounds = 0
        self._voter_counts: set[int] = set()  # how many members voted on rounds of the file
        self._uncovered_lines = array("Q")  # the first line of each round that the logs do not cover

    def feed(self, batch: BlockBatch) -> None:
        """Check each round that ends here."""
        for line, end in batch.round_ends():
            first = self._lines[-1]
            if violation := self._check_round(first, self._starts[-1], end):
                lines = f"lines {first} to {line}"
                self._findings.add(f"the round in {lines} {violation}", Place(first, f"({lines})", last_line=line))
            self._lines.append(line + 1)
            self._starts.append(end)

    def _check_round(self, first: int, start: int, end: int) -> str:
        """Check the round of bytes `start` to `end`, from line `first`. Return its violation, or count it and return ""."""
        ballots = self._evidence.ballots_by_offset.get(start, ())
        for ballot in ballots:
            if self._is_decided(ballot) and (violation := self._describe_violation(ballot, end - start)):
                return violation
        same_size = [ballot for ballot in ballots if ballot.size == end - start]
        if same_size:  # there may be several: a new leader proposes discarded messages again
            self._round = max(same_size, key=self._is_decided).round
            is_proven = any(map(self._has_majority, same_size))
        else:
            is_proven = not ballots and self._find_round_without_ballot()
        if is_proven:
            self._proven_rounds += 1
        else:
            self._uncovered_lines.append(first)
        return ""

    def _is_decided(self, ballot: LoggedBallot) -> bool:
        return ballot.digest in self._evidence.decided.get(ballot.round, ())

    def _describe_violation(self, ballot: LoggedBallot, size: int) -> str:
        """Return what is wrong with a decided ballot at the offset of a round of `size` bytes, if anything."""
        if ballot.size != size:
            return f"has {size:,} bytes, but the one voted on at this offset has {ballot.size:,}"
        if len(self._evidence.decided[ballot.round]) > 1:
            return f"is round {ballot.round}, which was decided with two different contents"
        if self._has_majority(ballot):
            return ""
        supporters = nodes_in_bit_set(self._collect_votes(ballot))
        members = self._min_voter_count(ballot)
        if len(supporters) > members // 2:
            return ""
        node_names = join_names([str(node) for node in supporters], 9)
        return f"is round {ballot.round}, which got only {len(supporters)} of {members} votes (nodes: {node_names})"

    def _has_majority(self, ballot: LoggedBallot) -> bool:
        voters = self._evidence.voters_at(ballot.round)
        if voters is None:
            return False
        self._voter_counts.add(voters.size)
        return (self._collect_votes(ballot) & voters.nodes).bit_count() >= voters.majority

    def _collect_votes(self, ballot: LoggedBallot) -> int:
        """Return the nodes that voted for a ballot, as a bit set."""
        evidence = self._evidence
        supporters = evidence.votes.get((ballot.round, ballot.digest), 0)
        for vote in evidence.implied_votes.get(ballot.round, ()):
            rivals = (other for other in evidence.ballots[ballot.round] if ballot.term < other.term <= vote.term)
            if vote.term >= ballot.term and not any(rivals):
                supporters |= 1 << vote.node
        return supporters

    def _min_voter_count(self, ballot: LoggedBallot) -> int:
        """Return a lower bound on the number of voters of a round that holds even if `members` lines are missing.

        A change of members is a round of its own and removes at most one voter. So only the rounds that are not known as
        something else can have lowered the number: those without a decided ballot, except the first one of each term.
        """
        # A list that another leader proposed may have been cut off the log.
        lists = self._evidence.member_lists
        since = max((index for index in lists if index <= ballot.round and lists[index].term == ballot.term), default=0)
        known = lists[since] if since else Voters(self._evidence.initial_size)
        rounds, terms = self._decided_rounds_and_terms
        with_messages = bisect_right(rounds, ballot.round) - bisect_right(rounds, since)
        elections = bisect_right(terms, ballot.term) - bisect_right(terms, known.term)
        return known.size - max(0, ballot.round - since - with_messages - elections)

    @cached_property
    def _decided_rounds_and_terms(self) -> tuple[list[int], list[int]]:
        decided: list[LoggedBallot] = []
        for ballots in self._evidence.ballots.values():
            decided.extend(filter(self._is_decided, ballots))
        return sorted({ballot.round for ballot in decided}), sorted({ballot.term for ballot in decided})

    def _find_round_without_ballot(self) -> bool:
        """Go to the next round that a majority voted for, if no log has its ballot. Return whether there is one."""
        for index in range(self._round + 1, self._round + _MAX_EMPTY_ROUNDS):
            voters = self._evidence.voters_at(index)
            if voters is None or index in self._evidence.ballots:
                return False
            if self._vote_counts[index] >= voters.majority:
                self._round = index
                self._voter_counts.add(voters.size)
                return True
        return False

    @cached_property
    def _vote_counts(self) -> Mapping[int, int]:
        return self._evidence.count_votes()

    def votes_for(self, line: int) -> Sequence[Mapping[str, Any]]:
        """Return what the logs say about the round that holds `line`."""
        if not line:
            return []
        start = self._starts[bisect_right(self._lines, line) - 1]
        ballots = self._evidence.ballots_by_offset.get(start, ())
        events: list[Mapping[str, Any]] = []
        for index in dict.fromkeys(ballot.round for ballot in ballots):
            events.extend(self._evidence.events_for_round(index))
        return events

    def finish(self) -> tuple[RuleResult, ...]:
        """Return the results of both rules."""
        rounds = len(self._starts) - 1
        coverage = Coverage(rounds - len(self._uncovered_lines) - self._findings.count, rounds, "round")
        majority = RuleResult("majority", self._describe(), self._findings, coverage, self._describe_missing())
        return majority, check_writers(self._evidence, self._starts)

    @property
    def last_round(self) -> int:
        """The number of the file's last round; 0 unless the logs prove all of its rounds."""
        return self._round if self._proven_rounds == len(self._starts) - 1 else 0

    def _describe(self) -> str:
        if not self._voter_counts:
            return ""
        smallest = min(self._voter_counts)
        largest = max(self._voter_counts)
        if smallest == largest:
            return f"{plural(self._proven_rounds, 'round')} with at least {largest // 2 + 1} of {largest} votes"
        return f"{plural(self._proven_rounds, 'round')} with a majority of votes, in a cluster of {smallest} to {largest} nodes"

    def _describe_missing(self) -> str:
        if not self._uncovered_lines:
            return "at least one round"
        if not self._evidence.member_lists:
            return "logs with the nodes' `start` events"
        lines = join_names([str(line) for line in self._uncovered_lines])
        if len(self._uncovered_lines) == 1:
            return f"the complete logs of all nodes (for the round at line {lines})"
        return f"the complete logs of all nodes (for the rounds at lines {lines})"
