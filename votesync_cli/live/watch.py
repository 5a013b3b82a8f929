"""Threads that follow a running cluster for the page: its votes, and whether its file is right."""

from __future__ import annotations

import contextlib
import json
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from node_runtime import platform
from node_runtime.client.history import now_mono
from votesync_cli.common import Common
from votesync_cli.engines.base import Engine
from votesync_cli.errors import VotesyncError
from votesync_cli.live import command
from votesync_cli.live.chronicle import Chronicle, News
from votesync_cli.live.text import SharedText
from votesync_cli.project.compose_file import ComposeProject
from votesync_cli.runs import recorder, store
from votesync_cli.runs.following import NICE, LogFollower, start_of_last_rounds
from votesync_cli.votes.events import LogReader
from votesync_cli.votes.recording import deeds_of
from votesync_cli.votes.sampling import Sampler

STEP = 0.25  # seconds between two looks at what the logs say
PAST = 200  # rounds of the past that the page begins with
SHOWN = 12.0  # rounds a second that are shown at most: nobody can see more
AGAIN = 15  # the file is checked again after this many times as long as the last check took,
LEAST = 3.0  # but not sooner than after so many seconds


class Votes(threading.Thread):
    """Follows the vote logs until `is_over`, and hands over what is new."""

    def __init__(self, engine: Engine, project: ComposeProject, chronicle: Chronicle, tell: Callable[[News], None]) -> None:
        super().__init__(name="votes", daemon=True)
        self._engine, self._project, self._chronicle, self._tell = engine, project, chronicle, tell
        self._text = SharedText(project.output)
        self._deeds = -1  # bytes of the record of what was done by hand
        self.is_over = threading.Event()

    def run(self) -> None:
        """Logs end where all nodes are down, and begin again with the next one."""
        if sys.platform == "linux":  # where this applies to the calling thread only
            platform.let_others_go_first(NICE)
        sampler, reader = Sampler(above=2 * SHOWN, shown=SHOWN), LogReader()
        logs = LogFollower(self._engine, self._project, sampler, start_of_last_rounds(self._engine, self._project, PAST))
        while not self.is_over.is_set():
            with contextlib.suppress(VotesyncError):  # the engine may be back for the next attempt
                for line in logs.lines(STEP):
                    if (event := reader.read(line, time.monotonic())) is not None:
                        self._chronicle.hear(event)
            sampler.look(time.monotonic())
            self._read_deeds()
            if self._project.links is not None:
                self._chronicle.wrote(self._text.closed(), now_mono())
            self._tell(self._chronicle.take(time.monotonic()))

    def _read_deeds(self) -> None:
        run = recorder.current(self._project)
        path = run.path / store.DEEDS if run is not None else None
        with contextlib.suppress(OSError):  # a run that is being recorded moves
            if path is not None and path.exists() and (size := path.stat().st_size) != self._deeds:
                self._deeds = size
                self._chronicle.did(deeds_of(path.read_bytes().splitlines()))


class Proof(threading.Thread):
    """Checks the file again whenever it has grown, until `is_over`: in a process of its own, so that the page stays smooth."""

    def __init__(self, common: Common, project: ComposeProject, tell: Callable[[Sequence[Mapping[str, Any]]], None]) -> None:
        super().__init__(name="proof", daemon=True)
        self._common, self._project, self._tell = common, project, tell
        self.is_over = threading.Event()

    def run(self) -> None:
        """Hand over the rows of each verdict."""
        checked = 0
        while not self.is_over.wait(0.5):
            output = self._project.output
            size = output.stat().st_size if output.exists() else 0
            if size in (0, checked):
                continue
            began, checked = time.monotonic(), size
            done = command.run(self._common, ["verify", "--json"], nice=2 * NICE)
            if rows := [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]:
                self._tell(rows)
            self.is_over.wait(max(LEAST, AGAIN * (time.monotonic() - began)))
