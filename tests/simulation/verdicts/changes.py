"""Changes to a recorded run that make its evidence incomplete, or corrupt it."""

import json
import re
import shutil
import tempfile
from collections import Counter
from dataclasses import replace
from itertools import zip_longest
from pathlib import Path
from random import Random

from node_runtime.disk.frames import (
    FRAME_HEADER_BYTES,
    FRAME_MAGIC,
    SEGMENT_HEADER_BYTES,
    FrameReader,
    decode_watermark,
    read_segment_owner,
)
from node_runtime.disk.storage import OsStorage, open_file
from tests.simulation.truth import SEPARATOR, block_of
from tests.simulation.verdicts.recording import Recording, Run

BLOCK = re.compile(rb"(?m)^Container \d+ \nMensagem: .*\n")
_NUMBER = re.compile(rb',"line":\d+')
_WALL_TIME = re.compile(rb'"ts":(\d+)')

# --- incomplete evidence ---


def reduce_evidence(run: Run, rng: Random) -> Run:
    """Return the run with parts of its evidence removed, cut at either end, thinned, or given twice."""
    return replace(
        run,
        histories=_reduce_logs(run.histories, rng),
        votes=_reduce_logs(run.votes, rng),
        journals=_reduce_journals(run.journals, rng) if rng.random() < 0.4 else (),
        copies={node: path for node, path in run.copies.items() if rng.random() < 0.3},
    )


def _reduce_logs(logs: tuple[list[bytes], ...], rng: Random) -> tuple[list[bytes], ...]:
    if rng.random() < 0.1:
        return ()
    parts = [_reduce_lines(log, rng) for log in logs for _ in range(rng.choice((0, 1, 1, 1, 1, 2)))]
    if rng.random() < 0.3:
        rng.shuffle(parts)
    if len(parts) > 1 and rng.random() < 0.2:  # two of them in one file
        parts[:2] = [parts[0] + parts[1]]
    return tuple(parts)


def _reduce_lines(lines: list[bytes], rng: Random) -> list[bytes]:
    start, end = sorted(rng.randint(0, len(lines)) for _ in range(2))
    share = rng.choice((0.05, 0.3, 0.7))
    kind = re.search(rb'"event":"\w+"', rng.choice(lines))[0]
    return rng.choice(
        (
            lambda: lines,
            lambda: lines[start:],
            lambda: lines[:end],
            lambda: [*lines[: end - 1], lines[end - 1][:30] + b"\n"],
            lambda: lines[:start] + lines[end:],
            lambda: [line for line in lines if rng.random() > share],
            lambda: [line for line in lines if kind not in line],
            lambda: lines[:end] + lines[start:],
        )
    )()


def _reduce_journals(journals: tuple[Path, ...], rng: Random) -> tuple[Path, ...]:
    kept = [path for path in journals for _ in range(rng.choice((0, 1, 1, 1, 1, 1, 2)))]
    return tuple(_reduce_journal(path, rng) if rng.random() < 0.3 else path for path in kept)


def _reduce_journal(original: Path, rng: Random) -> Path:
    path = _copy_directory(original)
    file = rng.choice(sorted(file for file in path.rglob("*") if file.is_file()))
    if file.suffix == ".log" and rng.random() < 0.6:
        data = file.read_bytes()
        file.write_bytes(data[: rng.randint(0, len(data.rstrip(b"\0")))])
    else:
        file.unlink()
    if rng.random() < 0.3:  # as in a run that an earlier version recorded
        for name in ("promised", "state"):
            (path / name).unlink(missing_ok=True)
    return path


def _copy_directory(original: Path) -> Path:
    return shutil.copytree(original, Path(tempfile.mkdtemp(dir=original.parent), original.name))


def without_line_numbers(run: Run) -> Run:
    """Return the evidence as version 0.2.0 and other people's programs write it.

    A history without numbers cannot show that the `begin` after a reboot is missing. So all histories of a session with a
    reboot keep theirs, since any two of them may end up in one file.
    """
    rebooted = {_session_of(log) for log in run.histories if any(b"rebooted" in line for line in log)}

    def strip(log):
        return [_NUMBER.sub(b"", line) for line in log]

    histories = tuple(log if _session_of(log) in rebooted else strip(log) for log in run.histories)
    return replace(run, histories=histories, votes=tuple(map(strip, run.votes)))


def with_set_clock(run: Run, rng: Random) -> Run:
    """Return the evidence as if the wall clocks had been set forward or back by hours, between any two lines."""

    def set_clock(log, probability):
        hours = 0
        for line in log:
            if rng.random() < probability:
                hours = rng.randrange(24)
            yield _WALL_TIME.sub(lambda match, hours=hours: b'"ts":%d' % (int(match[1]) + 3600 * hours), line)

    histories = tuple(list(set_clock(log, 0.5)) for log in run.histories)
    return replace(run, histories=histories, votes=tuple(list(set_clock(log, 0.05)) for log in run.votes))


def _session_of(history: list[bytes]) -> str:
    return json.loads(history[0])["session"]


def with_text_protocol(recording: Recording, rng: Random) -> Run:
    """Return the run as if one client had used the text protocol: without a history, and with any body or name.

    The simulated nodes know only the JSON protocol, so the file is changed afterwards, and the journals are left out.
    """
    run = recording.run
    client = rng.choice(recording.clients)
    name = client.session.encode()
    others = [other for other in recording.clients if not other.is_exclusive and not other.has_repeats]
    lookalike = [other for other in others if other.clock == "microseconds" and other is not client]
    body = b"says:  " + name
    if lookalike and rng.random() < 0.7:
        body = b"client " + rng.choice(lookalike).session.encode()
    file = run.file.replace(b"\nMensagem: client " + name, b"\nMensagem: " + body)
    bodies_before = {block.partition(b"\n")[2] for block in BLOCK.findall(run.file)}
    bodies_after = {block.partition(b"\n")[2] for block in BLOCK.findall(file)}
    if len(bodies_after) < len(bodies_before):
        return run  # two clients have read the same microsecond, which happens only on the simulator's clock
    histories = tuple(lines for lines in run.histories if b'"session":"%b"' % name not in lines[0])
    return Run(file, histories, run.votes, has_copies=run.has_copies)


# --- corruptions ---


def _pick_block(data: bytes, rng: Random) -> re.Match[bytes]:
    return rng.choice(list(BLOCK.finditer(data)))


def _rounds(data: bytes) -> list[bytes]:
    return [part + b"\n" + SEPARATOR for part in data.split(b"\n" + SEPARATOR)[:-1]]


def flip_bit(data: bytes, rng: Random) -> bytes:
    offset = rng.randrange(len(data))
    return data[:offset] + bytes([data[offset] ^ 1 << rng.randrange(8)]) + data[offset + 1 :]


def change_text(data: bytes, rng: Random) -> bytes:
    end = _pick_block(data, rng).end()
    return data[: end - 2] + b"?" + data[end - 1 :]


def change_node(data: bytes, rng: Random) -> bytes:
    offset = _pick_block(data, rng).start() + len(b"Container ")
    return data[:offset] + b"9" + data[offset + 1 :]


def remove_block(data: bytes, rng: Random) -> bytes:
    block = _pick_block(data, rng)
    return (data[: block.start()] + data[block.end() :]).replace(b"\n" + SEPARATOR * 2, b"\n" + SEPARATOR)


def repeat_block(data: bytes, rng: Random) -> bytes:
    offset = _pick_block(data, rng).start()
    return data[:offset] + _pick_block(data, rng)[0] + data[offset:]


def swap_blocks(data: bytes, rng: Random) -> bytes:
    first, second = sorted((_pick_block(data, rng), _pick_block(data, rng)), key=re.Match.start)
    if first.start() == second.start():
        return data
    return data[: first.start()] + second[0] + data[first.end() : second.start()] + first[0] + data[second.end() :]


def move_round(data: bytes, rng: Random) -> bytes:
    rounds = _rounds(data)
    moved = rounds.pop(rng.randrange(len(rounds)))
    rounds.insert(rng.randint(0, len(rounds)), moved)
    return b"".join(rounds)


def remove_round(data: bytes, rng: Random) -> bytes:
    rounds = _rounds(data)
    del rounds[rng.randrange(len(rounds))]
    return b"".join(rounds)


def remove_last_round(data: bytes, rng: Random) -> bytes:
    return b"".join(_rounds(data)[:-1])


def truncate(data: bytes, rng: Random) -> bytes:
    return data[: rng.randrange(len(data))]


def append_round(data: bytes, rng: Random) -> bytes:
    block = rng.choice((block_of(0, "c0", 1, "forged"), block_of(0, "other", 1, "1"), _pick_block(data, rng)[0]))
    return data + block + SEPARATOR


# Each corruption, and what a diagnosis may call it. Equal bytes can result from different edits.
CAUSES = {
    flip_bit: {"changed"},
    change_text: {"changed"},
    change_node: {"changed"},
    remove_block: {"deleted", "too-short"},
    repeat_block: {"repeated"},
    swap_blocks: {"swapped"},
    move_round: {"moved", "swapped"},
    remove_round: {"deleted", "too-short"},
    remove_last_round: {"too-short"},
    truncate: {"too-short"},
    append_round: {"too-long", "repeated"},
}
FILE_CORRUPTIONS = tuple(CAUSES)


def find_first_difference(data: bytes, original: bytes) -> int:
    """Return the offset of the first byte that differs, or that only one of the files has."""
    return next(offset for offset, (left, right) in enumerate(zip_longest(data, original)) if left != right)


def list_first_lines(data: bytes, original: bytes) -> set[int]:
    """Return the number of the first line that differs. If that line is a message, add the `Container` line of its block."""
    if data + b"\n" == original:
        return {original.count(b"\n")}  # only the newline of the last line is missing
    lines = original.split(b"\n")
    index = next(index for index, (left, right) in enumerate(zip_longest(data.split(b"\n"), lines)) if left != right)
    is_message = lines[index].startswith(b"Mensagem")
    return {index, index + 1} if is_message else {index + 1}


def touches_identical_messages(data: bytes, original: bytes) -> bool:
    """Whether a message that was decided several times is the first that differs, or has lost some of its copies."""
    lines = original.split(b"\n")
    counts = Counter(data.split(b"\n"))
    first = lines[max(list_first_lines(data, original)) - 1]
    identical = {line: count for line, count in Counter(lines).items() if line.startswith(b"Mensagem") and count > 1}
    return first in identical or any(0 < counts[line] < count for line, count in identical.items())


def _is_promised(segment: Path, start: int) -> bool:
    """Whether the watermark of a journal covers the frame at this offset of a segment."""
    storage = OsStorage()
    watermark = segment.parents[1] / "promised"
    with open_file(storage, str(segment)) as handle:
        owner = read_segment_owner(storage.pread(handle, SEGMENT_HEADER_BYTES, 0), str(segment))
        frame = FrameReader(storage, handle, segment.stat().st_size, owner.checksum_seed).frame_at(start)
    promised = decode_watermark(owner.checksum_seed, watermark.read_bytes()) if watermark.exists() else None
    return frame is not None and (promised or 0) > frame.number


def corrupt_journal(run: Run, rng: Random) -> Run:
    """Flip a bit in a frame of a journal that is not compacted: older segments of the others are no longer needed.

    A last frame that its node has not yet promised is spared, because damage to it looks exactly like a torn write.
    """
    candidates = [path for path in run.journals if not list(path.glob("journal/*.base"))]
    segments = [file for path in candidates for file in sorted(path.glob("journal/*.log")) if FRAME_MAGIC in file.read_bytes()]
    if not segments:
        return run
    segment = rng.choice(segments)
    data = bytearray(segment.read_bytes())
    starts = [match.start() for match in re.finditer(FRAME_MAGIC, data)]
    start = rng.choice(starts)
    if start == starts[-1] and not _is_promised(segment, start):
        return run
    frame_size = FRAME_HEADER_BYTES + int.from_bytes(data[start + 8 : start + 12], "little")
    offset = start + rng.randrange(frame_size)
    data[offset] ^= 1 << rng.randrange(8)
    copy = _copy_directory(segment.parents[1])
    (copy / "journal" / segment.name).write_bytes(data)
    return replace(run, journals=tuple(copy if path == segment.parents[1] else path for path in run.journals))
