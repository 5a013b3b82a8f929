"""Holds the nodes inside their `open` of the shared file, through the program in `lease_holder`."""

import contextlib
import errno
import json
import re
from importlib.resources import files
from typing import Any, Literal

from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError

_ANSWER_TIMEOUT_S = 30.0
_REFUSAL = (
    "The file system refuses the lease with which votesync holds a write."
    " Move the project to a Linux file system; in WSL, out of /mnt/c and into your Linux home directory."
)


def shows_one_waiter(kernel: str) -> bool:
    """Return whether this release of Linux lists only the first process that waits for a lease (fixed by b8da9b10e26c)."""
    return (5, 0) <= tuple(map(int, re.findall(r"\d+", kernel)[:2])) <= (5, 12)


class Lease:
    """A lease on the file, whose holder starts with the first request. Once it has a `problem`, it holds nobody any more."""

    def __init__(self, engine: Engine, project: ComposeProject) -> None:
        self.problem = ""  # a sentence
        self.waiting: list[list[int]] = []  # the ID of each process that waits, with those of its ancestors
        self.is_ineffective = False  # so the writes that it has delayed were not tested either
        self.was_held = False
        self.kernel = ""  # the release of the holder's Linux
        self.size: int | None = None  # of the file, while the lease is held
        self._cleanup = contextlib.ExitStack()
        self._engine = engine
        self._project = project
        self._connection: Any = None

    def _start_holder(self) -> None:
        processes = self._engine.processes
        if processes is None:
            self.problem = f"The {self._engine.name} engine cannot delay a write."
            return
        program = files("votesync_cli.chaos.slow").joinpath("lease_holder.py").read_text("utf-8")
        try:
            self._connection = self._cleanup.enter_context(processes.run_lease_holder(self._project, program))
        except VotesyncError as error:
            self.problem = f"{error.message} {error.hint}".strip()
            return
        self._connection.settimeout(_ANSWER_TIMEOUT_S)
        self._answers = self._cleanup.enter_context(self._connection.makefile("rb"))

    def close(self) -> None:
        """End the holder, which frees the writers."""
        self._cleanup.close()

    def send_request(self, request: Literal["take", "free", "look"]) -> None:
        """Send a request to the holder, and note who is `waiting` afterwards."""
        if not (self._connection or self.problem):
            self._start_holder()
        if self.problem:
            return
        try:
            self._connection.sendall(f"{request}\n".encode())
            line = self._answers.readline()
            answer: dict[str, Any] = json.loads(line) if line else {"error": "the Python program that holds it has ended"}
        except OSError as error:
            answer = {"error": error.strerror or str(error)}
        if answer.get("errno") == errno.EINVAL:
            self.problem = _REFUSAL
        elif "error" in answer:
            self.problem = f"There is no lease on the file: {answer['error']}."
        elif request == "look" and self.size not in (None, answer.get("size")):
            self.problem = "The file grew in spite of a lease on it."
            self.is_ineffective = True
        if self.problem:
            self.close()
        self.kernel = answer.get("kernel", self.kernel)
        self.size = answer.get("size")
        self.was_held |= bool(self.size)
        self.waiting = [] if self.problem else answer.get("waiting", [])
