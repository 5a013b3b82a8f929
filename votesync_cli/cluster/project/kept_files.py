"""Says what is known of the files in which nodes have kept bytes before a repair (invariant 115)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.blocks import KEPT_PREFIX
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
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
    lines = _find_other_lines(paths)
    if lines is None:
        return Notice("warning", f"{repair} That was not compared with the file: delete it if you do not need it.")
    if not lines:
        return Notice("note", f"{repair} Every line of that is in the file, so you can delete it.")
    first = lines[0].decode(errors="replace")
    quoted = repr(first[:_MAX_QUOTED_CHARACTERS]) + ("…" if len(first) > _MAX_QUOTED_CHARACTERS else "")
    count = "one line" if len(lines) == 1 else f"{len(lines):,} lines, such as"
    return Notice(
        "note",
        f"{repair} It differs from the file in {count}: {quoted}. That is an edit or damage, and no message is lost, so"
        " you can delete it. Only after restoring a backup could it be a message that these journals never had.",
    )


def _find_other_lines(paths: Sequence[Path]) -> list[bytes] | None:
    """Return the lines of kept files that the file beside each does not have near the same offset. None if that is unknown."""
    if sum(file_size(path) + 2 * _MARGIN_BYTES for path in paths) > _MAX_COMPARED_BYTES:
        return None
    lines = []
    for path in paths:
        offset = _OFFSET.match(path.name)
        if offset is None:
            return None
        try:
            kept = path.read_bytes()
            with path.with_name(OUTPUT_FILE).open("rb") as output:
                output.seek(max(0, int(offset[1]) - _MARGIN_BYTES))
                nearby = output.read(len(kept) + 2 * _MARGIN_BYTES)
        except OSError:
            log_suppressed_error()
            return None
        lines += _subtract_lines(kept, nearby)
    return list(dict.fromkeys(lines))


def _subtract_lines(kept: bytes, nearby: bytes) -> list[bytes]:
    """Return the lines of `kept` that `nearby` lacks. Its first and its last may be parts of lines."""
    known = set(nearby.splitlines())
    lines = [line for line in kept.splitlines() if line.strip(b"\0")]
    known.update(line for line in (*lines[:1], *lines[-1:]) if line in nearby)
    return [line for line in lines if line not in known]
