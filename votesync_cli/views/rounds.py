"""Renders rounds and events: as the dense lines of `tail --dense`, or as sentences for `--plain`.

A table that is printed row by row needs its column widths in advance. They follow from the number of nodes and the
width of the terminal: `LAYOUTS` ranges from full detail to what fits on 60 columns.
"""

import textwrap
from collections.abc import Callable, Sequence
from datetime import tzinfo
from typing import Literal, NamedTuple

from node_runtime.protocol import sentences
from node_runtime.protocol.formatting import format_nodes
from votesync_cli.evidence.votelog.events import ClusterEvent
from votesync_cli.evidence.votelog.rounds import VOTE_KINDS, RoundView, VoteView
from votesync_cli.evidence.votelog.text import format_count, format_duration, format_time_of_day, spell_out_symbols
from votesync_cli.evidence.votelog.wording import describe_rejection, merge_reports
from votesync_cli.views.terminal import UNLIMITED_WIDTH

VOTE_SYMBOLS = {"yes": "✓", "late": "~", "no": "✗", "silent": "·"}
VOTE_PHRASES = {"yes": "voted yes", "late": "voted yes after the decision", "silent": "did not answer"}
SILENT = VoteView("silent")
LEGEND = "✓ yes  ~ late yes  ✗ no  · no answer  2(0) node 0 wrote for node 2"
DELAY_LEGEND = "  2+9ms two messages, 9ms after the first of the round"

StyledLine = tuple[str, str]  # a line and its style; without a style, only its symbols are coloured


class Layout(NamedTuple):
    """How much detail a table shows of each node's messages and vote, and whether it has a time column."""

    messages: Literal["exact", "since", "count", "total"]
    votes: Literal["full", "symbols", "tally"]
    time: bool = False


LAYOUTS = (
    Layout("exact", "full", time=True),
    Layout("since", "full", time=True),
    Layout("since", "symbols", time=True),
    Layout("since", "symbols"),
    Layout("count", "symbols"),
    Layout("total", "symbols"),
    Layout("total", "tally"),
)
MESSAGE_CELL_WIDTHS = {"exact": 20, "since": 9, "count": 3, "total": 0}  # terminal columns per node
FULL_VOTE_WIDTH = 9  # for a vote with its time or reason
MIN_WRITERS_WIDTH = 9
WRITERS_SUBTITLE = "(permission)"


class RoundColumn(NamedTuple):
    """A column of the table. `subtitle` is on the second line of the header."""

    title: str
    width: int
    cell: Callable[[RoundView], str]
    subtitle: str = ""


class DenseTable:
    """Formats each round as one row, in the most detailed layout that fits on `width` columns."""

    def __init__(self, nodes: Sequence[int], width: int = UNLIMITED_WIDTH, zone: tzinfo | None = None) -> None:
        self.width = width
        self.nodes = nodes
        self._zone = zone
        for layout in LAYOUTS:
            self._layout = layout
            self._columns = self._build_columns(layout)
            if self._used_width + MIN_WRITERS_WIDTH <= width:
                break

    def _build_columns(self, layout: Layout) -> list[RoundColumn]:
        ids = [str(node) for node in self.nodes]
        columns = []
        if layout.time:
            columns.append(RoundColumn("time", 12, lambda view: format_time_of_day(view.ts, self._zone)))
        columns.append(RoundColumn(" round", 6, lambda view: f"{view.round:>6}"))
        columns.append(RoundColumn("term", 4, lambda view: f"{'?' if view.term is None else view.term:>4}"))
        columns.append(RoundColumn("lead", 4, lambda view: f"{_format_leader(view):>4}"))
        if layout.messages == "total":
            columns.append(RoundColumn(" msgs", 5, lambda view: f"{format_count(view.count):>5}"))
        else:
            cell_width = MESSAGE_CELL_WIDTHS[layout.messages]
            width = max(len("messages"), (cell_width + 1) * len(ids) - 1)
            subtitle = " ".join(f"{name:<{cell_width}}" for name in ids)
            columns.append(RoundColumn("messages", width, self._format_messages, subtitle))
        columns.append(self._votes_column(layout.votes, ids))
        columns.append(RoundColumn("quorum", 6, lambda view: f"{format_duration(view.quorum_us):>6}"))
        if layout.messages == "exact":
            columns.append(RoundColumn("bytes", 16, lambda view: "-" if view.size is None else f"{view.start}+{view.size}"))
        else:
            columns.append(RoundColumn("  bytes", 7, lambda view: f"{format_count(view.size):>7}"))
        return columns

    def _votes_column(self, form: str, ids: Sequence[str]) -> RoundColumn:
        if form == "tally":
            return RoundColumn("votes", 5, lambda view: f"{_count_yes_votes(view)}/{len(ids)}")
        gap = " " if form == "full" else ""
        cell_width = FULL_VOTE_WIDTH if form == "full" else 1
        subtitle = gap.join(name[-cell_width:].ljust(cell_width) for name in ids)

        def format_votes(view: RoundView) -> str:
            cells = (_format_vote(view.votes.get(node, SILENT)) for node in self.nodes)
            return gap.join(cell[:cell_width].ljust(cell_width) for cell in cells)

        return RoundColumn("votes", max(len("votes"), len(subtitle)), format_votes, subtitle)

    @property
    def _used_width(self) -> int:
        return sum(column.width + 2 for column in self._columns)

    def legend(self) -> str:
        """Return the meaning of the symbols, with as many entries as fit on one line."""
        legend = LEGEND
        if self._layout.messages == "since":
            legend += DELAY_LEGEND
        while len(legend) > self.width and "  " in legend:
            legend = legend.rpartition("  ")[0]
        return legend[: self.width]

    def header(self) -> list[str]:
        """Return the column headings, with the nodes' ids above their cells."""
        titles = "".join(f"{column.title:<{column.width}}  " for column in self._columns) + "writers"
        subtitles = "".join(f"{column.subtitle:<{column.width}}  " for column in self._columns)
        if len(subtitles + WRITERS_SUBTITLE) <= self.width:
            subtitles += WRITERS_SUBTITLE
        return [titles, subtitles.rstrip()] if subtitles.strip() else [titles]

    def row(self, view: RoundView) -> list[StyledLine]:
        """Return the line of a round, followed by its notes if they do not fit on that line."""
        cells = "".join(f"{column.cell(view)[: column.width]:<{column.width}}  " for column in self._columns)
        line = cells + _format_writers(view, self.width - self._used_width)
        notes = "; ".join(self._list_notes(view))
        if len(line) + 2 + len(notes) <= self.width:
            return [(f"{line}  {notes}".rstrip(), "")]
        return [(line, ""), *((part, "") for part in self._wrap(f"{'':7}└ ", notes))]

    def event_lines(self, items: Sequence[ClusterEvent]) -> list[StyledLine]:
        """Return the events between two rounds; what several nodes report is printed once."""
        lines = []
        for line in merge_reports(items):
            event = line.event
            prefix = f"── {format_time_of_day(event.ts, self._zone)}  " if self.width >= 80 else "── "
            has_term = event.kind != "leader" and event.position_before.term >= 0  # the log of the links has no terms
            term = f"  [term {event.term}]" if has_term else ""
            lines += [(part, event.severity) for part in self._wrap(prefix, line.text + term)]
        return lines

    def sampling_note(self, rate: float, every: int) -> str:
        """Return the note that not every round is shown."""
        return f"── {round(rate):,} rounds/s, showing {_describe_sample(every)}"

    def _format_messages(self, view: RoundView) -> str:
        form = self._layout.messages
        round_earliest = view.earliest or 0
        cells = []
        for share in map(view.messages.get, self.nodes):
            if share is None:
                cells.append("·")
            elif form == "exact":
                cells.append(f"{share.message_count}@{share.earliest}")
            elif form == "since" and share.earliest > round_earliest:
                cells.append(f"{share.message_count}+{format_duration(share.earliest - round_earliest)}")
            else:
                cells.append(str(share.message_count))
        return " ".join(cell.ljust(MESSAGE_CELL_WIDTHS[form]) for cell in cells)

    def _list_notes(self, view: RoundView) -> list[str]:
        notes = describe_outcome(view)
        if self._layout.votes != "full":  # a full vote already has its reason
            notes += _describe_no_votes(view)
        return notes + _describe_attempts(view)

    def _wrap(self, prefix: str, text: str) -> list[str]:
        return textwrap.wrap(
            text, max(20 + len(prefix), self.width), initial_indent=prefix, subsequent_indent=" " * len(prefix)
        )


def _format_leader(view: RoundView) -> str:
    if view.leader is None:
        return "?"
    if view.is_inherited:
        return f"{view.leader}→{view.finisher}"
    return str(view.leader)


def _format_vote(vote: VoteView) -> str:
    symbol = VOTE_SYMBOLS[vote.kind]
    if vote.kind == "no":
        return symbol + vote.reason
    if vote.us is None:
        return symbol
    return symbol + format_duration(vote.us)


def _count_yes_votes(view: RoundView) -> int:
    return sum(1 for vote in view.votes.values() if vote.kind == "yes")


def _describe_no_votes(view: RoundView) -> list[str]:
    votes = sorted(view.votes.items())
    return [f"node {node} voted no: {describe_rejection(vote.reason)}" for node, vote in votes if vote.kind == "no"]


def _describe_attempts(view: RoundView) -> list[str]:
    return [f"{view.attempts} attempts to write"] if view.attempts > 1 else []


def _describe_sample(every: int) -> str:
    return f"1 of {every}" if every > 1 else "all rounds again"


def _format_writers(view: RoundView, width: int) -> str:
    """List the owners of the turns, shortened to `width`. `2(0)` means that node 0 wrote the turn of node 2."""
    names = [f"{turn.owner}({turn.writer})" if turn.stand_in is not None else str(turn.owner) for turn in view.turns]
    total = len(names) + view.unlisted
    text = "→".join(names) or "-"
    if view.unlisted:
        text += f"…+{view.unlisted}"
    while len(text) > width and names:
        names.pop()
        text = f"{'→'.join(names)}…+{total - len(names)}"
    return text


def describe_outcome(view: RoundView) -> list[str]:
    """Return a note if a round did not end in the usual way, or else an empty list."""
    match view.state:
        case "replaced":
            return ["not decided: replaced by another round"]
        case "decided":
            return ["decided; not known to be written"]
        case "open":
            return ["proposed; not known to be decided"]
        case _ if view.leader is None:
            return [f"proposal not found in the logs; node {view.finisher} saw it written in term {view.finished_term}"]
        case _ if view.is_inherited:
            return [f"completed by node {view.finisher} in term {view.finished_term}"]
    return []


class SentenceRenderer:
    """Formats each round or event as one sentence, for `--plain`."""

    def __init__(self, zone: tzinfo | None = None) -> None:
        self._zone = zone

    def row(self, view: RoundView) -> list[StyledLine]:
        """Return the sentence for a round: who proposed what, who voted how, and who wrote it."""
        phrases = [*_describe_vote(view), *_describe_writes(view), *describe_outcome(view)]
        sentence = sentences.build_round_sentence(view.round, view.term, phrases)
        return [(spell_out_symbols(f"{format_time_of_day(view.ts, self._zone)[:8]} {sentence}"), "")]

    def event_lines(self, items: Sequence[ClusterEvent]) -> list[StyledLine]:
        """Return the events between two rounds."""
        return [
            (f"{format_time_of_day(line.event.ts, self._zone)[:8]} {spell_out_symbols(line.text)}", "")
            for line in merge_reports(items)
        ]

    def sampling_note(self, rate: float, every: int) -> str:
        """Return the note that not every round is shown."""
        return f"{round(rate):,} rounds a second, showing {_describe_sample(every)}"


def _describe_vote(view: RoundView) -> list[str]:
    """Return phrases about the proposal of a round and the votes on it."""
    phrases = [sentences.describe_proposal(view.leader, view.count, view.messages)]
    for kind in VOTE_KINDS:
        if kind == "no":
            phrases += _describe_no_votes(view)
        elif nodes := sorted(node for node, vote in view.votes.items() if vote.kind == kind):
            phrases.append(f"{format_nodes(nodes)} {VOTE_PHRASES[kind]}")
    if view.quorum_us is not None:
        phrases.append(f"majority after {format_duration(view.quorum_us)}")
    return phrases


def _describe_writes(view: RoundView) -> list[str]:
    """Return phrases about who wrote a round, and where."""
    phrases = []
    if view.turns:
        names = [
            f"node {turn.owner}" if turn.stand_in is None else f"node {turn.stand_in} in place of node {turn.owner}"
            for turn in view.turns
        ]
        more = f" and {view.unlisted} more" if view.unlisted else ""
        phrases.append(f"written by {' then '.join(names)}{more}")
    if view.start is not None and view.end is not None:
        phrases.append(f"bytes {view.start:,} to {view.end:,}")
    return phrases + _describe_attempts(view)
