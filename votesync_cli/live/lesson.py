"""Plays a scenario of `votesync demo` on the page: the presenter goes on with each step, and everybody reads its caption."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Callable, Sequence
from typing import Any

from votesync_cli.common import Common
from votesync_cli.errors import CommandFailed
from votesync_cli.jsonlines import pick
from votesync_cli.lab.demo.scenarios import DEMO_SEATS, DEMOS, PROOF, DemoStep
from votesync_cli.live import command, orders

MOST_OUTPUT = 1500  # characters


class Lesson:
    """One lesson at a time; `tell` gets what everybody sees, None at the end."""

    def __init__(self, common: Common, tell: Callable[[dict[str, Any] | None], None]) -> None:
        self._common, self._tell = common, tell
        self._steps: Sequence[DemoStep] = ()
        self._number = 0
        self._state = ""  # of the step that is shown: ready, running or done

    def order(self, op: str, name: str = "") -> dict[str, str]:
        """`start` a lesson, `do` the step that is shown, go on to the `next` one, or `end` it.

        Raises: VotesyncError.
        """
        if op == "start" and name in DEMOS:
            ids, leader = orders.standing(self._common)
            seats = dict(zip(DEMO_SEATS, [leader, *(node for node in ids if node != leader)], strict=False))
            if len(seats) < len(DEMO_SEATS):
                raise CommandFailed("A lesson needs three running nodes at least.", "Click on Heal first.")
            steps = [step.seated(seats) for step in DEMOS[name].steps]
            self._steps, self._number = [*filter(_can_run, steps), PROOF], 0
            self._show("ready")
        elif op == "do" and self._state == "ready":
            self._show("running")
            self._show("done", _done(self._common, self._steps[self._number]))
        elif op == "next" and self._state == "done" and self._number + 1 < len(self._steps):
            self._number += 1
            self._show("ready")
        elif op in ("next", "end"):
            self._steps, self._state = (), ""
            self._tell(None)
        return {}

    def _show(self, state: str, output: str = "") -> None:
        step = pick(self._steps[self._number], "words", "command", "look")
        self._state = state
        self._tell({"number": self._number + 1, "steps": len(self._steps), "state": state, **step, "output": output})


def _can_run(step: DemoStep) -> bool:
    program = shlex.split(step.command)[0]
    return program == "votesync" or shutil.which(program) is not None


def _done(common: Common, step: DemoStep) -> str:
    """Run a step; returns the end of what it printed."""
    words = shlex.split(step.command)
    done = command.run_verb(common, words[1:]) if words[0] == "votesync" else command.run_program(common, words)
    return (done.stdout + done.stderr).strip()[-MOST_OUTPUT:]


def offered() -> list[tuple[str, str]]:
    """The lessons, each with its summary."""
    return [(name, scenario.summary) for name, scenario in DEMOS.items()]
