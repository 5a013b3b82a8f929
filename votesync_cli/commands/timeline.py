"""`votesync timeline`: the run as a space-time diagram, on the terminal or in a file."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Any

import typer

from votesync_cli.actions.pages import diagram_of, has_violations, run_page, save_page, votes_to_draw, whole_run_page
from votesync_cli.common import Common
from votesync_cli.errors import Inconclusive, UsageError
from votesync_cli.flags import HistoryOption, RunOption, VotesOption
from votesync_cli.insight.lookup import describe_coverage
from votesync_cli.insight.timeline.diagram import EVERYTHING, DiagramScope, Timeline
from votesync_cli.insight.timeline.shiviz import shiviz as as_shiviz
from votesync_cli.insight.timeline.svg import svg as as_svg
from votesync_cli.insight.timeline.verdict import read_verdict
from votesync_cli.progress import say
from votesync_cli.runs.case import Overrides, open_case
from votesync_cli.runs.locate import find_subject
from votesync_cli.votes.log_index import VoteLogIndex
from votesync_cli.votes.recording import Recording
from votesync_cli.votes.rounds import MOST_LOST

MANY = 300  # rounds above which one flat picture is hard to read

RoundsOption = Annotated[
    str | None, typer.Option("--rounds", metavar="A..B", help="Only these rounds: 12, 10..20, 10.., or ..20.")
]
LastOption = Annotated[int | None, typer.Option("-n", "--last", metavar="N", min=1, help="Only the last N rounds.")]
ClientsOption = Annotated[bool, typer.Option("--clients", help="Add a lane for each client.")]
VerdictOption = Annotated[
    Path | None, typer.Option("--verdict", metavar="FILE", help="Mark the violations that `verify --json` printed.")
]
SvgOption = Annotated[Path | None, typer.Option("--svg", metavar="FILE", help="Write an SVG file.")]
HtmlOption = Annotated[Path | None, typer.Option("--html", metavar="FILE", help="Write an HTML page to zoom and filter.")]
ShivizOption = Annotated[Path | None, typer.Option("--shiviz", metavar="FILE", help="Write a log for ShiViz.")]


def timeline(
    common: Common,
    rounds: RoundsOption = None,
    last: LastOption = None,
    clients: ClientsOption = False,
    svg: SvgOption = None,
    html: HtmlOption = None,
    shiviz: ShivizOption = None,
    verdict: VerdictOption = None,
    run: RunOption = None,
    votes: VotesOption = None,
    history: HistoryOption = None,
) -> Timeline | int:
    """Draw a run: a lane for each node, arrows for ballots, votes and grants, bars where a node may write.

    Examples:
      votesync timeline -n 5               the last five rounds
      votesync timeline --html run.html    a page to zoom and filter
    """
    choice = _parse_choice(rounds, last)._replace(clients=clients)
    overrides = Overrides(history, votes).checked()
    with open_case(common, find_subject(common, run, needs_votes=votes is None), overrides) as case:
        index = case.index_votes()
        rows = _verdict(verdict) if verdict is not None else case.saved_verdict()
        if html is not None and svg is None and shiviz is None and choice == EVERYTHING:
            save_page(html, whole_run_page(case, index, rows))
            return 0
        recording = votes_to_draw(case, index, _select_rounds(index, choice), with_messages=clients or has_violations(rows))
    choice = _limit_to_last(choice, recording)
    _require_rounds(rounds, choice, index, recording)
    picture = diagram_of(case, recording, rows, choice)
    if svg is None and html is None and shiviz is None:
        return _shown(picture, common)
    if html is not None:
        save_page(html, [run_page(case, recording, rows, picture)])
    if shiviz is not None:
        save_page(shiviz, as_shiviz(picture))
    if svg is not None:
        _write_svg(svg, picture, case.title)
    return 0


def _write_svg(path: Path, picture: Timeline, title: str) -> None:
    save_page(path, as_svg(picture, f"votesync: {title}"))
    if len(picture.rounds) > MANY:
        say(f"The SVG has {len(picture.rounds):,} rounds. Draw fewer with --rounds A..B, or use --html, which suits many.")


def _select_rounds(index: VoteLogIndex, choice: DiagramScope) -> range:
    """Return the rounds that have to be decoded to draw a choice."""
    if choice.newest is not None:  # some numbers belong to empty rounds, or to votes whose proposals were not read any more
        count = 2 * choice.newest + MOST_LOST
        while count < len(index.rounds) and len(_list_proposed(index.read_rounds(index.rounds[-count:]))) < choice.newest:
            count *= 4
        return index.rounds[-count:]
    first = index.rounds.start if choice.first is None else choice.first
    stop = index.rounds.stop if choice.last is None else choice.last + 1
    return range(first, stop)


def _list_proposed(recording: Recording) -> list[int]:
    """Return the rounds whose proposals are in the logs, in order."""
    traces = recording.traces.values()
    return sorted(trace.round for trace in traces if any(proposal.ballot for proposal in trace.proposals.values()))


def _limit_to_last(choice: DiagramScope, recording: Recording) -> DiagramScope:
    """Choose the last proposed rounds. While a cluster runs, logs that were read later may have votes on newer ones."""
    if choice.newest is None:
        return choice
    proposed = _list_proposed(recording)
    if len(proposed) >= choice.newest:
        choice = choice._replace(first=proposed[-choice.newest])
    if proposed and proposed[-1] < max(recording.traces):
        choice = choice._replace(last=proposed[-1])
    return choice


def _parse_choice(rounds: str | None, last: int | None) -> DiagramScope:
    """Parse --rounds and --last.

    Raises: UsageError.
    """
    if rounds is None:
        return DiagramScope(newest=last)
    if last is not None:
        raise UsageError("--rounds and --last cannot be combined.", "Use one of them.")
    match = re.fullmatch(r"(\d{1,15})?(\.\.|-)?(\d{1,15})?", rounds)
    if match is None or (match[1] is None and match[3] is None):
        raise UsageError(f"--rounds cannot be {rounds!r}.", "For example: --rounds 10..20")
    first = int(match[1]) if match[1] else None
    upto = int(match[3]) if match[3] else first if match[2] is None else None
    if first is not None and upto is not None:
        first, upto = sorted((first, upto))
    return DiagramScope(first, upto)


def _round_numbers(recording: Recording) -> list[int]:
    return list(recording.traces if recording.custom is None else recording.rounds_by_offset.values())


def _require_rounds(rounds: str | None, choice: DiagramScope, index: VoteLogIndex, recording: Recording) -> None:
    """Raise Inconclusive if --rounds names only rounds that the logs do not have."""
    if rounds is not None and not any(map(choice.has, _round_numbers(recording))):
        raise Inconclusive(f"The vote logs do not cover rounds {rounds}.", _describe_coverage(index, recording))


def _describe_coverage(index: VoteLogIndex, recording: Recording) -> str:
    if recording.custom is not None and (numbers := _round_numbers(recording)):
        return f"They cover rounds {min(numbers)} to {max(numbers)}."
    return describe_coverage(index)


def _verdict(path: Path) -> list[dict[str, Any]]:
    """The rows of a verdict. Raises: UsageError, OSError."""
    try:
        return read_verdict(path.read_text(encoding="utf-8").splitlines())
    except ValueError:
        raise UsageError(f"{path} is not a verdict.", "To create one: votesync verify --json > verdict.jsonl") from None


def _shown(picture: Timeline, common: Common) -> Timeline | int:
    """The picture, to be printed; 0 where it has been scrolled through."""
    if not common.interactive:
        return picture
    from votesync_cli.views.live import application, reading

    application.run_app(lambda: reading.TimelineApp(picture), common)
    return 0
