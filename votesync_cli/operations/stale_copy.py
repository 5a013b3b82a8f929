"""Finds out whether the copy of a swarm's file on this machine can be taken for the cluster's file."""

import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from node_runtime.file_system import file_size
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import Engine, RemoteHosts
from votesync_cli.cluster.engines.journal_facts import find_journal_place
from votesync_cli.cluster.project import journals, uploads
from votesync_cli.cluster.project.journal_place import Place
from votesync_cli.cluster.project.ownership import require_own_state
from votesync_cli.cluster.project.project_files import relative_to_cwd, translate_os_errors
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_warning

_COMPARED_BYTES = 64 * 1024


class HostsFile(NamedTuple):
    """The `size` of the longest file on the hosts that answered, and whether they could not confirm the copy here."""

    size: int = 0
    is_copy_unconfirmed: bool = False
    is_other_log: bool = False  # the copy is not of the log that the hosts have now

    def check_copy(self, copied: int) -> bool:
        """Return whether a copy of this many bytes may be stale. Warn if the hosts have more."""
        if copied < self.size:
            print_warning(f"The swarm's file has {self.size:,} bytes, but only {copied:,} could be copied here.")
        return self.is_copy_unconfirmed or copied < self.size


def check_hosts_file(global_options: GlobalOptions, project: ComposeProject) -> HostsFile:
    """Ask other hosts for the size of their files, if they have the cluster. Warn if they cannot confirm the copy here."""
    name = None if global_options.engine == "auto" else global_options.engine
    name = name or selection.find_engine(project)
    if name is None and project.has_copies and not uploads.find_local_journals(project):
        for other in sorted(project.paths.list_recorded_projects()):
            if journals.runs_on_swarm(replace(project, name=other)):
                print_warning(f"This is only what was copied to this machine. For the cluster on the swarm, add -p {other}.")
                return HostsFile(is_copy_unconfirmed=True)
    if name == "swarm" or (name is None and find_journal_place(project) is Place.HOSTS):
        return compare_with_hosts(project, lambda: selection.connect_engine("swarm"))
    return HostsFile()


def compare_with_hosts(project: ComposeProject, connect: Callable[[], Engine]) -> HostsFile:
    """Compare the copy here with the file of the hosts that `connect` reaches. Warn if they cannot confirm it."""
    copy = relative_to_cwd(project.output)
    copied = file_size(copy)  # measured first, because another command may be fetching more
    try:
        require_own_state(project)
        with contextlib.closing(connect()) as engine:
            place = find_journal_place(project, engine)
            is_here = place in {Place.HERE, Place.WAITING} and not journals.runs_on_swarm(project)
            if engine.hosts is None or place.is_foreign or is_here:
                return HostsFile()  # as after `down -v`: this machine has all that is left
            size = engine.hosts.measure_remote_output(project)
            if size and not _has_same_end(engine.hosts, project, min(size, copied)):
                print_warning(f"{copy} differs from the swarm's file, which is used instead. Was the cluster restored?")
                return HostsFile(size, is_other_log=True)
        reason = f"See {format_command('ps')}."
    except VotesyncError as error:
        size = None
        reason = error.message
    if size is None:
        print_warning(f"No node of the swarm was reached, so this is only what was copied to this machine. {reason}")
    elif size < copied:
        print_warning(f"{copy} has {copied:,} bytes, but the nodes that answered have only {size:,}. {reason}")
    return HostsFile(size or 0, is_copy_unconfirmed=size is None or size < copied)


def _has_same_end(hosts: RemoteHosts, project: ComposeProject, end: int) -> bool:
    """Return whether the copy here and the hosts have the same bytes just before `end`, as far as the hosts still answer."""
    offset = max(0, end - _COMPARED_BYTES)
    while offset < end and (chunk := hosts.read_remote_output(project, offset, 0.0)[: end - offset]):
        with translate_os_errors(project.output), project.output.open("rb") as copy:
            copy.seek(offset)
            if copy.read(len(chunk)) != chunk:
                return False
        offset += len(chunk)
    return True
