"""After the faults: wait until the cluster has recovered, gather the evidence, and merge it with the faults into a timeline."""

import bisect
import json
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Any

from node_runtime.client.history import boot_id, now_mono, read_events
from node_runtime.protocol.fault_tracker import FaultNews
from votesync_cli.chaos.results import Counts, FaultRecord, TimelineRow
from votesync_cli.cluster.deploy.readiness import unmet_conditions
from votesync_cli.cluster.engines.any_engine import fetch_files
from votesync_cli.cluster.engines.base import Engine, NodeStatus
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.engines.polling import query_in_parallel, wait_until
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.reading.following import read_file_stamp
from votesync_cli.evidence.runs.lives import record_change
from votesync_cli.evidence.votelog.events import ClusterEvent, Event, Leader, LogReader, Start, Timeout
from votesync_cli.evidence.votelog.recording import clock_offset
from votesync_cli.evidence.votelog.wording import describe_event
from votesync_cli.support.jsonlines import read_limited_lines
from votesync_cli.verify.verdict import CheckedFile, Status

STOP_GRACE_S = 10.0  # for a client to exit before it is killed
_COMMON_FIELDS = frozenset({"ts", "mono", "node", "event"})


@dataclass(slots=True)
class ClientTraffic:
    """The clients' histories since a certain moment; `offsets` are their sizes at that moment."""

    directory: Path
    offsets: dict[Path, int]

    @classmethod
    def begin(cls, project: ComposeProject) -> ClientTraffic:
        """Return the traffic from now on."""
        directory = project.shared_dir / project_files.HISTORY_DIR
        return cls(directory, {path: path.stat().st_size for path in directory.glob("[!.]*.jsonl")})

    def events(self) -> Iterator[Mapping[str, Any]]:
        """Yield the events since that moment. `mono` is on the clock of this machine, wherever the client ran."""
        local_zero = int(time.time() * 1e6) - now_mono()
        for path in sorted(self.directory.glob("[!.]*.jsonl")):
            with path.open("rb") as stream:
                shift = _clock_shift(next(read_events(read_limited_lines(stream)), {}), local_zero)
                stream.seek(self.offsets.get(path, 0))
                for event in read_events(read_limited_lines(stream)):
                    if event.get("event") == "begin":
                        shift = _clock_shift(event, local_zero)
                    if shift:
                        event["mono"] += shift
                    yield event

    def is_waiting(self) -> bool:
        """Return True if a message was sent but not acknowledged yet."""
        last_sent: dict[object, int] = {}  # by session
        last_acked: dict[object, int] = {}
        for event in self.events():
            session = event.get("session")
            seq = event.get("seq")
            if not isinstance(seq, int):
                continue
            if event.get("event") == "invoke":
                last_sent[session] = max(seq, last_sent.get(session, 0))
            elif event.get("event") == "ok":
                last_acked[session] = max(seq, last_acked.get(session, 0))
        return any(seq > last_acked.get(session, 0) for session, seq in last_sent.items())


def has_histories(project: ComposeProject) -> bool:
    """Return whether histories show the load. votesync's own clients write them, also `send` in a project without clients."""
    if project.node_kind.has_admin_socket and not project.clients:
        return True
    return any(client.runs_votesync for client in project.clients) or bool(ClientTraffic.begin(project).offsets)


def _clock_shift(begin: Mapping[str, Any], local_zero: int) -> int:
    """Return the microseconds to add to a client's monotonic times, to get those of a clock with this Unix zero."""
    match begin:
        case {"ts": int(ts) | float(ts), "mono": int(mono)} if begin.get("boot") != boot_id():
            return clock_offset(int(ts * 1e6) - mono, local_zero)
    return 0


def wait_for_recovery(
    engine: Engine,
    project: ComposeProject,
    traffic: ClientTraffic,
    limit: float,
    on_poll: Callable[[], None] = lambda: None,
    *,
    only_listen: bool = False,
) -> list[str]:
    """Wait until all nodes are healthy and write again, then stop the clients and wait until the nodes agree.

    Return what did not happen within `limit` seconds, as sentences. Each breaks the promise that a minority may fail.
    `on_poll` is called now and then until the nodes are healthy. Nodes that `only_listen` are ready when they are for `up`.
    """
    deadline = time.monotonic() + limit
    statuses = partial(query_node_statuses, engine, project, 2.0, are_starting=only_listen)

    def file_size() -> int:
        fetch_files(engine, project)
        return read_file_stamp(project.output)[0]

    def is_healthy() -> bool:
        on_poll()
        # `up` also goes on without a port that it only expects, such as a second one of a node that has one for everything.
        return all(node.port_wait != "required" for condition in unmet_conditions(statuses()) for node in condition.nodes)

    failures = []
    running = _list_running_clients(engine, project)
    if not wait_until(is_healthy, limit):
        missing = ", ".join(map(str, unmet_conditions(statuses())))
        failures.append(
            f"the cluster did not recover within {limit:g} s after the faults were healed: still waiting for {missing}"
        )
    else:
        size = file_size()
        if running and not wait_until(lambda: file_size() > size or not traffic.is_waiting(), deadline - time.monotonic()):
            failures.append(f"no progress for {limit:g} s after the faults were healed: nothing was written")
    # The user's nodes need not report their progress, and may end when their clients are stopped.
    reports_progress = project.node_kind.is_built_in or any(node.report.written is not None for node in statuses())
    failures += stop_clients(engine, project)

    def have_converged() -> bool:
        reports = [node.report for node in statuses() if node.has_answered]
        if len(reports) != len(project.nodes):
            return False
        positions = {(report.decided, report.written, report.queue or 0) for report in reports}
        return positions == {(reports[0].decided, file_size(), 0)}

    if reports_progress and not wait_until(have_converged, deadline + limit - time.monotonic()):
        failures.append(
            f"the nodes did not converge on the same round and file size with empty queues ({describe_progress(statuses())})"
        )
    return failures


def stop_clients(engine: Engine, project: ComposeProject, grace: float = STOP_GRACE_S) -> list[str]:
    """Stop the clients that run, and return a sentence for each one that cannot be stopped."""
    names = _list_running_clients(engine, project)
    with record_change(engine, project, engine.observe(project), names):
        _, errors = query_in_parallel(names, lambda name: engine.stop(project, name, grace))
    still_running = _list_running_clients(engine, project)  # `up` may have removed some meanwhile
    return [f"{name} could not be stopped: {errors[name].message}" for name in still_running if name in errors]


def _list_running_clients(engine: Engine, project: ComposeProject) -> list[str]:
    services = engine.observe(project)
    return sorted(service.service for service in services if service.role == "client" and service.state == "running")


def describe_progress(nodes: Sequence[NodeStatus]) -> str:
    """Describe the progress of each node."""
    return "; ".join(f"{node.service}: {_describe_position(node)}" for node in nodes)


def _describe_position(node: NodeStatus) -> str:
    if not node.has_answered:
        return "no answer"
    figures = {"round": node.report.decided, "byte": node.report.written, "queue": node.report.queue}
    return ", ".join(f"{name} {'unknown' if figure is None else figure}" for name, figure in figures.items())


def count_activity(traffic: ClientTraffic, outcomes: Sequence[FaultRecord], logs: Sequence[Event]) -> Counts:
    """Count the messages, the faults under load, the elections, the turns that timed out and the restarts."""
    acked = 0
    sent = []
    for event in traffic.events():
        if event.get("event") == "ok":
            acked += 1
        elif event.get("event") in ("invoke", "resend") and isinstance(mono := event.get("mono"), int):
            sent.append(mono)
    sent.sort()
    injected = [outcome.mono for outcome in outcomes if not outcome.skipped]
    under_load = sum(1 for begun, ended in injected if bisect.bisect_left(sent, begun) < bisect.bisect_right(sent, ended))
    return Counts(
        under_load=under_load,
        acked=acked,
        invoked=len(sent),
        leader_changes=sum(1 for event in logs if isinstance(event, Leader)),
        turns_taken_over=sum(1 for event in logs if isinstance(event, Timeout)),
        restarts=sum(1 for event in logs if isinstance(event, Start)),
    )


def vote_events(lines: Iterable[bytes], since: float, local_zero: int) -> list[tuple[Event, str]]:
    """Return the nodes' events since a Unix time, each with its line. Their times are corrected for skewed clocks.

    Events of this machine are dated by its monotonic clock, which showed 0 at `local_zero`, since its wall clock may be set.
    """
    reader = LogReader()
    local_boot = boot_id()
    is_local: dict[int, bool] = {}  # by node
    events = []
    for line in lines:
        event = reader.read(line)
        if event is None:
            continue
        if isinstance(event, Start):
            is_local[event.node] = event.boot == local_boot
        if is_local.get(event.node):
            event.ts = (local_zero + event.mono) / 1e6
        if event.ts >= since:
            events.append((event, line.decode()))
    return events


def timeline_rows(
    outcomes: Sequence[FaultRecord], logs: Sequence[Event], votes: Sequence[Mapping[str, Any]]
) -> Iterator[TimelineRow]:
    """Yield rows for the faults, the notable events of the vote logs, and the votes behind the counterexamples."""
    for outcome in outcomes:
        if not outcome.skipped:
            yield TimelineRow(outcome.begun, "chaos", f"{outcome.title} starts")
            yield TimelineRow(outcome.ended, "chaos", f"{outcome.title} ends")
    fault_news = FaultNews()
    for event in sorted(logs, key=attrgetter("ts")):
        if isinstance(event, ClusterEvent) and event.is_news and not fault_news.is_repeated(event):
            yield TimelineRow(event.ts, f"node {event.node}", f"{describe_event(event)} (term {event.term})")
    for vote in votes:
        if isinstance(ts := vote.get("ts"), int | float):
            details = {name: value for name, value in vote.items() if name not in _COMMON_FIELDS}
            yield TimelineRow(float(ts), f"node {vote.get('node')}", f"!! {vote['event']} {json.dumps(details)[:160]}")


def counterexample_votes(report: CheckedFile) -> list[Mapping[str, Any]]:
    """Return the vote-log events of the counterexamples."""
    counterexamples = [verdict.counterexample for verdict in report.failed if verdict.counterexample is not None]
    return [vote for counterexample in counterexamples for vote in counterexample.votes]


def rules_without_evidence(report: CheckedFile) -> list[str]:
    """Return the rules without any evidence. Partial evidence is normal: a killed node loses its last log lines."""
    return [verdict.rule for verdict in report.verdicts if verdict.status is Status.NOT_CHECKED and not verdict.detail]
