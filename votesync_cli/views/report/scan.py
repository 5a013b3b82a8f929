"""Goes through the rounds of a run once, a window at a time, and keeps only what the report needs of them. Does no I/O."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from votesync_cli.evidence.votelog.fault_history import FaultHistory, build_fault_history
from votesync_cli.evidence.votelog.recording import Recording
from votesync_cli.evidence.votelog.timing import RoundSpan
from votesync_cli.evidence.votelog.vote_stats import VoteStats, compute_vote_stats
from votesync_cli.views.report.highlights import Reason, find_failures


@dataclass(slots=True)
class RoundScan:
    """The faults, the statistics of the votes, what went wrong in which round, and the round at each offset in the file."""

    history: FaultHistory
    stats: VoteStats = field(default_factory=VoteStats)
    failures: list[tuple[int, Reason]] = field(default_factory=list)
    rounds_by_offset: dict[int, int] = field(default_factory=dict)

    @property
    def round_spans(self) -> list[RoundSpan]:
        """When each round began and ended."""
        return [RoundSpan(row.round, row.start, row.end, row.state, row.leader, row.messages) for row in self.stats.rounds]


def scan_rounds(outline: Recording, windows: Iterable[Recording]) -> RoundScan:
    """Summarize the windows of a run. `outline` has what happened between the rounds."""
    scan = RoundScan(build_fault_history(outline))

    def record_details() -> Iterator[Recording]:
        for window in windows:
            for number, trace in window.traces.items():
                scan.failures += [(number, reason) for reason in find_failures(trace)]
            scan.rounds_by_offset |= window.rounds_by_offset
            yield window

    scan.stats = compute_vote_stats(outline, scan.history, record_details())
    return scan
