"""`python -m benchmarks NAME`: run one benchmark, keep its result, and put it into its page of docs."""

import argparse
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from benchmarks import compare, curves, jetstream, machine, report, round_cost, single, start, store, tables, watching, writers
from benchmarks.backup import measure_backups
from benchmarks.commands import LOGS, measure_commands, parse_log_plan
from benchmarks.docker_up import compare_fresh_starts, compare_sizes, compare_with_compose
from benchmarks.load import measure_curves
from benchmarks.loops import compare_loops
from benchmarks.procs import BenchmarkError
from benchmarks.send_latency import measure_send
from benchmarks.store import Result
from benchmarks.systems.base import Span

Run = Callable[[argparse.Namespace], Result]


def span(options: argparse.Namespace, seconds: float) -> Span:
    """How long each measurement takes: `seconds` unless told."""
    return Span(options.seconds or seconds, options.warm_up, options.size)


def curve(name: str) -> Run:
    """One of the cost curves."""
    return lambda o: curves.CURVES[name](o.dir, span(o, 2.0), o.repetitions or 2)


RUNS: Mapping[str, Run] = {
    "compare": lambda o: compare.compare(o.dir, span(o, 3.0), o.repetitions or 3, o.only or ()),
    "jetstream": lambda o: jetstream.jetstream(o.dir, o.seconds or 2.0, o.repetitions or 6),
    "writers": lambda o: writers.writers(o.dir, o.lines, o.repetitions or 1),
    **{name: curve(name) for name in curves.CURVES},
    "load": lambda o: measure_curves(o.dir, o.repetitions or 4),
    "leader": lambda o: curves.compare_leader_with_all(o.dir, span(o, 2.0), o.repetitions or 3),
    "loops": lambda o: compare_loops(o.dir, o.seconds or 0.5, o.repetitions or 20),
    "round-cost": lambda _: {"text": round_cost.all_tables()},
    "long-log": lambda o: curves.long_log(o.dir, o.messages),
    "start": lambda o: start.start(o.dir, o.repetitions or 3),
    "commands": lambda o: measure_commands(o.dir, o.log or LOGS, o.source or (), o.only or (), o.repetitions or 1),
    "backup": lambda o: measure_backups(o.dir, o.megabytes, o.repetitions or 3),
    "docker-up": lambda o: compare_with_compose(o.dir, o.repetitions or 3, o.only or ()),
    "docker-fresh": lambda o: compare_fresh_starts(o.dir, o.repetitions or 3),
    "docker-sizes": lambda o: compare_sizes(o.dir, o.repetitions or 3),
    "failover": lambda o: single.failover(o.dir, o.repetitions or 20),
    "send": lambda o: measure_send(o.dir, o.repetitions or 200),
    "top": lambda o: watching.top(o.seconds or 3.0, o.repetitions or 6),
    "live": lambda o: watching.live(o.seconds or 3.0, o.repetitions or 6),
}
NEED_DOCKER = ("send", "commands", "docker-up", "docker-fresh", "docker-sizes")  # Docker has to be stopped for the others
GROUPS: Mapping[str, Sequence[str]] = {
    "all": tuple(name for name in RUNS if name not in NEED_DOCKER),
    "docker": NEED_DOCKER,
    "report": (),
}


def parser() -> argparse.ArgumentParser:
    """The options; those that a benchmark has no use for are not looked at."""
    options = argparse.ArgumentParser(prog="python -m benchmarks", description="Measure votesync, and others beside it.")
    options.add_argument("name", choices=[*RUNS, *GROUPS], help="what to measure; `all` takes about 40 minutes")
    options.add_argument(
        "--dir", type=Path, default=Path(tempfile.gettempdir()), help="where files go: on a disk, not in memory"
    )
    options.add_argument("--seconds", type=float, help="of each measurement")
    options.add_argument("--warm-up", type=float, default=1.0, help="seconds before, which do not count (default: 1)")
    options.add_argument("--repetitions", type=int, help="of each measurement (default: 1 to 200, by benchmark)")
    options.add_argument("--size", type=int, default=16, help="bytes of a message's text (default: 16)")
    options.add_argument(
        "--only",
        action="append",
        metavar="NAME",
        help="compare, docker-up: what begins so; commands: a row of the last checkout",
    )
    options.add_argument("--lines", type=int, default=3_000, help="writers: lines of each of the ten processes")
    options.add_argument("--messages", type=int, default=curves.MARKS[-1], help="long-log: how long the log gets")
    options.add_argument(
        "--log", type=parse_log_plan, nargs="+", metavar="ENGINE:BYTES:N,N", help="commands: logs that grow to so many messages"
    )
    options.add_argument(
        "--source", type=Path, nargs="+", metavar="DIR", help="commands: checkouts to time on the same logs (default: this one)"
    )
    options.add_argument("--megabytes", type=int, nargs="+", default=[30, 300], help="backup: sizes of the file")
    options.add_argument("--no-save", action="store_true", help="print the tables only, keep no result")
    return options


def measure(names: Sequence[str], options: argparse.Namespace, runs: Mapping[str, Run] = RUNS) -> list[str]:
    """Run these and keep their results; returns the names of those that failed. They do not stop the others."""
    failed = []
    for name in names:
        began = time.monotonic()
        try:
            result = {"machine": machine.describe(options.dir), **runs[name](options)}
            if not options.no_save:
                store.save(name, result)
                report.draw_plot(name)
                report.report()
            sys.stdout.write(f"\n{tables.render(name, result)}\n")
            sys.stdout.flush()
        except BenchmarkError as error:
            store.say(f"benchmarks: {name}: {error}")
            failed.append(name)
        except Exception:  # noqa: BLE001  # whatever it is, the other benchmarks have to run
            store.say(f"benchmarks: {name}: {traceback.format_exc()}")
            failed.append(name)
        store.say(f"{name} took {time.monotonic() - began:,.0f} s.")
    return failed


def main(argv: Sequence[str]) -> int:
    """Run what is asked for; 1 where a benchmark failed."""
    options = parser().parse_args(argv)
    try:
        failed = measure(GROUPS.get(options.name, (options.name,)), options)
        if options.name == "report":
            for name in RUNS:
                report.draw_plot(name)
            report.report()
    except BenchmarkError as error:
        store.say(f"benchmarks: {error}")
        return 1
    except KeyboardInterrupt:
        return 130
    if failed:
        store.say(f"Failed, so that docs keep their older results: {', '.join(failed)}.")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
