"""A log that is kept within bounds while another process appends to it, and while somebody copies it."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from node_runtime.protocol import votelog
from node_runtime.protocol.votelog import Event
from node_runtime.supervisor.bounded_log import BoundedLog
from votesync_cli.cluster.engines.log_files import read_chunks

MOST = 384 * 1024
ROUNDS = 5_000


def _events(first: int, last: int) -> Iterator[Event]:
    about = {"node": 1, "term": 1}
    if first == 1:
        yield {"ts": 1.0, "mono": 1, "event": "start", "last": 0, "nodes": 3, "pid": 7, **about}
    for index in range(first, last + 1):
        yield {"ts": float(index), "mono": index, "event": "decided", "round": index, "digest": "0" * 16, **about, "votes": {}}
        if index % 1_000 == 0:
            yield {"ts": float(index), "mono": index, "event": "members", "round": index, "voters": [0, 1], **about}


@pytest.fixture
def log(tmp_path):
    path = tmp_path / "log"
    path.write_bytes(votelog.encode(*_events(1, ROUNDS)))
    return path


def _read(path: Path) -> list[Event]:
    with path.open("rb") as stream:
        lines = b"".join(read_chunks(stream, 4096)).splitlines()
    return [event for event in map(votelog.decode, lines) if event is not None]


def _append(path: Path, first: int, last: int) -> None:
    with path.open("ab") as stream:
        stream.write(votelog.encode(*_events(first, last)))


def test_a_log_keeps_its_newest_lines_and_says_what_is_missing(log):
    size = log.stat().st_size
    assert size > MOST
    BoundedLog(log, MOST).thin()
    assert log.stat().st_size == size
    assert log.stat().st_blocks * 512 < MOST
    content = _read(log)
    assert content[0]["event"] == "start"
    newest = [event["round"] for event in content if event["event"] == "decided"]
    assert newest[-1000:] == list(range(ROUNDS - 999, ROUNDS + 1))
    assert [event["round"] for event in content if event["event"] == "members"] == list(range(1_000, ROUNDS + 1, 1_000))
    gaps = [event for event in content if event["event"] == "thinned"]
    assert len(content) - len(gaps) + sum(gap["count"] for gap in gaps) == len(list(_events(1, ROUNDS)))
    assert 0 < gaps[-1]["last"] < newest[-1000]


def test_it_goes_on_where_it_was_even_after_a_restart(log):
    bounded = BoundedLog(log, MOST)
    for turn in range(1, 6):
        bounded.thin()
        assert BoundedLog(log, MOST).thinned <= bounded.thinned
        bounded = BoundedLog(log, MOST)
        _append(log, turn * ROUNDS + 1, (turn + 1) * ROUNDS)
    bounded.thin()
    assert log.stat().st_blocks * 512 < MOST
    content = _read(log)
    gaps = [event for event in content if event["event"] == "thinned"]
    assert len(content) - len(gaps) + sum(gap["count"] for gap in gaps) == len(list(_events(1, 6 * ROUNDS)))


def test_a_short_log_stays_as_it_is(log):
    before = log.read_bytes()
    BoundedLog(log, 4 * MOST).thin()
    BoundedLog(log.with_name("none"), MOST).thin()
    assert log.read_bytes() == before
    assert os.listdir(log.parent) == ["log"]


def test_a_slowly_growing_log_stays_within_the_smallest_limit(tmp_path):
    """Lines that are too few for a hole have to be dropped with the next ones."""
    limit = 128 * 1024
    path = tmp_path / "log"
    bounded = BoundedLog(path, limit)
    for first in range(1, ROUNDS, 20):
        with path.open("ab") as stream:
            stream.write(votelog.encode(*(event for event in _events(first, first + 19) if event["event"] != "members")))
        bounded.thin()
    assert path.stat().st_size > 4 * limit
    assert path.stat().st_blocks * 512 < 2 * limit
