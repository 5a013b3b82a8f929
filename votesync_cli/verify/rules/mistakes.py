"""Names the mistakes of a user's program that its file alone shows: mixed, repeated and missing messages.

Most of these functions read the file again, and only if the first pass has seen a sign of the mistake. They change no verdict.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, pairwise
from typing import BinaryIO

from node_runtime.protocol.formatting import format_list
from votesync_cli.result import plural
from votesync_cli.verify.finding import Code, Finding, Findings, on_messages
from votesync_cli.verify.readers.client_starts import ClientStarts
from votesync_cli.verify.readers.quoting import join_names, locate_block, parse_number, printable_text
from votesync_cli.verify.readers.reader import CHUNK_SIZE, BlockBatch, IndexedBlock, Malformed, read_blocks
from votesync_cli.verify.verdict import MAX_SHOWN, Counterexample, Place

MAX_BLOCKS = 100_000  # the messages of a larger file are not kept in memory
_MAX_QUOTED_LINES = 10
_MICROSECOND_DIGITS = 16  # of a Unix time
_SECOND_DIGITS = 10
# Several `Container` lines in a row and, soon after them, a `Mensagem` line that follows no `Container` line.
_MIXED_BLOCKS = re.compile(
    rb"((?:Container \d+ ?\r?\n){2,}+)(?:(?:Container |Mensagem: |#).*\n){0,40}?(?:Mensagem: |#).*\nMensagem: .*"
)
_MIXED_HINT = "Either there is no mutual exclusion, or a node releases the lock before it has flushed or closed the file."


class ClientTally:
    """Counts the messages and the different times of each client during the first pass, unless the file is large."""

    def __init__(self) -> None:
        self.messages = Counter[bytes]()
        self._times: set[tuple[bytes, bytes]] = set()  # each with its client
        self._blocks = 0

    def feed(self, batch: BlockBatch) -> None:
        """Count the blocks that name their client."""
        self._blocks += len(batch)
        if self._blocks > MAX_BLOCKS:
            self.messages.clear()
            return
        self.messages.update(filter(None, batch.sessions))
        self._times.update(zip(batch.sessions, batch.times, strict=True))

    def describe_constant_times(self) -> Iterator[str]:
        """Yield a remark if a client has given all its messages the same time."""
        time_counts = Counter(name for name, _ in self._times)
        names = []
        for name, time in self._times:
            minimum = 2 if len(time) > _SECOND_DIGITS else 10  # a few messages may be sent within one second
            if time_counts[name] == 1 and self.messages[name] >= minimum:
                names.append(name)
        if names:
            first, *others = map(printable_text, sorted(names))
            also = f", as with {plural(len(others), 'other client')}" if others else ""
            yield f"All messages of client {first} have the same time{also}. Take a new time for each."


def find_mixed_blocks(file: BinaryIO, lone_headers: Iterable[Malformed]) -> Counterexample | None:
    """Return the first lines that several nodes wrote at once. `lone_headers` are `Container` lines without their message."""
    for header in lone_headers:
        file.seek(header.offset)
        if match := _MIXED_BLOCKS.match(file.read(CHUNK_SIZE)):
            nodes = sorted(set(map(int, re.findall(rb"\d{1,9}", match[1]))))
            subject = f"Containers {format_list(nodes)} wrote" if nodes[1:] else f"Container {nodes[0]} wrote two messages"
            text = "\n".join(map(printable_text, match[0].splitlines()[:_MAX_QUOTED_LINES]))
            what = f"{subject} at the same time, so line {header.line} is out of place"
            return Counterexample(what, (Place(header.line, text),), hint=_MIXED_HINT)
    return None


def _split_at_starts(file: BinaryIO, size: int, starts: ClientStarts) -> dict[int, dict[bytes, list[IndexedBlock]]]:
    """Return the blocks of each client, by the line of the start from which it counts; 0 for the beginning of the file."""
    by_start = defaultdict[int, dict[bytes, list[IndexedBlock]]](dict)
    counts: dict[bytes, tuple[int, bytes]] = {}  # by client: that line, and its first text since
    last_lines: dict[bytes, int] = {}
    file.seek(0)
    for batch in read_blocks(file, size):
        if not isinstance(batch, BlockBatch):
            continue
        for index, (name, text) in enumerate(zip(batch.sessions, batch.texts, strict=True)):
            line = batch.line_of(index)
            start_line, first_text = counts.setdefault(name, (0, text))
            if new_line := starts.find_new_count(last_lines.get(name, 0), line, is_back_at_first=text == first_text):
                start_line = new_line
                counts[name] = new_line, text
            last_lines[name] = line
            by_start[start_line].setdefault(name, []).append((batch, index))
    return by_start


class _Numbers:
    """The numbers that one client's messages have as their texts. `steps` lead from each to the next different one."""

    def __init__(self, blocks: Sequence[IndexedBlock]) -> None:
        parsed = (parse_number(batch.texts[index]) for batch, index in blocks)
        self.values = [number for number in parsed if number is not None]
        self.steps = [later - earlier for earlier, later in pairwise(self.values) if later != earlier]
        self.gaps = _find_gaps(self.values)
        self.mostly_counts = len(self.values) == len(blocks) and 0 < len(self.steps) <= 2 * self.steps.count(1)
        self.skips = bool(self.gaps) and max(self.steps) > 1  # without a jump up, the gaps lie between two starts
        self.has_uneven_steps = len(self.steps) == 1 or len(set(self.steps)) > 1


class _Counts:
    """The numbers of the clients `names` from one start on. `all_blocks` has the messages of every client since then.

    The clients in `counting` are known to number their messages. Any other is taken to do so if at least half of its steps
    are by one. `missing` has, for each of them that lacks some, the ranges of numbers between its lowest and its highest.
    """

    def __init__(
        self, all_blocks: Mapping[bytes, Sequence[IndexedBlock]], names: Collection[bytes], counting: Collection[bytes]
    ) -> None:
        numbers = {name: _Numbers(blocks) for name, blocks in all_blocks.items()}
        self.blocks = {name: blocks for name, blocks in all_blocks.items() if name in names}
        self.counting = {*counting, *(name for name in self.blocks if numbers[name].mostly_counts)}
        skipping = {name: numbers[name] for name in self.blocks if name in self.counting and numbers[name].skips}
        self.missing = {name: client.gaps for name, client in skipping.items()}
        present_count = sum(len(client.values) for client in skipping.values())
        gaps = list(chain(*self.missing.values()))
        owners = _find_sole_owners(numbers)
        self.shares_counter = any(gap.start in owners for gap in gaps)
        if self.shares_counter:
            self.missing = _find_gaps_of_shared_counter(owners, gaps)
            present_count = len(owners)
        # The clients may count in larger steps, or send a clock. That is decided for all of them, so that no total is partial.
        if not any(client.has_uneven_steps for client in skipping.values()) or _count_missing(self.missing) > present_count:
            self.missing = {}


def _find_sole_owners(numbers: Mapping[bytes, _Numbers]) -> dict[int, bytes]:
    """Return the client of each number; nothing if two clients have the same number, and so cannot share a counter."""
    owners = {number: name for name, client in numbers.items() for number in client.values}
    return owners if len(owners) == sum(len(set(client.values)) for client in numbers.values()) else {}


def _find_gaps_of_shared_counter(owners: Mapping[int, bytes], own_gaps: Sequence[range]) -> dict[bytes, list[range]]:
    """Return the numbers in the span of the clients' `own_gaps` that no client has, for all who have sent in that span."""
    low = min(gap.start for gap in own_gaps)
    high = max(gap.stop for gap in own_gaps)
    gaps = [gap for gap in _find_gaps(owners) if low <= gap.start < high]
    senders = sorted({name for number, name in owners.items() if low - 1 <= number <= high})
    return {b" or ".join(senders): gaps} if gaps else {}


class SentMessages:
    """The messages of the clients `names`, as the first `size` bytes of a file have them. For `counting`, see `_Counts`."""

    def __init__(
        self, file: BinaryIO, size: int, names: Collection[bytes], counting: Collection[bytes], starts: ClientStarts
    ) -> None:
        self._names = names
        by_start = _split_at_starts(file, size, starts)
        self._counts = {line: _Counts(by_start[line], names, counting) for line in sorted(by_start)}
        self.shares_counter = any(counts.shares_counter for counts in self._counts.values())

    def describe_missing(self) -> list[str]:
        """Return sentences on each of the last runs of the clients in which numbers are missing."""
        notes = []
        for line, counts in self._counts.items():
            if counts.missing:
                subject = "The file" if len(self._counts) == 1 else f"The run that begins at line {line or 1}"
                notes.append(_describe_missing(subject, counts.missing))
        return notes[-MAX_SHOWN:]

    def find_repetitions(self) -> Findings:
        """Yield a doubt if a block repeats the client, the time and the text of an earlier one."""
        pairs = [pair for name in self._names for pair in self._find_repetitions(name)]
        if pairs:
            name, first, second = min(pairs, key=lambda pair: pair[2].line)
            lines = f"lines {first.line} and {second.line}"
            more = f" (the first of {len(pairs):,} repetitions)" if pairs[1:] else ""
            detail = (
                f"A message of client {printable_text(name)} is in the file twice, at {lines}{more}."
                " If it was sent once, that breaks no-duplicate, which only a history can prove."
            )
            quote = Counterexample("", (first, second)).quote
            yield on_messages(Code.POSSIBLE_LOSS, "a message is in the file twice", quote.lines, detail, is_repetition=True)

    def _find_repetitions(self, name: bytes) -> Iterator[tuple[bytes, Place, Place]]:
        """Yield both places of each repetition. Only a count or a time in microseconds tells one message from the next."""
        seen_exactly: dict[tuple[bytes, bytes], IndexedBlock] = {}
        for counts in self._counts.values():
            seen: dict[tuple[bytes, bytes], IndexedBlock] = {}
            blocks = counts.blocks.get(name, ())
            texts = [batch.texts[index] for batch, index in blocks]
            for block, text, previous_text in zip(blocks, texts, [*texts[:1], *texts], strict=False):
                batch, index = block
                time = batch.times[index]
                is_exact = len(time) >= _MICROSECOND_DIGITS
                if text == texts[0] != previous_text:  # Compose may have started it again, and its clock too
                    seen.clear()
                first = (seen_exactly if is_exact else seen).setdefault((time, text), block)
                if first is not block and (is_exact or name in counts.counting):
                    yield name, locate_block(*first), locate_block(*block)


def _find_gaps(numbers: Iterable[int]) -> list[range]:
    return [range(low + 1, high) for low, high in pairwise(sorted(set(numbers))) if high - low > 1]


def _count_missing(missing: Mapping[bytes, Sequence[range]]) -> int:
    return sum(gap.stop - gap.start for gaps in missing.values() for gap in gaps)


def _describe_missing(subject: str, missing: Mapping[bytes, Sequence[range]]) -> str:
    """Return sentences on the numbers that the file or a part of it lacks, which are given by client."""
    count = _count_missing(missing)
    clauses = []
    for name, gaps in missing.items():
        numbers = [str(gap.start) if gap.start == gap[-1] else f"{gap.start} to {gap[-1]}" for gap in gaps]
        clauses.append(f"client {printable_text(name)} ({join_names(numbers, 8)})")
    return (
        f"{subject} lacks {plural(count, 'message')} of {join_names(clauses, 5)}."
        " If the clients count their messages, that breaks no-loss, which only a history can prove."
    )


def suspect_loss(detail: str) -> Finding:
    """Return the doubt for a sign of missing messages. A client need not count by one, so `--messages` can remove it."""
    return on_messages(Code.POSSIBLE_LOSS, "messages may be missing", detail=detail, is_gap=True)
