"""`find_round` counts the rounds before the wanted one instead of parsing them, with the same result."""

from dataclasses import replace
from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.evidence.votelog.blocks import RoundQuery, find_round, parse_file_rounds

PIECES = [
    SEPARATOR,
    b"x" + SEPARATOR,
    b"\n",
    b"Container 1 \n",
    b"Mensagem: client a time: 1 - message: no header\n",
    b"Container 1 \nMensagem: client a time: 1 - message: text\n",
    b"Container 2\nMensagem: client 3 time: 1.5 - message: \n",
    b"Container 2 \nMensagem: client[3] - 7 - M[0]\n",
    b"Container 2 \nMensagem: client[3] - 7 - M[0] and more\n",
    b"Container 0 \nMensagem: client a has no time\n",
]


@given(st.lists(st.sampled_from(PIECES), max_size=30), st.sets(st.integers(0, 60)))
def test_each_round_and_block_is_found_however_the_lines_are_grouped(pieces, cuts):
    lines = b"".join(pieces).splitlines(keepends=True)
    texts = [b"".join(lines[start:end]) for start, end in pairwise(sorted({0, *cuts, len(lines)}))]
    for round_ in parse_file_rounds(lines):
        assert find_round(texts, RoundQuery(offset=round_.start)) == round_
        assert find_round(texts, RoundQuery(ordinal=round_.ordinal)) == round_
        for block in round_.blocks:
            assert find_round(texts, RoundQuery(line=block.line + 1)) == replace(round_, block=block)
            if block.number:
                assert find_round(texts, RoundQuery(message=(block.session, block.number))) == replace(round_, block=block)
