"""What `tail` says on stderr about a run of the user's nodes: that they are silent, that one has failed, or how it ends."""

import math
import time
from collections.abc import Sequence

from votesync_cli.cluster.deploy.failures import has_ended, have_all_nodes_finished
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.idle_clients import describe_ended_clients, describe_untested_nodes
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.following import read_file_stamp
from votesync_cli.evidence.reading.missing_file import describe_other_files
from votesync_cli.evidence.reading.stall import STALL_SECONDS, advise_on_buffering
from votesync_cli.evidence.reading.watching import RunWatch
from votesync_cli.output.advice import format_command_line
from votesync_cli.output.progress import format_note

LOOK_SECONDS = 1.0  # between two looks at up to ten services


class RunNews:
    """Looks at a run now and then. Each text is held until the next look, so that it follows the lines printed before it."""

    def __init__(self, engine: Engine, project: ComposeProject, *, shows_lines: bool) -> None:
        self._engine = engine
        self._project = project
        self._watch = RunWatch(engine, project)
        self._held: list[str] = []
        self._next_look = 0.0
        self._state = ""  # what was last said about the run as a whole
        self._may_hide_lines = shows_lines  # until the silence of some nodes was explained
        self._has_named_other_files = False
        self._written_at = 0.0  # when the nodes had last written the file, at the last look
        self._checked_for = 0.0  # the same, when their silence was last checked

    def take_texts(self, is_last: bool, has_waiting_rounds: bool) -> list[str]:
        """Return the texts that are due. With `is_last`, the view ends, so all are.

        The end of the run is not announced while the view `has_waiting_rounds`, which it has read but not yet shown.
        """
        if not is_last and time.monotonic() < self._next_look:
            return []
        due = self._held
        self._held = self._look(is_last=is_last, has_waiting_rounds=has_waiting_rounds)
        self._next_look = time.monotonic() + LOOK_SECONDS * max(1, len(self._project.services) / 10)
        return due + self._held if is_last else due

    def _look(self, *, is_last: bool, has_waiting_rounds: bool) -> list[str]:
        texts = []
        state = ""
        try:
            observed = self._engine.observe(self._project)
            texts = [str(note) for note in self._watch.take_news(observed, time.time(), is_last=is_last)]
            started_at = min((each.started_at for each in observed if each.started_at), default=math.inf)
            if not self._has_named_other_files and (others := describe_other_files(self._project, started_at)):
                self._has_named_other_files = True
                texts.append(format_note(f"Nothing was written to {self._project.output.name}. {others}"))
            if self._may_hide_lines:
                texts[:0] = self._explain_silence([each for each in observed if each.role == "node"], is_last=is_last)
            clients = [each for each in observed if each.role == "client"]
            if has_waiting_rounds:
                state = self._state
            elif have_all_nodes_finished(observed):
                state = f"All nodes have finished. To check the file: {format_command_line('verify')}"
            elif 0 < sum(map(has_ended, clients)) == len(self._project.clients) and not self._watch.is_awaiting_cause:
                state = f"{describe_ended_clients(clients)} To check the file: {format_command_line('verify')}"
                state = describe_untested_nodes(self._project, observed) or state
        except VotesyncError as error:  # the lines of the nodes may still be readable
            state = format_note(f"It is not known which services run. {error.message}")
        if state and state != self._state:
            texts.append(state)
        self._state = state
        return texts

    def _explain_silence(self, nodes: Sequence[ServiceState], *, is_last: bool) -> list[str]:
        """Return a note if no node has printed anything, or the file has grown while all were silent and Python may be why.

        Raises: VotesyncError.
        """
        if not nodes:  # their logs were removed with them
            return []
        file = self._project.output
        written_at = self._written_at  # that of the last look, so the lines have had time to arrive
        size, changed_ns = read_file_stamp(file)
        if size > 0 and changed_ns / 1e9 >= min((node.started_at or 0 for node in nodes), default=math.inf):
            self._written_at = changed_ns / 1e9
        if is_last:
            written_at = self._written_at
        elif written_at == self._checked_for:
            return []
        self._checked_for = written_at
        contrast = f", although {file.name} has grown" if written_at else " so far"
        if not any(self._engine.last_lines(self._project, node.service, 1) for node in nodes):
            note = format_note(f"The nodes have printed nothing{contrast}. {advise_on_buffering(nodes)}".rstrip())
        elif written_at and (silent := self._list_buffering_suspects(nodes, written_at)):
            note = format_note(f"There are no new lines from {', '.join(silent)}{contrast}. {advise_on_buffering(nodes)}")
        else:
            return []
        self._may_hide_lines = False
        return [note]

    def _list_buffering_suspects(self, nodes: Sequence[ServiceState], written_at: float) -> list[str]:
        """Return the nodes that run Python with a buffer, if no node has printed since a while before the file grew.

        It is not known which node wrote. So if any has printed, that may be the writer, and the others may just be idle.
        """
        buffered = [node.service for node in nodes if node.container_facts.is_python_buffered and not has_ended(node)]
        services = [node.service for node in nodes]
        if buffered and any(self._engine.logs(self._project, services, follow=False, since=written_at - STALL_SECONDS)):
            return []
        return buffered
