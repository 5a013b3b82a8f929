"""`up` and `down` on the local engine: repeated, interrupted, killed, in parallel, and without a terminal."""

import json
import os
import pty
import re
import signal
import sys

import pytest

from tests.e2e.local.cluster import end
from tests.support.cli import votesync
from tests.support.waiting import LIMIT, until

UP = ("up", "--engine", "local", "--nodes", "3", "--messages", "5")


def _await_line(process, text):
    for line in process.stderr:
        if text in line:
            return
    raise AssertionError(f"it ended without saying {text!r}")


@pytest.fixture(scope="module")
def three(share_cluster):
    return share_cluster("three", 3)


@pytest.fixture
def cluster(three):
    """Three nodes that are ready, and whose clients have finished."""
    three.up("--messages", "5")
    three.await_clients()
    return three


def test_the_first_up_suggests_three_commands(make_cluster):
    said = make_cluster("suggested", 3).cli(*UP).stdout
    assert re.findall(r"\n  votesync (\w+)", said) == ["tail", "verify", "down"]


def test_the_first_up_without_clients_suggests_a_command_that_writes_a_message(make_cluster):
    cluster = make_cluster("silent", 3)
    said = cluster.cli("up", "--engine", "local", "--nodes", "3", "--clients", "0").stdout
    (words,) = re.findall(r"Next:\n  votesync (send \S+)", said)
    cluster.cli(*words.split())
    assert cluster.cli("file", "--messages").stdout == "hello\n"


def test_a_second_up_only_starts_what_is_missing(cluster):
    before = cluster.processes()
    done = cluster.cli(*UP, "--json")
    assert cluster.processes() == before
    assert json.loads(done.stdout.splitlines()[0])["operations"] == []
    assert "Next:" not in cluster.cli(*UP).stdout, "the advice is for a new cluster"
    cluster.cli("kill", "1")
    rest = cluster.processes()
    assert len(rest) == len(before) - 2, "the node and its supervisor are gone"
    cluster.up("--messages", "5")
    assert len(cluster.processes()) == len(before)
    assert set(rest) <= set(cluster.processes()), "only the dead node was started"
    until(lambda: cluster.has_caught_up(1), "it catches up")
    actions = max(cluster.directory.glob(".votesync/runs/2*/faults.jsonl"))
    recorded = [json.loads(line) for line in actions.read_text("utf-8").splitlines()[-2:]]
    assert [(row["verb"], row["what"]) for row in recorded] == [("kill", "cluster_sync_2"), ("start", "cluster_sync_2")]


def test_the_commands_for_single_nodes(cluster):
    for command, state, code in (
        ("kill", "exited", 137),
        ("start", "running", None),
        ("pause", "paused", None),
        ("unpause", "running", None),
        ("stop", "exited", 0),
        ("start", "running", None),
        ("restart", "running", None),
    ):
        cluster.cli(command, "1")
        seen = cluster.seen("cluster_sync_2")
        assert (seen.state, seen.exit_code) == (state, code), command
    until(lambda: cluster.has_caught_up(1), "it catches up")
    killed = cluster.cli("kill", "majority", "--json").stdout.splitlines()
    assert [json.loads(line)["state"] for line in killed] == ["exited", "exited"]
    assert len(cluster.cli("kill", "all").stdout.splitlines()) == 1, "two are dead already"
    assert "nothing to kill" in cluster.cli("kill", "all", code=1).stderr
    assert cluster.cli("start", "all").stdout.count("Started node") == 3
    assert "Started client 0 (client_1)" in cluster.cli("start", "client_1").stdout, "it is no typo of `clients`"
    refused = cluster.cli("unpause", "0", "cluster_sync_2", "9", code=2)
    assert "There is no node 9" in refused.stderr


@pytest.mark.parametrize("command", ["start", "restart"])
def test_a_node_that_exits_at_once_is_not_reported_as_started(cluster, command):
    cluster.cli("stop", "1", "2")
    journal = cluster.project.nodes[1].data_dir / "journal"
    aside = journal.rename(journal.with_name("aside"))
    journal.touch()
    try:
        done = cluster.cli(command, "1", "2", code=None)
    finally:
        journal.unlink()
        aside.rename(journal)
    assert done.returncode != 0
    assert done.stdout.lower().endswith("started node 2\n")
    assert "node 1" not in done.stdout
    assert "cluster_sync_2 exited with exit code" in done.stderr


@pytest.mark.parametrize("moment", ["Creating cluster_sync_2", "Waiting for", "Creating client_1"])
def test_ctrl_c_during_up_leaves_nothing_behind(make_cluster, moment):
    cluster = make_cluster("interrupted", 3)
    with cluster.begin(*UP) as process:
        _await_line(process, moment)
        code = end(process, signal.SIGINT)
    assert code == 130
    assert cluster.processes() == []
    assert not (cluster.directory / ".votesync" / "local").exists()
    cluster.up("--messages", "5")
    cluster.await_clients()
    cluster.judge()


@pytest.mark.parametrize("moment", ["Creating cluster_sync_2", "Waiting for"])
def test_down_removes_the_services_of_a_killed_up(make_cluster, moment):
    cluster = make_cluster("crashed", 3)
    with cluster.begin(*UP) as process:
        _await_line(process, moment)
        end(process, signal.SIGKILL)
    assert cluster.processes() != []
    cluster.down()


def test_two_parallel_projects_do_not_interfere(make_cluster):
    one, two = make_cluster("one", 3), make_cluster("two", 3)
    with one.begin(*UP) as first, two.begin(*UP) as second:
        assert first.wait(LIMIT) == 0
        assert second.wait(LIMIT) == 0
    addresses = [seen.client_address for cluster in (one, two) for seen in cluster.engine.observe(cluster.project)]
    taken = [address for address in addresses if address]
    assert len(taken) == len(set(taken)) == 6
    for cluster in (one, two):
        cluster.await_clients()
    before = two.processes()
    one.kill(0, 1)
    one.down()
    assert two.processes() == before
    for cluster in (one, two):
        cluster.judge()
        assert cluster.data().count(b"Mensagem: ") == 15


def test_concurrent_ups_of_a_project_start_one_cluster(make_cluster):
    cluster = make_cluster("twice", 3)
    slow = ("--election-min", "3000", "--election-max", "4000", "--heartbeat", "500")
    with cluster.begin(*UP, *slow) as first:
        _await_line(first, "Creating cluster_sync_1")
        first.send_signal(signal.SIGSTOP)  # however long the second takes to begin, the first is not done
        try:
            refused = cluster.cli(*UP, code=4)
        finally:
            first.send_signal(signal.SIGCONT)
        assert "Another votesync is starting or removing project twice" in refused.stderr
        first.stderr.read()
        assert first.wait(LIMIT) == 0
    cluster.await_clients()
    cluster.judge()


def test_a_terminal_gets_a_display_and_the_cluster_outlives_it(make_cluster):
    cluster = make_cluster("terminal", 1)
    on_terminal = cluster.environment | {"TERM": "xterm", "NO_COLOR": "1", "COLUMNS": "80", "LINES": "24"}
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(cluster.directory)
        os.execvpe(sys.executable, cluster.command("up", "--engine", "local", "--nodes", "1", "--messages", "5"), on_terminal)
    screen = b""
    while b"votesync down" not in screen:  # the last of the next commands to paste
        screen += os.read(terminal, 4096)
    os.close(terminal)  # SIGHUP to all that hangs on it
    os.waitpid(pid, 0)
    redrawn, _, summary = screen.decode().rpartition("\x1b[2K")  # the last line that was erased
    assert "waiting" in redrawn
    assert "Creating" not in redrawn
    assert re.search(r"✓ node 0 +cluster_sync_1 +ready, leader", summary)
    cluster.await_clients()
    assert cluster.leader() == 0
    cluster.judge()


def test_down_and_up_continue_with_the_same_file(make_cluster):
    cluster = make_cluster("resumed", 3)
    cluster.up("--messages", "5")
    cluster.await_clients()
    before = cluster.data()
    cluster.cli("down")
    cluster.up("--messages", "5")
    cluster.await_clients()
    assert cluster.data().startswith(before)
    assert len(cluster.data()) > len(before)
    cluster.judge()


@pytest.mark.long
def test_a_damaged_record_is_reported_by_up_and_repaired_by_down(make_cluster):
    cluster = make_cluster("damaged", 1)
    cluster.up("--messages", "5")
    (cluster.directory / ".votesync" / "local" / "damaged" / "state.json").write_text('{"format": 1, "rec')
    assert "state.json is damaged" in cluster.cli("up", "--engine", "local", code=4).stderr
    assert cluster.processes() != []
    cluster.down()


def test_a_cluster_is_found_after_its_directory_was_renamed(make_cluster):
    cluster = make_cluster("before", 1)
    cluster.up("--clients", "0")
    cluster.cli("stop", "0")
    renamed = cluster.directory.rename(cluster.directory.with_name("after"))
    for command, code in (("ps", 0), ("status", 1), ("down", 0)):
        assert "after has no cluster, but before has one in this directory" in votesync(renamed, command, code=code).stderr
    assert "removed 1 service" in votesync(renamed, "-p", "before", "down").stdout
    renamed.rename(cluster.directory)


def test_a_directory_with_a_very_long_name_works(make_cluster):
    cluster = make_cluster("x" * 243, 1)
    cluster.up("--clients", "0")
    cluster.cli("send", "hello")
