"""Asks an engine whether Compose starts and stops a project in its place."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol, runtime_checkable

from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.services import ComposeProject

if TYPE_CHECKING:
    from votesync_cli.cluster.engines.docker.compose_tool import ComposeTool


@runtime_checkable
class _EngineWithCompose(Protocol):
    def choose_compose(self, project: ComposeProject) -> ComposeTool | None: ...


def choose_compose(engine: Engine, project: ComposeProject) -> ComposeTool | None:
    """Return Compose if it is in charge of the project's containers. Raises: VotesyncError."""
    return engine.choose_compose(project) if isinstance(engine, _EngineWithCompose) else None
