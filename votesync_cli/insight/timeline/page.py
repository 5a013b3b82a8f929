"""A run as the data of an interactive page, and the page as one file. Pure.

The page (templates/page) shows a run from a file and a cluster that is running alike. It gets `run_data` once; a live one then
gets more rows of `rounds`, and `between` anew whenever something happened between the rounds. Times are in microseconds.
"""

from __future__ import annotations

import hashlib
import json
import re
from base64 import b64encode
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

from votesync_cli.insight.timeline.diagram import ARROWS, Arrow, Timeline, noticed_bands
from votesync_cli.insight.timeline.moments import find_moments
from votesync_cli.jsonlines import pick
from votesync_cli.result import plural
from votesync_cli.votes.blocks import FileRound
from votesync_cli.votes.text import round_numbers

SCRIPTS = ("run.js", "words.js", "film.js", "ring.js", "lanes.js", "bar.js", "file.js", "live.js", "main.js")
PARTS = ("page.html", "page.css", *SCRIPTS)
MOST_LINES = 12  # messages of a round that are shown
MOST_TEXT = 160  # characters of a message that are shown
MOST_ROUNDS = 20_000  # of a run with more, a page has every second, fifth, tenth … one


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
) -> dict[str, Any]:
    """All that the page needs. `verdict` has the rows of `verify --json`, `lines` the messages of rounds, by number."""
    every = next(step for step in round_numbers() if len(picture.rounds) <= step * MOST_ROUNDS)
    return {
        "title": title,
        **pick(picture, "lanes", "nodes", "began", "end", "notes"),
        "proof": proof(verdict) or UNJUDGED,
        "kinds": list(ARROWS),
        "rounds": round_rows(picture, lines or {})[::every],
        "between": between(picture),
        "violations": [[v.rule, v.start, v.end - v.start, v.round, v.text] for v in picture.violations],
    }


def round_rows(picture: Timeline, lines: Mapping[int, Sequence[ShownMessage]]) -> list[list[Any]]:
    """A row for each round: number, start, duration, state, leader, term, messages, arrows, permissions, events, lines."""
    arrows, bars, marks = defaultdict(list), defaultdict(list), defaultdict(list)
    for arrow in picture.arrows:
        arrows[arrow.round].append(arrow)
    for bar in picture.bars:
        bars[bar.round].append(bar)
    for mark in picture.marks:
        marks[mark.round].append(mark)
    rows = []
    for spell in picture.rounds:
        number, start = spell.round, spell.start
        held = [(b.lane, b.start - start, b.end - b.start, b.turn, b.upto, b.attempt, int(b.sure)) for b in bars[number]]
        events = [[mark.t - start, mark.lane, mark.kind, mark.text] for mark in marks[number]]
        term = next((mark.term for mark in marks[number] if mark.term), 0)
        head = [number, start, spell.end - start, spell.state, spell.leader, term, spell.many]
        rows.append([*head, _flat(arrows[number], start), list(chain(*held)), events, list(lines.get(number, ()))])
    return rows


def between(picture: Timeline) -> dict[str, Any]:
    """What happened between the rounds: moments for the viewer, single events and bands for the lanes."""
    return {
        "moments": [[m.t, m.end - m.t, m.kind, m.nodes, m.term, m.text, _flat(m.arrows, m.t)] for m in find_moments(picture)],
        "marks": [[m.t, m.lane, m.kind, m.term, m.text] for m in picture.marks if m.round is None],
        "bands": [[b.lane, b.start, b.end - b.start, b.kind, b.text, b.links, int(b.is_open)] for b in noticed_bands(picture)],
    }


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
    verdict = next((row for row in rows if "verdict" in row), None)
    if verdict is None:
        return None
    if broken := next((row for row in rows if row.get("status") == "FAIL"), None):
        shown = broken.get("counterexample") or {}
        text = f"{broken['rule']}: {shown.get('what') or broken['detail']}"
        quotes = [
            (f"{place.get('source', 'line')} {place.get('line') or ''}", place["text"]) for place in shown.get("places", ())
        ]
        return {"verdict": "FAIL", "text": text, "rules": rules, "quotes": quotes}
    if any(rule == "no-loss" and status == "PASS" for status, rule, _ in rules):
        text = f"{plural(verdict.get('blocks', 0), 'confirmed message')}, each in the file once"
    else:
        text = f"{plural(verdict.get('blocks', 0), 'message')}; no rule that could be checked is broken"
    return {"verdict": "PASS", "text": text, "rules": rules}


UNJUDGED = {"verdict": "", "text": "Not checked yet: votesync verify", "rules": []}


def assembled(parts: Mapping[str, str], data: Mapping[str, Any]) -> tuple[str, str]:
    """The page as one file, and its content policy, which lets nothing run but what is in it."""
    script = "\n".join(text for name, text in parts.items() if name.endswith(".js"))
    text = json.dumps(data, ensure_ascii=False, separators=(",", ":")).replace("<", "\\u003c")  # no text can end the script
    policy = (
        f"default-src 'none'; script-src '{policy_digest(script)}'; style-src '{policy_digest(parts['page.css'])}'; "
        "img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'"
    )
    inserted = {"STYLE": parts["page.css"], "SCRIPT": script, "DATA": text, "POLICY": policy}
    return re.sub(r"/\*(STYLE|SCRIPT|DATA|POLICY)\*/", lambda match: inserted[match[1]], parts["page.html"]), policy


def policy_digest(text: str) -> str:
    """How a content policy names a script or a style sheet."""
    return "sha256-" + b64encode(hashlib.sha256(text.encode()).digest()).decode()
