"""`python -m tests.simulation.verdicts`: check the laws of `verify` on many simulated runs."""

import argparse
import multiprocessing
import sys
import time
from contextlib import ExitStack

from tests.simulation.verdicts.laws import Outcome, check_seeds

CHUNK = 10


def main(arguments: list[str]) -> int:
    """Return 0 if all laws hold, else 1."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.verdicts", description=__doc__)
    parser.add_argument("--seeds", metavar="A:B", default="0:5000", help="run the seeds A to B-1 (default 0:5000)")
    parser.add_argument("--jobs", type=int, default=2, help="processes (default 2)")
    parser.add_argument("--until", metavar="LAW", type=int, help="stop as soon as this law is broken")
    options = parser.parse_args(arguments)
    seeds = range(*map(int, options.seeds.split(":")))
    chunks = [seeds[start : start + CHUNK] for start in range(0, len(seeds), CHUNK)]
    started = time.monotonic()
    total = Outcome()
    with ExitStack() as stack:
        if options.jobs == 1:
            run = map
        else:
            pool = multiprocessing.get_context("spawn").Pool(options.jobs)
            run = stack.enter_context(pool).imap
        for outcome in run(check_seeds, chunks):
            total.add(outcome)
            for line in outcome.broken:
                print(line, flush=True)
            if any(f"breaks law {options.until}:" in line for line in outcome.broken):
                break
    printed = len(total.broken)
    total.check_exact_share()
    for line in total.broken[printed:]:
        print(line)
    for name, count in sorted(total.counts.items()):
        print(f"{count:8,}  {name}")
    print(f"{len(total.broken)} broken laws; {time.monotonic() - started:.0f} s on {options.jobs} processes")
    return 1 if total.broken else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
