"""`votesync grade`: check the contract, play the scenarios on clusters of a custom node, and print the score card."""

import contextlib
import shlex
import tempfile
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Literal, NamedTuple

import typer

from votesync_cli.cluster.engines.context import compose_sources
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.cluster.project.spec import MAX_CUSTOM_NODES
from votesync_cli.commands import completions
from votesync_cli.commands.options import check_known, output_option, parse_timeout
from votesync_cli.errors import Inconclusive, check_range
from votesync_cli.evidence.reading.locate import find_runs_directory
from votesync_cli.global_options import GlobalOptions
from votesync_cli.grading.grade.absent_nodes import check_consensus
from votesync_cli.grading.grade.card import CONTRACT, ScenarioResult, ScoreCard
from votesync_cli.grading.grade.card_output import CardOutput
from votesync_cli.grading.grade.contract import ContractResult, check_contract
from votesync_cli.grading.grade.judge import Grade, PromiseGrade
from votesync_cli.grading.grade.play import play_scenario
from votesync_cli.grading.grade.promises import PROMISES
from votesync_cli.grading.grade.retry import retry_run
from votesync_cli.grading.grade.run_store import RunStore
from votesync_cli.grading.grade.scenarios import SCENARIOS, select_scenarios
from votesync_cli.grading.grade.setup import DEFAULT_NODES, DEFAULT_TIMEOUT, GradeSetup
from votesync_cli.lab.capacity import measure_capacity
from votesync_cli.output.advice import format_command, quote_word
from votesync_cli.output.progress import print_progress
from votesync_cli.support.system import treat_termination_as_interrupt

MIN_NODES = 3  # fewer have no minority that may fail
MAX_REPEAT = 1000

CommandArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[COMMAND]", help="Command that starts your node, in quotes if it has options; default: votesync's own node."
    ),
]
LevelOption = Annotated[
    Literal["calm", "rough", "cruel"] | None,
    typer.Option(help="Play scenarios up to this level: no failures (calm), one node fails (rough), or worse (cruel)."),
]
ScenarioOption = Annotated[
    str | None,
    typer.Option(metavar="NAME", help="Play only this scenario.", autocompletion=completions.from_choices(*SCENARIOS)),
]
SeedOption = Annotated[
    int | None,
    typer.Option(
        metavar="N", min=1, help="Play only this variant of each scenario, which decides, for example, which node fails."
    ),
]
NodesOption = Annotated[
    int, typer.Option("--nodes", "-N", metavar="N", help=f"Number of nodes, {MIN_NODES} to {MAX_CUSTOM_NODES}.")
]
TimeoutOption = Annotated[
    float,
    typer.Option(
        metavar="SECONDS", parser=parse_timeout, help="How long clients wait for an answer, and how long partitions last."
    ),
]
RepeatOption = Annotated[int, typer.Option(metavar="N", help="Play each run N times, to find bugs that show only rarely.")]
JunitOption = Annotated[
    Path | None, output_option("--junit", kind="a JUnit report", help="Also write the grades as JUnit XML.")
]


class PlannedRun(NamedTuple):
    """A scenario with one of its seeds."""

    scenario: str
    seed: int


def grade(
    global_options: GlobalOptions,
    node: CommandArgument = None,
    only: LevelOption = None,
    scenario: ScenarioOption = None,
    seed: SeedOption = None,
    nodes: NodesOption = DEFAULT_NODES,
    timeout: TimeoutOption = DEFAULT_TIMEOUT,
    repeat: RepeatOption = 1,
    junit: JunitOption = None,
) -> CardOutput:
    """Grade a node: check the contract, play increasingly hard scenarios, and show which promises it keeps or breaks.

    Each run is a new cluster of local processes (containers on Windows, or with --engine docker). For each broken promise,
    the simplest run that breaks it is recorded: see `votesync runs`. The exit code is 1 if a promise or the contract is broken.
    After Ctrl-C or SIGTERM, the finished runs are reported.

    The contract says how a node is started and how it answers clients: see docs/reference/node-contract.md.

    Examples:
      votesync grade python my_node.py --only calm    the easiest scenarios
      votesync grade python my_node.py                all, in about five minutes
      votesync grade python my_node.py --nodes 5 --timeout 30
      votesync grade python my_node.py --scenario twins --repeat 100
    """
    names = select_scenarios(only, scenario)
    check_known("scenario", names, SCENARIOS)
    check_range("--nodes", nodes, MIN_NODES, MAX_CUSTOM_NODES)
    check_range("--timeout", timeout, 1, 3600)
    check_range("--repeat", repeat, 1, MAX_REPEAT)
    command = node[0] if node and len(node) == 1 else shlex.join(node or ())
    setup = GradeSetup(command or None, global_options.engine, nodes, timeout, repeat, counts_line_faults=scenario is not None)
    runs_directory = find_runs_directory(compose_sources(global_options))
    card = ScoreCard(setup, (), runs_left=max(1, len(plan_runs(setup, names, seed))))

    def update_card(latest: ScoreCard) -> None:
        nonlocal card
        card = latest
        if junit is not None:  # each time, so that it survives even SIGKILL
            write_file(junit, CardOutput(card).to_junit())

    with treat_termination_as_interrupt(), tempfile.TemporaryDirectory(prefix="votesync-grade-") as scratch:
        runs = RunStore(Path(scratch))
        update_card(card)
        with contextlib.suppress(KeyboardInterrupt):  # the card says how many runs are left
            _grade(setup, names, seed, runs, update_card)
        update_card(card)  # the signal may have come while the file was being written
        return CardOutput(runs.keep(card, runs_directory))


def _grade(
    setup: GradeSetup, names: Sequence[str], seed: int | None, runs: RunStore, report: Callable[[ScoreCard], None]
) -> None:
    """Check the contract and play the scenarios. Call `report` with the card so far after each step."""
    checked = ContractResult(setup)
    notes: list[str] = []
    if setup.command is None:
        example = format_command(f"grade {quote_word('python node.py')}")
        print_progress(f"Grading votesync's own node. To grade yours, give the command that starts it, as in {example}.")
    else:
        print_progress("Checking the contract …")
        name = "The check of the contract"
        checked = retry_run(lambda: check_contract(setup, runs), name, notes, ContractResult.is_unsettled)
    breaches = tuple(breach.failure_report for breach in checked.breaches)
    if not checked.can_play:
        report(ScoreCard(checked.setup, (_contract_failure_as_run(checked),), breaches, has_started=checked.has_started))
        return
    for breach in breaches:
        print_progress(f"The contract is not kept: {breach.what}.")
    plan = plan_runs(checked.setup, names, seed)
    if not plan:
        reason = "The text protocol cannot express" if setup.command else "Only a node of your own can play"
        raise Inconclusive(f"{reason} the scenario {names[0]}.", "Choose another one with --scenario.")
    notes += checked.notes
    card = ScoreCard(checked.setup, (), breaches, tuple(notes), runs_left=len(plan), peer_messages=checked.peer_messages)
    play_all(card, plan, runs, report)


def _contract_failure_as_run(checked: ContractResult) -> ScenarioResult:
    """Return a failed contract check as a run, so that programs find the promise that it broke."""
    broken = {breach.promise: PromiseGrade(breach.promise, Grade.BROKEN, breach.failure_report) for breach in checked.breaches}
    reason = "no scenario was played, because the check of the contract failed"
    findings = tuple(broken.get(promise, PromiseGrade(promise, Grade.NOT_EXERCISED, reason=reason)) for promise in PROMISES)
    return ScenarioResult(CONTRACT, 1, findings, messages=checked.messages, run=checked.run)


def plan_runs(setup: GradeSetup, names: Sequence[str], seed: int | None) -> list[PlannedRun]:
    """Return the runs in the order in which they start: every scenario once, before any is played again."""
    playable = [name for name in names if SCENARIOS[name].is_playable(setup)]
    runs: list[PlannedRun] = []
    for name in playable:
        seeds = [seed] if seed else SCENARIOS[name].seeds_for(setup)
        runs += [PlannedRun(name, number) for number in seeds]
    return sorted(runs, key=lambda run: run.seed) * setup.repeat


def play_all(card: ScoreCard, plan: Sequence[PlannedRun], runs: RunStore, report: Callable[[ScoreCard], None]) -> None:
    """Play the runs, as many at a time as processors and memory allow. Add each to the card, and `report` the card.

    Progress goes to stderr. Raises: VotesyncError.
    """
    setup = card.setup
    stop = threading.Event()
    stuck: set[str] = set()

    def play(run: PlannedRun) -> ScenarioResult | None:
        if stop.is_set() or run.scenario in stuck:  # another seed would wait just as long and show the same
            return None
        played = play_scenario(setup, run.scenario, run.seed, stop, runs)
        if played.is_stuck:
            stuck.add(run.scenario)
        return played if setup.counts_line_faults else played.discount_line_faults()

    report(card)
    with ThreadPoolExecutor(measure_capacity().count_clusters(setup.nodes, setup.node_memory)) as pool:
        try:
            for number, task in enumerate(as_completed([pool.submit(play, run) for run in plan]), 1):
                card = replace(card, runs_left=max(1, len(plan) - number))  # `check_consensus` may play more
                played = task.result()
                if played is not None:
                    card = replace(card, played=tuple(sorted([*card.played, played], key=_position_on_card)))
                    report(card)
                    print_progress(f"{number:>3} of {len(plan)}  {played.scenario}, seed {played.seed}: {played.outcome}")
        finally:
            stop.set()
    report(replace(check_consensus(card), runs_left=0))


def _position_on_card(played: ScenarioResult) -> tuple[int, int]:
    return list(SCENARIOS).index(played.scenario), played.seed
