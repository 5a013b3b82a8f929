"""After the faults: wait until the cluster has recovered, gather the evidence, and merge it with the faults into a timeline."""

from __future__ import annotations

import bisect
import json
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from node_runtime.client.history import now_mono, read_events
from votesync_cli.chaos.results import Counts, Outcome, TimelineRow
from votesync_cli.engines.base import Engine, NodeStatus
from votesync_cli.engines.node_status import ask_nodes
from votesync_cli.engines.polling import each, wait_until
from votesync_cli.engines.readiness import obstacles
from votesync_cli.project import project_files
from votesync_cli.project.services import ComposeProject
from votesync_cli.verify.verdict import Report, Status
from votesync_cli.votes.events import Event, Leader, LogReader, Start, Timeout
from votesync_cli.votes.recording import onto_axis
from votesync_cli.votes.wording import phrase

_TURNING_POINTS = frozenset({"start", "stop", "leader", "step_down", "timeout", "repair", "restored", "fault", "heal"})
_COMMON_FIELDS = frozenset({"ts", "mono", "node", "event"})


@dataclass(slots=True)
class ClientTraffic:
    """The clients' histories since a certain moment; `offsets` are their sizes at that moment."""

    directory: Path
    offsets: dict[Path, int]

    @classmethod
    def begin(cls, project: ComposeProject) -> ClientTraffic:
        """From now on."""
        directory = project.shared_dir / project_files.HISTORY
        return cls(directory, {path: path.stat().st_size for path in directory.glob("[!.]*.jsonl")})

    def events(self) -> Iterator[Mapping[str, Any]]:
        """The events since then; `mono` is on the clock of this machine, wherever the client ran."""
        here = int(time.time() * 1e6) - now_mono()
        for path in sorted(self.directory.glob("[!.]*.jsonl")):
            with path.open("rb") as stream:
                shift = _shift(next(read_events(stream), {}), here)
                stream.seek(self.offsets.get(path, 0))
                for event in read_events(stream):
                    shift = _shift(event, here) if event.get("event") == "begin" else shift
                    yield {**event, "mono": event["mono"] + shift} if shift else event

    def is_waiting(self) -> bool:
        """Whether a message was sent but not acknowledged yet."""
        last: dict[tuple[object, object], int] = {}
        for event in self.events():
            if event.get("event") in ("invoke", "ok") and isinstance(seq := event.get("seq"), int):
                key = event.get("session"), event["event"]
                last[key] = max(seq, last.get(key, 0))
        return any(kind == "invoke" and seq > last.get((session, "ok"), 0) for (session, kind), seq in last.items())


def _shift(begin: Mapping[str, Any], here: int) -> int:
    """The microseconds between the clock of the client that logged this and one that started at `here`."""
    match begin:
        case {"ts": int(ts) | float(ts), "mono": int(mono)}:
            return onto_axis(int(ts * 1e6) - mono, here)
    return 0


def drain(engine: Engine, project: ComposeProject, load: ClientTraffic, limit: float) -> list[str]:
    """Wait until all nodes are healthy and write again, then stop the clients and wait until the nodes agree.

    Returns what did not happen within `limit` seconds; each breaks the promise that a minority may fail.
    """
    deadline = time.monotonic() + limit
    statuses = partial(ask_nodes, engine, project, 2.0)

    def written() -> int:
        engine.fetch(project)
        return project.output.stat().st_size

    wrong = []
    running = {
        service.service for service in engine.observe(project) if service.role == "client" and service.state == "running"
    }
    if not wait_until(lambda: not obstacles(statuses()), limit):
        lacks = ", ".join(map(str, obstacles(statuses())))
        wrong.append(f"the cluster did not recover within {limit:g} s after the faults were healed: still waiting for {lacks}")
    else:
        size = written()
        if running and not wait_until(lambda: written() > size or not load.is_waiting(), deadline - time.monotonic()):
            wrong.append(f"no progress for {limit:g} s after the faults were healed: nothing was written")
    _, errors = each(sorted(running), lambda name: engine.stop(project, name, 10.0))
    wrong += [f"{name} could not be stopped: {error.message}" for name, error in errors.items()]

    def agreed() -> bool:
        answers = [node.status for node in statuses() if node.status]
        if project.links is not None and not any("written" in status for status in answers):
            return len(answers) == len(project.nodes)  # such nodes do not say how far they are
        points = {(status["decided"], status["written"], status["queue"]) for status in answers}
        return len(answers) == len(project.nodes) and points == {(answers[0]["decided"], written(), 0)}

    if not wait_until(agreed, deadline + limit - time.monotonic()):
        wrong.append(f"the nodes did not converge on the same round and file size with empty queues ({how_far(statuses())})")
    return wrong


def how_far(nodes: Sequence[NodeStatus]) -> str:
    """The progress of each node."""
    progress = "round {decided}, byte {written}, queue {queue}"
    return "; ".join(f"{node.service}: {progress.format_map(node.status) if node.status else 'no answer'}" for node in nodes)


def count_activity(load: ClientTraffic, outcomes: Sequence[Outcome], logs: Sequence[Event]) -> Counts:
    """Count what happened."""
    acked, sent = 0, []
    for event in load.events():
        if event.get("event") == "ok":
            acked += 1
        elif event.get("event") in ("invoke", "resend") and isinstance(mono := event.get("mono"), int):
            sent.append(mono)
    sent.sort()
    injected = [outcome.mono for outcome in outcomes if not outcome.skipped]
    hit = sum(bisect.bisect_left(sent, begun) < bisect.bisect_right(sent, ended) for begun, ended in injected)
    elections, stalls, starts = (sum(isinstance(event, kind) for event in logs) for kind in (Leader, Timeout, Start))
    return Counts(hit, acked, len(sent), elections, stalls, starts)


def vote_events(lines: Iterable[bytes], since: float) -> list[tuple[Event, str]]:
    """The nodes' events since a moment (Unix seconds), each with its line. Their times are corrected for skewed clocks."""
    reader = LogReader()
    events = ((reader.read(line), line) for line in lines)
    return [(event, line.decode()) for event, line in events if event is not None and event.ts >= since]


def timeline_rows(
    outcomes: Sequence[Outcome], logs: Sequence[Event], votes: Sequence[Mapping[str, Any]]
) -> Iterator[TimelineRow]:
    """The faults, the turning points of the vote logs, and the votes behind the counterexamples."""
    for outcome in outcomes:
        if not outcome.skipped:
            yield TimelineRow(outcome.begun, "chaos", f"{outcome.fault} starts at {', '.join(map(str, outcome.nodes))}")
            yield TimelineRow(outcome.ended, "chaos", f"{outcome.fault} ends")
    yield from (TimelineRow(e.ts, f"node {e.node}", f"{phrase(e)} (term {e.term})") for e in logs if e.kind in _TURNING_POINTS)
    for vote in votes:
        if isinstance(ts := vote.get("ts"), int | float):
            details = {name: value for name, value in vote.items() if name not in _COMMON_FIELDS}
            yield TimelineRow(float(ts), f"node {vote.get('node')}", f"!! {vote['event']} {json.dumps(details)[:160]}")


def evidence_against(report: Report) -> list[Mapping[str, Any]]:
    """The vote log lines behind the counterexamples."""
    shown = [verdict.counterexample for verdict in report.failed if verdict.counterexample is not None]
    return [vote for counterexample in shown for vote in counterexample.votes]


def unchecked(report: Report) -> list[str]:
    """The rules without any evidence. That a few rounds lack some is normal: a killed node loses its last log lines."""
    return [verdict.rule for verdict in report.verdicts if verdict.status is Status.NOT_CHECKED and not verdict.detail]
