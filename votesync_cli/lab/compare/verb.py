"""`votesync compare`: several programs as nodes, under the same load and in the same scenarios."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated

import typer

from votesync_cli import completions
from votesync_cli.actions.pages import save_page
from votesync_cli.common import Common
from votesync_cli.errors import TimedOut, VotesyncError
from votesync_cli.flags import check_known
from votesync_cli.lab.compare import page
from votesync_cli.lab.compare.contenders import contenders
from votesync_cli.lab.compare.measure import measure
from votesync_cli.lab.compare.results import Comparison, Contender, ContenderResult, Cost
from votesync_cli.lab.grade.card import Played
from votesync_cli.lab.grade.play import play_scenario
from votesync_cli.lab.grade.scenarios import SCENARIOS
from votesync_cli.lab.grade.setup import Setup
from votesync_cli.progress import say
from votesync_cli.project.compose_file import template_file

_AT_ONCE = 6  # clusters
USUAL_SCENARIOS = ("all-at-once", "equal-times", "dead-node", "frozen-node", "restart", "minority-cut", "loss", "duplicates")

ProgramsArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="NODE...", help='Python files, or commands that start a node: "python my_node.py".', show_default=False
    ),
]
CountOption = Annotated[int, typer.Option("--nodes", metavar="N", help="Number of nodes of each cluster.")]
LoadOption = Annotated[
    int, typer.Option("--messages", metavar="N", help="Messages of each client while the costs are measured.")
]
ScenarioOption = Annotated[
    list[str] | None,
    typer.Option(
        "--scenario",
        metavar="NAME",
        help="Only this scenario of `votesync grade`; may be repeated.",
        autocompletion=completions.listed(*SCENARIOS),
    ),
]
PlotsOption = Annotated[Path | None, typer.Option("--html", metavar="FILE", help="Also write a page with plots.")]


def compare(
    common: Common,
    programs: ProgramsArgument,
    nodes: CountOption = 5,
    messages: LoadOption = 100,
    scenario: ScenarioOption = None,
    html: PlotsOption = None,
) -> Comparison:
    """Compare nodes of your own with votesync's: what an entry costs, how long clients wait, and what each node survives.

    Every node gets the same load, and plays the same scenarios of `votesync grade`, on clusters of local processes
    (containers on Windows, or with --engine docker). With five programs, it takes about four minutes.

    Examples:
      votesync compare examples/nodes/*.py
      votesync compare "python my_node.py" --html compare.html
    """
    names = scenario or USUAL_SCENARIOS
    check_known("scenario", names, SCENARIOS)
    entrants = contenders(programs)
    costs = [_measured(one, nodes, messages, common.engine) for one in entrants]
    result = Comparison(nodes, messages, tuple(map(ContenderResult, entrants, costs, _played(entrants, names, common.engine))))
    if html is not None:
        template, style = (template_file(name).read_text(encoding="utf-8") for name in ("compare.html.j2", "report.css"))
        save_page(html, [page.html(result, template, style)])
    return result


def _measured(contender: Contender, nodes: int, messages: int, engine: str | None) -> Cost:
    """One program at a time, since it is timed."""
    say(f"Measuring {contender.name}.")
    try:
        return measure(contender, nodes, messages, engine)
    except TimedOut:
        say(f"{contender.name} stopped: not all messages were acknowledged.")
        return Cost(0)


def _played(entrants: Sequence[Contender], names: Sequence[str], engine: str | None) -> Iterator[tuple[Played, ...]]:
    """The scenarios of each program, many at once, since they mostly wait."""
    say(f"Playing {', '.join(names)}.")
    over = threading.Event()
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        tasks = [[pool.submit(_play, one, name, engine, over) for name in names] for one in entrants]
        try:
            yield from (tuple(task.result() for task in those) for those in tasks)
        finally:
            over.set()  # after Ctrl-C, only what is being played ends in order


def _play(contender: Contender, name: str, engine: str | None, over: threading.Event) -> Played:
    """The first run of a scenario that breaks a promise, or the last one; without findings where this node cannot play it."""
    setup = Setup(contender.node, engine)
    played = Played(name, 1, ())
    try:
        for seed in SCENARIOS[name].seeds_for(setup):
            if played.broken or over.is_set():
                break
            played = play_scenario(setup, name, seed, over)
    except VotesyncError as error:
        say(f"{contender.name} cannot play {name}: {error.message}")
    return played
