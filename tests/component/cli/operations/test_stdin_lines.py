"""How `send` reads standard input: complete lines, as they arrive."""

import os
import signal
import time
import tracemalloc

import pytest

from node_runtime import platform
from votesync_cli.errors import UsageError
from votesync_cli.operations.sending.input_lines import MAX_BATCH_LINES, StreamLines
from votesync_cli.operations.sending.stop_signals import StopRequest


def read_line_batches(source, encoding=None):
    return iter(StreamLines(source, encoding, StopRequest()))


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
    def wait_for_line(*_):
        time.sleep(0.005)
        return os.write(sink, b"a line\n") > 0

    source, sink = os.pipe()
    monkeypatch.setattr(platform, "is_readable", wait_for_line)
    assert next(read_line_batches(source)).count(b"\n") <= 10
    os.close(sink)
    os.close(source)


@pytest.mark.parametrize(("later", "last_batches", "unread"), [(b"ne\nnext\n", [b"half a line\n"], b"next\n"), (b"n", [], b"")])
def test_after_a_signal_only_the_line_that_has_begun_is_read_to_its_end(later, last_batches, unread):
    source, sink = os.pipe()
    stop = StopRequest()
    lines = StreamLines(source, None, stop)
    batches = iter(lines)
    os.write(sink, b"one\nhalf a li")
    assert next(batches) == b"one\n"
    stop.signal = signal.SIGTERM
    os.write(sink, later)
    os.close(sink)
    assert list(batches) == last_batches
    assert lines.has_partial_line == (not last_batches), "a producer that the signal has ended leaves no whole line"
    assert os.read(source, 100) == unread
    os.close(source)


@pytest.mark.parametrize(
    ("encoding", "start"),
    [
        ("utf-8", b"\xef\xbb\xbf"),
        ("utf-32", b""),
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


@pytest.mark.parametrize(("encoding", "problem"), [("hex", "no encoding 'hex'"), ("utf-16", "The input is not utf-16")])
def test_an_encoding_that_cannot_be_that_of_any_line_ends_the_input(tmp_path, encoding, problem):
    (tmp_path / "text").write_bytes(b"eins\nzwei\n")
    with (tmp_path / "text").open("rb") as source, pytest.raises(UsageError, match=problem):
        list(read_line_batches(source.fileno(), encoding))


def test_a_large_file_is_split_without_loss_into_batches_that_take_little_time(tmp_path):
    file = tmp_path / "many.txt"
    file.write_bytes(b"".join(b"%d\n" % number for number in range(1_000_000)))
    with file.open("rb") as source:
        batches = list(read_line_batches(source.fileno()))
    assert all(batch.endswith(b"\n") and batch.count(b"\n") < 3 * MAX_BATCH_LINES for batch in batches)
    assert b"".join(batches) == file.read_bytes()


def test_an_endless_line_is_passed_on_for_its_refusal_at_once():
    with open("/dev/zero", "rb") as endless:
        assert next(read_line_batches(endless.fileno())).count(b"\n") == 1


def test_a_huge_line_takes_little_memory_and_the_next_one_follows(tmp_path):
    with (tmp_path / "holed.log").open("w+b") as source:
        source.seek(200_000_000)
        source.write(b"damaged\nnext\n")
        source.seek(0)
        tracemalloc.start()
        try:
            lines = b"".join(read_line_batches(source.fileno())).splitlines()
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert lines[1:] == [b"next"]
    assert peak < 5_000_000
