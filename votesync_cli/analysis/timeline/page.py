"""Builds the data of the interactive page from a run, and assembles the page as one file. Does no I/O.

The same page (templates/page) shows a recorded run and a running cluster. It gets `build_page_data` once. A live page then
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
from itertools import takewhile
from operator import attrgetter
from typing import Any, NamedTuple

from votesync_cli.analysis.timeline.captions import capitalize
from votesync_cli.analysis.timeline.diagram import ARROW_KINDS, Arrow, Bar, DiagramPoint, Timeline, list_noticed_bands
from votesync_cli.analysis.timeline.event_moments import Moment, find_moments
from votesync_cli.analysis.timeline.history import ProcessChange, StateHistory
from votesync_cli.analysis.timing import RoundSpan
from votesync_cli.jsonlines import pick_attributes
from votesync_cli.verify.summary import summarize
from votesync_cli.votelog.blocks import FileRound
from votesync_cli.votelog.events import Decided, Event
from votesync_cli.votelog.text import one_two_five_series

# The scripts share one scope, and are concatenated in this order.
SCRIPTS = (
    "dom.js",
    "run.js",
    "states.js",
    "captions.js",
    "animation.js",
    "ring.js",
    "logs.js",
    "lanes.js",
    "seekbar.js",
    "file-panel.js",
    "menus.js",
    "messages.js",
    "lesson.js",
    "live.js",
    "player.js",
    "main.js",
)
PAGE_FILES = ("page.html", "page.css", *SCRIPTS)
MAX_SHOWN_MESSAGES = 12  # messages of a round that are shown
MAX_SHOWN_CHARS = 160  # characters of a message that are shown
MAX_PAGE_ROUNDS = 20_000  # a longer run is sampled: its page has every second, fifth, tenth … round
NOT_CHECKED_VERDICT = {"verdict": "", "text": "Not checked yet: votesync verify", "rules": []}

_time_of = attrgetter("t")


class ShownMessage(NamedTuple):
    """A message in the file: the line it begins with, and who sent it through which node."""

    line: int
    node: int
    session: str
    text: str


def list_shown_messages(round_: FileRound, keep: str | None = None) -> list[ShownMessage]:
    """Return the first messages of a round. A later message with the text `keep` is included too."""
    kept = [block for block in round_.blocks[MAX_SHOWN_MESSAGES:] if block.text == keep]
    blocks = [*round_.blocks[:MAX_SHOWN_MESSAGES], *kept[:1]]
    return [ShownMessage(block.line, block.node, block.session, block.text[:MAX_SHOWN_CHARS]) for block in blocks]


def sampling_step(round_count: int) -> int:
    """Return n such that the page has room for every n-th round of a run."""
    return next(step for step in one_two_five_series() if round_count <= step * MAX_PAGE_ROUNDS)


def build_page_data(
    diagram: Timeline,
    title: str,
    verdict: Sequence[Mapping[str, Any]] = (),
    lines: Mapping[int, Sequence[ShownMessage]] | None = None,
    events: Iterable[Event] | None = None,
) -> dict[str, Any]:
    """Return all data of the page. `verdict` has the rows of `verify --json`, `lines` the messages by round number.

    The state of the cluster is computed from `events`, which are in the order of time and default to those of the diagram.
    """
    rows = build_round_rows(diagram, lines or {})[:: sampling_step(len(diagram.rounds))]
    if events is None:
        events = (point.event for point in diagram.points if point.event is not None)
    history = _replay(diagram, events, {row[0] for row in rows})
    return {"rounds": rows, **describe_run(diagram, title, verdict, history)}


def describe_run(diagram: Timeline, title: str, verdict: Sequence[Mapping[str, Any]], history: StateHistory) -> dict[str, Any]:
    """Return all that the page needs except its `rounds`."""
    return {
        "title": title,
        **pick_attributes(diagram, "lanes", "nodes", "began", "end", "notes"),
        "proof": describe_verdict(verdict) or NOT_CHECKED_VERDICT,
        "kinds": list(ARROW_KINDS),
        "states": history.take_new_rows().to_json(),
        "between": describe_between_rounds(diagram, history),
        "violations": [
            [violation.rule, violation.start, violation.end - violation.start, violation.round, violation.text]
            for violation in diagram.violations
        ],
    }


def _replay(diagram: Timeline, events: Iterable[Event], shown_rounds: Container[int]) -> StateHistory:
    """Return the history of the cluster's state up to the end of a diagram."""
    history = StateHistory(diagram.origin, shown_rounds=shown_rounds)
    end = diagram.origin + diagram.end
    changes = sorted(find_process_changes(diagram), key=_time_of)
    items: Iterable[Event | ProcessChange] = heapq.merge(events, changes, key=_time_of)
    for item in takewhile(lambda item: item.t <= end, items):
        history.add(item)
    return history


def find_process_changes(diagram: Timeline) -> Iterator[ProcessChange]:
    """Yield the changes that are only known afterwards: a node was paused, or it must have been down since it restarted."""
    for silent, band in zip(diagram.bands, list_noticed_bands(diagram), strict=True):
        node = diagram.node_of(band.lane)
        start = diagram.origin + band.start
        if band.kind == "paused":
            yield ProcessChange(start, node, "paused")
            if not band.is_open:
                yield ProcessChange(diagram.origin + band.end, node, "running")
        elif band.kind == "down" and not band.is_open:
            was_noticed = band.start > silent.start
            yield ProcessChange(start, node, "down" if was_noticed else "unknown")


def build_round_rows(diagram: Timeline, lines: Mapping[int, Sequence[ShownMessage]]) -> list[list[Any]]:
    """Return a row for each round, as the constructor of `Round` in run.js reads it."""
    arrows = defaultdict(list)
    for arrow in diagram.arrows:
        arrows[arrow.round].append(arrow)
    bars = defaultdict(list)
    for bar in diagram.bars:
        bars[bar.round].append(bar)
    points = defaultdict(list)
    for point in diagram.points:
        points[point.round].append(point)
    return [
        _round_row(span, arrows[span.round], bars[span.round], points[span.round], lines.get(span.round, ()))
        for span in diagram.rounds
    ]


def _round_row(
    span: RoundSpan,
    arrows: Iterable[Arrow],
    bars: Iterable[Bar],
    points: Iterable[DiagramPoint],
    messages: Iterable[ShownMessage],
) -> list[Any]:
    start = span.start
    # Apart from what clients sent, anything before the start belongs to an earlier proposal that was overwritten.
    points = [point for point in points if point.t >= start or point.kind == "send"]
    arrows = [arrow for arrow in arrows if arrow.t >= start or arrow.kind == "send"]
    term = next((point.term for point in points if point.term), 0)
    deciding_nodes = next((list(point.event.votes) for point in points if isinstance(point.event, Decided)), [])
    return [
        span.round,
        start,
        span.end - start,
        span.state,
        span.leader,
        term,
        span.message_count,
        _flatten_arrows(arrows, start),
        _flatten_bars(bars, start),
        [[point.t - start, point.lane, point.kind, point.text] for point in points],
        list(messages),
        deciding_nodes,
    ]


def describe_between_rounds(diagram: Timeline, history: StateHistory) -> dict[str, Any]:
    """Return what happened between the rounds: moments for the player, and single events and bands for the lanes."""
    moments = [*_list_event_moments(diagram, history), *_list_state_moments(diagram, history)]
    moments.sort(key=_time_of)
    points = [point for point in diagram.points if point.round is None and point.kind != "state"]
    return {
        "moments": [_moment_row(moment) for moment in moments],
        "marks": [[point.t, point.lane, point.kind, point.term, point.text] for point in points],
        "bands": [
            [band.lane, band.start, band.end - band.start, band.kind, band.text, band.links, int(band.is_open)]
            for band in list_noticed_bands(diagram)
        ],
    }


def _moment_row(moment: Moment) -> list[Any]:
    arrows = _flatten_arrows(moment.arrows, moment.t)
    return [moment.t, moment.end - moment.t, moment.kind, moment.lanes, moment.term, moment.text, arrows]


def _list_event_moments(diagram: Timeline, history: StateHistory) -> Iterator[Moment]:
    """Yield the elections and the notes, with their captions. An election without a winner gets the kind `tie`."""
    for moment in find_moments(diagram):
        if moment.kind == "election" and moment.term in history.election_captions:
            yield moment._replace(text=history.election_captions[moment.term])
        elif moment.kind == "election":
            yield moment._replace(kind="tie", text=f"{capitalize(moment.text)}.")
        else:
            yield moment._replace(text=f"{capitalize(moment.text)}.")


def _list_state_moments(diagram: Timeline, history: StateHistory) -> Iterator[Moment]:
    for moment in history.moment_finder.moments:
        if moment.end < 0:
            continue  # before the part of the run that is shown
        lanes = diagram.lanes_of(node for node in moment.nodes if f"node {node}" in diagram.lanes)
        arrows = []
        for voter, t in moment.votes:
            (lane,) = diagram.lanes_of([voter])
            arrows.append(Arrow("ballot", lanes[0], moment.start, lane, t, None))
            arrows.append(Arrow("vote", lane, t, lanes[0], t, None))
        yield Moment(max(0, moment.start), moment.end, moment.kind, lanes, moment.term, moment.text, tuple(arrows))


def _flatten_arrows(arrows: Iterable[Arrow], start: int) -> list[int]:
    """Return five numbers per arrow, as `parseArrow` in run.js reads them."""
    numbers: list[int] = []
    for arrow in arrows:
        numbers += (ARROW_KINDS.index(arrow.kind), arrow.lane, arrow.to, arrow.t - start, arrow.arrives - arrow.t)
    return numbers


def _flatten_bars(bars: Iterable[Bar], start: int) -> list[int]:
    """Return seven numbers per bar, as `parseHold` in run.js reads them."""
    numbers: list[int] = []
    for bar in bars:
        numbers += (bar.lane, bar.start - start, bar.end - bar.start, bar.turn, bar.upto, bar.attempt, int(bar.sure))
    return numbers


def describe_verdict(rows: Sequence[Mapping[str, Any]]) -> dict[str, Any] | None:
    """Convert the rows of `verify --json` for the page: a sentence, and a line per rule. Return None if there is no verdict."""
    rules = [(row["status"], row["rule"], row.get("needs") or row["detail"]) for row in rows if "rule" in row]
    summary = summarize(rows)
    if summary is None:
        return None
    first_failed = next((row for row in rows if row.get("status") == "FAIL"), {})
    locations = (first_failed.get("counterexample") or {}).get("places", ())
    quotes = [(f"{location.get('source', 'line')} {location.get('line') or ''}", location["text"]) for location in locations]
    return {"verdict": summary.verdict, "text": summary.text, "rules": rules, "quotes": quotes}


def encode_data(data: object) -> str:
    """Return JSON that is safe inside a script element: no string in it can close the element."""
    return json.dumps(data, ensure_ascii=False, separators=(",", ":")).replace("<", "\\u003c")


def assemble_page(parts: Mapping[str, str], data: Mapping[str, Any]) -> tuple[str, str]:
    """Return the page as one file, and its Content-Security-Policy, which allows only the page's own script and style."""
    script = "\n".join(text for name, text in parts.items() if name.endswith(".js"))
    policy = (
        f"default-src 'none'; script-src '{policy_digest(script)}'; style-src '{policy_digest(parts['page.css'])}'; "
        "img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'"
    )
    inserted = {"STYLE": parts["page.css"], "SCRIPT": script, "DATA": encode_data(data), "POLICY": policy}
    return re.sub(r"/\*(STYLE|SCRIPT|DATA|POLICY)\*/", lambda match: inserted[match[1]], parts["page.html"]), policy


def policy_digest(text: str) -> str:
    """Return the hash by which a Content-Security-Policy allows a script or a style sheet."""
    return "sha256-" + b64encode(hashlib.sha256(text.encode()).digest()).decode()
