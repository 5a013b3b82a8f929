"""`RunEvidence` says where all the evidence of one run is. Every command that inspects a run gets its evidence from it.

`finders` makes it, `display` reads it for the displays, and `checking` for the checker.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from votesync_cli.cluster.deploy.fates import Entry, Life, assume_entries, identify_life, judge_lives, list_absent
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.cluster.project.services import BUILT_IN, ComposeProject, NodeKind
from votesync_cli.errors import Inconclusive, UsageError, VotesyncError
from votesync_cli.evidence.reading.file_history import NO_HISTORY, FileHistory
from votesync_cli.evidence.reading.missing_file import advise_on_missing_output
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.activity import measure_quiet_seconds
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.runs.lives import read_entries
from votesync_cli.evidence.runs.logs import ClusterLogs, LogFiles, read_file_lines, read_file_texts
from votesync_cli.evidence.runs.verdicts import Row, RunVerdict, read_verdict
from votesync_cli.output.advice import format_command_line, quote_word
from votesync_cli.result import shorten_path

ROUND_END_WAIT_SECONDS = 2.0  # for a round to be fully written and logged; longer than an election


class EvidenceOverrides(NamedTuple):
    """Evidence that was named on the command line. It replaces the run's own."""

    history: Path | None = None
    votes: Path | None = None
    journals: Path | None = None

    def validated(self, error_type: type[VotesyncError] = UsageError) -> EvidenceOverrides:
        """Return `self`. Raises: `error_type` if one of the paths does not exist."""
        if missing := [path for path in self if path and not path.exists()]:
            raise error_type(f"{missing[0]} does not exist.", "Name an existing file or directory.")
        return self


class StandaloneFile(NamedTuple):
    """A shared file that belongs to no project and no recorded run. `notes` say why there is no other evidence."""

    title: str
    path: Path
    notes: tuple[str, ...] = ()
    compose_error: str = ""  # the mistake in the compose file beside it, if that is the reason


EvidenceSource = Path | ComposeProject | StandaloneFile  # a path is the directory of a recorded run
NO_OVERRIDES = EvidenceOverrides()


@dataclass(frozen=True, slots=True)
class RunEvidence:
    """Where the evidence of a run is. Any of it may be missing, even the file. Reading it may raise OSError."""

    title: str
    file: Path
    size: int  # how much of the file the other evidence covers
    history: Path  # a directory of histories, or one of them
    history_sizes: Mapping[Path, int] | None  # what was acknowledged beyond these need not be in the file
    overrides: EvidenceOverrides
    logs: LogFiles | ClusterLogs = field(default_factory=LogFiles)
    node_kind: NodeKind = BUILT_IN
    node_names: NodeNames = NUMBERED
    file_history: FileHistory = NO_HISTORY  # which run wrote which part of the file
    copies: Mapping[int, Path] = field(default_factory=dict)
    copy_sizes: Mapping[int, int] = field(default_factory=dict)
    run: store.Run | None = None
    last_run: store.Run | None = None  # of a project that is down, unless somebody else has written the file since
    rollback_log: Path | None = None  # if the last start of the user's nodes was rolled back
    directory: Path | None = None  # of a recorded run
    project: ComposeProject | None = None  # if this is the current evidence of a project
    engine: Engine | None = None  # of that project, if it answers
    is_remote: bool = False  # its nodes may keep their files on other machines
    is_bare: bool = False  # nothing says whose nodes have written the file
    observed_at: float | None = None  # when the evidence was found or recorded, in Unix seconds
    services: Sequence[ServiceState] = ()  # as they were then
    has_recorded_services: bool = False  # `services` come from the record of a run, and not from the engine
    stopped_at: float | None = None  # from that record: the Unix time after which the services may have been stopped
    recorded_quiet_seconds: float | None = None  # from that record, if it has them and the file is still that of the run
    read_output: Callable[[ServiceState], Sequence[str]] = lambda _: ()  # the lines that may show why one of them failed
    notes: Sequence[str] = ()  # where evidence comes from, and what was not recorded
    problems: Sequence[str] = ()  # what the engine could not deliver
    lost_vote_notes: Sequence[str] = ()  # shown only if the vote logs do not cover the file
    file_stamps: Sequence[tuple[int, int]] = ()  # of the files of a project, before anything was read

    @property
    def earlier_runs(self) -> Sequence[store.Run]:
        """The runs whose vote logs the checker holds against earlier parts of the file."""
        return self.file_history.checked_runs

    @property
    def began_at(self) -> float:
        """The Unix time at which the run began, or the last one if there is none now; 0 if that is not known."""
        run = self.run or next(reversed(self.earlier_runs), None)
        return run.started.timestamp() if run else 0.0

    @property
    def is_live(self) -> bool:
        """Whether this is the current evidence of a project."""
        return self.project is not None

    @property
    def has_declared_file(self) -> bool:
        """Whether the user has declared the file. It may then have any format, and the nodes need no clients."""
        return bool(self.declared_name)

    @property
    def declared_name(self) -> str:
        """The path of the declared file in its project, or "" without one. A run's copy has another name."""
        if self.project is not None:
            return self.project.declared_name
        return self.run.declared_file if self.run else ""

    @property
    def is_original(self) -> bool:
        """Whether the file is the one that all nodes write, and not a copy of it."""
        return self.project is not None and not self.project.has_copies and not self.is_remote

    @property
    def is_growing(self) -> bool:
        """Whether nodes are known to run."""
        return isinstance(self.logs, ClusterLogs) and self.logs.is_growing

    def advise_on_missing_file(self) -> str:
        """Return the hint for a directory that was named as a recorded run, and lacks a file that the command needs."""
        if self.run is None or self.directory is None:
            return "Name the directory of a recorded run."
        return "See what it has: " + format_command_line(f"runs show {quote_word(shorten_path(self.directory))}")

    @property
    def record_directory(self) -> Path | None:
        """The directory with the facts of the run that this evidence is about, also after `down`."""
        run = self.run or self.last_run
        return run.path if run else self.directory

    @property
    def lacks_file(self) -> bool:
        """Whether the nodes may have written a file that was not recorded, or that the user has removed after `down`."""
        if self.last_run and not self.node_kind.is_built_in:  # built-in nodes have journals, which show what is missing
            return bool(self.last_run.size) and not self.size
        return self.directory is not None and not self.file.exists() and not (self.run and self.run.size == 0)

    def require_file(self) -> None:
        """Make sure that the file exists. Raises: Inconclusive for a run that has none, OSError for any other file."""
        if self.directory is not None and not self.file.exists():
            raise Inconclusive(f"Run {self.title} has no {self.file.name}.", self.advise_on_missing_file())
        if self.project is not None and not self.file.exists():
            hint = advise_on_missing_output(self.project, is_running=self.is_growing)
            raise Inconclusive(f"There is no {self.file} yet.", hint)
        self.file.stat()

    def read_quiet_seconds(self) -> float:
        """Return for how long the file had not been written when the `services` were observed."""
        if self.recorded_quiet_seconds is not None:
            return self.recorded_quiet_seconds
        return measure_quiet_seconds(self.file, self.services, self.observed_at or 0.0)

    def read_verdict(self) -> RunVerdict:
        """Return the facts of the run, and its last result."""
        return read_verdict(self.record_directory) if self.record_directory else RunVerdict()

    def read_lives(self, failed: Sequence[ServiceState] = ()) -> list[Life]:
        """Return the lives of the run's services. Of those that have `failed` earlier, the record may lack some."""
        run = self.run or self.last_run
        entries = read_entries(run, self.services) if run else []
        known = {identify_life(entry.service) for entry in entries}
        present = list(self.services)
        if self.project and isinstance(self.logs, ClusterLogs) and not self.has_recorded_services and (present or self.run):
            present += list_absent(self.project, present, entries)
        earlier = assume_entries([each for each in failed if identify_life(each) not in known])
        return judge_lives([*earlier, *entries, *(Entry("see", each) for each in present)], self.node_kind)

    def read_result(self) -> list[Row]:
        """Return the last result as the rows of `verify --json`. The last row says whether it `is_outdated`."""
        verdict = self.read_verdict()
        if not (verdict.conclusion and self.record_directory):
            return []
        *rules, totals = verdict.rows
        is_current = verdict.is_current(self.record_directory, self.file, self.size, self.services)
        return [*rules, totals | {"at": verdict.at, "is_outdated": not is_current}]

    def history_lines(self) -> Iterator[Iterator[bytes]]:
        """Return the lines of each client's history."""
        return map(read_file_lines, files_in(self.history, "*.jsonl"))

    def history_texts(self) -> Iterator[Iterator[bytes]]:
        """Return each client's history in texts of whole lines."""
        return map(read_file_texts, files_in(self.history, "*.jsonl"))

    def file_texts(self) -> Iterator[bytes]:
        """Yield the file in texts of whole lines, if there is one."""
        return read_file_texts(self.file) if self.file.is_file() else iter(())

    def file_lines(self) -> Iterator[bytes]:
        """Yield the lines of the file, if there is one."""
        return read_file_lines(self.file) if self.file.is_file() else iter(())


def name_runs(runs: Sequence[store.Run]) -> str:
    """Return the names of runs for a sentence; of many, the first and the last."""
    if len(runs) > 2:
        return f"runs {runs[0].name} to {runs[-1].name} ({len(runs):,} runs)"
    return " and ".join(f"run {run.name}" for run in runs)
