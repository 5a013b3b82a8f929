"""What is said, and kept with the run, when a file of the user's own has stopped growing while the nodes still run."""

import json
import os
import time

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import start_project
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.finders import find_recorded_evidence
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.verify.outcome import decide_outcome
from votesync_cli.verify.run_facts import ChaosFacts, RunFacts
from votesync_cli.views.timeline.page import describe_verdict

COMPOSE = "services:\n" + "".join(f"  {name}: {{image: peer, volumes: [./shared_data:/data]}}\n" for name in "ab")
TOP = ["Traceback (most recent call last):", '  File "/peer.py", line 9, in <module>']
DIED = [*TOP, "    main()", '  File "/peer.py", line 5, in main', "KeyError: 'peer'"]
HANDLED = [TOP[0], *DIED[3:]]
NODE_JS = ["/peer.js:1", "", "TypeError [ERR_INVALID_ARG_TYPE]: not a string", "    at main (/peer.js:1:8)"]
JAVA = ["java.lang.IllegalStateException: no lock", "\tat Peer.main(Peer.java:5)"]
GO_STACK = ["", "goroutine 1 [running]:", "main.main()", "\t/peer.go:5 +0x1d"]
SLOW = ChaosFacts("stalled", "delay", 5, required_delays=2, tested_writes=5, tested_writers=2, delays_writes=True)


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """Two nodes without clients, whose last write was 100 seconds ago."""
    (tmp_path / ".env").write_text("VOTESYNC_OUTPUT=shared_data/visits.log\n", "utf-8")
    engine = start_project(tmp_path, monkeypatch, COMPOSE)
    recorder.ensure_open_run(engine.project, engine.name)
    engine.project.output.write_bytes(b"a\nb\na\nb\na\n")
    os.utime(engine.project.output, (time.time() - 100,) * 2)
    return engine


def print_lines(lab, lines, seconds_after_write=1):
    moment = lab.project.output.stat().st_mtime + seconds_after_write
    lab.printed["a"] = lines
    lab.logs = lambda _, names, **__: [LogLine("a", line, moment) for line in lines if "a" in names]


def read_json(lab, *words):
    return json.loads(votesync(lab.project.directory, *words, "--json", quotes_errors=True).stdout.splitlines()[-1])


@pytest.mark.parametrize(
    "lines",
    [
        pytest.param(DIED, id="Python's main thread"),
        pytest.param([*DIED, *["b asks for the lock"] * 20], id="its server thread prints on"),
        pytest.param([*NODE_JS, "", "Node.js v20.20.2", "[nodemon] app crashed"], id="Node.js under a watcher"),
        pytest.param([f'Exception in thread "main" {JAVA[0]}', JAVA[1]], id="Java's main thread"),
        pytest.param(["panic: assignment to entry in nil map", *GO_STACK], id="a panic of Go under a shell"),
        pytest.param(["fatal error: concurrent map writes", *GO_STACK], id="Go's runtime under a shell"),
    ],
)
def test_an_uncaught_error_after_the_last_write_is_a_finding(lab, lines):
    print_lines(lab, lines)
    totals = read_json(lab, "verify")
    assert (totals["outcome"], totals["word"]) == ("possible-mistake", "POSSIBLE MISTAKE")


@pytest.mark.parametrize(
    ("lines", "seconds_after_write"),
    [
        pytest.param(DIED, -1, id="the file grew afterwards"),
        pytest.param(HANDLED, 1, id="a function has handled it"),
        pytest.param([*TOP, "KeyError: 1", *TOP, "KeyError: 2"], 1, id="it has survived the same error before"),
        pytest.param([*TOP, "ConnectionResetError: [Errno 104]"], 1, id="a peer has left at the end"),
        pytest.param(NODE_JS, 1, id="console.error in Node.js"),
        pytest.param(JAVA, 1, id="printStackTrace in Java"),
        pytest.param(["Error: no peer", *GO_STACK], 1, id="debug.PrintStack in Go"),
    ],
)
def test_an_error_that_may_have_been_handled_is_no_finding(lab, lines, seconds_after_write):
    print_lines(lab, lines, seconds_after_write)
    totals = read_json(lab, "verify")
    assert (totals["outcome"], totals["word"]) == ("order-not-tested", "DONE OR HANGS")


@pytest.mark.parametrize(
    ("state", "code", "runs"),
    [
        pytest.param("exited", 0, "yes", id="it has finished"),
        pytest.param("restarting", 0, "yes", id="restart: always after a success"),
        pytest.param("restarting", 1, "no", id="restart: always after a crash"),
    ],
)
def test_an_exit_with_0_is_no_crash(lab, state, code, runs):
    print_lines(lab, DIED)
    lab.change_all(state=state, exit_code=code, may_finish=True)
    assert read_json(lab, "verify")["answers"][0]["answer"] == runs


def test_up_does_not_wait_for_nodes_that_are_restarted_after_a_success(lab):
    lab.change_all(state="restarting", exit_code=0)
    nodes = StartMonitor(lab, lab.project, deadline=time.monotonic() + 60).wait_until_ready()
    assert [node.service for node in nodes] == ["a", "b"]


def test_a_terminal_shows_the_traceback_and_the_last_line_of_each_node_as_text(lab):
    print_lines(lab, [*DIED, "\x1b[2Jwaiting"])
    said = lab.run("verify", "--no-color", is_terminal=True)
    assert 'a | File "/peer.py", line 5, in main' in said
    assert r"NODE LAST LINE a \x1b[2Jwaiting b -" in said
    assert "a printed a traceback, and has not written since (KeyError: 'peer')" in said


def test_a_pipe_ends_with_the_doubt(lab):
    last_line = votesync(lab.project.directory, "verify").stdout.splitlines()[-1]
    assert last_line.startswith("The run is either done or hangs: ")


def test_the_slow_test_counts_the_writes_and_says_what_its_pass_covers(lab):
    facts = RunFacts.from_json(read_json(lab, "verify")["facts"])._replace(chaos=SLOW._replace(writes_by_node={"a": 3}))
    conclusion = decide_outcome(facts)
    assert conclusion.outcome == "no-mistake"
    assert conclusion.heading == "No two writers were seen, and the run is either done or hangs"
    assert [node.writes for node in conclusion.idle_nodes] == ["3 or more", "0 or more"]
    assert decide_outcome(facts._replace(expected_messages=5)).word == "PASS"


@pytest.mark.parametrize(("seconds_after_error", "outcome"), [(-1, "possible-mistake"), (1, "no-mistake")])
def test_if_every_write_was_seen_only_the_node_s_own_last_write_counts(lab, seconds_after_error, outcome):
    print_lines(lab, DIED, seconds_after_write=-10)
    facts = RunFacts.from_json(read_json(lab, "verify")["facts"])
    last_writes = {"a": facts.state.idle_nodes[0].error_at + seconds_after_error}
    assert decide_outcome(facts._replace(chaos=SLOW._replace(last_write_by_node=last_writes))).outcome == outcome


def test_the_run_keeps_its_conclusion_for_every_display(lab):
    print_lines(lab, DIED)
    lab.run("verify")
    path = store.current_run(lab.project).path
    lab.remove_all()
    assert read_json(lab, "verify")["word"] == "POSSIBLE MISTAKE"
    assert read_json(lab, "verify", "--run", "latest")["word"] == "POSSIBLE MISTAKE"
    lab.run("report", "--run", "latest", "--markdown", "run.md")
    assert "**POSSIBLE MISTAKE.**" in (lab.project.directory / "run.md").read_text("utf-8")
    assert "verdict POSSIBLE MISTAKE, by verify" in lab.run("runs", "show")
    assert (read_json(lab, "runs")["verdict"], read_json(lab, "runs")["word"]) == ("PASS", "POSSIBLE MISTAKE")
    on_page = describe_verdict(RunReader(find_recorded_evidence(path)).read_saved_verdict())
    assert on_page["verdict"] == "INCONCLUSIVE"
    assert on_page["text"].startswith("Possible mistake: a printed a traceback")


def pass_slow_test(lab, **changes):
    """Store the result of a test at whose end the nodes still wrote."""
    os.utime(lab.project.output)
    totals = read_json(lab, "verify")
    chaos = SLOW._replace(ending="writing without rounds", ended_at=time.time(), stops_clients=True, **changes)
    facts = RunFacts.from_json(totals["facts"])._replace(chaos=chaos)
    file = store.current_run(lab.project).path / store.VERDICT
    file.write_text(json.dumps(store.read_json(file) | {"chaos": [totals | {"facts": facts.to_json(), "seed": 1}]}), "utf-8")
    assert read_json(lab, "verify")["word"] == "PASS"


def test_a_hang_after_a_passed_test_is_shown_also_after_down(lab):
    pass_slow_test(lab)
    os.utime(lab.project.output, (time.time() - 100,) * 2)
    totals = read_json(lab, "verify")
    assert totals["heading"] == "No two writers were seen, and the run is either done or hangs"
    assert totals["answers"][0]["answer"] == "not tested"
    lab.remove_all()
    assert read_json(lab, "verify", "--run", "latest")["word"] == "DONE OR HANGS"


@pytest.mark.parametrize(("has_started_nodes", "word"), [(False, "POSSIBLE MISTAKE"), (True, "PASS")])
def test_a_crash_after_a_passed_test_counts_unless_the_test_has_stopped_the_nodes(lab, has_started_nodes, word):
    pass_slow_test(lab, has_started_nodes=has_started_nodes)
    lab.end(0, 1)
    assert read_json(lab, "verify")["word"] == word


@pytest.mark.parametrize("exit_code", [0, 137, 143])
def test_a_crash_that_a_stop_may_have_caused_is_neither_a_pass_nor_a_mistake(lab, exit_code):
    pass_slow_test(lab)
    lab.end(0, exit_code)
    assert read_json(lab, "verify")["word"] == "PASS"
    lab.end(1, 1)
    totals = read_json(lab, "verify")
    assert (totals["word"], totals["answers"][0]["answer"]) == ("PARTLY TESTED", "not tested")
    assert "a node has crashed since the test" in totals["outcome_sentence"]
    lab.services.clear()
    assert read_json(lab, "verify")["word"] == "PARTLY TESTED"


def test_a_hang_after_a_passed_test_is_shown_although_one_node_has_finished(lab):
    pass_slow_test(lab)
    lab.change("a", state="exited", exit_code=0, may_finish=True)
    os.utime(lab.project.output, (time.time() - 100,) * 2)
    assert read_json(lab, "verify")["word"] == "DONE OR HANGS"


def test_a_crash_after_a_passed_test_is_kept_when_compose_removes_the_containers(lab):
    pass_slow_test(lab)
    lab.end(0, 1)
    lab.run("verify")
    lab.services.clear()
    lab.project.output.write_bytes(b"a\nb\n" * 4)  # the other node wrote until it was removed
    assert [read_json(lab, "verify")["word"] for _ in range(2)] == ["POSSIBLE MISTAKE"] * 2


def test_a_run_of_0_18_0_shows_what_chaos_concluded(lab):
    print_lines(lab, DIED)
    totals = read_json(lab, "verify")
    del totals["word"], totals["idle_nodes"]
    file = store.current_run(lab.project).path / store.VERDICT
    chaos = totals | {"verdict": "INCONCLUSIVE", "seed": 1}
    file.write_text(json.dumps({"verify": store.read_json(file)["verify"], "chaos": [chaos]}), "utf-8")
    assert "verdict POSSIBLE MISTAKE" in lab.run("runs", "show")


@pytest.mark.parametrize("damaged", [7, {"answers": 7}, {"answers": [], "outcome": "new"}])
def test_a_damaged_conclusion_leaves_the_verdict_of_the_rules(lab, damaged):
    lab.run("verify")
    file = store.current_run(lab.project).path / store.VERDICT
    file.write_text(json.dumps(store.read_json(file) | {"conclusion": damaged}), "utf-8")
    assert "verdict PASS, by verify" in lab.run("runs", "show")
