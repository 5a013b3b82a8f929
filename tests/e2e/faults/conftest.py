"""Three nodes and the crash points of a run: `make e2e` tries a few of them, `make crashes` every one."""

import shutil
import subprocess
from typing import Any

import pytest

from tests.e2e.faults.trio import Trio
from tests.support.long import mostly_long
from tests.support.waiting import until


def _can_trace() -> bool:
    """Whether strace is installed and allowed, which it may not be in a container."""
    if shutil.which("strace") is None:
        return False
    tried = subprocess.run(
        ["strace", "-f", "--seccomp-bpf", "-qq", "-e", "trace=fsync", "true"], capture_output=True, check=False
    )
    return tried.returncode == 0


class CrashPointCounter:
    """Counts which crash points were reached, by kind of fault."""

    def __init__(self) -> None:
        self.points: dict[str, list[bool]] = {}

    def note(self, name: str, reached: bool) -> None:
        """Record whether one point was reached."""
        self.points.setdefault(name, []).append(reached)

    def lines(self) -> str:
        """Return a summary of the points that were reached."""
        return "; ".join(f"{name}: {sum(reached)} of {len(reached)} points" for name, reached in self.points.items())


@pytest.fixture(scope="module")
def tally():
    """A tally shared by all tests of a module."""
    return CrashPointCounter()


@pytest.fixture(scope="session")
def strace():
    """Skips the test if processes cannot be traced."""
    if not _can_trace():
        pytest.skip("strace is missing (sudo apt install strace), or this machine lets nobody trace")


@pytest.fixture(scope="module")
def followed(strace, tmp_path_factory):
    """Nodes 1 and 2 run for all tests of a module; node 0 is stopped. At the end, all three are verified."""
    trio = Trio(tmp_path_factory.mktemp("followed") / "trio")
    try:
        trio.start(1)
        trio.start(2)
        until(lambda: trio.is_well(1) and trio.is_well(2), "two of three work")
        yield trio
        trio.start(0)
        trio.agree()
        trio.judge()
    finally:
        trio.close()


@pytest.fixture
def led(strace, tmp_path):
    """Three stopped nodes for one test; node 0 starts an election first."""
    trio = Trio(tmp_path / "led", leads=True)
    try:
        yield trio
    finally:
        trio.close()


def points(counts: dict[str, int], keep: int) -> list[Any]:
    """(call, number) for each call of each kind; `make e2e` tries `keep` of them."""
    return mostly_long([(call, number) for call, count in counts.items() for number in range(1, count + 1)], keep)
