"""Plays scenarios: describes each step, waits for Enter, runs its command, and checks the output."""

from __future__ import annotations

import contextlib
import re
import signal
import sys
import textwrap
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from node_runtime import platform
from votesync_cli.engines.polling import poll_for
from votesync_cli.errors import CommandFailed, Interrupted, TimedOut
from votesync_cli.global_options import GlobalOptions
from votesync_cli.jsonlines import parse_json_lines
from votesync_cli.lab.demo.process import RunningCommand
from votesync_cli.lab.demo.scenarios import DEMO_ROLES, DEMOS, DemoStep
from votesync_cli.views.terminal import colorize, create_console

WIDTH = 78  # columns of narration; short lines are easier to read on a projector
OUTPUT_TIMEOUT = 60.0  # seconds to wait for a step's expected output
LINGER_SECONDS = 2.5  # how long the votes are still shown after that
# Lines that are hidden in a demo: a command's suggestions for what to run next, and the note that the clients are done.
HINTS = re.compile(r"(?m)^(Next:|  votesync |All \d+ clients have finished).*\n")


class DemoPlayer:
    """Runs the steps of scenarios in `directory`. With `pauses`, it waits for Enter before each command.

    `is_up` is true once there is a cluster to remove. `rows` has a row for each step, for `--json`.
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
            self._print("", "Press Enter to run each command. Ctrl-C ends the demo.")
        for name in names:
            scenario = DEMOS[name]
            self._print("", f"── {name}: {scenario.summary}", style="bold")
            steps = scenario.all_steps(engine, fresh=fresh, is_up=self.is_up)
            roles: dict[str, int] = {}
            for number, step in enumerate(steps, 1):
                if self.is_up and not roles:
                    roles = self._find_roles()
                self._play_step(name, f"{number} of {len(steps)}", step.with_node_ids(roles))

    def down(self, *, show_output: bool) -> None:
        """Remove the cluster, even if the user presses Ctrl-C or closes the terminal."""
        old_handlers = [signal.signal(number, signal.SIG_IGN) for number in platform.STOP_SIGNALS]
        line = "votesync down" if show_output else "votesync down --no-keep"
        try:
            with contextlib.suppress(OSError):
                self._print("", f"$ {line}" if show_output else "Removing the cluster …")
            command = RunningCommand(line, self._directory).finish()
            with contextlib.suppress(OSError):
                if show_output or command.exit_code:
                    summary = [text for text in command.output.splitlines() if not text.startswith("Removing ")]
                    self._print(*summary)
        finally:
            for number, handler in zip(platform.STOP_SIGNALS, old_handlers, strict=True):
                signal.signal(number, handler)

    def _play_step(self, name: str, position: str, step: DemoStep) -> None:
        indent = " " * (len(position) + 2)
        self._print("", *textwrap.wrap(step.narration, WIDTH, initial_indent=f"{position}  ", subsequent_indent=indent))
        expectation = textwrap.wrap(f"Expect: {step.expectation}", WIDTH, initial_indent=indent, subsequent_indent=indent)
        self._print(*expectation, style="event")
        if self._pauses and platform.IS_POSIX:
            import termios

            termios.tcflush(sys.stdin, termios.TCIFLUSH)  # discard an Enter that was pressed earlier
        self._print("", *format_command(step.command), style="good", end="")
        self._await_enter()
        started = time.monotonic()
        code, output = self._run_step(step)
        self._print("", *expectation, style="event")  # repeated, since the first one has scrolled away
        self.rows.append(
            {
                "scenario": name,
                "command": step.command,
                "exit_code": code,
                "output": output,
                "seconds": time.monotonic() - started,
            }
        )

    def _run_step(self, step: DemoStep) -> tuple[int, str]:
        """Run a step's command, next to `tail` if the step is live. Return its exit code and all output."""
        with contextlib.ExitStack() as stack:
            commands: list[RunningCommand] = []

            def start_command(line: str) -> RunningCommand:
                command = RunningCommand(line, self._directory)
                commands.append(command)
                stack.callback(self._stop_command, command)
                return command

            def collected_output() -> str:
                output = "".join(command.output for command in commands)
                return " ".join(output.split())  # normalize whitespace, since a terminal wraps lines

            if step.live:
                votes = start_command("votesync tail -n 3")
                self._relay_output(commands, lambda: votes.output != "" or votes.exit_code is not None)
            command = start_command(step.command)
            self._relay_output(commands, lambda: command.exit_code is not None)
            if command.exit_code != step.exit_code:
                raise _step_failed_error(step, command.exit_code or 0)
            timeout = OUTPUT_TIMEOUT if step.live else 0
            if not self._relay_output(commands, lambda: re.search(step.expected_pattern, collected_output()), timeout):
                raise CommandFailed(
                    f"The expected output is missing: {step.expectation}", f"`{step.command}` should have shown it."
                )
            if step.live:
                self._relay_output(commands, lambda: False, LINGER_SECONDS)
            return command.exit_code, collected_output()

    def _stop_command(self, command: RunningCommand) -> None:
        """Stop a command. If it succeeded, even while being interrupted, there is a cluster to remove."""
        command.interrupt()
        if command.exit_code == 0:
            self.is_up = True

    def _relay_output(self, commands: Sequence[RunningCommand], done: Callable[[], object], timeout: float = 600.0) -> bool:
        """Print the commands' output until `done()` is true. Return False on a timeout."""
        for _ in poll_for(timeout, 0):
            for command in commands:
                text = HINTS.sub("", command.read_lines(0.05).replace("\r\n", "\n"))
                if text and not self._silent:
                    self._console.file.write(text)
                    self._console.file.flush()
            if done():
                return True
        return False

    def _find_roles(self) -> dict[str, int]:
        """Return the node id for each role in `DEMO_ROLES`: the leader and the two nodes after it.

        Raises: TimedOut if there is no leader.
        """
        for _ in poll_for(OUTPUT_TIMEOUT):
            command = RunningCommand("votesync status --json", self._directory).finish()
            rows = list(parse_json_lines(command.output.splitlines()))
            leaders = [row["node"] for row in rows if row.get("role") == "leader" and row.get("healthy")]
            if len(leaders) == 1:
                return {role: (leaders[0] + offset) % len(rows) for offset, role in enumerate(DEMO_ROLES)}
        raise TimedOut("The nodes have elected no leader.", "Is this machine very busy? Try again.")

    def _await_enter(self) -> None:
        """Wait until the user presses Enter.

        Raises: Interrupted at the end of the input.
        """
        if not self._pauses:
            self._print("")
        elif not platform.read_input(sys.stdin.fileno(), 4096):  # a terminal delivers one line at a time
            raise Interrupted("The demo was ended.", "")

    def _print(self, *lines: str, style: str = "", end: str = "\n") -> None:
        if not self._silent:
            self._console.file.write("\n".join(colorize(self._console, line, style) if line else "" for line in lines) + end)
            self._console.file.flush()


def _step_failed_error(step: DemoStep, code: int) -> CommandFailed:
    error = CommandFailed(f"The demo cannot continue: `{step.command}` ended with exit code {code}.", "Its last lines say why.")
    error.exit_code = code or 1
    return error


def format_command(command: str) -> list[str]:
    """Format a command after a prompt, wrapped with backslashes so that it can be pasted."""
    # No-break spaces keep quoted strings, and options with their values, on one line.
    protected = re.sub(r'"[^"]*"|--\S+ [^-]', lambda part: part[0].replace(" ", "\xa0"), f"$ {command}")
    wrapped = textwrap.wrap(protected, WIDTH - 2, subsequent_indent="    ", break_long_words=False, break_on_hyphens=False)
    lines = [line.replace("\xa0", " ") for line in wrapped]
    return [f"{line} \\" for line in lines[:-1]] + lines[-1:]
