"""Sampling: all lines of a round are kept or dropped together, and the share follows the rate."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.votelog import encode
from votesync_cli.evidence.votelog.sampling import Sampler, remove_old_details, sampling_interval


def line(event: str, index: int, **more: object) -> str:
    return encode({"ts": 1.0, "mono": 1, "node": 0, "event": event, "term": 1, **more, "round": index, "digest": ""}).decode()


def hurry(sampler: Sampler, rounds: int, start: float = 0.0) -> None:
    """Let `rounds` rounds come within one second."""
    sampler.update_rate(start)
    last = sampler.highest_round + rounds
    for number in min(1, last), last:
        sampler.wants_line(line("decided", number))
    sampler.update_rate(start + 1.0)


def test_nothing_is_sampled_at_a_low_rate():
    sampler = Sampler()
    hurry(sampler, 199)
    assert sampler.interval == 1
    assert all(sampler.wants_line(line("written", index)) for index in range(1, 300))


@pytest.mark.parametrize(("rate", "every"), [(10, 1), (40, 1), (80, 2), (201, 10), (1000, 50), (5000, 200), (0, 1)])
def test_the_sampled_rate_stays_readable(rate, every):
    assert sampling_interval(rate) == every


def test_sampling_starts_at_a_high_rate_and_stops_at_a_low_one():
    sampler = Sampler()
    hurry(sampler, 2000)
    assert sampler.interval == 50
    assert sampler.rate == pytest.approx(2000)
    hurry(sampler, 2000, start=2.0)
    assert sampler.interval == 50
    hurry(sampler, 50, start=4.0)
    assert sampler.interval == 1


@given(st.integers(1, 100), st.integers(0, 400), st.integers(0, 8))
def test_a_vote_on_several_rounds_is_kept_if_one_of_them_is(first, beyond, length):
    sampler = Sampler()
    hurry(sampler, 2000)
    begin = sampler.highest_round + beyond + first
    shown = any(sampler.wants_line(line("decided", index)) for index in range(begin, begin + length + 1))
    assert sampler.wants_line(line("vote", begin + length, first=begin)) == shown


def test_all_events_of_a_round_are_kept_or_dropped_together():
    sampler = Sampler()
    hurry(sampler, 3000)
    for index in range(sampler.highest_round + 1, sampler.highest_round + 300):
        kept = {sampler.wants_line(line(event, index)) for event in ("ballot", "decided", "grant", "written")}
        assert kept == {index % sampler.interval == 0}


def test_a_new_sampling_rate_applies_from_the_next_round():
    sampler = Sampler()
    hurry(sampler, 1000)
    old = sampler.highest_round
    assert all(sampler.wants_line(line("written", index)) for index in range(old - 20, old + 1))
    assert not sampler.wants_line(line("written", old + 1))


@given(
    st.sampled_from([0, 80, 200, 400, 800, 2000, 4000, 8000]),
    st.lists(st.tuples(st.sampled_from(["ballot", "vote", "written", "leader"]), st.integers(1, 900), st.integers(0, 8))),
)
def test_the_sieve_keeps_what_is_wanted(rate, events):
    sampler = Sampler(max_rate=40)
    hurry(sampler, rate)
    hurry(sampler, rate, start=1.0)
    assert sampler.interval == max(1, rate // 40)
    lines = [
        line(event, last, first=max(1, last - more)) if event == "vote" else line(event, last) for event, last, more in events
    ]
    lines.append("Traceback\n")
    left = sampler.prefilter("".join(lines).encode()).decode().splitlines(keepends=True)
    assert list(filter(sampler.wants_line, left)) == list(filter(sampler.wants_line, lines))


def test_the_sieve_removes_nearly_everything_else_and_still_measures_the_rate():
    sampler = Sampler()
    hurry(sampler, 2000)
    hurry(sampler, 2000, start=1.0)
    first = sampler.highest_round + 1
    text = "".join(line("vote", index, first=index) + line("written", index) for index in range(first, first + 2000))
    assert sampler.prefilter(text.encode()).count(b"\n") == 2 * 2000 / sampler.interval
    assert not sampler.update_rate(3.0)
    assert sampler.rate == 2000


def test_events_between_rounds_are_never_dropped():
    sampler = Sampler(skip_up_to=100)
    hurry(sampler, 5000)
    assert sampler.wants_line(line("timeout", 7))
    assert sampler.wants_line(line("leader", 7))
    assert sampler.wants_line("Traceback (most recent call last):")


def test_old_rounds_are_omitted():
    sampler = Sampler(skip_up_to=100)
    assert not sampler.wants_line(line("written", 100))
    assert sampler.wants_line(line("written", 101))
    assert sampler.wants_line(line("vote", 104, first=99))


@pytest.mark.parametrize(
    ("up_to", "kept"),
    [
        pytest.param(7, ["ballot", "decided", "timeout", "written"], id="an old round"),
        pytest.param(6, ["ballot", "vote", "decided", "grant", "timeout", "turn", "written"], id="a recent round"),
    ],
)
def test_only_old_rounds_lose_their_votes_grants_and_turns(up_to, kept):
    def join(kinds):
        return "".join(f"{line(kind, 7).rstrip()}\n" for kind in kinds).encode()

    assert remove_old_details(up_to, join(["ballot", "vote", "decided", "grant", "timeout", "turn", "written"])) == join(kept)


def test_the_step_to_the_first_round_of_a_log_is_no_rate():
    sampler = Sampler()
    sampler.update_rate(0.0)
    sampler.wants_line(line("written", 5000))
    sampler.update_rate(1.0)
    assert (sampler.rate, sampler.interval) == (1, 1)
