"""Plays a lesson on the page. The presenter runs each step, and its conclusion is shown once the cluster confirms it."""

import json
import os
import re
import secrets
import shlex
import shutil
import subprocess
import threading
import time
from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from node_runtime.protocol.fault_kinds import FAULT_KINDS
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.engines.polling import poll_for, wait_until
from votesync_cli.demo.elections import SHORT_LOG, SPLIT_VOTE
from votesync_cli.demo.figure_8 import FIGURE_8
from votesync_cli.demo.scenarios import SCENARIOS, VERIFY_STEP
from votesync_cli.demo.steps import Command, ScenarioStep, Setup, StatusCheck, is_healthy
from votesync_cli.errors import CommandFailed, VotesyncError
from votesync_cli.evidence.votelog.cluster_state import ClusterState
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live import runner
from votesync_cli.live.hub import EventHub
from votesync_cli.live.page_actions import run_action
from votesync_cli.live.watch import LOG_DELAY, ClusterWatcher
from votesync_cli.operations.faults import start_fault
from votesync_cli.operations.sending.lines import describe_replies
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress, print_warning

LESSONS = {**SCENARIOS, "split-vote": SPLIT_VOTE, "short-log": SHORT_LOG, "figure-8": FIGURE_8}
MIN_NODES = 3
MAX_OUTPUT = 1500  # characters
MAX_EVIDENCE_LINES = 3
STEP_TIMEOUT = 30.0  # seconds within which the result of a step has to appear
BREAKING_COMMANDS = ("votesync fault ", "votesync kill ")


def plan_lesson(name: str, state: ClusterState, file: str, tag: str, *, has_clients: bool) -> list[ScenarioStep]:
    """Return the steps of a lesson for this cluster, which writes `file`.

    Raises: CommandFailed if the cluster does not fit the lesson, or is not healthy.
    """
    if len(state.voters) < MIN_NODES:
        command = format_command(f"up --nodes {MIN_NODES}")
        raise CommandFailed("A lesson needs at least three nodes.", f"Run {command} first.")
    if state.faults or not is_healthy(state):
        raise CommandFailed("A lesson needs all nodes, a leader, and no faults.", "Click on Heal first.")
    leader = state.leaders[0]
    followers = [str(node) for node in state.voters if node != leader]
    return [*LESSONS[name].plan(Setup(str(leader), followers, file, tag, has_clients)), VERIFY_STEP]


class LessonRunner:
    """Runs one lesson at a time. It publishes the event `lesson` with the current step: ready, running, done or failed."""

    def __init__(self, global_options: GlobalOptions, watcher: ClusterWatcher, hub: EventHub) -> None:
        self._global_options = global_options
        self._watcher = watcher
        self._hub = hub
        self._steps: Sequence[ScenarioStep] = ()
        self._number = 0
        self._state = ""
        self._lesson: dict[str, str] = {}  # its title and its tag
        self._shown_steps: dict[int, dict[str, Any]] = {}  # each as it was published last, so that the viewer can go back
        self._marked_round = 0  # the one that `Focus.cells` is about
        self._sent_round = 0  # the last one that has a message of the current step
        self._is_round_fixed = False
        self._has_faults = False  # the lesson may have left faults or dead nodes
        self._command_lock = threading.Lock()  # so that faults are undone after the command that is running, not before it

    def control(self, operation: str, name: str = "") -> None:
        """`start` a lesson, `do` the step that is shown, go on to the `next` one, or `end` the lesson.

        Raises: CommandFailed if that does not fit the cluster or the step; VotesyncError if the cluster cannot be healed.
        """
        is_last_step = self._number + 1 == len(self._steps)
        if operation == "start" and name in LESSONS:
            self._start(name)
        elif operation == "do" and self._state == "ready":
            self._do_step()
        elif operation == "next" and self._state == "done" and not is_last_step:
            self._number += 1
            self._show("ready")
        elif operation == "end" or (operation == "next" and self._state == "done"):
            self._steps = ()  # so that a step that is running publishes nothing more
            self._hub.publish("lesson", None)
            self._end()
        elif self._state == "running":
            raise CommandFailed("This step is still running.", "Wait for its result.")
        else:
            raise CommandFailed("The lesson is no longer at this step.", "Another tab may have gone on, or ended it.")

    def close(self, *, starts_nodes: bool) -> None:
        """End the lesson because its page ends, and say on the terminal what has become of its faults."""
        self._steps = ()  # no further command begins
        if self._has_faults:
            print_progress("Ending the lesson, and undoing its faults.")
        try:
            self._end(starts_nodes=starts_nodes)
        except VotesyncError as error:
            remedy = f"Run {format_command('fault heal')} and {format_command('start all')}."
            print_warning(f"The faults of the lesson may still be active: {error.message} {remedy}")

    def _start(self, name: str) -> None:
        project = self._watcher.project
        file = os.path.relpath(project.output, project.file.parent).replace(os.sep, "/")
        tag = secrets.token_hex(2)
        steps = plan_lesson(name, self._watcher.feed.state, file, tag, has_clients=bool(project.clients))
        self._end()
        self._steps = steps
        self._lesson = {"title": LESSONS[name].summary, "tag": f"({tag})"}
        self._number = 0
        self._is_round_fixed = False
        self._show("ready")

    def _end(self, *, starts_nodes: bool = True) -> None:
        """End the lesson, for whatever reason, and heal the cluster, which was whole when it began. Raises: VotesyncError."""
        self._steps = ()
        self._state = ""
        with self._command_lock:
            if self._has_faults:
                run_action(self._global_options, "recover" if starts_nodes else "heal", [])
                self._has_faults = False

    def _do_step(self) -> None:
        steps = self._steps
        step = steps[self._number]
        self._show("running")
        self._sent_round = 0
        self._is_round_fixed |= bool(step.focus.cells)
        for command in step.commands:
            has_succeeded, output = self._run(command, steps)
            if not has_succeeded or self._steps is not steps:
                break
        time.sleep(LOG_DELAY)
        wait_until(lambda: self._watcher.last_published_round >= self._sent_round, STEP_TIMEOUT)  # on a busy machine
        if self._steps is not steps:
            return  # the lesson was ended meanwhile
        if has_succeeded:
            if step is steps[-2]:
                self._has_faults = False  # only `verify` is left, and each lesson has healed the cluster by then
            evidence = select_evidence(command, output)
            self._show("done", conclusion=step.outcome, output=output, evidence=evidence, until=self._watcher.feed.end)
        else:
            conclusion = "This step did not go as planned, so the lesson ends here, and undoes its faults."
            evidence = "\n".join(output.splitlines()[-MAX_EVIDENCE_LINES:])
            self._show("failed", conclusion=conclusion, output=output, evidence=evidence)
            self._end()

    def _run(self, command: Command, steps: Sequence[ScenarioStep]) -> tuple[bool, str]:
        """Run a command of these steps. Return whether it had the expected result, and the end of its output."""
        has_succeeded = False
        output = ""
        for _ in poll_for(STEP_TIMEOUT if command.is_read_only else 0, 1.0):
            with self._command_lock:
                if self._steps is not steps:
                    return False, ""
                self._has_faults |= command.line.startswith(BREAKING_COMMANDS)
                code, output, rounds = run_command(self._global_options, command.line)
                self._sent_round = max([self._sent_round, *rounds])
            is_matched = re.search(command.pattern, " ".join(output.split())) is not None
            has_succeeded = is_matched and code == command.exit_code
            if is_matched:
                break
        if has_succeeded and command.status_check is not None:
            try:
                has_succeeded = self._await_status(command.status_check)
            except VotesyncError as error:
                return False, f"{error.message} {error.hint}"
        if has_succeeded and command.state_check is not None:
            time.sleep(LOG_DELAY)  # the state from before the command proves nothing
            has_succeeded = any(command.state_check(self._watcher.feed.state) for _ in poll_for(STEP_TIMEOUT))
        return has_succeeded, output[-MAX_OUTPUT:]

    def _await_status(self, check: StatusCheck) -> bool:
        """Ask the nodes for their status until it passes a check. Return whether it did. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            for _ in poll_for(STEP_TIMEOUT):
                nodes = query_node_statuses(engine, project, STEP_TIMEOUT)
                if all(node.has_answered for node in nodes) and check({str(node.node): node.report for node in nodes}):
                    return True
        return False

    def _show(self, state: str, **result: Any) -> None:
        step = self._steps[self._number]
        self._state = state
        if state in ("ready", "running") and not self._is_round_fixed:
            self._marked_round = self._watcher.feed.state.decided + 1
        content = {
            **self._lesson,
            "number": self._number + 1,
            "steps": len(self._steps),
            "state": state,
            "intro": step.intro,
            "command": "\n$ ".join(command.line for command in step.commands),
            "focus": asdict(step.focus) | {"round": self._marked_round},
        }
        self._shown_steps[self._number] = content | result
        earlier = [self._shown_steps[number] for number in range(self._number)]
        self._hub.publish("lesson", content | result | {"earlier": earlier})


def select_evidence(command: Command, output: str) -> str:
    """Return the lines of a command's output that show its result. Most commands have none, since the ring shows it."""
    lines = [line.strip() for line in output.splitlines() if line.strip()]
    if command.line.startswith("grep "):
        return "\n".join(lines[:MAX_EVIDENCE_LINES])
    if command.pattern:
        return next((line for line in lines if re.search(command.pattern, line)), "")
    return lines[-1] if command.is_read_only and lines else ""


def run_command(global_options: GlobalOptions, line: str) -> tuple[int | None, str, list[int]]:
    """Run `votesync` or `grep`. Return the exit code (None after a timeout), the output, and the rounds of what was sent."""
    program, *arguments = shlex.split(line)
    try:
        if arguments[0] == "fault" and arguments[1] in FAULT_KINDS:
            # A fault may have to hit a message in flight, and starting a process takes seconds on a busy machine.
            done = start_fault(global_options, arguments[1:])
            return done.exit_code, "\n".join(done.page), []
        if arguments[0] == "send":
            result = runner.run_votesync(global_options, ["--json", *arguments])
            acks = [ack for ack in map(json.loads, result.stdout.splitlines()) if ack.get("ok")]
            output = "\n".join([*map(str, describe_replies(acks).page), result.stderr]).strip()
            return result.returncode, output, [ack.get("round") or 0 for ack in acks]
        if program == "votesync":
            result = runner.run_votesync(global_options, arguments)
        elif shutil.which(program):
            result = runner.run_program(global_options, [program, *arguments])
        else:
            result = runner.run_program(global_options, [*runner.PYTHON_MODULE, "votesync_cli.demo.grep", *arguments])
    except subprocess.TimeoutExpired as error:
        return None, f"The command took more than {error.timeout:g} seconds.", []
    except VotesyncError as error:
        return error.exit_code, f"{error.message} {error.hint}", []
    return result.returncode, (result.stdout + result.stderr).strip(), []
