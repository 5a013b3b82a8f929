"""What `chaos` prints on a terminal while it runs: each fault once, and between them what the cluster does about it."""

import re
import shutil
import textwrap
import time
from collections.abc import Collection

from votesync_cli.chaos.stalls import StallDetector
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.following import ClusterFollower, read_file_stamp
from votesync_cli.evidence.reading.open_messages import find_open_messages
from votesync_cli.evidence.votelog.events import Event, Leader, LogReader, Start, StepDown, Timeout
from votesync_cli.evidence.votelog.stream import HOLD_BACK_SECONDS
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.progress import format_note, print_progress
from votesync_cli.support.debug_log import log_suppressed_error

# The faults show which links are cut, and let the reader correct the times of a node whose clock is skewed.
_NEEDED_LINE = re.compile(r'"event": ?"(leader|step_down|timeout|start|fault|heal)"')


class ChaosNews:
    """Prints lines that begin with the seconds since `started_at`. The caller starts and stops its `follower`."""

    def __init__(
        self, global_options: GlobalOptions, engine: Engine, project: ComposeProject, leader: int | None = None
    ) -> None:
        self.held: list[tuple[float, str]] = []  # Unix time and text; a line waits a moment for its cause in another log
        self._watches_file = not engine.hosts
        self._reader = LogReader()
        self.started_at = now = time.time()
        self._stalls = StallDetector(tuple(node.id for node in project.nodes), leader, now)
        self._seen: set[str] = set()  # a log that is opened again repeats the lines that a skewed clock has dated ahead
        self.follower = ClusterFollower(
            global_options, engine, project, now, None, lambda line: bool(_NEEDED_LINE.search(line))
        )

    def update(self, down: Collection[str] = (), *, is_last: bool = False) -> None:
        """Print what has happened since the last call. `down` names the services that are killed, stopped or paused.

        With `is_last`, nothing is held back, and no stall begins.
        """
        now = time.time()
        try:
            for line in self.follower.take_lines():
                if line.line in self._seen:
                    continue
                self._seen.add(line.line)
                if isinstance(event := self._reader.read(line.line), Event):
                    self._stalls.apply(event)
                if isinstance(event, Leader | StepDown | Timeout | Start):
                    self.held.append((min(event.ts, now), f"  {event.fill(event.sentence)}"))
        except VotesyncError as error:  # the follower opens the log again
            self.held.append((now, format_note(error.message)))
        if self._watches_file and (self._stalls.stalled_since is not None or not is_last):
            self._watch_file(now, down)
        self.held.sort()
        while self.held and (is_last or self.held[0][0] < now - HOLD_BACK_SECONDS):
            ts, text = self.held.pop(0)
            text = f"{max(0, ts - self.started_at):7.2f} s  {text}"
            print_progress(textwrap.fill(text, max(40, shutil.get_terminal_size().columns), subsequent_indent=" " * 15))

    def _watch_file(self, now: float, down: Collection[str]) -> None:
        project = self.follower.project
        file = project.output
        nodes = [node.id for node in project.nodes if node.name in down]
        written_at = read_file_stamp(file)[1] / 1e9
        if change := self._stalls.update(now, written_at, nodes, lambda: self._measure_wait(now, down)):
            ts, text = change
            self.held.append((ts, f"  {file.name} {text}"))

    def _measure_wait(self, now: float, down: Collection[str]) -> float:
        """Return for how long the oldest open message has waited, or 0. A client that was killed waits for nothing."""
        project = self.follower.project
        killed = {str(client.id).encode() for client in project.clients if client.name in down}
        try:
            messages = find_open_messages(project.shared_dir / HISTORY_DIR, self.started_at, now)
        except OSError:  # the final check reports a history that cannot be read
            log_suppressed_error()
            return 0.0
        return max((message.seconds or 0.0 for message in messages if message.session not in killed), default=0.0)
