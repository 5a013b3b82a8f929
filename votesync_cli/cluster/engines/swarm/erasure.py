"""Checks that a directory may give up the data on a swarm's hosts: the cluster is no later one, and its file is saved here.

A node's file is known by its *fingerprint*: its size and the hash of its last bytes. After `down`, a marker has it.
"""

import hashlib
import os
from collections.abc import Collection, Mapping, Set
from typing import NamedTuple

from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.engines.swarm import labels, mirror, preflight
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors, local_directory
from votesync_cli.cluster.engines.swarm.volumes import VolumeReader
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.journal_place import SwarmFacts
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.errors import CheckFailed, VotesyncError
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_warning
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.majority import is_majority

_HASHED_BYTES = 64 * 1024
_UNREAD = "unread"  # in place of the fingerprint of a node that did not answer
_RUNNING = "running"  # the same for a node that `up` has seen running, until its service is removed
_RELEASED = ".released"  # the suffix of the file with the fingerprints that need no further copy


class _Nodes(NamedTuple):
    """The `names` of the nodes that have had a journal, the existing `services`, and the `recorded` fingerprints by name."""

    names: Set[str]
    services: Mapping[str, SwarmService]
    recorded: Mapping[str, str]

    @property
    def started(self) -> set[str]:
        """Those whose present service has run."""
        return {name for name in self.names & self.services.keys() if _has_run(self.services[name], self.recorded)}

    @property
    def were_removed_unread(self) -> bool:
        """Whether the services that ran are gone, and whoever removed them has not tried to read any file."""
        return not self.started and set(self.recorded.values()) <= {_RUNNING}


class ErasureGuard:
    """Compares a project's directory with what the hosts have. Its methods may raise VotesyncError."""

    def __init__(self, manager: SwarmManager, supervisors: Supervisors, volumes: VolumeReader) -> None:
        self._manager = manager
        self._supervisors = supervisors
        self._volumes = volumes

    def check_discard(self, project: ComposeProject, *, starts_over: bool) -> None:
        """See `RemoteHosts.check_discard`. A majority has every acknowledged message, so the other nodes may be silent."""
        names = self._manager.list_markers(project)
        if not names:
            return  # none has ever had a journal
        services = self._supervisors.list_services(project)
        records = preflight.read_records(self._manager, project, services.values())
        authorities = {record.get(labels.AUTHORITY) for record in records}
        has_keys = project.paths.tls.exists() and authority_of(project).fingerprint in authorities
        if starts_over and not (has_keys or services):
            return  # a new directory, such as a clean checkout, takes the name of a cluster that is down
        if not preflight.is_own_generation(project, max(int(record.get(labels.GENERATION, 0)) for record in records)):
            problem = f"The swarm's cluster {project.name} was restored or recovered in another directory"
            raise _make_refusal(problem, "Run the command there.")
        if starts_over and (has_keys or project.paths.members.exists()):
            return  # the cluster's own directory starts over, which leaves the old data on the hosts
        nodes = _Nodes(names, services, self._read_recorded(project))
        if has_keys and project.paths.runs.exists() and nodes.were_removed_unread:
            print_warning("Docker or an older votesync has removed the nodes, so the copy of the file here was not checked.")
            return
        saved = self._confirm_copies(project, nodes)
        if missing := ", ".join(_list_unsaved(names, saved)):
            hint = f"Make sure that the hosts are up, run {format_command('up')}, and try again."
            if not has_keys or not project.nodes:
                hint = "Run the command in the directory that has the cluster's keys and its compose file."
            raise _make_refusal(f"This directory has no confirmed copy of the file of {missing}", hint)

    def find_unsaved_files(self, project: ComposeProject) -> list[str]:
        """Return the removed nodes whose files may have messages that this directory has neither copied nor given up."""
        nodes = _Nodes(self._manager.list_markers(project), {}, self._read_recorded(project))
        return _list_unsaved(nodes.names, self._confirm_copies(project, nodes))

    def _confirm_copies(self, project: ComposeProject, nodes: _Nodes) -> dict[str, bool]:
        """Return for each node that answers, or has a valid fingerprint, whether its file is here or needs no copy."""
        released = _read_released(project, preflight.inspect_hosts(self._manager, project, nodes.services.values()))
        started = nodes.started  # their files may have grown since they were read
        read = {name: value for name, value in nodes.recorded.items() if value not in (_UNREAD, _RUNNING)}
        saved = {name: value in released or _has_file(project, value) for name, value in read.items() if name not in started}
        if project.paths.tls.exists():  # a connection would create keys
            query_in_parallel(started, lambda name: self._supervisors.wait_for_start(project, nodes.services[name]))
            saved |= self.save_files(project, nodes.names & nodes.services.keys())
        return saved

    def save_files(self, project: ComposeProject, names: Collection[str]) -> dict[str, bool]:
        """Copy the files of these nodes. Return for each one that answers whether all that it had before is here now."""
        fingerprints, _ = query_in_parallel(names, lambda name: self._read_fingerprint(project, name))
        sources = set(fingerprints)
        if sources - {node.name for node in project.nodes}:  # such a node has no directory here, but any copy will do
            sources.update(node.name for node in project.nodes[:1])
        errors = mirror.fetch_outputs(self._supervisors, project, sources)
        for name, error in errors.items():
            print_warning(f"Could not copy the files of {name}: {error.message}")
        return {name: name not in errors and _has_file(project, value) for name, value in fingerprints.items()}

    def record_file(self, project: ComposeProject, node: SwarmService) -> None:
        """Record the fingerprint of a stopped node's file, which nobody can read once its service is removed."""
        fingerprint = _UNREAD
        with suppress_and_log(VotesyncError):
            fingerprint = self._read_fingerprint(project, node.service)
        if fingerprint != _UNREAD or _has_run(node, self._read_recorded(project)):
            self._replace_markers(project, [node.service], fingerprint)

    def mark_running(self, project: ComposeProject) -> None:
        """Record that the nodes run, which outdates their fingerprints. The swarm may forget the tasks that show it."""
        recorded = self._read_recorded(project)
        if names := [node.name for node in project.nodes if recorded.get(node.name) != _RUNNING]:
            self._replace_markers(project, names, _RUNNING)

    def release_files(self, project: ComposeProject, *, needs_copy: bool) -> None:
        """See `RemoteHosts.release_remote_files`."""
        fingerprints = set(self._read_recorded(project).values()) - {_UNREAD, _RUNNING}
        if released := [each for each in fingerprints if not needs_copy or _has_file(project, each)]:
            with suppress_and_log(VotesyncError):  # `down` works on a full disk, and `down -v` then asks for a copy
                write_file(local_directory(project).with_suffix(_RELEASED), "\n".join(released))

    def _replace_markers(self, project: ComposeProject, names: Collection[str], fingerprint: str) -> None:
        self._manager.remove_markers(project, names, [labels.FILE])
        for name in names:
            self._manager.add_marker(project, name, labels.FILE, **{labels.FINGERPRINT: fingerprint})

    def _read_recorded(self, project: ComposeProject) -> dict[str, str]:
        markers = self._manager.read_markers(f"{labels.FILE}={project.name}")
        return {marker[labels.SERVICE]: marker[labels.FINGERPRINT] for marker in markers}

    def _read_fingerprint(self, project: ComposeProject, name: str) -> str:
        size = self._volumes.list_sizes(project, name).get(mirror.REMOTE_OUTPUT, 0)
        count = min(size, _HASHED_BYTES)
        last_bytes = self._volumes.read_range(project, name, mirror.REMOTE_OUTPUT, size - count, count)[:count]
        return f"{size} {hashlib.sha256(last_bytes).hexdigest()}"


def _list_unsaved(names: Set[str], saved: Mapping[str, bool]) -> list[str]:
    """Return the nodes whose file is not known to be here, unless those of a majority are, and of all that were read."""
    is_complete = all(saved.values()) and is_majority(len(saved), len(names))
    return [] if is_complete else sorted(name for name in names if not saved.get(name))


def _has_run(node: SwarmService, recorded: Mapping[str, str]) -> bool:
    """Return whether a node's service has run, as its tasks or its marker show."""
    return node.has_run or recorded.get(node.service) == _RUNNING


def _has_file(project: ComposeProject, fingerprint: str) -> bool:
    """Return whether a copy in the project's directory begins with the file that has this fingerprint."""
    size, digest = fingerprint.split()
    count = min(int(size), _HASHED_BYTES)
    default_copies = project.directory.glob(f"{SHARED_DIR_NAME}/*/{OUTPUT_FILE}")
    for path in journals.find_outputs(project) if project.nodes else default_copies:
        with suppress_and_log(OSError), path.open("rb") as copy:
            copy.seek(int(size) - count)
            if hashlib.sha256(copy.read(count)).hexdigest() == digest:
                return True
    return count == 0


def _read_released(project: ComposeProject, swarm: SwarmFacts) -> list[str]:
    """Return the fingerprints that `down` has released here. They count in a moved directory, but not in a copy."""
    if swarm.other_directory is None or not os.path.exists(swarm.other_directory):
        with suppress_and_log(OSError, ValueError):
            return local_directory(project).with_suffix(_RELEASED).read_text("ascii").splitlines()
    return []


def _make_refusal(problem: str, hint: str) -> CheckFailed:
    return CheckFailed(f"{problem}, so nothing was erased.", f"{hint} If that is impossible, see docs/guides/hosts.md.")
