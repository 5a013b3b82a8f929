"""`votesync tail`: the votes of all nodes in one table, as they happen, in order even across restarts."""

from __future__ import annotations

import contextlib
import json
import re
import sys
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Annotated

import typer

from node_runtime.protocol.votelog import decode
from votesync_cli import completions
from votesync_cli.common import Common
from votesync_cli.engines.base import Engine, LogLine, NodeStatus
from votesync_cli.engines.clients import how_to_go_on, why_quiet
from votesync_cli.engines.context import last_lines, open_engine
from votesync_cli.engines.node_status import ask_nodes
from votesync_cli.engines.polling import ticks
from votesync_cli.errors import Inconclusive, UsageError
from votesync_cli.flags import RunOption, point_in_time
from votesync_cli.progress import say
from votesync_cli.project.services import ComposeProject
from votesync_cli.runs.case import Case
from votesync_cli.runs.following import start_of_last_rounds
from votesync_cli.runs.locate import find_subject
from votesync_cli.runs.logs import LogFiles
from votesync_cli.views.follow import JsonOutput, LastRounds, Show, follow_logs, read_all
from votesync_cli.votes.events import HAPPENINGS, Happening, LogReader
from votesync_cli.votes.rounds import ROUND, RoundView
from votesync_cli.votes.sampling import Sampler
from votesync_cli.votes.stream import Selection, VoteStream
from votesync_cli.votes.wording import fold, sentence

FOLLOWED = 20  # earlier rounds that are shown first
UNDER_WAY = 1.0  # seconds in which a round is written, if it can be

FollowOption = Annotated[bool, typer.Option("--follow/--no-follow", "-f", help="Wait for new votes.")]
LastOption = Annotated[
    str | None,
    typer.Option("-n", "--last", metavar="N|all", help="Start with the last N rounds, or those of --event; default: 20."),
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
        autocompletion=completions.listed(ROUND, *sorted(HAPPENINGS)),
    ),
]
SinceOption = Annotated[
    str | None, typer.Option("--since", metavar="TIME", help="Only events since then: 90s, 10m, 2h, or 2026-01-31T12:00:00.")
]


def tail(
    common: Common,
    follow: FollowOption = True,
    last: LastOption = None,
    node: NodeOption = None,
    event: EventOption = None,
    since: SinceOption = None,
    run: RunOption = None,
) -> int:
    """Show votes as they happen: each round with its votes and writers, and elections and faults in between.

    Above 200 rounds per second, the table shows a sample and says so; --json always prints all of them. Ctrl-C stops the
    view, not the cluster.

    Examples:
      votesync tail                     the last 20 rounds, then new ones
      votesync tail --no-follow -n 5    the last five rounds
      votesync tail --event leader      the last elections, then new ones
      votesync tail --run latest        a recorded run
    """
    project, events = find_subject(common, run), _events(event or ())
    if isinstance(project, Path):
        return _replay(common, Case.recorded(project), node or (), events, since, _last(last, follow=False))
    assert isinstance(project, ComposeProject)
    keep = _last(last, follow=follow)
    with open_engine(common, project) as engine:
        about = frozenset(project.find_node(name).id for name in node or ())
        selection = Selection(about, events, point_in_time(since, time.time()) if since else None)
        return _live(common, engine, project, selection, keep, follow=follow)


def _live(
    common: Common, engine: Engine, project: ComposeProject, selection: Selection, keep: int | None, *, follow: bool
) -> int:
    """The last `keep` rounds of the cluster, then new ones if `follow`."""
    nodes = ask_nodes(engine, project, 1.0)
    names, ids = [node.service for node in nodes], [node.node for node in nodes]
    if project.links is not None and not any(decode(line) for name in names for line in last_lines(engine, project, name)):
        return _plain(common, engine.logs(project, project.vote_loggers, follow=follow, since=selection.since))
    show = _show(common, ids, selection, keep)
    since = selection.since or 0.0
    if keep is not None and not selection.nodes and (not selection.events or ROUND in selection.events):
        since = max(since, start_of_last_rounds(engine, project, _reach(keep)))
    lines = engine.logs(project, project.vote_loggers, follow=follow, since=since or None)
    if not follow:
        return read_all(lines, show, lambda last: _written_by_now(engine, project, last))
    for node in nodes:
        if node.state != "running":
            show.stream.hush(node.node)
    sampler = Sampler(floor=0 if keep is None else max(0, _written(nodes) - _reach(keep)))
    if common.json:
        return follow_logs(lines, show, sampler, sample=False)
    if why := why_quiet(engine, project):
        say(f"{why} These were the last rounds:")
    return follow_logs(lines, show, sampler, sample=True, why_quiet=lambda: how_to_go_on(engine, project))


def _plain(common: Common, lines: Iterable[LogLine]) -> int:
    """The output of nodes that are not votesync's own, as they wrote it, and in words what happened to their links."""
    reader = LogReader()
    say("These nodes print no vote-log events (docs/VOTELOG.md). This is what they print:")
    with contextlib.suppress(KeyboardInterrupt):
        for line in lines:
            event = None if common.json else reader.read(line.line)
            text = sentence(*fold([event])) if isinstance(event, Happening) else line.line
            row = json.dumps({"service": line.service, "line": line.line}, ensure_ascii=False)
            sys.stdout.write(f"{row}\n" if common.json else f"{line.service} | {text}\n")
            sys.stdout.flush()
    return 0


def _written(nodes: Iterable[NodeStatus]) -> int:
    """The last round that is in the file, as far as these nodes know."""
    return max((int(node.get("written_round") or 0) for node in nodes), default=0)


def _written_by_now(engine: Engine, project: ComposeProject, last: int) -> int:
    """The last round that the cluster has written. Waits a moment for the round `last`, unless no node runs."""
    for _ in ticks(UNDER_WAY):
        nodes = ask_nodes(engine, project, 1.0)
        if _written(nodes) >= last or not any(node.status for node in nodes):
            break
    return _written(nodes)


def _reach(keep: int) -> int:
    """How many rounds to read so that the last `keep` are complete, even if some of them are not shown."""
    return 2 * keep + 64


def _replay(
    common: Common, case: Case, names: Sequence[str], events: frozenset[str], since: str | None, keep: int | None
) -> int:
    """The votes of a recorded run; `since` counts back from its end.

    Raises: Inconclusive where there is no vote log, UsageError.
    """
    assert isinstance(case.logs, LogFiles)
    nodes = case.logs.node_ids()
    if not nodes:
        raise Inconclusive(f"Run {case.title} has no vote logs.", "See what it has: votesync runs show")
    end = case.run.kept.timestamp() if case.run and case.run.kept else time.time()
    selection = Selection(
        frozenset(_node_of(name, nodes) for name in names), events, point_in_time(since, end) if since else None
    )
    return read_all(case.logs.by_time(selection.since), _show(common, nodes, selection, keep))


def _node_of(text: str, nodes: Sequence[int]) -> int:
    """Find a node of a recorded run by its id or service name.

    Raises: UsageError.
    """
    match = re.fullmatch(r"(cluster_sync_)?(\d{1,4})", text)
    node = int(match[2]) - bool(match[1]) if match else -1
    if node not in nodes:
        raise UsageError(f"There is no node {text!r} in this run.", f"Its nodes are {', '.join(map(str, nodes))}.")
    return node


def _show(common: Common, nodes: Sequence[int], selection: Selection, keep: int | None) -> Show:
    """It starts with the last `keep` rounds; where only other events are asked for, with the last of those."""
    past = LastRounds(keep, RoundView if not selection.events or ROUND in selection.events else Happening)
    if common.json:
        return Show(VoteStream(nodes), selection, JsonOutput(), past)
    from votesync_cli.views import tail, terminal

    paper = terminal.console(sys.stdout, color=common.color, plain=common.plain)
    return Show(VoteStream(nodes), selection, tail.TailTable(paper, nodes, selection.events, plain=common.plain), past)


def _events(names: Iterable[str]) -> frozenset[str]:
    """Parse the requested events.

    Raises: UsageError for one that there is not.
    """
    wanted = frozenset(part for name in names for part in name.replace("-", "_").split(",") if part)
    unknown = sorted(wanted - HAPPENINGS - {ROUND})
    if unknown:
        raise UsageError(f"Unknown event {unknown[0]!r}.", f"Use {', '.join(sorted(HAPPENINGS | {ROUND}))}.")
    return wanted


def _last(text: str | None, *, follow: bool) -> int | None:
    """How many earlier rounds to show; None for all.

    Raises: UsageError.
    """
    if text is None:
        return FOLLOWED if follow else None
    if text == "all":
        return None
    if not text.isascii() or not text.isdigit() or len(text) > 12:
        raise UsageError(f"-n takes a number of rounds or all, not {text!r}.", "For example: votesync tail -n 50")
    return int(text)
