"""Renders rounds and events: as the dense lines of `tail --dense`, or as sentences for `--plain`.

A table that is printed row by row needs its column widths in advance. They follow from the number of nodes and the
width of the terminal: `LAYOUTS` ranges from full detail to what fits on 60 columns.
"""

from __future__ import annotations

import textwrap
from collections.abc import Callable, Sequence
from datetime import tzinfo
from typing import Literal, NamedTuple

from votesync_cli.result import plural
from votesync_cli.views.terminal import WHOLE
from votesync_cli.votes.events import Happening
from votesync_cli.votes.rounds import KINDS, RoundView, VoteView
from votesync_cli.votes.text import clock, count, duration, nodes_text, spelled_out
from votesync_cli.votes.wording import fold, mood, sentence

MARKS = {"yes": "✓", "late": "~", "no": "✗", "silent": "·"}
VOTE_PHRASES = {"yes": "voted yes", "late": "voted yes after the decision", "silent": "did not answer"}
SILENT = VoteView("silent")
LEGEND = "✓ yes  ~ late  ✗ no  · silent  2(0) turn of 2 written by 0"
SINCE = "  2+9ms two messages, 9ms after the round's first"

Styled = tuple[str, str]  # a line, and its style: with none the marks in it are coloured


class Layout(NamedTuple):
    """What a table shows of each node: the number and time of its messages, and its vote."""

    messages: Literal["exact", "since", "count", "total"]
    votes: Literal["full", "marks", "tally"]
    time: bool = False


LAYOUTS = (
    Layout("exact", "full", time=True),
    Layout("since", "full", time=True),
    Layout("since", "marks", time=True),
    Layout("since", "marks"),
    Layout("count", "marks"),
    Layout("total", "marks"),
    Layout("total", "tally"),
)
MESSAGES = {"exact": 20, "since": 9, "count": 3, "total": 0}  # columns of a node
VOTE = 9  # columns of a vote that is written in full
WRITERS = 9  # columns that the last column needs at least


class RoundColumn(NamedTuple):
    """A column; `under` is on the second line of the header."""

    title: str
    width: int
    cell: Callable[[RoundView], str]
    under: str = ""


class RoundTable:
    """Rounds as rows that fit on `width` columns."""

    def __init__(self, nodes: Sequence[int], width: int = WHOLE, zone: tzinfo | None = None) -> None:
        self.width = width
        self._nodes = nodes
        self._zone = zone
        for self._layout in LAYOUTS:
            self._columns = self._of(self._layout)
            if self._used + WRITERS <= width:
                break

    def _of(self, layout: Layout) -> list[RoundColumn]:
        ids = [str(node) for node in self._nodes]
        wide, room = MESSAGES[layout.messages], max(8, (MESSAGES[layout.messages] + 1) * len(ids) - 1)
        return [
            *([RoundColumn("time", 12, lambda view: clock(view.ts, self._zone))] if layout.time else []),
            RoundColumn(" round", 6, lambda view: f"{view.round:>6}"),
            RoundColumn("term", 4, lambda view: f"{'?' if view.term is None else view.term:>4}"),
            RoundColumn("lead", 4, lambda view: f"{_leader(view):>4}"),
            RoundColumn(" msgs", 5, lambda view: f"{count(view.count):>5}")
            if layout.messages == "total"
            else RoundColumn("messages", room, self._messages, " ".join(f"{name:<{wide}}" for name in ids)),
            self._votes_column(layout.votes, ids),
            RoundColumn("quorum", 6, lambda view: f"{duration(view.quorum_us):>6}"),
            RoundColumn("bytes", 16, lambda view: "-" if view.size is None else f"{view.start}+{view.size}")
            if layout.messages == "exact"
            else RoundColumn("  bytes", 7, lambda view: f"{count(view.size):>7}"),
        ]

    def _votes_column(self, form: str, ids: Sequence[str]) -> RoundColumn:
        if form == "tally":
            return RoundColumn("votes", 5, lambda view: f"{sum(vote.kind == 'yes' for vote in view.votes.values())}/{len(ids)}")
        gap, wide = (" ", VOTE) if form == "full" else ("", 1)
        under = gap.join(f"{name[-wide:]:<{wide}}" for name in ids)

        def cells(view: RoundView) -> str:
            return gap.join(f"{_vote(view.votes.get(node, SILENT))[:wide]:<{wide}}" for node in self._nodes)

        return RoundColumn("votes", max(5, len(under)), cells, under)

    @property
    def _used(self) -> int:
        return sum(column.width + 2 for column in self._columns)

    def legend(self) -> str:
        """The meaning of the symbols, as far as one line has room."""
        return (LEGEND + (SINCE if self._layout.messages == "since" else ""))[: self.width]

    def header(self) -> list[str]:
        """The column headings, with the nodes' ids above their cells."""
        titles = "".join(f"{column.title:<{column.width}}  " for column in self._columns) + "writers"
        under = "".join(f"{column.under:<{column.width}}  " for column in self._columns).rstrip()
        return [titles, under] if under else [titles]

    def row(self, view: RoundView) -> list[Styled]:
        """A round: its line, and below it the notes that the line has no room for."""
        cells = "".join(f"{column.cell(view)[: column.width]:<{column.width}}  " for column in self._columns)
        line, notes = cells + _writers(view, self.width - self._used), "; ".join(self._notes(view))
        if len(line) + 2 + len(notes) <= self.width:
            return [(f"{line}  {notes}".rstrip(), "")]
        return [(line, ""), *((part, "") for part in self._wrapped(f"{'':7}└ ", notes))]

    def happenings(self, items: Sequence[Happening]) -> list[Styled]:
        """The events between two rounds; what several nodes report is printed once."""
        lines = []
        for folded in fold(items):
            item = folded.happening
            lead = f"── {clock(item.ts, self._zone)}  " if self.width >= 80 else "── "
            has_term = item.kind != "leader" and item.before.term >= 0  # the links do not know any
            term = f"  [term {item.term}]" if has_term else ""
            lines += [(part, mood(item)) for part in self._wrapped(lead, sentence(folded) + term)]
        return lines

    def sampled(self, rate: float, every: int) -> str:
        """The note that not every round is shown."""
        return f"── {round(rate):,} rounds/s, showing {f'1 of {every}' if every > 1 else 'all again'}"

    def _messages(self, view: RoundView) -> str:
        form, first = self._layout.messages, view.earliest or 0
        cells = []
        for got in map(view.messages.get, self._nodes):
            if got is None:
                cells.append("·")
            elif form == "exact":
                cells.append(f"{got.many}@{got.earliest}")
            else:
                later = form == "since" and got.earliest > first
                cells.append(f"{got.many}+{duration(got.earliest - first)}" if later else str(got.many))
        return " ".join(f"{cell:<{MESSAGES[form]}}" for cell in cells)

    def _notes(self, view: RoundView) -> list[str]:
        refusals = ((node, vote.reason) for node, vote in sorted(view.votes.items()) if vote.kind == "no")
        notes = endings(view)
        notes += [f"node {node} voted no: {reason}" for node, reason in refusals if self._layout.votes != "full"]
        return notes + ([f"{view.attempts} grants"] if view.attempts > 1 else [])

    def _wrapped(self, lead: str, text: str) -> list[str]:
        return textwrap.wrap(text, max(20 + len(lead), self.width), initial_indent=lead, subsequent_indent=" " * len(lead))


def _leader(view: RoundView) -> str:
    if view.leader is None:
        return "?"
    return f"{view.leader}→{view.finisher}" if view.inherited else str(view.leader)


def _vote(vote: VoteView) -> str:
    return MARKS[vote.kind] + (vote.reason if vote.kind == "no" else "" if vote.us is None else duration(vote.us))


def _writers(view: RoundView, room: int) -> str:
    """Whose turns were written, `2(0)` by somebody else; of many, as many as there is room for."""
    names = [f"{turn.owner}({turn.writer})" if turn.stand_in is not None else str(turn.owner) for turn in view.turns]
    total, text = len(names) + view.unlisted, "→".join(names) or "-"
    if view.unlisted:
        text += f"…+{view.unlisted}"
    while len(text) > room and names:
        names.pop()
        text = f"{'→'.join(names)}…+{total - len(names)}"
    return text


def endings(view: RoundView) -> list[str]:
    """How a round ended, if not as usual."""
    match view.state:
        case "replaced":
            return ["not decided: replaced by another round"]
        case "decided":
            return ["decided; not known to be written"]
        case "open":
            return ["proposed; not known to be decided"]
        case _ if view.leader is None:
            return [f"its proposal is in no log; node {view.finisher} saw it written in term {view.finished_term}"]
        case _:
            return [f"completed by node {view.finisher} in term {view.finished_term}"] if view.inherited else []


class Sentences:
    """The same in words, one line per round or event."""

    def __init__(self, zone: tzinfo | None = None) -> None:
        self._zone = zone

    def header(self) -> list[str]:
        """Empty: sentences need no header."""
        return []

    def row(self, view: RoundView) -> list[Styled]:
        """A round: who proposed what, who voted how, who wrote it."""
        term = "" if view.term is None else f", term {view.term}"
        summary = "; ".join([*_proposed(view), *_written(view), *endings(view)])
        return [(spelled_out(f"{clock(view.ts, self._zone)[:8]} round {view.round}{term}: {summary}"), "")]

    def happenings(self, items: Sequence[Happening]) -> list[Styled]:
        """The events between two rounds."""
        return [(f"{clock(one.happening.ts, self._zone)[:8]} {spelled_out(sentence(one))}", "") for one in fold(items)]

    def sampled(self, rate: float, every: int) -> str:
        """The note that not every round is shown."""
        return f"{round(rate):,} rounds a second, showing {f'1 of {every}' if every > 1 else 'all again'}"


def _proposed(view: RoundView) -> list[str]:
    who = f"node {view.leader} proposed" if view.leader is not None else "proposed"
    gathered = ", ".join(f"{got.many} from node {node}" for node, got in sorted(view.messages.items()))
    phrases = [
        f"{who} {'? messages' if view.count is None else plural(view.count, 'message')}"
        + (f" ({gathered})" if gathered else "")
    ]
    for kind in KINDS:
        nodes = sorted(node for node, vote in view.votes.items() if vote.kind == kind)
        if kind == "no":
            phrases += [f"node {node} voted no ({view.votes[node].reason})" for node in nodes]
        elif nodes:
            phrases.append(f"{nodes_text(nodes)} {VOTE_PHRASES[kind]}")
    return phrases + ([f"majority after {duration(view.quorum_us)}"] if view.quorum_us is not None else [])


def _written(view: RoundView) -> list[str]:
    phrases = []
    if view.turns:
        names = [f"{t.writer}" + (f" in place of {t.owner}" if t.stand_in is not None else "") for t in view.turns]
        phrases.append(f"written by node {' then node '.join(names)}" + (f" and {view.unlisted} more" if view.unlisted else ""))
    if view.start is not None and view.end is not None:
        phrases.append(f"bytes {view.start:,} to {view.end:,}")
    return phrases + ([plural(view.attempts, "grant")] if view.attempts > 1 else [])
