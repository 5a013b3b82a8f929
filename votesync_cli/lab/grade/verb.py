"""`votesync grade`: play the scenarios on clusters of anybody's node, and print the score card."""

from __future__ import annotations

import os
import shlex
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from typing import Annotated, Literal

import typer

from votesync_cli import completions
from votesync_cli.common import Common
from votesync_cli.flags import check_known
from votesync_cli.lab.grade.card import Card, Played
from votesync_cli.lab.grade.play import play_seeds
from votesync_cli.lab.grade.scenarios import SCENARIOS, scenarios_up_to
from votesync_cli.progress import say
from votesync_cli.project.project_files import write_file

CommandArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[COMMAND]", help="What starts a node of yours, in quotes if it has options; default: votesync's own node."
    ),
]


def grade(
    common: Common,
    node: CommandArgument = None,
    only: Annotated[
        Literal["calm", "rough", "cruel"] | None,
        typer.Option(help="Scenarios up to this level: nothing fails (calm), a node does (rough), more does (cruel)."),
    ] = None,
    scenario: Annotated[
        str | None, typer.Option(metavar="NAME", help="Only this one.", autocompletion=completions.listed(*SCENARIOS))
    ] = None,
    seed: Annotated[int | None, typer.Option(metavar="N", min=1, help="Only this one of the scenario's variants.")] = None,
    junit: Annotated[Path | None, typer.Option("--junit", metavar="FILE", help="Also write the grades as JUnit's XML.")] = None,
) -> Card:
    """Grade a node: play scenarios from calm to cruel, and tell which promises it keeps, and what breaks the others.

    Each run is a new cluster of three local processes (containers on Windows, or with --engine docker).
    The exit code is 1 if a promise is broken.

    Examples:
      votesync grade python my_node.py --only calm    for the first evening
      votesync grade python my_node.py                all, in about three minutes
      votesync grade python my_node.py --scenario dead-node --seed 2
    """
    names = [scenario] if scenario is not None else list(scenarios_up_to(only))
    check_known("scenario", names, SCENARIOS)
    runs = [(name, [seed] if seed else range(1, SCENARIOS[name].seeds + 1)) for name in names]
    command = node[0] if node and len(node) == 1 else shlex.join(node or ()) or None
    card = Card(command, tuple(play_all(command, runs, common.engine)))
    if junit is not None:
        write_file(junit, card.junit())
    return card


def play_all(command: str | None, runs: Sequence[tuple[str, Sequence[int]]], engine: str | None) -> list[Played]:
    """Play scenarios with these seeds, as many at a time as there are processors. Progress goes to stderr.

    Raises: VotesyncError.
    """
    stop, done, of = threading.Event(), count(1), sum(len(seeds) for _, seeds in runs)

    def scenario(name: str, seeds: Sequence[int]) -> Iterator[Played]:
        for place, played in enumerate(play_seeds(command, name, seeds, engine, stop), 1):
            became = f"breaks {', '.join(played.broken)}" if played.broken else "ok"
            say(f"{next(done):>3} of {of}  {name}, seed {played.seed}: {became}")
            yield played
            if played.is_stuck:  # it would take as long with the next seed, and tell the same
                for _ in seeds[place:]:
                    next(done)
                return

    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        running = [pool.submit(lambda *run: list(scenario(*run)), name, seeds) for name, seeds in runs]
        try:
            return [played for one in running for played in one.result()]
        finally:
            stop.set()
