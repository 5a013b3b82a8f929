"""Finds acknowledged messages that a recovery loses, and retracts those acknowledgements in the clients' histories.

The history then says that the outcome is unknown. A client of the compose file sends such a message again when it
starts. The histories also tell a damaged message from the one that was sent.
"""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from node_runtime.client.history import read_events
from node_runtime.protocol.blocks import native_block
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import read_limited_lines

LastSeq = Callable[[str], int]  # the number of a session's last message in the recovered log

_TIME = re.compile(rb'time"?: ?(\d+)')  # in the file and in a history


def find_sent_lines(history: Path, lines: set[bytes]) -> set[bytes]:
    """Return those of some lines of the file whose session, time and text are in a history in a directory.

    Raises: OSError.
    """
    times = set(map(_find_time, lines)) - {None}  # only events with these times are decoded
    sent = set()
    for path in history.glob("*.jsonl"):
        with path.open("rb") as stream:
            for event in read_events(
                line for line in read_limited_lines(stream) if b'"invoke"' in line and _find_time(line) in times
            ):
                match event:
                    case {"event": "invoke", "session": str(session), "time": int(time), "text": str(text)}:
                        with suppress_and_log(UnicodeEncodeError):  # no node accepts such a text
                            sent.add(native_block(0, session, time, text).splitlines()[1])
    return sent & lines


def count_lost_acks(history: Path, last_seq: LastSeq) -> dict[Path, int]:
    """Return the number of lost acknowledged messages for each history in a directory that has any.

    Raises: OSError.
    """
    counts = {}
    for path in sorted(history.glob("*.jsonl")):
        with path.open("rb") as stream:
            events = read_events(line for line in read_limited_lines(stream) if b'"ok"' in line)
            lost = {(event["session"], event["seq"]) for event in events if _is_lost_ack(event, last_seq)}
        if lost:
            counts[path] = len(lost)
    return counts


def write_without_lost_acks(source: Path, target: Path, last_seq: LastSeq) -> None:
    """Copy a history line by line, with `unknown` for each lost `ok`; batches that lost messages are no longer complete.

    Raises: OSError.
    """
    affected = set()
    with source.open("rb") as lines, target.open("wb") as output:
        for line in read_limited_lines(lines):
            event = next(read_events([line]), {})
            if _is_lost_ack(event, last_seq):
                affected.add(event["session"])
                kept = {name: value for name, value in event.items() if name not in {"round", "offset"}}
                output.write(_encode(kept | {"event": "unknown"}))
            elif event.get("event") == "done" and str(event.get("session")) in affected:
                output.write(_encode(event | {"complete": False}))
            else:
                output.write(line)


def _find_time(line: bytes) -> bytes | None:
    match = _TIME.search(line)
    return match[1] if match else None


def _is_lost_ack(event: dict[str, Any], last_seq: LastSeq) -> bool:
    match event:
        case {"event": "ok", "session": str(session), "seq": int(seq)}:
            return seq > last_seq(session)
    return False


def _encode(event: dict[str, Any]) -> bytes:
    return json.dumps(event, separators=(",", ":")).encode() + b"\n"
