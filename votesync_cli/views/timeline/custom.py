"""The diagram of nodes that log no votes: their messages, clients and faults, and what they printed. Does no I/O.

Its rounds are those of the file. No log says when a round was written, so it is drawn at the first critical section of its
writer after its message was sent, or else at its acknowledgement.
"""

from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from typing import Any

from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.evidence.votelog.activity import PrintedLine
from votesync_cli.evidence.votelog.blocks import Block
from votesync_cli.evidence.votelog.custom_run import CustomRun
from votesync_cli.evidence.votelog.recording import Recording, SentMessage
from votesync_cli.evidence.votelog.timing import RoundSpan
from votesync_cli.result import plural
from votesync_cli.sections.reader import CriticalSection, find_overlaps
from votesync_cli.views.timeline.diagram import WHOLE_RUN, Bar, DiagramScope, Timeline, Violation, draw_without_votes

OVERLAP_RULE = "one-writer"
MAX_OVERLAPS = 50  # further overlaps are not drawn
MESSAGES_BEFORE_VIOLATION = 40
MESSAGES_AFTER_VIOLATION = 12
NO_SECTIONS_NOTE = (
    "To see the critical sections of these nodes, let them print ENTER and LEAVE (docs/reference/node-contract.md)."
)


def draw_custom_run(recording: Recording, run: CustomRun, scope: DiagramScope, *, has_peers: bool) -> Timeline:
    """Draw the rounds of `scope`, always with the clients. Without `has_peers`, an overlap is no violation, as in `verify`."""
    all_spans, round_of_section = _assign_times(recording, run)
    spans = [span for span in all_spans if scope.includes(span.round)]
    if scope.newest:
        spans = spans[-scope.newest :]
    numbers = {span.round for span in spans}
    start = run.start
    end = run.end
    if spans and spans[0] is not all_spans[0]:
        start = min([spans[0].start, *(sent.first_sent_at for sent in recording.sent.values() if sent.round in numbers)])
    if spans and spans[-1] is not all_spans[-1]:
        end = max(span.end for span in spans)
    diagram = draw_without_votes(recording, numbers, start, end)
    diagram.names = run.names
    diagram.began = ((recording.base or 0) + start) / 1e6
    diagram.rounds = [span._replace(start=span.start - start, end=span.end - start) for span in spans]
    sections = [section for section in run.sections if start <= section.start <= end]
    diagram.bars = [_section_bar(diagram, section, round_of_section[section]) for section in sections]
    if has_peers:
        _add_overlaps(diagram, sections, round_of_section, run.names)
    elif overlaps := find_overlaps(sections):
        when = f"first in round {round_of_section[CriticalSection(*overlaps[0].intruder)]}"
        diagram.notes.append(
            f"By the ENTER and LEAVE lines, {overlaps[0].describe(run.names)} ({plural(len(overlaps), 'overlap')}, {when})."
            f" That fails `{OVERLAP_RULE}` only if the nodes have ID and PEERS."
        )
    _add_activity(diagram, run, end)
    diagram.notes += [*run.error_notes, *run.notes]
    if run.lacks_sections:
        diagram.notes.append(NO_SECTIONS_NOTE)
    return diagram


def _add_activity(diagram: Timeline, run: CustomRun, end: int) -> None:
    lanes = {diagram.node_of(lane): lane for lane in range(diagram.nodes)}
    start = diagram.origin
    for message in run.messages:
        if start <= message.t <= end:
            diagram.messages.append(
                message.shifted(-start)._replace(source=lanes[message.source], target=lanes[message.target])
            )
    diagram.printed = [PrintedLine(t - start, lanes[node], text) for t, node, text in run.printed if start <= t <= end]


def align_with_verdict(diagram: Timeline, verdict: Sequence[Mapping[str, Any]], scope: DiagramScope) -> None:
    """Count the time as `grade` did, and focus a whole run on the messages around its first violation."""
    for row in verdict:
        if isinstance(row.get("origin_mono"), int):
            diagram.zero = row["origin_mono"] - diagram.origin
    if not diagram.violations or scope._replace(clients=False) != WHOLE_RUN:
        return
    violation = diagram.violations[0]
    times = [message.t for message in diagram.messages]
    first = bisect_right(times, violation.start) - MESSAGES_BEFORE_VIOLATION
    last = bisect_right(times, violation.end) + MESSAGES_AFTER_VIOLATION
    if first > 0 or last < len(times):
        start = times[first] if first > 0 else 0
        end = times[last] if last < len(times) else diagram.end
        diagram.focus = (start, end)


def messages_by_content(recording: Recording) -> dict[tuple[str, str, str], SentMessage]:
    """Return the sent messages, keyed by their session, time and text."""
    return {(sent.session, str(sent.time), sent.text): sent for sent in recording.sent.values()}


def block_content(block: Block) -> tuple[str, str, str]:
    """Return the session, the time and the text of a block."""
    return block.session, block.time, block.text


def _assign_times(recording: Recording, run: CustomRun) -> tuple[list[RoundSpan], dict[CriticalSection, int]]:
    """Give each round of the file a time, and each section and each message in the recording a round."""
    messages = messages_by_content(recording)
    unused = defaultdict[tuple[int, bool], deque[CriticalSection]](deque)  # by node, and whether it is from an earlier run
    for section in run.sections:
        unused[section.node, run.own_offset > 0 and section.start < run.own_start].append(section)
    offset = run.names.find_writer_offset({block.node for round_ in run.rounds for block in round_.blocks}) or 0
    spans: list[RoundSpan] = []
    round_of_section: dict[CriticalSection, int] = {}
    for round_ in run.rounds:
        times = []
        for block in round_.blocks:
            sent = messages.get(block_content(block))
            if sent is not None and sent.round is None:
                sent.round = round_.ordinal
            if (found := _take_section(unused[block.node - offset, block.offset < run.own_offset], sent)) is not None:
                round_of_section[found] = round_.ordinal
                times += [found.start, found.end]
            elif sent is not None:
                times.append(sent.answered_at or sent.first_sent_at)
        previous = spans[-1].start if spans else run.start
        start = max(previous, min(times, default=previous))
        spans.append(RoundSpan(round_.ordinal, start, max([start, *times]), "written", None, len(round_.blocks)))
    starts = [span.start for span in spans]
    for section in run.sections:  # a section in which nothing was written belongs to the round before it
        round_of_section.setdefault(section, max(1, bisect_right(starts, section.start)))
    return spans, round_of_section


def _take_section(sections: deque[CriticalSection], sent: SentMessage | None) -> CriticalSection | None:
    while sections and sent is not None and sections[0].end < sent.first_sent_at:
        sections.popleft()
    return sections.popleft() if sections else None


def _section_bar(diagram: Timeline, section: CriticalSection, round_: int) -> Bar:
    (lane,) = diagram.lanes_of([section.node])
    return Bar(lane, section.start - diagram.origin, section.end - diagram.origin, round_, 0, 0, 0, section.has_left)


def _add_overlaps(
    diagram: Timeline, sections: Sequence[CriticalSection], round_of_section: Mapping[CriticalSection, int], names: NodeNames
) -> None:
    overlaps = find_overlaps(sections)
    for overlap in overlaps[:MAX_OVERLAPS]:
        start = overlap.intruder.start - diagram.origin
        end = min(overlap.holder.end, overlap.intruder.end) - diagram.origin
        round_ = round_of_section[CriticalSection(*overlap.intruder)]
        diagram.violations.append(Violation(OVERLAP_RULE, start, end, round_, overlap.describe(names)))
    if len(overlaps) > MAX_OVERLAPS:
        diagram.notes.append(f"Only the first {MAX_OVERLAPS} of {len(overlaps):,} overlaps of critical sections are marked.")
