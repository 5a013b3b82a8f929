"""Labelled bars: no label touches another label or another bar, and none leaves the picture."""

from itertools import combinations

from hypothesis import given
from hypothesis import strategies as st

from votesync_cli.views.timeline.labels import LABEL_CHAR_WIDTH, LabelledBar, place_bars, place_bars_in_order

LEFT, RIGHT = 88, 380
POSITIONS = st.integers(LEFT, RIGHT - 16)
BARS = st.builds(
    lambda a, b, size: LabelledBar("", min(a, b), max(a, b), "x" * size, ""), POSITIONS, POSITIONS, st.integers(1, 60)
)


def measure(placed):
    label_end = placed.label_x + LABEL_CHAR_WIDTH * len(placed.bar.label)
    return min(placed.bar.left, placed.label_x), max(placed.bar.right, label_end)


@given(st.lists(BARS, max_size=12))
def test_each_bar_has_room_for_its_label_or_is_in_the_last_row(bars):
    placed = place_bars(bars, LEFT, RIGHT, max_rows=5)
    assert [each.bar[1:3] for each in placed] == [bar[1:3] for bar in bars]
    assert all(bool(each.bar.label) == (each.row < 5) for each in placed)
    labelled = [each for each in placed if each.bar.label]
    assert all(measure(each)[0] >= LEFT and measure(each)[1] <= RIGHT for each in labelled)
    for first, second in combinations(labelled, 2):
        (_, end), (start, _) = sorted((measure(first), measure(second)))
        assert first.row != second.row or end <= start


@given(st.lists(BARS, min_size=1, max_size=12), st.integers(1, 4))
def test_the_longest_bar_always_has_its_label(bars, max_rows):
    placed = place_bars(bars, LEFT, RIGHT, max_rows)
    assert max(placed, key=lambda each: each.bar.right - each.bar.left).bar.label


def test_bars_in_order_descend_by_time_and_then_begin_again_at_the_top():
    bars = [LabelledBar("fault", LEFT + 40 * number, LEFT + 40 * number + 20, str(number), "") for number in (3, 0, 4, 1, 2)]
    for max_rows, rows in (5, [0, 1, 2, 3, 4]), (4, [0, 1, 0, 1, 0]):
        placed = place_bars_in_order(bars, LEFT, RIGHT, max_rows)
        assert {int(each.bar.label): each.row for each in placed} == dict(enumerate(rows))
