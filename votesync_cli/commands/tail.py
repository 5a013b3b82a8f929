"""`votesync tail`: the votes of all nodes in one table, as they happen, in order even across restarts."""

from collections.abc import Iterable
from typing import Annotated

import typer

from node_runtime.protocol.events import EVENT_TYPES
from votesync_cli.commands import completions
from votesync_cli.commands.options import RunOption, parse_point_in_time
from votesync_cli.errors import UsageError, nearest
from votesync_cli.evidence.reading.locate import find_test_run, open_vote_source
from votesync_cli.evidence.votelog.events import CLUSTER_EVENT_KINDS
from votesync_cli.evidence.votelog.rounds import ROUND
from votesync_cli.evidence.votelog.stream import Selection
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import format_command_line
from votesync_cli.views.tail.options import DisplayOptions
from votesync_cli.views.tail.show import show_votes

DEFAULT_LAST_ROUNDS = 20  # earlier rounds that are shown before following
ROUND_NAMES = (ROUND, "vote", "permission")  # a round is shown with its votes and its permission
EVENT_NAMES = (*ROUND_NAMES, *sorted(CLUSTER_EVENT_KINDS))

FollowOption = Annotated[bool, typer.Option("--follow/--no-follow", "-f", help="Wait for new votes.")]
LastOption = Annotated[
    str | None,
    typer.Option(
        "-n",
        "--last",
        metavar="N|all",
        help="Start with the last N rounds or selected events; default: 20 while following, otherwise all.",
    ),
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
        help="Only events of this kind, such as round, leader or timeout; repeatable. Other names for round: vote, permission.",
        autocompletion=completions.from_choices(*EVENT_NAMES),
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
    shown; --json always prints all of them. Ctrl-C stops the view, not the cluster.

    If your own nodes log no votes, it shows the lines that they print. On a terminal, it also shows each round that they write
    to the file. With --event round, it shows only the rounds of the file.

    Examples:
      votesync tail                     the last 20 rounds, then new ones
      votesync tail --no-follow -n 5    the last five rounds
      votesync tail --dense             one line per round, with timings
      votesync tail --event leader      the last elections, then new ones
      votesync tail --run latest        a recorded run
    """
    with open_vote_source(global_options, run or find_test_run(global_options)) as source:
        selection = Selection(events=_parse_events(event or ()))
        keep = _parse_last(last, follow=follow)
        display = DisplayOptions(global_options, selection, keep, follow, dense, _parse_last(last, follow=False))
        return show_votes(source, display, node or (), lambda now: parse_point_in_time(since, now) if since else None)


def _parse_events(names: Iterable[str]) -> frozenset[str]:
    """Parse the requested events.

    Raises: UsageError for an unknown event.
    """
    parts = ",".join(names).replace("-", "_").split(",")
    wanted = frozenset(ROUND if part in ROUND_NAMES else part for part in parts if part)
    if unknown := min(wanted.difference(EVENT_NAMES), default=""):
        similar = nearest(unknown, [*EVENT_NAMES, *EVENT_TYPES])
        name = similar if similar in EVENT_NAMES else ROUND  # the other events of the vote log are steps of a round
        hint = f"Did you mean {name}?" if similar else f"Use {', '.join(EVENT_NAMES)}."
        raise UsageError(f"Unknown event {unknown!r}.", hint)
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
