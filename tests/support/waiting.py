"""Waiting for conditions. The limit says nothing about speed: it ends a test whose condition never comes true."""

import asyncio
import importlib.util
import time

LIMIT = 180.0  # seconds; a busy machine may be ten times slower than a quiet one
LOOPS = ["asyncio", *(["uvloop"] if importlib.util.find_spec("uvloop") else [])]


def until(condition, what):
    """Wait until `condition` holds, and return its value; the test fails with `what` if it never does."""
    deadline = time.monotonic() + LIMIT
    while True:
        began = time.monotonic()
        if value := condition():
            return value
        now = time.monotonic()
        assert now < deadline, f"waited {LIMIT:g} s in vain: {what}"
        time.sleep(min(0.5, max(0.02, 2 * (now - began))))  # a condition that runs a command must not keep a core busy


async def eventually(condition):
    """Let the event loop run until `condition` holds; the limit is that of `run`."""
    while not condition():
        await asyncio.sleep(0.002)


def run(work, loop="asyncio"):
    """Run a test in a fresh event loop, `asyncio` or `uvloop`."""
    factory = asyncio.new_event_loop
    if loop == "uvloop":
        import uvloop

        factory = uvloop.new_event_loop
    with asyncio.Runner(loop_factory=factory) as runner:
        runner.run(asyncio.wait_for(work, LIMIT))
