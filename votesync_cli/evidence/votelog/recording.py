"""The vote logs and client histories of a finished run on one time axis. Does no I/O.

The axis is CLOCK_MONOTONIC in microseconds, which all processes and containers on a machine share until it reboots. What was
logged on another machine or after a reboot is shifted by the difference of the `clocks`, and counted in `wall_clock_events`.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from math import isfinite
from operator import attrgetter
from typing import Any, NamedTuple

from node_runtime.protocol.config import HISTORY_VERSION
from node_runtime.protocol.fault_tracker import FaultNews
from votesync_cli.cluster.project.spec import node_service_name, parse_node_service_name
from votesync_cli.errors import check_format
from votesync_cli.evidence.votelog.clocks import Clocks, measure_zero
from votesync_cli.evidence.votelog.custom_run import CustomRun
from votesync_cli.evidence.votelog.downtimes import FOREVER, Downtime
from votesync_cli.evidence.votelog.events import Ballot, Event, LogReader, Members, RoundEvent, Start
from votesync_cli.evidence.votelog.rounds import RoundTrace, RoundView, assemble_rounds
from votesync_cli.support.jsonlines import parse_json_lines

MAX_CLOCK_DRIFT_US = 2_000_000  # microseconds by which wall and monotonic clocks of one boot may drift apart
DOWN_COMMANDS = "kill", "stop", "pause", "crash", "end"  # the last two come from the record of lives
_CHAOS_COMMANDS = {"kill": "kill", "stop": "stop", "pause": "pause", "client": "kill"}  # for the faults that stop a process


@dataclass(slots=True)
class SentMessage:
    """One message in the history of its client; times are on the common axis, or None if they are unknown.

    `send_attempts` lists (time, node) for each attempt to send it. `outcome` is ok, fail, unknown, or "" while there is none.
    """

    session: str
    seq: int
    time: int
    text: str
    send_attempts: list[tuple[int, int]] = field(default_factory=list)
    outcome: str = ""
    answered_at: int | None = None
    round: int | None = None
    code: str = ""

    @property
    def first_sent_at(self) -> int:
        """When it was first sent."""
        return self.send_attempts[0][0]

    @property
    def name(self) -> str:
        """`session:seq`, the form that `explain` accepts."""
        return f"{self.session}:{self.seq}"


@dataclass(slots=True)
class Recording:
    """All evidence of a run. Events are sorted by time, and those of a node are also in the order of its log.

    `base` is the start of the axis in Unix microseconds, or None without vote logs. `observed` has the downtimes that were
    seen from outside, since no node can log that it is killed or paused. `rounds` are the rows that `tail` shows, `traces` the
    events behind them by round.
    """

    events: list[Event] = field(default_factory=list)
    sent: dict[tuple[str, int], SentMessage] = field(default_factory=dict)
    wall_clock_events: int = 0
    base: int | None = None
    observed: Sequence[Downtime] = ()
    traces: dict[int, RoundTrace] = field(default_factory=dict)
    rounds: list[RoundView] = field(default_factory=list)
    members: Sequence[int] = ()  # nodes that count even if they logged nothing
    custom: CustomRun | None = None  # what there is instead of votes, for nodes that log none
    clocks: Clocks = field(default_factory=Clocks, compare=False)

    @property
    def nodes(self) -> tuple[int, ...]:
        """All nodes that logged something or are known from the size of the cluster."""
        nodes = set(self.members)
        for event in self.events:
            nodes.add(event.node)
            if isinstance(event, Start):
                nodes.update(event.members)
            elif isinstance(event, Members):
                nodes.update(event.voters, event.learners)
        return tuple(sorted(nodes))

    @property
    def sessions(self) -> tuple[str, ...]:
        """All sessions, numeric names first."""
        return tuple(sorted({session for session, _ in self.sent}, key=session_sort_key))

    @property
    def clock_notes(self) -> list[str]:
        """A caveat if not all events were logged by the same clock."""
        note = "Some events are placed by wall-clock time, since another machine logged them."
        return [note] if self.wall_clock_events else []

    @property
    def rounds_by_offset(self) -> dict[int, int]:
        """The numbers of the rounds, by where they begin in the file."""
        if self.custom is not None:
            return {round_.start: round_.ordinal for round_ in self.custom.rounds}
        return {event.offset: event.round for event in self.events if isinstance(event, Ballot) and event.count}


def session_sort_key(session: str) -> tuple[int, int, str]:
    """Return a key that sorts numeric names by value, before all others."""
    if session.isdecimal() and len(session) < 18:
        return (0, int(session), "")
    return (1, 0, session)


def read_events(lines: Iterable[str | bytes]) -> list[Event]:
    """Decode the lines of vote logs, and skip those that are not events."""
    return [event for event in map(LogReader().read, lines) if event is not None]


def add_histories(recording: Recording, histories: Iterable[Iterable[bytes]]) -> None:
    """Add the messages of client histories to a recording."""
    for history in histories:
        read_history(history, recording)


def build_recording(events: Sequence[Event], base: int | None = None, members: Sequence[int] = ()) -> Recording:
    """Build a recording without messages from events, which have to be in order for each node.

    Whatever was logged before the cluster was last recreated (`up --fresh`) is ignored.
    """
    recording = Recording(members=members)
    if events:
        recording.base = find_clock_base(events) if base is None else base
        recording.events = _align_events(events, recording.base, recording)
        recording.rounds, recording.traces = assemble_rounds(recording.events)
    return recording


def clock_offset(clock_start: int, base: int | None) -> int:
    """Return the microseconds between the axis and a monotonic clock that started at `clock_start`; 0 for the same clock."""
    if base is None or abs(clock_start - base) < MAX_CLOCK_DRIFT_US:
        return 0
    return clock_start - base


def find_clock_base(events: Sequence[Event]) -> int:
    """Return the start of the clock that most nodes share, in Unix microseconds."""
    starts = [event for event in events if isinstance(event, Start)]
    bases = sorted(map(Clocks().find_event_zero, starts or events))
    return bases[len(bases) // 2]


def _align_events(events: Sequence[Event], base: int, recording: Recording) -> list[Event]:
    """Place the events of the newest cluster on the axis, keeping each node's events in order."""
    newest = max(event.position_before.cluster for event in events)
    latest: dict[int, int] = {}
    aligned = []
    for event in events:
        node = event.node
        shift = clock_offset(recording.clocks.find_event_zero(event), base)
        if event.position_before.cluster != newest:
            continue
        if shift:
            recording.wall_clock_events += 1
        t = event.t + shift
        if t < latest.get(node, t):
            t = latest[node]
        latest[node] = t
        aligned.append(event if t == event.t else event.copy_with(t=t))
    fault_news = FaultNews()
    aligned.sort(key=attrgetter("t"))
    for index, event in enumerate(aligned):
        if not isinstance(event, RoundEvent) and fault_news.is_repeated(event):
            aligned[index] = event.copy_with(is_duplicate=True)
    return aligned


def read_history(lines: Iterable[bytes], recording: Recording, shift: int = 0) -> int:
    """Read the history of a client. A batch that was sent on another clock is shifted according to the wall clocks.

    Return the `shift` with which to read the lines that the client adds later.
    """
    for event in parse_json_lines(lines):
        if event.get("event") == "begin":
            check_format(f"The history of session {event.get('session')}", event.get("version"), HISTORY_VERSION)
        mono = _int_or_none(event.get("mono"))
        if mono is None or not isinstance(event.get("session"), str):
            continue
        if event.get("event") == "begin":
            ts = event.get("ts")
            shift = 0
            if isinstance(ts, int | float):
                shift = clock_offset(recording.clocks.find_zero(event.get("boot"), measure_zero(ts, mono)), recording.base)
            continue
        is_message_event = _add_history_event(event, mono + shift, recording.sent)
        if is_message_event and shift:
            recording.wall_clock_events += 1
    return shift


def _add_history_event(event: dict[str, Any], t: int, sent: dict[tuple[str, int], SentMessage]) -> bool:
    """Update `sent` with one event of a history. Return False if the event is not about a message."""
    session = event["session"]
    match event:
        case {"event": "invoke", "seq": int(seq), "time": int(time), "text": str(text), "node": int(node)}:
            sent.setdefault((session, seq), SentMessage(session, seq, time, text)).send_attempts.append((t, node))
        case {"event": "resend", "from": int(first), "to": int(last), "node": int(node)}:
            for seq in range(first, min(last, first + 100_000) + 1):
                message = sent.get((session, seq))
                if message is not None and message.outcome != "ok":
                    message.send_attempts.append((t, node))
        case {"event": "ok" | "fail" | "unknown" as outcome, "seq": int(seq)}:
            message = sent.get((session, seq))
            if message is not None and message.outcome != "ok":
                message.outcome = outcome
                message.answered_at = t
                message.code = str(event.get("code") or "")
                message.round = _int_or_none(event.get("round"))
        case _:
            return False
    return True


def _int_or_none(value: object) -> int | None:
    return value if type(value) is int else None


# --- manual actions ---


class ChaosFault(NamedTuple):
    """A fault in the record of `chaos`, with times on the axis. `targets` are nodes, or for the kind `client`, clients."""

    kind: str
    start: int
    end: int
    targets: tuple[int, ...]
    title: str = ""  # as `chaos` has printed it


class ManualAction(NamedTuple):
    """A command such as `kill` or `pause` that was run on a service.

    `t` is in microseconds of the monotonic clock, `ts` in Unix seconds. If `chaos` ran it, it is part of a `fault`.
    """

    t: int
    ts: float
    command: str
    target: str
    fault: ChaosFault | None = None

    @property
    def node(self) -> int | None:
        """The id of the node, or None if the service is a client."""
        return parse_node_service_name(self.target)

    def time_on_axis(self, base: int | None) -> int:
        """Return its time on the axis that starts at `base`."""
        return self.t + clock_offset(measure_zero(self.ts, self.t), base)


def parse_manual_actions(lines: Iterable[bytes], clocks: Clocks | None = None) -> list[ManualAction]:
    """Parse the manual actions of a run. Faults on links and clocks are skipped because the nodes log them.

    Each `ts` is what the wall clock would have shown if it had not been set since `clocks` first saw that boot.
    """
    clocks = clocks or Clocks()
    actions = []
    for row in parse_json_lines(lines):
        match row:
            case {"ts": float(ts) | int(ts), "mono": int(t), "verb": str(command), "what": str(target)} if command != "fault":
                zero = clocks.find_zero(row.get("boot"), measure_zero(ts, t))
                actions.append(ManualAction(t, (zero + t) / 1e6, command, target))
    return actions


def parse_chaos_actions(schedule: Iterable[bytes], deeds: Iterable[bytes], base: int) -> Iterator[ManualAction]:
    """Yield what `chaos` did, from two files of its record. These have only wall-clock times.

    A fault that stops no process is a single action with the command `fault`. The command `chaos` is the start of the schedule.
    """
    steps = {str(row.get("number")): row for row in parse_json_lines(schedule)}
    starts = []  # a fault may begin later than planned, but never earlier
    for deed in parse_json_lines(deeds):
        step = steps.get(str(deed.get("step")), {})
        match step.get("kind"), deed:
            case str(kind), {"begun": float(begun), "ended": float(ended), "nodes": list(ids)} if isfinite(begun + ended):
                targets = tuple(each for each in ids if isinstance(each, int))
                fault = ChaosFault(
                    kind, round(begun * 1e6) - base, round(ended * 1e6) - base, targets, str(deed.get("title", ""))
                )
                if not deed.get("skipped"):
                    yield from _list_chaos_actions(fault, base)
                if isinstance(planned := step.get("at"), float) and isfinite(planned):
                    starts.append(begun - planned)
    if starts:
        yield ManualAction(round(min(starts) * 1e6) - base, min(starts), "chaos", "")


def _list_chaos_actions(fault: ChaosFault, base: int) -> Iterator[ManualAction]:
    first = _CHAOS_COMMANDS.get(fault.kind)
    if first is None:
        yield ManualAction(fault.start, (base + fault.start) / 1e6, "fault", fault.kind, fault)
        return
    for command, t in (first, fault.start), ("unpause" if first == "pause" else "start", fault.end):
        for target in fault.targets:
            name = f"client {target}" if fault.kind == "client" else node_service_name(target)
            yield ManualAction(t, (base + t) / 1e6, command, name, fault)


def list_commanded_downtimes(actions: Iterable[ManualAction], base: int | None) -> list[Downtime]:
    """Return the time from each command that stopped or paused a node to the next command on that node."""
    downtimes: list[Downtime] = []
    unfinished: dict[int, int] = {}  # the index of the downtime, by node
    for action in actions:
        t = action.time_on_axis(base)
        node = action.node
        if node is None:
            continue
        if (index := unfinished.get(node)) is not None:
            if downtimes[index].command == action.command == "pause":
                continue
            downtimes[index] = downtimes[index]._replace(end=t)
            del unfinished[node]
        if action.command == "restart":
            downtimes.append(Downtime(node, t, t, action.command))
        elif action.command in DOWN_COMMANDS:
            unfinished[node] = len(downtimes)
            downtimes.append(Downtime(node, t, FOREVER, action.command))
    return downtimes
