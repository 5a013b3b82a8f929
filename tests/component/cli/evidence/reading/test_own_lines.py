"""A file without a message in the assignment's format is read as it is, as text that any display can show."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from votesync_cli.evidence.reading.own_lines import OwnLineReader

MESSAGE = b"Container 0 \nMensagem: hi\n"


@pytest.mark.parametrize(
    ("content", "lines"),
    [
        pytest.param(b"a\nb\nc\n", [(2, "b"), (3, "c")], id="a log"),
        pytest.param(b"42", [(1, "42")], id="a value without a line end"),
        pytest.param(b"a\tb\r\n", [(1, "a   b")], id="a table from Windows"),
        pytest.param(b"\x1b[2J<b>\n", [(1, r"\x1b[2J<b>")], id="escape codes"),
        pytest.param(b"a\xe7\n", [(1, r"a\xe7")], id="Latin-1"),
        pytest.param(b"SQLite format 3\0\n\n", [(0, "binary data, 18 bytes")], id="a database"),
        pytest.param(b"a" * 3_000_000 + b"z", [(1, f"{'a' * 100} … (3,000,001 bytes in all) … {'a' * 99}z")], id="a long line"),
        pytest.param(b"a\n" * 1_000_000, [(999_999, "a"), (1_000_000, "a")], id="a long file"),
        pytest.param(b"Container 0 wrote\n", [(1, "Container 0 wrote")], id="a line that resembles a block"),
        pytest.param(b"title\n" + MESSAGE, [], id="a title above the assignment's format"),
        pytest.param(b"Container 0 \nMens", [], id="the first message is being written"),
    ],
)
def test_the_last_lines_of_a_file(tmp_path, content, lines):
    (tmp_path / "file").write_bytes(content)
    assert OwnLineReader(tmp_path / "file", 2).read_lines() == lines


def test_lines_after_the_size_that_was_checked_are_left_out(tmp_path):
    (tmp_path / "file").write_bytes(b"a\nb\n")
    assert OwnLineReader(tmp_path / "file").read_lines(2) == [(1, "a")]


@given(st.lists(st.tuples(st.sampled_from(["ab", "wb"]), st.sampled_from([b"", b"a", b"b\n", b"\n\nc", b"\0", MESSAGE]))))
@example([("ab", b"\0"), ("ab", b"b\n"), ("ab", MESSAGE)])
@example([("ab", b"a" + MESSAGE + b"b" * (64 - len(MESSAGE))), ("ab", b"a")])
def test_a_followed_file_has_the_lines_that_a_new_reader_finds(tmp_path_factory, writes):
    file = tmp_path_factory.mktemp("own") / "file"
    reader = OwnLineReader(file, 3)
    for mode, data in writes:
        with file.open(mode) as stream:
            stream.write(data)
        assert reader.read_lines() == OwnLineReader(file, 3).read_lines()
