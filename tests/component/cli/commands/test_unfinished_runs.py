"""`verify`, `report` and `who` on a run that hangs, and on a project that was started over."""

import json
import os
import time

import pytest

from tests.support.cli import votesync
from tests.support.printing_nodes import COMPOSE, ROUNDS, TRACEBACK, open_nodes
from tests.support.verify_builders import file_of
from votesync_cli.cluster.engines import selection
from votesync_cli.errors import CommandFailed


@pytest.fixture
def nodes(tmp_path, monkeypatch):
    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    return open_nodes(tmp_path, monkeypatch)


@pytest.mark.parametrize("command", ["verify", "report", "who"])
def test_the_waiting_messages_and_the_ended_nodes_are_named(nodes, command):
    nodes.write(ROUNDS[:2], answered=2, age=1000)
    doubt, failure = (3, 1) if command == "verify" else (0, 0)
    deadlock = nodes.run(command, code=doubt)
    assert "Message 3 of client 1, sent to node 1, has had no answer for 1" in deadlock
    assert "Every message is" not in deadlock
    assert "Every message, once? yes" not in deadlock
    assert "ended" not in deadlock

    nodes.printed["node1"] = TRACEBACK
    nodes.end(1, 137)
    assert "Node 1 was killed, judging by exit code 137." in nodes.run(command, code=doubt)
    assert "NameError" not in nodes.run(command, code=doubt)
    nodes.end(1, 1)
    assert "exit code 1. Node 1 printed NameError: name 'x' is not defined" in nodes.run(command, code=failure)


def test_an_error_that_has_ended_only_a_task_is_named(nodes):
    nodes.write(ROUNDS[:2], answered=2)
    nodes.printed = dict.fromkeys(["node0", "node1"], ("Task exception was never retrieved", *TRACEBACK))
    assert "Nodes 0 and 1 printed NameError" in nodes.run("verify", code=3)


def test_messages_without_an_answer_are_a_doubt(nodes):
    nodes.write(ROUNDS[:2], answered=2)
    assert "INCONCLUSIVE: 2 messages have no answer." in nodes.run("verify", code=3)
    totals = json.loads(votesync(nodes.project.directory, "verify", "--json", code=3).stdout.splitlines()[-1])
    assert (totals["reason"], totals["unanswered"]) == ("possible-hang", 2)
    nodes.run("report")
    page = (nodes.project.directory / "report.html").read_text("utf-8")
    assert '<div class="verdict open"' in page
    assert "<strong>INCONCLUSIVE</strong>" in page


def test_the_report_says_that_one_writer_was_not_checked(nodes):
    nodes.write(ROUNDS)
    assert "One writer at a time? not tested" in nodes.run("report")


@pytest.mark.parametrize("has_file", [True, False])
def test_a_run_may_hang_before_its_first_message(nodes, has_file):
    nodes.write([], answered=0)
    if not has_file:
        nodes.project.output.unlink()
    for said in nodes.run("verify", code=3), nodes.run("report"):
        assert "Message 1 of client 0, sent to node 0, has had no answer for" in said
        assert "INCONCLUSIVE: 2 messages have no answer." in said


def test_a_recorded_run_has_the_nodes_that_had_ended_before_it_did(nodes):
    nodes.write(ROUNDS[:2], answered=2, is_done=True)
    nodes.change_all(started_at=time.time() - 1000)
    nodes.end(1, 137)
    nodes.remove_all()
    for said in nodes.run("verify", "--run", "latest", code=3), nodes.run("verify", code=3), nodes.run("report"):
        assert "sent to node 1, got no answer for 3.00s. Node 1 was killed, judging by exit code 137." in said
        assert "143" not in said


def test_a_message_in_flight_is_not_named_and_neither_is_one_that_was_written_too_late(nodes):
    nodes.write(ROUNDS[:2], answered=2, age=-1000)  # however long the test takes
    assert "no answer" not in nodes.run("verify", code=0)
    nodes.write(ROUNDS, answered=2, is_done=True)
    assert "no answer" not in nodes.run("verify", code=0)


def test_the_built_in_nodes_without_a_majority(tmp_path, monkeypatch):
    votesync(tmp_path, "generate", "--nodes", "3", "--clients", "0")
    nodes = open_nodes(tmp_path, monkeypatch)
    nodes.write(ROUNDS[:2], answered=2)
    nodes.leader = None
    nodes.end(1, 137)
    nodes.end(2, 137)
    for said in nodes.run("verify", code=3), nodes.run("report"), nodes.run("who", code=1):
        assert "Message 3 of session 0, sent to node 0, has had no answer for" in said
        assert "Nodes 1 and 2 were killed." in said
        assert "No messages are waiting" not in said


# --- starting over ---

OTHER_ROUND = [[(node, session, stamp + 500, text) for node, session, stamp, text in ROUNDS[0]]]


@pytest.fixture
def removed(nodes):
    nodes.write(ROUNDS)
    nodes.printed["node0"] = ["the old run"]
    nodes.remove_all()
    nodes.printed["node0"] = ["the new run"]
    assert "Reading its recorded run" in nodes.run("report")
    for history in nodes.project.shared_dir.glob("history/*"):
        history.unlink()
    return nodes


@pytest.mark.parametrize("rounds", [OTHER_ROUND, ROUNDS[:1]], ids=["other bytes", "the same bytes"])
def test_nodes_that_compose_has_started_are_read_instead_of_the_last_run(removed, rounds):
    removed.project.output.write_bytes(file_of(rounds))
    for node in removed.project.nodes:
        removed.create(removed.project, node)
    assert "2 messages, 1 from each of 2 clients" in removed.run("report")
    assert "the new run" in removed.run("tail", "--no-follow")


def test_the_last_run_is_no_evidence_for_another_file(removed):
    removed.project.output.write_bytes(file_of(OTHER_ROUND))
    assert "2 messages, 1 from each of 2 clients" in removed.run("report")
    assert "Logs: recorded run" not in removed.run("verify", code=3)
    assert "whose output.txt differs from the current one" in removed.run("tail", "--no-follow")


def test_the_last_run_is_read_without_an_engine(removed, monkeypatch):
    def refuse(*_):
        raise CommandFailed("No engine answers.", "Start one.")

    monkeypatch.setattr(selection, "select", refuse)
    assert "the old run" in removed.run("tail", "--no-follow")


@pytest.mark.parametrize(
    ("rounds", "code", "reason"),
    [pytest.param(0, 3, "empty-file", id="nothing is written"), pytest.param(1, 1, "missing-messages", id="a round is")],
)
def test_without_known_clients_only_a_file_that_has_grown_is_too_short(nodes, rounds, code, reason):
    nodes.change_all(started_at=time.time() - 1000)
    nodes.project.shared_dir.mkdir()
    nodes.project.output.write_bytes(file_of(ROUNDS[:rounds]))
    os.utime(nodes.project.output, (time.time() - 100,) * 2)
    done = votesync(nodes.project.directory, "verify", "--messages", "6", "--json", code=code)
    assert json.loads(done.stdout.splitlines()[-1])["reason"] == reason
