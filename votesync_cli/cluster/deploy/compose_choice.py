"""Asks an engine whether Compose starts and stops a project in its place."""

import threading
from collections.abc import Sequence

from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.selection import recorded_engine
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.support.programs import find_compose
lazy from votesync_cli.cluster.engines.docker.compose_tool import ComposeTool


def look_for_compose_early(project: ComposeProject) -> None:
    """Begin to ask for the version of Compose, if a cluster will need it. That takes as long as importing Docker's SDK."""
    if project.node_kind.is_hand_written and recorded_engine(project) == "docker":
        threading.Thread(target=find_compose, name="find-compose", daemon=True).start()


def choose_compose(engine: Engine, project: ComposeProject, observed: Sequence[ServiceState]) -> ComposeTool | None:
    """Return Compose if it is in charge of the project's containers, which were just `observed`. Raises: VotesyncError."""
    has_composed = any(each.container_facts.is_from_compose for each in observed)
    return engine.containers.choose_compose(project, has_composed=has_composed) if engine.containers else None
