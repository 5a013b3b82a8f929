"""Converts a diagram and a verdict to the form that the interactive page reads, and assembles the page. Does no I/O.

The same page (templates/page) shows a recorded run and a running cluster. It gets `PageBuilder.describe` and its `rounds` once.
A live page then gets more `rounds` and `states`, and all of `between` again whenever that changes. Times are in microseconds.
"""

import hashlib
import json
import re
from base64 import b64encode
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from votesync_cli.evidence.votelog.blocks import FileRound
from votesync_cli.evidence.votelog.custom_run import CustomRun
from votesync_cli.evidence.votelog.events import Ballot, Decided, Kept, Repaired
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.evidence.votelog.text import shorten_text
from votesync_cli.evidence.votelog.timing import RoundSpan
from votesync_cli.support.jsonlines import parse_json_object
from votesync_cli.verify.decision import Result, build_answer_table, read_conclusion
from votesync_cli.views.timeline.diagram import ARROW_KINDS, Arrow, Bar, DiagramPoint, Timeline
from votesync_cli.views.timeline.modules import join_modules

MAX_SHOWN_MESSAGES = 12  # messages of a round that are shown
MAX_SHOWN_CHARS = 200  # characters of a message that are shown: all that the page's form accepts
MAX_WHOLE_BYTES = 2 * 1024 * 1024  # a saved page has all messages of a file up to this size
MAX_LAST_LINES = 20  # of each node
ROW_MESSAGES = 10  # the index of the messages in the row of a round
ROW_BYTES = 12  # and that of its offsets in the file
SAME_REPAIR_US = 200_000  # events of one node that are closer than this belong to one repair
NOT_CHECKED_VERDICT = {"verdict": "", "text": "Not checked yet: votesync verify", "rules": []}
OUTDATED_VERDICT = {"verdict": "", "text": "Not checked since the run has changed: votesync verify"}


class ShownMessage(NamedTuple):
    """A message in the file: the line it begins with, and who sent it through which node."""

    line: int
    node: int
    session: str
    text: str
    timestamp: str = ""


def list_shown_messages(round_: FileRound, keep: str | None = None, *, is_whole: bool = False) -> list[ShownMessage]:
    """Return all messages of a round, or only the beginnings of the first ones, and of a later one with the text `keep`."""
    kept = [block for block in round_.blocks[MAX_SHOWN_MESSAGES:] if block.text == keep]
    blocks = round_.blocks if is_whole else [*round_.blocks[:MAX_SHOWN_MESSAGES], *kept[:1]]
    texts = (block.text if is_whole else shorten_text(block.text, MAX_SHOWN_CHARS) for block in blocks)
    return [ShownMessage(each.line, each.node, each.session, text, each.time) for each, text in zip(blocks, texts, strict=True)]


def list_last_lines(lines: Sequence[str]) -> list[str]:
    """Return the last lines of a node that are not blank, shortened and without control codes."""
    printed = [line for line in lines if line.strip()]
    return [escape_for_terminal(line) for line in printed[-MAX_LAST_LINES:]]


def list_last_lines_by_node(run: CustomRun) -> dict[str, list[str]]:
    """Return the same for each node of a run, by its name. The replicas of a service have one recorded log."""
    together = {node: f", all {count} replicas" for node, count in run.replicas.items() if count}
    logs = sorted(run.outputs.items())
    return {run.names.name(node) + together.get(node, ""): list_last_lines(output.lines) for node, output in logs}


def build_round_rows(diagram: Timeline, lines: Mapping[int, Sequence[ShownMessage]]) -> list[list[Any]]:
    """Return a row for each round, as `Round` in model/data.js reads it."""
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
        build_round_row(span, arrows[span.round], bars[span.round], points[span.round], lines.get(span.round, ()))
        for span in diagram.rounds
    ]


def build_round_row(
    span: RoundSpan,
    arrows: Iterable[Arrow],
    bars: Iterable[Bar],
    points: Iterable[DiagramPoint],
    messages: Iterable[Sequence[Any]],
) -> list[Any]:
    """Return the row of one round. `messages` are its `ShownMessage`s."""
    start = span.start
    # Apart from what clients sent, anything before the start belongs to an earlier proposal that was overwritten.
    points = [point for point in points if point.t >= start or point.kind == "send"]
    arrows = [arrow for arrow in arrows if arrow.t >= start or arrow.kind == "send"]
    term = next((point.term for point in points if point.term), 0)
    deciding_nodes = next((list(point.event.votes) for point in points if isinstance(point.event, Decided)), [])
    ballots = [point.event for point in points if isinstance(point.event, Ballot)]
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
        [ballots[0].offset, ballots[0].end] if ballots else None,
    ]


def describe_between_rounds(diagram: Timeline) -> dict[str, Any]:
    """Return what happened between the rounds: single events and bands for the lanes, and the repairs of the file."""
    points = [point for point in diagram.points if point.round is None and point.kind != "state"]
    return {
        "marks": [[point.t, point.lane, point.kind, point.term, point.text] for point in points],
        "bands": [
            [lane, start, end - start, kind, text, links, int(is_open), down.verb if down else kind]
            for lane, start, end, kind, text, links, is_open, down in diagram.bands
        ],
        "faults": [(period.start, None if period.is_open else period.end, period.title) for period in diagram.faults],
        "repairs": _list_repairs(diagram.lanes, points),
    }


def _list_repairs(lanes: Sequence[str], points: Iterable[DiagramPoint]) -> list[tuple[int, str]]:
    """Return the time and a description of each repair of the file. A node may log several events for one repair."""
    repairs: list[tuple[int, str]] = []
    latest: dict[int, tuple[int, int]] = {}  # by lane: the index of its last repair, and when that ended
    for point in points:
        if not (isinstance(point.event, Kept) or (isinstance(point.event, Repaired) and point.event.part == "file")):
            continue
        index, end = latest.get(point.lane, (0, point.t - SAME_REPAIR_US))
        if point.t - end < SAME_REPAIR_US:
            start, text = repairs[index]
            repairs[index] = (start, f"{text}; {point.text}")
        else:
            index = len(repairs)
            repairs.append((point.t, f"{lanes[point.lane]} {point.text}"))
        latest[point.lane] = (index, point.t)
    return repairs


def _flatten_arrows(arrows: Iterable[Arrow], start: int) -> list[int]:
    """Return five numbers per arrow, as `decodeArrow` in model/data.js reads them."""
    numbers: list[int] = []
    for arrow in arrows:
        numbers += (ARROW_KINDS.index(arrow.kind), arrow.lane, arrow.to, arrow.t - start, arrow.arrives - arrow.t)
    return numbers


def _flatten_bars(bars: Iterable[Bar], start: int) -> list[int]:
    """Return seven numbers per bar, as `decodeHold` in model/data.js reads them."""
    numbers: list[int] = []
    for bar in bars:
        numbers += (bar.lane, bar.start - start, bar.end - bar.start, bar.turn, bar.upto, bar.attempt, int(bar.sure))
    return numbers


def describe_verdict(rows: Sequence[Mapping[str, Any]]) -> dict[str, Any] | None:
    """Convert the rows of `verify --json` for the page: a sentence, and a line per rule. Return None if there is no verdict."""
    rules = [(row["status"], row["rule"], row.get("needs") or row["detail"]) for row in rows if "rule" in row]
    totals: Mapping[str, Any] = next((row for row in reversed(rows) if "verdict" in row), {})
    conclusion = read_conclusion(totals)
    if conclusion is None:
        return None
    checked = {"rules": rules, "checkedAt": totals.get("at", "")}
    if totals.get("is_outdated"):
        return checked | OUTDATED_VERDICT | {"before": f"Earlier: {conclusion.sentence}"}
    first_failed = next((row for row in rows if row.get("status") == "FAIL"), {})
    locations = (first_failed.get("counterexample") or {}).get("places", ())
    lines = [(f"{place.get('source', 'line')} {place.get('line') or ''}", _describe_quote(place)) for place in locations]
    quotes = [("", lines), *((finding.detail, finding.lines) for finding in conclusion.findings)]
    verdict = checked | {"verdict": conclusion.result.value, "text": conclusion.sentence, "quotes": list(filter(any, quotes))}
    if conclusion.result is not Result.PASS:
        verdict["notes"] = [note for note in totals.get("notes", ()) if note not in dict(quotes)]
    if conclusion.next_step:
        verdict["nextStep"] = conclusion.next_step
    if "messages_by_client" in totals:  # for the user's nodes, the answers take the place of the rules
        return verdict | {"answers": build_answer_table(conclusion.answers, conclusion.findings).rows}
    return verdict


def _describe_quote(place: Mapping[str, Any]) -> str:
    """Return a line that a counterexample quotes. An event of a history or a vote log is listed without its times."""
    event = parse_json_object(place["text"]) if place.get("source") else {}
    fields = [f"{name} {value}" for name, value in event.items() if name not in ("event", "ts", "mono", "time")]
    return f"{event['event']}: {', '.join(fields)}" if "event" in event else str(place["text"])


def encode_data(data: object) -> str:
    """Return JSON that is safe inside a script element: no string in it can close the element."""
    return json.dumps(data, ensure_ascii=False, separators=(",", ":")).replace("<", "\\u003c")


def assemble_page(read_part: Callable[[str], str], data: Mapping[str, Any]) -> str:
    """Return the page as one file. Its Content-Security-Policy allows only the page's own script and style.

    `read_part` returns a file of templates/page.
    """
    script = join_modules("main.js", read_part)
    style = read_part("page.css")
    policy = (
        f"default-src 'none'; script-src '{policy_digest(script)}'; style-src '{policy_digest(style)}'; "
        "img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'"
    )
    inserted = {"STYLE": style, "SCRIPT": script, "DATA": encode_data(data), "POLICY": policy}
    return re.sub(r"/\*(STYLE|SCRIPT|DATA|POLICY)\*/", lambda match: inserted[match[1]], read_part("page.html"))


def policy_digest(text: str) -> str:
    """Return the hash by which a Content-Security-Policy allows a script or a style sheet."""
    return "sha256-" + b64encode(hashlib.sha256(text.encode()).digest()).decode()
