"""YAML that remembers its lines, and the variables in it."""

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.errors import ComposeFileError

PLAIN = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.text("aé☃ ,:#-'\"{}[]&*!|>%@`\n", max_size=8),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text("abc", min_size=1, max_size=3), inner, max_size=3),
    max_leaves=8,
)


@given(st.dictionaries(st.text("abc", min_size=1, max_size=3), PLAIN, max_size=4))
def test_it_reads_the_same_data_as_plain_yaml(value):
    text = yaml.safe_dump(value, allow_unicode=True)
    assert ComposeDocument(("f", text)).merge(True) == yaml.safe_load(text)


def test_every_key_and_item_has_a_line_number():
    source = ComposeDocument(("f", "a: 1\nb:\n  c: 2\n  d:\n    - x\n    - y=1\n"))
    assert [source.line(path) for path in ((), ("a",), ("b",), ("b", "c"), ("b", "d"))] == [1, 1, 2, 3, 4]
    assert [source.line(("b", "d", item)) for item in (0, 1, "y")] == [5, 6, 6]
    assert source.line(("b", "nothing", "here")) == 2, "the innermost thing that exists"


def test_merged_keys_keep_their_line_and_can_be_overridden():
    source = ComposeDocument(("f", "x: &x\n  a: 1\n  b: 2\ny:\n  <<: *x\n  b: 3\nz:\n  <<: *x\n"))
    assert source.merge(True)["y"] == {"a": 1, "b": 3}
    assert [source.line(("y", key)) for key in "ab"] == [2, 6]
    assert source.merge(True)["z"] == source.merge(True)["x"]


@pytest.mark.parametrize("text", ["a: 1\nb: 2\na: 3\n", "x: 1\ny: {a: 1, b: 2, a: 3}\n"])
def test_a_duplicate_key_is_rejected(text):
    with pytest.raises(ComposeFileError, match="duplicate key 'a'"):
        ComposeDocument(("f", text))


@pytest.mark.parametrize("text", ["${NO:?it must}", "${EMPTY:?it must}", "${", "${A", "${1}"])
def test_an_unset_required_variable_is_reported_with_its_line(text):
    with pytest.raises(ComposeFileError) as caught:
        ComposeDocument(("f", f"\n\nk:\n  - '{text}'\n"), environment={"A": "1", "EMPTY": ""})
    assert caught.value.line == 4
