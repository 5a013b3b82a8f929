"""Decides when a node may start with an empty journal: only once, since one that has forgotten its votes must not vote again.

A supervisor starts its node by itself only if there is a journal. The managers keep a mark for each node that has begun one.
"""

from __future__ import annotations

import contextlib
from concurrent.futures import Future, ThreadPoolExecutor

from votesync_cli.engines.polling import ticks
from votesync_cli.engines.swarm import labels, recovery
from votesync_cli.engines.swarm.link import SupervisorLink
from votesync_cli.engines.swarm.manager import Manager
from votesync_cli.engines.swarm.mirror import remote_files
from votesync_cli.engines.swarm.supervisors import Supervisors
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut
from votesync_cli.project.services import ComposeProject

JOURNAL_LOST = "its journal is gone, and a node that has forgotten its votes must not vote again"
_FIRST_START = 180.0  # seconds for a host to start a container


class Seats:
    """The first starts of nodes."""

    def __init__(self, manager: Manager, supervisors: Supervisors) -> None:
        self._manager = manager
        self._supervisors = supervisors
        self._pool = ThreadPoolExecutor(thread_name_prefix="first-start")
        self._first_starts: dict[str, Future[None]] = {}

    def close(self) -> None:
        """Wait until new nodes have been started."""
        for start in self._first_starts.values():
            start.result()
        self._pool.shutdown()

    def has_begun(self, project: ComposeProject, name: str) -> bool:
        """Whether a node has had a journal, so that an empty volume is a lost one."""
        is_starting = name in self._first_starts and not self._first_starts[name].done()
        return not is_starting and name in self._manager.marks(project)

    def begin(self, project: ComposeProject, name: str, link: SupervisorLink) -> None:
        """Let a node begin its journal: as a first member, or in a seat that was left as one that joins."""
        joins = name in self._manager.marks(project, labels.LEFT)
        if not joins:
            recovery.upload_recovered(project, name, link)
        self._manager.mark(project, name)  # first: from now on, an empty volume is a lost one
        recovery.forget_upload(project, name)
        link.ask("start", timeout=10.0, joins=joins)

    def begin_soon(self, project: ComposeProject, name: str, run: str) -> None:
        """The same in the background, as soon as the supervisor of this `run` answers.

        Until then, that of the node before may answer: its container ends while the swarm already tries to create the new one.
        """
        self._first_starts[name] = self._pool.submit(self._await_and_begin, project, name, run)

    def undo_begin(self, project: ComposeProject, name: str) -> None:
        """Unmark a node that was started here and has ended before it could vote: no journal is lost with it."""
        if name in self._first_starts:
            with self._supervisors.link(project, name) as link:
                if all(file.name != "data/state" for file in remote_files(link)):
                    self._manager.unmark(project, [name])

    def _await_and_begin(self, project: ComposeProject, name: str, run: str) -> None:
        with contextlib.suppress(CommandFailed):  # it was removed
            for _ in ticks(_FIRST_START):
                service = self._supervisors.deployed(project).get(name)
                if service is None or service.state == "dead":
                    return
                with contextlib.suppress(EnvironmentFault, TimedOut), self._supervisors.link(project, name) as link:
                    if str(link.ask("look").header["log"]).endswith(run):
                        self.begin(project, name, link)
                        return
