"""`votesync compare`: run several node implementations under the same load and in the same scenarios."""

import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated

import typer

from votesync_cli.cluster.project.compose.file import template_file
from votesync_cli.commands import completions
from votesync_cli.commands.options import check_known, output_option
from votesync_cli.errors import TimedOut, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.grading.compare import page
from votesync_cli.grading.compare.contenders import list_contenders
from votesync_cli.grading.compare.measure import measure_cost
from votesync_cli.grading.compare.results import Comparison, Contender, ContenderResult, Cost
from votesync_cli.grading.grade.card import ScenarioResult
from votesync_cli.grading.grade.play import play_scenario
from votesync_cli.grading.grade.scenarios import SCENARIOS
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.lab.capacity import measure_capacity
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.views.timeline.building import save_page

_PARALLEL_CLUSTERS = 6
DEFAULT_SCENARIOS = ("all-at-once", "equal-times", "dead-node", "frozen-node", "restart", "minority-cut", "loss", "duplicates")

ProgramsArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="NODE...", help='Python files, or commands that start a node: "python my_node.py".', show_default=False
    ),
]
NodesOption = Annotated[int, typer.Option("--nodes", metavar="N", help="Number of nodes of each cluster.")]
MessagesOption = Annotated[
    int, typer.Option("--messages", metavar="N", help="Messages per client while traffic and waiting times are measured.")
]
ScenarioOption = Annotated[
    list[str] | None,
    typer.Option(
        "--scenario",
        metavar="NAME",
        help="Only this scenario of `votesync grade`; may be repeated.",
        autocompletion=completions.from_choices(*SCENARIOS),
    ),
]
HtmlOption = Annotated[Path | None, output_option("--html", kind="an HTML page", help="Also write a page with plots.")]


def compare(
    global_options: GlobalOptions,
    programs: ProgramsArgument,
    nodes: NodesOption = 5,
    messages: MessagesOption = 100,
    scenario: ScenarioOption = None,
    html: HtmlOption = None,
) -> Comparison:
    """Compare your own nodes with votesync's: their network traffic, how long clients wait, and which faults they survive.

    Every node gets the same load, and plays the same scenarios of `votesync grade`, on clusters of local processes
    (containers on Windows, or with --engine docker). Comparing five node programs takes about four minutes.

    Examples:
      votesync compare examples/nodes/*.py
      votesync compare "python my_node.py" --html compare.html
    """
    names = scenario or DEFAULT_SCENARIOS
    check_known("scenario", names, SCENARIOS)
    entrants = list_contenders(programs)
    costs = [_measure_cost(contender, nodes, messages, global_options.engine) for contender in entrants]
    runs = _play_all(entrants, names, global_options.engine)
    result = Comparison(nodes, messages, tuple(map(ContenderResult, entrants, costs, runs, strict=False)))
    if html is not None:
        template = template_file("compare.html.j2").read_text(encoding="utf-8")
        style = template_file("report.css").read_text(encoding="utf-8")
        save_page(html, [page.render_html(result, template, style)])
    return result


def _measure_cost(contender: Contender, nodes: int, messages: int, engine: str | None) -> Cost:
    """Measure one node. This is timed, so nothing else may run in parallel."""
    print_progress(f"Measuring {contender.name}.")
    try:
        return measure_cost(contender, nodes, messages, engine)
    except TimedOut:
        log_suppressed_error()
        print_progress(f"{contender.name} stopped: not all messages were acknowledged.")
        return Cost(0)


def _play_all(entrants: Sequence[Contender], names: Sequence[str], engine: str | None) -> Iterator[tuple[ScenarioResult, ...]]:
    """Yield the runs of each contender. Scenarios are played in parallel, since they mostly wait."""
    print_progress(f"Playing {', '.join(names)}.")
    stop = threading.Event()
    clusters = min(_PARALLEL_CLUSTERS, measure_capacity().count_clusters_in_memory(GradeSetup().nodes))
    with ThreadPoolExecutor(clusters) as pool:
        tasks = [[pool.submit(_play, contender, name, engine, stop) for name in names] for contender in entrants]
        try:
            for contender_tasks in tasks:
                yield tuple(task.result() for task in contender_tasks)
        finally:
            stop.set()  # after Ctrl-C, end the running scenarios cleanly and skip the rest


def _play(contender: Contender, name: str, engine: str | None, stop: threading.Event) -> ScenarioResult:
    """Return the first run of a scenario that breaks a promise, or else one that exercised it; without findings if none ran."""
    setup = GradeSetup(contender.node, engine)
    played = ScenarioResult(name, 1, ())
    try:
        for seed in SCENARIOS[name].seeds_for(setup):
            if played.broken or stop.is_set():
                break
            latest = play_scenario(setup, name, seed, stop)
            if latest.broken or not latest.proves_nothing or not played.findings:
                played = latest
    except VotesyncError as error:
        print_progress(f"{contender.name} cannot play {name}: {error.message}")
    return played
