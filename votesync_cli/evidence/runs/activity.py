"""Observes the services of a run, and for how long they have not written its file."""

import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.support.debug_log import suppress_and_log


class Activity(NamedTuple):
    """How a run stands at the Unix time `observed_at`. `quiet_seconds` is None if that is not known."""

    services: Sequence[ServiceState]
    observed_at: float | None = None
    quiet_seconds: float | None = None


def observe_activity(engine: Engine, project: ComposeProject, services: Sequence[ServiceState] = ()) -> Activity:
    """Return how a run stands now. The engine is asked unless the caller has the `services`. Raises: VotesyncError.

    Call this before the services are stopped: that takes time, and nodes that hang may write again once one of them has ended.
    """
    services = services or engine.observe(project)
    now = time.time()
    if project.nodes and not engine.hosts:  # the local copy of another host's file may be out of date
        with suppress_and_log(OSError):
            return Activity(services, now, round(measure_quiet_seconds(project.output, services, now), 3))
    return Activity(services, now)


def measure_quiet_seconds(file: Path, services: Iterable[ServiceState], now: float) -> float:
    """Return for how long the file has not been written, and no service has been started."""
    changes = [each.commanded_at for each in services if each.commanded_at]
    with suppress_and_log(FileNotFoundError, PermissionError):  # it appears late, and a container may keep it private
        changes.append(file.stat().st_mtime)
    return now - max(changes, default=now)
