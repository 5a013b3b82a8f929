"""What the machine itself can do: nobody who keeps the same promises is faster than some of these."""

import contextlib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from benchmarks.procs import answers, free_ports, processes, python
from benchmarks.systems.base import ALONE, CLOSED, Measure, Mode, workers


class Limit(NamedTuple):
    """Workers without members; `group` is the number of blocks that each step writes."""

    name: str
    title: str
    kind: str
    modes: tuple[Mode, ...] = (ALONE,)
    group: int = 1

    def missing(self) -> str | None:
        """Python has all it takes."""
        return None

    def settings(self) -> Mapping[str, str]:
        """Nothing to set."""
        return {}

    @contextlib.contextmanager
    def running(self, directory: Path) -> Iterator[Measure]:
        """See `System`."""
        (port,) = free_ports(1)
        with processes(directory) as helpers:
            if self.kind == "loopback":
                helpers.start("echo", python("-m", "benchmarks.workers", "echo", str(port)))
                helpers.wait_until(lambda: answers(port), 10.0, "an echo")
            yield workers(self.kind, directory, [port], group=self.group)


LIMITS = (
    Limit("flock", "flock + append + fdatasync, five processes, no agreement", "flock", (CLOSED,)),
    Limit("group-commit-256", "one process, fdatasync every 256 blocks", "group-commit", group=256),
    Limit("fdatasync", "fdatasync alone (a block in a file of fixed length)", "fdatasync"),
    Limit("loopback", "a loopback round trip", "loopback"),
)
