"""Recorded runs on disk: `.votesync/runs/<UTC time>/`.

A run is a directory with `run.json`, its summary; other directories are ignored. `up` opens a run, `down` fills and
ends it. `latest` is a relative link to the newest one.

Runs are ordered by their `position` and not by their names, because the clock may have been set back between two of them.
"""

import contextlib
import errno
import itertools
import json
import os
import re
import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass, field, fields, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, BinaryIO

from node_runtime import platform
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, file_starts_with, make_directory, write_file
from votesync_cli.cluster.project.recovery import current_generation
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.errors import UsageError, VotesyncError, check_format
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.evidence.runs.upgrade import upgrade_record
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_note
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.jsonlines import parse_json_object

LATEST = "latest"
RUN_FILE = "run.json"
COMPOSE = "compose.yml"
SETTINGS = "settings.json"
VERDICT = "verdict.json"
MANUAL_ACTIONS = "faults.jsonl"
LIVES = "lives.jsonl"
VOTES = "votes"
CLIENTS = "clients"
HISTORY = "history"
JOURNALS = "journals"
COPIES = "copies"
CHAOS = "chaos"
LOCK = ".lock"
STAGING_PREFIX = ".new-"  # prefix of a directory in which evidence is being gathered
GATHERED = (VOTES, CLIENTS, HISTORY, JOURNALS, CHAOS, OUTPUT_FILE, COPIES)  # copied from the cluster and the project
REPORT = "report.html"
KNOWN_ENTRIES = frozenset({RUN_FILE, COMPOSE, SETTINGS, VERDICT, MANUAL_ACTIONS, LIVES, REPORT, LOCK, *GATHERED})

_FORMAT = 1
_SHARING_FORMAT = 2  # for a run with `lengths`, in which a reader of format 1 would read the bytes of later runs too
_NAME = re.compile(r"\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(-\d{1,6})?\Z")
# What a run stores of a `ServiceState`, with the types.
SERVICE_FIELDS: dict[str, Callable[[Any], object]] = {
    "service": str,
    "role": str,
    "id": int,
    "state": str,
    "exit_code": int,
    "oom_killed": bool,
    "started_at": float,
    "ended_at": float,
    "restarts": lambda count: int(count or 0),
    "replica_states": lambda states: tuple(map(str, states or ())),
    "log_offset": lambda size: int(size or 0),
}
_PARSERS: dict[str, Callable[[Any], Any]] = {  # for `run.json`; importing msgspec would slow down `up` and `kill`
    **dict.fromkeys(("started", "kept", "ended"), lambda text: datetime.fromisoformat(text).astimezone(UTC)),
    **dict.fromkeys(("missing", "chaos", "cut_logs"), lambda names: tuple(map(str, names))),
    "histories": lambda sizes: {name: int(size) for name, size in sizes.items()},
    "lengths": lambda sizes: {name: int(size) for name, size in sizes.items()},
    "node_names": lambda names: {int(node): str(name) for node, name in names.items()},
    "exit_codes": lambda codes: {int(node): None if code is None else int(code) for node, code in codes.items()},
    "services": lambda rows: tuple(map(parse_service, rows)),
    **dict.fromkeys(("observed_at", "quiet_seconds"), float),
    "containers": lambda ids: {name: str(container) for name, container in ids.items()},
    "starts": lambda rows: tuple(map(Start.from_json, rows)),
    "copies": lambda sizes: {int(node): int(size) for node, size in sizes.items()},
}


@dataclass(frozen=True, slots=True)
class Run:
    """The contents of `run.json`. The names of the fields are its keys."""

    path: Path
    project: str
    engine: str
    nodes: int  # each replica counts
    clients: int
    started: datetime
    kept: datetime | None = None  # when evidence was last gathered
    ended: datetime | None = None  # when the cluster was removed
    gathering: bool = False  # the evidence was being replaced, so the files may be inconsistent
    messages: int | None = None
    rounds: int | None = None
    histories: Mapping[str, int] | None = None  # the sizes of the clients' histories when `size` was measured
    size: int | None = None  # how much of output.txt the other evidence covers
    missing: tuple[str, ...] = ()  # what was not recorded, and why
    chaos: tuple[str, ...] = ()  # names of records under `.votesync/chaos/`
    continues: str = ""  # the run whose file this one continued
    begins_at: int = 0  # the offset from which it continued that file, unless its programs emptied the file
    final: bool = False  # the evidence was gathered right before the cluster was removed
    dropped: bool = False  # `down` removed the cluster without gathering anything
    cut_logs: tuple[str, ...] = ()  # the services whose logs are incomplete, or are about other files
    copies: Mapping[int, int] = field(default_factory=dict)  # how much of the file each node's copy had
    generation: int = 0  # how often the cluster had been recovered
    lengths: Mapping[str, int] = field(default_factory=dict)  # its part of the files that it shares with later runs
    began_empty: bool = False  # it is known that no round was written before this run
    position: int | None = None  # higher than that of every run before it; without it, the name places the run
    node_names: Mapping[int, str] = field(default_factory=dict)  # the services of a hand-written file, by node id
    node_kind: str = ""  # the name of a `NodeKind`; empty if the compose file had no nodes
    declared_file: str = ""  # its path in the project, if the user has declared it; the copy is still called output.txt
    exit_codes: Mapping[int, int | None] = field(default_factory=dict)  # of the nodes that had ended before the run did
    services: tuple[Mapping[str, Any], ...] = ()  # the nodes, and the others that had ended
    observed_at: float | None = None  # the Unix time of the `services`, if it is known
    quiet_seconds: float | None = None  # from the last write until then
    starts: tuple[Start, ...] = ()  # oldest first
    containers: Mapping[str, str] = field(default_factory=dict)  # of the nodes with which `up` began it, by service
    has_other_nodes: bool = False  # some of those were replaced without votesync, and their logs with them
    # The last `up` failed before it had changed a service, as in a build. An `up` that refuses to begin, as for an invalid
    # compose file, leaves this as it is.
    has_failed_update: bool = False

    @property
    def name(self) -> str:
        """The directory's name."""
        return self.path.name

    @property
    def is_of_test(self) -> bool:
        """Whether `test` has recorded it, from a copy of the project."""
        return bool(re.search(r"-test-[0-9a-f]{8}$", self.project))

    @property
    def state(self) -> str:
        """One of open (its cluster still exists), kept, half (gathering was interrupted), dropped and lost.

        The last two have no evidence.
        """
        if self.gathering:
            return "half"
        if self.ended is None:
            return "open"
        if self.kept is not None:
            return "kept"
        return "dropped" if self.dropped else "lost"

    def to_json(self) -> dict[str, Any]:
        """Return the contents of `run.json`."""
        facts = {run_field.name: getattr(self, run_field.name) for run_field in fields(self) if run_field.name != "path"}
        facts["starts"] = [asdict(start) for start in self.starts]
        head = {"votesync": "run", "format": _SHARING_FORMAT if self.lengths else _FORMAT, "run": self.name}
        return head | {name: iso_time(value) if isinstance(value, datetime) else value for name, value in facts.items()}


def now() -> datetime:
    """Return the current time in whole seconds."""
    return datetime.now(UTC).replace(microsecond=0)


def iso_time(moment: datetime) -> str:
    """Format a time as `2026-11-24T02:31:07Z`."""
    return moment.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def is_run_name(text: str) -> bool:
    """Return whether this is the name of a run."""
    return _NAME.match(text) is not None


def create_run_directory(runs: Path, started: datetime) -> Path:
    """Make a directory for a run: `2026-11-24T02-31-07Z`, which needs no quoting anywhere, with a number if that is taken.

    Raises: EnvironmentFault, OSError.
    """
    make_directory(runs)
    name = f"{started.astimezone(UTC):%Y-%m-%dT%H-%M-%SZ}"
    for number in itertools.count(1):
        path = runs / (name if number == 1 else f"{name}-{number}")
        with suppress_and_log(FileExistsError):
            path.mkdir()
            break
    chown_to_invoking_user(path)
    return path


def read_json(path: Path) -> dict[str, Any]:
    """Return the object in a file; empty if the file is missing or damaged."""
    with suppress_and_log(OSError):
        return parse_json_object(path.read_bytes())
    return {}


def read_run(path: Path) -> Run | None:
    """Return the run in this directory; None if it has no valid `run.json`."""
    data = read_json(path / RUN_FILE)
    if data.get("votesync") != "run" or data.get("format") not in (_FORMAT, _SHARING_FORMAT) or (path / RUN_FILE).is_symlink():
        return None
    data = upgrade_record(RUN_FILE, data, path)
    with suppress_and_log(ValueError, TypeError, AttributeError):
        values = {run_field.name: data[run_field.name] for run_field in fields(Run) if data.get(run_field.name) is not None}
        parsed = {name: parse(values[name]) for name, parse in _PARSERS.items() if name in values}
        return Run(path, **values | parsed)
    return None


def parse_service(row: Mapping[str, Any]) -> dict[str, object]:
    """Return the fields of a service. Only an exit code and a time may be unknown. Raises: ValueError, TypeError."""
    unknown = {name for name in ("exit_code", "started_at", "ended_at") if row.get(name) is None}
    return {name: None if name in unknown else parse(row.get(name)) for name, parse in SERVICE_FIELDS.items()}


def check_readable(path: Path) -> None:
    """Check that no later version recorded the run in this directory.

    Raises: EnvironmentFault.
    """
    data = read_json(path / RUN_FILE)
    if data.get("votesync") == "run":
        check_format(f"Run {path.name}", data.get("format"), _SHARING_FORMAT)


def write_run(run: Run) -> Run:
    """Write `run.json`.

    Raises: EnvironmentFault.
    """
    write_file(run.path / RUN_FILE, json.dumps(run.to_json(), indent=1, ensure_ascii=False) + "\n")
    return run


def add_run(run: Run) -> Run:
    """Write `run.json` of a new run, and make it the newest run of its directory, whatever the clock says.

    Raises: EnvironmentFault.
    """
    runs = run.path.parent
    after_others = [_read_position(runs / name) + 1 for name in _list_run_names(runs) if name != run.name]
    run = write_run(replace(run, position=max([_position_of_name(run.name), *after_others])))
    update_latest_link(runs)
    return run


def all_runs(runs: Path) -> list[Run]:
    """Return all runs in a directory that this version can read, oldest first; links are not followed."""
    records = (read_run(runs / name) for name in _list_run_names(runs))
    return [run for run in records if run is not None]


def _list_run_names(runs: Path) -> list[str]:
    try:
        with os.scandir(runs) as entries:
            names = [entry.name for entry in entries if is_run_name(entry.name) and entry.is_dir(follow_symlinks=False)]
    except OSError:
        log_suppressed_error()
        return []
    return sorted(names, key=lambda name: (_read_position(runs / name), len(name), name))


def name_test_project(name: str, directory: Path) -> str:
    """Return the name of the project under which `test` runs copies of this one, and records their runs."""
    return f"{name[:30]}-test-{zlib.crc32(bytes(directory.resolve())):08x}"


def project_runs(project: ComposeProject) -> list[Run]:
    """Return the runs of one project, oldest first."""
    return [run for run in all_runs(project.paths.runs) if run.project == project.name]


def list_runs_before(run: Run) -> list[Run]:
    """Return the earlier runs of the same project that are stored beside a run, oldest first."""
    runs = [other for other in all_runs(run.path.parent) if other.project == run.project]
    index = next((index for index, other in enumerate(runs) if other.name == run.name), 0)
    return runs[:index]


def current_run(project: ComposeProject) -> Run | None:
    """Return the run of the current cluster, if one is open."""
    return next((run for run in reversed(project_runs(project)) if run.ended is None), None)


def runs_of_removed_cluster(project: ComposeProject) -> list[Run]:
    """Return the last runs, oldest first, if all have ended and their vote logs cover a file of the project's size."""
    runs = project_runs(project)
    if not runs:
        return []
    last = runs[-1]
    output = project.output
    if not has_all_votes(last) or not output.is_file() or output.stat().st_size > (last.size or 0):
        return []
    if last.generation != current_generation(project):
        return []
    return [*continued_runs(last), last]


def has_recorded(run: Run, file: Path) -> bool:
    """Return whether a run's copy of the shared file has all that `file` has now; True if it has no copy. Raises: OSError."""
    copy = run.path / OUTPUT_FILE
    return not copy.is_file() or file_starts_with(copy, file)


def update_latest_link(runs: Path) -> None:
    """Point `latest` to the newest run. If the file system has no links, `latest_run` still finds that run.

    A file or directory of this name is left alone.
    """
    link = runs / LATEST
    records = all_runs(runs)
    if link.exists() and not link.is_symlink():
        return
    with suppress_and_log(OSError):
        if not records:
            link.unlink(missing_ok=True)
            return
        draft = runs / f".{LATEST}-{os.getpid()}"
        draft.unlink(missing_ok=True)
        draft.symlink_to(records[-1].name)
        chown_to_invoking_user(draft)
        draft.replace(link)


def latest_run(runs: Path) -> Run | None:
    """Return the run that `latest` points to, or else the newest."""
    with suppress_and_log(OSError):
        target = Path(os.readlink(runs / LATEST))
        run = read_run(runs / target.name) if is_run_name(target.name) else None
        if run is not None:
            return run
    records = all_runs(runs)
    return records[-1] if records else None


def find_run(text: str, runs: Path) -> Run:
    """Find a run by its name, by a prefix of its name, or as `latest`.

    Raises: UsageError, EnvironmentFault if a later version recorded it.
    """
    present = _list_run_names(runs)
    candidates = [name for name in present if text and name.startswith(text)]
    if text == LATEST:
        candidates = present[-1:]
    for name in candidates:
        check_readable(runs / name)
    records = all_runs(runs)
    if not records:
        raise UsageError(
            f"No runs are recorded in {runs}.", f"{format_command('up')} starts one, and {format_command('down')} records it."
        )
    if text == LATEST and (newest := latest_run(runs)) is not None:
        return newest
    exact = [run for run in records if run.name == text]
    matching = exact or [run for run in records if text and run.name.startswith(text)]
    if len(matching) == 1:
        return matching[0]
    names = ", ".join(run.name for run in (matching or records)[-5:])
    if matching:
        raise UsageError(f"{len(matching)} runs start with {text!r}.", f"Be more specific: {names}.")
    raise UsageError(f"There is no run {text!r}.", f"Use latest, or one of: {names}.")


def continued_runs(run: Run) -> list[Run]:
    """Return the earlier runs that lead up to this one without a gap in the file or in their vote logs, oldest first.

    After a recovery, terms and rounds are used again, so the older logs would seem to contradict the newer ones.
    """
    chain: dict[str, Run] = {}
    later = run
    while is_run_name(later.continues) and later.continues not in chain and later.continues != run.name:
        earlier = read_run(run.path.parent / later.continues)
        if earlier is None or not has_all_votes(earlier) or earlier.size != later.begins_at:
            break
        if earlier.generation != run.generation:
            break
        chain[earlier.name] = earlier
        later = earlier
    return list(reversed(chain.values()))


def has_all_votes(run: Run) -> bool:
    """Return whether the vote logs of all nodes were kept completely."""
    logs = {log.stem for log in (run.path / VOTES).glob("[!.]*.log")}
    services = len(run.node_names) or run.nodes  # replicas share a log
    return run.state == "kept" and run.final and len(logs) == services and logs.isdisjoint(run.cut_logs)


# --- what belongs to a run ---


@contextlib.contextmanager
def warn_on_failure(what: str, *, unless: type[VotesyncError] | tuple[()] = ()) -> Iterator[None]:
    """Print a note if the block fails, and continue. An error of the class `unless` is raised."""
    try:
        yield
    except unless:
        raise
    except VotesyncError as error:
        print_note(f"{what}: {error.message}")
    except OSError as error:
        filename = f" ({error.filename})" if error.filename else ""
        print_note(f"{what}: {error.strerror or error}{filename}.")


def node_copy_path(run: Path, node: int) -> Path:
    """Return where a node's copy of the file is recorded. It exists only if the copy is not a prefix of output.txt."""
    return run / COPIES / f"node_{node}.txt"


def open_no_follow(path: Path) -> BinaryIO:
    """Open a file for reading, and fail if it is a symbolic link.

    Raises: OSError.
    """
    if not platform.O_NOFOLLOW and path.is_symlink():
        raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
    return open(path, "rb", opener=lambda name, flags: os.open(name, flags | platform.O_NOFOLLOW))


def walk_files(path: Path) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the relative name and the status of every regular file below a directory; links are not followed."""
    for root, directories, names in os.walk(path):
        directories[:] = sorted(name for name in directories if not name.startswith(STAGING_PREFIX))
        for name in sorted(names):
            file = Path(root) / name
            with suppress_and_log(OSError):
                status = file.lstat()
                if not file.is_symlink() and file.is_file():
                    yield file.relative_to(path).as_posix(), status


def disk_size(path: Path) -> int:
    """Return the bytes that a run takes on the disk. A file that several runs share is divided among them."""
    return sum(system.disk_usage(status) // max(1, status.st_nlink) for _, status in walk_files(path))


def _read_position(path: Path) -> int:
    """Return the position of a run. A directory whose `run.json` is missing or has none is placed by its name."""
    position = read_json(path / RUN_FILE).get("position")
    return position if isinstance(position, int) else _position_of_name(path.name)


def _position_of_name(name: str) -> int:
    """Return the time in the name of a run as a number, such as 20261124023107."""
    return int(re.sub(r"\D", "", name.partition("Z")[0]))
