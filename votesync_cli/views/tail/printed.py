"""Prints the output of custom nodes that log no votes, in the order of time, and events about their links as sentences."""

from __future__ import annotations

import json
import sys
import time
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import chain
from operator import attrgetter
from pathlib import PurePath

from node_runtime.protocol.fault_tracker import FaultNews
from votesync_cli.cluster.engines.base import Engine, LogLine
from votesync_cli.cluster.engines.log_files import read_logs
from votesync_cli.cluster.project.node_kinds import PRINTED_FILE
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.evidence import RunEvidence
from votesync_cli.evidence.runs.following import ClusterFollower
from votesync_cli.evidence.runs.line_order import RECORD_DELAY_S, LineOrder
from votesync_cli.evidence.votelog.events import ClusterEvent, LogReader
from votesync_cli.global_options import GlobalOptions
from votesync_cli.progress import print_progress
from votesync_cli.streams import stop_if_output_is_closed
from votesync_cli.views.tail.follow import take_batches

Batches = Iterable[list[LogLine]]


def read_cluster_lines(global_options: GlobalOptions, engine: Engine, project: ComposeProject, *, follow: bool) -> Batches:
    """Yield the lines of a cluster's nodes and links, in batches. The logs are read whole, since some lines have no times."""
    batches: Iterable[Iterable[LogLine]]
    if follow:
        batches = take_batches(ClusterFollower(global_options, engine, project))
    else:
        batches = [engine.logs(project, project.vote_loggers, follow=False, since=None)]
    order = LineOrder([node.name for node in project.nodes])
    has_said_so = project.links is not None
    for batch in map(list, batches):
        if not has_said_so and not all(line.ts for line in batch):
            has_said_so = True
            print_progress("note: Without the service `links`, this engine records no times. Lines are in order for each node.")
        yield order.add(batch, time.time())
    yield order.close()


def read_recorded_lines(evidence: RunEvidence, services: Mapping[str, str]) -> Batches:
    """Return the lines of a recorded run. `services` has the name of each node's service, by the name of its log."""
    lines = [replace(line, service=PurePath(line.service).stem) for line in evidence.logs.lines_by_time()]
    if evidence.directory is not None:  # the times that Docker had for the lines
        lines += read_logs({PRINTED_FILE: evidence.directory / store.CLIENTS / PRINTED_FILE}, None, None)
    end = max((line.ts for line in lines), default=0.0)
    order = LineOrder(services)
    ordered = order.add(sorted(lines, key=attrgetter("ts")), end) + order.close()
    return [[replace(line, service=services.get(line.service, line.service)) for line in ordered]]


def print_lines(
    batches: Batches, *, follow: bool, as_json: bool, since: float | None, last: int | None, hidden: Collection[str]
) -> None:
    """Print the lines from `since` on, and of the earlier ones only the `last`. Those of `hidden` services are left out."""
    print_progress("These nodes print no vote-log events (docs/reference/vote-log.md). This is what they print:")
    reader = LogReader()
    fault_news = FaultNews()

    def select(batch: list[LogLine]) -> Iterator[LogLine]:
        for line in batch:
            if line.service in hidden or 0 < line.ts < (since or 0):
                continue
            event = None if as_json else reader.read(line.line)
            if not event or not fault_news.is_repeated(event):
                yield replace(line, line=event.fill(event.sentence)) if isinstance(event, ClusterEvent) else line

    for line in _skip_to_last((list(select(batch)) for batch in batches), last, follow=follow):
        text = f"{line.service} | {line.line}"
        if as_json:
            text = json.dumps({"service": line.service, "line": line.line}, ensure_ascii=False)
        sys.stdout.write(f"{text}\n")
        sys.stdout.flush()
        stop_if_output_is_closed()


def _skip_to_last(batches: Batches, last: int | None, *, follow: bool) -> Iterator[LogLine]:
    """Yield the `last` lines that the logs have now and, with `follow`, all later ones."""
    remaining = iter(batches)
    if last is not None:
        started = time.time()
        earlier = deque[LogLine](maxlen=last)
        has_read = False
        for batch in remaining:
            earlier += batch
            has_read = has_read or bool(batch)
            is_up_to_date = batch[-1].ts > started if batch else has_read or time.time() > started + RECORD_DELAY_S
            if follow and is_up_to_date:
                break
        yield from earlier
    yield from chain.from_iterable(remaining)
