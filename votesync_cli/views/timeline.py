"""The space-time diagram as text: time runs downwards, with a column for each lane.

A round takes a few lines: its ballot, its decision with the votes that made it, each hold of the permission to write, its end.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from rich.console import Console

from votesync_cli.insight.timeline.diagram import STATES, Arrow, Bar, Mark, Timeline
from votesync_cli.insight.timing import turns_text
from votesync_cli.views.page import folded
from votesync_cli.views.terminal import WHOLE, painted
from votesync_cli.votes.events import Election, Grant, Vote
from votesync_cli.votes.text import duration, list_text, spelled_out

LEGEND = "■_ballot  ●_vote  ○_late_vote  ◆_decided  █_writes  ▪_written  ★_leads  ✗_trouble  ╎_fault"
CUSTOM_LEGEND = "•_message,_answer  █_critical_section  ✗_trouble  ╎_fault"  # for nodes that log no votes
LANES = {"held": "┃", "down": " ", "fault": "╎", "": "│"}  # what goes on in a lane -> how it is drawn
LEFT = 18  # columns of the time and the round
LEAST_TEXT, WIDEST, NARROWEST = 40, 8, 2
IMPLIED = frozenset({"vote", "turn", "grant", "ballot", "voted", "follow", "state", "peer_up"})
TROUBLE = frozenset({"timeout", "step_down", "peer_down", "no_quorum", "refused", "fault", "stop", "fail", "unknown"})


class DiagramRow(NamedTuple):
    """A line of the diagram, and whether a round begins with it or something was violated there, for those who jump."""

    line: str
    begins: bool = False
    violated: bool = False


class DiagramItem(NamedTuple):
    """Something that happens on a lane (-1: on all of them), the other lanes that have to do with it, and the sign at each end.

    Without a sign, the others have arrows' heads. `order` sorts what happens at the same time.
    """

    t: int
    order: int
    lane: int
    sign: str
    text: str
    round: int | None = None
    others: Sequence[int] = ()
    other_sign: str = ""


def lines(picture: Timeline, paper: Console) -> Iterator[str]:
    """The whole diagram, its legend and the names of its lanes first."""
    drawing = TextDiagram(picture, paper.width)
    return (painted(paper, line) for line in chain(drawing.head, (row.line for row in drawing.rows())))


def spoken(picture: Timeline) -> Iterator[str]:
    """The events in words, one per line."""
    yield from map(spelled_out, picture.notes)
    for item in items(picture):
        lane = picture.lanes[item.lane] if item.lane >= 0 else "violation of"
        who = "" if item.text.startswith(f"{lane} ") else f"{lane}: "
        about = f", round {item.round}" if item.round is not None else ""
        yield spelled_out(f"at {item.t / 1e6:.4f} s{about}: {who}{item.text}")


# --- what there is to say ---


def items(picture: Timeline) -> list[DiagramItem]:
    """All items in the order of time."""
    arrows: dict[tuple[str, int | None], list[Arrow]] = defaultdict(list)
    for arrow in picture.arrows:
        arrows[arrow.kind, arrow.round].append(arrow)
    entries = [item for mark in picture.marks if (item := _of_mark(mark, arrows, picture)) is not None]
    givers = {(a.round, a.to, a.arrives): a.lane for a in picture.arrows if a.kind in ("grant", "pass")}
    entries += [_of_bar(bar, givers.get((bar.round, bar.lane, bar.start)), picture) for bar in picture.bars]
    for band in picture.bands:
        if band.kind == "paused" or (band.kind == "down" and not picture.has_votes):
            entries.append(DiagramItem(band.start, 4, band.lane, "✗", f"{band.text}, for {duration(band.end - band.start)}"))
    entries += [
        DiagramItem(broken.start, 0, -1, "", f"{broken.rule}: {broken.text}", broken.round) for broken in picture.violations
    ]
    return sorted(entries, key=lambda item: (item.t, item.order))


def _of_mark(mark: Mark, arrows: dict[tuple[str, int | None], list[Arrow]], picture: Timeline) -> DiagramItem | None:
    def item_of(order: int, sign: str, others: Sequence[int] = (), other_sign: str = "", text: str = mark.text) -> DiagramItem:
        return DiagramItem(mark.t, order, mark.lane, sign, text, mark.round, others, other_sign)

    def senders(kind: str) -> list[int]:
        return [arrow.lane for arrow in arrows[kind, mark.round] if arrow.to == mark.lane]

    match mark.kind:
        case "ballot":
            sent = [arrow for arrow in arrows["ballot", mark.round] if arrow.lane == mark.lane]
            began = min((arrow.t for arrow in sent), default=mark.t)  # before its leader logged it
            return item_of(1, "■", [arrow.to for arrow in sent])._replace(t=began)
        case "decided":
            return item_of(3, "◆", senders("vote"), "●")
        case "written":
            late = senders("late")
            return item_of(6, "▪", late, "○", mark.text + (f"; late votes of {list_text(late)}" if late else ""))
        case "vote" if isinstance(mark.event, Vote) and not mark.event.ok:
            return item_of(2, "✗", [arrow.to for arrow in arrows["refusal", mark.round] if arrow.lane == mark.lane])
        case "grant" if isinstance(mark.event, Grant) and mark.event.reason:
            return item_of(4, "•")
        case "leader":
            voters = [a.lane for a in arrows["elects", None] if a.to == mark.lane and a.arrives == mark.t]
            return item_of(3, "★", voters, "●", f"term {mark.term}: {mark.text}")
        case "send":
            return item_of(7, "•", [a.to for a in arrows["send", mark.round] if a.lane == mark.lane and a.t == mark.t])
        case "ok":
            return item_of(7, "•", [a.lane for a in arrows["ack", mark.round] if a.to == mark.lane and a.t == mark.t], "•")
        case "turn" if mark.stale:
            return item_of(5, "•")
        case kind if kind in IMPLIED or (isinstance(mark.event, Election) and mark.event.pre):
            return None
        case kind:
            who = "" if mark.lane >= picture.nodes or kind == "timeout" else f"{picture.lanes[mark.lane]} "
            return item_of(4, "✗" if kind in TROUBLE else "•", text=who + mark.text)


def _of_bar(bar: Bar, giver: int | None, picture: Timeline) -> DiagramItem:
    if not picture.has_votes:
        length = f"is in the critical section for {duration(bar.end - bar.start)}"
        text = f"{picture.lanes[bar.lane]} {length if bar.sure else 'enters the critical section, and prints no LEAVE'}"
        return DiagramItem(bar.start, 5, bar.lane, "█", text, bar.round)
    text = f"holds {turns_text(bar.turn, bar.upto)} for {'' if bar.sure else 'about '}{duration(bar.end - bar.start)}"
    return DiagramItem(bar.start, 5, bar.lane, "█", text, bar.round, () if giver is None else (giver,), "•")


# --- drawing ---


class TextDiagram:
    """The diagram on `width` columns."""

    def __init__(self, picture: Timeline, width: int = WHOLE) -> None:
        self._picture = picture
        self._width = width
        self._cell = max(NARROWEST, min(WIDEST, (width - LEFT - LEAST_TEXT) // max(1, len(picture.lanes))))
        self._room = max(12, width - LEFT - self._cell * len(picture.lanes) - 1)

    @property
    def head(self) -> list[str]:
        """The notes, the legend and the names of the lanes."""
        names = "".join(f"{self._name(lane):^{self._cell}}"[: self._cell] for lane in self._picture.lanes)
        signs = LEGEND if self._picture.has_votes else CUSTOM_LEGEND
        legend = [line.replace("_", " ") for line in folded(signs, self._width)]
        return [*self._picture.notes, *legend, f"{'seconds':>10}  {'round':<6}{names}".rstrip()[: self._width]]

    def rows(self) -> Iterator[DiagramRow]:
        """One line per event, or more if its text needs them."""
        state = Lanes(self._picture)
        for item in items(self._picture):
            about = f"r{item.round}" if item.round is not None else ""
            first, *more = folded(item.text, self._room)
            lanes = self._lanes(item, state) if item.lane >= 0 else "✗" * self._cell * len(self._picture.lanes)
            line = f"{item.t / 1e6:>10.4f}  {about:<6}{lanes} {first}"
            yield DiagramRow(line[: self._width], item.sign == "■", item.lane < 0)
            for text in more:
                yield DiagramRow(f"{'':{LEFT}}{''.join(self._bare(item.t, state))} {text}"[: self._width])

    def _name(self, lane: str) -> str:
        if self._cell > len(lane):
            return lane
        name = lane.partition(" ")[2]
        if name.startswith(lane[0]):  # client c0
            return name
        return lane[0] + name if self._cell > 2 or len(name) > 1 else name

    def _bare(self, t: int, state: Lanes) -> list[str]:
        """The columns where nothing happens but what goes on."""
        row = [" "] * self._cell * len(self._picture.lanes)
        row[self._cell // 2 :: self._cell] = [LANES[state.at(lane, t)] for lane in range(len(self._picture.lanes))]
        return row

    def _lanes(self, item: DiagramItem, state: Lanes) -> str:
        """The columns, with a line that joins the lanes that have to do with one another."""
        row, cell, half = self._bare(item.t, state), self._cell, self._cell // 2
        ends = [lane for lane in item.others if lane != item.lane]
        if ends:
            for place in range(min(item.lane, *ends) * cell + half, max(item.lane, *ends) * cell + half + 1):
                row[place] = "─" if row[place] == " " or place % cell != half else row[place]
        for lane in ends:
            side = 1 if lane > item.lane else -1
            row[lane * cell + half] = item.other_sign or ("▶" if side > 0 else "◀")
            if item.other_sign and cell > 2:
                row[item.lane * cell + half + side] = "◀" if side > 0 else "▶"
        row[item.lane * cell + half] = item.sign
        return "".join(row)


class Lanes:
    """What goes on in each lane at a time; asked in the order of time."""

    def __init__(self, picture: Timeline) -> None:
        spans: list[list[tuple[int, int, str]]] = [[] for _ in picture.lanes]
        for bar in picture.bars:
            spans[bar.lane].append((bar.start, bar.end, "held"))
        for band in picture.bands:
            spans[band.lane].append((band.start, band.end, "down" if band.kind in STATES else "fault"))
        self._later = [sorted(lane_spans, reverse=True) for lane_spans in spans]
        self._now: list[list[tuple[int, int, str]]] = [[] for _ in picture.lanes]

    def at(self, lane: int, t: int) -> str:
        """`held`, `down`, `fault` or nothing."""
        later, now = self._later[lane], self._now[lane]
        while later and later[-1][0] <= t:
            now.append(later.pop())
        self._now[lane] = now = [span for span in now if span[1] > t]
        kinds = {kind for _, _, kind in now}
        return next((kind for kind in LANES if kind in kinds), "")
