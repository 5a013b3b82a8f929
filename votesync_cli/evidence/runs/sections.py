"""Reads the critical sections that nodes of the user's have printed during a run, for the checker."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import chain
from pathlib import PurePath

from votesync_cli.advice import format_command
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.cluster.engines.selection import find_capabilities
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.runs.earlier_runs import has_written, list_own_logs
from votesync_cli.evidence.runs.evidence import RunEvidence
from votesync_cli.evidence.runs.file_start import find_file_start
from votesync_cli.evidence.runs.logs import ClusterLogs, LogFiles
from votesync_cli.evidence.votelog.sections import (
    CriticalSection,
    Overlap,
    explain_unusable_sections,
    find_overlaps,
    is_marker_without_time,
    read_sections,
)
from votesync_cli.verify.rules_sections import PrintedSections
from votesync_cli.verify.verdict import Counterexample, Place

_OVERLAP_HINT = "A node may print ENTER only after it has got the permission, and has to print LEAVE before it passes that on."


def read_printed_sections(run_evidence: RunEvidence) -> PrintedSections:
    """Read what the nodes printed in this run and in the earlier runs of its file, and find the overlaps. Raises: OSError."""
    if not _has_one_clock(run_evidence):
        return PrintedSections(obstacle="the nodes may have run on several machines, whose clocks cannot be compared")
    # Sections name no bytes of the file. If it was deleted and Compose has written a new one, only its content shows that.
    runs = [run for run in run_evidence.earlier_runs if has_written(run, run_evidence.file, run.begins_at)]
    earlier_logs = [LogFiles(list_own_logs(run)) for run in runs]
    try:
        markers = [_select_markers(logs.lines_by_time()) for logs in (*earlier_logs, run_evidence.logs)]
    except VotesyncError as error:
        return PrintedSections(obstacle=error.message.removesuffix("."))
    # A node that kept running is in the logs of several runs. The latest of them may have the LEAVE that the others lack.
    by_entry: dict[tuple[int, int], CriticalSection] = {}
    has_marker_without_time = False
    for node, lines in chain.from_iterable(by_node.items() for by_node in markers):
        by_entry |= {(node, section.start): section for section in read_sections(node, lines)}
        has_marker_without_time |= any(map(is_marker_without_time, lines))
    sections = list(by_entry.values())
    if overlaps := find_overlaps(sections):
        return _judge_overlaps(overlaps, len(sections), find_file_start(run_evidence.file, run_evidence.history_lines()))
    if not sections and isinstance(run_evidence.logs, ClusterLogs) and not (run_evidence.logs.nodes or earlier_logs):
        remedy = f"Check before they are removed, or remove them with {format_command('down')}, which records what they printed"
        return PrintedSections(obstacle=f"the nodes are gone, and no recorded run has this file. {remedy}")
    return PrintedSections(len(sections), obstacle=explain_unusable_sections(sections, has_marker_without_time))


def _judge_overlaps(overlaps: Sequence[Overlap], total: int, file_start: int | None) -> PrintedSections:
    """Count the overlaps since the file began. Nodes keep their logs when it is deleted, so earlier ones prove nothing."""
    if own := [overlap for overlap in overlaps if file_start is not None and overlap.intruder.start >= file_start]:
        return PrintedSections(total, len(own), _describe_overlap(own[0]))
    if file_start is None:
        reason = "neither a client's history nor a Unix timestamp says when its first message was sent"
    else:
        reason = "that was before its first message was sent"
    last = _describe_overlap(overlaps[-1]).what
    return PrintedSections(total, obstacle=f"{last}, but it cannot be told whether that concerns this file: {reason}")


def _has_one_clock(run_evidence: RunEvidence) -> bool:
    """Return whether it is known that all nodes ran on one machine."""
    if run_evidence.overrides.votes:
        return False
    is_known = run_evidence.is_original if run_evidence.is_live else run_evidence.run is not None
    runs = filter(None, (run_evidence.run, *run_evidence.earlier_runs))
    return is_known and not any(find_capabilities(run.engine).has_remote_files for run in runs)


def _select_markers(log_lines: Iterator[LogLine]) -> dict[int, list[str]]:
    """Return each node's lines that have the word ENTER or LEAVE."""
    by_node = defaultdict[int, list[str]](list)
    for log_line in log_lines:
        if "ENTER" not in log_line.line and "LEAVE" not in log_line.line:
            continue
        node = parse_node_service_name(PurePath(log_line.service).stem)  # a recorded run gives the path of the log
        if node is not None:
            by_node[node].append(log_line.line)
    return by_node


def _describe_overlap(overlap: Overlap) -> Counterexample:
    moment = datetime.fromtimestamp(overlap.intruder.start / 1e6).astimezone()
    return Counterexample(f"at {moment:%H:%M:%S}, {overlap.text}", _quote_markers(overlap), hint=_OVERLAP_HINT)


def _quote_markers(sections: Sequence[CriticalSection]) -> tuple[Place, ...]:
    """Return the ENTER and LEAVE lines of these sections in the order of time, with their times in seconds."""
    markers = [(section.start, "ENTER", section.node) for section in sections]
    markers += [(section.end, "LEAVE", section.node) for section in sections if section.has_left]
    return tuple(Place(0, f"{word} {time / 1e6:.6f}", f"node {node}") for time, word, node in sorted(markers))
