"""The score card over all runs, as a page, as JSON and as JUnit's XML; and the table of scenarios behind it."""

from xml.etree import ElementTree as Xml

import pytest

from votesync_cli.chaos.fault_words import parse_fault
from votesync_cli.lab.grade.card import Card, Played
from votesync_cli.lab.grade.judge import Grade, PromiseGrade
from votesync_cli.lab.grade.promises import DOUBLE, LOSS, MINORITY, PROMISES
from votesync_cli.lab.grade.scenarios import LEVELS, MANNERS, SCENARIOS, SEATS, scenarios_up_to
from votesync_cli.lab.grade.story import FailureStory
from votesync_cli.views.page import text

LOST = FailureStory("message 1 of client c0 is gone", (("sent", "message 1 <&>"),))


def played(scenario, seed, **grades):
    by_promise = {promise: grades.get(promise.replace("-", "_"), Grade.UNTRIED) for promise in PROMISES}
    return Played(
        scenario, seed, tuple(PromiseGrade(p, g, LOST if g is Grade.BROKEN else None) for p, g in by_promise.items()), 1.5
    )


CARD = Card(
    "python my node.py",
    (
        played("restart", 1, no_loss=Grade.BROKEN, minority=Grade.KEPT),
        played("one-client", 1, no_loss=Grade.KEPT),
        played("dead-node", 2, no_loss=Grade.BROKEN),
    ),
)


def test_a_promise_is_broken_if_one_run_breaks_it_and_kept_only_if_one_run_tried_it():
    grades = {row.promise: row.grade for row in CARD.rows}
    assert (grades[LOSS], grades[MINORITY], grades[DOUBLE]) == (Grade.BROKEN, Grade.KEPT, Grade.UNTRIED)
    assert CARD.exit_code == 1
    assert Card(None, (played("restart", 1, minority=Grade.KEPT),)).exit_code == 0
    assert Card(None, (played("restart", 1),)).exit_code == 3


def test_the_page_shows_the_simplest_scenario_that_breaks_a_promise_and_how_to_repeat_it():
    page = text(CARD.page)
    assert page.count("message 1 of client c0 is gone") == 1
    assert "votesync grade 'python my node.py' --scenario dead-node --seed 2" in page
    assert page.splitlines()[-1] == "`python my node.py` keeps 1 promise and breaks 1; 9 not exercised (3 runs)."


def test_json_has_a_line_for_each_run_and_promise_and_ends_with_the_sum():
    rows = list(CARD.to_json())
    assert len(rows) == 3 * len(PROMISES) + len(PROMISES) + 1
    assert {"scenario": "restart", "seed": 1, "promise": LOSS, "grade": "broken", "counterexample": LOST.to_json()} in rows
    assert rows[-1]["exit_code"] == 1


def test_junit_has_a_test_for_each_promise_and_scenario():
    root = Xml.fromstring(CARD.junit())
    assert len(root.findall("testsuite/testcase")) == 3 * len(PROMISES)
    assert [case.get("name") for case in root.findall(f"testsuite/testcase[@classname='{LOSS}'][failure]")] == [
        "restart",
        "dead-node",
    ]
    suite = next(suite for suite in root if suite.get("name") == "What was answered stands in the file")
    assert (suite.get("tests"), suite.get("failures"), suite.get("skipped")) == ("3", "2", "0")
    assert "message 1 <&>" in (suite.findtext("testcase/failure") or "")


@pytest.mark.parametrize("name", SCENARIOS)
def test_the_faults_of_a_scenario_are_words_of_the_command_line(name):
    scenario = SCENARIOS[name]
    assert scenario.summary.endswith(".")
    for phase in (phase for seed in range(1, scenario.seeds + 1) for phase in scenario.seated(seed)):
        assert phase.manner in MANNERS
        assert phase.proves in {"", *PROMISES}
        for verb, *words in map(str.split, phase.faults):
            if verb not in {"kill", "start", "pause", "unpause", "heal", "fill-disk"}:
                parse_fault([verb, *words], range(len(SEATS)), lambda _: [])


def test_each_node_is_the_victim_of_one_seed():
    victims = {phase.faults for seed in (1, 2, 3) for phase in SCENARIOS["dead-node"].seated(seed)[:1]}
    assert victims == {("kill 0",), ("kill 1",), ("kill 2",)}


def test_a_level_includes_those_below_it():
    calm, rough, cruel = (list(scenarios_up_to(level)) for level in LEVELS)
    assert len(calm) < len(rough) < len(cruel) == len(SCENARIOS)
    assert list(scenarios_up_to(None)) == cruel
