"""Plays a lesson on the page. The presenter runs each step, and its conclusion is shown once the cluster confirms it."""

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

from votesync_cli.engines.polling import poll_for
from votesync_cli.global_options import GlobalOptions
from votesync_cli.web import runner
from votesync_cli.web.hub import EventHub
from votesync_cli.web.lesson_plans import LESSON_SUMMARIES, LessonStep, plan_lesson
from votesync_cli.web.watch import LOG_DELAY, ClusterWatcher

MAX_OUTPUT = 1500  # characters
STEP_TIMEOUT = 30.0  # seconds within which the result of a step has to appear


class LessonRunner:
    """Runs one lesson at a time. It publishes the event `lesson` with the current step: ready, running, done or failed."""

    def __init__(self, global_options: GlobalOptions, watcher: ClusterWatcher, hub: EventHub) -> None:
        self._global_options = global_options
        self._watcher = watcher
        self._hub = hub
        self._steps: Sequence[LessonStep] = ()
        self._number = 0
        self._state = ""

    def control(self, operation: str, name: str = "") -> None:
        """`start` a lesson, `do` the step that is shown, go on to the `next` one, or `end` the lesson.

        Raises: CommandFailed if the lesson does not fit the cluster.
        """
        if operation == "start" and name in LESSON_SUMMARIES:
            project = self._watcher.project
            file = os.path.relpath(project.output, project.file.parent).replace(os.sep, "/")
            self._steps = plan_lesson(name, self._watcher.feed.state, file, secrets.token_hex(2))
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
        has_succeeded, output = self._run(step)
        time.sleep(LOG_DELAY)
        if self._steps is not steps:
            return  # the lesson was ended meanwhile
        if has_succeeded:
            self._show("done", conclusion=step.conclusion, output=output, until=self._watcher.feed.end)
        else:
            self._show("failed", conclusion="This step did not go as planned, so the lesson ends here.", output=output)

    def _run(self, step: LessonStep) -> tuple[bool, str]:
        """Run a step. Return whether it had the expected result, and the end of its output."""
        has_succeeded = False
        output = ""
        for _ in poll_for(STEP_TIMEOUT if step.is_read_only else 0, 1.0):
            code, output = run_command(self._global_options, step.command)
            has_succeeded = code == step.exit_code and re.search(step.output_pattern, " ".join(output.split())) is not None
            if has_succeeded:
                break
        if has_succeeded and step.state_check is not None:
            time.sleep(LOG_DELAY)  # the state from before the command proves nothing
            has_succeeded = any(step.state_check(self._watcher.feed.state) for _ in poll_for(STEP_TIMEOUT))
        return has_succeeded, output[-MAX_OUTPUT:]

    def _show(self, state: str, **result: Any) -> None:
        step = self._steps[self._number]
        self._state = state
        position = {"number": self._number + 1, "steps": len(self._steps)}
        self._hub.publish("lesson", {**position, "state": state, "intro": step.intro, "command": step.command, **result})


def run_command(global_options: GlobalOptions, line: str) -> tuple[int | None, str]:
    """Run `votesync` or `grep`. Return the exit code, which is None after a timeout, and the output."""
    program, *arguments = shlex.split(line)
    try:
        if program == "votesync":
            result = runner.run_votesync(global_options, arguments)
        elif shutil.which(program):
            result = runner.run_program(global_options, [program, *arguments])
        else:
            result = runner.run_program(global_options, [*runner.PYTHON_MODULE, "votesync_cli.lab.demo.grep", *arguments])
    except subprocess.TimeoutExpired as error:
        return None, f"The command took more than {error.timeout:g} seconds."
    return result.returncode, (result.stdout + result.stderr).strip()
