"""`python -m tests.run_all TARGET…`: runs one target after the other, continues after a failure, and prints a summary table."""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

_NOTES_VARIABLE = "VOTESYNC_SUMMARY_NOTES"


def add_note(text):
    """Print a line, such as what a target has left out. If this program runs the target, its summary repeats the line."""
    print(text, flush=True)
    if path := os.environ.get(_NOTES_VARIABLE):
        with Path(path).open("a", encoding="utf-8") as notes:
            notes.write(f"{text}\n")


def run_target(target):
    """Return the exit code of a target, and its notes."""
    with tempfile.NamedTemporaryFile("r", encoding="utf-8") as notes:
        command = [os.environ.get("MAKE", "make"), "--silent", *target.split()]
        code = subprocess.run(command, env=os.environ | {_NOTES_VARIABLE: notes.name}, check=False).returncode
        return code, notes.read().splitlines()


def main(targets):
    """Each target is what follows `make`, such as `unit` or `soak SECONDS=600`. Returns 1 if any of them failed."""
    table = []
    for target in targets:
        print(f"\n== make {target}", flush=True)
        began = time.monotonic()
        code, notes = run_target(target)
        table.append((target, time.monotonic() - began, code, notes))
    width = max(map(len, targets))
    print(f"\n{'':{width}}  seconds")
    for target, seconds, code, notes in table:
        outcome = f"FAILED, again: make {target}" if code else "passed"
        print(f"{target:{width}}  {seconds:7.0f}  {outcome}")
        for note in notes:
            print(f"{'':{width + 11}}{note}")
    return int(any(code for _, _, code, _ in table))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
