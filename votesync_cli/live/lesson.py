"""Plays a lesson on the page: the presenter runs each step, and everybody reads its conclusion once that has come true."""

from __future__ import annotations

import os
import re
import secrets
import shlex
import shutil
import subprocess
import time
from collections.abc import Sequence
from typing import Any

from votesync_cli.common import Common
from votesync_cli.engines.polling import ticks
from votesync_cli.live import command
from votesync_cli.live.hub import Hub
from votesync_cli.live.lesson_plans import SUMMARIES, LessonStep, plan_lesson
from votesync_cli.live.watch import LOG_DELAY, ClusterWatcher

MAX_OUTPUT = 1500  # characters
PATIENCE = 30.0  # seconds until what a step claims has to have happened


class Lesson:
    """One lesson at a time. It publishes the `lesson`, whose step is ready, running, done or failed."""

    def __init__(self, common: Common, watcher: ClusterWatcher, hub: Hub) -> None:
        self._common = common
        self._watcher = watcher
        self._hub = hub
        self._steps: Sequence[LessonStep] = ()
        self._number = 0
        self._state = ""

    def control(self, operation: str, name: str = "") -> None:
        """`start` a lesson, `do` the step that is shown, go on to the `next` one, or `end` the lesson.

        Raises: CommandFailed if the lesson does not fit the cluster.
        """
        if operation == "start" and name in SUMMARIES:
            project = self._watcher.project
            file = os.path.relpath(project.output, project.file.parent).replace(os.sep, "/")
            self._steps = plan_lesson(name, self._watcher.chronicle.state, file, secrets.token_hex(2))
            self._number = 0
            self._show("ready")
        elif operation == "do" and self._state == "ready":
            self._do_step()
        elif operation == "next" and self._state == "done" and self._number + 1 < len(self._steps):
            self._number += 1
            self._show("ready")
        elif operation == "end" or (operation == "next" and self._state == "done"):
            self._steps = ()
            self._state = ""
            self._hub.publish("lesson", None)

    def _do_step(self) -> None:
        steps = self._steps
        step = steps[self._number]
        self._show("running")
        has_come_true, output = self._run(step)
        time.sleep(LOG_DELAY)
        if self._steps is not steps:
            return  # the lesson was ended meanwhile
        if has_come_true:
            self._show("done", conclusion=step.conclusion, output=output, until=self._watcher.chronicle.end)
        else:
            self._show("failed", conclusion="This step did not go as planned, so the lesson ends here.", output=output)

    def _run(self, step: LessonStep) -> tuple[bool, str]:
        """Run a step. Returns whether its conclusion has come true, and the end of its output."""
        is_as_planned = False
        output = ""
        for _ in ticks(PATIENCE if step.is_read_only else 0, 1.0):
            code, output = run_command(self._common, step.command)
            is_as_planned = code == step.code and re.search(step.shows, " ".join(output.split())) is not None
            if is_as_planned:
                break
        if is_as_planned and step.expects is not None:
            time.sleep(LOG_DELAY)  # the state from before the command proves nothing
            is_as_planned = any(step.expects(self._watcher.chronicle.state) for _ in ticks(PATIENCE))
        return is_as_planned, output[-MAX_OUTPUT:]

    def _show(self, state: str, **result: Any) -> None:
        step = self._steps[self._number]
        self._state = state
        position = {"number": self._number + 1, "steps": len(self._steps)}
        self._hub.publish("lesson", {**position, "state": state, "words": step.words, "command": step.command, **result})


def run_command(common: Common, line: str) -> tuple[int | None, str]:
    """Run `votesync` or `grep`. Returns the exit code, None if it took too long, and the output."""
    program, *arguments = shlex.split(line)
    try:
        if program == "votesync":
            done = command.run_votesync(common, arguments)
        elif shutil.which(program):
            done = command.run_program(common, [program, *arguments])
        else:
            done = command.run_program(common, [*command.PYTHON_MODULE, "votesync_cli.lab.demo.grep", *arguments])
    except subprocess.TimeoutExpired as error:
        return None, f"The command took more than {error.timeout:g} seconds."
    return done.returncode, (done.stdout + done.stderr).strip()
