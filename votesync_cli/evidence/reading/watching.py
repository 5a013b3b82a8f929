"""Watches how a run stands while `tail` or `wait` follows it, and says each change once, in the sentences of `stall`."""

import math
from collections.abc import Mapping, Sequence
from functools import cache, partial

from votesync_cli.cluster.deploy.exits import await_cause, read_failures, read_output
from votesync_cli.cluster.deploy.failures import Failure, has_ended, has_finished, may_lack_cause
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.node_status import look_at_nodes
from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.cluster_advice import explain_missing_majority
from votesync_cli.evidence.reading.open_messages import find_open_messages
from votesync_cli.evidence.reading.stall import (
    STALL_SECONDS,
    Pause,
    describe_failures,
    describe_unanswered,
    explain_pause,
    has_finished_unwritten,
    is_running_client,
    list_stalled,
)
from votesync_cli.evidence.runs.activity import measure_quiet_seconds
from votesync_cli.result import PagePart, join_parts
from votesync_cli.support.debug_log import suppress_and_log

_MAX_PATIENCE = 60.0  # seconds

_Identity = tuple[str, float | None, bool]


class RunWatch:
    """How the run of a project stands. Logs and histories are read only if a service ends, or while the file does not grow."""

    def __init__(self, engine: Engine, project: ComposeProject, *, reports_stalls: bool = True) -> None:
        self._reports_stalls = reports_stalls
        self._engine = engine
        self._project = project
        self._names = NodeNames.of_project(project)
        self._failures: Sequence[Failure] = ()  # those that were reported
        self._ended: set[_Identity] = set()  # those whose output was read
        self._stall: Sequence[PagePart] = ()  # what was said about the current pause
        self._is_unwritten = False  # the clients have finished without a message in the file
        self._read_at = -math.inf
        self._quiet_seconds = 0.0
        self._patience = STALL_SECONDS
        self.is_awaiting_cause = False  # a client's failure is put off, because its node may be about to exit

    @property
    def is_stalled(self) -> bool:
        """Whether a pause was reported, and has not ended since."""
        return bool(self._stall)

    def may_write_late(self, services: Sequence[ServiceState], now: float) -> bool:
        """Return whether nothing is written, but the clients have only just finished. Nodes may answer before they write."""
        is_recent = any(abs(now - (each.ended_at or 0)) < STALL_SECONDS for each in services if each.role == "client")
        return is_recent and has_finished_unwritten(self._project, services)

    def take_news(self, observed: Sequence[ServiceState], now: float, *, is_last: bool = False) -> list[str]:
        """Return what has changed since the last call. `now` is in Unix seconds. With `is_last`, nothing is put off."""
        names = {service.name for service in self._project.services}
        services = [each for each in observed if each.service in names]
        is_due = self._track_pause(services, now)
        is_unwritten = has_finished_unwritten(self._project, services) and (is_last or not self.may_write_late(services, now))
        is_due |= is_unwritten and not self._is_unwritten
        self._is_unwritten = is_unwritten
        self.is_awaiting_cause = False
        ended = {_identify(each): each for each in services if has_ended(each) or each.restarts}
        if not is_due and not self._has_changed(ended):
            self._ended = set(ended)
            return []
        known = {_identify(failure.service) for failure in self._failures}
        failures = (await_cause if is_last else read_failures)(self._engine, self._project, services)
        self.is_awaiting_cause = not is_last and may_lack_cause(failures, now)
        if self.is_awaiting_cause:
            return []
        self._failures = failures
        self._ended = set(ended)
        new_failures = [each for each in failures if _identify(each.service) not in known]
        news = list(describe_failures(new_failures, self._names, is_news=True))
        if is_due:
            self._read_at = now
        if is_due and (self._reports_stalls or is_unwritten):
            self._stall = self._describe_stall(services, now)
            news += self._stall
            if self._stall and (outage := self.explain_outage()):
                news.append(outage)
        return join_parts(news)

    def summarize(self, services: Sequence[ServiceState], now: float) -> list[str]:
        """Return the sentences about the failures that were reported, and the first one about a stall."""
        stall = self._describe_stall(services, now, reads_networks=False)[:1] if self._stall else []
        return [part for part in (*describe_failures(self._failures, self._names), *stall) if isinstance(part, str)]

    def _track_pause(self, services: Sequence[ServiceState], now: float) -> bool:
        """Note how long the file has not grown, and return whether it is time to look for the cause of a pause."""
        earlier_seconds = self._quiet_seconds
        self._quiet_seconds = self._measure_quiet_seconds(services, now)
        if self._quiet_seconds >= self._patience:
            return not self._stall and now >= self._read_at + STALL_SECONDS and self._may_send(services)
        if self._stall:  # the nodes were only slow, so a pause like that one is no news
            self._patience = min(2 * earlier_seconds, _MAX_PATIENCE)
        self._stall = ()
        return False

    def explain_outage(self) -> str:
        """Return the advice of `status` if votesync's nodes lack a majority. Return nothing if the engine cannot tell."""
        if self._project.node_kind.is_built_in:
            with suppress_and_log(VotesyncError):
                return explain_missing_majority(look_at_nodes(self._engine, self._project))
        return ""

    def _has_changed(self, ended: Mapping[_Identity, ServiceState]) -> bool:
        """Return whether a service runs again, or has ended in another way than a client that finishes without an error."""
        new = [service for key, service in ended.items() if key not in self._ended]
        if not self._ended.issubset(ended) or not all(map(has_finished, new)):
            return True
        return bool(read_failures(self._engine, self._project, new))

    def _may_send(self, services: Sequence[ServiceState]) -> bool:
        """Return whether a client runs, or the messages come from somebody who is not declared as a client."""
        return not self._project.clients or any(map(is_running_client, services))

    def _measure_quiet_seconds(self, services: Sequence[ServiceState], now: float) -> float:
        """Return for how long nothing has happened, or 0 if the file is not on this machine."""
        if self._engine.hosts:
            return 0.0
        return measure_quiet_seconds(self._project.output, services, now)

    def _describe_stall(self, services: Sequence[ServiceState], now: float, *, reads_networks: bool = True) -> list[PagePart]:
        project = self._project
        since = min((each.started_at or 0.0 for each in services), default=0.0)
        try:
            stalled = list_stalled(find_open_messages(project.shared_dir / HISTORY_DIR, since, now))
        except OSError as error:
            return [f"The file does not grow, and {error.filename} cannot be read: {error.strerror}."]
        notes: list[PagePart] = list(describe_unanswered(stalled, self._names.session_noun))
        if project.node_kind.is_built_in:
            return notes
        pause = Pause(
            project.output,
            self._measure_quiet_seconds(services, now),
            has_waiting_messages=bool(stalled),
            failures=self._failures,
            services=services,
            read_output=cache(partial(read_output, self._engine, project)),
            names=self._names,
            project=project,
            engine=self._engine if reads_networks else None,
        )
        return [*notes, *explain_pause(pause)]


def _identify(service: ServiceState) -> _Identity:
    """Return what tells one failure of a service from the next. A series of crashes and restarts counts as one."""
    if service.restarts:
        return service.service, None, True
    return service.service, service.started_at, has_ended(service)
