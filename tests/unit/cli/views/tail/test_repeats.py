"""On a terminal, `tail` counts the lines that a service repeats."""

import re
from collections import Counter
from itertools import count

from hypothesis import given
from hypothesis import strategies as st

from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.views.tail.file_rounds import WrittenRound
from votesync_cli.views.tail.repeats import count_repeats


def show(*batches, clock=lambda: 0.0):
    """Return what is shown of batches of words. The first letter of a word is its service, and `#` is a round."""
    items = [[WrittenRound(1, (), 0) if word == "#" else LogLine(word[0], word) for word in each.split()] for each in batches]
    return [item.line if isinstance(item, LogLine) else "#" for batch in count_repeats(items, clock) for item in batch]


def test_a_loop_is_counted_where_it_ends():
    assert show("a1 a1 a1 b1 a1 b2 a1 b3 a2") == ["a1", "a1", "a1", "b1", "b2", "a1  (2 more times)", "b3", "a2"]


def test_a_time_of_day_does_not_make_a_line_new_but_another_number_does():
    timed = [f"a[12:00:0{second},{second}17]retry" for second in range(6)]
    assert show(" ".join(timed)) == [*timed[:3], f"{timed[-1]}  (3 more times)"]
    numbered = [f"a[12:00:00]message{number}" for number in range(6)]
    assert show(" ".join(numbered)) == numbered


def test_a_loop_may_have_several_lines():
    assert show("a1 a2 " * 50)[7:] == ["a2  (47 more times)", "a1  (46 more times)"]


def test_the_loop_of_another_thread_does_not_come_between_the_rounds():
    shown = show("a0 " * 4, "a0 a1 a0 a0 #", "a0 a2 a0 a0 #")
    assert shown[3:] == ["a0  (1 more time)", "a1", "#", "a2", "#", "a0  (6 more times)"]


def test_a_line_is_printed_again_after_its_loop_has_ended():
    assert show("a1 " * 9 + "# " * 9, "a1 #")[-2:] == ["a1", "#"]


def test_steps_that_recur_in_each_round_are_printed():
    for text in "ain aout bin bout # " * 5, "a1 await a2 await a3 await a4 await":
        assert show(text) == text.split()


def test_an_endless_loop_is_counted_ever_less_often():
    shown = show(*["a1"] * 100, clock=count().__next__)
    assert [int(re.findall(r"\((\d+)", line)[0]) for line in shown[3:]] == [1, 2, 4, 8, 15, 15, 15, 15, 15, 7]


@given(st.lists(st.lists(st.sampled_from(["a1", "a2", "a3", "b1", "b2", "#"])).map(" ".join)))
def test_each_line_is_printed_or_counted(batches):
    totals = Counter[str]()
    for line in show(*batches, clock=count().__next__):
        word, *rest = line.split()
        totals[word] += int(rest[0][1:]) if rest else 1
    assert totals == Counter(" ".join(batches).split())
