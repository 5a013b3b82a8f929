"""Decides when a node may start with an empty journal: only once, since a node that lost its votes must not vote again.

A supervisor starts its node by itself only if there is a journal. The managers keep a marker for each node that has had one.
"""

from concurrent.futures import Future, ThreadPoolExecutor

from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.engines.swarm import labels, recovery
from votesync_cli.cluster.engines.swarm.connection import SupervisorConnection
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.engines.swarm.mirror import remote_files
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors
from votesync_cli.cluster.project.recovery import RecoveryDir
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import node_service_name
from votesync_cli.cluster.project.uploads import are_all_waiting
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut
from votesync_cli.support.debug_log import suppress_and_log

JOURNAL_LOST = "its journal is gone, and a node that has forgotten its votes must not vote again"
_START_TIMEOUT = 180.0  # seconds for a host to start a container
_JOURNAL_TIMEOUT = 10.0  # seconds for a new node to create its journal


def _has_journal(link: SupervisorConnection) -> bool:
    return any(file.name == "data/state" for file in remote_files(link))


def _wait_for_journal(link: SupervisorConnection) -> None:
    """Let a node create its journal. If the next command stopped it before that, its journal would count as lost."""
    with suppress_and_log(EnvironmentFault, TimedOut):  # the caller would repeat the first start
        for _ in poll_for(_JOURNAL_TIMEOUT):
            if _has_journal(link) or link.ask("look").header["state"] != "running":
                return


class FirstStarts:
    """Performs and tracks the first start of each node."""

    def __init__(self, manager: SwarmManager, supervisors: Supervisors) -> None:
        self._manager = manager
        self._supervisors = supervisors
        self._pool = ThreadPoolExecutor(thread_name_prefix="first-start")
        self._futures: dict[str, Future[None]] = {}

    def close(self) -> None:
        """Wait until new nodes have been started."""
        for start in self._futures.values():
            start.result()
        self._pool.shutdown()

    def has_lost_journal(self, project: ComposeProject, name: str, link: SupervisorConnection) -> bool:
        """Return whether a node has had a journal, and its volume no longer has one."""
        is_starting = name in self._futures and not self._futures[name].done()
        return not is_starting and name in self._manager.list_markers(project) and not _has_journal(link)

    def mark_former_members(self, project: ComposeProject) -> None:
        """Record which initial members have left a resized cluster whose journals are about to be uploaded."""
        first = project.settings.get("first")
        if isinstance(first, int) and are_all_waiting(project) and not self._manager.list_markers(project):
            for name in map(node_service_name, range(first)):
                if not (RecoveryDir(project).uploads / name).is_dir():
                    self._manager.add_marker(project, name, labels.MEMBER_REMOVED)

    def start(self, project: ComposeProject, name: str, link: SupervisorConnection) -> None:
        """Start a node for the first time: as an initial member, or as a joining node if it takes a removed member's id."""
        joins = name in self._manager.list_markers(project, labels.MEMBER_REMOVED)
        if not joins and name not in self._manager.list_markers(project):  # an interrupted start may have uploaded it
            recovery.upload_journal(project, name, link)
        self._manager.add_marker(project, name)  # recorded first: from now on, an empty volume means a lost journal
        recovery.delete_upload(project, name)
        link.ask("start", timeout=10.0, joins=joins)

    def start_in_background(self, project: ComposeProject, name: str, run: str) -> None:
        """Start a node for the first time in the background, as soon as the supervisor of this `run` answers.

        Until then, the previous node's supervisor may answer, because the swarm creates the new container while the old one
        exits.
        """
        self._futures[name] = self._pool.submit(self._start_when_reachable, project, name, run)

    def undo_start(self, project: ComposeProject, name: str) -> None:
        """Remove the marker of a node that this program started and that exited before it could vote. No journal is lost."""
        if name in self._futures:
            with self._supervisors.connect(project, name) as link:
                if not _has_journal(link):
                    self._manager.remove_markers(project, [name])

    def _start_when_reachable(self, project: ComposeProject, name: str, run: str) -> None:
        with suppress_and_log(CommandFailed):  # it was removed
            for _ in poll_for(_START_TIMEOUT):
                service = self._supervisors.list_services(project).get(name)
                if service is None or service.state == "dead":
                    return
                with suppress_and_log(EnvironmentFault, TimedOut), self._supervisors.connect(project, name) as link:
                    if str(link.ask("look").header["log"]).endswith(run):
                        self.start(project, name, link)
                        _wait_for_journal(link)
                        return
