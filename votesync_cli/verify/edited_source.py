"""Corrects a failed report for nodes whose source was edited, so that it claims only what the file shows.

If the nodes write their lines in another form, the checker finds no message in them. That does not mean that any is lost.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from node_runtime.protocol.blocks import parse_body
from votesync_cli.cluster.project.node_source import LINE_FORM_FILE, SourceEdits
from votesync_cli.verify.findings import printable_text
from votesync_cli.verify.verdict import Counterexample, Place, Report, Status, Verdict

_NEEDS_KNOWN_FORM = "lines in the form that votesync's nodes write"
_MAX_LINE_BYTES = 200  # that are read of the first message


def explain_edited_source(report: Report, path: Path, edits: SourceEdits) -> Report:
    """Return the report on the file at `path`, with a note about the edits and no failure that only the form causes."""
    if not report.failed:
        return report
    verdicts = {verdict.rule: verdict for verdict in report.verdicts}
    framing = verdicts["framing"]
    is_form_edited = LINE_FORM_FILE in edits.files
    is_as_decided = verdicts["agreement"].status is Status.PASS
    if is_form_edited and framing.status is not Status.FAIL and verdicts["no-loss"].status is Status.FAIL:
        framing = _check_first_body(path, framing)
    if framing.status is not Status.FAIL or not (is_form_edited or is_as_decided):
        if not edits.files:
            return report
        return _add_note(report, f"{edits.describe()} These rules are those of the unedited nodes.")
    kept = {"framing": framing} | {rule: verdict for rule, verdict in verdicts.items() if _is_about_bytes(verdict)}
    corrected = (kept.get(rule) or Verdict(rule, Status.NOT_CHECKED, "", _NEEDS_KNOWN_FORM) for rule in verdicts)
    report = replace(report, verdicts=tuple(corrected), diagnoses=(), advice="")
    cause = edits.describe() if edits.files else "The journals have the same lines, so nodes with an edited source wrote them."
    return _add_note(report, f"The lines have another form, so their messages cannot be checked. {cause}")


def _is_about_bytes(verdict: Verdict) -> bool:
    """Return whether a verdict holds whatever form the lines have."""
    return verdict.rule == "copies" or (verdict.rule == "agreement" and verdict.status is Status.PASS)


def _check_first_body(path: Path, framing: Verdict) -> Verdict:
    """Return a failure of `framing` if the file's first message names no client and no time, and otherwise `framing`."""
    if not path.is_file():
        return framing
    with path.open("rb") as file:
        file.readline(_MAX_LINE_BYTES)
        line = file.readline(_MAX_LINE_BYTES).removesuffix(b"\n")
    if not line or parse_body(line.decode(errors="replace").partition(": ")[2]) is not None:
        return framing
    what = "line 2 lacks `client <session> time: <microseconds> - message: <text>`"
    return Verdict(
        "framing", Status.FAIL, "", violations=1, counterexample=Counterexample(what, (Place(2, printable_text(line)),))
    )


def _add_note(report: Report, note: str) -> Report:
    return replace(report, notes=(*report.notes, note))
