"""Says what is known of the files that keep bytes which a repair, or a new copy from a swarm, has replaced (invariant 115)."""

import re
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.blocks import KEPT_PREFIX
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.output.progress import Notice
from votesync_cli.result import plural
from votesync_cli.support.debug_log import log_suppressed_error

_OFFSET = re.compile(re.escape(KEPT_PREFIX) + r"(\d+)-")
_MAX_NAMED_FILES = 3
_MAX_COMPARED_BYTES = 32 * 1024 * 1024  # `status` has to stay quick
_MARGIN_BYTES = 256 * 1024  # an edit moves the lines after it
_MAX_QUOTED_CHARACTERS = 100


def list_kept_files(project: ComposeProject) -> list[Path]:
    """Return the kept files beside the shared file and beside its copies."""
    return sorted(path for folder in ("", "node_*/") for path in project.shared_dir.glob(f"{folder}{KEPT_PREFIX}*"))


def describe_kept_files(project: ComposeProject, *, is_brief: bool = False) -> Notice | None:
    """Return a note on the kept files, if any, in one line if it `is_brief`. They do not show that the file is right now."""
    paths = list_kept_files(project)
    if not paths:
        return None
    lines = _find_other_lines(paths, project.output)
    if is_brief:
        return _describe_briefly(project, paths, lines)
    names = ", ".join(str(relative_to_cwd(path)) for path in paths[:_MAX_NAMED_FILES])
    if len(paths) > _MAX_NAMED_FILES:
        names += f" and {len(paths) - _MAX_NAMED_FILES:,} more {KEPT_PREFIX}* files"
    place = f"A part of the file was replaced with what the cluster has. That part is kept in {names}."
    if lines is None:
        return Notice("warning", f"{place} That was not compared with the file, so it may have the only copy of messages.")
    if not lines:
        return Notice("note", f"{place} Every line of that is in the file, so you can delete it.")
    first = lines[0].decode(errors="replace")
    quoted = repr(first[:_MAX_QUOTED_CHARACTERS]) + ("…" if len(first) > _MAX_QUOTED_CHARACTERS else "")
    count = "one line" if len(lines) == 1 else f"{len(lines):,} lines, such as"
    return Notice(
        "note",
        f"{place} It differs from the file in {count}: {quoted}. That may be an edit or damage, or the only copy of messages"
        " that this cluster does not have, so keep it until you know.",
    )


def _describe_briefly(project: ComposeProject, paths: Sequence[Path], lines: Sequence[bytes] | None) -> Notice:
    folders = dict.fromkeys("" if path.parent == project.shared_dir else "node_*" for path in paths)
    names = " and ".join(str(Path(relative_to_cwd(project.shared_dir), folder, f"{KEPT_PREFIX}*")) for folder in folders)
    if lines is None:
        return Notice("warning", f"{names} may have the only copy of messages.")
    if not lines:
        return Notice("note", f"You can delete {names}: the file has those lines.")
    return Notice("note", f"{names} has {plural(len(lines), 'line')} that the file no longer has.")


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
