"""What `verify` and `report` say that a run of the user's nodes has shown: on a terminal, in JSON and in a pipe."""

import json
import os
import time
from dataclasses import replace

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import NODE, ROUNDS, TRACEBACK, open_nodes
from tests.support.verify_builders import blocks, file_of
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.reading import networks
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.starts import Start

CLIENT = "  client{0}: {{image: a, x-votesync: {{role: client}}}}\n"
COMPOSE = "services:\n" + "".join(line.format(number) for line in (NODE, CLIENT) for number in range(2))
ADVICE = "To test the current code, run `votesync up --fresh`."
GOOD = file_of(ROUNDS)
UNSORTED = file_of([ROUNDS[0][::-1]])
WITHOUT_VOTING = file_of([[row] for rows in ROUNDS for row in rows])
RUNNING = {"client1": {"state": "running", "exit_code": None}}
CRASHED = {"node1": {"state": "exited", "exit_code": 1}}


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """Nodes that `up` has started without a file, and whose clients have finished."""
    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    (tmp_path / "shared_data").mkdir()
    monkeypatch.setattr(networks, "SAMPLE_SECONDS", 0)
    engine = open_nodes(tmp_path, monkeypatch)
    for client in engine.project.clients:
        engine.create(engine.project, client)
        change(engine, client.name, state="exited", exit_code=0)
    for name in engine.services:
        change(engine, name, started_at=time.time() - 1000)
    run = recorder.open_run(engine.project, engine.name, {}, recorder.RunStart(store.now(), 0))
    store.write_run(replace(run, containers={"node0": "first"}))
    record_start(engine, starts_clients=True)
    return engine


def change(lab, name, **fields):
    lab.services[name] = replace(lab.services[name], **fields)


def record_start(lab, **fields):
    file = lab.project.output
    size = file.stat().st_size if file.exists() else 0
    recorder.record_starts(lab.project, [replace(Start.at(file, size), **fields)], has_emptied_file=False)


def roll_back(lab):
    """End the run, and leave what a later start leaves if it fails."""
    lab.remove_all()
    log = lab.project.paths.locate_rollback_log(lab.project.name)
    log.touch()
    os.utime(log, (time.time() + 60,) * 2)


def show(lab, command="verify", code=0):
    return lab.run(command, "--no-color", code=code, is_terminal=True)


def read_totals(lab, code=0):
    done = votesync(lab.project.directory, "verify", "--json", code=code, quotes_errors=True)
    return json.loads(done.stdout.splitlines()[-1])


RUNS = {
    "correct": (GOOD, {}, 0, "no-mistake", "2 clients finished, and 6 messages are in 3 sorted rounds"),
    "one number": (GOOD.replace(b": 2\n", b": 1\n").replace(b": 3\n", b": 1\n"), {}, 0, "no-mistake", "not consecutive"),
    "unsorted": (UNSORTED, CRASHED, 1, "mistake", "a round is not sorted by timestamp"),
    "no voting": (WITHOUT_VOTING, {}, 0, "order-not-tested", "each round has only one message"),
    "one time": (file_of([[(0, "0", 7, "1"), (1, "1", 7, "1")]]), {}, 0, "order-not-tested", "have the same time"),
    "no times": (GOOD.replace(b"time:", b"tempo"), {}, 0, "order-not-tested", "no message has the form"),
    "stalled": (GOOD, RUNNING, 0, "not-finished", "client1 is still running. The file stops after 6 messages in 3 rounds"),
    "stalled at once": (None, RUNNING, 3, "not-finished", "client1 is still running. The nodes have written nothing"),
    "stalled in a round": (blocks(ROUNDS[0][0]), RUNNING, 1, "not-finished", "ends within round 1, after 1 message"),
    "crashed": (GOOD, CRASHED, 0, "not-finished", "node1 crashed"),
    "stopped": (GOOD, {"client0": {"exit_code": 143}}, 0, "not-finished", "client0 was stopped"),
    "no file": (None, {}, 3, "not-tested", "2 clients finished, but the nodes have written nothing"),
    "empty file": (b"", {}, 3, "not-tested", "2 clients finished, but the nodes have written nothing"),
    "lost round": (file_of(ROUNDS[::2]), {}, 0, "possible-mistake", "messages may be missing"),
    "lost client": (file_of([rows[:1] for rows in ROUNDS]), {}, 0, "possible-mistake", "messages of only 1"),
}


@pytest.mark.parametrize("name", RUNS)
def test_the_terminal_the_json_and_the_report_have_one_outcome_and_a_fresh_run_is_not_told_to_start_over(lab, name):
    content, states, code, outcome, words = RUNS[name]
    if content is not None:
        lab.project.output.write_bytes(content)
        os.utime(lab.project.output, (time.time() - 100,) * 2)
    for service, fields in states.items():
        change(lab, service, **fields)
    totals = read_totals(lab, code)
    assert totals["outcome"] == outcome
    assert words in totals["outcome_sentence"]
    said = show(lab, code=code)
    assert said.endswith("violates order (2 messages in 1 round)." if outcome == "mistake" else totals["outcome_sentence"])
    assert "--fresh" not in said
    if content is None:
        assert "`votesync verify` shows" in show(lab, "report", code=3)
    else:
        assert show(lab, "report").count(totals["outcome_sentence"]) == 1


def test_a_correct_run_takes_three_lines_and_a_pipe_keeps_its_table(lab):
    lab.project.output.write_bytes(GOOD)
    done = votesync(lab.project.directory, "verify", "--no-color", is_terminal=True, COLUMNS="80")
    assert (done.stderr + done.stdout).splitlines() == [
        "PASS: framing, order, session-order, complete",
        "To check more, add histories and ENTER/LEAVE lines (`votesync verify --help`).",
        "No mistake found: 2 clients finished, and 6 messages are in 3 sorted rounds.",
    ]
    assert lab.run("verify").endswith("passes 4 of 11 rules; 7 were not checked (6 blocks in 3 rounds).")
    assert "agreement NOT CHECKED" in lab.run("verify", "--strict", "--no-color", code=3, is_terminal=True)
    lab.remove_all()
    assert show(lab) == " ".join(done.stdout.split())


def test_a_dead_thread_is_not_hidden_by_clients_that_have_finished(lab):
    lab.project.output.write_bytes(GOOD)
    lab.printed["node1"] = ["Exception in thread Thread-1 (serve):", *TRACEBACK]
    assert show(lab).endswith("Possible mistake: a node has had an uncaught error.")


@pytest.mark.parametrize(("content", "code"), [(GOOD, 0), (UNSORTED, 1)], ids=["good", "unsorted"])
def test_after_a_start_that_was_rolled_back_the_old_file_tests_nothing(lab, content, code):
    lab.project.output.write_bytes(content)
    roll_back(lab)
    assert read_totals(lab, code)["outcome"] == "not-tested"
    for said in (show(lab, code=code), lab.run("verify", code=code)):
        assert f"is from an earlier start. Fix the cause of that failure first. {ADVICE}" in said


def test_an_open_round_is_a_mistake_once_the_clients_have_finished(lab):
    lab.project.output.write_bytes(blocks(ROUNDS[0][0]))
    assert read_totals(lab, 1)["outcome"] == "mistake"
    assert "PASS: framing NOT CHECKED" in show(lab, code=1), "one message shows no order"


def write_near_rollback(lab, content, seconds_after):
    lab.project.output.write_bytes(content)
    written_at = lab.project.paths.locate_rollback_log(lab.project.name).stat().st_mtime_ns + seconds_after * 10**9
    os.utime(lab.project.output, ns=(written_at, written_at))


def test_a_file_that_was_written_after_a_rollback_is_not_blamed_on_it(lab):
    roll_back(lab)
    write_near_rollback(lab, GOOD, seconds_after=1)
    assert "rolled back" not in show(lab)


def test_what_a_failed_start_wrote_is_not_explained_by_the_run_before(lab):
    lab.project.output.touch()
    roll_back(lab)
    write_near_rollback(lab, blocks(ROUNDS[0][0]), seconds_after=0)
    said = show(lab, code=1)
    assert "has failed and was rolled back. Fix" in said
    assert "clients have finished" not in said
    assert "votesync down" not in said


@pytest.mark.parametrize("command", ["up --no-wait", "up --fresh --no-wait"])
@pytest.mark.parametrize("is_removed", [False, True])
def test_after_a_failed_build_nothing_is_tested_until_one_succeeds(lab, monkeypatch, command, is_removed):
    def fail(*_, **__):
        raise CommandFailed("The build has failed.", "Fix it.")

    lab.project.output.write_bytes(GOOD)
    if is_removed:
        lab.run("down")
    piped = votesync(lab.project.directory, "verify").stdout
    with monkeypatch.context() as patch:
        patch.setattr(lab, "prepare", fail)
        patch.setattr(lab, "prepare_images", fail)
        patch.setattr(lab, "prepare_next_cluster", fail)
        assert "The build has failed." in lab.run(*command.split(), code=1)
    assert read_totals(lab)["outcome"] == "not-tested"
    assert show(lab).endswith(f"Fix that failure first. {ADVICE}")
    assert votesync(lab.project.directory, "verify").stdout == piped
    lab.run(*command.split())
    assert "failure" not in show(lab, code=None)


def test_a_job_that_ended_before_the_nodes_began_is_no_sender(lab):
    lab.project.output.write_bytes(file_of([[(0, "0", 1, "1"), (1, "0", 2, "2")]]))
    change(lab, "client1", ended_at=time.time() - 2000)
    assert read_totals(lab)["outcome"] == "no-mistake"


def test_a_rule_that_compared_nothing_is_not_listed_as_passed(lab):
    lab.project.output.write_bytes(WITHOUT_VOTING)
    assert show(lab).startswith("PASS: framing, session-order, complete Nothing to compare: order ")
    assert read_totals(lab)["nothing_compared"] == ["order"]
    assert "nothing was compared" in votesync(lab.project.directory, "verify").stderr


@pytest.mark.parametrize(("content", "code"), [(GOOD, 0), (UNSORTED, 1)], ids=["good", "unsorted"])
def test_a_file_that_these_nodes_have_not_written_tests_nothing(lab, content, code):
    lab.project.output.write_bytes(content)
    record_start(lab, keeps_nodes=False)
    assert read_totals(lab, code)["outcome"] == "not-tested"
    for said in (show(lab, code=code), lab.run("verify", code=code), show(lab, "report")):
        assert f"have written none of the file. {ADVICE}" in said
        assert said.count("--fresh") == 1


@pytest.mark.parametrize("start", [{"keeps_nodes": False}, {"starts_clients": True}])
def test_a_violation_with_one_older_line_says_so(lab, start):
    lab.project.output.write_bytes(blocks(ROUNDS[0][1]))
    record_start(lab, **start)
    lab.project.output.write_bytes(UNSORTED)
    assert show(lab, code=1).endswith(f"The first violation of order involves lines from an earlier start. {ADVICE}")


@pytest.mark.parametrize("is_recreated", [True, False])
def test_after_a_start_by_compose_the_lines_may_be_older(lab, is_recreated):
    lab.project.output.write_bytes(UNSORTED)
    change(lab, "node0", **({"container": "second"} if is_recreated else {"started_at": time.time() + 60}))
    assert show(lab, code=1).endswith(f"lines may be from an earlier start. {ADVICE}")
    assert "may be from an earlier start" in read_totals(lab, 1)["older_lines"]
