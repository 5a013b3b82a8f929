"""Finds out why a file fails, by comparing it with the file that the journals say was decided.

The decided file is then checked against the same evidence. A rule that it passes fails, or lacks coverage, only because of the
changes that were found. A rule that it fails as well has another cause, which is reported beside them.
"""

from __future__ import annotations

import os
import shlex
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import count, islice, takewhile
from pathlib import Path
from typing import BinaryIO

from votesync_cli.result import plural, shorten_path
from votesync_cli.verify.changes import Cause, FileChange, Piece, find_changes, find_original, read_pieces
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.findings import ZERO_BYTES, printable_text
from votesync_cli.verify.rules_journal import DecidedFile, FileFacts, JournalChecker
from votesync_cli.verify.verdict import Diagnosis, Report, Status, diagnose_violations
from votesync_cli.verify.wording import NEEDS_INTACT_FILE

MAX_FILE_BYTES = 256 * 1024 * 1024  # the decided file is a temporary file, and takes as long to check as the other
MAX_CHANGES = 10  # in one file
_MAX_QUOTED_LINES = 3
_MAX_QUOTED_BYTES = 110  # of a line
_CONTEXT_BYTES = 40  # before the first difference in a long line
_LEFTOVER_HINT = "A repair never shortens the file. If an edit made it longer, the excess stays."

# What happened: if the nodes are known to have written that part of the file, and if they are not.
_SENTENCES = {
    Cause.CHANGED: ("{lines} {was} changed after {it} {was} written", "{lines} {is_} not what was decided"),
    Cause.DELETED: ("{count} {was} deleted before line {line}", "{count} that {was} decided {is_} missing before line {line}"),
    Cause.ADDED: ("{lines} {was} added: the nodes never decided {them} there",),
    Cause.REPEATED: ("{lines} {was} added as a repetition of {original}",),
    Cause.SWAPPED: ("the messages in lines {first} and {last} were swapped",),
    Cause.MOVED: ("{lines} {is_} not in the order that was decided",),
    Cause.WHITESPACE: ("the whitespace at the end of {count} was changed, first in line {line}. Editors may do that",),
    Cause.TOO_SHORT: (
        "the file was cut: {count} {is_} missing, from line {line} on",
        "the file ends too early: {count} that {was} decided {is_} missing, from line {line} on",
    ),
    Cause.TOO_LONG: ("{lines} {is_} in no journal: either {it} {was} added, or the journals are an older copy",),
    Cause.DIFFERENT: ("from line {line} on, the file is not what was decided",),
}


def diagnose(report: Report, path: Path, evidence: Evidence, *, can_restore: bool = False) -> Report:
    """Return the report on the file at `path` with the causes of its violations, as far as the journals prove them.

    With `can_restore`, the file is the one that the nodes write, and the report says how to get it back.
    """
    if not report.failed or not evidence.journals or report.size > MAX_FILE_BYTES:
        return report
    try:
        with tempfile.TemporaryDirectory(prefix="votesync-verify-") as directory:
            return _add_causes(report, path, evidence, Path(directory) / "decided.txt", can_restore=can_restore)
    except OSError as error:  # the verdict stands without its causes, for example on a full disk
        return replace(report, notes=(*report.notes, f"The file could not be compared with the journals: {error}."))


def _add_causes(report: Report, path: Path, evidence: Evidence, decided_path: Path, *, can_restore: bool) -> Report:
    """Write the decided file to `decided_path`, and return the report with the differences that explain its violations."""
    with _open_or_empty(path) as file, decided_path.open("w+b") as target:
        decided = JournalChecker(file, evidence.journals, FileFacts(report.size)).write_decided_file(target, MAX_FILE_BYTES)
        found = _diagnose_files(report, path, evidence, decided) if decided else []
    if decided is None or not found:
        return report
    intact = check(decided_path, replace(evidence, copies={}, recorded_size=None, is_original=False))
    failed = {verdict.rule: verdict for verdict in report.failed}
    still_failed = {verdict.rule: verdict for verdict in intact.failed}
    if "agreement" in still_failed and not still_failed["agreement"].damaged:
        return report  # the journals contradict each other, or the part before their base is damaged
    if all(rule in still_failed and verdict.damaged == still_failed[rule].damaged for rule, verdict in failed.items()):
        return report  # the differences explain nothing: the file is merely behind
    if "no-loss" in still_failed and "no-loss" not in failed and found[0].cause != Cause.TOO_LONG:
        return report  # the file has acknowledged messages that the journals lack, so these may be the ones that are wrong
    other_causes = [verdict if verdict.damaged else failed[rule] for rule, verdict in still_failed.items() if rule in failed]
    passed = {verdict.rule for verdict in intact.verdicts if verdict.status is Status.PASS}
    verdicts = tuple(
        replace(verdict, needs=NEEDS_INTACT_FILE) if verdict in report.unchecked and verdict.rule in passed else verdict
        for verdict in report.verdicts
    )
    advice = _advise(found, evidence, decided, lacks_messages="no-loss" in still_failed) if can_restore else ""
    return replace(report, verdicts=verdicts, diagnoses=(*found, *diagnose_violations(other_causes)), advice=advice)


def _open_or_empty(path: Path) -> BinaryIO:
    return path.open("rb") if path.exists() else tempfile.TemporaryFile()


def _diagnose_files(report: Report, path: Path, evidence: Evidence, decided: DecidedFile) -> list[Diagnosis]:
    """Return the changes in the checked file, and in the other nodes' copies if those have failed."""
    owners = [node for node, copy in evidence.copies.items() if copy.resolve() == path.resolve()]
    written = max((decided.synced_sizes.get(node, 0) for node in owners or decided.synced_sizes), default=0)
    if evidence.votes and evidence.is_original:
        written = max(written, evidence.votes.written_size)
    failed_rules = {verdict.rule for verdict in report.failed}
    was_repaired = evidence.is_original and any(repair.kept for repair in report.repairs)
    own = _diagnose_file(
        path, report.size, decided, written, may_be_behind=failed_rules == {"copies"}, was_repaired=was_repaired
    )
    found = [replace(diagnosis, file=report.file) for diagnosis in own]
    if "copies" in failed_rules:
        for node, copy in evidence.copies.items():
            if node not in owners and copy.exists():
                size = evidence.copy_sizes.get(node, copy.stat().st_size)
                found += _diagnose_file(copy, size, decided, decided.synced_sizes.get(node, 0), may_be_behind=True)
    return found


def _diagnose_file(
    path: Path, size: int, decided: DecidedFile, written: int, *, may_be_behind: bool, was_repaired: bool = False
) -> Iterator[Diagnosis]:
    """Yield the changes in the first `size` bytes of a file, which is known to have had `written` correct bytes."""
    with _open_or_empty(path) as file:
        changes = list(islice(find_changes(read_pieces(file, size), read_pieces(decided.file, decided.size)), MAX_CHANGES))
        for change in changes:
            is_written = change.offset < written
            if change.cause is Cause.TOO_SHORT and not is_written and (may_be_behind or len(changes) > 1):
                continue  # the nodes have not written these rounds yet
            if change.cause is Cause.TOO_LONG and not decided.is_whole:
                continue  # other journals may have these rounds
            cause = change.cause
            if cause is Cause.CHANGED and len(change.now) > len(change.decided) and not decided.is_whole:
                cause = Cause.DIFFERENT  # the extra lines may be rounds that only other journals have
            original = 0
            if cause in (Cause.ADDED, Cause.TOO_LONG):
                original = find_original(change.now, read_pieces(file, size))
                if original:
                    cause = Cause.REPEATED
                elif not change.now[0].data.startswith(b"Container "):  # no round begins like this
                    cause = Cause.ADDED
            what = _describe_change(change._replace(cause=cause), original, is_written=is_written)
            hint = _LEFTOVER_HINT if change.cause is Cause.TOO_LONG and was_repaired else ""
            yield Diagnosis(cause, what, change.line, _quote_change(change), hint, shorten_path(path))


def _name_lines(first: int, line_count: int) -> str:
    if line_count == 1:
        return f"line {first}"
    return f"lines {first} {'and' if line_count == 2 else 'to'} {first + line_count - 1}"


def _describe_change(change: FileChange, original: int, *, is_written: bool) -> str:
    """Return the sentence about a change. `original` is the line that it repeats."""
    sentence = _SENTENCES[change.cause][0 if is_written else -1]
    if change.cause is Cause.TOO_SHORT and change.line == 1 and not change.now:
        sentence = "nothing is left in the file: {count} {is_} missing" if is_written else sentence
    grammar = {"was": "were", "is_": "are", "it": "they", "them": "them"}
    if change.line_count == 1:
        grammar = {"was": "was", "is_": "is", "it": "it", "them": "it"}
    numbers = [line.line for line in change.now] or [change.line]
    return sentence.format(
        line=change.line,
        lines=_name_lines(change.line, change.line_count),
        count=plural(change.line_count, "line"),
        original=_name_lines(original, change.line_count),
        first=numbers[0],
        last=numbers[-1],
        **grammar,
    )


def _quote_change(change: FileChange) -> tuple[tuple[str, str], ...]:
    """Return the first lines of a change as they are and as they were decided, each with its label."""
    start = 0
    limit = _MAX_QUOTED_LINES
    if change.now and change.decided:
        pairs = zip(change.now[0].data, change.decided[0].data, strict=False)
        start = sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs)) - _CONTEXT_BYTES
        limit -= 1
    now = [(f"line {line.line}", _shorten(line, start)) for line in change.now[:limit]]
    decided = [("decided", _shorten(line, start)) for line in change.decided[:limit]]
    if change.cause is Cause.SWAPPED:
        return now[0], decided[0], now[1], decided[1]
    return (*now, *decided)


def _shorten(line: Piece, start: int) -> str:
    """Return the text of a line. Of a long line, return only the part from about byte `start` on."""
    data = ZERO_BYTES.sub(bytes(8), line.data.removesuffix(b"\n"))  # they are shown as one word
    start = max(0, min(start, len(data) - _MAX_QUOTED_BYTES))
    end = start + _MAX_QUOTED_BYTES
    while start and data[start] & 0xC0 == 0x80 and start > end - 2 * _MAX_QUOTED_BYTES:  # inside a character of UTF-8
        start -= 1
    while data[end : end + 1] and data[end] & 0xC0 == 0x80 and end < start + 2 * _MAX_QUOTED_BYTES:
        end += 1
    prefix = "…" if start else ""
    suffix = "…" if end < len(data) else ""
    return prefix + printable_text(data[start:end]) + suffix


def _advise(found: Sequence[Diagnosis], evidence: Evidence, decided: DecidedFile, *, lacks_messages: bool) -> str:
    """Return the commands that restore the damaged files. With `lacks_messages`, acknowledged ones are in no journal."""
    is_too_long = any(diagnosis.cause == Cause.TOO_LONG for diagnosis in found)
    if is_too_long and lacks_messages:
        return "The journals lack acknowledged messages. Keep the file, and continue it:\n  votesync recover"
    files = list(dict.fromkeys(diagnosis.file for diagnosis in found if diagnosis.cause != Cause.TOO_SHORT))
    if not files:
        return "Running nodes restore the missing lines by themselves. To start the nodes:\n  votesync up"
    if decided.is_compacted and len(files) >= len(evidence.copies):
        return "The journals lack the old rounds, and no copy is intact. Restore one from a backup (docs/guides/damage.md)."
    free_names = (name for number in count(1) if not os.path.lexists(name := f"damaged-{number}.txt"))
    lines = ["To get back what was decided, move the file away. The nodes write it again:"]
    if is_too_long:
        lines = ["To keep these lines, run `votesync recover`. To drop them, move the file away:"]
    lines += [f"  mv {shlex.quote(file)} {name}" for file, name in zip(files, free_names, strict=False)]
    return "\n".join([*lines, "  votesync up"])
