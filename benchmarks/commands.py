"""How long the commands, `Cluster`, the library and the page of `live` take on a log that has been used."""

import argparse
import json
import os
import secrets
import shlex
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.request import urlopen

from benchmarks.procs import ROOT, BenchmarkError, python
from benchmarks.single import measure_command
from benchmarks.store import Result, say
from benchmarks.tables import render_commands
from benchmarks.watching import serve_page
from node_runtime.protocol.block_parser import BLOCK_START, ROUND_END

NODES = 3
CLIENTS = 10
LONGEST_LOAD_S = 60.0
PAGE_TIMEOUT_S = 300.0
VERDICT_CODES = (0, 3)  # a file without its evidence, or with logs that have reached their size limit, is inconclusive

# The words after `votesync`, by row. LINE is the line in the middle of the file, and FILE a copy of it without evidence.
COMMANDS = (
    "status",
    "ps",
    "wait",
    "up",
    "send TEXT",
    "file",
    "who",
    "tail --no-follow -n 5",
    "top --once",
    "timeline -n 5",
    "explain LINE",
    "verify FILE",
    "verify",
    "report",
    "backup",
    "runs keep",  # records the run that the next rows read
    "tail --no-follow -n 5 --run latest",
    "timeline -n 5 --run latest",
    "explain LINE --run latest",
    "verify --run latest",
    "report --run latest",
)
PROGRAMS = {
    "log.append(TEXT)": "import votesync\nwith votesync.open() as log: log.append('text')",
    "log.read()": "import votesync\nwith votesync.open() as log: sum(1 for _ in log.read())",
    "Cluster.tail(5)": "import votesync_cli; votesync_cli.Cluster(engine={engine!r}, directory='.').tail(5)",
    "Cluster.verify()": "import votesync_cli; votesync_cli.Cluster(engine={engine!r}, directory='.').verify()",
}

Figures = tuple[float, float | None]  # seconds, and the peak of the memory in MB


class LogPlan(NamedTuple):
    """A log to write: its engine, the bytes of each text, and the numbers of messages at which it is measured."""

    engine: str
    size: int
    marks: Sequence[int]


LOGS = (
    LogPlan("docker", 80, [5_000]),
    LogPlan("docker", 80, [300_000]),
    LogPlan("docker", 1024, [30_000]),
    LogPlan("local", 80, [5_000]),
    LogPlan("local", 80, [100_000]),
)


def parse_log_plan(text: str) -> LogPlan:
    """Return the log that a text such as `docker:80:5000,30000` describes."""
    try:
        engine, size, marks = text.split(":")
        return LogPlan(engine, int(size), sorted(map(int, marks.split(","))))
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not like docker:80:5000,30000") from None


class Program(NamedTuple):
    """The votesync of the checkout `source`, in a project."""

    source: Path
    project: Path
    engine: str

    def time_python(self, *words: str, codes: Sequence[int] = (0,)) -> Figures:
        """Run Python with these arguments."""
        return measure_command(python(*words), self.project, codes, {"PYTHONPATH": str(self.source)})

    def time_command(self, command: str) -> Figures:
        """Run `votesync` with these arguments."""
        codes = VERDICT_CODES if command.startswith(("verify", "report")) else (0,)
        return self.time_python("-m", "votesync_cli", "--engine", self.engine, *shlex.split(command), codes=codes)

    def time_page(self, *options: str) -> Figures:
        """Start `live`, and fetch its page until it is complete. That of a running cluster has to show the newest message."""
        newest = "" if options else secrets.token_hex(8)
        if newest:
            self.time_command(f"send {newest}")
        began = time.monotonic()
        with serve_page(self.project, self.engine, options, {"PYTHONPATH": str(self.source)}) as (_, url):
            while newest not in _fetch_page(url):
                if time.monotonic() - began > PAGE_TIMEOUT_S:
                    raise BenchmarkError("the page of `live` does not show the newest message")
                time.sleep(0.1)
            return time.monotonic() - began, None

    def list_rows(self, line: int) -> Mapping[str, Callable[[], Figures]]:
        """Return what measures each row of the table, apart from `down`."""
        rows = {}
        for command in COMMANDS:
            rows[command] = partial(self.time_command, command.replace("LINE", str(line)))
        rows["live --run latest"] = partial(self.time_page, "--run", "latest")
        rows["live"] = self.time_page
        for name, code in PROGRAMS.items():
            rows[name] = partial(self.time_python, "-c", code.format(engine=self.engine))
        return rows


def measure_commands(
    directory: Path, plans: Sequence[LogPlan], sources: Sequence[Path], only: Sequence[str], repetitions: int
) -> Result:
    """Write each log once, and time each checkout at each of its marks. `only` limits the rows of the last checkout.

    The first checkout runs the clusters, and its figures are the result. Those of the others are only printed.
    """
    sources = [source.resolve() for source in sources or [ROOT]]
    columns = {source: [] for source in sources}
    for source in sources:
        subprocess.run(python("-m", "compileall", "-q", "votesync", "votesync_cli", "node_runtime"), cwd=source, check=True)
    for plan in plans:
        with tempfile.TemporaryDirectory(prefix="votesync-bench-", suffix="x", dir=directory) as place:
            programs = [Program(source, Path(place), plan.engine) for source in sources]
            try:
                programs[0].time_command(f"up --nodes {NODES} --clients 0")
                for mark in plan.marks:
                    _grow_log(programs[0], plan.size, mark)
                    for program in programs:
                        names = only if program is programs[-1] else ()
                        columns[program.source].append(_measure_column(program, plan.size, names, repetitions))
            finally:
                # This removes the vote logs, so a log has the row only at its last mark.
                down = _measure_row("down", partial(programs[0].time_command, "down"), 1)
            columns[sources[0]][-1]["rows"]["down"] = down
    for source in sources[1:]:
        say(f"\n{source}:\n\n{render_commands({'columns': columns[source], 'runs': repetitions})}")
    return {"columns": columns[sources[0]], "runs": repetitions}


def _grow_log(program: Program, size: int, mark: int) -> None:
    """Let the clients of `bench` make single appends until the file has about `mark` messages."""
    seconds = 1.0
    count = _read_file(program).count(BLOCK_START)
    while count < 0.97 * mark:
        program.time_command(f"bench --clients {CLIENTS} --size {size} --for {seconds:.1f}s")
        before, count = count, _read_file(program).count(BLOCK_START)
        say(f"{program.engine}: {count:,} of {mark:,} messages")
        if count == before:
            raise BenchmarkError("the file does not grow")
        rate = (count - before) / (seconds + 0.5)  # `bench` warms up for half a second
        seconds = min(max((mark - count) / rate - 0.5, 0.5), LONGEST_LOAD_S)  # `bench` takes no less


def _read_file(program: Program) -> bytes:
    """Return the shared file after a line end, so that a pattern for the start of a line also finds the first one."""
    file = program.project / "shared_data/output.txt"
    return b"\n" + (file.read_bytes() if file.exists() else b"")


def _measure_column(program: Program, size: int, only: Sequence[str], repetitions: int) -> Result:
    content = _read_file(program)
    middle = content.index(BLOCK_START, len(content) // 2)
    (program.project / "FILE").write_bytes(content[1:])
    rows = {}
    for name, measure in program.list_rows(content.count(b"\n", 0, middle + 1)).items():
        if name in only or not only:
            try:
                rows[name] = _measure_row(name, measure, repetitions)
            except BenchmarkError as error:  # the log took minutes to write, so the other rows are still measured
                say(f"{name}: {error}")
                rows[name] = {"has_failed": True}
    counts = {"messages": content.count(BLOCK_START), "rounds": content.count(ROUND_END)}
    return {"engine": program.engine, "size": size, **counts, "rows": rows}


def _measure_row(name: str, measure: Callable[[], Figures], repetitions: int) -> dict[str, float]:
    """Return the figures of a row. Its processor time leaves out the engine, and depends less on how busy the machine is."""
    before = os.times()
    times, peaks = zip(*(measure() for _ in range(repetitions)), strict=True)
    after = os.times()
    used = after.children_user + after.children_system - before.children_user - before.children_system
    figures = {"seconds": round(statistics.median(times), 2), "processor_seconds": round(used / repetitions, 2)}
    if None not in peaks:
        figures["peak_mb"] = round(max(peaks))
    say(f"{name}: {json.dumps(figures)}")
    return figures


def _fetch_page(url: str) -> str:
    with urlopen(url, timeout=PAGE_TIMEOUT_S) as page:
        return page.read().decode()
