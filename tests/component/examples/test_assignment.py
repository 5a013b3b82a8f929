"""examples/assignment: its size, and a copy of its programs as local processes, with the edits that its README describes."""

import os
import re
import subprocess
import sys
from contextlib import ExitStack

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.assignment import EDITS, FOLDER, add_second_file, copy_quick_assignment, edit_line, substitute
from tests.support.cli import ROOT
from tests.support.example_nodes import EXAMPLES, environment
from tests.support.ports import free_ports
from tests.support.verify_builders import blocks
from tests.support.waiting import LIMIT
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check

NODES = 3


def test_it_is_five_files_of_at_most_500_lines_and_an_empty_directory():
    listed = subprocess.run(["git", "ls-files"], cwd=FOLDER, capture_output=True, check=True, text=True).stdout.split()
    hidden = [".dockerignore", ".gitignore", "shared_data/.gitkeep"]
    assert sorted(listed) == sorted(["Dockerfile", "README.md", "client.py", "compose.yml", "node.py", *hidden])
    assert sum((FOLDER / name).read_bytes().count(b"\n") for name in listed) <= 500


def test_its_node_is_the_example_node():
    assert (FOLDER / "node.py").read_bytes() == (EXAMPLES / "timestamp_vote.py").read_bytes(), "copy the one that you edited"


def test_the_readme_and_the_guide_of_the_repository_lead_to_it():
    for page in "README.md", "docs/guides/assignment.md":
        assert "examples/assignment" in (ROOT / page).read_text("utf-8")


@pytest.fixture
def folder(tmp_path):
    copy_quick_assignment(tmp_path)
    return tmp_path


def run_until_done(folder):
    """Run the nodes until the clients are done."""
    ports = free_ports(2 * NODES)
    shared = folder / "shared_data"
    with ExitStack() as stack:

        def start(program, node):
            variables = os.environ | environment(node, ports, shared) | {"NODE": f"127.0.0.1:{ports[node]}"}
            process = stack.enter_context(subprocess.Popen([sys.executable, "-I", program], cwd=folder, env=variables))
            stack.callback(process.kill)
            return process

        for node in range(NODES):
            start("node.py", node)
        started = [start("client.py", node) for node in range(NODES)]
        assert [client.wait(LIMIT) for client in started] == [0] * NODES


def run_programs(folder):
    """Run the programs, and return the report on the file. All rules about the clients have to pass."""
    run_until_done(folder)
    shared = folder / "shared_data"
    report = check(shared / "output.txt", Evidence(read_histories((shared / "history").glob("*.jsonl"))))
    assert report.failed == (), report.sentence
    may_be_unchecked = {"one-writer", "majority", "agreement"} | (set() if sys.platform == "linux" else {"real-time"})
    assert {verdict.rule for verdict in report.unchecked} <= may_be_unchecked
    return report


def test_a_second_start_continues_the_file_and_a_deleted_file_begins_again(folder):
    assert run_programs(folder).blocks == 6
    assert run_programs(folder).blocks == 12
    (folder / "shared_data/output.txt").unlink()
    assert run_programs(folder).blocks == 6


def test_a_translated_line_is_continued_by_a_second_start(folder):
    substitute(folder / "node.py", "Mensagem: client", lambda _: "Message: customer")
    run_until_done(folder)
    run_until_done(folder)
    output = (folder / "shared_data/output.txt").read_text("utf-8")
    assert re.findall(r"Message: customer 0 time: \d+ - message: (\d+)", output) == ["1", "2", "3", "4"]


def test_the_histories_show_a_message_that_was_added_or_given_to_another_node(folder):
    run_programs(folder)
    output = folder / "shared_data/output.txt"
    written = output.read_bytes()
    histories = list((folder / "shared_data/history").glob("*.jsonl"))
    for changed in written + blocks((0, "0", 10**17, "3")) + SEPARATOR, written.replace(b"Container 0", b"Container 1", 1):
        output.write_bytes(changed)
        assert [verdict.rule for verdict in check(output, Evidence(read_histories(histories))).failed] == ["no-invention"]


def test_a_start_after_a_stop_within_a_round_does_not_join_two_rounds(folder):
    """The block of the stopped round has a later time than all that follow, so that one round of both would not be sorted."""
    unfinished = blocks((1, "stopped", 10**17, "1"))
    (folder / "shared_data/output.txt").write_bytes(unfinished)
    history = '{"event":"begin","session":"stopped","from":1,"to":1,"boot":"b","mono":0,"ts":1}\n'
    history += f'{{"event":"invoke","session":"stopped","seq":1,"time":{10**17},"text":"1","node":1,"mono":1}}\n'
    history += '{"event":"ok","session":"stopped","seq":1,"mono":2}\n'
    (folder / "shared_data/history").mkdir()
    (folder / "shared_data/history/stopped.jsonl").write_text(history, "utf-8")
    run_programs(folder)
    assert (folder / "shared_data/output.txt").read_bytes().startswith(unfinished + b"#" * 56 + b"\nContainer")


def test_the_edits_of_the_readme_work_together(folder):
    for goal in "random timestamps", "10 to 50 messages from each client", "another text":
        edit_line(folder, *EDITS[goal])
    edit_line(folder, "WINDOW", "node.py", "WINDOW = 0.01")  # for speed, once the first clients are done
    add_second_file(folder)
    report = run_programs(folder)
    output = (folder / "shared_data/output.txt").read_text("utf-8")
    assert all(10 <= output.count(f"client {node} ") <= 50 for node in range(NODES))
    assert len(re.findall(r"time: \d{1,6} - message: Olá, mensagem \d+\n", output)) == report.blocks
    turns = (folder / "shared_data/turns.txt").read_text("utf-8")
    assert re.findall(r"node (\d)", turns) == re.findall(r"Container (\d)", output)


@pytest.mark.long
def test_the_slow_edits_of_the_readme_work(folder):
    for goal in "a pause of 1 to 5 seconds", "a critical section of a second":
        edit_line(folder, *EDITS[goal])
    assert run_programs(folder).blocks == 6
