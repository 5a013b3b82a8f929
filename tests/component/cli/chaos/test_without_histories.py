"""`chaos` for a student's project without histories: the file shows the load."""

import contextlib
import json
import re
import sys
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import NODE, Nodes
from tests.support.verify_builders import blocks, closed_round, file_of, good_rounds
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.global_options import GlobalOptions

COMPOSE = "services:\n" + NODE.format(0) + NODE.format(1) + "  client0: {image: a, x-votesync: {role: client}}\n"
TEN_MESSAGES = file_of(good_rounds(5, sessions=2))
OPEN_ROUND = blocks((0, "0", 2000, "6"))
UNSORTED_ROUND = closed_round((0, "0", 2001, "6"), (1, "1", 2000, "6"))


class Solution(Nodes):
    """Nodes that write `text` when the first fault ends. The services in `exits` then exit with their codes."""

    def __init__(self, project):
        super().__init__(project)
        for client in project.clients:
            self.create(project, client)
        self.text = b""
        self.exits = {}

    def observe(self, project):
        self.write_file(project)
        return super().observe(project)

    def write_file(self, project):
        if any(call.startswith(("unpause", "start node")) for call in self.calls):
            project.output.write_bytes(self.text)
            for name, code in self.exits.items():
                self._call("exit", name, "exited", code)

    def connect_to_node(self, *_):
        pytest.fail("such a node might write a request into the file")

    def run_chaos(self, *words, **options):
        one_pause = "--kinds", "pause", "--for", "0.5s", "--seed", "1", "--drain", "0.1s"
        return votesync(self.project.directory, "chaos", *one_pause, *words, **options).stdout

    def judge(self, *words, code):
        return json.loads(self.run_chaos("--json", *words, code=code).splitlines()[-1])

    def verify(self, *words, code):
        return json.loads(votesync(self.project.directory, "verify", "--json", *words, code=code).stdout.splitlines()[-1])


@pytest.fixture
def solution(tmp_path, monkeypatch):
    return start_solution(tmp_path, monkeypatch, COMPOSE)


def start_solution(tmp_path, monkeypatch, compose):
    (tmp_path / "compose.yml").write_text(compose, "utf-8")
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data/output.txt").touch()
    with contextlib.chdir(tmp_path):
        engine = Solution(read_project(GlobalOptions()))
    monkeypatch.setattr(selection, "select", lambda *_: engine)
    return engine


@pytest.mark.smoke
def test_a_pause_after_which_the_file_grows_is_passed(solution):
    solution.text = TEN_MESSAGES
    said = solution.run_chaos(is_terminal=True)
    assert "the nodes still wrote after 1 pause" in said
    assert "5 rounds are sorted by timestamp" in said
    assert solution.services["client0"].state == "exited"


ROUNDS = good_rounds(12, sessions=2)
COMPLETE = file_of(ROUNDS)
ONE_CLIENT = file_of([rows[:1] for rows in ROUNDS])
ONE_NAME = file_of([[(node, "me", time, f"at {time}") for node, _, time, _ in rows] for rows in ROUNDS])
ONE_WRITER = file_of([[(0, "me", time + node, text) for node, _, time, text in rows] for rows in ROUNDS])
FINISHED = {"client0": 0, "client1": 0}
# The file before the pause, what is added after it, the exit codes of services, the reason, and the exit code.
RUNS = {
    "the clients finish": (b"", COMPLETE, FINISHED, "passed", 0),
    "chaos stops the clients": (b"", COMPLETE, {}, "passed", 0),
    "a round is not sorted": (b"", TEN_MESSAGES + UNSORTED_ROUND, {}, "broken-rule", 1),
    "a node crashes": (b"", COMPLETE, {"node0": 1}, "crash", 1),
    "a node drops its client's messages": (b"", ONE_CLIENT, FINISHED, "possible-loss", 3),
    "a round is lost": (b"", file_of(ROUNDS[:5] + ROUNDS[6:]), {}, "possible-loss", 3),
    "a deadlock within a round": (TEN_MESSAGES, OPEN_ROUND, {}, "hang", 1),
    "a format of its own": (b"", b"node 0 wrote a line\n" * 50, {}, "other-format", 1),
    "a lock prints nothing": (b"", file_of([[row] for rows in ROUNDS for row in rows]), {}, "passed", 0),
}
TWO_CLIENTS = COMPOSE + "  client1: {image: a, x-votesync: {role: client}}\n"


@pytest.mark.parametrize("run", RUNS.values(), ids=RUNS)
def test_chaos_verify_and_report_agree(tmp_path, monkeypatch, run):
    before, after, exits, reason, code = run
    solution = start_solution(tmp_path, monkeypatch, TWO_CLIENTS)
    solution.project.output.write_bytes(before)
    solution.text = before + after
    solution.exits = exits
    assert solution.judge(code=code)["reason"] == reason
    verify = solution.verify(code=code)
    assert verify["reason"] == reason
    assert verify["sentence"] in solution.run("report")


def test_a_client_that_chaos_saw_left_behind_does_not_pass_verify_by_exiting_with_0_at_its_stop(tmp_path, monkeypatch):
    solution = start_solution(tmp_path, monkeypatch, TWO_CLIENTS)
    before = TEN_MESSAGES + file_of([ROUNDS[5][:1]])
    solution.project.output.write_bytes(before)
    solution.text = before + file_of([ROUNDS[6][:1]])
    assert "the file grew without a message of client 1" in solution.judge(code=3)["answers"][0]["evidence"]
    assert solution.verify(code=3)["reason"] == "done-or-hangs"


def test_a_hang_that_chaos_has_proven_stays_after_the_nodes_have_gone_on(solution):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.text = TEN_MESSAGES + OPEN_ROUND
    assert solution.judge(code=1)["reason"] == "hang"
    solution.text = file_of(good_rounds(6, sessions=2))
    solution.write_file(solution.project)
    assert solution.verify(code=1)["sentence"].startswith("FAIL: the run hung earlier, within a round")


@pytest.mark.parametrize("text", [ONE_NAME, ONE_WRITER], ids=["two writers", "one writer"])
def test_clients_that_share_a_name_are_sent_to_the_slow_test_which_counts_no_messages(tmp_path, monkeypatch, text):
    solution = start_solution(tmp_path, monkeypatch, TWO_CLIENTS)
    solution.text = text
    result = solution.judge(code=3)
    assert result["reason"] == "no-evidence"
    assert result["next_step"].endswith("\n  votesync chaos --kinds slow --fresh")


@pytest.mark.parametrize(
    ("text", "names", "count"),
    [
        pytest.param(ONE_NAME, ["client0", "client1"], 24, id="a shared name, or a dropped client"),
        pytest.param(file_of(good_rounds(15, sessions=2)), ["alice", "bob", "carol"], 30, id="a job, or a dropped client"),
    ],
)
def test_a_finished_service_without_a_name_in_the_file_passes_only_with_the_count(tmp_path, monkeypatch, text, names, count):
    nodes = [f"  node{node}: {{build: ., volumes: [./shared_data:/shared]}}\n" for node in range(2)]
    clients = [f"  {name}: {{build: .}}\n" for name in names]
    solution = start_solution(tmp_path, monkeypatch, "".join(["services:\n", *nodes, *clients]))
    solution.text = text
    solution.exits = dict.fromkeys(names, 0)
    monkeypatch.setattr("votesync_cli.chaos.run.STALL_SECONDS", 0)
    result = solution.judge("--drain", "24h", code=3)
    assert result["reason"] == "done-or-hangs"
    assert f"the file has only {len(names) - 1} name" in result["answers"][1]["evidence"]
    assert result["next_step"].endswith(f"\n  votesync verify --messages {count}")
    assert f"{len(names)} clients finished, but the file has" in solution.verify(code=3)["sentence"]
    assert solution.verify("--messages", str(count), code=0)["reason"] == "passed"


def test_what_chaos_saw_no_longer_counts_once_a_client_is_started_again(solution):
    solution.text = TEN_MESSAGES
    solution.judge(code=0)
    solution.change("client0", state="running", exit_code=None, started_at=store.now().timestamp() + 1)
    assert solution.verify(code=3)["reason"] == "still-running"


def test_a_terminal_and_a_pipe_get_one_text(solution):
    solution.text = TEN_MESSAGES + UNSORTED_ROUND
    texts = []
    for is_terminal in True, False:
        solution.calls.clear()
        solution.change("client0", state="running", exit_code=None)
        solution.project.output.write_bytes(b"")
        said = solution.run_chaos(is_terminal=is_terminal, code=1)
        texts.append(re.sub(r"\d+\.\d+|\d+T\d+|\x1b\[[\d;]*m|\s", "", said))  # without times, colors and wrapping
    assert texts[0] == texts[1]


def test_a_short_file_is_not_watched_once_it_grows_again_and_a_later_crash_fails_verify(tmp_path, monkeypatch):
    (tmp_path / ".env").write_text("VOTESYNC_OUTPUT=shared_data/output.txt\n", "utf-8")
    solution = start_solution(tmp_path, monkeypatch, "services:\n" + NODE.format(0) + NODE.format(1))
    solution.text = b"count 1\n"
    assert solution.judge("--drain", "24h", code=3)["answers"][0]["evidence"] == "the nodes still wrote after 1 pause"
    solution.exits = {"node0": 1}
    assert solution.verify(code=1)["reason"] == "crash"


def test_no_count_of_acknowledgements_is_printed(solution):
    solution.text = TEN_MESSAGES
    assert "10 messages written." in solution.run_chaos().splitlines()


def test_the_round_that_is_being_written_at_the_end_is_no_mistake(solution):
    solution.text = TEN_MESSAGES + OPEN_ROUND
    assert solution.judge(code=0)["reason"] == "passed"


def test_nodes_may_exit_after_their_last_round(solution):
    solution.text = TEN_MESSAGES
    solution.exits = {"node0": 0, "node1": 0, "client0": 0}
    assert solution.judge(code=0)["reason"] == "passed"


def test_a_node_that_crashes_after_a_pause_fails(solution):
    solution.text = TEN_MESSAGES
    solution.exits = {"node0": 1}
    assert solution.judge(code=1)["sentence"] == "FAIL: node0 crashed."


def test_a_crash_is_not_also_called_a_stall(solution):
    solution.text = TEN_MESSAGES
    solution.exits = {"node0": 1}
    assert "the file stopped" not in solution.run_chaos(code=1)
    assert solution.services["client0"].state == "running"


def test_a_client_that_crashes_after_a_pause_fails(solution):
    solution.text = TEN_MESSAGES
    solution.exits = {"client0": 1}
    assert solution.judge(code=1)["reason"] == "crash"


def test_a_lock_without_enter_lines_passes_with_its_writers_and_its_order_untested(solution):
    solution.text = file_of(good_rounds(10, sessions=1))
    answers = {each["question"]: each["answer"] for each in solution.judge(code=0)["answers"]}
    assert answers["one_writer"] == answers["earliest_first"] == "not tested"


def test_messages_from_before_the_run_are_no_load(solution):
    solution.project.output.write_bytes(file_of(good_rounds(2, sessions=2)))
    solution.text = TEN_MESSAGES
    assert "got 6 messages written during this test, and a verdict needs 10." in solution.judge(code=3)["sentence"]


@pytest.mark.parametrize(
    ("text", "exits", "reason", "code"),
    [
        pytest.param(TEN_MESSAGES, {}, "passed", 0, id="the nodes serve them again"),
        pytest.param(OPEN_ROUND, {}, "done-or-hangs", 3, id="the nodes hang within a round"),
        pytest.param(b"", {"node0": 1}, "repeated-clients", 3, id="a node crashes"),
        pytest.param(UNSORTED_ROUND, {}, "broken-rule", 1, id="a round is unsorted"),
    ],
)
def test_clients_that_had_finished_are_started_again_which_excuses_all_but_a_broken_rule(solution, text, exits, reason, code):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.stop(solution.project, "client0")
    solution.text = TEN_MESSAGES + text
    solution.exits = exits
    assert solution.judge(code=code)["reason"] == reason


def test_the_run_ends_early_once_the_clients_have_finished(solution):
    solution.pause = lambda project, _: solution.stop(project, "client0")
    assert solution.judge("--for", "600s", code=3)["reason"] == "empty-file"


def test_a_pause_after_which_the_file_stays_as_it_is_is_not_passed(solution):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.text = TEN_MESSAGES
    verdict = solution.judge(code=3)
    assert verdict["under_load"] == 0
    assert "with 10 messages, although clients still ran" in verdict["answers"][0]["evidence"]


def test_a_file_that_stops_short_of_the_expected_messages_fails(solution):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.text = TEN_MESSAGES
    assert solution.judge("--messages", "40", code=1)["reason"] == "hang"
    assert solution.verify("--messages", "10", code=0)["reason"] == "passed", "a wrong number is not held against the run"


def test_a_slow_test_that_comes_too_late_leaves_the_run_calm(solution):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.stop(solution.project, "client0")
    assert "had finished before the first delay" in solution.judge("--kinds", "slow", code=3)["sentence"]
    assert store.current_run(solution.project).chaos == ()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has leases")
def test_a_file_that_does_not_grow_is_not_said_to_stay_open(solution):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.run_lease_holder = LocalEngine().run_lease_holder
    verdict = solution.judge("--kinds", "slow", code=3)
    assert verdict["answers"][2]["evidence"].startswith("the file grew after only 0 of the 2 delays")
    assert "open it for each write" not in json.dumps(verdict)


def refuse_tracer(_project, _program):
    raise CommandFailed("The engine refuses it.", "")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has leases")
def test_a_download_that_has_delayed_the_slow_test_is_named_with_its_remedy(solution):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.stop(solution.project, "client0")
    solution.run_lease_holder = LocalEngine().run_lease_holder
    solution.containers = SimpleNamespace(has_image=lambda _: False, check_helper_image=id, run_tracer=refuse_tracer)
    verdict = solution.judge("--kinds", "slow", "--for", "0.1s", code=3)
    assert verdict["reason"] == "too-little-load"
    assert "The test had to wait for the download of an image. Add --fresh" in verdict["next_step"]


def test_a_file_without_any_separator_is_tested_and_differs_only_in_its_format(solution):
    solution.text = file_of(good_rounds(30, sessions=1)).replace(b"#" * 56 + b"\n", b"")
    verdict = solution.judge(code=1)
    assert verdict["reason"] == "other-format"
    assert verdict["answers"][0]["answer"] == "yes"


def test_nodes_that_write_on_without_a_separator_are_not_called_stuck(solution):
    solution.text = TEN_MESSAGES
    solution.project.output.write_bytes(TEN_MESSAGES)

    def append_message(project):
        solution.text += OPEN_ROUND
        project.output.write_bytes(solution.text)

    solution.write_file = append_message
    verdict = solution.judge("--drain", "5.5s", code=3)
    assert verdict["reason"] == "possible-hang"
    assert verdict["answers"][0]["evidence"] == "the file still grew, but no round ended after the last pause"


def test_nodes_that_hang_within_a_round_fail(solution):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.text = TEN_MESSAGES + OPEN_ROUND
    assert solution.judge(code=1)["reason"] == "hang"


@pytest.mark.parametrize("is_terminal", [True, False])
def test_after_a_stall_the_clients_are_left_running(solution, is_terminal):
    """`verify` shows a stall only while the clients run."""
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.text = TEN_MESSAGES
    solution.run_chaos(is_terminal=is_terminal, code=3)
    assert solution.services["client0"].state == "running"


def test_after_a_stall_the_next_step_is_verify(solution):
    solution.project.output.write_bytes(TEN_MESSAGES)
    solution.text = TEN_MESSAGES
    assert "`votesync verify` shows where the nodes have stopped." in solution.judge(code=3)["next_step"]


def test_nodes_that_run_older_code_after_a_failed_build_get_no_pass(solution):
    run = recorder.open_run(solution.project, solution.name, {}, recorder.RunStart(store.now(), 0))
    store.write_run(replace(run, has_failed_update=True))
    solution.text = TEN_MESSAGES
    assert solution.judge(code=1)["sentence"].startswith("FAIL: the last start failed before any new code ran")


@pytest.mark.smoke
def test_a_failure_shows_the_round_the_pause_the_reason_and_the_command(solution):
    solution.text = TEN_MESSAGES + UNSORTED_ROUND
    lines = solution.run_chaos(code=1).splitlines()
    assert lines[1:3] == ["  26 | client 0 time: 2001 - message: 6", "  28 | client 1 time: 2000 - message: 6"]
    assert " s: pause node " in lines[3]
    assert lines[-3].startswith("FAIL: ")
    assert lines[-2:] == [
        "Any node may be slow at any time, and a correct program then only takes longer. To repeat the same pauses:",
        "  votesync chaos --kinds pause --for 0.5s --seed 1 --fresh",
    ]


def test_a_violation_from_before_the_run_is_blamed_on_no_pause(solution):
    solution.project.output.write_bytes(UNSORTED_ROUND)
    solution.text = UNSORTED_ROUND + TEN_MESSAGES
    assert "That happened before the first pause." in solution.judge(code=1)["violation"]


def test_a_failure_after_a_kill_suggests_slow_nodes(solution):
    solution.text = TEN_MESSAGES + UNSORTED_ROUND
    advice = "The assignment may not require surviving a node's death. To test only slow nodes, use --kinds slow."
    assert advice in solution.judge("--kinds", "kill", code=1)["next_step"]


@pytest.mark.parametrize(
    ("refused", "words"),
    [
        pytest.param("unpause", [], id="a node stays paused"),
        pytest.param("start", ["--kinds", "kill"], id="a node stays down"),
    ],
)
def test_faults_that_could_not_be_undone_are_not_called_healed(solution, monkeypatch, refused, words):
    monkeypatch.setattr("votesync_cli.chaos.run._UNDO_TIMEOUT_S", 0)
    solution.faults = {f"{refused} node{node}": CommandFailed("The engine refuses.", "") for node in range(2)}
    said = solution.run("chaos", "--kinds", "pause", "--for", "0.5s", "--seed", "1", "--drain", "0.1s", *words, code=3)
    assert "Not all faults are healed. Waiting" in said
