"""What a log record costs: `python -m benchmarks.log_records`.

One thread logs records without a pause, to three local nodes or to a file.
"""

import logging
import statistics
import sys
import tempfile
import time
from pathlib import Path

import votesync
from votesync_cli import Cluster

RECORDS = 2_000
REPETITIONS = 5


def _measure(handler: logging.Handler) -> tuple[float, float]:
    """Return the milliseconds that a call takes, and the processor time that this process needs to write a record."""
    logger = logging.Logger("program")
    logger.addHandler(handler)
    logger.info("connected")
    handler.flush()
    cpu_before = time.process_time()
    began = time.perf_counter()
    for number in range(RECORDS):
        logger.info("paid %d", number)
    in_calls = time.perf_counter() - began
    handler.flush()
    return in_calls * 1000 / RECORDS, (time.process_time() - cpu_before) * 1000 / RECORDS


def main() -> None:
    """Print the median costs of each handler."""
    sys.stdout.write("| a record | ms in the call | ms of the program's CPU |\n| --- | ---: | ---: |\n")
    with tempfile.TemporaryDirectory() as home, Cluster(3, engine="local", directory=Path(home, "cluster")) as cluster:
        handlers = {
            "LogHandler()": votesync.LogHandler(cluster.directory),
            "LogHandler(timeout=0)": votesync.LogHandler(cluster.directory, timeout=0),
            "FileHandler": logging.FileHandler(Path(home, "plain.log")),
        }
        for name, handler in handlers.items():
            runs = [_measure(handler) for _ in range(REPETITIONS)]
            handler.close()
            in_call, cpu = map(statistics.median, zip(*runs, strict=True))
            sys.stdout.write(f"| `{name}` | {in_call:.2g} | {cpu:.2g} |\n")


if __name__ == "__main__":
    main()
