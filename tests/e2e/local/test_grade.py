"""`votesync grade` on real clusters: correct nodes keep everything, and each classic mistake is named with its cause."""

import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from functools import partial

import psutil
import pytest

from tests.e2e.local.raft_bugs import CAUGHT_BY, SCENARIOS, breaks_a_promise, raft_with
from tests.support.cli import ROOT, votesync
from tests.support.grading import graded
from tests.support.long import mostly_long
from tests.support.ports import free_port
from votesync_cli.cluster.engines.local.ports import PortReservations

NODES = ROOT / "tests" / "e2e" / "local" / "graded_nodes"
NAIVE = shlex.join(["python", f"{ROOT}/examples/nodes/naive.py"])
TEXT = shlex.join(["python", f"{NODES}/text_node.py"])


def faulty(mistakes=""):
    return shlex.join(["python", f"{NODES}/faulty_node.py", *mistakes.split()])


def printed_commands(page):
    return [shlex.split(line)[1:] for line in page.splitlines() if line.startswith("  votesync ")]


CLASSIC_MISTAKES = [
    (faulty("python-dict"), "one-client", "answered", "encode it with json.dumps"),
    (faulty("no-newline"), "one-client", "answered", "End each answer with a newline"),
    (faulty("bare-ok"), "one-client", "answered", '{"ok": true}'),
    (faulty("never-flushes"), "one-client", "answered", "flush the answer"),
    (faulty("hangs logs-traceback"), "one-client", "answered", ' s", "lines"'),
    (faulty("hangs"), "one-client", "answered", "No node has sent anything to an address in PEERS"),
    (faulty("other-port"), "one-client", "answered", "but not on the one in PORT"),
    (faulty("returns"), "one-client", "answered", "has to keep running"),
    (faulty("needs-five-nodes"), "one-client", "answered", "use --nodes"),
    (faulty("fixed-directory"), "one-client", "answered", "the directory in SHARED_DIR"),
    (faulty("writes-nothing"), "one-client", "no-loss", "nothing was written to output.txt"),
    (faulty("wrong-body"), "one-client", "order", "Mensagem: client c0 time: 368186 - message: 1"),
    (faulty("short-separator"), "one-client", "contract", "56 number signs, not 50"),
    (faulty("last-seq-zero"), "one-client", "contract", "last_seq 0, but the file has message 1"),
    (faulty("last-seq-in-memory"), "restart", "contract", "last_seq 0, but the file has message"),
    (faulty("raises-later"), "one-client", "answered", "node 0 printed KeyError: 'mesage'"),
    (faulty("exits-later"), "one-client", "answered", "giving up"),
    (faulty("answers-first"), "one-client", "no-loss", "was answered before it was in the file"),
    (faulty("overwrites"), "one-client", "prefix", "which readers had seen, was"),
    (faulty("mangles-text"), "any-text", "no-invention", "Ol?, cora??o"),
    (faulty("reads-once"), "any-text", "answered", "Read up to the newline"),
    (faulty("reads-once"), "slow-client", "answered", "Read up to the newline"),
    (faulty("no-duplicate-check"), "retry", "no-duplicate", "is a duplicate"),
    (faulty("no-lock quiet"), "twins", "no-duplicate", "is a duplicate"),
    (faulty("splits"), "minority-cut", "one-writer", "partition 0 / 1,2"),
    (faulty("splits opens-once"), "minority-cut", "one-writer", "partition 0 / 1,2"),
    (faulty("splits patient"), "minority-cut", "one-writer", "partition 0 / 1,2"),
    (faulty("splits for-good quiet"), "minority-cut", "no-duplicate", "partition 0 / 1,2"),
    (faulty("misses-a-release"), "one-client", "answered", "looks like a deadlock"),
    (faulty(), "dead-node", "minority", "waiting for the one that has failed"),
    (NAIVE, "equal-times", "no-loss", "waiting for each other"),
    (NAIVE, "equal-times", "no-loss", "the nodes sent each other nothing for"),
    (f"{TEXT} forgets", "one-client", "no-loss", "was acknowledged but is not in the file"),
]


@pytest.mark.parametrize(
    ("node", "scenario", "promise", "cause"),
    mostly_long(CLASSIC_MISTAKES, keep=4),
    ids=lambda value: value.rpartition("/")[2][:40],
)
def test_a_classic_mistake_is_named_with_its_cause(tmp_path, node, scenario, promise, cause):
    # A short timeout saves the wait for missing answers. But it also limits the time in which two writers can meet.
    timeout = () if scenario == "minority-cut" else ("--timeout", "3")
    _, stories, _ = graded(tmp_path, node, scenario, *timeout, code=1)
    assert cause in stories.get(promise, ""), stories


def test_an_exception_in_a_handler_is_shown_and_its_run_is_kept(tmp_path):
    shown = votesync(tmp_path, "grade", faulty("raises"), code=1).stdout
    assert '      sent | {"op":"append","session":"c0","seq":1,' in shown
    assert '    node 0 |     print(request["mesage"])\n' in shown
    log = tmp_path / shown.partition("full output is in ")[2].partition(".\n")[0] / "cluster_sync_1.log"
    assert "KeyError: 'mesage'" in log.read_text("utf-8")
    timeline, explain, _ = printed_commands(shown)
    for command in timeline, explain:
        assert "KeyError: 'mesage'" in votesync(tmp_path, *command).stdout


def test_the_printed_commands_show_the_overlap_of_a_node_without_a_lock(tmp_path):
    done = votesync(
        tmp_path,
        "grade",
        *shlex.split(faulty("no-lock")),
        "--scenario",
        "all-at-once",
        "--seed",
        "1",
        "--junit",
        "grade.xml",
        code=1,
    )
    assert "  1 of 1  all-at-once, seed 1: breaks one-writer\n" in done.stderr
    assert "its nodes never exchanged a message" in done.stdout.splitlines()[-1]
    assert '<testcase classname="one-writer" name="all-at-once"' in (tmp_path / "grade.xml").read_text("utf-8")
    _, timeline, explain, live = printed_commands(done.stdout)
    for command in timeline, explain:
        assert "entered the critical section while node" in votesync(tmp_path, *command).stdout
    assert [live] == [["live", "--run", run.name] for run in (tmp_path / ".votesync" / "runs").glob("2*")]


@pytest.mark.long
@pytest.mark.parametrize(
    ("node", "scenario", "words", "kept"),
    [
        (None, "dead-writer", "", "minority recovery no-loss one-writer"),
        (faulty("needs-five-nodes"), "all-at-once", "--nodes 5", "answered one-writer"),
        (faulty("sleeps-before-listening"), "one-client", "--timeout 2", "answered"),
        (faulty("slow"), "clocks", "--timeout 2", "clocks one-writer"),
        (faulty("sleeps-after-listening logs-traceback"), "one-client", "", "answered"),
        (faulty("no-reuseaddr"), "all-at-once", "--repeat 3", "answered one-writer"),
        (faulty("other-id"), "all-at-once", "", "no-invention"),
        (TEXT, "all-at-once", "", "answered no-loss order one-writer"),
        (f"{TEXT} strict", "any-text", "", "answered no-loss no-invention"),
    ],
    ids=lambda value: str(value).rpartition("/")[2][:40],
)
def test_a_correct_node_passes(tmp_path, node, scenario, words, kept):
    grades, _, total = graded(tmp_path, node, scenario, *words.split(), code=0)
    assert {grades[promise] for promise in kept.split()} == {"kept"}
    assert total["protocol"] == ("text" if "text_node" in str(node) else "json")
    assert not (tmp_path / ".votesync").exists()


@pytest.mark.long
@pytest.mark.parametrize("bug", CAUGHT_BY)
def test_a_classic_bug_of_raft_is_caught(bug):
    assert any(breaks_a_promise(bug, CAUGHT_BY[bug], seed) for seed in range(1, 7))


@pytest.mark.long
def test_a_forgotten_vote_is_caught_if_leaders_begin_with_a_no_op():
    assert any(breaks_a_promise("forgets-vote no-op", "election-restart", seed) for seed in range(1, 7))


@pytest.mark.long
@pytest.mark.parametrize("nodes", ["3", "5"])
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_correct_raft_survives_the_scenarios_about_elections(tmp_path, scenario, nodes):
    grades, _, _ = graded(tmp_path, raft_with("none"), scenario, "--nodes", nodes, code=0)
    assert grades["recovery"] == grades["no-loss"] == grades["prefix"] == "kept"


@pytest.mark.long
def test_a_correct_node_passes_on_a_busy_machine_with_the_shortest_timeout(tmp_path):
    spin = [
        sys.executable,
        "-c",
        "import sys, threading; threading.Thread(target=sys.stdin.read).start()\nwhile threading.active_count() > 1: pass",
    ]
    busy = [subprocess.Popen(spin, stdin=subprocess.PIPE) for _ in range(2 * (os.cpu_count() or 1))]
    try:
        node = shlex.join(["python", f"{ROOT}/examples/nodes/ricart_agrawala.py"])
        grades, _, _ = graded(tmp_path, node, "twins", "--timeout", "1", code=0)
    finally:
        for process in busy:
            process.communicate()
    assert grades["one-writer"] == grades["no-duplicate"] == "kept"


@pytest.mark.long
def test_a_node_is_told_what_keeps_it_from_being_judged(tmp_path):
    grades, _, total = graded(tmp_path, faulty("only-flock no-time"), "dead-node", code=0)
    assert grades["minority"] == grades["one-writer"] == "not exercised"
    assert "only if the Unix time follows" in total["notes"][0]
    assert "never exchanged a message" in total["notes"][1]


@pytest.mark.long
def test_duplicates_are_not_exercised_on_messages_that_cannot_be_repeated(tmp_path):
    grades, _, total = graded(tmp_path, faulty("no-lines"), "duplicates", code=3)
    assert set(grades.values()) == {"not exercised"}
    assert total["notes"][0].startswith("Not exercised: duplicates, because TCP delivers nothing twice")


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can fill the disk of a node")
def test_a_full_disk_always_cuts_a_line_of_nodes_that_have_no_larger_file(tmp_path):
    done = votesync(tmp_path, "grade", faulty(), "--scenario", "full-disk", code=1)
    outcomes = [line.partition(": ")[2] for line in done.stderr.splitlines() if "full-disk, seed" in line]
    assert {outcome.split()[0] for outcome in outcomes} == {"breaks"}


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can fill the disk of a node")
@pytest.mark.parametrize(("scenario", "reason"), [("full-disk", "cut no line"), ("old-messages", "keeps its order")])
def test_a_fault_that_cannot_happen_to_a_node_is_not_exercised(tmp_path, scenario, reason):
    _, _, total = graded(tmp_path, raft_with("none"), scenario, code=3)
    assert reason in total["notes"][0]


@pytest.mark.long
def test_a_lock_that_a_partition_does_not_reach_is_in_doubt(tmp_path):
    grades, _, total = graded(tmp_path, faulty("bypasses-links"), "majority-cut", "--timeout", "4", code=3)
    assert grades["one-writer"] == "not exercised"
    assert any("may not have separated them" in note for note in total["notes"])


@pytest.mark.long
def test_each_node_has_a_directory_to_itself_and_nothing_outlives_it(tmp_path):
    folder = tmp_path / "Ke$ha 10:30"
    shutil.copytree(NODES, folder)
    pids = tmp_path / "pids"
    graded(folder, shlex.join([f"PIDS={pids}", "python", "untidy_node.py"]), "one-client", code=0)
    assert not (folder / "node.log").exists()
    started = list(map(int, pids.read_text("ascii").split()))
    assert len(started) == 12
    assert [
        other for other in psutil.process_iter(["status"]) if other.pid in started and other.info["status"] != "zombie"
    ] == []


@pytest.mark.long
def test_a_node_behind_a_script_is_killed_and_starts_again(tmp_path):
    script = shlex.join(["sh", "-c", f"{raft_with('none')}; echo ended"])
    grades, _, total = graded(tmp_path, script, "dead-node", code=0)
    assert (grades["minority"], grades["recovery"], total["notes"]) == ("kept", "kept", [])


@pytest.mark.parametrize(
    ("mistake", "reason", "has_breach"),
    [
        ("needs-five-nodes", "failed-start", True),
        ("bare-ok", "broken-rule", True),
        pytest.param("overwrites", "broken-rule", False, marks=pytest.mark.long),
    ],
)
def test_json_says_how_a_node_failed(tmp_path, mistake, reason, has_breach):
    total = graded(tmp_path, faulty(mistake), "one-client", "--timeout", "3", code=1)[2]
    assert (total["verdict"], total["reason"], bool(total["contract"])) == ("FAIL", reason, has_breach)


@pytest.mark.long
def test_the_finished_runs_are_reported_when_the_time_is_up(tmp_path):
    command = [sys.executable, "-m", "votesync_cli", "grade", faulty(), "--json", "--junit", "grade.xml"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as grading:
        next(line for line in grading.stderr if ", seed 1: ok" in line)
        grading.send_signal(signal.SIGTERM)
        grading.send_signal(signal.SIGTERM)  # as `timeout` does
        *rows, total = map(json.loads, grading.stdout)
    assert (grading.returncode, total["verdict"], total["reason"]) == (130, "INCONCLUSIVE", "stopped")
    assert min(total["runs"], total["runs_left"]) > 0
    assert {row["grade"] for row in rows} == {"kept", "not exercised"}
    assert f"stopped with {total['runs_left']} runs left" in (tmp_path / "grade.xml").read_text("utf-8")


def test_a_node_of_the_text_protocol_runs_with_clients(tmp_path):
    run = partial(votesync, tmp_path)
    try:
        run("--engine", "local", "up", "-N", "3", "--messages", "3", "--node", TEXT, "--node-protocol", "text")
        assert "3 of 3 clients finished" in run("wait").stdout
        assert "is in the critical section" in run("timeline").stdout
    finally:
        run("down", code=None)


def test_a_port_in_time_wait_is_not_given_to_a_node_that_may_not_reuse_it():
    port = free_port()
    with socket.create_server(("127.0.0.1", port)) as server, socket.create_connection(("127.0.0.1", port)) as client:
        server.accept()[0].close()  # the side that closes first keeps the port
        assert client.recv(1) == b""
    reservations = PortReservations()
    try:
        assert not reservations.reserve("project", port, avoid_time_wait=True)
        assert reservations.reserve("project", port)
    finally:
        reservations.release()


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["--scenario", "dead-nod"], "Choose dead-node"),
        (["'"], "is not a command"),
        (["--nodes", "2"], "from 3 to 16"),
        (["--repeat", "0"], "from 1 to"),
        (["--timeout", "0"], "from 1 to"),
    ],
)
def test_what_cannot_be_graded_is_said(tmp_path, words, error):
    assert error in votesync(tmp_path, "grade", *words, code=2).stderr


def test_a_grading_without_a_command_says_first_whose_node_it_grades(tmp_path):
    done = votesync(tmp_path, "grade", "--scenario", "resets", code=3)  # this scenario starts no built-in node
    assert done.stderr.startswith("Grading votesync's own node. To grade yours,")
