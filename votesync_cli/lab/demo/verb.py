"""`votesync demo`: scenarios for a class, narrated, on a real cluster that is gone afterwards."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import signal
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from node_runtime import platform
from votesync_cli import completions
from votesync_cli.common import Common
from votesync_cli.engines.choice import connect_docker
from votesync_cli.errors import Interrupted, VotesyncError
from votesync_cli.flags import check_known
from votesync_cli.lab.demo.scenarios import DEMOS
from votesync_cli.progress import say
from votesync_cli.project.services import OUTPUT
from votesync_cli.project.spec import DEFAULT_BASE_IMAGE
from votesync_cli.result import Answer, Table

NamesArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[SCENARIO]...", help="Scenarios to play; default: list them.", autocompletion=completions.listed(*DEMOS)
    ),
]
AutoOption = Annotated[bool, typer.Option("--auto", help="Do not wait for Enter between the steps.")]
DirectoryOption = Annotated[
    Path | None,
    typer.Option("--directory", metavar="DIR", help="Directory to use and keep; default: a temporary one."),
]


def demo(common: Common, names: NamesArgument = None, auto: AutoOption = False, directory: DirectoryOption = None) -> Answer:
    """Show a vote, a dead leader or a split brain to a class, step by step, on a real cluster that is removed at the end.

    Each step says what is about to happen, and which command does it. Press Enter to run it. The cluster runs as local
    processes (on Windows: containers) unless --engine says otherwise, and disturbs no other one.

    Examples:
      votesync demo                     list the scenarios
      votesync demo dead-leader         the leader dies, and the others go on
      votesync demo vote retry --auto   two of them, without waiting for Enter
    """
    if not names:
        rows = [{"scenario": name, "summary": scenario.summary} for name, scenario in DEMOS.items()]
        table = Table(("scenario", "what it shows"), tuple((row["scenario"], row["summary"]) for row in rows))
        return Answer((table, "", "Play one: votesync demo dead-leader"), rows)
    check_known("scenario", names, DEMOS)
    played = _play(common, list(dict.fromkeys(names)), auto=auto, kept=directory)
    after = _next(names[-1], common.engine)
    return Answer((f"Next: {after}",) if directory is None else _kept(directory.resolve(), after), played)


def _play(common: Common, names: Sequence[str], *, auto: bool, kept: Path | None) -> list[dict[str, object]]:
    """Play scenarios in a directory that is removed, or in one that is `kept`; a row for each step.

    Raises: VotesyncError where a step fails, Interrupted. The cluster is gone by then.
    """
    from votesync_cli.lab.demo.player import DemoPlayer

    _settle_environment(common)
    for number in platform.ENDINGS:  # a closed terminal ends the demo as Ctrl-C does; a shell's background ignores that
        signal.signal(number, signal.default_int_handler)
    engine = _engine(common)
    with (
        contextlib.nullcontext(kept)
        if kept
        else tempfile.TemporaryDirectory(prefix="demo-", ignore_cleanup_errors=True) as place
    ):
        directory = Path(place).resolve()  # its name is that of the project
        directory.mkdir(parents=True, exist_ok=True)
        pauses = not auto and not common.json and sys.stdin.isatty() and sys.stdout.isatty()
        player = DemoPlayer(common, directory, pauses=pauses)
        try:
            player.play(names, engine, fresh=kept is not None)
        except KeyboardInterrupt:
            raise Interrupted("The demo was ended, and its cluster is removed.", "") from None
        finally:
            if player.is_up or kept is None:
                player.down(shown=kept is not None)
        return player.rows


def _settle_environment(common: Common) -> None:
    """What the commands find in their environment: how to look, and no other project's name."""
    os.environ.pop("COMPOSE_PROJECT_NAME", None)
    os.environ |= {"VOTESYNC_PLAIN": "1"} if common.plain else {}
    os.environ |= {"NO_COLOR": "1"} if common.no_color else {}


def _engine(common: Common) -> str:
    """The engine to play on. `auto` is docker if it can start at once, without pulling an image."""
    if not platform.IS_POSIX and common.engine in {None, "auto"}:
        return "docker"
    if common.engine != "auto":
        return common.engine or "local"
    base = os.environ.get("VOTESYNC_BASE_IMAGE") or DEFAULT_BASE_IMAGE
    try:
        with contextlib.closing(connect_docker()) as engine:
            if engine.has_image(base):
                return "docker"
        why = f"The image {base} is not on this machine (docker pull {base})."
    except VotesyncError as error:
        why = error.message
    say(f"Using local processes instead of Docker: {why}")
    return "local"


def _next(name: str, engine: str | None) -> str:
    """The command that plays the scenario after this one, on the engine that was asked for; after the last, the first."""
    names = list(DEMOS)
    return f"votesync demo {names[(names.index(name) + 1) % len(names)]}" + (f" --engine {engine}" if engine else "")


def _kept(directory: Path, after: str) -> tuple[str, ...]:
    """Where the result is, and what to try next; the lines can be pasted."""
    program = Path(sys.executable).with_name("votesync")
    is_found = not platform.IS_POSIX or shutil.which("votesync") == str(program)
    lines = [
        *([] if directory == Path.cwd() else [f"cd {platform.quoted(str(directory))}"]),
        *([] if is_found else [f"export PATH={shlex.quote(str(program.parent))}:$PATH"]),
        "votesync verify --self-test              # damage copies of the file and see what catches each",
        "votesync up --messages 2000 --rate 20    # the same five nodes go on where they stopped",
        "votesync top                             # all of it on one screen; break something meanwhile",
        f"{after:<40} # the next scenario",
    ]
    return "", f"The result is {directory / 'shared_data' / OUTPUT}", "Try next:", *(f"  {line}" for line in lines)
