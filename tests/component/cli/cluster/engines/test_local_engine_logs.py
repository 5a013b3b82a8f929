"""The local engine's logs: chronological, followed across restarts, ended when the services have ended."""

import queue
import threading
from pathlib import Path

import pytest

from node_runtime.protocol import votelog
from tests.support.local_projects import file_of, log_of, pid_of, project, remove_all, service
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines import log_files
from votesync_cli.cluster.engines.local.engine import LocalEngine

COUNTER = """
import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
print("begin", os.getpid(), flush=True)
signal.sigwait({signal.SIGTERM})
print("end, without a newline", end="", flush=True)
"""


def _event(ts, node=0):
    return votelog.encode({"ts": ts, "mono": 1, "node": node, "event": "stop", "term": 1, "reason": "x"}).decode()


@pytest.fixture
def written(tmp_path):
    """Two services' logs, by hand."""
    made = project(tmp_path, service("client_1", "", tmp_path), service("client_2", "", tmp_path, id=1))
    place = file_of(made).parent
    place.mkdir(parents=True)
    (place / "client_1.log").write_text("first\n" + _event(1.5) + "a traceback\n" + _event(4.0))
    (place / "client_2.log").write_text(_event(2.5, 1) + "no newline")
    return made


def _read(made, *, since=None):
    lines = LocalEngine().logs(made, ["client_1", "client_2", "client_3"], follow=False, since=since)
    return [(line.service[-1:] + (":" + line.line if line.line[:1] != "{" else ""), line.ts) for line in lines]


def test_only_the_end_of_a_long_log_is_read_if_that_is_enough(tmp_path):
    log = tmp_path / "long.log"
    log.write_text("".join(_event(float(second)) + "a traceback\n" * (second % 3) for second in range(1, 10_000)))
    whole = [line for line in log_files.read_logs({"a": log}, None, None) if line.ts]
    for since in (1.0, 2.5, 5000.0, 9990.0, 9999.0, 10_001.0):
        seen = [line for line in log_files.read_logs({"a": log}, since, None) if line.ts]
        assert seen == [line for line in whole if line.ts >= since]
    assert len(list(log_files.LogTail("a", log, 9990.0).read())) < 2000


def test_lines_are_chronological(written):
    assert _read(written) == [
        ("1:first", 0.0),
        ("1", 1.5),
        ("1:a traceback", 0.0),
        ("2", 2.5),
        ("1", 4.0),
        ("2:no newline", 0.0),
    ]


def test_since_skips_earlier_lines(written):
    assert _read(written, since=2.0) == [("2", 2.5), ("1", 4.0), ("2:no newline", 0.0)]


def test_the_last_lines_are_read_from_the_end(local, written):
    log = file_of(written).parent / "client_2.log"
    lines = [f"line {number} " + "é" * (number % 50) for number in range(5000)]
    log.write_text("\n".join(lines) + "\n")
    for count in (1, 7, 4000, 5000, 6000):
        assert local.last_lines(written, "client_2", count) == lines[-count:]
    log.write_text("a\n\nb, without an end")
    assert local.last_lines(written, "client_2", 2) == ["", "b, without an end"]
    log.write_text("")
    assert local.last_lines(written, "client_2", 2) == local.last_lines(written, "client_3", 2) == []


def test_invalid_utf8_does_not_stop_the_reader(written):
    log = file_of(written).parent / "client_2.log"
    log.write_bytes(b"\xff\xfe broken\n" + b"x" * (3 << 20) + b"\nend\n")
    lines = [line.line for line in LocalEngine().logs(written, ["client_2"], follow=False, since=None)]
    assert "broken" in lines[0]
    assert "".join(lines[1:-1]) == "x" * (3 << 20)
    assert lines[-1] == "end"


def test_follow_continues_after_a_restart_and_ends_with_the_last_service(local, launch, tmp_path):
    made = launch(service("client_1", COUNTER, tmp_path), service("client_2", COUNTER, tmp_path, id=1))
    got, follower = _follow(local.logs(made, ["client_1", "client_2"], follow=True, since=None))
    assert {_next(got).service, _next(got).service} == {"client_1", "client_2"}
    local.kill(made, "client_1")
    local.start(made, "client_1")
    again = _next(got)
    assert (again.service, again.line) == ("client_1", f"begin {pid_of(local, made, 'client_1')}")
    local.stop(made, "client_1")
    local.stop(made, "client_2")
    follower.join(LIMIT)
    assert not follower.is_alive(), "it ends when both have ended"
    assert [_next(got).line for _ in range(2)] == ["end, without a newline"] * 2


def test_follow_continues_with_a_recreated_service(local, launch, tmp_path):
    made = launch(service("client_1", COUNTER, tmp_path), service("client_2", COUNTER, tmp_path, id=1))
    until(lambda: "begin" in log_of(made, "client_1"), "it writes")
    got, follower = _follow(local.logs(made, ["client_1", "client_2"], follow=True, since=None))
    first = {_next(got).line, _next(got).line}
    local.remove(made, "client_1")
    local.create(made, made.services[0])
    lines = [_next(got), _next(got)]
    assert {line.service for line in lines} == {"client_1"}
    assert lines[0].line == "end, without a newline"
    assert lines[1].line not in first
    remove_all(local, made)
    follower.join(LIMIT)
    assert not follower.is_alive()


def test_follow_keeps_the_order_of_a_log_whose_clock_is_set_back(tmp_path):
    log = tmp_path / "a.log"
    log.touch()

    def append_and_end():
        log.write_text("".join(_event(ts).strip() + "\n" for ts in (20.5, 15.5)))
        return False

    assert [line.ts for line in log_files.read_logs({"a": log}, None, append_and_end)] == [20.5, 15.5]


def test_follow_reads_a_longer_file_that_replaced_the_current_one(tmp_path):
    log = tmp_path / "a.log"
    log.write_text("old\n")
    looks = iter([True, False])
    lines = log_files.read_logs({"a": log}, None, lambda: next(looks))
    assert next(lines).line == "old"
    (tmp_path / "new").write_text("new and longer\nthan before\n")
    (tmp_path / "new").rename(log)
    assert [line.line for line in lines] == ["new and longer", "than before"]


def test_an_abandoned_reader_closes_its_files(written):
    lines = LocalEngine().logs(written, ["client_1"], follow=True, since=None)
    assert next(lines).line == "first"
    log = str(file_of(written).parent / "client_1.log")
    assert log in _open_files()
    lines.close()
    assert log not in _open_files()


def _open_files():
    return {str(entry.resolve()) for entry in Path("/proc/self/fd").iterdir()}


def _follow(lines):
    got = queue.Queue()

    def pump():
        for line in lines:
            got.put(line)

    thread = threading.Thread(target=pump, daemon=True)
    thread.start()
    return got, thread


def _next(got):
    return got.get(timeout=LIMIT)
