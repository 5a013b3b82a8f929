"""Threads that follow a running cluster for the page: its votes, and whether its file is right."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from functools import partial
from typing import Any

from node_runtime import platform
from node_runtime.client.history import now_mono
from node_runtime.protocol import votelog
from votesync_cli.common import Common
from votesync_cli.engines.base import Engine
from votesync_cli.engines.context import whole_log
from votesync_cli.errors import VotesyncError
from votesync_cli.jsonlines import json_objects
from votesync_cli.live import command
from votesync_cli.live.hub import Hub
from votesync_cli.live.text import SharedText
from votesync_cli.project.services import ComposeProject
from votesync_cli.runs import store
from votesync_cli.runs.following import NICE, VoteLogFollower, start_of_last_rounds
from votesync_cli.votes.events import LogReader
from votesync_cli.votes.recording import deeds_of
from votesync_cli.votes.sampling import Sampler, between_rounds, mentions_round

STEP = 0.25  # seconds between two looks at what the logs say
PAST = 200  # rounds of the past that the page begins with
SHOWN = 12.0  # rounds a second that are shown at most: nobody can see more
AGAIN = 15  # the file is checked again after this many times the processor time of the last check,
LEAST = 3.0  # but not sooner than after so many seconds


class VoteWatcher(threading.Thread):
    """Follows the vote logs until `is_over`, and hands over what is new."""

    def __init__(self, engine: Engine, project: ComposeProject, hub: Hub) -> None:
        super().__init__(name="votes", daemon=True)
        self._engine, self._project, self._hub, self._chronicle = engine, project, hub, hub.chronicle
        self._text = SharedText(project.output)
        self._deeds = -1  # bytes of the record of what was done by hand
        self.is_over = threading.Event()

    def run(self) -> None:
        """Logs end where all nodes are down, and begin again with the next one."""
        if sys.platform == "linux":  # where this applies to the calling thread only
            platform.let_others_go_first(NICE)
        sampler, reader = Sampler(above=2 * SHOWN, shown=SHOWN), LogReader()
        since = start_of_last_rounds(self._engine, self._project, PAST)
        for node in self._project.nodes if since else ():
            with contextlib.suppress(VotesyncError):  # a node on a host that is off
                self._read_past(node.name, reader, since)
        logs = VoteLogFollower(self._engine, self._project, sampler, since)
        while not self.is_over.is_set():
            with contextlib.suppress(VotesyncError):  # the engine may be back for the next attempt
                for line in logs.lines(STEP):
                    if (event := reader.read(line, time.monotonic())) is not None:
                        self._chronicle.hear(event)
            sampler.look(time.monotonic())
            self._read_deeds()
            if self._project.links is not None:
                self._chronicle.wrote(self._text.closed(), now_mono())
            self._hub.on_news(self._chronicle.take(time.monotonic()))

    def _read_past(self, name: str, reader: LogReader, until: float) -> None:
        """Elections, faults and deaths before the first round that is shown: they may still be in effect."""
        for line in between_rounds(whole_log(self._engine, self._project, name)):
            if (row := votelog.decode(line)) is not None and row["ts"] >= until:
                return
            if (event := reader.read(line)) is not None:
                self._chronicle.hear(event, is_past=True)

    def rows_of_message(self, number: int, text: str, since: float) -> list[list[Any]]:
        """The row of the round that has this message, which the sample of a busy cluster would leave out. For any thread."""
        project = self._project
        try:
            logs = self._engine.logs(project, project.vote_loggers, follow=False, since=since)
            lines = [line.line for line in logs if mentions_round(line.line, number)]
        except VotesyncError:  # the message is written all the same
            return []
        events = list(filter(None, map(LogReader().read, lines)))
        return self._chronicle.rows_of(events, number, partial(SharedText(project.output).between, keep=text))

    def _read_deeds(self) -> None:
        run = store.current(self._project)
        path = run.path / store.DEEDS if run is not None else None
        with contextlib.suppress(OSError):  # a run that is being recorded moves
            if path is not None and path.exists() and (size := path.stat().st_size) != self._deeds:
                self._deeds = size
                self._chronicle.did(deeds_of(path.read_bytes().splitlines()))


def keep_checking(common: Common, project: ComposeProject, hub: Hub, is_over: threading.Event) -> None:
    """Check the file again whenever it has changed, until `is_over`: in a process of its own, to keep the page smooth."""
    checked = (0, 0)
    while not is_over.wait(0.5):
        output = project.output
        state = (output.stat().st_size, output.stat().st_mtime_ns) if output.exists() else (0, 0)
        if state == checked or not (state[0] or checked[0]):
            continue
        began, checked = _effort(), state
        done = command.run_verb(common, ["verify", "--json"], nice=2 * NICE)
        if rows := list(json_objects(done.stdout.splitlines())):
            hub.on_verdict(rows)
        is_over.wait(max(LEAST, AGAIN * (_effort() - began)))


def _effort() -> float:
    """Processor seconds of this process's children, which waiting on a busy machine does not add to. Windows counts none."""
    times = os.times()
    return times.children_user + times.children_system if platform.IS_POSIX else time.monotonic()
