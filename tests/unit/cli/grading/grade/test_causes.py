"""A counterexample has the faults since the promises were last seen to hold."""

from dataclasses import replace

import pytest

from tests.support.grade_builders import SECOND, make_trial, round_bytes, sent_message
from votesync_cli.grading.grade.judge import judge_trial
from votesync_cli.grading.grade.promises import NO_LOSS, PREFIX, RECOVERY
from votesync_cli.grading.grade.trial import PhaseOutcome, ReaderViolation, TrialFault

FIRST = sent_message("c0", 1, 0.0, 0.1)
FAULTS = (
    TrialFault("pause", "pause 0", 1 * SECOND, 2 * SECOND),
    TrialFault("kill", "kill 1", 4 * SECOND, 5 * SECOND),
    TrialFault("cut", "cut 0:2", 6 * SECOND, 9 * SECOND),
    TrialFault("kill", "kill 2", 20 * SECOND),
)
CAUSE = ["4.00 s  kill 1", "5.00 s  kill 1: restarted", "6.00 s  cut 0:2"]


def list_faults(trial, promise, damaged_at, recoveries):
    trial = replace(
        trial,
        faults=FAULTS,
        phase_outcomes=tuple(PhaseOutcome(RECOVERY, 6, until * SECOND, 10) for until in recoveries),
        reader_violations=(ReaderViolation(PREFIX, "bytes are gone", moment=damaged_at * SECOND),),
    )
    (shown,) = (finding.counterexample for finding in judge_trial(trial) if finding.promise == promise)
    return [text for kind, text in shown.lines if kind == "fault"]


@pytest.mark.parametrize(
    ("damaged_at", "recoveries", "expected"),
    [
        (7, [3, 10], CAUSE),
        (7, [], ["1.00 s  pause 0", "2.00 s  pause 0: ended", *CAUSE]),
        (11, [3, 10], [*CAUSE, "9.00 s  cut 0:2: ended"]),
    ],
)
def test_a_restart_that_was_over_before_the_damage_is_shown(tmp_path, damaged_at, recoveries, expected):
    assert list_faults(make_trial(tmp_path, round_bytes(FIRST), FIRST), PREFIX, damaged_at, recoveries) == expected


def test_a_lost_message_is_shown_with_the_faults_until_it_vanished(tmp_path):
    trial = make_trial(tmp_path, round_bytes(FIRST), FIRST, sent_message("c1", 1, 3.5, 3.6))
    assert list_faults(trial, NO_LOSS, 7, [3]) == CAUSE
