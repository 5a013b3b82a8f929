"""Every decoder, fed with any bytes: a value, or an error of its own class (invariants 38, 51). `make fuzz` goes deeper."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.fuzz.targets import SEEDS, TARGETS, run_target

WORDS = [
    *(
        b"{",
        b"}",
        b'"',
        b":",
        b",",
        b"\n",
        b"client/",
        b"id{",
        b"}/timestamp{",
        b"}/message{",
        b"Container 1 \n",
        b"Mensagem: ",
    ),
    *(b"#" * 56, b'"op":', b'"append"', b'"seq":', b"1e999", b"NaN", b"\\ud800", b"\xff", b"\xed\xa0\x80", b"[[[[", b"\x00"),
    *(b'{"ts":1,"node":0,"event":"ballot","term":1,', b'"round":', b"null", b"-1", b"9" * 40, b" "),
]


@pytest.mark.parametrize("name", list(TARGETS))
@given(data=st.binary(max_size=300) | st.lists(st.sampled_from(WORDS), max_size=16).map(b"".join))
@settings(max_examples=60, deadline=None)
def test_no_input_breaks_a_decoder(name, data):
    run_target(name, data)


@pytest.mark.parametrize("name", list(SEEDS))
@given(edits=st.lists(st.tuples(st.integers(0, 400), st.integers(0, 255)), max_size=6))
@settings(max_examples=40, deadline=None)
def test_no_corrupted_input_breaks_a_decoder(name, edits):
    for seed in SEEDS[name]:
        data = bytearray(seed)
        for place, value in edits:
            data[place % len(data)] = value
        run_target(name, bytes(data))
