"""Reads the critical sections that nodes of the user's have printed during a run, for the checker."""

from collections.abc import Sequence
from itertools import chain

from votesync_cli.cluster.engines.selection import REMOTE_ENGINES
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.earlier_runs import has_written, list_own_logs
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.runs.logs import ClusterLogs, LogFiles, group_by_node
from votesync_cli.evidence.runs.store import Run
from votesync_cli.output.advice import format_command
from votesync_cli.sections.markers import has_marker_word
from votesync_cli.sections.reader import PrintedSections, describe_nested_sections, explain_unusable_sections, read_sections


def read_printed_sections(run_evidence: RunEvidence) -> PrintedSections:
    """Read what the nodes printed in this run and in the earlier runs of its file. Raises: OSError."""
    if not _has_one_clock(run_evidence):
        return PrintedSections(obstacle="the nodes may have run on several machines, whose clocks cannot be compared")
    # Sections name no bytes of the file. If it was deleted and Compose has written a new one, only its content shows that.
    starts = {part.run.name: part.start for part in run_evidence.file_history.parts if part.run}
    known = [run for run in run_evidence.earlier_runs if run.name in starts]
    runs = [run for run in known if has_written(run, run_evidence.file, starts[run.name])]
    return _read_with_runs(run_evidence, runs)


def _read_with_runs(run_evidence: RunEvidence, runs: Sequence[Run]) -> PrintedSections:
    """Read what the nodes printed in this run and in those earlier ones."""
    earlier_logs = [LogFiles(list_own_logs(run)) for run in runs]
    try:
        outputs = [_select_marker_lines(logs) for logs in (*earlier_logs, run_evidence.logs)]
    except VotesyncError as error:
        return PrintedSections(obstacle=error.message.removesuffix("."))
    readings = [read_sections(by_node.items(), names=run_evidence.node_names) for by_node in outputs]
    # A node that kept running is in the logs of several runs. The latest of them may have the LEAVE that the others lack.
    by_entry = {(section.node, section.start): section for reading in readings for section in reading.sections}
    sections = sorted(by_entry.values())
    if not sections and isinstance(run_evidence.logs, ClusterLogs) and not (run_evidence.logs.nodes or earlier_logs):
        if run_evidence.rollback_log:
            return PrintedSections(obstacle="the nodes were removed when their start failed")
        return PrintedSections(obstacle=_explain_missing_nodes(run_evidence.logs.engine_name))
    lines = [line for by_node in outputs for line in chain.from_iterable(by_node.values())]
    ambiguity = next((reading.obstacle for reading in readings if reading.obstacle), "")
    if run_evidence.has_declared_file and not ambiguity:  # only then can a node have replicas, whose lines are merged
        ambiguity = max(describe_nested_sections(reading.markers, run_evidence.node_names) for reading in readings)
    obstacle = ambiguity or (explain_unusable_sections(sections, lines) if lines else "")
    markers = sorted(marker for reading in readings for marker in reading.markers)
    ignored = sorted(marker for reading in readings for marker in reading.ignored)
    return PrintedSections(sections, markers, ignored, obstacle, run_evidence.node_names)


def _explain_missing_nodes(engine: str) -> str:
    """Return why there is no output to read. The local engine is also chosen if Docker, which may have the nodes, is denied."""
    if engine == "local":
        return "the local engine has no nodes, and no recorded run has this file. If they are on Docker, add --engine docker"
    remedy = f"Check before they are removed, or remove them with {format_command('down')}, which records what they printed"
    return f"the nodes are gone, and no recorded run has this file. {remedy}"


def _has_one_clock(run_evidence: RunEvidence) -> bool:
    """Return whether it is known that all nodes ran on one machine."""
    if run_evidence.overrides.votes:
        return False
    is_known = run_evidence.is_original if run_evidence.is_live else run_evidence.run is not None
    runs = filter(None, (run_evidence.run, *run_evidence.earlier_runs))
    return is_known and not any(run.engine in REMOTE_ENGINES for run in runs)


def _select_marker_lines(logs: LogFiles | ClusterLogs) -> dict[int, list[str]]:
    """Return each node's lines that have the word ENTER or LEAVE."""
    return group_by_node(each for each in logs.lines_by_time() if has_marker_word(each.line))
