"""The output of `votesync runs`: the list of runs, a run in detail, and the result of pruning."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from node_runtime.file_system import file_size
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.services import OUTPUT_FILE
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.prune import PruneCandidate
from votesync_cli.evidence.runs.recorded_services import list_recorded_services
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.runs.verdicts import RunVerdict, read_verdict
from votesync_cli.output.advice import format_command, format_command_line
from votesync_cli.output.escapes import escape_text
from votesync_cli.result import CommandResult, PagePart, Table, format_size
from votesync_cli.verify.decision import Conclusion
from votesync_cli.verify.finding import FAILURES

LARGE_TOTAL_BYTES = 2 * 1024**3  # if all runs together are larger, a note suggests pruning

# The keys of `run.json` that `runs --json` leaves out.
_INTERNAL_KEYS = frozenset(
    {"votesync", "format", "gathering", "histories", "size", "begins_at", "final", "dropped", "cut_logs", "copies", "lengths"}
    | {"began_empty", "position", "starts", "containers", "has_other_nodes", "has_failed_update"}
)


# The file of an open run and its services, as they are now; None if that is not known.
Look = Callable[[Run], tuple[Path, Sequence[ServiceState]] | None]


@dataclass(frozen=True, slots=True)
class RunSummary:
    """A run in the list; `size` is in bytes on the disk."""

    run: Run
    verdict: RunVerdict
    size: int
    latest: bool
    is_outdated: bool = False  # something has happened since the last result, or may have

    @classmethod
    def from_run(cls, run: Run, newest: Run | None, look: Look) -> RunSummary:
        """Read the verdict and the size of a run from its directory. Raises: OSError."""
        verdict = read_verdict(run.path)
        file = run.path / OUTPUT_FILE
        is_current = verdict.is_current(run.path, file, min(run.size or 0, file_size(file)), list_recorded_services(run))
        if verdict.conclusion and run.state == "open" and (present := look(run)):
            file, services = present
            is_current = verdict.is_current(run.path, file, file_size(file), services)
        is_latest = newest is not None and run.name == newest.name
        return cls(run, verdict, store.disk_size(run.path), is_latest, verdict.conclusion is not None and not is_current)

    @property
    def conclusion(self) -> Conclusion | None:
        """The last result, if it still holds."""
        return None if self.is_outdated else self.verdict.conclusion

    def cells(self) -> tuple[str, ...]:
        """Return the row of this run."""
        run = self.run
        messages = "-" if run.messages is None else f"{run.messages:,}"
        state = f"{run.state}*" if run.missing else run.state
        no_result = "outdated" if self.is_outdated else "-"
        result = self.conclusion.result if self.conclusion else no_result
        return (run.name, run.project, str(run.nodes), run.engine, state, messages, result, format_size(self.size))

    def to_json(self) -> dict[str, Any]:
        """Return the run as `runs --json` prints it."""
        facts = {key: value for key, value in self.run.to_json().items() if key not in _INTERNAL_KEYS}
        words = {"verdict": self.conclusion and self.conclusion.result, "reason": self.conclusion and self.conclusion.reason}
        return {
            **facts,
            "state": self.run.state,
            **words,
            "is_outdated": self.is_outdated,
            "bytes": self.size,
            "latest": self.latest,
        }


def size_notice(directory: Path, limit: int = LARGE_TOTAL_BYTES) -> str:
    """Return a note on how to prune the recorded runs if they have grown large, or else ""."""
    runs = store.all_runs(directory)
    size = sum(store.disk_size(run.path) for run in runs)
    if size < limit or len(runs) < 2:
        return ""
    return (
        f"The {len(runs):,} recorded runs take {format_size(size)}. To see which could be removed, run"
        f" {format_command(f'runs prune --keep {min(len(runs) // 2, 5)}')}; add --yes to remove them."
    )


def run_listing(directory: str, rows: Sequence[RunSummary]) -> CommandResult:
    """Return a row for each run, oldest first, and notes on incomplete runs and on `latest`."""
    if not rows:
        how = f"{format_command('up')} starts one, and {format_command('down')} records it."
        return CommandResult((f"No runs are recorded in {directory}. {how}",), ())
    notes = []
    if any(row.run.missing for row in rows):
        notes.append(f"* incomplete: see {format_command('runs show RUN')}")
    if any(row.is_outdated for row in rows):
        notes.append(
            f"outdated: the run has changed since its last check. {format_command('verify --run RUN')} checks it again."
        )
    notes += [f"`latest` refers to run {row.run.name}." for row in rows[:-1] if row.latest]
    columns = ("run", "project", "nodes", "engine", "state", "messages", "verdict", "size")
    table = Table(columns, tuple(row.cells() for row in rows), frozenset({"nodes", "messages", "size"}))
    return CommandResult((table, *notes), [row.to_json() for row in rows])


def run_details(
    summary: RunSummary,
    settings: Mapping[str, Any],
    actions: Sequence[Mapping[str, Any]],
    files: Sequence[tuple[str, int]],
    run_argument: str,
) -> CommandResult:
    """Describe one run: its cluster, its verdicts, the manual actions, its files (name, bytes), and what to try next.

    `run_argument` is what `--run` takes for this run.
    """
    run = summary.run
    verdict = summary.verdict
    head = f"Run {run.name} of project {run.project}: {run.nodes} nodes and {run.clients} clients on the {run.engine} engine."
    facts = [*_run_facts(run), *_up_option_facts(settings)]
    facts.append(("verdict", _describe_verdict(summary)))
    facts += [(name, escape_text(text)) for name, text in _verdict_facts(verdict)]  # an archive may be anybody's
    facts += [("user action", f"{action.get('verb')} {action.get('what')}") for action in actions]
    evidence = Table(("evidence", "files", "bytes"), tuple(_evidence_rows(files)), frozenset({"files", "bytes"}))
    page: list[PagePart] = [
        head,
        Table(("", ""), tuple(facts)),
        *(f"Not recorded: {what}." for what in run.missing),
        "",
        evidence,
    ]
    if run.kept is not None:
        page.append("Next:")
        for command in ("explain 2", "timeline", "tail", "verify"):
            page.append("  " + format_command_line(f"{command} --run {run_argument}"))
    sizes = [{"name": name, "bytes": size} for name, size in files]
    return CommandResult(
        page, [summary.to_json() | {"settings": settings, "verdicts": verdict.to_json(), "deeds": actions, "files": sizes}]
    )


_STATE_DESCRIPTIONS = {
    "open": "open: its cluster still exists",
    "kept": "kept: its cluster was removed and its evidence recorded",
    "half": "half: recording was interrupted, so the files may be inconsistent",
    "dropped": "dropped: its cluster was removed without recording evidence",
    "lost": "lost: its cluster disappeared without `down`, so nothing was recorded",
}


def _run_facts(run: Run) -> Iterator[tuple[str, str]]:
    yield "state", _STATE_DESCRIPTIONS[run.state]
    for name, moment in (("started", run.started), ("recorded", run.kept), ("ended", run.ended)):
        if moment is not None:
            remark = " (the clock was set back)" if moment < run.started else ""
            yield name, f"{store.iso_time(moment)}{remark}"
    if run.continues:
        yield "continues", f"the output.txt of run {run.continues}"
    if run.declared_file:
        yield "file", f"{run.declared_file}, recorded as {OUTPUT_FILE}"
    if run.messages is not None:
        yield "messages", f"{run.messages:,} in {run.rounds or 0:,} rounds"


def _up_option_facts(settings: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    options = settings.get("asked")
    if isinstance(options, dict) and options:
        yield "up options", ", ".join(f"{name}={value}" for name, value in options.items())


def _describe_verdict(summary: RunSummary) -> str:
    verdict = summary.verdict
    if verdict.conclusion is None:
        return f"none: run {format_command('verify')}"
    text = f"{verdict.conclusion.result}, by {verdict.by} at {verdict.at}"
    return f"outdated: the run has changed since it was {text}" if summary.is_outdated else text


def _verdict_facts(verdict: RunVerdict) -> Iterator[tuple[str, str]]:
    if verdict.conclusion:
        yield "reason", verdict.conclusion.sentence
    rules = [row for row in verdict.verify if "rule" in row]
    for status in ("FAIL", "PASS", "NOT CHECKED"):
        names = [str(row["rule"]) for row in rules if row.get("status") == status]
        if names:
            yield status, ", ".join(names)
    last = next((row for row in verdict.chaos if "seed" in row), None)
    if last is not None:
        yield "chaos", f"{last.get('verdict')}: seed {last['seed']}, {last.get('faults')} faults in {last.get('seconds')} s"
    findings = (finding for test in verdict.read_facts().tests for finding in test.findings)
    yield from (("chaos found", finding.text) for finding in findings if finding.answer in FAILURES)


def _evidence_rows(files: Sequence[tuple[str, int]]) -> Iterator[tuple[str, ...]]:
    """Return a row for each directory and each top-level file, with its number of files and bytes."""
    sizes: dict[str, list[int]] = {}
    for name, size in files:
        kind, slash, _ = name.partition("/")
        sizes.setdefault(kind + slash, []).append(size)
    return ((kind, f"{len(of_kind):,}", f"{sum(of_kind):,}") for kind, of_kind in sizes.items())


def prune_result(candidates: Sequence[PruneCandidate], total: int, *, done: bool) -> CommandResult:
    """Return a line for each candidate among the `total` runs: removed, to be removed (`done` is False), or kept and why."""
    action = "Removed" if done else "Would remove"
    lines = []
    rows = []
    for candidate in candidates:
        name = candidate.run.name
        if candidate.will_be_removed:
            lines.append(f"{action} {name} ({format_size(candidate.size)})")
        else:
            lines.append(f"Keeping {name}: {candidate.keep_reason}")
        is_removed = candidate.will_be_removed and done
        rows.append(
            {
                "run": name,
                "goes": candidate.will_be_removed,
                "removed": is_removed,
                "why": candidate.keep_reason,
                "bytes": candidate.size,
            }
        )
    sizes = [candidate.size for candidate in candidates if candidate.will_be_removed]
    summary = f"{action} {len(sizes)} of {total} runs, {format_size(sum(sizes))}."
    if sizes and not done:
        summary += " Run the command again with --yes to remove them."
    return CommandResult([*lines, summary], rows)
