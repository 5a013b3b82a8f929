"""The rows of the report's table of events. Does no I/O."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.evidence.votelog.downtimes import RECORDING_DELAY_US, Downtime
from votesync_cli.evidence.votelog.events import ClusterEvent, Event, Refused, Vote
from votesync_cli.evidence.votelog.recording import DOWN_COMMANDS, ManualAction
from votesync_cli.evidence.votelog.wording import merge_reports

DISRUPTIVE_COMMANDS = frozenset({*DOWN_COMMANDS, "restart"})
_CAUSES = {"crash": "by itself", "end": "by something other than votesync"}
MAX_REFUSED_ROWS = 10


class EventRow(NamedTuple):
    """A row in the table of events."""

    t: int
    kind: str
    severity: str
    text: str


def manual_action_rows(
    actions: Iterable[ManualAction], base: int | None, downtimes: Sequence[Downtime], names: NodeNames
) -> Iterator[EventRow]:
    """Yield a row for each command that stopped or started a process, such as `votesync kill`, and for `chaos`."""
    chaos_start = None
    for action in actions:
        if action.command == "chaos":
            chaos_start = action.ts
            yield EventRow(
                action.time_on_axis(base), "chaos", "event", "chaos began; the times that it printed count from here"
            )
        elif action.command != "fault":  # the nodes log these
            what = action.target if action.node is None else names.name(action.node)
            severity = "bad" if action.command in DISRUPTIVE_COMMANDS else "good"
            text = f"{what}, {'by chaos' if action.fault else _CAUSES.get(action.command, 'manually')}"
            if action.fault and chaos_start is not None:
                text += f" at {action.ts - chaos_start:.2f} s of its schedule"
            yield EventRow(_date_action(action, base, downtimes), action.command, severity, text)


def _date_action(action: ManualAction, base: int | None, downtimes: Iterable[Downtime]) -> int:
    """Return when a command took effect. It is recorded once it has finished, so the logs may show its effect earlier."""
    recorded = action.time_on_axis(base)
    is_remedy = action.command in ("start", "unpause")
    own = [each for each in downtimes if each.node == action.node and (is_remedy or each.command == action.command)]
    starts = {each.start for each in own}
    effects = {each.end for each in own} - starts if is_remedy else starts
    nearest = min(effects, key=lambda t: abs(t - recorded), default=recorded)
    return nearest if 0 < recorded - nearest < RECORDING_DELAY_US else recorded


def event_rows(logged: Sequence[Event]) -> Iterator[EventRow]:
    """Yield a row for each vote against a round, and for each line that `tail` prints between the rounds."""
    for vote in logged:
        if isinstance(vote, Vote) and not vote.ok:
            yield EventRow(vote.t, "refusal", "bad", f"node {vote.node} voted no on round {vote.round}: {vote.reason}")
    for line in merge_reports(event for event in logged if isinstance(event, ClusterEvent) and not event.is_routine):
        yield EventRow(line.event.t, line.event.kind, line.event.severity, line.text)


def omit_refused_input(rows: Sequence[EventRow]) -> tuple[list[EventRow], str]:
    """Keep only the first and the last rows about refused input. Return the remaining rows, and a note if any are omitted.

    A node logs such an event every second for as long as some program sends it something wrong. In a table with a limit, these
    rows would take the place of the elections and the faults.
    """
    half = MAX_REFUSED_ROWS // 2
    positions = [position for position, row in enumerate(rows) if row.kind == Refused.kind]
    omitted = set(positions[half:-half])
    if not omitted:
        return list(rows), ""
    note = f"Of {len(positions):,} rows about rejected input, only the first {half} and the last {half} are shown."
    return [row for position, row in enumerate(rows) if position not in omitted], note
