"""Finds out why a file fails, by comparing it with the file that the journals say was decided.

The decided file is then checked against the same evidence. A rule that it passes fails, or lacks coverage, only because of the
changes that were found. A rule that it fails as well has another cause, which is reported beside them.
"""

import contextlib
import os
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import BinaryIO, NamedTuple

from votesync_cli.cluster.project.same_entry import is_same_entry
from votesync_cli.output.advice import format_command, format_command_line, quote_word
from votesync_cli.result import shorten_path
from votesync_cli.verify.diagnosis import change_wording
from votesync_cli.verify.diagnosis.changes import Cause, FileChange, count_differences, find_changes
from votesync_cli.verify.diagnosis.line_index import ComparedFiles, TooManyLinesError
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.readers.normalize import decode_text
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.rules.journal import DecidedFile, JournalChecker, KnownFile
from votesync_cli.verify.verdict import MAX_SHOWN, CheckedFile, Diagnosis, Status, diagnose_violations
from votesync_cli.verify.wording import NEEDS_INTACT_FILE

MAX_FILE_BYTES = 256 * 1024 * 1024  # the decided file is a temporary file, and takes as long to check as the other
_LEFTOVER_HINT = "A repair never shortens the file. If an edit made it longer, the excess stays."


class _Finding(NamedTuple):
    """A cause in the file at `path`. It `is_loss` if the file has fewer messages because of it."""

    diagnosis: Diagnosis
    path: Path
    is_loss: bool = False


class _Subject(NamedTuple):
    """The first `size` bytes of a file, which is known to have had `written` correct bytes.

    It `may_be_behind` if missing rounds at its end are no fault, and `may_be_ahead` if it can have rounds that the decided
    file lacks.
    """

    path: Path
    size: int
    written: int
    may_be_behind: bool
    may_be_ahead: bool


def diagnose(report: CheckedFile, path: Path, evidence: Evidence, *, can_restore: bool = False) -> CheckedFile:
    """Return the report on the file at `path` with the causes of its violations, as far as the journals prove them.

    With `can_restore`, the file is the one that the nodes write, and the report says how to get it back.
    """
    if not report.failed or not evidence.journals or report.size > MAX_FILE_BYTES:
        return report
    try:
        with tempfile.TemporaryDirectory(prefix="votesync-verify-") as directory:
            return _add_causes(report, path, evidence, Path(directory) / "decided.txt", can_restore=can_restore)
    except (OSError, TooManyLinesError) as error:  # the verdict stands without its causes, for example on a full disk
        return report.add_remarks(f"The file could not be compared with the journals: {error}.")


def _add_causes(report: CheckedFile, path: Path, evidence: Evidence, decided_path: Path, *, can_restore: bool) -> CheckedFile:
    """Write the decided file to `decided_path`, and return the report with the differences that explain its violations."""
    with _open_or_empty(path) as file, decided_path.open("w+b") as target:
        decided = JournalChecker(file, evidence.journals, KnownFile(report.size)).write_decided_file(target, MAX_FILE_BYTES)
        found = _diagnose_files(report, path, evidence, decided) if decided else []
    if decided is None or not found:
        return report
    intact = check(decided_path, replace(evidence, copies={}, recorded_size=None, is_original=False))
    if not _do_differences_explain(report, intact, found[0].diagnosis):
        return report
    failed = {verdict.rule: verdict for verdict in report.failed}
    still_failed = {verdict.rule: verdict for verdict in intact.failed}
    other_causes = [verdict if verdict.damaged else failed[rule] for rule, verdict in still_failed.items() if rule in failed]
    passed = {verdict.rule for verdict in intact.verdicts if verdict.status is Status.PASS}
    verdicts = tuple(
        replace(verdict, needs=NEEDS_INTACT_FILE) if verdict in report.unchecked and verdict.rule in passed else verdict
        for verdict in report.verdicts
    )
    advice = _advise(found, evidence, decided, lacks_messages="no-loss" in still_failed) if can_restore else ""
    found += [_Finding(cause, path, is_loss=cause.cause == "no-loss") for cause in diagnose_violations(other_causes)]
    if len(found) > MAX_SHOWN:
        found.sort(key=lambda finding: (not finding.is_loss, finding.diagnosis.cause != Cause.CHANGED))
    return replace(report, verdicts=verdicts, diagnoses=tuple(finding.diagnosis for finding in found), advice=advice)


def _do_differences_explain(report: CheckedFile, intact: CheckedFile, first: Diagnosis) -> bool:
    """Return whether a file fails because it differs from the decided file, whose report is `intact`."""
    failed = {verdict.rule: verdict for verdict in report.failed}
    still_failed = {verdict.rule: verdict for verdict in intact.failed}
    if "agreement" in still_failed and not still_failed["agreement"].damaged:
        return False  # the journals contradict each other, or the part before their base is damaged
    if all(rule in still_failed and verdict.damaged == still_failed[rule].damaged for rule, verdict in failed.items()):
        return False  # the decided file breaks the same rules, so this file is merely behind it
    # Suppose that the file has every acknowledged message, and the journals lack some. Then the journals may be wrong, and
    # the file right. Only if the file goes on after their end is that worth telling: `recover` keeps those lines.
    do_only_journals_lack_messages = "no-loss" in still_failed and "no-loss" not in failed
    return not do_only_journals_lack_messages or first.cause == Cause.TOO_LONG


def _open_or_empty(path: Path) -> BinaryIO:
    return path.open("rb") if path.exists() else tempfile.TemporaryFile()


def _diagnose_files(report: CheckedFile, path: Path, evidence: Evidence, decided: DecidedFile) -> list[_Finding]:
    """Return the changes in the checked file, and in the other nodes' copies if those have failed."""
    owners = [node for node, copy in evidence.copies.items() if is_same_entry(copy, path)]
    written = max((decided.synced_sizes.get(node, 0) for node in owners or decided.synced_sizes), default=0)
    if evidence.votes and evidence.is_original:
        written = max(written, evidence.votes.written_size)
    failed_rules = {verdict.rule for verdict in report.failed}
    was_repaired = evidence.is_original and any(repair.kept for repair in report.repairs)
    # The size is measured after the journals were read: what the nodes have added since the check is not missing.
    size = path.stat().st_size if path.exists() else 0
    subject = _Subject(path, size, written, failed_rules == {"copies"}, not decided.is_whole or size > report.size)
    found = []
    for finding in _diagnose_file(subject, decided):
        diagnosis = replace(finding.diagnosis, file=report.file)
        if diagnosis.cause == Cause.TOO_LONG and was_repaired:
            diagnosis = replace(diagnosis, hint=_LEFTOVER_HINT)
        found.append(finding._replace(diagnosis=diagnosis))
    for node, copy in evidence.copies.items():
        if "copies" in failed_rules and node not in owners and copy.exists():
            copy_size = evidence.copy_sizes.get(node, copy.stat().st_size)
            subject = subject._replace(path=copy, size=copy_size, written=decided.synced_sizes.get(node, 0), may_be_behind=True)
            for finding in _diagnose_file(subject, decided):
                found.append(finding._replace(diagnosis=replace(finding.diagnosis, file=shorten_path(copy))))
    return found


def _diagnose_file(subject: _Subject, decided: DecidedFile) -> Iterator[_Finding]:
    """Yield the changes of a file's text, and then those of its encoding and its line ends."""
    with contextlib.ExitStack() as stack:
        file = stack.enter_context(_open_or_empty(subject.path))
        text = stack.enter_context(tempfile.TemporaryFile())
        encodings = decode_text(file, text, MAX_FILE_BYTES)
        source, size = (text, text.tell()) if encodings else (file, subject.size)
        files = ComparedFiles(source, size, decided.file, decided.size)
        changes = find_changes(files, may_continue=subject.may_be_ahead)
        if changes is None:
            differences = count_differences(files)
            yield _Finding(change_wording.describe_differences(files, differences), subject.path, differences.missing > 0)
        else:
            yield from _describe_changes(subject, files, changes)
        forms = [*change_wording.describe_encoding(encodings), *change_wording.describe_line_ends(files)]
        is_cut = any(change.cause is Cause.TOO_SHORT for change in changes or ())
        if files.lacks_newline and not is_cut and (decided.size <= subject.written or not subject.may_be_behind):
            forms.append(change_wording.describe_missing_newline(files))
        yield from (_Finding(diagnosis, subject.path) for diagnosis in forms)


def _describe_changes(subject: _Subject, files: ComparedFiles, changes: Sequence[FileChange]) -> Iterator[_Finding]:
    """Yield the changes, except for a different end that is no fault."""
    for change in changes:
        is_written = files.decided.offsets[change.decided.start] < subject.written
        if change.cause is Cause.TOO_SHORT:
            is_written = files.decided.offsets[change.decided.start] + len(files.now.read(change.now)) < subject.written
            if not is_written and (subject.may_be_behind or len(changes) > 1):
                continue  # the nodes have not written these rounds yet
        if change.cause is Cause.TOO_LONG and subject.may_be_ahead:
            continue
        is_loss = len(change.now) < len(change.decided) and files.count_absent_messages(change.decided) > 0
        yield _Finding(change_wording.describe_change(files, change, is_written=is_written), subject.path, is_loss)


def _advise(found: Sequence[_Finding], evidence: Evidence, decided: DecidedFile, *, lacks_messages: bool) -> str:
    """Return a sentence and the commands that restore the files. With `lacks_messages`, acknowledged ones are in no journal."""
    is_too_long = any(finding.diagnosis.cause == Cause.TOO_LONG for finding in found)
    if is_too_long and lacks_messages:
        return format_next_step(
            "The journals lack acknowledged messages. Keep the file, and continue it:", format_command_line("recover")
        )
    start = format_command_line("up")
    paths = list(dict.fromkeys(finding.path for finding in found if finding.diagnosis.cause != Cause.TOO_SHORT))
    if not paths:
        return format_next_step("Running nodes restore the missing lines by themselves. To start the nodes:", start)
    if decided.is_compacted and len(paths) >= len(evidence.copies):
        return "The journals lack the old rounds, and no copy is intact. Restore one from a backup."
    free_names = (name for number in count(1) if not os.path.lexists(name := f"damaged-{number}.txt"))
    sentence = "To get back what was decided, move the file away. The nodes write it again:"
    if is_too_long:
        sentence = f"To keep these lines, run {format_command('recover')}. To drop them, move the file away:"
    moves = [f"mv {_quote_path(path)} {name}" for path, name in zip(paths, free_names, strict=False)]
    return format_next_step(sentence, *moves, start)


def _quote_path(path: Path) -> str:
    """Return the path of a file for a shell, without symbolic links, so that the command acts on the file itself."""
    short = shorten_path(path.resolve())
    return quote_word(os.path.join(os.curdir, short) if short.startswith("-") else short)
