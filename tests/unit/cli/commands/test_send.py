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


def acknowledge(batch):
    return [{"ok": True, "session": batch.session, "seq": batch.first + index} for index in range(batch.data.count(b"\n"))]


def test_a_long_input_goes_in_parts_whose_numbers_and_times_continue():
    sent = []
    lines = b"x\n" * (MAX_BATCH_LINES + 1)
    list(send_batches(lambda batch: sent.append(batch) or acknowledge(batch), [lines], "s", 7, 100, 1.0))
    assert [(batch.first, batch.time) for batch in sent] == [(7, 100), (7 + MAX_BATCH_LINES, 100 + MAX_BATCH_LINES)]
    assert b"".join(batch.data for batch in sent) == lines


def test_the_lines_after_a_part_that_failed_count_as_not_acknowledged():
    (result,) = send_batches(lambda batch: acknowledge(batch)[:5], [b"x\n" * (MAX_BATCH_LINES + 5)], None, None, None, 1.0)
    assert result.errors[-1].replace(",", "") == f"{MAX_BATCH_LINES} of {MAX_BATCH_LINES + 5} lines were not acknowledged."


@pytest.mark.parametrize(
    ("presses", "message", "hint"),
    [
        (1, "Interrupted: 3 lines were written.", "Nothing was sent from line 4 on."),
        (2, "Interrupted: 1 line was written, and lines 2 to 3 may be.", "votesync file --session s"),
    ],
)
def test_ctrl_c_says_how_many_lines_are_written(presses, message, hint):
    def route(batch):
        for _ in range(presses if batch.first == 2 else 0):
            signal.raise_signal(signal.SIGINT)
        return acknowledge(batch)

    with pytest.raises(Interrupted) as error:
        list(send_batches(route, [b"a\n", b"b\nc\n", b"d\n"], "s", 1, None, 1.0))
    assert error.value.message == message
    assert hint in error.value.hint
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
