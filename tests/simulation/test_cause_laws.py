"""The report names the cause of a lost lead only if it is known, whatever else is active. The schedule is the oracle."""

from random import Random

import pytest

from tests.simulation.lectures import ELECTIONS, Lecture
from votesync_cli.evidence.votelog.events import Fault, Heal
from votesync_cli.evidence.votelog.fault_history import build_fault_history

MILD_FAULTS = ("drop 1%", "rate 10Gbit", "delay 1ms", "delay 250ms", "dup 5%", "reorder 1%", "fsync all 1ms", "eio all")


@pytest.mark.parametrize("seed", range(2 * len(MILD_FAULTS)))
def test_a_mild_fault_changes_no_cause_that_the_report_names(seed, tmp_path):
    plain = Lecture(seed)
    causes = plain.read_causes(tmp_path / "plain")
    assert [told[: len(cause)] for told, cause in zip(causes, plain.causes, strict=True)] == plain.causes
    random = Random(f"moments {seed}")
    moments = [random.randrange(2 * ELECTIONS), random.randrange(2 * ELECTIONS, 6 * ELECTIONS)]
    mild = Lecture(seed, MILD_FAULTS[seed % len(MILD_FAULTS)], moments)
    assert mild.read_causes(tmp_path / "mild") == causes


@pytest.mark.parametrize("words", ["cut 0:2", "hold 1"])
def test_a_fault_that_is_prolonged_has_one_period_and_is_not_told_as_healed(words):
    lecture = Lecture()
    title = lecture.inject(words, 10)
    lecture.wait()
    lecture.inject(words, 60, is_repeated=True)
    lecture.heal(words.split()[0], count=1)
    lecture.wait()
    lecture.maker.round(0)
    recording = lecture.maker.recording()
    assert [(period.title, period.is_open) for period in build_fault_history(recording).faults] == [(title, True)]
    news = [event.fill(event.sentence) for event in recording.events if isinstance(event, Fault | Heal) and event.is_news]
    assert news == [f"fault injected: {title}, ends in 10.0 s", f"fault injected again: {title}, ends in 60.0 s"]
