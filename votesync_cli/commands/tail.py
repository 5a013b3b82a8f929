"""`votesync tail`: the votes of all nodes in one table, as they happen, in order even across restarts."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Annotated

import typer

from votesync_cli.advice import format_command_line
from votesync_cli.cluster.engines.context import open_engine
from votesync_cli.cluster.project.services import ComposeProject, parse_container_name
from votesync_cli.cluster.project.spec import parse_node_id, parse_node_service_name
from votesync_cli.commands import completions
from votesync_cli.commands.options import RunOption, parse_point_in_time
from votesync_cli.errors import Inconclusive, UsageError
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.finders import find_recorded_evidence
from votesync_cli.evidence.reading.locate import find_evidence_source
from votesync_cli.evidence.reading.voting import logs_votes
from votesync_cli.evidence.runs.logs import LogFiles
from votesync_cli.evidence.votelog.events import CLUSTER_EVENT_KINDS
from votesync_cli.evidence.votelog.rounds import ROUND
from votesync_cli.evidence.votelog.stream import Selection
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.tail.options import DisplayOptions
from votesync_cli.views.tail.show import find_kept_logs, show_cluster, show_recorded_lines, show_recorded_run

DEFAULT_LAST_ROUNDS = 20  # earlier rounds that are shown before following

FollowOption = Annotated[bool, typer.Option("--follow/--no-follow", "-f", help="Wait for new votes.")]
LastOption = Annotated[
    str | None,
    typer.Option("-n", "--last", metavar="N|all", help="Start with the last N rounds or selected events; default: 20."),
]
NodeOption = Annotated[
    list[str] | None,
    typer.Option("--node", metavar="NODE", help="Only events of this node; repeatable.", autocompletion=completions.nodes),
]
EventOption = Annotated[
    list[str] | None,
    typer.Option(
        "--event",
        metavar="EVENT",
        help="Only events of this kind: round, leader, timeout, …; repeatable.",
        autocompletion=completions.from_choices(ROUND, *sorted(CLUSTER_EVENT_KINDS)),
    ),
]
SinceOption = Annotated[
    str | None,
    typer.Option("--since", metavar="TIME", help="Only events since this time: 90s, 10m, 16:59, or 2026-01-31T12:00:00."),
]
DenseOption = Annotated[
    bool | None,
    typer.Option("--dense/--no-dense", help="One line per round, without messages; default: on for many nodes or rounds."),
]


def tail(
    global_options: GlobalOptions,
    follow: FollowOption = True,
    last: LastOption = None,
    node: NodeOption = None,
    event: EventOption = None,
    since: SinceOption = None,
    run: RunOption = None,
    dense: DenseOption = None,
) -> int:
    """Show votes as they happen: each round with its votes, messages and writers, and elections and faults in between.

    With many nodes or many rounds, each round gets one dense line instead. Above 200 rounds per second, only a sample is
    shown; --json always prints all of them. Ctrl-C stops the view, not the cluster. Of nodes of your own that log no votes, it
    shows the lines that they print and, on a terminal, the rounds of their file; --event round shows only those.

    Examples:
      votesync tail                     the last 20 rounds, then new ones
      votesync tail --no-follow -n 5    the last five rounds
      votesync tail --dense             one line per round, with timings
      votesync tail --event leader      the last elections, then new ones
      votesync tail --run latest        a recorded run
    """
    subject = find_evidence_source(global_options, run)
    events = _parse_events(event or ())
    given = _parse_last(last, follow=False)

    def show_files(run_evidence: RunEvidence) -> int:
        assert isinstance(run_evidence.logs, LogFiles)
        node_ids = run_evidence.logs.node_ids()
        # The faults of custom nodes are events, which --json and --event select.
        wants_faults = node_ids and events != {ROUND} and (events or global_options.json)
        shows_events = wants_faults or logs_votes(run_evidence.node_kind, run_evidence.logs.lines_by_node())
        printing = {} if shows_events else _find_printing_nodes(run_evidence.logs)
        selection = _select_in_run(run_evidence, sorted(printing.values()) or node_ids, node or (), events, since)
        display = DisplayOptions(global_options, selection, keep=given, follow=False, dense=dense, last_lines=given)
        return show_recorded_lines(run_evidence, printing, display) if printing else show_recorded_run(run_evidence, display)

    if isinstance(subject, Path):
        return show_files(find_recorded_evidence(subject))
    assert isinstance(subject, ComposeProject)
    keep = _parse_last(last, follow=follow)
    with open_engine(global_options, subject) as engine:
        if kept := find_kept_logs(engine, subject):
            return show_files(kept)
        node_ids = frozenset(subject.find_node(name).id for name in node or ())
        start = parse_point_in_time(since, time.time()) if since else None
        selection = Selection(node_ids, events, start)
        return show_cluster(engine, subject, DisplayOptions(global_options, selection, keep, follow, dense, given))


def _find_printing_nodes(logs: LogFiles) -> dict[str, int]:
    """Return the ids of a run's nodes by service."""
    return {path.stem: node for path in logs.paths if (node := parse_node_service_name(path.stem)) is not None}


def _select_in_run(
    run_evidence: RunEvidence, nodes: Sequence[int], names: Sequence[str], events: frozenset[str], since: str | None
) -> Selection:
    """Return the selection for a recorded run; `since` counts back from its end.

    Raises: Inconclusive if the run has no vote logs; UsageError.
    """
    if not nodes:
        raise Inconclusive(f"Run {run_evidence.title} has no vote logs.", run_evidence.advise_on_missing_file())
    end = run_evidence.run.kept.timestamp() if run_evidence.run and run_evidence.run.kept else time.time()
    project = run_evidence.run.project if run_evidence.run else ""
    services = run_evidence.run.node_names if run_evidence.run else {}
    node_ids = frozenset(_find_recorded_node(parse_container_name(project, name) or name, nodes, services) for name in names)
    start = parse_point_in_time(since, end) if since else None
    return Selection(node_ids, events, start)


def _find_recorded_node(text: str, nodes: Sequence[int], services: Mapping[int, str]) -> int:
    """Find a node of a recorded run by its id or service name. `services` is empty if the names are those of `generate`.

    Raises: UsageError.
    """
    node = parse_node_id(text)
    if services and not text.isdigit():
        node = next((node for node, name in services.items() if name == text), None)
    if node is None or node not in nodes:
        raise UsageError(f"There is no node {text!r} in this run.", f"Its nodes are {', '.join(map(str, nodes))}.")
    return node


def _parse_events(names: Iterable[str]) -> frozenset[str]:
    """Parse the requested events.

    Raises: UsageError for an unknown event.
    """
    parts = ",".join(names).replace("-", "_").split(",")
    wanted = frozenset(part for part in parts if part)
    unknown = sorted(wanted - CLUSTER_EVENT_KINDS - {ROUND})
    if unknown:
        raise UsageError(f"Unknown event {unknown[0]!r}.", f"Use {', '.join(sorted(CLUSTER_EVENT_KINDS | {ROUND}))}.")
    return wanted


def _parse_last(text: str | None, *, follow: bool) -> int | None:
    """Parse the value of -n: the number of earlier rounds to show, or None for all.

    Raises: UsageError.
    """
    if text is None:
        return DEFAULT_LAST_ROUNDS if follow else None
    if text == "all":
        return None
    if not text.isascii() or not text.isdigit() or len(text) > 12:
        raise UsageError(
            f"-n takes a number of rounds or all, not {text!r}.", f"For example: {format_command_line('tail -n 50')}"
        )
    return int(text)
