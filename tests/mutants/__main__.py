"""`python -m tests.mutants [NAME…]`: break one invariant at a time and see whether a test or checker notices."""

import argparse
import os
import sys
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from tests.mutants.catalogue import MUTANTS
from tests.mutants.mutant import PatchError
from tests.mutants.runner import BaselineError, Limits, Verdict, check_baseline, run_mutant

NAME_WIDTH = max(len(mutant.name) for mutant in MUTANTS)
INVARIANT_WIDTH = max(len(mutant.invariant) for mutant in MUTANTS)


def row(verdict: Verdict) -> str:
    """Format a verdict as one line of the table."""
    mutant = verdict.mutant
    assert mutant is not None
    details = [verdict.test] if verdict.test else []
    if verdict.checker:
        details.append(f"{verdict.checker} at seed {verdict.seed}, the {verdict.seeds}. tried")
    elif verdict.seeds:
        details.append(f"nothing in {verdict.seeds} seeds")
    outcome = "; ".join(details)
    if not verdict.caught:
        outcome = f"-- SURVIVED: {outcome}"
    return f"{mutant.name:{NAME_WIDTH}}  {mutant.invariant:{INVARIANT_WIDTH}}  {outcome}"


def main(arguments: list[str]) -> int:
    """Return 0 if all mutants were caught, 1 if one survived, and 2 if a patch does not apply or the unpatched code fails."""
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    parser.add_argument("names", nargs="*", help="run only these mutants")
    parser.add_argument("--list", action="store_true", help="list the mutants")
    parser.add_argument("--quick", action="store_true", help="leave the simulator out where a test has noticed")
    parser.add_argument("--no-tests", action="store_true", help="run the simulator alone")
    parser.add_argument("--seeds", type=int, default=400, help="seeds of the simulator for each (default 400)")
    parser.add_argument("--seconds", type=float, default=90, help="time in the simulator for each (default 90)")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    options = parser.parse_args(arguments)
    unknown = set(options.names) - {mutant.name for mutant in MUTANTS}
    if unknown:
        parser.error(f"there is no mutant {', '.join(sorted(unknown))}; --list names them")
    chosen = [mutant for mutant in MUTANTS if not options.names or mutant.name in options.names]
    if options.list:
        print(
            "\n".join(f"{mutant.name:{NAME_WIDTH}}  {mutant.invariant:{INVARIANT_WIDTH}}  {mutant.file}" for mutant in chosen)
        )
        return 0
    limits = Limits(options.seeds, options.seconds, not options.quick, not options.no_tests)
    try:
        check_baseline(chosen, limits)
        with ThreadPoolExecutor(options.jobs) as pool:
            verdicts = list(print_verdicts(pool.map(lambda mutant: run_mutant(mutant, limits), chosen)))
    except (PatchError, BaselineError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    return conclude(verdicts)


def print_verdicts(verdicts: Iterable[Verdict]) -> Iterable[Verdict]:
    """Print each verdict as it arrives, and yield it."""
    for verdict in verdicts:
        print(row(verdict), flush=True)
        yield verdict


def summary(verdicts: list[Verdict]) -> str:
    """Return a line that counts the mutants by what caught them."""
    by_test = sum(verdict.is_caught_by_test for verdict in verdicts)
    by_seed = sum(verdict.is_caught_by_simulator for verdict in verdicts)
    survived = sum(not verdict.caught for verdict in verdicts)
    return f"{len(verdicts)} mutants: {by_seed} noticed by the simulator, {by_test} by tests, {survived} survived.\n"


def conclude(verdicts: list[Verdict]) -> int:
    """Print the summary and return the exit code."""
    survivors = [verdict.mutant.name for verdict in verdicts if verdict.mutant and not verdict.caught]
    print(summary(verdicts), end="")
    for name in survivors:
        print(f"survived: {name}")
    return 1 if survivors else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
