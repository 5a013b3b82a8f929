"""Runs programs, such as git and docker compose. No other module starts a process, so the debug log has all of them."""

import os
import subprocess
import threading
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Any

from votesync_cli.support.debug_log import TimedAction, is_debugging, mask_unknown_words, suppress_and_log

COMPOSE_COMMANDS = (("docker", "compose"), ("docker-compose",))
_COMPOSE_LOCK = threading.Lock()  # a second thread waits for the answer of the first
# What the debug log shows of a command. Any other word may be a secret, the value of a variable or the text of a message.
_SAFE_WORDS = frozenset(
    {"docker", "docker-compose", "git", "python", "python3", "sh", "ssh", "node_runtime", "votesync_cli", "-c", "-m"}
    | {"build", "buildx", "compose", "config", "create", "down", "pull", "rm", "start", "stop", "up", "version"}
    | {"--build", "--dry-run", "--force-recreate", "--hash=*", "--no-build", "--no-deps", "--no-start", "--remove-orphans"}
    | {"bench", "describe", "ls-files", "send", "verify"}
)


def describe_command(command: Sequence[str]) -> str:
    """Return the words of a command that are safe to publish."""
    name = Path(command[0]).stem  # without `.exe`, or the minor version of a Python
    return " ".join(mask_unknown_words([name, *command[1:]], _SAFE_WORDS))


def run_program(command: Sequence[str], *, check: bool = False, **options: Any) -> subprocess.CompletedProcess[Any]:
    """Run a program to its end, with the options and errors of `subprocess.run`."""
    if not is_debugging():
        return subprocess.run(command, check=check, **options)
    action = TimedAction(f"program {describe_command(command)}")
    with action.log_failure():
        process = subprocess.run(command, **options)
    action.log_outcome(f"exit code {process.returncode}")
    if check:
        process.check_returncode()
    return process


def start_program(command: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
    """Start a program, with the options and errors of `subprocess.Popen`."""
    return _LoggedProcess(command, **options) if is_debugging() else subprocess.Popen(command, **options)


def end_process(process: subprocess.Popen[Any], cleanup_seconds: float) -> None:
    """Ask a process to end, and kill it if it still runs after this time."""
    process.terminate()
    with suppress_and_log(subprocess.TimeoutExpired):
        process.wait(cleanup_seconds)
    process.kill()
    process.wait()


class _LoggedProcess(subprocess.Popen[Any]):
    """A process that logs its start, and its exit as soon as the caller learns of it."""

    def __init__(self, command: Sequence[str], **options: Any) -> None:
        self._action = TimedAction(f"program {describe_command(command)}")
        self._has_logged_exit = False
        with self._action.log_failure():
            super().__init__(command, **options)
        self._action.log_outcome("started")

    def poll(self) -> int | None:
        exit_code = super().poll()
        self._log_exit(exit_code)
        return exit_code

    def wait(self, timeout: float | None = None) -> int:
        exit_code = super().wait(timeout)
        self._log_exit(exit_code)
        return exit_code

    def _log_exit(self, exit_code: int | None) -> None:
        if exit_code is not None and not self._has_logged_exit:
            self._has_logged_exit = True
            self._action.log_outcome(f"exit code {exit_code}")


def command_output(command: Sequence[str], timeout: float = 5.0, cwd: Path | None = None) -> str:
    """Return what a command prints, or "" if it is missing, fails or takes more than `timeout` seconds."""
    with suppress_and_log(OSError, subprocess.SubprocessError):
        process = run_program(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout, check=True)
        return str(process.stdout, "utf-8", "replace").strip()
    return ""


def find_compose() -> tuple[tuple[str, ...], str]:
    """Return the command of the installed Compose, the plugin before the separate program, and its version. Empty if none."""
    with _COMPOSE_LOCK:
        return _ask_for_compose(os.environ.get("PATH"), os.environ.get("DOCKER_CONFIG"))


@cache
def _ask_for_compose(_path: str | None, _docker_config: str | None) -> tuple[tuple[str, ...], str]:
    """The arguments are what the answer depends on."""
    for command in COMPOSE_COMMANDS:
        if version := command_output([*command, "version", "--short"], 30):
            return command, version.split()[-1].removeprefix("v")
    return (), ""
