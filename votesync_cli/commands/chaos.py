"""`votesync chaos`: inject seeded random faults under load, heal them, wait for the cluster, and verify the file."""

import secrets
import sys
from collections.abc import Sequence
from dataclasses import asdict
from typing import Annotated

import typer

from node_runtime.protocol.messages import MAX_NODES
from votesync_cli.chaos.plan import CHAOS_KINDS, DEFAULT_KINDS, draw_chaos_plan, schedule_table
from votesync_cli.chaos.results import ChaosResult
from votesync_cli.chaos.slow.plan import SLOW_KIND, draw_delays
from votesync_cli.cluster.engines.context import compose_file_path, read_project
from votesync_cli.commands import completions
from votesync_cli.commands.options import MessagesOption, parse_duration_option
from votesync_cli.commands.typer_adapter import print_error
from votesync_cli.errors import UsageError, reserve_exit_code_for_fail
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.chaos import run_chaos
from votesync_cli.operations.chaos_setup import DEFAULT_SECONDS, ChaosSettings, StartFailed
from votesync_cli.operations.verification import verify_run
from votesync_cli.output.advice import format_command_line
from votesync_cli.result import CommandResult, Table, plural
from votesync_cli.verify.decision import decide
from votesync_cli.verify.finding import Code, Question, on_run
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.result.judge import excuse_failure
from votesync_cli.verify.verdict import Report
lazy from votesync_cli.views.page import render_page_text

SeedOption = Annotated[int | None, typer.Option("--seed", metavar="N", help="Repeat the faults of an earlier run.")]
LengthOption = Annotated[
    float, typer.Option("--for", metavar="DURATION", parser=parse_duration_option, help="How long to inject faults.")
]
KindsOption = Annotated[
    str | None,
    typer.Option(
        "--kinds",
        metavar="A,B,…",
        help=f"Inject only these faults: {', '.join(CHAOS_KINDS)}. The kind client kills and restarts a client. "
        f"The kind {SLOW_KIND}, which cannot be combined with others, slows down the writes of your own nodes: "
        "see docs/guides/chaos.md.",
        autocompletion=completions.from_choices(*CHAOS_KINDS, SLOW_KIND),
    ),
]
NodesOption = Annotated[
    int | None,
    typer.Option("--nodes", "-N", metavar="N", min=1, max=MAX_NODES, help="Number of nodes, if a cluster has to be started."),
]
DrainOption = Annotated[
    float,
    typer.Option(
        "--drain", metavar="DURATION", parser=parse_duration_option, help="How long the cluster may take to recover afterwards."
    ),
]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Only print the schedule.")]
FreshOption = Annotated[bool, typer.Option("--fresh", help="Build and start over first, as `up --fresh` does.")]


@reserve_exit_code_for_fail()
def chaos(
    global_options: GlobalOptions,
    seed: SeedOption = None,
    for_: LengthOption = DEFAULT_SECONDS,
    kinds: KindsOption = None,
    nodes: NodesOption = None,
    drain: DrainOption = 60.0,
    dry_run: DryRunOption = False,
    fresh: FreshOption = False,
    messages: MessagesOption = None,
) -> ChaosResult | Report | CommandResult:
    """Inject random faults into a cluster under load, heal them, then verify the file.

    If the project is not running, it tries to start it first. In a directory without a project, it creates one, as `up` does.
    The exit code is 0 for PASS, 1 for FAIL and 3 for INCONCLUSIVE.

    Examples:
      votesync chaos --for 30s --seed 7    the same faults every time
      votesync chaos --kinds slow          do two of your nodes write at once?
    """
    fault_kinds = _parse_kinds(kinds)
    if seed is None:
        seed = secrets.randbelow(2**32)
    if dry_run:
        count = nodes or 5
        if not nodes and compose_file_path(global_options).exists():
            count = len(read_project(global_options).nodes)
        return _show_schedule(seed, for_, count, fault_kinds)
    is_terminal = sys.stdout.isatty() and not global_options.json
    settings = ChaosSettings(seed, for_, drain, fault_kinds, bool(kinds), nodes, is_terminal, render_page_text, fresh, messages)
    try:
        return run_chaos(global_options, settings)
    except StartFailed as error:
        print_error(error)
        if error.test is None:
            return verify_run(global_options, read_project(global_options))
        finding = excuse_failure(on_run(Code.CRASH, "a node crashed while the project was started"), error.test)
        option = " --fresh" if fresh and not error.test.crash_remedy else ""
        again = format_command_line(f"chaos {settings.format_options()}{option}")
        step = format_next_step("Correct that, and test again:", again)
        conclusion = decide([finding], [Question.RUNS], {finding.code.step: step})
        return CommandResult(conclusion.page, [conclusion.to_json()], conclusion.result.exit_code)


def _show_schedule(seed: int, seconds: float, nodes: int, kinds: Sequence[str]) -> CommandResult:
    if SLOW_KIND in kinds:
        delays = draw_delays(seed, nodes)
        table = Table(("delay", "target", "for"), tuple((each.kind, each.target, f"{each.lasts:g} s") for each in delays))
        return CommandResult((f"Seed {seed}: between these, each write is delayed briefly.", table), list(map(asdict, delays)))
    steps = draw_chaos_plan(seed, seconds, nodes, nodes, kinds)
    return CommandResult((f"Seed {seed}: {plural(len(steps), 'fault')}.", schedule_table(steps)), list(map(asdict, steps)))


def _parse_kinds(text: str | None) -> tuple[str, ...]:
    if text is None:
        return DEFAULT_KINDS
    kinds = tuple(dict.fromkeys(part.strip() for part in text.split(",")))
    if kinds != (SLOW_KIND,) and not set(kinds) <= set(CHAOS_KINDS):
        raise UsageError(
            f"--kinds cannot be {text!r}.", f"It must be {SLOW_KIND} alone, or a list of {', '.join(CHAOS_KINDS)}."
        )
    return kinds
