"""Says what in a file is older than the last start of the nodes, whose program may have been edited since."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime

from votesync_cli.advice import format_command
from votesync_cli.cluster.deploy.edited_scripts import describe_edited_script
from votesync_cli.cluster.engines.base import ACTIVE_STATES
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.runs.file_copies import describe_old_file
from votesync_cli.evidence.runs.starts import advise_on_sending
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.verdict import Report, Verdict


def describe_earlier_violations(report: Report, run_evidence: RunEvidence, evidence: Evidence) -> list[str]:
    """Return a note for each rule whose first violation is from an earlier start, and how to start over. Raises: OSError."""
    if run_evidence.node_kind.is_built_in:
        return []
    notes = list(_describe_rules(report, run_evidence, evidence))
    if notes and evidence.is_project:
        commands = _format_fresh_start(run_evidence)
        notes.append(f"Each start continues the file. To check only the current program, start over with {commands}.")
    return notes


def _describe_rules(report: Report, run_evidence: RunEvidence, evidence: Evidence) -> Iterator[str]:
    run = run_evidence.run or next(reversed(run_evidence.earlier_runs), None)
    starts = [each.started_at for each in run_evidence.services if each.role == "node" and each.started_at]
    started_at = min(starts, default=run.started.timestamp() if run else 0.0)
    for verdict in report.failed:
        if verdict.rule == "one-writer" and evidence.sections is not None:
            overlaps = find_overlaps(evidence.sections.sections)
            recent = sum(overlap.intruder.start >= started_at * 1e6 for overlap in overlaps)
            if recent < min(len(overlaps), verdict.violations):
                since = f"Since the nodes were started at {datetime.fromtimestamp(started_at).astimezone():%H:%M:%S}"
                yield f"The first overlap is from an earlier start. {since}, they have had {recent or 'none'}."
        elif verdict.rule != "complete" and 0 < _find_last_line(verdict) < run_evidence.file_history.find_first_new_line():
            yield f"The first violation of {verdict.rule} is in lines from an earlier start."


def _find_last_line(verdict: Verdict) -> int:
    """Return the last line of a rule's first violation; 0 if none of its lines is in the file."""
    places = verdict.counterexample.places if verdict.counterexample else ()
    return max((place.lines[-1] for place in places if place.line and not place.source), default=0)


def describe_lost_beginning(run_evidence: RunEvidence) -> list[str]:
    """Return where the old file is, if it was emptied after the last start, or is still empty. Raises: OSError."""
    project = run_evidence.project
    runs = run_evidence.file_history.runs
    if project is None or project.node_kind.is_built_in or not runs or not runs[-1].starts:
        return []
    start = runs[-1].starts[-1]
    copy = project.paths.root / start.old_file
    is_lost = copy.is_file() and not (run_evidence.size and start.is_in(run_evidence.file))
    return [describe_old_file(run_evidence.file, copy)] if is_lost else []


def describe_idle_nodes(report: Report, run_evidence: RunEvidence, *, can_advise: bool) -> str:
    """Return `Report.caveat`: which nodes have written none of the file, and how to test them. Raises: OSError."""
    starts = run_evidence.file_history.list_idle_starts()
    replaced = list(dict.fromkeys(name for start in starts for name in start.replaced))
    project = run_evidence.project
    may_be_edited = not run_evidence.node_kind.is_built_in or (project is not None and project.source_dir is not None)
    if report.unchecked_bytes or (report.failed and not may_be_edited):
        return ""
    if project and can_advise and (edit_note := describe_edited_script(project, run_evidence.services)):
        return edit_note
    if any(not start.keeps_nodes for start in starts):
        nodes = "The nodes that run now" if run_evidence.is_growing else "The nodes that were started last"
        sentence = f"{nodes} have written none of the file."
    elif replaced and may_be_edited:
        sentence = f"Nothing has been written since {', '.join(replaced)} {'were' if replaced[1:] else 'was'} replaced."
    elif may_be_edited and _is_older_than_nodes(run_evidence):
        sentence = "The file was last changed before these nodes were started, so it may be from an earlier run."
    else:
        return ""
    # An operator of the installed node has no code to test, and wants no test messages in a permanent log.
    if project is None or not (can_advise and may_be_edited and run_evidence.is_growing):
        return sentence
    if report.failed:  # new lines would not take the place of the wrong ones
        return f"{sentence} To test the current code, run {_format_fresh_start(run_evidence)}."
    if any(each.role == "client" and each.state in ACTIVE_STATES for each in run_evidence.services):
        return f"{sentence} Clients are still running; {format_command('wait')} waits for them."
    return f"{sentence} To test the current code, {advise_on_sending(project)}."


def _is_older_than_nodes(run_evidence: RunEvidence) -> bool:
    """Return whether the clocks suggest a start that is not recorded, as by Compose."""
    if not (run_evidence.size and run_evidence.is_growing and run_evidence.is_original):
        return False
    changed_at = run_evidence.file.stat().st_mtime
    nodes = [each for each in run_evidence.services if each.role == "node"]
    return all(changed_at < (node.started_at or 0) and not node.restarts for node in nodes)


def _format_fresh_start(run_evidence: RunEvidence) -> str:
    """Return the commands that start over. `down` forgets the engine."""
    is_local = run_evidence.engine is not None and run_evidence.engine.name == "local"
    return f"{format_command('down')} and {format_command('up --fresh --engine local' if is_local else 'up --fresh')}"
