"""A log record becomes one line that nodes accept, and stays as useful as it can."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node_runtime.protocol.blocks import find_text_problem
from node_runtime.protocol.messages import MAX_MESSAGE
from votesync.records import to_single_line

TEXTS = st.lists(st.sampled_from('a"\\\n\x00\x7f\x85\u2028\ud800é😀 ')).map("".join)


@pytest.mark.parametrize("filler", ["x", "é", "😀", "\n", "\ud800"], ids=ascii)
def test_a_long_record_keeps_its_beginning_and_its_end(filler):
    line = to_single_line(f"Traceback {filler * 20_000} KeyError: 'cause'")
    assert find_text_problem(line) is None
    assert line.startswith("Traceback ")
    assert line.endswith(" KeyError: 'cause'")
    assert " … (cut) … " in line


@pytest.mark.parametrize("text", ["x" * MAX_MESSAGE, "tab\tand \\n", '{ "a":\t1 }'], ids=range(3))
def test_a_record_that_fits_is_not_changed(text):
    assert to_single_line(text) == text


@settings(max_examples=50)
@given(st.dictionaries(TEXTS, TEXTS, max_size=3), st.sampled_from([None, 2, "\t"]))
def test_json_that_fits_keeps_its_value(value, indent):
    line = to_single_line(json.dumps(value, ensure_ascii=False, indent=indent) + "\r\n")
    assert find_text_problem(line) is None
    assert json.loads(line) == value


@pytest.mark.parametrize("filler", ["x", "é", "\n", "\x85", '"'], ids=ascii)
@pytest.mark.parametrize("ensure_ascii", [True, False])
def test_long_json_loses_the_middle_of_its_longest_strings(filler, ensure_ascii):
    record = {"level": "ERROR", "text": f"begin{filler * 30_000}end", "more": [f"begin{filler * 20_000}end", 5]}
    line = to_single_line(json.dumps(record, ensure_ascii=ensure_ascii))
    assert find_text_problem(line) is None
    value = json.loads(line)
    assert (value["level"], value["more"][1]) == ("ERROR", 5)
    for text in (value["text"], value["more"][0]):
        assert text.startswith(f"begin{filler * 100}")
        assert text.endswith(f"{filler * 100}end")


def test_json_without_long_strings_is_cut_like_any_text():
    line = to_single_line(json.dumps(list(range(10_000))))
    assert find_text_problem(line) is None
    assert line.startswith("[0, 1, ")
    assert line.endswith(" 9999]")
