"""Says which violations are older than the last start of the user's nodes, whose program may have been corrected since."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from itertools import islice

from votesync_cli.advice import format_command
from votesync_cli.evidence.reading.earlier_runs import has_inherited
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.verdict import Report, Verdict


def describe_earlier_violations(report: Report, run_evidence: RunEvidence, evidence: Evidence) -> list[str]:
    """Return a note for each rule whose first violation is from an earlier start, and how to start over. Raises: OSError."""
    if run_evidence.node_kind.is_built_in:
        return []
    notes = list(_describe_rules(report, run_evidence, evidence))
    if notes and evidence.is_project:
        commands = f"{format_command('down')} and {format_command('up --fresh')}"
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
        elif run and verdict.rule != "complete":
            end = _find_end_of_violation(verdict, run_evidence)
            if has_inherited(run, run_evidence.file, end):
                yield f"The first violation of {verdict.rule} is in lines from an earlier start."


def _find_end_of_violation(verdict: Verdict, run_evidence: RunEvidence) -> int:
    """Return the offset at which the lines of a rule's first violation end; 0 if none of them is in the file."""
    places = verdict.counterexample.places if verdict.counterexample else ()
    last_line = max((place.lines[-1] for place in places if place.line and not place.source), default=0)
    return sum(map(len, islice(run_evidence.file_lines(), last_line)))
