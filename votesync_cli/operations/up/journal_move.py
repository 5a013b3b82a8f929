"""Brings the journals of this directory to the engine on which `up` starts the nodes."""

import contextlib
from collections.abc import Iterator

from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import discard_remote_data
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.journal_facts import find_journal_place
from votesync_cli.cluster.project import uploads
from votesync_cli.cluster.project.journal_place import Place
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.output.progress import print_progress
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log


@contextlib.contextmanager
def move_journals(engine: Engine, project: ComposeProject) -> Iterator[None]:
    """Put the journals where the nodes that start in the block find them. The project's state has to allow that start.

    If the block fails before any host has a journal, they stay on this machine and its engine. Raises: VotesyncError.
    """
    uploads.discard_draft(project)
    hosts = engine.hosts
    has_journals = bool(uploads.find_local_journals(project))
    is_leaving = hosts and has_journals and find_journal_place(project, engine) in {Place.HERE, Place.WAITING}
    if (is_leaving or not hosts) and uploads.are_all_waiting(project):
        uploads.take_back_journals(project)
    if not (hosts and is_leaving):
        yield
        return
    print_progress(f"Moving the journals of {plural(len(uploads.find_local_journals(project)), 'node')} to the swarm's hosts")
    for line in discard_remote_data(engine, project):  # an earlier attempt may have left older journals in the volumes
        print_progress(line)
    last_engine = selection.find_last_engine(project) or "docker"  # plain Compose records nothing
    uploads.stage_journals(project)
    try:
        yield
    except VotesyncError:
        with suppress_and_log(VotesyncError):  # the first error matters more, and the next `up` finds the journals either way
            if find_journal_place(project, engine) is Place.WAITING:
                uploads.take_back_journals(project)
                selection.record_engine(project, None)
                selection.record_last_engine(project, last_engine)
        raise
