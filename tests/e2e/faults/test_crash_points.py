"""A node dies at a write, a sync, a rename of a run of twenty rounds, or its disk fails there: nothing acknowledged is lost.

The numbers are those of such a run, start included; where a run makes fewer calls (a follower that lags takes several rounds at
once) it is made longer until the point is reached. strace counts each thread by itself.
"""

import signal

import pytest

from tests.e2e.faults.conftest import points
from tests.e2e.faults.trio import VICTIM, Trio
from tests.support.long import mostly_long
from tests.support.waiting import until

RUN = {"write": 70, "pwrite64": 49, "fdatasync": 28}
START = {"fsync": 6, "ftruncate": 4, "rename": 4, "fallocate": 1}  # of a node that has nothing yet
AGAIN = {"fsync": 3}  # of one that has
BATCHES = 6


def go(trio: Trio) -> bool:
    """Wait until the victim works or is dead, then send twenty messages, and again until it is dead; whether it is."""
    until(lambda: trio.code(VICTIM) is not None or trio.is_well(VICTIM), "it works or has ended")
    trio.send()
    for _ in range(BATCHES):
        if trio.code(VICTIM) is not None:
            return True
        trio.send()
    return False


def rest(trio: Trio) -> None:
    """Let the victim end, whatever it is at."""
    if trio.code(VICTIM) is None:
        trio.end(VICTIM)
    else:
        trio.forget(VICTIM)


def killed(trio: Trio, call: str, number: int) -> bool:
    """Run the victim until it is killed at this call; False where it never makes so many."""
    trio.start(VICTIM, "-e", f"trace={call}", "-e", f"inject={call}:signal=SIGKILL:when={number}")
    is_dead = go(trio)
    assert trio.code(VICTIM) in (None, -signal.SIGKILL), trio.errors(VICTIM).read_text()
    rest(trio)
    return is_dead


def failed(trio: Trio, call: str, number: int, error: str) -> bool:
    """Run the victim until a disk fails at this call; whether one did.

    If it is its own disk, the node has to end with code 4 and one line that says why. If it is that of the shared file, a
    node at work goes on.
    """
    said = trio.errors(VICTIM).stat().st_size if trio.errors(VICTIM).exists() else 0
    trio.start(VICTIM, "-y", "-e", f"trace={call}", "-e", f"inject={call}:error={error}:when={number}")
    is_dead = go(trio)
    struck = [line for line in trio.calls.read_text().splitlines() if "(INJECTED)" in line]
    if is_dead:
        text = trio.errors(VICTIM).read_text()[said:]
        assert trio.code(VICTIM) == 4, text
        assert "votesync node: " in text
        assert "internal error" not in text
    elif struck:
        assert f"{trio.shared}/" in struck[0], f"{struck[0]}, and the node goes on"
    rest(trio)
    return bool(struck)


def finish(trio: Trio) -> None:
    """The victim comes back, and all three are held against each other."""
    trio.start(VICTIM)
    trio.agree()
    trio.judge()


@pytest.mark.parametrize(("call", "number"), points(RUN | AGAIN, keep=2))
def test_a_follower_is_killed_at_this_call(followed, tally, call, number):
    tally.note("follower killed", killed(followed, call, number))


@pytest.mark.parametrize(("call", "number"), points(RUN | START, keep=2))
def test_a_leader_is_killed_at_this_call_and_another_continues(led, tally, call, number):
    led.start(1)
    led.start(2)
    tally.note("leader killed", killed(led, call, number))
    finish(led)


@pytest.mark.parametrize("error", mostly_long(["ENOSPC", "EIO"], keep=1))
@pytest.mark.parametrize(("call", "number"), points({"pwrite64": 49, "fdatasync": 28} | AGAIN, keep=2))
def test_invariants_24_25_a_followers_disk_fails_at_this_call(followed, tally, call, number, error):
    tally.note("follower's disk failed", failed(followed, call, number, error))


@pytest.mark.parametrize("error", mostly_long(["EIO", "ENOSPC"], keep=1))
@pytest.mark.parametrize(
    ("call", "number"), points({"pwrite64": 49, "fdatasync": 28, "fsync": 6, "rename": 4, "fallocate": 1}, keep=2)
)
def test_invariants_24_25_a_leaders_disk_fails_at_this_call(led, tally, call, number, error):
    led.start(1)
    led.start(2)
    tally.note("leader's disk failed", failed(led, call, number, error))
    finish(led)


@pytest.mark.parametrize("error", mostly_long(["ENOSPC", "EIO"], keep=1))
def test_invariant_60_temporary_errors_of_the_shared_file_stop_no_node(led, error):
    led.start(1)
    led.start(2)
    fault = f"inject=pwrite64,fdatasync:error={error}:when=3..5"
    led.start(VICTIM, "-P", str(led.shared / "output.txt"), "-e", "trace=pwrite64,fdatasync", "-e", fault)
    until(lambda: led.is_well(VICTIM), "it leads")

    def has_failed():
        led.send(VICTIM)  # it writes what its own clients send, whoever leads by now
        return "file_errors" in led.status(VICTIM).get("counters", {})

    until(has_failed, "the disk has failed")
    led.send()
    led.agree()
    led.judge()


def test_nearly_all_crash_points_are_reached(tally):
    if not tally.points:
        pytest.skip("the tests above did not run")
    print(tally.lines())
    for name, reached in tally.points.items():
        assert sum(reached) >= 0.8 * len(reached), f"{name}: {tally.lines()}"
