"""Finds out when a shared file began. The logs of its nodes may be older, and be about a file that was deleted since."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from votesync_cli.evidence.votelog.sections import parse_unix_time
from votesync_cli.jsonlines import parse_json_object
from votesync_cli.verify.reader import BlockBatch, read_blocks


def find_file_start(file: Path, histories: Iterable[Iterable[bytes]]) -> int | None:
    """Return when the first message of a file was sent, in Unix microseconds; None if that is not known. Raises: OSError.

    The history of its client says so. Without one, the message's timestamp does, if it is a Unix time.
    """
    if not file.is_file():
        return None
    with file.open("rb") as stream:
        batches = (batch for batch in read_blocks(stream) if isinstance(batch, BlockBatch))
        first = next((block for batch in batches for block in zip(batch.sessions, batch.times, strict=True) if block[0]), None)
    if first is None:
        return None
    session, timestamp = (part.decode(errors="replace") for part in first)
    # A history that outlived an earlier file may have an equal message of that file, so the latest one counts.
    if send_times := [time for lines in histories for time in _find_send_times(lines, session, timestamp)]:
        return max(send_times)
    unix_time = parse_unix_time(timestamp)
    return unix_time[0] if unix_time else None


def _find_send_times(history: Iterable[bytes], session: str, timestamp: str) -> Iterator[int]:
    """Yield the Unix microseconds at which a client sent a message with this session and timestamp."""
    offset = None  # from the client's monotonic clock to Unix time
    for line in history:
        event = parse_json_object(line) or {}
        mono, unix_seconds = event.get("mono"), event.get("ts")
        if event.get("event") == "begin":
            is_valid = isinstance(mono, int) and isinstance(unix_seconds, int | float) and 1e9 < unix_seconds < 1e10
            offset = int(event["ts"] * 1e6) - event["mono"] if is_valid else None
        is_the_message = (str(event.get("session")), str(event.get("time"))) == (session, timestamp)
        if event.get("event") == "invoke" and is_the_message and offset is not None and isinstance(mono, int):
            yield mono + offset
