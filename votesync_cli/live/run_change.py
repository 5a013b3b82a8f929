"""Decides whether the run that a page shows has been replaced by another one. Does no I/O."""

from collections.abc import Iterable

from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.evidence.runs.store import Run


class RunChange:
    """Compares what is observed with the `last_run` that the project had when the page began, at `began` in Unix seconds."""

    def __init__(self, last_run: Run | None, began: float) -> None:
        self.began = began
        self.has_happened = False
        self._run = last_run
        self._had_record = self.open_run is not None
        self._starts: set[tuple[str, float]] | None = None  # of the nodes of this run

    @property
    def open_run(self) -> Run | None:
        """The record of this run. There is none after `down`, or if only Compose has started the nodes."""
        return self._run if self._run and self._run.ended is None else None

    @property
    def has_ended(self) -> bool:
        """Whether the record of this run was closed since the page began."""
        return self._had_record and self.open_run is None

    def add_last_run(self, run: Run | None) -> None:
        """Note the project's last run. A command such as `kill` opens one for nodes that have none, which is no change."""
        if run and (self._run is None or run.path != self._run.path):
            self.has_happened |= self._had_record or run.started.timestamp() < self.began
            self._had_record = True
        self._run = run

    def add_services(self, services: Iterable[ServiceState]) -> None:
        """Note the services. `up` records a run only when it is done, so the new nodes show it earlier."""
        starts = {(each.service, each.started_at) for each in services if each.role == "node" and each.started_at}
        if self.open_run or self._starts is None:
            self._starts = starts
        elif starts and starts.isdisjoint(self._starts):
            self.has_happened = True
