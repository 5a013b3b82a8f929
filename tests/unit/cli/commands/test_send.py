"""What `votesync send` makes of its input, and what it says about each line, however it ends."""

import signal
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.load.lines import LineSplitter
from node_runtime.load.replies import SendFailure
from node_runtime.load.sender import LineBatch, SendJob
from votesync_cli.errors import CommandFailed, Interrupted
from votesync_cli.operations.sending.account import RepeatedOptions, SendAccount
from votesync_cli.operations.sending.input_lines import Transcoder
from votesync_cli.operations.sending.lines import describe_replies, send_lines
from votesync_cli.operations.sending.stop_signals import StopRequest
from votesync_cli.output.progress import redirect_progress

NEW = SendJob("s", is_new=True)
NO_ACK = SendFailure("s", "unknown", "no ack", 1)


def test_the_hint_on_a_node_without_a_majority_is_printed_once():
    refused = {"ok": False, "session": "a", "code": "no_quorum", "error": "no majority"}
    assert "\n".join(describe_replies([refused, refused]).errors).count("votesync status") == 1


class Source:
    """Batches of a stream, which end at a signal."""

    encoding = "utf-8"
    is_stream = True
    has_ended = False
    has_partial_line = False

    def __init__(self, batches, stop):
        self.batches = batches
        self.stop = stop

    def __iter__(self):
        return (batch for batch in self.batches if self.stop.signal is None)


class Route:
    """Sends the first `sent` messages and acknowledges the first `acked`. It calls `on_send` before the second batch's acks."""

    def __init__(self, acked=100, sent=100, on_send=int):
        self.messages = []
        self.acked = acked
        self.sent = sent
        self.on_send = on_send

    def deliver(self, batch):
        is_first = not self.messages
        self.messages += batch.messages
        for seq, message in enumerate(self.messages[: self.sent], 1):
            message.session = "s"
            message.seq = seq
        if not is_first:
            self.on_send()
        for message in self.messages[: self.acked]:
            message.node = 0
        return NO_ACK if len(self.messages) > self.acked else None


def run(route, batches, job=NEW, **options):
    stop = StopRequest()
    with stop.listening():
        yield from send_lines(route, Source(batches, stop), SendAccount(job, RepeatedOptions(**options)), stop)


def test_the_times_of_the_batches_continue():
    route = Route()
    list(run(route, [b"a\n\x07\nb\n", b"c\n"], time=100))
    assert [message.time for message in route.messages] == [100, 101, 102]


def test_a_refused_line_is_counted_among_all_lines_so_far():
    *_, result = run(Route(), [b"a\n\x07\n", b"b\n", b"\x07\n"])
    assert result.errors[0].startswith("s, line 4: not acknowledged")
    assert result.errors[-1] == "2 of 4 lines were not acknowledged."


def test_an_outage_names_the_lines_that_are_written_may_be_and_are_not():
    *_, result = run(Route(acked=2, sent=4), [b"a\n\x07\n", b"b\n\x07\nc\nd\ne\n", b"f\n"], time=100, encoding="cp1252")
    assert result.exit_code == 1
    assert result.errors[-3:] == (
        "Ended early: 2 lines were written, up to line 3.",
        "Lines 5 to 6 may be written, now or later. Line 7 was read but not sent. The rest of the input was not read.",
        "To continue without duplicates, pass the input from line 5 on to "
        "`votesync send --session s --number 3 --time 102 --encoding cp1252`.",
    )


@pytest.mark.parametrize(
    ("job", "command"),
    [(NEW, "send"), (SendJob("s"), "send --session s"), (SendJob("s", first=1), "send --session s --number 2")],
)
def test_lines_that_were_not_sent_need_a_number_only_if_the_user_gave_one(job, command):
    *_, result = run(Route(acked=1, sent=1), [b"a\n", b"b\n"], job)
    assert result.errors[-1].endswith(f"from line 2 on to `votesync {command}`.")


def test_a_number_that_another_writer_has_taken_is_not_suggested():
    def refuse():
        route.messages[1].is_refused = True

    route = Route(acked=1, on_send=refuse)
    *_, result = run(route, [b"a\n", b"b\nc\n"])
    assert result.errors[-2].startswith("Line 3 may be written")
    assert result.errors[-1] == "`votesync file --session s` shows what has arrived."


@pytest.mark.parametrize(
    ("presses", "message", "hint"),
    [
        (1, "Interrupted: 3 lines were written, up to line 3.", "from line 4 on to `votesync send`."),
        (2, "Interrupted: 1 line was written, up to line 1.", "from line 2 on to `votesync send --session s --number 2`."),
    ],
)
def test_ctrl_c_says_how_many_lines_are_written(presses, message, hint):
    def press():
        for _ in range(presses):
            signal.raise_signal(signal.SIGINT)

    with pytest.raises(Interrupted) as error:
        list(run(Route(on_send=press), [b"a\n", b"b\nc\n", b"d\n"]))
    assert error.value.message == message
    assert error.value.hint.endswith(hint)
    assert ("Lines 2 to 3 may be written" in error.value.hint) == (presses == 2)
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


def test_an_error_of_the_route_comes_with_the_account():
    def fail():
        raise CommandFailed("It is gone.", "Start it.")

    with pytest.raises(CommandFailed) as error:
        list(run(Route(on_send=fail), [b"a\n", b"b\n"]))
    assert error.value.hint.startswith("Start it.\nEnded early: 1 line was written, up to line 1.\nLine 2 may be written")


def test_the_account_is_printed_if_a_result_cannot_be():
    said = []
    with redirect_progress(said.append):
        results = run(Route(), [b"a\n", b"b\n"])
        next(results)
        results.close()
    assert said[0].startswith("Ended early: 1 line was written, up to line 1.\nThe rest of the input was not read.")


def read_in_pieces(data, cuts, encoding):
    transcoder = Transcoder(encoding)
    splitter = LineSplitter()
    ends = sorted({0, *(cut % (len(data) + 1) for cut in cuts), len(data)})
    lines = b"".join(splitter.split(transcoder.to_utf8(data[start:end])) for start, end in pairwise(ends))
    return LineBatch(lines + splitter.split(transcoder.to_utf8(b"", final=True)) + splitter.finish(), 0)


def test_a_first_line_that_is_shorter_than_a_byte_order_mark_is_not_held_back():
    assert Transcoder(None).to_utf8(b"1\n") == b"1\n"


GOOD = st.text("aü€ \t", max_size=4) | st.just("x" * 16_384)
BAD = st.sampled_from(["\0" * 70_000 + "text", "ü" * 70_000, "x" * 16_385, "a" + "\r" * 70_000 + "b", "\x1b[0m", None])
UNDECODABLE = {"utf-8": b"\xe9", "cp1252": b"\x81", "utf-16-le": b"\x00\xdc", "utf-32-be": b"\xff\xff\xff\xff"}


@given(
    st.lists(st.tuples(st.just(True), GOOD) | st.tuples(st.just(False), BAD), max_size=6),
    st.sampled_from(sorted(UNDECODABLE)),
    st.lists(st.integers(0, 5) | st.integers(0, 1_000_000), max_size=12),
)
def test_a_bad_line_costs_only_that_line_wherever_the_reads_end(lines, encoding, cuts):
    has_mark = encoding in {"utf-8", "utf-16-le"}
    data = "\ufeff".encode(encoding) if has_mark else b""
    for _, text in lines:
        data += (UNDECODABLE[encoding] if text is None else text.encode(encoding)) + "\n".encode(encoding)
    batch = read_in_pieces(data, cuts, None if has_mark else encoding)
    assert batch.line_count == len(lines)
    good = [(number, text) for number, (is_good, text) in enumerate(lines, 1) if is_good]
    assert list(zip(batch.message_lines, (message.text for message in batch.messages), strict=True)) == good


@pytest.mark.parametrize(
    ("line", "encoding", "cause"),
    [
        (b"\0" * 100_000 + b"text", "utf-8", "begins with zero bytes (U+0000) A file gets them if it is emptied"),
        (b"\0\0text", "utf-8", "begins with zero bytes"),
        (b"a" + "ü".encode() * 50_000, "utf-8", "is longer than 16384 bytes"),
        (b"\x81", "cp1252", "is not cp1252 Name the right encoding"),
    ],
    ids=["hole", "two zeros", "cut within a character", "declared encoding"],
)
def test_a_bad_line_is_not_blamed_on_another_encoding(line, encoding, cause):
    batch = read_in_pieces(line + b"\n", [len(line)], encoding)
    said = " ".join(describe_replies(batch.list_replies("s", None), 0, encoding).errors)
    assert cause in said
    assert "UTF" not in said


def test_a_number_that_leaves_a_gap_is_not_suggested_again():
    class GapRoute(Route):
        def deliver(self, batch):
            super().deliver(batch)
            return SendFailure("s", "gap", "seq 5 leaves a gap; expected 2", 1)

    (result,) = run(GapRoute(acked=0), [b"a\nb\n"], SendJob("s", first=5))
    assert result.errors[-2].startswith("Lines 1 to 2 cannot be written while earlier numbers are missing.")
    assert result.errors[-1].endswith(
        "last number of the session, pass the input from line 1 on to `votesync send --session s`."
    )


def test_one_ctrl_c_announces_the_wait_once():
    stop = StopRequest()
    said = []
    with redirect_progress(said.append), stop.listening():
        with stop.interruptible(waits_for_lines=True):
            signal.raise_signal(signal.SIGINT)
        with stop.interruptible(waits_for_lines=True):
            assert not stop.is_overdue
    assert said == ["Waiting for the lines that are on their way. Press Ctrl-C again to stop at once."]
