"""Summarizes a run in a few sentences: who sent how much, what failed, what was repaired, and what was lost. Does no I/O."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from math import inf
from typing import NamedTuple

from node_runtime.protocol.formatting import join_with_and
from votesync_cli.evidence.votelog.downtimes import Addition, MemberList
from votesync_cli.evidence.votelog.incidents import COMMAND_DELAY_US, Incident, find_causes, list_active
from votesync_cli.evidence.votelog.outages import MIN_OUTAGE_US, Outage
from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.evidence.votelog.vote_stats import LeadershipPeriod, VoteStats
from votesync_cli.result import plural
from votesync_cli.verify.verdict import Report, Status
from votesync_cli.views.report.clients import ClientSummary
from votesync_cli.views.report.repairs import RepairPeriod

MAX_OUTAGES = 3  # with a known cause; shorter ones are only counted
MAX_UNEXPLAINED_OUTAGES = 1
MAX_SENTENCES = 5  # about outages with a known cause, other incidents and elections together; beyond that, they are counted
MAX_NAMED = 3  # incidents in one sentence
_UNKNOWN_CIRCUMSTANCES = "the logs of this run do not show whether a fault was active then, or a node was down"
_DAMAGED_PARTS = {"file": "the file", "journal": "a journal", "checkpoint": "a checkpoint"}


class RunFacts(NamedTuple):
    """What the summary is about. All times, and `origin`, the start of the run, are on the axis of the logs."""

    origin: int
    busy: tuple[int, int]
    stats: VoteStats
    clients: ClientSummary | None
    incidents: Sequence[Incident]
    member_lists: Sequence[MemberList]
    outages: Sequence[Outage]
    additions: Sequence[Addition] = ()
    repairs: Sequence[RepairPeriod] = ()
    covers_file: bool = True  # the vote logs go from the first round of the file to its last


class _Statement(NamedTuple):
    """The text of a sentence, and the time that it is about."""

    t: int
    text: str


class OutageRow(NamedTuple):
    """An outage in words, with times after the start of the run."""

    start: int
    end: int
    cause: str
    ending: str


def summarize_run(facts: RunFacts, verdict: Report | None) -> Iterator[str]:
    """Yield the summary: the load, the events in the order of time, those that are only counted, and the verdict.

    A busy machine causes outages and elections that nobody has asked for. They must not displace what the user did.
    """
    yield from _describe_load(facts)
    by_length = sorted(facts.outages, key=lambda outage: outage.start - outage.end)
    explained = [outage for outage in by_length if outage.causes]
    unexplained = [outage for outage in by_length if not outage.causes]
    told = explained[:MAX_OUTAGES]
    outages = [*told, *unexplained[:MAX_UNEXPLAINED_OUTAGES]]
    incidents, elections = _describe_other_events(facts, outages)
    statements = [_state_outage(outage, facts.origin) for outage in outages]
    statements += _describe_additions(facts)
    statements += [_describe_repair(repair, facts.origin) for repair in facts.repairs]
    room = MAX_SENTENCES - len(told)
    has_room_for_all = len(incidents) + len(elections) <= room
    if len(incidents) <= room:
        statements += incidents
    if has_room_for_all:
        statements += elections
    yield from (_make_sentence(statement.text) for statement in sorted(statements))
    yield from _count_outages(explained[MAX_OUTAGES:])
    yield from _count_outages(unexplained[MAX_UNEXPLAINED_OUTAGES:], " without a known cause")
    if not has_room_for_all:
        yield _count_events(facts)
    elif facts.stats.leaderships and not (facts.outages or incidents or elections):
        leader = facts.stats.leaderships[0]
        logged = f"from {format_seconds(leader.start - facts.origin)} to the end of the vote logs"
        yield f"Node {leader.node} led {'all the time' if facts.covers_file else logged}."
    yield from _describe_verdict(verdict, facts.clients)


def _describe_load(facts: RunFacts) -> Iterator[str]:
    """Yield a sentence on who sent how much, and when."""
    if facts.clients is not None and facts.clients.rows:
        sent = plural(sum(row.sent for row in facts.clients.rows), "message")
        recipients = f" to {plural(len(facts.stats.nodes), 'node')}" if facts.stats.nodes else ""
        when = _describe_period(*facts.busy, facts.origin)
        yield f"{plural(len(facts.clients.rows), 'client')} sent {sent}{recipients} {when}."


def _describe_additions(facts: RunFacts) -> Iterator[_Statement]:
    """Yield a sentence on the nodes that were added."""
    phrases = [f"node {node} was added at {format_seconds(start - facts.origin)}" for node, start, _ in facts.additions]
    if phrases:
        yield _Statement(min(start for _, start, _ in facts.additions), _join(phrases))


def _describe_period(start: int, end: int, origin: int) -> str:
    first, last = format_seconds(start - origin), format_seconds(end - origin)
    return f"at {first}" if first == last else f"between {first} and {last}"


def _describe_repair(repair: RepairPeriod, origin: int) -> _Statement:
    when = _describe_period(repair.start, repair.end, origin)
    part = _DAMAGED_PARTS.get(repair.part, "stored data")
    state = "incomplete" if repair.has_only_added else "damaged"
    return _Statement(repair.start, f"{part} was {state}, and {format_nodes(repair.nodes)} repaired it {when}")


# --- outages ---


def _state_outage(outage: Outage, origin: int) -> _Statement:
    start, end, cause, ending = describe_outage(outage, origin)
    text = f"no progress for {format_seconds(end - start)}, from {format_seconds(start)} on. {cause} {ending}"
    return _Statement(outage.start, text.removesuffix("."))


def _count_outages(shorter: Sequence[Outage], qualifier: str = "") -> Iterator[str]:
    """Yield a sentence on the outages that are not described, if there are any."""
    if shorter:
        total = format_seconds(sum(outage.end - outage.start for outage in shorter))
        yield f"{plural(len(shorter), 'shorter outage')}{qualifier} took {total}{' in all' if len(shorter) > 1 else ''}."


def describe_outage(outage: Outage, origin: int) -> OutageRow:
    """Return an outage with sentences on its cause and its end."""
    cause = " ".join(map(_make_sentence, _describe_causes(outage, origin)))
    return OutageRow(outage.start - origin, outage.end - origin, cause, _make_sentence(_describe_recovery(outage, origin)))


def _describe_causes(outage: Outage, origin: int) -> Iterator[str]:
    """Yield what deposed the leader and what took the majority away. If neither is known, yield what was active."""
    if not outage.causes:
        yield from _describe_circumstances(outage, origin)
        return
    others = [each for each in outage.active if each not in outage.causes and each.span.kind != "client"]
    earlier = _name_active(list_active(others, outage.start, outage.start), origin)
    known_since = [*(loss.start for loss in outage.losses), *(cause.span.start for cause in outage.deposed_by[-1:])]
    if earlier and min(known_since) > outage.start + COMMAND_DELAY_US:
        yield f"active at first: {earlier}"
    first_causes = outage.losses[0].causes if outage.losses else ()
    if outage.deposed and outage.deposed_by:
        is_before_loss = bool(outage.losses) and outage.deposed.end < outage.losses[0].start - COMMAND_DELAY_US
        if is_before_loss or any(cause not in first_causes for cause in outage.deposed_by):
            leader = outage.deposed.node
            last = outage.deposed_by[-1]
            subject = "" if last.downtimes and last.span.nodes == (leader,) else f" node {leader}"
            yield f"{_join(_describe_start(cause, origin) for cause in outage.deposed_by)}, and{subject} lost the lead"
    if first_causes:
        yield from _describe_losses(outage, origin)
    if holds := [incident.span.title for incident in reversed(outage.active) if incident.span.kind == "hold"]:
        yield f"also active: {_join(holds, '; ')}"


def _describe_circumstances(outage: Outage, origin: int) -> Iterator[str]:
    """Yield what was active when an outage without a known cause began, or its leader lost the lead, and what began later."""
    began = outage.start + COMMAND_DELAY_US
    if outage.deposed:
        began = max(began, outage.deposed.end)
        yield f"node {outage.deposed.node} lost the lead ({outage.deposed.why})"
    active = _name_active([incident for incident in outage.active if incident.span.start <= began], origin)
    later = _name_active([incident for incident in outage.active if incident.span.start > began], origin)
    if active:
        yield f"active then: {active}"
    if later:
        yield f"active later: {later}"
    if not active and not later:
        yield "no fault was active, and no node was down" if outage.is_logged else _UNKNOWN_CIRCUMSTANCES


def _describe_losses(outage: Outage, origin: int) -> Iterator[str]:
    """Yield what took the majority away, and what kept it away in the end."""
    first = outage.losses[0]
    since = f" from {format_seconds(first.start - origin)} on" if first.start > outage.start + MIN_OUTAGE_US else ""
    yield f"{_join(_describe_start(cause, origin, first.start + 1) for cause in first.causes)}, which left no majority{since}"
    last = outage.losses[-1]
    later = [cause for cause in last.last_causes if cause not in first.causes and cause.span.start < outage.end]
    if later:
        yield f"{_join(_describe_start(cause, origin, last.end) for cause in later)}, which left none either"


def _name_active(incidents: Sequence[Incident], origin: int) -> str:
    """Return the titles of incidents, the newest first and with its time, or "". A removed node is no obstacle."""
    spans = [incident.span for incident in reversed(incidents) if incident.span.kind != "removed"]
    if not spans:
        return ""
    newest, *others = spans
    when = format_seconds(newest.start - origin)
    began = f"which began last, at {when}" if others else f"since {when}"
    return _join([f"{newest.title}, {began}", *(span.title for span in others)], "; ")


def _describe_recovery(outage: Outage, origin: int) -> str:
    if outage.is_open:
        return "it lasted until the end of the run"
    if outage.losses:
        candidates = list(outage.losses[-1].remedies)
    else:  # of the other faults, only a held timer is known to prevent an election
        candidates = [*outage.causes, *(incident for incident in outage.active if incident.span.kind == "hold")]
    steps = [(each.span.end, _describe_end(each, origin)) for each in candidates if _has_ended_by(each, outage.end)]
    if forced := outage.forced:
        steps.append((forced.t, f"node {forced.node} timed out on request at {format_seconds(forced.t - origin)}"))
    if leader := outage.elected:
        steps.append((leader.start, f"node {leader.node} was elected at {format_seconds(leader.start - origin)}"))
    if not steps:
        return f"it ended at {format_seconds(outage.end - origin)}"
    return f"it ended after {_join(text for _, text in sorted(steps)[-MAX_NAMED:])}"


def _has_ended_by(incident: Incident, t: int) -> bool:
    """Return whether an incident was over at a time. The command that ends a downtime is recorded after its effect."""
    delay = COMMAND_DELAY_US if incident.downtimes else 0
    return incident.span.ending != "open" and incident.span.end <= t + delay


# --- incidents and elections ---


def _describe_other_events(facts: RunFacts, outages: Sequence[Outage]) -> tuple[list[_Statement], list[_Statement]]:
    """Return the incidents, and the elections, that the sentences about these outages do not name."""
    named_causes = [cause for outage in outages for cause in outage.causes]
    named_leaders = [outage.elected for outage in outages]
    consequences: dict[Incident, str] = {}
    elections = []
    for previous, leader in pairwise(facts.stats.leaderships):
        if leader in named_leaders:
            continue
        causes = find_causes(facts.incidents, previous, leader.start, facts.member_lists)
        if causes and causes[-1] not in (*consequences, *named_causes):
            consequences[causes[-1]] = _describe_consequence(causes[-1], leader, facts.origin)
            continue
        text = f"node {leader.node} took the lead at {format_seconds(leader.start - facts.origin)}"
        if not causes and (active := _name_active(list_active(facts.incidents, previous.end, previous.end), facts.origin)):
            text += f". Active when node {previous.node} lost it: {active}"
        elections.append(_Statement(leader.start, text))
    incidents = []
    for incident in facts.incidents:
        if incident not in named_causes:
            text = _describe_start(incident, facts.origin) + consequences.get(incident, "")
            incidents.append(_Statement(incident.span.start, text))
    return incidents, elections


def _describe_consequence(cause: Incident, leader: LeadershipPeriod, origin: int) -> str:
    """Return how a sentence about an incident goes on to the election that it caused."""
    text = f", and node {leader.node} led {format_seconds(leader.start - cause.span.start)} later"
    has_ended = cause.span.end <= leader.start and cause.span.ending != "open"
    return f"{text}, after {_describe_end(cause, origin)}" if has_ended else text


def _count_events(facts: RunFacts) -> str:
    removals = [incident for incident in facts.incidents if incident.span.kind == "removed"]
    delays = sum(incident.span.is_delay for incident in facts.incidents)
    counts = {
        "fault": sum(not incident.span.is_same_fault for incident in facts.incidents) - len(removals) - delays,
        "delay": delays,
        "removal": sum(len(incident.downtimes) for incident in removals),
        "election": len(facts.stats.leaderships),
    }
    phrases = [plural(count, noun) for noun, count in counts.items() if count]
    return f"In all, the run had {join_with_and(phrases)}."


def _describe_start(incident: Incident, origin: int, down_until: float = -inf) -> str:
    """Return how an incident began. It leaves out the nodes that were back before `down_until`."""
    span = incident.span
    when = format_seconds(span.start - origin)
    if not incident.downtimes:
        return f"{_name_fault(incident, 'a')} began at {when}"
    downtime = incident.downtimes[0]
    down = tuple(sorted(each.node for each in incident.downtimes if each.end >= down_until)) or span.nodes
    starts = sorted(each.start for each in incident.downtimes if each.node in down)
    period = _describe_period(starts[0], starts[-1], origin) if starts[-1] > span.start + COMMAND_DELAY_US else f"at {when}"
    nodes = span.title.removesuffix(f" {downtime.verb}")
    if nodes == format_nodes(span.nodes) or down != span.nodes:
        nodes = format_nodes(down)
    else:  # the name of a service must not be capitalized at the start of a sentence
        nodes = f"{'service' if len(span.nodes) == 1 else 'services'} {nodes}"
    if downtime.verb == "down":
        return f"{nodes} went down {period if downtime.is_dated else f'at some time after {when}'}"
    return f"{nodes} {'was' if len(down) == 1 else 'were'} {downtime.verb} {period}"


def _describe_end(incident: Incident, origin: int) -> str:
    span = incident.span
    when = format_seconds(span.end - origin)
    if incident.period is None:
        was = "was" if len(span.nodes) == 1 else "were"
        verbs = {"resumed": "ran again", "started": "started again", "added": f"{was} added again"}
        return f"{format_nodes(span.nodes)} {verbs.get(span.ending, f'{was} {span.ending}')} at {when}"
    verb = {"healed": "was healed", "expired": "expired"}.get(span.ending, "ended")
    if incident.period.replaced_by is not None:
        verb = f"was replaced by {incident.period.replaced_by.title}"
    return f"{_name_fault(incident, 'the')} {verb} at {when}"


def _name_fault(incident: Incident, article: str) -> str:
    """Return the title of a fault as the subject of a sentence. That of a partition is a noun already."""
    span = incident.span
    if span.sides:
        return f"{article} {span.title}"
    noun = "delay" if span.is_delay else "fault"
    return f'the {noun} "{span.title}"'


def _describe_verdict(verdict: Report | None, clients: ClientSummary | None) -> Iterator[str]:
    if verdict is None:
        return
    if verdict.failed:
        if not verdict.may_be_custom:  # for the user's nodes, the answers take the place of the rules
            yield verdict.sentence
    elif any(result.rule == "no-loss" and result.status is Status.PASS for result in verdict.verdicts):
        late = sum(row.late for row in clients.rows) if clients else 0
        later = f" until the file was read. The cluster kept writing, and acknowledged {plural(late, 'more message')}"
        yield f"Nothing was lost{later if late else ''}."


def _join(phrases: Iterable[str], separator: str = " and ") -> str:
    """Join the first phrases, and count the others."""
    listed = list(phrases)
    if len(listed) > MAX_NAMED:
        listed[MAX_NAMED:] = [f"{len(listed) - MAX_NAMED} more"]
    return separator.join(listed)


def _make_sentence(text: str) -> str:
    return f"{text[0].upper()}{text[1:]}."


def format_seconds(us: int) -> str:
    """Format a time or a duration as `31.2 s`."""
    return f"{us / 1e6:,.1f}".removesuffix(".0") + " s"
