"""Checks a file against the evidence of its run, finds the causes of a failure, and saves the verdict."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from votesync_cli.advice import format_command
from votesync_cli.cluster.engines.context import is_remote
from votesync_cli.cluster.project.compose.sources import OVERRIDES
from votesync_cli.cluster.project.node_source import find_source_edits
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.reading.checking import add_earlier_failures, check_with_own_votes, read_for_checker
from votesync_cli.evidence.reading.earlier_starts import describe_earlier_violations
from votesync_cli.evidence.reading.evidence import (
    ROUND_END_WAIT_SECONDS,
    EvidenceOverrides,
    EvidenceSource,
    RunEvidence,
    open_run_evidence,
)
from votesync_cli.evidence.reading.missing_file import describe_other_files
from votesync_cli.global_options import GlobalOptions
from votesync_cli.notes import Note, Weight
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.diagnosis import diagnose
from votesync_cli.verify.edited_source import explain_failure
from votesync_cli.verify.normalize import normalized_file
from votesync_cli.verify.verdict import Report, add_notes, replace_notes

# It is called with the size of a file. It yields a function that is told how many bytes are checked, or None to show nothing.
ProgressDisplay = Callable[[int], contextlib.AbstractContextManager[Callable[[int], None] | None]]


def verify_run(
    global_options: GlobalOptions,
    subject: EvidenceSource,
    overrides: EvidenceOverrides,
    target: Path | None = None,
    *,
    other_project: Path | None = None,
    is_about_run: bool = False,
    show_progress: ProgressDisplay = lambda _: contextlib.nullcontext(),
) -> Report:
    """Check `target`, or else the file of `subject`, and return the report.

    `other_project` is the compose file of a project that the user did not name, and that was found because it writes `target`.
    With `is_about_run`, the user has named a run, so the report includes the failures that earlier checks of it have found.
    Otherwise it is about the file as it is now, and only a note mentions them.

    Raises: VotesyncError.
    """
    # --file selects that file alone, so a command with it would start the project without its override file.
    can_advise = other_project is None or not any((other_project.parent / name).exists() for name in OVERRIDES)
    state_before = _stat_outputs(subject)
    run_evidence, report = _check_run(global_options, subject, overrides, target, show_progress, can_advise=can_advise)
    if report.failed and _stat_outputs(subject) != state_before:
        # The nodes may have repaired the file meanwhile, so that the check has seen parts of both versions.
        run_evidence, report = _check_run(global_options, subject, overrides, target, show_progress, can_advise=can_advise)
    run_verdict = run_evidence.merge_verdict("verify", report.to_json())
    if other_project is None:  # a project that was not asked for, such as a backup, stays as it is
        run_evidence.save_verdict(run_verdict)
    if is_about_run:
        return add_earlier_failures(report, run_verdict)
    if run_evidence.run is not None and run_verdict.word == "FAIL" and not report.failed:
        command = format_command(f"verify --run {run_evidence.run.name}")
        note = f"The verdict of the run is still FAIL, because an earlier check knew more: see {command}."
        return add_notes(report, Note(note))
    return report


def _stat_outputs(subject: EvidenceSource) -> list[tuple[int, int]]:
    """Return the size and the time of the last change of each file that the nodes of a project write."""
    paths = subject.outputs.values() if isinstance(subject, ComposeProject) else ()
    stats = [path.stat() for path in paths if path.exists()]
    return [(stat.st_size, stat.st_mtime_ns) for stat in stats]


def _check_run(
    global_options: GlobalOptions,
    subject: EvidenceSource,
    overrides: EvidenceOverrides,
    target: Path | None,
    show_progress: ProgressDisplay,
    *,
    can_advise: bool,
) -> tuple[RunEvidence, Report]:
    """Gather the evidence, check the file, and find the causes if it fails."""
    with open_run_evidence(global_options, subject, overrides, target, ROUND_END_WAIT_SECONDS) as run_evidence:
        if not (run_evidence.is_live or run_evidence.directory):
            run_evidence.require_file()
        evidence = read_for_checker(run_evidence)
        evidence = replace(evidence, is_project=evidence.is_project and can_advise)
        if target is not None and not run_evidence.is_live:  # no project's nodes write to this path
            return run_evidence, _check_copy(run_evidence, evidence, show_progress)
        with show_progress(run_evidence.size) as progress:
            report, evidence = check_with_own_votes(run_evidence, evidence, progress)
    if run_evidence.file.exists() and not run_evidence.file.is_file():
        return run_evidence, report  # a pipe cannot be read again
    if report.is_empty and target is None and isinstance(subject, ComposeProject) and (others := describe_other_files(subject)):
        report = add_notes(report, Note(others, is_about_run=True))
    can_restore = isinstance(subject, ComposeProject) and evidence.is_project and not is_remote(global_options, subject)
    if report.failed:
        source_dir = subject.source_dir if isinstance(subject, ComposeProject) else None
        report = explain_failure(report, run_evidence.file, evidence, find_source_edits(source_dir), can_restore=can_restore)
        earlier = describe_earlier_violations(report, run_evidence, evidence)
        report = replace_notes(report, [*(Note(sentence, Weight.DETAIL) for sentence in earlier), *report.findings])
    if report.failed and not can_advise:
        report = add_notes(report, Note("For advice on a repair, repeat this in the project's directory."))
    return run_evidence, report


def _check_copy(run_evidence: RunEvidence, evidence: Evidence, show_progress: ProgressDisplay) -> Report:
    """Check a copy of the file, ignoring changes of encoding and line endings by Windows, an editor or a mail program."""
    with normalized_file(run_evidence.file) as (text, differences):
        if differences:
            note = f"This copy has {' and '.join(differences)}; only its text is checked."
            evidence = replace(evidence, notes=(*evidence.notes, Note(note)))
        size = text.stat().st_size
        with show_progress(size) as progress:
            report, evidence = check_with_own_votes(replace(run_evidence, file=text, size=size), evidence, progress)
        return diagnose(replace(report, file=str(run_evidence.file)), text, evidence)
