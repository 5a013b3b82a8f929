"""`python -m tests.run_all TARGET…`: runs one target after the other, continues after a failure, and prints a summary table."""

import os
import subprocess
import sys
import time


def main(targets):
    """Each target is what follows `make`, such as `unit` or `soak SECONDS=600`. Returns 1 if any of them failed."""
    table = []
    for target in targets:
        print(f"\n== make {target}", flush=True)
        began = time.monotonic()
        code = subprocess.run([os.environ.get("MAKE", "make"), "--silent", *target.split()], check=False).returncode
        table.append((target, time.monotonic() - began, f"FAILED, again: make {target}" if code else "passed"))
    width = max(map(len, targets))
    print(f"\n{'':{width}}  seconds")
    for target, seconds, outcome in table:
        print(f"{target:{width}}  {seconds:7.0f}  {outcome}")
    return int(any(outcome != "passed" for _, _, outcome in table))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
