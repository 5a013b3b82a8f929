"""`votesync verify`: gather the file and the evidence, and check one against the other."""

import contextlib
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from votesync_cli.cluster.project.compose.sources import OVERRIDES
from votesync_cli.commands.options import HistoryOption, MessagesOption, RunOption, VotesOption
from votesync_cli.errors import EnvironmentFault, UsageError, reserve_exit_code_for_fail
from votesync_cli.evidence.reading.evidence import ROUND_END_WAIT_SECONDS, EvidenceOverrides, EvidenceSource, StandaloneFile
from votesync_cli.evidence.reading.finders import open_run_evidence
from votesync_cli.evidence.reading.locate import find_evidence_source, find_other_project
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import conclude_run
from votesync_cli.operations.verification import CheckOptions, check_run, open_checked_text, verify_run
from votesync_cli.output.advice import advise_for, format_command, quote_word
from votesync_cli.result import CommandResult
from votesync_cli.verify.decision import decide
from votesync_cli.verify.finding import Code, Question, on_run
from votesync_cli.verify.rules import self_test as selftest
from votesync_cli.verify.verdict import Report
lazy from votesync_cli.views.terminal import SHOW_CURSOR, restore_on_signals

PROGRESS_MIN_SIZE = 32 * 1024 * 1024  # bytes; checking a smaller file shows no progress

FileArgument = Annotated[
    Path | None,
    typer.Argument(
        metavar="[FILE]",
        help="File to check, or - for standard input; default: the project's file.",
        readable=False,
    ),
]
SelfTestOption = Annotated[bool, typer.Option("--self-test", help="Show that the checks detect damage in copies of the file.")]
StrictOption = Annotated[bool, typer.Option("--strict", help="Pass only if all was checked, answered and unchanged.")]
JournalsOption = Annotated[
    Path | None,
    typer.Option("--journals", metavar="DIR", help="The nodes' data directories; default: the cluster's.", readable=False),
]


@reserve_exit_code_for_fail()
def verify(
    global_options: GlobalOptions,
    target: FileArgument = None,
    history: HistoryOption = None,
    votes: VotesOption = None,
    journals: JournalsOption = None,
    self_test: SelfTestOption = False,
    run: RunOption = None,
    strict: StrictOption = False,
    messages: MessagesOption = None,
    for_page: Annotated[bool, typer.Option("--for-page", hidden=True)] = False,
) -> Report | CommandResult:
    """Check that the shared file has every message once, whole and in order. The exit code is 0 for PASS, 1 for FAIL and 3 for
    INCONCLUSIVE. The rules are in docs/reference/promises.md.

    Examples:
      votesync verify --messages 24   your nodes stay up, and 24 messages are all
      votesync verify --strict        for CI: missing evidence is not a pass
    """
    if run is not None and target is not None:
        raise UsageError("FILE and --run cannot be combined.", "A run has its own output.txt: omit FILE.")
    if strict and self_test:
        raise UsageError("--strict and --self-test cannot be combined.", "Omit one of them.")
    overrides = EvidenceOverrides(history, votes, journals).validated(EnvironmentFault)
    request = Request(messages, strict, str(run or ""), is_read_only=self_test, is_for_page=for_page)
    options = CheckOptions(target, request=request, show_progress=partial(_show_progress, global_options))
    other_project = find_other_project(global_options, target) if target is not None else None
    if other_project is not None:
        global_options = replace(global_options, file=other_project)
        # --file selects that file alone, so a command with it would start the project without its override file.
        can_advise = not any((other_project.parent / name).exists() for name in OVERRIDES)
        # A project that was not asked for, such as a backup, stays as it is.
        options = options._replace(request=request._replace(can_advise=can_advise, is_read_only=True))
    with advise_for(global_options.project_flags):
        subject = find_evidence_source(global_options, run, target, needs_votes=False)
        if self_test:
            return _run_self_test(global_options, subject, overrides, options)
        if isinstance(subject, StandaloneFile) and subject.compose_error:
            return _report_compose_error(subject)
        return verify_run(global_options, subject, overrides, options)


def _report_compose_error(subject: StandaloneFile) -> Report:
    """Return the result for a project that cannot be read, which proves nothing about its nodes."""
    finding = on_run(Code.NO_EVIDENCE, subject.compose_error.removesuffix("."))
    step = f"To check the file as it is, run {format_command(f'verify {quote_word(str(subject.path))}')}."
    return Report(
        str(subject.path), 0, 0, 0, 0, 0.0, (), conclusion=decide([finding], [Question.RUNS], {finding.code.step: step})
    )


def _run_self_test(
    global_options: GlobalOptions, subject: EvidenceSource, overrides: EvidenceOverrides, options: CheckOptions
) -> Report | CommandResult:
    with open_run_evidence(global_options, subject, overrides, options.target, ROUND_END_WAIT_SECONDS) as run_evidence:
        run_evidence.require_file()
        if not run_evidence.file.is_file():
            raise UsageError("--self-test has to read the file more than once, which a pipe does not allow.", "Name a file.")
        checked = check_run(run_evidence, options)
        with open_checked_text(checked.run_evidence, options) as (text, _):
            result = selftest.self_test(text.file, checked.evidence, text.size)
        return result if isinstance(result, CommandResult) else conclude_run(checked, options.request)


@contextlib.contextmanager
def _show_progress(global_options: GlobalOptions, size: int) -> Iterator[Callable[[int], None] | None]:
    """Yield a function that updates a progress bar, or None if the file is small or stderr is not a terminal."""
    if size < PROGRESS_MIN_SIZE or not global_options.can_redraw or not sys.stderr.isatty():
        yield None
        return
    bar = typer.progressbar(length=size, label="Checking", file=sys.stderr)  # it hides the cursor
    with restore_on_signals(sys.stderr, lambda: f"\n{SHOW_CURSOR}"), bar:
        yield lambda done: bar.update(done - bar.pos)
