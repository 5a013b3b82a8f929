"""The output of `votesync runs`: the list of runs, a run in detail, and the result of pruning."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from votesync_cli.project.services import OUTPUT
from votesync_cli.result import Answer, Part, Table
from votesync_cli.runs import store
from votesync_cli.runs.prune import PruneCandidate
from votesync_cli.runs.store import Run

LARGE = 2 * 1024**3  # bytes of all runs, from which on the user is told about them

# Of use to votesync only.
_INTERNAL = frozenset(
    {"votesync", "format", "gathering", "histories", "size", "begins_at", "final", "dropped", "cut_logs", "copies", "lengths"}
)


def size_text(size: int) -> str:
    """`812 B`, `1.2 MB`: powers of 1000."""
    amount, unit = float(size), "B"
    for unit in ("B", "kB", "MB", "GB"):
        if amount < 999.5 or unit == "GB":
            break
        amount /= 1000
    return f"{amount:.0f} {unit}" if unit == "B" or amount >= 99.95 else f"{amount:.1f} {unit}"


@dataclass(frozen=True, slots=True)
class Listed:
    """A run in the list; `verdict` is PASS, FAIL, INCONCLUSIVE or empty, `size` is in bytes on the disk."""

    run: Run
    verdict: str
    size: int
    latest: bool

    @classmethod
    def of(cls, run: Run, newest: Run | None) -> Listed:
        """Look at its files."""
        verdict = str(store.verdict_of(run.path).get("verdict") or "")
        return cls(run, verdict, store.disk_size(run.path), newest is not None and run.name == newest.name)

    def cells(self) -> tuple[str, ...]:
        """The row of this run."""
        run = self.run
        messages = "-" if run.messages is None else f"{run.messages:,}"
        state = f"{run.state}*" if run.missing else run.state
        return (run.name, run.project, str(run.nodes), run.engine, state, messages, self.verdict or "-", size_text(self.size))

    def to_json(self) -> dict[str, Any]:
        """The same for programs."""
        facts = {key: value for key, value in self.run.to_json().items() if key not in _INTERNAL}
        return {**facts, "state": self.run.state, "verdict": self.verdict or None, "bytes": self.size, "latest": self.latest}


def size_notice(directory: Path, limit: int = LARGE) -> str:
    """Say that the recorded runs have grown large, and how to prune them; empty if they have not."""
    runs = store.all_runs(directory)
    size = sum(store.disk_size(run.path) for run in runs)
    if size < limit or len(runs) < 2:
        return ""
    return (
        f"The {len(runs):,} recorded runs take {size_text(size)}. To see which could be removed, run"
        f" `votesync runs prune --keep {min(len(runs) // 2, 5)}`; add --yes to remove them."
    )


def run_listing(place: str, rows: Sequence[Listed]) -> Answer:
    """A row for each run, oldest first, and an explanation of the marks."""
    if not rows:
        return Answer((f"No runs are recorded in {place}. `votesync up` starts one, and `votesync down` records it.",), ())
    more = ["* incomplete: see `votesync runs show RUN`"] if any(row.run.missing for row in rows) else []
    more += [f"latest is {row.run.name}." for row in rows[:-1] if row.latest]
    columns = ("run", "project", "nodes", "engine", "state", "messages", "verdict", "size")
    table = Table(columns, tuple(row.cells() for row in rows), frozenset({"nodes", "messages", "size"}))
    return Answer((table, *more), [row.to_json() for row in rows])


def details(
    listed: Listed,
    settings: Mapping[str, Any],
    verdict: Mapping[str, Any],
    deeds: Sequence[Mapping[str, Any]],
    files: Sequence[tuple[str, int]],
    word: str,
) -> Answer:
    """One run: what it was, what was said of it and done to it, its files (name, bytes), and what to do next.

    `word` is what `--run` takes for this run.
    """
    run = listed.run
    head = f"Run {run.name} of project {run.project}: {run.nodes} nodes and {run.clients} clients on the {run.engine} engine."
    facts = [*_facts(run), *_asked(settings), ("verdict", _verdict(verdict, dict(files).get(OUTPUT))), *_judgements(verdict)]
    facts += [("manual", f"{deed.get('verb')} {deed.get('what')}") for deed in deeds]
    kinds = Table(("evidence", "files", "bytes"), tuple(_kinds(files)), frozenset({"files", "bytes"}))
    page: list[Part] = [head, Table(("", ""), tuple(facts)), *(f"Not recorded: {what}." for what in run.missing), "", kinds]
    if run.kept is not None:
        page += ["Next:", *(f"  votesync {verb} --run {word}" for verb in ("explain 2", "timeline", "tail", "verify"))]
    sizes = [{"name": name, "bytes": size} for name, size in files]
    return Answer(page, [listed.to_json() | {"settings": settings, "verdicts": verdict, "deeds": deeds, "files": sizes}])


_STATES = {
    "open": "open: its cluster still exists",
    "kept": "kept: its cluster was removed and its evidence recorded",
    "half": "half: recording was interrupted, so the files may be inconsistent",
    "dropped": "dropped: its cluster was removed without recording evidence",
    "lost": "lost: its cluster disappeared without `votesync down`, so nothing was recorded",
}


def _facts(run: Run) -> Iterator[tuple[str, str]]:
    yield "state", _STATES[run.state]
    for name, at in (("started", run.started), ("recorded", run.kept), ("ended", run.ended)):
        if at is not None:
            yield name, str(store.iso_time(at))
    if run.continues:
        yield "continues", f"the output.txt of run {run.continues}"
    if run.messages is not None:
        yield "messages", f"{run.messages:,} in {run.rounds or 0:,} rounds"


def _asked(settings: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    asked = settings.get("asked")
    if isinstance(asked, dict) and asked:
        yield "up options", ", ".join(f"{name} {value}" for name, value in asked.items())


def _verdict(verdict: Mapping[str, Any], whole: int | None) -> str:
    if not verdict:
        return "none: run `votesync verify`"
    text = f"{verdict.get('verdict')}, by {verdict.get('by')} at {verdict.get('at')}"
    checked = next((row["size"] for row in _rows(verdict, "verify") if "size" in row), None)
    return f"{text}, when the file had {checked:,} bytes" if checked is not None and whole not in (None, checked) else text


def _judgements(verdict: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    rules = [row for row in _rows(verdict, "verify") if "rule" in row]
    for status in ("FAIL", "PASS", "NOT CHECKED"):
        names = [str(row["rule"]) for row in rules if row.get("status") == status]
        if names:
            yield status, ", ".join(names)
    last = next((row for row in _rows(verdict, "chaos") if "seed" in row), None)
    if last is not None:
        yield "chaos", f"{last.get('verdict')}: seed {last['seed']}, {last.get('faults')} faults in {last.get('seconds')} s"
        yield from (("chaos found", str(what)) for what in (*last.get("wrong", ()), *last.get("doubts", ())))


def _kinds(files: Sequence[tuple[str, int]]) -> Iterator[tuple[str, ...]]:
    """Directories and single files, with the number of files and bytes in each."""
    sizes: dict[str, list[int]] = {}
    for name, size in files:
        kind, slash, _ = name.partition("/")
        sizes.setdefault(kind + slash, []).append(size)
    return ((kind, f"{len(of_kind):,}", f"{sum(of_kind):,}") for kind, of_kind in sizes.items())


def pruned(candidates: Sequence[PruneCandidate], total: int, *, done: bool) -> Answer:
    """A line for each run that was chosen from the `total` ones: removed, to be removed (`done` is False), or kept and why."""
    verb = "Removed" if done else "Would remove"
    lines = [
        f"{verb} {one.run.name} ({size_text(one.size)})" if one.goes else f"Keeping {one.run.name}: {one.why}"
        for one in candidates
    ]
    gone = [one for one in candidates if one.goes]
    more = "" if done or not gone else " Run the command again with --yes to remove them."
    lines.append(f"{verb} {len(gone)} of {total} runs, {size_text(sum(one.size for one in gone))}.{more}")
    rows = [
        {"run": one.run.name, "goes": one.goes, "removed": one.goes and done, "why": one.why, "bytes": one.size}
        for one in candidates
    ]
    return Answer(lines, rows)


def _rows(verdict: Mapping[str, Any], by: str) -> list[Mapping[str, Any]]:
    rows = verdict.get(by)
    return [row for row in rows if isinstance(row, dict)] if isinstance(rows, list) else []
