"""examples/check_projects.py gives `no-mistake` only with evidence that the run was complete, and one verdict on both runs."""

import json
import re
import runpy
import subprocess
import sys
from threading import Event

import pytest

from tests.support.cli import ROOT, votesync
from votesync_cli.verify.run_facts import ChaosFacts, FileFacts, IdleNode, RunFacts, RunState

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
LOCKED = TESTED._replace(delays_writes=True, required_delays=3, tested_writes=9, tested_writers=3)
ANSWER_COLUMNS = SCRIPT["COLUMNS"][5:]


def build_row(chaos=None, idle_nodes=(), **changes):
    facts = RunFacts(SORTED_FILE._replace(**changes), RunState(idle_nodes=idle_nodes), chaos)
    notes = ["The run is not over."]
    return {
        "facts": facts.to_json(),
        "blocks": facts.file.messages,
        "older_lines": "",
        "signs": [],
        "causes": [],
        "notes": notes,
    }


def summarize(clients, *, required, reached_limit=0, **changes):
    return SCRIPT["summarize_calm_run"]([build_row(**changes)], required, clients, ["client"], reached_limit=reached_limit)


def summarize_slow(chaos=LOCKED, **changes):
    row = build_row(chaos, **changes) | {"messages": 30, "violation": []}
    return SCRIPT["summarize_slow_run"](row, 30, build_row(), "votesync chaos", 45)


def write_feedback(directory, calm, slow=None):
    """Return the cells of the table, and the text of feedback.txt."""
    cells = SCRIPT["write_feedback"](directory, calm, slow)
    return cells, (directory / "feedback.txt").read_text("utf-8")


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
    slow = Result(conclusion.outcome, answers=conclusion.answers)
    cells = SCRIPT["write_feedback"](tmp_path, calm, slow)
    assert [cells[column] for column in ANSWER_COLUMNS] == ["yes", "yes", "probably not", "yes", "yes"]
    third_line = (tmp_path / "feedback.txt").read_text("utf-8").splitlines()[2]
    assert third_line.startswith("One writer at a time? Probably not: with slow nodes, b opened the file too.")


def test_the_feedback_says_why_the_second_run_has_another_outcome(tmp_path):
    calm = summarize(CRASHED, required=30)
    crash = calm.answers[0]._replace(evidence="node3 crashed")
    _, feedback = write_feedback(tmp_path, calm, Result("mistake", answers=[crash, *calm.answers[1:]]))
    assert feedback.startswith("Outcome: not-finished (with slow nodes: mistake)")
    assert "With slow nodes, node3 crashed." in feedback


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
    ("slow", "headline", "mentions_pass"),
    [
        (summarize_slow(broken_rules={"order": "a round is not sorted"}), "mistake (with slow nodes)", False),
        (summarize_slow(problems=["a message is there twice"]), "possible-mistake (with slow nodes)", False),
        (summarize_slow(LOCKED._replace(ending="stalled"), messages=27), "not-finished (with slow nodes)", False),
        (summarize_slow(LOCKED._replace(tested=1, tested_writes=1)), "no-mistake (with slow nodes: not-tested)", True),
        (Result("not graded", "Docker has stopped."), "no-mistake (with slow nodes: not graded)", True),
        (summarize_slow(), "no-mistake", True),
    ],
)
def test_the_feedback_the_notes_and_the_console_give_one_verdict(tmp_path, slow, headline, mentions_pass):
    cells, feedback = write_feedback(tmp_path, summarize(FINISHED, required=30), slow)
    assert (cells["outcome"], cells["under_pauses"]) == ("no-mistake", slow.outcome)
    assert cells["headline"] == headline
    assert feedback.startswith(f"Outcome: {headline}\n")
    assert slow.error in cells["notes"]
    for text in feedback, cells["notes"]:
        assert ("No mistake found" in text) == mentions_pass


@pytest.mark.parametrize(
    ("clients", "changes"),
    [
        pytest.param(RUNNING, {}, id="the clients still send"),
        pytest.param(FINISHED, {}, id="the nodes answer first and write later"),
        pytest.param([], {"has_open_round": True}, id="the limit falls within a round, and no client is known"),
    ],
)
def test_the_time_limit_blames_nobody_and_is_named(tmp_path, clients, changes):
    calm = summarize(clients, required=30, reached_limit=120, messages=12, is_numbered=True, **changes)
    cells, feedback = write_feedback(tmp_path, calm, summarize_slow(messages=9, is_numbered=True))
    assert [cells[column] for column in ANSWER_COLUMNS] == ["not tested", "not tested", "yes", "yes", "yes"]
    assert cells["outcome"] == "not-finished"
    assert "Not tested: the run was stopped at the time limit of 120 seconds with 12 of the 30 messages." in feedback
    assert "raise --seconds" in cells["notes"]
    assert "--" not in feedback


@pytest.mark.parametrize(
    ("clients", "changes", "column", "answer"),
    [
        pytest.param(CRASHED, {}, "keeps_running", "no", id="a client has crashed"),
        pytest.param(RUNNING, {"broken_rules": {"order": "unsorted"}}, "earliest_first", "no", id="a round is not sorted"),
        pytest.param(RUNNING, {"problems": ["one is there twice"]}, "every_message", "probably not", id="a message repeats"),
    ],
)
def test_the_time_limit_hides_no_mistake(tmp_path, clients, changes, column, answer):
    cells, feedback = write_feedback(tmp_path, summarize(clients, required=30, reached_limit=120, messages=12, **changes))
    assert cells[column] == answer
    assert "No mistake found" not in feedback


def test_a_correct_lock_is_credited_although_messages_are_missing(tmp_path):
    cells, feedback = write_feedback(tmp_path, summarize(FINISHED, required=30, messages=29), summarize_slow())
    assert (cells["every_message"], cells["one_writer"]) == ("no", "yes")
    assert cells["headline"] == "not-finished (with slow nodes: no-mistake)"
    assert "has found nothing either" not in feedback


def test_the_feedback_has_the_failures_of_both_runs_and_both_commands(tmp_path):
    calm = summarize(FINISHED, required=30, broken_rules={"order": "a round is not sorted"})
    slow = summarize_slow(LOCKED._replace(two_writers="b wrote too"))
    _, feedback = write_feedback(tmp_path, calm._replace(details=["Line 3."], commands=["votesync verify"]), slow)
    assert "Earliest time first? No: a round is not sorted." in feedback
    assert "One writer at a time? Probably not: with slow nodes, b wrote too." in feedback
    assert "In the run without delays:\nLine 3.\nIn the test with slow nodes:\n" in feedback
    assert "has passed" not in feedback
    assert feedback.endswith("  votesync verify\n  votesync chaos\n")


@pytest.mark.parametrize(
    "chaos",
    [
        pytest.param(LOCKED._replace(gaps=["The test ended early. To get the rest, raise --for."]), id="a pass with a gap"),
        pytest.param(LOCKED._replace(tested=2), id="the test was too short"),
        pytest.param(LOCKED._replace(tested=0, tested_writes=0, ending="finished"), id="the clients were too quick"),
    ],
)
def test_neither_the_student_nor_the_teacher_is_told_to_change_an_option_of_chaos(tmp_path, chaos):
    cells, feedback = write_feedback(tmp_path, summarize(FINISHED, required=30), summarize_slow(chaos))
    assert "--" not in feedback
    assert re.findall(r"--\w+", cells["notes"]) == (["--pauses"] if chaos.ending == "writing" else [])


@pytest.mark.parametrize(
    "chaos",
    [
        pytest.param(LOCKED._replace(gaps=["The test ended early. To get those too, let the clients send more."]), id="a gap"),
        pytest.param(LOCKED._replace(ending="finished", written=6), id="too few messages"),
        pytest.param(LOCKED._replace(ending="finished", tested=1, tested_writes=1), id="too few delays"),
    ],
)
def test_the_student_is_not_told_to_send_more_than_the_handout_asks(tmp_path, chaos):
    _, feedback = write_feedback(tmp_path, summarize(FINISHED, required=30), summarize_slow(chaos))
    assert "send" not in feedback


def test_the_feedback_names_no_rule_of_verify(tmp_path):
    messages = "".join(f"Container 0\nMensagem: client 0 time: {n} - message: {n}\n{'#' * 56}\n" for n in (1, 2, 4, 5, 6, 7))
    (tmp_path / "output.txt").write_text(messages, "utf-8")
    printed = votesync(tmp_path, "verify", "output.txt", "--json").stdout
    assert "breaks no-loss" in printed
    run = SCRIPT["summarize_calm_run"](list(map(json.loads, printed.splitlines())), 7, [], [])
    feedback = " ".join(write_feedback(tmp_path, run)[1].split())
    assert "If the clients count their messages, that is a mistake." in feedback
    assert "no-loss" not in feedback


@pytest.mark.parametrize("is_calm", [True, False], ids=["without delays", "with slow nodes"])
def test_a_hang_behind_finished_clients_shows_the_last_line_of_each_node(tmp_path, is_calm):
    hang = {"messages": 12, "idle_nodes": [IdleNode("a", "waiting for b"), IdleNode("b")]}
    calm = summarize(FINISHED, required=30, **(hang if is_calm else {}))
    _, feedback = write_feedback(tmp_path, calm, summarize_slow(LOCKED._replace(ending="finished"), **hang))
    assert feedback.count("has printed:\n  a | waiting for b\n  b | (nothing)\n") == 1


def test_the_feedback_guesses_no_hang_beside_a_traceback(tmp_path):
    dead = IdleNode("a", "KeyError: 1", ["Traceback", "KeyError: 1"], error_at=2.0)
    _, feedback = write_feedback(tmp_path, summarize(FINISHED, required=30, messages=12, is_numbered=True, idle_nodes=[dead]))
    assert "KeyError: 1" in feedback
    assert "hung" not in feedback


@pytest.mark.parametrize(
    ("changes", "heading"),
    [
        ({"format_differences": ["line 3 is empty"]}, "Only the format differs."),
        ({"untested_order": "all times are equal"}, "No mistake found."),
    ],
)
def test_the_heading_follows_from_the_answers_of_both_runs(tmp_path, changes, heading):
    cells, feedback = write_feedback(tmp_path, summarize(FINISHED, required=30, **changes), summarize_slow())
    assert feedback.splitlines()[1] == heading
    assert cells["notes"].startswith(heading)


@pytest.mark.parametrize("messages", [0, 12], ids=["no message is recognized", "some are"])
def test_a_file_in_another_format_is_counted_in_lines_as_in_its_answer(tmp_path, messages):
    cells, feedback = write_feedback(tmp_path, summarize(FINISHED, required=30, messages=messages, unread_lines=36))
    assert cells["messages"] == 36
    assert "Not tested: 36 lines" in feedback


def test_a_wrong_format_is_shown_the_right_one(tmp_path):
    _, feedback = write_feedback(tmp_path, summarize(FINISHED, required=30, format_differences=["line 3 is empty"]))
    example = "Mensagem: client 2 time: 1797553545915993 - message: 1"
    assert feedback.splitlines()[2] == "Assignment's format? No: line 3 is empty."
    assert example in feedback
    assert example in (ROOT / "docs/guides/teaching.md").read_text("utf-8")


def test_the_feedback_has_the_output_of_a_failed_build_as_text(tmp_path):
    stderr = "Step 2/2: RUN make\n  build | \x1b[31merror\x1b[0m: no `;`\x1b[2J\nvotesync: The build failed.\nSee above.\n"
    error = SCRIPT["quote_error"](subprocess.CompletedProcess([], 4, "", stderr))
    _, feedback = write_feedback(tmp_path, SCRIPT["describe_failed_start"]("does-not-build", "it does not build", error))
    assert feedback.splitlines() == [
        "Outcome: does-not-build",
        "Starts and runs? No: it does not build.",
        r"  build | error: no `;`\x1b[2J",
        "The build failed.",
        "See above.",
        "The other questions were not tested, because there was no run.",
    ]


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
    lines = SCRIPT["format_feedback"](Result("does-not-build", error, commands=["votesync up --fresh"])).splitlines()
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
