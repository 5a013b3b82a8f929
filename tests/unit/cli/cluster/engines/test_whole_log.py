"""Lines out of a log that comes in chunks."""

import pytest

from votesync_cli.cluster.engines.log_files import lines_from_chunks


@pytest.mark.parametrize("end", [b"", b"\n"])
@pytest.mark.parametrize("size", [1, 2, 5, 100])
def test_lines_do_not_depend_on_the_chunks(size, end):
    text = b"one\n\ntwo and more\nthree" + end
    chunks = [text[at : at + size] for at in range(0, len(text), size)]
    assert list(lines_from_chunks(chunks)) == [b"one", b"", b"two and more", b"three"]
