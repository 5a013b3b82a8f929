"""`votesync demo`: narrated scenarios for a class, on a real cluster that is removed afterwards."""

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
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.engines.context import find_base_image
from votesync_cli.cluster.engines.selection import connect_docker
from votesync_cli.cluster.project.services import OUTPUT_FILE
from votesync_cli.cluster.project.spec import BASE_IMAGE_VARIABLE, DEFAULT_BASE_IMAGE
from votesync_cli.commands import completions
from votesync_cli.commands.options import check_known
from votesync_cli.demo.scenarios import SCENARIOS
from votesync_cli.errors import CommandFailed, Interrupted, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.progress import print_progress
from votesync_cli.result import CommandResult, Table
from votesync_cli.support import system
lazy from votesync_cli.demo.player import DemoPlayer

NamesArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[SCENARIO]...",
        help="Scenarios to play; default: list them.",
        autocompletion=completions.from_choices(*SCENARIOS),
    ),
]
AutoOption = Annotated[bool, typer.Option("--auto", help="Do not wait for Enter between the steps.")]
DirectoryOption = Annotated[
    Path | None,
    typer.Option("--directory", metavar="DIR", help="Directory to use and keep; default: a temporary one."),
]


def demo(
    global_options: GlobalOptions, names: NamesArgument = None, auto: AutoOption = False, directory: DirectoryOption = None
) -> CommandResult:
    """Show a vote, a dead leader or a split brain to a class, step by step, on a real cluster that is removed at the end.

    Each step says what is about to happen, and which command does it. Press Enter to run it. The cluster runs as local
    processes (on Windows: containers) unless --engine says otherwise, and does not affect other clusters.

    Examples:
      votesync demo                     list the scenarios
      votesync demo dead-leader         the leader dies, and the others continue
      votesync demo vote retry --auto   two of them, without waiting for Enter
    """
    if not names:
        rows = [{"scenario": name, "summary": scenario.summary} for name, scenario in SCENARIOS.items()]
        table = Table(("scenario", "what it shows"), tuple((row["scenario"], row["summary"]) for row in rows))
        return CommandResult((table, "", "Play one: votesync demo dead-leader"), rows)
    check_known("scenario", names, SCENARIOS)
    rows_played = _play(global_options, list(dict.fromkeys(names)), auto=auto, kept=directory)
    next_command = _next_command(names[-1], global_options.engine)
    if directory is None:
        return CommandResult((f"Next: {next_command}",), rows_played)
    return CommandResult(_describe_kept_directory(directory.resolve(), next_command), rows_played)


def _interrupt_unless_ending(*_: object) -> None:
    """Raise KeyboardInterrupt, unless the demo is already ending. A second one would keep it from removing its cluster."""
    if not isinstance(sys.exception(), (KeyboardInterrupt, Interrupted)):
        raise KeyboardInterrupt


def _play(global_options: GlobalOptions, names: Sequence[str], *, auto: bool, kept: Path | None) -> list[dict[str, object]]:
    """Play scenarios in the directory `kept`, or in a temporary one. Return a row for each step.

    Raises: VotesyncError if a step fails; Interrupted. In both cases the cluster has been removed.
    """
    _prepare_environment(global_options, kept)
    # Closing the terminal ends the demo like Ctrl-C. SIGINT is set too, since a shell ignores it for background
    # jobs.
    for number in platform.STOP_SIGNALS:
        signal.signal(number, _interrupt_unless_ending)
    engine = _choose_engine(global_options)
    with contextlib.ExitStack() as stack:
        path = kept or stack.enter_context(tempfile.TemporaryDirectory(prefix="demo-", ignore_cleanup_errors=True))
        directory = Path(path).resolve()  # the project is named after it
        directory.mkdir(parents=True, exist_ok=True)
        pauses = not auto and not global_options.json and sys.stdin.isatty() and sys.stdout.isatty()
        player = DemoPlayer(global_options, directory, pauses=pauses)
        try:
            player.play(names, engine, fresh=kept is not None)
        except KeyboardInterrupt:
            raise Interrupted("The demo was ended, and its cluster is removed.", "") from None
        except CommandFailed as error:
            if kept is not None and directory != Path.cwd():  # the failed command's advice is meant for its own directory
                error.hint += f" To act on the demo's project, first run: cd {system.shell_quote(str(directory))}"
            raise
        finally:
            if player.is_up or kept is None:
                player.down(show_output=kept is not None)
        return player.rows


def _prepare_environment(global_options: GlobalOptions, kept: Path | None) -> None:
    """Set the environment for the demo's commands: pass on the output options and the base image, but no project's name."""
    os.environ.pop("COMPOSE_PROJECT_NAME", None)
    base = find_base_image(global_options)
    if base != DEFAULT_BASE_IMAGE and not (kept and (kept / ".env").exists()):
        os.environ[BASE_IMAGE_VARIABLE] = base  # it may be from the `.env` here, which the demo's directory does not see
    if global_options.plain:
        os.environ["VOTESYNC_PLAIN"] = "1"
    if global_options.no_color:
        os.environ["NO_COLOR"] = "1"


def _choose_engine(global_options: GlobalOptions) -> str:
    """Return the engine to play on. `auto` means docker if that can start at once, without pulling an image."""
    if not platform.IS_POSIX and global_options.engine in {None, "auto"}:
        return "docker"
    if global_options.engine != "auto":
        return global_options.engine or "local"
    base = find_base_image(global_options)
    try:
        with contextlib.closing(connect_docker()) as engine:
            if engine.has_image(base):
                return "docker"
        reason = f"The image {base} is not on this machine (docker pull {base})."
    except VotesyncError as error:
        reason = error.message
    print_progress(f"Using local processes instead of Docker: {reason}")
    return "local"


def _next_command(name: str, engine: str | None) -> str:
    """Return the command that plays the next scenario on the same engine. The first one follows the last."""
    names = list(SCENARIOS)
    following = names[(names.index(name) + 1) % len(names)]
    engine_flag = f" --engine {engine}" if engine else ""
    return f"votesync demo {following}{engine_flag}"


def _describe_kept_directory(directory: Path, next_command: str) -> tuple[str, ...]:
    """Return lines that say where the result is, and commands to try next that can be pasted."""
    program = Path(sys.executable).with_name("votesync")
    is_on_path = not platform.IS_POSIX or shutil.which("votesync") == str(program)
    lines = []
    if directory != Path.cwd():
        lines.append(f"cd {system.shell_quote(str(directory))}")
    if not is_on_path:
        lines.append(f"export PATH={shlex.quote(str(program.parent))}:$PATH")
    lines += [
        "votesync up --messages 2000 --rate 20    # the same nodes continue the file",
        "votesync top                             # watch them, and break something",
        f"{next_command:<40} # the next scenario",
    ]
    return "", f"The result is {directory / SHARED_DIR_NAME / OUTPUT_FILE}", "Try next:", *(f"  {line}" for line in lines)
