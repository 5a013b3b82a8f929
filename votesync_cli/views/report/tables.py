"""The texts and tables of a report, shared by the page and the Markdown. Does no I/O.

Numbers have units, and long tables are shortened with a note.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from itertools import accumulate
from typing import NamedTuple

from votesync_cli.evidence.votelog.recording import session_sort_key
from votesync_cli.evidence.votelog.text import format_duration, format_round_duration
from votesync_cli.result import PagePart, Quote, Table, plural
from votesync_cli.verify.decision import Result
from votesync_cli.verify.promises import promise_of
from votesync_cli.verify.verdict import Status, Verdict, show_answers, show_finding_lines
from votesync_cli.views.report.clients import ClientStats, Overtaken
from votesync_cli.views.report.event_rows import omit_refused_input
from votesync_cli.views.report.highlights import Highlight
from votesync_cli.views.report.model import RunReport
from votesync_cli.views.stats import Distribution

# The maximum number of rows of these tables:
MAX_EVENT_ROWS = 200
MAX_CLIENT_ROWS = 40
MAX_LEADER_ROWS = 60
MAX_HIGHLIGHT_ROWS = 60
MAX_INCIDENT_ROWS = 100

_ENDINGS = {
    "open": "lasted until the end",
    "down": "its nodes went down or left",
    "started": "started again",
    "added": "added again",
}


class Fact(NamedTuple):
    """A figure of the run, with a note on how it is measured."""

    name: str
    value: str
    note: str = ""


class ShortenedTable(NamedTuple):
    """A table, with a note if rows are left out."""

    table: Table
    left_out: str = ""


# --- the verdict ---


def build_headline(model: RunReport) -> tuple[str, str]:
    """Return the result of the run, and its reason."""
    verdict = model.shown_verdict
    if verdict is None:
        return Result.INCONCLUSIVE.value, "there is no file to check."
    return verdict.verdict, f"{verdict.conclusion.clause}."


def get_next_step(model: RunReport) -> str:
    """Return the sentence and the commands that follow the result; "" if there are none."""
    return str(model.verdict.conclusion.next_step) if model.verdict else ""


def list_last_steps(model: RunReport) -> list[PagePart]:
    """Return the sentences and the quoted lines for each finding that has them, such as a traceback."""
    return list(show_finding_lines(model.verdict.conclusion.findings)) if model.verdict else []


def list_answer_tables(model: RunReport) -> tuple[Table, ...]:
    """Return the table of the five answers, if the nodes are the user's."""
    parts = show_answers(model.verdict, with_nodes=False) if model.verdict else ()
    return tuple(part for part in parts if isinstance(part, Table))


def rules_table(model: RunReport) -> Table:
    """Return a table with one row per rule."""
    signs = {Status.PASS: "✓", Status.FAIL: "✗", Status.NOT_CHECKED: "–"}
    verdicts = model.shown_verdict.verdicts if model.shown_verdict is not None else ()
    rows = tuple(
        (verdict.rule, f"{signs[verdict.status]} {verdict.status}", promise_of(verdict.rule), verdict.summary)
        for verdict in verdicts
    )
    return Table(("rule", "verdict", "promise", "why"), rows)


def format_counterexample(verdict: Verdict) -> str:
    """Return the lines that show the violation, quoted from their files."""
    if verdict.counterexample is None:
        return ""
    return format_quote(verdict.counterexample.quote)


def format_quote(quote: Quote) -> str:
    """Return quoted lines, each after its location."""
    width = max([8, *(len(location) for location, _ in quote.lines)])
    return "\n".join(f"{location:>{width}} | {line}"[:600] for location, line in quote.lines[:40])


# --- the run in numbers ---


def list_facts(model: RunReport) -> list[Fact]:
    """Return the known figures of the run."""
    return [
        fact for fact in (*_size_facts(model), *_speed_facts(model), *_vote_facts(model), *_fault_facts(model)) if fact.value
    ]


def _size_facts(model: RunReport) -> Iterator[Fact]:
    votes = model.votes
    verdict = model.verdict
    if model.began is not None:
        yield Fact("started", f"{datetime.fromtimestamp(model.began, UTC):%Y-%m-%d %H:%M:%S} UTC", "0 on all time axes")
    busy = model.busy[1] - model.busy[0]
    yield Fact("time with messages", format_duration(busy) if busy else "", "from the first message to the last answer")
    policy = {"turns": "each writes its own messages", "winner": "one node writes the whole round"}.get(model.policy, "")
    yield Fact("nodes", str(max(len(votes.nodes), model.containers) or ""), policy)
    yield Fact("clients", str(len(model.clients)) if model.clients is not None else "", "sessions with a history")
    if not model.own_lines:
        yield Fact("messages", f"{model.messages:,}", "in the file" if verdict is not None else "written")
    elif line_count := model.own_lines[-1].number:
        yield Fact("lines", f"{line_count:,}", "in the file, in a format of your own")
    if model.clients is not None:
        sent = sum(row.sent for row in model.clients)
        acked = sum(row.acked - row.late for row in model.clients)
        outcomes = [f"{acked:,} acknowledged"]
        if late := sum(row.late for row in model.clients):
            outcomes.append(f"{late:,} more acknowledged after the file was read")
        if rejected := sum(row.failed for row in model.clients):
            outcomes.append(f"{rejected:,} rejected")
        if unanswered := sum(row.open for row in model.clients):
            outcomes.append(f"{unanswered:,} unanswered")
        yield Fact("sent", f"{sent:,}", "; ".join(outcomes))
    states = [f"{votes.states[state]:,} {state}" for state in ("written", "decided", "open", "replaced") if votes.states[state]]
    round_count = votes.states["written"] + votes.states["decided"]
    if not round_count and verdict is not None:
        round_count = verdict.rounds
    yield Fact("rounds", "" if model.own_lines else f"{round_count:,}", "; ".join(states) or "in the file")
    if (sizes := model.per_round) is not None:
        yield Fact("messages per round", f"{sizes.p50:,}", f"median; p99 {sizes.p99:,}, max {sizes.maximum:,}")
    yield Fact("file", f"{verdict.size:,} bytes" if verdict is not None else "")


def _speed_facts(model: RunReport) -> Iterator[Fact]:
    yield Fact("throughput", f"{model.rate:,.1f} messages/s" if model.rate else "", "average over the time with messages")
    if model.curves.rate:
        width = format_round_duration(model.curves.grid.width)
        yield Fact("peak", f"{max(model.curves.rate):,.1f} messages/s", f"within {width}; {model.curves.rate_source}")
    yield from _latency_fact("client latency", model.wait, "from the first attempt to the acknowledgement")
    yield from _latency_fact("vote", model.quorum, "from the proposal to the majority")
    yield from _latency_fact("round", model.round_duration, "from the proposal until it is fully written")


def _vote_facts(model: RunReport) -> Iterator[Fact]:
    votes = model.votes
    if not votes.nodes or not model.has_votes:
        return
    yield Fact("elections", f"{votes.elections:,}", f"last term: {votes.terms}")
    without = f"of {format_duration(votes.span)}; a leader that is cut off counts until another is elected"
    yield Fact("without a leader", format_duration(votes.leaderless), without)
    yield Fact("stalled turns", f"{votes.stalls:,}", "permissions revoked and granted again")
    rejections = sum(node.no.total() for node in votes.nodes)
    yield Fact("rejections", f"{rejections:,}", "votes against a proposal")


def _fault_facts(model: RunReport) -> Iterator[Fact]:
    if not model.votes.nodes and not model.fault_spans:
        return
    delays = Counter(span.title for span in model.fault_spans if span.is_delay)
    by_title = ", ".join(f"{count} × {title}" for title, count in sorted(delays.items()))
    yield Fact("delays", f"{delays.total():,}" if delays else "", by_title)
    if model.has_only_delays and not model.outages:
        return
    counted = [span for span in model.fault_spans if not (span.kind == "removed" or span.is_same_fault or span.is_delay)]
    faults = Counter(span.kind for span in counted)
    times = Counter(span.kind for span in model.fault_spans for _ in span.nodes)  # one fault may stop several nodes
    down, paused, removed = times["down"], times["paused"], times["removed"]
    yield Fact("faults", f"{faults.total():,}", ", ".join(f"{count} {kind}" for kind, count in faults.items()))
    yield Fact("times down", f"{down:,}" if down else "", "a node was killed or stopped, or crashed")
    yield Fact("times paused", f"{paused:,}" if paused else "", "a node was frozen")
    yield Fact("times removed", f"{removed:,}" if removed else "", "a node left the cluster")
    without_progress = sum(outage.end - outage.start for outage in model.outages)
    yield Fact("no progress", format_duration(without_progress) if model.outages else "", plural(len(model.outages), "time"))


def _latency_fact(name: str, values: Distribution | None, what: str) -> Iterator[Fact]:
    if values is not None:
        tail = f"p99 {format_duration(values.p99)}, max {format_duration(values.maximum)}"
        yield Fact(name, format_duration(values.p50), f"median; {tail}; {what}")


# --- tables ---


def _build_table(rows: Iterable[Mapping[str, str]], *text_columns: str) -> Table:
    """Build a table without empty columns. All columns except `text_columns` are aligned to the right."""
    records = list(rows)
    names = records[0] if records else {}
    columns = tuple(name for name in names if any(record[name] for record in records))
    cells = tuple(tuple(record[name] for name in columns) for record in records)
    return Table(columns, cells, frozenset(columns) - set(text_columns))


def _shorten(table: Table, limit: int) -> ShortenedTable:
    """Keep the first and the last rows if there are too many."""
    if len(table.rows) <= limit:
        return ShortenedTable(table)
    half = limit // 2
    note = f"{len(table.rows) - 2 * half:,} rows between the first {half} and the last {half} are omitted."
    return ShortenedTable(replace(table, rows=(*table.rows[:half], *table.rows[-half:])), note)


def over_time_table(model: RunReport) -> Table:
    """Return a table with one row per interval of the time axis."""
    curves = model.curves
    rows = []
    for index, rate in enumerate(curves.rate):
        wait = curves.waits[index] if curves.waits else None
        took = curves.round_durations[index] if curves.round_durations else None
        when = format_time(curves.grid.start_of(index), curves.grid.width)
        rows.append(
            {"from": when, "messages/s": f"{rate:,.1f}", **_quantile_cells("wait", wait), **_quantile_cells("round", took)}
        )
    return _build_table(rows)


def _quantile_cells(name: str, values: Distribution | None) -> dict[str, str]:
    return {
        f"{name} p50": format_duration(values.p50) if values else "",
        f"{name} p99": format_duration(values.p99) if values else "",
    }


def format_time(us: int, step: int = 1000) -> str:
    """Format a time on the axis in seconds, with the precision of `step` microseconds."""
    if step >= 1_000_000:
        decimals = 0
    elif step >= 100_000:
        decimals = 1
    elif step >= 10_000:
        decimals = 2
    else:
        decimals = 3
    return f"{us / 1e6:+,.{decimals}f} s".replace("+-", "-")


def histogram_table(model: RunReport) -> Table:
    """Return the histogram of waits as a table, with cumulative shares."""
    total = sum(bucket.samples for bucket in model.wait_histogram)
    running_totals = accumulate(bucket.samples for bucket in model.wait_histogram)
    return _build_table(
        {
            "wait": f"{format_duration(bucket.lower)} – {format_duration(bucket.upper)}",
            "messages": f"{bucket.samples:,}",
            "share": f"{bucket.samples / total:.1%}",
            "cumulative": f"{running_total / total:.1%}",
        }
        for bucket, running_total in zip(model.wait_histogram, running_totals, strict=True)
    )


def node_table(model: RunReport) -> Table:
    """Return a table with one row per node."""
    span = max(1, model.votes.span)
    turns = max(1, sum(node.turns for node in model.votes.nodes))
    return _build_table(
        {
            "node": str(node.node),
            "yes": f"{node.yes:,}",
            "late": f"{node.late:,}",
            "no": ", ".join(f"{count:,} {why}" for why, count in sorted(node.no.items())) or "0",
            "silent": f"{node.silent:,}",
            "turns": f"{node.turns:,}",
            "of all turns": f"{node.turns / turns:.1%}",
            "held": format_duration(node.held),
            "led": format_duration(node.led or None),
            "of the time": f"{node.led / span:.0%}" if node.led else "-",
            "terms led": f"{node.terms:,}",
            "starts": f"{node.starts:,}",
        }
        for node in model.votes.nodes
        if model.has_votes
    )


def leaders_table(model: RunReport) -> ShortenedTable:
    """Return a table with one row per leadership period."""
    rows = (
        {
            "elected": format_time(period.start),
            "term": f"{period.term}",
            "leader": f"node {period.node}",
            "for": format_duration(period.end - period.start),
            "then": period.why,
        }
        for period in model.votes.leaderships
    )
    return _shorten(_build_table(rows, "leader", "then"), MAX_LEADER_ROWS)


def outages_table(model: RunReport) -> ShortenedTable:
    """Return a table with one row per time without progress."""
    rows = (
        {"from": format_time(start), "no progress for": format_duration(end - start), "cause": cause, "end": ending}
        for start, end, cause, ending in model.outages
    )
    return _shorten(_build_table(rows, "cause", "end"), MAX_INCIDENT_ROWS)


def faults_table(model: RunReport) -> ShortenedTable:
    """Return a table with one row per fault, and per time that nodes were out of service."""
    subject = "delay" if model.has_only_delays else "fault"
    rows = (
        {
            "from": format_time(span.start),
            "for": format_duration(span.end - span.start),
            subject: span.title,
            "then": "" if span.is_delay else _ENDINGS.get(span.ending, span.ending),
        }
        for span in model.fault_spans
    )
    return _shorten(_build_table(rows, subject, "then"), MAX_INCIDENT_ROWS)


def events_table(model: RunReport) -> ShortenedTable:
    """Return a table of what happened between the rounds."""
    events, refusal_note = omit_refused_input(model.events)
    rows = ({"at": format_time(event.t), "what": event.kind.replace("_", " "), "details": event.text} for event in events)
    table, note = _shorten(_build_table(rows, "what", "details"), MAX_EVENT_ROWS)
    return ShortenedTable(table, f"{refusal_note} {note}".strip())


def highlights_table(highlights: Iterable[Highlight], *, pictures: bool = True) -> ShortenedTable:
    """Return a table with one row for each reason of a highlight."""
    rows = (
        {
            "at": format_time(reason.t),
            "rounds": highlight.name,
            "why": reason.text,
            "picture": (highlight.undrawn or "drawn") if pictures else "",
        }
        for highlight in highlights
        for reason in sorted(highlight.reasons, key=lambda reason: reason.t)
    )
    return _shorten(_build_table(rows, "rounds", "why", "picture"), MAX_HIGHLIGHT_ROWS)


# --- fairness ---


def fairness_table(model: RunReport) -> ShortenedTable:
    """Return a table with one row per client. If there are too many, keep those that waited longest."""
    order = model.order.clients if model.order is not None else {}
    rows: dict[str, tuple[ClientStats | None, Overtaken | None]]
    rows = {client.session: (client, order.get(client.session)) for client in model.clients or ()}
    rows = rows or {name: (None, order[name]) for name in sorted(order, key=session_sort_key)}
    total = sum(client_order.messages for client_order in order.values())
    kept = list(rows)
    note = ""
    if len(rows) > MAX_CLIENT_ROWS:
        kept = sorted(rows, key=lambda name: -_rank_client(*rows[name]))[:MAX_CLIENT_ROWS]
        note = f"{len(rows) - MAX_CLIENT_ROWS:,} clients with shorter waits are omitted."
    return ShortenedTable(_build_table((_fairness_row(name, *rows[name], total) for name in kept), "client"), note)


def _rank_client(client: ClientStats | None, overtaken: Overtaken | None) -> int:
    """Return the key by which clients are ranked: their p99 wait, or without histories their number of messages."""
    if client is None:
        return overtaken.messages if overtaken is not None else 0
    return client.wait.p99 if client.wait is not None else -1


def _fairness_row(name: str, client: ClientStats | None, overtaken: Overtaken | None, total: int) -> dict[str, str]:
    wait = client.wait if client is not None else None
    by = overtaken.by if overtaken is not None else None
    messages = overtaken.messages if overtaken is not None else 0
    return {
        "client": name,
        "sent": f"{client.sent:,}" if client else "",
        "in the file": f"{messages:,}" if total else "",
        "of all": f"{messages / total:.1%}" if total else "",
        "wait p50": format_duration(wait.p50) if wait else "",
        "p99": format_duration(wait.p99) if wait else "",
        "max": format_duration(wait.maximum) if wait else "",
        "sent again": f"{client.resent:,}" if client else "",
        "overtaken": f"{overtaken.overtaken:,}" if overtaken else "",
        "share": f"{overtaken.overtaken / max(1, messages):.1%}" if overtaken else "",
        "by p50": format_duration(by.p50) if by else "",
        "by max": format_duration(by.maximum) if by else "",
    }


def order_sentences(model: RunReport) -> list[str]:
    """Return sentences on the fairness of the order."""
    sentences = []
    order = model.order
    if order is not None and order.messages:
        share = f"{order.overtaken:,} of {plural(order.messages, 'message')} ({order.overtaken / order.messages:.1%})"
        by = ""
        if order.by is not None:
            median = format_duration(order.by.p50)
            worst = format_duration(order.by.maximum)
            by = (
                f": half of them by at most {median}, 99 in 100 by at most {format_duration(order.by.p99)}, "
                f"the worst by {worst}"
            )
        sentences.append(f"{share} were overtaken, in {plural(order.pairs, 'pair')}{by}.")
        if order.unplaced:
            sentences.append(f"{plural(order.unplaced, 'block')} of the file are in no history and not counted here.")
    if model.fairness_index is not None and model.clients is not None and len(model.clients) > 1:
        minimum = 1 / len(model.clients)
        sentences.append(
            f"Jain's index of the clients' mean waits is {model.fairness_index:.3f} (1: all wait equally long, "
            f"{minimum:.3f}: one "
            f"of the {len(model.clients):,} does all the waiting)."
        )
    return sentences


def define_overtaking(model: RunReport) -> str:
    """Return the definition of overtaking, for the source of times that the report uses."""
    clocks = {
        "the histories": "when its client first sent it, by the monotonic clock (`invoke` in its history)",
        "the file": "the timestamp that its client gave it, which nobody checks, since there are no histories",
    }
    return (
        "A message is overtaken if a message of another client that was sent later comes before it in the file. It is "
        "overtaken by the largest difference in sending time. A pair is a message and one that overtook it. "
        f"The sending time is {clocks.get(model.order_source, '')}. Some overtaking is inherent in rounds: "
        "what reaches the leader "
        "slightly later goes into the next one."
    )
