"""The content of a report, computed from the evidence of a run; `page` and `markdown` format it. Does no I/O.

Times are in microseconds after the start of the run. `missing` explains what is missing from its sections.
"""

from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, is_dataclass, replace
from typing import Any, NamedTuple

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.evidence.reading.own_lines import OwnLine
from votesync_cli.evidence.votelog.downtimes import Addition, find_additions
from votesync_cli.evidence.votelog.events import Event, Leader, Start
from votesync_cli.evidence.votelog.incidents import FaultSpan, Incident, find_incidents
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.outages import find_outages
from votesync_cli.evidence.votelog.recording import ManualAction, Recording
from votesync_cli.evidence.votelog.vote_stats import VoteStats
from votesync_cli.verify.finding import Question, Reply
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.verdict import Report
from votesync_cli.views.report.clients import ClientStats, ClientSummary, Overtaking
from votesync_cli.views.report.event_rows import EventRow, event_rows, manual_action_rows
from votesync_cli.views.report.highlights import Highlight, draw_highlights, find_highlights
from votesync_cli.views.report.idle_time import Period, find_gaps, make_grids
from votesync_cli.views.report.repairs import RepairPeriod, find_repairs
from votesync_cli.views.report.scan import RoundScan
from votesync_cli.views.report.summary import OutageRow, RunFacts, describe_outage, summarize_run
from votesync_cli.views.stats import (
    MAX_INTERVALS,
    Bucket,
    Distribution,
    TimeGrid,
    compute_distribution,
    jain_index,
    log_histogram,
    make_time_grid,
)
from votesync_cli.views.timeline.diagram import Violation

NOTABLE_KINDS = frozenset({"leader", "election", "fault", "heal", "step_down", "timeout", "start"})
MAX_BUSY_MULTIPLE = 8  # the plots cover at most this multiple of the time with messages and incidents
MARGIN = 0.1  # share of that time that is shown before and after it
MISSING_NOTES = {  # notes for the sections that lack evidence
    "file": "There is no output.txt: nothing could be verified, and the order of messages is unknown.",
    "histories": "There are no client histories (history/*.jsonl, or --history DIR): how long clients waited is unknown.",
    "votes": "There are no vote logs (votes/*.log, or --votes FILE).",
}
BUILT_IN_RULES = frozenset(name for name, rule in RULES.items() if rule.needs_of_custom_nodes)
NO_VOTES_NOTE = "Rules about votes and journals do not apply to these nodes."


class ReportEvidence(NamedTuple):
    """The evidence, and what the checker found. Only custom nodes have links."""

    votes: VoteLogIndex
    outline: Recording
    scan: RoundScan
    manual_actions: Sequence[ManualAction]
    clients: ClientSummary | None
    verdict: Report | None
    violations: Sequence[Violation]
    order: Overtaking | None
    logs_votes: bool = True
    names: NodeNames = NUMBERED
    custom_start: int | None = None  # the first thing that is known of nodes which log no votes
    has_other_runs: bool = False  # a part of the file is known to be from before or after this run


@dataclass(slots=True)
class Curves:
    """Time series, with a value for each interval of `grid`. `rate` is in messages per second, taken from `rate_source`."""

    grid: TimeGrid
    rate: list[float] = field(default_factory=list)
    rate_source: str = ""
    waits: list[Distribution | None] = field(default_factory=list)
    round_durations: list[Distribution | None] = field(default_factory=list)


@dataclass(slots=True)
class RunReport:
    """The report. `began` is its start in Unix seconds, if known; `busy` is the time in which messages were sent.

    `order_source` names the source of the times in `order`. `fairness_index` is Jain's index of the clients' mean waits.
    """

    title: str
    source: str
    story: tuple[str, ...]
    verdict: Report | None
    began: float | None
    policy: str
    busy: tuple[int, int]
    curves: Curves
    plotted: list[Curves]  # the same for each part of the run between its long idle times
    votes: VoteStats
    wait: Distribution | None
    wait_histogram: list[Bucket]
    quorum: Distribution | None
    round_duration: Distribution | None
    per_round: Distribution | None
    clients: list[ClientStats] | None
    fairness_index: float | None
    order: Overtaking | None
    order_source: str
    events: list[EventRow]
    fault_spans: list[FaultSpan]
    additions: list[Addition]
    outages: list[OutageRow]
    highlights: list[Highlight]
    missing: Mapping[str, str]
    notes: tuple[str, ...]
    has_votes: bool = True  # False for custom nodes that log none; whatever is about votes does not apply to them
    names: NodeNames = NUMBERED
    own_lines: Sequence[OwnLine] = ()  # the end of a file in the user's own format
    file_lines: Sequence[OwnLine] = ()  # the end of the file of the user's nodes, in any format
    last_lines: Mapping[str, Sequence[str]] = field(default_factory=dict)  # of each node that logs no votes
    containers: int = 0  # of those nodes, some of which may have replicas

    @property
    def has_only_delays(self) -> bool:
        """Whether the slow test has held writes, and there was no other fault."""
        return bool(self.fault_spans) and all(span.is_delay for span in self.fault_spans)

    @property
    def can_time_messages(self) -> bool:
        """Whether the sections on speed and fairness apply. Nothing dates a line of the user's own format."""
        return not self.own_lines or self.clients is not None

    @property
    def shown_verdict(self) -> Report | None:
        """The verdict without the rules that cannot apply to these nodes, or that the slow test has replaced."""
        if self.verdict is None or self.has_votes:
            return self.verdict
        unchecked = self.verdict.unchecked
        writers = self.verdict.conclusion.get_reply(Question.WRITERS)
        omitted = BUILT_IN_RULES if writers is Reply.NOT_TESTED else {*BUILT_IN_RULES, "one-writer"}
        applicable = (row for row in self.verdict.verdicts if row.rule not in omitted or row not in unchecked)
        return replace(self.verdict, verdicts=tuple(applicable)).add_remarks(NO_VOTES_NOTE)

    @property
    def messages(self) -> int:
        """The messages in the file, or else in the vote logs, or else those acknowledged to clients."""
        if self.verdict is not None and self.verdict.verdicts:
            return self.verdict.blocks
        written = sum(round_.messages for round_ in self.votes.rounds if round_.state == "written")
        return written or sum(row.acked for row in self.clients or ())

    @property
    def rate(self) -> float | None:
        """Messages per second over the busy time."""
        span = self.busy[1] - self.busy[0]
        return self.messages / span * 1e6 if span > 0 and self.messages else None

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield the report as one JSON object, without the diagrams."""
        values = _to_json_value(replace(self, verdict=None))
        for shown_only in "verdict", "names", "plotted", "own_lines", "file_lines", "last_lines":
            del values[shown_only]
        values["highlights"] = [
            _to_json_value(highlight) | {"svg": "", "drawn": bool(highlight.svg)} for highlight in self.highlights
        ]
        values["verdict"] = list(self.verdict.to_json()) if self.verdict is not None else None
        yield {"messages": self.messages, "rate": self.rate, **values}


# The keys that the manual shows for fields that have another name in Python.
_JSON_KEYS: Mapping[type, Mapping[str, str]] = {RunReport: {"fault_spans": "stretches"}, Curves: {"grid": "cut"}}


def _to_json_value(value: object) -> Any:
    """Convert named tuples, dataclasses and containers to what `json` can encode."""
    keys = _JSON_KEYS.get(type(value), {})
    if isinstance(value, tuple) and hasattr(value, "_asdict"):
        return {keys.get(name, name): _to_json_value(item) for name, item in value._asdict().items()}
    if is_dataclass(value):
        return {keys.get(item.name, item.name): _to_json_value(getattr(value, item.name)) for item in fields(value)}
    if isinstance(value, Mapping):
        return {str(key): _to_json_value(item) for key, item in value.items()}
    if isinstance(value, list | tuple | array):
        return [_to_json_value(item) for item in value]
    return value


def build_report(title: str, evidence: ReportEvidence, notes: tuple[str, ...]) -> RunReport:
    """Compute the report from the evidence of a run."""
    recording = evidence.outline
    stats = evidence.scan.stats
    client_stats = evidence.clients or ClientSummary()
    verdict = evidence.verdict
    actions = evidence.manual_actions
    base = recording.base or 0
    first_times = _list_first_times(evidence)
    busy = _find_busy_time(stats, client_stats) or (min(first_times, default=0),) * 2
    incidents, run_end = find_incidents(recording, evidence.scan.history, actions, busy[1], evidence.names)
    member_lists = evidence.scan.history.member_lists
    additions = find_additions(member_lists, run_end)
    repairs = find_repairs(recording.events)
    start, end = _find_shown_time(recording.events, busy, incidents, [*additions, *repairs])
    origin = min([start, *first_times])
    acks = list(zip(client_stats.acks, client_stats.waits, strict=True))
    outages = find_outages(stats, acks, incidents, recording.events, member_lists, run_end)
    end = max([end, *(outage.end for outage in outages)])
    covers_file = not evidence.has_other_runs and not min(evidence.scan.rounds_by_offset, default=0)
    facts = RunFacts(origin, busy, stats, evidence.clients, incidents, member_lists, outages, additions, repairs, covers_file)
    curves, plotted = _compute_all_curves(facts, start, end)
    highlights = find_highlights(stats.rounds, recording.events, evidence.scan.failures, evidence.violations)
    highlights = draw_highlights(highlights, evidence.votes, evidence.violations)
    waits = sorted(client_stats.waits)
    has_file = verdict and verdict.verdicts
    sources = {"file": has_file, "histories": evidence.clients, "votes": recording.events or not evidence.logs_votes}
    return RunReport(
        title=title,
        source=verdict.file if verdict else title,
        verdict=verdict,
        story=tuple(summarize_run(facts, verdict)),
        began=(base + origin) / 1e6 if base or actions else None,
        policy=_find_writer_policy(recording),
        busy=(busy[0] - origin, busy[1] - origin),
        curves=curves,
        plotted=plotted,
        wait=compute_distribution(waits),
        wait_histogram=log_histogram(waits),
        quorum=compute_distribution(round_.quorum_us for round_ in stats.rounds if round_.quorum_us is not None),
        round_duration=compute_distribution(round_.duration_us for round_ in stats.rounds if round_.is_write_logged),
        per_round=compute_distribution(round_.messages for round_ in stats.rounds),
        clients=client_stats.rows if evidence.clients is not None else None,
        fairness_index=jain_index([row.mean for row in client_stats.rows if row.mean is not None]),
        order=evidence.order,
        order_source=_name_order_source(evidence),
        events=_list_event_rows(evidence, incidents, origin),
        fault_spans=[span._replace(start=span.start - origin, end=span.end - origin) for span, *_ in incidents],
        additions=[Addition(node, since - origin, until - origin) for node, since, until in additions],
        outages=[describe_outage(outage, origin) for outage in outages],
        highlights=[highlight.shift(-origin) for highlight in highlights],
        missing={name: note for name, note in MISSING_NOTES.items() if not sources[name]},
        notes=notes,
        has_votes=evidence.logs_votes,
        names=evidence.names,
        votes=_shift_to_origin(stats, origin),
    )


def _list_first_times(evidence: ReportEvidence) -> list[int]:
    """Return the times at which the run may have begun."""
    base = evidence.outline.base or 0
    times = [event.t for event in evidence.outline.events[:1]]
    times += [action.time_on_axis(base) for action in evidence.manual_actions]
    return [*times, evidence.custom_start] if evidence.custom_start is not None else times


def _list_event_rows(evidence: ReportEvidence, incidents: Sequence[Incident], origin: int) -> list[EventRow]:
    """Return the user's actions and the logged events in the order of time, which counts from the start of the run."""
    downtimes = [downtime for incident in incidents for downtime in incident.downtimes]
    actions = manual_action_rows(evidence.manual_actions, evidence.outline.base or 0, downtimes, evidence.names)
    rows = sorted([*actions, *event_rows(evidence.outline.events)], key=lambda row: row.t)
    return [row._replace(t=row.t - origin) for row in rows]


def _name_order_source(evidence: ReportEvidence) -> str:
    if evidence.order is None:
        return ""
    return "the histories" if evidence.clients else "the file"


def _find_writer_policy(recording: Recording) -> str:
    """Return the writer policy that the nodes logged, or an empty string."""
    return next((event.writer for event in recording.events if isinstance(event, Start)), "")


def _find_busy_time(stats: VoteStats, client_stats: ClientSummary) -> tuple[int, int] | None:
    """Return the time from the first message that was sent or proposed to the last one that was written or acknowledged."""
    starts = []
    ends = []
    if stats.rounds:
        starts.append(stats.rounds[0].start)
        ends.append(max(round_.end for round_ in stats.rounds))
    if client_stats.first_send_time is not None:
        starts.append(client_stats.first_send_time)
    if client_stats.acks:
        ends.append(max(client_stats.acks))
    return (min(starts), max([*starts, *ends])) if starts else None


def _find_shown_time(
    events: Sequence[Event], busy: tuple[int, int], incidents: Sequence[Incident], changes: Sequence[Addition | RepairPeriod]
) -> tuple[int, int]:
    """Return the time that the plots cover: the whole run, or only its messages and incidents if it was mostly idle."""
    times = [*busy, *(incident.span.start for incident in incidents), *(change.start for change in changes)]
    times += [incident.span.end for incident in incidents if incident.span.ending != "open"]
    if incidents:
        times += [event.t for event in events if isinstance(event, Leader) and event.t > incidents[0].span.start]
    duration = max(times) - min(times)
    margin = int(duration * MARGIN)
    notable = [event for event in events if event.kind in NOTABLE_KINDS] or events
    start = min([*times, *(event.t for event in events[:1])])
    end = max([*times, *(event.t for event in notable[-1:])])
    if incidents:  # an incident that is open needs room for its band
        end = max(end, min(incidents[-1].span.end, end + margin))
    if end - start <= MAX_BUSY_MULTIPLE * duration or duration == 0:
        return start, end
    return max(start, min(times) - margin), min(end, max(times) + margin)


def _list_active_times(facts: RunFacts) -> Iterator[Period]:
    """Yield the times in which something happened. The time between the start and the end of an incident may be idle."""
    yield from ((round_.start, round_.end) for round_ in facts.stats.rounds)
    yield from ((outage.start, outage.end) for outage in facts.outages)
    times = [t for incident in facts.incidents for t in (incident.span.start, incident.span.end)]
    times += [period.start for period in facts.stats.leaderships]
    times += [addition.start for addition in facts.additions]
    times += [repair.start for repair in facts.repairs]
    if facts.clients is not None:
        times += facts.clients.acks
    yield from ((t, t) for t in times)


def _compute_all_curves(facts: RunFacts, start: int, end: int) -> tuple[Curves, list[Curves]]:
    """Return the curves of the whole time, and those of its parts between the long idle times."""
    client_stats = facts.clients or ClientSummary()
    # With fewer than about three rounds per interval, the curves would jump between zero and a peak.
    sample_count = len(facts.stats.rounds) or len(client_stats.acks)
    limit = max(10, min(MAX_INTERVALS, sample_count // 3))
    whole = _compute_curves(facts.stats, client_stats, facts.origin, make_time_grid(start, end, limit))
    gaps = find_gaps(start, end, _list_active_times(facts))
    if not gaps or not sample_count:  # without rounds and histories, nothing shows that a time was idle
        return whole, [whole]
    return whole, [
        _compute_curves(facts.stats, client_stats, facts.origin, grid, is_part=True)
        for grid in make_grids(start, end, gaps, limit)
    ]


def _compute_curves(
    stats: VoteStats, client_stats: ClientSummary, origin: int, grid: TimeGrid, *, is_part: bool = False
) -> Curves:
    """Return the curves on a grid. If it `is_part` of the run, the values outside of it are left out."""

    def group(values: Iterable[tuple[int, int]]) -> list[list[int]]:
        start = grid.start
        end = grid.end
        return grid.group_values((pair for pair in values if start <= pair[0] < end) if is_part else values)

    curves = Curves(grid._replace(start=grid.start - origin))
    if client_stats.acks:
        waits = group(zip(client_stats.acks, client_stats.waits, strict=True))
        curves.rate_source = "acknowledged, according to the clients' histories"
        curves.rate = [len(interval) / grid.width * 1e6 for interval in waits]
        curves.waits = list(map(compute_distribution, waits))
    if finished := [round_ for round_ in stats.rounds if round_.state in ("written", "decided")]:
        message_counts = group((round_.end, round_.messages) for round_ in finished)
        round_times = group((round_.end, round_.duration_us) for round_ in finished if round_.has_known_end)
        curves.rate_source = "written, according to the vote logs"
        curves.rate = [sum(interval) / grid.width * 1e6 for interval in message_counts]
        curves.round_durations = list(map(compute_distribution, round_times))
    return curves


def _shift_to_origin(stats: VoteStats, origin: int) -> VoteStats:
    """Return a copy whose times count from the start of the run."""
    shifted = replace(stats)
    shifted.rounds = [round_._replace(start=round_.start - origin, end=round_.end - origin) for round_ in stats.rounds]
    shifted.leaderships = [
        period._replace(start=period.start - origin, end=period.end - origin) for period in stats.leaderships
    ]
    return shifted
