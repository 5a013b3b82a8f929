"""Keeps the file before services start, looks afterwards whether it has begun again, and records the start in the run.

Nothing says which of a user's programs empties the file. It may be a node, a client, or a service that one of them depends on.
"""

import contextlib
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.cluster.deploy.edited_scripts import describe_edited_script
from votesync_cli.cluster.engines.base import ACTIVE_STATES, ServiceState
from votesync_cli.cluster.engines.idle_clients import advise_on_sending
from votesync_cli.cluster.project.file_set import NoRoom
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.file_copies import delay_writers, keep_file, keep_for_good
from votesync_cli.evidence.runs.starts import HASHED_BYTES, Start
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_note, print_warning


class FileWatch:
    """Watches a project's file during one command. `before` has the services as that found them."""

    def __init__(self, project: ComposeProject, before: Sequence[ServiceState]) -> None:
        self._project = project
        self._before = before
        self._running = {each.service for each in before if each.state in ACTIVE_STATES}
        self._started: set[str] = set()
        self._starts: list[Start] = []
        self._beginning: Start | None = None  # a place near the beginning of the file, before the latest start
        self._copy: Path | None = None  # of the same file
        self._old_files: list[Path | None] = []  # a copy for each time that the file has begun again
        self._may_change_code = False

    @property
    def has_begun_again(self) -> bool:
        """Whether a started program has emptied the file. The watch has then said how to fill it."""
        return bool(self._old_files)

    @property
    def has_older_lines(self) -> bool:
        """Whether the user's nodes continue a file that other code may have written."""
        return self._may_change_code and bool(self._starts[0].size)  # the size is 0 if the file has begun again

    @contextlib.contextmanager
    def record_starts(self, old_file: Path | None = None) -> Iterator[None]:
        """Return a context in which to start services. At its end, even a failed one, it says if the file has begun again.

        `old_file` has what --fresh has taken out of the file.
        """
        is_done = False
        try:
            yield
            is_done = True
        finally:
            self._compare_file()
            if self._starts and (is_done or self._old_files):
                if old_file:
                    self._record_copy(old_file, 0)
                recorder.record_starts(self._project, self._starts, has_emptied_file=bool(self._old_files))
            if self._old_files:
                self._report_new_file(is_done=is_done)

    def prepare_start(self, names: Collection[str], *, created: Collection[str] = (), replaced: Collection[str] = ()) -> None:
        """Call this right before these services start. Of them, the `created` are new, and the `replaced` are recreated.

        Raises: NoRoom if they may empty the file, and the disk has no room for a copy.
        """
        if not names:
            return
        self._compare_file()
        self._started.update(names)
        project = self._project
        self._beginning = None
        self._copy = None
        # Nodes that run may be within a rewrite of a declared file.
        between_writes = delay_writers(project.output) if project.declared_file and self._running else contextlib.nullcontext()
        with store.warn_on_failure(f"no copy of {project.output.name} is kept", unless=NoRoom), between_writes:
            size = file_size(project.output) if project.output.is_file() else 0
            start = replace(Start.at(project.output, size), replaced=tuple(replaced))
            self._starts.append(self._add_services(start, names, {*created, *replaced}))
            self._may_change_code |= self._may_run_other_code(names, is_new=bool(created or replaced))
            if size and not project.node_kind.is_built_in:  # built-in nodes restore the file
                self._beginning = _mark_beginning(project.output)
            if size and self._may_empty_file(names):
                self._copy = keep_file(project)
                self._record_copy(self._copy)

    def _may_run_other_code(self, names: Collection[str], *, is_new: bool) -> bool:
        """Return whether the latest start may follow an edit. Bringing some nodes back, as after a fault, suggests no edit."""
        if self._project.node_kind.is_built_in:
            return False
        starting = [each for each in self._before if each.service in names]
        return is_new or not self._starts[-1].keeps_nodes or bool(describe_edited_script(self._project, starting))

    def _record_copy(self, copy: Path, index: int = -1) -> None:
        name = copy.relative_to(self._project.paths.root, walk_up=True).as_posix()
        self._starts[index] = replace(self._starts[index], old_file=name)

    def _add_services(self, start: Start, names: Collection[str], new: Collection[str]) -> Start:
        project = self._project
        # A program of the user's may be read from a mount at each start. Ours changes only with its service.
        renewed = new if project.node_kind.is_built_in else names
        nodes = tuple(node.name for node in project.nodes if node.name in renewed)
        others = self._running.union(self._started).difference(nodes)
        return replace(
            start,
            nodes=nodes,
            replaced=tuple(name for name in nodes if name in start.replaced),
            keeps_nodes=not nodes or any(node.name in others for node in project.nodes),
            starts_clients=any(client.name in names for client in project.clients),
            keeps_clients=any(client.name in self._running and client.name not in names for client in project.clients),
        )

    def _may_empty_file(self, names: Collection[str]) -> bool:
        """Return whether a program of the user's starts that can reach the file."""
        project = self._project
        if not project.node_kind.is_built_in:
            return True
        mounts = (mount for each in project.services if each.name in names and not each.runs_votesync for mount in each.volumes)
        return any(not mount.read_only and project.output.resolve().is_relative_to(mount.source.resolve()) for mount in mounts)

    def _compare_file(self) -> None:
        """Find out whether the file has begun again since the latest start."""
        output = self._project.output
        with store.warn_on_failure(f"it is unknown whether {output.name} has begun again"):
            if self._beginning and not self._beginning.is_in(output):
                self._beginning = None
                self._starts = [replace(start, size=0, digest="", old_file="") for start in self._starts]
                self._old_files.append(self._copy and keep_for_good(self._project, self._copy))
                if copy := self._old_files[-1]:
                    self._record_copy(copy)

    def _report_new_file(self, *, is_done: bool) -> None:
        project = self._project
        copies = " and ".join(str(relative_to_cwd(copy)) for copy in self._old_files if copy)
        place = f"The old file is in {copies}." if copies else "No copy of the old file could be kept."
        text = f"{project.output.name} has begun again: one of the started programs has emptied it. {place}"
        clients = {client.name for client in project.repeatable_clients}
        if project.declared_file:  # its nodes may well keep a single value in it
            print_note(f"The started programs have rewritten {project.output.name}. {place}")
        elif not is_done:
            print_warning(text)
        elif clients and clients <= self._started:
            print_note(f"{text} The clients send their messages again.")
        elif clients & self._running:
            print_warning(f"{text} To send the messages again, run {format_command('restart clients')}.")
        else:
            print_warning(f"{text} To send the messages again, {advise_on_sending(project)}.")


def describe_continued_file(project: ComposeProject) -> str:
    """Return the sentence for `FileWatch.has_older_lines`."""
    return f"{project.output.name} continues an earlier run."


def _mark_beginning(file: Path) -> Start:
    """Return the place after the first whole rounds. A node that removes an unfinished one continues the file.

    Raises: OSError.
    """
    with file.open("rb") as stream:
        rounds, separator, rest = stream.read(HASHED_BYTES).rpartition(SEPARATOR)
    return Start.at(file, len(rounds + separator or rest))
