"""Finds messages that a client has sent again, although they are already in the log.

The client is told the position of each message, or that the log has a different text under the message's number.

The session table gives the round of a recent message, so most searches read one round. For an old message, the table may give a
round that is too late. The log is then scanned backwards from that round, in segments of `SEGMENT` rounds:

- A summary of each scanned segment is cached, so that later searches can skip a segment that lacks their messages.
- Each round that is read is checked for the messages of all running searches.
- The oldest search chooses the segment to read, so every search ends.

A search that reaches the base of a compacted log continues in the file (`checkpoints/lookup`).
"""

from array import array
from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from itertools import accumulate, chain
from typing import Any, NamedTuple

from node_runtime.core.log import Log
from node_runtime.protocol.blocks import is_same_message
from node_runtime.protocol.budget import SEARCH_INDEX, SEARCH_MESSAGES, memory_of_messages
from node_runtime.protocol.messages import MessagePosition, Round, RoundMessage

SEGMENT = 256  # rounds
SEARCH_PAUSE = 10_000  # ticks between two steps that search, so that other work is not delayed
NEVER = 1 << 62
_READ_BYTES = 64 * 1024  # how much is read from the journal at a time
_CACHED_ROUNDS = 8

# The work of a step is limited. Costs are measured roughly in bytes read.
_BUDGET = 256 * 1024
_MIN_READ_COST = 32 * 1024  # the minimum cost of reading from the journal
_LOOKUP_COST = 1024  # the cost of checking a round, or the summary of a segment


class _RoundIndex:
    """Looks up the messages of one round by session and sequence number."""

    def __init__(self, round_: Round) -> None:
        self.index = round_.index
        self._round = round_
        self._offsets = list(accumulate(round_.lengths, initial=round_.offset))  # where each message starts in the file
        # For the name of each session: its index in the round, and the sequence numbers of its messages in the round.
        self._sessions: dict[str, tuple[int, range]] = {}
        for session_index, (session, first_seq, count) in enumerate(round_.sessions):
            self._sessions[session] = (session_index, range(first_seq, first_seq + count))

    def find_messages(self, session: str, first: int, stop: int) -> Iterator[tuple[int, int, bytes]]:
        """Yield (seq, file offset, block) for the messages of a session with `first <= seq < stop`."""
        if session not in self._sessions:
            return
        session_index, seqs = self._sessions[session]
        round_ = self._round
        shift = round_.blocks_start - round_.offset  # from an offset in the file to a position in `encoded`
        message_index = -1
        for seq in range(seqs.start, min(seqs.stop, stop)):
            message_index = round_.session_indexes.index(session_index, message_index + 1)
            if seq >= first:
                start = self._offsets[message_index]
                end = self._offsets[message_index + 1]
                yield seq, start, round_.encoded[start + shift : end + shift]


class Search:
    """A search for messages that `client` has sent again.

    The messages belong to one session and have consecutive sequence numbers. The log has a message under each of the numbers.
    """

    def __init__(self, messages: Sequence[RoundMessage], client: Any, index: int) -> None:
        self.messages = messages
        self.client = client
        self.session = messages[0].session
        self.first = messages[0].seq
        self.rows: dict[int, MessagePosition] = {}  # the positions found so far, by sequence number
        self.conflicts: set[int] = set()  # the numbers under which the log has a different text
        self.missing_seq = messages[-1].seq  # the highest number that has not been found yet
        self.index = index  # the last round that may hold the message with the number `missing_seq`
        self.is_unreadable = False  # the search was ended by damaged data

    @property
    def is_done(self) -> bool:
        """True if nothing is left to find."""
        return self.missing_seq < self.first

    def collect_from(self, round_index: _RoundIndex) -> bool:
        """Record the missing messages that a round holds. Return True if there were any."""
        found_before = len(self.rows)
        for seq, offset, block in round_index.find_messages(self.session, self.first, self.missing_seq + 1):
            self.rows[seq] = (seq, round_index.index, offset)
            if not is_same_message(self.messages[seq - self.first].block, block):
                self.conflicts.add(seq)
        while self.missing_seq in self.rows:
            self.missing_seq -= 1
        return len(self.rows) > found_before


class _SegmentScan:
    """The scan of one segment, which may take several steps."""

    def __init__(self, segment: int, searches: Sequence[Search]) -> None:
        self.segment = segment
        self.next_round = segment * SEGMENT + 1
        # The lowest sequence number of each session in the rounds that were read. The key is the hash of the session's name.
        self.first_seqs: dict[int, int] = {}
        # The searches that were running when the scan began. A search that joins later has missed some rounds of the segment.
        self.searches = searches


class _SegmentSummary(NamedTuple):
    """Which sessions a segment holds: the sorted hashes of their names, and the first sequence number of each."""

    hashes: array[int]
    first_seqs: array[int]

    @property
    def size(self) -> int:
        """Roughly how many bytes of memory this summary uses."""
        return 16 * len(self.hashes) + 256


class Searches:
    """All searches of a node.

    A search first tries the round that the session table gives. If messages are still missing, the search scans the log
    backwards. If it reaches the rounds that compaction has deleted, it continues in the shared file.
    """

    def __init__(self, log: Log) -> None:
        self._log = log
        self._new: deque[Search] = deque()
        self._scanning: list[Search] = []  # the oldest first
        self._in_file: list[Search] = []
        self.new_file_searches: list[Search] = []  # the searches in `_in_file` that the driver has not been given yet
        self.due_at = NEVER  # when to call `run`
        self._paused_until = 0
        self._bytes = 0  # the memory that the messages of all searches use
        self._spent = 0  # the cost of this step so far
        self._scan: _SegmentScan | None = None
        self._round_cache: dict[int, _RoundIndex] = {}
        self._summaries: dict[int, _SegmentSummary] = {}  # by segment, the least recently used first
        self._summary_bytes = 0

    def __len__(self) -> int:
        return len(self._new) + len(self._scanning) + len(self._in_file)

    def __iter__(self) -> Iterator[Search]:
        return chain(self._in_file, self._scanning, self._new)

    def begin(self, messages: Sequence[RoundMessage], client: Any) -> bool:
        """Start a search for `messages`, which have to be as `Search` describes them.

        Return False, and start no search, if the messages of all searches would then use too much memory.
        """
        size = memory_of_messages(messages)
        if len(self) > 0 and self._bytes + size > SEARCH_MESSAGES:
            return False
        self._bytes += size
        self.due_at = min(self.due_at, self._paused_until)
        self._new.append(Search(messages, client, self._last_possible_round(messages[-1])))
        return True

    def run(self, now: int) -> list[Search]:
        """Search until the budget of this step is spent, and return the searches that have finished."""
        self._spent = 0
        done: list[Search] = []
        if self._scanning:
            done += self._continue_scan()  # scan first, or else new searches could use up the budget of every step
        while self._new and self._spent < _BUDGET:
            search = self._new.popleft()
            while not search.is_done and self._try_expected_round(search):
                search.index = self._last_possible_round(search.messages[search.missing_seq - search.first])
            if search.is_done:
                done.append(search)
            else:
                self._scanning.append(search)
        while self._scanning and self._spent < _BUDGET:
            done += self._continue_scan()
        self._bytes -= sum(memory_of_messages(search.messages) for search in done)
        if self._new or self._scanning:
            self._paused_until = now + SEARCH_PAUSE
            self.due_at = self._paused_until
        else:
            self._paused_until = now
            self.due_at = NEVER
        return done

    def take_file_searches(self) -> list[Search]:
        """Return the searches that have to continue in the file. Each is returned only once."""
        searches = self.new_file_searches
        self.new_file_searches = []
        return searches

    def finish_from_file(self, search: Search, conflicts: frozenset[int], *, is_unreadable: bool = False) -> None:
        """Finish a search that the driver has continued in the shared file.

        `conflicts` are the sequence numbers under which the file has a different text. The file does not contain the numbers
        of rounds, so the messages that were found there get no position.
        """
        for seq in range(search.first, search.missing_seq + 1):
            if seq not in search.rows:
                search.rows[seq] = (seq, None, None)
                if seq in conflicts:
                    search.conflicts.add(seq)
        search.missing_seq = search.first - 1
        search.is_unreadable = is_unreadable
        self._in_file.remove(search)
        self._new.append(search)  # the next `run` sees that the search is done, and returns it
        self.due_at = min(self.due_at, self._paused_until)

    def _last_possible_round(self, message: RoundMessage) -> int:
        return min(self._log.sessions.round_of(message.session, message.seq), self._log.decided)

    def _try_expected_round(self, search: Search) -> bool:
        """Check the round that the session table gives. Return True if it held any of the missing messages."""
        if search.index <= self._log.base.index:
            return False
        round_index = self._round_cache.get(search.index)
        self._spent += _LOOKUP_COST
        if round_index is None:
            round_ = self._log.round_if_intact(search.index)
            if round_ is None:
                return False
            self._spent += len(round_.encoded) // 8
            if not self._log.is_in_memory(search.index):
                self._spent += _MIN_READ_COST
            round_index = self._round_cache[search.index] = _RoundIndex(round_)
            if len(self._round_cache) > _CACHED_ROUNDS:
                oldest = next(iter(self._round_cache))
                del self._round_cache[oldest]
        return search.collect_from(round_index)

    def _continue_scan(self) -> list[Search]:
        """Read or skip a part of the log for the oldest search, and return the searches that have finished."""
        if self._scan is None:
            search = self._scanning[0]
            base = self._log.base.index
            if base > 0 and search.index <= base:
                self._in_file.append(self._scanning.pop(0))
                self.new_file_searches.append(search)
                return []
            segment = (search.index - 1) // SEGMENT
            if not self._may_hold(segment, search):
                search.index = segment * SEGMENT
                return []
            self._scan = _SegmentScan(segment, tuple(self._scanning))
        self._read_next_rounds(self._scan)
        done = [search for search in self._scanning if search.is_done]
        if done:
            self._scanning = [search for search in self._scanning if not search.is_done]
        if not self._scanning:  # the next search would have to read the rest of this segment, and then begin again
            self._scan = None
        return done

    def _may_hold(self, segment: int, search: Search) -> bool:
        """Return False if the summary of a segment shows that it does not hold the missing message."""
        assert segment >= 0, f"message {search.missing_seq} of {search.session} is not in the log"
        self._spent += _LOOKUP_COST
        summary = self._summaries.pop(segment, None)
        if summary is None:
            return True
        self._summaries[segment] = summary  # inserting the summary again marks it as the most recently used one
        key = hash(search.session)
        found = bisect_left(summary.hashes, key)
        has_session = found < len(summary.hashes) and summary.hashes[found] == key
        return has_session and summary.first_seqs[found] <= search.missing_seq

    def _read_next_rounds(self, scan: _SegmentScan) -> None:
        """Read the next rounds of a segment, and look in them for the messages of every search that is scanning the log."""
        last_round = min((scan.segment + 1) * SEGMENT, self._log.decided)
        scan.next_round = max(scan.next_round, self._log.base.index + 1)
        batch = self._log.batch_if_intact(scan.next_round, _READ_BYTES)
        rounds = [round_ for round_ in batch if round_.index <= last_round]
        if not rounds and scan.next_round <= last_round:
            self._abort_scan(scan)
            return
        searches_by_session: defaultdict[str, list[Search]] = defaultdict(list)
        for search in self._scanning:
            searches_by_session[search.session].append(search)
        for round_ in rounds:
            first_seqs = {session: first_seq for session, first_seq, _ in round_.sessions}
            for session in searches_by_session.keys() & first_seqs.keys():
                round_index = _RoundIndex(round_)
                for search in searches_by_session[session]:
                    search.collect_from(round_index)
            for session, first_seq in first_seqs.items():
                scan.first_seqs.setdefault(hash(session), first_seq)
        cost = sum(len(round_.encoded) + _LOOKUP_COST for round_ in rounds)
        self._spent += max(_MIN_READ_COST, cost)
        scan.next_round += len(rounds)
        if scan.next_round > last_round:
            self._finish_scan(scan)

    def _abort_scan(self, scan: _SegmentScan) -> None:
        """End the searches that need a segment with a damaged round, so that their clients get an answer (invariant 106)."""
        self._scan = None
        self._spent += _MIN_READ_COST
        for search in scan.searches:
            if not search.is_done and (search.index - 1) // SEGMENT == scan.segment:
                search.missing_seq = search.first - 1
                search.is_unreadable = True

    def _finish_scan(self, scan: _SegmentScan) -> None:
        """Move the searches on to the previous segment.

        A summary of the scanned segment is cached only if all of its rounds are decided. The newest segment may still grow.
        """
        self._scan = None
        start = scan.segment * SEGMENT
        for search in scan.searches:
            if start < search.index <= start + SEGMENT:
                search.index = start
        if scan.next_round > start + SEGMENT:
            hashes = sorted(scan.first_seqs)
            first_seqs = [scan.first_seqs[key] for key in hashes]
            summary = _SegmentSummary(array("q", hashes), array("Q", first_seqs))
            if scan.segment in self._summaries:
                self._summary_bytes -= self._summaries[scan.segment].size
            self._summaries[scan.segment] = summary
            self._summary_bytes += summary.size
        while self._summary_bytes > SEARCH_INDEX:
            least_recently_used = next(iter(self._summaries))
            self._summary_bytes -= self._summaries.pop(least_recently_used).size
