"""Checks a file against the evidence of its run, finds the causes of a failure, and saves the verdict.

Every command that gives a verdict on a run gets it from `check_run`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Literal, NamedTuple

from node_runtime.file_system import is_inside
from node_runtime.state_paths import StatePaths
from votesync_cli.advice import format_command, get_project_flags
from votesync_cli.cluster.project.declared_file import advise_on_shell_value
from votesync_cli.cluster.project.file_advice import format_declaration
from votesync_cli.cluster.project.node_source import find_source_edits
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.reading.checking import add_earlier_failures, check_with_own_votes, read_for_checker
from votesync_cli.evidence.reading.earlier_starts import describe_failed_start, describe_lost_beginning
from votesync_cli.evidence.reading.evidence import (
    NO_OVERRIDES,
    ROUND_END_WAIT_SECONDS,
    EvidenceOverrides,
    EvidenceSource,
    RunEvidence,
)
from votesync_cli.evidence.reading.finders import find_newer_evidence, open_run_evidence
from votesync_cli.evidence.reading.missing_file import describe_other_files
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.verdicts import Row, RunVerdict, hash_checked_bytes, write_verdict
from votesync_cli.global_options import GlobalOptions
from votesync_cli.notes import Note
from votesync_cli.operations.run_outcome import add_outcome, describe_caveat, explain_missing_file
from votesync_cli.operations.stale_copy import HostsFile, check_hosts_file
from votesync_cli.result import shorten_path
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.conclusion import Outcome
from votesync_cli.verify.edited_source import explain_failure
from votesync_cli.verify.next_step import NextStep
from votesync_cli.verify.normalize import normalized_file
from votesync_cli.verify.verdict import Report, add_notes

# It is called with the size of a file. It yields a function that is told how many bytes are checked, or None to show nothing.
ProgressDisplay = Callable[[int], contextlib.AbstractContextManager[Callable[[int], None] | None]]


class CheckOptions(NamedTuple):
    """What differs between the commands that check a run."""

    target: Path | None = None  # the file, if the user has named one
    saves: Literal["always", "if it differs", "never"] = "always"  # when the verdict is stored with the run
    can_advise: bool = True  # commands that are suggested for a repair would work
    names_old_file: bool = True  # the report says where the old file is, if the file has lost some of that
    keeps_logs: bool = False  # see `read_for_checker`
    show_progress: ProgressDisplay = lambda _: contextlib.nullcontext()


DEFAULT_OPTIONS = CheckOptions()


class CheckedRun(NamedTuple):
    """The `report` on the file as it is now, what it rests on, and the verdict of the run with those of earlier checks."""

    report: Report
    run_evidence: RunEvidence
    evidence: Evidence
    run_verdict: RunVerdict


def check_run(run_evidence: RunEvidence, options: CheckOptions = DEFAULT_OPTIONS) -> CheckedRun:
    """Read the evidence, check the file, find the causes if it fails, and save the verdict. Raises: VotesyncError, OSError."""
    report, evidence = _check_and_explain(run_evidence, options)
    if report.failed and (newer := find_newer_evidence(run_evidence, options.target)):
        # The nodes may have repaired the file meanwhile, so that the check has seen parts of both versions.
        run_evidence = newer
        report, evidence = _check_and_explain(run_evidence, options)
    return CheckedRun(report, run_evidence, evidence, record_verdict(run_evidence, "verify", report.to_json(), options))


def verify_run(
    global_options: GlobalOptions,
    subject: EvidenceSource,
    overrides: EvidenceOverrides = NO_OVERRIDES,
    options: CheckOptions = DEFAULT_OPTIONS,
    *,
    is_about_run: bool = False,
) -> Report:
    """Return the report that `verify` prints. Raises: VotesyncError, OSError.

    With `is_about_run`, the user has named a run, so the report includes the failures that earlier checks of it have found.
    Otherwise it is about the file as it is now, and only a note mentions them.
    """
    hosts = check_hosts_file(global_options, subject) if isinstance(subject, ComposeProject) else HostsFile()
    with open_run_evidence(global_options, subject, overrides, options.target, ROUND_END_WAIT_SECONDS) as found:
        checked = check_run(found, options)
    report, run_evidence, _, run_verdict = checked
    may_be_stale = hosts.check_copy(run_evidence.size) if options.target is None else hosts.is_copy_unconfirmed
    checked = checked._replace(report=replace(report, may_be_stale=may_be_stale))
    report = conclude_run(checked, options, is_about_run=is_about_run)
    if report.outcome == Outcome.MISTAKE and not report.failed:  # only `chaos` has seen it, in the run that wrote this file
        return add_earlier_failures(report, run_verdict)
    if run_evidence.run is not None and run_verdict.word == "FAIL" and not report.failed:
        command = format_command(f"verify --run {run_evidence.run.name}")
        note = f"The verdict of the run is still FAIL, because an earlier check knew more: see {command}."
        report = add_notes(report, Note(note))
    return report


def conclude_run(checked: CheckedRun, options: CheckOptions, *, is_about_run: bool) -> Report:
    """Return the report with its outcome, and keep the conclusion with the run. See `verify_run`. Raises: OSError."""
    report, run_evidence, evidence, verdict = checked
    whole = add_earlier_failures(report, verdict)
    report = add_outcome(whole if is_about_run else report, run_evidence, evidence, can_advise=options.can_advise)
    # A start that has failed is no part of the run, and a check of the file alone may know less than earlier ones.
    if report.conclusion and not report.failed_start and report.failed == whole.failed:
        facts = report.outcome_fields["facts"]
        if facts["chaos"]:
            verdict = replace(verdict, state_after_chaos=facts["state"])
        _save_verdict(run_evidence, verdict.with_conclusion(report.conclusion.to_json(), store.now()), options)
    return report


def _check_and_explain(run_evidence: RunEvidence, options: CheckOptions) -> tuple[Report, Evidence]:
    project = run_evidence.project
    if not (project or run_evidence.directory):
        run_evidence.require_file()
    evidence = read_for_checker(run_evidence, keep_logs=options.keeps_logs)
    evidence = replace(evidence, is_project=evidence.is_project and options.can_advise)
    with open_checked_text(run_evidence, options) as (text, differences):
        if differences:
            note = f"This copy has {' and '.join(differences)}; only its text is checked."
            evidence = replace(evidence, notes=(*evidence.notes, Note(note)))
        with options.show_progress(text.size) as progress:
            try:
                report, evidence = check_with_own_votes(text, evidence, progress)
            except Inconclusive as error:  # the nodes may hang before they have written anything
                raise explain_missing_file(error, text, evidence) from error
        report = replace(report, file=str(run_evidence.file), failed_start=describe_failed_start(run_evidence))
        if report.failed and (text.file.is_file() or not text.file.exists()):  # a pipe cannot be read again
            edits = find_source_edits(_find_source_dir(run_evidence))
            can_restore = evidence.is_project and not run_evidence.is_remote
            report = explain_failure(report, text.file, evidence, edits, can_restore=can_restore)
    return _add_advice(report, run_evidence, options), evidence


def _add_advice(report: Report, run_evidence: RunEvidence, options: CheckOptions) -> Report:
    """Return the report with what the project and its runs add to the check of the file."""
    project = run_evidence.project
    if project and options.can_advise and options.target is None and report.failed and report.size and not report.blocks:
        report = replace(report, advice=report.advice or _advise_on_own_format(project))
    if report.is_empty and options.target is None and project and (others := describe_other_files(project)):
        report = add_notes(report, Note(others, is_about_run=True, advice=others))
    elif report.is_empty and project and project.declared_file and (origin := advise_on_shell_value()):
        report = add_notes(report, Note(origin, is_about_run=True))
    if report.failed and not options.can_advise:
        report = add_notes(report, Note("For advice on a repair, repeat this in the project's directory."))
    losses = describe_lost_beginning(run_evidence) if options.names_old_file else []
    lost = [Note(sentence, is_about_run=True) for sentence in losses]
    caveat = describe_caveat(report, run_evidence, can_advise=options.can_advise)
    return replace(add_notes(report, *lost), caveat=caveat)


def _advise_on_own_format(project: ComposeProject) -> str:
    """Return the line that lets the usual file have any format; "" if this project cannot declare its file, or has done so."""
    if project.declared_file or not project.node_kind.is_hand_written:
        return ""
    if not is_inside(project.output, project.directory):
        return ""
    env_file = shorten_path(project.directory / ".env")
    sentence = f"If the file is meant to have a format of your own, add this line to the end of {env_file}:"
    return NextStep(sentence, format_declaration(project.output, project.directory))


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


def list_private_directories(run_evidence: RunEvidence) -> list[Path]:
    """Return the directories of this machine that a verdict may name: the project's, and those of mounts outside of it."""
    directories = []
    if project := run_evidence.project:
        directories += [project.directory, *(mount.source.parent for node in project.nodes for mount in node.volumes)]
    elif run_evidence.run and (paths := StatePaths.around_run(run_evidence.run.path)):
        directories.append(paths.project_directory)
    if typed_file := get_project_flags().file:  # suggested commands repeat it, perhaps with a symbolic link
        directories.insert(0, typed_file.parent)
    return directories


def record_verdict(
    run_evidence: RunEvidence, command: str, rows: Iterable[Row], options: CheckOptions = DEFAULT_OPTIONS
) -> RunVerdict:
    """Return the verdict of the run after a check by `verify` or `chaos`, which prints these rows with --json."""
    if run_evidence.run is None and run_evidence.directory is None:
        return RunVerdict()
    sha256 = hash_checked_bytes(run_evidence.file, run_evidence.size)
    verdict = run_evidence.read_verdict().with_check(command, rows, store.now(), sha256)
    _save_verdict(run_evidence, verdict, options)
    return verdict


def _save_verdict(run_evidence: RunEvidence, verdict: RunVerdict, options: CheckOptions) -> None:
    """Store the verdict with the run, unless it rests on other evidence than the run's, or the run is an archive."""
    run = run_evidence.run
    if run is None or options.saves == "never" or run_evidence.overrides != NO_OVERRIDES or not StatePaths.around_run(run.path):
        return
    stored = run_evidence.read_verdict()
    differs = (stored.word, stored.conclusion.get("word")) != (verdict.word, verdict.conclusion.get("word"))
    if options.saves == "always" or (stored.word and differs):
        with store.warn_on_failure("the verdict is not recorded"):
            write_verdict(run.path, verdict, list_private_directories(run_evidence))
