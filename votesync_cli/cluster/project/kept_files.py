"""Says what is known of the files in which nodes have kept bytes before a repair (invariant 115)."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.blocks import KEPT_PREFIX
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.progress import Notice

_OFFSET = re.compile(re.escape(KEPT_PREFIX) + r"(\d+)-")
_MAX_NAMED_FILES = 3
_MAX_COMPARED_BYTES = 32 * 1024 * 1024  # `status` has to stay quick
_MARGIN_BYTES = 256 * 1024  # an edit moves the lines after it
_MAX_QUOTED_CHARACTERS = 100


def describe_kept_files(project: ComposeProject) -> Notice | None:
    """Return a note that names the kept files, and says whether they have anything that the file lacks. None without any."""
    paths = sorted(path for folder in ("", "node_*/") for path in project.shared_dir.glob(f"{folder}{KEPT_PREFIX}*"))
    if not paths:
        return None
    names = ", ".join(str(relative_to_cwd(path)) for path in paths[:_MAX_NAMED_FILES])
    if len(paths) > _MAX_NAMED_FILES:
        names += f" and {len(paths) - _MAX_NAMED_FILES:,} more {KEPT_PREFIX}* files"
    repair = f"The nodes repaired the file with the messages that their journals hold. What they replaced is kept in {names}."
    lines = _find_other_lines(paths, project.output)
    if lines is None:
        return Notice("warning", f"{repair} That was not compared with the file, so it may have the only copy of messages.")
    if not lines:
        return Notice("note", f"{repair} Every line of that is in the file, so you can delete it.")
    first = lines[0].decode(errors="replace")
    quoted = repr(first[:_MAX_QUOTED_CHARACTERS]) + ("…" if len(first) > _MAX_QUOTED_CHARACTERS else "")
    count = "one line" if len(lines) == 1 else f"{len(lines):,} lines, such as"
    return Notice(
        "note",
        f"{repair} It differs from the file in {count}: {quoted}. That may be an edit or damage, or the only copy of messages"
        " that this cluster does not have, so keep it until you know.",
    )


def _find_other_lines(paths: Sequence[Path], file: Path) -> list[bytes] | None:
    """Return the lines of kept files that the cluster's `file` does not have near the same offset. None if that is unknown."""
    if sum(file_size(path) + 2 * _MARGIN_BYTES for path in paths) > _MAX_COMPARED_BYTES:
        return None
    lines = []
    for path in paths:
        offset = _OFFSET.match(path.name)
        if offset is None:
            return None
        try:
            kept = path.read_bytes()
            with file.open("rb") as output:
                output.seek(max(0, int(offset[1]) - _MARGIN_BYTES))
                nearby = output.read(len(kept) + 2 * _MARGIN_BYTES)
        except OSError:
            log_suppressed_error()
            return None
        lines += _subtract_lines(kept, nearby)
    return list(dict.fromkeys(lines))


def _subtract_lines(kept: bytes, nearby: bytes) -> list[bytes]:
    """Return the lines that `kept` has more often than `nearby`. `kept` may begin and end in the middle of a line."""
    lines = [line for line in kept.splitlines() if line.strip(b"\0")]
    missing = Counter(lines)
    if lines and not kept.endswith((b"\n", b"\r")) and lines[-1] in nearby:
        missing[lines[-1]] -= 1
    known = Counter(nearby.splitlines())
    if lines and lines[0] not in known and lines[0] + b"\n" in nearby:
        missing[lines[0]] -= 1
    return list(missing - known)
