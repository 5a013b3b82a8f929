"""The texts and tables of a report, shared by the page and the Markdown. Pure.

Numbers have units, and long tables are shortened with a note.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from itertools import accumulate
from typing import NamedTuple

from votesync_cli.insight.numbers import Spread
from votesync_cli.insight.report.clients import ClientStats, Overtaken
from votesync_cli.insight.report.model import RunReport
from votesync_cli.result import Table, plural
from votesync_cli.verify.promises import promise_of
from votesync_cli.verify.verdict import Status, Verdict
from votesync_cli.votes.recording import session_key
from votesync_cli.votes.text import duration, round_duration

EVENTS, CLIENTS, REIGNS, MOMENTS = 200, 40, 60, 60  # rows of these tables, at most


class Fact(NamedTuple):
    """A figure of the run, with a note on how it is measured."""

    name: str
    value: str
    note: str = ""


class Cut(NamedTuple):
    """A table, with a note if rows are left out."""

    table: Table
    left_out: str = ""


# --- the verdict ---


def headline(model: RunReport) -> tuple[str, str]:
    """PASS, FAIL or NOT CHECKED, and an explanation. A PASS says how many rules it does not stand for."""
    if model.verdict is None:
        return "NOT CHECKED", model.missing.get("file", "Nothing was checked.")
    word = {0: "PASS", 1: "FAIL"}.get(model.verdict.exit_code, "NOT CHECKED")
    if word == "PASS" and model.verdict.unchecked:
        word += f", {plural(len(model.verdict.unchecked), 'rule')} not checked"
    elif word == "PASS" and model.verdict.unchecked_bytes:
        word += f", {plural(model.verdict.unchecked_bytes, 'byte')} not checked"
    return word, model.verdict.sentence


def rules(model: RunReport) -> Table:
    """One row per rule."""
    marks = {Status.PASS: "✓", Status.FAIL: "✗", Status.NOT_CHECKED: "–"}
    verdicts = model.verdict.verdicts if model.verdict is not None else ()
    rows = ((one.rule, f"{marks[one.status]} {one.status}", promise_of(one.rule), one.summary) for one in verdicts)
    return Table(("rule", "verdict", "promise", "why"), tuple(rows))


def counterexample(verdict: Verdict) -> str:
    """The lines that show the violation, quoted from their files."""
    lines = verdict.counterexample.quote.lines if verdict.counterexample is not None else ()
    return "\n".join(f"{place:>8} | {line}"[:600] for place, line in lines[:40])


# --- the run in numbers ---


def facts(model: RunReport) -> list[Fact]:
    """The known figures of the run."""
    return [fact for fact in (*_size(model), *_speed(model), *_trouble(model)) if fact.value]


def _size(model: RunReport) -> Iterator[Fact]:
    votes, verdict = model.votes, model.verdict
    if model.began is not None:
        yield Fact("started", f"{datetime.fromtimestamp(model.began, UTC):%Y-%m-%d %H:%M:%S} UTC", "0 on all time axes")
    busy = model.busy[1] - model.busy[0]
    yield Fact("active for", duration(busy) if busy else "", "from the first message to the last answer")
    policy = {"turns": "each writes its own messages", "winner": "one node writes the whole round"}.get(model.policy, "")
    yield Fact("nodes", str(len(votes.nodes) or ""), policy)
    yield Fact("clients", str(len(model.clients)) if model.clients is not None else "", "sessions with a history")
    yield Fact("messages", f"{model.messages:,}", "in the file" if verdict is not None else "written")
    if model.clients is not None:
        sent, acked = sum(row.sent for row in model.clients), sum(row.acked for row in model.clients)
        failed, left = sum(row.failed for row in model.clients), sum(row.open for row in model.clients)
        rest = [f"{many:,} {word}" for many, word in ((failed, "rejected"), (left, "unanswered")) if many]
        yield Fact("sent", f"{sent:,}", "; ".join([f"{acked:,} acknowledged", *rest]))
    states = [f"{votes.states[state]:,} {state}" for state in ("written", "decided", "open", "replaced") if votes.states[state]]
    done = sum(votes.states[state] for state in ("written", "decided")) or (verdict.rounds if verdict is not None else 0)
    yield Fact("rounds", f"{done:,}", "; ".join(states) or "in the file")
    if (many := model.per_round) is not None:
        yield Fact("messages per round", f"{many.p50:,}", f"median; p99 {many.p99:,}, max {many.most:,}")
    yield Fact("file", f"{verdict.size:,} bytes" if verdict is not None else "")


def _speed(model: RunReport) -> Iterator[Fact]:
    yield Fact("throughput", f"{model.rate:,.1f} messages/s" if model.rate else "", "average over the active time")
    if model.curves.rate:
        width = round_duration(model.curves.cut.width)
        yield Fact("peak", f"{max(model.curves.rate):,.1f} messages/s", f"within {width}; {model.curves.rate_of}")
    yield from _latency("client latency", model.wait, "from the first attempt to the acknowledgement")
    yield from _latency("vote", model.quorum, "from the proposal to the majority")
    yield from _latency("round", model.took, "from the proposal until it is fully written")


def _trouble(model: RunReport) -> Iterator[Fact]:
    votes = model.votes
    if not votes.nodes:
        return
    yield Fact("elections", f"{votes.elections:,}", f"last term: {votes.terms}")
    without = f"of {duration(votes.span)}; a leader that is cut off counts until its successor"
    yield Fact("without a leader", duration(votes.leaderless), without)
    yield Fact("stalled turns", f"{votes.stalls:,}", "permissions revoked and granted again")
    yield Fact("rejections", f"{sum(sum(node.no.values()) for node in votes.nodes):,}", "votes against a proposal")
    faults = Counter(stretch.kind for stretch in model.stretches)
    down, paused = faults.pop("down", 0), faults.pop("paused", 0)
    yield Fact("faults", f"{faults.total():,}", ", ".join(f"{many} {kind}" for kind, many in faults.items()))
    yield Fact("times down", f"{down:,}", "a node that logged nothing until its next start, or the end")
    yield Fact("times paused", f"{paused:,}" if paused else "", "a node, manually")


def _latency(name: str, spread: Spread | None, what: str) -> Iterator[Fact]:
    if spread is not None:
        tail = f"p99 {duration(spread.p99)}, max {duration(spread.most)}"
        yield Fact(name, duration(spread.p50), f"median; {tail}; {what}")


# --- tables ---


def _table(rows: Iterable[Mapping[str, str]], *words: str) -> Table:
    """Make a table without empty columns. All columns but `words` are aligned to the right."""
    records = list(rows)
    columns = tuple(name for name in (records[0] if records else ()) if any(row[name] for row in records))
    return Table(columns, tuple(tuple(row[name] for name in columns) for row in records), frozenset(columns) - {*words})


def _cut(table: Table, most: int) -> Cut:
    """Keep the first and the last rows if there are too many."""
    if len(table.rows) <= most:
        return Cut(table)
    half = most // 2
    left = f"{len(table.rows) - 2 * half:,} rows between the first {half} and the last {half} are omitted."
    return Cut(replace(table, rows=(*table.rows[:half], *table.rows[-half:])), left)


def over_time(model: RunReport) -> Table:
    """One row per part of the time axis, without idle ones."""
    curves = model.curves
    rows = []
    for part, rate in enumerate(curves.rate):
        wait, took = (row[part] if row else None for row in (curves.waits, curves.took))
        if rate or wait or took:
            when = at(curves.cut.begin(part), curves.cut.width)
            rows.append({"from": when, "messages/s": f"{rate:,.1f}", **_two("wait", wait), **_two("round", took)})
    return _table(rows)


def _two(name: str, spread: Spread | None) -> dict[str, str]:
    half, most = (duration(spread.p50), duration(spread.p99)) if spread is not None else ("", "")
    return {f"{name} p50": half, f"{name} p99": most}


def at(us: int, step: int = 1000) -> str:
    """A time on the axis in seconds, with the precision of `step` microseconds."""
    places = 0 if step >= 1_000_000 else 1 if step >= 100_000 else 2 if step >= 10_000 else 3
    return f"{us / 1e6:+,.{places}f} s".replace("+-", "-")


def classes(model: RunReport) -> Table:
    """The histogram of waits, with cumulative shares."""
    whole = sum(bucket.many for bucket in model.classes)
    upto = accumulate(bucket.many for bucket in model.classes)
    return _table(
        {
            "wait": f"{duration(bucket.least)} – {duration(bucket.below)}",
            "messages": f"{bucket.many:,}",
            "share": f"{bucket.many / whole:.1%}",
            "cumulative": f"{so_far / whole:.1%}",
        }
        for bucket, so_far in zip(model.classes, upto, strict=True)
    )


def node_table(model: RunReport) -> Table:
    """One row per node."""
    span = max(1, model.votes.span)
    turns = max(1, sum(node.turns for node in model.votes.nodes))
    return _table(
        {
            "node": str(node.node),
            "yes": f"{node.yes:,}",
            "late": f"{node.late:,}",
            "no": ", ".join(f"{many:,} {why}" for why, many in sorted(node.no.items())) or "0",
            "silent": f"{node.silent:,}",
            "turns": f"{node.turns:,}",
            "of all turns": f"{node.turns / turns:.1%}",
            "held": duration(node.held),
            "led": duration(node.led or None),
            "of the time": f"{node.led / span:.0%}" if node.led else "-",
            "terms led": f"{node.terms:,}",
            "starts": f"{node.starts:,}",
        }
        for node in model.votes.nodes
    )


def reigns(model: RunReport) -> Cut:
    """One row per reign."""
    rows = (
        {
            "elected": at(reign.start),
            "term": f"{reign.term}",
            "leader": f"node {reign.node}",
            "for": duration(reign.end - reign.start),
            "then": reign.why,
        }
        for reign in model.votes.reigns
    )
    return _cut(_table(rows, "leader", "then"), REIGNS)


def events(model: RunReport) -> Cut:
    """What happened between the rounds."""
    rows = ({"at": at(one.t), "what": one.kind.replace("_", " "), "details": one.text} for one in model.events)
    return _cut(_table(rows, "what", "details"), EVENTS)


def moments(model: RunReport, *, pictures: bool = True) -> Cut:
    """One row per moment."""
    rows = (
        {
            "at": at(moment.start),
            "rounds": moment.name,
            "why": "; ".join(reason.text for reason in moment.reasons),
            "picture": (moment.undrawn or "drawn") if pictures else "",
        }
        for moment in model.moments
    )
    return _cut(_table(rows, "rounds", "why", "picture"), MOMENTS)


# --- fairness ---


def fairness(model: RunReport) -> Cut:
    """One row per client; if there are many, those that waited longest."""
    order = model.order.clients if model.order is not None else {}
    rows: dict[str, tuple[ClientStats | None, Overtaken | None]]
    rows = {client.session: (client, order.get(client.session)) for client in model.clients or ()}
    rows = rows or {name: (None, order[name]) for name in sorted(order, key=session_key)}
    whole = sum(client_order.messages for client_order in order.values())
    kept = list(rows)
    if len(rows) > CLIENTS:
        kept = sorted(rows, key=lambda name: -_longest(*rows[name]))[:CLIENTS]
    left = f"{len(rows) - CLIENTS:,} clients with shorter waits are omitted." if len(rows) > CLIENTS else ""
    return Cut(_table((_fairness_row(name, *rows[name], whole) for name in kept), "client"), left)


def _longest(client: ClientStats | None, overtaken: Overtaken | None) -> int:
    if client is None:
        return overtaken.messages if overtaken is not None else 0
    return client.wait.p99 if client.wait is not None else -1


def _fairness_row(name: str, client: ClientStats | None, overtaken: Overtaken | None, whole: int) -> dict[str, str]:
    wait, by = client.wait if client is not None else None, overtaken.by if overtaken is not None else None
    messages = overtaken.messages if overtaken is not None else 0
    return {
        "client": name,
        "sent": f"{client.sent:,}" if client else "",
        "in the file": f"{messages:,}" if whole else "",
        "of all": f"{messages / whole:.1%}" if whole else "",
        "wait p50": duration(wait.p50) if wait else "",
        "p99": duration(wait.p99) if wait else "",
        "most": duration(wait.most) if wait else "",
        "sent again": f"{client.resent:,}" if client else "",
        "overtaken": f"{overtaken.overtaken:,}" if overtaken else "",
        "share": f"{overtaken.overtaken / max(1, messages):.1%}" if overtaken else "",
        "by p50": duration(by.p50) if by else "",
        "by most": duration(by.most) if by else "",
    }


def order_sentences(model: RunReport) -> list[str]:
    """Sentences on the fairness of the order."""
    out = []
    order = model.order
    if order is not None and order.messages:
        share = f"{order.overtaken:,} of {plural(order.messages, 'message')} ({order.overtaken / order.messages:.1%})"
        by = ""
        if order.by is not None:
            half, most = duration(order.by.p50), duration(order.by.most)
            by = f": half of them by at most {half}, 99 in 100 by at most {duration(order.by.p99)}, the worst by {most}"
        out.append(f"{share} were overtaken, in {plural(order.pairs, 'pair')}{by}.")
        if order.unplaced:
            out.append(f"{plural(order.unplaced, 'block')} of the file are in no history and not counted here.")
    if model.evenness is not None and model.clients is not None and len(model.clients) > 1:
        least = 1 / len(model.clients)
        out.append(
            f"Jain's index of the clients' mean waits is {model.evenness:.3f} (1: all wait equally long, {least:.3f}: one "
            f"of the {len(model.clients):,} does all the waiting)."
        )
    return out


def definition(model: RunReport) -> str:
    """The definition of overtaking."""
    clocks = {
        "the histories": "when its client first sent it, by the monotonic clock (`invoke` in its history)",
        "the file": "the timestamp that its client gave it, which nobody checks, since there are no histories",
    }
    return (
        "A message is overtaken if a message of another client that was sent later comes before it in the file. It is "
        "overtaken by the largest difference in sending time. A pair is a message and one that overtook it. "
        f"The sending time is {clocks.get(model.order_by, '')}. Some overtaking is inherent in rounds: what reaches the leader "
        "slightly later goes into the next one."
    )
