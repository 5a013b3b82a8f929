"""Runs one plan, or a range of seeds in several processes."""

import multiprocessing
import time
import traceback
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from dataclasses import dataclass
from functools import partial
from itertools import islice

from tests.simulation.checkers import Violation
from tests.simulation.plan import Plan
from tests.simulation.totals import Totals
from tests.simulation.world import World

CHUNK = 10


@dataclass(frozen=True)
class Result:
    """The outcome of one run. `broken` names the checker or exception that failed it, or is None."""

    plan: Plan
    totals: Totals
    trace_hash: str
    broken: str | None = None
    text: str = ""
    trace: tuple[str, ...] = ()


def run_plan(plan: Plan, made: Callable[[Plan], World] = World) -> Result:
    """Run one plan. An exception that would stop a node permanently also counts as a failure."""
    world = made(plan)
    try:
        world.run()
    except Violation as violation:
        return _failed_result(world, violation.checker, str(violation))
    except Exception as error:  # noqa: BLE001 - any exception would have stopped a node, and must be reported with its seed
        frame = traceback.extract_tb(error.__traceback__)[-1]
        location = f"{frame.filename.rpartition('/')[2]}:{frame.lineno} in {frame.name}"
        return _failed_result(world, type(error).__name__, f"a node stopped: {type(error).__name__}: {error} ({location})")
    return Result(plan, world.totals, world.trace_hash)


def _failed_result(world: World, name: str, text: str) -> Result:
    return Result(world.plan, world.totals, world.trace_hash, name, text, tuple(world.lines))


@dataclass(frozen=True)
class Batch:
    """The runs of a few seeds."""

    totals: Totals
    failed: tuple[Result, ...]


def run_seeds(seeds: Iterable[int], copies: bool = False) -> Batch:
    """Run these seeds one after the other; `copies`: each node has a copy of the file."""
    totals = Totals()
    failed = []
    for seed in seeds:
        result = run_plan(Plan.draw(seed, copies=copies))
        totals.add(result.totals)
        if result.broken is not None:
            failed.append(result)
    return Batch(totals, tuple(failed))


def run_many(
    first: int,
    last: int | None,
    jobs: int,
    seconds: float | None = None,
    on_batch: Callable[[Batch], None] | None = None,
    *,
    copies: bool = False,
) -> Batch:
    """Run the seeds in `range(first, last)` in `jobs` processes, for at most `seconds`. `last` may be None for no end.

    `on_batch` is called with each batch as soon as it is done. With `copies`, each node has its own copy of the file.
    """
    deadline = None if seconds is None else time.monotonic() + seconds
    totals = Totals()
    failed = list[Result]()
    chunks = _chunks(first, last, deadline)
    run = partial(run_seeds, copies=copies)
    batches = map(run, chunks) if jobs == 1 else _run_in_processes(run, chunks, jobs)
    for batch in batches:
        totals.add(batch.totals)
        failed.extend(batch.failed)
        if on_batch is not None:
            on_batch(batch)
    return Batch(totals, tuple(sorted(failed, key=lambda result: result.plan.seed)))


def _chunks(first: int, last: int | None, deadline: float | None) -> Iterator[range]:
    while (last is None or first < last) and (deadline is None or time.monotonic() < deadline):
        end = first + CHUNK if last is None else min(first + CHUNK, last)
        yield range(first, end)
        first = end


def _run_in_processes(run: Callable[[range], Batch], chunks: Iterator[range], jobs: int) -> Iterator[Batch]:
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(jobs, context) as pool:
        waiting = {pool.submit(run, chunk) for chunk in islice(chunks, 2 * jobs)}
        while waiting:
            done, waiting = wait(waiting, return_when=FIRST_COMPLETED)
            waiting |= {pool.submit(run, chunk) for chunk in islice(chunks, len(done))}
            yield from (future.result() for future in done)
