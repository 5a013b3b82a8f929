"""`votesync explain`: how a block got its place in the file."""

from __future__ import annotations

import re
from typing import Annotated

import typer

from votesync_cli.common import Common
from votesync_cli.errors import Inconclusive, UsageError
from votesync_cli.flags import HistoryOption, RunOption, VotesOption
from votesync_cli.insight.explain import Explanation
from votesync_cli.insight.explain import explain as explained
from votesync_cli.runs.sources import Sources, gather, logs_before, meant, note_pauses, run_of, sources
from votesync_cli.votes.blocks import FileRound, Wanted, find
from votesync_cli.votes.recording import Recording, Sent
from votesync_cli.votes.rounds import RoundTrace

WHAT = re.compile(
    r"[lL]?(?P<line>0*[1-9]\d{0,14})|[rR](?P<round>\d{1,15})|(?P<session>[\w.:-]{1,64}):(?P<seq>\d{1,16})", re.ASCII
)

WhatArgument = Annotated[
    str, typer.Argument(metavar="LINE|rROUND|SESSION:SEQ", help="A line of output.txt (40), a round (r12), or a message (2:3).")
]


def explain(
    common: Common, what: WhatArgument, run: RunOption = None, votes: VotesOption = None, history: HistoryOption = None
) -> Explanation:
    """Explain how a block got its place: when it was sent, proposed, voted on and written, and what it waited for longest.

    Examples:
      votesync explain 40     the block in line 40 of output.txt
      votesync explain r12    round 12
      votesync explain 2:3    the third message of session 2
    """
    asked = WHAT.fullmatch(what)
    if asked is None:
        hint = "Use 40 for line 40, r12 for round 12, 2:3 for message 3 of client 2."
        raise UsageError(f"{what!r} is not a line, a round or a message.", hint)
    directory = meant(common, run, votes)
    chosen = sources(common, directory, votes, history)
    known = run_of(common, directory) if votes is None else None
    found = gather(common, chosen, logs_before(known))
    note_pauses(found, known)
    if asked["line"]:
        return _of_line(what, int(asked["line"]), found, chosen)
    if asked["round"]:
        return of_round(what, int(asked["round"]), found, chosen)
    return _of_message(what, (asked["session"], int(asked["seq"])), found, chosen)


def _of_line(what: str, line: int, found: Recording, chosen: Sources) -> Explanation:
    place = _look(chosen, Wanted(line=line))
    if place is None:
        name = chosen.output or "output.txt"
        raise Inconclusive(f"{name} has no block or separator on line {line}.", "To count its lines: wc -l output.txt")
    return explained(what, found, _trace_at(found, place), place, _sent(found, place))


def of_round(what: str, index: int, found: Recording, chosen: Sources) -> Explanation:
    """Explain round `index`.

    Raises: Inconclusive where the logs say nothing of it.
    """
    trace, told = found.traces.get(index), found.traces
    if trace is None:
        spoken = f"They cover rounds {min(told)} to {max(told)}." if told else "Pass them with --votes or --run."
        if told and index < max(told):
            spoken += " The empty round with which each leader begins its term is not logged."
        raise Inconclusive(f"The vote logs do not cover round {index}.", spoken)
    ballot = trace.chosen.ballot if trace.chosen else None
    place = _look(chosen, Wanted(offset=ballot.offset)) if ballot is not None and chosen.output is not None else None
    return explained(what, found, trace, place, None)


def _of_message(what: str, message: tuple[str, int], found: Recording, chosen: Sources) -> Explanation:
    sent = found.sent.get(message)
    place = _look(chosen, Wanted(message=message)) if chosen.output is not None else None
    if place is None and sent is None:
        raise Inconclusive(
            f"Message {message[1]} of client {message[0]} is neither in the file nor in a history.",
            f"Sessions with a history: {', '.join(found.sessions[:8]) or 'none'}.",
        )
    trace = _trace_at(found, place) if place is not None else found.traces.get(sent.round or -1) if sent is not None else None
    return explained(what, found, trace, place, sent)


def _look(chosen: Sources, wanted: Wanted) -> FileRound | None:
    """Look it up in the file.

    Raises: Inconclusive where there is none, OSError.
    """
    if chosen.output is None:
        raise Inconclusive("There is no output.txt.", "Name a recorded run with --run, or ask for a round (r12).")
    with chosen.output.open("rb") as stream:
        return find(stream, wanted)


def _trace_at(found: Recording, place: FileRound) -> RoundTrace | None:
    """The round whose decided version begins where this one does in the file."""
    fitting = [
        trace for trace in found.traces.values()
        if trace.chosen and (ballot := trace.chosen.ballot) and ballot.offset == place.start and ballot.count
    ]  # fmt: skip
    return max(fitting, key=lambda trace: (bool(trace.written), trace.round), default=None)


def _sent(found: Recording, place: FileRound) -> Sent | None:
    """The message of a block: the one with its number, where time and text agree, else any of its session that does."""
    block = place.block
    if block is None:
        return None

    def fits(sent: Sent) -> bool:
        return sent.session == block.session and str(sent.time) == block.time and sent.text == block.text

    first = found.sent.get((block.session, block.number))
    if first is not None and fits(first):
        return first
    return next((sent for sent in found.sent.values() if fits(sent)), None)
