"""Scrubs the journal in the background, and replaces damaged rounds with a peer's while the node keeps voting (invariant 102).

Only decided rounds are replaced, and only by rounds that lead to a digest which this node still has. So a repair cannot change
the log, whatever a peer sends.
"""

from collections.abc import Sequence
from typing import NamedTuple

from node_runtime.checkpoints.task import SECOND, Task, TaskContext, TaskState
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.steps import JOURNAL, Damage, DamageFound, DamageRepaired
from node_runtime.disk.index import ResumePosition
from node_runtime.disk.patches import PATCH_HEADER_BYTES, Patch
from node_runtime.protocol.messages import Digest, Round

SCRUB_BYTES = 256 * 1024  # checked at a time
SCRUB_PAUSE = SECOND // 5  # ticks after each SCRUB_BYTES
PASS_PAUSE = 5 * SECOND  # ticks between two passes
_HEADERS_PER_STEP = 64
_FRAME_BYTES = 64 * 1024


class Gap(NamedTuple):
    """Decided rounds that cannot be read, and the position where the segments are intact again."""

    first: int
    last: int
    resume: ResumePosition


class JournalRepair:
    """Finds and repairs damage in the journal's segments."""

    def __init__(self, context: TaskContext, transfers: Transfers) -> None:
        self._context = context
        self._journal = context.journal
        self._transfers = transfers
        self._reported: dict[int, Damage] = {}  # by first round

    def scrub(self) -> Task[None]:
        """Check the whole journal once. Rounds that cannot be read are queued for repair."""
        context = self._context
        yield from context.sleep(SECOND)
        yield from self._scrub_metadata()
        index = 1
        end = self._journal.last_index  # so that a pass ends even if the journal grows faster than it is read
        while True:
            index = max(index, context.core.log.base.index + 1)  # the log may have been compacted during a sleep
            if index > min(end, self._journal.last_index):
                break
            reached = self._journal.check_rounds(index, SCRUB_BYTES)
            if reached < index and not self._is_intact(index):
                gap = self._find_gap(index)
                reached = index if gap is None else gap.last
            index = max(reached, index) + 1
            if index <= end:
                yield from context.sleep(SCRUB_PAUSE)
        yield from context.sleep(PASS_PAUSE - SECOND)

    def repair(self) -> Task[None]:
        """Try once to repair each round that could not be read."""
        unreadable = self._journal.unreadable_rounds
        for index in sorted(unreadable):
            if index not in unreadable:
                continue
            if self._is_intact(index):
                unreadable.remove(index)
                self._report_repaired(index)
                continue
            gap = self._find_gap(index)
            if gap is not None:
                yield from self._repair_gap(gap)

    def _scrub_metadata(self) -> Task[None]:
        """Repair what the node can rewrite from memory: term and vote, the watermark, and segment headers."""
        was_damaged = self._journal.repair_state()
        for count, segment in enumerate(self._journal.segment_numbers, 1):
            was_damaged |= self._journal.repair_header(segment)
            if count % _HEADERS_PER_STEP == 0:
                yield TaskState.IDLE
        if was_damaged:
            self._context.report_repair(Damage(JOURNAL, 0, 0))

    def _repair_gap(self, gap: Gap) -> Task[None]:
        """Report a gap as one damaged region, represented by its first round, and try to patch it."""
        unreadable = self._journal.unreadable_rounds
        unreadable -= {index for index in unreadable if gap.first < index <= gap.last and index not in self._reported}
        unreadable.add(gap.first)
        self._reported[gap.first] = Damage(JOURNAL, gap.first, gap.last)
        self._context.report(DamageFound(self._reported[gap.first]))
        is_patched = yield from self._write_patch(gap)
        if is_patched:
            unreadable.discard(gap.first)
            self._report_repaired(gap.first)

    def _report_repaired(self, first: int) -> None:
        if first in self._reported:
            self._context.report(DamageRepaired(self._reported.pop(first)))

    def _is_intact(self, index: int) -> bool:
        """Return whether a round can be read, or is no longer part of the log."""
        is_kept = self._context.core.log.base.index < index <= self._journal.last_index
        return not is_kept or self._journal.is_readable(index)

    def _find_gap(self, index: int) -> Gap | None:
        """Return the gap around an unreadable round, or None while undecided rounds are part of it."""
        first = self._find_gap_start(index)
        last = index
        for patch in self._journal.patches.containing(first):  # the patch itself is damaged, so replace all of it
            first = min(first, max(patch.after, self._context.core.log.base.index) + 1)
            last = max(last, patch.last)
        decided = min(self._context.core.log.decided, self._journal.last_index)
        step = 1
        while last <= decided:
            resume = self._journal.position_of(last + 1)
            if resume is not None:
                return Gap(first, last, resume)
            if last == decided:
                break
            last = min(last + step, decided)
            step *= 2
        return None

    def _find_gap_start(self, index: int) -> int:
        """Return an unreadable round, at or before `index`, that follows a readable one.

        This searches backwards in doubling steps, and then bisects.
        """
        step = 1
        while not self._is_intact(index - step):
            index -= step
            step *= 2
        intact = index - step
        while index - intact > 1:
            middle = (intact + index) // 2
            if self._is_intact(middle):
                intact = middle
            else:
                index = middle
        return index

    def _write_patch(self, gap: Gap) -> Task[bool]:
        """Fetch the rounds of a gap and publish them as a patch. Return whether that succeeded."""
        expected = self._digest_of(gap.last)
        if expected is None:
            return False
        offset = PATCH_HEADER_BYTES
        parent = b""
        previous: Round | None = None
        while previous is None or previous.index < gap.last:
            first = gap.first if previous is None else previous.index + 1
            fetched = yield from self._fetch_rounds(first)
            rounds = fetched[: gap.last - first + 1]
            if not _is_chain(previous, rounds):
                return False
            offset = self._journal.patches.write_draft(offset, rounds)
            parent = parent or rounds[0].parent
            previous = rounds[-1]
            yield TaskState.BUSY
        if previous.digest != expected:
            return False
        self._journal.add_patch(Patch(gap.first - 1, gap.last, parent, gap.resume))
        return True

    def _digest_of(self, index: int) -> Digest | None:
        """Return the digest of a decided round that cannot be read: the next round names it as its parent."""
        log = self._context.core.log
        if index == log.last.index:
            return log.last.digest
        following = log.round_if_intact(index + 1)
        return None if following is None else following.parent

    def _fetch_rounds(self, first: int) -> Task[Sequence[Round]]:
        """Return decided rounds from `first` on, from memory or from the first peer that has them; empty if none does."""
        log = self._context.core.log
        if log.is_in_memory(first):
            return log.batch(first, _FRAME_BYTES)
        for source in self._transfers.sources():
            rounds = yield from self._transfers.download_rounds(source, first)
            if rounds:
                return rounds
        return ()


def _is_chain(previous: Round | None, rounds: Sequence[Round]) -> bool:
    """Return whether there are rounds, and each names the previous one as its parent."""
    for round_ in rounds:
        if previous is not None and round_.parent != previous.digest:
            return False
        previous = round_
    return bool(rounds)
