"""`python -m benchmarks writers` counts what a killed writer takes with it."""

import contextlib
import signal
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks import writers

FILE = next(way for way in writers.WAYS if way.title == "`flock`, append")


@contextlib.contextmanager
def one_by_one(path: Path) -> Iterator[writers.Write]:
    """Writers of which the first stops after 60 lines, until it is killed."""
    with FILE.writer(path) as write:
        yield lambda line: signal.pause() if line.startswith("0 60 ") else write(line)


@contextlib.contextmanager
def all_at_last(path: Path) -> Iterator[writers.Write]:
    """The same, but they keep their lines until the end."""
    kept: list[str] = []
    yield lambda line: signal.pause() if line.startswith("0 60 ") else kept.append(line)
    with FILE.writer(path) as write:
        for line in kept:
            write(line)


@pytest.mark.parametrize(("writer", "is_safe"), [(one_by_one, True), (all_at_last, False)])
def test_lines_that_died_with_their_writer_are_missing(writer, is_safe, tmp_path):
    done = writers.run(tmp_path, replace(FILE, writer=writer), 100, kills=True)
    assert 50 <= done.due[0] <= 60
    assert done.present[0] >= done.due[0] if is_safe else done.present[0] == 0
    assert [done.present[number] for number in range(1, writers.WRITERS)] == done.due[1:] == [100] * 9
