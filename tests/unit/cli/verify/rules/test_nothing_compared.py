"""A rule that passes says whether the run had any case of it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.verify_builders import file_of, good_rounds, history_lines, report, verdicts, write_history


@given(st.lists(st.lists(st.integers(9, 11), min_size=1, max_size=3), min_size=1, max_size=4), st.booleans())
def test_order_has_compared_something_if_a_round_has_two_times(tmp_path_factory, times, has_decimals):
    content = file_of([[(0, "0", time, "a") for time in sorted(each)] for each in times])
    if has_decimals:  # these take the reader's slow path
        content = content.replace(b" - ", b".5 - ")
    order = verdicts(tmp_path_factory.mktemp("order"), content)["order"]
    assert order.status == "PASS"
    assert order.has_compared_nothing == all(len(set(each)) == 1 for each in times)


@pytest.mark.parametrize(
    ("count", "lines", "rules"),
    [
        pytest.param(2, None, [], id="two answered messages each"),
        pytest.param(1, None, ["session-order", "real-time"], id="one answered message each"),
        pytest.param(1, 2, ["session-order", "no-loss", "real-time"], id="no answer yet"),
    ],
)
def test_the_rules_on_messages_need_a_second_message_or_an_answer(tmp_path, count, lines, rules):
    """Two clients send `count` messages each, and their histories end after `lines`. The `rules` have compared nothing."""
    rounds = good_rounds(count, sessions=2)
    histories = [write_history(tmp_path / f"{name}.jsonl", history_lines(rounds, name)[:lines]) for name in "01"]
    assert [each.rule for each in report(tmp_path, file_of(rounds), histories).verdicts if each.has_compared_nothing] == rules
