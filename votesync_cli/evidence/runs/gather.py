"""Copies the evidence of a run into its directory, within limits of size and time, and without following links.

Whatever exceeds a limit is left out, and listed in the run as missing.
"""

import os
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import BinaryIO

from node_runtime.file_system import file_size, ignore_refusal
from node_runtime.protocol.block_parser import BLOCK_START, ROUND_END
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project import project_files, recovery
from votesync_cli.cluster.project.file_set import NoRoom
from votesync_cli.cluster.project.node_kinds import PRINTED_FILE
from votesync_cli.cluster.project.services import JOURNAL_DIR, OUTPUT_FILE, ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.activity import Activity
from votesync_cli.evidence.runs.extent import measure_extent
from votesync_cli.evidence.runs.printed import read_printed_records
from votesync_cli.evidence.runs.recorded_services import add_services, recorded_log_path
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.votelog.blocks import LineCounter
from votesync_cli.output.advice import format_command
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log

MAX_RUN_BYTES = 1024 * 1024 * 1024
MAX_GATHER_SECONDS = 15.0  # so that `down` is not delayed
_DISK_SHARE = 4  # a run takes at most a quarter of the free disk space
_OUTPUT_SECONDS = 5.0  # always available for output.txt, even after the deadline
_STOP_SECONDS = 1.0  # for a log reader to notice that it has to stop
_PARALLEL_LOGS = 8  # services whose logs are read at the same time
_CHUNK_BYTES = 1024 * 1024
_PAGE_BYTES = 4096
_BESIDE_JOURNAL = ("promised", "state")  # files that tell `verify` whether a journal is complete


@dataclass(slots=True)
class CopyBudget:
    """What may still be copied: bytes, and time until `deadline` on the monotonic clock.

    `missing` lists what was omitted and why; `truncated_logs` names the services whose logs are not complete.
    """

    bytes: int
    deadline: float
    missing: list[str] = field(default_factory=list)
    truncated_logs: list[str] = field(default_factory=list)
    excess: str = "over the size limit of a run"  # the reason for what does not fit

    @classmethod
    def default(cls, location: Path) -> CopyBudget:
        """Return the default limits, which allow at most a quarter of the free space on the disk of `location`.

        Raises: OSError.
        """
        deadline = time.monotonic() + MAX_GATHER_SECONDS
        with ignore_refusal():
            disk = shutil.disk_usage(location)
            if disk.total and disk.free // _DISK_SHARE < MAX_RUN_BYTES:  # a FUSE file system may report 0 as its size
                return cls(disk.free // _DISK_SHARE, deadline, excess="too little free disk space")
        return cls(MAX_RUN_BYTES, deadline)

    @classmethod
    def unlimited(cls) -> CopyBudget:
        """Return a budget without limits."""
        return cls(2**63, float("inf"))

    def skip_if_exceeded(self, what: str, size: int) -> bool:
        """If time is up or `size` bytes do not fit, add `what` to `missing` and return True."""
        if time.monotonic() > self.deadline:
            reason = "out of time"
        elif size > self.bytes:
            reason = self.excess
        else:
            return False
        self.missing.append(f"{what} ({size:,} bytes): {reason}")
        return True


def require_room_for_logs(engine: Engine, project: ComposeProject, services: Sequence[ServiceState]) -> None:
    """Raise NoRoom if the disk is too full to record the logs of services that are about to be removed. Raises: OSError."""
    room = CopyBudget.default(project.paths.runs if project.paths.runs.is_dir() else project.directory).bytes
    if room >= MAX_RUN_BYTES:
        return
    sizes = []
    for _, read, _ in _list_logs(engine, project, services, Path()):
        with suppress_and_log(VotesyncError):  # a log that cannot be read takes no space
            sizes.append(sum(map(len, read())))
    logs = max(sizes, default=0) * len(sizes)  # all get the same limit
    files = [project.output, *(project.shared_dir / project_files.HISTORY_DIR).glob("*.jsonl")] if project.services else []
    if logs and logs + sum(size for size in map(file_size, files) if size <= room) > room:
        needed = _DISK_SHARE * min(MAX_RUN_BYTES, logs + sum(map(file_size, files)))
        raise NoRoom(
            f"The services were not removed, because their logs would be lost: recording them needs {needed:,} free bytes"
            f" in {project_files.relative_to_cwd(project.paths.runs)}.",
            f"Free some disk space, and run the command again. To give up the logs, run {format_command('down --no-keep')}.",
        )


def gather_evidence(
    engine: Engine, project: ComposeProject, run: Run, stage: Path, budget: CopyBudget, *, observed: Activity
) -> Run:
    """Copy all evidence to the directory `stage`. Return the run, updated with sizes, counts and what is missing.

    output.txt is measured first and copied last, so that it contains everything that the journals do.

    Raises: VotesyncError, OSError.
    """
    history = project.shared_dir / project_files.HISTORY_DIR if project.services else None  # unknown without a compose file
    output = None
    size = 0
    histories: Mapping[Path, int] = {}
    if history:
        output, size, histories, problems = measure_extent(project, engine, history)
        budget.missing += problems
    else:
        budget.missing.append(f"{OUTPUT_FILE}, the histories and the journals: only a usable compose file says where they are")
    reserved = size if size <= budget.bytes else 0
    budget.bytes -= reserved
    if history:
        _copy_files(history, "*.jsonl", stage, store.HISTORY, budget)
        _copy_files(history, recovery.RECOVERIES_FILE, stage, store.HISTORY, budget)
    services = observed.services
    copy_logs(engine, project, services, stage, budget)
    for name in run.chaos:
        _copy_files(project.paths.chaos / name, "*", stage, f"{store.CHAOS}/{name}", budget)
    _copy_journals(project, stage, budget)
    budget.bytes += reserved
    budget.deadline = max(budget.deadline, time.monotonic() + _OUTPUT_SECONDS)
    count = LineCounter([BLOCK_START, ROUND_END])
    is_copied = (
        output is not None
        and output.is_file()
        and copy_file(output, stage / OUTPUT_FILE, budget, what=OUTPUT_FILE, count=count)
    )
    has_own_format = project.declared_file and size and not count.counts[BLOCK_START]
    is_counted = is_copied and not has_own_format
    node_count = sum(len(service.replica_states) or 1 for service in services if service.role == "node")
    copies = {}
    if is_copied and project.has_copies:
        copies = _record_copies(project, stage, budget)
    return replace(
        add_services(replace(run, node_kind=project.node_kind.name if project.nodes else run.node_kind), services),
        nodes=max(run.nodes, node_count),  # the cluster may have grown since it was opened
        declared_file=project.declared_name if project.nodes else run.declared_file,
        node_names=project.name_recorded_nodes() or run.node_names,
        histories={path.name: length for path, length in histories.items()},
        size=size,
        observed_at=observed.observed_at,
        quiet_seconds=observed.quiet_seconds,
        messages=count.counts[BLOCK_START] if is_counted else None,
        rounds=count.counts[ROUND_END] if is_counted else None,
        copies=copies,
        missing=tuple(budget.missing),
        cut_logs=tuple(budget.truncated_logs),
    )


def _record_copies(project: ComposeProject, stage: Path, budget: CopyBudget) -> dict[int, int]:
    """Return how many bytes of the recorded file each node's copy has. A copy is recorded too only if it differs.

    Bytes that were appended to a copy after the file was recorded do not count.
    """
    sizes: dict[int, int] = {}
    for node, path in project.outputs.items():
        what = f"the copy of node {node}"
        target = store.node_copy_path(stage, node)
        try:
            if budget.skip_if_exceeded(what, 0):
                continue
            size = _common_length(path, stage / OUTPUT_FILE) if path.exists() else 0
            if size is None:
                target.parent.mkdir(exist_ok=True)
                if not copy_file(path, target, budget, what=what):
                    continue
            sizes[node] = target.stat().st_size if size is None else size
        except OSError as error:
            budget.missing.append(f"{what}: {error.strerror}")
    return sizes


def _common_length(path: Path, file: Path) -> int | None:
    """Return the length of the shorter file if it is a prefix of the other one, or None if they differ."""
    size = 0
    with store.open_no_follow(path) as copied, store.open_no_follow(file) as original:
        while chunk := original.read(_CHUNK_BYTES):
            copied_chunk = copied.read(len(chunk))
            if not chunk.startswith(copied_chunk):
                return None
            size += len(copied_chunk)
            if len(copied_chunk) < len(chunk):
                break
    return size


def copy_file(source: Path, target: Path, budget: CopyBudget, *, what: str, count: LineCounter | None = None) -> bool:
    """Copy a regular file up to its current size, though it may grow meanwhile. Return whether it was copied.

    Raises: OSError.
    """
    with store.open_no_follow(source) as stream:
        status = os.fstat(stream.fileno())
        size = status.st_size
        if budget.skip_if_exceeded(what, size):
            return False
        mode = status.st_mode & 0o666 | 0o600  # the copy of a private file is private
        with open(target, "xb", opener=partial(os.open, mode=mode)) as out:
            for chunk in _read_chunks(stream, size):
                out.write(chunk)
                if count is not None:
                    count.feed(chunk)
    budget.bytes -= size
    return True


def _copy_journals(project: ComposeProject, stage: Path, budget: CopyBudget) -> None:
    for node in project.nodes:
        if node.data_dir is not None and (node.data_dir / JOURNAL_DIR).is_dir():
            target = stage / store.JOURNALS / node.name / JOURNAL_DIR
            copy_journal(node.data_dir / JOURNAL_DIR, target, budget, what=f"the journal of {node.name}")


def copy_journal(source: Path, target: Path, budget: CopyBudget, *, what: str) -> None:
    """Copy all segments of a journal, or none, without the preallocated space at their ends."""
    try:
        files = _regular_files(source)
        if budget.skip_if_exceeded(what, sum(system.disk_usage(file.stat()) for file in files)):
            return
        target.mkdir(parents=True)
        # These are copied first, so that the segments that are copied afterwards contain every round that they mention.
        for file in (source.parent / name for name in _BESIDE_JOURNAL):
            if file.is_file() and not file.is_symlink():
                copy_file(file, target.parent / file.name, budget, what=f"{what} ({file.name})")
        files = _regular_files(source)  # again, since the node may have begun a segment
        for file in files:
            budget.bytes -= _copy_trimmed(file, target / file.name)
    except OSError as error:  # a container may run as another user
        budget.missing.append(f"{what}: {error.strerror}")
        shutil.rmtree(target, ignore_errors=True)


def _regular_files(directory: Path) -> list[Path]:
    return [file for file in sorted(directory.iterdir()) if file.is_file() and not file.is_symlink()]


def _list_logs(
    engine: Engine, project: ComposeProject, services: Sequence[ServiceState], stage: Path
) -> list[tuple[str, Callable[[], Iterator[bytes]], Path]]:
    """Return the name of each log, a function that reads it, and its place below `stage`."""
    logs: list[tuple[str, Callable[[], Iterator[bytes]], Path]] = [
        (state.service, partial(engine.raw_log, project, state.service), recorded_log_path(stage, state)) for state in services
    ]
    kind = project.node_kind
    # A recorded log lacks the times that the engine has for its lines. For local nodes, the links record them.
    if not kind.has_admin_socket or (kind.has_links and any(state.container for state in services)):
        logs.append(("printed lines", partial(read_printed_records, engine, project), stage / store.CLIENTS / PRINTED_FILE))
    return logs


def copy_logs(
    engine: Engine, project: ComposeProject, services: Sequence[ServiceState], stage: Path, budget: CopyBudget
) -> None:
    """Copy each service's log below `stage`. Each has its own thread, since an engine may hang."""
    logs = _list_logs(engine, project, services, stage)
    for start in range(0, len(logs), _PARALLEL_LOGS):
        batch = logs[start : start + _PARALLEL_LOGS]
        limit = budget.bytes // len(batch)
        readers = [_LogCopier(service, read, target, limit, budget.excess) for service, read, target in batch]
        for reader in readers:
            reader.target.parent.mkdir(exist_ok=True)
            reader.start()
        for reader in readers:
            seconds_left = max(0.0, budget.deadline - time.monotonic())
            reader.join(min(seconds_left, threading.TIMEOUT_MAX))
        for reader in readers:
            reader.stop.set()
        for reader in readers:
            reader.join(_STOP_SECONDS)
            if reader.is_alive():
                reader.target.unlink(missing_ok=True)
                reader.written = 0
                reader.problem = "the engine did not deliver it in time"
            budget.bytes -= reader.written
            if reader.problem:
                budget.truncated_logs.append(reader.service)
                budget.missing.append(f"the log of {reader.service} after byte {reader.written:,}: {reader.problem}")


class _LogCopier(threading.Thread):
    """Copies one service's log. After `stop` or `limit` bytes it ends with a complete line, and `problem` says why."""

    def __init__(self, service: str, read: Callable[[], Iterator[bytes]], target: Path, limit: int, excess: str) -> None:
        super().__init__(name=f"log-{service}", daemon=True)
        self.service = service
        self.target = target
        self.stop = threading.Event()
        self.written = 0
        self.problem = ""
        self._read = read
        self._limit = limit
        self._excess = excess

    def run(self) -> None:
        """Read until the end."""
        try:
            with self.target.open("xb") as out:
                for chunk in self._read():
                    out.write(chunk)
                    self.written += len(chunk)
                    if self.stop.is_set() or self.written > self._limit:
                        self.problem = "out of time" if self.stop.is_set() else self._excess
                        break
            if self.problem:
                self.written = _truncate_to_lines(self.target, self._limit)
        except VotesyncError as error:
            self.problem = error.message
        except OSError as error:
            self.problem = str(error.strerror or error)


def _copy_files(source: Path, pattern: str, stage: Path, name: str, budget: CopyBudget) -> None:
    for file in sorted(source.glob(pattern)):
        if file.is_file() and not file.is_symlink():
            (stage / name).mkdir(parents=True, exist_ok=True)
            copy_file(file, stage / name / file.name, budget, what=f"{name}/{file.name}")


def _copy_trimmed(source: Path, target: Path) -> int:
    """Copy a file as a sparse file, without its trailing pages of zeros. Return the length up to its last nonzero byte."""
    offset = 0
    end = 0
    with store.open_no_follow(source) as stream, target.open("xb") as out:
        for chunk in _read_chunks(stream, os.fstat(stream.fileno()).st_size):
            if chunk != bytes(len(chunk)):  # most of a journal is zeros, and this is faster than stripping them
                filled = len(chunk.rstrip(b"\0"))
                out.seek(offset)
                out.write(chunk[:filled])
                end = offset + filled
            offset += len(chunk)
        pages = (end + _PAGE_BYTES - 1) // _PAGE_BYTES
        out.truncate(min(offset, pages * _PAGE_BYTES))
    return end


def _read_chunks(stream: BinaryIO, size: int) -> Iterator[bytes]:
    """Yield the next `size` bytes of a stream in chunks."""
    while size > 0 and (chunk := stream.read(min(_CHUNK_BYTES, size))):
        yield chunk
        size -= len(chunk)


def _truncate_to_lines(path: Path, limit: int) -> int:
    """Truncate a file to at most this many bytes of complete lines. Return its new size."""
    with path.open("rb+") as stream:
        size = min(limit, stream.seek(0, os.SEEK_END))
        stream.seek(max(0, size - _CHUNK_BYTES))
        tail = stream.read(size - stream.tell())
        kept = size - len(tail) + tail.rfind(b"\n") + 1
        stream.truncate(kept)
    return kept
