"""Checks a file against the evidence of its run, and finds the causes of a failure.

Every command that gives a result calls `check_run`, and then `conclude_run` of `run_outcome`.
"""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from node_runtime.file_system import is_inside
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.file_advice import format_declaration
from votesync_cli.cluster.project.node_source import find_source_edits
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.reading.checking import CheckedRun, check_with_own_votes, read_for_checker
from votesync_cli.evidence.reading.evidence import (
    NO_OVERRIDES,
    ROUND_END_WAIT_SECONDS,
    EvidenceOverrides,
    EvidenceSource,
    RunEvidence,
)
from votesync_cli.evidence.reading.finders import find_newer_evidence, open_run_evidence
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import conclude_run
from votesync_cli.operations.stale_copy import HostsFile, check_hosts_file
from votesync_cli.result import shorten_path
from votesync_cli.verify.diagnosis.edited_source import explain_failure
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.readers.normalize import normalized_file
from votesync_cli.verify.verdict import Report

# It is called with the size of a file. It yields a function that is told how many bytes are checked, or None to show nothing.
ProgressDisplay = Callable[[int], contextlib.AbstractContextManager[Callable[[int], None] | None]]


class CheckOptions(NamedTuple):
    """What differs between the commands that check a run."""

    target: Path | None = None  # the file, if the user has named one
    request: Request = Request()
    keeps_logs: bool = False  # see `read_for_checker`
    show_progress: ProgressDisplay = lambda _: contextlib.nullcontext()


DEFAULT_OPTIONS = CheckOptions()


def check_run(run_evidence: RunEvidence, options: CheckOptions = DEFAULT_OPTIONS) -> CheckedRun:
    """Read the evidence, check the file, and find the causes if it fails. Raises: VotesyncError, OSError."""
    checked = _check_and_explain(run_evidence, options)
    if checked.report.failed and (newer := find_newer_evidence(run_evidence, options.target)):
        # The nodes may have repaired the file meanwhile, so that the check has seen parts of both versions.
        return _check_and_explain(newer, options)
    return checked


def verify_run(
    global_options: GlobalOptions,
    subject: EvidenceSource,
    overrides: EvidenceOverrides = NO_OVERRIDES,
    options: CheckOptions = DEFAULT_OPTIONS,
) -> Report:
    """Return the report that `verify` prints. Raises: VotesyncError, OSError."""
    hosts = check_hosts_file(global_options, subject) if isinstance(subject, ComposeProject) else HostsFile()
    with open_run_evidence(global_options, subject, overrides, options.target, ROUND_END_WAIT_SECONDS) as found:
        checked = check_run(found, options)
        may_be_stale = hosts.check_copy(checked.run_evidence.size) if options.target is None else hosts.is_copy_unconfirmed
        return conclude_run(checked, options.request, may_be_stale=may_be_stale)


def _check_and_explain(run_evidence: RunEvidence, options: CheckOptions) -> CheckedRun:
    project = run_evidence.project
    can_advise = options.request.can_advise
    if not (project or run_evidence.directory):
        run_evidence.require_file()
    with open_checked_text(run_evidence, options) as (text, differences):
        evidence = read_for_checker(run_evidence, keep_logs=options.keeps_logs)
        evidence = replace(evidence, is_project=evidence.is_project and can_advise)
        if differences:
            note = f"This copy has {' and '.join(differences)}; only its text is checked."
            evidence = replace(evidence, notes=(*evidence.notes, note))
        with options.show_progress(text.size) as progress:
            report, _, evidence, unanswered = check_with_own_votes(text, evidence, progress)
        report = replace(report, file=str(run_evidence.file))
        if report.failed and (text.file.is_file() or not text.file.exists()):  # a pipe cannot be read again
            edits = find_source_edits(_find_source_dir(run_evidence))
            can_restore = evidence.is_project and not run_evidence.is_remote
            report = explain_failure(report, text.file, evidence, edits, can_restore=can_restore)
    if report.failed and not can_advise:
        report = replace(report, advice="For advice on a repair, repeat this in the project's directory.")
    elif report.failed and project and options.target is None and report.size and not report.blocks:
        report = replace(report, advice=report.advice or _advise_on_own_format(project))
    return CheckedRun(report, run_evidence, evidence, unanswered)


def _advise_on_own_format(project: ComposeProject) -> str:
    """Return the line that lets the usual file have any format; "" if this project cannot declare its file, or has done so."""
    if project.declared_file or not project.node_kind.is_hand_written:
        return ""
    if not is_inside(project.output, project.directory):
        return ""
    env_file = shorten_path(project.directory / ".env")
    sentence = f"If the file is meant to have a format of your own, add this line to the end of {env_file}:"
    return format_next_step(sentence, format_declaration(project.output, project.directory))


@contextlib.contextmanager
def open_checked_text(run_evidence: RunEvidence, options: CheckOptions) -> Iterator[tuple[RunEvidence, Sequence[str]]]:
    """Yield the evidence with the file to check, and how that differs from the user's. Only a copy is normalized."""
    if options.target is None or run_evidence.is_live:
        yield run_evidence, ()
        return
    with normalized_file(run_evidence.file) as (text, differences):
        yield replace(run_evidence, file=text, size=text.stat().st_size), differences


def _find_source_dir(run_evidence: RunEvidence) -> Path | None:
    """Return where the nodes' source would be. A run does not record it, so that of the project around the run is used."""
    if run_evidence.project is not None:
        return run_evidence.project.source_dir
    paths = StatePaths.around_run(run_evidence.run.path) if run_evidence.run else None
    return paths.project_directory if paths else None
