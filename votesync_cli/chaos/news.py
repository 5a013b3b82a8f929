"""What `chaos` prints on a terminal while it runs: each fault once, and between them what the cluster does about it."""

from __future__ import annotations

import re
import shutil
import textwrap
import time

from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.following import ClusterFollower, read_file_stamp
from votesync_cli.evidence.votelog.events import Leader, LogReader, Start, StepDown, Timeout
from votesync_cli.evidence.votelog.outages import MIN_OUTAGE_US
from votesync_cli.evidence.votelog.stream import HOLD_BACK_SECONDS
from votesync_cli.global_options import GlobalOptions
from votesync_cli.progress import format_note, print_progress

# The reader needs the faults to correct the times of a node whose clock is skewed.
_NEEDED_LINE = re.compile(r'"event": ?"(leader|step_down|timeout|start|fault|heal)"')
_STALL_S = MIN_OUTAGE_US / 1e6


class ChaosNews:
    """Prints lines that begin with the seconds since `started_at`. The caller starts and stops its `follower`."""

    def __init__(self, global_options: GlobalOptions, engine: Engine, project: ComposeProject) -> None:
        self.held: list[tuple[float, str]] = []  # Unix time and text; a line waits a moment for its cause in another log
        self._watches_file = not engine.capabilities.has_remote_files
        self._reader = LogReader()
        self.started_at = self._written_at = now = time.time()
        self._is_stalled = False
        self._seen: set[str] = set()  # a log that is opened again repeats the lines that a skewed clock has dated ahead
        self.follower = ClusterFollower(
            global_options, engine, project, now, None, lambda line: bool(_NEEDED_LINE.search(line))
        )

    def update(self, *, is_last: bool = False) -> None:
        """Print what has happened since the last call. With `is_last`, nothing is held back, and no stall begins."""
        now = time.time()
        try:
            for line in self.follower.take_lines():
                if line.line in self._seen:
                    continue
                self._seen.add(line.line)
                if isinstance(event := self._reader.read(line.line), Leader | StepDown | Timeout | Start):
                    self.held.append((min(event.ts, now), f"  {event.fill(event.sentence)}"))
        except VotesyncError as error:  # the follower opens the log again
            self.held.append((now, format_note(error.message)))
        if self._watches_file and (self._is_stalled or not is_last):
            self._watch_file(now)
        self.held.sort()
        while self.held and (is_last or self.held[0][0] < now - HOLD_BACK_SECONDS):
            ts, text = self.held.pop(0)
            text = f"{max(0, ts - self.started_at):7.2f} s  {text}"
            print_progress(textwrap.fill(text, max(40, shutil.get_terminal_size().columns), subsequent_indent=" " * 15))

    def _watch_file(self, now: float) -> None:
        file = self.follower.project.output
        written_at = max(self._written_at, read_file_stamp(file)[1] / 1e9)
        if self._is_stalled and written_at > self._written_at:
            self._is_stalled = False
            self.held.append((written_at, f"  {file.name} is written again, after {written_at - self._written_at:.1f} s"))
        elif not self._is_stalled and now - written_at >= _STALL_S:
            self._is_stalled = True
            self.held.append((written_at + _STALL_S, f"  {file.name} has not grown for {_STALL_S:g} s"))
        self._written_at = written_at
