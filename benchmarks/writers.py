"""Ten processes write one log: `import votesync` beside what people use instead. Lines a second, and lines that are lost.

Each way is measured undisturbed, with one writer that is killed halfway, and with a power cut halfway. Of a writer that dies,
the lines count whose call has returned; the others have to write all of theirs, however long they wait for the dead one.
"""

import contextlib
import fcntl
import logging
import multiprocessing
import os
import re
import shutil
import socket
import sqlite3
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from logging.handlers import QueueHandler, QueueListener
from multiprocessing.connection import wait
from pathlib import Path
from threading import BrokenBarrierError
from typing import Any, NamedTuple

import votesync
from benchmarks import power
from benchmarks.procs import BenchmarkError, Processes
from benchmarks.store import Result, say
from benchmarks.systems.base import MEMBERS
from votesync_cli import Cluster

WRITERS = 10
PATIENCE = 30.0  # seconds without a line after which writers count as stuck
_LINE = re.compile(r"(\d+) (\d+) paid 12\.50")
_fork = multiprocessing.get_context("fork")

Write = Callable[[str], object]


@dataclass(frozen=True)
class Way:
    """How many processes write one log.

    `place` starts what it needs in a directory, and `writer` begins in each process. `finished` returns when all that
    they have left is written, and `lines` reads the log.
    """

    title: str
    place: Callable[[Path], AbstractContextManager[Any]]
    writer: Callable[[Any], AbstractContextManager[Write]]
    lines: Callable[[Any], Iterable[str]]
    finished: Callable[[Any], None] = lambda _: None
    needs: str | None = None  # a program


class Outcome(NamedTuple):
    """What came of one run: how long it took, how many lines of each writer have to be in the log, and how many are."""

    seconds: float
    due: list[int]
    present: Counter[int]

    def lost(self, numbers: Iterable[int] = range(WRITERS)) -> int:
        """How many lines of these writers are missing."""
        return sum(max(0, self.due[number] - self.present[number]) for number in numbers)


# --- votesync ---


@contextlib.contextmanager
def _cluster(directory: Path) -> Iterator[Path]:
    with Cluster(MEMBERS, directory=directory / "cluster") as cluster:
        yield cluster.directory


@contextlib.contextmanager
def _append(directory: Path) -> Iterator[Write]:
    with votesync.open(directory, timeout=600) as log:
        yield log.append


@contextlib.contextmanager
def _logged(handler: logging.Handler) -> Iterator[Write]:
    logger = logging.Logger("writer")
    logger.addHandler(handler)
    yield logger.info
    handler.close()


def _entries(directory: Path) -> Iterator[str]:
    with votesync.open(directory) as log:
        for entry in log.read():
            yield entry.text


# --- a file ---


@contextlib.contextmanager
def _file(directory: Path) -> Iterator[Path]:
    path = directory / "log.txt"
    path.touch()
    yield path


def _locked(*, synced: bool) -> Callable[[Path], AbstractContextManager[Write]]:
    @contextlib.contextmanager
    def writer(path: Path) -> Iterator[Write]:
        with path.open("ab", buffering=0) as file:

            def write(line: str) -> None:
                fcntl.flock(file, fcntl.LOCK_EX)
                file.write(f"{line}\n".encode())
                if synced:
                    os.fdatasync(file.fileno())
                fcntl.flock(file, fcntl.LOCK_UN)

            yield write

    return writer


def _text(path: Path) -> list[str]:
    return path.read_text(errors="replace").splitlines()


# --- logging's own way: a queue, and one process that writes ---


class _Listener:
    """The process that writes what the others put into the queue."""

    def __init__(self, path: Path) -> None:
        self.path, self.queue, self._over = path, _fork.Queue(), _fork.Event()
        path.touch()
        self.process = _fork.Process(target=self._work)

    def _work(self) -> None:
        logging.raiseExceptions = False  # after the power cut, each line would print a traceback; it counts as lost anyway
        listener = QueueListener(self.queue, logging.FileHandler(self.path))
        listener.start()
        self._over.wait()
        listener.stop()

    def finish(self) -> None:
        """Let it write what is left; a writer that died with the queue's lock makes it wait for ever."""
        if self.process.is_alive():  # an event waits for a process that died while it waited
            self._over.set()
        self.process.join(PATIENCE)
        self.process.kill()
        self.process.join()


@contextlib.contextmanager
def _queue(directory: Path) -> Iterator[_Listener]:
    listener = _Listener(directory / "log.txt")
    listener.process.start()
    try:
        yield listener
    finally:
        listener.finish()


# --- Redis and SQLite ---


def _redis(fsync: str) -> Callable[[Path], AbstractContextManager[Path]]:
    @contextlib.contextmanager
    def place(directory: Path) -> Iterator[Path]:
        path = directory / "redis.sock"
        path.unlink(missing_ok=True)
        with Processes(directory) as processes:
            settings = ["--port", "0", "--unixsocket", str(path), "--appendonly", "yes", "--appendfsync", fsync, "--save", ""]
            processes.start("redis", ["redis-server", *settings])
            processes.wait_until(lambda: _has_loaded(path), 10.0, "Redis to listen")
            yield path

    return place


@contextlib.contextmanager
def _connected(path: Path) -> Iterator[tuple[socket.socket, Any]]:
    with socket.socket(socket.AF_UNIX) as link, link.makefile("rb") as replies:
        link.connect(str(path))
        yield link, replies


def _has_loaded(path: Path) -> bool:
    with contextlib.suppress(OSError), _connected(path) as (link, replies):
        link.sendall(b"LLEN log\r\n")
        return bool(replies.readline().startswith(b":"))
    return False


@contextlib.contextmanager
def _pushed(path: Path) -> Iterator[Write]:
    with _connected(path) as (link, replies):

        def write(line: str) -> None:
            link.sendall(b"*3\r\n$5\r\nRPUSH\r\n$3\r\nlog\r\n$%d\r\n%s\r\n" % (len(line), line.encode()))
            reply = replies.readline()
            if not reply.startswith(b":"):
                raise BenchmarkError(f"Redis says {reply!r}")

        yield write


def _listed(path: Path) -> list[str]:
    with _connected(path) as (link, replies):
        link.sendall(b"LRANGE log 0 -1\r\n")
        count = int(replies.readline()[1:])
        return [replies.read(int(replies.readline()[1:]) + 2).decode().strip() for _ in range(count)]


@contextlib.contextmanager
def _database(directory: Path) -> Iterator[Path]:
    path = directory / "log.sqlite"
    with contextlib.closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA journal_mode=WAL")
        database.execute("CREATE TABLE IF NOT EXISTS log (id INTEGER PRIMARY KEY, line TEXT)")
    yield path


def _inserted(synchronous: str) -> Callable[[Path], AbstractContextManager[Write]]:
    @contextlib.contextmanager
    def writer(path: Path) -> Iterator[Write]:
        with contextlib.closing(sqlite3.connect(path, timeout=600, isolation_level=None)) as database:
            database.execute(f"PRAGMA synchronous={synchronous}")
            yield lambda line: database.execute("INSERT INTO log (line) VALUES (?)", (line,))

    return writer


def _rows(path: Path) -> list[str]:
    with contextlib.closing(sqlite3.connect(path)) as database:
        return [line for (line,) in database.execute("SELECT line FROM log ORDER BY id")]


WAYS = (
    Way("votesync, `append`", _cluster, _append, _entries),
    Way("votesync, `LogHandler(timeout=0)`", _cluster, lambda at: _logged(votesync.LogHandler(at, timeout=0)), _entries),
    Way("`flock`, append", _file, _locked(synced=False), _text),
    Way("`flock`, append, `fdatasync`", _file, _locked(synced=True), _text),
    Way("`QueueListener`", _queue, lambda at: _logged(QueueHandler(at.queue)), lambda at: _text(at.path), _Listener.finish),
    Way("Redis list, `appendfsync everysec`", _redis("everysec"), _pushed, _listed, needs="redis-server"),
    Way("Redis list, `appendfsync always`", _redis("always"), _pushed, _listed, needs="redis-server"),
    Way("SQLite, WAL, `synchronous=NORMAL`", _database, _inserted("NORMAL"), _rows),
    Way("SQLite, WAL, `synchronous=FULL`", _database, _inserted("FULL"), _rows),
)


# --- measuring ---


def writers(directory: Path, lines: int, repetitions: int) -> Result:
    """All ways in turn, so that a slow phase of the machine affects all alike."""
    ways = [way for way in WAYS if way.needs is None or shutil.which(way.needs)]
    no_power_cuts = power.why_not()
    figures = {way.title: defaultdict[str, list[float]](list) for way in ways}
    for way in ways * repetitions:
        calm, deadly = run(directory, way, lines, kills=False), run(directory, way, lines, kills=True)
        row = figures[way.title]
        row["rates"].append(round(calm.present.total() / calm.seconds, 1))
        row["lost"].append(calm.lost())
        row["lost_by_the_dead"].append(deadly.lost([0]))
        row["lost_by_others"].append(deadly.lost(range(1, WRITERS)))
        if no_power_cuts is None:
            row["lost_with_the_power"].append(run_until_power_cut(directory, way, lines).lost())
        say(f"{way.title}: {dict(row)}")
    return {
        "writers": WRITERS,
        "lines": lines,
        "facts": [{"title": title, **row} for title, row in figures.items()],
        "missing": [way.title for way in WAYS if way not in ways],
        "no_power_cuts": no_power_cuts,
    }


def run(directory: Path, way: Way, lines: int, *, kills: bool) -> Outcome:
    """Let all writers write so many lines each; with `kills`, the first one is killed when it has written half of its own."""
    with tempfile.TemporaryDirectory(prefix="writers-", dir=directory) as home, way.place(Path(home)) as place:
        processes, handed = _start(way, place, lines)
        began = time.monotonic()
        while kills and handed[0] < lines // 2 and processes[0].is_alive():
            time.sleep(0.0002)
        if kills:
            processes[0].kill()
        _wait(processes, handed)
        way.finished(place)
        due = [handed[0] if kills else lines, *[lines] * (WRITERS - 1)]
        return Outcome(time.monotonic() - began, due, _counted(way.lines(place)))


def run_until_power_cut(directory: Path, way: Way, lines: int) -> Outcome:
    """Cut the power of writers and servers when half of all lines are written; then start the servers again, and read."""
    with tempfile.TemporaryDirectory(prefix="writers-", dir=directory) as home, power.Disk(Path(home)) as disk:
        with way.place(disk.root) as place:
            disk.sync()
            processes, handed = _start(way, place, lines)
            began = time.monotonic()
            while sum(handed) < WRITERS * lines // 2 and any(process.is_alive() for process in processes):
                time.sleep(0.0002)
            seconds, due = time.monotonic() - began, list(handed)
            for process in processes:
                process.kill()
            disk.cut_power()
            _wait(processes, handed)
        with way.place(disk.root) as place:
            return Outcome(seconds, due, _counted(way.lines(place)))


def _start(way: Way, place: Any, lines: int) -> tuple[list[Any], Any]:
    """Let all writers begin at once; returns them, and for each the number of calls that have returned so far.

    Raises: BenchmarkError where they cannot begin.
    """
    handed, ready = _fork.RawArray("Q", WRITERS), _fork.Barrier(WRITERS + 1)

    def work(number: int) -> None:
        with way.writer(place) as write:
            ready.wait(PATIENCE)
            for count in range(lines):
                write(f"{number} {count} paid 12.50")
                handed[number] = count + 1

    processes = [_fork.Process(target=work, args=(number,)) for number in range(WRITERS)]
    for process in processes:
        process.start()
    try:
        ready.wait(PATIENCE)
    except BrokenBarrierError:
        raise BenchmarkError(f"{way.title}: the writers cannot begin") from None
    return processes, handed


def _counted(lines: Iterable[str]) -> Counter[int]:
    """How many different whole lines there are of each writer."""
    whole = {match.groups() for line in lines if (match := _LINE.fullmatch(line))}
    return Counter(int(number) for number, _ in whole)


def _wait(processes: list[Any], handed: Any) -> None:
    """Wait until all have ended; those that wait for ever, maybe for a lock that the dead one held, are killed."""
    before, since = 0, time.monotonic()
    while left := [process for process in processes if process.is_alive()]:
        if sum(handed) != before:
            before, since = sum(handed), time.monotonic()
        if time.monotonic() - since > PATIENCE:
            for process in left:
                process.kill()
        wait([process.sentinel for process in left], 0.5)
