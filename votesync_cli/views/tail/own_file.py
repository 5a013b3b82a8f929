"""Adds the lines of a file in the user's own format to what `tail` shows. The file says neither who wrote them nor when."""

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from votesync_cli.evidence.reading.own_lines import OwnLine, OwnLineReader
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.views.tail.options import DisplayOptions
from votesync_cli.views.tail.repeats import Item

MAX_FOLLOWED_LINES = 2000  # that are compared from one look at the file to the next
WAIT_SECONDS = 0.4  # for what the nodes have printed before they wrote


def add_own_lines(
    batches: Iterable[list[Item]], file: Path, display: DisplayOptions, has_caught_up: Callable[[], bool]
) -> Iterator[list[Item | OwnLine]]:
    """Yield the batches. The file's last lines follow the nodes' earlier output, and then each line that is new or changed."""
    reader = OwnLineReader(file, max(MAX_FOLLOWED_LINES, display.keep) if display.keep is not None else None)
    known: set[OwnLine] = set()

    def read_changes() -> list[OwnLine]:
        nonlocal known
        with suppress_and_log(OSError):  # the reader of the rounds reports it
            lines = reader.read_lines()
            changed = [line for line in lines if line not in known]
            known = set(lines)
            return changed
        return []

    earlier = deque(read_changes(), 0 if display.selection.since else display.keep)
    waiting = deque((0.0, line) for line in earlier)
    for batch in batches:
        shown: list[Item | OwnLine] = [*batch]
        if display.follow:
            now = time.monotonic()
            waiting += ((now + WAIT_SECONDS, line) for line in read_changes())
            while waiting and waiting[0][0] <= now and has_caught_up():
                shown.append(waiting.popleft()[1])
        yield shown
    yield [*(line for _, line in waiting), *read_changes()]


def describe_own_line(line: OwnLine, file_name: str) -> str:
    """Return the line with its place in the file."""
    place = f"{file_name}:{line.number}" if line.number else file_name
    return f"{place}: {line.text}"
