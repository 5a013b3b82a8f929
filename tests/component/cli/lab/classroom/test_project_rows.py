"""examples/check_projects.py gives `no-mistake` only with evidence that the run was complete, and one verdict on both runs."""

import runpy
import sys
from threading import Event

import pytest

from tests.support.cli import ROOT
from votesync_cli.verify.run_facts import ChaosFacts, FileFacts, RunFacts, RunState

SCRIPT = runpy.run_path(str(ROOT / "examples/check_projects.py"))
Result = SCRIPT["Result"]
FINISHED = [SCRIPT["Service"]("client", exit_code=0)]
CRASHED = [SCRIPT["Service"]("client", exit_code=1)]
RUNNING = [SCRIPT["Service"]("client", exit_code=None)]
SORTED_FILE = FileFacts(
    size=3000,
    messages=30,
    rounds=10,
    senders=3,
    by_client={},
    broken_rules={},
    has_open_round=False,
    is_partly_checked=False,
    problems=(),
    untested_order="",
    has_compared=True,
    is_lossless=False,
    has_uneven_numbers=False,
)
TESTED = ChaosFacts("writing", tested=5, clients=3, written=30, minimum=10)
PASSED = Result("no-mistake", "No mistake found.", 30)


def build_row(chaos=None, **changes):
    facts = RunFacts(SORTED_FILE._replace(**changes), RunState(), chaos)
    notes = ["The run is not over."]
    return {
        "facts": facts.to_json(),
        "blocks": facts.file.messages,
        "older_lines": "",
        "signs": [],
        "causes": [],
        "notes": notes,
    }


def summarize(clients, *, required, **changes):
    return SCRIPT["summarize_calm_run"]([build_row(**changes)], required, clients, ["client"])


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
    assert summarize(clients, required=None).outcome == outcome


def test_clients_that_never_exit_cost_nothing_with_the_required_messages():
    feedback = SCRIPT["format_feedback"](summarize(RUNNING, required=30))
    assert feedback.splitlines() == [
        "Outcome: no-mistake",
        "No mistake found.",
        "Starts and runs? Yes: nothing has crashed.",
        "Every message, once? Yes: 30 messages, as expected.",
        "One writer at a time? Not tested: two writers show only in the test with slow nodes.",
        "Earliest time first? Yes: 10 rounds are sorted by timestamp.",
        "Assignment's format? Yes: the file has only messages and separators.",
    ]


def test_a_hang_is_named_first_although_votesync_does_not_know_the_client():
    rows = [build_row(messages=12, is_numbered=True, format_differences=["line 3: an empty line"])]
    run = SCRIPT["summarize_calm_run"](rows, 30, RUNNING, ["client"], idle_seconds=20)
    assert SCRIPT["format_feedback"](run).splitlines()[2].startswith("Starts and runs? No: the run hangs")


def test_the_table_has_the_answer_of_the_run_that_says_more(tmp_path):
    calm = summarize(FINISHED, required=30)
    conclusion = SCRIPT["judge_row"](build_row(TESTED._replace(two_writers="b opened the file too")), 30)
    slow = Result(conclusion.outcome, conclusion.sentence, answers=conclusion.answers)
    cells = SCRIPT["write_feedback"](tmp_path, calm, slow)
    assert [cells[column] for column in SCRIPT["COLUMNS"][5:]] == ["yes", "yes", "probably not", "yes", "yes"]
    third_line = (tmp_path / "feedback.txt").read_text("utf-8").splitlines()[2]
    assert third_line.startswith("One writer at a time? Probably not: with slow nodes, b opened the file too.")


def test_clients_that_never_exit_do_not_hide_a_message_that_was_written_twice():
    run = summarize(RUNNING, required=30, messages=31, problems=["a message is there twice"])
    assert run.outcome == "possible-mistake"
    assert "not over" not in SCRIPT["format_feedback"](run)


def test_a_project_with_too_few_messages_has_not_finished_although_its_clients_have():
    assert summarize(FINISHED, required=30, messages=29).outcome == "not-finished"


def test_a_broken_rule_counts_even_with_too_few_messages():
    assert summarize(RUNNING, required=30, messages=6, broken_rules={"order": "a round is not sorted"}).outcome == "mistake"


@pytest.mark.parametrize(
    ("messages", "changes", "outcome"),
    [
        pytest.param(30, {"ending": "stalled"}, "no-mistake", id="the clients are done and stay"),
        pytest.param(27, {"ending": "stalled"}, "not-finished", id="the nodes hang after a pause"),
        pytest.param(27, {"ending": "finished"}, "not-finished", id="the clients give up"),
        pytest.param(27, {}, "no-mistake", id="the test ends before the clients do"),
        pytest.param(30, {"ending": "stalled", "tested": 0}, "not-tested", id="the clients were done before the first pause"),
        pytest.param(30, {"written": 6}, "not-tested", id="the run was mostly over before the pauses"),
    ],
)
def test_the_second_run_is_judged_with_the_required_messages(messages, changes, outcome):
    assert SCRIPT["judge_row"](build_row(TESTED._replace(**changes), messages=messages), 30).outcome == outcome


@pytest.mark.parametrize(
    ("is_uneven_when_calm", "outcome"),
    [pytest.param(False, "possible-mistake", id="the clients count"), pytest.param(True, "no-mistake", id="they never do")],
)
def test_numbers_that_repeat_only_with_slow_nodes_are_a_possible_mistake(is_uneven_when_calm, outcome):
    calm = build_row(has_uneven_numbers=is_uneven_when_calm)
    assert SCRIPT["judge_row"](build_row(TESTED, has_uneven_numbers=True), 30, calm=calm).outcome == outcome


@pytest.mark.parametrize(
    ("second", "headline", "mentions_pass"),
    [
        ("mistake", "mistake (with slow nodes)", False),
        ("possible-mistake", "possible-mistake (with slow nodes)", False),
        ("not-finished", "not-finished (with slow nodes)", False),
        ("not-tested", "no-mistake (with slow nodes: not-tested)", True),
        ("not graded", "no-mistake (with slow nodes: not graded)", True),
        ("no-mistake", "no-mistake", True),
    ],
)
def test_the_feedback_the_notes_and_the_console_give_one_verdict(tmp_path, second, headline, mentions_pass):
    cells = SCRIPT["write_feedback"](tmp_path, PASSED, Result(second, "The second sentence."))
    feedback = (tmp_path / "feedback.txt").read_text("utf-8")
    assert (cells["outcome"], cells["under_pauses"]) == ("no-mistake", second)
    assert cells["headline"] == headline
    assert feedback.startswith(f"Outcome: {headline}\n")
    for text in feedback, cells["notes"]:
        assert "The second sentence." in text
        assert ("No mistake found" in text) == mentions_pass


@pytest.mark.parametrize(("messages", "outcome"), [(30, "no-mistake"), (27, "not-finished")])
def test_without_a_required_number_a_file_that_stops_is_compared_with_the_calm_run(messages, outcome):
    row = build_row(TESTED._replace(ending="stalled"), messages=messages)
    assert SCRIPT["judge_row"](row, None, calm=build_row(messages=30)).outcome == outcome


def test_the_feedback_quotes_the_cause_and_not_what_follows_from_it():
    rows = [{"rule": rule, "counterexample": {"what": rule, "places": []}} for rule in ("order", "complete")]
    totals = build_row() | {"causes": [{"cause": "complete"}]}
    assert SCRIPT["list_details"]([*rows, totals], "mistake")[0] == "The first case: complete."


def test_the_feedback_quotes_the_mistake_and_not_an_earlier_difference_in_the_format():
    rows = [{"rule": rule, "counterexample": {"what": rule, "places": []}} for rule in ("framing", "order")]
    totals = build_row(broken_rules={"order": "unsorted"}) | {"causes": [{"cause": "framing"}, {"cause": "order"}]}
    assert SCRIPT["list_details"]([*rows, totals], "mistake")[0] == "The first case: order."


def test_a_long_error_keeps_its_beginning_and_its_end_within_30_lines():
    error = "\n".join(["The build has failed.", *["step " * 50] * 40, "No such package."])
    lines = SCRIPT["format_feedback"](Result("does-not-build", error, commands="votesync up --fresh")).splitlines()
    assert len(lines) == 30
    assert {"The build has failed.", "No such package.", "  votesync up --fresh"} <= set(lines)


@pytest.mark.parametrize(("of_teacher", "image"), [("", "python:3.12-slim"), ("teachers", "teachers")])
def test_a_submission_does_not_choose_the_image_that_holds_the_lease(tmp_path, monkeypatch, of_teacher, image):
    monkeypatch.setenv("VOTESYNC_BASE_IMAGE", of_teacher)
    if not of_teacher:
        monkeypatch.delenv("VOTESYNC_BASE_IMAGE")
    (tmp_path / ".env").write_text("VOTESYNC_BASE_IMAGE=students\n", "utf-8")
    project = SCRIPT["Project"](tmp_path, "class", Event(), [])
    program = (
        "from votesync_cli.cluster.engines.context import read_project; from votesync_cli.global_options import GlobalOptions;"
        "print(read_project(GlobalOptions()).python_image)"
    )
    node = "{image: any, volumes: ['./shared_data:/shared']}"
    (tmp_path / "compose.yml").write_text(f"services: {{a: {node}, b: {node}}}", "utf-8")
    assert project.run([sys.executable, "-c", program], "").stdout.strip() == image
