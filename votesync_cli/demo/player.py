"""Plays scenarios: describes each step, waits for Enter, runs its command, and checks the output."""

import contextlib
import re
import signal
import sys
import textwrap
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from node_runtime import platform
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.project.services import OUTPUT_FILE
from votesync_cli.demo.process import RunningCommand
from votesync_cli.demo.scenarios import SCENARIOS, VERIFY_STEP
from votesync_cli.demo.steps import Command, ScenarioStep, Setup
from votesync_cli.errors import CommandFailed, Interrupted, TimedOut
from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.global_options import GlobalOptions
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import parse_json_lines
from votesync_cli.views.terminal import colorize, create_console

WIDTH = 78  # columns of narration; short lines are easier to read on a projector
OUTPUT_TIMEOUT = 60.0  # seconds to wait for a step's expected output
SLOW_SETTINGS = "--round-window 200 --election-min 1500 --election-max 2500"
_COLOR = r"(?:\x1b\[[\d;]*m)*"
# Lines that are hidden in a demo: suggestions for what to run next, the progress of `up` and `down`, and notes of `tail`.
HIDDEN_LINES = re.compile(
    rf"(?m)^{_COLOR}(Next:|  votesync |✓|(?>Moved \S*\.votesync)|The run was recorded"
    r"|All \d+ clients have finished|Nodes vote on each|Then one writer).*\n"
)
# A row of `verify` for a rule that has passed, with its further lines. Those of four rules are always shown.
MINOR_PASSES = re.compile(rf"(?m)(^(?!{_COLOR}(no-loss|no-duplicate|one-writer|majority))\S+ +{_COLOR}PASS.*\n(^ {{8}}.*\n)*)+")


class DemoPlayer:
    """Runs the steps of scenarios in `directory`. With `pauses`, it waits for Enter before each step.

    `is_up` is true once there is a cluster to remove. `rows` has a row for each command, for `--json`.
    """

    def __init__(self, global_options: GlobalOptions, directory: Path, *, pauses: bool) -> None:
        self.is_up = False
        self.rows: list[dict[str, Any]] = []
        self._directory = directory
        self._pauses = pauses
        self._silent = global_options.json
        self._console = create_console(sys.stdout, color=global_options.color)

    def play(self, names: Sequence[str], engine: str, *, fresh: bool) -> None:
        """Play these scenarios one after the other, on one cluster.

        Raises: CommandFailed or TimedOut if a step fails; Interrupted if the user ends the demo.
        """
        if self._pauses:
            self._print("Press Enter to run each step. Ctrl-C ends the demo.", "")
        self._play_step(names[0], plan_start(engine, fresh=fresh))
        RunningCommand("votesync wait", self._directory).finish()  # so that the last round is that of a scenario
        if names[0] == "vote":
            with (self._directory / SHARED_DIR_NAME / OUTPUT_FILE).open("rb") as file:
                self._play_step(names[0], plan_first_round(file))
        for name in names:
            scenario = SCENARIOS[name]
            self._print(f"── {name}: {scenario.summary}", style="bold")
            for step in scenario.plan(self._find_setup()):
                self._play_step(name, step)
        self._print("── The verdict", style="bold")
        self._play_step(names[-1], VERIFY_STEP)

    def down(self, *, show_output: bool) -> None:
        """Remove the cluster, even if the user presses Ctrl-C or closes the terminal."""
        old_handlers = [signal.signal(number, signal.SIG_IGN) for number in platform.STOP_SIGNALS]
        line = "votesync down" if show_output else "votesync down --no-keep"
        try:
            with suppress_and_log(OSError):
                self._print(f"$ {line}" if show_output else "Removing the cluster …", style="good")
            command = RunningCommand(line, self._directory).finish()
            with suppress_and_log(OSError):
                if show_output or command.exit_code:
                    summary = [
                        text for text in HIDDEN_LINES.sub("", command.output).splitlines() if not text.startswith("Removing ")
                    ]
                    self._print(*summary)
        finally:
            for number, handler in zip(platform.STOP_SIGNALS, old_handlers, strict=True):
                signal.signal(number, handler)

    def _play_step(self, name: str, step: ScenarioStep) -> None:
        self._print(*textwrap.wrap(step.intro, WIDTH))
        self._print(*textwrap.wrap(step.expectation, WIDTH), style="event")
        if self._pauses and platform.IS_POSIX:
            import termios

            termios.tcflush(sys.stdin, termios.TCIFLUSH)  # discard an Enter that was pressed earlier
        for number, command in enumerate(filter(None, [*step.commands, step.terminal_view])):
            self._print(*format_command(command.line), style="good", end="")
            if number == 0 and self._pauses:
                _await_enter()
            else:
                self._print("")
            started = time.monotonic()
            output = self._run_command(command)
            row = {"scenario": name, "command": command.line, "exit_code": command.exit_code, "output": output}
            self.rows.append(row | {"seconds": time.monotonic() - started})
        self._print("")

    def _run_command(self, command: Command) -> str:
        """Run a command, and then show the events that it has caused. Return all output.

        Raises: CommandFailed.
        """
        with contextlib.ExitStack() as stack:

            def start(line: str) -> RunningCommand:
                process = RunningCommand(line, self._directory)
                stack.callback(self._stop_command, process)
                return process

            tail = None
            if command.events:
                tail = start(_format_tail(command.events))
                _skip_first_event(tail)
            process = start(command.line)
            if command.is_read_only:
                for _ in poll_for(OUTPUT_TIMEOUT):
                    if _has_printed(process.finish(), command.pattern):
                        break
                    process = start(command.line)
                self._write_output(shorten_verdict(process.finish().colored_output))
            self._relay_output(process, lambda: process.exit_code is not None)
            if process.exit_code != command.exit_code:
                raise _command_failed_error(command, process.exit_code or 0)
            is_expected = _has_printed(process, command.pattern)
            if tail is not None and is_expected:
                is_expected = self._relay_output(tail, lambda: _has_printed(tail, command.event_pattern), OUTPUT_TIMEOUT)
            if not is_expected:
                raise CommandFailed(
                    f"`{command.line}` did not have the expected result.", "Is this machine very busy? Try again."
                )
            return " ".join(f"{process.output} {tail.output if tail else ''}".split())

    def _stop_command(self, command: RunningCommand) -> None:
        """Stop a command. If it succeeded, even while being interrupted, there is a cluster to remove."""
        command.interrupt()
        if command.exit_code == 0:
            self.is_up = True

    def _relay_output(self, process: RunningCommand, done: Callable[[], object], timeout: float = 600.0) -> bool:
        """Print a command's output until `done()` is true. Return False on a timeout."""
        for _ in poll_for(timeout, 0):
            if done():
                return True
            self._write_output(process.read_lines(0.05))
        return False

    def _write_output(self, text: str) -> None:
        if not self._silent:
            self._console.file.write(HIDDEN_LINES.sub("", text.replace("\r\n", "\n")))
            self._console.file.flush()

    def _find_setup(self) -> Setup:
        """Return who leads and who follows, once all nodes are healthy.

        Raises: TimedOut.
        """
        for _ in poll_for(OUTPUT_TIMEOUT):
            command = RunningCommand("votesync status --json", self._directory).finish()
            rows = list(parse_json_lines(command.output.splitlines()))
            leaders = [str(row["node"]) for row in rows if row.get("role") == "leader"]
            if len(leaders) == 1 and all(row.get("healthy") for row in rows):
                return Setup(leaders[0], [str(row["node"]) for row in rows if row["role"] != "leader"])
        raise TimedOut("The nodes have elected no leader.", "Is this machine very busy? Try again.")

    def _print(self, *lines: str, style: str = "", end: str = "\n") -> None:
        if not self._silent:
            self._console.file.write("\n".join(colorize(self._console, line, style) if line else "" for line in lines) + end)
            self._console.file.flush()


def plan_start(engine: str, *, fresh: bool) -> ScenarioStep:
    """Return the step that starts five nodes, with rounds and elections that are slow enough to watch, and five clients."""
    fresh_flag = "--fresh " if fresh else ""
    up = f"votesync up {fresh_flag}--engine {engine} --nodes 5 --messages 1 {SLOW_SETTINGS}"
    return ScenarioStep(
        "Five nodes write one shared file. Five clients send them a message each.",
        [Command(up, r"led by node \d")],
        "The nodes start, and elect a leader.",
    )


def plan_first_round(file: Iterable[bytes]) -> ScenarioStep:
    """Return the step that shows the clients' messages, and says why the first writer of the fullest round is first."""
    first, *others = max((file_round.blocks for file_round in parse_file_rounds(file)), key=len)
    if not others:
        outcome = "The messages came too far apart to share a round, so each node writes alone."
    elif lead := int(others[0].time) - int(first.time):
        outcome = (
            f"Node {first.node} writes before node {others[0].node}, because its client's timestamp is"
            f" {format_duration(lead)} earlier."
        )
    else:
        outcome = f"Node {first.node} writes before node {others[0].node}: their timestamps are equal, and its id is lower."
    return ScenarioStep(
        'The clients have sent at the same moment. The leader sorts their messages by timestamp into a round, and a "yes"'
        " accepts that order.",
        [Command("votesync tail --no-follow --event round", "majority", is_read_only=True)],
        outcome,
    )


def _format_tail(events: Sequence[str]) -> str:
    """Return the command that shows these events. It begins with an old one, and there is always an old `leader` event."""
    options = " ".join(f"--event {event}" for event in dict.fromkeys([*events, "leader"]))
    return f"votesync tail -n 1 {options}"


def _skip_first_event(tail: RunningCommand) -> None:
    """Wait until `tail` has printed its old event, and so misses no new one. Forget what it has printed."""
    for _ in poll_for(OUTPUT_TIMEOUT, 0):
        tail.read_lines(0.05)
        if _has_printed(tail, r"\d:\d\d:\d\d") or tail.exit_code is not None:
            break
    tail.colored_output = ""


def shorten_verdict(output: str) -> str:
    """Replace the less important rules that have passed by `…`, so that a demo fits on two screens."""
    return MINOR_PASSES.sub("…\n", output)


def _has_printed(process: RunningCommand, pattern: str) -> bool:
    """Return whether a command's output matches. Whitespace is normalized, since a terminal wraps lines."""
    return re.search(pattern, " ".join(process.output.split())) is not None


def _await_enter() -> None:
    """Wait until the user presses Enter.

    Raises: Interrupted at the end of the input.
    """
    if not system.read_input(sys.stdin.fileno(), 4096):  # a terminal delivers one line at a time
        raise Interrupted("The demo was ended.", "")


def _command_failed_error(command: Command, code: int) -> CommandFailed:
    error = CommandFailed(f"The demo cannot continue: `{command.line}` ended with exit code {code}.", "Its last lines say why.")
    error.exit_code = code or 1
    return error


def format_command(command: str) -> list[str]:
    """Format a command after a prompt, wrapped with backslashes so that it can be pasted."""
    # No-break spaces keep quoted strings, and options with their values, on one line.
    protected = re.sub(r'"[^"]*"|(?<!\S)--\S+ [^-]', lambda part: part[0].replace(" ", "\xa0"), f"$ {command}")
    wrapped = textwrap.wrap(protected, WIDTH - 2, subsequent_indent="    ", break_long_words=False, break_on_hyphens=False)
    lines = [line.replace("\xa0", " ") for line in wrapped]
    return [f"{line} \\" for line in lines[:-1]] + lines[-1:]
