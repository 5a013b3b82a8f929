"""Which promises each scenario can exercise, and the tables of docs/reference/grading.md that say so."""

import os
import re

import pytest

from tests.support.cli import ROOT
from votesync_cli.grading.grade.promises import PROMISES
from votesync_cli.grading.grade.scenarios import RAFT_BUGS, SCENARIOS, list_scenarios_testing, select_scenarios
from votesync_cli.grading.grade.setup import GradeSetup

PAGE = ROOT / "docs/reference/grading.md"
USUAL = ("no-loss", "no-invention", "order", "real-time", "one-writer", "prefix")
GENERATED = re.compile(r"(<!-- generated from .*? -->\n)(.*?)(<!-- end of the generated tables -->)", re.DOTALL)


def describe_needs(scenario):
    needs = []
    if not scenario.is_playable(GradeSetup("node", protocol="text")):
        needs.append("JSON clients")
    if not scenario.is_playable(GradeSetup()):
        needs.append("a node of your own")
    return f" Needs {' and '.join(needs)}." if needs else ""


def describe_promises(scenario):
    more = [promise for promise in scenario.promises if promise not in USUAL]
    fewer = [promise for promise in USUAL if promise not in scenario.promises]
    return ", ".join(more) + (f". It tests none of {', '.join(fewer)}" if fewer else "")


def format_tables():
    lines = ["", f"A scenario tests {', '.join(USUAL)}, and the promises in its row.", ""]
    lines += ["| scenario | level | what happens | it also tests |", "| --- | --- | --- | --- |"]
    for name, scenario in SCENARIOS.items():
        what = scenario.summary + describe_needs(scenario)
        lines.append(f"| `{name}` | {scenario.level} | {what} | {describe_promises(scenario)} |")
    return "\n".join([*lines, "", ""])


def test_the_reference_has_every_scenario_with_its_level_and_promises():
    if os.environ.get("UPDATE_SNAPSHOTS"):
        PAGE.write_text(GENERATED.sub(lambda match: match[1] + format_tables() + match[3], PAGE.read_text("utf-8")), "utf-8")
    assert GENERATED.search(PAGE.read_text("utf-8"))[2] == format_tables(), "run this test with UPDATE_SNAPSHOTS=1"


@pytest.mark.parametrize(
    ("level", "untested"), [("calm", {"no-duplicate", "minority", "clocks", "recovery"}), ("rough", set()), (None, set())]
)
def test_only_the_calm_level_leaves_promises_untested(level, untested):
    tested = {promise for name in select_scenarios(level, None) for promise in SCENARIOS[name].promises}
    assert set(PROMISES) - tested == untested


def test_one_client_cannot_show_what_needs_two():
    assert SCENARIOS["one-client"].promises == ("answered", "no-loss", "no-invention", "prefix")


def test_duplicates_are_tested_where_clients_resend_or_a_fault_interrupts_them():
    names = set(list_scenarios_testing("no-duplicate"))
    assert {"retry", "twins", "dead-node", "old-entries"} <= names
    assert names.isdisjoint({"clocks", "late-node", "equal-times"})


@pytest.mark.parametrize("scenario", RAFT_BUGS)
def test_a_hint_names_the_same_bugs_of_raft_as_the_reference(scenario):
    assert re.search(rf"`{scenario}`.* \| {re.escape(RAFT_BUGS[scenario])}", PAGE.read_text("utf-8"))
