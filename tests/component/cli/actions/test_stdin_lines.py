"""How `send` reads standard input: complete lines, as they arrive."""

import os
import time

import pytest

from node_runtime import platform
from tests.support.waiting import LIMIT
from votesync_cli.actions import input_lines
from votesync_cli.actions.input_lines import read_line_batches
from votesync_cli.errors import UsageError


def test_lines_are_sent_before_the_input_ends():
    source, sink = os.pipe()
    os.write(sink, b"one\ntw")
    batches = read_line_batches(source)
    assert next(batches) == b"one\n"
    os.write(sink, b"o\n\nlast")
    assert next(batches) == b"two\n\n"
    os.close(sink)
    assert list(batches) == [b"last\n"]
    os.close(source)


def test_a_steady_stream_is_passed_on_while_it_flows(monkeypatch):
    def read_slowly(*_):
        time.sleep(0.005)
        return next(lines, b"")

    lines = iter([b"a line\n"] * 1000)
    monkeypatch.setattr(platform, "is_readable", lambda *_: True)
    monkeypatch.setattr(platform, "read_input", read_slowly)
    assert next(read_line_batches(0)).count(b"\n") <= 10


def test_the_lines_that_were_read_before_ctrl_c_are_passed_on(monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(platform, "is_readable", interrupt)
    monkeypatch.setattr(platform, "read_input", lambda *_: b"one\ntwo\nhalf a li")
    monkeypatch.setattr(input_lines, "_COLLECT_SECONDS", LIMIT)
    batches = read_line_batches(0)
    assert next(batches) == b"one\ntwo\n"
    with pytest.raises(KeyboardInterrupt):
        next(batches)


@pytest.mark.parametrize(
    ("encoding", "start"),
    [
        ("utf-8", b"\xef\xbb\xbf"),
        ("utf-32-le", b"\xff\xfe\0\0"),
        ("utf-16-le", b"\xff\xfe"),
        ("utf-16-be", b"\xfe\xff"),
        ("cp1252", b""),
    ],
)
def test_texts_arrive_in_utf_8_whatever_wrote_them(tmp_path, encoding, start):
    file, text = tmp_path / "text", "Größe;\tJörg\n\nEnde"
    file.write_bytes(start + text.encode(encoding))
    with file.open("rb") as source:
        assert b"".join(read_line_batches(source.fileno(), None if start else encoding)).decode() == f"{text}\n"
    file.write_bytes("eins\nzwei\n\x81".encode("latin-1"))
    with file.open("rb") as source, pytest.raises(UsageError, match=r"Line 3 is not cp1252"):
        list(read_line_batches(source.fileno(), "cp1252"))
    with file.open("rb") as source, pytest.raises(UsageError, match="no encoding 'hex'"):
        list(read_line_batches(source.fileno(), "hex"))


def test_a_large_file_is_split_without_loss(tmp_path):
    file = tmp_path / "many.txt"
    file.write_bytes(b"".join(b"%d\n" % number for number in range(1_000_000)))
    with file.open("rb") as source:
        batches = list(read_line_batches(source.fileno()))
    assert len(batches) > 1
    assert all(batch.endswith(b"\n") for batch in batches)
    assert b"".join(batches) == file.read_bytes()


def test_an_endless_line_is_rejected_before_it_fills_the_memory():
    with open("/dev/zero", "rb") as endless, pytest.raises(UsageError, match="too long"):
        next(read_line_batches(endless.fileno()))
