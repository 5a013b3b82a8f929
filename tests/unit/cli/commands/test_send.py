"""What `votesync send` prints for the replies of the nodes."""

import signal

import pytest

from node_runtime.errors import RECOVER_HINT
from votesync_cli.commands.send import MAX_BATCH_LINES, send_batches, summarize_replies
from votesync_cli.errors import Interrupted


def test_the_hint_of_a_node_without_a_majority_is_printed_once():
    refused = {"ok": False, "session": "a", "code": "no_quorum", "error": f"no majority. {RECOVER_HINT}"}
    result = summarize_replies([refused, refused], 2, 0)
    assert "\n".join(result.errors).count("votesync recover") == 1


class Route:
    """Acknowledges up to `limit` lines of each batch, and calls `on_send` with the number of earlier batches."""

    def __init__(self, limit=None, on_send=int):
        self.batches = []
        self.limit = limit
        self.on_send = on_send

    def send(self, data, first_time):
        self.on_send(len(self.batches))
        self.batches.append((data, first_time))
        return [{"ok": True, "session": "s.1", "seq": 1}] * (self.limit or data.count(b"\n"))


def test_a_long_input_goes_in_parts_whose_times_continue():
    route = Route()
    lines = b"x\n" * (MAX_BATCH_LINES + 1)
    list(send_batches(route, [lines, b"later\n"], "s", 100))
    assert [time for _, time in route.batches] == [100, 100 + MAX_BATCH_LINES, 101 + MAX_BATCH_LINES]
    assert b"".join(data for data, _ in route.batches) == lines + b"later\n"


def test_the_lines_after_a_part_that_failed_count_as_not_acknowledged():
    (result,) = send_batches(Route(limit=5), [b"x\n" * (MAX_BATCH_LINES + 5)], "s", None)
    assert result.errors[-1].replace(",", "") == f"{MAX_BATCH_LINES} of {MAX_BATCH_LINES + 5} lines were not acknowledged."


@pytest.mark.parametrize(
    ("presses", "message", "hint"),
    [
        (1, "Interrupted: 3 lines were written.", "Nothing was sent from line 4 on."),
        (2, "Interrupted: 1 line was written, and lines 2 to 3 may be.", "votesync file --session s.1"),
    ],
)
def test_ctrl_c_says_how_many_lines_are_written(presses, message, hint):
    def press(earlier_batches):
        for _ in range(presses if earlier_batches == 1 else 0):
            signal.raise_signal(signal.SIGINT)

    with pytest.raises(Interrupted) as error:
        list(send_batches(Route(on_send=press), [b"a\n", b"b\nc\n", b"d\n"], "s", None))
    assert error.value.message == message
    assert hint in error.value.hint
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
