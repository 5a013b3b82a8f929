"""What `tail` says on stderr about a run of the user's nodes: that a service has failed, that it hangs, or that it is over."""

from __future__ import annotations

import time

from votesync_cli.advice import format_command_line
from votesync_cli.cluster.deploy.failures import has_ended
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.idle_clients import describe_ended_clients
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.runs.watching import RunWatch

LOOK_SECONDS = 1.0  # between two looks at up to ten services


class RunNews:
    """Looks at a run now and then. Each text is held until the next look, so that it follows the lines printed before it."""

    def __init__(self, engine: Engine, project: ComposeProject) -> None:
        self._engine = engine
        self._project = project
        self._watch = RunWatch(engine, project)
        self._held: list[str] = []
        self._next_look = 0.0
        self._state = ""  # what was last said about the run as a whole

    def take_texts(self, is_last: bool) -> list[str]:
        """Return the texts that are due. With `is_last`, the view ends, so all are."""
        if not is_last and time.monotonic() < self._next_look:
            return []
        due = self._held
        self._held = self._look(is_last=is_last)
        self._next_look = time.monotonic() + LOOK_SECONDS * max(1, len(self._project.services) / 10)
        return due + self._held if is_last else due

    def _look(self, *, is_last: bool) -> list[str]:
        texts = []
        state = ""
        try:
            observed = self._engine.observe(self._project)
            texts = [str(statement) for statement in self._watch.take_news(observed, time.time(), is_last=is_last)]
            clients = [each for each in observed if each.role == "client"]
            if 0 < sum(map(has_ended, clients)) == len(self._project.clients) and not self._watch.is_awaiting_cause:
                state = f"{describe_ended_clients(clients)} To check the file: {format_command_line('verify')}"
        except VotesyncError as error:  # the lines of the nodes may still be readable
            state = f"note: It is not known which services run. {error.message}"
        if state and state != self._state:
            texts.append(state)
        self._state = state
        return texts
