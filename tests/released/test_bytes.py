"""People who go back to an older version for a while: what today's version writes under an old number has the old bytes."""

import struct
from typing import Any

import pytest

from node_runtime.disk.frames import (
    JOURNAL_VERSION,
    SEGMENT_HEADER_BYTES,
    FrameReader,
    encode_frame,
    encode_segment_header,
    read_segment_owner,
)
from node_runtime.protocol.round_codec import encode_round, file_bytes_of, pack_rounds, unpack_rounds
from tests.released.replay import unpack
from tests.support.files import find_files
from tests.support.formats import messages_of

pytestmark = pytest.mark.smoke


class Stored:
    """A file in memory, as the journal's reader wants it."""

    def __init__(self, data):
        self.data = data

    def pread(self, _, length, offset):
        return self.data[offset : offset + length]


@pytest.mark.parametrize("name", ["1274c96/killed", "1274c96/turns", "549f58a/copies"])
def test_a_journal_and_its_file_are_written_as_the_release_did(name, tmp_path):
    project = unpack(name, tmp_path)
    written = max((path.read_bytes() for path in project.glob("shared_data/**/output.txt")), key=len)
    for path in find_files(project, ".votesync/data/*/journal/*.log"):
        data = path.read_bytes()
        version, number, first = struct.unpack_from("<4xH10xQQ", data)
        owner = read_segment_owner(data[:SEGMENT_HEADER_BYTES], str(path))
        assert owner is not None
        if version == JOURNAL_VERSION:
            assert encode_segment_header(owner, number, first) == data[:SEGMENT_HEADER_BYTES], (
                "the form changed, its number did not"
            )
        reader: Any = Stored(data)
        frames = list(FrameReader(reader, 0, len(data), owner.checksum_seed).frames(SEGMENT_HEADER_BYTES))
        assert frames, "a journal full of rounds reads as an empty one"
        for frame in frames:
            rounds = unpack_rounds(frame.payload, frame.round_count)
            if version == JOURNAL_VERSION:
                again = encode_frame(owner.checksum_seed, *frame[2:7], pack_rounds(rounds))
                assert again == data[frame.start : frame.end], "the form changed, its number did not"
            for one in rounds:
                text = file_bytes_of(one)
                assert written[one.offset : one.offset + len(text)] in (text, b""), f"round {one.index} reads differently"
                if messages := list(messages_of(one)):
                    same = encode_round(one.index, one.term, one.parent, one.policy, one.offset, messages)
                    assert same.encoded == one.encoded, "rounds are encoded differently under the same number"
