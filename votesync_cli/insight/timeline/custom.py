"""The diagram of nodes that log no votes: their clients, their faults, and the critical sections that they printed. Pure.

Its rounds are those of the file. No log says when one was written, so it is drawn at the first critical section of its writer
after its message was sent, or else at its acknowledgement.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence

from votesync_cli.insight.timeline.diagram import Band, Bar, DiagramScope, Timeline, Violation, draw_without_votes
from votesync_cli.insight.timing import Spell
from votesync_cli.votes.blocks import Block
from votesync_cli.votes.custom_run import CustomRun
from votesync_cli.votes.recording import Recording, Sent
from votesync_cli.votes.sections import Section, find_overlaps

OVERLAP_RULE = "one-writer"
MAX_OVERLAPS = 50  # that are marked
NO_SECTIONS = "These nodes log no votes. To see their critical sections, let them print ENTER and LEAVE (docs/NODES.md)."


def draw_custom_run(recording: Recording, run: CustomRun, scope: DiagramScope) -> Timeline:
    """Draw the rounds of `scope`, always with the clients."""
    every_round, round_of_section = _place_rounds(recording, run)
    spells = [spell for spell in every_round if scope.has(spell.round)][-(scope.newest or 0) :]
    numbers = {spell.round for spell in spells}
    start = run.start
    end = run.end
    if spells and spells[0] is not every_round[0]:
        start = min([spells[0].start, *(sent.invoked for sent in recording.sent.values() if sent.round in numbers)])
    if spells and spells[-1] is not every_round[-1]:
        end = max(spell.end for spell in spells)
    picture = draw_without_votes(recording, numbers, start, end)
    picture.began = ((recording.base or 0) + start) / 1e6
    picture.rounds = [spell._replace(start=spell.start - start, end=spell.end - start) for spell in spells]
    sections = [section for section in run.sections if start <= section.start <= end]
    picture.bars = [_bar(picture, section, round_of_section[section]) for section in sections]
    picture.bands += _down_bands(picture, run, end)
    _mark_overlaps(picture, sections, round_of_section)
    picture.notes += run.error_notes + ([] if run.sections else [NO_SECTIONS])
    return picture


def messages_by_content(recording: Recording) -> dict[tuple[str, str, str], Sent]:
    """Return the messages that were sent, by what `content_of` returns for their blocks."""
    return {(sent.session, str(sent.time), sent.text): sent for sent in recording.sent.values()}


def content_of(block: Block) -> tuple[str, str, str]:
    """Return the session, the time and the text of a block."""
    return block.session, block.time, block.text


def _place_rounds(recording: Recording, run: CustomRun) -> tuple[list[Spell], dict[Section, int]]:
    """Give each round of the file a time, and each section and each message in the recording a round."""
    messages = messages_by_content(recording)
    unused = defaultdict[int, deque[Section]](deque)
    for section in run.sections:
        unused[section.node].append(section)
    spells: list[Spell] = []
    round_of_section: dict[Section, int] = {}
    for round_ in run.rounds:
        times = []
        for block in round_.blocks:
            sent = messages.get(content_of(block))
            if sent is not None and sent.round is None:
                sent.round = round_.ordinal
            if (found := _take_section(unused[block.node], sent)) is not None:
                round_of_section[found] = round_.ordinal
                times += [found.start, found.end]
            elif sent is not None:
                times.append(sent.answered or sent.invoked)
        previous = spells[-1].start if spells else run.start
        start = max(previous, min(times, default=previous))
        spells.append(Spell(round_.ordinal, start, max([start, *times]), "written", None, len(round_.blocks)))
    starts = [spell.start for spell in spells]
    for section in run.sections:  # those in which nothing was written belong to the round before them
        round_of_section.setdefault(section, max(1, bisect_right(starts, section.start)))
    return spells, round_of_section


def _take_section(sections: deque[Section], sent: Sent | None) -> Section | None:
    while sections and sent is not None and sections[0].end < sent.invoked:
        sections.popleft()
    return sections.popleft() if sections else None


def _bar(picture: Timeline, section: Section, round_: int) -> Bar:
    (lane,) = picture.lanes_of([section.node])
    return Bar(lane, section.start - picture.zero, section.end - picture.zero, round_, 0, 0, 0, section.has_left)


def _down_bands(picture: Timeline, run: CustomRun, end: int) -> list[Band]:
    bands = []
    for since, until, node in run.down:
        if since <= end and until >= picture.zero and f"node {node}" in picture.lanes:
            (lane,) = picture.lanes_of([node])
            start = max(0, since - picture.zero)
            bands.append(
                Band(lane, start, min(until, end) - picture.zero, "down", f"node {node} was down", (), until >= run.end)
            )
    return bands


def _mark_overlaps(picture: Timeline, sections: Sequence[Section], round_of_section: Mapping[Section, int]) -> None:
    overlaps = find_overlaps(sections)
    for overlap in overlaps[:MAX_OVERLAPS]:
        start = overlap.intruder.start - picture.zero
        end = min(overlap.holder.end, overlap.intruder.end) - picture.zero
        picture.violations.append(Violation(OVERLAP_RULE, start, end, round_of_section[overlap.intruder], overlap.text))
    if len(overlaps) > MAX_OVERLAPS:
        picture.notes.append(f"Only the first {MAX_OVERLAPS} of {len(overlaps):,} overlaps of critical sections are marked.")
