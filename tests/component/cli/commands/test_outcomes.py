"""What `verify` and `report` say that a run of the user's nodes has shown: on a terminal, in JSON and in a pipe."""

import html
import json
import os
import re
import time
from dataclasses import replace

import pytest

from tests.support.cli import votesync
from tests.support.memory_engine import MemoryContainers
from tests.support.printing_nodes import NODE, ROUNDS, TRACEBACK, start_project
from tests.support.stored_verdicts import store_failure, store_observations
from tests.support.verify_builders import blocks, file_of
from votesync_cli.cluster.deploy.fates import Entry
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.file_set import NoRoom
from votesync_cli.errors import BuildFailed, CommandFailed, UsageError
from votesync_cli.evidence.reading import networks
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.lives import append_entries
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.verify.decision import TITLES, read_answers
from votesync_cli.verify.finding import Code, Finding, Question
from votesync_cli.views.timeline.page import describe_verdict

CLIENT = "  client{0}: {{image: a, x-votesync: {{role: client}}}}\n"
COMPOSE = "services:\n" + "".join(line.format(number) for line in (NODE, CLIENT) for number in range(2))
ADVICE = "To test the current code, run `votesync up --fresh`."
GOOD = file_of(ROUNDS)
UNSORTED = file_of([ROUNDS[0][::-1]])
WITHOUT_VOTING = file_of([[row] for rows in ROUNDS for row in rows])
WITHOUT_SEPARATORS = GOOD.replace(b"#" * 56 + b"\n", b"")
LEADING_SEPARATORS = b"".join(b"#" * 56 + b"\n" + blocks(*rows) for rows in ROUNDS)
TITLED_ROUNDS = LEADING_SEPARATORS.replace(b"#" * 56, b"--- rodada ---").replace(b"time:", b"tempo:")
MIXED = re.sub(rb"(Mensagem.*\n)(Container.*\n)", rb"\2\1", GOOD, count=1)
OVERWRITTEN = file_of(ROUNDS[:2]) + blocks(ROUNDS[2][0]) + b"ssage: 3\n" + b"#" * 56 + b"\n"
RUNNING = {"client1": {"state": "running", "exit_code": None}}
EXITED = {name: {"state": "exited", "exit_code": 0} for name in ("node0", "node1")}
CRASHED = {"node1": {"state": "exited", "exit_code": 1}}


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """Nodes that `up` has started without a file, and whose clients have finished."""
    monkeypatch.setattr(networks, "SAMPLE_SECONDS", 0)
    engine = start_project(tmp_path, monkeypatch, COMPOSE)
    for client in engine.project.clients:
        engine.change(client.name, state="exited", exit_code=0)
    run = recorder.open_run(engine.project, engine.name, {}, recorder.RunStart(store.now(), 0))
    store.write_run(replace(run, containers={"node0": "first"}))
    record_start(engine, starts_clients=True)
    append_entries(run, [Entry("start", replace(each, state="running", exit_code=None)) for each in engine.services.values()])
    return engine


def record_start(lab, **fields):
    file = lab.project.output
    size = file.stat().st_size if file.exists() else 0
    recorder.record_starts(lab.project, [replace(Start.at(file, size), **fields)], has_emptied_file=False)


def roll_back(lab, text="votesync: node0 exited.\n"):
    """End the run, and leave what a later start leaves if it fails."""
    lab.remove_all()
    log = lab.project.paths.locate_rollback_log(lab.project.name)
    log.write_text(text, "utf-8")
    os.utime(log, (time.time() + 60,) * 2)


def show(lab, command="verify", code=0):
    return lab.run(command, "--no-color", code=code, is_terminal=True)


def read_totals(lab, code=0):
    done = votesync(lab.project.directory, "verify", "--json", code=code, quotes_errors=True)
    return json.loads(done.stdout.splitlines()[-1])


def write_all(lab, content):
    """Write the file, and name the number of its messages, which the run keeps."""
    lab.project.output.write_bytes(content)
    lab.run("verify", "--messages", str(content.count(b"Mensagem")))


def set_up_run(lab, content, states, seconds_since_write=100):
    if content is not None:
        lab.project.output.write_bytes(content)
        os.utime(lab.project.output, (time.time() - seconds_since_write,) * 2)
    for service, fields in states.items():
        lab.change(service, **fields)


RUNS = {
    "a correct solution": (GOOD, EXITED, 0, "passed", "6 messages, 3 from each of 2 clients, without a gap"),
    "its nodes stay up": (GOOD, {}, 3, "done-or-hangs", "votesync verify --messages 6"),
    "the clients always send 1": (re.sub(rb": \d\n", b": 1\n", GOOD), EXITED, 3, "no-evidence", "not consecutive"),
    "a lock writes each message alone": (WITHOUT_VOTING, EXITED, 0, "passed", "That is normal for a lock"),
    "all clients send one time": (file_of([[(0, "0", 7, "1"), (1, "1", 7, "1")]]), EXITED, 3, "no-evidence", "the same time"),
    "the messages are translated": (GOOD.replace(b"time:", b"tempo"), EXITED, 3, "no-evidence", "no message has the form"),
    "a client never exits": (GOOD, RUNNING, 3, "done-or-hangs", "votesync verify --messages 6"),
    "a deadlock within a round": (blocks(ROUNDS[0][0]), RUNNING, 1, "hang", "ends within a round"),
    "a node has crashed": (GOOD, CRASHED, 1, "crash", "node1 crashed"),
    "Docker has stopped a client": (GOOD, {"client0": {"exit_code": 143}}, 3, "killed", "other than votesync"),
    "the user has paused a node": (blocks(ROUNDS[0][0]), RUNNING | {"node1": {"state": "paused"}}, 3, "stopped", "node1 was"),
    "the nodes never flush": (b"", {}, 3, "empty-file", "the nodes have written nothing"),
    "a round is lost": (file_of(ROUNDS[::2]), {}, 3, "possible-loss", "messages may be missing"),
    "a round is not sorted": (UNSORTED, {}, 1, "broken-rule", "a round is not sorted by timestamp"),
    "no separators": (WITHOUT_SEPARATORS, {}, 1, "other-format", "the file has no rounds, so there is nothing to sort"),
    "empty lines": (GOOD.replace(b"#\n", b"#\n\n"), {}, 1, "other-format", "line 6: an empty line"),
    "a format of its own": (b"node 1 wrote 1\nnode 0 wrote 1\n", {}, 1, "other-format", "2 lines, but only messages"),
    "two nodes write at once": (MIXED, {}, 1, "broken-rule", "the lines of two messages are mixed"),
    "a message lacks its second line": (GOOD + b"Container 1 \n" + b"#" * 56 + b"\n", {}, 1, "broken-rule", "is broken"),
    "one message lacks its first line": (GOOD.replace(b"Container 1 \n", b"", 1), {}, 1, "broken-rule", "is broken"),
    "only the separators arrive": ((b"#" * 56 + b"\n") * 3, {}, 1, "broken-rule", "is broken"),
    "a title above the rounds": (b"Lab 3\n" + GOOD, {}, 1, "other-format", "line 1: not a message"),
    "a title above each round": (TITLED_ROUNDS, {}, 1, "other-format", "Earliest time first? not tested"),
    "separators begin the rounds": (LEADING_SEPARATORS, RUNNING, 1, "other-format", "a separator without a message before it"),
    "the last message is overwritten": (OVERWRITTEN, {}, 1, "other-format", "may have overwritten"),
    "one client's last message is lost": (file_of([*ROUNDS[:2], ROUNDS[2][:1]]), {}, 3, "done-or-hangs", "really sent fewer"),
    "the first round is lost": (file_of(ROUNDS[1:]), EXITED, 3, "no-evidence", "earlier ones may be missing"),
    "one node never writes": (file_of([rows[:1] for rows in ROUNDS]), {}, 3, "possible-loss", "messages of only 1"),
}


def simplify(text):
    """Return a text on one line and without its seconds, since a stall gets longer from one command to the next."""
    return re.sub(r"\d+s\b", "", " ".join(text.split()))


def read_reports(lab):
    """Return what `report` prints, and the texts of its Markdown and of its page."""
    said = lab.run("report", "--markdown", "run.md", "--html", "run.html")
    markdown, page = ((lab.project.directory / name).read_text("utf-8") for name in ("run.md", "run.html"))
    return said, re.sub(r"\\|\*\*|```", "", markdown), html.unescape(re.sub("<[^>]*>", " ", page.replace("</strong>", "")))


@pytest.mark.parametrize(("content", "states", "code", "reason", "words"), RUNS.values(), ids=RUNS)
def test_every_display_has_the_same_result_and_next_step(lab, content, states, code, reason, words):
    set_up_run(lab, content, states)
    totals = read_totals(lab, code)
    assert totals["reason"] == reason
    assert totals["verdict"] == {0: "PASS", 1: "FAIL", 3: "INCONCLUSIVE"}[code]
    ending = simplify(f"{totals['sentence']} {totals['next_step']}")
    piped = votesync(lab.project.directory, "verify", code=code).stdout
    for display in map(simplify, (show(lab, code=code), piped, show(lab, "report"))):
        assert words in display
        assert ADVICE not in display or reason in ("stopped", "killed") or "Fix that first." in display, (
            "starting over would give the same result"
        )
        assert ending in display
        for answer in read_answers(totals["answers"]):
            assert simplify(f"{TITLES[answer.question]} {answer.answer} {answer.evidence}") in display
    assert simplify(piped).endswith(ending)
    for report in read_reports(lab):
        assert ending in simplify(report)
    on_page = describe_verdict([totals])
    assert on_page["verdict"] == totals["verdict"]
    assert on_page["text"] == totals["sentence"]
    assert len(on_page["answers"]) == 5


def test_the_json_needs_nothing_from_stderr(lab):
    set_up_run(lab, GOOD, RUNNING | CRASHED)
    done = votesync(lab.project.directory, "verify", "--json", code=1)
    assert done.stderr == ""
    assert "exit code 1" in " ".join(json.loads(done.stdout.splitlines()[-1])["notes"])


def observe_two_writers(lab):
    """Store what the slow test keeps with a run in which it has seen two writers."""
    steps = [("0.10 s node0", "opened the file"), ("0.25 s node1", "wrote <b>`x`")]
    finding = Finding(
        Question.WRITERS, Code.TWO_WRITERS, "node1 wrote while node0 was held", steps, "The last steps of the two nodes were:"
    )
    store_observations(store.current_run(lab.project).path, finding)


def test_verify_and_the_report_show_the_last_steps_of_two_writers(lab):
    lab.project.output.write_bytes(GOOD)
    observe_two_writers(lab)
    for display in map(simplify, (show(lab, code=1), *read_reports(lab))):
        assert "FAIL: node1 wrote while node0 was held." in display
        steps = "The last steps of the two nodes were: 0.10 s node0 opened the file 0.25 s node1 wrote <b>"
        assert steps in display.replace(" | ", " ")
    assert "<b>`x`" not in (lab.project.directory / "run.html").read_text("utf-8")


def test_no_display_of_two_writers_says_that_they_were_not_checked(lab):
    lab.project.output.write_bytes(UNSORTED)
    observe_two_writers(lab)
    lab.printed["node0"] = [f"ENTER {time.time():.6f}", f"LEAVE {time.time():.6f}"]
    for display in show(lab, code=1), *read_reports(lab), json.dumps(read_totals(lab, 1)["notes"]):
        assert re.findall(r"(?i)(?:one-writer|exclusion was)\W*not checked|not checked: one-writer", display) == []


def test_separators_that_begin_the_rounds_are_named_as_the_cause_of_an_open_round(lab):
    set_up_run(lab, LEADING_SEPARATORS, RUNNING)
    assert "Write each one after its round" in show(lab, code=1)


def test_mixed_lines_are_not_taken_for_a_gap_in_a_clients_numbers(lab):
    set_up_run(lab, file_of(ROUNDS[:1]) + MIXED[: MIXED.index(b"#")] + file_of(ROUNDS[2:]), {})
    assert read_answers(read_totals(lab, 1)["answers"])[1].evidence.endswith("Others may be in the damaged lines")


def test_a_file_without_separators_fails_only_complete(lab):
    lab.project.output.write_bytes(file_of(ROUNDS[::-1]).replace(b"#" * 56 + b"\n", b""))
    assert read_totals(lab, 1)["failed"] == ["complete"]


@pytest.mark.parametrize(
    ("states", "code", "reason"),
    [
        pytest.param(RUNNING, 3, "possible-hang", id="a deadlock at once, or a late start"),
        pytest.param(CRASHED, 1, "crash", id="a crash at once"),
        pytest.param({}, 3, "empty-file", id="a wrong path"),
    ],
)
def test_a_run_without_a_file_has_a_result_too(lab, states, code, reason):
    set_up_run(lab, None, states)
    assert read_totals(lab, code)["reason"] == reason
    assert "nodes have written nothing to the file" in show(lab, code=code)
    assert read_totals(lab, code)["sentence"] in show(lab, "report")


def test_a_broken_rule_is_the_first_line_and_gets_no_advice_on_hangs(lab):
    set_up_run(lab, UNSORTED, RUNNING)
    said = show(lab, code=1)
    assert said.startswith("shared_data/output.txt violates order (2 messages in 1 round).")
    assert "FAIL: a round is not sorted by timestamp. Fix that first." in said
    assert "SERVICE" not in said
    assert "a round is not sorted by timestamp" in show(lab, "report")
    assert "deadlock" not in show(lab, "report")


def list_lines(lab, code=0):
    done = votesync(
        lab.project.directory, "verify", "--no-color", code=code, quotes_errors=True, is_terminal=True, COLUMNS="80"
    )
    return (done.stderr + done.stdout).splitlines()


def test_a_calm_run_without_a_mistake_leads_to_the_test_with_slow_nodes_also_after_down(lab):
    write_all(lab, GOOD)
    lines = [
        "QUESTION               ANSWER      EVIDENCE",
        "Starts and runs?       yes         2 clients finished",
        "Every message, once?   yes         6 messages, 3 from each of 2 clients, as",
        "                                   expected",
        "One writer at a time?  not tested  two writers show only in the test with slow",
        "                                   nodes",
        "Earliest time first?   yes         3 rounds are sorted by timestamp",
        "Assignment's format?   yes         the file has only messages and separators",
        "",
        "PASS: 6 messages; 4 answers are yes, and 1 could not be tested.",
        "The run was calm, so a wrong vote can pass by luck. Test with slow nodes:",
        "  votesync chaos --kinds slow --messages 6 --fresh",
    ]
    assert list_lines(lab) == lines
    lab.remove_all()
    assert list_lines(lab) == lines


def test_a_run_under_chaos_is_not_called_calm(lab):
    write_all(lab, GOOD)
    store.write_run(replace(store.current_run(lab.project), chaos=("seed-1",)))
    assert "calm" not in show(lab)


def test_a_lock_with_or_without_enter_lines_leads_to_the_test_with_slow_nodes(lab):
    write_all(lab, WITHOUT_VOTING)
    assert "Test with slow nodes" in show(lab)
    now = time.time()
    for turn in range(6):
        lab.printed.setdefault(f"node{turn % 2}", []).extend([f"ENTER {now + turn}", f"LEAVE {now + turn + 0.5}"])
    assert "Test with slow nodes" in show(lab)


def test_strict_needs_the_test_with_slow_nodes(lab):
    write_all(lab, GOOD)
    said = lab.run("verify", "--strict", code=3)
    assert "INCONCLUSIVE: two writers show only in the test with slow nodes" in said
    assert said.endswith(
        "votesync chaos --kinds slow --messages 6 --fresh Then check again: votesync verify --strict --messages 6"
    )


def test_idle_clients_pass_once_the_number_of_messages_is_known(lab):
    set_up_run(lab, GOOD, RUNNING)
    assert "Starts and runs? not tested the nodes wrote 6 messages, and then stopped" in show(lab, code=3)
    assert "FAIL: the run hangs" in lab.run("verify", "--messages", "8", code=1)
    said = lab.run("verify", "--messages", "6")
    assert "PASS: " in said
    assert "has not grown" not in said
    assert "deadlock" not in said
    assert said.endswith("votesync chaos --kinds slow --messages 6 --fresh")


def test_a_file_that_stops_after_a_node_was_killed_is_not_called_a_hang(lab):
    set_up_run(lab, blocks(ROUNDS[0][0]), RUNNING)
    append_entries(store.current_run(lab.project), [Entry("end", lab.services["node1"])])
    lab.end(1, 137)
    assert read_totals(lab, 3)["sentence"] == "INCONCLUSIVE: node1 was killed or stopped, and the file has stopped."


def test_a_file_that_still_grows_gets_no_word_of_a_hang(lab):
    set_up_run(lab, GOOD, RUNNING, seconds_since_write=-1000)  # in the future, so that it stays new on a busy machine
    assert re.findall("hang|deadlock|not grown|SERVICE", show(lab, code=3)) == []


def test_a_hang_after_an_error_shows_the_user_s_frames_instead_of_the_table(lab):
    set_up_run(lab, GOOD, RUNNING)
    frame = ['  File "/usr/lib/python3.12/threading.py", line 1075, in _bootstrap_inner', "    self.run()"]
    lab.printed["node1"] = ["Exception in thread Thread-1 (serve):", TRACEBACK[0], *frame, *TRACEBACK[1:]]
    lines = list_lines(lab, 3)
    assert lines[lines.index("") - 5 : lines.index("")] == [
        "An uncaught error ended a thread or a task of node 1.",
        "Node 1 printed NameError: name 'x' is not defined",
        "  node1 | Traceback (most recent call last):",
        '  node1 |   File "node.py", line 3',
        "  node1 | NameError: name 'x' is not defined",
    ]


def test_a_client_that_takes_the_time_only_once_is_named(lab):
    start = 1_797_553_545_000_000
    write_all(lab, file_of([[(0, "0", start, str(n)), (1, "1", start + n, str(n))] for n in (1, 2)]))
    assert "All messages of client 0 have the same time. Take a new time for each." in show(lab)


@pytest.mark.parametrize("separator", ["#" * 50, "#" * 60, "#" * 56 + " ", "-" * 56, "### end of the round ###"])
def test_sorted_rounds_with_a_wrong_separator_break_only_framing(lab, separator):
    lab.project.output.write_bytes(file_of(ROUNDS[::-1]).replace(b"#" * 56, separator.encode()))
    assert read_totals(lab, 1)["failed"] == ["framing"]


def test_a_wrong_separator_does_not_hide_an_unsorted_round(lab):
    lab.project.output.write_bytes(UNSORTED.replace(b"#" * 56, b"#" * 50))
    assert read_totals(lab, 1)["failed"] == ["framing", "order"]


def test_a_dead_thread_is_not_hidden_by_clients_that_have_finished(lab):
    lab.project.output.write_bytes(GOOD)
    lab.printed["node1"] = ["Exception in thread Thread-1 (serve):", *TRACEBACK]
    assert "Starts and runs? probably not node1 had an uncaught error" in show(lab, code=3)
    assert read_totals(lab, 3)["reason"] == "traceback"


@pytest.mark.parametrize("content", [GOOD, UNSORTED], ids=["good", "unsorted"])
def test_a_start_that_was_rolled_back_fails_whatever_the_old_file_has(lab, content):
    lab.project.output.write_bytes(content)
    roll_back(lab)
    assert read_totals(lab, 1)["reason"] == "failed-start"
    for said in (show(lab, code=1), lab.run("verify", code=1)):
        assert said.startswith("FAIL: the last start has failed")
        assert f"is from an earlier start. Fix the cause of that failure first. {ADVICE}" in said


def test_a_start_that_was_rolled_back_shows_its_traceback_in_the_finding_and_the_report(lab):
    roll_back(lab, "votesync: node0 exited.\n  node0 | KeyError: vote\n" + "node1 | waits\n" * 30)
    finding = read_totals(lab, code=1)["findings"][0]
    assert [line for _, line in finding["lines"]] == ["votesync: node0 exited.", "  node0 | KeyError: vote"]
    assert "FAIL: the last start has failed" in lab.run("report", "--html", "page.html")
    assert "node0 | KeyError: vote" in (lab.project.directory / "page.html").read_text("utf-8")


def test_a_start_that_was_interrupted_proves_nothing(lab):
    lab.project.output.write_bytes(GOOD)
    roll_back(lab, "node0 | listening\n")
    assert show(lab, code=3).count("INCONCLUSIVE: the last start was rolled back") == 1


def test_after_a_rollback_wait_says_the_same_as_verify(lab):
    roll_back(lab)
    assert "The last start has failed and was rolled back." in lab.run("wait", code=1)


def test_after_an_edit_that_up_refuses_nothing_is_tested(lab):
    def refuse(*_, **__):
        raise UsageError("Compose refuses compose.yml.", "Correct the file.")

    lab.project.output.write_bytes(GOOD)
    lab.check_start = refuse
    lab.run("up", "--fresh", code=2)
    assert show(lab, code=1).startswith("FAIL: the last start failed before any new code ran")
    assert read_totals(lab, 1)["reason"] == "failed-start"


@pytest.mark.parametrize("command", ["up", "up --fresh"])
def test_a_start_that_is_refused_for_lack_of_room_leaves_the_result_as_it_was(lab, command):
    write_all(lab, GOOD)
    let_build_raise(lab, NoRoom("There is no room for a copy.", "Free some space."))
    assert "There is no room" in lab.run(*command.split(), code=4)
    assert read_totals(lab, 0)["reason"] == "passed"


def test_after_an_edit_that_leaves_no_node_nothing_is_tested(lab):
    lab.project.output.write_bytes(GOOD)
    lab.project.file.write_text("services:\n  node0: {image: a, volume: [./shared_data:/shared]}\n", "utf-8")
    assert show(lab, code=3).startswith("INCONCLUSIVE: compose.yml:1: the file has no node service.")
    assert read_totals(lab, 3)["reason"] == "no-evidence"
    assert "`votesync verify shared_data/output.txt`" in lab.run("verify", code=3)
    assert "only the text was checked" in lab.run("verify", "shared_data/output.txt")


def test_an_open_round_is_a_mistake_once_the_clients_have_finished(lab):
    lab.project.output.write_bytes(blocks(ROUNDS[0][0]))
    assert read_totals(lab, 1)["reason"] == "missing-messages"
    assert "Earliest time first? not tested" in show(lab, code=1), "one message shows no order"


def write_near_rollback(lab, content, seconds_after):
    lab.project.output.write_bytes(content)
    written_at = lab.project.paths.locate_rollback_log(lab.project.name).stat().st_mtime_ns + seconds_after * 10**9
    os.utime(lab.project.output, ns=(written_at, written_at))


def test_a_file_that_was_written_after_a_rollback_is_not_blamed_on_it(lab):
    roll_back(lab)
    write_near_rollback(lab, GOOD, seconds_after=1)
    assert "rolled back" not in show(lab, code=3)


def test_what_a_failed_start_wrote_is_not_explained_by_the_run_before(lab):
    lab.project.output.touch()
    roll_back(lab)
    write_near_rollback(lab, blocks(ROUNDS[0][0]), seconds_after=0)
    said = show(lab, code=1)
    assert "has failed and was rolled back. Fix" in said
    assert "clients have finished" not in said
    assert "votesync down" not in said


@pytest.mark.parametrize("command", ["up --no-wait", "up --fresh --no-wait"])
@pytest.mark.parametrize("is_removed", [False, True], ids=["the old nodes run", "after down"])
def test_after_a_failed_build_nothing_is_tested_until_one_succeeds(lab, command, is_removed):
    def fail(*_, **__):
        raise CommandFailed("The build has failed.", "Fix it.")

    lab.project.output.write_bytes(GOOD)
    if is_removed:
        lab.run("down")
    lab.containers = MemoryContainers(lab)
    lab.prepare = lab.containers.prepare_images = lab.containers.prepare_next_cluster = fail
    assert "The build has failed." in lab.run(*command.split(), code=1)
    del lab.prepare, lab.containers.prepare_images, lab.containers.prepare_next_cluster
    assert read_totals(lab, 1)["reason"] == "failed-start"
    assert show(lab, code=1).startswith("FAIL: the last start failed before any new code ran")
    assert "The last start failed" in show(lab, "wait", code=None)
    lab.run(*command.split())
    assert "failure" not in show(lab, code=None)


@pytest.fixture
def new_lab(tmp_path, monkeypatch):
    """A project that has never been started."""
    engine = start_project(tmp_path, monkeypatch, COMPOSE)
    engine.services.clear()
    return engine


def let_build_raise(lab, error):
    def fail(*_, **__):
        raise error

    lab.containers = MemoryContainers(lab)
    lab.prepare = lab.containers.prepare_images = lab.containers.prepare_next_cluster = fail


@pytest.mark.parametrize("command", ["up", "up --fresh"])
def test_a_failed_first_build_is_a_fail(new_lab, command):
    let_build_raise(new_lab, BuildFailed("The build has failed.", "Fix it."))
    new_lab.run(*command.split(), code=4)
    assert read_totals(new_lab, 1)["reason"] == "failed-start"
    assert "The build has failed." in new_lab.project.paths.locate_rollback_log(new_lab.project.name).read_text("utf-8")


def test_chaos_fails_if_it_cannot_build_the_project(new_lab):
    let_build_raise(new_lab, BuildFailed("The build has failed.", "Fix it."))
    done = votesync(new_lab.project.directory, "chaos", "--kinds", "pause", "--fresh", "--json", code=1, quotes_errors=True)
    assert json.loads(done.stdout)["reason"] == "failed-start"
    assert "The build has failed." in done.stderr


def test_a_first_start_that_ends_without_a_word_is_a_fail(new_lab):
    new_lab.after_create = lambda service: ServiceState(service.name, service.role, service.id, "exited", exit_code=1)
    new_lab.run("up", code=1)
    assert read_totals(new_lab, 1)["reason"] == "failed-start"


def test_an_interrupted_build_is_no_fail(lab):
    write_all(lab, GOOD)
    let_build_raise(lab, KeyboardInterrupt())
    lab.run("up", code=130)
    assert read_totals(lab, 0)["reason"] == "passed"


def test_a_stored_failure_fails_every_later_check_of_the_run(lab):
    lab.project.output.write_bytes(GOOD)
    store_failure(store.current_run(lab.project).path, "no-loss", "lost")
    assert "violates no-loss" in lab.run("verify", code=1)
    assert "violates no-loss" in lab.run("verify", "--run", "latest", code=1)


def test_a_job_that_ended_before_the_nodes_began_is_no_sender(lab):
    lab.project.output.write_bytes(file_of([[(0, "0", 1, "1"), (1, "0", 2, "2")]]))
    lab.change("client1", ended_at=time.time() - 2000)
    set_up_run(lab, None, EXITED)
    assert read_totals(lab)["reason"] == "passed"


def test_a_rule_that_compared_nothing_is_not_listed_as_passed(lab):
    write_all(lab, WITHOUT_VOTING)
    assert "Earliest time first? not tested each round has only one message" in show(lab)
    assert read_totals(lab)["nothing_compared"] == ["order"]
    assert "nothing was compared" in votesync(lab.project.directory, "verify").stdout


@pytest.mark.parametrize(
    ("content", "code", "reason"), [(GOOD, 3, "old-code"), (UNSORTED, 1, "broken-rule")], ids=["good", "unsorted"]
)
def test_a_file_that_these_nodes_have_not_written_does_not_pass(lab, content, code, reason):
    lab.project.output.write_bytes(content)
    record_start(lab, keeps_nodes=False)
    assert read_totals(lab, code)["reason"] == reason
    for said in (show(lab, code=code), lab.run("verify", code=code), show(lab, "report")):
        assert "have written none of the file" in said
        assert ADVICE in said
        assert said.count("--fresh") == 1


@pytest.mark.parametrize("start", [{"keeps_nodes": False}, {"starts_clients": True}], ids=["new nodes", "new clients"])
def test_a_violation_with_one_older_line_says_so(lab, start):
    lab.project.output.write_bytes(blocks(ROUNDS[0][1]))
    record_start(lab, **start)
    lab.project.output.write_bytes(UNSORTED)
    said = show(lab, code=1)
    assert "The first violation of order involves lines from an earlier start." in said
    assert said.endswith(ADVICE)


@pytest.mark.parametrize("state", [{"container": "second"}, {"started_at": 1e10}], ids=["compose up", "compose restart"])
def test_after_a_start_by_compose_the_lines_may_be_older(lab, state):
    """Compose does not record how long the file was at its start, so it is unknown which lines the current code wrote."""
    lab.project.output.write_bytes(UNSORTED)
    lab.change("node0", **state)
    said = show(lab, code=1)
    assert "lines may be from an earlier start." in said
    assert said.endswith(ADVICE)
    assert "may be from an earlier start" in read_totals(lab, 1)["older_lines"]


def test_nothing_below_a_failure_says_that_exclusion_was_not_checked(lab):
    write_all(lab, GOOD)
    lab.printed["node0"] = [f"ENTER {time.time():.6f}", f"LEAVE {time.time():.6f}"]
    assert "The ENTER and LEAVE lines were not checked" in show(lab)
    lab.project.output.write_bytes(UNSORTED)
    for display in show(lab, code=1), *read_reports(lab):
        assert "exclusion was not checked" not in display
