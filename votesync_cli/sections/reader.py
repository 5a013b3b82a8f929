"""Reads the critical sections that nodes of the user's print (`ENTER <time>`, `LEAVE <time>`), and finds their overlaps.

This is the only reader: the checker, `grade` and the displays all use it. `markers` decides which words count.

A node takes the times itself, while it holds its lock. So an overlap is real however late its output is read. ENTER and LEAVE
are paired by their times, because stdout and stderr may be merged in any order.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.result import escape_text
from votesync_cli.sections.markers import (
    Marker,
    cut_at_commas,
    find_doubtful_words,
    find_markers,
    find_pair_names,
    find_words_out_of_turn,
    has_decimal_commas,
    is_marker_without_time,
    measure_common_precision,
    measure_precision,
    select_by_name,
    split_by_node,
)

_MAX_QUOTED_CHARACTERS = 200
_REMEMBERED_MARKERS = 12  # of a node whose lines are followed: enough to show which words it uses


class CriticalSection(NamedTuple):
    """An interval in which a node was in its critical section, in microseconds.

    If the node printed no LEAVE, because it died or still waits, only the moment of entering is known: `end` is `start`.
    It may have entered up to `uncertainty` later, if that time may be cut off, or has fewer digits than those after LEAVE.
    """

    start: int
    end: int
    node: int
    has_left: bool = True
    uncertainty: int = 0


class Overlap(NamedTuple):
    """Two nodes in their critical sections: `intruder` entered before `holder` left."""

    holder: CriticalSection
    intruder: CriticalSection

    def describe(self, names: NodeNames = NUMBERED) -> str:
        """Return the overlap as a clause."""
        return f"{names.name(self.intruder.node)} entered the critical section while {names.name(self.holder.node)} was in it"


class PrintedSections(NamedTuple):
    """The critical sections that the nodes printed, the `markers` that count, and the `ignored` ones, in the order of time.

    `obstacle` says why the sections cannot show that there was no overlap. An overlap among them is real all the same.
    """

    sections: Sequence[CriticalSection] = ()
    markers: Sequence[Marker] = ()
    ignored: Sequence[Marker] = ()
    obstacle: str = ""
    names: NodeNames = NUMBERED


def read_sections(outputs: Iterable[tuple[int, Iterable[str]]], shift: int = 0, names: NodeNames = NUMBERED) -> PrintedSections:
    """Read the lines of each node, and add `shift` to the Unix times of the sections. The obstacle is an ambiguous line."""
    found = [marker for node, lines in outputs for line in lines for marker in find_markers(node, line)]
    return _interpret_markers(found, shift, names)


class SectionFollower:
    """Reads the sections of nodes that are still printing. A line costs the same however many came before it."""

    def __init__(self, shift: int = 0) -> None:
        self._shift = shift
        self._recent: dict[int, list[Marker]] = {}

    def add_markers(self, markers: Iterable[Marker]) -> list[CriticalSection]:
        """Return the sections that these markers complete, in the order of time for each node."""
        completed = []
        for new in split_by_node(markers):
            earlier = self._recent.get(new[0].node, [])
            known = Counter(_interpret_markers(earlier, self._shift).sections)
            current = Counter(_interpret_markers(earlier + new, self._shift).sections)
            completed += [section for section in (current - known).elements() if section.has_left]
            self._recent[new[0].node] = (earlier + new)[-_REMEMBERED_MARKERS:]
        return completed


def _interpret_markers(found: Sequence[Marker], shift: int, names: NodeNames = NUMBERED) -> PrintedSections:
    printed = _find_sections(found, shift, names)
    if not any(marker.has_comma for marker in found):
        return printed
    if has_decimal_commas(found, needs_proof=bool(printed.obstacle or find_overlaps(printed.sections))):
        return printed
    return _find_sections(cut_at_commas(found), shift, names)


def _find_sections(found: Sequence[Marker], shift: int, names: NodeNames) -> PrintedSections:
    out_of_turn = find_words_out_of_turn(found)
    markers = select_by_name([marker for marker in found if marker.spelling not in out_of_turn])
    ambiguous = _find_competing_pairs(markers)
    ambiguous_nodes = {marker.node for marker in ambiguous}
    markers = sorted(marker for marker in markers if marker.node not in ambiguous_nodes)
    sections = _pair_markers(markers)
    if (doubtful := find_doubtful_words(markers)) and find_overlaps(sections):
        ambiguous += doubtful
        markers = sorted((Counter(markers) - Counter(doubtful)).elements())
        sections = _pair_markers(markers)
    # A word that was printed only once may also be out of turn because its node died in the section.
    counts = Counter(marker.spelling for marker in found)
    single = [marker for marker in select_by_name(found) if marker.spelling in out_of_turn and counts[marker.spelling] == 1]
    if single and find_overlaps(_pair_markers(markers + single)):
        ambiguous += single
    obstacle = (
        describe_ambiguous_marker(min(ambiguous), names) if ambiguous else _explain_coarse_entry(sections, markers, names)
    )
    shifted = [section._replace(start=section.start + shift, end=section.end + shift) for section in sections]
    return PrintedSections(shifted, markers, sorted(set(found).difference(markers)), obstacle, names)


def _find_competing_pairs(markers: Sequence[Marker]) -> list[Marker]:
    """Return the markers of the named pairs of which a node prints several, if the verdict depends on which one is the lock."""
    names = find_pair_names(markers)
    names_by_node = [{names.get(marker.prefix, "") for marker in own} for own in split_by_node(markers)]
    competing = {name for own in names_by_node if len(own - {""}) > 1 for name in own}
    by_name = defaultdict[str, list[Marker]](list)
    others: list[Marker] = []
    for marker in markers:
        name = names.get(marker.prefix, "")
        (by_name[name] if name in competing else others).append(marker)
    if all(find_overlaps(_pair_markers(pair + others)) for pair in by_name.values()):
        return []
    return [marker for pair in by_name.values() for marker in pair] if find_overlaps(_pair_markers(markers)) else []


def describe_ambiguous_marker(marker: Marker, names: NodeNames) -> str:
    """Say that a line may or may not belong to a critical section, and what to do about it."""
    return (
        f"{_quote_marker(marker, names)}, and it cannot be told whether {marker.spelling} marks its critical section. "
        "Print ENTER and LEAVE as words of their own, and only there"
    )


def _explain_coarse_entry(sections: Sequence[CriticalSection], markers: Sequence[Marker], names: NodeNames) -> str:
    """Quote an ENTER whose missing digits decide whether two sections overlap; "" if there is none."""
    if not any(section.has_left and section.uncertainty for section in sections):
        return ""
    overlaps = find_overlaps(section._replace(uncertainty=0) for section in sections if section.has_left)
    if not overlaps:
        return ""
    intruder = overlaps[0].intruder
    marker = next(each for each in markers if each[:3] == (intruder.start, "ENTER", intruder.node))
    quoted = _quote_marker(marker, names)
    return f"{quoted}, which may be before or after another node left. Print all times with the same digits"


def _quote_marker(marker: Marker, names: NodeNames) -> str:
    return f"{names.name(marker.node)} printed {_quote_line(marker.line)}"


def _quote_line(line: str) -> str:
    ending = "…" if len(line) > _MAX_QUOTED_CHARACTERS else ""
    return f"`{escape_text(line[:_MAX_QUOTED_CHARACTERS])}{ending}`"


def _pair_markers(markers: Sequence[Marker]) -> list[CriticalSection]:
    leave_step = measure_precision(markers, "LEAVE")
    return sorted(section for own in split_by_node(sorted(markers)) for section in _pair_own_markers(own, leave_step))


def _pair_own_markers(markers: Sequence[Marker], leave_step: int) -> Iterator[CriticalSection]:
    """Yield the sections of one node's markers, which are in the order of time. A moment is a time in their coarser unit.

    A section ends at the next moment that its node printed, or else at its own, if a LEAVE is left there. Later sections
    choose first: after `ENTER 1`, a crash, `ENTER 5` and `LEAVE 5`, the node was not inside from 1 to 5. Nor was it after
    `ENTER 1`, `LEAVE 1`, a garbled ENTER and `LEAVE 5`.
    """
    step = measure_common_precision(markers)
    enter_step = measure_precision(markers, "ENTER")
    uncertainty = enter_step - 1 if enter_step > leave_step else 0
    open_moments = _find_open_moments(markers, step)
    next_moments = dict(pairwise(sorted({marker.time // step for marker in markers})))
    leaves = defaultdict[int, list[int]](list)
    for marker in markers:
        if marker.word == "LEAVE":
            leaves[marker.time // step].append(marker.time)
    for start, word, node, resolution, *_ in reversed(markers):
        if word != "ENTER":
            continue
        moment = start // step
        later_leaves = leaves[next_moments.get(moment, moment)]
        if moment in open_moments and later_leaves:
            yield CriticalSection(start, max(start, later_leaves.pop(0)), node, uncertainty=uncertainty)
        elif leaves[moment]:
            yield CriticalSection(start, max(start, leaves[moment].pop()), node, uncertainty=uncertainty)
        else:
            yield CriticalSection(start, start, node, has_left=False, uncertainty=resolution - 1)


def _find_open_moments(markers: Sequence[Marker], step: int) -> set[int]:
    """Return each moment with an ENTER for which no LEAVE is left at that moment, if earlier sections choose first."""
    counts = Counter((marker.time // step, marker.word) for marker in markers)
    open_count = 0
    moments = set()
    for moment in sorted({moment for moment, _ in counts}):
        unused_leaves = max(0, counts[moment, "LEAVE"] - open_count)
        open_count = max(0, counts[moment, "ENTER"] - unused_leaves)
        if open_count:
            moments.add(moment)
    return moments


def _quote_rejected_line(lines: Iterable[str], word: str = "") -> str:
    """Return a sentence to append, which quotes the first line with `word` whose time cannot be read; "" if there is none."""
    for line in lines:
        if word in line and is_marker_without_time(line):
            return f". A node printed {_quote_line(line.strip())}, but the word needs a time such as 1797553545.915 after it"
    return ""


def explain_unusable_sections(sections: Sequence[CriticalSection], lines: Iterable[str]) -> str:
    """Say why the sections in these printed lines could not have overlapped, whatever the nodes did; "" if they could."""
    entered = {section.node for section in sections}
    if not entered and (quoted := _quote_rejected_line(lines)):
        return f"ENTER and LEAVE have no Unix time{quoted}"
    if not entered:
        return "needs ENTER and LEAVE lines, printed and flushed (docs/reference/node-contract.md)"
    if len(entered) == 1:
        return f"only one node at all printed ENTER{_quote_rejected_line(lines, 'ENTER')}"
    left = [section for section in sections if section.has_left]
    if len({section.node for section in left}) < 2:
        return f"the nodes print ENTER, but no LEAVE{_quote_rejected_line(lines, 'LEAVE')}"
    if len({section.node for section in left if section.end > section.start}) < 2:
        return "ENTER and LEAVE have the same time: print microseconds"
    return ""


def describe_nested_sections(markers: Iterable[Marker], names: NodeNames) -> str:
    """Say so if a node has printed LEAVE twice in a row, as replicas do whose sections overlap. Otherwise return "".

    `markers` are in the order of time. Equal times show no order, so they do not count.
    """
    for own in split_by_node(markers):
        for before, first, second in zip(own, own[1:], own[2:], strict=False):
            if first.word == second.word == "LEAVE" and before.time < first.time < second.time:
                name = names.name(first.node)
                return f"{name} printed LEAVE twice in a row, so two of its replicas may have been in the section at once"
    return ""


def find_overlaps(sections: Iterable[CriticalSection]) -> list[Overlap]:
    """Return an overlap for each section that began while another node was in its own, in the order of time.

    Equal times never count, because a coarse clock shows the same time before and after the lock has changed hands.
    Nor does an entry that may have been after the holder left.
    """
    overlaps = []
    current: list[CriticalSection] = []
    for section in sorted(sections):
        current = [other for other in current if other.end > section.start]
        others = [other for other in current if other.node != section.node]
        holders = [other for other in others if _enters_before_end(other, section) and _enters_before_end(section, other)]
        if holders:
            overlaps.append(Overlap(holders[0], section))
        current.append(section)
    return overlaps


def _enters_before_end(section: CriticalSection, other: CriticalSection) -> bool:
    return section.start + section.uncertainty < other.end
