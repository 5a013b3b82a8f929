"""Cuts off the older half of a history that has grown too long. `verify` then says nothing about those messages."""

import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any, BinaryIO

from node_runtime import platform
from node_runtime.permissions import limit_permissions

MAX_BYTES = 256 * 1024 * 1024  # about a million messages


def trim_history(path: Path, session: str) -> None:
    """Replace a history by its newer half, atomically. The caller has closed it.

    The new file begins like the history of a batch that started with its first message; `batch_from` is where the batch really
    started. Nothing happens while older messages wait for an answer, because a restarted client has to send them again.

    Raises: OSError.
    """
    temporary_path = path.with_name(f".{path.name}.new")
    with path.open("rb") as stream:
        cut = _find_cut(stream, session)
        if cut is None:
            return
        offset, first = cut
        begin = _find_last_begin(stream, session, offset) | {"from": first}
        stream.seek(offset)
        try:
            with temporary_path.open("wb") as output:
                limit_permissions(temporary_path, path)
                output.write(json.dumps(begin, separators=(",", ":")).encode() + b"\n")
                shutil.copyfileobj(stream, output)
                output.flush()
                platform.sync_data(output.fileno())
        except OSError:
            temporary_path.unlink(missing_ok=True)
            raise
    temporary_path.replace(path)


def _find_cut(stream: BinaryIO, session: str) -> tuple[int, int] | None:
    """Return the offset and the number of the first message in the newer half, if all before it are acknowledged."""
    stream.seek(os.fstat(stream.fileno()).st_size // 2)
    stream.readline()  # the rest of a line
    cut = None
    for offset, event in _read_session_events(stream, session, b""):
        match event:
            case {"event": "invoke", "seq": int(seq)} if cut is None:
                cut = offset, seq
            case {"event": "ok", "seq": int(seq)} if cut is not None and seq >= cut[1] - 1:
                return cut
    return None


def _find_last_begin(stream: BinaryIO, session: str, end: int) -> dict[str, Any]:
    """Return the last `begin` before an offset, without the fields that would claim that the history is complete."""
    stream.seek(0)
    begin: dict[str, Any] = {"event": "begin", "session": session}
    for offset, event in _read_session_events(stream, session, b'"event":"begin"'):
        if offset >= end:
            break
        is_same_batch = "batch_from" in begin and begin.get("to") == event.get("to")
        batch_from = event.get("batch_from", event.get("from"))
        if is_same_batch:
            batch_from = begin["batch_from"]
        begin = {name: value for name, value in event.items() if name not in {"line", "exclusive"}}
        begin["batch_from"] = batch_from
    return begin


def _read_session_events(stream: BinaryIO, session: str, needle: bytes) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield the session's events on the remaining lines that contain `needle`, each with its offset."""
    offset = stream.tell()
    for line in stream:
        if needle in line:
            try:
                event = json.loads(line)
            except ValueError:
                event = None  # an incomplete line of a client that was killed
            if isinstance(event, dict) and event.get("session") == session:
                yield offset, event
        offset += len(line)
