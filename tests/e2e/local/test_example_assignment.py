"""A copy of examples/assignment on the local engine."""

import re
import signal
import subprocess

import pytest

from tests.support.assignment import (
    NODES,
    copy_quick_assignment,
    list_services,
    run_with_votesync,
    substitute,
    undeclare_clients,
)
from tests.support.terminal import Terminal
from tests.support.waiting import until

CODES = r"\x1b]0;title\x07\x1b[2J"  # as Python reads them, and as votesync shows them
LOCAL = "--engine", "local"


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster("assignment", 5)
    copy_quick_assignment(cluster.directory)
    return cluster


def run_on_terminal(cluster, *words, code):
    with Terminal(cluster.command(*words), cluster.directory) as terminal:
        assert terminal.wait() == code, terminal.read()
        return terminal.read()


def test_up_ps_wait_and_down_include_the_clients_and_git_gets_no_path(cluster):
    started = run_with_votesync(cluster, *LOCAL)
    assert "ompose" not in started.stdout + started.stderr
    assert cluster.processes() == []
    assert (cluster.output.parent / ".votesync-owner").is_file()
    subprocess.run(["git", "init", "--quiet"], cwd=cluster.directory, check=True)
    with_path = subprocess.run(
        ["git", "grep", "--untracked", "-lF", cluster.directory], cwd=cluster.directory, capture_output=True
    )
    assert (with_path.returncode, with_path.stdout) == (1, b"")


def test_without_that_line_up_starts_only_the_nodes_and_does_not_suggest_compose(cluster):
    undeclare_clients(cluster.directory)
    started = cluster.cli("up", *LOCAL)
    refusal = cluster.cli("wait", code=3).stderr
    assert list_services(cluster) == NODES
    assert "x-votesync: {role: client}" in started.stdout
    assert "x-votesync: {role: client}" in refusal
    assert not re.search("docker.compose", started.stdout + started.stderr + refusal)


def test_tail_on_a_terminal_follows_the_lines_and_the_rounds(cluster):
    cluster.cli("up", *LOCAL)
    cluster.cli("wait")
    with Terminal(cluster.command("tail"), cluster.directory) as terminal:
        until(lambda: terminal.read().count("(client ") == 10, "the earlier rounds")
        cluster.cli("send", "--node", "3", "later")
        until(lambda: re.search("node 3 .* later", terminal.read()), "a new round")
        until(lambda: "All 5 clients have finished." in terminal.read(), "the end of the clients")
        cluster.cli("kill", "2")
        until(lambda: "Node 2 was killed" in terminal.read(), "the end of a node")
        assert terminal.read().count("have finished") == 1
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.wait() == 0
        assert "Interrupted. " in terminal.read()


def test_what_wait_file_and_up_quote_does_not_control_the_terminal(cluster):
    substitute(cluster.directory / "client.py", r"return str\(seq\)", lambda _: f'return "{CODES}"')
    ending = f'    main()\n    while not Path("end").exists():\n        time.sleep(0.05)\n    sys.exit("{CODES}")'
    substitute(cluster.directory / "client.py", r"^    main\(\)", lambda _: ending)
    cluster.cli("up", *LOCAL)
    (cluster.directory / "end").touch()
    shown = [run_on_terminal(cluster, "wait", code=1), run_on_terminal(cluster, "file", "--messages", code=0)]
    cluster.cli("down")
    (cluster.directory / "node.py").write_text(f'raise SystemExit("{CODES}")', "utf-8")
    shown.append(run_on_terminal(cluster, "up", *LOCAL, code=1))
    assert [(CODES in text, "\x1b]" in text or "\x1b[2J" in text) for text in shown] == [(True, False)] * 3
