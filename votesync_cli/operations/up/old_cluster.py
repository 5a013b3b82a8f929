"""The record of what `--fresh` has removed and moved aside. A rollback, and all that is said about it, follow from it."""

from pathlib import Path

from votesync_cli.cluster.engines.any_engine import discard_remote_data
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project import removal
from votesync_cli.cluster.project.file_set import advise_on_putting_back
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.output.progress import print_progress


class OldCluster:
    """What has become of a project's cluster in one start. The record stays empty unless the project starts over.

    It notes the moves before it makes them, and asks the disk which of them are in effect. So it is right at any interruption.
    """

    def __init__(self) -> None:
        self.is_removed = False  # it had services, which no rollback brings back
        self._project: ComposeProject | None = None  # once its data is being moved
        self._moves: list[removal.Move] = []
        self._is_on_hosts = False

    @property
    def old_file(self) -> Path | None:
        """Where the old content of the project's file is now. None if it was not moved aside, or is back."""
        return dict(removal.list_moved(self._moves)).get(self._project.output) if self._project else None

    @property
    def has_data_aside(self) -> bool:
        """Whether any of the old data is not in its place."""
        return self._is_on_hosts or bool(removal.list_moved(self._moves))

    def move_data_aside(self, engine: Engine, project: ComposeProject, moves: list[removal.Move]) -> None:
        """Make the moves of `plan_fresh_start`, and give up the data on other hosts. Raises: VotesyncError."""
        self._project = project
        self._moves = moves
        removal.start_fresh(project, moves)
        self._is_on_hosts = engine.hosts is not None
        for line in discard_remote_data(engine, project):
            print_progress(line)

    def move_data_back(self) -> None:
        """Undo the moves, unless the new nodes have written anything, or run on other hosts. Raises: VotesyncError."""
        is_complete = removal.list_moved(self._moves) == self._moves  # otherwise `start_fresh` has undone what it could
        if self._project and is_complete and not self._is_on_hosts:
            removal.undo_fresh_start(self._project, self._moves)

    def advise_on_old_file(self) -> str:
        """Return how to put the old content of a declared file back, or "" if none is aside."""
        copy = self.old_file
        return advise_on_putting_back(self._project, copy) if copy and self._project and self._project.declared_file else ""

    def describe_remains(self) -> list[str]:
        """Return a line for each part of the old cluster that a failed start has not brought back."""
        lines = ["The old services stay removed."] if self.is_removed else []
        if self._project:
            lines += removal.describe_moved(self._project, removal.list_moved(self._moves))
        if self._is_on_hosts:
            lines.append("The nodes' old data is not moved back on their hosts.")
        return lines
