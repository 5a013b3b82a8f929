"""Reads the messages of a round from the shared file. Vote logs say where a round is, but do not contain its messages."""

from collections.abc import Callable, Iterable
from pathlib import Path

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.votelog.blocks import Block, parse_file_rounds
from votesync_cli.evidence.votelog.rounds import RoundView
from votesync_cli.support.debug_log import log_suppressed_error

MAX_BYTES = 256 * 1024  # of one round; enough for its first messages, even if each has the maximum length

ByteReader = Callable[[int, int], bytes]  # (offset, length) -> the bytes, or fewer if the file does not have them


def read_from_files(paths: Iterable[Path], offset: int, length: int) -> bytes:
    """Read a byte range from the first copy of the file that has all of it; return b"" if none does."""
    for path in paths:
        try:
            with path.open("rb") as file:
                file.seek(offset)
                data = file.read(length)
        except OSError, ValueError, OverflowError:  # the table then says that the messages are not in the file
            log_suppressed_error()
            continue
        if len(data) == length:
            return data
    return b""


def read_from_project(engine: Engine, project: ComposeProject, offset: int, length: int) -> bytes:
    """Read a byte range of a cluster's file, from this machine or else from the hosts of its nodes."""
    data = read_from_files(project.outputs.values(), offset, length)
    return engine.hosts.read_remote_output(project, offset, 0.0)[:length] if engine.hosts and not data else data


def read_messages(read: ByteReader, view: RoundView, max_bytes: int = MAX_BYTES) -> list[Block] | None:
    """Return the first messages of a written round, with their offsets in the round.

    The list is empty if the file does not have this round at its position, because it is missing or was replaced. The
    result is None if the round's bytes are whole lines in an unknown form, as an edited node may write them.
    """
    if view.state != "written" or view.start is None or view.size is None or view.size <= 0:
        return []
    data = read(view.start, min(view.size, max_bytes))
    whole_lines = data[: data.rfind(b"\n") + 1].split(b"\n")[:-1]
    found = next(parse_file_rounds(line + b"\n" for line in whole_lines), None)
    blocks = list(found.blocks) if found is not None else []
    starts_with_block = bool(blocks) and blocks[0].offset == 0
    if len(data) != view.size:
        return blocks if starts_with_block else []
    if starts_with_block and len(blocks) == view.count and data.endswith(SEPARATOR):
        return blocks
    has_lines_of_round = not blocks or len(whole_lines) == 2 * (view.count or 0) + 1
    return None if has_lines_of_round and data.endswith(b"\n") else []
