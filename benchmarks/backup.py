"""`votesync backup` beside `etcdctl snapshot save`, each while one client writes, and `votesync restore`."""

import contextlib
import itertools
import random
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import votesync
from benchmarks.blocking import Caller
from benchmarks.grpc_wire import field_bytes
from benchmarks.procs import BenchmarkError, python
from benchmarks.single import measure_command
from benchmarks.store import Result, say
from benchmarks.systems import etcd
from benchmarks.systems.base import MEMBERS

_CLI = python("-m", "votesync_cli")
_TEXT_BYTES = 200
_FILLERS = 15  # connections that fill etcd
_VALUE_BYTES = 16_000  # the most that fits into one frame of HTTP/2; short values would take minutes to put

Figures = dict[str, list[float]]


def measure_backups(directory: Path, megabytes: Sequence[int], repetitions: int) -> Result:
    """Return the figures of both systems at each of these sizes.

    Raises: BenchmarkError.
    """
    if not (shutil.which("etcd") and shutil.which("etcdctl")):
        raise BenchmarkError("etcd or etcdctl is missing; delete .servers, and run `make bench BENCH=backup`")
    columns = {}
    for name, measure in ("votesync", _measure_votesync), ("etcd", _measure_etcd):
        with tempfile.TemporaryDirectory(prefix="votesync-bench-", dir=directory) as place:
            for size, figures in measure(Path(place).resolve(), sorted(megabytes), repetitions):
                say(f"{name}, {size} MB: {figures}")
                columns[f"{name}, {size} MB"] = figures
    return {"columns": columns, "runs": repetitions, "etcd": etcd.EtcdPuts().settings()["version"]}


def _measure_votesync(place: Path, megabytes: Sequence[int], repetitions: int) -> Iterator[tuple[int, Figures]]:
    project = place / "bench"
    archive = place / "backup.tar.gz"
    project.mkdir()
    measure_command([*_CLI, "up", "--engine", "local", "--nodes", str(MEMBERS), "--clients", "0"], project)
    try:
        with votesync.open(project, session="bench", timeout=120, history=False) as log:
            for size in megabytes:
                while log.append_all(_make_text(_TEXT_BYTES) for _ in range(1000))[-1].offset < size * 10**6:
                    pass  # the condition fills the file
                figures = _measure_saving([*_CLI, "backup"], project, archive, lambda: log.append("probe"), repetitions)
                with tempfile.TemporaryDirectory(dir=place) as empty:
                    seconds, memory = measure_command([*_CLI, "restore", str(archive)], Path(empty))
                yield size, figures | {"restore, s": [round(seconds, 3)], "memory of the restore, MB": [round(memory, 3)]}
    finally:
        measure_command([*_CLI, "down", "--no-keep"], project)


def _measure_etcd(place: Path, megabytes: Sequence[int], repetitions: int) -> Iterator[tuple[int, Figures]]:
    keys = itertools.count()
    with etcd.cluster(place / "etcd") as (_, ports), contextlib.closing(Caller(ports[0], timeout=120.0)) as caller:

        def put(value: str = "probe", connection: Caller = caller) -> None:
            connection.call("/etcdserverpb.KV/Put", field_bytes(1, b"%09d" % next(keys)) + field_bytes(2, value.encode()))

        def fill(count: int) -> None:
            with contextlib.closing(Caller(ports[0], timeout=120.0)) as connection:
                for _ in range(count):
                    put(_make_text(_VALUE_BYTES), connection)

        command = ["etcdctl", f"--endpoints=127.0.0.1:{ports[1]}", "snapshot", "save"]
        for before, size in itertools.pairwise([0, *megabytes]):
            with ThreadPoolExecutor(_FILLERS) as pool:
                list(pool.map(fill, [(size - before) * 10**6 // (_VALUE_BYTES * _FILLERS)] * _FILLERS))
            yield size, _measure_saving(command, place, place / "snapshot.db", put, repetitions)


def _make_text(size: int) -> str:
    return random.randbytes(size // 2).hex()


def _measure_saving(command: Sequence[str], cwd: Path, archive: Path, write: Callable[[], object], repetitions: int) -> Figures:
    """Run a command that saves to `archive`, and meanwhile write one message after the other."""
    figures: Figures = {}
    for _ in range(repetitions):
        archive.unlink(missing_ok=True)
        longest = 0.0
        with ThreadPoolExecutor(1) as pool:
            saving = pool.submit(measure_command, [*command, str(archive)], cwd)
            while not saving.done():
                began = time.monotonic()
                write()
                longest = max(longest, time.monotonic() - began)
                time.sleep(0.01)
        seconds, memory = saving.result()
        measured = {
            "longest write meanwhile, s": longest,
            "backup, s": seconds,
            "archive, MB": archive.stat().st_size / 10**6,
            "memory of the backup, MB": memory,
        }
        for name, value in measured.items():
            figures.setdefault(name, []).append(round(value, 3))
    return figures
