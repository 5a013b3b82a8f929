"""`order` for each author of a file: times as people write them, ties, and files without the usual separator."""

from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.verify_builders import failed_rules, report, verdicts, write_output
from votesync_cli.cluster.project.node_kinds import HAND_WRITTEN, LINKED
from votesync_cli.verify.result.run_facts import summarize_file
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.views.page import render_page_text

END = "#" * 56
BUILT_IN = {}
USER = {"node_kind": HAND_WRITTEN}
ALONE = {"is_bare": True}
AUTHORS = [pytest.param(USER, id="the user's nodes"), pytest.param(ALONE, id="a file alone")]


def make_file(*items):
    """Return a file with a message for each (node, time), and a line for each text."""
    message = "Container {0} \nMensagem: client {0} time: {1} - message: x"
    return "".join(f"{item if isinstance(item, str) else message.format(*item)}\n" for item in items).encode()


def judge(directory, evidence, *items):
    return verdicts(directory, make_file(*items), **evidence)["order"].status


@st.composite
def clocks(draw):
    """Draw a strategy for the times that one clock prints. They are close together, so that ties are common."""
    start = draw(st.sampled_from([8, 999_998, *(1_800_000_000 * 1000**power for power in range(4))]))
    decimals = draw(st.sampled_from([[""], [".125", ".500", ".875"], ["", ".0", ".09", ".1", ".10", ".5", ".500000001"]]))
    return st.builds(lambda step, fraction: f"{start + step}{fraction}", st.integers(0, 2), st.sampled_from(decimals))


def by_value(message):
    return Fraction(message[1])


def as_built_in(message):
    return int(message[1].split(".")[0]), message[0]


@st.composite
def runs(draw):
    """Draw rounds of (node, time), which are sorted by value, as the built-in node does it, or not at all."""
    message = st.tuples(st.sampled_from([0, 1, 2, 10]), draw(clocks()))
    rounds = draw(st.lists(st.lists(message, min_size=1, max_size=4), min_size=1, max_size=3))
    key = draw(st.sampled_from([by_value, as_built_in, lambda _: 0]))
    return [sorted(messages, key=key) for messages in rounds]


@given(runs())
def test_the_verdict_is_the_one_that_sorting_each_round_gives(tmp_path_factory, rounds):
    items = [item for messages in rounds for item in (*messages, END)]
    directory = tmp_path_factory.mktemp("order")
    of_user, of_built_in, alone = (judge(directory, evidence, *items) for evidence in (USER, BUILT_IN, ALONE))
    is_exact, is_built_in = (all(each == sorted(each, key=key) for each in rounds) for key in (by_value, as_built_in))
    has_whole_parts = all(each == sorted(each, key=lambda message: by_value(message) // 1) for each in rounds)
    assert of_user == ("PASS" if is_exact else "FAIL")
    assert (alone == "PASS") == is_exact
    if is_built_in:
        assert of_built_in == "PASS"
        assert alone != "FAIL"
    if not has_whole_parts:
        assert (of_built_in, alone) == ("FAIL", "FAIL")


@pytest.mark.parametrize(
    ("first", "second", "of_user", "of_built_in", "alone"),
    [
        pytest.param((1, 5), (0, 5), "PASS", "FAIL", "PASS", id="the higher node wins a tie"),
        pytest.param((1, "5.50"), (0, "5.5"), "PASS", "FAIL", "PASS", id="a tie with other digits"),
        pytest.param((1, "5.09"), (0, "5.1"), "PASS", "PASS", "PASS", id="decimals of different lengths"),
        pytest.param((0, "5.9"), (1, "5.1"), "FAIL", "PASS", "NOT CHECKED", id="sorted by whole part and node"),
        pytest.param((1, "5.9"), (0, "5.1"), "FAIL", "FAIL", "FAIL", id="sorted in neither way"),
        pytest.param((0, 18 * 10**17 + 1), (1, 18 * 10**17), "FAIL", "FAIL", "FAIL", id="one nanosecond back"),
    ],
)
def test_a_pair_is_judged_by_the_rule_of_its_author(tmp_path, first, second, of_user, of_built_in, alone):
    assert judge(tmp_path, USER, first, second, END) == of_user
    assert judge(tmp_path, {"node_kind": LINKED}, first, second, END) == of_user
    assert judge(tmp_path, BUILT_IN, first, second, END) == of_built_in
    assert judge(tmp_path, ALONE, first, second, END) == alone
    assert judge(tmp_path, {"has_assumed_kind": True}, first, second, END) == alone


def test_a_file_alone_shows_the_first_pair_of_which_only_the_whole_parts_are_sorted(tmp_path):
    result = report(tmp_path, make_file((0, 1), END, (0, "5.9"), (1, "5.1"), END, (0, "6.9"), (1, "6.1"), END), **ALONE)
    text = render_page_text(result.page)
    assert result.exit_code == 0
    assert "Line 6 comes after line 4 in the same round, but has a smaller time." in text
    assert "time: 5.1 - message" in text
    assert "6.1" not in text
    assert "are in its order" not in text
    assert summarize_file(result).untested_order == "only the whole parts of the times are sorted"


@pytest.mark.parametrize("time", ["1.8E9", "1.8e+09", "1800000000,5", "-5", "1800000000.", "12:00:01", "9" * 20])
def test_a_time_in_another_form_is_neither_a_pass_nor_a_failure(tmp_path, time):
    assert judge(tmp_path, USER, (0, 7), (1, time), (2, 8), END) == "NOT CHECKED"


@pytest.mark.parametrize("evidence", AUTHORS)
@pytest.mark.parametrize("between", [[], [""], ["end of the round"]], ids=["nothing", "an empty line", "words"])
@pytest.mark.parametrize("last_time", [1, 3], ids=["descending", "ascending"])
def test_a_file_without_a_separator_has_no_rounds_to_sort(tmp_path, evidence, between, last_time):
    rules = verdicts(tmp_path, make_file((0, 2), *between, (1, last_time)), **evidence)
    assert rules["order"].status == "NOT CHECKED"
    assert rules["order"].needs == "a separator, without which there are no rounds"
    assert rules["complete"].status == "FAIL"


def test_the_built_in_node_has_to_sort_its_first_round_before_it_ends(tmp_path):
    assert judge(tmp_path, BUILT_IN, (0, 2), (1, 1)) == "FAIL"


def test_a_first_round_of_the_user_that_still_grows_breaks_no_rule(tmp_path):
    start = make_file((0, 2), (1, 1))
    assert not check(write_output(tmp_path, start + make_file((2, 3))), Evidence(**USER), len(start)).failed


def test_an_open_round_after_a_separator_has_to_be_sorted(tmp_path):
    assert judge(tmp_path, USER, (0, 1), END, (0, 3), (1, 2)) == "FAIL"


@pytest.mark.parametrize("evidence", AUTHORS)
@pytest.mark.parametrize("line", ["#" * 20, "-----", "~~~~~", "-=-=-=", "* * * *", "─────", "=== round ==="])
def test_a_separator_of_another_form_ends_a_round(tmp_path, evidence, line):
    rules = verdicts(tmp_path, make_file((0, 3), (1, 4), line, (0, 1), (1, 2), line), **evidence)
    assert failed_rules(rules) == {"framing"}
    assert rules["order"].status == "PASS"
    assert judge(tmp_path, evidence, (0, 4), (1, 3), line) == "FAIL"


@pytest.mark.parametrize("last_lines", [[END], ["-----", END]], ids=["between the messages", "after each message"])
def test_beside_real_separators_another_line_may_or_may_not_end_a_round(tmp_path, last_lines):
    assert judge(tmp_path, USER, (0, 2), "-----", (1, 1), *last_lines) == "NOT CHECKED"


def test_an_empty_line_after_each_message_does_not_hide_an_unsorted_round(tmp_path):
    assert judge(tmp_path, USER, (0, 2), "", (1, 1), "", END) == "FAIL"
