"""Finds the messages for which clients are waiting now.

Unlike the checker, it reads only the end of each history, so that `tail` and `wait` can repeat that during a run of any length.
"""

from pathlib import Path

from node_runtime.client.history import read_events
from votesync_cli.cluster.engines.log_files import read_last_lines
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.support.unanswered_message import UnansweredMessage

_READ_LINES = 1000


def find_open_messages(directory: Path, since: float, now: float) -> list[UnansweredMessage]:
    """Return the open messages in the histories that were written `since` a Unix time, by session. Raises: OSError."""
    messages = []
    for path in files_in(directory, "*.jsonl"):
        written_at = path.stat().st_mtime
        if written_at >= since:
            messages += _read_history(path, now - written_at)
    return sorted(messages)


def _read_history(path: Path, age: float) -> list[UnansweredMessage]:
    """Return the open messages of a history whose last line was written `age` seconds ago."""
    sent: dict[tuple[str, int], tuple[int, int]] = {}  # the node and `mono`, by session and number
    last_mono = 0
    for event in read_events(line.lstrip("\ufeff").encode() for line in read_last_lines(path, _READ_LINES)):
        if isinstance(event.get("mono"), int):
            last_mono = event["mono"]
        match event:
            case {"event": "invoke", "session": str(session), "seq": int(seq), "node": int(node)}:
                sent[session, seq] = node, last_mono
            case {"event": "ok" | "fail" | "unknown", "session": str(session), "seq": int(seq)}:
                sent.pop((session, seq), None)
            case {"event": "begin" | "done", "session": str(session)}:
                sent = {key: value for key, value in sent.items() if key[0] != session}
    return [
        UnansweredMessage(session.encode(errors="replace"), seq, node, age + (last_mono - mono) / 1e6)
        for (session, seq), (node, mono) in sent.items()
    ]
