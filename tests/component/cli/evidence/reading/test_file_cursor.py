"""The cursor returns each byte of a file once, and starts over if the file has not only grown."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from votesync_cli.evidence.reading.file_cursor import COMPARED_BYTES, FileCursor

LONG = b"line\n" * COMPARED_BYTES


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        pytest.param(b"a\n", b"a\nb\n", (b"b\n", False), id="a copy with one more line"),
        pytest.param(b"a\n", b"bb\ncc\n", (b"bb\ncc\n", True), id="a longer file"),
        pytest.param(b"41", b"42", (b"42", True), id="a counter"),
        pytest.param(b"a\n", b"", (b"", True), id="an empty file"),
        pytest.param(b"1" + LONG, b"2" + LONG, (b"2" + LONG, True), id="a database that counts changes in its header"),
        pytest.param(LONG + b"1", LONG + b"22", (LONG + b"22", True), id="a long file with another end"),
    ],
)
def test_the_content_of_a_file_that_is_renamed_to_the_path_decides(tmp_path, before, after, expected):
    cursor = FileCursor(tmp_path / "file")
    cursor.path.write_bytes(before)
    cursor.read_new_bytes()
    (tmp_path / "new").write_bytes(after)
    (tmp_path / "new").replace(cursor.path)
    assert cursor.read_new_bytes() == expected


def test_a_removed_file_starts_over_once(tmp_path):
    cursor = FileCursor(tmp_path / "file")
    cursor.path.write_bytes(b"a\n")
    cursor.read_new_bytes()
    cursor.path.unlink()
    assert [cursor.read_new_bytes(), cursor.read_new_bytes()] == [(b"", True), (b"", False)]


@given(st.lists(st.tuples(st.sampled_from(["ab", "wb"]), st.text("ab\n", max_size=6), st.integers(0, 8), st.booleans())))
def test_what_was_read_since_the_last_start_is_the_beginning_of_the_file(tmp_path_factory, steps):
    cursor = FileCursor(tmp_path_factory.mktemp("cursor") / "file")
    known = b""
    for mode, text, limit, whole_lines in [*steps, ("ab", "", -1, False)]:
        with cursor.path.open(mode) as stream:
            stream.write(text.encode())
        data, starts_over = cursor.read_new_bytes(limit, whole_lines=whole_lines)
        known = data if starts_over else known + data
        assert cursor.path.read_bytes().startswith(known)
    assert (known, cursor.line_count) == (cursor.path.read_bytes(), known.count(b"\n"))
