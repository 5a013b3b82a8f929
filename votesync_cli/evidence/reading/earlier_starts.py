"""Says what in a file is older than the last start of the nodes, whose program may have been edited since."""

from itertools import takewhile
from pathlib import Path

from votesync_cli.cluster.deploy.edited_scripts import describe_edited_script
from votesync_cli.cluster.deploy.exits import has_failure
from votesync_cli.cluster.project.file_set import advise_on_putting_back
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.file_copies import describe_old_file
from votesync_cli.evidence.runs.recorded_services import has_other_nodes
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.support.printed_errors import escape_for_terminal
from votesync_cli.verify.readers.quoting import count_lines
from votesync_cli.verify.readers.reader import BlockBatch, read_blocks
from votesync_cli.verify.rules.check import Evidence
from votesync_cli.verify.verdict import CheckedFile, Verdict

_WAS_EMPTY = "It was empty before, too. If an earlier --fresh has emptied it, put it back from a folder `old-…` in `.votesync`."


def describe_older_lines(report: CheckedFile, run_evidence: RunEvidence, evidence: Evidence) -> str:
    """Return a sentence if a violation or a part of the file is from an earlier start, or may be. Raises: OSError."""
    if rules := [verdict.rule for verdict in report.failed if _has_older_line(verdict, run_evidence, evidence)]:
        return f"The first violation of {', '.join(rules)} involves lines from an earlier start."
    if report.size and _has_unrecorded_start(run_evidence):
        return "The last start was not by votesync, or the file was edited, so lines may be from an earlier start."
    first_new = run_evidence.file_history.find_first_new_line()
    return f"The lines before line {first_new} are from an earlier start." if first_new > 1 else ""


def count_earlier_entries(run_evidence: RunEvidence, *, as_lines: bool) -> int:
    """Return how many of the file's messages or lines it had when the run began. Raises: OSError."""
    history = run_evidence.file_history
    if not (history.parts and run_evidence.file.is_file()):
        return 0
    last = history.parts[-1]
    size = last.start
    if not run_evidence.node_kind.is_built_in and last.run and last.run.starts:  # a new file may resemble the old one
        first = last.run.starts[0]
        size = first.size if first.is_in(run_evidence.file) and all(start.size for start in last.run.starts) else 0
    elif history.is_edited and not run_evidence.node_kind.is_built_in:
        size = 0
    with run_evidence.file.open("rb") as file:
        if as_lines or not size:
            return count_lines(file, size)
        return sum(len(item) for item in read_blocks(file, size) if isinstance(item, BlockBatch))


def find_last_start(run_evidence: RunEvidence) -> float:
    """Return when the nodes were last started, as a Unix time; 0 if that is not known."""
    run = run_evidence.run or next(reversed(run_evidence.earlier_runs), None)
    starts = [each.commanded_at for each in run_evidence.services if each.role == "node"]
    return min(filter(None, starts), default=run.started.timestamp() if run else 0.0)


def _has_older_line(verdict: Verdict, run_evidence: RunEvidence, evidence: Evidence) -> bool:
    """Return whether any line of a rule's first violation was written or printed before the last start."""
    history = run_evidence.file_history
    run = run_evidence.run or next(reversed(run_evidence.earlier_runs), None)
    if verdict.rule == "one-writer" and evidence.sections and (overlaps := find_overlaps(evidence.sections.sections)):
        return overlaps[-verdict.violations :][0].intruder.start < evidence.nodes_started_at * 1e6
    first_new = history.find_first_new_line()
    if run and sum(start.starts_clients for start in run.starts) > 1:  # the edit may have been in the client
        first_new = max([first_new, *(line for line, _ in history.locate_starts())])
    places = verdict.counterexample.places if verdict.counterexample else ()
    return any(0 < place.line < first_new for place in places if not place.source)


def _has_unrecorded_start(run_evidence: RunEvidence) -> bool:
    """Return whether services were started without a record of where the file ended then, as by Compose."""
    parts = run_evidence.file_history.parts
    if not parts:
        return False
    run = parts[-1].run
    if run is None or not (run.began_empty or run.begins_at or run.starts) or has_other_nodes(run, run_evidence.services):
        return True
    return any(life.is_last and life.service.commanded_at and not life.is_ours for life in run_evidence.read_lives())


def advise_on_emptied_file(project: ComposeProject | None, old_file: Path | None, *, has_content: bool) -> str:
    """Return how to undo the --fresh that has emptied a declared file, whose content the nodes may need; otherwise ""."""
    if old_file is None:
        return "" if has_content else _WAS_EMPTY
    return advise_on_putting_back(project, old_file) if project else "Put the old content of the file back."


def advise_on_fresh_start(run_evidence: RunEvidence) -> str:
    """Return the same if the run has begun with such a --fresh. Raises: OSError."""
    run = run_evidence.run or run_evidence.last_run
    if not (run and run.starts and run_evidence.has_declared_file and run_evidence.file.exists()):
        return ""
    if not store.read_json(run.path / store.SETTINGS).get("asked", {}).get("fresh"):
        return ""
    old_file = run.path.parent.parent / run.starts[0].old_file if run.starts[0].old_file else None
    return advise_on_emptied_file(run_evidence.project, old_file, has_content=bool(run_evidence.size))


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


def describe_failed_start(run_evidence: RunEvidence) -> str:
    """Return a sentence if the user's current code could not be started, so that the file is older. Raises: OSError."""
    project = run_evidence.project
    if project is None or project.node_kind.is_built_in:
        return ""
    if not run_evidence.is_growing and run_evidence.rollback_log and has_failure(run_evidence.rollback_log):
        is_old = run_evidence.size and all(part.run and not part.is_edited for part in run_evidence.file_history.parts)
        origin = ", and the file is from an earlier start" if is_old else ""
        return f"The last start has failed and was rolled back{origin}. Fix the cause of that failure first."
    runs = run_evidence.file_history.runs
    if runs and runs[-1].has_failed_update and not _has_unrecorded_start(run_evidence):
        return "The last start failed before any new code ran, so this is the run before it. Fix that failure first."
    return ""


def quote_failed_start(run_evidence: RunEvidence) -> tuple[tuple[str, str], ...]:
    """Return the error of a start that was rolled back, with its traceback, which only that log has. Raises: OSError."""
    log = run_evidence.rollback_log
    if not (log and has_failure(log)):
        return ()
    with log.open(encoding="utf-8", errors="replace") as file:
        lines = next(file), *takewhile(lambda line: line.startswith(" "), file)
    return tuple(("", escape_for_terminal(line.rstrip())) for line in lines)


def describe_untested_code(report: CheckedFile, run_evidence: RunEvidence) -> str:
    """Return a sentence if the nodes' current code has written none of the file, or may not have. Raises: OSError."""
    starts = run_evidence.file_history.list_idle_starts()
    replaced = list(dict.fromkeys(name for start in starts for name in start.replaced))
    project = run_evidence.project
    may_be_edited = not run_evidence.node_kind.is_built_in or (project is not None and project.source_dir is not None)
    if report.unchecked_bytes or (report.failed and not may_be_edited):
        return ""
    if failed_start := describe_failed_start(run_evidence):
        return failed_start
    if run_evidence.rollback_log and not run_evidence.is_growing:
        return "The last start was rolled back."
    if project and (edit_note := describe_edited_script(project, run_evidence.services)):
        return edit_note
    if any(not start.keeps_nodes for start in starts):
        nodes = "The nodes that run now" if run_evidence.is_growing else "The nodes that were started last"
        return f"{nodes} have written none of the file."
    if replaced and may_be_edited:
        return f"Nothing has been written since {', '.join(replaced)} {'were' if replaced[1:] else 'was'} replaced."
    if may_be_edited and _is_older_than_nodes(run_evidence):
        return "The file was last changed before these nodes were started, so it may be from an earlier run."
    return ""


def _is_older_than_nodes(run_evidence: RunEvidence) -> bool:
    """Return whether the clocks suggest a start that is not recorded, as by Compose."""
    if not (run_evidence.size and run_evidence.is_growing and run_evidence.is_original):
        return False
    changed_at = run_evidence.file.stat().st_mtime
    nodes = [each for each in run_evidence.services if each.role == "node"]
    return all(changed_at < node.commanded_at for node in nodes)
