"""Plays scenarios on a cluster of their own: says what comes, waits for Enter, does it, and checks what has to be seen."""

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
from votesync_cli.common import Common
from votesync_cli.engines.polling import ticks
from votesync_cli.errors import CommandFailed, Interrupted, TimedOut
from votesync_cli.jsonlines import json_objects
from votesync_cli.lab.demo.process import Command
from votesync_cli.lab.demo.scenarios import DEMO_SEATS, DEMOS, DemoStep
from votesync_cli.views.terminal import console, painted

WIDTH = 78  # columns of the words: short lines can be read from the last row
SEEN_WITHIN = 60.0  # seconds until what has to be seen is seen
LINGER = 2.5  # seconds that the votes go on after that
# What verbs advise whoever called them, and that the clients of a scenario have nothing more to send.
HINTS = re.compile(r"(?m)^(Next:|  votesync |All \d+ clients have finished).*\n")


class DemoPlayer:
    """Commands run in `directory`. `pauses`: somebody presses Enter before each command.

    `is_up`: there is a cluster to be removed. `rows` has a row for each step, for `--json`.
    """

    def __init__(self, common: Common, directory: Path, *, pauses: bool) -> None:
        self.is_up = False
        self.rows: list[dict[str, Any]] = []
        self._directory = directory
        self._pauses = pauses
        self._silent = common.json
        self._paper = console(sys.stdout, color=common.color)

    def play(self, names: Sequence[str], engine: str, *, fresh: bool) -> None:
        """Play these scenarios one after the other, on one cluster.

        Raises: CommandFailed and TimedOut where a step does not go as it should, Interrupted where nobody wants to go on.
        """
        if self._pauses:
            self._say("", "Press Enter to run each command. Ctrl-C ends the demo.")
        for name in names:
            scenario = DEMOS[name]
            self._say("", f"── {name}: {scenario.summary}", style="bold")
            steps = scenario.all_steps(engine, fresh=fresh, is_up=self.is_up)
            seats: dict[str, int] = {}
            for number, step in enumerate(steps, 1):
                if self.is_up and not seats:
                    seats = self._seats()
                self._step(name, f"{number} of {len(steps)}", step.seated(seats))

    def down(self, *, shown: bool) -> None:
        """Remove the cluster. Neither Ctrl-C nor a terminal that is gone stops that."""
        before = [signal.signal(number, signal.SIG_IGN) for number in platform.ENDINGS]
        line = "votesync down" if shown else "votesync down --no-keep"
        try:
            with contextlib.suppress(OSError):
                self._say("", f"$ {line}" if shown else "Removing the cluster …")
            command = Command(line, self._directory).finish()
            with contextlib.suppress(OSError):
                if shown or command.code:
                    summary = [text for text in command.output.splitlines() if not text.startswith("Removing ")]
                    self._say(*summary)
        finally:
            for number, handler in zip(platform.ENDINGS, before, strict=True):
                signal.signal(number, handler)

    def _step(self, name: str, place: str, step: DemoStep) -> None:
        lead = " " * (len(place) + 2)
        self._say("", *textwrap.wrap(step.words, WIDTH, initial_indent=f"{place}  ", subsequent_indent=lead))
        look = textwrap.wrap(f"Look: {step.look}", WIDTH, initial_indent=lead, subsequent_indent=lead)
        self._say(*look, style="event")
        if self._pauses and platform.IS_POSIX:
            import termios

            termios.tcflush(sys.stdin, termios.TCIFLUSH)  # an Enter from before is not meant for this step
        self._say("", *shown(step.command), style="good", end="")
        self._await_enter()
        began = time.monotonic()
        code, output = self._run(step)
        self._say("", *look, style="event")  # what was said before has left the screen
        self.rows.append(
            {
                "scenario": name,
                "command": step.command,
                "exit_code": code,
                "output": output,
                "seconds": time.monotonic() - began,
            }
        )

    def _run(self, step: DemoStep) -> tuple[int, str]:
        """Run the command, with the votes beside it if they are wanted; its exit code and all that was seen."""
        with contextlib.ExitStack() as running:
            commands: list[Command] = []

            def begin(line: str) -> Command:
                commands.append(Command(line, self._directory))
                running.callback(self._end, commands[-1])
                return commands[-1]

            def seen() -> str:
                return " ".join("".join(command.output for command in commands).split())  # a terminal breaks lines

            if step.live:
                votes = begin("votesync tail -n 3")
                self._relay(commands, lambda: votes.output != "" or votes.code is not None)
            command = begin(step.command)
            self._relay(commands, lambda: command.code is not None)
            if command.code != step.code:
                raise _failed(step, command.code or 0)
            if not self._relay(commands, lambda: re.search(step.shows, seen()), SEEN_WITHIN if step.live else 0):
                raise CommandFailed(f"This was not seen: {step.look}", f"`{step.command}` should have shown it.")
            if step.live:
                self._relay(commands, lambda: False, LINGER)
            return command.code, seen()

    def _end(self, command: Command) -> None:
        """End a command. One that succeeded, if only while it was interrupted, had a cluster."""
        command.end()
        self.is_up |= command.code == 0

    def _relay(self, commands: Sequence[Command], done: Callable[[], object], limit: float = 600.0) -> bool:
        """Print what they say until the condition is true; False where that takes too long."""
        for _ in ticks(limit, 0):
            for command in commands:
                text = HINTS.sub("", command.lines(0.05).replace("\r\n", "\n"))
                if text and not self._silent:
                    self._paper.file.write(text)
                    self._paper.file.flush()
            if done():
                return True
        return False

    def _seats(self) -> dict[str, int]:
        """Who leads, and the nodes after it.

        Raises: TimedOut where nobody does.
        """
        for _ in ticks(SEEN_WITHIN):
            command = Command("votesync status --json", self._directory).finish()
            rows = list(json_objects(command.output.splitlines()))
            leaders = [row["node"] for row in rows if row.get("role") == "leader" and row.get("healthy")]
            if len(leaders) == 1:
                return {seat: (leaders[0] + place) % len(rows) for place, seat in enumerate(DEMO_SEATS)}
        raise TimedOut("The nodes have elected no leader.", "Is this machine very busy? Try again.")

    def _await_enter(self) -> None:
        """Wait until somebody presses Enter.

        Raises: Interrupted at the end of the input.
        """
        if not self._pauses:
            self._say("")
        elif not sys.stdin.readline():
            raise Interrupted("The demo was ended.", "")

    def _say(self, *lines: str, style: str = "", end: str = "\n") -> None:
        if not self._silent:
            self._paper.file.write("\n".join(painted(self._paper, line, style) if line else "" for line in lines) + end)
            self._paper.file.flush()


def _failed(step: DemoStep, code: int) -> CommandFailed:
    error = CommandFailed(f"The demo cannot go on: `{step.command}` ended with exit code {code}.", "Its last lines say why.")
    error.exit_code = code or 1
    return error


def shown(command: str) -> list[str]:
    """A command behind a prompt, on as many lines as it needs; it can be pasted as it is."""
    whole = re.sub(r'"[^"]*"|--\S+ [^-]', lambda part: part[0].replace(" ", "\xa0"), f"$ {command}")  # these stay on one line
    lines = textwrap.wrap(whole, WIDTH - 2, subsequent_indent="    ", break_long_words=False, break_on_hyphens=False)
    return [line.replace("\xa0", " ") + " \\" * (line != lines[-1]) for line in lines]
