"""How long `chaos` waits for the file after the last fault, and what it says if the file has stopped."""

import pytest

from votesync_cli.chaos.conclusion import FileLoad, list_doubts
from votesync_cli.chaos.run import choose_wait_seconds
from votesync_cli.verify.verdict import Report


@pytest.mark.parametrize(
    ("drain", "quiet_seconds", "wait"),
    [
        pytest.param(30, 2, 30, id="a file that has just grown gets the whole drain"),
        pytest.param(30, 6, 9, id="a recent stall lasts until verify shows it, after 15 seconds"),
        pytest.param(30, 40, 5, id="after a long stall the nodes still get five seconds"),
        pytest.param(1, 6, 1, id="the wait is never longer than the drain"),
    ],
)
def test_the_wait_for_a_round_is_shorter_if_the_file_has_already_stopped(drain, quiet_seconds, wait):
    assert choose_wait_seconds(drain, quiet_seconds=quiet_seconds) == wait


@pytest.mark.parametrize(
    ("untested", "sentence"),
    [
        pytest.param(2, "It grew after 3 pauses, but not after the last 2.", id="the nodes hang between two pauses"),
        pytest.param(0, "It grew after 3 pauses.", id="the nodes hang after the last pause"),
    ],
)
def test_a_stall_counts_the_pauses_after_which_the_file_grew(untested, sentence):
    report = Report("output.txt", size=600, blocks=10, rounds=5, sessions=2, seconds=0.0, verdicts=())
    load = FileLoad(written=10, clients=2, tested=3, untested=untested, last_write=9.0, ending="stalled")
    assert sentence in dict(list_doubts(report, load, has_stopped_clients=False))["not-finished"]
