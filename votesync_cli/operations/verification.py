"""Checks a file against the evidence of its run, finds the causes of a failure, and saves the verdict.

Every command that gives a result calls `check_run`, and all but `chaos` then call `conclude_run`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Literal, NamedTuple

from node_runtime.file_system import is_inside
from node_runtime.state_paths import StatePaths
from votesync_cli.advice import format_command, get_project_flags
from votesync_cli.cluster.project.declared_file import advise_on_shell_value
from votesync_cli.cluster.project.file_advice import format_declaration
from votesync_cli.cluster.project.file_set import has_same_content
from votesync_cli.cluster.project.node_source import find_source_edits
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.reading.checking import (
    add_earlier_failures,
    check_with_own_votes,
    read_for_checker,
    read_journals_ahead,
)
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
from votesync_cli.evidence.runs.verdicts import RunVerdict, hash_checked_bytes, write_verdict
from votesync_cli.global_options import GlobalOptions
from votesync_cli.notes import Note
from votesync_cli.operations.run_outcome import Request, add_result, describe_caveat, excuse_open_round, explain_missing_file
from votesync_cli.operations.stale_copy import HostsFile, check_hosts_file
from votesync_cli.operations.write_obstacle import find_write_obstacle
from votesync_cli.result import shorten_path
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.conclusion import Result
from votesync_cli.verify.edited_source import explain_failure
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.normalize import normalized_file
from votesync_cli.verify.verdict import Report, add_notes

# It is called with the size of a file. It yields a function that is told how many bytes are checked, or None to show nothing.
ProgressDisplay = Callable[[int], contextlib.AbstractContextManager[Callable[[int], None] | None]]


class CheckOptions(NamedTuple):
    """What differs between the commands that check a run."""

    target: Path | None = None  # the file, if the user has named one
    saves: Literal["always", "if it differs", "never"] = "always"  # when the verdict is stored with the run
    request: Request = Request()
    names_old_file: bool = True  # the report says where the old file is, if the file has lost some of that
    keeps_logs: bool = False  # see `read_for_checker`
    show_progress: ProgressDisplay = lambda _: contextlib.nullcontext()


DEFAULT_OPTIONS = CheckOptions()


class CheckedRun(NamedTuple):
    """The `report` on the file as it is now, without its result, and what it rests on."""

    report: Report
    run_evidence: RunEvidence
    evidence: Evidence


def check_run(run_evidence: RunEvidence, options: CheckOptions = DEFAULT_OPTIONS) -> CheckedRun:
    """Read the evidence, check the file, and find the causes if it fails. Raises: VotesyncError, OSError."""
    report, evidence = _check_and_explain(run_evidence, options)
    if report.failed and (newer := find_newer_evidence(run_evidence, options.target)):
        # The nodes may have repaired the file meanwhile, so that the check has seen parts of both versions.
        run_evidence = newer
        report, evidence = _check_and_explain(run_evidence, options)
    return CheckedRun(report, run_evidence, _add_write_obstacle(evidence, run_evidence))


def _add_write_obstacle(evidence: Evidence, run_evidence: RunEvidence) -> Evidence:
    """Return the evidence with the reason why the nodes that exist now cannot write, if there is one."""
    if not (run_evidence.engine and run_evidence.project) or run_evidence.has_recorded_services:
        return evidence
    obstacle = find_write_obstacle(run_evidence.engine, run_evidence.project, run_evidence.services)
    return replace(evidence, write_obstacle=obstacle)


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
    return conclude_run(checked._replace(report=replace(checked.report, may_be_stale=may_be_stale)), options)


def conclude_run(checked: CheckedRun, options: CheckOptions) -> Report:
    """Return the report with its result, and keep the result of the whole run with that run. Raises: OSError."""
    report, run_evidence, evidence = checked
    request = options.request
    verdict = merge_rules(run_evidence, report)
    recalled = verdict if run_evidence.run or run_evidence.directory else run_evidence.read_verdict_of_services()
    last = _find_last_run(run_evidence) if request.expected_messages or recalled.expected_messages else None
    if not (last or recalled is verdict):  # the last run's number of messages holds only for the same file
        recalled = replace(recalled, expected_messages=None)
    about_run = request._replace(is_about_run=True)
    whole = add_earlier_failures(report, verdict)
    shown = add_result(whole if request.is_about_run else report, run_evidence, evidence, request, recalled)
    if request.expected_messages and last:
        run_evidence = replace(run_evidence, run=last)  # its other displays have no other way to learn that number
        verdict = merge_rules(run_evidence, report)
        whole = add_earlier_failures(report, verdict)
    if shown.failed_start or run_evidence.run is None:  # a start that has failed is no part of the run
        return shown
    stored = shown
    if request.is_strict or whole.failed != report.failed or verdict.observations:
        stored = add_result(whole, run_evidence, evidence, about_run._replace(is_strict=False), verdict)
    if request.expected_messages:
        verdict = replace(verdict, expected_messages=request.expected_messages)
    save_verdict(run_evidence, verdict.with_conclusion(stored.conclusion, "verify", store.now()), options)
    if stored.conclusion.result is Result.FAIL and shown.conclusion.result is not Result.FAIL:
        command = format_command(f"verify --run {run_evidence.run.name}")
        return add_notes(
            shown, Note(f"The result of the run is still FAIL, because an earlier check knew more: see {command}.")
        )
    return shown


def _find_last_run(run_evidence: RunEvidence) -> store.Run | None:
    """Return the last run of a project that is down, if the file is still as that run has left it."""
    if run_evidence.run or run_evidence.directory or not run_evidence.has_recorded_services:
        return None
    run = run_evidence.file_history.checked_runs[-1]
    recorded = run.path / OUTPUT_FILE
    return run if recorded.is_file() and has_same_content(run_evidence.file, recorded) else None


def _check_and_explain(run_evidence: RunEvidence, options: CheckOptions) -> tuple[Report, Evidence]:
    project = run_evidence.project
    if not (project or run_evidence.directory):
        run_evidence.require_file()
    with open_checked_text(run_evidence, options) as (text, differences), read_journals_ahead(text) as journals_ahead:
        evidence = read_for_checker(run_evidence, keep_logs=options.keeps_logs)
        evidence = replace(evidence, is_project=evidence.is_project and options.request.can_advise)
        if differences:
            note = f"This copy has {' and '.join(differences)}; only its text is checked."
            evidence = replace(evidence, notes=(*evidence.notes, Note(note)))
        with options.show_progress(text.size) as progress:
            try:
                report, evidence = check_with_own_votes(text, evidence, progress, journals_ahead)
            except Inconclusive as error:  # the nodes may hang before they have written anything
                evidence = _add_write_obstacle(evidence, run_evidence)
                raise explain_missing_file(error, text, evidence, options.request) from error
        report = replace(report, file=str(run_evidence.file), failed_start=describe_failed_start(run_evidence))
        if report.failed and (text.file.is_file() or not text.file.exists()):  # a pipe cannot be read again
            edits = find_source_edits(_find_source_dir(run_evidence))
            can_restore = evidence.is_project and not run_evidence.is_remote
            report = explain_failure(report, text.file, evidence, edits, can_restore=can_restore)
    return _add_advice(report, run_evidence, options), evidence


def _add_advice(report: Report, run_evidence: RunEvidence, options: CheckOptions) -> Report:
    """Return the report with what the project and its runs add to the check of the file."""
    project = run_evidence.project
    if (
        project
        and options.request.can_advise
        and options.target is None
        and report.failed
        and report.size
        and not report.blocks
    ):
        report = replace(report, advice=report.advice or _advise_on_own_format(project))
    if report.is_empty and options.target is None and project and (others := describe_other_files(project)):
        report = add_notes(report, Note(others, is_about_run=True, advice=others))
    elif report.is_empty and project and project.declared_file and (origin := advise_on_shell_value()):
        report = add_notes(report, Note(origin, is_about_run=True))
    if report.failed and not options.request.can_advise:
        report = add_notes(report, Note("For advice on a repair, repeat this in the project's directory."))
    losses = describe_lost_beginning(run_evidence) if options.names_old_file else []
    lost = [Note(sentence, is_about_run=True) for sentence in losses]
    caveat = describe_caveat(report, run_evidence, can_advise=options.request.can_advise)
    return replace(add_notes(report, *lost), caveat=caveat)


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


def merge_rules(run_evidence: RunEvidence, report: Report) -> RunVerdict:
    """Return the verdict of the run with the rules of one more check. An open round is left to each check's own result."""
    if run_evidence.run is None and run_evidence.directory is None:
        return RunVerdict()
    if not run_evidence.node_kind.is_built_in:
        report = excuse_open_round(report)
    return run_evidence.read_verdict().with_rules(report.to_json(), hash_checked_bytes(run_evidence.file, run_evidence.size))


def save_verdict(run_evidence: RunEvidence, verdict: RunVerdict, options: CheckOptions = DEFAULT_OPTIONS) -> None:
    """Store the verdict with the run, unless it rests on other evidence than the run's, or the run is an archive."""
    run = run_evidence.run
    if run is None or options.saves == "never" or run_evidence.overrides != NO_OVERRIDES or not StatePaths.around_run(run.path):
        return
    if options.saves == "always" or run_evidence.read_verdict().result not in (None, verdict.result):
        with store.warn_on_failure("the verdict is not recorded"):
            write_verdict(run.path, verdict, list_private_directories(run_evidence))
