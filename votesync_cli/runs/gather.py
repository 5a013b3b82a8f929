"""Copies the evidence of a run into its directory, within limits of size and time, and without following links.

What is too large or too late is left out and noted.
"""

from __future__ import annotations

import os
import shutil
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import BinaryIO

from node_runtime import platform
from node_runtime.protocol.block_parser import BLOCK_START, ROUND_END
from votesync_cli.engines.base import Engine, Observed
from votesync_cli.errors import VotesyncError
from votesync_cli.project import project_files, recovery
from votesync_cli.project.services import JOURNAL_DIR, OUTPUT, ComposeProject
from votesync_cli.runs import store
from votesync_cli.runs.extent import measure_extent
from votesync_cli.runs.store import Run
from votesync_cli.votes.blocks import LineCounter

MOST_BYTES = 1024 * 1024 * 1024  # that one run keeps
MOST_SECONDS = 15.0  # limit for gathering, so that `down` is not delayed
_LAST_SECONDS = 5.0  # that are always left for output.txt
_LAST_CHANCE = 1.0  # seconds for a reader to notice that time is up
_AT_ONCE = 8  # services whose logs are read at the same time
_CHUNK = 1024 * 1024
_PAGE = 4096
_BESIDE_JOURNAL = ("promised", "state")  # they tell `verify` whether a journal is complete


@dataclass(slots=True)
class Budget:
    """What may still be copied: bytes, and time until `deadline` on the monotonic clock.

    `missing` lists what was omitted and why; `cut_logs` names the services whose logs are not complete.
    """

    bytes: int
    deadline: float
    missing: list[str] = field(default_factory=list)
    cut_logs: list[str] = field(default_factory=list)

    @classmethod
    def usual(cls, place: Path) -> Budget:
        """The usual limits: at most a quarter of the free space on the disk of `place`.

        Raises: OSError.
        """
        return cls(min(MOST_BYTES, shutil.disk_usage(place).free // 4), time.monotonic() + MOST_SECONDS)

    @classmethod
    def whole(cls) -> Budget:
        """No limit."""
        return cls(2**63, float("inf"))

    def refuses(self, what: str, size: int) -> bool:
        """Whether this is too large or too late; then it is noted."""
        late = time.monotonic() > self.deadline
        if late or size > self.bytes:
            why = "out of time" if late else "over the size limit of a run"
            self.missing.append(f"{what} ({size:,} bytes): {why}")
        return late or size > self.bytes


def gather(engine: Engine, project: ComposeProject, run: Run, stage: Path, budget: Budget) -> Run:
    """Copy all evidence below `stage`; returns the run with what there is to say about it.

    output.txt is measured first and copied last, so that it contains everything that the journals do.

    Raises: VotesyncError where the engine does not say which services there are, OSError.
    """
    history = project.shared_dir / project_files.HISTORY if project.services else None  # unknown without a compose file
    output, size, histories, problems = (
        measure_extent(project, engine, history) if history else (None, 0, dict[Path, int](), ())
    )
    budget.missing += problems
    reserved = size if size <= budget.bytes else 0
    budget.bytes -= reserved
    if history:
        _copy_files(history, "*.jsonl", stage, store.HISTORY, budget)
        _copy_files(history, recovery.RECORD, stage, store.HISTORY, budget)
    services = engine.observe(project)
    copy_logs(engine, project, services, stage, budget)
    for name in run.chaos:
        _copy_files(project.state_dir / store.CHAOS / name, "*", stage, f"{store.CHAOS}/{name}", budget)
    _copy_journals(project, stage, budget)
    budget.bytes += reserved
    budget.deadline = max(budget.deadline, time.monotonic() + _LAST_SECONDS)
    count = LineCounter([BLOCK_START, ROUND_END])
    is_copied = output is not None and output.is_file() and copy(output, stage / OUTPUT, budget, what=OUTPUT, count=count)
    return replace(
        run,
        nodes=max(run.nodes, sum(one.role == "node" for one in services)),  # the cluster may have grown since it was opened
        histories={path.name: length for path, length in histories.items()},
        size=size,
        messages=count.counts[BLOCK_START] if is_copied else None,
        rounds=count.counts[ROUND_END] if is_copied else None,
        copies=_record_copies(project, stage, budget) if is_copied and project.has_copies else {},
        missing=tuple(budget.missing),
        cut_logs=tuple(budget.cut_logs),
    )


def _record_copies(project: ComposeProject, stage: Path, budget: Budget) -> dict[int, int]:
    """How much of the file below `stage` each node's copy has. A copy is only recorded itself if it is different.

    What it has gained since the file was copied does not count.
    """
    sizes: dict[int, int] = {}
    for node, path in project.outputs.items():
        what, target = f"the copy of node {node}", store.copy_path(stage, node)
        try:
            if budget.refuses(what, 0):
                continue
            size = _length_in(path, stage / OUTPUT) if path.exists() else 0
            if size is None:
                target.parent.mkdir(exist_ok=True)
                if not copy(path, target, budget, what=what):
                    continue
            sizes[node] = target.stat().st_size if size is None else size
        except OSError as error:
            budget.missing.append(f"{what}: {error.strerror}")
    return sizes


def _length_in(path: Path, file: Path) -> int | None:
    """How much of a file another one has, or None if they are different."""
    size = 0
    with store.open_plain(path) as copied, store.open_plain(file) as whole:
        while piece := whole.read(_CHUNK):
            own = copied.read(len(piece))
            if not piece.startswith(own):
                return None
            size += len(own)
            if len(own) < len(piece):
                break
    return size


def copy(source: Path, target: Path, budget: Budget, *, what: str, count: LineCounter | None = None) -> bool:
    """Copy a regular file up to its current size, though it may grow meanwhile; returns whether it was copied.

    Raises: OSError.
    """
    with store.open_plain(source) as stream:
        size = os.fstat(stream.fileno()).st_size
        if budget.refuses(what, size):
            return False
        with target.open("xb") as out:
            for piece in _pieces(stream, size):
                out.write(piece)
                if count is not None:
                    count.feed(piece)
    budget.bytes -= size
    return True


def _copy_journals(project: ComposeProject, stage: Path, budget: Budget) -> None:
    for node in project.nodes:
        if node.data_dir is not None and (node.data_dir / JOURNAL_DIR).is_dir():
            target = stage / store.JOURNALS / node.name / JOURNAL_DIR
            copy_journal(node.data_dir / JOURNAL_DIR, target, budget, what=f"the journal of {node.name}")


def copy_journal(source: Path, target: Path, budget: Budget, *, what: str) -> None:
    """Copy all segments of a journal, or none, without the preallocated space at their ends."""
    try:
        files = _plain_files(source)
        if budget.refuses(what, sum(platform.disk_space(file.stat()) for file in files)):
            return
        target.mkdir(parents=True)
        for file in (source.parent / name for name in _BESIDE_JOURNAL):  # first: the segments have all that they promise
            if file.is_file() and not file.is_symlink():
                copy(file, target.parent / file.name, budget, what=f"{what} ({file.name})")
        files = _plain_files(source)  # again, since the node may have begun a segment
        for file in files:
            budget.bytes -= _copy_trimmed(file, target / file.name)
    except OSError as error:  # a container may run as another user
        budget.missing.append(f"{what}: {error.strerror}")
        shutil.rmtree(target, ignore_errors=True)


def _plain_files(directory: Path) -> list[Path]:
    return [file for file in sorted(directory.iterdir()) if file.is_file() and not file.is_symlink()]


def copy_logs(engine: Engine, project: ComposeProject, services: Sequence[Observed], stage: Path, budget: Budget) -> None:
    """Copy each service's log below `stage`. Each has its own thread, since an engine may hang."""
    for place in range(0, len(services), _AT_ONCE):
        some = services[place : place + _AT_ONCE]
        readers = [_LogReader(engine, project, one, recorded_log(stage, one), budget.bytes // len(some)) for one in some]
        for reader in readers:
            reader.target.parent.mkdir(exist_ok=True)
            reader.start()
        for reader in readers:
            reader.join(min(max(0.0, budget.deadline - time.monotonic()), threading.TIMEOUT_MAX))
        for reader in readers:
            reader.stop.set()
        for reader in readers:
            reader.join(_LAST_CHANCE)
            if reader.is_alive():
                reader.target.unlink(missing_ok=True)
                reader.written, reader.problem = 0, "the engine did not deliver it in time"
            budget.bytes -= reader.written
            if reader.problem:
                budget.cut_logs.append(reader.service)
                budget.missing.append(f"the log of {reader.service} after byte {reader.written:,}: {reader.problem}")


def recorded_log(run: Path, service: Observed) -> Path:
    """The place of a service's log in a run."""
    return run / (store.VOTES if service.role == "node" else store.CLIENTS) / f"{service.service}.log"


class _LogReader(threading.Thread):
    """Copies one service's log. After `stop` or `most` bytes it ends with a complete line, and `problem` says why."""

    def __init__(self, engine: Engine, project: ComposeProject, service: Observed, target: Path, most: int) -> None:
        super().__init__(name=f"log-{service.service}", daemon=True)
        self.service = service.service
        self.target = target
        self.stop = threading.Event()
        self.written = 0
        self.problem = ""
        self._engine, self._project, self._most = engine, project, most

    def run(self) -> None:
        """Read until the end."""
        try:
            with self.target.open("xb") as out:
                for piece in self._engine.raw_log(self._project, self.service):
                    out.write(piece)
                    self.written += len(piece)
                    if self.stop.is_set() or self.written > self._most:
                        self.problem = "out of time" if self.stop.is_set() else "over the size limit of a run"
                        break
            if self.problem:
                self.written = _cut_to_lines(self.target, self._most)
        except VotesyncError as error:
            self.problem = error.message
        except OSError as error:
            self.problem = str(error.strerror or error)


def _copy_files(source: Path, pattern: str, stage: Path, name: str, budget: Budget) -> None:
    for file in sorted(source.glob(pattern)):
        if file.is_file() and not file.is_symlink():
            (stage / name).mkdir(parents=True, exist_ok=True)
            copy(file, stage / name / file.name, budget, what=f"{name}/{file.name}")


def _copy_trimmed(source: Path, target: Path) -> int:
    """Copy a file with holes for zeros, and without those at its end. Returns the length up to there."""
    at = end = 0
    with store.open_plain(source) as stream, target.open("xb") as out:
        for piece in _pieces(stream, os.fstat(stream.fileno()).st_size):
            if piece != bytes(len(piece)):  # most of a journal is zeros, and this is faster than stripping them
                filled = len(piece.rstrip(b"\0"))
                out.seek(at)
                out.write(piece[:filled])
                end = at + filled
            at += len(piece)
        out.truncate(min(at, -(-end // _PAGE) * _PAGE))
    return end


def _pieces(stream: BinaryIO, size: int) -> Iterator[bytes]:
    """The first `size` bytes."""
    while size > 0 and (piece := stream.read(min(_CHUNK, size))):
        yield piece
        size -= len(piece)


def _cut_to_lines(path: Path, most: int) -> int:
    """Truncate a file to at most this many bytes of complete lines; returns its size."""
    with path.open("rb+") as stream:
        size = min(most, stream.seek(0, os.SEEK_END))
        stream.seek(max(0, size - _CHUNK))
        tail = stream.read(size - stream.tell())
        kept = size - len(tail) + tail.rfind(b"\n") + 1
        stream.truncate(kept)
    return kept
