"""The sentence about each change of a file, and the lines that show it."""

from collections.abc import Iterator, Sequence
from itertools import islice, takewhile

from votesync_cli.result import plural
from votesync_cli.verify.diagnosis.changes import Cause, Differences, FileChange
from votesync_cli.verify.diagnosis.line_index import ComparedFiles, IndexedLines
from votesync_cli.verify.readers.normalize import CR_LINE_ENDS
from votesync_cli.verify.readers.quoting import ZERO_BYTES, printable_text
from votesync_cli.verify.verdict import Diagnosis

_MAX_QUOTED_LINES = 3
_MAX_QUOTED_BYTES = 110  # of a line
_CONTEXT_BYTES = 40  # before the first difference in a long line

# What happened: if the nodes are known to have written that part of the file, and if they are not.
_SENTENCES = {
    Cause.CHANGED: ("{lines} {was} changed after {it} {was} written", "{lines} {is_} not what was decided"),
    Cause.DELETED: ("{count} {was} deleted {where}", "{count} that {was} decided {is_} missing {where}"),
    Cause.ADDED: ("{lines} {was} added: the nodes never decided {them} there",),
    Cause.REPEATED: ("{lines} {was} added as a repetition of {original}",),
    Cause.MOVED: ("{lines} {is_} all there, but not in the order that was decided",),
    Cause.TOO_SHORT: (
        "the file was cut: {count} {is_} missing, from line {line} on",
        "the file ends too early: {count} that {was} decided {is_} missing, from line {line} on",
    ),
    Cause.TOO_LONG: ("{lines} {is_} in no journal: either {it} {was} added, or the journals are an older copy",),
    Cause.DIFFERENT: ("from line {line} on, the file is not what was decided",),
}


def describe_change(files: ComparedFiles, change: FileChange, *, is_written: bool) -> Diagnosis:
    """Return the diagnosis of a change. With `is_written`, the nodes are known to have written that part of the file."""
    if change.cause is Cause.SWAPPED:
        return _describe_swap(files, change)
    if change.cause is Cause.CHANGED and len(change.now) != len(change.decided):
        what = _describe_replacement(files, change)
    else:
        what = _fill_sentence(files, change, is_written=is_written)
    return Diagnosis(change.cause, what, change.now.start + 1, _quote_change(files, change))


def describe_differences(files: ComparedFiles, found: Differences) -> Diagnosis:
    """Return the diagnosis of a file whose changes are not known one by one."""
    line = found.first + 1
    first = range(found.first, line)
    quote = _quote_change(files, FileChange(Cause.DIFFERENT, first[: len(files.now) - found.first], first))
    if not any((found.missing, found.foreign, found.repeated, found.other_missing, found.other_surplus)):
        what = f"all {len(files.now):,} lines are there, but from line {line} on in another order than was decided"
        return Diagnosis(Cause.MOVED, what, line, quote)
    missing = "missing or changed" if found.has_foreign_lines else "missing"
    facts = []
    if found.missing:
        facts.append(f"{found.missing:,} of {plural(found.total, 'message')} {_choose_verb(found.missing)} {missing}")
    else:
        facts.append("every message is there")
    counts = {("message", "in no journal"): found.foreign, ("message", "repeated"): found.repeated}
    if not found.missing:
        counts |= {("other line", missing): found.other_missing, ("other line", "not decided"): found.other_surplus}
    facts += [f"{plural(count, noun)} {_choose_verb(count)} {state}" for (noun, state), count in counts.items() if count]
    if found.is_reordered:
        facts.append("the messages are in another order")
    return Diagnosis(Cause.DIFFERENT, f"from line {line} on, the file is not what was decided: {'; '.join(facts)}", line, quote)


def describe_encoding(encodings: Sequence[str]) -> Iterator[Diagnosis]:
    """Yield a diagnosis for each difference that `decode_text` has found."""
    for encoding in encodings:
        if encoding == CR_LINE_ENDS:
            yield Diagnosis(Cause.WHITESPACE, "the lines end with CR instead of LF", 1)
        else:
            yield Diagnosis(Cause.ENCODING, f"the file was saved with {encoding}, but the nodes write plain UTF-8", 1)


def describe_line_ends(files: ComparedFiles) -> Iterator[Diagnosis]:
    """Yield what has happened to the whitespace at the ends of lines."""
    if count := files.crlf.count:
        line = files.crlf.first + 1
        what = f"{plural(count, 'line')} {'ends' if count == 1 else 'end'} with CRLF instead of LF, first line {line}"
        yield Diagnosis(Cause.WHITESPACE, what, line, hint="Editors on Windows may do that, and git with core.autocrlf.")
    if count := files.respaced.count:
        line = files.respaced.first + 1
        what = f"the whitespace at the end of {plural(count, 'line')} was changed, first in line {line}. Editors may do that"
        yield Diagnosis(Cause.WHITESPACE, what, line)


def describe_missing_newline(files: ComparedFiles) -> Diagnosis:
    """Return the diagnosis of a file whose last line lacks only its newline."""
    return Diagnosis(Cause.TOO_SHORT, f"the newline at the end of the last line, {len(files.now)}, is missing", len(files.now))


def _choose_verb(count: int) -> str:
    return "is" if count == 1 else "are"


def _name_lines(first: int, count: int) -> str:
    """Name lines from the index `first` on."""
    if count == 1:
        return f"line {first + 1}"
    return f"lines {first + 1} {'and' if count == 2 else 'to'} {first + count}"


def _fill_sentence(files: ComparedFiles, change: FileChange, *, is_written: bool) -> str:
    sentence = _SENTENCES[change.cause][0 if is_written else -1]
    if change.cause is Cause.TOO_SHORT and is_written and not files.now:
        sentence = "nothing is left in the file: {count} {is_} missing"
    count = len(change.decided if change.cause in (Cause.DELETED, Cause.TOO_SHORT) else change.now)
    grammar = {"was": "were", "it": "they", "them": "them"}
    if count == 1:
        grammar = {"was": "was", "it": "it", "them": "it"}
    line = change.now.start + 1
    return sentence.format(
        line=line,
        lines=_name_lines(change.now.start, count),
        count=plural(count, "line"),
        original=_name_lines(change.original, count),
        where=f"before line {line}" if line <= len(files.now) else "at the end",
        is_=_choose_verb(count),
        **grammar,
    )


def _describe_swap(files: ComparedFiles, change: FileChange) -> Diagnosis:
    first = next(files.now.find_messages(change.now))
    last = change.now[-1]
    shift = change.decided.start - change.now.start
    quote: list[tuple[str, str]] = []
    for index in (first, last):
        quote += _quote_lines(files, [index], [index + shift])
    return Diagnosis(Cause.SWAPPED, f"the messages in lines {first + 1} and {last + 1} were swapped", first, tuple(quote))


def _describe_replacement(files: ComparedFiles, change: FileChange) -> str:
    """Return the sentence about lines that are in the place of more or fewer decided ones."""
    what = _name_lines(change.now.start, len(change.now))
    if zeros := sum(len(match[0]) for match in ZERO_BYTES.finditer(files.now.read(change.now))):
        what += f", with {zeros:,} zero bytes,"
    what += f" {_choose_verb(len(change.now))} in the place of {plural(len(change.decided), 'decided line')}"
    if absent := files.count_absent_messages(change.decided):
        what += f": {plural(absent, 'message')} {_choose_verb(absent)} missing or changed"
    return what


def _quote_change(files: ComparedFiles, change: FileChange) -> tuple[tuple[str, str], ...]:
    """Return the first lines of a change as they are and as they were decided, each with its label."""
    if change.cause is Cause.MOVED:
        return _quote_lines(files, change.now[:1], change.decided[:1])
    if not change.decided:
        return _quote_lines(files, change.now[:_MAX_QUOTED_LINES], ())
    limit = _MAX_QUOTED_LINES - bool(change.now)
    decided: Sequence[int] = range(len(files.decided))[change.decided.start : change.decided.stop][:limit]
    if len(change.now) < len(change.decided):  # the other lines say little, and the file has many like them
        decided = list(islice(files.decided.find_messages(change.decided), limit)) or decided
    return _quote_lines(files, change.now[:limit], decided)


def _quote_lines(files: ComparedFiles, now: Sequence[int], decided: Sequence[int]) -> tuple[tuple[str, str], ...]:
    start = 0
    if now and decided:
        pairs = zip(files.now.read_line(now[0]), files.decided.read_line(decided[0]), strict=False)
        start = sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs)) - _CONTEXT_BYTES
    return (
        *((f"line {index + 1}", _shorten(files.now, index, start)) for index in now),
        *(("decided", _shorten(files.decided, index, start)) for index in decided),
    )


def _shorten(lines: IndexedLines, index: int, start: int) -> str:
    """Return the text of a line. Of a long line, return only the part from about byte `start` on."""
    data = ZERO_BYTES.sub(bytes(8), lines.read_line(index))  # they are shown as one word
    start = max(0, min(start, len(data) - _MAX_QUOTED_BYTES))
    end = start + _MAX_QUOTED_BYTES
    while start and data[start] & 0xC0 == 0x80 and start > end - 2 * _MAX_QUOTED_BYTES:  # inside a character of UTF-8
        start -= 1
    while data[end : end + 1] and data[end] & 0xC0 == 0x80 and end < start + 2 * _MAX_QUOTED_BYTES:
        end += 1
    prefix = "…" if start else ""
    suffix = "…" if end < len(data) else ""
    return prefix + printable_text(data[start:end]) + suffix
