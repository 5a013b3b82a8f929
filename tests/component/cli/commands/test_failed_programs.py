"""What `up`, `verify` and the watch of `tail` and `wait` say when the user's nodes or clients fail, in any order."""

import json
import os
import re
import time

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import COMPOSE, ROUNDS, TRACEBACK, open_nodes
from votesync_cli.cluster.deploy.exits import check_services, explain_timeout
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.errors import CommandFailed, TimedOut
from votesync_cli.evidence.reading.watching import RunWatch
from votesync_cli.evidence.runs import recorder, store

CLIENTS = "".join(f"  client{number}: {{image: a, x-votesync: {{role: client}}}}\n" for number in range(2))
UNCAUGHT = ["Task exception was never retrieved", *TRACEBACK]


@pytest.fixture
def lab(tmp_path, monkeypatch):
    (tmp_path / "compose.yml").write_text(COMPOSE + CLIENTS, "utf-8")
    engine = open_nodes(tmp_path, monkeypatch)
    for client in engine.project.clients:
        engine.create(engine.project, client)
    return engine


def end(lab, name, moment, lines=(), code=1):
    lab.printed[name] = lines
    lab.change(name, state="exited", exit_code=code, ended_at=moment)


def fail_up(lab, observed=None):
    with pytest.raises(CommandFailed) as caught:
        check_services(lab, lab.project, with_clients=True, observed=observed or lab.observe(lab.project))
    return caught.value.message


def start_watch(lab):
    watch = RunWatch(lab, lab.project)
    return lambda now: "\n".join(map(str, watch.take_news(lab.observe(lab.project), now)))


@pytest.mark.parametrize(
    ("ends", "order"),
    [
        ({"client0": 100, "node1": 100.5, "node0": 101}, ["node1", "node0", "client0"]),
        ({"client1": 100, "node0": 110, "client0": 110}, ["client1", "node0", "client0"]),
        ({"client0": None, "node1": None}, ["node1", "client0"]),
    ],
)
def test_the_first_failure_comes_first_also_after_down(lab, ends, order):
    lab.write(ROUNDS)
    for name, moment in ends.items():
        end(lab, name, moment, [f"KeyError: {name}"])
    texts = [fail_up(lab), start_watch(lab)(200), lab.run("verify", code=1)]
    recorder.finish_run(lab, lab.project)
    lab.services.clear()
    for said in (
        *texts,
        lab.run("verify", code=1),
        lab.run("verify", "--run", "latest", code=1),
        lab.run("tail", "--event", "round"),
    ):
        places = {name: said.index(f"{name} | KeyError: {name}") for name in ends}
        assert sorted(places, key=places.get) == order
        assert ("not known whether node1 or client0 failed first" in said) == (order[0] == "node1")


@pytest.mark.parametrize("words", [(), ("--json",), ("--event", "round")])
def test_tail_adds_nothing_to_a_pipe(lab, words):
    lab.write(ROUNDS)
    lab.printed["node0"] = ["working"]
    before = votesync(lab.project.directory, "tail", "--no-follow", *words)
    end(lab, "client0", 100, TRACEBACK)
    after = votesync(lab.project.directory, "tail", "--no-follow", *words, quotes_errors=True)
    assert after.stdout == before.stdout != ""
    assert "client0 | NameError" in after.stderr


def test_a_node_that_is_still_exiting_is_awaited(lab):
    now = time.time() + 2
    end(lab, "client0", now, ["no connection"])
    observed = lab.observe(lab.project)
    take_news = start_watch(lab)
    assert take_news(now) == ""
    end(lab, "node0", now + 1, TRACEBACK)
    assert fail_up(lab, observed).startswith("node0 exited with exit code 1. Its last lines:\n  node0 | Traceback")
    assert take_news(now + 1).startswith("Node 0 has ended")
    assert take_news(now + 2) == ""


def test_a_failed_start_advises_a_command_that_names_all_failed_services(lab):
    end(lab, "client0", 100)
    end(lab, "client1", 100)
    lab.start = lambda _, name: end(lab, name, 200, code=3)
    said = votesync(lab.project.directory, "start", "clients", code=1).stderr
    assert "run `votesync start client0 client1` again" in said


def test_a_job_that_fails_before_the_nodes_start_is_not_blamed_on_their_last_exit(lab):
    now = time.time()
    end(lab, "node0", now - 60, code=137)
    end(lab, "client0", now, TRACEBACK)
    lab.change("client0", started_at=now - 1)
    said = fail_up(lab, [lab.services["client0"]])
    assert said.startswith("client0 exited with exit code 1.")
    assert "node0" not in said


def test_an_error_of_running_nodes_comes_before_their_clients_and_is_quoted_once(lab):
    lab.printed = dict.fromkeys(["node0", "node1"], UNCAUGHT)
    assert "NameError" in explain_timeout(lab, lab.project, TimedOut("Late.", "")).message
    end(lab, "client0", 100)
    said = fail_up(lab)
    assert said.startswith("node0 printed an error, and kept running")
    assert "So did node1.\nclient0 exited" in said
    assert said.count("NameError") == 1


def test_an_error_from_before_a_restart_is_not_blamed(lab):
    lab.logs = lambda _, names, **__: [LogLine("node0", line, 50) for line in UNCAUGHT if "node0" in names]
    lab.change("node0", started_at=60)
    end(lab, "client0", 100)
    assert "node0" not in fail_up(lab)


def test_a_handled_error_does_not_hide_the_last_words(lab):
    end(lab, "client0", 100, [*TRACEBACK, *["working"] * 20, "I give up"])
    assert fail_up(lab).endswith("client0 | I give up")


def test_up_only_warns_of_a_node_whose_clients_go_on(lab, capfd):
    end(lab, "node0", 100, TRACEBACK)
    check_services(lab, lab.project, with_clients=True, observed=lab.observe(lab.project))
    assert "node0 | NameError" in capfd.readouterr().err


def test_nodes_with_the_same_exit_code_share_a_sentence_whatever_they_printed(lab):
    lab.write(ROUNDS)
    end(lab, "node1", 100, TRACEBACK)
    end(lab, "node0", 101)
    assert "Nodes 0 and 1 have ended with exit code 1. Node 1 printed NameError" in lab.run("verify", code=1)


def test_verify_says_whether_the_clients_run_or_have_failed(lab):
    lab.write(ROUNDS)
    end(lab, "client0", 100, code=0)
    assert "INCONCLUSIVE: client1 is still running." in lab.run("verify", code=3)
    assert "INCONCLUSIVE: client1 is still running." in lab.run("report")
    assert "still running" not in lab.run("who")
    end(lab, "client1", 100, TRACEBACK)
    piped = votesync(lab.project.directory, "verify", code=1, quotes_errors=True)
    assert "client1 printed NameError" in piped.stdout
    assert "\nFAIL: client1 crashed.\n" in piped.stdout
    assert ("Traceback" in piped.stdout, "Traceback" in piped.stderr) == (True, False)
    as_json = votesync(lab.project.directory, "verify", "--json", code=1, quotes_errors=True)
    assert '"failed_clients":1' in as_json.stdout.replace(" ", "")
    assert "client1 printed NameError" in as_json.stdout
    assert as_json.stderr == ""
    assert "client0" not in lab.run("verify", code=1)


def test_a_deadlock_is_named_once_and_again_after_progress(lab):
    lab.write(ROUNDS[:2], answered=2)
    lab.printed["node1"] = ["round 3", "I wait for node 0"]
    now = lab.project.output.stat().st_mtime
    take_news = start_watch(lab)
    assert take_news(now + 1) == ""
    assert re.search(r"(?s)a deadlock.*\nnode1 +running +I wait for node 0\n", take_news(now + 6))
    assert take_news(now + 20) == ""
    os.utime(lab.project.output, (now + 20, now + 20))
    assert take_news(now + 21) == ""
    lab.change("node0", state="paused")
    assert take_news(now + 40) == "", "the nodes have been that slow before"
    assert "node0 does not run: it is paused" in take_news(now + 61)


@pytest.mark.parametrize("error", ["_queue.Empty", "struct.error: too short", "ConnectionRefusedError: [Errno 111]"])
def test_a_dead_thread_is_no_deadlock(lab, error):
    lab.write(ROUNDS[:2], answered=2)
    lab.printed["node1"] = ["Exception in thread Thread-1:", *TRACEBACK[:-1], error]
    said = start_watch(lab)(time.time() + 6)
    assert f"Node 1 printed {error}\n  node1 | Traceback" in said
    assert "deadlock" not in said


def test_a_hanging_run_shows_the_error_of_a_main_thread_that_others_outlive(lab):
    lab.write(ROUNDS[:2], answered=2)
    lab.printed["node1"] = [*TRACEBACK, *["heartbeat"] * 20]
    assert start_watch(lab)(0) == ""
    assert "node1 | NameError" in start_watch(lab)(time.time() + 6)
    assert "node1 | NameError" in explain_timeout(lab, lab.project, TimedOut("Late.", "")).message


def test_a_client_that_exits_with_0_after_its_thread_has_died_is_named(lab):
    lab.write(ROUNDS)
    end(lab, "client0", 100, UNCAUGHT, code=0)
    assert "client0 | NameError" in start_watch(lab)(200)
    assert "client0 | NameError" in lab.run("verify", code=3)


@pytest.mark.parametrize("name", ["node1", "client1"])
def test_a_restart_policy_neither_hides_an_error_nor_repeats_it(lab, name):
    lab.write(ROUNDS)
    lab.logs = lambda _, names, **__: [LogLine(name, line, 50) for line in TRACEBACK if name in names]
    take_news = start_watch(lab)
    lab.change(name, restarts=1, started_at=60)
    assert f"{name} | NameError" in take_news(61)
    assert f"{name} | NameError" in lab.run("verify", code=3)
    lab.change(name, restarts=2, started_at=62, state="restarting")
    assert take_news(63) == ""


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        pytest.param([TRACEBACK[0], f"{TRACEBACK[1]}, in <module>", TRACEBACK[2]], "NameError", id="an uncaught error"),
        pytest.param(["Error: peer not ready, retrying", "done"], "node1 was started again", id="a handled error"),
        pytest.param([], "node1 was started again", id="a crash that prints nothing"),
    ],
)
def test_a_node_that_was_started_again_is_a_doubt_in_the_first_answer(lab, lines, words):
    lab.write(ROUNDS)
    end(lab, "client0", 100, code=0)
    end(lab, "client1", 100, code=0)
    lab.printed["node1"] = lines
    lab.change("node1", restarts=1)
    printed = votesync(lab.project.directory, "verify", "--json", code=3, quotes_errors=True).stdout
    running = json.loads(printed.splitlines()[-1])["answers"][0]
    assert running["answer"] == "probably not"
    assert words in running["evidence"]


def test_a_stop_does_not_read_like_a_failure(lab):
    end(lab, "node1", 100, code=143)
    end(lab, "node0", 101, code=143)
    assert start_watch(lab)(102) == "node0 and node1 were stopped."


def test_only_the_ends_of_a_long_log_are_read(lab):
    log = iter([*UNCAUGHT, *["waiting"] * 100_000])
    lab.printed["node1"] = log
    lab.last_lines = lambda _, name, count: ["waiting"] * count
    assert "node1 | NameError" in explain_timeout(lab, lab.project, TimedOut("Late.", "")).message
    assert len(list(log)) > 90_000


def test_verify_finds_an_error_in_the_middle_of_a_long_log(lab):
    lab.write(ROUNDS[:2], answered=2)
    lab.printed["node1"] = [*["waiting"] * 6000, *UNCAUGHT, *["waiting"] * 6000]
    assert "Node 1 printed NameError" in lab.run("verify", code=3)


def test_without_histories_a_file_that_does_not_grow_is_named(lab):
    lab.change("client0", started_at=100)
    take_news = start_watch(lab)
    assert take_news(106) == ""
    assert "output.txt has not grown for 16" in take_news(116)


def test_verify_does_not_call_running_nodes_stopped(lab):
    lab.write(ROUNDS[:2], answered=2)
    lab.project.output.write_bytes(lab.project.output.read_bytes().rstrip(b"#\n") + b"\n")
    os.utime(lab.project.output, (100, 100))
    said = lab.run("verify", code=1)
    assert "The nodes are still running" in said
    assert "deadlock" in said
    assert "stopped" not in said


def test_a_run_that_has_only_exit_codes_still_names_its_nodes(lab):
    lab.write(ROUNDS)
    end(lab, "node1", 100, TRACEBACK)
    file = recorder.finish_run(lab, lab.project).path / store.RUN_FILE
    file.write_text(json.dumps({key: value for key, value in store.read_json(file).items() if key != "services"}), "utf-8")
    assert "Node 1 has ended with exit code 1. Node 1 printed NameError" in lab.run("verify", "--run", "latest", code=1)


@pytest.mark.parametrize(("start", "is_earlier"), [(-1, False), (5, True), (15, True)])
def test_an_overlap_from_an_earlier_start_is_called_so(lab, start, is_earlier):
    lab.write(ROUNDS)
    base = time.time() - 60
    for node in range(2):
        entries = base + node, base + 10 + node
        lab.printed[f"node{node}"] = [line for entry in entries for line in (f"ENTER {entry:.6f}", f"LEAVE {entry + 2:.6f}")]
        lab.change(f"node{node}", started_at=base + start)
    said = lab.run("verify", code=1)
    assert ("one-writer involves lines from an earlier start" in said) == is_earlier


@pytest.mark.parametrize("is_earlier", [True, False])
def test_so_is_a_wrong_order(lab, is_earlier):
    lab.write([ROUNDS[0][::-1] if is_earlier else ROUNDS[0]])
    size = recorder.finish_run(lab, lab.project).size
    recorder.open_run(lab.project, lab.name, {}, recorder.RunStart(store.now(), size))
    lab.project.output.unlink()  # as a node does that begins a new file at each start
    lab.write([ROUNDS[0][::-1]])
    assert ("violation of order involves lines from an earlier start" in lab.run("verify", code=1)) == is_earlier
