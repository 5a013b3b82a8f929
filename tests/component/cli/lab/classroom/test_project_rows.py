"""examples/check_projects.py gives `no-mistake` only with evidence that the run was complete."""

import runpy

import pytest

from tests.support.cli import ROOT

SCRIPT = runpy.run_path(str(ROOT / "examples/check_projects.py"))
FINISHED = [SCRIPT["Service"]("client", exit_code=0)]
CRASHED = [SCRIPT["Service"]("client", exit_code=1)]
RUNNING = [SCRIPT["Service"]("client", exit_code=None)]


def decide(clients, *, required, written=30, verify="no-mistake", so_far="no-mistake"):
    summary = {"outcome": verify, "outcome_so_far": so_far, "blocks": written, "outcome_sentence": "", "sentence_so_far": ""}
    return SCRIPT["decide_outcome"](summary, clients, required)[0]


def decide_under_pauses(*, required=30, not_checked_when_calm=(), **fields):
    """Return the cell for a run of `chaos` that differs from a passed one in these fields of its JSON."""
    passed = {"outcome": "no-mistake", "messages": 30, "under_load": 5, "finished": False, "not_checked": [], "explanation": []}
    return SCRIPT["decide_paused_outcome"](passed | fields, {"not_checked": not_checked_when_calm}, required)[0]


@pytest.mark.parametrize(
    ("clients", "outcome"),
    [
        pytest.param(FINISHED, "no-mistake", id="the client has finished"),
        pytest.param(RUNNING, "not-finished", id="a client that the script has started still waits"),
        pytest.param(CRASHED, "not-finished", id="a client that the script has started has crashed"),
        pytest.param([], "completion-unknown", id="the clients mount shared_data and count as nodes"),
    ],
)
def test_without_a_required_number_only_finished_clients_show_a_complete_run(clients, outcome):
    assert decide(clients, required=None) == outcome


def test_clients_that_never_exit_cost_nothing_with_the_required_messages():
    assert decide(RUNNING, required=30, written=30, verify="not-finished") == "no-mistake"


def test_clients_that_never_exit_do_not_hide_a_message_that_was_written_twice():
    assert decide(RUNNING, required=30, written=31, verify="not-finished", so_far="possible-mistake") == "possible-mistake"


def test_a_project_with_too_few_messages_has_not_finished_although_its_clients_have():
    assert decide(FINISHED, required=30, written=29) == "not-finished"


def test_a_broken_rule_counts_even_with_too_few_messages():
    assert decide(RUNNING, required=30, written=6, verify="mistake", so_far="mistake") == "mistake"


@pytest.mark.parametrize(
    ("written", "tested_pauses", "outcome"),
    [
        pytest.param(30, 5, "no-mistake", id="the clients are done and stay"),
        pytest.param(27, 5, "not-finished", id="the nodes hang after a pause"),
        pytest.param(30, 0, "not-tested", id="the clients were done before the first pause"),
    ],
)
def test_a_file_that_stops_under_pauses_passes_with_the_required_messages_and_a_tested_pause(written, tested_pauses, outcome):
    assert decide_under_pauses(outcome="not-finished", required=30, messages=written, under_load=tested_pauses) == outcome


def test_a_run_that_was_mostly_over_before_the_pauses_is_no_pass():
    assert decide_under_pauses(required=150, messages=150, written=30) == "not-tested"


def test_clients_that_give_up_under_pauses_have_not_finished():
    assert decide_under_pauses(required=30, messages=27, finished=True) == "not-finished"


def test_numbers_that_repeat_only_under_pauses_are_a_possible_mistake():
    assert decide_under_pauses(not_checked=["session-order"]) == "possible-mistake"


def test_clients_that_do_not_count_in_a_calm_run_need_not_count_under_pauses():
    assert decide_under_pauses(not_checked=["session-order"], not_checked_when_calm=["session-order"]) == "no-mistake"
