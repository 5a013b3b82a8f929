"""`python -m tests.mutants.generated`: show which generated mutants of the command line no quick test notices."""

import argparse
import ast
import importlib
import os
import shutil
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.mutants.generated.changes import draw_sample, insert_switches, list_changes
from tests.mutants.generated.modules import MODULES
from tests.mutants.generated.trials import MutatedModules, Trials

ROOT = Path(__file__).resolve().parents[3]
IS_CONFINED = "VOTESYNC_MUTANTS_CONFINED"


def parse_options():
    parser = argparse.ArgumentParser(prog="python -m tests.mutants.generated", description=__doc__)
    parser.add_argument("modules", nargs="*", default=[""], help="only the modules that begin like this, such as verify/")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=200, help="size of the sample (default %(default)s)")
    parser.add_argument("--seconds", type=float, default=60, help="CPU time for each mutant (default %(default)s)")
    parser.add_argument("--tests", nargs="+", help="only the quick tests in these files or directories")
    return parser.parse_args()


def restart_confined():
    """Start again with only an empty /tmp to write to, and no network or other process. A mutant may delete the wrong files."""
    if shutil.which("bwrap") is None:
        sys.exit("The mutants run only in a sandbox, which needs Linux and bubblewrap: sudo apt install bubblewrap")
    mounts = ["--ro-bind", "/", "/", "--dev", "/dev", "--proc", "/proc", "--tmpfs", "/run", "--tmpfs", "/tmp"]
    checkout = ["--ro-bind", ROOT, ROOT, "--chdir", ROOT]  # it may be below /tmp
    sandbox = ["bwrap", *mounts, *checkout, "--unshare-net", "--unshare-pid", "--die-with-parent"]
    variables = {IS_CONFINED: "1", "PYTHONHASHSEED": "0", "TMPDIR": "/tmp", "HYPOTHESIS_STORAGE_DIRECTORY": "/tmp/hypothesis"}
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("DOCKER_")}
    os.execvpe("bwrap", [*sandbox, sys.executable, "-m", __package__, *sys.argv[1:]], inherited | variables)


def list_test_paths():
    """Return where the command line's tests of `make test` are, except those that start a cluster."""
    files = sorted(
        path for suite in ("component", "released", "simulation") for path in Path("tests", suite).rglob("test_*.py")
    )
    return ["tests/unit/cli", *(str(path) for path in files if "mark.smoke" in path.read_text("utf-8"))]


def import_sample(options):
    """Draw the sample, and import the modules with a switch for each of its mutants. Return the sample and the import hook."""
    names = [name for group in MODULES.values() for name in group if name.startswith(tuple(options.modules))]
    paths = {name: ROOT / "votesync_cli" / f"{name}.py" for name in names}
    trees = {name: ast.parse(path.read_bytes()) for name, path in paths.items()}
    changes = [change for name, tree in trees.items() for change in list_changes(name, tree)]
    sample = draw_sample(changes, options.seed, options.count)
    print(f"Seed {options.seed}: {len(sample)} of {len(changes)} mutants in {len(names)} modules.", flush=True)
    codes = {}
    for name, tree in trees.items():
        switched = insert_switches(tree, [change for change in sample if change.module == name])
        codes[f"votesync_cli.{name.replace('/', '.')}"] = compile(switched, paths[name], "exec")
    modules = MutatedModules(codes)
    sys.meta_path.insert(0, modules)
    for name in codes:
        importlib.import_module(name)
    return sample, modules


def main():
    """Return 2 if the mutants could not be tried. A mutant that survives is no failure."""
    options = parse_options()
    if IS_CONFINED not in os.environ:
        restart_confined()
    sample, modules = import_sample(options)
    counts = Counter()

    def report(change, outcome, detail):
        counts[outcome] += 1
        print(f"{outcome}\tline {change.old.lineno}\t{change.name}\t{detail}", flush=True)

    trials = Trials(modules, sample, options.seconds, report)
    settings = ["--assert=plain", "-p", "no:cacheprovider", "--hypothesis-profile=mutants", "--hypothesis-seed=0", "-q"]
    status = pytest.main([*settings, *(options.tests or list_test_paths())], plugins=[trials])
    print(", ".join(f"{count} {outcome}" for outcome, count in counts.most_common()))
    return 2 if status or not counts or trials.is_any_broken else 0


if __name__ == "__main__":
    sys.exit(main())
