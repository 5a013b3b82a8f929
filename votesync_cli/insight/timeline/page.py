"""A run as the data of an interactive page, and the page as one file. Pure.

The page (templates/page) shows a run from a file and a cluster that is running alike. It gets `run_data` once; a live one then
gets more `rounds` and `states`, and all of `between` again whenever that changes. Times are in microseconds.
"""

from __future__ import annotations

import hashlib
import heapq
import json
import re
from base64 import b64encode
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from itertools import chain, takewhile
from operator import attrgetter
from typing import Any, NamedTuple

from votesync_cli.insight.timeline.captions import capitalize
from votesync_cli.insight.timeline.diagram import ARROWS, Arrow, Timeline, noticed_bands
from votesync_cli.insight.timeline.history import ProcessChange, StateHistory
from votesync_cli.insight.timeline.moments import Moment, find_moments
from votesync_cli.jsonlines import pick
from votesync_cli.verify.summary import summarize
from votesync_cli.votes.blocks import FileRound
from votesync_cli.votes.events import Decided, Event
from votesync_cli.votes.text import round_numbers

SCRIPTS = (
    *("run.js", "states.js", "words.js", "film.js", "ring.js", "logs.js", "lanes.js", "bar.js", "file.js"),
    *("menus.js", "messages.js", "lesson.js", "live.js", "main.js"),
)
PARTS = ("page.html", "page.css", *SCRIPTS)
MOST_LINES = 12  # messages of a round that are shown
MOST_TEXT = 160  # characters of a message that are shown
MOST_ROUNDS = 20_000  # of a run with more, a page has every second, fifth, tenth … one

_time_of = attrgetter("t")


class ShownMessage(NamedTuple):
    """A message in the file: the line it begins with, and who sent it through which node."""

    line: int
    node: int
    session: str
    text: str


def entries(round_: FileRound, keep: str | None = None) -> list[ShownMessage]:
    """The first messages of a round, and one with the text to `keep` wherever it is."""
    blocks = [*round_.blocks[:MOST_LINES], *[block for block in round_.blocks[MOST_LINES:] if block.text == keep][:1]]
    return [ShownMessage(block.line, block.node, block.session, block.text[:MOST_TEXT]) for block in blocks]


def run_data(
    picture: Timeline,
    title: str,
    verdict: Sequence[Mapping[str, Any]] = (),
    lines: Mapping[int, Sequence[ShownMessage]] | None = None,
    events: Iterable[Event] | None = None,
) -> dict[str, Any]:
    """All that the page needs. `verdict` has the rows of `verify --json`, `lines` the messages of rounds, by number.

    The state of the cluster is computed from `events`, in the order of time; by default, from those of the picture.
    """
    every = next(step for step in round_numbers() if len(picture.rounds) <= step * MOST_ROUNDS)
    rows = round_rows(picture, lines or {})[::every]
    if events is None:
        events = (mark.event for mark in picture.marks if mark.event is not None)
    history = _replay(picture, events, {row[0] for row in rows})
    return {"rounds": rows, **describe_run(picture, title, verdict, history)}


def describe_run(picture: Timeline, title: str, verdict: Sequence[Mapping[str, Any]], history: StateHistory) -> dict[str, Any]:
    """Return all that the page needs except its `rounds`."""
    return {
        "title": title,
        **pick(picture, "lanes", "nodes", "began", "end", "notes"),
        "proof": proof(verdict) or UNJUDGED,
        "kinds": list(ARROWS),
        "states": history.take().to_json(),
        "between": between(picture, history),
        "violations": [[v.rule, v.start, v.end - v.start, v.round, v.text] for v in picture.violations],
    }


def _replay(picture: Timeline, events: Iterable[Event], shown_rounds: Container[int]) -> StateHistory:
    """Return the history of the cluster's state up to the end of a picture."""
    history = StateHistory(picture.zero, shown_rounds=shown_rounds)
    end = picture.zero + picture.end
    changes = sorted(find_process_changes(picture), key=_time_of)
    items: Iterable[Event | ProcessChange] = heapq.merge(events, changes, key=_time_of)
    for item in takewhile(lambda item: item.t <= end, items):
        history.add(item)
    return history


def find_process_changes(picture: Timeline) -> Iterator[ProcessChange]:
    """Return what is known in hindsight: a node was frozen by hand, or it must have been down because it started again."""
    for silent, band in zip(picture.bands, noticed_bands(picture), strict=True):
        node = int(picture.lanes[band.lane].removeprefix("node "))
        start = picture.zero + band.start
        if band.kind == "paused":
            yield ProcessChange(start, node, "paused")
            if not band.is_open:
                yield ProcessChange(picture.zero + band.end, node, "running")
        elif band.kind == "down" and not band.is_open:
            was_noticed = band.start > silent.start
            yield ProcessChange(start, node, "down" if was_noticed else "unknown")


def round_rows(picture: Timeline, lines: Mapping[int, Sequence[ShownMessage]]) -> list[list[Any]]:
    """A row for each round.

    It has the number, start, duration, state, leader, term, count of messages, arrows, permissions, events, lines, and the
    nodes whose votes decided it.
    """
    arrows, bars, marks = defaultdict(list), defaultdict(list), defaultdict(list)
    for arrow in picture.arrows:
        arrows[arrow.round].append(arrow)
    for bar in picture.bars:
        bars[bar.round].append(bar)
    for mark in picture.marks:
        marks[mark.round].append(mark)
    rows = []
    for spell in picture.rounds:
        number = spell.round
        start = spell.start
        # What came before the start is about an earlier proposal for this round, which was overwritten, or about clients.
        own_marks = [mark for mark in marks[number] if mark.t >= start or mark.kind == "send"]
        own_arrows = [arrow for arrow in arrows[number] if arrow.t >= start or arrow.kind == "send"]
        held = [(b.lane, b.start - start, b.end - b.start, b.turn, b.upto, b.attempt, int(b.sure)) for b in bars[number]]
        events = [[mark.t - start, mark.lane, mark.kind, mark.text] for mark in own_marks]
        term = next((mark.term for mark in own_marks if mark.term), 0)
        votes = next((list(mark.event.votes) for mark in own_marks if isinstance(mark.event, Decided)), [])
        head = [number, start, spell.end - start, spell.state, spell.leader, term, spell.many]
        rows.append([*head, _flat(own_arrows, start), list(chain(*held)), events, list(lines.get(number, ())), votes])
    return rows


def between(picture: Timeline, history: StateHistory) -> dict[str, Any]:
    """What happened between the rounds: moments for the viewer, single events and bands for the lanes."""
    moments = [*_list_event_moments(picture, history), *_list_state_moments(picture, history)]
    moments.sort(key=_time_of)
    return {
        "moments": [[m.t, m.end - m.t, m.kind, m.nodes, m.term, m.text, _flat(m.arrows, m.t)] for m in moments],
        "marks": [[m.t, m.lane, m.kind, m.term, m.text] for m in picture.marks if m.round is None and m.kind != "state"],
        "bands": [[b.lane, b.start, b.end - b.start, b.kind, b.text, b.links, int(b.is_open)] for b in noticed_bands(picture)],
    }


def _list_event_moments(picture: Timeline, history: StateHistory) -> Iterator[Moment]:
    """Return the elections, and what single events tell. An election without a winner is of the kind `tie`."""
    for moment in find_moments(picture):
        if moment.kind == "election" and moment.term in history.victories:
            yield moment._replace(text=history.victories[moment.term])
        elif moment.kind == "election":
            yield moment._replace(kind="tie", text=f"{capitalize(moment.text)}.")
        elif moment.kind == "note":
            yield moment._replace(text=f"{capitalize(moment.text)}.")


def _list_state_moments(picture: Timeline, history: StateHistory) -> Iterator[Moment]:
    for moment in history.finder.moments:
        if moment.end < 0:
            continue  # before the part of the run that is shown
        lanes = picture.lanes_of(node for node in moment.nodes if f"node {node}" in picture.lanes)
        arrows = []
        for voter, t in moment.votes:
            (lane,) = picture.lanes_of([voter])
            arrows.append(Arrow("ballot", lanes[0], moment.start, lane, t, None))
            arrows.append(Arrow("vote", lane, t, lanes[0], t, None))
        yield Moment(max(0, moment.start), moment.end, moment.kind, lanes, moment.term, moment.text, tuple(arrows))


def _flat(arrows: Iterable[Arrow], start: int) -> list[int]:
    """Five numbers an arrow: kind, from, to, its start and its duration."""
    return [
        part
        for arrow in arrows
        for part in (ARROWS.index(arrow.kind), arrow.lane, arrow.to, arrow.t - start, arrow.arrives - arrow.t)
    ]


def proof(rows: Sequence[Mapping[str, Any]]) -> dict[str, Any] | None:
    """The verdict of `verify --json` for the page: a sentence, and a line for each rule. None if there is no verdict."""
    rules = [(row["status"], row["rule"], row.get("needs") or row["detail"]) for row in rows if "rule" in row]
    summary = summarize(rows)
    if summary is None:
        return None
    broken = next((row for row in rows if row.get("status") == "FAIL"), {})
    places = (broken.get("counterexample") or {}).get("places", ())
    quotes = [(f"{place.get('source', 'line')} {place.get('line') or ''}", place["text"]) for place in places]
    return {"verdict": summary.verdict, "text": summary.text, "rules": rules, "quotes": quotes}


UNJUDGED = {"verdict": "", "text": "Not checked yet: votesync verify", "rules": []}


def encode_data(data: object) -> str:
    """Return JSON for a script element, which no text in it can end."""
    return json.dumps(data, ensure_ascii=False, separators=(",", ":")).replace("<", "\\u003c")


def assembled(parts: Mapping[str, str], data: Mapping[str, Any]) -> tuple[str, str]:
    """The page as one file, and its content policy, which lets nothing run but what is in it."""
    script = "\n".join(text for name, text in parts.items() if name.endswith(".js"))
    policy = (
        f"default-src 'none'; script-src '{policy_digest(script)}'; style-src '{policy_digest(parts['page.css'])}'; "
        "img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'"
    )
    inserted = {"STYLE": parts["page.css"], "SCRIPT": script, "DATA": encode_data(data), "POLICY": policy}
    return re.sub(r"/\*(STYLE|SCRIPT|DATA|POLICY)\*/", lambda match: inserted[match[1]], parts["page.html"]), policy


def policy_digest(text: str) -> str:
    """How a content policy names a script or a style sheet."""
    return "sha256-" + b64encode(hashlib.sha256(text.encode()).digest()).decode()
