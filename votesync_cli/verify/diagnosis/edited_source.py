"""Finds out whether nodes with an edited source write lines of another form, and withdraws the failures that only this causes.

The checker finds no message in such a line, but the message is not lost. That the source was edited proves nothing about the
form, because the edit may be a comment. So the lines decide: those of the journals, or without journals those of the file.
"""

import tempfile
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.cluster.project.node_source import LINE_FORM_FILE, SourceEdits
from votesync_cli.verify.diagnosis.causes import MAX_FILE_BYTES, diagnose
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.readers.reader import BlockBatch, read_blocks
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.rules.file import FREE_FORM, FramingChecker
from votesync_cli.verify.rules.journal import JournalChecker, KnownFile
from votesync_cli.verify.verdict import CheckedFile, Counterexample, Place, Status, Verdict
from votesync_cli.verify.wording import NEEDS_KNOWN_FORM

_MESSAGE_RULES = frozenset(name for name, rule in RULES.items() if rule.reads_messages)
_ROUND_RULES = frozenset(name for name, rule in RULES.items() if rule.reads_rounds)


class _OtherForm(NamedTuple):
    """The `rules` that fail because the messages have another form. `example` is one of them, if `framing` has none."""

    rules: frozenset[str]
    example: Place | None = None


def explain_failure(
    report: CheckedFile, path: Path, evidence: Evidence, edits: SourceEdits, *, can_restore: bool = False
) -> CheckedFile:
    """Return the report on the file at `path` with the causes of its failures, and without those that another form causes.

    For `can_restore`, see `diagnose`.
    """
    corrected = _withdraw_form_failures(report, path, evidence, edits)
    if corrected is report:
        if report.failed and edits.files:
            report = report.add_remarks(f"{edits.describe()} These rules are those of the unedited nodes.")
        return diagnose(report, path, evidence, can_restore=can_restore)
    if "agreement" not in _name_failed(corrected):
        return corrected
    return diagnose(corrected, path, replace(evidence, histories=None), can_restore=can_restore)


def _withdraw_form_failures(report: CheckedFile, path: Path, evidence: Evidence, edits: SourceEdits) -> CheckedFile:
    """Return the report without the failures that only another form of the lines causes; `report` itself if they have none."""
    if not report.failed or not path.is_file() or not evidence.node_kind.is_built_in:
        return report
    may_differ = LINE_FORM_FILE in edits.files
    other_messages = _find_other_messages(report, path, evidence, may_differ=may_differ)
    withdrawn = other_messages.rules if other_messages else frozenset[str]()
    if may_differ and (other_messages or _read_form(path).first_message) and _has_other_separator(path):
        withdrawn |= _ROUND_RULES
    elif other_messages is None:
        return report
    verdicts = {verdict.rule: verdict for verdict in report.verdicts}
    for rule in withdrawn & _name_failed(report):
        verdicts[rule] = Verdict(rule, Status.NOT_CHECKED, "", NEEDS_KNOWN_FORM)
    if other_messages and other_messages.example and "framing" not in _name_failed(report):
        verdicts["framing"] = _fail_framing(other_messages.example)
    effect = ", so their messages cannot be checked" if verdicts["no-loss"].needs == NEEDS_KNOWN_FORM else ""
    cause = edits.describe() if edits.files else "The journals have the same lines, so nodes with an edited source wrote them."
    return replace(report, verdicts=tuple(verdicts.values())).add_remarks(f"The lines have another form{effect}. {cause}")


def _find_other_messages(report: CheckedFile, path: Path, evidence: Evidence, *, may_differ: bool) -> _OtherForm | None:
    """Return what follows from it if the nodes write their messages in another form, and otherwise None.

    With `may_differ`, the source that renders the lines is not the installed one.
    """
    agreement = next((verdict.status for verdict in report.verdicts if verdict.rule == "agreement"), None)
    if agreement is Status.PASS:
        return _judge_written_file(report, path, may_differ=may_differ)
    if not may_differ:
        return None
    with tempfile.TemporaryDirectory(prefix="votesync-verify-") as directory:
        decided = Path(directory) / "decided.txt"
        if _write_decided_file(report, path, evidence, decided):
            decided_report = check(decided, Evidence(evidence.histories, evidence.votes))
            return _judge_written_file(decided_report, decided, may_differ=True)
    # Nothing shows what the nodes wrote. A single message of the known form is then a reason to report every failure.
    return None if _read_form(path).first_message else _judge_written_file(report, path, may_differ=True)


def _write_decided_file(report: CheckedFile, path: Path, evidence: Evidence, target_path: Path) -> bool:
    """Write the file as the journals have it. Return whether they have any of it."""
    with path.open("rb") as file, target_path.open("w+b") as target:
        decided = JournalChecker(file, evidence.journals, KnownFile(report.size)).write_decided_file(target, MAX_FILE_BYTES)
    return decided is not None and decided.size > 0 and not decided.is_compacted  # or else it begins with bytes of `path`


def _judge_written_file(report: CheckedFile, path: Path, *, may_differ: bool) -> _OtherForm | None:
    """Return what follows from it if a file that is as the nodes wrote it has messages of another form, and otherwise None."""
    failed = {verdict.rule: verdict for verdict in report.failed}
    rules = _MESSAGE_RULES.intersection(failed)
    if "framing" in failed:
        return _OtherForm(rules)
    if may_differ and "no-loss" in failed:
        # `framing` allows any text after `Mensagem:`, as clients of the text protocol send it.
        form = _read_form(path)
        if form.free_form_blocks >= failed["no-loss"].violations:
            return _OtherForm(rules, form.first_free_form)
    return None


def _read_form(path: Path) -> FramingChecker:
    framing = FramingChecker()
    with path.open("rb") as file:
        for batch in read_blocks(file):
            if isinstance(batch, BlockBatch):
                framing.feed(batch)
    return framing


def _has_other_separator(path: Path) -> bool:
    """Return whether no line is the known separator, and the last line, which then has to be the nodes' own, is repeated."""
    last_line = b""
    with path.open("rb") as file:
        for last_line in _strip_lines(file):
            if last_line == SEPARATOR.strip():
                return False
        file.seek(0)
        return not last_line.startswith(b"Mensagem:") and sum(line == last_line for line in _strip_lines(file)) > 1


def _strip_lines(lines: Iterable[bytes]) -> Iterable[bytes]:
    """Return the lines that are not empty, without the whitespace at their ends, which an editor may have changed."""
    return filter(None, map(bytes.strip, lines))


def _fail_framing(block: Place) -> Verdict:
    what = FREE_FORM.format(line=block.line + 1)
    return Verdict("framing", Status.FAIL, "", violations=1, counterexample=Counterexample(what, (block,)))


def _name_failed(report: CheckedFile) -> set[str]:
    return {verdict.rule for verdict in report.failed}
