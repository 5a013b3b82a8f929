"""Owns each run of a solution from its start to its end: copies the project, runs it, judges it, and removes it."""

import contextlib
import itertools
import shutil
import time
from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from votesync_cli.chaos.explanation import show_violation
from votesync_cli.chaos.slow.whole import LONGEST_FREEZE_S, Style, WholeRun
from votesync_cli.cluster.engines import context, selection
from votesync_cli.cluster.engines.base import Containers, Engine
from votesync_cli.cluster.project.project_files import ensure_state_dir
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import BuildFailed, CommandFailed, EnvironmentFault, Interrupted, TimedOut, UsageError, VotesyncError
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.stall import IDLE_SECONDS
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.verdicts import RunVerdict, update_verdict
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.chaos import add_end_of_file
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import PAUSE_REASONS, conclude_run
from votesync_cli.operations.solution import copies
from votesync_cli.operations.solution.stacks import show_waiting_nodes
from votesync_cli.operations.up.steps import start_cluster
from votesync_cli.operations.verification import check_run
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import redirect_progress, show_status_line
from votesync_cli.result import PagePart, join_parts, plural
from votesync_cli.support.system import treat_termination_as_interrupt
from votesync_cli.verify.decision import Conclusion, Result, decide
from votesync_cli.verify.finding import FAILURES, Code, Question, Step, on_run
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.result.judge import excuse_failure
from votesync_cli.verify.result.run_facts import summarize_file

_CROSSING_SHARE = 0.3  # of the time for delays
_MISCOUNTS = (Code.EXTRA_MESSAGES, Code.MISSING_MESSAGES, Code.HANG, Code.DONE_OR_HANGS)
_DELAYED = f"In this run, messages were delayed by up to {LONGEST_FREEZE_S} seconds. A correct program then only takes longer."


class Settings(NamedTuple):
    """The options of `test`, with the `command` that has them all but the seed. See `Style` for `idle` and `limit`."""

    messages: int | None
    seconds: float
    seed: int
    command: str
    idle: float = IDLE_SECONDS + 0.5
    limit: float = 120.0


class Outcome(NamedTuple):
    """The build or a run. `evidence` supports its conclusion, `fields` are for `--json`, and `record` is its recorded run."""

    title: str
    conclusion: Conclusion
    summary: str = ""
    evidence: Sequence[PagePart] = ()
    fields: Mapping[str, Any] = {}
    record: store.Run | None = None
    seconds: float = 0.0

    @property
    def is_failure(self) -> bool:
        """Whether it proves a mistake."""
        return self.conclusion.result is Result.FAIL

    @property
    def rank(self) -> int:
        """How much it says: a failure most, and a slow run that could test too few writes least."""
        first = self.conclusion.findings[0]
        deciding = {each.question for each in self.conclusion.findings if each.code is self.conclusion.reason}
        if self.conclusion.result is Result.INCONCLUSIVE:
            return 2 if first.answer in FAILURES or deciding != {Question.WRITERS} else 0
        return 3 if self.is_failure else 1


def run_solution(project: ComposeProject, settings: Settings) -> Generator[Outcome]:
    """Yield the build, a calm run, and slow runs until the time is over. The caller may stop earlier. Raises: VotesyncError."""
    if not project.node_kind.is_hand_written or project.node_kind.is_built_in:
        hint = f"Test this cluster with {format_command('chaos')}, or the program of one node with {format_command('grade')}."
        raise UsageError("`test` needs a compose file that you have written, with nodes of your own.", hint)
    name = store.name_test_project(project.name, project.directory)
    copy = replace(project, name=name, directory=project.state_dir / name)
    with treat_termination_as_interrupt(), contextlib.closing(selection.connect_docker()) as engine:
        ensure_state_dir(project.state_dir)
        with selection.project_lock(replace(project, name=name)):
            for old in store.project_runs(replace(project, name=name)):
                shutil.rmtree(old.path)
            store.update_latest_link(project.paths.runs)
            try:
                yield from _Runs(engine, engine, project, copy, settings).run_all()
            finally:
                show_status_line("")
                engine.erase_project(copy, with_images=True)


class _Runs(NamedTuple):
    engine: Engine
    containers: Containers
    project: ComposeProject
    copy: ComposeProject  # only its name and its directory count
    settings: Settings

    def run_all(self) -> Iterator[Outcome]:
        settings = self.settings
        config: dict[str, Any] = {}
        yield (build := self._run_step("build", config, None, 0))
        if build.conclusion.result is not Result.PASS:
            return
        yield self._run_step("calm run", config, Style("none", 0, settings.idle, settings.limit), settings.seed)
        spent = 0.0
        for number in itertools.count() if settings.seconds else ():
            seed = settings.seed + number  # it alone chooses the delays, so that a run can be repeated
            share = 1 - _CROSSING_SHARE if seed % 2 else _CROSSING_SHARE
            style = Style("holding" if seed % 2 else "crossing", share * settings.seconds, settings.idle, settings.limit)
            yield (outcome := self._run_step(f"slow run {number + 1}", config, style, seed))
            spent += outcome.seconds
            if number and spent >= settings.seconds:
                return

    def _run_step(self, title: str, config: dict[str, Any], style: Style | None, seed: int) -> Outcome:
        """Build or run a new copy. The build fills `config` for the runs."""
        began = time.monotonic()
        show_status_line(f"… {title}")
        directory = self.copy.directory
        self.containers.erase_project(self.copy, with_images=False)
        copies.copy_files(self.project, directory)
        command = self.settings.command + (f" --seed {seed}" if style and style.seconds else "")
        steps = dict.fromkeys(set(Step) - {Step.COUNT}, format_next_step("To repeat this run:", command))
        printed: list[str] = []
        build_errors = () if style else (BuildFailed, CommandFailed)
        with contextlib.ExitStack() as stack:
            stack.enter_context(redirect_progress(printed.append))
            try:
                if not config:
                    with copies.enter_copy(self.project, directory):
                        config |= copies.read_config()
                override = copies.prepare_copy(self.project, directory, config)
                stack.enter_context(copies.enter_copy(self.project, directory, override))
                project = context.read_project(GlobalOptions())
                outcome = self._run(project, style, seed, steps) if style else self._build(project)
            except build_errors as error:
                outcome = describe_failed_start(error, printed, steps)
            if style and any(each.role == "node" for each in self.engine.observe(project)):
                outcome = self._end_run(project, outcome)
        return outcome._replace(title=title, seconds=time.monotonic() - began)

    def _build(self, project: ComposeProject) -> Outcome:
        self.engine.check_start(project)
        self.containers.prepare_images(project)
        return Outcome("", decide([on_run(Code.PASSED, "the project was built")], [Question.RUNS]))

    def _run(self, project: ComposeProject, style: Style, seed: int, steps: Mapping[Step, str]) -> Outcome:
        engine = self.engine
        expected = self.settings.messages
        record = project.paths.chaos / str(seed)
        run = WholeRun(
            engine, project, (), record, style.seconds, True, expected or 0, seed=seed, starts_nodes=True, style=style
        )
        printed: list[str] = []
        try:
            with redirect_progress(printed.append):
                start_cluster(
                    GlobalOptions(engine="docker"), {}, rollback=False, watcher=lambda _: run.watch_start(creates_file=False)
                )
            with run.record_schedule():
                run.execute()
        except (CommandFailed, TimedOut) as error:
            return describe_failed_start(error, printed, steps, run)
        except Interrupted as error:  # its text is about services that go on
            raise KeyboardInterrupt from error
        except EnvironmentFault as error:
            if engine.observe(self.project):
                own = f"If your containers have a name, port or subnet that the copy needs, run {format_command('down')}."
                error.hint = f"{own} Otherwise: {error.hint}"
            raise
        finally:
            run.cancel()
        checked = check_run(find_project_evidence(project, engine))
        file = summarize_file(checked.report)
        seen = run.gather_facts("crashed" if run.lost_nodes else "finished", 0)
        seen = add_end_of_file(replace(seen, findings=tuple(run.list_findings(seen, file, checked.evidence))), checked)
        report = conclude_run(checked, Request(expected, command=self.settings.command), test=seen, test_steps=steps)
        evidence = list(show_violation(run, report, checked.evidence, file, seen))
        if file.has_own_format and seen.turns.seen != file.unread_lines and report.conclusion.reason in _MISCOUNTS:
            evidence.append(f"The nodes wrote in {plural(seen.turns.seen, 'turn')}, and the file has {file.content}.")
        if report.conclusion.reason is Code.OLD_CODE:
            evidence.append(f"Each run begins with your {project.output.name}. If a run has changed it, reset it first.")
        if style.delays == "crossing":
            evidence.append(_DELAYED)
        summary = report.conclusion.clause.partition(";")[0]  # a PASS begins with the count
        fields = {"seed": seed, "messages": file.most_messages, "turns": seen.turns.seen, "tested_writes": seen.tested_writes}
        return Outcome("", report.conclusion, summary, evidence, fields)

    def _end_run(self, project: ComposeProject, outcome: Outcome) -> Outcome:
        """Move the record of the run to the user's project, and only then ask the nodes where they wait."""
        record = recorder.finish_run(self.engine, project)
        if record:
            target = store.create_run_directory(self.project.paths.runs, record.started)
            shutil.copytree(record.path, target, dirs_exist_ok=True)
            record = store.add_run(replace(record, path=target))
        is_paused = outcome.conclusion.reason in PAUSE_REASONS  # without --messages too: the lines show whether they are done
        waiting = list(show_waiting_nodes(self.engine, self.containers, project)) if is_paused else []
        if record:
            update_verdict(record.path, partial(_add_last_lines, outcome, waiting))
        return outcome._replace(record=record, evidence=[*waiting, *outcome.evidence])


def _add_last_lines(outcome: Outcome, waiting: Sequence[PagePart], verdict: RunVerdict) -> RunVerdict:
    """Store where the nodes wait, for the pages. A run that has ended before its check gets the result, and its evidence."""
    conclusion = outcome.conclusion
    shown = join_parts(["", *(waiting if verdict.conclusion else outcome.evidence)])
    lines = [("", line) for text in shown for line in text.splitlines()]
    if not verdict.conclusion:
        verdict = verdict.with_result(conclusion, "test", [{}])
    first, *others = conclusion.findings
    return replace(verdict, conclusion=conclusion._replace(findings=(replace(first, lines=(*first.lines, *lines)), *others)))


def describe_failed_start(
    error: VotesyncError, printed: Sequence[str], steps: Mapping[Step, str], run: WholeRun | None = None
) -> Outcome:
    """Return the outcome of a build or a start that has failed through the project, unless the test may be its cause."""
    finding = on_run(Code.FAILED_START, f"the project could not be {'started' if run else 'built'}")
    if run and run.excuse_crashes():
        finding = excuse_failure(on_run(Code.CRASH, "a node crashed at its start"), run.gather_facts("crashed", 0))
    quoted = (line for line in printed if line.startswith(("  build | ", "  compose | ")))
    return Outcome("", decide([finding], [Question.RUNS], steps), evidence=[*quoted, error.message])
