"""Recorded runs on disk: `.votesync/runs/<UTC time>/`.

A run is a directory with `run.json`, its summary; a directory without one is not ours. `up` opens a run, `down` fills and
ends it. `latest` is a relative link to the newest one.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, BinaryIO

from node_runtime import platform
from votesync_cli.errors import EnvironmentFault, UsageError, check_format
from votesync_cli.project.project_files import give, write_file
from votesync_cli.project.services import OUTPUT

RUNS = "runs"
LATEST = "latest"
MARKER = "run.json"
COMPOSE = "compose.yml"
SETTINGS = "settings.json"
VERDICT = "verdict.json"
DEEDS = "faults.jsonl"
VOTES = "votes"
CLIENTS = "clients"
HISTORY = "history"
JOURNALS = "journals"
COPIES = "copies"
CHAOS = "chaos"
LOCK = ".lock"
DRAFT = ".new-"  # prefix of a directory in which evidence is being gathered
GATHERED = (VOTES, CLIENTS, HISTORY, JOURNALS, CHAOS, OUTPUT, COPIES)  # copied from the cluster and the project
REPORT = "report.html"
OURS = frozenset({MARKER, COMPOSE, SETTINGS, VERDICT, DEEDS, REPORT, LOCK, *GATHERED})

_FORMAT = 1
_NAME = re.compile(r"(\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ)(?:-(\d{1,6}))?\Z")
_MOMENT = "%Y-%m-%dT%H:%M:%SZ"


@dataclass(frozen=True, slots=True)
class Run:
    """What `run.json` says. `kept` is when evidence was last gathered, `ended` when the cluster was removed.

    `gathering`: the evidence was being replaced, so the files may not fit together. `size` says how much of output.txt the
    other evidence covers, and `histories` how large the clients' histories were by then. `missing` says what was not kept, and
    why; `cut_logs` names the services whose logs are incomplete. `copies` says how much of the file each node's copy had.
    `chaos` names records under `.votesync/chaos/`. `continues` is the run whose file this one continued from byte `begins_at`
    on. `final`: the evidence was gathered right before the cluster was removed. `dropped`: `down` removed the cluster without
    gathering anything.
    """

    path: Path
    project: str
    engine: str
    nodes: int
    clients: int
    started: datetime
    kept: datetime | None = None
    ended: datetime | None = None
    gathering: bool = False
    messages: int | None = None
    rounds: int | None = None
    histories: Mapping[str, int] | None = None
    size: int | None = None
    missing: tuple[str, ...] = ()
    chaos: tuple[str, ...] = ()
    continues: str = ""
    begins_at: int = 0
    final: bool = False
    dropped: bool = False
    cut_logs: tuple[str, ...] = ()
    copies: Mapping[int, int] = field(default_factory=dict)

    @property
    def name(self) -> str:
        """The directory's name."""
        return self.path.name

    @property
    def state(self) -> str:
        """open (its cluster still exists), kept, half (gathering was interrupted), or without evidence: dropped, lost."""
        if self.gathering:
            return "half"
        if self.ended is None:
            return "open"
        if self.kept is not None:
            return "kept"
        return "dropped" if self.dropped else "lost"

    def to_json(self) -> dict[str, Any]:
        """What stands in `run.json`."""
        facts = {one.name: getattr(self, one.name) for one in fields(self) if one.name != "path"}
        head = {"votesync": "run", "format": _FORMAT, "run": self.name}
        return head | {name: iso_time(value) if isinstance(value, datetime) else value for name, value in facts.items()}


def now() -> datetime:
    """The time, in whole seconds."""
    return datetime.now(UTC).replace(microsecond=0)


def iso_time(at: datetime | None) -> str | None:
    """`2026-11-24T02:31:07Z`."""
    return at.astimezone(UTC).strftime(_MOMENT) if at is not None else None


def place(state_dir: Path) -> Path:
    """The directory of a project's runs."""
    return state_dir / RUNS


def name_for(at: datetime) -> str:
    """`2026-11-24T02-31-07Z`: a name that needs no quoting on any file system or shell."""
    return at.astimezone(UTC).strftime("%Y-%m-%dT%H-%M-%SZ")


def is_name(text: str) -> bool:
    """Whether this is the name of a run."""
    return _NAME.match(text) is not None


def make(runs: Path, at: datetime) -> Path:
    """Make a directory for a run, with a suffix if the name is taken.

    Raises: EnvironmentFault.
    """
    try:
        for directory in (runs.parent, runs):
            if not directory.is_dir():
                directory.mkdir(parents=True)
                give(directory)
        number = 1
        while True:
            path = runs / (name_for(at) if number == 1 else f"{name_for(at)}-{number}")
            try:
                path.mkdir()
            except FileExistsError:
                number += 1
                continue
            give(path)
            return path
    except OSError as error:
        raise EnvironmentFault(f"{runs} cannot be written: {error.strerror}.", "Make the directory writable.") from None


def read(path: Path) -> Run | None:
    """The run in this directory; None if it has no valid `run.json`."""
    try:
        marker = path / MARKER
        if marker.is_symlink():
            return None
        data = json.loads(marker.read_text(encoding="utf-8"))
        return _from_json(path, data)
    except (OSError, ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return None


def check_readable(path: Path) -> None:
    """Check that no later version recorded the run in this directory.

    Raises: EnvironmentFault.
    """
    with contextlib.suppress(OSError, ValueError, RecursionError):
        data = json.loads((path / MARKER).read_text(encoding="utf-8"))
        if isinstance(data, dict) and data.get("votesync") == "run":
            check_format(f"Run {path.name}", data.get("format"), _FORMAT)


def write(run: Run) -> Run:
    """Write `run.json`.

    Raises: EnvironmentFault.
    """
    write_file(run.path / MARKER, json.dumps(run.to_json(), indent=1, ensure_ascii=False) + "\n")
    return run


def all_runs(runs: Path) -> list[Run]:
    """All runs in a directory that this version can read, oldest first; links are not followed."""
    records = (read(runs / name) for name in _names(runs))
    return [run for run in records if run is not None]


def _names(runs: Path) -> list[str]:
    try:
        with os.scandir(runs) as entries:
            names = [entry.name for entry in entries if is_name(entry.name) and entry.is_dir(follow_symlinks=False)]
    except OSError:
        return []
    return sorted(names, key=_order)


def open_runs(runs: Path, project: str) -> list[Run]:
    """The runs of this project that have not ended, oldest first; the last one is that of the current cluster."""
    return [run for run in all_runs(runs) if run.project == project and run.ended is None]


def point_latest(runs: Path) -> None:
    """Point `latest` to the newest run. Without it, where links are not possible, the newest run is found all the same.

    A file or directory of this name is left alone.
    """
    link, records = runs / LATEST, all_runs(runs)
    if link.exists() and not link.is_symlink():
        return
    with contextlib.suppress(OSError):
        if not records:
            link.unlink(missing_ok=True)
            return
        draft = runs / f".{LATEST}-{os.getpid()}"
        draft.unlink(missing_ok=True)
        draft.symlink_to(records[-1].name)
        give(draft)
        draft.replace(link)


def latest(runs: Path) -> Run | None:
    """The run that `latest` points to, or else the newest."""
    with contextlib.suppress(OSError):
        target = Path(os.readlink(runs / LATEST))
        run = read(runs / target.name) if is_name(target.name) else None
        if run is not None:
            return run
    return next(iter(reversed(all_runs(runs))), None)


def find_run(text: str, runs: Path) -> Run:
    """The run that `latest`, a name or the beginning of one stands for.

    Raises: UsageError, EnvironmentFault where a later version recorded it.
    """
    present = _names(runs)
    for name in present[-1:] if text == LATEST else [name for name in present if text and name.startswith(text)]:
        check_readable(runs / name)
    records = all_runs(runs)
    if not records:
        raise UsageError(f"No runs are recorded in {runs}.", "`votesync up` starts one, and `votesync down` records it.")
    if text == LATEST and (newest := latest(runs)) is not None:
        return newest
    exact = [run for run in records if run.name == text]
    fitting = exact or [run for run in records if text and run.name.startswith(text)]
    if len(fitting) == 1:
        return fitting[0]
    names = ", ".join(run.name for run in (fitting or records)[-5:])
    if fitting:
        raise UsageError(f"{len(fitting)} runs start with {text!r}.", f"Be more specific: {names}.")
    raise UsageError(f"There is no run {text!r}.", f"Use latest, or one of: {names}.")


def before(run: Run) -> list[Run]:
    """The earlier runs whose file this one continues, oldest first, as far back as their vote logs are complete.

    If a log is missing, or the file has grown between two runs, the absence of an event would prove nothing.
    """
    chain = [run]
    while is_name(chain[0].continues):
        earlier = read(run.path.parent / chain[0].continues)
        if earlier is None or not has_all_votes(earlier) or earlier.size != chain[0].begins_at or earlier in chain:
            break
        chain.insert(0, earlier)
    return chain[:-1]


def has_all_votes(run: Run) -> bool:
    """Whether the vote logs of all nodes were kept completely."""
    logs = {log.stem for log in (run.path / VOTES).glob("[!.]*.log")}
    return run.state == "kept" and run.final and len(logs) == run.nodes and logs.isdisjoint(run.cut_logs)


# --- what belongs to a run ---


def copy_path(run: Path, node: int) -> Path:
    """Where a node's copy of the file is if it was different. Otherwise, it is the beginning of output.txt."""
    return run / COPIES / f"node_{node}.txt"


def verdict_of(path: Path) -> Mapping[str, Any]:
    """What `verify` and `chaos` said last, from `verdict.json`; empty if neither has run."""
    try:
        data = json.loads((path / VERDICT).read_text(encoding="utf-8"))
    except (OSError, ValueError, RecursionError):
        return {}
    return data if isinstance(data, dict) else {}


def note_verdict(run: Run, by: str, rows: list[dict[str, Any]], at: datetime) -> None:
    """Record what `verify` or `chaos` said; `rows` is what it prints with --json. The other one's verdict stays.

    Raises: EnvironmentFault.
    """
    before = {key: value for key, value in verdict_of(run.path).items() if key in {"verify", "chaos"}}
    word = next((row["verdict"] for row in reversed(rows) if "verdict" in row), "INCONCLUSIVE")
    data = {"verdict": word, "by": by, "at": iso_time(at), **before, by: [_without_places(row) for row in rows]}
    write_file(run.path / VERDICT, json.dumps(data, indent=1, ensure_ascii=False, default=str) + "\n")


def _without_places(row: Mapping[str, Any]) -> dict[str, Any]:
    """A row without directories of this machine, since a packed run is for others."""
    return {key: os.path.basename(value) if key in {"file", "record"} else value for key, value in row.items()}


def append_deed(run: Run, deed: Mapping[str, Any]) -> None:
    """Add a line about a manual fault or repair.

    Raises: OSError.
    """
    path = run.path / DEEDS
    with path.open("a", encoding="utf-8") as stream:
        stream.write(json.dumps(deed, ensure_ascii=False) + "\n")
    give(path)


def open_plain(path: Path) -> BinaryIO:
    """Open a file to read; a link in its place is an error.

    Raises: OSError.
    """
    if not platform.NO_LINKS and path.is_symlink():
        raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
    return open(path, "rb", opener=lambda name, flags: os.open(name, flags | platform.NO_LINKS))


def files_of(path: Path) -> Iterator[tuple[str, os.stat_result]]:
    """Every regular file below a directory, by relative name; links are not followed."""
    for root, directories, names in os.walk(path):
        directories[:] = sorted(name for name in directories if not name.startswith(DRAFT))
        for name in sorted(names):
            file = Path(root) / name
            with contextlib.suppress(OSError):
                status = file.lstat()
                if not file.is_symlink() and file.is_file():
                    yield file.relative_to(path).as_posix(), status


def disk_size(path: Path) -> int:
    """Bytes that a run takes on the disk."""
    return sum(platform.disk_space(status) for _, status in files_of(path))


def _order(name: str) -> tuple[str, int]:
    match = _NAME.match(name)
    return (match[1], int(match[2] or 1)) if match else (name, 0)


def _from_json(path: Path, data: dict[str, Any]) -> Run:
    if data["votesync"] != "run" or data["format"] != _FORMAT:
        raise ValueError("not the marker of a run")
    facts = {one.name: data[one.name] for one in fields(Run) if one.name in data}
    times = {name: _moment(data.get(name)) for name in ("started", "kept", "ended")}
    if times["started"] is None:
        raise ValueError("it has no start")
    if "cut_logs" not in data and data.get("missing"):  # by an older version: it may have been any of them
        facts["cut_logs"] = [log.stem for log in (path / VOTES).glob("[!.]*.log")]
    lists = {name: tuple(map(str, facts.get(name) or ())) for name in ("missing", "chaos", "cut_logs")}
    sizes = data.get("histories")
    histories = {str(name): int(size) for name, size in sizes.items()} if sizes is not None else None
    copies = {int(node): int(size) for node, size in (data.get("copies") or {}).items()}
    return Run(path, **facts | times | lists | {"histories": histories, "copies": copies})


def _moment(text: object) -> datetime | None:
    return datetime.strptime(str(text), _MOMENT).replace(tzinfo=UTC) if text is not None else None
