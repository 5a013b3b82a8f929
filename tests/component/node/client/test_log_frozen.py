"""A program whose clock is frozen: its calls still time out, and its history accuses no cluster."""

import socket
import subprocess
import sys

import pytest

from tests.support.waiting import LIMIT
from votesync_cli import Cluster


def run(program, *arguments):
    """Run a program that freezes the time before it imports anything of the library, and return the lines of its output."""
    command = [sys.executable, "-c", f"import asyncio, sys, freezegun, votesync\n{program}", *map(str, arguments)]
    done = subprocess.run(command, timeout=LIMIT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def test_verify_checks_the_order_in_real_time_of_messages_with_frozen_times(tmp_path):
    program = """
for year in (2020, 1970, 2100):
    with freezegun.freeze_time(f"{year}-01-01"):
        if year == 2020:
            log = votesync.open(sys.argv[1], timeout=None)
        print(log.append("frozen").time.year)
        asyncio.run(votesync.open_async(sys.argv[1], timeout=None).append("frozen loop"))
    log.append("thawed")
"""
    with Cluster(1, engine="local", directory=tmp_path / "frozen") as cluster:
        assert run(program, cluster.directory) == ["2020", "1970", "2100"]
        cluster.send("from elsewhere")
        report = cluster.verify()
        assert not report.failed
        assert "real-time" not in [verdict.rule for verdict in report.unchecked]


CALLS = {
    "append": ("log.append('a')", "NotWritten"),
    "flush": ("log.post('a', timeout=3600), log.flush()", "Timeout"),
    "is_written": ("log.is_written(votesync.Unknown('', 's', 1))", "Timeout"),
    "read": ("next(log.read())", "Timeout"),
    "async append": ("asyncio.run(async_log.append('a'))", "NotWritten"),
    "async is_written": ("asyncio.run(async_log.is_written(votesync.Unknown('', 's', 1)))", "Timeout"),
    "async read": ("asyncio.run(async_log.read().asend(None))", "Timeout"),
}


@pytest.mark.parametrize("listens", [False, True])
def test_every_call_times_out(listens):
    program = """
with freezegun.freeze_time("2020-01-01"):
    from node_runtime.client import background
    background.EXIT_TIMEOUT_S = 0.05
    log = votesync.open(sys.argv[1], timeout=0.1)
    async_log = votesync.open_async(sys.argv[1], timeout=0.1)
    for call in sys.argv[2:]:
        try:
            eval(call)
        except votesync.ClientError as error:
            print(type(error).__name__)
"""
    calls, errors = zip(*CALLS.values(), strict=True)
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        if listens:
            silent.listen()
        assert run(program, f"localhost:{silent.getsockname()[1]}", *calls) == list(errors)
