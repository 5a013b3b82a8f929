"""The lenient parser of the shared file, and that the client and the displays find the same blocks with it."""

import io

import pytest

from node_runtime.protocol.block_parser import find_blocks
from node_runtime.protocol.blocks import SEPARATOR, native_block, render_block
from votesync.entries import EntryParser
from votesync_cli.evidence.votelog.blocks import parse_file_rounds

DAMAGED_FILE = b"".join(
    [
        native_block(0, "a", 1, "first"),
        b"garbage\n",
        b"Container 1 \n",
        SEPARATOR,
        b"Mensagem: no header\n",
        b"Container 2\nMensagem: client a time: 2 - message: no trailing space\n",
        b"Container " + b"9" * 5000 + b" \nMensagem: not a node id\n",
        SEPARATOR,
        render_block(3, "Container 4 "),
    ]
)


def test_lines_that_are_not_part_of_a_block_are_skipped():
    assert [node for _, node, _ in find_blocks(DAMAGED_FILE)] == [0, 2, 3]


def test_skipped_lines_count_for_line_numbers():
    blocks = [block for round_ in parse_file_rounds(io.BytesIO(DAMAGED_FILE)) for block in round_.blocks]
    assert [(block.line, block.number) for block in blocks] == [(1, 1), (7, 2), (12, 0)]


@pytest.mark.parametrize("chunk_size", [1, 7, 100, len(DAMAGED_FILE)])
def test_the_client_and_the_displays_find_the_same_blocks(chunk_size):
    parser = EntryParser()
    entries = []
    for start in range(0, len(DAMAGED_FILE), chunk_size):
        entries.extend(parser.feed(DAMAGED_FILE[start : start + chunk_size]))
    blocks = [block for round_ in parse_file_rounds(io.BytesIO(DAMAGED_FILE)) for block in round_.blocks]
    assert [(entry.offset, entry.text) for entry in entries] == [(block.offset, block.text) for block in blocks]
